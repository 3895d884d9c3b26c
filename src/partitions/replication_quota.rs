//! Limits how fast replicas may be copied while they are being moved (`leader.replication.throttled.rate` and similar
//! settings, KIP-73; Kafka's `ReplicationQuotaManager`). Pure except for its mutex: time is an argument.
//!
//! Invariants: only the replicas that a topic's settings list are counted and throttled, and of these only those that
//! are behind: a replica that is in sync must stay in sync. The rate is measured over the last [`WINDOWS`] seconds.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use ottla_base::ids::{BrokerId, PartitionIndex};

/// The number of seconds over which bytes are counted (the defaults of `replication.quota.window.num` and
/// `.size.seconds`).
const WINDOWS: usize = 11;
const WINDOW_MS: u64 = 1000;

/// The replication quota for one direction.
pub struct ReplicationQuota {
    bytes_per_second: AtomicU64,
    /// Pairs of a second and the bytes counted in it, oldest first.
    windows: Mutex<VecDeque<(u64, u64)>>,
}

impl Default for ReplicationQuota {
    fn default() -> ReplicationQuota {
        ReplicationQuota { bytes_per_second: AtomicU64::new(u64::MAX), windows: Mutex::default() }
    }
}

impl ReplicationQuota {
    /// Sets the rate. As in Kafka, the maximum value means no limit.
    pub fn set_rate(&self, bytes_per_second: i64) {
        let limit = if bytes_per_second == i64::MAX { u64::MAX } else { bytes_per_second.max(0) as u64 };
        self.bytes_per_second.store(limit, Ordering::Relaxed);
    }

    /// Counts bytes of a throttled replica.
    pub fn record(&self, bytes: u64, now_ms: u64) {
        let second = now_ms / WINDOW_MS;
        let mut windows = self.windows.lock();
        // The clock may have been set back.
        windows.retain(|(then, _)| *then <= second && *then + WINDOWS as u64 > second);
        match windows.back_mut().filter(|(last, _)| *last == second) {
            Some((_, sum)) => *sum += bytes,
            None => windows.push_back((second, bytes)),
        }
    }

    /// True if more was copied than the rate allows.
    pub fn is_exceeded(&self, now_ms: u64) -> bool {
        let limit = self.bytes_per_second.load(Ordering::Relaxed);
        if limit == u64::MAX {
            return false;
        }
        let second = now_ms / WINDOW_MS;
        let windows = self.windows.lock();
        let is_recent = |then: u64| then <= second && then + WINDOWS as u64 > second;
        let mut recent = windows.iter().filter(|(then, _)| is_recent(*then)).peekable();
        let Some((first, _)) = recent.peek() else { return limit == 0 };
        let elapsed_ms = now_ms.saturating_sub(first * WINDOW_MS).max(WINDOW_MS);
        let bytes: u64 = recent.map(|(_, bytes)| bytes).sum();
        u128::from(bytes) * u128::from(WINDOW_MS) > u128::from(limit) * u128::from(elapsed_ms)
    }
}

/// True if `replicas`, a topic's list of throttled replicas, includes the replica on `broker`, either as `*` or as
/// `partition:broker`.
pub fn is_throttled(replicas: &[String], partition: PartitionIndex, broker: BrokerId) -> bool {
    let is_this = |entry: &String| {
        let (one, other) = entry.split_once(':').unwrap_or((entry, ""));
        entry == "*" || (one.trim().parse() == Ok(partition) && other.trim().parse() == Ok(broker.0))
    };
    replicas.iter().any(is_this)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_is_that_of_the_last_seconds() {
        let quota = ReplicationQuota::default();
        quota.record(1 << 40, 0);
        assert!(!quota.is_exceeded(500), "there is no limit");
        quota.set_rate(1000);
        assert!(quota.is_exceeded(10_999));
        assert!(!quota.is_exceeded(11_000), "that was too long ago");
        quota.record(5000, 20_000);
        assert!(quota.is_exceeded(24_999));
        assert!(!quota.is_exceeded(25_000), "five thousand in five seconds");
        assert!(!quota.is_exceeded(19_999), "the clock was set back");
        quota.set_rate(0);
        assert!(quota.is_exceeded(99_000));
    }

    #[test]
    fn a_list_names_replicas() {
        let list = ["0:1".to_owned(), "2:3".to_owned()];
        assert!(is_throttled(&list, 0, BrokerId(1)) && is_throttled(&list, 2, BrokerId(3)));
        assert!(!is_throttled(&list, 0, BrokerId(3)) && !is_throttled(&[], 0, BrokerId(1)));
        assert!(is_throttled(&["*".to_owned()], 7, BrokerId(9)));
    }
}
