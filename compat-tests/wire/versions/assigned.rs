//! Cases of the APIs of groups whose coordinator assigns: consumer groups (KIP-848), share groups (KIP-932) and streams
//! groups (KIP-1071).

use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest,
    DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest, ShareGroupDescribeRequest,
    ShareGroupHeartbeatRequest,
};
use ottla::api::streams_messages::{
    NullableStruct, SentTopology, StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest,
    StreamsGroupTopologyDescriptionUpdateRequest,
};
use ottla::coordinator::group::streams_records::{SubtopologyTasks, SubtopologyValue, TopologyValue};
use ottla::wire::bridge;

use super::Lab;
use super::share::fetch;
use crate::asks::{Topic, code, group_id, text};
use crate::batch::Batch;

const FENCED_MEMBER_EPOCH: i16 = 110;
const INVALID_REGULAR_EXPRESSION: i16 = 128;
/// The epoch with which a member joins.
const JOINS: i32 = 0;
/// The epoch with which a member leaves for good.
const LEAVES: i32 = -1;
const MEMBER: &str = "ZPqTXu3wTGGmvAIP8NsVyg";

/// A topic with two partitions, and a group that its coordinator serves.
fn ready(lab: &mut Lab) -> (Topic, String) {
    let topic = lab.topic(2);
    let group = lab.name("group");
    lab.client.coordinator(&group);
    (topic, group)
}

pub fn beat(group: &str, topic: &Topic, epoch: i32) -> ConsumerGroupHeartbeatRequest {
    let request = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(group_id(group))
        .with_member_id(text(MEMBER))
        .with_member_epoch(epoch);
    if epoch != JOINS {
        return request.with_rebalance_timeout_ms(-1);
    }
    request
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![topic.wire()]))
        .with_topic_partitions(Some(Vec::new()))
}

/// ConsumerGroupHeartbeat 68: a member joins, is given partitions, and leaves.
pub fn consumer_group_heartbeat(lab: &mut Lab, version: i16) {
    let (topic, group) = ready(lab);
    let nameless = beat(&group, &topic, JOINS).with_member_id(text(""));
    let named = lab.client.call(version, &nameless);
    if version == 0 {
        assert_eq!((named.error_code, named.member_epoch), (code::NONE, 2), "a group begins with epoch 1");
        let id = named.member_id.expect("an id from the coordinator");
        assert_eq!(lab.client.call(version, &beat(&group, &topic, LEAVES).with_member_id(id)).error_code, code::NONE);
    } else {
        assert_eq!(named.error_code, code::INVALID_REQUEST, "from version 1 on members name themselves");
        let open = beat(&group, &topic, JOINS).with_subscribed_topic_regex(Some(text("topic-(")));
        assert_eq!(lab.client.call(version, &open).error_code, INVALID_REGULAR_EXPRESSION);
    }
    let joined = lab.client.call(version, &beat(&group, &topic, JOINS));
    assert_eq!((joined.error_code, joined.throttle_time_ms, joined.heartbeat_interval_ms), (code::NONE, 0, 5000));
    assert_eq!(joined.member_id.as_deref(), Some(MEMBER));
    let mut last = joined;
    while last.assignment.as_ref().is_none_or(|assigned| assigned.topic_partitions.is_empty()) {
        last = lab.client.call(version, &beat(&group, &topic, last.member_epoch));
        assert_eq!(last.error_code, code::NONE);
    }
    let assigned = &last.assignment.as_ref().expect("an assignment").topic_partitions;
    assert_eq!((assigned.len(), assigned[0].topic_id, &*assigned[0].partitions), (1, topic.id, &[0, 1][..]));
    let fenced = lab.client.call(version, &beat(&group, &topic, last.member_epoch + 1));
    assert_eq!(fenced.error_code, FENCED_MEMBER_EPOCH);
    let stranger = beat(&group, &topic, 1).with_member_id(text("stranger"));
    assert_eq!(lab.client.call(version, &stranger).error_code, code::UNKNOWN_MEMBER_ID);
    let left = lab.client.call(version, &beat(&group, &topic, LEAVES));
    assert_eq!((left.error_code, left.member_epoch), (code::NONE, LEAVES));
    assert_eq!(lab.client.call(version, &beat(&group, &topic, 1)).error_code, code::UNKNOWN_MEMBER_ID);
}

/// ConsumerGroupDescribe 69: a group, and one that does not exist.
pub fn consumer_group_describe(lab: &mut Lab, version: i16) {
    let (topic, group) = ready(lab);
    assert_eq!(lab.client.call(1, &beat(&group, &topic, JOINS)).error_code, code::NONE);
    let request = ConsumerGroupDescribeRequest::default()
        .with_group_ids(vec![group_id(&group), group_id("nobody")])
        .with_include_authorized_operations(true);
    let response = lab.client.call(version, &request);
    assert_eq!((response.throttle_time_ms, response.groups.len()), (0, 2));
    let found = &response.groups[0];
    let missing = &response.groups[1];
    assert_eq!((found.error_code, &*found.assignor_name, found.members.len()), (code::NONE, "uniform", 1));
    assert!(found.authorized_operations > 0 && found.group_epoch >= 1);
    let member = &found.members[0];
    assert_eq!((&*member.member_id, &*member.subscribed_topic_names), (MEMBER, &[topic.wire()][..]));
    assert_eq!(member.member_type, if version >= 1 { 1 } else { -1 });
    assert_eq!((&*missing.group_id.0, missing.error_code), ("nobody", code::GROUP_ID_NOT_FOUND));
}

fn share_beat(group: &str, topic: &Topic, epoch: i32) -> ShareGroupHeartbeatRequest {
    let topics = (epoch == JOINS).then(|| vec![topic.wire()]);
    ShareGroupHeartbeatRequest::default()
        .with_group_id(group_id(group))
        .with_member_id(text(MEMBER))
        .with_member_epoch(epoch)
        .with_subscribed_topic_names(topics)
}

/// Has the member join a share group and stay until it has partitions.
fn join_share_group(lab: &mut Lab, version: i16, group: &str, topic: &Topic) -> i32 {
    let mut epoch = JOINS;
    loop {
        let response = lab.client.call(version, &share_beat(group, topic, epoch));
        assert_eq!((response.error_code, response.heartbeat_interval_ms), (code::NONE, 5000));
        epoch = response.member_epoch;
        let assigned = response.assignment.map(|assigned| assigned.topic_partitions).unwrap_or_default();
        if let Some(only) = assigned.first() {
            assert_eq!((only.topic_id, &*only.partitions), (topic.id, &[0, 1][..]));
            return epoch;
        }
    }
}

/// ShareGroupHeartbeat 76: partitions are given once the share coordinator knows of them.
pub fn share_group_heartbeat(lab: &mut Lab, version: i16) {
    let (topic, group) = ready(lab);
    let epoch = join_share_group(lab, version, &group, &topic);
    let fenced = lab.client.call(version, &share_beat(&group, &topic, epoch + 9));
    assert_eq!(fenced.error_code, FENCED_MEMBER_EPOCH);
    let left = lab.client.call(version, &share_beat(&group, &topic, LEAVES));
    assert_eq!((left.error_code, left.member_epoch), (code::NONE, LEAVES));
}

/// ShareGroupDescribe 77: a group with its member, and a group of another type.
pub fn share_group_describe(lab: &mut Lab, version: i16) {
    let (topic, group) = ready(lab);
    let other = lab.name("consumers");
    join_share_group(lab, 1, &group, &topic);
    lab.client.coordinator(&other);
    assert_eq!(lab.client.call(1, &beat(&other, &topic, JOINS)).error_code, code::NONE);
    let request = ShareGroupDescribeRequest::default().with_group_ids(vec![group_id(&group), group_id(&other)]);
    let response = lab.client.call(version, &request);
    let found = &response.groups[0];
    assert_eq!((found.error_code, &*found.group_state, &*found.assignor_name), (code::NONE, "Stable", "simple"));
    assert_eq!(found.members[0].assignment.topic_partitions[0].topic_name, topic.wire());
    assert_eq!(response.groups[1].error_code, code::GROUP_ID_NOT_FOUND);
}

/// A member that reads one topic.
pub fn streams_beat(group: &str, topic: &Topic, epoch: i32) -> StreamsGroupHeartbeatRequest {
    let reads = SubtopologyValue {
        id: "0".into(),
        sources: vec![topic.name.as_str().into()],
        source_regexes: Vec::new(),
        changelogs: Vec::new(),
        repartition_sinks: Vec::new(),
        repartition_sources: Vec::new(),
        copartitioned: Vec::new(),
    };
    let joins = epoch == JOINS;
    let none = || joins.then(Vec::new);
    StreamsGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: MEMBER.into(),
        member_epoch: epoch,
        endpoint_information_epoch: 0,
        instance_id: None,
        rack_id: None,
        rebalance_timeout_ms: if joins { 60_000 } else { -1 },
        topology: NullableStruct(joins.then(|| TopologyValue { epoch: 0, subtopologies: vec![reads] })),
        active_tasks: none(),
        standby_tasks: none(),
        warmup_tasks: none(),
        process_id: joins.then(|| "process".into()),
        user_endpoint: NullableStruct(None),
        client_tags: joins.then(Vec::new),
        task_offsets: None,
        task_end_offsets: None,
        shutdown_application: false,
    }
}

/// Has the member join a streams group and stay until it has tasks.
fn join_streams_group(lab: &mut Lab, version: i16, group: &str, topic: &Topic) -> i32 {
    let mut epoch = JOINS;
    loop {
        let response = lab.client.call(version, &streams_beat(group, topic, epoch));
        assert_eq!((response.error_code, response.heartbeat_interval_ms), (code::NONE, 5000), "{response:?}");
        epoch = response.member_epoch;
        if let Some([SubtopologyTasks { subtopology, partitions, .. }]) = response.active_tasks.as_deref() {
            assert_eq!((&**subtopology, &**partitions), ("0", &[0, 1][..]));
            return epoch;
        }
    }
}

/// StreamsGroupHeartbeat 88: a member is given a task for each partition.
pub fn streams_group_heartbeat(lab: &mut Lab, version: i16) {
    let (topic, group) = ready(lab);
    let epoch = join_streams_group(lab, version, &group, &topic);
    let fenced = lab.client.call(version, &streams_beat(&group, &topic, epoch + 9));
    assert_eq!(fenced.error_code, FENCED_MEMBER_EPOCH);
    let left = lab.client.call(version, &streams_beat(&group, &topic, LEAVES));
    assert_eq!((left.error_code, left.member_epoch), (code::NONE, LEAVES));
}

/// StreamsGroupDescribe 89: the topology, and what the member does.
pub fn streams_group_describe(lab: &mut Lab, version: i16) {
    let (topic, group) = ready(lab);
    join_streams_group(lab, 1, &group, &topic);
    let request = StreamsGroupDescribeRequest {
        group_ids: vec![group.as_str().into(), "nobody".into()],
        include_authorized_operations: true,
        include_topology_description: version >= 1,
    };
    let response = lab.client.call(version, &request);
    let found = &response.groups[0];
    assert_eq!((found.error_code, &*found.group_state, found.members.len()), (code::NONE, "Stable", 1));
    assert!(found.topics().map(|name| &**name).eq([topic.name.as_str()]));
    assert_eq!(found.members[0].assignment.active, found.members[0].target_assignment.active);
    assert_eq!(found.topology_description_status, i8::from(version >= 1), "it is not stored");
    assert_eq!(response.groups[1].error_code, code::GROUP_ID_NOT_FOUND);
}

/// StreamsGroupTopologyDescriptionUpdate 93: refused, because no plugin keeps descriptions.
pub fn streams_group_topology_description_update(lab: &mut Lab, version: i16) {
    let request = StreamsGroupTopologyDescriptionUpdateRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        topology_epoch: 1,
        topology: SentTopology { subtopologies: Vec::new(), global_stores: Vec::new() },
    };
    let response = lab.client.call(version, &request);
    let why = "The broker has no streams group topology description plugin configured.";
    assert_eq!((response.error_code, response.error_message.as_deref()), (code::UNSUPPORTED_VERSION, Some(why)));
}

/// A share group without members that has read from a topic.
fn left_share_group(lab: &mut Lab) -> (Topic, String) {
    let (topic, group) = ready(lab);
    lab.client.append(&topic, 0, Batch::of(&["a", "b", "c"]).bytes());
    join_share_group(lab, 1, &group, &topic);
    assert_eq!(alter(lab, 0, &group, &topic, 2).0, code::NON_EMPTY_GROUP, "a member would not notice");
    assert_eq!(lab.client.call(1, &share_beat(&group, &topic, LEAVES)).error_code, code::NONE);
    (topic, group)
}

/// A share group that was given three records: it has accepted one, rejected one, and still holds one.
pub fn served_share_group(lab: &mut Lab) -> (Topic, String) {
    const ACCEPT: i8 = 1;
    const REJECT: i8 = 3;
    let (topic, group) = left_share_group(lab);
    assert_eq!(alter(lab, 0, &group, &topic, 0).0, code::NONE);
    for (epoch, said) in [(0, None), (1, Some((0, 0, ACCEPT))), (2, Some((1, 1, REJECT)))] {
        let response = lab.client.call(1, &fetch(&group, &topic, epoch, said));
        assert_eq!(response.responses[0].partitions[0].acknowledge_error_code, code::NONE);
    }
    (topic, group)
}

/// The errors of the request and of partitions 0 and 9.
fn alter(lab: &mut Lab, version: i16, group: &str, topic: &Topic, offset: i64) -> (i16, Vec<i16>) {
    let partition =
        |index| AlterShareGroupOffsetsRequestPartition::default().with_partition_index(index).with_start_offset(offset);
    let topic = AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(topic.wire())
        .with_partitions(vec![partition(0), partition(9)]);
    let request =
        AlterShareGroupOffsetsRequest::default().with_group_id(group_id(group)).with_topics(vec![topic.clone()]);
    let response = lab.client.call(version, &request);
    let codes =
        response.responses.iter().flat_map(|topic| topic.partitions.iter().map(|partition| partition.error_code));
    (response.error_code, codes.collect())
}

/// Where the group is in partition 0, and how many records it has left there.
fn progress(lab: &mut Lab, version: i16, group: &str, topic: &Topic) -> (i64, Option<i64>) {
    let topic = DescribeShareGroupOffsetsRequestTopic::default().with_topic_name(topic.wire()).with_partitions(vec![0]);
    let requested =
        DescribeShareGroupOffsetsRequestGroup::default().with_group_id(group_id(group)).with_topics(Some(vec![topic]));
    let response = lab.client.call(version, &DescribeShareGroupOffsetsRequest::default().with_groups(vec![requested]));
    let group = &response.groups[0];
    let partition = &group.topics[0].partitions[0];
    assert_eq!((group.error_code, partition.error_code), (code::NONE, code::NONE));
    (partition.start_offset, bridge::carried_i64(&partition.unknown_tagged_fields, bridge::LAG))
}

/// DescribeShareGroupOffsets 90: named partitions, and all that the group has.
pub fn describe_share_group_offsets(lab: &mut Lab, version: i16) {
    let (topic, group) = left_share_group(lab);
    assert_eq!(alter(lab, 0, &group, &topic, 1).0, code::NONE);
    assert_eq!(progress(lab, version, &group, &topic), (1, (version >= 1).then_some(2)));
    let all = DescribeShareGroupOffsetsRequestGroup::default().with_group_id(group_id(&group)).with_topics(None);
    let response = lab.client.call(version, &DescribeShareGroupOffsetsRequest::default().with_groups(vec![all]));
    let topics = &response.groups[0].topics;
    assert_eq!((topics.len(), topics[0].topic_id, topics[0].partitions.len()), (1, topic.id, 2));
}

/// AlterShareGroupOffsets 91: partitions that exist are set, others are refused.
pub fn alter_share_group_offsets(lab: &mut Lab, version: i16) {
    let (topic, group) = left_share_group(lab);
    let outcome = alter(lab, version, &group, &topic, 2);
    assert_eq!(outcome, (code::NONE, vec![code::NONE, code::UNKNOWN_TOPIC_OR_PARTITION]));
    assert_eq!(progress(lab, 0, &group, &topic).0, 2);
}

/// DeleteShareGroupOffsets 92: what is known of a topic is gone, and can go only once.
pub fn delete_share_group_offsets(lab: &mut Lab, version: i16) {
    let (topic, group) = left_share_group(lab);
    let topics = [topic.wire(), Topic::unknown().wire()]
        .map(|name| DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(name));
    let request =
        DeleteShareGroupOffsetsRequest::default().with_group_id(group_id(&group)).with_topics(topics.to_vec());
    for expected in [code::NONE, code::UNKNOWN_TOPIC_OR_PARTITION] {
        let response = lab.client.call(version, &request);
        let codes: Vec<i16> = response.responses.iter().map(|topic| topic.error_code).collect();
        assert_eq!((response.error_code, codes), (code::NONE, vec![expected, code::UNKNOWN_TOPIC_OR_PARTITION]));
    }
    assert_eq!(progress(lab, 0, &group, &topic).0, -1);
}
