//! One engine per data directory: ordered rows, atomic writes, one writer lane with group commit.
//!
//! The contract, which RocksDB and the in-memory twin both keep:
//! * Writes are applied in the order of [`Engine::submit`], each of them whole or not at all, also after a crash.
//! * `done` is called exactly once per write, in order, after the write is on stable storage (with `sync`), or with a
//!   failure.
//! * A write for which the disk has no room waits until there is some, and the writes behind it with it.
//! * After any other failure the engine has *failed*: every later write is refused, nothing is retried (an fsync error
//!   is final).
//! * Reads see every write whose `done` was called; they may see later ones.
//!
//! The lane's queue is bounded by [`Engine::room`]: producers wait there before their first byte is queued.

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
use full::{Failure, ROOM_PAUSE};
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

/// What is known of the files of the value log by those that delete them.
#[derive(Default)]
struct Upkeep {
    /// Space was reclaimed since the engine was opened: batches that were deleted before are not in the lane's list.
    reclaimed: bool,
    /// The last file that was looked at to be arranged.
    looked_at: FileNumber,
    /// The last one when there were too few of them.
    too_few: FileNumber,
    /// Bytes that had been arranged when the tables of their rows were last merged.
    merged_at: u64,
}

struct EngineState {
    lane: Arc<Lane>,
    backend: Backend,
    /// The lock is held while files of the value log are copied or deleted.
    upkeep: Mutex<Upkeep>,
    /// Bytes of batches that were arranged.
    arranged_bytes: AtomicU64,
}

impl EngineState {
    fn new(lane: Arc<Lane>, backend: Backend) -> EngineState {
        EngineState { lane, backend, upkeep: Mutex::default(), arranged_bytes: AtomicU64::new(0) }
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
            while let Some(mut group) = lane.next_group_blocking(&mut delay) {
                let (writes, begun) = (group.len(), env.now());
                let outcome = match lane.failure() {
                    Some(failure) => Err(failure),
                    None => worker.write(&mut group, sync, &|why| lane.wait_for_room(why)),
                };
                let taken = env.now() - begun;
                delay.committed(writes, lane.queued_writes(), taken);
                lane.commit_times.note(taken);
                lane.finish(group, outcome);
                if lane.failure().is_none() {
                    worker.use_pause(lane.queued_bytes() == 0).unwrap_or_else(|failure| lane.fail_with(failure));
                }
            }
            if lane.failure().is_none()
                && let Err(failure) = worker.finish()
            {
                tracing::warn!(%failure, "RocksDB flush failed at shutdown, the next start replays the value log");
            }
            // Once the end is known, the directory may be opened again.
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
            while let Some(group) = lane.next_group().await {
                let outcome = loop {
                    let ops = group.iter().map(|write| write.ops.clone()).collect();
                    match disk.write(&env, ops, sync).await {
                        Err(Failure::NoRoom(why)) if lane.note_full(&why) => env.sleep(ROOM_PAUSE).await,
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

    /// Waits until the lane's queue is below its bound. A full disk is not waited for.
    pub async fn room(&self) {
        self.0.lane.room().await;
    }

    /// Why the engine takes no more writes, if it does not.
    pub fn failure(&self) -> Option<StorageFailure> {
        self.0.lane.failure()
    }

    /// Takes the directory offline.
    pub fn give_up(&self, failure: StorageFailure) {
        self.0.lane.fail_with(failure);
    }

    /// True while writes wait for room on the disk.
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

    /// Bytes that wait for the lane.
    pub fn queued_bytes(&self) -> usize {
        self.0.lane.queued_bytes()
    }

    /// How long the group commits took.
    pub fn commit_times(&self) -> HistogramReading {
        self.0.lane.commit_times.read()
    }

    /// Group commits so far.
    pub fn groups(&self) -> u64 {
        self.0.lane.groups()
    }

    /// Lets the cache of batches that were read follow idle memory. To be called every second; `allowed` says how much
    /// a cache may hold that holds so many bytes now.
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

    /// Visits batches from the last one with `range.0 ≤ key ≤ at` (from `at` if there is none) to `range.1`, in order,
    /// until `visit` returns false or the next one lies far from the first on the disk: at least two of them and a few
    /// tens of KB, if there are. `bytes` of them are read ahead. Returns how many bytes were written since the first of
    /// them, if it was on the disk.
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

    /// Whether `is_whole` says so of a batch that was read. The same bytes in memory, read by several consumers, are
    /// looked at once.
    pub fn check_read(&self, batch: &[u8], is_whole: impl FnOnce(&[u8]) -> bool) -> bool {
        match &self.0.backend {
            Backend::Rocks(store) => store.check_read(batch, is_whole),
            Backend::Memory(_) => is_whole(batch),
        }
    }

    /// Gives the disk space of the batches deleted since the last call back; does nothing if there are none. The first
    /// call looks in any case: batches may have been deleted before the engine was opened. Blocking; writes living
    /// batches anew if too many dead ones lie beside them, `room` bytes at a time. A second caller finds nothing left
    /// to do.
    pub fn reclaim(&self, room: u64) -> Result<(), StorageFailure> {
        let mut upkeep = self.0.upkeep.lock();
        let ranges = self.0.lane.take_dead();
        let Backend::Rocks(store) = &self.0.backend else { return Ok(()) };
        if ranges.is_empty() && upkeep.reclaimed {
            return Ok(());
        }
        let outcome = store.compact(&ranges).and_then(|()| self.move_living(store, room));
        match &outcome {
            Ok(()) => upkeep.reclaimed = true,
            // The next call tries again.
            Err(_) => ranges.into_iter().for_each(|range| self.note_garbage(range)),
        }
        outcome
    }

    /// Writes living batches anew, until few enough dead ones lie beside others.
    fn move_living(&self, store: &rocks::Store, room: u64) -> Result<(), StorageFailure> {
        loop {
            let (moves, more) = store.reclaim(room)?;
            if moves.is_empty() {
                return Ok(());
            }
            moves.iter().try_for_each(|batches| self.0.lane.write_alone(store.read_to_move(batches)?))?;
            if !more {
                return store.drop_dead_files();
            }
        }
    }

    /// Puts the batches of the oldest closed files in the order of their partitions, unless that was done or would not
    /// pay. Returns whether there were enough files, of no more than `room` bytes. Blocking, for minutes if others use
    /// the disk.
    pub fn arrange(&self, env: &Env, rules: &Arrangement, room: u64) -> Result<bool, StorageFailure> {
        let Backend::Rocks(store) = &self.0.backend else { return Ok(false) };
        // No other file of the value log goes meanwhile, and no backup is made of it.
        let mut upkeep = self.0.upkeep.lock();
        let files = store.unarranged(upkeep.looked_at, (rules.files_min, rules.files));
        let Some(&(last, _)) = files.last().filter(|_| bytes_of(&files) <= room) else { return Ok(false) };
        // Fewer files than belong together pay later, perhaps: with the next one.
        let is_part = rules.files_min < rules.files;
        if is_part && upkeep.too_few == last {
            return Ok(false);
        }
        let work = Arranging { env, lane: &self.0.lane, store, copied: &self.0.arranged_bytes };
        match work.arrange(rules, &files) {
            Ok(None) if is_part => {
                upkeep.too_few = last;
                Ok(false)
            }
            Ok(done) => {
                upkeep.looked_at = done.unwrap_or(last);
                upkeep.merged_at = work.merge_rows(upkeep.merged_at)?;
                Ok(true)
            }
            Err(failure) => {
                // They are left as they are until the next start; what was copied in vain is garbage.
                (upkeep.looked_at, upkeep.reclaimed) = (last, false);
                Err(failure)
            }
        }
    }

    /// Bytes of batches that were put in order.
    pub fn arranged_bytes(&self) -> u64 {
        self.0.arranged_bytes.load(Ordering::Relaxed)
    }

    /// Tells that batches of `range` were overwritten or deleted one by one, so that the next reclaim looks for their
    /// space too.
    pub fn note_garbage(&self, range: (Key, Key)) {
        self.0.lane.note_dead(range.0, range.1);
    }

    /// Puts a copy of everything that was done so far into the folder `to`, while writes go on. Blocking.
    pub fn back_up(&self, to: &Path) -> Result<(), StorageFailure> {
        // No file of the value log goes while its copy is made.
        let _alone = self.0.upkeep.lock();
        match &self.0.backend {
            Backend::Rocks(store) => store.back_up(to),
            Backend::Memory(_) => Err(StorageFailure("a disk in memory has no backup".into())),
        }
    }

    /// Writes what is queued and stops the lane; with `wait`, blocks until it has stopped.
    pub fn close(&self, wait: bool) {
        self.0.lane.close();
        // The twin's lane is a task, perhaps of this very thread: it ends on its own.
        if wait && matches!(self.0.backend, Backend::Rocks(_)) {
            self.0.lane.wait_for_end();
        }
    }
}

#[cfg(test)]
pub(super) mod tests;
