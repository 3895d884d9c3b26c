//! The requests and responses for share groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::record::ShareMemberValue;
use crate::group::partitions::{PartitionSet, PartitionsByTopic};
use crate::group::requests::{GroupId, GroupState, MemberId};
use ottla_base::ids::{Offset, TopicId, TopicIdPartition, TopicName};

/// A ShareGroupHeartbeat request. A field that is `None` has not changed since the previous heartbeat.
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

/// The response to a member's heartbeat.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareHeartbeatReply {
    pub member_id: MemberId,
    pub epoch: i32,
    /// 0 for a member that is leaving.
    pub heartbeat_interval_ms: i32,
    /// The member's current assignment; `None` if the member already knows it.
    pub assignment: Option<PartitionsByTopic>,
    /// The partitions that the share coordinator must initialize.
    pub initialization: Option<ShareInitialization>,
}

/// Partitions for which the share coordinator must initialize state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareInitialization {
    pub group: GroupId,
    pub state_epoch: i32,
    /// The start offset of each partition; -1 defers to `share.auto.offset.reset`.
    pub partitions: BTreeMap<TopicIdPartition, Offset>,
}

/// The share coordinator's response to a [`ShareInitialization`] or a [`ShareDeletion`].
#[derive(Clone, Debug)]
pub struct SharedPartitionsChanged {
    pub group: GroupId,
    pub initialized: PartitionSet,
    /// Partitions whose initialization failed. A later heartbeat retries them.
    pub failed: PartitionSet,
    /// Topics whose state was deleted.
    pub deleted: BTreeSet<TopicId>,
}

/// Lists the partitions for which a share group has state, for DescribeShareGroupOffsets. An unknown group has none.
#[derive(Clone, Debug)]
pub struct ListSharedPartitions(pub GroupId);

/// AlterShareGroupOffsets: sets the offsets from which the group reads these partitions.
#[derive(Clone, Debug)]
pub struct SetShareOffsets {
    pub group: GroupId,
    pub offsets: BTreeMap<TopicIdPartition, Offset>,
}

/// Starts deleting the share state of some topics, or of the whole group.
#[derive(Clone, Debug)]
pub struct BeginShareDeletion {
    pub group: GroupId,
    /// `None`: everything, because the group itself is deleted next.
    pub topics: Option<BTreeSet<TopicId>>,
}

/// The state that the share coordinator must delete.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareDeletion {
    pub partitions: PartitionSet,
}

/// ShareGroupDescribe, for one group.
#[derive(Clone, Debug)]
pub struct DescribeShareGroup(pub GroupId);

/// The description of a share group for admin tools.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareGroupDescription {
    pub state: GroupState,
    pub epoch: i32,
    pub assignment_epoch: i32,
    pub members: Vec<ShareMemberDescription>,
}

/// The description of a share group member for admin tools.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareMemberDescription {
    pub member_id: MemberId,
    pub facts: Arc<ShareMemberValue>,
    pub epoch: i32,
    pub assigned: PartitionsByTopic,
}
