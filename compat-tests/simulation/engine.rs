//! The storage engine alone, beside a model: appends, deletions and compactions while it seals, merges and reclaims,
//! on a disk that is slow or saturated, fills up, flips bits and loses power.
//!
//! What must hold: after a power cut the batches are those of some prefix of the writes that has all acknowledged ones;
//! every read returns what the model has; the engine's counts agree with a full pass; deleted batches leave the disk;
//! and a changed bit never makes a batch vanish or pass for sound.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use ottla::env::Env;
use ottla::env::memory::MemoryNetwork;
use ottla::ids::KafkaUuid;
use ottla::records::{self, BatchBuilder, Timestamps};
use ottla::storage::engine::{Engine, EngineOptions, Lifetime, MemoryDisk, Op, UpkeepRules as MaintenanceRules, Write};
use ottla::storage::keys::{self, Family, Key};
use ottla_storage::engine::EngineLayout;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha12Rng;

const LOGS: u32 = 6;
const FILE_BYTES: u64 = 32 << 10;
const RECLAIM_DELAY_MAX: Duration = Duration::from_secs(3);
/// Every batch has a text of its own, which begins with this.
const MARK: &[u8] = b"#batch#";

type Batches = BTreeMap<Key, Bytes>;

/// What a run has done.
#[derive(Default)]
pub struct EngineRun {
    pub power_cuts: u64,
    pub sealed_bytes: u64,
    pub reads: u64,
    /// Reads while some batches waited to be sorted.
    pub unsorted_reads: u64,
}

struct World {
    rng: ChaCha12Rng,
    disk: MemoryDisk,
    options: EngineOptions,
    rules: MaintenanceRules,
    /// The batches when the engine was opened, the writes since, and the batches after all of them.
    opened: Batches,
    writes: Vec<Vec<Op>>,
    model: Batches,
    /// Where the last append to each log has ended, since the engine was opened.
    ends: BTreeMap<u32, i64>,
    /// The number of writes before `writes`, and of those that were acknowledged.
    earlier: u64,
    acknowledged: Arc<AtomicU64>,
    batches_made: u64,
    /// Values that are no batches are stored, too. They cannot be told from damaged ones, so then no bits flip.
    has_other_values: bool,
    done: EngineRun,
}

pub fn run_engine(seed: u64) -> Result<EngineRun, String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let outcome = runtime.expect("a runtime").block_on(World::new(seed).run());
    outcome.map_err(|what| format!("seed {seed}: {what}"))
}

fn apply(batches: &mut Batches, ops: &[Op]) {
    for op in ops {
        match op {
            Op::PutChecked(key, batch) | Op::Put(Family::Batches, key, batch) => {
                _ = batches.insert(*key, batch.clone())
            }
            Op::Delete(Family::Batches, key) => _ = batches.remove(key),
            Op::DeleteRange(Family::Batches, from, to) => batches.retain(|key, _| !(from..to).contains(&key)),
            _ => {}
        }
    }
}

fn stored(engine: &Engine) -> Result<Vec<(Key, Bytes)>, String> {
    let mut found = Vec::new();
    let scanned = engine.scan(Family::Batches, keys::all_batches(), &mut |key, batch| {
        found.extend(Key::from_slice(key).map(|key| (key, batch)));
        true
    });
    scanned.map(|()| found).map_err(|failure| failure.0)
}

fn compare<'a>(found: &[(Key, Bytes)], expected: impl Iterator<Item = (&'a Key, &'a Bytes)>) -> Result<(), String> {
    let mut expected = expected.map(|(key, batch)| (*key, batch.clone()));
    let shown = |batch: Option<&(Key, Bytes)>| batch.map(|(key, batch)| (key.as_slice().to_vec(), batch.len()));
    for index in 0..=found.len() {
        let next = expected.next();
        if found.get(index) != next.as_ref() {
            return Err(format!("read {:?} where the model has {:?}", shown(found.get(index)), shown(next.as_ref())));
        }
    }
    Ok(())
}

fn marks(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    bytes.windows(MARK.len() + 8).filter(|text| text[0] == b'#' && text.starts_with(MARK))
}

impl World {
    fn new(seed: u64) -> World {
        let mut rng = ChaCha12Rng::seed_from_u64(seed);
        let sync = rng.random_ratio(4, 5);
        let read_cache_bytes = if rng.random_ratio(1, 4) { 4 << 20 } else { 0 };
        let options = EngineOptions { sync, value_file_bytes_max: FILE_BYTES, read_cache_bytes, ..Default::default() };
        let lifetime = |log: u32| {
            let topic = KafkaUuid(u128::from(log / 3));
            let retention_ms = if log == 1 { 1000 } else { -1 };
            (log, Lifetime { topic, retention_ms, retention_bytes: -1, is_compacted: log == 2 })
        };
        let rules = MaintenanceRules {
            seal_delay: Duration::from_millis(rng.random_range(0..600)),
            reclaim_delay_max: RECLAIM_DELAY_MAX,
            may_arrange: rng.random_ratio(9, 10),
            lifetimes: Arc::new(move || (1..LOGS).map(lifetime).collect()),
            ..MaintenanceRules::default()
        };
        let disk = MemoryDisk::new();
        let has_other_values = rng.random_ratio(1, 3);
        let (opened, writes, model, ends, acknowledged, done) = Default::default();
        World {
            rng,
            disk,
            options,
            rules,
            opened,
            writes,
            model,
            ends,
            earlier: 0,
            acknowledged,
            batches_made: 0,
            has_other_values,
            done,
        }
    }

    async fn run(mut self) -> Result<EngineRun, String> {
        for _ in 0..self.rng.random_range(2..8) {
            let (env, engine) = self.open()?;
            for _ in 0..self.rng.random_range(10..150) {
                self.step(&env, &engine).await?;
            }
            self.done.sealed_bytes += engine.figures().arranged_bytes;
            env.abort_all();
            // A killed process leaves its unsynced writes to the next one.
            if self.rng.random_ratio(4, 5) {
                self.disk.tear(self.rng.random_range(0..3), self.rng.random());
                self.done.power_cuts += 1;
            }
            tokio::task::yield_now().await;
        }
        let (env, engine) = self.open()?;
        env.sleep(5 * RECLAIM_DELAY_MAX).await;
        self.check(&engine)?;
        self.check_erased()?;
        engine.close(false);
        env.sleep(RECLAIM_DELAY_MAX).await;
        if !self.has_other_values {
            self.check_flipped(&env)?;
        }
        Ok(self.done)
    }

    /// Opens the engine, finds out which writes have survived, and starts the upkeep.
    fn open(&mut self) -> Result<(Env, Engine), String> {
        let wall_ms = 1_000_000 + 60_000 * self.done.power_cuts as i64;
        let env = Env::simulated(self.rng.random(), wall_ms, MemoryNetwork::new().host("engine"));
        self.ends.clear();
        self.disk.flip_every(0);
        self.disk.set_capacity(None);
        self.disk.set_delay_max(Duration::from_millis([0, 3, 20][self.rng.random_range(0..3)]));
        let engine = Engine::on_disk(&env, &self.disk, &self.options).map_err(|failure| failure.0)?;
        let row = engine.value(Family::State, &keys::format()).map_err(|failure| failure.0)?;
        let count = row.and_then(|row| row.first_chunk().copied()).map_or(0, u64::from_be_bytes);
        let least = if self.options.sync { self.acknowledged.load(Ordering::Relaxed) } else { self.earlier };
        if count < least {
            return Err(format!("{count} writes have survived, and {least} were acknowledged"));
        }
        self.writes.drain(..).take((count - self.earlier) as usize).for_each(|ops| apply(&mut self.opened, &ops));
        self.model = self.opened.clone();
        self.earlier = count;
        self.acknowledged = Arc::new(count.into());
        self.check(&engine)?;
        if self.rng.random_ratio(3, 4) {
            EngineLayout(&engine).allow_packed_rows();
        }
        if self.rng.random_ratio(1, 3) {
            EngineLayout(&engine).assume_saturated();
        }
        let kept = engine.clone();
        let rules = self.rules.clone();
        let clock = env.clone();
        env.spawn(async move {
            loop {
                // A full disk makes it fail, and the next run has to go on from there.
                let _ = kept.keep_up(rules.clone()).await;
                clock.sleep(Duration::from_millis(clock.random_below(200))).await;
            }
        });
        Ok((env, engine))
    }

    fn check(&self, engine: &Engine) -> Result<(), String> {
        compare(&stored(engine)?, self.model.iter())?;
        engine.audit().map_err(|failure| failure.0)?.into_iter().next().map_or(Ok(()), Err)
    }

    async fn step(&mut self, env: &Env, engine: &Engine) -> Result<(), String> {
        let log = self.rng.random_range(1..=LOGS);
        let bases: Vec<i64> = self.bases(log).collect();
        let end = bases.last().map_or(0, |last| last + 3);
        let from = self.rng.random_range(0..=end);
        let to = self.rng.random_range(0..=end);
        let range = |from: i64, to: i64| Op::DeleteRange(Family::Batches, keys::batch(log, from), keys::batch(log, to));
        let ops = match self.rng.random_range(0..100) {
            0..50 => {
                let (count, bytes) = match log {
                    // A slow partition.
                    LOGS => (2, 40),
                    _ if self.rng.random_ratio(1, 8) => (12, 2000),
                    _ => (4, 400),
                };
                let count = self.rng.random_range(1..count);
                // A log's end is lowered only by a truncation.
                let is_lower = self.ends.insert(log, end + 3 * count).is_none_or(|before| end < before);
                let truncation = is_lower.then(|| range(end, i64::MAX));
                truncation.into_iter().chain((0..count).map(|index| self.put(log, end + 3 * index, bytes))).collect()
            }
            50..55 => vec![range(0, from)],
            55..59 => vec![Op::DeleteRange(Family::Batches, keys::batch(log, from.max(to)), keys::batches_end(log))],
            59..66 => {
                let kept = bases.into_iter().filter(|base| (from..from + 30).contains(base) && base % 2 == to % 2);
                std::iter::once(range(from, from + 30)).chain(kept.map(|base| self.put(log, base, 200))).collect()
            }
            66..68 => vec![Op::Delete(Family::Batches, keys::batch(log, from / 3 * 3))],
            68..71 if self.has_other_values => {
                self.ends.remove(&log);
                vec![Op::Put(Family::Batches, keys::batch(log, from), vec![7; to as usize].into())]
            }
            71..80 => return self.read(engine, log, from).await,
            80..84 => {
                let used: usize = self.disk.files().iter().map(|(_, bytes)| bytes.len()).sum();
                self.disk
                    .set_capacity(Some(used as u64 + self.rng.random_range(0..FILE_BYTES)).filter(|_| to % 3 == 0));
                self.disk.flip_every(if self.has_other_values { 0 } else { self.rng.random_range(3..30) });
                return Ok(());
            }
            _ => {
                env.sleep(Duration::from_millis(self.rng.random_range(0..300))).await;
                return Ok(());
            }
        };
        self.submit(engine, ops)?;
        env.sleep(Duration::from_millis(self.rng.random_range(0..6))).await;
        Ok(())
    }

    fn bases(&self, log: u32) -> impl Iterator<Item = i64> {
        let batches = self.model.range(keys::batch(log, 0)..keys::batches_end(log));
        batches.filter_map(move |(key, _)| keys::base_of_batch(log, key.as_slice()))
    }

    fn put(&mut self, log: u32, base: i64, bytes_max: usize) -> Op {
        self.batches_made += 1;
        let filling = vec![b'.'; self.rng.random_range(0..bytes_max)];
        let value = [MARK, format!("{:08}", self.batches_made).as_bytes(), &filling].concat();
        let mut batch = BatchBuilder::new(1_000_000);
        batch.push(1_000_000, None, Some(&value), &[]);
        Op::PutChecked(keys::batch(log, base), records::stamp(batch.build(), base, 0, Timestamps::Keep))
    }

    fn submit(&mut self, engine: &Engine, ops: Vec<Op>) -> Result<(), String> {
        apply(&mut self.model, &ops);
        self.writes.push(ops.clone());
        let count = self.earlier + self.writes.len() as u64;
        let acknowledged = self.acknowledged.clone();
        let mut write = Write::new();
        write.ops = ops;
        write.put(Family::State, keys::format(), count.to_be_bytes().to_vec().into());
        let done = move |outcome: Result<(), _>| _ = outcome.map(|()| acknowledged.store(count, Ordering::Relaxed));
        engine.submit(write.when_done(done)).map_err(|failure| failure.0)
    }

    /// Fetches as a consumer does, once all writes are done, wherever the upkeep is then.
    async fn read(&mut self, engine: &Engine, log: u32, from: i64) -> Result<(), String> {
        self.disk.set_capacity(None);
        engine.write(Write::new()).await.map_err(|failure| failure.0)?;
        self.disk.flip_every(0);
        let range = (keys::batch(log, 0), keys::batches_end(log));
        let at = keys::batch(log, from);
        let mut found = Vec::new();
        let bytes = [1, 3000, 1 << 20][self.rng.random_range(0..3)];
        let fetched = engine.batches_from_floor(range, at, bytes, &mut |key, batch| {
            found.extend(Key::from_slice(key).map(|key| (key, batch)));
            true
        });
        fetched.map_err(|failure| failure.0)?;
        let floor = self.model.range(range.0..=at).next_back().map_or(at, |(key, _)| *key);
        let count = if found.last().is_some_and(|(key, _)| *key >= at) { found.len() } else { usize::MAX };
        compare(&found, self.model.range(floor..range.1).take(count)).map_err(|what| format!("from {from}: {what}"))?;
        self.done.reads += 1;
        self.done.unsorted_reads += u64::from(EngineLayout(engine).figures().unsorted_bytes > 0);
        self.check(engine)
    }

    fn check_erased(&self) -> Result<(), String> {
        let live: BTreeSet<&[u8]> = self.model.values().flat_map(|batch| marks(batch)).collect();
        for (path, bytes) in self.disk.files() {
            if let Some(dead) = marks(&bytes).find(|mark| !live.contains(mark)) {
                return Err(format!("{} still holds {}", path.display(), String::from_utf8_lossy(dead)));
            }
        }
        Ok(())
    }

    /// Changes one stored bit of a directory that was closed, on several copies of it.
    fn check_flipped(&mut self, env: &Env) -> Result<(), String> {
        for _ in 0..5 {
            let disk = self.disk.copy();
            let file = disk.flip_stored(self.rng.random());
            let Ok(engine) = Engine::on_disk(env, &disk, &self.options) else { continue };
            let found: Batches = stored(&engine)?.into_iter().collect();
            // A block whose offsets or lengths are damaged is one empty value, which hides the rest of it.
            for (key, batch) in &self.model {
                let is_hidden = found.range(..=*key).next_back().is_some_and(|(_, read)| read.is_empty());
                // Readers compare offset, length, leader epoch and format with what they know, and the CRC covers the
                // rest.
                let is_noticed = |read: &Bytes| read.get(..17) != batch.get(..17) || !records::crc_matches(read);
                if !is_hidden && !found.get(key).is_some_and(|read| read == batch || is_noticed(read)) {
                    return Err(format!("after a bit of {file:?} changed, {key:?} is {:?}", found.get(key)));
                }
            }
        }
        Ok(())
    }
}
