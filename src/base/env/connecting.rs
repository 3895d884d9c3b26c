//! Connecting to the first address of a host name that responds (RFC 8305).

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "this implements the environment")]

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use socket2::SockRef;
use tokio::net::TcpStream;

/// How long an attempt may be pending before the next address is tried in parallel.
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Sets the options of every connection. Keepalive uses the kernel's timers, as in Kafka.
pub(super) fn configure(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    SockRef::from(stream).set_keepalive(true)
}

/// Fails with `ConnectionRefused` only if every usable address refuses, because callers take that as proof that the
/// peer has exited.
pub(super) async fn connect(addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    let mut untried = addresses.iter().copied();
    let mut attempts = FuturesUnordered::new();
    let mut failures = Vec::new();
    loop {
        attempts.extend(untried.next().map(TcpStream::connect));
        tokio::select! {
            biased;
            outcome = attempts.next() => match outcome {
                Some(Ok(stream)) => return configure(&stream).map(|()| stream),
                Some(Err(failure)) => failures.push(failure),
                None => break,
            },
            () = tokio::time::sleep(ATTEMPT_DELAY), if untried.len() > 0 => {}
        }
    }
    let significance = |failure: &io::Error| match failure.raw_os_error() {
        // This machine does not support that IP version.
        Some(libc::EAFNOSUPPORT | libc::EADDRNOTAVAIL) => 0,
        Some(libc::ECONNREFUSED) => 1,
        _ => 2,
    };
    let failure = failures.into_iter().max_by_key(significance);
    Err(failure.unwrap_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "the host name has no address")))
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    /// A port that is reserved, and refuses connections unless it listens.
    fn bound() -> TcpSocket {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        socket
    }

    #[tokio::test]
    async fn a_silent_address_does_not_hide_the_next_one() {
        // Linux drops connection requests while the backlog is full.
        let silent = bound().listen(0).unwrap();
        let _queued = TcpStream::connect(silent.local_addr().unwrap()).await.unwrap();
        let refusing = bound();
        let working = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addresses = [silent.local_addr(), refusing.local_addr(), working.local_addr()].map(Result::unwrap);
        let stream = tokio::time::timeout(Duration::from_secs(60), connect(&addresses)).await.unwrap().unwrap();
        assert_eq!(stream.peer_addr().unwrap(), addresses[2]);
        assert!(SockRef::from(&stream).keepalive().unwrap());
    }

    #[tokio::test]
    async fn a_refusal_counts_only_if_every_address_refuses() {
        let socket = bound();
        let refusing = socket.local_addr().unwrap();
        assert_eq!(connect(&[refusing, refusing]).await.unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
        // The kernel rejects TCP to the broadcast address of the loopback network as unreachable.
        let unreachable = SocketAddr::from(([127, 255, 255, 255], refusing.port()));
        assert_eq!(connect(&[unreachable, refusing]).await.unwrap_err().kind(), io::ErrorKind::NetworkUnreachable);
    }
}
