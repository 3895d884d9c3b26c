//! Tests of consumer fetches from an in-memory leader.

use futures_util::FutureExt;

use super::*;
use crate::test_cluster::TestCluster;

fn consumer(bytes_min: usize, bytes_max: usize) -> FetchParams {
    FetchParams {
        follower: None,
        isolation: Isolation::LogEnd,
        leader_only: true,
        rack_brokers: Vec::new(),
        bytes_min,
        bytes_max,
        wait_max: Duration::from_secs(60),
    }
}

fn from(offset: Offset) -> PartitionFetch {
    let leader_epoch = -1;
    let last_fetched_epoch = -1;
    let log_start = -1;
    let bytes_max = i32::MAX;
    let high_watermark = Offset::MAX;
    PartitionFetch { offset, bytes_max, leader_epoch, last_fetched_epoch, log_start, high_watermark, durable_end: None }
}

/// The partition of broker 1 several times over, from these offsets.
fn fetch(cluster: &TestCluster, params: FetchParams, offsets: &[Offset]) -> Arc<Fetch> {
    let partition = |offset: &Offset| (Ok(cluster.partition(1).clone()), from(*offset));
    Fetch::new(&cluster.env, params, offsets.iter().map(partition).collect())
}

fn counts(reads: &Reads) -> Vec<Result<usize, ErrorCode>> {
    reads.iter().map(|read| read.as_ref().map(|read| read.batches.len()).map_err(|code| *code)).collect()
}

#[tokio::test]
async fn a_fetch_waits_until_there_are_enough_bytes() {
    let mut cluster = TestCluster::new(1);
    cluster.elect(1, &[1], &[1]);
    cluster.produce(1, 1).await.unwrap();
    let batch_bytes = cluster.bytes(1).await.len();
    let fetch = fetch(&cluster, consumer(2 * batch_bytes, usize::MAX), &[0]);
    let mut run = Box::pin(fetch.run());
    assert!(run.as_mut().now_or_never().is_none());
    cluster.produce(1, 1).await.unwrap();
    assert_eq!(counts(&run.await), [Ok(2)]);
}

#[tokio::test]
async fn an_error_ends_the_wait() {
    let mut cluster = TestCluster::new(1);
    cluster.elect(1, &[1], &[1]);
    let out_of_range = fetch(&cluster, consumer(1, usize::MAX), &[0, 7]);
    assert_eq!(counts(&out_of_range.run().await), [Ok(0), Err(ErrorCode::OffsetOutOfRange)]);
    let fetch = fetch(&cluster, consumer(1, usize::MAX), &[0]);
    let mut run = Box::pin(fetch.run());
    assert!(run.as_mut().now_or_never().is_none());
    cluster.elect(2, &[2], &[1]);
    assert_eq!(counts(&run.await), [Err(ErrorCode::NotLeaderOrFollower)]);
}

#[tokio::test]
async fn a_full_response_takes_no_more_from_the_disk() {
    let mut cluster = TestCluster::new(1);
    cluster.elect(1, &[1], &[1]);
    for records in [1, 100, 1] {
        cluster.produce(1, records).await.unwrap();
    }
    assert_eq!(counts(&fetch(&cluster, consumer(1, 300), &[0, 101]).run().await), [Ok(1), Ok(1)]);
    cluster.crash(1);
    cluster.elect(1, &[1], &[1]);
    cluster.produce(1, 100).await.unwrap();
    assert_eq!(counts(&fetch(&cluster, consumer(1, 300), &[0, 101]).run().await), [Ok(1), Ok(0)]);
    assert_eq!(counts(&fetch(&cluster, consumer(1, 300), &[101, 0]).run().await), [Ok(1), Ok(0)]);
}

#[tokio::test]
async fn only_the_first_batch_may_exceed_the_limit() {
    let mut cluster = TestCluster::new(1);
    cluster.elect(1, &[1], &[1]);
    cluster.produce(1, 1).await.unwrap();
    cluster.produce(1, 1).await.unwrap();
    let fetch = fetch(&cluster, consumer(1, 1), &[2, 0, 0]);
    assert_eq!(counts(&fetch.run().await), [Ok(0), Ok(1), Ok(0)]);
}

fn of_follower(id: i32) -> FetchParams {
    FetchParams { follower: Some((BrokerId(id), i64::from(id) * 10)), wait_max: Duration::ZERO, ..consumer(1, 1 << 20) }
}

#[tokio::test(start_paused = true)]
async fn an_idle_partition_takes_the_time_of_a_follower_from_its_session() {
    let mut cluster = TestCluster::new(1);
    cluster.elect(1, &[1, 2, 3], &[1, 2, 3]);
    let leader = cluster.partition(1);
    let sessions = [2, 3].map(|id| crate::ChangedPartitions::new(Some(BrokerId(id))));
    let _watches = sessions.each_ref().map(|changes| leader.watch_for(changes, 7, Isolation::LogEnd));
    for id in [2, 3] {
        let fetch = fetch(&cluster, of_follower(id), &[0]);
        assert_eq!(fetch.idle(&fetch.run().await), [true]);
    }
    // For an hour the session of 2 goes on without visiting the partition. 3 has died.
    tokio::time::advance(Duration::from_secs(3600)).await;
    sessions[0].note_fetch(cluster.replicas[0].replication.ms_at(cluster.env.now()));
    cluster.produce(1, 1).await.unwrap();
    assert_eq!(sessions[0].take(), [7]);
    leader.shrink_isr();
    assert_eq!(leader.isr_proposal().unwrap().isr, [(BrokerId(1), 10), (BrokerId(2), 20)]);
    cluster.accept_proposal(1);
    let outside = fetch(&cluster, of_follower(3), &[1]);
    assert_eq!(outside.idle(&outside.run().await), [false], "it is visited until it has joined");
}

#[tokio::test]
async fn a_partition_that_a_limit_cuts_short_is_not_idle() {
    let mut cluster = TestCluster::new(1);
    cluster.elect(1, &[1], &[1]);
    cluster.produce(1, 1).await.unwrap();
    let fetch = fetch(&cluster, consumer(1, 1), &[1, 0, 0, 7]);
    assert_eq!(fetch.idle(&fetch.run().await), [true, false, false, false]);
}

#[tokio::test]
async fn only_the_durable_end_of_a_follower_commits() {
    let mut cluster = TestCluster::new(1);
    cluster.elect(1, &[1, 2], &[1, 2]);
    for _ in 0..3 {
        cluster.produce(1, 1).await.unwrap();
    }
    let ahead = PartitionFetch { durable_end: Some(1), ..from(2) };
    let reads = Fetch::new(&cluster.env, of_follower(2), vec![(Ok(cluster.partition(1).clone()), ahead)]).run().await;
    assert_eq!((counts(&reads), cluster.ends(1)), (vec![Ok(1)], (1, 3)));
    fetch(&cluster, consumer(1, 1), &[3]).note_synced();
    fetch(&cluster, of_follower(2), &[4]).note_synced();
    assert_eq!(cluster.ends(1), (1, 3), "neither a consumer nor an offset beyond the log counts");
    fetch(&cluster, of_follower(2), &[2]).note_synced();
    assert_eq!(cluster.ends(1), (2, 3));
}

#[tokio::test(start_paused = true)]
async fn a_fetch_does_not_wait_for_bytes_that_it_has_no_room_for() {
    let mut cluster = TestCluster::new(1);
    cluster.elect(1, &[1], &[1]);
    cluster.produce(1, 1).await.unwrap();
    let small = cluster.bytes(1).await.len();
    cluster.produce(1, 200).await.unwrap();
    let began = cluster.env.now();
    let fetch = fetch(&cluster, consumer(small + 1, 4 * small), &[0]);
    assert_eq!((counts(&fetch.run().await), cluster.env.now()), (vec![Ok(1)], began));
}
