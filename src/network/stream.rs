//! The stream of one connection, which its reader and its writer share.
//!
//! A large request arrives in many pieces: Java's producer sends two TLS records for each batch. To be woken for each
//! costs more than to decrypt it, so the reader sleeps until the rest of its frame is in the socket.
//!
//! Invariant: while a read waits, the socket's low-water mark is 1 or at most what the client still has to send.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};

use bytes::{Buf, BufMut};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWrite};

use crate::env::Duplex;
use crate::wire::reply::Outgoing;

/// Fewer missing bytes than this mostly come in one piece: not worth two system calls.
const MARK_BYTES_MIN: usize = 8 * 1024;
/// So many are read, and decrypted, while the rest of a frame is on its way.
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

    /// Reads what there is. If there is nothing, may sleep until the `missing` bytes of a frame have arrived.
    pub(super) async fn read(&self, room: &mut impl BufMut, missing: usize) -> io::Result<usize> {
        let read = poll_fn(|context| {
            let mut marked = self.0.lock();
            let read = pin!(marked.stream.read_buf(room)).poll(context);
            if read.is_pending() {
                marked.wake_for(missing)?;
            }
            read
        });
        read.await
    }

    /// True if bytes may have arrived without waking the reader.
    pub(super) fn may_have_unread_bytes(&self) -> bool {
        self.0.lock().low_water_mark > 1
    }

    /// Writes as much as the stream takes at once.
    pub(super) async fn write(&self, outgoing: &Outgoing) -> io::Result<usize> {
        let write = poll_fn(|context| {
            let stream = &mut self.0.lock().stream;
            match outgoing.parts() > 1 && stream.is_write_vectored() {
                true => Pin::new(stream).poll_write_vectored(context, &outgoing.next_slices()),
                false => Pin::new(stream).poll_write(context, outgoing.chunk()),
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

impl MarkedStream {
    /// Fails only if the mark stays too high.
    fn wake_for(&mut self, missing: usize) -> io::Result<()> {
        let mark = match missing.saturating_sub(self.stream.withheld_bytes()) {
            ..MARK_BYTES_MIN => 1,
            unsent => unsent.min(MARK_BYTES_MAX),
        };
        if mark != self.low_water_mark {
            match self.stream.set_low_water_mark(mark) {
                Ok(()) => self.low_water_mark = mark,
                Err(error) if mark < self.low_water_mark => return Err(error),
                Err(_) => {}
            }
        }
        Ok(())
    }
}
