//! The settings that a data directory's storage maintenance receives, and the statistics that it reports.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::keys::LogNumber;
use ottla_base::ids::KafkaUuid;

/// How long the batches of a log are retained. Batches that expire together are sealed together.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Lifetime {
    pub topic: KafkaUuid,
    /// `retention.ms` and `retention.bytes`; negative without a limit.
    pub retention_ms: i64,
    pub retention_bytes: i64,
    pub is_compacted: bool,
}

/// The lifetimes of the logs of a data directory.
pub type Lifetimes = BTreeMap<LogNumber, Lifetime>;

impl Lifetime {
    /// The lifetime of a log that no partition uses.
    pub(super) const UNKNOWN: Lifetime =
        Lifetime { topic: KafkaUuid(0), retention_ms: -1, retention_bytes: -1, is_compacted: false };

    /// Returns this lifetime with the retention time replaced by the time it takes to write `retention.bytes` at this
    /// rate, if that is shorter.
    pub(super) fn at_rate(&self, bytes_per_second: f64) -> Lifetime {
        let by_size_ms = self.retention_bytes as f64 / bytes_per_second * 1000.0;
        let is_sooner = self.retention_ms < 0 || by_size_ms < self.retention_ms as f64;
        let applies = self.retention_bytes >= 0 && bytes_per_second >= 1.0 && is_sooner;
        Lifetime { retention_ms: if applies { by_size_ms as i64 } else { self.retention_ms }, ..*self }
    }

    /// The lifetime class. Logs of one class may share a file: their retention times differ by less than a factor of
    /// two.
    pub(super) fn class(&self) -> (bool, bool, Option<u32>) {
        (self.is_compacted, self.retention_bytes >= 0, u64::try_from(self.retention_ms).ok().map(u64::leading_zeros))
    }
}

/// The settings of storage maintenance, and the state of its disk.
#[derive(Clone)]
pub struct MaintenanceRules {
    /// The maximum age at which value files are sealed (`ottla.seal.delay.ms`).
    pub seal_delay: Duration,
    /// The longest time that deleted batches stay in a sealed file (`ottla.reclaim.delay.max.ms`).
    pub reclaim_delay_max: Duration,
    /// Whether batches are copied to speed up reads (`ottla.arrange.batches`).
    pub may_arrange: bool,
    /// The maximum bytes that are read back and sorted at once. They pass through the page cache.
    pub sort_bytes: u64,
    /// The maximum disk space that copies may use before their originals are deleted.
    pub room_bytes: u64,
    /// The disk is nearly full: space is reclaimed immediately, and nothing is copied for any other reason.
    pub is_short_of_space: bool,
    /// Seals all data now, regardless of its size and age.
    pub seals_all: bool,
    /// Returns the lifetimes of the logs. It is called once whenever files are written.
    pub lifetimes: Arc<dyn Fn() -> Lifetimes + Send + Sync>,
}

impl Default for MaintenanceRules {
    fn default() -> MaintenanceRules {
        MaintenanceRules {
            seal_delay: Duration::from_secs(30),
            reclaim_delay_max: Duration::from_secs(24 * 3600),
            may_arrange: true,
            sort_bytes: 1 << 30,
            room_bytes: u64::MAX,
            is_short_of_space: false,
            seals_all: false,
            lifetimes: Arc::new(Lifetimes::new),
        }
    }
}

/// Statistics of a data directory's files. The counters of bytes and rows written or read start when the directory is
/// opened.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct StorageStats {
    /// Bytes of the batches that were appended, and of those that were copied into sealed files.
    pub appended_bytes: u64,
    pub arranged_bytes: u64,
    /// Bytes written to disk: for the value log, for sealed files, and for RocksDB.
    pub value_log_bytes: u64,
    pub sealed_bytes: u64,
    pub index_bytes: u64,
    /// Bytes of the value files that wait to be sealed.
    pub unsealed_bytes: u64,
    /// Bytes of deleted batches in files that hold blocks, and the total number of files that hold blocks.
    pub dead_bytes: u64,
    pub files: u64,
    /// Always 0: the kernel caches what is read.
    pub read_cache_bytes: u64,
    /// Rows that storage maintenance has read.
    pub rows_read: u64,
    pub is_running: bool,
    /// True while batches of storage format 1 remain.
    pub is_converting: bool,
}
