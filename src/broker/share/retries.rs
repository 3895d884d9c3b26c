//! The share group records that are waiting for a retry, and the counts of failed deliveries.
//!
//! Invariant: the counts and the back-off deadlines outlive their share partitions, which close when a group's last
//! member leaves. Otherwise, workers that run for less time than the back-off would never get a retry.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::audit_limit::AuditLimit;
use ottla_admin::delays::ShareRetries;
use ottla_base::env::Env;
use ottla_base::ids::{LeaderEpoch, PartitionIndex, TopicName};
use ottla_coordinator::share::SharePartitionKey;
use ottla_partitions::share::{BackoffWaits, DeliveryEvents};

const PARTITIONS_MAX: usize = 10_000;
const WARNING_PERIOD: Duration = Duration::from_secs(10);

/// The retries of one share partition.
#[derive(Clone)]
pub struct PartitionRetries {
    pub group: Arc<str>,
    pub topic: TopicName,
    pub partition: PartitionIndex,
    pub retries: ShareRetries,
}

/// Counts the expired locks, redeliveries, discarded records and dead-letter records of share partitions since this
/// broker started.
pub(super) struct RetryCounters {
    counts: Mutex<BTreeMap<SharePartitionKey, PartitionRetries>>,
    discard_warnings: AuditLimit,
    lock_warnings: AuditLimit,
}

/// The pending back-offs of closed share partitions, each with the leader epoch in which the share partition was
/// served.
#[derive(Default)]
pub(super) struct SuspendedBackoffs(Mutex<BTreeMap<SharePartitionKey, (LeaderEpoch, BackoffWaits)>>);

impl SuspendedBackoffs {
    /// Stores the back-offs of a share partition. At the limit, another share partition is evicted, and its back-offs
    /// restart.
    pub(super) fn keep(&self, key: &SharePartitionKey, leader_epoch: LeaderEpoch, waits: BackoffWaits) {
        let mut all = self.0.lock();
        if all.len() >= PARTITIONS_MAX {
            all.pop_first();
        }
        all.insert(key.clone(), (leader_epoch, waits));
    }

    /// `None` if another leader may have delivered the records in the meantime.
    pub(super) fn take(&self, key: &SharePartitionKey, leader_epoch: LeaderEpoch) -> Option<BackoffWaits> {
        self.0.lock().remove(key).filter(|(epoch, _)| *epoch == leader_epoch).map(|(_, waits)| waits)
    }
}

impl PartitionRetries {
    pub(super) fn new(key: &SharePartitionKey, topic: &TopicName) -> PartitionRetries {
        let group = Arc::clone(&key.group);
        let retries = ShareRetries::default();
        PartitionRetries { group, topic: topic.clone(), partition: key.partition, retries }
    }
}

impl RetryCounters {
    pub(super) fn new() -> RetryCounters {
        RetryCounters {
            counts: Mutex::default(),
            discard_warnings: AuditLimit::one_in(WARNING_PERIOD),
            lock_warnings: AuditLimit::one_in(WARNING_PERIOD),
        }
    }

    /// The counts of all share partitions, or of those of one group.
    pub(super) fn of(&self, group: Option<&str>) -> BTreeMap<SharePartitionKey, PartitionRetries> {
        let counts = self.counts.lock();
        let selected = counts.iter().filter(|(key, _)| group.is_none_or(|group| *key.group == *group));
        selected.map(|(key, counted)| (key.clone(), counted.clone())).collect()
    }

    pub(super) fn forget(&self, key: &SharePartitionKey) {
        self.counts.lock().remove(key);
    }

    /// Counts expired locks, redeliveries and discarded records, and warns.
    pub(super) fn note(&self, env: &Env, key: &SharePartitionKey, topic: &TopicName, events: DeliveryEvents) {
        let DeliveryEvents { expired, redelivered, discarded, .. } = events;
        if expired + redelivered + discarded == 0 {
            return;
        }
        let time_of = |count: i64| (count > 0).then(|| env.wall_ms());
        let counts = ShareRetries {
            discarded,
            last_discarded_ms: time_of(discarded),
            expired_locks: expired,
            last_expired_ms: time_of(expired),
            redeliveries: redelivered,
            last_redelivery_ms: time_of(redelivered),
            ..ShareRetries::default()
        };
        let total = self.add(key, topic, counts);
        if expired > 0
            && let Some(left_out) = self.lock_warnings.admit(env.now())
        {
            tracing::warn!(
                group = &*key.group, %topic, partition = key.partition, records = expired, left_out,
                "share group record locks expired before the records were acknowledged; acquire fewer records at a \
                 time, renew the locks, or increase share.record.lock.duration.ms"
            );
        }
        if discarded > 0
            && let Some(left_out) = self.discard_warnings.admit(env.now())
        {
            tracing::warn!(
                group = &*key.group, %topic, partition = key.partition, records = discarded, total, left_out,
                "share group discarded records that reached share.delivery.count.limit; to retry for longer, set \
                 ottla.share.backoff.ms"
            );
        }
    }

    /// Returns the share partition's total of discarded records. At the limit, the tenth of the share partitions whose
    /// counts have been unchanged for longest are forgotten.
    pub(super) fn add(&self, key: &SharePartitionKey, topic: &TopicName, more: ShareRetries) -> i64 {
        let mut counts = self.counts.lock();
        if counts.len() >= PARTITIONS_MAX && !counts.contains_key(key) {
            let mut by_age = Vec::from_iter(counts.iter().map(|(key, it)| (last_change_ms(&it.retries), key.clone())));
            by_age.sort_unstable();
            by_age.iter().take(PARTITIONS_MAX / 10).for_each(|(_, oldest)| drop(counts.remove(oldest)));
        }
        let retries = &mut counts.entry(key.clone()).or_insert_with(|| PartitionRetries::new(key, topic)).retries;
        retries.add(more);
        retries.discarded
    }
}

fn last_change_ms(retries: &ShareRetries) -> Option<i64> {
    let problem_ms = retries.last_discarded_ms.max(retries.last_expired_ms).max(retries.last_failure_ms());
    problem_ms.max(retries.last_redelivery_ms).max(retries.last_dead_letter_ms)
}
