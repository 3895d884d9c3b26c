//! A partition as a fetcher gets it, and what the fetchers of one mirror share.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::progress::PartitionCopy;
use crate::link::MirrorLink;
use ottla_base::ids::{LeaderEpoch, Offset, TopicName};
use ottla_base::pacing::{Pacer, time_at_rate};
use ottla_client::{KafkaClient, PartitionName};
use ottla_metadata::{ClusterImage, MirroredTopic};
use ottla_partitions::Partition;

/// How soon a fetcher that waits for the throttle notices another rate.
const RATE_LOOK: Duration = Duration::from_millis(500);

/// One partition to copy.
#[derive(Clone)]
pub struct CopyItem {
    pub partition: Arc<Partition>,
    /// In which this broker leads it, and in which the source's broker does.
    pub epoch: LeaderEpoch,
    pub source_epoch: LeaderEpoch,
    pub note: Arc<MirroredTopic>,
    /// The end of the metadata log in the image that the note is from.
    pub noted_at: Offset,
    pub is_compacted: bool,
    pub progress: Arc<Mutex<PartitionCopy>>,
}

/// The same for all fetchers.
pub struct CopyShared {
    pub link: Arc<MirrorLink>,
    pub local: KafkaClient,
    /// The source may have other leaders, or other topics.
    pub is_stale: Notify,
    /// When what was fetched is paid for, and at which `mirror.replication.throttled.rate`.
    debt: Mutex<Option<(Pacer, u64)>>,
}

impl CopyItem {
    pub fn topic(&self) -> &TopicName {
        self.partition.topic()
    }

    pub fn name(&self) -> PartitionName {
        PartitionName::new(self.topic(), self.partition.index())
    }

    /// True if an order since then has ended the fetching.
    pub fn is_halted(&self, image: &ClusterImage) -> bool {
        image.index.next_offset != self.noted_at
            && MirroredTopic::named(image, self.topic()).is_none_or(|note| note.is_halted())
    }
}

impl CopyShared {
    pub fn new(link: Arc<MirrorLink>, local: KafkaClient) -> Arc<CopyShared> {
        Arc::new(CopyShared { link, local, is_stale: Notify::new(), debt: Mutex::default() })
    }

    /// Bytes per second; `None` without a limit.
    pub fn rate(&self) -> Option<u64> {
        let rate = self.link.parts.config.load().broker().mirror_replication_throttled_rate;
        (rate < i64::MAX).then(|| rate.unsigned_abs().max(1))
    }

    /// Counts the bytes of a fetch that began at `began`, and waits until the next may begin, or the rate is changed.
    pub async fn pay(&self, bytes: usize, began: Instant) {
        let (Some(rate), env) = (self.rate(), self.link.env()) else { return };
        let until = {
            let mut debt = self.debt.lock();
            debt.take_if(|(_, earlier_rate)| *earlier_rate != rate);
            let (pacer, _) = debt.get_or_insert((Pacer::default(), rate));
            pacer.reserve(began, time_at_rate(bytes as u64, rate as f64)).end
        };
        while env.now() < until && self.rate() == Some(rate) {
            env.sleep_until(until.min(env.now() + RATE_LOOK)).await;
        }
    }

    /// Notes why a partition was not fetched. It is tried again after a pause, and with fresh metadata.
    pub fn retry(&self, item: &CopyItem, why: String) {
        let mut progress = item.progress.lock();
        progress.error = Some(why);
        progress.not_before = Some(self.link.env().now() + self.link.settings.backoff);
        progress.verified_in = None;
        self.is_stale.notify_one();
    }
}
