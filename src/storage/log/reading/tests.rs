//! Corrupts each byte of a data directory, and checks that a read returns either what was written or nothing.

use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};

use super::*;
use crate::append_origin::AppendOrigin;
use crate::engine::{EngineOptions, Write};
use crate::log::{Incoming, LogDirContext, PartitionLog};
use crate::reserve::Reserve;
use crate::tail::TailCache;
use ottla_base::env::Env;
use ottla_base::ids::{KafkaUuid, TopicIdPartition};
use ottla_records::{BatchBuilder, Checked};

/// No chunk is kept in memory, so that every read sees the disk.
const OPTIONS: EngineOptions =
    EngineOptions { sync: true, value_file_bytes_max: 1 << 20, direct: false, preallocate: true, read_cache_bytes: 0 };

/// A log whose last `tail_bytes` are kept in memory.
fn log_in(root: &Path, tail_bytes: usize) -> (Engine, PartitionLog) {
    let engine = Engine::open(&Env::real(), root, &OPTIONS).unwrap();
    let tail = Arc::new(TailCache::new(tail_bytes));
    let reserve = Arc::new(Reserve::new(0));
    let home = Arc::new(LogDirContext { directory: KafkaUuid(1), engine: engine.clone(), tail, reserve });
    let mut write = Write::new();
    let id = TopicIdPartition { topic: KafkaUuid(1), partition: 0 };
    let log = PartitionLog::create(home, 1, id, &mut write);
    engine.submit(write).unwrap();
    (engine, log)
}

/// Appends a batch with a value of `bytes` in `epoch`.
fn append(log: &mut PartitionLog, bytes: usize, epoch: LeaderEpoch) {
    let mut builder = BatchBuilder::new(1000);
    builder.push(1000, Some(b"key"), Some(&vec![b'v'; bytes]), &[]);
    let batch = builder.build();
    let header = BatchHeader::parse(&batch).unwrap();
    let checked = Checked::as_is(header);
    let origin = AppendOrigin::Client;
    let incoming = Incoming { batch, checked, now_ms: 0, epoch, chunk_ms_max: i64::MAX, origin };
    let (told, outcome) = mpsc::channel();
    log.append_leader(incoming, 0, move |fate| told.send(fate).unwrap()).unwrap();
    outcome.recv().unwrap().unwrap();
}

fn read(log: &PartitionLog, from: Offset) -> Result<Batches, ReadFailure> {
    log.read(from, log.log_end(), 1 << 20, true).expect_err("nothing is in memory").run()
}

fn value_file(root: &Path) -> PathBuf {
    root.join("values").join("0000000001.values")
}

#[test]
fn the_tail_cache_grows_for_a_consumer_but_not_for_a_read_aside() {
    const MIB: usize = 1 << 20;
    let root = tempfile::tempdir().unwrap();
    let (engine, mut log) = log_in(root.path(), 64 * MIB);
    let cached_after_appends = |log: &mut PartitionLog| {
        (0..8).for_each(|_| append(log, MIB, 0));
        log.home.tail.bytes()
    };
    let unread = cached_after_appends(&mut log);
    let aside = log.read_aside(0, log.log_end(), 1).run().unwrap();
    assert_eq!(cached_after_appends(&mut log), unread);
    assert_eq!(read(&log, 0).unwrap(), aside);
    assert!(cached_after_appends(&mut log) > 8 * MIB);
    engine.close(true);
}

#[test]
fn a_byte_flipped_anywhere_is_never_given_out() {
    let root = tempfile::tempdir().unwrap();
    let (engine, mut log) = log_in(root.path(), 0);
    for (bytes, epoch) in [(600, 3), (10, 3), (700, 5)] {
        append(&mut log, bytes, epoch);
    }
    let written = read(&log, 0).unwrap();
    assert_eq!(written.len(), 3);
    let sound = std::fs::read(value_file(root.path())).unwrap();
    let end = sound.iter().rposition(|byte| *byte != 0).unwrap();
    let mut refused = 0;
    for at in 0..end {
        let mut changed = sound.clone();
        changed[at] ^= 1 << (at % 8);
        std::fs::write(value_file(root.path()), changed).unwrap();
        for from in 0..3 {
            match read(&log, from) {
                Ok(found) => assert_eq!(found, written[from as usize..from as usize + found.len()], "byte {at}"),
                Err(ReadFailure::Corrupt(_)) => refused += 1,
                Err(other) => panic!("byte {at}: {other}"),
            }
        }
    }
    let placed: usize = written.iter().map(Bytes::len).sum();
    assert_eq!(refused, placed, "each byte of a batch hides that batch, and only that");
    engine.close(true);
}

#[test]
fn a_reader_of_the_disk_finds_the_next_records_in_memory() {
    const TAIL_BYTES: usize = 16 << 20;
    let root = tempfile::tempdir().unwrap();
    let (engine, mut log) = log_in(root.path(), TAIL_BYTES);
    let append_some = |log: &mut PartitionLog| (0..30).for_each(|_| append(log, TAIL_BYTES / 2 / 30, 0));
    append_some(&mut log);
    assert!(log.read(0, 30, TAIL_BYTES, true).is_err(), "without readers, little is cached");
    append_some(&mut log);
    assert!(log.read(30, 60, TAIL_BYTES, true).is_ok_and(|found| !found.is_empty()));
    engine.close(true);
}

#[test]
fn what_lies_before_a_corrupt_batch_is_read() {
    let root = tempfile::tempdir().unwrap();
    let (engine, mut log) = log_in(root.path(), 0);
    for _ in 0..3 {
        append(&mut log, 600, 0);
    }
    let mut bytes = std::fs::read(value_file(root.path())).unwrap();
    let second = bytes.windows(600).enumerate().filter(|(_, window)| window.iter().all(|byte| *byte == b'v'));
    let second = second.map(|(at, _)| at).nth(1).unwrap();
    bytes[second + 300] = 0;
    std::fs::write(value_file(root.path()), bytes).unwrap();
    assert_eq!(read(&log, 0).unwrap().len(), 1);
    let failure = read(&log, 1).unwrap_err();
    assert_eq!(failure.code(), ErrorCode::CorruptMessage, "{failure}");
    assert_eq!(read(&log, 2).unwrap().len(), 1, "what lies behind it is there");
    assert_eq!(log.timestamps(3).at_or_after(1000).unwrap().map(|found| found.offset), Some(0));
    engine.close(true);
}
