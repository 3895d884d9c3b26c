//! A group consumer that uses the classic protocol and the range assignor, which Java and librdkafka clients also
//! support.
//!
//! ```text
//!  mod  reading        the API; one read, whose records count as delivered only when it is finished
//!  member  fetching    the tasks: one joins, heartbeats and auto-commits; one starts fetches while a read waits
//!  state  commits      the shared state, with the position in each partition; committed offsets
//!  embedded            the messages that members exchange, and the assignor
//! ```
//!
//! Invariants: a position is committed only after the records before it were delivered. Every call is cancel safe at
//! any await. The consumer joins its group on its first read, and from then on handles rebalances automatically.

mod commits;
mod embedded;
mod fetching;
mod member;
mod reading;
mod state;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinHandle;

use crate::client::KafkaClient;
use crate::error::ClientError;
use crate::fetcher::{EARLIEST, LATEST};
use crate::leaders::PartitionName;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, WallMillis};
use state::{ConsumerCore, PartitionCursor};

pub use commits::GroupPosition;
pub use reading::{ConsumedRecord, ConsumerPoll, take_within};
pub use state::{GroupConsumerSettings, OffsetResetPolicy, TopicSubscription, matching_within};

/// How long a commit waits for a join to end.
const COMMIT_WAIT: Duration = Duration::from_secs(10);

/// A consumer. If it is dropped without [`GroupConsumer::unsubscribe`], its group waits for the session timeout.
pub struct GroupConsumer {
    core: Arc<ConsumerCore>,
    member: Option<JoinHandle<()>>,
    fetcher: Option<JoinHandle<()>>,
}

/// The position to seek to in a partition.
#[derive(Clone, Copy, Debug)]
pub enum SeekTarget {
    Offset(Offset),
    Beginning,
    End,
    /// The first record with this timestamp or a later one; the end if there is none.
    Time(WallMillis),
}

impl GroupConsumer {
    /// Creates a consumer that is not reading yet. Joins and fetches both block at the broker, so the two clients must
    /// not share a connection.
    pub fn new(group_client: KafkaClient, fetch_client: KafkaClient, settings: GroupConsumerSettings) -> GroupConsumer {
        let core = Arc::new(ConsumerCore::new(group_client, fetch_client, settings));
        GroupConsumer { core, member: None, fetcher: None }
    }

    /// What the consumer has subscribed to; `None` with a manual assignment, or with neither.
    pub fn interest(&self) -> Option<TopicSubscription> {
        self.core.state.lock().interest.clone()
    }

    /// The subscribed topics. For a pattern subscription, they are known once the consumer has joined.
    pub fn topics(&self) -> BTreeSet<String> {
        let state = self.core.state.lock();
        match &state.interest {
            Some(TopicSubscription::Listed(topics)) => topics.clone(),
            _ => state.joined_topics.clone(),
        }
    }

    /// The partitions that the consumer reads.
    pub fn assignment(&self) -> Vec<PartitionName> {
        self.core.state.lock().cursors.keys().cloned().collect()
    }

    /// True if the consumer has joined its group, knows its positions, and no partition has just failed.
    pub fn is_reading(&self) -> bool {
        let state = self.core.state.lock();
        let now = self.core.env().now();
        let is_well = |cursor: &PartitionCursor| {
            cursor.known_position().is_some() && cursor.retry_at.is_none_or(|at| at + 2 * fetching::ERROR_BACKOFF < now)
        };
        state.generation.is_some() && !state.is_paused() && state.cursors.values().all(is_well)
    }

    /// Subscribes to topics, whose partitions the group assigns. Replaces any earlier subscription or manual
    /// assignment.
    pub fn subscribe(&mut self, interest: TopicSubscription) {
        self.core.change(|state| {
            if state.interest.is_none() {
                state.cursors.clear();
            }
            if state.interest.as_ref() != Some(&interest) {
                state.interest = Some(interest);
                state.must_rejoin = true;
                state.failure = None;
            }
        });
    }

    /// Manually assigns these partitions, outside the group, replacing any subscription. Partitions that stay assigned
    /// keep their positions.
    pub async fn assign(&mut self, partitions: BTreeSet<PartitionName>) {
        let core = Arc::clone(&self.core);
        if self.interest().is_some() {
            self.unsubscribe().await;
        }
        core.env().timeout(COMMIT_WAIT, core.auto_commit(&core.group_client, PartitionCursor::owed)).await;
        self.core.change(|state| {
            state.assign(partitions);
            state.failure = None;
        });
    }

    /// Commits pending auto-commit offsets, leaves the group, and releases all partitions. Errors are ignored: the
    /// group resumes from its last commit.
    pub async fn unsubscribe(&mut self) {
        if let Some(member) = self.member.take() {
            member.abort();
            _ = member.await;
        }
        member::leave(&self.core).await;
        self.core.change(|state| {
            state.interest = None;
            state.must_rejoin = false;
            state.failure = None;
            state.revoked.clear();
        });
    }

    /// Begins a read. This signals that the records of the previous read have been processed.
    pub fn read(&mut self) -> ConsumerPoll<'_> {
        let core = &self.core;
        if self.member.as_ref().is_none_or(JoinHandle::is_finished) {
            self.member = Some(core.env().spawn(member::run(Arc::clone(core))));
        }
        self.fetcher.get_or_insert_with(|| core.env().spawn(fetching::run(Arc::clone(core))));
        ConsumerPoll::begin(core)
    }

    /// Seeks to the given positions. Partitions that are not assigned are skipped.
    pub async fn seek(&mut self, targets: BTreeMap<PartitionName, SeekTarget>) -> Result<(), ClientError> {
        let mut offsets = BTreeMap::new();
        let mut times = BTreeMap::new();
        for (name, target) in targets {
            match target {
                SeekTarget::Offset(offset) => offsets.insert(name, offset),
                SeekTarget::Beginning => times.insert(name, EARLIEST),
                SeekTarget::End => times.insert(name, LATEST),
                SeekTarget::Time(at_ms) => times.insert(name, at_ms.max(0)),
            };
        }
        // The second pass looks up the end offset for timestamps that are later than every record.
        for _ in 0..2 {
            let found = self.core.fetch_client.offsets_at(&times, self.core.settings.visible).await;
            times.clear();
            for (name, offset) in found {
                match offset? {
                    ..0 => times.insert(name, LATEST),
                    offset => offsets.insert(name, offset),
                };
            }
        }
        self.core.change(|state| {
            for (name, offset) in offsets {
                state.cursors.entry(name).and_modify(|cursor| cursor.seek(offset));
            }
        });
        Ok(())
    }

    /// Commits the given offsets or, for `None`, the position in each assigned partition. The positions do not change.
    pub async fn commit(&mut self, offsets: Option<BTreeMap<PartitionName, GroupPosition>>) -> Result<(), ClientError> {
        let core = &self.core;
        let Some(_turn) = core.env().timeout(COMMIT_WAIT, core.turn.lock()).await else {
            let why = format!("group {} is rebalancing", core.settings.group);
            return Err(ClientError::Unavailable { code: ErrorCode::RebalanceInProgress, why });
        };
        let is_listed = offsets.is_some();
        let offsets = offsets.unwrap_or_else(|| commits::positions(core, PartitionCursor::known_position));
        // The coordinator checks only the generation, so it would let this rewind the partition's new owner.
        if let Some(name) = core.state.lock().revoked.iter().find(|name| is_listed && offsets.contains_key(name)) {
            let why = format!("cannot commit offsets for {name}: a rebalance revoked the partition from this consumer");
            return Err(ClientError::Unavailable { code: ErrorCode::IllegalGeneration, why });
        }
        core.commit(&core.group_client, &offsets).await
    }

    /// Returns the group's committed offsets. Partitions without an offset are omitted.
    pub async fn committed(
        &self,
        partitions: &[PartitionName],
    ) -> Result<BTreeMap<PartitionName, GroupPosition>, ClientError> {
        self.core.committed(partitions).await
    }
}

impl Drop for GroupConsumer {
    fn drop(&mut self) {
        self.member.iter().chain(&self.fetcher).for_each(JoinHandle::abort);
    }
}
