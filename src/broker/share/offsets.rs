//! Administration of share group offsets. The share coordinators store the offsets, and the group coordinator knows
//! which partitions have them.
//!
//! Invariant: a change begins and ends at the group coordinator, so a change that is interrupted by a failure is
//! visible there and is completed by the next one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use arc_swap::ArcSwap;

use super::persister::SharePersister;
use crate::handles::BrokerHandles;
use crate::leader_offsets::LeaderOffsets;
use ottla_base::env::Env;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{LeaderEpoch, Offset, TopicId, TopicIdPartition};
use ottla_config::Config;
use ottla_coordinator::GroupCoordinator;
use ottla_coordinator::group::{
    BeginShareDeletion, GroupId, PartitionSet, SetShareOffsets, ShareDeletion, ShareInitialization,
    SharedPartitionsChanged,
};
use ottla_coordinator::share::{
    DeleteShareState, InitializeShareState, SharePartitionKey, ShareStateSummary, SummarizeShareState,
};
use ottla_metadata::Metadata;
use ottla_partitions::Partitions;
use ottla_peer::Connector;

/// The progress of a share group in one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SharePartitionProgress {
    /// The first record whose delivery is not complete; -1 if nothing is known.
    pub start: Offset,
    pub leader_epoch: LeaderEpoch,
    /// Records whose delivery is not complete; -1 if that is not known.
    pub lag: i64,
}

/// Shows, sets and deletes the offsets of the share groups that this broker coordinates.
pub struct ShareOffsets {
    env: Env,
    config: Arc<ArcSwap<Config>>,
    metadata: Metadata,
    partitions: Partitions,
    groups: GroupCoordinator,
    connector: Connector,
    persister: Arc<SharePersister>,
    leader_offsets: Arc<LeaderOffsets>,
}

impl ShareOffsets {
    /// Keeps no state itself: the coordinators do.
    pub fn new(
        handles: &BrokerHandles,
        persister: &Arc<SharePersister>,
        leader_offsets: &Arc<LeaderOffsets>,
    ) -> ShareOffsets {
        ShareOffsets {
            env: handles.env.clone(),
            config: handles.config.clone(),
            metadata: handles.metadata.clone(),
            partitions: handles.partitions.clone(),
            groups: handles.groups.clone(),
            connector: handles.connector.clone(),
            persister: Arc::clone(persister),
            leader_offsets: Arc::clone(leader_offsets),
        }
    }

    /// The progress of a share group in each partition.
    pub async fn progress(&self, group: &GroupId, ids: &[TopicIdPartition]) -> Vec<SharePartitionProgress> {
        self.progress_with_counts(group, ids).await.into_iter().map(|(progress, _)| progress).collect()
    }

    /// As [`ShareOffsets::progress`], each with the number of finished records after its start offset.
    pub(crate) async fn progress_with_counts(
        &self,
        group: &GroupId,
        ids: &[TopicIdPartition],
    ) -> Vec<(SharePartitionProgress, i64)> {
        let requested = ids.iter().map(|id| SummarizeShareState { key: SharePartitionKey::new(group, *id) });
        let summaries = self.persister.ask(requested.collect()).await;
        let image = self.metadata.image();
        let here = |id: TopicIdPartition| Some(self.partitions.hosted(id).ok()?.offsets_if_any()?.high_watermark);
        let elsewhere: BTreeSet<TopicIdPartition> = ids.iter().copied().filter(|id| here(*id).is_none()).collect();
        if !elsewhere.is_empty() {
            let listener = self.config.load().inter_broker_listener();
            self.leader_offsets.refresh(&self.connector, &image, &listener, &elsewhere).await;
        }
        let end = |id| here(id).or_else(|| self.leader_offsets.high_watermark(id));
        let progress = |(id, summary): (&TopicIdPartition, Result<_, ErrorCode>)| {
            let Ok(ShareStateSummary { leader_epoch, start, complete_count, .. }) = summary else {
                return (SharePartitionProgress { start: -1, leader_epoch: 0, lag: -1 }, 0);
            };
            let is_known = start >= 0 && complete_count >= 0;
            let lag = end(*id).filter(|_| is_known).map_or(-1, |end| (end - start - i64::from(complete_count)).max(0));
            (SharePartitionProgress { start, leader_epoch: leader_epoch.max(0), lag }, i64::from(complete_count.max(0)))
        };
        ids.iter().zip(summaries).map(progress).collect()
    }

    /// Sets the start offsets of a share group without members. Returns one outcome for each partition.
    pub async fn set(
        &self,
        group: &GroupId,
        offsets: BTreeMap<TopicIdPartition, Offset>,
    ) -> Result<BTreeMap<TopicIdPartition, ErrorCode>, ApiError> {
        let prepared = self.groups.send(group, SetShareOffsets { group: group.clone(), offsets }).await??;
        let responses = self.initialize(prepared).await;
        Ok(responses.into_iter().map(|(id, response)| (id, response.err().unwrap_or(ErrorCode::None))).collect())
    }

    /// Deletes the delivery state of a share group without members, either for some topics, or for all of them before
    /// the group is deleted. Returns the outcome for each topic that had state.
    pub async fn delete(
        &self,
        group: &GroupId,
        topics: Option<BTreeSet<TopicId>>,
    ) -> Result<BTreeMap<TopicId, ErrorCode>, ApiError> {
        let begin = BeginShareDeletion { group: group.clone(), topics };
        let ShareDeletion { partitions } = self.groups.send(group, begin).await??;
        let ids: Vec<TopicIdPartition> = partitions.into_iter().collect();
        let requested = ids.iter().map(|id| DeleteShareState { key: SharePartitionKey::new(group, *id) });
        let responses = self.persister.ask(requested.collect()).await;
        let mut outcomes = BTreeMap::new();
        for (id, response) in ids.iter().zip(responses) {
            let outcome = outcomes.entry(id.topic).or_insert(ErrorCode::None);
            if let Err(code) = response {
                *outcome = code;
            }
        }
        let is_gone = |(topic, code): (&TopicId, &ErrorCode)| (!code.is_error()).then_some(*topic);
        let change = SharedPartitionsChanged {
            group: group.clone(),
            initialized: PartitionSet::new(),
            failed: PartitionSet::new(),
            deleted: outcomes.iter().filter_map(is_gone).collect(),
        };
        self.groups.send(group, change).await?;
        Ok(outcomes)
    }

    /// Initializes, in the background, the share coordinators' state for partitions that a share group is about to
    /// read.
    pub fn begin_initialization(self: &Arc<Self>, initialization: ShareInitialization) {
        let offsets = Arc::clone(self);
        self.env.spawn(async move { offsets.initialize(initialization).await });
    }

    /// Initializes share partitions at the share coordinators, and reports the outcome for each of them to the group
    /// coordinator.
    pub(crate) async fn initialize(
        &self,
        initialization: ShareInitialization,
    ) -> Vec<(TopicIdPartition, Result<(), ErrorCode>)> {
        let ShareInitialization { group, state_epoch, partitions } = initialization;
        let state = |(id, start)| InitializeShareState { key: SharePartitionKey::new(&group, id), state_epoch, start };
        let ids: Vec<_> = partitions.keys().copied().collect();
        let responses = self.persister.ask(partitions.into_iter().map(state).collect()).await;
        let responses: Vec<_> = ids.into_iter().zip(responses).collect();
        let with =
            |is_ok: bool| responses.iter().filter(move |(_, response)| response.is_ok() == is_ok).map(|(id, _)| *id);
        let changed = SharedPartitionsChanged {
            group: group.clone(),
            initialized: with(true).collect(),
            failed: with(false).collect(),
            deleted: BTreeSet::new(),
        };
        if let Err(code) = self.groups.send(&group, changed).await {
            // A heartbeat to the next coordinator requests the partitions again.
            tracing::debug!(group = &*group, %code, "share group coordinator changed");
        }
        responses
    }
}
