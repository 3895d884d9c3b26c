//! A pool of idempotent producers that are reused across requests.
//!
//! A client has only one request in flight to another broker at a time, so each producer gets a dedicated client, up to
//! a limit. Otherwise a caller's requests would wait for each other's replication.
//!
//! Invariants: a producer serves one call at a time, and is permanently bound to one principal at one address. It
//! returns to the pool even if the call is dropped, so that its client's throttle time still applies.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use ottla_client::{KafkaClient, ProducerSequencer};
use ottla_web::Caller;

/// The maximum number of idle producers, across all callers.
const IDLE_MAX: usize = 1024;
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);
/// The maximum number of dedicated clients. Each may have a connection to every other broker.
const DEDICATED_CLIENTS_MAX: usize = 128;

pub(crate) struct ProducerPool {
    /// The idle producers, each with the time it was returned. The most recent is at the back.
    idle: Mutex<VecDeque<(Instant, ProducerClients, ProducerSequencer)>>,
    dedicated_clients: Arc<Semaphore>,
}

/// A producer that is borrowed from the pool for one call.
pub(crate) struct PooledProducer<'a> {
    pub numbering: ProducerSequencer,
    clients: ProducerClients,
    pool: &'a ProducerPool,
}

#[derive(Clone)]
struct ProducerClients {
    /// The caller's shared client, which identifies the caller.
    shared: KafkaClient,
    own: Option<Arc<(KafkaClient, OwnedSemaphorePermit)>>,
}

impl Default for ProducerPool {
    fn default() -> ProducerPool {
        ProducerPool { idle: Mutex::default(), dedicated_clients: Arc::new(Semaphore::new(DEDICATED_CLIENTS_MAX)) }
    }
}

impl ProducerPool {
    /// The idle producer that the caller used last, or a new one.
    pub fn acquire(&self, caller: &Caller) -> PooledProducer<'_> {
        let shared = caller.client();
        let found = {
            let mut idle = self.idle.lock();
            let now = shared.env().now();
            let expired = idle.partition_point(|(since, ..)| *since + IDLE_TIMEOUT <= now);
            idle.drain(..expired);
            let place = idle.iter().rposition(|(_, clients, _)| clients.shared.shares_connections(&shared));
            place.and_then(|place| idle.remove(place))
        };
        let (own, numbering) = found.map(|(_, clients, numbering)| (clients.own, numbering)).unwrap_or_default();
        let own = own.or_else(|| {
            let permit = Arc::clone(&self.dedicated_clients).try_acquire_owned().ok()?;
            Some(Arc::new((caller.own_client(caller.client_id()), permit)))
        });
        PooledProducer { numbering, clients: ProducerClients { shared, own }, pool: self }
    }
}

impl PooledProducer<'_> {
    pub fn client(&self) -> &KafkaClient {
        self.clients.own.as_ref().map_or(&self.clients.shared, |own| &own.0)
    }
}

impl Drop for PooledProducer<'_> {
    fn drop(&mut self) {
        let mut idle = self.pool.idle.lock();
        if idle.len() >= IDLE_MAX {
            idle.pop_front();
        }
        idle.push_back((self.client().env().now(), self.clients.clone(), std::mem::take(&mut self.numbering)));
    }
}
