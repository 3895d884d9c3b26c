//! Metrics that clients push (KIP-714).
//!
//! * `instances` knows the active client instances and checks their requests: pure.
//! * `otlp` reads the pushed metrics; nothing in them is trusted.
//! * `pushed` keeps the latest values of each client for the Prometheus page, until the client is inactive.
//!
//! Invariants: clients, series and the bytes of their labels are bounded; the metrics of a client that disconnects
//! expire soon. One short mutex, never held across an await or while a payload is decoded.

mod instances;
mod otlp;
mod pushed;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;

use ottla_base::error::ErrorCode;
use ottla_base::ids::{KafkaUuid, WallMillis};
use ottla_config::ClientAttribute;
use ottla_metadata::Settings;
use ottla_records::{Codec, decompress};
use ottla_security::acl::java_address;

pub use instances::GrantedSubscription;
use instances::Instances;
use pushed::PushedMetrics;

/// The maximum size of a decompressed payload, which bounds what a hostile push can make the broker read.
const DECODED_BYTES_MAX: usize = 16 << 20;

/// The client instances and their metrics.
#[derive(Default)]
pub struct Telemetry {
    state: Mutex<TelemetryState>,
    pub counts: TelemetryCounters,
}

#[derive(Default)]
struct TelemetryState {
    instances: Instances,
    pushed: PushedMetrics,
}

/// Counters since startup.
#[derive(Default)]
pub struct TelemetryCounters {
    pub pushes: AtomicU64,
    pub throttled: AtomicU64,
    pub unknown_subscriptions: AtomicU64,
    /// Payloads that could not be read.
    pub unreadable: AtomicU64,
}

/// The client instance that sent a request.
#[derive(Clone, Debug)]
pub struct Client {
    pub instance: KafkaUuid,
    pub client_id: Arc<str>,
    /// Name and version of its library, if known.
    pub software: Option<(String, String)>,
    pub peer: SocketAddr,
    /// Unique within this process.
    pub connection: u64,
}

/// A push without its metrics.
#[derive(Clone, Copy, Debug)]
pub struct Push {
    pub subscription_id: i32,
    pub terminating: bool,
    pub compression: i8,
    pub bytes: usize,
    pub bytes_max: usize,
}

impl Telemetry {
    /// The subscription of a client. Fails with `ThrottlingQuotaExceeded` if the request comes too early.
    pub fn subscribe(
        &self,
        settings: &Settings,
        client: &Client,
        now_ms: WallMillis,
    ) -> Result<GrantedSubscription, ErrorCode> {
        let granted = self.state.lock().instances.subscribe(settings, client, now_ms);
        self.count(granted.as_ref().err());
        granted
    }

    /// Validates a push, and rejects it with the errors of KIP-714.
    pub fn check(
        &self,
        settings: &Settings,
        client: &Client,
        push: &Push,
        now_ms: WallMillis,
    ) -> Result<(), ErrorCode> {
        let checked = self.state.lock().instances.push(settings, client, push, now_ms);
        self.count(checked.as_ref().err());
        checked
    }

    /// Decodes a push and keeps its values. Blocks while it decodes. `InvalidRecord` if the push is malformed; none of
    /// its values is kept then.
    pub fn store(&self, client: &Client, codec: i8, payload: &Bytes, now_ms: WallMillis) -> Result<(), ErrorCode> {
        self.counts.pushes.fetch_add(1, Ordering::Relaxed);
        match read(codec, payload) {
            Ok(points) => {
                let mut state = self.state.lock();
                let expires_ms = state.instances.expiry(client.instance, now_ms);
                state.pushed.absorb(client, points, now_ms, expires_ms);
                Ok(())
            }
            Err(why) => {
                self.counts.unreadable.fetch_add(1, Ordering::Relaxed);
                let client_id = &*client.client_id;
                tracing::debug!(client = %client.instance, client_id, why, "malformed client metrics");
                self.state.lock().instances.failed(client.instance, ErrorCode::InvalidRecord);
                Err(ErrorCode::InvalidRecord)
            }
        }
    }

    /// True if a client instance is known here.
    pub fn knows(&self, instance: KafkaUuid) -> bool {
        self.state.lock().instances.knows(instance)
    }

    /// Reports that a client's connection has closed. If it was the last one that the instance used, the instance is
    /// forgotten.
    pub fn disconnected(&self, instance: KafkaUuid, connection: u64) {
        self.state.lock().instances.disconnected(instance, connection);
    }

    /// The numbers of known client instances, of stored series, and of points dropped at a limit since startup.
    pub fn sizes(&self, now_ms: WallMillis) -> (usize, usize, u64) {
        let mut state = self.state.lock();
        state.instances.expire(now_ms);
        state.pushed.expire(now_ms);
        (state.instances.len(), state.pushed.series(), state.pushed.dropped())
    }

    /// The latest metrics of clients, as text for Prometheus.
    pub fn page(&self, now_ms: WallMillis) -> String {
        let mut state = self.state.lock();
        state.pushed.expire(now_ms);
        state.pushed.page()
    }

    fn count(&self, refused: Option<&ErrorCode>) {
        match refused {
            Some(ErrorCode::ThrottlingQuotaExceeded) => self.counts.throttled.fetch_add(1, Ordering::Relaxed),
            Some(ErrorCode::UnknownSubscriptionId) => self.counts.unknown_subscriptions.fetch_add(1, Ordering::Relaxed),
            _ => 0,
        };
    }
}

fn read(codec: i8, payload: &Bytes) -> Result<Vec<otlp::Point>, &'static str> {
    let codec = Codec::from_id(codec.into()).ok_or("unknown compression type")?;
    let decoded = decompress(codec, payload, DECODED_BYTES_MAX).map_err(|_| "decompression failed")?;
    otlp::read(decoded).ok_or("invalid OTLP protobuf payload")
}

/// A guard that keeps a client instance registered while its connection is open. The connection drops it when it
/// closes.
pub struct ClientInstanceGuard {
    telemetry: Arc<Telemetry>,
    pub instance: KafkaUuid,
    connection: u64,
}

impl ClientInstanceGuard {
    pub fn new(telemetry: &Arc<Telemetry>, client: &Client) -> ClientInstanceGuard {
        ClientInstanceGuard {
            telemetry: Arc::clone(telemetry),
            instance: client.instance,
            connection: client.connection,
        }
    }
}

impl Drop for ClientInstanceGuard {
    fn drop(&mut self) {
        self.telemetry.disconnected(self.instance, self.connection);
    }
}

/// The attributes of a client that the patterns of a subscription match.
struct Attributes {
    instance: String,
    client_id: Arc<str>,
    software: Option<(String, String)>,
    address: String,
    port: String,
}

impl Attributes {
    fn of(client: &Client) -> Attributes {
        Attributes {
            instance: client.instance.to_string(),
            client_id: Arc::clone(&client.client_id),
            software: client.software.clone(),
            address: java_address(client.peer.ip()),
            port: client.peer.port().to_string(),
        }
    }

    fn text(&self, attribute: ClientAttribute) -> Option<&str> {
        match attribute {
            ClientAttribute::InstanceId => Some(&self.instance),
            ClientAttribute::ClientId => Some(&self.client_id),
            ClientAttribute::SoftwareName => self.software.as_ref().map(|(name, _)| name.as_str()),
            ClientAttribute::SoftwareVersion => self.software.as_ref().map(|(_, version)| version.as_str()),
            ClientAttribute::SourceAddress => Some(&self.address),
            ClientAttribute::SourcePort => Some(&self.port),
        }
    }
}
