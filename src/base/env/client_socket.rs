//! The TCP socket underneath a client's stream, for operations that a byte stream lacks: sending from a file, and
//! checking how many bytes have arrived.
//!
//! The socket is registered for reading only. A writer that finds it full registers it with its own runtime for the
//! duration of the write. Otherwise, any space freed in the send buffer would wake a network thread, only for it to
//! wake the sending thread.

use std::fs::File;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::net::{Shutdown, SocketAddr};
use std::num::NonZeroUsize;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use parking_lot::Mutex;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::unix::pipe;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::task::coop;
use tokio::time::{Instant, Sleep};

use super::{Duplex, Env, KernelListener, Listener};
use crate::system;

/// How long a writer without a duplicate descriptor waits before it retries. The delay doubles each time.
const BACKOFF_MIN: Duration = Duration::from_millis(1);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// Duplicate descriptors may use a sixteenth of the open file limit, so that slow clients leave enough for data files.
static DUPLICATE_DESCRIPTORS: LazyLock<Semaphore> = LazyLock::new(|| {
    let count = system::open_files_limit().and_then(|limit| usize::try_from(limit / 16).ok());
    Semaphore::new(count.unwrap_or(usize::MAX).min(Semaphore::MAX_PERMITS))
});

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

/// Cheap to clone. The socket closes with its last clone.
#[derive(Clone)]
pub struct ClientSocket(Arc<SharedSocket>);

struct SharedSocket {
    /// A pipe receiver is the only tokio type that registers for reading only and reads into uninitialized memory.
    reading: pipe::Receiver,
    writing: Mutex<Option<SpaceWait>>,
}

/// How a writer learns that a full socket has space.
enum SpaceWait {
    /// Waits on a duplicate descriptor, since a runtime can register each descriptor only once.
    Registered { writing: pipe::Sender, _permit: SemaphorePermit<'static> },
    /// Polls on a timer, because no descriptor is available.
    Polling { timer: Pin<Box<Sleep>>, pause: Duration },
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
                let reading = pipe::Receiver::from_owned_fd_unchecked(stream.into_std()?.into())?;
                let socket = ClientSocket(Arc::new(SharedSocket { reading, writing: Mutex::default() }));
                Ok((ClientStream { stream: Box::new(socket.clone()), socket: Some(socket) }, peer))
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
    /// Calls `send` until it no longer fails with `WouldBlock`, and waits for space in the socket in between.
    pub async fn send_with<T>(&self, mut send: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        poll_fn(|context| self.poll_send(context, &mut send)).await
    }

    /// Sends up to `bytes` of `file`, starting at `at`, without copying them. Call it from [`ClientSocket::send_with`].
    pub fn try_send_file(&self, file: &File, at: u64, bytes: usize) -> io::Result<usize> {
        let Some(length) = NonZeroUsize::new(bytes) else { return Ok(0) };
        self.socket().sendfile(file, usize::try_from(at).map_err(io::Error::other)?, Some(length))
    }

    /// Writes bytes that will be followed immediately by more, so that they need no packet of their own.
    pub async fn write_prefix(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.send_with(|| self.socket().send_vectored_with_flags(slices, system::MSG_MORE_FLAG)).await
    }

    /// Deregisters the last writer. Call it before another runtime writes.
    pub fn release_writer(&self) {
        self.0.writing.lock().take();
    }

    /// The bytes that have arrived and are not read yet.
    pub fn unread_bytes(&self) -> usize {
        rustix::io::ioctl_fionread(&self.0.reading).map_or(0, |bytes| bytes as usize)
    }

    /// Aborts the connection, even if a blocked thread still holds the socket. Unsent data is discarded.
    pub fn abort(&self) {
        let _ = self.socket().set_linger(Some(std::time::Duration::ZERO));
        let _ = self.socket().shutdown(Shutdown::Both);
    }

    fn socket(&self) -> SockRef<'_> {
        SockRef::from(&self.0.reading)
    }

    fn poll_send<T>(&self, context: &mut Context<'_>, mut send: impl FnMut() -> io::Result<T>) -> Poll<io::Result<T>> {
        let progress = ready!(coop::poll_proceed(context));
        // Clear the readiness, so that any space freed from now on wakes this task.
        let _ = self.poll_space(context)?;
        loop {
            match send() {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                sent => {
                    progress.made_progress();
                    self.0.writing.lock().take_if(|wait| matches!(wait, SpaceWait::Polling { .. }));
                    return Poll::Ready(sent);
                }
            }
            self.0.writing.lock().get_or_insert_with(|| {
                let polling =
                    || SpaceWait::Polling { timer: Box::pin(tokio::time::sleep(BACKOFF_MIN)), pause: BACKOFF_MIN };
                self.register().unwrap_or_else(polling)
            });
            ready!(self.poll_space(context))?;
        }
    }

    fn register(&self) -> Option<SpaceWait> {
        let permit = DUPLICATE_DESCRIPTORS.try_acquire().ok()?;
        let descriptor = self.0.reading.as_fd().try_clone_to_owned().ok()?;
        Some(SpaceWait::Registered {
            writing: pipe::Sender::from_owned_fd_unchecked(descriptor).ok()?,
            _permit: permit,
        })
    }

    /// Consumes the readiness event that signals that the socket has, or may have, space.
    fn poll_space(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut *self.0.writing.lock() {
            Some(SpaceWait::Registered { writing, .. }) => writing.poll_write_ready(context).map_ok(|()| {
                _ = writing.try_io(|| Err::<(), _>(io::ErrorKind::WouldBlock.into()));
            }),
            Some(SpaceWait::Polling { timer, pause }) => {
                ready!(timer.as_mut().poll(context));
                *pause = (*pause * 2).min(BACKOFF_MAX);
                timer.as_mut().reset(Instant::now() + *pause);
                Poll::Ready(Ok(()))
            }
            None => Poll::Ready(Ok(())),
        }
    }
}

impl Duplex for ClientSocket {
    fn set_low_water_mark(&self, bytes: usize) -> io::Result<()> {
        system::set_low_water_mark(&self.0.reading, bytes)
    }
}

impl AsyncRead for ClientSocket {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let reading = &self.0.reading;
        loop {
            ready!(reading.poll_read_ready(context))?;
            let mut outcome = Err(io::ErrorKind::WouldBlock.into());
            // A short read has drained the socket. Clearing the readiness now saves the system call that would discover
            // this.
            let _ = reading.try_io(|| {
                outcome = reading.try_read_buf(into);
                let is_short = matches!(outcome, Ok(1..)) && into.remaining() > 0;
                if is_short { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(()) }
            });
            match outcome {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                outcome => return Poll::Ready(outcome.map(drop)),
            }
        }
    }
}

impl AsyncWrite for ClientSocket {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_send(context, || self.socket().send(bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_send(context, || self.socket().send_vectored(slices))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.release_writer();
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.socket().shutdown(Shutdown::Write))
    }
}
