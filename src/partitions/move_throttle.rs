//! Limits how fast this broker, as a leader, sends data to the replicas that the controller adds
//! (`ottla.balance.throttle.bytes.per.second`).
//!
//! Every leader sees all moves in the image and takes its share of the rate, so the limit applies both to what a broker
//! sends and to what it receives. Records produced to a moving partition may be copied in addition to that rate;
//! otherwise a partition that is written faster than the throttle would never catch up. Pure except for its mutex: time
//! is an argument.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use ottla_base::ids::{BrokerId, TopicIdPartition};
use ottla_metadata::{ClusterImage, balancer_moves};

/// Records produced while the follower pauses for longer than this count as ordinary backlog.
const CREDIT_PAUSE_MAX_MS: u64 = 5000;

/// A response holds what the rate permits in this time, because producers on the follower wait while it is written. It
/// is never smaller than a block on disk.
const PORTION_MS: i128 = 20;
const PORTION_BYTES_MIN: usize = 256 << 10;

/// The throttle of one leader.
#[derive(Default)]
pub struct MoveThrottle {
    /// Lets fetches skip the lock when there are no moves.
    has_moves: AtomicBool,
    broker_quotas: Mutex<BTreeMap<BrokerId, BrokerMoveQuota>>,
}

/// The moves to one broker. A negative allowance outlasts its move, so that many small partitions are throttled too.
#[derive(Default)]
struct BrokerMoveQuota {
    bytes_per_second: u64,
    /// How much may be sent, in thousandths of a byte; negative after a fetch that exceeded it.
    allowance: i128,
    at_ms: u64,
    /// When each partition was last fetched, and how many bytes had been produced to it then.
    partitions: BTreeMap<TopicIdPartition, Option<(u64, u64)>>,
}

impl MoveThrottle {
    /// Updates the throttle with the moves in `image` whose partitions `node` leads.
    pub fn follow(&self, image: &ClusterImage, node: BrokerId, bytes_per_second: u64) {
        let moves = balancer_moves(image).into_iter().filter_map(|(topic, index, _)| {
            let partition = image.topics.by_id(topic)?.partition(index)?;
            Some((TopicIdPartition { topic, partition: index }, partition.leader?, *partition.adding.first()?))
        });
        self.share(&moves.collect::<Vec<_>>(), node, bytes_per_second);
    }

    /// How many bytes of the partition `follower` may receive now; `None` unless the partition is moving to it.
    /// `produced` is the count of bytes produced to the partition.
    pub fn allowed(&self, id: TopicIdPartition, follower: BrokerId, produced: u64, now_ms: u64) -> Option<usize> {
        self.with_quota(id, follower, |feed| {
            let rate = i128::from(feed.bytes_per_second);
            // A follower that got nothing fetches again within a second. No allowance accrues before the first move.
            let saved_max = if feed.partitions.values().any(Option::is_some) { rate * 1000 } else { 0 };
            let earned = feed.allowance + rate * i128::from(now_ms.saturating_sub(feed.at_ms));
            feed.allowance = earned.min(feed.allowance.max(saved_max));
            feed.at_ms = now_ms;
            let last = feed.partitions.insert(id, Some((now_ms, produced))).flatten();
            let last = last.filter(|(at_ms, _)| now_ms.saturating_sub(*at_ms) <= CREDIT_PAUSE_MAX_MS);
            let credit = last.map_or(0, |(_, before)| i128::from(produced.saturating_sub(before)) * 1000);
            feed.allowance += credit;
            let portion = feed.allowance.min(rate * PORTION_MS + credit);
            let bytes = usize::try_from(portion / 1000).unwrap_or(usize::MAX).max(PORTION_BYTES_MIN);
            if feed.allowance < 0 { 0 } else { bytes }
        })
    }

    /// Counts what was sent to a follower.
    pub fn record(&self, id: TopicIdPartition, follower: BrokerId, bytes: u64) {
        self.with_quota(id, follower, |feed| feed.allowance -= i128::from(bytes) * 1000);
    }

    /// Computes this leader's share of the rate. `moves` covers the whole cluster, each with its leader and the broker
    /// that it adds.
    fn share(&self, moves: &[(TopicIdPartition, BrokerId, BrokerId)], node: BrokerId, bytes_per_second: u64) {
        let led = || moves.iter().filter(|(_, leader, _)| *leader == node);
        let mut broker_quotas = self.broker_quotas.lock();
        led().for_each(|(_, _, to)| _ = broker_quotas.entry(*to).or_default());
        for (follower, feed) in broker_quotas.iter_mut() {
            let own = led().filter(|(_, _, to)| to == follower);
            feed.partitions = own.map(|(id, _, _)| (*id, feed.partitions.get(id).copied().flatten())).collect();
            if !feed.partitions.is_empty() {
                let shares = led().count().max(moves.iter().filter(|(_, _, to)| to == follower).count());
                feed.bytes_per_second = (bytes_per_second / shares as u64 * feed.partitions.len() as u64).max(1);
            }
        }
        self.has_moves.store(led().next().is_some(), Ordering::Relaxed);
    }

    fn with_quota<T>(
        &self,
        id: TopicIdPartition,
        to: BrokerId,
        act: impl FnOnce(&mut BrokerMoveQuota) -> T,
    ) -> Option<T> {
        if !self.has_moves.load(Ordering::Relaxed) {
            return None;
        }
        self.broker_quotas.lock().get_mut(&to).filter(|feed| feed.partitions.contains_key(&id)).map(act)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::ids::KafkaUuid;

    fn id(partition: i32) -> TopicIdPartition {
        TopicIdPartition { topic: KafkaUuid(7), partition }
    }

    /// The bytes that broker 1 sends of partition 0 to broker 4 in 100 seconds, at 1000 a second for all `moves`.
    fn sent(moves: &[(i32, i32, i32)], produced_per_second: u64) -> u64 {
        let moves: Vec<_> =
            moves.iter().map(|(index, from, to)| (id(*index), BrokerId(*from), BrokerId(*to))).collect();
        let throttle = MoveThrottle::default();
        throttle.share(&moves, BrokerId(1), 1000);
        let fetch = |ms: &u64| {
            let is_served = throttle.allowed(id(0), BrokerId(4), produced_per_second * ms / 1000, *ms) != Some(0);
            throttle.record(id(0), BrokerId(4), if is_served { 100 } else { 0 });
            is_served
        };
        (0..100_000).step_by(10).filter(fetch).count() as u64 * 100
    }

    #[test]
    fn the_rate_holds_for_the_sender_and_for_the_receiver() {
        assert_eq!(sent(&[(0, 1, 4)], 0), 100_000);
        assert_eq!(sent(&[(0, 1, 4), (1, 1, 5)], 0), 50_000, "this broker also feeds another");
        assert_eq!(sent(&[(0, 1, 4), (1, 2, 4)], 0), 50_000, "another leader feeds the same broker");
        assert_eq!(sent(&[(0, 1, 4), (1, 2, 5)], 0), 100_000);
        assert_eq!(sent(&[(1, 1, 4)], 0), 1_000_000, "this partition does not move");
    }

    #[test]
    fn a_portion_is_small_however_much_was_earned() {
        let throttle = MoveThrottle::default();
        throttle.share(&[(id(0), BrokerId(1), BrokerId(4))], BrokerId(1), 50_000_000);
        let allowed = [5000, 5001, 5010, 9000].map(|ms| throttle.allowed(id(0), BrokerId(4), 0, ms));
        assert_eq!(allowed, [PORTION_BYTES_MIN, PORTION_BYTES_MIN, 500_000, 1_000_000].map(Some));
    }

    #[test]
    fn what_is_produced_meanwhile_comes_on_top() {
        assert_eq!(sent(&[(0, 1, 4)], 3000), 400_000);
    }
}
