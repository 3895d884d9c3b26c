//! A partition as a fetcher gets it, and what the fetchers of one mirror share.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::progress::PartitionCopy;
use crate::link::MirrorLink;
use ottla_base::ids::{LeaderEpoch, TopicName};
use ottla_metadata::MirroredTopic;
use ottla_partitions::Partition;

/// One partition to copy.
#[derive(Clone)]
pub struct CopyItem {
    pub partition: Arc<Partition>,
    /// In which this broker leads it, and in which the source's broker does.
    pub epoch: LeaderEpoch,
    pub source_epoch: LeaderEpoch,
    pub note: Arc<MirroredTopic>,
    pub is_compacted: bool,
    pub progress: Arc<Mutex<PartitionCopy>>,
}

/// The same for all fetchers.
pub struct CopyShared {
    pub link: Arc<MirrorLink>,
    /// The source may have other leaders, or other topics.
    pub is_stale: Notify,
    /// When what was fetched is paid for, at `mirror.replication.throttled.rate`.
    paid_until: Mutex<Option<Instant>>,
}

impl CopyItem {
    pub fn topic(&self) -> &TopicName {
        self.partition.topic()
    }
}

impl CopyShared {
    pub fn new(link: Arc<MirrorLink>) -> Arc<CopyShared> {
        Arc::new(CopyShared { link, is_stale: Notify::new(), paid_until: Mutex::default() })
    }

    /// Bytes per second; `None` without a limit.
    pub fn rate(&self) -> Option<u64> {
        let rate = self.link.parts.config.load().broker().mirror_replication_throttled_rate;
        (rate < i64::MAX).then(|| rate.unsigned_abs().max(1))
    }

    /// Counts the bytes of a fetch that began at `began`; returns when the next may begin.
    pub fn pay(&self, bytes: usize, began: Instant) -> Instant {
        let Some(rate) = self.rate() else { return began };
        let mut until = self.paid_until.lock();
        let from = until.map_or(began, |until| until.max(began));
        *until.insert(from + Duration::from_secs_f64(bytes as f64 / rate as f64))
    }

    /// Notes why a partition was not fetched. It is tried again after a pause, and with fresh metadata.
    pub fn retry(&self, item: &CopyItem, why: String) {
        let mut progress = item.progress.lock();
        (progress.error, progress.not_before) = (Some(why), Some(self.link.env().now() + self.link.settings.backoff));
        self.is_stale.notify_one();
    }
}
