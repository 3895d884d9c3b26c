//! A share group (KIP-932): its members read the same partitions together, and acknowledge each record.
//!
//! The group coordinator only decides which member reads which partitions. Several members may read the same partition,
//! so nothing has to be revoked first. The share coordinator keeps the delivery state of each partition. `shared` lists
//! the partitions for which it has been asked to keep state, and only those can be assigned.
//!
//! Invariants: a group without members exists until it is deleted. All of this is hard (persisted) state, except for
//! [`ShareSoftState`].

mod assignor;
mod heartbeat;
pub mod messages;
mod offsets;
pub mod record;
mod requests;
#[cfg(test)]
pub mod script;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use self::record::{
    DeletingTopicValue, ShareAssignmentValue, ShareGroupValue, ShareMemberValue, SharedPartitionsValue,
    SharedTopicValue,
};
use super::consumer::record::{MemberKey, TargetEpochValue, TargetValue};
use super::modern::update::ModernUpdate;
use super::modern::{GroupKind, ModernGroup, ModernMember};
use super::partitions::{PartitionSet, by_topic, partition_set, target_value};
use super::record::GroupRecord;
use super::requests::{GroupId, GroupState, GroupTimer, GroupType, MemberId};
use ottla_base::ids::{Offset, TopicId, TopicIdPartition, TopicName, WallMillis};
use ottla_config::GroupSettings;

pub(super) type ShareGroup = ModernGroup<ShareKind>;
type ShareMember = ModernMember<ShareMemberValue, ShareProgress>;

/// Collects the changes of one decision about a share group.
pub(super) type ShareUpdate<'a> = ModernUpdate<'a, ShareKind>;

/// In-memory state of the shard's leader, which the next leader rebuilds.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
struct ShareSoftState {
    /// The metadata log offset at which the group's topics were last checked.
    checked_at: Offset,
    /// For each partition that is not initialized yet, the time of the request to the share coordinator, and the start
    /// offset.
    requested: BTreeMap<TopicIdPartition, (WallMillis, Offset)>,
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

/// A member's current assignment and epochs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ShareProgress {
    epoch: i32,
    previous_epoch: i32,
    assigned: PartitionSet,
}

impl ShareProgress {
    fn from_value(value: &ShareAssignmentValue) -> ShareProgress {
        let ShareAssignmentValue { epoch, previous_epoch, .. } = *value;
        ShareProgress { epoch, previous_epoch, assigned: partition_set(&value.assigned) }
    }

    fn to_value(&self) -> ShareAssignmentValue {
        let ShareProgress { epoch, previous_epoch, .. } = *self;
        ShareAssignmentValue { epoch, previous_epoch, state: 0, assigned: target_value(&self.assigned) }
    }
}

/// The state that is specific to share groups.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(super) struct ShareKind {
    shared: Arc<SharedPartitions>,
    soft: ShareSoftState,
}

impl ShareGroup {
    /// The topics that the members subscribe to.
    pub(super) fn subscribed_topics(&self) -> BTreeSet<TopicName> {
        self.members.values().flat_map(|member| &member.metadata.topics).cloned().collect()
    }

    /// Returns the group without the soft state that only the shard's leader has.
    #[cfg(test)]
    pub(super) fn hard(&self) -> ShareGroup {
        let mut hard = self.clone();
        hard.own.soft = ShareSoftState::default();
        hard
    }
}

impl GroupKind for ShareKind {
    type Metadata = ShareMemberValue;
    type Progress = ShareProgress;
    type Target = PartitionSet;

    const TYPE: GroupType = GroupType::Share;
    const MEMBER_TIMERS: &'static [fn(GroupId, MemberId) -> GroupTimer] = &[GroupTimer::Session];

    fn replay(group: &mut ShareGroup, record: &GroupRecord) {
        match record {
            GroupRecord::ShareGroup(_, Some(ShareGroupValue { epoch, metadata_hash })) => {
                group.epoch = *epoch;
                group.metadata_hash = *metadata_hash;
            }
            GroupRecord::ShareTargetEpoch(_, value) => group.put_target_epoch(value.as_ref()),
            GroupRecord::ShareMember(key, value) => group.put_metadata(&key.member_id, value.as_ref()),
            GroupRecord::ShareTarget(key, value) => {
                group.put_target(&key.member_id, value.as_ref().map(|value| partition_set(&value.partitions)));
            }
            GroupRecord::ShareAssignment(key, value) => {
                group.put_assignment(&key.member_id, value.as_ref().map(ShareProgress::from_value));
            }
            GroupRecord::SharedPartitions(_, value) => {
                group.own.shared = Arc::new(value.as_ref().map_or_else(Default::default, SharedPartitions::from_value));
            }
            // The group's tombstone, and the records of other group types.
            _ => {}
        }
    }

    fn state(_: &ShareGroup) -> GroupState {
        GroupState::Stable
    }

    fn member_record(key: MemberKey, metadata: Option<ShareMemberValue>) -> GroupRecord {
        GroupRecord::ShareMember(key, metadata)
    }

    fn progress_record(key: MemberKey, progress: Option<&Self::Progress>) -> GroupRecord {
        GroupRecord::ShareAssignment(key, progress.map(ShareProgress::to_value))
    }

    fn target_record(key: MemberKey, target: Option<&Self::Target>) -> GroupRecord {
        GroupRecord::ShareTarget(key, target.map(|target| TargetValue { partitions: target_value(target) }))
    }

    fn target_epoch_record(id: GroupId, value: Option<TargetEpochValue>) -> GroupRecord {
        GroupRecord::ShareTargetEpoch(id, value)
    }

    fn tombstones(&self, id: &GroupId) -> Vec<GroupRecord> {
        vec![GroupRecord::SharedPartitions(id.clone(), None), GroupRecord::ShareGroup(id.clone(), None)]
    }

    fn new_member() -> ShareMember {
        let metadata =
            ShareMemberValue { rack_id: None, client_id: "".into(), client_host: "".into(), topics: Vec::new() };
        let progress = ShareProgress { epoch: 0, previous_epoch: -1, assigned: PartitionSet::new() };
        ShareMember { metadata: Arc::new(metadata), progress: Arc::new(progress) }
    }

    fn client(metadata: &ShareMemberValue) -> (&Arc<str>, &Arc<str>) {
        (&metadata.client_id, &metadata.client_host)
    }

    fn gained(before: &Self::Target, next: &Self::Target) -> usize {
        next.difference(before).count()
    }

    fn epoch_of(progress: &ShareProgress) -> i32 {
        progress.epoch
    }

    fn session_timeout_ms(_: &ShareMember, settings: &GroupSettings) -> i32 {
        settings.share_session_timeout_ms
    }
}
