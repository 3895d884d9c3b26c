//! The TCP socket below a client's stream, for what a byte stream cannot do: to send from a file, and to see how much
//! has arrived.

use std::fs::File;
use std::io::{self, IoSlice};
use std::net::{Shutdown, SocketAddr};
use std::num::NonZeroUsize;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

use super::{Duplex, Env, KernelListener, Listener};
use crate::system;

/// A listener for Kafka clients.
pub struct ClientListener(AnyListener);

enum AnyListener {
    Kernel(KernelListener),
    Simulated(Box<dyn Listener>),
}

/// An accepted connection.
pub struct ClientStream {
    pub stream: Box<dyn Duplex>,
    /// `None` in a simulation.
    pub socket: Option<ClientSocket>,
}

/// Cheap to clone. The socket closes with its last clone and its stream.
#[derive(Clone)]
pub struct ClientSocket(Arc<OwnedWriteHalf>);

struct SplitStream {
    reading: OwnedReadHalf,
    socket: ClientSocket,
}

impl ClientListener {
    /// As [`super::Net::bind`].
    pub async fn bind(env: &Env, host: &str, port: u16) -> io::Result<ClientListener> {
        Ok(ClientListener(match env.is_simulated() {
            true => AnyListener::Simulated(env.net().bind(host, port).await?),
            false => AnyListener::Kernel(KernelListener::bind(host, port).await?),
        }))
    }

    /// As [`Listener::accept`].
    pub async fn accept(&self) -> io::Result<(ClientStream, SocketAddr)> {
        match &self.0 {
            AnyListener::Simulated(listener) => {
                let (stream, peer) = listener.accept().await?;
                Ok((ClientStream { stream, socket: None }, peer))
            }
            AnyListener::Kernel(listener) => {
                let (stream, peer) = listener.accept_tcp().await?;
                let (reading, writing) = stream.into_split();
                let socket = ClientSocket(Arc::new(writing));
                let stream = Box::new(SplitStream { reading, socket: socket.clone() });
                Ok((ClientStream { stream, socket: Some(socket) }, peer))
            }
        }
    }

    /// As [`Listener::local_addr`].
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            AnyListener::Kernel(listener) => listener.local_addr(),
            AnyListener::Simulated(listener) => listener.local_addr(),
        }
    }
}

impl ClientSocket {
    /// Waits until a write may succeed.
    pub async fn writable(&self) -> io::Result<()> {
        std::future::poll_fn(|context| self.tcp().poll_write_ready(context)).await
    }

    /// Sends up to `bytes` of `file` from `at` on, without copying them. Fails with `WouldBlock` if the socket is full.
    pub fn try_send_file(&self, file: &File, at: u64, bytes: usize) -> io::Result<usize> {
        let Some(length) = NonZeroUsize::new(bytes) else { return Ok(0) };
        let at = usize::try_from(at).map_err(io::Error::other)?;
        self.tcp().try_io(Interest::WRITABLE, || SockRef::from(self.tcp()).sendfile(file, at, Some(length)))
    }

    /// Writes bytes that more will follow at once, so that they need no packet of their own.
    pub async fn write_prefix(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let send = || SockRef::from(self.tcp()).send_vectored_with_flags(slices, system::MORE_FOLLOWS);
        std::future::poll_fn(|context| self.poll_send(context, || self.tcp().try_io(Interest::WRITABLE, send))).await
    }

    /// The bytes that have arrived and are not read yet.
    pub fn unread_bytes(&self) -> usize {
        rustix::io::ioctl_fionread(self.tcp()).map_or(0, |bytes| bytes as usize)
    }

    /// Ends the connection, although a blocked thread may still hold the socket.
    pub fn disconnect(&self) {
        let _ = SockRef::from(self.tcp()).shutdown(Shutdown::Both);
    }

    fn tcp(&self) -> &TcpStream {
        (*self.0).as_ref()
    }

    fn poll_send(&self, context: &mut Context<'_>, send: impl Fn() -> io::Result<usize>) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.tcp().poll_write_ready(context))?;
            match send() {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                sent => return Poll::Ready(sent),
            }
        }
    }
}

impl Duplex for SplitStream {
    fn set_low_water_mark(&self, bytes: usize) -> io::Result<()> {
        system::set_low_water_mark(self.socket.tcp(), bytes)
    }
}

impl AsyncRead for SplitStream {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.reading).poll_read(context, into)
    }
}

impl AsyncWrite for SplitStream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.socket.poll_send(context, || self.socket.tcp().try_write(bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.socket.poll_send(context, || self.socket.tcp().try_write_vectored(slices))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(SockRef::from(self.socket.tcp()).shutdown(Shutdown::Write))
    }
}
