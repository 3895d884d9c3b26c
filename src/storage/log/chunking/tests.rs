//! Tests of merging and splitting chunks, and of deleting batches below the log start.

use super::*;
use crate::append_origin::AppendOrigin;
use crate::engine::{Engine, EngineOptions, MemoryDisk};
use crate::log::Incoming;
use crate::reserve::Reserve;
use crate::tail::TailCache;
use ottla_base::env::Env;
use ottla_base::ids::{KafkaUuid, TopicIdPartition};
use ottla_records::{BatchBuilder, Checked};

/// A log of batches with two records of `bytes` bytes each. The timestamp of a batch is its number.
async fn log_of(batches: i64, bytes: usize) -> PartitionLog {
    let engine = Engine::in_memory(&Env::real(), &MemoryDisk::new(), &EngineOptions::default());
    let tail = Arc::new(TailCache::new(0));
    let reserve = Arc::new(Reserve::new(0));
    let home = Arc::new(LogDirContext { directory: KafkaUuid(1), engine, tail, reserve });
    let id = TopicIdPartition { topic: KafkaUuid(1), partition: 0 };
    let mut log = PartitionLog::create(home, 1, id, &mut Write::new());
    for number in 0..batches {
        let mut builder = BatchBuilder::new(number);
        (0..2).for_each(|_| builder.push(number, None, Some(&vec![0; bytes]), &[]));
        let batch = builder.build();
        let origin = AppendOrigin::Coordinator;
        let checked = Checked::as_is(BatchHeader::parse(&batch).unwrap());
        let incoming = Incoming { batch, checked, now_ms: 0, epoch: 0, chunk_ms_max: i64::MAX, origin };
        log.append_leader(incoming, 0, |_| {}).unwrap();
    }
    reloaded(&log).await
}

async fn reloaded(log: &PartitionLog) -> PartitionLog {
    log.home.engine.write(Write::new()).await.unwrap();
    let stored = PartitionLog::open_all(&log.home).unwrap().remove(0);
    assert_eq!((&stored.closed, &stored.state), (&log.closed, &log.state));
    stored
}

#[tokio::test]
async fn old_chunks_are_joined_and_split_again() {
    let mut log = log_of(200, 250_000).await;
    let small = log.closed.clone();
    log.join_chunks((1 << 20, i64::MAX), 400).unwrap();
    assert_eq!(log.closed, small, "segment.bytes is the limit");
    log.join_chunks((1 << 30, 4), 200).unwrap();
    assert_eq!(log.chunks(), 25 + 50, "within periods, and below the high watermark");
    log.join_chunks((1 << 30, i64::MAX), 400).unwrap();
    let mut log = reloaded(&log).await;
    assert!(log.chunks() < 45 && log.closed.iter().all(|chunk| chunk.bytes <= log.bytes() / MERGED_DIVISOR));
    assert_eq!(log.timestamps(400).at_or_after(151).unwrap().map(|found| found.offset), Some(302));
    for chunk in log.closed.clone() {
        log.split_chunk(log.chunk_read(chunk).split().unwrap()).unwrap();
    }
    assert_eq!(reloaded(&log).await.closed, small);
}

#[tokio::test]
async fn batches_below_the_log_start_are_deleted_inside_a_chunk() {
    let mut log = log_of(5, 10).await;
    assert!(log.deleted_part().is_none());
    log.delete_before(5, |_| {}).unwrap();
    log.erase_before(log.deleted_part().unwrap().first_kept().unwrap()).unwrap();
    assert!(log.deleted_part().is_none());
    let mut bases = Vec::new();
    let visit = &mut |key: &[u8], _| (bases.extend(keys::base_of_batch(1, key)), true).1;
    reloaded(&log).await.home.engine.scan(Family::Batches, keys::all_batches(), visit).unwrap();
    assert_eq!(bases, [4, 6, 8]);
}
