//! The lag and the rebalances of groups, as their coordinators tell them to Ottla's own client.

use std::net::SocketAddr;

use kafka_protocol::messages::LeaveGroupRequest;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use ottla::api::principal::Principal;
use ottla::client::{CommittedOffset, Destination, KafkaClient};
use ottla::error::ErrorCode;
use ottla::ids::BrokerId;
use ottla_admin::groups::{FindUnread, GroupDetails, GroupLag, LagTrend};

use crate::asks::{self, code, group_id, text};
use crate::batch::{Batch, Record, base_offset, batches};
use crate::broker::{Broker, now_ms};
use crate::in_process::Brokers;
use crate::members::Member;
use crate::transactions::TransactionalProducer;
use crate::versions::{Lab, served_share_group};

const HOUR_MS: i64 = 3_600_000;
const DESCRIBE: i8 = 8;
const GROUP: i8 = 3;

fn own_client(broker: &Broker) -> KafkaClient {
    broker.server().client(Principal::user("admin"), SocketAddr::from(([127, 0, 0, 1], 1)), "test").expect("a broker")
}

fn offset(partition: i32, offset: i64) -> CommittedOffset {
    CommittedOffset { partition, offset, metadata: String::new() }
}

fn facts(broker: &Broker, group: &str) -> GroupDetails {
    broker.block_on(own_client(broker).group_facts(group)).expect("an answer").expect("the group")
}

/// The lag of a group that has committed this offset of `t-0`.
fn lag_at(broker: &Broker, committed: i64) -> GroupLag {
    let group = format!("at-{committed}");
    broker.block_on(own_client(broker).commit(&group, "t", &[offset(0, committed)], None)).expect("a commit");
    loop {
        let facts = facts(broker, &group);
        assert_eq!((facts.partitions[0].committed, facts.partitions[0].lag), (committed, facts.overview.lag));
        if facts.overview.lag.time_ms.is_some() {
            return facts.overview.lag;
        }
    }
}

/// Offsets, and whole hours.
fn in_hours(lag: GroupLag) -> (Option<i64>, Option<i64>) {
    (lag.offsets, lag.time_ms.map(|time_ms| time_ms / HOUR_MS))
}

#[test]
fn lag_is_the_age_of_the_first_unread_record_and_never_negative() {
    let broker = Broker::start();
    let mut client = broker.client();
    let topic = client.topic("t", 1, &[]);
    for age_ms in [5 * HOUR_MS, 2 * HOUR_MS, -HOUR_MS / 2] {
        client.append(&topic, 0, Batch::at(now_ms() - age_ms, &["a", "b"]).bytes());
    }
    let lags = [0, 1, 2, 4, 6, 99].map(|committed| lag_at(&broker, committed));
    let expected = [(6, 5), (5, 5), (4, 2), (2, 0), (0, 0), (0, 0)];
    // The records of a batch are some milliseconds apart.
    let rounded = lags.map(|lag| in_hours(GroupLag { time_ms: lag.time_ms.map(|ms| ms + 1000), ..lag }));
    assert_eq!(rounded, expected.map(|(offsets, hours)| (Some(offsets), Some(hours))));
    assert_eq!((lags[3].time_ms, lags[4].trend, lags[4].deletion_ms), (Some(0), LagTrend::CaughtUp, None));
    assert_eq!(broker.block_on(own_client(&broker).group_facts("missing")).unwrap(), None);
}

#[test]
fn markers_are_no_lag() {
    let broker = Broker::start();
    let mut client = broker.client();
    let topic = client.topic("t", 1, &[]);
    let mut producer = TransactionalProducer::begin(&broker, "p");
    assert_eq!((producer.write(&topic, 0, "a"), producer.end(true)), (code::NONE, code::NONE));
    while client.fetch(&topic, 0, 0).high_watermark < 2 {}
    assert_eq!(lag_at(&broker, 0).offsets, Some(2));
    assert_eq!((lag_at(&broker, 1).offsets, lag_at(&broker, 1).time_ms), (Some(0), Some(0)));
    client.append(&topic, 0, Batch::at(now_ms() - HOUR_MS, &["b"]).bytes());
    assert_eq!(in_hours(lag_at(&broker, 1)), (Some(2), Some(1)), "the search goes on behind the marker");
}

#[test]
fn what_compaction_removed_has_no_age() {
    let broker = Broker::with(&[("log.cleaner.backoff.ms", "5")]);
    let mut client = broker.client();
    let settings = [("cleanup.policy", "compact"), ("segment.ms", "1000"), ("min.cleanable.dirty.ratio", "0")];
    let topic = client.topic("t", 1, &settings);
    for (key, hours) in [("a", 9), ("a", 5), ("b", 1)] {
        let record = Record { key: Some(key.as_bytes()), value: Some(b"v".to_vec()), ..Record::default() };
        let batch = Batch { records: vec![record], ..Batch::at(now_ms() - hours * HOUR_MS, &[]) };
        client.append(&topic, 0, batch.bytes());
    }
    let has_first =
        |batch: &bytes::Bytes| base_offset(batch) == 0 && !ottla::records::records(batch).unwrap().is_empty();
    while batches(&client.fetch(&topic, 0, 0).records.unwrap_or_default()).iter().any(has_first) {}
    let lag = lag_at(&broker, 0);
    assert_eq!((in_hours(lag), lag.deletion_ms, lag.lost), ((Some(3), Some(5)), None, 0));
}

#[test]
fn retention_threatens_unread_records_and_takes_them() {
    for (retention_bytes, expected) in [("-1", (Some(6), false)), ("10", (Some(0), true))] {
        let broker = Broker::start();
        let mut client = broker.client();
        let topic = client.topic("t", 1, &[("retention.ms", "36000000"), ("retention.bytes", retention_bytes)]);
        client.append(&topic, 0, Batch::at(now_ms() - 9 * HOUR_MS, &["a", "b", "c"]).bytes());
        client.append(&topic, 0, Batch::at(now_ms() - 7 * HOUR_MS / 2, &["d", "e"]).bytes());
        assert_eq!(client.call(2, &asks::delete_records(&topic, 0, 3)).topics[0].partitions[0].error_code, code::NONE);
        let lag = lag_at(&broker, 1);
        assert_eq!((in_hours(lag), lag.lost), ((Some(2), Some(3)), 2));
        assert_eq!((lag.deletion_ms.map(|ms| ms / HOUR_MS), lag.deletion_by_size), expected);
    }
}

#[test]
fn a_group_that_reads_a_backlog_catches_up() {
    let broker = Broker::start();
    let mut client = broker.client();
    let topic = client.topic("t", 1, &[]);
    client.append(&topic, 0, Batch::at(now_ms() - HOUR_MS, &["a", "b", "c"]).bytes());
    let commit = |at| broker.block_on(own_client(&broker).commit("g", "t", &[offset(0, at)], None)).expect("a commit");
    commit(0);
    let lag = loop {
        commit(1);
        let lag = facts(&broker, "g").overview.lag;
        if lag.trend != LagTrend::Unknown {
            break lag;
        }
    };
    assert_eq!((lag.offsets, lag.trend, lag.catch_up_ms.is_some()), (Some(2), LagTrend::Shrinking, true));
}

#[test]
fn a_share_group_lags_from_its_start_offset() {
    let mut lab = Lab::with(Broker::start());
    let (topic, group) = served_share_group(&mut lab);
    let GroupDetails { overview, partitions, rebalances, .. } = facts(&lab.broker, &group);
    assert_eq!((&*overview.group_type, overview.topics), ("share", vec![topic.name]));
    let first = &partitions[0];
    assert_eq!((first.committed, first.end, first.lag.offsets), (2, Some(3), Some(1)));
    assert!(first.lag.time_ms.is_some());
    assert_eq!(rebalances.last().map(|first| &*first.cause), Some("joined"));
}

#[test]
fn the_coordinator_asks_every_leader_and_shows_what_the_asker_may_describe() {
    let brokers = Brokers::start(3);
    brokers.create(&[&[1], &[2], &[3]]);
    brokers.allow("alice", DESCRIBE);
    let [admin, alice] = ["admin", "alice"].map(|user| brokers.client(user));
    brokers.run(async {
        for partition in 0..3 {
            let batch = Batch::at(now_ms() - i64::from(partition + 1) * HOUR_MS, &["a", "b"]).bytes();
            admin.produce("t", partition, batch).await.unwrap();
        }
        admin.commit("g", "t", &[offset(0, 0), offset(1, 0), offset(2, 2)], None).await.unwrap();
        let group = loop {
            let listed = admin.group_overviews(Some("t")).await.unwrap().groups.pop();
            if let Some(group) = listed.filter(|group| group.lag.time_ms.is_some()) {
                break group;
            }
        };
        assert_eq!((in_hours(group.lag), group.topics), ((Some(4), Some(2)), vec!["t".to_owned()]));
        assert_eq!(admin.group_overviews(Some("other")).await.unwrap().groups, []);

        assert_eq!(alice.group_overviews(None).await.unwrap().groups, []);
        assert_eq!(alice.group_facts("g").await.unwrap_err().code(), ErrorCode::GroupAuthorizationFailed);
        let refused = alice.group_overviews(Some("other")).await.unwrap_err();
        assert_eq!(refused.code(), ErrorCode::TopicAuthorizationFailed);
        let request = FindUnread { positions: vec![("t".into(), 0, 0)] };
        let refused = alice.ask(Destination::Node(BrokerId(1)), &request).await.unwrap_err();
        assert_eq!(refused.code(), ErrorCode::ClusterAuthorizationFailed);
    });
    brokers.allow_on("bob", DESCRIBE, (GROUP, "g"));
    let facts = brokers.run(brokers.client("bob").group_facts("g")).unwrap().unwrap();
    assert_eq!((facts.partitions, facts.overview.topic_count, facts.overview.lag), (vec![], 0, GroupLag::default()));
}

#[test]
fn a_rebalance_has_the_words_of_the_client_that_left() {
    let broker = Broker::with(&[("group.initial.rebalance.delay.ms", "0")]);
    broker.client().coordinator("g");
    let mut member = Member::new(&broker, "g", None);
    member.send_join();
    assert_eq!(member.joined().error_code, code::NONE);
    member.send_sync(&[]);
    assert_eq!(member.synced().0, code::NONE);
    let words = "consumer poll timeout has expired.";
    let leaving = MemberIdentity::default().with_member_id(text(&member.id)).with_reason(Some(text(words)));
    member.client.call(5, &LeaveGroupRequest::default().with_group_id(group_id("g")).with_members(vec![leaving]));

    let GroupDetails { overview, rebalances, counted_since_ms, .. } = facts(&broker, "g");
    let [left, joined] = &rebalances[..] else { panic!("{rebalances:?}") };
    assert_eq!((&*joined.cause, joined.is_fault, overview.recent_rebalances), ("joined", false, 2));
    assert_eq!((&*left.cause, left.is_inferred, left.reason.as_deref()), ("max_poll_interval", false, Some(words)));
    assert!(left.sentence.contains("max.poll.interval.ms (10 min)") && left.advice.is_some(), "{left:?}");
    assert_eq!(left.member.as_ref().map(|it| (&it.member_id, &*it.host)), Some((&member.id, "127.0.0.1")));
    assert!(0 < counted_since_ms && counted_since_ms <= joined.at_ms);
}
