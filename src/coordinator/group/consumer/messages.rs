//! The requests about consumer groups, and their answers.

use std::fmt;
use std::sync::Arc;

use super::record::ConsumerMemberValue;
use crate::group::partitions::{PartitionSet, PartitionsByTopic};
use crate::group::requests::{GroupId, GroupState, InstanceId, MemberId};
use ottla_base::ids::TopicName;

/// ConsumerGroupHeartbeat. What is `None` has not changed since the last one.
#[derive(Clone, Debug)]
pub struct ConsumerGroupHeartbeat {
    pub group: GroupId,
    /// Chosen by the client.
    pub member_id: MemberId,
    /// 0 to join, -1 to leave, -2 for a static member that will come back.
    pub epoch: i32,
    pub instance_id: Option<InstanceId>,
    pub rack_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub rebalance_timeout_ms: Option<i32>,
    pub topics: Option<Vec<TopicName>>,
    /// Empty for none.
    pub regex: Option<Arc<str>>,
    pub assignor: Option<Arc<str>>,
    /// The partitions that the member has.
    pub owned: Option<PartitionSet>,
    /// For the topics that a regular expression may find.
    pub access: TopicAccess,
}

/// The answer to a heartbeat of a member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberAlive {
    pub member_id: MemberId,
    pub epoch: i32,
    /// 0 for a member that leaves.
    pub heartbeat_interval_ms: i32,
    /// The partitions that the member is to have now; `None` if it knows them.
    pub assignment: Option<PartitionsByTopic>,
}

/// True for the topics that a client may see.
type MaySee = dyn Fn(&str) -> bool + Send + Sync;

/// The topics that a client may see; all without an authorizer.
#[derive(Clone, Default)]
pub struct TopicAccess(pub Option<Arc<MaySee>>);

impl fmt::Debug for TopicAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "TopicAccess(some)" } else { "TopicAccess(all)" })
    }
}

impl TopicAccess {
    pub(super) fn allows(&self, topic: &str) -> bool {
        self.0.as_ref().is_none_or(|allows| allows(topic))
    }
}

/// ConsumerGroupDescribe, for one group.
#[derive(Clone, Debug)]
pub struct DescribeConsumerGroup(pub GroupId);

/// A consumer group as tools show it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConsumerGroupDescription {
    pub state: GroupState,
    pub epoch: i32,
    pub assignment_epoch: i32,
    pub assignor: Arc<str>,
    pub members: Vec<ConsumerMemberDescription>,
}

/// A member of a consumer group as tools show it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConsumerMemberDescription {
    pub member_id: MemberId,
    pub facts: Arc<ConsumerMemberValue>,
    pub epoch: i32,
    /// With what it has yet to give back.
    pub assigned: PartitionsByTopic,
    pub target: PartitionsByTopic,
}
