//! Log cleaner statistics, for metrics.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicI64, AtomicU64};

use parking_lot::Mutex;

use ottla_base::ids::TopicIdPartition;

/// The cleaner's recent activity. Each field corresponds to the metric of the same name.
#[derive(Default)]
pub struct CleanerFigures {
    pub max_dirty_percent: AtomicU64,
    pub max_clean_time_secs: AtomicU64,
    pub max_buffer_utilization_percent: AtomicU64,
    pub max_compaction_delay_secs: AtomicU64,
    pub recopy_percent: AtomicU64,
    /// Wall-clock milliseconds.
    pub last_run_ms: AtomicI64,
    /// Partitions whose compaction failed.
    pub(super) uncleanable: Mutex<BTreeSet<TopicIdPartition>>,
}

impl CleanerFigures {
    /// Partitions whose last compaction failed.
    pub fn uncleanable(&self) -> BTreeSet<TopicIdPartition> {
        self.uncleanable.lock().clone()
    }
}
