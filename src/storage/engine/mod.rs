//! One engine per data directory: ordered rows, atomic writes, one writer lane with group commit.
//!
//! The contract, which RocksDB and the in-memory twin both keep:
//! * Writes are applied in the order of [`Engine::submit`], each of them whole or not at all, also after a crash.
//! * `done` is called exactly once per write, in order, after the write is on stable storage (with `sync`), or with a
//!   failure.
//! * On a full disk a write blocks until there is space, and so do the writes queued behind it.
//! * After any other failure the engine has *failed*: every later write is refused, nothing is retried (an fsync error
//!   is final).
//! * Reads see every write whose `done` was called; they may see later ones.
//!
//! [`Engine::wait_for_capacity`] bounds the lane's queue by backpressure: producers wait there before they queue
//! anything.
//!
//! The writes of one commit are stored together in the value log, where they are called a *group*.

mod arranging;
mod checked;
mod chunk_cache;
mod commit_delay;
mod copy_sources;
mod direct;
mod frozen;
mod full;
mod groups;
mod lane;
mod memory;
mod options;
mod pending;
mod piece_cache;
mod read_ahead;
mod reads;
mod rocks;
mod rocks_files;
mod row_changes;
mod scattered;
mod small_store;
mod value_format;
mod values;
mod volume;
mod write;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;

use super::keys::{Family, Key};
use arranging::{Arranging, bytes_of};
use commit_delay::CommitDelay;
use full::{FULL_DISK_PAUSE, Failure};
use lane::Lane;
use ottla_base::env::Env;
use ottla_metrics::HistogramReading;
use value_format::FileNumber;

pub use arranging::Arrangement;
pub use frozen::{Batch, Frozen, FrozenStore, Row};
pub use groups::examine_values;
pub use memory::MemoryDisk;
pub use options::{EngineOptions, VALUE_FILE_BYTES_MAX};
pub use small_store::SmallStore;
pub use write::{Op, StorageFailure, Write};

enum Backend {
    Rocks(rocks::Store),
    Memory(MemoryDisk),
}

/// Progress of reclaiming and arranging.
#[derive(Default)]
struct MaintenanceState {
    /// A reclaim has run since the engine was opened. Until then the lane's list lacks batches deleted in earlier runs.
    reclaimed: bool,
    /// The last file that was considered for arranging.
    considered_to: FileNumber,
    /// The last file of the latest set that was too small to be worth arranging.
    too_few: FileNumber,
    /// Bytes that had been arranged when the rows were last compacted.
    merged_at: u64,
}

struct EngineState {
    lane: Arc<Lane>,
    backend: Backend,
    /// The lock is held while value files are copied or deleted.
    maintenance: Mutex<MaintenanceState>,
    /// Bytes of batches that were arranged.
    arranged_bytes: AtomicU64,
}

impl EngineState {
    fn new(lane: Arc<Lane>, backend: Backend) -> EngineState {
        EngineState { lane, backend, maintenance: Mutex::default(), arranged_bytes: AtomicU64::new(0) }
    }
}

/// The engine of one data directory. Cheap to clone.
#[derive(Clone)]
pub struct Engine(Arc<EngineState>);

impl Engine {
    /// Opens or creates the RocksDB in `directory` and starts its lane.
    pub fn open(env: &Env, directory: &Path, options: &EngineOptions) -> Result<Engine, StorageFailure> {
        let store = rocks::Store::open(env, directory, options)?;
        let lane = Arc::new(Lane::default());
        let (worker, sync) = (store.clone(), options.sync);
        let (lane_of_thread, env_of_thread) = (lane.clone(), env.clone());
        env.thread("ottla-lane", move || {
            let (lane, env, mut delay) = (lane_of_thread, env_of_thread, CommitDelay::default());
            while let Some(mut group) = lane.next_commit_blocking(&mut delay) {
                let (writes, begun) = (group.len(), env.now());
                let outcome = match lane.failure() {
                    Some(failure) => Err(failure),
                    None => worker.write(&mut group, sync, &|why| lane.wait_for_disk_space(why)),
                };
                let taken = env.now() - begun;
                delay.committed(writes, lane.queued_writes(), taken);
                lane.commit_times.note(taken);
                lane.finish(group, outcome);
                if lane.failure().is_none() {
                    worker
                        .apply_rows_when_idle(lane.queued_bytes() == 0)
                        .unwrap_or_else(|failure| lane.fail_with(failure));
                }
            }
            if lane.failure().is_none()
                && let Err(failure) = worker.finish()
            {
                tracing::warn!(%failure, "RocksDB flush failed at shutdown, the next start replays the value log");
            }
            // The store is dropped first: once the end is signalled, the directory may be opened again.
            drop(worker);
            lane.end();
        })
        .map_err(|failure| StorageFailure(format!("cannot start the writer thread: {failure}")))?;
        Ok(Engine(Arc::new(EngineState::new(lane, Backend::Rocks(store)))))
    }

    /// The in-memory twin over `disk`, for simulation and tests: its lane is a task of `env`.
    pub fn in_memory(env: &Env, disk: &MemoryDisk, options: &EngineOptions) -> Engine {
        let lane = Arc::new(Lane::default());
        let (disk_of_task, lane_of_task, env_of_task, sync) = (disk.clone(), lane.clone(), env.clone(), options.sync);
        env.spawn(async move {
            let (disk, lane, env) = (disk_of_task, lane_of_task, env_of_task);
            while let Some(group) = lane.next_commit().await {
                let outcome = loop {
                    let ops = group.iter().map(|write| write.ops.clone()).collect();
                    match disk.write(&env, ops, sync).await {
                        Err(Failure::DiskFull(why)) if lane.note_full(&why) => env.sleep(FULL_DISK_PAUSE).await,
                        outcome => break outcome.map_err(StorageFailure::from),
                    }
                };
                lane.finish(group, outcome);
            }
            lane.end();
        });
        Engine(Arc::new(EngineState::new(lane, Backend::Memory(disk.clone()))))
    }

    /// Queues `write`. Refuses, without calling `done`, if the engine has failed or is closed.
    pub fn submit(&self, write: Write) -> Result<(), StorageFailure> {
        self.0.lane.submit(write)
    }

    /// Submits `write` and waits until it is on stable storage.
    pub async fn write(&self, write: Write) -> Result<(), StorageFailure> {
        let (told, outcome) = tokio::sync::oneshot::channel();
        self.submit(write.when_done(move |fate| drop(told.send(fate))))?;
        outcome.await.unwrap_or_else(|_| Err(StorageFailure("closed".into())))
    }

    /// Waits until the lane's queue is within its bound. Returns at once if the disk is full.
    pub async fn wait_for_capacity(&self) {
        self.0.lane.wait_for_capacity().await;
    }

    /// The error with which the engine has failed, if any.
    pub fn failure(&self) -> Option<StorageFailure> {
        self.0.lane.failure()
    }

    /// Takes the directory offline.
    pub fn give_up(&self, failure: StorageFailure) {
        self.0.lane.fail_with(failure);
    }

    /// True while writes are blocked on a full disk.
    pub fn is_full(&self) -> bool {
        self.0.lane.is_full()
    }

    /// True if the engine was closed.
    pub fn is_closed(&self) -> bool {
        self.0.lane.is_closed()
    }

    /// Bytes that were written to the value log.
    pub fn written_bytes(&self) -> u64 {
        match &self.0.backend {
            Backend::Rocks(store) => store.written_bytes(),
            Backend::Memory(_) => 0,
        }
    }

    /// Bytes of writes that are not yet committed.
    pub fn queued_bytes(&self) -> usize {
        self.0.lane.queued_bytes()
    }

    /// How long the group commits took.
    pub fn commit_times(&self) -> HistogramReading {
        self.0.lane.commit_times.read()
    }

    /// Group commits so far.
    pub fn groups(&self) -> u64 {
        self.0.lane.commits()
    }

    /// Adapts the read cache to idle memory. Call it every second. `allowed` maps a cache's current size in bytes to
    /// the size that it may have.
    pub fn fit_cache(&self, allowed: &dyn Fn(usize) -> usize) {
        if let Backend::Rocks(store) = &self.0.backend {
            store.fit_cache(allowed);
        }
    }

    /// The value of one row.
    pub fn value(&self, family: Family, key: &Key) -> Result<Option<Bytes>, StorageFailure> {
        match &self.0.backend {
            Backend::Rocks(store) => store.value(family, key),
            Backend::Memory(disk) => disk.value(family, key),
        }
    }

    /// Visits rows `from ≤ key < to` in order until `visit` returns false.
    pub fn scan(
        &self,
        family: Family,
        range: (Key, Key),
        visit: &mut dyn FnMut(&[u8], Bytes) -> bool,
    ) -> Result<(), StorageFailure> {
        match &self.0.backend {
            Backend::Rocks(store) => store.scan(family, range, visit),
            Backend::Memory(disk) => disk.scan(family, range, visit),
        }
    }

    /// Visits batches in order, from the last one with `range.0 ≤ key ≤ at` (from `at` if there is none) to `range.1`.
    /// Stops when `visit` returns false, or when the next batch is far from the first on disk; that limit applies only
    /// after two batches and a few tens of KB. About `bytes` bytes of batches are read at a time. If the first batch
    /// was in the value log, returns how many bytes have been written since.
    pub fn batches_from_floor(
        &self,
        range: (Key, Key),
        at: Key,
        bytes: usize,
        visit: &mut dyn FnMut(&[u8], Bytes) -> bool,
    ) -> Result<Option<u64>, StorageFailure> {
        match &self.0.backend {
            Backend::Rocks(store) => store.batches_from_floor(range, at, bytes, visit),
            Backend::Memory(disk) => disk.batches_from_floor(range, at, visit).map(|()| None),
        }
    }

    /// True if `is_whole` accepts a batch that was read. A cached batch that several consumers read is checked once.
    pub fn check_read(&self, batch: &[u8], is_whole: impl FnOnce(&[u8]) -> bool) -> bool {
        match &self.0.backend {
            Backend::Rocks(store) => store.check_read(batch, is_whole),
            Backend::Memory(_) => is_whole(batch),
        }
    }

    /// Reclaims the disk space of the batches deleted since the last call; does nothing if there are none. The first
    /// call always scans, since batches may have been deleted before the engine was opened. Live batches in files with
    /// too much garbage are rewritten, at most `bytes_max` bytes at a time. Blocking; a concurrent caller waits and
    /// then finds nothing to do.
    pub fn reclaim(&self, bytes_max: u64) -> Result<(), StorageFailure> {
        let mut maintenance = self.0.maintenance.lock();
        let ranges = self.0.lane.take_dead();
        let Backend::Rocks(store) = &self.0.backend else { return Ok(()) };
        if ranges.is_empty() && maintenance.reclaimed {
            return Ok(());
        }
        let outcome = store.compact(&ranges).and_then(|()| self.move_live(store, bytes_max));
        match &outcome {
            Ok(()) => maintenance.reclaimed = true,
            // The next call tries again.
            Err(_) => ranges.into_iter().for_each(|range| self.note_garbage(range)),
        }
        outcome
    }

    /// Rewrites live batches until the share of garbage in the value files is low enough.
    fn move_live(&self, store: &rocks::Store, bytes_max: u64) -> Result<(), StorageFailure> {
        loop {
            let (moves, more) = store.reclaim(bytes_max)?;
            if moves.is_empty() {
                return Ok(());
            }
            moves.iter().try_for_each(|batches| self.0.lane.write_alone(store.read_to_move(batches)?))?;
            if !more {
                return store.drop_dead_files();
            }
        }
    }

    /// Rewrites the oldest unarranged closed files sorted by partition, if that is worthwhile. Returns whether there
    /// were enough such files, of at most `bytes_max` bytes in total. Blocking, for minutes if the disk is busy.
    pub fn arrange(&self, env: &Env, rules: &Arrangement, bytes_max: u64) -> Result<bool, StorageFailure> {
        let Backend::Rocks(store) = &self.0.backend else { return Ok(false) };
        // The lock keeps reclaiming and backups away from the value files.
        let mut maintenance = self.0.maintenance.lock();
        let files = store.unarranged(maintenance.considered_to, (rules.files_min, rules.files));
        let Some(&(last, _)) = files.last().filter(|_| bytes_of(&files) <= bytes_max) else { return Ok(false) };
        // A partial set that is not worth arranging now may be so with the next file.
        let is_part = rules.files_min < rules.files;
        if is_part && maintenance.too_few == last {
            return Ok(false);
        }
        let work = Arranging { env, lane: &self.0.lane, store, copied: &self.0.arranged_bytes };
        match work.arrange(rules, &files) {
            Ok(None) if is_part => {
                maintenance.too_few = last;
                Ok(false)
            }
            Ok(done) => {
                maintenance.considered_to = done.unwrap_or(last);
                maintenance.merged_at = work.merge_rows(maintenance.merged_at)?;
                Ok(true)
            }
            Err(failure) => {
                // These files are skipped until restart. Copies already made are garbage for the next reclaim.
                (maintenance.considered_to, maintenance.reclaimed) = (last, false);
                Err(failure)
            }
        }
    }

    /// Bytes of batches that were arranged.
    pub fn arranged_bytes(&self) -> u64 {
        self.0.arranged_bytes.load(Ordering::Relaxed)
    }

    /// Records that single batches in `range` were overwritten or deleted, so that the next reclaim covers the range.
    pub fn note_garbage(&self, range: (Key, Key)) {
        self.0.lane.note_dead(range.0, range.1);
    }

    /// Copies all completed writes to the folder `to`, while writes continue. Blocking.
    pub fn back_up(&self, to: &Path) -> Result<(), StorageFailure> {
        // The lock prevents the deletion of value files during the copy.
        let _alone = self.0.maintenance.lock();
        match &self.0.backend {
            Backend::Rocks(store) => store.back_up(to),
            Backend::Memory(_) => Err(StorageFailure("a disk in memory has no backup".into())),
        }
    }

    /// Writes what is queued and stops the lane; with `wait`, blocks until it has stopped.
    pub fn close(&self, wait: bool) {
        self.0.lane.close();
        // The in-memory lane is a task, perhaps on this thread, so it is not waited for.
        if wait && matches!(self.0.backend, Backend::Rocks(_)) {
            self.0.lane.wait_for_end();
        }
    }
}

#[cfg(test)]
pub(super) mod tests;
