//! Tests with three replicas of a partition: what is committed, how the ISR changes, what a new leader keeps and what
//! an old leader truncates.

use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;

use super::appending::{Acks, Origin};
use super::following::{FetchedRecords, FollowerError};
use super::reading::{Isolation, OffsetReader, ReadRequest};
use super::*;
use crate::replicas::FollowerFetch;
use crate::test_cluster::{TestCluster, batch, read_request};
use ottla_metadata::PartitionRegistration;
use ottla_records::{BatchBuilder, EndMarker};
use ottla_storage::producers::TransactionMarker;

#[tokio::test]
async fn records_are_committed_when_every_in_sync_replica_has_them() {
    let mut cluster = TestCluster::new(2);
    cluster.elect(1, &[1, 2, 3], &[1, 2, 3]);
    cluster.produce(1, 3).await.unwrap();
    let committed = cluster.partition(1).acknowledged((1, 3), Acks::All, Duration::from_secs(60));
    cluster.fetch(2).await.unwrap();
    cluster.fetch(3).await.unwrap();
    assert_eq!(cluster.ends(1), (0, 3), "the next fetches acknowledge the records");
    cluster.fetch(2).await.unwrap();
    assert_eq!(cluster.ends(1), (0, 3));
    cluster.fetch(3).await.unwrap();
    assert_eq!(cluster.ends(1), (3, 3));
    assert_eq!(committed.await, Ok(()));
    assert_eq!(
        (cluster.ends(2), cluster.ends(3)),
        ((0, 3), (3, 3)),
        "2 learns of the high watermark with its next fetch"
    );
    cluster.fetch(2).await.unwrap();
    assert_eq!(cluster.ends(2), (3, 3));
    assert_eq!(cluster.bytes(1).await, cluster.bytes(2).await);
}

#[tokio::test]
async fn followers_answer_only_tools_that_compare_replicas() {
    let mut cluster = TestCluster::new(1);
    cluster.elect(1, &[1, 2, 3], &[1, 2, 3]);
    cluster.produce(1, 3).await.unwrap();
    cluster.fetch(2).await.unwrap();
    let ask = |id: i32, leader_epoch, leader_only| {
        let reader = OffsetReader { isolation: Isolation::LogEnd, leader_epoch, leader_only };
        cluster.partition(id).offsets_for(reader).map(|offsets| offsets.log_end)
    };
    assert_eq!((ask(1, -1, true), ask(1, -1, false)), (Ok(3), Ok(3)));
    assert_eq!((ask(2, -1, true), ask(2, -1, false)), (Err(ErrorCode::NotLeaderOrFollower), Ok(3)));
    assert_eq!(ask(2, 0, true), Err(ErrorCode::FencedLeaderEpoch), "the epoch is compared first");
}

#[tokio::test]
async fn a_new_leader_keeps_acknowledged_records_and_the_old_one_truncates_the_rest() {
    let mut cluster = TestCluster::new(1);
    cluster.elect(1, &[1, 2, 3], &[1, 2, 3]);
    cluster.produce(1, 3).await.unwrap();
    cluster.catch_up(&[2, 3]).await;
    // 1 is isolated and continues to lead.
    cluster.elect(2, &[2, 3], &[2, 3]);
    cluster.produce(1, 5).await.unwrap();
    let lost = cluster.partition(1).acknowledged((1, 8), Acks::All, Duration::from_secs(60));
    cluster.produce(2, 2).await.unwrap();
    cluster.catch_up(&[3]).await;
    assert_eq!(cluster.ends(2), (5, 5));
    let registration = cluster.registration.clone();
    cluster.partition(1).apply_registration(&registration);
    assert_eq!(lost.await, Err(ErrorCode::NotLeaderOrFollower));
    assert_eq!(cluster.produce(1, 1).await, Err(ErrorCode::NotLeaderOrFollower));
    cluster.catch_up(&[1]).await;
    assert_eq!(cluster.bytes(1).await, cluster.bytes(2).await);
    assert_eq!(cluster.ends(1), (5, 5));
    // 1 joins the ISR, and the high watermark waits for it.
    assert_eq!(
        cluster.partition(2).isr_proposal().unwrap().isr,
        [(BrokerId(2), 20), (BrokerId(3), 30), (BrokerId(1), 10)]
    );
    cluster.accept_proposal(2);
    assert_eq!(cluster.partition(2).isr_proposal(), None);
    cluster.produce(2, 1).await.unwrap();
    cluster.catch_up(&[3]).await;
    assert_eq!(cluster.ends(2).0, 5);
    cluster.catch_up(&[1]).await;
    assert_eq!(cluster.ends(2).0, 6);
}

#[tokio::test]
async fn a_record_in_the_place_of_a_truncated_one_does_not_commit_it() {
    let mut cluster = TestCluster::new(1);
    cluster.elect(1, &[1, 2, 3], &[1, 2, 3]);
    cluster.produce(1, 3).await.unwrap();
    // Other records replace these before a producer asks for them.
    cluster.elect(2, &[2, 3], &[1, 2, 3]);
    cluster.produce(2, 3).await.unwrap();
    cluster.catch_up(&[3, 1]).await;
    assert_eq!(cluster.ends(1), (3, 3));
    let requested = cluster.partition(1).acknowledged((1, 3), Acks::All, Duration::from_secs(60));
    assert_eq!(requested.await, Err(ErrorCode::NotLeaderOrFollower));
    cluster.elect(1, &[1, 2, 3], &[1, 2, 3]);
    let requested = cluster.partition(1).acknowledged((1, 3), Acks::All, Duration::from_secs(60));
    assert_eq!(requested.await, Err(ErrorCode::NotLeaderOrFollower), "1 leads again, but not since that epoch");
}

#[tokio::test]
async fn a_leader_that_is_elected_again_answers_for_its_last_epoch() {
    let mut cluster = TestCluster::new(1);
    cluster.elect(1, &[1, 2, 3], &[1, 2, 3]);
    cluster.produce(1, 3).await.unwrap();
    cluster.elect(1, &[1, 2], &[1, 2, 3]);
    cluster.catch_up(&[2]).await;
    assert_eq!(cluster.partition(1).acknowledged((1, 3), Acks::All, Duration::from_secs(60)).await, Ok(()));
    let late = cluster.partition(1).append(batch(1), Origin::Coordinator(1), Acks::All);
    assert_eq!(late.unwrap_err().code, ErrorCode::NotLeaderOrFollower, "a coordinator appends in one epoch only");
}

#[tokio::test]
async fn two_elections_without_a_record_between_them_lose_nothing() {
    // KAFKA-7415, KIP-279: epochs without records, one of them known to some replicas only.
    let mut cluster = TestCluster::new(1);
    cluster.elect(1, &[1, 2, 3], &[1, 2, 3]);
    cluster.produce(1, 4).await.unwrap();
    cluster.catch_up(&[2, 3]).await;
    cluster.elect(2, &[2, 3], &[2]);
    cluster.elect(3, &[2, 3], &[3]);
    cluster.produce(1, 1).await.unwrap();
    cluster.produce(2, 2).await.unwrap();
    cluster.elect(2, &[2, 3], &[2, 3]);
    cluster.produce(2, 1).await.unwrap();
    let registration = cluster.registration.clone();
    cluster.partition(1).apply_registration(&registration);
    cluster.catch_up(&[3, 1]).await;
    assert_eq!(cluster.ends(2), (7, 7));
    assert_eq!(cluster.bytes(1).await, cluster.bytes(2).await);
    assert_eq!(cluster.bytes(3).await, cluster.bytes(2).await);
    let epochs = |id: i32| cluster.partition(id).core.lock().log.as_ref().unwrap().epochs().entries().to_vec();
    assert_eq!((epochs(1), epochs(3)), (epochs(2), epochs(2)));
}

#[tokio::test]
async fn acks_all_is_refused_while_the_isr_is_below_its_minimum() {
    let mut cluster = TestCluster::new(2);
    cluster.elect(1, &[1], &[1, 2, 3]);
    let append = |cluster: &TestCluster, batch, origin| {
        let appended = cluster.partition(1).append(batch, origin, Acks::All);
        appended.map(|appended| appended.end_offset).map_err(|refused| refused.code)
    };
    assert_eq!(append(&cluster, batch(1), Origin::Client), Err(ErrorCode::NotEnoughReplicas));
    assert_eq!(append(&cluster, batch(1), Origin::Coordinator(1)), Err(ErrorCode::NotEnoughReplicas));
    assert_eq!(
        append(&cluster, Bytes::new(), Origin::Client),
        Err(ErrorCode::NotEnoughReplicas),
        "even if the batch is invalid"
    );
    cluster.produce(1, 1).await.unwrap();
    assert_eq!(cluster.ends(1), (0, 1), "nothing is committed");
    cluster.catch_up(&[2]).await;
    assert_eq!(cluster.ends(1), (0, 1));
    cluster.accept_proposal(1);
    assert_eq!(cluster.ends(1), (1, 1));
    assert_eq!(append(&cluster, Bytes::new(), Origin::Client), Err(ErrorCode::InvalidRecord));
    assert_eq!(append(&cluster, batch(1), Origin::Client), Ok(2));
}

#[tokio::test]
async fn a_crash_of_a_follower_loses_nothing_that_it_acknowledged() {
    let mut cluster = TestCluster::new(1);
    cluster.elect(1, &[1, 2, 3], &[1, 2, 3]);
    cluster.produce(1, 3).await.unwrap();
    cluster.catch_up(&[2, 3]).await;
    cluster.crash(2);
    assert_eq!(cluster.ends(2), (0, 3), "the high watermark is stored with the next records only");
    cluster.elect(2, &[2], &[2, 3]);
    assert_eq!(cluster.ends(2), (3, 3));
    cluster.produce(2, 1).await.unwrap();
    cluster.catch_up(&[3]).await;
    assert_eq!(cluster.bytes(3).await, cluster.bytes(2).await);
}

#[tokio::test]
async fn a_follower_deletes_what_its_leader_has_deleted() {
    let mut cluster = TestCluster::new(1);
    cluster.elect(1, &[1, 2], &[1, 2, 3]);
    for _ in 0..4 {
        cluster.produce(1, 2).await.unwrap();
    }
    cluster.catch_up(&[2]).await;
    let leader = cluster.partition(1).clone();
    let deleted = Env::real().spawn(async move { leader.delete_records(5).await });
    cluster.catch_up(&[2]).await;
    let log_start = |id: i32| cluster.partition(id).offsets_if_any().unwrap().log_start;
    while log_start(1) != 5 {
        tokio::task::yield_now().await;
    }
    cluster.catch_up(&[2]).await;
    assert_eq!((log_start(1), log_start(2), log_start(3)), (5, 5, 0));
    assert!(!deleted.is_finished(), "3 has not deleted these records");
    // The next records for 3 are deleted.
    assert_eq!(cluster.fetch(3).await, Err(ErrorCode::OffsetOutOfRange));
    let at = cluster.partition(3).fetch_position().unwrap();
    let mut restart = std::pin::pin!(cluster.partition(3).restart_at(&at, 5));
    assert_eq!(restart.as_mut().now_or_never(), None);
    assert_eq!(cluster.partition(3).fetch_position(), None, "a crash could still bring the old log back");
    restart.await.unwrap();
    assert_eq!(cluster.partition(3).fetch_position().map(|at| at.from), Some(5));
    cluster.catch_up(&[3]).await;
    assert_eq!(cluster.ends(3), (8, 8));
    assert_eq!(cluster.bytes(3).await, cluster.bytes(2).await);
    assert_eq!(deleted.await.unwrap(), Ok(5));
}

#[tokio::test]
async fn a_log_start_is_visible_when_no_crash_can_take_it_back() {
    let mut cluster = TestCluster::new(1);
    cluster.elect(1, &[1, 2], &[1, 2]);
    for _ in 0..4 {
        cluster.produce(1, 2).await.unwrap();
    }
    cluster.catch_up(&[2]).await;
    let log_start = |cluster: &TestCluster| cluster.partition(1).offsets_if_any().unwrap().log_start;
    let leader = cluster.partition(1).clone();
    let mut deletion = Box::pin(leader.delete_records(5));
    assert_eq!(deletion.as_mut().now_or_never(), None);
    assert_eq!(log_start(&cluster), 0, "a crash now would bring it back");
    let ask = |from| read_request(from, Isolation::ReadUncommitted);
    assert_eq!(leader.read(ask(4)).await.map(|_| ()), Err(ErrorCode::OffsetNotAvailable));
    while log_start(&cluster) != 5 {
        tokio::task::yield_now().await;
    }
    assert_eq!(leader.read(ask(4)).await.map(|_| ()), Err(ErrorCode::OffsetOutOfRange));
    cluster.crash(1);
    assert_eq!(log_start(&cluster), 5);
}

#[tokio::test]
async fn after_an_unclean_election_committed_records_are_truncated() {
    let mut cluster = TestCluster::new(1);
    cluster.elect(1, &[1, 2], &[1, 2, 3]);
    cluster.produce(1, 3).await.unwrap();
    cluster.catch_up(&[2]).await;
    cluster.elect(3, &[3], &[1, 2, 3]);
    cluster.produce(3, 1).await.unwrap();
    cluster.catch_up(&[1, 2]).await;
    assert_eq!((cluster.ends(1), cluster.ends(2)), ((1, 1), (1, 1)));
    assert_eq!(cluster.bytes(1).await, cluster.bytes(3).await);
}

#[tokio::test]
async fn a_follower_that_has_compacted_beyond_the_leaders_end_copies_the_whole_log() {
    let mut cluster = TestCluster::new(1);
    cluster.elect(1, &[1, 2, 3], &[1, 2, 3]);
    cluster.produce(1, 3).await.unwrap();
    cluster.catch_up(&[2, 3]).await;
    cluster.elect(1, &[1, 2], &[1, 2, 3]);
    cluster.produce(1, 3).await.unwrap();
    cluster.catch_up(&[2]).await;
    cluster.partition(2).core.lock().log.as_mut().unwrap().finish_pass(6, |_| {}).unwrap();
    cluster.elect(3, &[3], &[1, 2, 3]);
    cluster.fetch(1).await.unwrap();
    cluster.fetch(2).await.unwrap();
    assert_eq!((cluster.ends(1), cluster.ends(2)), ((3, 3), (0, 0)), "only 2 may lack values that 3 has");
    cluster.catch_up(&[2]).await;
    assert_eq!(cluster.bytes(2).await, cluster.bytes(3).await);
}

#[tokio::test]
async fn records_fetched_in_another_epoch_are_not_appended() {
    let mut cluster = TestCluster::new(1);
    cluster.elect(1, &[1, 2, 3], &[1, 2, 3]);
    cluster.produce(1, 3).await.unwrap();
    let at = cluster.partition(2).fetch_position().unwrap();
    let sent = FetchedRecords { batches: cluster.bytes(1).await, high_watermark: 0, log_start: 0 };
    cluster.elect(3, &[2, 3], &[2, 3]);
    assert_eq!(cluster.partition(2).append_from_leader(&at, sent).await, Err(FollowerError::Outdated));
    assert_eq!(cluster.ends(2), (0, 0));
    let stale = PartitionRegistration { partition_epoch: 1, leader: Some(BrokerId(1)), ..cluster.registration.clone() };
    assert_eq!(cluster.partition(2).apply_registration(&stale), None, "an older registration");
    assert_eq!(cluster.partition(2).following(), Some((BrokerId(3), 2)));
}

#[tokio::test]
async fn consumers_may_read_committed_records_from_followers() {
    let mut cluster = TestCluster::new(1);
    cluster.elect(1, &[1, 2], &[1, 2]);
    cluster.produce(1, 3).await.unwrap();
    cluster.fetch(2).await.unwrap();
    let ask = ReadRequest { leader_epoch: 1, ..read_request(0, Isolation::ReadUncommitted) };
    assert_eq!(cluster.partition(2).read(ask).await.unwrap().batches.len(), 0);
    cluster.catch_up(&[2]).await;
    assert_eq!(cluster.partition(2).read(ask).await.unwrap().batches.len(), 1);
    let refused = async |ask| cluster.partition(2).read(ask).await.err();
    assert_eq!(refused(ReadRequest { leader_only: true, ..ask }).await, Some(ErrorCode::NotLeaderOrFollower));
    assert_eq!(refused(ReadRequest { leader_epoch: 0, ..ask }).await, Some(ErrorCode::FencedLeaderEpoch));
    assert_eq!(refused(ReadRequest { leader_epoch: 2, ..ask }).await, Some(ErrorCode::UnknownLeaderEpoch));
}

#[tokio::test]
async fn readers_of_committed_records_learn_of_aborted_transactions() {
    let mut cluster = TestCluster::new(1);
    cluster.elect(1, &[1], &[1]);
    let leader = cluster.partition(1).clone();
    for producer_id in [7, 8] {
        let mut builder = BatchBuilder::new(1).producer(producer_id, 0, 0).transactional();
        builder.push(1, None, Some(b"value"), &[]);
        leader.append(builder.build(), Origin::Client, Acks::All).unwrap();
    }
    let ask = read_request(0, Isolation::ReadCommitted);
    leader.synced(2).await.unwrap();
    assert_eq!(leader.read(ask).await.unwrap().batches.len(), 0, "both transactions are open");
    let end = |producer_id, committed| {
        let end = EndMarker { committed, coordinator_epoch: 0 };
        let marker = TransactionMarker { producer_id, producer_epoch: 0, end, transaction_version: 0 };
        leader.append_marker(&marker, Origin::Client).unwrap()
    };
    end(7, false);
    let last = end(8, true);
    leader.acknowledged((last.epoch, last.end_offset), Acks::All, Duration::from_secs(60)).await.unwrap();
    let read = leader.read(ask).await.unwrap();
    assert_eq!((read.batches.len(), read.aborted), (4, Some(vec![(7, 0)])));
    cluster.crash(1);
    cluster.elect(1, &[1], &[1]);
    let read = cluster.partition(1).read(ask).await.unwrap();
    assert_eq!((read.batches.len(), read.aborted), (4, Some(vec![(7, 0)])), "also from disk");
}

/// A cluster whose topic is acknowledged from memory. Its lanes are tasks: nothing is written before a test awaits.
fn from_memory(isr: &[i32]) -> TestCluster {
    let mut cluster = TestCluster::new(1);
    let settings = Arc::new(TopicSettings { ottla_ack_from_memory: true, ..TopicSettings::read(&|_| None) });
    cluster.replicas.iter().for_each(|replica| replica.partition.configure(settings.clone()));
    cluster.elect(1, isr, &[1, 2, 3]);
    cluster
}

#[tokio::test]
async fn from_memory_a_record_is_committed_before_any_disk_has_it() {
    let cluster = from_memory(&[1, 2]);
    let leader = cluster.partition(1);
    let follower = cluster.partition(2);
    leader.append(batch(2), Origin::Client, Acks::All).unwrap();
    let response = |acks| leader.acknowledged((1, 2), acks, Duration::from_secs(60)).now_or_never();
    assert_eq!((response(Acks::Leader), response(Acks::All)), (Some(Ok(())), None));
    let at = follower.fetch_position().unwrap();
    let sent = FetchedRecords { batches: cluster.bytes(1).now_or_never().unwrap(), high_watermark: 0, log_start: 0 };
    let _unsynced = follower.queue_from_leader(&at, sent).unwrap();
    let at = follower.fetch_position().unwrap();
    let report = FollowerFetch { id: BrokerId(2), broker_epoch: 20, offset: at.durable_end, log_end: 2, log_start: 0 };
    leader.admit_follower(&read_request(2, Isolation::LogEnd), &report, true).unwrap();
    assert_eq!((response(Acks::All), leader.durable_end(), follower.durable_end()), (Some(Ok(())), 0, 0));
    assert_eq!(follower.truncate_to(&at, 0).await, Err(FollowerError::Outdated), "a truncation needs the disk");
}

#[tokio::test]
async fn from_memory_a_transaction_and_what_follows_it_wait_for_the_sync() {
    let cluster = from_memory(&[1]);
    let leader = cluster.partition(1);
    let mut builder = BatchBuilder::new(1).producer(7, 0, 0).transactional();
    builder.push(1, None, Some(b"value"), &[]);
    for batch in [batch(1), builder.build(), batch(1)] {
        leader.append(batch, Origin::Client, Acks::All).unwrap();
    }
    assert_eq!(cluster.ends(1), (1, 3));
    leader.synced(3).await.unwrap();
    assert_eq!(cluster.ends(1), (3, 3));
}

#[tokio::test]
async fn from_memory_a_batch_that_the_cache_refuses_is_news_once_it_is_on_disk() {
    let cluster = from_memory(&[1]);
    let leader = cluster.partition(1);
    leader.configure(Arc::new(TopicSettings { max_message_bytes: i32::MAX, ..(*leader.settings()).clone() }));
    let mut builder = BatchBuilder::new(1);
    builder.push(1, None, Some(&vec![0; 2 << 20]), &[]);
    leader.append(builder.build(), Origin::Client, Acks::All).unwrap();
    leader.append(batch(1), Origin::Client, Acks::All).unwrap();
    let changes = crate::ChangedPartitions::new(None);
    let ask = read_request(0, Isolation::ReadUncommitted);
    let _watch = leader.watch_for(&changes, 0, ask.isolation);
    let early = leader.read_now(&ask).unwrap().unwrap();
    assert_eq!((early.offsets.high_watermark, early.batches.len()), (2, 0), "the second must not come first");
    changes.wait().await;
    assert!(leader.read(ask).await.unwrap().bytes() > 2 << 20);
}

#[test]
fn a_quiet_partition_is_small() {
    // A size class of the allocator; an `Arc` adds two counters. The next class is 13 MB more with 100,000 partitions.
    const SIZE_CLASS: usize = 768;
    assert!(size_of::<Partition>() + 2 * size_of::<usize>() <= SIZE_CLASS, "{}", size_of::<Partition>());
}
