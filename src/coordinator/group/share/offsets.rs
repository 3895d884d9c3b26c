//! The operations on a share group that come from admin tools and from the share coordinator (pure).
//!
//! ```text
//!  heartbeat ──► initializing ──► the share coordinator keeps state ──► initialized ──► deleting ──► deleted
//! ```
//!
//! Invariant: each step at the share coordinator is recorded here before it is requested, and again after the response.
//! A step that a failure interrupts is therefore detected and retried.

use std::collections::BTreeSet;

use super::messages::{
    SetShareOffsets, ShareDeletion, ShareGroupDescription, ShareInitialization, ShareMemberDescription,
    SharedPartitionsChanged,
};
use super::{ShareGroup, ShareMember, ShareUpdate};
use crate::group::partitions::{PartitionSet, by_topic};
use crate::group::record::GroupRecord;
use crate::group::requests::{GroupId, MemberId, SharedPartition};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{TopicId, TopicIdPartition};

impl ShareGroup {
    pub(in crate::group) fn describe(&self) -> ShareGroupDescription {
        let member = |(member_id, member): (&MemberId, &ShareMember)| ShareMemberDescription {
            member_id: member_id.clone(),
            facts: member.metadata.clone(),
            epoch: member.progress.epoch,
            assigned: by_topic(member.progress.assigned.iter()),
        };
        ShareGroupDescription {
            state: self.state(),
            epoch: self.epoch,
            assignment_epoch: self.assignment_epoch,
            members: self.members.iter().map(member).collect(),
        }
    }

    /// The partitions whose state is kept.
    pub(in crate::group) fn shared_partitions(&self) -> Vec<SharedPartition> {
        let partition = |id: &TopicIdPartition| {
            let topic = self.own.shared.names.get(&id.topic).cloned().unwrap_or_else(|| "".into());
            SharedPartition { topic, id: *id }
        };
        self.own.shared.initialized.iter().map(partition).collect()
    }

    /// Returns the record that removes deleted topics from the group, or `None` if nothing changes. The share
    /// coordinator drops its own state for those topics by itself.
    pub(in crate::group) fn without_topics(&self, id: &GroupId, topics: &BTreeSet<TopicId>) -> Option<GroupRecord> {
        let mut shared = (*self.own.shared).clone();
        shared.initialized.retain(|partition| !topics.contains(&partition.topic));
        shared.initializing.retain(|partition| !topics.contains(&partition.topic));
        shared.deleting.retain(|topic| !topics.contains(topic));
        let value = shared.to_value();
        (shared != *self.own.shared).then(|| GroupRecord::SharedPartitions(id.clone(), Some(value)))
    }
}

impl ShareUpdate<'_> {
    fn check_empty(&self) -> Result<(), ApiError> {
        match self.group.members.is_empty() {
            true => Ok(()),
            false => Err(ErrorCode::NonEmptyGroup.into()),
        }
    }

    /// Applies the share coordinator's response.
    pub(in crate::group) fn partitions_changed(&mut self, change: &SharedPartitionsChanged) {
        let mut shared = (*self.group.own.shared).clone();
        for partition in &change.initialized {
            // A deletion may have overtaken the initialization.
            if shared.initializing.remove(partition) {
                shared.initialized.insert(*partition);
            }
            self.group.own.soft.requested.remove(partition);
        }
        for partition in &change.failed {
            shared.initializing.remove(partition);
            // The next heartbeat retries the initialization.
            if let Some((requested_ms, _)) = self.group.own.soft.requested.get_mut(partition) {
                *requested_ms = 0;
            }
        }
        change.deleted.iter().for_each(|topic| _ = shared.deleting.remove(topic));
        self.share(shared);
    }

    /// Prepares new start offsets.
    pub(in crate::group) fn set_offsets(&mut self, request: &SetShareOffsets) -> Result<ShareInitialization, ApiError> {
        self.check_empty()?;
        let name = |topic: TopicId| Some((topic, self.context.image.topics.by_id(topic)?.name.clone()));
        let names = request.offsets.keys().filter_map(|partition| name(partition.topic)).collect();
        // The epoch must be higher than that of the previous state, so that partition leaders drop their cached state.
        self.raise_epoch(true);
        self.begin_initialization(&request.offsets, names);
        let group = self.id.clone();
        let state_epoch = self.group.epoch;
        Ok(ShareInitialization { group, state_epoch, partitions: request.offsets.clone() })
    }

    /// Prepares the deletion of state.
    pub(in crate::group) fn begin_deletion(
        &mut self,
        topics: Option<&BTreeSet<TopicId>>,
    ) -> Result<ShareDeletion, ApiError> {
        self.check_empty()?;
        let mut shared = (*self.group.own.shared).clone();
        let is_meant = |partition: &TopicIdPartition| topics.is_none_or(|topics| topics.contains(&partition.topic));
        let mut partitions: PartitionSet =
            shared.initialized.iter().chain(&shared.initializing).copied().filter(is_meant).collect();
        // Also finish any interrupted deletion. Only its topics are known, not its partitions.
        for topic in shared.deleting.iter().filter(|topic| topics.is_none_or(|topics| topics.contains(*topic))) {
            let size = self.context.image.topics.by_id(*topic).map_or(0, |topic| topic.partitions.len());
            let of_topic = (0..).take(size).map(|partition| TopicIdPartition { topic: *topic, partition });
            partitions.extend(of_topic);
        }
        shared.initialized.retain(|partition| !is_meant(partition));
        shared.initializing.retain(|partition| !is_meant(partition));
        shared.deleting.extend(partitions.iter().map(|partition| partition.topic));
        self.share(shared);
        Ok(ShareDeletion { partitions })
    }
}
