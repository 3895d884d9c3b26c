//! Arranging beside writers, and ended half-way.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;

use super::*;
use crate::engine::tests::killed;
use crate::engine::value_format::ValuePlace;
use crate::engine::{Engine, EngineOptions, Op, examine_values};
use crate::keys::{self, Family};

const OPTIONS: EngineOptions = EngineOptions {
    sync: true,
    value_file_bytes_max: 1 << 16,
    direct: true,
    preallocate: true,
    read_cache_bytes: 8 << 20,
};
const PARTITIONS: u32 = 20;
const BATCH_BYTES: usize = 1000;

/// Whatever lies in closed files is arranged.
pub(in crate::engine) const ALWAYS: Arrangement =
    Arrangement { files: 1, files_min: 1, partitions_min: 0, run_bytes: u64::MAX, gain_min: 0 };

fn batch_of(partition: u32, base: i64, fill: u8) -> Bytes {
    let mut batch = vec![fill; BATCH_BYTES];
    batch[..4].copy_from_slice(&partition.to_be_bytes());
    batch[4..12].copy_from_slice(&base.to_be_bytes());
    Bytes::from(batch)
}

fn open(root: &Path) -> Engine {
    Engine::open(&Env::real(), root, &OPTIONS).unwrap()
}

fn write(engine: &Engine, ops: Vec<Op>) {
    engine.0.lane.write_alone(ops).unwrap();
}

type Model = BTreeMap<Vec<u8>, Bytes>;

/// Appends to all partitions in turn.
fn append(engine: &Engine, model: &mut Model, bases: std::ops::Range<i64>, fill: u8) {
    for base in bases {
        let mut ops = Vec::new();
        for partition in 0..PARTITIONS {
            let (key, batch) = (keys::batch(partition, base), batch_of(partition, base, fill));
            model.insert(key.as_slice().to_vec(), batch.clone());
            ops.push(Op::Put(Family::Batches, key, batch));
        }
        write(engine, ops);
    }
}

fn stored(engine: &Engine) -> Model {
    let mut stored = Model::new();
    engine
        .scan(Family::Batches, keys::all_batches(), &mut |key, batch| {
            stored.insert(key.to_vec(), batch);
            true
        })
        .unwrap();
    stored
}

/// Arranges whatever lies in closed files, several together.
fn arrange_all(engine: &Engine) {
    while engine.arrange(&Env::real(), &Arrangement { files: 8, files_min: 8, ..ALWAYS }, u64::MAX).unwrap() {}
}

fn value_files(root: &Path) -> usize {
    std::fs::read_dir(root.join("values")).unwrap().count()
}

#[test]
fn it_pays_for_many_partitions_in_short_runs() {
    let sample = |partitions: u32, length: u32| -> Vec<PlacedBatch> {
        let place = |base: i64| ValuePlace { file: 1, at: base as u64, length };
        (0..400).map(|base| (keys::batch(base as u32 % partitions, base), place(base))).collect()
    };
    let (rules, bytes) = (Arrangement::default(), 1 << 30);
    assert!(rules.is_worthwhile(&sample(100, 16_384), bytes));
    assert!(!rules.is_worthwhile(&sample(100, 16_384), 4 << 20), "they would not be longer");
    assert!(!rules.is_worthwhile(&sample(6, 16_384), bytes), "consumers use all they read");
    assert!(!rules.is_worthwhile(&sample(100, 1 << 20), bytes), "one is enough for a read");
    assert!(!rules.is_worthwhile(&[], bytes));
}

#[test]
fn batches_of_a_partition_lie_side_by_side_and_the_old_files_are_gone() {
    let root = tempfile::tempdir().unwrap();
    let engine = open(root.path());
    let mut model = Model::new();
    append(&engine, &mut model, 0..100, 1);
    let files = value_files(root.path());
    arrange_all(&engine);
    // Each time, the lane begins a new file.
    assert!(value_files(root.path()) <= files + files / 8, "{files}");
    assert!(engine.arranged_bytes() >= (model.len() * BATCH_BYTES) as u64 / 2);
    assert!(stored(&engine) == model);
    // A file of copies is not arranged again.
    let copied = engine.arranged_bytes();
    append(&engine, &mut model, 100..101, 1);
    arrange_all(&engine);
    assert_eq!(engine.arranged_bytes(), copied);
    engine.close(true);
    drop(engine);
    assert_eq!(examine_values(&root.path().join("values")).unwrap(), []);
    let engine = open(root.path());
    assert!(stored(&engine) == model);
    arrange_all(&engine);
    assert_eq!(engine.arranged_bytes(), 0, "not after a start either");
    engine.close(true);
}

#[test]
fn what_is_written_or_deleted_meanwhile_counts() {
    let root = tempfile::tempdir().unwrap();
    let engine = open(root.path());
    let mut model = Model::new();
    append(&engine, &mut model, 0..200, 1);
    let rules = Arrangement { files: 4, files_min: 2, ..ALWAYS };
    let arrange = || (0..10).all(|_| engine.arrange(&Env::real(), &rules, u64::MAX).unwrap());
    std::thread::scope(|scope| {
        let arranging = scope.spawn(arrange);
        let mut round = 0;
        while !arranging.is_finished() || round < 10 {
            // Compaction writes a batch anew, retention deletes the first ones.
            append(&engine, &mut model, round * 7 % 200..round * 7 % 200 + 1, 2);
            let range = (keys::batch(round as u32 % PARTITIONS, 0), keys::batch(round as u32 % PARTITIONS, round % 50));
            model.retain(|key, _| !(range.0.as_slice()..range.1.as_slice()).contains(&key.as_slice()));
            write(&engine, vec![Op::DeleteRange(Family::Batches, range.0, range.1)]);
            round += 1;
        }
    });
    assert!(stored(&engine) == model);
    engine.reclaim(u64::MAX).unwrap();
    assert!(stored(&engine) == model);
    engine.close(true);
}

#[test]
fn whatever_ends_it_half_way_loses_nothing() {
    let mut model = Model::new();
    for step in 0..12 {
        let root = tempfile::tempdir().unwrap();
        let engine = open(root.path());
        append(&engine, &mut model, 0..60, 1);
        std::thread::scope(|scope| {
            let arranging =
                scope.spawn(|| engine.arrange(&Env::real(), &Arrangement { files: 12, ..ALWAYS }, u64::MAX));
            // A step is a part of the copies, or of the rows that follow.
            while !arranging.is_finished() && engine.arranged_bytes() + engine.groups() < 60 + step {
                std::thread::yield_now();
            }
            engine.give_up(StorageFailure("killed".into()));
        });
        let killed = killed(root.path());
        engine.close(true);
        let engine = open(killed.path());
        assert!(stored(&engine) == model, "step {step}");
        engine.reclaim(u64::MAX).unwrap();
        arrange_all(&engine);
        assert!(stored(&engine) == model, "step {step}");
        engine.close(true);
    }
}
