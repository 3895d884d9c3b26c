//! Fetches of a consumer from a leader in memory.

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
    let (leader_epoch, last_fetched_epoch, log_start) = (-1, -1, -1);
    let (bytes_max, high_watermark) = (i32::MAX, Offset::MAX);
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
async fn only_the_first_batch_may_exceed_the_limit() {
    let mut cluster = TestCluster::new(1);
    cluster.elect(1, &[1], &[1]);
    cluster.produce(1, 1).await.unwrap();
    cluster.produce(1, 1).await.unwrap();
    let fetch = fetch(&cluster, consumer(1, 1), &[2, 0, 0]);
    assert_eq!(counts(&fetch.run().await), [Ok(0), Ok(1), Ok(0)]);
}
