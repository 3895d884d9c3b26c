//! Tracks which partitions of a fetcher are paused after a failure, and until when. Pure.
//!
//! Invariant: a pause ends with the leader epoch in which it began.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use ottla_base::ids::{LeaderEpoch, TopicIdPartition};

/// The pause after the first failure; each further one is twice as long. It is short because a new leader often learns
/// of its leadership a moment after its followers.
const PAUSE_MIN: Duration = Duration::from_millis(20);

/// The pause after this many failures in a row.
pub(super) fn length(failures: u32, most: Duration) -> Duration {
    PAUSE_MIN.saturating_mul(1 << failures.saturating_sub(1).min(16)).min(most)
}

#[derive(Debug)]
struct Pause {
    epoch: LeaderEpoch,
    failures: u32,
    /// `None`: until the next epoch.
    until: Option<Instant>,
    /// The pause is over. The entry is kept only to count consecutive failures.
    has_ended: bool,
}

/// The paused partitions.
#[derive(Default, Debug)]
pub(super) struct PartitionBackoffs(BTreeMap<TopicIdPartition, Pause>);

impl PartitionBackoffs {
    /// Ends the pauses of partitions that are no longer assigned or are in another epoch.
    pub(super) fn keep<T>(&mut self, partitions: &BTreeMap<TopicIdPartition, (T, LeaderEpoch)>) {
        self.0.retain(|id, pause| partitions.get(id).is_some_and(|(_, epoch)| *epoch == pause.epoch));
    }

    pub(super) fn is_paused(&self, id: TopicIdPartition, now: Instant) -> bool {
        self.0.get(&id).is_some_and(|pause| pause.until.is_none_or(|until| until > now))
    }

    /// When the first pause ends.
    pub(super) fn next(&self) -> Option<Instant> {
        self.0.values().filter(|pause| !pause.has_ended).filter_map(|pause| pause.until).min()
    }

    /// The partitions whose pauses have ended since the last call.
    pub(super) fn take_expired(&mut self, now: Instant) -> Vec<TopicIdPartition> {
        let mut ended = Vec::new();
        self.0.retain(|id, pause| {
            if !pause.has_ended && pause.until.is_some_and(|until| until <= now) {
                pause.has_ended = true;
                ended.push(*id);
            }
            !pause.has_ended || pause.failures > 0
        });
        ended
    }

    /// Starts a pause after a failed fetch. Returns true if this is the first of a series of failures.
    pub(super) fn fail(&mut self, id: TopicIdPartition, epoch: LeaderEpoch, now: Instant, most: Duration) -> bool {
        let failures = self.0.get(&id).map_or(0, |pause| pause.failures) + 1;
        self.0.insert(id, Pause { epoch, failures, until: Some(now + length(failures, most)), has_ended: false });
        failures == 1
    }

    /// Begins a short pause because the partition is not ready, though nothing failed.
    pub(super) fn pause_briefly(&mut self, id: TopicIdPartition, epoch: LeaderEpoch, now: Instant) {
        let failures = self.0.get(&id).map_or(0, |pause| pause.failures);
        self.0.insert(id, Pause { epoch, failures, until: Some(now + PAUSE_MIN), has_ended: false });
    }

    pub(super) fn pause_until_next_epoch(&mut self, id: TopicIdPartition, epoch: LeaderEpoch) {
        self.0.insert(id, Pause { epoch, failures: 1, until: None, has_ended: false });
    }

    pub(super) fn end(&mut self, id: TopicIdPartition) {
        self.0.remove(&id);
    }

    /// Partitions whose last fetch failed.
    pub(super) fn failed(&self) -> u64 {
        self.0.values().filter(|pause| pause.failures > 0).count() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::env::Env;
    use ottla_base::ids::KafkaUuid;

    #[tokio::test(start_paused = true)]
    async fn pauses_grow_and_end_with_the_epoch() {
        let id = TopicIdPartition { topic: KafkaUuid(1), partition: 0 };
        let now = Env::real().now();
        let most = Duration::from_millis(100);
        let mut pauses = PartitionBackoffs::default();
        assert!(pauses.fail(id, 3, now, most));
        assert!(!pauses.fail(id, 3, now, most));
        assert!(pauses.is_paused(id, now + 2 * PAUSE_MIN - Duration::from_millis(1)));
        assert!(!pauses.is_paused(id, now + 2 * PAUSE_MIN));
        assert_eq!((length(3, most), length(99, most)), (4 * PAUSE_MIN, most));
        pauses.pause_until_next_epoch(id, 3);
        assert_eq!(pauses.next(), None);
        assert!(pauses.is_paused(id, now + Duration::from_secs(1000)));
        pauses.keep(&BTreeMap::from([(id, ((), 4))]));
        assert!(!pauses.is_paused(id, now));
    }
}
