//! The share group of a stored directory: of five records it has accepted two, rejected one and released two.

use kafka_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
use kafka_protocol::messages::{DescribeShareGroupOffsetsRequest, ShareFetchRequest, ShareGroupHeartbeatRequest};
use ottla::wire::bridge;

use super::{FOR_EVER, LOADING};
use crate::asks::{Topic, code, group_id, text};
use crate::batch::Batch;
use crate::client::Client;

const GROUP: &str = "workers";
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;

pub fn fill(client: &mut Client) {
    let topic = client.topic("jobs", 1, &[FOR_EVER]);
    let mut beat = ShareGroupHeartbeatRequest::default()
        .with_group_id(group_id(GROUP))
        .with_member_id(text("member"))
        .with_subscribed_topic_names(Some(vec![topic.wire()]));
    loop {
        let response = client.call(1, &beat);
        assert_eq!(response.error_code, code::NONE);
        beat.member_epoch = response.member_epoch;
        if response.assignment.is_some_and(|assigned| !assigned.topic_partitions.is_empty()) {
            break;
        }
    }
    // The group begins at the end of the log, which its first fetch finds empty.
    while progress(client, &topic).0 != 0 {
        assert_eq!(client.call(1, &fetch(&topic, 0, &[]).with_max_wait_ms(100)).error_code, code::NONE);
    }
    client.append(&topic, 0, Batch::of(&["a", "b", "c", "d", "e"]).bytes());
    assert_eq!(acquire(client, &topic), [(0, 4, 1)]);
    let closed = client.call(1, &fetch(&topic, -1, &[ACCEPT, RELEASE, ACCEPT, REJECT, RELEASE]));
    assert_eq!(closed.responses[0].partitions[0].acknowledge_error_code, code::NONE);
    assert_eq!(client.call(1, &beat.with_member_epoch(-1)).error_code, code::NONE);
    check(client);
}

/// The group is at the first released record, and has two left.
pub fn check(client: &mut Client) {
    let topic = client.known("jobs");
    assert_eq!(progress(client, &topic), (1, Some(2)));
}

/// The released records, and no others, are delivered for the second time.
pub fn take_the_released(client: &mut Client) {
    let topic = client.known("jobs");
    assert_eq!(acquire(client, &topic), [(1, 1, 2), (4, 4, 2)]);
}

/// Opens a session. Returns the first offset, the last offset and the delivery count of each range that it acquires.
fn acquire(client: &mut Client, topic: &Topic) -> Vec<(i64, i64, i16)> {
    let response = client.call(1, &fetch(topic, 0, &[]));
    assert_eq!(response.error_code, code::NONE);
    let found = &response.responses[0].partitions[0];
    assert_eq!(found.error_code, code::NONE);
    found.acquired_records.iter().map(|range| (range.first_offset, range.last_offset, range.delivery_count)).collect()
}

/// A ShareFetch with one acknowledgement for each offset from 0 on.
fn fetch(topic: &Topic, epoch: i32, acknowledgements: &[i8]) -> ShareFetchRequest {
    let batch = |(offset, kind): (i64, &i8)| {
        let batch = AcknowledgementBatch::default().with_first_offset(offset).with_last_offset(offset);
        batch.with_acknowledge_types(vec![*kind])
    };
    let batches = (0..).zip(acknowledgements).map(batch).collect();
    let partition = FetchPartition::default().with_acknowledgement_batches(batches);
    ShareFetchRequest::default()
        .with_group_id(Some(group_id(GROUP)))
        .with_member_id(Some(text("member")))
        .with_share_session_epoch(epoch)
        .with_max_wait_ms(30_000)
        .with_min_bytes(1)
        .with_max_bytes(1 << 20)
        .with_max_records(10)
        .with_batch_size(10)
        .with_topics(vec![FetchTopic::default().with_topic_id(topic.id).with_partitions(vec![partition])])
}

/// The group's start offset and lag.
fn progress(client: &mut Client, topic: &Topic) -> (i64, Option<i64>) {
    let topic = DescribeShareGroupOffsetsRequestTopic::default().with_topic_name(topic.wire()).with_partitions(vec![0]);
    let group = DescribeShareGroupOffsetsRequestGroup::default().with_group_id(group_id(GROUP));
    let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![group.with_topics(Some(vec![topic]))]);
    loop {
        let group = client.call(1, &request).groups.remove(0);
        if LOADING.contains(&group.error_code) {
            continue;
        }
        assert_eq!(group.error_code, code::NONE);
        let found = &group.topics[0].partitions[0];
        if !LOADING.contains(&found.error_code) {
            assert_eq!(found.error_code, code::NONE);
            return (found.start_offset, bridge::carried_i64(&found.unknown_tagged_fields, bridge::LAG));
        }
    }
}
