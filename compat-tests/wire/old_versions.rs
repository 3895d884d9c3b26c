//! The versions that Kafka 4 has dropped: served and advertised with their setting, refused by name without it.
//!
//! The suite `old-clients` compares their answers with those of Kafka 3.9.

use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{ApiVersionsRequest, OffsetCommitRequest, OffsetFetchRequest};
use ottla::api::table::{APIS, Api, OLD_VERSIONS};
use ottla::wire::generate::Generator;
use ottla::wire::{guard, header, schema};

use crate::asks::{self, code, group_id};
use crate::batch::Batch;
use crate::broker::Broker;
use crate::client::Client;
use crate::versions::alter;

const BROKER: i8 = 4;
const SET: i8 = 0;

fn dropped() -> impl Iterator<Item = (&'static Api, i16)> {
    APIS.iter().flat_map(|api| schema::dropped(api.key).map(move |version| (api, version)))
}

fn lowest(client: &mut Client, key: i16) -> i16 {
    let advertised = client.call(0, &ApiVersionsRequest::default()).api_keys;
    advertised.iter().find(|api| api.api_key == key).expect("an API that is advertised").min_version
}

/// Sends a random body; true if it is answered, which must be in the shape of its version.
fn is_answered(broker: &Broker, key: i16, version: i16) -> bool {
    let mut client = broker.client().called(Some("old"));
    let body = schema::request(key, version).map(|shape| Generator::new(1).body(shape)).unwrap_or_default();
    let frame = client.frame_of(key, version, 1, &body);
    client.write(&frame).expect("the broker reads");
    let Some(frame) = client.read_frame() else { return false };
    let (_, body) = header::parse_response(&frame, key, version).unwrap();
    assert_eq!(guard::walk(schema::response(key, version).unwrap(), &body), Ok(body.len()), "API {key} v{version}");
    true
}

/// The reason that is kept for the client `old`, and the commands that would help it.
fn refusal(broker: &Broker, api: &str) -> (String, Vec<String>) {
    let mut rows = broker.services().refusals.rows(None).into_iter().map(|row| row.refused);
    let row = rows.find(|row| (&*row.client_id, &*row.api, &*row.error) == ("old", api, "UNSUPPORTED_VERSION"));
    let row = row.unwrap_or_else(|| panic!("no refusal of {api}"));
    (row.reason, row.remedies.into_iter().flat_map(|remedy| remedy.commands).collect())
}

#[test]
fn the_setting_that_a_refusal_names_serves_the_version_at_once() {
    let broker = Broker::start();
    let mut client = broker.client();
    for (api, version) in dropped().filter(|(api, version)| version + 1 == *api.versions.start()) {
        assert_eq!(lowest(&mut client, api.key), version + 1, "{}", api.name);
        assert!(!is_answered(&broker, api.key, version), "{}", api.name);
        let (reason, commands) = refusal(&broker, api.name);
        assert!(reason.contains(&format!("{} version {version},", api.name)), "{reason}");
        let helps = api.name != "OffsetFetch";
        let command = helps.then(|| format!("ottla configs set --cluster {OLD_VERSIONS}=true"));
        assert_eq!((reason.contains(OLD_VERSIONS), commands), (helps, Vec::from_iter(command)), "{reason}");
    }
    assert_eq!(alter(&mut client, 1, (BROKER, ""), &[(OLD_VERSIONS, SET, Some("true"))], false), code::NONE);
    while lowest(&mut client, 8) != 0 {}
    for (api, version) in dropped() {
        assert_eq!(lowest(&mut client, api.key), 0, "{}", api.name);
        assert!(is_answered(&broker, api.key, version), "{} v{version}", api.name);
    }
    for (key, name, version) in [(0, "Produce", 2), (1, "Fetch", 3)] {
        assert!(!is_answered(&broker, key, version), "{name}");
        let (reason, commands) = refusal(&broker, name);
        assert!(reason.contains("Its message format is not supported") && commands.is_empty(), "{reason}");
    }
    assert_eq!(lowest(&mut client, 1), 4);
}

#[test]
fn offsets_are_committed_in_version_1_and_never_in_version_0() {
    let broker = Broker::with(&[(OLD_VERSIONS, "true")]);
    let mut client = broker.client().called(Some("old"));
    let topic = client.topic("orders", 1, &[]);
    client.coordinator("g");
    for (version, offset, error) in [(1, 7, code::NONE), (0, 8, code::UNSUPPORTED_VERSION)] {
        let partitions = vec![OffsetCommitRequestPartition::default().with_committed_offset(offset)];
        let topics = vec![OffsetCommitRequestTopic::default().with_name(topic.wire()).with_partitions(partitions)];
        let commit = OffsetCommitRequest::default().with_group_id(group_id("g")).with_topics(topics);
        assert_eq!(client.call(version, &commit).topics[0].partitions[0].error_code, error);
    }
    for (version, offset, error) in [(1, 7, code::NONE), (0, -1, code::UNSUPPORTED_VERSION)] {
        let topics = vec![OffsetFetchRequestTopic::default().with_name(topic.wire()).with_partition_indexes(vec![0])];
        let fetch = OffsetFetchRequest::default().with_group_id(group_id("g")).with_topics(Some(topics));
        let fetched = client.call(version, &fetch).topics.remove(0).partitions.remove(0);
        assert_eq!((fetched.committed_offset, fetched.error_code), (offset, error));
    }
    assert!(refusal(&broker, "OffsetCommit").0.contains("ZooKeeper"));
}

#[test]
fn list_offsets_0_answers_with_a_list() {
    let broker = Broker::with(&[(OLD_VERSIONS, "true")]);
    let mut client = broker.client();
    let topic = client.topic("orders", 1, &[]);
    client.append(&topic, 0, Batch::of(&["a"]).bytes());
    for (partition, timestamp, error, offsets) in [
        (0, -2, code::NONE, &[0_i64][..]),
        (0, -1, code::NONE, &[1]),
        (0, 5, code::NONE, &[0]),
        (0, i64::MAX, code::NONE, &[1]),
        (1, -1, code::UNKNOWN_TOPIC_OR_PARTITION, &[]),
    ] {
        let frame = client.frame(0, &asks::list_offsets(&topic, partition, timestamp));
        client.write(&frame).expect("the broker reads");
        let mut end = [&error.to_be_bytes()[..], &(offsets.len() as i32).to_be_bytes()].concat();
        end.extend(offsets.iter().flat_map(|offset| offset.to_be_bytes()));
        let response = client.read_frame().expect("an answer");
        assert!(response.ends_with(&end), "{partition} at {timestamp}: {response:?}");
    }
}
