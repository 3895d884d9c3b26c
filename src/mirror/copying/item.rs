//! A partition assigned to a fetcher, and the state shared by all fetchers of one mirror.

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

/// How often a throttled fetcher checks whether the rate has changed.
const RATE_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// One partition to copy.
#[derive(Clone)]
pub struct CopyItem {
    pub partition: Arc<Partition>,
    /// The leader epoch on this broker. `source_epoch` is the leader epoch at the source.
    pub epoch: LeaderEpoch,
    pub source_epoch: LeaderEpoch,
    pub note: Arc<MirroredTopic>,
    /// The metadata log end offset of the image from which `note` was read.
    pub note_offset: Offset,
    pub is_compacted: bool,
    pub progress: Arc<Mutex<PartitionCopy>>,
}

/// The state shared by all fetchers of a mirror.
pub struct CopyShared {
    pub link: Arc<MirrorLink>,
    pub local: KafkaClient,
    /// Notified when the source's leaders or topics may have changed.
    pub is_stale: Notify,
    /// The throttle state: when the fetched bytes are paid off, and the `mirror.replication.throttled.rate` that
    /// applies.
    throttle_state: Mutex<Option<(Pacer, u64)>>,
}

impl CopyItem {
    pub fn topic(&self) -> &TopicName {
        self.partition.topic()
    }

    pub fn name(&self) -> PartitionName {
        PartitionName::new(self.topic(), self.partition.index())
    }

    /// True if a command has halted fetching since `note` was read.
    pub fn is_halted(&self, image: &ClusterImage) -> bool {
        image.index.next_offset != self.note_offset
            && MirroredTopic::named(image, self.topic()).is_none_or(|note| note.is_halted())
    }
}

impl CopyShared {
    pub fn new(link: Arc<MirrorLink>, local: KafkaClient) -> Arc<CopyShared> {
        Arc::new(CopyShared { link, local, is_stale: Notify::new(), throttle_state: Mutex::default() })
    }

    /// The throttle rate in bytes per second; `None` if unlimited.
    pub fn rate(&self) -> Option<u64> {
        let rate = self.link.parts.config.load().broker().mirror_replication_throttled_rate;
        (rate < i64::MAX).then(|| rate.unsigned_abs().max(1))
    }

    /// Charges the bytes of a fetch that started at `began` to the throttle, and waits until the next fetch may start
    /// or the rate changes.
    pub async fn pay(&self, bytes: usize, began: Instant) {
        let (Some(rate), env) = (self.rate(), self.link.env()) else { return };
        let until = {
            let mut throttle_state = self.throttle_state.lock();
            throttle_state.take_if(|(_, earlier_rate)| *earlier_rate != rate);
            let (pacer, _) = throttle_state.get_or_insert((Pacer::default(), rate));
            pacer.reserve(began, time_at_rate(bytes as u64, rate as f64)).end
        };
        while env.now() < until && self.rate() == Some(rate) {
            env.sleep_until(until.min(env.now() + RATE_CHECK_INTERVAL)).await;
        }
    }

    /// Records why a partition was not fetched. It is retried after a backoff, with fresh metadata.
    pub fn retry(&self, item: &CopyItem, why: String) {
        let mut progress = item.progress.lock();
        progress.error = Some(why);
        progress.not_before = Some(self.link.env().now() + self.link.settings.backoff);
        progress.verified_in = None;
        self.is_stale.notify_one();
    }
}
