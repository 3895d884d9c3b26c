//! The stream of one connection, which its reader and its writer share.
//!
//! A large request arrives in many pieces: Java's producer sends two TLS records per batch. A wake-up for each costs
//! more than decrypting it, so the reader sets `SO_RCVLOWAT` and sleeps until the rest of its frame is in the socket.
//!
//! Invariant: while a read waits, the socket's low-water mark is 1, or at most the number of awaited bytes that have
//! not yet left the socket.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};

use bytes::{Buf, BufMut};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWrite};

use ottla_base::env::Duplex;
use ottla_wire::reply::Outgoing;

/// No mark is set for fewer missing bytes: they mostly arrive in one piece, which is not worth two system calls.
const MARK_BYTES_MIN: usize = 8 * 1024;
/// The highest mark, so that a large frame is read and decrypted while its rest is still arriving.
const MARK_BYTES_MAX: usize = 128 * 1024;

/// Only one task uses it; the lock lets that task change threads.
pub(super) struct SharedStream(Mutex<MarkedStream>);

struct MarkedStream {
    stream: Box<dyn Duplex>,
    low_water_mark: usize,
}

impl SharedStream {
    pub(super) fn new(stream: Box<dyn Duplex>) -> SharedStream {
        SharedStream(Mutex::new(MarkedStream { stream, low_water_mark: 1 }))
    }

    /// Reads the available bytes. If there are none, it may sleep until the `missing` bytes of a frame have arrived.
    pub(super) async fn read(&self, buffer: &mut impl BufMut, missing: usize) -> io::Result<usize> {
        let read = poll_fn(|context| {
            let read = pin!(self.0.lock().stream.read_buf(buffer)).poll(context);
            if read.is_pending() {
                self.wake_for(missing.min(MARK_BYTES_MAX))?;
            }
            read
        });
        read.await
    }

    /// Lets the reader sleep until `awaited` bytes have arrived. Fails only if the mark stays too high.
    fn wake_for(&self, awaited: usize) -> io::Result<()> {
        let MarkedStream { stream, low_water_mark } = &mut *self.0.lock();
        let mark = match awaited.saturating_sub(stream.withheld_bytes()) {
            ..MARK_BYTES_MIN => 1,
            unsent => unsent,
        };
        if mark != *low_water_mark {
            match stream.set_low_water_mark(mark) {
                Ok(()) => *low_water_mark = mark,
                Err(error) if mark < *low_water_mark => return Err(error),
                Err(_) => {}
            }
        }
        Ok(())
    }

    /// True if bytes may have arrived without waking the reader.
    pub(super) fn may_have_unread_bytes(&self) -> bool {
        self.0.lock().low_water_mark > 1
    }

    /// Writes as much as the stream takes at once.
    pub(super) async fn write(&self, outgoing: &Outgoing) -> io::Result<usize> {
        let slices = (outgoing.parts() > 1 && self.0.lock().stream.is_write_vectored()).then(|| outgoing.next_slices());
        let write = poll_fn(|context| {
            let stream = &mut self.0.lock().stream;
            match &slices {
                Some(slices) => Pin::new(stream).poll_write_vectored(context, slices),
                None => Pin::new(stream).poll_write(context, outgoing.chunk()),
            }
        });
        write.await
    }

    pub(super) async fn flush(&self) -> io::Result<()> {
        poll_fn(|context| Pin::new(&mut self.0.lock().stream).poll_flush(context)).await
    }

    pub(super) async fn shutdown(&self) -> io::Result<()> {
        poll_fn(|context| Pin::new(&mut self.0.lock().stream).poll_shutdown(context)).await
    }
}
