//! What tools and the share coordinator have to do with a share group (pure).
//!
//! ```text
//!  heartbeat ──► initializing ──► the share coordinator keeps state ──► initialized ──► deleting ──► gone
//! ```
//!
//! Invariant: a step at the share coordinator is written here before it is asked for, and again when it has answered.
//! So a step that a failure interrupts is seen and repeated.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::record::ShareMemberValue;
use super::{ShareGroup, ShareMember, ShareUpdate};
use crate::group::partitions::{PartitionSet, PartitionsByTopic, by_topic};
use crate::group::record::GroupRecord;
use crate::group::requests::{GroupId, GroupState, MemberId};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{Offset, TopicId, TopicIdPartition, TopicName};

/// Partitions that the share coordinator is to keep state of.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareInitialization {
    pub group: GroupId,
    pub state_epoch: i32,
    /// Where each begins; -1 leaves it to `share.auto.offset.reset`.
    pub partitions: BTreeMap<TopicIdPartition, Offset>,
}

/// What the share coordinator has answered to a [`ShareInitialization`] or a [`ShareDeletion`].
#[derive(Clone, Debug)]
pub struct SharedPartitionsChanged {
    pub group: GroupId,
    pub initialized: PartitionSet,
    /// They are asked for again by a later heartbeat.
    pub failed: PartitionSet,
    /// Topics whose state is gone.
    pub deleted: BTreeSet<TopicId>,
}

/// The partitions of a share group with state, for DescribeShareGroupOffsets; of an unknown group none.
#[derive(Clone, Debug)]
pub struct ListSharedPartitions(pub GroupId);

/// A partition of a share group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SharedPartition {
    pub topic: TopicName,
    pub id: TopicIdPartition,
}

/// AlterShareGroupOffsets: the group reads these partitions from these offsets on.
#[derive(Clone, Debug)]
pub struct SetShareOffsets {
    pub group: GroupId,
    pub offsets: BTreeMap<TopicIdPartition, Offset>,
}

/// The state of topics, or of the whole group, is to be deleted.
#[derive(Clone, Debug)]
pub struct BeginShareDeletion {
    pub group: GroupId,
    /// `None`: everything, because the group itself is deleted next.
    pub topics: Option<BTreeSet<TopicId>>,
}

/// The state that the share coordinator is to delete.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareDeletion {
    pub partitions: PartitionSet,
}

/// ShareGroupDescribe, for one group.
#[derive(Clone, Debug)]
pub struct DescribeShareGroup(pub GroupId);

/// A share group as tools show it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareGroupDescription {
    pub state: GroupState,
    pub epoch: i32,
    pub assignment_epoch: i32,
    pub members: Vec<ShareMemberDescription>,
}

/// A member of a share group as tools show it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareMemberDescription {
    pub member_id: MemberId,
    pub facts: Arc<ShareMemberValue>,
    pub epoch: i32,
    pub assigned: PartitionsByTopic,
}

impl ShareGroup {
    pub(in crate::group) fn describe(&self) -> ShareGroupDescription {
        let member = |(member_id, member): (&MemberId, &ShareMember)| ShareMemberDescription {
            member_id: member_id.clone(),
            facts: member.facts.clone(),
            epoch: member.epoch,
            assigned: by_topic(member.assigned.iter()),
        };
        ShareGroupDescription {
            state: if self.members.is_empty() { GroupState::Empty } else { GroupState::Stable },
            epoch: self.epoch,
            assignment_epoch: self.assignment_epoch,
            members: self.members.iter().map(member).collect(),
        }
    }

    /// The partitions whose state is kept.
    pub(in crate::group) fn shared_partitions(&self) -> Vec<SharedPartition> {
        let partition = |id: &TopicIdPartition| {
            let topic = self.shared.names.get(&id.topic).cloned().unwrap_or_else(|| "".into());
            SharedPartition { topic, id: *id }
        };
        self.shared.initialized.iter().map(partition).collect()
    }
}

impl ShareGroup {
    /// The record after the deletion of topics, of which the share coordinator drops its state by itself; `None` if
    /// nothing changes.
    pub(in crate::group) fn without_topics(&self, id: &GroupId, topics: &BTreeSet<TopicId>) -> Option<GroupRecord> {
        let mut shared = (*self.shared).clone();
        shared.initialized.retain(|partition| !topics.contains(&partition.topic));
        shared.initializing.retain(|partition| !topics.contains(&partition.topic));
        shared.deleting.retain(|topic| !topics.contains(topic));
        let value = shared.to_value();
        (shared != *self.shared).then(|| GroupRecord::SharedPartitions(id.clone(), Some(value)))
    }
}

impl ShareUpdate<'_> {
    fn check_empty(&self) -> Result<(), ApiError> {
        match self.group.members.is_empty() {
            true => Ok(()),
            false => Err(ErrorCode::NonEmptyGroup.into()),
        }
    }

    /// The share coordinator has answered.
    pub(in crate::group) fn partitions_changed(&mut self, change: &SharedPartitionsChanged) {
        let mut shared = (*self.group.shared).clone();
        for partition in &change.initialized {
            // A deletion may have overtaken it.
            if shared.initializing.remove(partition) {
                shared.initialized.insert(*partition);
            }
            self.group.soft.asked.remove(partition);
        }
        for partition in &change.failed {
            shared.initializing.remove(partition);
            // The next heartbeat asks again.
            if let Some((asked_ms, _)) = self.group.soft.asked.get_mut(partition) {
                *asked_ms = 0;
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
        // A higher epoch than that of the state before: the leaders of the partitions drop what they know.
        self.raise_epoch(true);
        self.begin_sharing(&request.offsets, names);
        let (group, state_epoch) = (self.id.clone(), self.group.epoch);
        Ok(ShareInitialization { group, state_epoch, partitions: request.offsets.clone() })
    }

    /// Prepares the deletion of state.
    pub(in crate::group) fn begin_deletion(
        &mut self,
        topics: Option<&BTreeSet<TopicId>>,
    ) -> Result<ShareDeletion, ApiError> {
        self.check_empty()?;
        let mut shared = (*self.group.shared).clone();
        let is_meant = |partition: &TopicIdPartition| topics.is_none_or(|topics| topics.contains(&partition.topic));
        let mut partitions: PartitionSet =
            shared.initialized.iter().chain(&shared.initializing).copied().filter(is_meant).collect();
        // A deletion that was interrupted is finished, too; of its partitions only the topic is known.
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
