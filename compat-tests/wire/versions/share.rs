//! Cases of the APIs of share groups, from the leaders of partitions on.

use kafka_protocol::messages::share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic};
use kafka_protocol::messages::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
use kafka_protocol::messages::*;
use kafka_protocol::messages::{
    delete_share_group_state_request, initialize_share_group_state_request, read_share_group_state_request,
    read_share_group_state_summary_request, share_acknowledge_request, write_share_group_state_request,
};
use ottla::wire::bridge;

use super::Lab;
use crate::asks::{Topic, code, group_id, text};
use crate::batch::Batch;
use crate::broker::Broker;

const INVALID_RECORD_STATE: i16 = 121;
const SHARE_SESSION_NOT_FOUND: i16 = 122;
const INVALID_SHARE_SESSION_EPOCH: i16 = 123;
const FENCED_STATE_EPOCH: i16 = 124;
const FENCED_LEADER_EPOCH: i16 = 74;
const SHARE_SESSION_LIMIT_REACHED: i16 = 133;
const SHARE: i8 = 2;

/// A group with a topic of its own, which begins at `start` of partition 0.
fn group(lab: &mut Lab, start: i64) -> (String, Topic) {
    let group = lab.name("group");
    let topic = lab.topic(1);
    let key = format!("{group}:{}:0", ottla::ids::KafkaUuid::from(topic.id));
    let find = FindCoordinatorRequest::default().with_key_type(SHARE).with_coordinator_keys(vec![text(&key)]);
    let is_busy = |code: i16| {
        [code::COORDINATOR_NOT_AVAILABLE, code::COORDINATOR_LOAD_IN_PROGRESS, code::NOT_COORDINATOR].contains(&code)
    };
    while is_busy(lab.client.call(6, &find).coordinators[0].error_code) {}
    while is_busy(initialize(lab, &group, &topic, 1, start)) {}
    (group, topic)
}

fn initialize(lab: &mut Lab, group: &str, topic: &Topic, state_epoch: i32, start: i64) -> i16 {
    use initialize_share_group_state_request::{InitializeStateData, PartitionData};
    let partition = PartitionData::default().with_state_epoch(state_epoch).with_start_offset(start);
    let data = InitializeStateData::default().with_topic_id(topic.id).with_partitions(vec![partition]);
    let request = InitializeShareGroupStateRequest::default().with_group_id(text(group)).with_topics(vec![data]);
    lab.client.call(0, &request).results[0].partitions[0].error_code
}

pub fn fetch(group: &str, topic: &Topic, epoch: i32, acknowledged: Option<(i64, i64, i8)>) -> ShareFetchRequest {
    let batches = acknowledged.into_iter().map(|(first, last, says)| {
        AcknowledgementBatch::default()
            .with_first_offset(first)
            .with_last_offset(last)
            .with_acknowledge_types(vec![says])
    });
    let partition = FetchPartition::default().with_acknowledgement_batches(batches.collect());
    ShareFetchRequest::default()
        .with_group_id(Some(group_id(group)))
        .with_member_id(Some(text("member")))
        .with_share_session_epoch(epoch)
        .with_max_wait_ms(if epoch == 0 { 30_000 } else { 0 })
        .with_min_bytes(1)
        .with_max_bytes(1 << 20)
        .with_max_records(10)
        .with_batch_size(10)
        .with_topics(vec![FetchTopic::default().with_topic_id(topic.id).with_partitions(vec![partition])])
}

/// ShareFetch 78: records are acquired, acknowledged, and delivered again if they are released.
pub fn share_fetch(lab: &mut Lab, version: i16) {
    let (group, topic) = group(lab, 0);
    lab.client.append(&topic, 0, Batch::of(&["a", "b", "c"]).bytes());
    let missing = lab.client.call(version, &fetch(&group, &topic, 1, None));
    assert_eq!(missing.error_code, SHARE_SESSION_NOT_FOUND);
    let first = lab.client.call(version, &fetch(&group, &topic, 0, None));
    assert_eq!((first.error_code, first.throttle_time_ms, first.acquisition_lock_timeout_ms), (code::NONE, 0, 30_000));
    let shared = &first.responses[0].partitions[0];
    let acquired = |shared: &share_fetch_response::PartitionData| {
        let ranges = shared.acquired_records.iter();
        ranges.map(|range| (range.first_offset, range.last_offset, range.delivery_count)).collect::<Vec<_>>()
    };
    assert_eq!((first.responses[0].topic_id, shared.error_code), (topic.id, code::NONE));
    assert_eq!(acquired(shared), [(0, 2, 1)]);
    assert!(shared.records.as_ref().is_some_and(|records| records.len() > 61));

    let wrong = lab.client.call(version, &fetch(&group, &topic, 5, None));
    assert_eq!(wrong.error_code, INVALID_SHARE_SESSION_EPOCH);
    let accepted = lab.client.call(version, &fetch(&group, &topic, 1, Some((0, 0, 1))));
    let response = &accepted.responses[0].partitions[0];
    assert_eq!((response.acknowledge_error_code, response.acquired_records.len()), (code::NONE, 0));
    let foreign = lab.client.call(version, &fetch(&group, &topic, 2, Some((1, 9, 1))));
    assert_eq!(foreign.responses[0].partitions[0].acknowledge_error_code, code::INVALID_REQUEST);
    let closed = lab.client.call(version, &fetch(&group, &topic, -1, None));
    assert_eq!((closed.error_code, closed.responses.len()), (code::NONE, 0));

    let again = lab.client.call(version, &fetch(&group, &topic, 0, None));
    assert_eq!(acquired(&again.responses[0].partitions[0]), [(1, 2, 2)], "what was released by the end of the session");
    let unknown = lab.client.call(version, &fetch(&group, &Topic::unknown(), 1, None));
    let codes: Vec<i16> = unknown.responses.iter().map(|topic| topic.partitions[0].error_code).collect();
    assert_eq!(codes, [code::UNKNOWN_TOPIC_ID]);
}

#[test]
fn a_rejected_share_fetch_waits_only_until_a_session_ends() {
    let broker = Broker::with(&[
        ("group.share.max.share.sessions", "1"),
        ("group.share.max.size", "1"),
        ("ottla.metrics.listener", "127.0.0.1:0"),
    ]);
    let mut first = broker.client();
    let mut second = broker.client();
    let open = fetch("group", &Topic::unknown(), 0, None).with_max_wait_ms(0);
    assert_eq!(first.call(1, &open).error_code, code::NONE);
    let open = open.with_member_id(Some(text("second")));
    assert_eq!(second.call(1, &open).error_code, SHARE_SESSION_LIMIT_REACHED);
    let rejected = || {
        let page = crate::metrics::get(broker.metrics_address(), "/metrics");
        page.lines().find(|line| line.contains("SHARE_SESSION_LIMIT_REACHED")).expect("a counter").to_owned()
    };
    let before = rejected();
    second.send(1, &open.clone().with_max_wait_ms(i32::MAX));
    while rejected() == before {}
    drop(first);
    assert_eq!(second.receive::<ShareFetchRequest>().error_code, SHARE_SESSION_LIMIT_REACHED);
    assert_eq!(second.call(1, &open).error_code, code::NONE);
}

/// ShareAcknowledge 79: in the session that ShareFetch began.
pub fn share_acknowledge(lab: &mut Lab, version: i16) {
    let (group, topic) = group(lab, 0);
    lab.client.append(&topic, 0, Batch::of(&["a", "b", "c"]).bytes());
    let ask = |lab: &mut Lab, epoch: i32, (first, last, says): (i64, i64, i8)| {
        let batch = share_acknowledge_request::AcknowledgementBatch::default();
        let batch = batch.with_first_offset(first).with_last_offset(last).with_acknowledge_types(vec![says]);
        let partition = AcknowledgePartition::default().with_acknowledgement_batches(vec![batch]);
        let topic = AcknowledgeTopic::default().with_topic_id(topic.id).with_partitions(vec![partition]);
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(group_id(&group)))
            .with_member_id(Some(text("member")))
            .with_share_session_epoch(epoch)
            .with_topics(vec![topic]);
        let response = lab.client.call(version, &request);
        let lock_ms = bridge::carried_i32(&response.unknown_tagged_fields, bridge::ACQUISITION_LOCK_TIMEOUT);
        let expected = (version >= 2).then_some(if response.error_code == code::NONE { 30_000 } else { 0 });
        assert_eq!(lock_ms, expected);
        let code = response.responses.first().map_or(response.error_code, |topic| topic.partitions[0].error_code);
        (response.error_code, code)
    };
    assert_eq!(ask(lab, 1, (0, 0, 1)).0, SHARE_SESSION_NOT_FOUND);
    assert_eq!(ask(lab, 0, (0, 0, 1)).0, INVALID_SHARE_SESSION_EPOCH);
    lab.client.call(1, &fetch(&group, &topic, 0, None));
    assert_eq!(ask(lab, 1, (0, 1, 1)), (code::NONE, code::NONE));
    assert_eq!(ask(lab, 2, (1, 2, 1)), (code::NONE, code::NONE), "what is done with is not looked at");
    assert_eq!(ask(lab, 3, (2, 1, 1)), (code::NONE, code::INVALID_REQUEST));
    lab.client.append(&topic, 0, Batch::of(&["d"]).bytes());
    lab.client.call(1, &fetch(&group, &topic, 4, None));
    assert_eq!(ask(lab, 5, (3, 3, 4)), (code::NONE, code::INVALID_REQUEST), "only a request that renews may renew");
    assert_eq!(ask(lab, -1, (3, 3, 2)), (code::NONE, code::NONE));
    assert_eq!(ask(lab, -1, (3, 3, 2)).0, SHARE_SESSION_NOT_FOUND);
    let other = fetch(&group, &topic, 0, None).with_member_id(Some(text("other")));
    lab.client.call(1, &other);
    lab.client.call(1, &fetch(&group, &topic, 0, None).with_max_wait_ms(0));
    assert_eq!(ask(lab, 1, (3, 3, 1)), (code::NONE, INVALID_RECORD_STATE), "the other member has it");
}

/// InitializeShareGroupState 83: a later state epoch replaces everything.
pub fn initialize_share_group_state(lab: &mut Lab, version: i16) {
    let (group, topic) = group(lab, 5);
    assert_eq!(version, 0, "the helper asks in version 0");
    assert_eq!(initialize(lab, &group, &topic, 3, 7), code::NONE);
    assert_eq!(initialize(lab, &group, &topic, 2, 7), FENCED_STATE_EPOCH);
    assert_eq!(initialize(lab, &group, &Topic::unknown(), 3, 7), code::UNKNOWN_TOPIC_OR_PARTITION);
    assert_eq!(read(lab, &group, &topic, 0), (code::NONE, 3, 7));
}

fn read(lab: &mut Lab, group: &str, topic: &Topic, leader_epoch: i32) -> (i16, i32, i64) {
    use read_share_group_state_request::{PartitionData, ReadStateData};
    let partition = PartitionData::default().with_leader_epoch(leader_epoch);
    let data = ReadStateData::default().with_topic_id(topic.id).with_partitions(vec![partition]);
    let request = ReadShareGroupStateRequest::default().with_group_id(text(group)).with_topics(vec![data]);
    let response = lab.client.call(0, &request).results[0].partitions[0].clone();
    (response.error_code, response.state_epoch, response.start_offset)
}

/// ReadShareGroupState 84: a new leader fences the ones before.
pub fn read_share_group_state(lab: &mut Lab, version: i16) {
    let (group, topic) = group(lab, 5);
    assert_eq!(version, 0, "the helper asks in version 0");
    assert_eq!(read(lab, &group, &topic, 4), (code::NONE, 1, 5));
    assert_eq!(read(lab, &group, &topic, 3).0, FENCED_LEADER_EPOCH);
    assert_eq!(read(lab, "unknown", &topic, 4).0, code::INVALID_REQUEST);
}

fn write(lab: &mut Lab, version: i16, group: &str, topic: &Topic, (leader_epoch, start): (i32, i64)) -> i16 {
    use write_share_group_state_request::{PartitionData, StateBatch, WriteStateData};
    let batch =
        StateBatch::default().with_first_offset(8).with_last_offset(9).with_delivery_state(2).with_delivery_count(1);
    let mut partition = PartitionData::default().with_state_epoch(1).with_leader_epoch(leader_epoch);
    if version >= 1 {
        bridge::carry_i32(&mut partition.unknown_tagged_fields, bridge::DELIVERY_COMPLETE_COUNT, 2);
    }
    let partition = partition.with_start_offset(start).with_state_batches(vec![batch]);
    let data = WriteStateData::default().with_topic_id(topic.id).with_partitions(vec![partition]);
    let request = WriteShareGroupStateRequest::default().with_group_id(text(group)).with_topics(vec![data]);
    lab.client.call(version, &request).results[0].partitions[0].error_code
}

/// WriteShareGroupState 85: the leader that has read writes.
pub fn write_share_group_state(lab: &mut Lab, version: i16) {
    let (group, topic) = group(lab, 5);
    assert_eq!(read(lab, &group, &topic, 4).0, code::NONE);
    assert_eq!(write(lab, version, &group, &topic, (4, 6)), code::NONE);
    assert_eq!(write(lab, version, &group, &topic, (3, 6)), FENCED_LEADER_EPOCH);
    assert_eq!(read(lab, &group, &topic, 4), (code::NONE, 1, 6));
}

/// DeleteShareGroupState 86: what is not there is no error.
pub fn delete_share_group_state(lab: &mut Lab, version: i16) {
    use delete_share_group_state_request::{DeleteStateData, PartitionData};
    let (group, topic) = group(lab, 5);
    let data = DeleteStateData::default().with_topic_id(topic.id).with_partitions(vec![PartitionData::default()]);
    let request = DeleteShareGroupStateRequest::default().with_group_id(text(&group)).with_topics(vec![data]);
    for _ in 0..2 {
        assert_eq!(lab.client.call(version, &request).results[0].partitions[0].error_code, code::NONE);
    }
    assert_eq!(read(lab, &group, &topic, 0).0, code::INVALID_REQUEST);
}

/// ReadShareGroupStateSummary 87: how far a group has come.
pub fn read_share_group_state_summary(lab: &mut Lab, version: i16) {
    use read_share_group_state_summary_request::{PartitionData, ReadStateSummaryData};
    let (group, topic) = group(lab, 5);
    assert_eq!(read(lab, &group, &topic, 4).0, code::NONE);
    assert_eq!(write(lab, 1, &group, &topic, (4, 6)), code::NONE);
    let data = ReadStateSummaryData::default().with_topic_id(topic.id).with_partitions(vec![PartitionData::default()]);
    let request = ReadShareGroupStateSummaryRequest::default().with_group_id(text(&group)).with_topics(vec![data]);
    let response = lab.client.call(version, &request).results[0].partitions[0].clone();
    assert_eq!(
        (response.error_code, response.state_epoch, response.leader_epoch, response.start_offset),
        (code::NONE, 1, 4, 6)
    );
    let complete = bridge::carried_i32(&response.unknown_tagged_fields, bridge::DELIVERY_COMPLETE_COUNT);
    assert_eq!(complete, (version >= 1).then_some(2));
}
