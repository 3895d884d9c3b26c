//! The messages of streams groups, which the protocol crate lacks: StreamsGroupHeartbeat, StreamsGroupDescribe and
//! StreamsGroupTopologyDescriptionUpdate.
//!
//! Invariants: requests have passed the guard. The tables follow Kafka's message definitions, field by field; a unit
//! test compares them with the shapes in `wire::schema`.

use std::sync::Arc;

use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Message, Request, VersionRange};

use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, PartitionIndex, TopicName};
use ottla_coordinator::group::streams_records::{
    EndpointValue, InternalTopicValue, KeyValue, SubtopologyTasks, TopologyValue,
};
pub use ottla_coordinator::message::NullableStruct;
use ottla_coordinator::message::{decode_message, encode_message, structure};

structure! {
    /// The offset up to which a member has restored a task.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct TaskOffsetValue {
        pub subtopology: Arc<str>;
        pub partition: PartitionIndex;
        pub offset: Offset;
    }
}

structure! {
    /// StreamsGroupHeartbeat.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct StreamsGroupHeartbeatRequest {
        pub group_id: Arc<str>;
        pub member_id: Arc<str>;
        pub member_epoch: i32;
        pub endpoint_information_epoch: i32;
        pub instance_id: Option<Arc<str>>;
        pub rack_id: Option<Arc<str>>;
        pub rebalance_timeout_ms: i32;
        pub topology: NullableStruct<TopologyValue>;
        pub active_tasks: Option<Vec<SubtopologyTasks>>;
        pub standby_tasks: Option<Vec<SubtopologyTasks>>;
        pub warmup_tasks: Option<Vec<SubtopologyTasks>>;
        pub process_id: Option<Arc<str>>;
        pub user_endpoint: NullableStruct<EndpointValue>;
        pub client_tags: Option<Vec<KeyValue>>;
        pub task_offsets: Option<Vec<TaskOffsetValue>>;
        pub task_end_offsets: Option<Vec<TaskOffsetValue>>;
        pub shutdown_application: bool;
    }
}

structure! {
    /// A status that explains why an application cannot run.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct StatusValue {
        pub code: i8;
        pub detail: Arc<str>;
    }
}

structure! {
    /// Partitions of a topic.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct QueryablePartitions {
        pub topic: TopicName;
        pub partitions: Vec<PartitionIndex>;
    }
}

structure! {
    /// The partitions that can be queried at one endpoint.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct EndpointPartitionsValue {
        pub endpoint: EndpointValue;
        pub active: Vec<QueryablePartitions>;
        pub standby: Vec<QueryablePartitions>;
    }
}

structure! {
    /// The StreamsGroupHeartbeat response.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct StreamsGroupHeartbeatResponse {
        pub throttle_time_ms: i32;
        pub error_code: i16;
        pub error_message: Option<Arc<str>>;
        pub member_id: Arc<str>;
        pub member_epoch: i32;
        pub heartbeat_interval_ms: i32;
        pub old_acceptable_recovery_lag: i32 = 0, in 0..=0;
        pub task_offset_interval_ms: i32;
        pub acceptable_recovery_lag: i64 = 0, in 1..;
        pub status: Option<Vec<StatusValue>>;
        pub active_tasks: Option<Vec<SubtopologyTasks>>;
        pub standby_tasks: Option<Vec<SubtopologyTasks>>;
        pub warmup_tasks: Option<Vec<SubtopologyTasks>>;
        pub topology_description_required: bool = false, in 1..;
        pub endpoint_information_epoch: i32;
        pub partitions_by_user_endpoint: Option<Vec<EndpointPartitionsValue>>;
    }
}

structure! {
    /// StreamsGroupDescribe.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct StreamsGroupDescribeRequest {
        pub group_ids: Vec<Arc<str>>;
        pub include_authorized_operations: bool;
        pub include_topology_description: bool = false, in 1..;
    }
}

structure! {
    /// A subtopology in a StreamsGroupDescribe response.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct DescribedSubtopology {
        pub id: Arc<str>;
        pub sources: Vec<TopicName>;
        pub repartition_sinks: Vec<TopicName>;
        pub changelogs: Vec<InternalTopicValue>;
        pub repartition_sources: Vec<InternalTopicValue>;
    }
}

structure! {
    /// A topology in a StreamsGroupDescribe response.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct DescribedTopology {
        pub epoch: i32;
        pub subtopologies: Option<Vec<DescribedSubtopology>>;
    }
}

structure! {
    /// Tasks grouped by role.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct DescribedTasks {
        pub active: Vec<SubtopologyTasks>;
        pub standby: Vec<SubtopologyTasks>;
        pub warmup: Vec<SubtopologyTasks>;
    }
}

structure! {
    /// A member in a StreamsGroupDescribe response.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct DescribedStreamsMember {
        pub member_id: Arc<str>;
        pub member_epoch: i32;
        pub instance_id: Option<Arc<str>>;
        pub rack_id: Option<Arc<str>>;
        pub client_id: Arc<str>;
        pub client_host: Arc<str>;
        pub topology_epoch: i32;
        pub process_id: Arc<str>;
        pub user_endpoint: NullableStruct<EndpointValue>;
        pub client_tags: Vec<KeyValue>;
        pub task_offsets: Vec<TaskOffsetValue>;
        pub task_end_offsets: Vec<TaskOffsetValue>;
        pub assignment: DescribedTasks;
        pub target_assignment: DescribedTasks;
        pub is_classic: bool;
    }
}

structure! {
    /// A topology description stored by a plugin. Ottla never has one.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct TopologyDescription {}
}

structure! {
    /// A group in a StreamsGroupDescribe response.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct DescribedStreamsGroup {
        pub error_code: i16;
        pub error_message: Option<Arc<str>>;
        pub group_id: Arc<str>;
        pub group_state: Arc<str>;
        pub group_epoch: i32;
        pub assignment_epoch: i32;
        pub topology: NullableStruct<DescribedTopology>;
        pub members: Vec<DescribedStreamsMember>;
        pub authorized_operations: i32;
        pub topology_description: NullableStruct<TopologyDescription> = NullableStruct(None), in 1..;
        pub topology_description_status: i8 = 0, in 1..;
        pub assignor_name: Option<Arc<str>> = None, in 1..;
    }
}

structure! {
    /// The StreamsGroupDescribe response.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct StreamsGroupDescribeResponse {
        pub throttle_time_ms: i32;
        pub groups: Vec<DescribedStreamsGroup>;
    }
}

structure! {
    /// A node in an application's topology.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct SentNode {
        pub name: Arc<str>;
        pub kind: i8;
        pub source_topics: Vec<TopicName>;
        pub sink_topic: Option<TopicName>;
        pub stores: Vec<Arc<str>>;
        pub successors: Vec<Arc<str>>;
    }
}

structure! {
    /// The nodes of a subtopology.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct SentSubtopology {
        pub id: Arc<str>;
        pub nodes: Vec<SentNode>;
    }
}

structure! {
    /// The source and processor nodes that populate a global store.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct SentGlobalStore {
        pub source: SentNode;
        pub processor: SentNode;
    }
}

structure! {
    /// A topology as the application describes it.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct SentTopology {
        pub subtopologies: Vec<SentSubtopology>;
        pub global_stores: Vec<SentGlobalStore>;
    }
}

structure! {
    /// StreamsGroupTopologyDescriptionUpdate.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct StreamsGroupTopologyDescriptionUpdateRequest {
        pub group_id: Arc<str>;
        pub member_id: Arc<str>;
        pub topology_epoch: i32;
        pub topology: SentTopology;
    }
}

structure! {
    /// The StreamsGroupTopologyDescriptionUpdate response.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct StreamsGroupTopologyDescriptionUpdateResponse {
        pub throttle_time_ms: i32;
        pub error_code: i16;
        pub error_message: Option<Arc<str>>;
    }
}

impl StreamsGroupTopologyDescriptionUpdateResponse {
    /// Builds an error response.
    pub fn refused(code: ErrorCode, message: &str) -> StreamsGroupTopologyDescriptionUpdateResponse {
        StreamsGroupTopologyDescriptionUpdateResponse {
            throttle_time_ms: 0,
            error_code: code.code(),
            error_message: Some(message.into()),
        }
    }
}

impl StreamsGroupHeartbeatResponse {
    /// Builds an error response.
    pub fn refused(code: ErrorCode, message: Option<Arc<str>>) -> StreamsGroupHeartbeatResponse {
        StreamsGroupHeartbeatResponse {
            throttle_time_ms: 0,
            error_code: code.code(),
            error_message: message,
            member_id: "".into(),
            member_epoch: 0,
            heartbeat_interval_ms: 0,
            old_acceptable_recovery_lag: 0,
            task_offset_interval_ms: 0,
            acceptable_recovery_lag: -1,
            status: Some(Vec::new()),
            active_tasks: None,
            standby_tasks: None,
            warmup_tasks: None,
            topology_description_required: false,
            endpoint_information_epoch: 0,
            partitions_by_user_endpoint: None,
        }
    }
}

impl DescribedStreamsGroup {
    /// Builds a group entry that has an error code and no description.
    pub fn refused(group_id: Arc<str>, error_code: i16, error_message: Option<Arc<str>>) -> DescribedStreamsGroup {
        DescribedStreamsGroup {
            error_code,
            error_message,
            group_id,
            group_state: "".into(),
            group_epoch: 0,
            assignment_epoch: 0,
            topology: NullableStruct(None),
            members: Vec::new(),
            authorized_operations: i32::MIN,
            topology_description: NullableStruct(None),
            topology_description_status: 0,
            assignor_name: None,
        }
    }

    /// The topics that the description shows.
    pub fn topics(&self) -> impl Iterator<Item = &TopicName> {
        let parts = self.topology.0.iter().flat_map(|topology| topology.subtopologies.iter().flatten());
        parts.flat_map(|part| {
            let internal = part.repartition_sources.iter().chain(&part.changelogs).map(|topic| &topic.name);
            part.sources.iter().chain(&part.repartition_sinks).chain(internal)
        })
    }

    /// Replaces the description with an error stating that the client may not describe the group's topics.
    pub fn hide(&mut self) {
        const HIDDEN: &str = "The described group uses topics that the client is not authorized to describe.";
        let code = ErrorCode::TopicAuthorizationFailed.code();
        let operations = self.authorized_operations;
        *self = DescribedStreamsGroup::refused(self.group_id.clone(), code, Some(HIDDEN.into()));
        self.authorized_operations = operations;
    }
}

macro_rules! flexible_messages {
    ($($message:ident, header $header:literal, up to $max:literal;)*) => {$(
        impl Message for $message {
            const VERSIONS: VersionRange = VersionRange { min: 0, max: $max };
            const DEPRECATED_VERSIONS: Option<VersionRange> = None;
        }

        impl HeaderVersion for $message {
            fn header_version(_version: i16) -> i16 {
                $header
            }
        }

        impl Encodable for $message {
            fn encode<B: ByteBufMut>(&self, buf: &mut B, version: i16) -> anyhow::Result<()> {
                buf.put_slice(&encode_message(self, version));
                Ok(())
            }

            fn compute_size(&self, version: i16) -> anyhow::Result<usize> {
                Ok(encode_message(self, version).len())
            }
        }

        impl Decodable for $message {
            fn decode<B: ByteBuf>(buf: &mut B, version: i16) -> anyhow::Result<$message> {
                let bytes = buf.peek_bytes(0..buf.remaining());
                let (message, left) = decode_message(&bytes, version).map_err(anyhow::Error::msg)?;
                buf.advance(bytes.len() - left);
                Ok(message)
            }
        }
    )*};
}

flexible_messages! {
    StreamsGroupHeartbeatRequest, header 2, up to 1;
    StreamsGroupHeartbeatResponse, header 1, up to 1;
    StreamsGroupDescribeRequest, header 2, up to 1;
    StreamsGroupDescribeResponse, header 1, up to 1;
    StreamsGroupTopologyDescriptionUpdateRequest, header 2, up to 0;
    StreamsGroupTopologyDescriptionUpdateResponse, header 1, up to 0;
}

impl Request for StreamsGroupHeartbeatRequest {
    const KEY: i16 = 88;
    type Response = StreamsGroupHeartbeatResponse;
}

impl Request for StreamsGroupDescribeRequest {
    const KEY: i16 = 89;
    type Response = StreamsGroupDescribeResponse;
}

impl Request for StreamsGroupTopologyDescriptionUpdateRequest {
    const KEY: i16 = 93;
    type Response = StreamsGroupTopologyDescriptionUpdateResponse;
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_wire::generate::Generator;
    use ottla_wire::schema;

    /// What fits the shape is read whole, and written back as it was.
    fn check<T: ottla_coordinator::message::MessageField>(shape: &schema::Message, version: i16, name: &str) {
        let mut generator = Generator::new(version as u64);
        for _ in 0..100 {
            let body = generator.body(shape);
            let (message, left) = decode_message::<T>(&body, version).unwrap_or_else(|error| panic!("{name}: {error}"));
            assert_eq!(left, 0, "{name} v{version}");
            let again = encode_message(&message, version);
            let (second, _) = decode_message::<T>(&again, version).unwrap();
            assert_eq!(encode_message(&second, version), again, "{name} v{version}");
        }
    }

    #[test]
    fn messages_have_the_shapes_of_kafka() {
        for version in 0..=1 {
            let request = |key| schema::request(key, version);
            let response = |key| schema::response(key, version);
            check::<StreamsGroupHeartbeatRequest>(request(88).unwrap(), version, "heartbeat");
            check::<StreamsGroupHeartbeatResponse>(response(88).unwrap(), version, "heartbeat answer");
            check::<StreamsGroupDescribeRequest>(request(89).unwrap(), version, "describe");
        }
        check::<StreamsGroupDescribeResponse>(schema::response(89, 0).unwrap(), 0, "description");
        let update = schema::request(93, 0).unwrap();
        check::<StreamsGroupTopologyDescriptionUpdateRequest>(update, 0, "topology");
        let update = schema::response(93, 0).unwrap();
        check::<StreamsGroupTopologyDescriptionUpdateResponse>(update, 0, "topology answer");
    }
}
