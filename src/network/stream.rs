//! The stream of one connection, which its reader and its writer share.
//!
//! A large request arrives in many pieces: Java's producer sends two TLS records per batch. A wake-up for each costs
//! more than decrypting it, so the reader sets `SO_RCVLOWAT` and sleeps until the rest of its frame is in the socket.
//!
//! Invariant: while a read waits, the socket's low-water mark is 1, or at most the number of awaited bytes that have
//! not yet left the socket.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;

use bytes::BufMut;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWrite};

use super::stats::ListenerStats;
use ottla_base::env::Duplex;
use ottla_base::env::client_socket::{ClientSocket, ClientStream};

/// No low-water mark is set when fewer bytes than this are missing: they usually arrive in one piece, so it is not
/// worth two system calls.
const LOW_WATER_BYTES_MIN: usize = 8 * 1024;
/// The highest low-water mark, so that a large frame is read and decrypted while the rest of it is still arriving.
const LOW_WATER_BYTES_MAX: usize = 128 * 1024;
/// The most plaintext that TLS holds after it has decrypted a record.
const TLS_RECORD_BYTES: usize = 16 * 1024;

/// A stream shared by the connection's task and the threads that send files. The lock is never held during disk I/O.
pub(super) struct SharedStream {
    marked: Mutex<LowWaterStream>,
    socket: Option<ClientSocket>,
    is_encrypted: bool,
    written: AtomicU64,
    pub peer: SocketAddr,
    pub stats: Arc<ListenerStats>,
}

struct LowWaterStream {
    stream: Box<dyn Duplex>,
    low_water_mark: usize,
}

impl SharedStream {
    pub(super) fn new(
        ClientStream { stream, socket }: ClientStream,
        is_encrypted: bool,
        peer: SocketAddr,
        stats: Arc<ListenerStats>,
    ) -> SharedStream {
        let marked = Mutex::new(LowWaterStream { stream, low_water_mark: 1 });
        SharedStream { marked, socket, is_encrypted, written: AtomicU64::new(0), peer, stats }
    }

    /// The socket, if responses may be written to it directly. The writer must call [`SharedStream::record_written`].
    pub(super) fn plaintext_socket(&self) -> Option<&ClientSocket> {
        self.socket.as_ref().filter(|_| !self.is_encrypted)
    }

    /// True if the `missing` bytes of a frame seem to be in the socket. If not, lets its buffer grow to hold them.
    pub(super) fn has_received(&self, missing: usize) -> bool {
        let Some(socket) = &self.socket else { return false };
        let decrypted = if self.is_encrypted { TLS_RECORD_BYTES } else { 0 };
        let withheld = self.marked.lock().stream.withheld_bytes();
        let has_received = socket.unread_bytes() + withheld + decrypted >= missing;
        if !has_received {
            // A failure leaves a stale low-water mark, which the next read corrects.
            let _ = self.wake_for(missing);
        }
        has_received
    }

    /// Reads the available bytes. If there are none, it may sleep until the `missing` bytes of a frame have arrived.
    pub(super) async fn read(&self, buffer: &mut impl BufMut, missing: usize) -> io::Result<usize> {
        let read = poll_fn(|context| {
            let read = pin!(self.marked.lock().stream.read_buf(buffer)).poll(context);
            if read.is_pending() {
                self.wake_for(missing.min(LOW_WATER_BYTES_MAX))?;
            }
            read
        });
        read.await
    }

    /// Sets the low-water mark so that the reader sleeps until `awaited` bytes have arrived. Fails only if the mark
    /// stays too high.
    fn wake_for(&self, awaited: usize) -> io::Result<()> {
        let LowWaterStream { stream, low_water_mark } = &mut *self.marked.lock();
        let mark = match awaited.saturating_sub(stream.withheld_bytes()) {
            ..LOW_WATER_BYTES_MIN => 1,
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
        self.marked.lock().low_water_mark > 1
    }

    /// Writes as many bytes as the stream accepts in one call, which is at least one.
    pub(super) async fn write(&self, bytes: &[u8]) -> io::Result<usize> {
        self.counted(poll_fn(|context| Pin::new(&mut self.marked.lock().stream).poll_write(context, bytes)).await?)
    }

    pub(super) async fn write_vectored(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let write = poll_fn(|context| Pin::new(&mut self.marked.lock().stream).poll_write_vectored(context, slices));
        self.counted(write.await?)
    }

    pub(super) async fn write_all(&self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            bytes = &bytes[self.write(bytes).await?..];
        }
        Ok(())
    }

    fn counted(&self, bytes: usize) -> io::Result<usize> {
        self.record_written(bytes);
        if bytes == 0 { Err(io::ErrorKind::WriteZero.into()) } else { Ok(bytes) }
    }

    pub(super) fn record_written(&self, bytes: usize) {
        self.written.fetch_add(bytes as u64, Ordering::Relaxed);
        self.stats.bytes_out.add(bytes as u64);
    }

    pub(super) fn written_bytes(&self) -> u64 {
        self.written.load(Ordering::Relaxed)
    }

    /// See [`ClientSocket::abort`].
    pub(super) fn abort(&self) {
        self.socket.iter().for_each(ClientSocket::abort);
    }

    /// See [`ClientSocket::release_writer`].
    pub(super) fn release_writer(&self) {
        self.socket.iter().for_each(ClientSocket::release_writer);
    }

    pub(super) async fn flush(&self) -> io::Result<()> {
        poll_fn(|context| Pin::new(&mut self.marked.lock().stream).poll_flush(context)).await
    }

    pub(super) async fn shutdown(&self) -> io::Result<()> {
        poll_fn(|context| Pin::new(&mut self.marked.lock().stream).poll_shutdown(context)).await
    }
}

/// Yields once; await it before a long copy. When a task wakes itself, the runtime runs other tasks first and wakes a
/// second worker. Without that worker, no socket would be polled while this one is busy.
pub(super) async fn yield_before_copy() {
    let mut has_yielded = false;
    let once = poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    });
    once.await;
}
