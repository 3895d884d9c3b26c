//! The records of share groups that wait for a retry, and those that have run out of retries.
//!
//! Invariant: the counts of discarded records and the ends of waits outlast their share partitions, which close when a
//! group's last member leaves. Otherwise, workers that run for less time than the back-off would never get a retry.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::audit_limit::AuditLimit;
use ottla_admin::delays::ShareRetries;
use ottla_base::env::Env;
use ottla_base::ids::{LeaderEpoch, PartitionIndex, TopicName};
use ottla_coordinator::share::SharePartitionKey;
use ottla_partitions::share::BackoffWaits;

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

/// The share partitions that have discarded records since this broker started.
pub(super) struct DiscardedRecords {
    counts: Mutex<BTreeMap<SharePartitionKey, PartitionRetries>>,
    warnings: AuditLimit,
}

/// The waits of the share partitions that are closed, each with the leader epoch in which it was served.
#[derive(Default)]
pub(super) struct SuspendedWaits(Mutex<BTreeMap<SharePartitionKey, (LeaderEpoch, BackoffWaits)>>);

impl SuspendedWaits {
    /// At the limit, another share partition is forgotten, and its waits start again.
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
        let (group, retries) = (Arc::clone(&key.group), ShareRetries::default());
        PartitionRetries { group, topic: topic.clone(), partition: key.partition, retries }
    }
}

impl DiscardedRecords {
    pub(super) fn new() -> DiscardedRecords {
        DiscardedRecords { counts: Mutex::default(), warnings: AuditLimit::one_in(WARNING_PERIOD) }
    }

    pub(super) fn all(&self) -> BTreeMap<SharePartitionKey, PartitionRetries> {
        self.counts.lock().clone()
    }

    /// Counts records that have reached the delivery limit, and warns.
    pub(super) fn note(&self, env: &Env, (key, topic): (&SharePartitionKey, &TopicName), count: i64) {
        let total = {
            let mut counts = self.counts.lock();
            if counts.len() >= PARTITIONS_MAX && !counts.contains_key(key) {
                let oldest = counts.iter().min_by_key(|(_, it)| it.retries.last_discarded_ms).map(|it| it.0.clone());
                oldest.into_iter().for_each(|oldest| drop(counts.remove(&oldest)));
            }
            let retries = &mut counts.entry(key.clone()).or_insert_with(|| PartitionRetries::new(key, topic)).retries;
            *retries =
                retries.plus(ShareRetries { waiting: 0, discarded: count, last_discarded_ms: Some(env.wall_ms()) });
            retries.discarded
        };
        if let Some(left_out) = self.warnings.admit(env.now()) {
            tracing::warn!(
                group = &*key.group, %topic, partition = key.partition, records = count, total, left_out,
                "share group discarded records that reached share.delivery.count.limit; to retry for longer, set \
                 ottla.share.backoff.ms"
            );
        }
    }
}
