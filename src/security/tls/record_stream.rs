//! The buffered stream underneath TLS. rustls reads 4 KiB at a time, so this reads larger blocks from the socket.
//! Multiple records that rustls writes reach the socket together.
//!
//! Invariants: bytes pass through unchanged, and only rustls validates them. An idle connection holds no buffer.

use std::cell::Cell;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio_rustls::{client, server};

use ottla_base::env::Duplex;

/// The size of a TLS record header: type, version and length.
const HEADER_BYTES: usize = 5;
/// How many bytes are read from a socket at once: eight records.
const READ_AHEAD_BYTES: usize = 128 * 1024;

thread_local! {
    /// The buffer released by the last connection on this thread that had nothing more to read, kept for the next
    /// connection.
    static SPARE_BUFFER: Cell<BytesMut> = Cell::default();
}

pub(super) struct RecordStream {
    /// Bytes that were read from the socket but not consumed yet.
    ahead: BytesMut,
    record: PartialRecord,
    stream: Box<dyn Duplex>,
}

/// The record that rustls has partially consumed.
#[derive(Default)]
struct PartialRecord {
    header: [u8; HEADER_BYTES],
    taken: usize,
}

impl RecordStream {
    /// Wraps a stream from which `first` has already been read.
    pub(super) fn new(first: &[u8], stream: Box<dyn Duplex>) -> RecordStream {
        RecordStream { ahead: BytesMut::from(first), record: PartialRecord::default(), stream }
    }
}

impl PartialRecord {
    fn advance(&mut self, mut bytes: &[u8]) {
        while let Some(&first) = bytes.first() {
            let count = match self.header.get_mut(self.taken) {
                Some(byte) => {
                    *byte = first;
                    1
                }
                None => bytes.len().min(self.length() - self.taken),
            };
            bytes = &bytes[count..];
            self.taken = (self.taken + count) % self.length();
        }
    }

    /// The record's length including its header. Correct only once the header is complete.
    fn length(&self) -> usize {
        HEADER_BYTES + usize::from(u16::from_be_bytes([self.header[3], self.header[4]]))
    }
}

/// The plaintext stream on top of TLS, for a server or a client.
pub(super) struct DecryptedStream<S>(pub(super) S);

/// A record is longer than its plaintext, so a low-water mark given in plaintext bytes is never too high.
impl Duplex for DecryptedStream<server::TlsStream<RecordStream>> {
    fn set_low_water_mark(&self, bytes: usize) -> io::Result<()> {
        self.0.get_ref().0.stream.set_low_water_mark(bytes)
    }

    fn withheld_bytes(&self) -> usize {
        let RecordStream { ahead, record, .. } = self.0.get_ref().0;
        ahead.len() + record.taken
    }
}

impl Duplex for DecryptedStream<client::TlsStream<RecordStream>> {}

impl<S: AsyncRead + Unpin> AsyncRead for DecryptedStream<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for DecryptedStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

impl AsyncRead for RecordStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let RecordStream { ahead, record, stream } = &mut *self;
        if ahead.is_empty() {
            if !ahead.try_reclaim(READ_AHEAD_BYTES) {
                *ahead = SPARE_BUFFER.take();
            }
            ahead.reserve(READ_AHEAD_BYTES);
            let read = pin!(stream.read_buf(ahead)).poll(cx);
            match read {
                Poll::Ready(read) => _ = read?,
                Poll::Pending => {
                    SPARE_BUFFER.set(std::mem::take(ahead));
                    return Poll::Pending;
                }
            }
        }
        let count = ahead.len().min(buf.remaining());
        buf.put_slice(&ahead[..count]);
        record.advance(&ahead[..count]);
        ahead.advance(count);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for RecordStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncWriteExt, duplex};

    use super::*;

    #[test]
    fn the_part_of_a_record_is_known_whatever_the_pieces() {
        let mut sent = Vec::new();
        let mut expected = Vec::new();
        for length in [0u16, 1, 300, 0, 0, 16_401, 2, u16::MAX, 7] {
            sent.extend([&[23, 3, 3], &length.to_be_bytes()[..], &vec![9; length.into()]].concat());
            expected.extend((1..HEADER_BYTES + usize::from(length)).chain([0]));
        }
        for size in [1, 2, 3, 5, 7, 4096, sent.len()] {
            let mut record = PartialRecord::default();
            for (piece, expected) in sent.chunks(size).zip(expected.chunks(size)) {
                record.advance(piece);
                assert_eq!(Some(&record.taken), expected.last(), "pieces of {size}");
            }
        }
    }

    #[tokio::test]
    async fn what_was_read_ahead_comes_out_in_order() {
        let (near, mut far) = duplex(1 << 20);
        let sent: Vec<u8> = (0..200_000u32).map(|number| number as u8).collect();
        far.write_all(&sent).await.unwrap();
        drop(far);
        let mut stream = RecordStream::new(&[7], Box::new(near));
        let mut read = Vec::new();
        let mut piece = [0; 4096];
        loop {
            match stream.read(&mut piece).await.unwrap() {
                0 => break,
                count => read.extend_from_slice(&piece[..count]),
            }
        }
        assert_eq!(read, [&[7], &sent[..]].concat());
    }
}
