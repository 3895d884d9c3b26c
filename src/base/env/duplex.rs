//! A byte stream between two processes, with a low-water mark that spares its reader a wake-up for each small segment.

use std::io;
use std::pin::Pin;
use std::sync::LazyLock;

use nix::sys::socket::{setsockopt, sockopt};
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream};
use tokio::net::{TcpStream, UnixStream};

/// Older kernels may never wake a reader whose mark was lowered, or whose mark is unreachable for lack of memory.
const LOW_WATER_MARK_SINCE: (u32, u32) = (5, 12);

static HAS_LOW_WATER_MARK: LazyLock<bool> = LazyLock::new(|| {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    kernel_version(&release).is_some_and(|version| version >= LOW_WATER_MARK_SINCE)
});

/// A byte stream between two processes.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {
    /// From now on the reader is woken when the socket holds `bytes`, or has ended (`SO_RCVLOWAT`). The mark is 1 at
    /// first, and stays as it is after an error.
    fn set_low_water_mark(&self, _bytes: usize) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// While a read waits: bytes taken from the socket that are not readable yet, such as an incomplete TLS record.
    fn withheld_bytes(&self) -> usize {
        0
    }
}

impl Duplex for TcpStream {
    fn set_low_water_mark(&self, bytes: usize) -> io::Result<()> {
        if !*HAS_LOW_WATER_MARK {
            return Err(io::ErrorKind::Unsupported.into());
        }
        Ok(setsockopt(self, ReceiveLowWaterMark, &bytes)?)
    }
}

impl Duplex for UnixStream {}
impl Duplex for DuplexStream {}
/// For the streams of other crates, such as those of a simulated network.
impl<T: AsyncRead + AsyncWrite + Send> Duplex for Pin<Box<T>> {}

#[derive(Clone, Copy)]
struct ReceiveLowWaterMark;
nix::setsockopt_impl!(ReceiveLowWaterMark, libc::SOL_SOCKET, libc::SO_RCVLOWAT, usize, sockopt::SetUsize);

fn kernel_version(release: &str) -> Option<(u32, u32)> {
    let mut numbers = release.split(|letter: char| !letter.is_ascii_digit()).map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_is_found_in_the_release_of_a_kernel() {
        assert_eq!(kernel_version("5.15.0-1051-aws\n"), Some((5, 15)));
        assert_eq!(kernel_version("6.1-rc3"), Some((6, 1)));
        assert_eq!(kernel_version(""), None);
    }
}
