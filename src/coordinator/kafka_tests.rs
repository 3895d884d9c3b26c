//! Tests that the three coordinators can read what Kafka wrote, and what earlier versions of Ottla wrote. The files in
//! `golden/` come from compat-tests/coordinators, which also checks that Kafka can read what Ottla writes now.

use bytes::Bytes;

use super::group::GroupShard;
use super::group::record::GroupRecord;
use super::group::{
    DescribeConsumerGroup, DescribeGroup, DescribeShareGroup, DescribeStreamsGroup, FetchOffsets, ListGroups,
    ListSharedPartitions,
};
use super::load::load;
use super::message::RecordValue;
use super::shard::{DecisionContext, Shard, TypedRequest};
use super::share::{SharePartitionKey, ShareStateRecord, ShareStateShard, SummarizeShareState};
use super::toy::{MemoryJournal, START_MS};
use super::transaction::{DescribeTransaction, TransactionRecord, TransactionShard};
use ottla_base::ids::internal_topics::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use ottla_config::{Config, Sources};
use ottla_image::{ClusterImage, MetadataRecord, PartitionRegistration};

fn bytes(hex: &str) -> Bytes {
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
}

/// Reads a record and writes it in the version that it had; `None` if its type is skipped.
fn rewritten(topic: &str, key: &[u8], value: &[u8]) -> Result<Option<(Bytes, Option<Bytes>)>, String> {
    let version = i16::from_be_bytes([value[0], value[1]]);
    Ok(match topic {
        CONSUMER_OFFSETS => GroupRecord::decode(key, Some(value))?.map(|record| match &record {
            GroupRecord::Offset(_, Some(value)) => (record.encode().0, Some(value.encode_as(version))),
            GroupRecord::ClassicGroup(_, Some(value)) => (record.encode().0, Some(value.encode_as(version))),
            _ => record.encode(),
        }),
        TRANSACTION_STATE => TransactionRecord::decode(key, Some(value))?.map(|record| {
            let TransactionRecord::State(_, value) = &record;
            (record.encode().0, value.as_ref().map(|value| value.encode_as(version)))
        }),
        _ => ShareStateRecord::decode(key, Some(value))?.map(|record| record.encode()),
    })
}

#[test]
fn every_record_of_kafka_is_read_and_written_alike() {
    for line in include_str!("golden/kafka-records.golden").lines() {
        let [topic, class, kind, key, value] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
        let key = bytes(key);
        let value = bytes(value);
        let Some(written) = rewritten(topic, &key, &value).unwrap_or_else(|why| panic!("{line}: {why}")) else {
            assert_eq!(class, "ConsumerGroupPartitionMetadataValue", "only Kafka 4.0 wrote it, and it is skipped");
            continue;
        };
        // The oldest type of offsets is written as the newer one, which has the same key.
        let skipped = if class == "LegacyOffsetCommitValue" { 2 } else { 0 };
        assert_eq!(written.0[skipped..], key[skipped..], "{line}");
        // That kind has what is read and forgotten.
        if kind != "more" {
            assert_eq!(written.1, Some(value), "{line}");
        }
    }
}

#[tokio::test]
async fn topics_that_kafka_wrote_are_loaded() {
    check_scenario(include_str!("golden/kafka-topics.golden")).await;
}

/// Its members of consumer groups lack the tag that says that they are no classic ones. This file never changes.
#[tokio::test]
async fn topics_that_ottla_0_1_wrote_are_loaded() {
    check_scenario(include_str!("golden/ottla-0.1-topics.golden")).await;
}

async fn loaded<S: Shard>(golden: &str, topic: &str) -> S {
    let journal = MemoryJournal::committing();
    for hex in golden.lines().filter_map(|line| line.strip_prefix(topic)) {
        journal.write(bytes(hex.trim()));
    }
    load(&*journal, S::default()).await.unwrap_or_else(|failure| panic!("{topic}: {failure}"))
}

fn query<S: Shard, R: TypedRequest<S>>(shard: &S, request: R) -> R::Answer {
    query_in(&ClusterImage::default(), shard, request)
}

fn query_in<S: Shard, R: TypedRequest<S>>(image: &ClusterImage, shard: &S, request: R) -> R::Answer {
    let config = Config::load(Sources::default()).unwrap().config;
    let context = DecisionContext { now: START_MS, image, config: &config };
    R::answer(shard.decide(&context, request.into_request(), 1).answers.remove(0).1.unwrap())
}

/// What the clients of `Scenario.java` have left.
async fn check_scenario(golden: &str) {
    let groups: GroupShard = loaded(golden, CONSUMER_OFFSETS).await;
    let listed = query(&groups, ListGroups { states: Vec::new(), types: Vec::new() });
    let listed = listed.iter().map(|one| format!("{} {:?} {}", one.group, one.group_type, one.state.name()));
    let expected = "classic Classic Stable, consumer Consumer Stable, left Consumer Empty, mixed Consumer Stable, \
                    share Share Stable, streams Streams Stable, teller Classic Empty";
    assert_eq!(listed.collect::<Vec<_>>().join(", "), expected);

    let mut members = Vec::new();
    for group in ["consumer", "mixed"] {
        for member in query(&groups, DescribeConsumerGroup(group.into())).unwrap().members {
            let facts = &member.facts;
            assert_eq!((&member.assigned, member.assigned[0].1.len()), (&member.target, 1), "{member:?}");
            assert_eq!(facts.classic.0.is_some(), facts.client_id.starts_with("classic"), "{member:?}");
            let regex = facts.regex.as_deref().unwrap_or_default();
            members.push(format!("{} {:?} {:?}{regex}", facts.client_id, facts.instance_id, facts.topics));
        }
    }
    members.sort();
    let expected = r#"classic4 None ["orders"], consumer1 Some("static") ["orders"], consumer2 None []ord.*, "#;
    assert_eq!(members.join(", "), format!(r#"{expected}consumer3 None ["orders"]"#));
    assert_eq!(&*query(&groups, DescribeGroup("classic".into())).unwrap().members[0].client_id, "classic0");
    assert_eq!(query(&groups, DescribeShareGroup("share".into())).unwrap().members.len(), 1);
    let streams = query(&groups, DescribeStreamsGroup("streams".into())).unwrap();
    assert_eq!(&*streams.topology.unwrap().subtopologies[0].sources[0], "orders");
    assert_eq!(streams.members[0].facts.endpoint.0.as_ref().map(|endpoint| endpoint.port), Some(9));
    for (group, offset) in [("teller", 1), ("classic", 3), ("left", 4)] {
        let fetched =
            query(&groups, FetchOffsets { group: group.into(), topics: None, require_stable: true, member: None });
        assert_eq!(fetched[0].partitions[0].offset, offset, "{group}");
    }

    let transactions: TransactionShard = loaded(golden, TRANSACTION_STATE).await;
    let teller = query(&transactions, DescribeTransaction("teller".into())).unwrap();
    assert_eq!((teller.state.name(), teller.producer.epoch, teller.timeout_ms), ("CompleteCommit", 3, 60_000));

    let shares: ShareStateShard = loaded(golden, SHARE_GROUP_STATE).await;
    let shared = query(&groups, ListSharedPartitions("share".into()));
    let key = SharePartitionKey::new(&"share".into(), shared[0].id);
    let image = ClusterImage::default().replay(&[
        MetadataRecord::Topic { id: key.topic, name: "orders".to_owned() },
        MetadataRecord::Partition { topic: key.topic, index: 0, registration: PartitionRegistration::default() },
    ]);
    let summary = query_in(&image, &shares, SummarizeShareState { key });
    assert!(shared.len() == 2 && summary.start + i64::from(summary.complete_count) > 0, "{summary:?}");
}
