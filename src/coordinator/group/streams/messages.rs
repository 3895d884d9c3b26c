//! The requests about streams groups, and their answers.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::record::{EndpointValue, InternalTopicValue, KeyValue, StreamsMemberValue, TopologyValue};
use super::tasks::{TaskId, Tasks};
use super::topology::StatusDetail;
use crate::group::requests::{GroupId, GroupState, InstanceId, MemberId};
use ottla_base::ids::{Offset, PartitionIndex, TopicName};

/// StreamsGroupHeartbeat. What is `None` has not changed since the last one.
#[derive(Clone, Debug)]
pub struct StreamsGroupHeartbeat {
    pub group: GroupId,
    pub member_id: MemberId,
    /// 0 to join, -1 to leave, -2 for a static member that will come back.
    pub epoch: i32,
    /// The newest endpoints that the member knows.
    pub endpoint_epoch: i32,
    pub instance_id: Option<InstanceId>,
    pub rack_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub rebalance_timeout_ms: Option<i32>,
    pub topology: Option<TopologyValue>,
    /// The tasks that the member has.
    pub owned: Option<Tasks>,
    pub process_id: Option<Arc<str>>,
    pub endpoint: Option<EndpointValue>,
    pub client_tags: Option<Vec<KeyValue>>,
    /// How far it has restored tasks.
    pub offsets: Option<BTreeMap<TaskId, Offset>>,
    /// The application is to end at all members.
    pub shuts_down: bool,
}

/// The partitions that can be queried at one endpoint.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EndpointPartitions {
    pub endpoint: EndpointValue,
    pub active: Vec<(TopicName, Vec<PartitionIndex>)>,
    pub standby: Vec<(TopicName, Vec<PartitionIndex>)>,
}

/// The answer to a heartbeat of a member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StreamsMemberAlive {
    pub member_id: MemberId,
    pub epoch: i32,
    /// 0 for a member that leaves.
    pub heartbeat_interval_ms: i32,
    /// How often the member reports how far it has restored tasks; 0 for one that leaves.
    pub task_offset_interval_ms: i32,
    /// How far behind a restored task may be; 0 for a member that leaves.
    pub acceptable_recovery_lag: i64,
    pub statuses: Vec<StatusDetail>,
    /// The tasks that the member is to have now; `None` if it knows them.
    pub tasks: Option<Tasks>,
    pub endpoint_epoch: i32,
    /// `None` if the member knows them.
    pub endpoints: Option<Vec<EndpointPartitions>>,
    /// Internal topics that the broker is to create.
    pub missing_topics: Vec<InternalTopicValue>,
}

/// StreamsGroupDescribe, for one group.
#[derive(Clone, Debug)]
pub struct DescribeStreamsGroup(pub GroupId);

/// A streams group as tools show it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StreamsGroupDescription {
    pub state: GroupState,
    pub epoch: i32,
    pub assignment_epoch: i32,
    pub topology: Option<Arc<TopologyValue>>,
    /// The numbers of partitions that the coordinator has computed.
    pub sizes: BTreeMap<TopicName, PartitionIndex>,
    pub members: Vec<StreamsMemberDescription>,
}

/// A member of a streams group as tools show it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StreamsMemberDescription {
    pub member_id: MemberId,
    pub facts: Arc<StreamsMemberValue>,
    pub epoch: i32,
    /// Without what it has yet to give back.
    pub assigned: Tasks,
    pub target: Tasks,
}
