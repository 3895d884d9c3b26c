//! The proxy itself: what it keeps between requests.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::instances::{RestInstances, RestSettings};
use crate::producing::ProxyProducers;
use ottla_base::env::{BoxFuture, Env};
use ottla_registry::SchemaRegistry;

/// Bytes of JSON or of records up to which the work on them is shorter than a change of threads.
const INLINE_BYTES_MAX: usize = 32 << 10;

/// What a value of parsed JSON takes, with its key.
const VALUE_BYTES: usize = 80;
const PARSED_BYTES_MIN: usize = 64 << 20;
const PARSED_BYTES_MAX: usize = 512 << 20;

/// What the proxy holds now, and what it has done since the start.
#[derive(Clone, Copy, Default, Debug)]
pub struct RestFigures {
    pub instances: u64,
    pub produced_records: u64,
    pub failed_records: u64,
    pub consumed_records: u64,
}

/// The REST proxy of one node.
pub struct RestProxy {
    pub(crate) env: Env,
    pub(crate) cluster_id: String,
    pub(crate) registry: SchemaRegistry,
    pub(crate) producers: ProxyProducers,
    pub(crate) instances: RestInstances,
    /// One permit for each byte of parsed JSON, and their number.
    parsed: (Arc<Semaphore>, usize),
}

impl RestProxy {
    pub fn new(env: &Env, cluster_id: String, registry: SchemaRegistry, settings: RestSettings) -> Arc<RestProxy> {
        let (producers, instances) = (ProxyProducers::default(), RestInstances::new(env, settings));
        let bytes = env.memory().shares().request_bytes.clamp(PARSED_BYTES_MIN, PARSED_BYTES_MAX);
        let parsed = (Arc::new(Semaphore::new(bytes)), bytes);
        Arc::new(RestProxy { env: env.clone(), cluster_id, registry, producers, instances, parsed })
    }

    pub fn figures(&self) -> RestFigures {
        RestFigures {
            instances: self.instances.count() as u64,
            produced_records: self.producers.produced_records.load(Ordering::Relaxed),
            failed_records: self.producers.failed_records.load(Ordering::Relaxed),
            consumed_records: self.instances.consumed_records.load(Ordering::Relaxed),
        }
    }

    /// Has the instances commit what auto-commit owes and leave their groups. Returns within 2 seconds.
    pub fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.instances.stop())
    }

    /// Waits for the memory that `json` takes when it is parsed, up to forty times its size. Keep it until the parsed
    /// value is dropped, and do not ask for more meanwhile. A short text needs none.
    pub(crate) async fn room_to_parse(&self, json: &[u8]) -> Option<OwnedSemaphorePermit> {
        let bytes = Some(json).filter(|json| json.len() > INLINE_BYTES_MAX).map(parsed_bytes)?;
        Arc::clone(&self.parsed.0).acquire_many_owned(bytes.min(self.parsed.1) as u32).await.ok()
    }

    /// Runs `work` on so many bytes: here if they are few, else off the async threads.
    pub(crate) async fn compute<T: Send + 'static>(
        &self,
        bytes: usize,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        if bytes <= INLINE_BYTES_MAX { work() } else { self.env.blocking(work).await }
    }
}

/// About the memory of JSON when it is parsed. Every value but the first follows a comma or a bracket.
pub(crate) fn parsed_bytes(json: &[u8]) -> usize {
    json.len() + VALUE_BYTES * json.iter().filter(|byte| matches!(byte, b',' | b'[' | b'{')).count()
}
