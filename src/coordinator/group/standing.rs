//! Group status for operators, beyond what Kafka's APIs provide: the rate at which offsets advance, and the rebalance
//! history.

use std::collections::BTreeSet;

use super::history::GroupRebalance;
use super::pace::OffsetRate;
use super::requests::{GroupId, ListedGroup, SharedPartition};
use ottla_base::ids::{Offset, TopicIdPartition, TopicName, WallMillis};

/// A request for the status of groups.
#[derive(Clone, Debug)]
pub enum ReadGroupStandings {
    /// One group. Only this variant returns the rebalance history.
    Of(GroupId),
    /// The groups that use a topic, with only their offsets in that topic.
    Reading(TopicName),
    All,
}

/// The status of one group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupStatusSnapshot {
    pub listed: ListedGroup,
    pub members: usize,
    pub subscribed: BTreeSet<TopicName>,
    /// The offsets in existing topics, ordered by topic and partition.
    pub offsets: Vec<OffsetWithRate>,
    /// The partitions that a share group reads.
    pub shared: Vec<SharedPartition>,
    /// When its last rebalances began, oldest first.
    pub rebalanced_ms: Vec<WallMillis>,
    /// Oldest first.
    pub rebalances: Vec<GroupRebalance>,
    /// Rebalances before this time are unknown.
    pub counted_since_ms: WallMillis,
}

/// The next offset that a group will read in a partition, and the rate at which it advances.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OffsetWithRate {
    pub topic: TopicName,
    pub id: TopicIdPartition,
    pub offset: Offset,
    pub pace: Option<OffsetRate>,
}
