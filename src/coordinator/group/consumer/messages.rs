//! The requests and responses for consumer groups.

use std::fmt;
use std::sync::Arc;

use super::record::ConsumerMemberValue;
use crate::group::partitions::{PartitionSet, PartitionsByTopic};
use crate::group::requests::{GroupId, GroupState, InstanceId, MemberId};
use ottla_base::ids::TopicName;

/// A ConsumerGroupHeartbeat request. A field that is `None` has not changed since the previous heartbeat.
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
    /// An empty string means no regular expression.
    pub regex: Option<Arc<str>>,
    pub assignor: Option<Arc<str>>,
    /// The partitions that the member owns.
    pub owned: Option<PartitionSet>,
    /// Restricts the topics that a regular expression may match.
    pub access: TopicAccess,
}

/// The response to a member's heartbeat.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConsumerHeartbeatReply {
    pub member_id: MemberId,
    pub epoch: i32,
    /// 0 for a member that is leaving.
    pub heartbeat_interval_ms: i32,
    /// The member's current assignment; `None` if the member already knows it.
    pub assignment: Option<PartitionsByTopic>,
}

/// True for the topics that a client may see.
type TopicVisibility = dyn Fn(&str) -> bool + Send + Sync;

/// The topics that a client may see. Without an authorizer, it may see all topics.
#[derive(Clone, Default)]
pub struct TopicAccess(pub Option<Arc<TopicVisibility>>);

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

/// The description of a consumer group for admin tools.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConsumerGroupDescription {
    pub state: GroupState,
    pub epoch: i32,
    pub assignment_epoch: i32,
    pub assignor: Arc<str>,
    pub members: Vec<ConsumerMemberDescription>,
}

/// The description of a consumer group member for admin tools.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConsumerMemberDescription {
    pub member_id: MemberId,
    pub facts: Arc<ConsumerMemberValue>,
    pub epoch: i32,
    /// Includes the partitions that the member has yet to revoke.
    pub assigned: PartitionsByTopic,
    pub target: PartitionsByTopic,
}
