//! A byte stream between two processes, with a low-water mark that spares its reader a wake-up for each small segment.

use std::io;
use std::pin::Pin;

use tokio::io::{AsyncRead, AsyncWrite, DuplexStream};
use tokio::net::{TcpStream, UnixStream};

use crate::system;

/// A byte stream between two processes.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {
    /// Wakes the reader only once the socket holds `bytes` or is closed (`SO_RCVLOWAT`). The mark is initially 1, and
    /// is unchanged after an error.
    fn set_low_water_mark(&self, _bytes: usize) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// The bytes that a pending read has taken from the socket but cannot return yet, such as an incomplete TLS record.
    fn withheld_bytes(&self) -> usize {
        0
    }
}

impl Duplex for TcpStream {
    fn set_low_water_mark(&self, bytes: usize) -> io::Result<()> {
        system::set_low_water_mark(self, bytes)
    }
}

impl Duplex for UnixStream {}
impl Duplex for DuplexStream {}
/// For the streams of other crates, such as those of a simulated network.
impl<T: AsyncRead + AsyncWrite + Send> Duplex for Pin<Box<T>> {}
