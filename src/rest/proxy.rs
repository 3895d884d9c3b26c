//! The REST proxy, and the state that it keeps between requests.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::instances::{RestInstances, RestSettings};
use crate::producing::ProxyProducers;
use ottla_base::env::{BoxFuture, Env};
use ottla_registry::SchemaRegistry;
use ottla_web::{Caller, ServedRequest};

/// Processing up to this many bytes of JSON or records inline is faster than switching threads.
const INLINE_BYTES_MAX: usize = 32 << 10;

/// The proxy's current instance count, and its record counters since startup.
#[derive(Clone, Copy, Default, Debug)]
pub struct RestProxyMetrics {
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
}

impl RestProxy {
    pub fn new(env: &Env, cluster_id: String, registry: SchemaRegistry, settings: RestSettings) -> Arc<RestProxy> {
        let producers = ProxyProducers::default();
        let instances = RestInstances::new(env, settings);
        Arc::new(RestProxy { env: env.clone(), cluster_id, registry, producers, instances })
    }

    pub fn figures(&self) -> RestProxyMetrics {
        RestProxyMetrics {
            instances: self.instances.count() as u64,
            produced_records: self.producers.produced_records.load(Ordering::Relaxed),
            failed_records: self.producers.failed_records.load(Ordering::Relaxed),
            consumed_records: self.instances.consumed_records.load(Ordering::Relaxed),
        }
    }

    /// Makes the consumer instances commit pending auto-commit offsets and leave their groups. Returns within 2
    /// seconds.
    pub fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.instances.stop())
    }

    /// The URL at which a client reaches this node's proxy.
    pub(crate) fn base_url(&self, request: &ServedRequest) -> String {
        self.instances.settings.url.clone().unwrap_or_else(|| request.base_url())
    }
}

/// Runs a caller's `work` on `bytes` bytes of data: inline if that is small, and otherwise off the async threads.
pub(crate) async fn compute<T: Send + 'static>(
    caller: &Caller,
    bytes: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    if bytes <= INLINE_BYTES_MAX { work() } else { caller.memory().compute(work).await }
}
