//! Determines the broker's memory limit at startup, and divides it among the components.

use ottla_base::env::Env;
use ottla_base::memory::{ASSUMED_LIMIT_BYTES, MemorySettings, MemoryShares, http_bytes, schema_bytes};
use ottla_config::Config;
use ottla_storage::idle_memory::MemoryLimit;

const LIMIT: &str = "ottla.memory.bytes";
const REQUESTS: &str = "queued.max.request.bytes";
const TAIL_CACHE: &str = "ottla.tail.cache.bytes";
const COMPACTION: &str = "log.cleaner.dedupe.buffer.size";

/// The memory limit required per network thread. `WORKERS_MIN` threads are allowed under any limit. Each thread keeps
/// buffers for TLS, for decompression and in the allocator.
const BYTES_PER_WORKER: u64 = 64 << 20;
const WORKERS_MIN: usize = 4;

/// The maximum number of network threads that the memory limit allows.
pub fn workers_max(config: &Config) -> usize {
    let workers = limit(config, ottla_storage::idle_memory::limit()).bytes / BYTES_PER_WORKER;
    usize::try_from(workers).unwrap_or(usize::MAX).max(WORKERS_MIN)
}

/// The lower of `ottla.memory.bytes` and the limit of the machine, which a simulated broker does not have.
fn limit(config: &Config, of_machine: Option<MemoryLimit>) -> MemoryLimit {
    let set_bytes = u64::try_from(config.broker().ottla_memory_bytes).ok();
    let by_setting = set_bytes.map(|bytes| MemoryLimit { bytes, source: LIMIT });
    let assumed = MemoryLimit { bytes: ASSUMED_LIMIT_BYTES as u64, source: "assumed" };
    by_setting.into_iter().chain(of_machine).min_by_key(|limit| limit.bytes).unwrap_or(assumed)
}

/// Divides the memory limit.
pub(super) fn divide(env: &Env, config: &Config, of_machine: Option<MemoryLimit>) {
    let broker = config.broker();
    let limit = limit(config, of_machine);
    let set = |key: &str, value: i64| usize::try_from(value).ok().filter(|_| config.is_set(key));
    let settings = MemorySettings {
        directories: broker.log_dirs.len(),
        request_bytes: set(REQUESTS, broker.queued_max_request_bytes).filter(|bytes| *bytes > 0),
        tail_cache_bytes: set(TAIL_CACHE, broker.ottla_tail_cache_bytes),
        read_cache_bytes: None,
        compaction_bytes: set(COMPACTION, broker.log_cleaner_dedupe_buffer_size),
    };
    let limit_bytes = usize::try_from(limit.bytes).unwrap_or(usize::MAX);
    let has_services = !broker.ottla_registry_listener.is_empty() || !broker.ottla_rest_listener.is_empty();
    let of_services = if has_services { http_bytes(limit_bytes) + schema_bytes(limit_bytes) } else { 0 };
    let shares = MemoryShares { limit_bytes, ..MemoryShares::of(limit_bytes - of_services, &settings) };
    tracing::info!(limit_bytes = limit.bytes, source = limit.source, "memory limit");
    for (setting, requested, bytes) in [
        (REQUESTS, settings.request_bytes, shares.request_bytes),
        (TAIL_CACHE, settings.tail_cache_bytes, shares.tail_cache_bytes),
        (COMPACTION, settings.compaction_bytes, shares.compaction_bytes),
    ] {
        if requested.is_some_and(|requested| requested > bytes) {
            tracing::warn!(setting, bytes, "lowered a setting to fit the memory limit");
        }
    }
    env.divide_memory(shares);
}
