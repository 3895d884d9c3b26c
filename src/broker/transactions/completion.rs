//! Completes the transactions of each shard that this broker leads: sends their markers, and then notifies the shard.
//!
//! Invariants: there is one task per led shard, which ends with the leadership. It never gives up on a transaction.
//! Every step may be repeated after a failure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt};

use super::{TransactionManager, partitions_of, push_partition};
use ottla_base::env::{BoxFuture, SupervisedProgress, spawn_critical};
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, LeaderEpoch, PartitionIndex};
use ottla_base::sabotage;
use ottla_client::RetryPolicy;
use ottla_coordinator::TransactionMarker;
use ottla_coordinator::transaction::{
    CompleteTransaction, NextPrepared, PreparedTransaction, TransactionTopic, TransactionalId,
};
use ottla_records::EndMarker;

/// Markers are sent until every partition has one.
const MARKER_RETRIES: RetryPolicy = RetryPolicy {
    is_retriable: |code| !is_settled(code),
    backoff_min: Duration::from_millis(5),
    backoff_max: Duration::from_secs(1),
    timeout: Duration::MAX,
    ..RetryPolicy::DEFAULT
};

/// The wait before a request to a shard of this broker is repeated.
const SHARD_BACKOFF: Duration = Duration::from_millis(50);

/// The maximum number of transactions being completed at a time. Others wait in the shard.
const COMPLETING_MAX: usize = 10_000;

type NextTransactions = BoxFuture<'static, Result<Vec<PreparedTransaction>, ErrorCode>>;

impl TransactionManager {
    /// Reports that this broker now leads a partition of `__transaction_state` in this epoch, or no longer leads it.
    pub fn leadership_changed(self: &Arc<Self>, shard: PartitionIndex, epoch: Option<LeaderEpoch>) {
        let task = epoch.map(|epoch| {
            spawn_critical(&self.env, "transaction completion", Arc::clone(self).complete_all(shard, epoch))
                .abort_handle()
        });
        let mut completing = self.completing.lock();
        let before = match task {
            Some(task) => completing.insert(shard, task),
            None => completing.remove(&shard),
        };
        if let Some(before) = before {
            before.abort();
        }
    }

    async fn complete_all(self: Arc<Self>, shard: PartitionIndex, epoch: LeaderEpoch) {
        let mut running = FuturesUnordered::new();
        let mut known = BTreeSet::new();
        let mut next = self.next_prepared(shard, true, Duration::ZERO);
        loop {
            tokio::select! {
                biased;
                Some(completed) = running.next() => {
                    known.remove(&completed);
                }
                prepared = &mut next, if known.len() < COMPLETING_MAX => {
                    next = match prepared {
                        Ok(prepared) => {
                            for transaction in prepared {
                                if known.insert(transaction.id.clone()) {
                                    running.push(self.complete(shard, epoch, transaction));
                                }
                            }
                            self.next_prepared(shard, false, Duration::ZERO)
                        }
                        // A response may have been lost, so request all incomplete transactions again.
                        Err(_) => self.next_prepared(shard, true, SHARD_BACKOFF),
                    };
                }
            }
        }
    }

    fn next_prepared(&self, shard: PartitionIndex, again: bool, pause: Duration) -> NextTransactions {
        let env = self.env.clone();
        let coordinator = self.coordinator.clone();
        Box::pin(async move {
            env.sleep(pause).await;
            coordinator.send_to_partition(shard, NextPrepared { again }).await
        })
    }

    /// Writes the markers of a transaction until every partition has one.
    async fn complete(
        &self,
        shard: PartitionIndex,
        coordinator_epoch: LeaderEpoch,
        transaction: PreparedTransaction,
    ) -> TransactionalId {
        let PreparedTransaction { id, producer, committed, version, topics } = transaction;
        let marker = TransactionMarker {
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            end: EndMarker { committed, coordinator_epoch },
            transaction_version: version,
        };
        let mut left = topics;
        let mut backoff = MARKER_RETRIES.begin(&self.env);
        let mut progress = None;
        loop {
            left = self.write_to_leaders(marker, &left).await;
            if left.is_empty() {
                break;
            }
            tracing::debug!(
                transactional_id = &*id,
                ?left,
                "transaction markers not written to all partitions, retrying"
            );
            let supervise = || SupervisedProgress::new(&self.env, format!("the completion of transaction {:?}", &*id));
            let places = partitions_of(&left).take(1).map(|(topic, index)| format!("{topic}-{index}"));
            progress
                .get_or_insert_with(supervise)
                .fail(format!("cannot write its marker to {}", String::from_iter(places)));
            backoff.wait().await;
        }
        loop {
            let complete = CompleteTransaction { id: id.clone(), producer };
            match self.coordinator.send_to_partition(shard, complete).await {
                // The next leader, or this one after a load, completes it.
                Ok(()) | Err(ErrorCode::NotCoordinator | ErrorCode::CoordinatorLoadInProgress) => return id,
                Err(_) => self.env.sleep(SHARD_BACKOFF).await,
            }
        }
    }

    /// Writes a marker to every partition that has a leader. Returns the partitions that still lack the marker.
    async fn write_to_leaders(&self, marker: TransactionMarker, topics: &[TransactionTopic]) -> Vec<TransactionTopic> {
        let image = self.metadata.image();
        let mut by_leader: BTreeMap<BrokerId, Vec<TransactionTopic>> = BTreeMap::new();
        let mut left = Vec::new();
        for (topic, partition) in partitions_of(topics) {
            let found = image.topics.by_name(topic).and_then(|topic| topic.partition(partition));
            match found.map(|registration| registration.leader) {
                // A deleted partition has no consumers, so it needs no marker.
                None => {}
                Some(_) if partition == 1 && sabotage::on(sabotage::MarkerLost) => {}
                Some(None) => push_partition(&mut left, topic, partition),
                Some(Some(leader)) => push_partition(by_leader.entry(leader).or_default(), topic, partition),
            }
        }
        let written = by_leader.into_iter().map(|(leader, topics)| async move {
            let codes = self.write_at_leader(leader, marker, &topics).await;
            (topics, codes)
        });
        for (topics, codes) in join_all(written).await {
            let failed = partitions_of(&topics).zip(codes).filter(|(_, code)| (MARKER_RETRIES.is_retriable)(*code));
            failed.for_each(|((topic, partition), _)| push_partition(&mut left, topic, partition));
        }
        left
    }
}

/// True if the partition needs no marker any more.
fn is_settled(code: ErrorCode) -> bool {
    match code {
        ErrorCode::None => true,
        // The partition has seen a later epoch of the producer, so the transaction has already ended there.
        ErrorCode::InvalidProducerEpoch => true,
        ErrorCode::UnsupportedVersion | ErrorCode::UnsupportedForMessageFormat => true,
        _ => false,
    }
}
