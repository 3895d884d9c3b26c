//! The only access to time, randomness, tasks, threads and sockets, so that a whole broker can run from a seed.
//!
//! Invariants: no other code reads a clock, draws a random number, spawns or opens a socket (clippy's
//! `disallowed-methods` forbids it). Timers are tokio's, so a paused runtime drives them. Every task belongs to one
//! `Env` and dies with [`Env::abort_all`].

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "this is the door")]

mod aside;
pub mod client_socket;
mod connecting;
mod deferred;
mod duplex;
pub mod low_priority;
#[doc(hidden)]
pub mod memory;
mod names;
mod progress;
mod sender_threads;
mod supervision;
mod timer;

use std::any::Any;
use std::cell::OnceCell;
use std::future::Future;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, mpsc};
use std::task::{Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use rand::{Rng, RngCore, SeedableRng};
use rand_chacha::ChaCha12Rng;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, watch};
use tokio::task::{AbortHandle, JoinHandle};
use tokio::time::Instant;

use crate::ids::{KafkaUuid, WallMillis};
use crate::memory::{MemoryBudget, MemoryShares};
use crate::system;

pub use deferred::{deferring, notify_soon};
pub use duplex::Duplex;
pub use names::canonical_host_name;
pub use progress::{STALL_TIMEOUT, StalledTask, SupervisedProgress, stalled_tasks};
pub use sender_threads::SenderThreads;
pub use supervision::{
    PanicRecord, TaskPanic, critical_failure, record_panic, recorded_panics, run_critical, spawn_critical,
};
pub use timer::ReusedTimer;

thread_local! {
    /// The runtime for tasks of normal priority. It is set only on the threads of a low-priority runtime.
    static MAIN_RUNTIME: OnceCell<Handle> = const { OnceCell::new() };
}

/// A boxed future.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A bound listener.
pub trait Listener: Send + Sync {
    /// Waits for the next connection.
    fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Duplex>, SocketAddr)>>;
    /// The bound address, with the port that the system chose if port 0 was requested.
    fn local_addr(&self) -> io::Result<SocketAddr>;
}

/// The network: the kernel's in production, turmoil's in simulation.
pub trait Net: Send + Sync {
    /// Binds `host:port`; an empty host, `0.0.0.0` or `::` means every interface, IPv4 and IPv6; a name means all of
    /// its addresses.
    fn bind<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Box<dyn Listener>>>;
    /// Connects to `host:port`.
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Box<dyn Duplex>>>;
    /// Resolves a host name. A network without name resolution accepts only IP addresses.
    fn resolve<'a>(&'a self, host: &'a str) -> BoxFuture<'a, io::Result<Vec<IpAddr>>> {
        Box::pin(async move { host.parse().map(|address| vec![address]).map_err(io::Error::other) })
    }
}

/// The source of wall-clock time.
enum WallClockSource {
    System,
    /// The wall-clock time at a monotonic instant. It advances with tokio's clock, which may be paused.
    From(AtomicI64, Instant),
}

struct Inner {
    wall: WallClockSource,
    rng: Mutex<ChaCha12Rng>,
    net: Arc<dyn Net>,
    tasks: Mutex<Vec<AbortHandle>>,
    threads: Mutex<Vec<RunningThread>>,
    simulated: bool,
    is_aborted: AtomicBool,
    gate: Arc<Mutex<Gate>>,
    blocking: Arc<Semaphore>,
    /// The share of the blocking threads that [`delayable_blocking`] may use.
    delayable: Arc<Semaphore>,
    offload_permits: Semaphore,
    /// Holds `None` if the runtime could not be started.
    low_priority: OnceLock<Option<Handle>>,
    memory: MemoryBudget,
    /// The first panic of a vital task.
    critical_failure: watch::Sender<Option<String>>,
    supervised: progress::SupervisedTasks,
}

/// A thread, and a channel that closes when its body has returned.
struct RunningThread {
    handle: std::thread::JoinHandle<()>,
    worked: mpsc::Receiver<()>,
}

/// Suspends the tasks of a simulated process while it is closed.
#[derive(Default)]
struct Gate {
    is_closed: bool,
    waiting: Vec<Waker>,
}

impl Gate {
    fn holds(&mut self, task: &Waker) -> bool {
        if self.is_closed {
            self.waiting.push(task.clone());
        }
        self.is_closed
    }
}

/// Time, randomness, tasks and sockets of one broker process. Cheap to clone.
#[derive(Clone)]
pub struct Env(Arc<Inner>);

/// Makes a simulated wall clock jump. It has no effect on the system's clock.
pub fn shift_wall_clock(env: &Env, by_ms: i64) {
    if let WallClockSource::From(start_ms, _) = &env.0.wall {
        start_ms.fetch_add(by_ms, Ordering::Relaxed);
    }
}

impl Env {
    /// The production environment: system clock, operating-system randomness and kernel sockets.
    pub fn real() -> Env {
        Env::build(WallClockSource::System, ChaCha12Rng::from_os_rng(), Arc::new(KernelNet), false)
    }

    /// A simulated environment: all random numbers derive from `seed`, and the wall clock starts at `wall_start_ms`.
    pub fn simulated(seed: u64, wall_start_ms: WallMillis, net: Arc<dyn Net>) -> Env {
        Env::build(
            WallClockSource::From(wall_start_ms.into(), Instant::now()),
            ChaCha12Rng::seed_from_u64(seed),
            net,
            true,
        )
    }

    fn build(wall: WallClockSource, rng: ChaCha12Rng, net: Arc<dyn Net>, simulated: bool) -> Env {
        let tasks = Mutex::new(Vec::new());
        let memory = MemoryBudget::default();
        let [blocking, delayable] =
            [1, 2].map(|part| Arc::new(Semaphore::new(memory.shares().blocking_threads / part)));
        let rng = Mutex::new(rng);
        let threads = Mutex::default();
        let gate = Arc::default();
        Env(Arc::new(Inner {
            wall,
            rng,
            net,
            tasks,
            threads,
            simulated,
            is_aborted: AtomicBool::new(false),
            gate,
            blocking,
            delayable,
            offload_permits: Semaphore::new(aside::CONCURRENT_POLLS_MAX as usize),
            low_priority: OnceLock::new(),
            memory,
            critical_failure: watch::Sender::new(None),
            supervised: progress::SupervisedTasks::default(),
        }))
    }

    /// The memory budget; `memory().shares().limit_bytes` is the limit of the process.
    pub fn memory(&self) -> &MemoryBudget {
        &self.0.memory
    }

    /// Applies the shares of the memory limit. Call it before any blocking work.
    pub fn divide_memory(&self, shares: MemoryShares) {
        let before = self.0.memory.shares().blocking_threads;
        for (threads, part) in [(&self.0.blocking, 1), (&self.0.delayable, 2)] {
            threads.add_permits((shares.blocking_threads / part).saturating_sub(before / part));
            threads.forget_permits((before / part).saturating_sub(shares.blocking_threads / part));
        }
        self.0.memory.divide(shares);
    }

    /// The current monotonic time.
    pub fn now(&self) -> Instant {
        Instant::now()
    }

    /// The current wall-clock time, in milliseconds since the epoch.
    pub fn wall_ms(&self) -> WallMillis {
        match &self.0.wall {
            WallClockSource::System => {
                let since_epoch = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
                since_epoch.map_or(0, |elapsed| elapsed.as_millis() as i64)
            }
            WallClockSource::From(start_ms, start) => {
                start_ms.load(Ordering::Relaxed) + start.elapsed().as_millis() as i64
            }
        }
    }

    /// Yields to other threads of the machine, then to other tasks, including those whose sockets have become ready.
    pub async fn make_way(&self) {
        if !self.0.simulated {
            std::thread::yield_now();
            tokio::task::yield_now().await;
        }
    }

    /// Sleeps for `duration`.
    pub async fn sleep(&self, duration: Duration) {
        tokio::time::sleep(duration).await;
    }

    /// Blocks this thread for `duration`, to throttle background disk work. Never used in simulation.
    pub fn sleep_blocking(&self, duration: Duration) {
        std::thread::sleep(duration);
    }

    /// Sleeps until `deadline`.
    pub async fn sleep_until(&self, deadline: Instant) {
        tokio::time::sleep_until(deadline).await;
    }

    /// The output of `future`, or `None` after `duration`.
    pub async fn timeout<F: Future>(&self, duration: Duration, future: F) -> Option<F::Output> {
        tokio::time::timeout(duration, future).await.ok()
    }

    /// Spawns a task that ends with this `Env`. A panic ends only that task, and is reported to the caller that awaits
    /// the handle.
    pub fn spawn<F>(&self, future: F) -> JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        self.spawn_boxed(Box::pin(future))
    }

    /// Takes a boxed future, so that the runtime's task code is compiled once per result type, not once per task.
    fn spawn_boxed<T: Send + 'static>(&self, mut future: BoxFuture<'static, T>) -> JoinHandle<T> {
        let handle = if self.0.simulated {
            let gate = self.0.gate.clone();
            let gated: BoxFuture<'static, T> = Box::pin(std::future::poll_fn(move |context| {
                let is_held = gate.lock().holds(context.waker());
                if is_held { Poll::Pending } else { future.as_mut().poll(context) }
            }));
            tokio::spawn(gated)
        } else {
            let main = MAIN_RUNTIME.try_with(|main| main.get().cloned()).ok().flatten();
            main.unwrap_or_else(Handle::current).spawn(future)
        };
        self.track(handle)
    }

    /// Makes a task end with this `Env`.
    fn track<T>(&self, handle: JoinHandle<T>) -> JoinHandle<T> {
        let mut tasks = self.0.tasks.lock();
        if tasks.len() >= 1024 && tasks.len().is_power_of_two() {
            tasks.retain(|task| !task.is_finished());
        }
        tasks.push(handle.abort_handle());
        handle
    }

    /// Suspends every task of a simulated process, as SIGSTOP does. Time keeps passing.
    pub fn pause(&self) {
        self.0.gate.lock().is_closed = true;
    }

    /// Resumes the tasks after [`Env::pause`].
    pub fn resume(&self) {
        let waiting = {
            let mut gate = self.0.gate.lock();
            gate.is_closed = false;
            std::mem::take(&mut gate.waiting)
        };
        waiting.into_iter().for_each(Waker::wake);
    }

    /// Aborts every task spawned through this `Env`. Tests that crash a broker use it to simulate process exit.
    pub fn abort_all(&self) {
        self.0.is_aborted.store(true, Ordering::Release);
        for task in self.0.tasks.lock().drain(..) {
            task.abort();
        }
    }

    /// True after [`Env::abort_all`], or without a runtime. Destructors must not spawn tasks then.
    pub fn has_ended(&self) -> bool {
        self.0.is_aborted.load(Ordering::Acquire) || Handle::try_current().is_err()
    }

    /// Runs blocking disk work off the async workers, or inline in simulation, where disks never block. Clients can
    /// cause any amount of such work, so it is queued while all the threads that the memory budget allows are busy.
    pub async fn blocking<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        if self.0.simulated {
            return work();
        }
        // The semaphore is never closed. The work keeps its permit even if the caller has stopped waiting for it.
        let permit = Arc::clone(&self.0.blocking).acquire_owned().await;
        let work = move || {
            let _permit = permit;
            work()
        };
        self.priority_blocking(work).await
    }

    /// As [`Env::blocking`], for the few jobs that must not queue behind client reads, such as writes of the metadata
    /// quorum.
    pub async fn priority_blocking<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        if self.0.simulated {
            return work();
        }
        match Env::spawn_blocking(Box::new(move || Box::new(work()))).await {
            Ok(value) => *value.downcast().expect("the work returns a T"),
            Err(failure) => match failure.try_into_panic() {
                Ok(panic) => std::panic::resume_unwind(panic),
                // The runtime is shutting down and never started the work. It will drop the caller too.
                Err(_cancelled) => std::future::pending().await,
            },
        }
    }

    /// Not generic, so that the runtime's code for a blocking task is compiled once, not once per type of result.
    fn spawn_blocking(work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send>) -> JoinHandle<Box<dyn Any + Send>> {
        tokio::task::spawn_blocking(work)
    }

    /// Starts a named operating-system thread. Never used in simulation.
    pub fn thread(&self, name: &str, body: impl FnOnce() + Send + 'static) -> io::Result<()> {
        assert!(!self.0.simulated, "a simulated broker has no threads");
        let (working, worked) = mpsc::channel();
        let work = move || {
            let _working: mpsc::Sender<()> = working;
            body();
        };
        let handle = std::thread::Builder::new().name(name.to_owned()).spawn(work)?;
        let mut threads = self.0.threads.lock();
        threads.retain(|thread| !thread.handle.is_finished());
        threads.push(RunningThread { handle, worked });
        Ok(())
    }

    /// Starts a low-priority thread with a stack of `stack_bytes`. The thread is never joined. Never used in
    /// simulation.
    pub fn humble_thread(
        &self,
        name: &str,
        stack_bytes: usize,
        body: impl FnOnce() + Send + 'static,
    ) -> io::Result<()> {
        assert!(!self.0.simulated, "a simulated broker has no threads");
        let work = move || {
            system::lower_thread_priority();
            body();
        };
        std::thread::Builder::new().name(name.to_owned()).stack_size(stack_bytes).spawn(work).map(drop)
    }

    /// Waits until every thread has ended, but no longer than `timeout`.
    pub fn join_threads(&self, timeout: Duration) {
        let deadline = self.now() + timeout;
        let threads = std::mem::take(&mut *self.0.threads.lock());
        for RunningThread { handle, worked } in threads {
            let left = deadline.saturating_duration_since(self.now());
            // The join is short once the body has returned: the thread only drops its thread-local state.
            if worked.recv_timeout(left) == Err(mpsc::RecvTimeoutError::Disconnected) && handle.join().is_err() {
                tracing::warn!("a thread panicked");
            }
        }
    }

    /// True in simulation.
    pub fn is_simulated(&self) -> bool {
        self.0.simulated
    }

    /// A random number.
    pub fn random_u64(&self) -> u64 {
        self.0.rng.lock().next_u64()
    }

    /// A random string of 32 digits and letters, for one authentication exchange.
    pub fn random_text(&self) -> String {
        format!("{:016x}{:016x}", self.random_u64(), self.random_u64())
    }

    /// A random number in `0..bound`; 0 if the bound is 0.
    pub fn random_below(&self, bound: u64) -> u64 {
        if bound == 0 { 0 } else { self.0.rng.lock().random_range(0..bound) }
    }

    /// A random version-4 UUID whose string form does not start with `-`, as `Uuid.randomUuid` guarantees.
    pub fn random_uuid(&self) -> KafkaUuid {
        loop {
            let mut bytes = [0u8; 16];
            self.0.rng.lock().fill_bytes(&mut bytes);
            let id = KafkaUuid::from(uuid::Builder::from_random_bytes(bytes).into_uuid());
            if !id.to_string().starts_with('-') {
                return id;
            }
        }
    }

    /// Listens on a Unix socket, replacing any file at `path`. Never used in simulation.
    pub fn bind_local(&self, path: &Path) -> io::Result<LocalListener> {
        match std::fs::remove_file(path) {
            Err(failure) if failure.kind() != io::ErrorKind::NotFound => return Err(failure),
            _ => {}
        }
        let listener = system::with_short_path(path, |path| tokio::net::UnixListener::bind(path))?;
        Ok(LocalListener { listener, owner: std::fs::metadata(path)?.uid() })
    }

    /// Connects to a Unix socket.
    pub fn connect_local(&self, path: &Path) -> io::Result<std::os::unix::net::UnixStream> {
        system::with_short_path(path, |path| std::os::unix::net::UnixStream::connect(path))
    }

    /// The network.
    pub fn net(&self) -> &dyn Net {
        &*self.0.net
    }
}

/// Like [`Env::blocking`], for consumer reads, which use at most half of the threads.
pub async fn delayable_blocking<T: Send + 'static>(env: &Env, work: impl FnOnce() -> T + Send + 'static) -> T {
    if env.0.simulated {
        return work();
    }
    let permit = Arc::clone(&env.0.delayable).acquire_owned().await;
    env.blocking(move || (work(), permit).0).await
}

/// Like [`Env::blocking`], for work caused by HTTP requests. It runs on separate threads, shared fairly among
/// principals, so no Kafka request waits for it.
pub async fn fair_blocking<T: Send + 'static>(
    env: &Env,
    owner: &Arc<str>,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    if env.0.simulated {
        return work();
    }
    let permit = env.memory().http_threads.take(owner, 1).await;
    env.priority_blocking(move || (work(), permit).0).await
}

/// A Unix socket listener for processes of the same user and of root.
pub struct LocalListener {
    listener: tokio::net::UnixListener,
    owner: u32,
}

impl LocalListener {
    /// Waits for the next connection from the owner or root. Other connections are closed.
    pub async fn accept(&self) -> io::Result<Box<dyn Duplex>> {
        loop {
            let (stream, _) = self.listener.accept().await?;
            let user = stream.peer_cred()?.uid();
            if user == self.owner || user == 0 {
                return Ok(Box::new(stream));
            }
        }
    }
}

/// `TCP_NOTSENT_LOWAT`: the limit on unsent bytes that a socket buffers. Megabytes of them would be evicted from the
/// CPU caches before they are sent. Unlike a small send buffer, this does not throttle a connection with a long
/// round-trip time.
const UNSENT_BYTES_MAX: u32 = 128 << 10;

/// The kernel's TCP.
struct KernelNet;

/// One listener, or several on the same port of different addresses.
struct KernelListener {
    sockets: Vec<tokio::net::TcpListener>,
    /// The socket that is polled first, round-robin.
    turn: AtomicUsize,
}

impl Net for KernelNet {
    fn bind<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async move { Ok(Box::new(KernelListener::bind(host, port).await?) as Box<dyn Listener>) })
    }

    fn connect<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Box<dyn Duplex>>> {
        Box::pin(async move {
            let stream = connecting::connect(&names::resolve(host, port).await?).await?;
            Ok(Box::new(stream) as Box<dyn Duplex>)
        })
    }

    fn resolve<'a>(&'a self, host: &'a str) -> BoxFuture<'a, io::Result<Vec<IpAddr>>> {
        Box::pin(async move { Ok(names::resolve(host, 0).await?.iter().map(SocketAddr::ip).collect()) })
    }
}

/// Binds every interface, for both IPv4 and IPv6, as Java does: clients that resolve `localhost` may try only `::1`.
async fn bind_all_interfaces(port: u16) -> io::Result<tokio::net::TcpListener> {
    match bind_dual_stack(port) {
        // A kernel without IPv6, or with it switched off.
        Err(error) if matches!(error.raw_os_error(), Some(libc::EAFNOSUPPORT | libc::EADDRNOTAVAIL)) => {
            names::listen(SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)))
        }
        bound => bound,
    }
}

fn bind_dual_stack(port: u16) -> io::Result<tokio::net::TcpListener> {
    let socket = Socket::new(Domain::IPV6, Type::STREAM, Some(Protocol::TCP))?;
    socket.set_only_v6(false)?;
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)).into())?;
    socket.listen(names::BACKLOG.cast_signed())?;
    tokio::net::TcpListener::from_std(socket.into())
}

impl KernelListener {
    async fn bind(host: &str, port: u16) -> io::Result<KernelListener> {
        let sockets = match host {
            "" | "0.0.0.0" | "::" => vec![bind_all_interfaces(port).await?],
            _ => names::bind_name(host, port).await?,
        };
        Ok(KernelListener { sockets, turn: AtomicUsize::new(0) })
    }

    async fn accept_tcp(&self) -> io::Result<(tokio::net::TcpStream, SocketAddr)> {
        let first = self.turn.fetch_add(1, Ordering::Relaxed) % self.sockets.len();
        let accepted = std::future::poll_fn(|context| {
            let (later, sooner) = self.sockets.split_at(first);
            let ready = sooner.iter().chain(later).find_map(|socket| match socket.poll_accept(context) {
                Poll::Ready(accepted) => Some(accepted),
                Poll::Pending => None,
            });
            ready.map_or(Poll::Pending, Poll::Ready)
        });
        let (stream, peer) = accepted.await?;
        connecting::configure(&stream)?;
        system::limit_unsent_bytes(&stream, UNSENT_BYTES_MAX);
        // Loopback has no link to congest, and the timers of BBR would take a third of the CPU time of a fetch.
        if peer.ip().to_canonical().is_loopback() {
            system::disable_pacing(&stream);
        }
        Ok((stream, peer))
    }
}

impl Listener for KernelListener {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Duplex>, SocketAddr)>> {
        Box::pin(async move {
            let (stream, peer) = self.accept_tcp().await?;
            Ok((Box::new(stream) as Box<dyn Duplex>, peer))
        })
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.sockets.first().ok_or(io::ErrorKind::AddrNotAvailable)?.local_addr()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicBool;

    use super::*;

    #[test]
    fn threads_are_waited_for_until_they_have_ended() {
        let env = Env::real();
        let has_worked = Arc::new(AtomicBool::new(false));
        let note = has_worked.clone();
        let work = move || {
            (0..1000).for_each(|_| std::thread::yield_now());
            note.store(true, Ordering::Relaxed);
        };
        env.thread("worker", work).unwrap();
        env.join_threads(Duration::from_secs(60));
        assert!(has_worked.load(Ordering::Relaxed));
    }

    #[tokio::test]
    async fn priority_work_does_not_wait_for_the_reads_of_clients() {
        const THREADS_OF_THE_RUNTIME: usize = 512;
        let env = Env::real();
        let (end, ended) = mpsc::channel::<()>();
        let ended = Arc::new(Mutex::new(ended));
        let reads = (0..2 * THREADS_OF_THE_RUNTIME).map(|_| {
            let env = env.clone();
            let ended = ended.clone();
            // The first waits for the channel to close, the others for the lock that the first holds.
            env.clone().spawn(async move { env.blocking(move || ended.lock().recv().is_err()).await })
        });
        let reads: Vec<_> = reads.collect();
        while env.0.blocking.available_permits() > 0 {
            tokio::task::yield_now().await;
        }
        assert_eq!(env.priority_blocking(|| 7).await, 7);
        drop(end);
        for read in reads {
            assert!(read.await.unwrap());
        }
    }

    #[tokio::test]
    async fn every_interface_is_bound_for_both_versions_of_ip() {
        for host in ["", "0.0.0.0"] {
            let listener = KernelNet.bind(host, 0).await.unwrap();
            let port = listener.local_addr().unwrap().port();
            let has_ipv6 = listener.local_addr().unwrap().is_ipv6();
            for (name, works) in [("127.0.0.1", true), ("::1", has_ipv6)] {
                let (connected, accepted) = tokio::join!(KernelNet.connect(name, port), async {
                    if works { Some(listener.accept().await.unwrap().1) } else { None }
                });
                assert_eq!(connected.is_ok(), works, "{host:?} {name}");
                let peer = accepted.map(|peer| peer.ip().to_canonical().to_string());
                assert_eq!(peer, works.then(|| name.to_owned()), "{host:?}");
            }
        }
    }

    #[tokio::test]
    async fn clients_reach_every_address_of_a_name() {
        let listener = KernelNet.bind("localhost", 0).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        for address in KernelNet.resolve("localhost").await.unwrap() {
            let name = address.to_string();
            if KernelNet.bind(&name, 0).await.is_err() {
                continue; // The name has an address of IPv6, and the machine has not.
            }
            let (connected, accepted) = tokio::join!(KernelNet.connect(&name, port), listener.accept());
            assert!(connected.is_ok(), "{address}");
            assert_eq!(accepted.unwrap().1.ip(), address);
        }
    }
}
