//! The requests about share groups, and their answers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::record::ShareMemberValue;
use crate::group::partitions::{PartitionSet, PartitionsByTopic};
use crate::group::requests::{GroupId, GroupState, MemberId};
use ottla_base::ids::{Offset, TopicId, TopicIdPartition, TopicName};

/// ShareGroupHeartbeat. What is `None` has not changed since the last one.
#[derive(Clone, Debug)]
pub struct ShareGroupHeartbeat {
    pub group: GroupId,
    pub member_id: MemberId,
    /// 0 to join, -1 to leave.
    pub epoch: i32,
    pub rack_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub topics: Option<Vec<TopicName>>,
}

/// The answer to a heartbeat of a member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareMemberAlive {
    pub member_id: MemberId,
    pub epoch: i32,
    /// 0 for a member that leaves.
    pub heartbeat_interval_ms: i32,
    /// The partitions that the member is to read now; `None` if it knows them.
    pub assignment: Option<PartitionsByTopic>,
    /// What the share coordinator is to begin with.
    pub initialization: Option<ShareInitialization>,
}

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
