//! Responses about groups and transactions must not reveal topics that the client may not describe.

use std::time::Instant;

use kafka_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use ottla::api::streams_messages::{NullableStruct, StreamsGroupDescribeRequest};

use super::*;
use crate::client::PATIENCE;
use crate::versions::assigned::{beat, streams_beat};

/// A broker with the topics `shown` and `hidden`. The user `able` may read only the first, and the group `g`.
fn broker_with_topics() -> (Broker, Client, [Topic; 2]) {
    let permissions = [(GROUP, "g", READ), (TRANSACTION, "t", DESCRIBE), (TOPIC, "shown", READ)];
    let (broker, mut admin) = broker_with_permissions(&permissions);
    admin.coordinator("g");
    let topics = ["shown", "hidden"].map(|name| admin.topic(name, 1, &[]));
    (broker, admin, topics)
}

fn describe_group(client: &mut Client) -> consumer_group_describe_response::DescribedGroup {
    client.call(1, &ConsumerGroupDescribeRequest::default().with_group_ids(vec![group_id("g")])).groups.remove(0)
}

/// Repeats a heartbeat until the member's target assignment is not empty and differs from `before`, and returns the
/// topics of that assignment. The member never reports that it has revoked a partition.
#[allow(clippy::disallowed_methods, reason = "the limit of a wait in a test")]
fn next_target(member: &mut Client, beat: &mut ConsumerGroupHeartbeatRequest, before: &[&str]) -> Vec<String> {
    let began = Instant::now();
    loop {
        let response = member.call(1, beat);
        assert_eq!(response.error_code, asks::code::NONE, "{response:?}");
        beat.member_epoch = response.member_epoch;
        beat.topic_partitions = None;
        let target = describe_group(member).members.remove(0).target_assignment.topic_partitions;
        let names: Vec<String> = target.iter().map(|topic| topic.topic_name.to_string()).collect();
        if !names.is_empty() && names != before {
            return names;
        }
        assert!(began.elapsed() < PATIENCE, "the target assignment is still {names:?}");
    }
}

#[test]
fn a_transaction_shows_only_the_topics_that_may_be_described() {
    let (broker, admin, topics) = broker_with_topics();
    let mut producer = TransactionalProducer::on(admin, "t");
    assert_eq!(topics.map(|topic| producer.add(&topic, 0)), [0; 2]);
    let request = DescribeTransactionsRequest::default().with_transactional_ids(vec![transactional("t")]);
    for (user, expected) in [("admin", &["hidden", "shown"][..]), ("able", &["shown"])] {
        let response = log_in(broker.client(), user).call(0, &request);
        let mut topics: Vec<&str> = response.transaction_states[0].topics.iter().map(|it| it.topic.as_str()).collect();
        topics.sort_unstable();
        assert_eq!(topics, expected, "{user}");
    }
}

#[test]
fn a_consumer_group_is_hidden_if_only_its_target_assignment_has_a_hidden_topic() {
    let (broker, mut admin, [shown, _]) = broker_with_topics();
    let mut able = log_in(broker.client(), "able");
    let mut beat = beat("g", &shown, 0);
    assert_eq!(next_target(&mut admin, &mut beat, &[]), ["shown"]);
    assert_eq!(describe_group(&mut able).members.len(), 1);
    beat.subscribed_topic_names = Some(Vec::new());
    beat.subscribed_topic_regex = Some(text("hid.*"));
    assert_eq!(next_target(&mut admin, &mut beat, &["shown"]), ["hidden"]);
    let assigned = describe_group(&mut admin).members.remove(0).assignment.topic_partitions;
    assert!(assigned.iter().all(|topic| topic.topic_id == shown.id), "{assigned:?}");
    let described = describe_group(&mut able);
    assert_eq!((described.error_code, described.members.len()), (TOPIC_AUTHORIZATION_FAILED, 0));
}

#[test]
fn a_regular_expression_matches_only_the_topics_that_the_member_may_describe() {
    let (broker, _, [shown, _]) = broker_with_topics();
    let beat = beat("g", &shown, 0).with_subscribed_topic_names(Some(Vec::new()));
    let mut beat = beat.with_subscribed_topic_regex(Some(text("shown|hidden")));
    assert_eq!(next_target(&mut log_in(broker.client(), "able"), &mut beat, &[]), ["shown"]);
}

#[test]
fn a_streams_group_is_hidden_if_it_writes_to_a_hidden_topic() {
    let (broker, mut admin, [shown, _]) = broker_with_topics();
    let mut beat = streams_beat("g", &shown, 0);
    let NullableStruct(Some(topology)) = &mut beat.topology else { panic!("a member joins with its topology") };
    topology.subtopologies[0].repartition_sinks.push("hidden".into());
    assert_eq!(admin.call(0, &beat).error_code, asks::code::NONE);
    let request = StreamsGroupDescribeRequest {
        group_ids: vec!["g".into()],
        include_authorized_operations: false,
        include_topology_description: false,
    };
    let codes = ["admin", "able"].map(|user| log_in(broker.client(), user).call(0, &request).groups[0].error_code);
    assert_eq!(codes, [asks::code::NONE, TOPIC_AUTHORIZATION_FAILED]);
}

#[test]
fn share_group_offsets_do_not_reveal_the_id_of_a_hidden_topic() {
    let (broker, _, topics) = broker_with_topics();
    let requested = topics.iter().map(|it| DescribeShareGroupOffsetsRequestTopic::default().with_topic_name(it.wire()));
    let group = DescribeShareGroupOffsetsRequestGroup::default().with_group_id(group_id("g"));
    let groups = vec![group.with_topics(Some(requested.collect()))];
    let request = DescribeShareGroupOffsetsRequest::default().with_groups(groups);
    let response = log_in(broker.client(), "able").call(0, &request);
    let ids: Vec<_> = response.groups[0].topics.iter().map(|topic| topic.topic_id).collect();
    assert_eq!(ids, [topics[0].id, Default::default()]);
}
