//! The requests and responses for streams groups.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::record::{EndpointValue, InternalTopicValue, KeyValue, StreamsMemberValue, TopologyValue};
use super::tasks::{TaskId, Tasks};
use super::topology::StatusDetail;
use crate::group::requests::{GroupId, GroupState, InstanceId, MemberId};
use ottla_base::ids::{Offset, PartitionIndex, TopicName};

/// A StreamsGroupHeartbeat request. A field that is `None` has not changed since the previous heartbeat.
#[derive(Clone, Debug)]
pub struct StreamsGroupHeartbeat {
    pub group: GroupId,
    pub member_id: MemberId,
    /// 0 to join, -1 to leave, -2 for a static member that will come back.
    pub epoch: i32,
    /// The epoch of the newest endpoint information that the member has.
    pub endpoint_epoch: i32,
    pub instance_id: Option<InstanceId>,
    pub rack_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub rebalance_timeout_ms: Option<i32>,
    pub topology: Option<TopologyValue>,
    /// The tasks that the member owns.
    pub owned: Option<Tasks>,
    pub process_id: Option<Arc<str>>,
    pub endpoint: Option<EndpointValue>,
    pub client_tags: Option<Vec<KeyValue>>,
    /// The offset up to which the member has restored each task.
    pub offsets: Option<BTreeMap<TaskId, Offset>>,
    /// The member requests that the whole application shut down.
    pub shuts_down: bool,
}

/// The partitions that can be queried at one endpoint.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EndpointPartitions {
    pub endpoint: EndpointValue,
    pub active: Vec<(TopicName, Vec<PartitionIndex>)>,
    pub standby: Vec<(TopicName, Vec<PartitionIndex>)>,
}

/// The response to a member's heartbeat.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StreamsHeartbeatReply {
    pub member_id: MemberId,
    pub epoch: i32,
    /// 0 for a member that is leaving.
    pub heartbeat_interval_ms: i32,
    /// How often the member reports its task offsets; 0 for a member that is leaving.
    pub task_offset_interval_ms: i32,
    /// The maximum acceptable lag of a restored task; 0 for a member that is leaving.
    pub acceptable_recovery_lag: i64,
    pub statuses: Vec<StatusDetail>,
    /// The member's current task assignment; `None` if the member already knows it.
    pub tasks: Option<Tasks>,
    pub endpoint_epoch: i32,
    /// `None` if the member's endpoint information is up to date.
    pub endpoints: Option<Vec<EndpointPartitions>>,
    /// Internal topics that the broker must create.
    pub missing_topics: Vec<InternalTopicValue>,
}

/// StreamsGroupDescribe, for one group.
#[derive(Clone, Debug)]
pub struct DescribeStreamsGroup(pub GroupId);

/// The description of a streams group for admin tools.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StreamsGroupDescription {
    pub state: GroupState,
    pub epoch: i32,
    pub assignment_epoch: i32,
    pub topology: Option<Arc<TopologyValue>>,
    /// The partition counts that the coordinator has computed.
    pub sizes: BTreeMap<TopicName, PartitionIndex>,
    pub members: Vec<StreamsMemberDescription>,
}

/// The description of a streams group member for admin tools.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StreamsMemberDescription {
    pub member_id: MemberId,
    pub facts: Arc<StreamsMemberValue>,
    pub epoch: i32,
    /// Excludes the tasks that the member has yet to revoke.
    pub assigned: Tasks,
    pub target: Tasks,
}
