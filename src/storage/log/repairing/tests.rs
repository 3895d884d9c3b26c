//! Damage in a log on a simulated disk: what an inspection finds, and which replacements are accepted.

use std::path::Path;

use super::*;
use crate::engine::{DiskFaults, Engine, EngineOptions, MemoryDisk};
use crate::log::Incoming;
use crate::reserve::Reserve;
use crate::tail::TailCache;
use ottla_base::env::Env;
use ottla_base::ids::{KafkaUuid, TopicIdPartition};
use ottla_records::{BatchBuilder, Checked, Timestamps};

const EPOCH: i32 = 3;
const EVERYTHING: Range<Offset> = 0..Offset::MAX;

/// A batch at `base` with two offsets, of which compaction has left `records`.
fn batch(base: Offset, records: usize, epoch: i32) -> Bytes {
    let mut builder = BatchBuilder::new(0);
    (0..records).for_each(|_| builder.push(0, Some(b"key"), Some(&[7; 2000]), &[]));
    ottla_records::stamp(builder.build(), base + 2 - records as Offset, epoch, Timestamps::Keep)
}

/// A log of ten batches, of which one is damaged, and its extent.
async fn damaged_log() -> (PartitionLog, DamagedExtent) {
    let options = EngineOptions {
        sync: true,
        value_file_bytes_max: 1 << 20,
        direct: false,
        preallocate: false,
        read_cache_bytes: 0,
    };
    let disk = MemoryDisk::new();
    let id = TopicIdPartition { topic: KafkaUuid(1), partition: 0 };
    let tail = Arc::new(TailCache::new(0));
    let reserve = Arc::new(Reserve::new(0));
    let engine = Engine::in_memory(&Env::real(), &disk, &options);
    let home = Arc::new(LogDirContext { directory: KafkaUuid(1), engine, tail, reserve });
    let mut log = PartitionLog::create(home, 1, id, &mut Write::new());
    for _ in 0..10 {
        let batch = batch(0, 2, EPOCH);
        let checked = Checked::as_is(BatchHeader::parse(&batch).unwrap());
        let origin = AppendOrigin::Client;
        let incoming = Incoming { batch, checked, now_ms: 0, epoch: EPOCH, chunk_ms_max: i64::MAX, origin };
        log.append_leader(incoming, 0, |_| {}).unwrap();
    }
    log.home.engine.write(Write::new()).await.unwrap();
    assert_eq!(LogSnapshot::of(&log).inspect(vec![EVERYTHING; 1]), Ok(Vec::new()));
    DiskFaults(&disk).flip_among(1, &|path: &Path| path.starts_with("values")).unwrap();
    let [extent] = LogSnapshot::of(&log).inspect(vec![EVERYTHING; 1]).unwrap().try_into().unwrap();
    assert_eq!(extent.offsets.end - extent.offsets.start, 2);
    (log, extent)
}

async fn splice(log: &mut PartitionLog, extent: &DamagedExtent, batches: &[Bytes]) {
    LogSnapshot::of(log).splice(extent, batches).unwrap().apply(log, |_| {}).unwrap();
    log.home.engine.write(Write::new()).await.unwrap();
    assert_eq!(LogSnapshot::of(log).inspect(vec![EVERYTHING; 1]), Ok(Vec::new()));
    let read = log.read_aside(0, 20, usize::MAX).run().unwrap();
    assert_eq!(read.iter().map(|batch| batch.len() as u64).sum::<u64>(), log.bytes());
}

#[tokio::test]
async fn a_log_without_gaps_takes_only_the_same_offsets_in_the_same_epoch() {
    let (mut log, extent) = damaged_log().await;
    let snapshot = LogSnapshot::of(&log);
    let base = extent.offsets.start;
    let mut changed = batch(base, 2, EPOCH).to_vec();
    changed[100] ^= 1;
    let wrong = [batch(base, 2, EPOCH + 1), batch(base + 1, 2, EPOCH), batch(base, 1, EPOCH), changed.into()];
    assert!(!snapshot.accepts(&extent, &[], false));
    assert!(!wrong.into_iter().any(|batch| snapshot.accepts(&extent, &[batch], false)));
    assert!(snapshot.accepts(&extent, &[batch(base, 2, EPOCH)], false));
    splice(&mut log, &extent, &[batch(base, 2, EPOCH)]).await;
    assert!(!log.compacted);
}

#[tokio::test]
async fn a_compacted_log_takes_fewer_records_only_where_it_has_compacted_itself() {
    let (mut log, extent) = damaged_log().await;
    let [same, fewer] = [2, 1].map(|records| [batch(extent.offsets.start, records, EPOCH)]);
    let mut accepts = |cleaned_to, extent: &DamagedExtent, batches: &[Bytes]| {
        log.finish_pass(cleaned_to, |_| {}).unwrap();
        LogSnapshot::of(&log).accepts(extent, batches, true)
    };
    assert!(accepts(0, &extent, &same));
    assert!(!accepts(0, &extent, &fewer), "the other replica may have dropped a tombstone");
    assert!(!accepts(20, &DamagedExtent { bytes: Some(100), ..extent.clone() }, &same), "this one may have");
    assert!(!accepts(20, &DamagedExtent { bytes: None, ..extent.clone() }, &same));
    assert!(accepts(20, &extent, &fewer));
    splice(&mut log, &extent, &fewer).await;
}

#[tokio::test]
async fn a_skipped_extent_leaves_an_empty_batch_at_its_last_offset() {
    let (mut log, extent) = damaged_log().await;
    let placeholders = LogSnapshot::of(&log).placeholders(&extent, 0).unwrap();
    splice(&mut log, &extent, &placeholders).await;
    let read = log.read_aside(extent.offsets.start, 20, 1).run().unwrap();
    let header = BatchHeader::parse(&read[0]).unwrap();
    assert_eq!((header.next_offset(), header.records_count, header.leader_epoch), (extent.offsets.end, 0, EPOCH));
    assert!(log.compacted);
}
