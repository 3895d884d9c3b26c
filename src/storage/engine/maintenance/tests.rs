//! Tests of what sealing and space reclamation do to the files, and what they cost. The simulation tests them under
//! faults.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::engine::block_rows::visit_blocks;
use crate::engine::blocks::SealedBlock;
use crate::engine::capacity::SortCapacity;
use crate::engine::value_format::{SEALED, SPARE};
use crate::engine::{Engine, EngineOptions, Lifetime, MaintenanceRules, MemoryDisk, ReadOnlyEngine, Write, batch_rows};
use crate::findings::Severity;
use crate::keys::{self, Family, LogNumber};
use ottla_base::env::Env;
use ottla_base::env::memory::MemoryNetwork;
use ottla_base::ids::KafkaUuid;
use ottla_records::{BatchBuilder, Timestamps};

mod layout;

const FILE_BYTES: u64 = 1 << 20;

fn options() -> EngineOptions {
    EngineOptions { value_file_bytes_max: FILE_BYTES, preallocate: false, ..EngineOptions::default() }
}

/// Each ten logs are a topic. Those from 100 on expire after a minute, and those from 200 on after an hour.
fn rules() -> MaintenanceRules {
    let lifetime = |log: LogNumber| {
        let retention_ms = [-1, 60_000, 3_600_000][log as usize / 100];
        (log, Lifetime { topic: KafkaUuid((log / 10).into()), retention_ms, retention_bytes: -1, is_compacted: false })
    };
    MaintenanceRules { lifetimes: Arc::new(move || (0..300).map(lifetime).collect()), ..MaintenanceRules::default() }
}

fn batch(base: i64, bytes: usize) -> Bytes {
    let mut batch = BatchBuilder::new(base);
    batch.push(base, None, Some(&vec![b'v'; bytes]), &[]);
    ottla_records::stamp(batch.build(), base, 0, Timestamps::Keep)
}

struct Rig {
    env: Env,
    engine: Engine,
}

impl Rig {
    fn new() -> Rig {
        let env = Env::simulated(1, 0, MemoryNetwork::new().host("rig"));
        Rig { engine: Engine::in_memory(&env, &MemoryDisk::new(), &options()), env }
    }

    /// As with a memory limit that leaves nothing for sorting: files wait for the seal delay, and are read back.
    fn hold_nothing(&self) {
        let store = &self.engine.0.store;
        *store.capacity.lock() = SortCapacity::new(FILE_BYTES, 0);
        store.held.set_limits(Default::default());
    }

    /// One commit for each offset, with a batch for each log.
    async fn append(&self, logs: Range<LogNumber>, offsets: Range<i64>, bytes: usize) {
        for base in offsets {
            let mut write = Write::new();
            logs.clone().for_each(|log| write.put_checked(keys::batch(log, base), batch(base, bytes)));
            self.engine.write(write).await.unwrap();
        }
    }

    /// As [`Rig::append`], but too slowly to count as a burst: a tenth of a second for every ten offsets.
    async fn trickle(&self, logs: Range<LogNumber>, offsets: Range<i64>, bytes: usize) {
        for base in offsets.clone().step_by(10) {
            self.append(logs.clone(), base..offsets.end.min(base + 10), bytes).await;
            self.env.sleep(Duration::from_millis(100)).await;
        }
    }

    async fn delete(&self, logs: Range<LogNumber>, end: i64) {
        let mut write = Write::new();
        logs.for_each(|log| write.delete_range(Family::Batches, (keys::batch(log, 0), keys::batch(log, end))));
        self.engine.write(write).await.unwrap();
    }

    /// Runs maintenance as the broker does.
    async fn wait(&self, seconds: u64) {
        for _ in 0..seconds {
            while self.engine.keep_up(rules()).await.unwrap() {}
            self.env.sleep(Duration::from_secs(1)).await;
        }
        assert_eq!(self.engine.audit(), Ok(Vec::new()));
    }

    fn blocks(&self, log: LogNumber) -> Vec<SealedBlock> {
        let mut blocks = Vec::new();
        let ids = batch_rows::id_in(log, 0)..batch_rows::id_in(log + 1, 0);
        visit_blocks(&*self.engine.0.store.view().unwrap(), &ids, |block| (blocks.push(block), true).1).unwrap();
        blocks
    }
}

#[tokio::test(start_paused = true)]
async fn batches_of_a_partition_lie_side_by_side_and_the_old_files_are_gone() {
    let rig = Rig::new();
    rig.hold_nothing();
    rig.trickle(0..20, 0..500, 130).await;
    rig.wait(24).await;
    assert_eq!(rig.blocks(3), []);
    rig.wait(2).await;
    let figures = rig.engine.figures();
    assert_eq!((rig.blocks(3).len(), figures.arranged_bytes), (1, figures.appended_bytes));
    assert!(figures.unsealed_bytes < 10_000, "{figures:?}");
    assert_ne!(rig.blocks(3)[0].place.file, rig.blocks(13)[0].place.file, "large topics have their own files");
    rig.wait(100).await;
    assert_eq!(rig.engine.figures().arranged_bytes, figures.arranged_bytes, "a batch is copied once");
}

#[tokio::test(start_paused = true)]
async fn a_burst_is_sealed_whole_as_soon_as_it_ends() {
    for (offsets, holds) in (200..=1400).step_by(150).flat_map(|offsets| [(offsets, false), (offsets, true)]) {
        let rig = Rig::new();
        if !holds {
            rig.hold_nothing();
        }
        rig.append(0..20, 0..offsets, 130).await;
        rig.wait(3).await;
        let figures = rig.engine.figures();
        assert!(figures.unsealed_bytes < FILE_BYTES / 64, "{offsets} offsets: {figures:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn what_lies_together_or_expires_soon_is_not_copied() {
    for (logs, is_copied) in [(0..2, false), (100..120, false), (0..20, true)] {
        let rig = Rig::new();
        rig.append(logs.clone(), 0..900 / logs.len() as i64, 1000).await;
        rig.wait(32).await;
        let blocks = rig.blocks(logs.start);
        assert!(!blocks.is_empty() && blocks.iter().all(|block| (block.place.file & SEALED != 0) == is_copied));
        rig.delete(logs, 1000).await;
        rig.wait(1).await;
        assert_eq!(rig.engine.figures().files, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_deletion_costs_the_same_beside_ten_times_as_much() {
    let mut costs = Vec::new();
    for stored in [100, 1000] {
        let rig = Rig::new();
        rig.append(0..30, 0..stored, 130).await;
        rig.wait(100).await;
        rig.append(20..40, stored..stored + 200, 130).await;
        rig.wait(100).await;
        let before = rig.engine.figures();
        rig.delete(30..40, i64::MAX).await;
        rig.wait(100).await;
        let after = rig.engine.figures();
        assert_eq!((after.dead_bytes, after.files < before.files), (0, true));
        costs.push((after.rows_read - before.rows_read, after.sealed_bytes - before.sealed_bytes));
    }
    assert!(costs[1].0 <= costs[0].0 * 3 / 2 && costs[1].1 == 0, "{costs:?}");
}

#[tokio::test(start_paused = true)]
async fn a_few_deleted_batches_leave_within_the_allowance_or_the_longest_delay() {
    let rig = Rig::new();
    rig.append(0..10, 0..5000, 130).await;
    rig.wait(100).await;
    let sealed = rig.engine.figures().sealed_bytes;
    rig.delete(0..10, 1).await;
    rig.wait(40).await;
    let figures = rig.engine.figures();
    let copied = figures.sealed_bytes - sealed;
    assert!(figures.dead_bytes > 0 && (1..=2 * FILE_BYTES + 8192).contains(&copied), "{copied}: {figures:?}");
    rig.env.sleep(rules().reclaim_delay_max).await;
    rig.wait(1).await;
    assert_eq!(rig.engine.figures().dead_bytes, 0);
}

#[tokio::test(start_paused = true)]
async fn an_optional_rewrite_that_gives_way_does_not_extend_the_longest_delay() {
    let rig = Rig::new();
    rig.append(0..10, 0..400, 130).await;
    rig.wait(100).await;
    rig.delete(0..10, 1).await;
    rig.wait(1).await;
    rig.env.sleep(rules().seal_delay).await;
    let before = rig.engine.figures();
    let burst = async {
        rig.env.sleep(Duration::from_millis(15)).await;
        rig.append(50..51, 0..1, 2 * FILE_BYTES as usize).await;
    };
    tokio::join!(rig.engine.keep_up(rules()), burst).0.unwrap();
    assert!(rig.engine.figures().dead_bytes > before.dead_bytes, "the rewrite has copied only a part of the file");
    while rig.engine.keep_up(MaintenanceRules { reclaim_delay_max: rules().seal_delay, ..rules() }).await.unwrap() {}
    assert_eq!(rig.engine.figures().dead_bytes, 0);
}

#[tokio::test]
async fn any_changed_byte_of_a_sealed_file_is_found() {
    let root = tempfile::tempdir().unwrap();
    let env = Env::real();
    let rig = Rig { engine: Engine::open(&env, root.path(), &options()).unwrap(), env };
    rig.append(0..2, 0..5, 30).await;
    assert!(crate::engine::tests::seal_all(&rig.engine));
    rig.engine.close(true);
    drop(rig);
    let is_damaged = || {
        let mut findings = Vec::new();
        ReadOnlyEngine::open(root.path(), true, &mut findings).unwrap();
        findings.iter().any(|finding| finding.severity == Severity::Damage)
    };
    assert!(!is_damaged());
    let path = root.path().join("sealed/0000000001.sealed");
    let sound = std::fs::read(&path).unwrap();
    for at in (0..sound.len()).filter(|at| at % 41 == 0 || *at < 20 || at + 20 >= sound.len()) {
        let mut changed = sound.clone();
        changed[at] ^= 1 << (at % 8);
        std::fs::write(&path, changed).unwrap();
        assert!(is_damaged(), "byte {at}");
    }
    std::fs::remove_file(&path).unwrap();
    assert!(is_damaged());
    let engine = Engine::open(&Env::real(), root.path(), &options()).unwrap();
    let failure = engine.scan(Family::Batches, keys::all_batches(), &mut |_, _| true).unwrap_err();
    assert!(failure.0.ends_with("0000000001.sealed is missing"), "{failure}");
    engine.close(true);
}

#[tokio::test]
async fn consumers_of_large_blocks_read_each_batch_once_and_in_order() {
    const BATCHES: i64 = 600;
    let root = tempfile::tempdir().unwrap();
    let env = Env::real();
    let options = EngineOptions { value_file_bytes_max: 8 << 20, read_cache_bytes: 8 << 20, ..options() };
    let rig = Rig { engine: Engine::open(&env, root.path(), &options).unwrap(), env };
    rig.append(0..5, 0..BATCHES, 9000).await;
    for is_sealed in [false, true] {
        assert!(!is_sealed || crate::engine::tests::seal_all(&rig.engine));
        for (log, bytes_max) in [(0, 1 << 20), (1, 100_000), (4, 3 << 20)] {
            let mut next = 0;
            while next < BATCHES {
                let range = (keys::batch(log, 0), keys::batches_end(log));
                let mut bytes = 0;
                let read = rig.engine.batches_from_floor(range, keys::batch(log, next), bytes_max, &mut |_, found| {
                    assert!(found == batch(next, 9000), "offset {next} of log {log}");
                    bytes += found.len();
                    next += i64::from(bytes <= bytes_max);
                    bytes <= bytes_max
                });
                assert!(read.is_ok() && bytes > 0);
            }
        }
    }
    rig.engine.close(true);
}

/// An engine that keeps spares.
async fn with_spares() -> (Rig, MemoryDisk) {
    let env = Env::simulated(1, 0, MemoryNetwork::new().host("rig"));
    let disk = MemoryDisk::new();
    let rig = Rig { engine: Engine::in_memory(&env, &disk, &EngineOptions { preallocate: true, ..options() }), env };
    rig.wait(1).await;
    (rig, disk)
}

/// Begins log 1 with a planted value.
async fn plant(rig: &Rig) {
    let mut write = Write::new();
    let mut secret = BatchBuilder::new(0);
    secret.push(0, None, Some(b"planted"), &[]);
    write.put_checked(keys::batch(1, 0), secret.build());
    rig.engine.write(write).await.unwrap();
}

/// The files that hold the planted value.
fn holders(disk: &MemoryDisk) -> Vec<PathBuf> {
    let holding = disk.files().into_iter().filter(|(_, file)| file.windows(7).any(|window| window == b"planted"));
    holding.map(|(path, _)| path).collect()
}

#[tokio::test(start_paused = true)]
async fn a_purge_reaches_the_open_file_and_sealed_files_but_not_other_topics() {
    // Logs 0 and 1 are sealed in place, and 0 to 19 are copied. The waits leave the batch unsealed, or seal it.
    for (logs, seconds) in [(0..2, 0), (0..2, 40), (0..20, 0), (0..20, 40)] {
        let (rig, disk) = with_spares().await;
        rig.hold_nothing();
        plant(&rig).await;
        rig.append(logs.clone(), 1..4000 / i64::from(logs.end), 900).await;
        rig.wait(seconds).await;
        rig.delete(1..2, 1).await;
        rig.delete(15..16, 2).await;
        rig.wait(1).await;
        assert!(!holders(&disk).is_empty());
        let foreign = rig.blocks(14);
        let (purged, ()) = tokio::join!(rig.engine.purge([KafkaUuid(0)].into()), rig.wait(2));
        assert_eq!((purged, holders(&disk)), (Ok(()), Vec::new()), "{logs:?} {seconds}");
        assert!(rig.blocks(14).starts_with(&foreign));
        for base in 1..4000 / i64::from(logs.end) {
            assert_eq!(rig.engine.value(Family::Batches, &keys::batch(1, base)), Ok(Some(batch(base, 900))));
        }
    }
}

fn has_spare(disk: &MemoryDisk) -> bool {
    holders(disk).iter().any(|path| path.to_string_lossy().ends_with(SPARE))
}

/// An engine with the planted value in a sealed file and in a spare.
async fn with_planted_spare() -> (Rig, MemoryDisk) {
    let (rig, disk) = with_spares().await;
    // The value lies far behind the start of its file, where a reuse overwrites it late.
    rig.trickle(2..22, 0..26, 900).await;
    assert!(rig.engine.0.store.values.end().at > 16 << 10);
    plant(&rig).await;
    for base in (26..100).take_while(|_| !has_spare(&disk)) {
        rig.append(2..22, base..base + 1, 900).await;
        rig.wait(1).await;
    }
    assert!(has_spare(&disk));
    (rig, disk)
}

#[tokio::test(start_paused = true)]
async fn the_old_bytes_of_a_reused_file_go_when_producers_stop() {
    for logs in [30..30, 30..31] {
        let (rig, disk) = with_planted_spare().await;
        while rig.engine.keep_up(MaintenanceRules { seals_all: true, ..rules() }).await.unwrap() {}
        rig.append(logs.clone(), 0..1, 10).await;
        assert_eq!((has_spare(&disk), holders(&disk).len()), (false, 2));
        rig.wait(70).await;
        assert_eq!(holders(&disk).len(), 1, "{logs:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_purge_reaches_a_spare_and_the_file_that_was_made_of_one() {
    for is_reused in [false, true] {
        let (rig, disk) = with_planted_spare().await;
        if is_reused {
            rig.engine.0.store.values.request_roll();
        }
        rig.delete(1..2, 1).await;
        assert_eq!((has_spare(&disk), holders(&disk).len()), (!is_reused, 2));
        let (purged, ()) = tokio::join!(rig.engine.purge([KafkaUuid(0)].into()), rig.wait(2));
        assert_eq!((purged, holders(&disk)), (Ok(()), Vec::new()));
    }
}
