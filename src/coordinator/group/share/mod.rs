//! A share group (KIP-932): its members read the same partitions together, and acknowledge each record.
//!
//! The coordinator only says which member reads which partitions. Several members may read one, so that none has to
//! give anything back first. What was delivered is state of the share coordinator, partition by partition: `shared`
//! lists the partitions that it has been asked to keep state of, and only those can be assigned.
//!
//! Invariants: member epoch ≤ assignment epoch ≤ group epoch. A group without members stays until it is deleted. All of
//! this is hard state, but for [`ShareSoft`].

mod assignor;
mod heartbeat;
mod offsets;
pub mod record;
mod requests;
#[cfg(test)]
pub mod script;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;

pub use self::heartbeat::{ShareGroupHeartbeat, ShareMemberAlive};
pub use self::offsets::{
    BeginShareDeletion, DescribeShareGroup, ListSharedPartitions, SetShareOffsets, ShareDeletion,
    ShareGroupDescription, ShareInitialization, ShareMemberDescription, SharedPartition, SharedPartitionsChanged,
};
use self::record::{
    DeletingTopicValue, ShareAssignmentValue, ShareGroupValue, ShareMemberValue, SharedPartitionsValue,
    SharedTopicValue,
};
use super::consumer::record::{MemberKey, TargetEpochValue};
use super::modern::{ModernGroup, ModernUpdate};
use super::partitions::{PartitionSet, by_topic, partition_set};
use super::record::GroupRecord;
use super::requests::{GroupId, GroupState, GroupTimer, MemberId};
use super::types::Group;
use crate::shard::TimerChange;
use ottla_base::ids::{Offset, TopicId, TopicIdPartition, TopicName, WallMillis};

/// Collects the changes of one decision about a share group.
pub(super) type ShareUpdate<'a> = ModernUpdate<'a, ShareGroup>;

/// What the leader of the shard knows, and the next one finds out again.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
struct ShareSoft {
    /// The offset of the metadata log at which the topics of the group were last looked at.
    checked_at: Offset,
    /// When the share coordinator was asked for each partition that is not initialized yet, and where it begins.
    asked: BTreeMap<TopicIdPartition, (WallMillis, Offset)>,
}

/// The partitions whose delivery state is kept for a group.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(super) struct SharedPartitions {
    initializing: PartitionSet,
    initialized: PartitionSet,
    deleting: BTreeSet<TopicId>,
    names: BTreeMap<TopicId, TopicName>,
}

impl SharedPartitions {
    fn from_value(value: &SharedPartitionsValue) -> SharedPartitions {
        let set = |topics: &[SharedTopicValue]| {
            let mut found = PartitionSet::new();
            for SharedTopicValue { topic_id, partitions, .. } in topics {
                found.extend(partitions.iter().map(|at| TopicIdPartition { topic: *topic_id, partition: *at }));
            }
            found
        };
        let shared = value.initializing.iter().chain(&value.initialized);
        let names = shared.map(|topic| (topic.topic_id, topic.topic.clone()));
        let deleting = value.deleting.iter().map(|topic| (topic.topic_id, topic.topic.clone()));
        SharedPartitions {
            initializing: set(&value.initializing),
            initialized: set(&value.initialized),
            deleting: value.deleting.iter().map(|topic| topic.topic_id).collect(),
            names: names.chain(deleting).collect(),
        }
    }

    fn to_value(&self) -> SharedPartitionsValue {
        let name = |topic: &TopicId| self.names.get(topic).cloned().unwrap_or_else(|| "".into());
        let shared = |partitions: &PartitionSet| {
            let topic = |(topic_id, partitions)| SharedTopicValue { topic_id, topic: name(&topic_id), partitions };
            by_topic(partitions).into_iter().map(topic).collect()
        };
        let deleting = |topic: &TopicId| DeletingTopicValue { topic_id: *topic, topic: name(topic) };
        SharedPartitionsValue {
            initializing: shared(&self.initializing),
            initialized: shared(&self.initialized),
            deleting: self.deleting.iter().map(deleting).collect(),
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ShareMember {
    facts: Arc<ShareMemberValue>,
    epoch: i32,
    previous_epoch: i32,
    assigned: Arc<PartitionSet>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ShareGroup {
    pub(super) epoch: i32,
    metadata_hash: i64,
    /// The group epoch that the targets were computed for.
    assignment_epoch: i32,
    /// When they were; 0 if the next computation need not wait.
    assigned_ms: WallMillis,
    pub(super) members: OrdMap<MemberId, ShareMember>,
    targets: OrdMap<MemberId, Arc<PartitionSet>>,
    shared: Arc<SharedPartitions>,
    soft: ShareSoft,
}

impl ShareGroup {
    /// A group without members, which the journal knows nothing of yet.
    pub(super) fn new() -> ShareGroup {
        ShareGroup {
            epoch: 1,
            metadata_hash: 0,
            assignment_epoch: 1,
            assigned_ms: 0,
            members: OrdMap::new(),
            targets: OrdMap::new(),
            shared: Arc::default(),
            soft: ShareSoft::default(),
        }
    }

    fn member_mut(&mut self, member_id: &MemberId) -> &mut ShareMember {
        self.members.entry(member_id.clone()).or_insert_with(|| ShareMember {
            facts: Arc::new(ShareMemberValue {
                rack_id: None,
                client_id: "".into(),
                client_host: "".into(),
                topics: Vec::new(),
            }),
            epoch: 0,
            previous_epoch: -1,
            assigned: Arc::default(),
        })
    }

    /// The topics that the members subscribe to.
    pub(super) fn subscribed_topics(&self) -> BTreeSet<TopicName> {
        self.members.values().flat_map(|member| &member.facts.topics).cloned().collect()
    }

    /// The records that delete the group.
    pub(super) fn tombstones(&self, id: &GroupId) -> Vec<GroupRecord> {
        let key = |member_id: &MemberId| MemberKey { group: id.clone(), member_id: member_id.clone() };
        let mut records: Vec<_> =
            self.members.keys().map(|member| GroupRecord::ShareAssignment(key(member), None)).collect();
        records.extend(self.targets.keys().map(|member| GroupRecord::ShareTarget(key(member), None)));
        records.push(GroupRecord::ShareTargetEpoch(id.clone(), None));
        records.extend(self.members.keys().map(|member| GroupRecord::ShareMember(key(member), None)));
        records.push(GroupRecord::SharedPartitions(id.clone(), None));
        records.push(GroupRecord::ShareGroup(id.clone(), None));
        records
    }

    /// The timers of the group after a load: all sessions begin anew.
    pub(super) fn timers(
        &self,
        id: &GroupId,
        now: WallMillis,
        session_timeout_ms: i32,
    ) -> Vec<TimerChange<GroupTimer>> {
        let deadline = super::limits::after(now, session_timeout_ms);
        let session =
            |member_id: &MemberId| TimerChange::Set(GroupTimer::Session(id.clone(), member_id.clone()), deadline);
        self.members.keys().map(session).collect()
    }

    /// The group without what its leader alone knows.
    #[cfg(test)]
    pub(super) fn hard(&self) -> ShareGroup {
        ShareGroup { soft: ShareSoft::default(), ..self.clone() }
    }
}

impl ModernGroup for ShareGroup {
    fn replay(&mut self, record: &GroupRecord) {
        match record {
            GroupRecord::ShareGroup(_, Some(ShareGroupValue { epoch, metadata_hash })) => {
                (self.epoch, self.metadata_hash) = (*epoch, *metadata_hash);
            }
            GroupRecord::ShareTargetEpoch(_, value) => {
                let TargetEpochValue { epoch, assigned_ms } =
                    value.clone().unwrap_or(TargetEpochValue { epoch: 1, assigned_ms: 0 });
                (self.assignment_epoch, self.assigned_ms) = (epoch, assigned_ms);
            }
            GroupRecord::ShareMember(key, Some(value)) => {
                self.member_mut(&key.member_id).facts = Arc::new(value.clone());
            }
            GroupRecord::ShareMember(key, None) => drop(self.members.remove(&key.member_id)),
            GroupRecord::ShareTarget(key, Some(value)) => {
                self.targets.insert(key.member_id.clone(), Arc::new(partition_set(&value.partitions)));
            }
            GroupRecord::ShareTarget(key, None) => drop(self.targets.remove(&key.member_id)),
            GroupRecord::ShareAssignment(key, Some(value)) => {
                let ShareAssignmentValue { epoch, previous_epoch, assigned, .. } = value;
                let member = self.member_mut(&key.member_id);
                (member.epoch, member.previous_epoch) = (*epoch, *previous_epoch);
                member.assigned = Arc::new(partition_set(assigned));
            }
            GroupRecord::SharedPartitions(_, value) => {
                self.shared = Arc::new(value.as_ref().map_or_else(Default::default, SharedPartitions::from_value));
            }
            // A member without partitions goes with its next record.
            _ => {}
        }
    }

    fn state(&self) -> GroupState {
        if self.members.is_empty() { GroupState::Empty } else { GroupState::Stable }
    }

    fn into_group(self) -> Group {
        Group::Share(self)
    }
}
