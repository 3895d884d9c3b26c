//! Tests of erased records on leaders and followers: before, during and after the rewrite pass.

use bytes::Bytes;
use tokio::sync::Semaphore;

use super::*;
use crate::partition::appending::{Acks, Origin};
use crate::partition::mirroring::PartitionMirrorStatus;
use crate::partition::moving::MoveProgress;
use crate::partition::reading::Isolation;
use crate::test_cluster::{ID, TestCluster, data_dir, read_request};
use ottla_base::ids::{BrokerId, KafkaUuid};
use ottla_metadata::{ClusterImage, Job, JobChange, JobKind, MetadataRecord, PartitionRegistration};
use ottla_records::{BatchBuilder, BatchHeader, key_hash, records};
use ottla_storage::engine::MemoryDisk;

/// Appends batches of about 100 KB, each with the keys `a` and `b`.
async fn produce(leader: &Arc<Partition>, batches: usize) {
    for _ in 0..batches {
        let mut batch = BatchBuilder::new(1);
        [b"a", b"b"].into_iter().for_each(|key| batch.push(1, Some(key), Some(&[7; 50_000]), &[]));
        assert!(leader.append(batch.build(), Origin::Client, Acks::Leader).is_ok());
    }
    leader.all_synced().await.unwrap();
}

fn erase_a(leader: &Partition) -> Jobs {
    let job = Job {
        id: 1,
        kind: JobKind::Erase,
        given_ms: 0,
        salt: 3,
        topic: ID.topic,
        topic_name: "t".into(),
        hashes: [key_hash(3, b"a")].into(),
        ends: vec![leader.end_for_order().unwrap()],
        brokers: Vec::new(),
    };
    ClusterImage::default().replay(&[MetadataRecord::Order(JobChange::Given(Arc::new(job)))]).orders
}

/// How many records with the keys `a` and `b` a reader gets.
async fn served(partition: &Arc<Partition>) -> (usize, usize) {
    let offsets = partition.offsets_if_any().unwrap();
    let mut keys = Vec::<Bytes>::new();
    let mut from = offsets.log_start;
    while from < offsets.log_end {
        for batch in partition.read(read_request(from, Isolation::LogEnd)).await.unwrap().batches {
            keys.extend(records(&batch).unwrap().into_iter().filter_map(|record| record.key));
            from = BatchHeader::parse(&batch).unwrap().next_offset();
        }
    }
    [b"a", b"b"].map(|key| keys.iter().filter(|found| found[..] == key[..]).count()).into()
}

async fn turn(partition: &Arc<Partition>, jobs: &Jobs, steps: u32) -> RewriteOutcome {
    partition.rewrite(jobs, steps, |_| async {}).await.unwrap()
}

fn led_by_1() -> TestCluster {
    let mut cluster = TestCluster::new(1);
    cluster.elect(1, &[1, 2, 3], &[1, 2, 3]);
    cluster
}

#[tokio::test]
async fn records_are_hidden_at_once_and_a_pass_goes_on_after_every_crash() {
    let mut cluster = led_by_1();
    produce(cluster.partition(1), 35).await;
    let jobs = erase_a(cluster.partition(1));
    produce(cluster.partition(1), 1).await;
    let bytes_before = cluster.partition(1).size().0;
    let mut crashes = 0;
    loop {
        cluster.partition(1).apply_jobs(&jobs, false);
        assert_eq!(served(cluster.partition(1)).await, (1, 36));
        if turn(cluster.partition(1), &jobs, 1).await == RewriteOutcome::Done {
            break;
        }
        let (done, written) = DiskWrite::new();
        cluster.partition(1).core.lock().log.as_ref().unwrap().when_written(done).unwrap();
        assert!(written.succeeded().await);
        cluster.crash(1);
        cluster.elect(1, &[1], &[1]);
        crashes += 1;
    }
    let leader = cluster.partition(1);
    assert!(crashes >= 4 && leader.core.lock().hidden().is_empty());
    assert_eq!(leader.rewritten().unwrap().removed, [(1, 35)].into());
    assert!((35 * 50_000..35 * 50_100).contains(&(bytes_before - leader.size().0)));
}

#[tokio::test]
async fn a_follower_stores_no_erased_record_of_a_leader_that_lacks_the_job() {
    let cluster = led_by_1();
    produce(cluster.partition(1), 3).await;
    cluster.partition(2).apply_jobs(&erase_a(cluster.partition(1)), false);
    cluster.catch_up(&[2, 3]).await;
    assert!(cluster.partition(2).core.lock().hidden().is_empty());
    assert_eq!((served(cluster.partition(2)).await, served(cluster.partition(3)).await), ((0, 3), (3, 3)));
}

#[tokio::test]
async fn a_replica_that_has_diverged_erases_beyond_the_end_and_can_still_truncate() {
    let mut cluster = led_by_1();
    produce(cluster.partition(1), 2).await;
    cluster.catch_up(&[2, 3]).await;
    produce(cluster.partition(1), 2).await;
    cluster.elect(2, &[2, 3], &[1, 2, 3]);
    let jobs = erase_a(cluster.partition(2));
    let old = cluster.partition(1);
    produce(cluster.partition(2), 1).await;
    [old, cluster.partition(2)].into_iter().for_each(|replica| replica.apply_jobs(&jobs, false));
    while turn(old, &jobs, 9).await != RewriteOutcome::Done {}
    assert_eq!(served(old).await, (0, 4));
    cluster.catch_up(&[1]).await;
    assert_eq!(served(old).await, (1, 3));
}

#[tokio::test]
async fn a_truncation_ends_the_steps_and_nothing_comes_back() {
    let mut cluster = led_by_1();
    produce(cluster.partition(1), 2).await;
    cluster.catch_up(&[2, 3]).await;
    produce(cluster.partition(1), 25).await;
    cluster.elect(2, &[2, 3], &[1, 2, 3]);
    let jobs = erase_a(cluster.partition(2));
    let old = cluster.partition(1);
    old.apply_jobs(&jobs, false);
    let truncate = |_| async { assert_eq!(cluster.fetch(1).await, Ok(false)) };
    assert_eq!(old.rewrite(&jobs, 9, truncate).await, Ok(RewriteOutcome::More));
    turn(old, &jobs, 0).await;
    assert_eq!(old.rewritten().unwrap().pass.map(|pass| pass.up_to), Some(4), "it would meet appends");
    while turn(old, &jobs, 9).await != RewriteOutcome::Done {}
    assert_eq!((served(old).await, cluster.ends(1).1), ((0, 2), 4));
}

#[tokio::test]
async fn a_move_copies_nothing_while_a_step_is_not_on_disk() {
    let cluster = led_by_1();
    let leader = cluster.partition(1);
    let target = data_dir(&cluster.env, &MemoryDisk::new(), KafkaUuid(10));
    produce(leader, 2).await;
    leader.core.lock().record_replacement();
    leader.move_to(&target, Ok(())).unwrap();
    assert_eq!(leader.continue_move(&Semaphore::new(1)).await, Ok(MoveProgress::Waiting));
    leader.core.lock().work = Default::default();
    assert_ne!(leader.continue_move(&Semaphore::new(1)).await, Ok(MoveProgress::Waiting));
}

#[tokio::test]
async fn a_mirror_does_not_copy_erased_records_again() {
    let cluster = led_by_1();
    let source = cluster.partition(1);
    let mirror = cluster.partition(2);
    produce(source, 3).await;
    let completed = MetadataRecord::Order(JobChange::Completed { id: 1, at_ms: 0 });
    let jobs = ClusterImage { orders: erase_a(source), ..ClusterImage::default() }.replay(&[completed]).orders;
    mirror.apply_jobs(&jobs, true);
    let leader = Some(BrokerId(2));
    let registration =
        PartitionRegistration { leader, leader_epoch: 9, partition_epoch: 9, ..cluster.registration.clone() };
    mirror.apply_mirrored(&registration, PartitionMirrorStatus::Copying { is_stopping: false });
    assert_eq!(mirror.append_mirrored(&mirror.mirror_position().unwrap(), cluster.bytes(1).await), Ok(6));
    assert!(mirror.core.lock().hidden().is_empty());
    assert_eq!(served(mirror).await, (0, 3));
}
