//! Tests of connections over in-memory pipes, with a paused clock, so that no test sleeps.
//!
//! A frame's content selects how it is handled: `now`, `silent`, `close`, `panic`, `park` (completed when the test says
//! so), `sleep <ms>`, `throttle <ms>` or `big <bytes>`. Every response echoes its frame, or has the requested number of
//! bytes.

mod pieces;
mod stalls;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, ReadBuf};
use tokio::sync::{Semaphore, mpsc};

use super::limits::ListenerLimits;
use super::stats::Counter;
use super::*;
use ottla_api::context::Connection;
use ottla_api::dispatch::DispatchOutcome;
use ottla_base::env::{BoxFuture, Duplex, Listener, Net};
use ottla_config::{Config, Sources};
use ottla_wire::reply::{Body, Response, ResponseContext};

/// Bytes that a pipe holds before its writer has to wait.
const PIPE_BYTES: usize = 64 * 1024;
const AN_HOUR: Duration = Duration::from_secs(3600);

/// A network of pipes with one listener.
#[derive(Default)]
struct Pipes {
    listener: Mutex<Option<mpsc::Sender<Arrival>>>,
    /// Writes by the broker.
    writes: Arc<Counter>,
}

/// The broker's end of a pipe.
struct Counted(DuplexStream, Arc<Counter>, Mutex<ReceiveQueue>);

/// What a socket holds back from its reader until the low-water mark is reached.
#[derive(Default)]
struct ReceiveQueue {
    mark: usize,
    bytes: Vec<u8>,
    is_readable: bool,
    reader: Option<Waker>,
}

impl Duplex for Counted {
    fn set_low_water_mark(&self, bytes: usize) -> io::Result<()> {
        let mut queue = self.2.lock();
        queue.mark = bytes;
        queue.reader.iter().for_each(Waker::wake_by_ref);
        Ok(())
    }
}

impl AsyncRead for Counted {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, room: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Counted(pipe, _, queue) = self.get_mut();
        let queue = queue.get_mut();
        queue.reader = Some(cx.waker().clone());
        if queue.mark <= 1 && queue.bytes.is_empty() {
            return Pin::new(pipe).poll_read(cx, room);
        }
        while !queue.is_readable {
            queue.is_readable =
                queue.bytes.len() >= queue.mark || ready!(pin!(pipe.read_buf(&mut queue.bytes)).poll(cx))? == 0;
        }
        room.put_slice(queue.bytes.drain(..room.remaining().min(queue.bytes.len())).as_slice());
        queue.is_readable = !queue.bytes.is_empty();
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Counted {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.0).poll_write_vectored(cx, slices);
        self.1.add(u64::from(written.is_ready()));
        written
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

type Arrival = (Box<dyn Duplex>, SocketAddr);

struct PipeListener(tokio::sync::Mutex<mpsc::Receiver<Arrival>>);

impl Net for Pipes {
    fn bind<'a>(&'a self, _host: &'a str, _port: u16) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        let (sender, receiver) = mpsc::channel(16);
        *self.listener.lock() = Some(sender);
        let listener = PipeListener(tokio::sync::Mutex::new(receiver));
        Box::pin(async move { Ok(Box::new(listener) as Box<dyn Listener>) })
    }

    fn connect<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Box<dyn Duplex>>> {
        let (ours, theirs) = tokio::io::duplex(PIPE_BYTES);
        let peer = SocketAddr::new(host.parse().unwrap(), port);
        let theirs = Counted(theirs, Arc::clone(&self.writes), Mutex::default());
        let sent = self.listener.lock().as_ref().unwrap().try_send((Box::new(theirs), peer));
        Box::pin(async move {
            sent.map_err(|_| io::Error::from(io::ErrorKind::ConnectionRefused))?;
            Ok(Box::new(ours) as Box<dyn Duplex>)
        })
    }
}

impl Listener for PipeListener {
    fn accept(&self) -> BoxFuture<'_, io::Result<Arrival>> {
        Box::pin(async { self.0.lock().await.recv().await.ok_or_else(|| io::ErrorKind::NotConnected.into()) })
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(SocketAddr::from(([127, 0, 0, 1], 9092)))
    }
}

/// A network whose requests are answered by scripts.
struct World {
    env: Env,
    pipes: Arc<Pipes>,
    network: Network,
    handled: Arc<Mutex<Vec<String>>>,
    /// One permit answers one `park`.
    parked: Arc<Semaphore>,
    quotas: Arc<Quotas>,
}

fn limits() -> NetworkLimits {
    NetworkLimits {
        connections_max: 100,
        connections_per_ip_max: 100,
        connections_per_ip_overrides: BTreeMap::new(),
        connections_per_second_max: i32::MAX as u32,
        protected: None,
        by_listener: BTreeMap::new(),
        idle_max: Some(Duration::from_secs(600)),
        login_bytes_max: 1000,
        frame_bytes_max: 10 << 20,
        in_flight_bytes_max: 512 << 20,
    }
}

fn response_of(bytes: &[u8]) -> Response {
    let to = ResponseContext { api_key: 3, version: 0, correlation_id: 0 };
    Response::with_body(to, Body::from_parts(vec![Bytes::copy_from_slice(bytes)])).unwrap()
}

/// Quotas without any quota.
fn quotas(env: &Env) -> Arc<Quotas> {
    Quotas::new(env, Config::load(Sources::default()).unwrap().config.broker())
}

/// What the scripts have seen and wait for.
#[derive(Clone)]
struct Script {
    env: Env,
    handled: Arc<Mutex<Vec<String>>>,
    parked: Arc<Semaphore>,
}

impl Script {
    fn new(env: &Env) -> Script {
        Script { env: env.clone(), handled: Arc::default(), parked: Arc::new(Semaphore::new(0)) }
    }

    fn dispatch(&self) -> Dispatch {
        let script = self.clone();
        Arc::new(move |connection, frame: Bytes| Box::pin(script.clone().run(connection, frame)))
    }

    async fn run(self, connection: Arc<Connection>, frame: Bytes) -> DispatchOutcome {
        let text = String::from_utf8_lossy(&frame[..frame.len().min(20)]).into_owned();
        self.handled.lock().push(text.clone());
        let (word, number) = text.split_once(' ').unwrap_or((&text, "0"));
        let number: usize = number.parse().unwrap_or(0);
        match word {
            "silent" => DispatchOutcome::Silent,
            "close" => DispatchOutcome::Close,
            "panic" => panic!("asked to"),
            "big" => DispatchOutcome::Now(response_of(&vec![7; number])),
            "sleep" => {
                self.env.sleep(Duration::from_millis(number as u64)).await;
                DispatchOutcome::Now(response_of(text.as_bytes()))
            }
            "throttle" => {
                connection.throttled_until.extend(self.env.now() + Duration::from_millis(number as u64));
                DispatchOutcome::Now(response_of(text.as_bytes()))
            }
            "park" => DispatchOutcome::Later(Box::pin(async move {
                self.parked.acquire().await.unwrap().forget();
                (number == 0).then(|| response_of(text.as_bytes()))
            })),
            _ => DispatchOutcome::Now(response_of(text.as_bytes())),
        }
    }
}

fn listener(host: &str, port: u16) -> ListenerSetting {
    let settings = [("listeners".to_owned(), format!("PLAINTEXT://{host}:{port}"))];
    let sources = Sources { overrides: settings.to_vec(), ..Sources::default() };
    Config::load(sources).unwrap().config.listeners()[0].clone()
}

async fn world(limits: NetworkLimits) -> World {
    secured_world(limits, &BTreeMap::new()).await
}

async fn secured_world(limits: NetworkLimits, security: &BTreeMap<String, Arc<ListenerSecurity>>) -> World {
    let pipes = Arc::new(Pipes::default());
    let env = Env::simulated(1, 0, Arc::clone(&pipes) as Arc<dyn Net>);
    let script = Script::new(&env);
    let network = Listeners::bind(&env, &[listener("", 9092)]).await.unwrap();
    let quotas = quotas(&env);
    let network = network.secured(security).serve(limits, quotas.clone(), script.dispatch());
    network.open();
    World { env, pipes, network, handled: script.handled, parked: script.parked, quotas }
}

impl World {
    async fn client(&self) -> Client {
        self.client_at("10.0.0.1").await
    }

    async fn client_at(&self, address: &str) -> Client {
        Client { env: self.env.clone(), stream: self.env.net().connect(address, 5000).await.unwrap() }
    }

    /// Lets every task run until all of them wait.
    async fn settle(&self) {
        // The clock only moves when nothing else can.
        self.env.sleep(Duration::from_millis(1)).await;
    }

    fn handled(&self) -> usize {
        self.handled.lock().len()
    }

    fn listener(&self) -> Arc<ListenerStats> {
        Arc::clone(&self.network.stats().listeners[0])
    }
}

struct Client {
    env: Env,
    stream: Box<dyn Duplex>,
}

impl Client {
    async fn send(&mut self, frame: &[u8]) {
        self.stream.write_all(&[&(frame.len() as i32).to_be_bytes()[..], frame].concat()).await.unwrap();
    }

    /// The body of the next response; `None` if the connection is closed.
    async fn next_response(&mut self) -> Option<Vec<u8>> {
        let mut size = [0; 4];
        self.env.timeout(AN_HOUR, self.stream.read_exact(&mut size)).await.expect("an answer or the end").ok()?;
        let mut frame = vec![0; u32::from_be_bytes(size) as usize];
        self.stream.read_exact(&mut frame).await.ok()?;
        Some(frame.split_off(4))
    }

    async fn request(&mut self, frame: &str) -> Option<String> {
        self.send(frame.as_bytes()).await;
        self.next_response().await.map(|body| String::from_utf8(body).unwrap())
    }
}

#[tokio::test(start_paused = true)]
async fn answers_come_in_the_order_of_requests() {
    let world = world(limits()).await;
    let mut client = world.client().await;
    for frame in ["park", "now 1", "silent", "sleep 5", "park", "now 2"] {
        client.send(frame.as_bytes()).await;
    }
    world.env.sleep(Duration::from_millis(10)).await;
    assert_eq!(world.handled(), 6, "what is parked does not keep the next from being handled");
    world.parked.add_permits(2);
    for expected in ["park", "now 1", "sleep 5", "park", "now 2"] {
        assert_eq!(client.next_response().await.as_deref(), Some(expected.as_bytes()));
    }
    let stats = world.listener();
    assert_eq!((stats.requests.value(), stats.responses.value()), (6, 5));
    assert_eq!(stats.bytes_in.value(), (4 * 6 + "parknow 1silentsleep 5parknow 2".len()) as u64);
    assert_eq!(world.network.in_flight_bytes(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_close_comes_after_the_answers_before_it() {
    let world = world(limits()).await;
    for closing in ["close", "park 1"] {
        let mut client = world.client().await;
        for frame in ["park", "now", closing, "now"] {
            client.send(frame.as_bytes()).await;
        }
        world.settle().await;
        world.parked.add_permits(2);
        assert_eq!(client.next_response().await.as_deref(), Some(&b"park"[..]));
        assert_eq!(client.next_response().await.as_deref(), Some(&b"now"[..]));
        assert_eq!(client.next_response().await, None);
        world.parked.forget_permits(2);
    }
    assert_eq!(world.listener().open.value(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_stops_sending_still_gets_its_answers() {
    let world = world(limits()).await;
    let mut client = world.client().await;
    client.send(b"park").await;
    client.stream.shutdown().await.unwrap();
    world.settle().await;
    world.parked.add_permits(1);
    assert_eq!(client.next_response().await.as_deref(), Some(&b"park"[..]));
    assert_eq!(client.next_response().await, None);
}

#[tokio::test(start_paused = true)]
async fn a_panic_ends_its_connection_only() {
    let world = world(limits()).await;
    let mut one = world.client().await;
    let mut other = world.client().await;
    assert_eq!(other.request("now").await.as_deref(), Some("now"));
    assert_eq!(one.request("panic").await, None);
    assert_eq!(other.request("now").await.as_deref(), Some("now"));
    let stats = world.listener();
    assert_eq!((stats.panicked.value(), stats.open.value(), stats.closed.value()), (1, 1, 1));
}

#[tokio::test(start_paused = true)]
async fn a_client_that_does_not_read_is_not_read() {
    let world = world(limits()).await;
    let mut client = world.client().await;
    for _ in 0..100 {
        client.send(b"big 600000").await;
    }
    world.settle().await;
    // One is being written, and 1 MiB is queued behind it.
    assert!(world.handled() <= 5, "{} were handled", world.handled());
    for _ in 0..100 {
        assert_eq!(client.next_response().await.unwrap().len(), 600_000);
    }
    for _ in 0..100 {
        client.send(b"park").await;
    }
    world.settle().await;
    assert!(world.handled() <= 100 + 34, "{} were handled", world.handled());
    world.parked.add_permits(100);
    for _ in 0..100 {
        assert!(client.next_response().await.is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_pipeline_of_mixed_requests_never_stalls() {
    let world = world(limits()).await;
    let mut client = world.client().await;
    let kinds = ["now", "now", "now", "park", "silent", "sleep 1", "big 400000"];
    let requests: Vec<&str> = (0..2000).map(|_| kinds[world.env.random_below(kinds.len() as u64) as usize]).collect();
    for request in &requests {
        client.send(request.as_bytes()).await;
    }
    for request in requests.into_iter().filter(|request| *request != "silent") {
        world.parked.add_permits(usize::from(request == "park"));
        // Sooner than the idle timeout, which would wake a connection that has stalled.
        let response =
            world.env.timeout(Duration::from_secs(10), client.next_response()).await.expect("an answer").unwrap();
        assert!(if request.starts_with("big") { response.len() == 400_000 } else { response == request.as_bytes() });
    }
}

#[tokio::test(start_paused = true)]
async fn idle_connections_are_closed_and_waiting_ones_are_not() {
    let world = world(limits()).await;
    let mut idle = world.client().await;
    let mut waiting = world.client().await;
    let mut stuck = world.client().await;
    waiting.send(b"park").await;
    stuck.stream.write_all(&[0, 0, 0, 9, 1]).await.unwrap();
    let start = world.env.now();
    assert_eq!(idle.next_response().await, None);
    assert_eq!(stuck.next_response().await, None);
    assert_eq!((world.env.now() - start).as_secs(), 600);
    world.env.sleep(Duration::from_secs(700)).await;
    world.parked.add_permits(1);
    assert_eq!(waiting.next_response().await.as_deref(), Some(&b"park"[..]));
    assert_eq!(world.listener().idle_closed.value(), 2);
    world.env.sleep(Duration::from_secs(590)).await;
    assert_eq!(waiting.request("now").await.as_deref(), Some("now"), "it was idle for less than the limit");
    drop(waiting);
    // One that never reads what it asked for.
    let mut deaf = world.client().await;
    deaf.send(b"big 600000").await;
    world.env.sleep(Duration::from_secs(700)).await;
    assert_eq!(world.listener().open.value(), 0);
}

#[tokio::test(start_paused = true)]
async fn frames_that_are_too_large_close() {
    let world = world(limits()).await;
    for size in [-1i32, i32::MIN, i32::MAX, (10 << 20) + 1] {
        let mut client = world.client().await;
        client.send(b"now").await;
        client.stream.write_all(&size.to_be_bytes()).await.unwrap();
        assert_eq!(client.next_response().await.as_deref(), Some(&b"now"[..]));
        assert_eq!(client.next_response().await, None, "{size}");
    }
}

#[tokio::test(start_paused = true)]
async fn connections_are_limited_in_all_and_by_address() {
    let overrides = BTreeMap::from([("10.0.0.9".parse().unwrap(), 1)]);
    let tight = NetworkLimits {
        connections_max: 4,
        connections_per_ip_max: 2,
        connections_per_ip_overrides: overrides,
        ..limits()
    };
    let world = world(tight.clone()).await;
    let mut open = Vec::new();
    for (address, allowed) in
        [("10.0.0.1", true), ("10.0.0.1", true), ("10.0.0.1", false), ("10.0.0.9", true), ("10.0.0.9", false)]
    {
        let mut client = world.client_at(address).await;
        assert_eq!(client.try_send().await, allowed, "{address}");
        open.extend(allowed.then_some(client));
    }
    assert_eq!((world.listener().open.value(), world.listener().refused.value()), (3, 2));
    open.push(world.client_at("10.0.0.2").await);
    let mut fifth = world.client_at("10.0.0.3").await;
    fifth.send(b"now").await;
    world.settle().await;
    assert!(world.network.stats().connections().eq([("PLAINTEXT", 4)]), "the fifth waits for a place");
    open.clear();
    assert_eq!(fifth.next_response().await.as_deref(), Some(&b"now"[..]));
    world.network.limit(NetworkLimits { connections_per_ip_max: 0, ..tight });
    assert!(!world.client_at("10.0.0.4").await.try_send().await);
}

#[tokio::test(start_paused = true)]
async fn limits_change_while_connections_wait() {
    let of_listener = |connections_max| {
        let own = ListenerLimits { connections_max, connections_per_second_max: u32::MAX };
        NetworkLimits { by_listener: BTreeMap::from([("PLAINTEXT".to_owned(), own)]), ..limits() }
    };
    let world = world(of_listener(1)).await;
    let mut first = world.client().await;
    assert!(first.try_send().await);
    let mut second = world.client().await;
    second.send(b"now").await;
    world.settle().await;
    assert!(world.network.stats().connections().eq([("PLAINTEXT", 1)]), "the second waits for a place");
    world.network.limit(of_listener(2));
    assert_eq!(second.next_response().await.as_deref(), Some(&b"now"[..]), "the listener has more room now");
    world.network.limit(NetworkLimits { connections_max: 2, ..limits() });
    let mut third = world.client().await;
    third.send(b"now").await;
    world.settle().await;
    assert!(world.network.stats().connections().eq([("PLAINTEXT", 2)]), "the broker has less");
    drop(first);
    assert_eq!(third.next_response().await.as_deref(), Some(&b"now"[..]));
}

#[tokio::test(start_paused = true)]
async fn fewer_places_close_the_connections_silent_longest() {
    let world = world(limits()).await;
    let mut silent = world.client().await;
    let mut busy = world.client().await;
    assert!(silent.try_send().await);
    world.env.sleep(Duration::from_secs(1)).await;
    assert!(busy.try_send().await);
    world.network.limit(NetworkLimits { connections_max: 1, ..limits() });
    assert_eq!(silent.next_response().await, None, "closed");
    assert!(busy.try_send().await);
}

impl Client {
    /// True if the connection answers.
    async fn try_send(&mut self) -> bool {
        self.stream.write_all(&[0, 0, 0, 3, b'n', b'o', b'w']).await.is_ok() && self.next_response().await.is_some()
    }
}

#[tokio::test(start_paused = true)]
async fn connections_are_paced() {
    let world = world(NetworkLimits { connections_per_second_max: 10, ..limits() }).await;
    let start = world.env.now();
    for _ in 0..21 {
        assert!(world.client().await.try_send().await);
    }
    assert_eq!((world.env.now() - start).as_millis(), 2000);
}

#[tokio::test(start_paused = true)]
async fn a_throttled_connection_is_answered_and_then_not_read() {
    let world = world(limits()).await;
    let mut throttled = world.client().await;
    let mut other = world.client().await;
    let start = world.env.now();
    let elapsed_ms = || (world.env.now() - start).as_millis();
    for frame in ["park", "throttle 5000", "now"] {
        throttled.send(frame.as_bytes()).await;
    }
    world.settle().await;
    assert_eq!(world.handled(), 2, "what came behind waits");
    world.parked.add_permits(1);
    assert_eq!(throttled.next_response().await.as_deref(), Some(&b"park"[..]));
    assert_eq!(throttled.next_response().await.as_deref(), Some(&b"throttle 5000"[..]));
    assert_eq!(other.request("now").await.as_deref(), Some("now"));
    assert!(elapsed_ms() < 10, "responses are not delayed, and other clients are not throttled");
    assert_eq!(throttled.next_response().await.as_deref(), Some(&b"now"[..]));
    assert_eq!(elapsed_ms(), 5000);
    throttled.request("throttle 3600000").await;
    world.network.stop(Duration::from_secs(1)).await;
    assert_eq!(throttled.next_response().await, None, "a stop does not wait for it");
}

#[tokio::test(start_paused = true)]
async fn an_address_above_its_quota_is_turned_away() {
    let world = world(limits()).await;
    world.quotas.limit_address("10.0.0.1", 2.0);
    for _ in 0..20 {
        assert!(world.client().await.try_send().await, "the burst of ten seconds");
    }
    let start = world.env.now();
    let mut early = world.client().await;
    assert!(!early.try_send().await);
    assert_eq!((world.env.now() - start).as_millis(), 500, "it is closed when the next may come");
    assert_eq!(world.listener().refused.value(), 1);
    assert!(world.client().await.try_send().await);
    assert!(world.client_at("10.0.0.2").await.try_send().await);
}

#[tokio::test(start_paused = true)]
async fn stopping_answers_what_was_asked_and_closes_the_rest() {
    let world = world(limits()).await;
    let mut idle = world.client().await;
    let mut asking = world.client().await;
    asking.send(b"sleep 5000").await;
    world.settle().await;
    let start = world.env.now();
    let (_, answered, closed) =
        tokio::join!(world.network.stop(Duration::from_secs(60)), asking.next_response(), idle.next_response());
    assert_eq!((answered.as_deref(), closed), (Some(&b"sleep 5000"[..]), None));
    assert_eq!((world.env.now() - start).as_secs(), 4, "it took as long as the request");
    assert_eq!(asking.next_response().await, None);
    assert_eq!(world.listener().open.value(), 0);
    assert!(world.env.net().connect("10.0.0.1", 1).await.is_err(), "the port is closed");
}

#[tokio::test(start_paused = true)]
async fn stopping_does_not_wait_longer_than_its_grace() {
    let world = world(limits()).await;
    let mut parked = world.client().await;
    parked.send(b"park").await;
    world.settle().await;
    let start = world.env.now();
    world.network.stop(Duration::from_secs(2)).await;
    assert_eq!((world.env.now() - start).as_secs(), 2);
    assert_eq!(parked.next_response().await, None);
    assert_eq!(world.listener().open.value(), 0);
}

#[tokio::test(start_paused = true)]
async fn big_frames_share_a_small_budget_and_all_get_through() {
    let world = world(NetworkLimits { in_flight_bytes_max: 3 << 20, ..limits() }).await;
    let frame = [&b"now"[..], &[b' '; 8 << 20]].concat();
    let mut clients = Vec::new();
    for _ in 0..6 {
        let mut client = world.client().await;
        let frame = frame.clone();
        clients.push(world.env.spawn(async move {
            client.send(&frame).await;
            client.next_response().await.is_some()
        }));
    }
    for client in clients {
        assert!(world.env.timeout(AN_HOUR, client).await.unwrap().unwrap());
    }
    assert_eq!(world.network.in_flight_bytes(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_slow_big_frame_holds_little_and_cannot_keep_the_overdraft() {
    let world = world(NetworkLimits { in_flight_bytes_max: 3 << 20, ..limits() }).await;
    let start_frame = |announced: i32, sent: usize| [&announced.to_be_bytes()[..], &vec![b'x'; sent]].concat();
    let mut announcer = world.client().await;
    announcer.stream.write_all(&start_frame(9 << 20, 0)).await.unwrap();
    world.settle().await;
    assert!(world.network.in_flight_bytes() <= 1 << 21, "{}", world.network.in_flight_bytes());
    // Two more take the rest of the room and stall; the last of them holds the overdraft.
    let mut one = world.client().await;
    let mut other = world.client().await;
    one.stream.write_all(&start_frame(9 << 20, 2 << 20)).await.unwrap();
    other.stream.write_all(&start_frame(9 << 20, 1 << 20)).await.unwrap();
    world.settle().await;
    let mut small = world.client().await;
    assert_eq!(small.request("now").await.as_deref(), Some("now"), "small frames do not wait");
    let mut big = world.client().await;
    let frame = [&b"now"[..], &[b' '; 1 << 20]].concat();
    let start = world.env.now();
    big.send(&frame).await;
    assert!(big.next_response().await.is_some());
    assert!((world.env.now() - start).as_secs() <= 60, "{:?}", world.env.now() - start);
}

#[tokio::test(start_paused = true)]
async fn ready_responses_are_written_together() {
    let world = world(limits()).await;
    let mut client = world.client().await;
    let frame = [&[0, 0, 0, 3][..], b"now"].concat();
    client.stream.write_all(&frame.repeat(20)).await.unwrap();
    for _ in 0..20 {
        assert!(client.next_response().await.is_some());
    }
    assert_eq!(world.pipes.writes.value(), 1);
    client.stream.write_all(&[&[0, 0, 0, 4][..], b"park", &frame.repeat(5)].concat()).await.unwrap();
    world.settle().await;
    world.parked.add_permits(1);
    for _ in 0..6 {
        assert!(client.next_response().await.is_some());
    }
    assert_eq!(world.pipes.writes.value(), 2);
}

#[tokio::test]
async fn over_real_sockets() {
    let env = Env::real();
    let listeners = Listeners::bind(&env, &[listener("127.0.0.1", 0)]).await.unwrap();
    let (name, address) = listeners.addresses().next().unwrap();
    assert_eq!(name, "PLAINTEXT");
    let refused = Listeners::bind(&env, &[listener("127.0.0.1", address.port())]).await.err().unwrap();
    assert!(refused.to_string().starts_with("listener PLAINTEXT cannot bind 127.0.0.1:"), "{refused}");
    let network = listeners.serve(limits(), quotas(&env), Script::new(&env).dispatch());
    network.open();
    let stream = env.net().connect("127.0.0.1", address.port()).await.unwrap();
    let mut client = Client { env: env.clone(), stream };
    client.send(b"big 5000000").await;
    assert_eq!(client.next_response().await.map(|body| body.len()), Some(5_000_000));
    client.send(&[b' '; 5_000_000]).await;
    assert_eq!(client.next_response().await.map(|body| body.len()), Some(20));
    // The broker waits for the rest of a request with a low-water mark, which a small one behind it never reaches.
    let bytes_in = || network.stats().listeners[0].bytes_in.value();
    let before = bytes_in();
    client.stream.write_i32(50_000).await.unwrap();
    while bytes_in() == before {
        tokio::task::yield_now().await;
    }
    client.stream.write_all(&[b' '; 50_000]).await.unwrap();
    assert_eq!(client.next_response().await.map(|body| body.len()), Some(20));
    assert_eq!(env.timeout(Duration::from_secs(60), client.request("now")).await.flatten().as_deref(), Some("now"));
    network.stop(Duration::from_secs(10)).await;
    assert_eq!(client.next_response().await, None);
    assert_eq!(network.stats().listeners.iter().map(|listener| listener.responses.value()).sum::<u64>(), 4);
}
