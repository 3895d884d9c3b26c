//! The storage engine, one per data directory: ordered rows, atomic writes, and one write queue with group commit.
//!
//! Batches are written to the value log, each with its own row. Storage maintenance later seals them: it sorts them by
//! log into blocks with one row each, in files that expire as a whole, or indexes them in place if the disk is too busy
//! for that. The location of a batch is transparent to readers.
//!
//! The contract:
//! * Writes are applied in the order of [`Engine::submit`], each of them atomically, even across a crash.
//! * `done` is called exactly once per write, in order, after the write is on stable storage (with `sync`), or with a
//!   failure.
//! * On a full disk a write blocks until there is space, and so do the writes queued behind it.
//! * After any other failure the engine has *failed*: every later write is rejected, and nothing is retried (an fsync
//!   error is final).
//! * Reads see every write whose `done` was called; they may see later ones.
//!
//! [`Engine::wait_for_capacity`] bounds the write queue by backpressure: producers wait there before they queue
//! anything.
//!
//! The writes of one commit are stored together in the value log, where they are called a *group*.

mod audit;
mod batch_reads;
mod batch_rows;
mod block_rows;
mod blocking;
mod blocks;
mod cached_file;
mod capacity;
mod care;
mod catalog;
mod commit_delay;
mod damaged_files;
mod direct;
mod direct_reads;
mod disk;
mod files;
mod frozen;
mod full;
mod groups;
mod held;
mod inspection;
mod io_budget;
mod io_watch;
mod known_blocks;
mod maintenance;
mod memory;
mod memory_rows;
mod options;
mod pending;
mod plan;
mod range_reads;
mod range_tombstones;
mod reads;
mod reindexing;
mod rocks;
mod rocks_files;
mod row_changes;
mod rows;
mod salvaging;
mod scheduled_file;
mod scheduler;
mod scrubbing;
mod sealed_file;
mod small_store;
mod snapshot;
mod store;
mod tail_reads;
mod value_format;
mod values;
mod verifications;
mod volume;
mod watched_file;
mod windowed_file;
mod write;
mod write_queue;
mod writers;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use super::backups::FilePrefix;
use super::durable::create_durably;
use super::keys::{Family, Key, LogNumber};
use super::log_keys::LogKeys;
use batch_rows::id_of;
use blocking::block_on;
use disk::{KernelDisk, OpenMode};
use io_budget::PerClass;
use maintenance::purging::Purge;
use maintenance::schedule::StorageMaintenance;
use maintenance::work::{BURST_END, MaintenanceContext};
use ottla_base::env::Env;
use ottla_base::ids::{TopicId, WallMillis};
use ottla_metrics::HistogramSnapshot;
use rocks::RocksRows;
use scrubbing::Scrubber;
use store::{StorageBackend, Store};
use value_format::{SEALED_DIR, VALUES_DIR};
use write_queue::WriteQueue;
use writers::WriterTask;

pub use damaged_files::DamageCounts;
pub use frozen::{Batch, ReadOnlyEngine, ReadOnlyMetaStore, Row};
pub use groups::check_value_files;
pub(crate) use inspection::StoredBatch;
pub use io_budget::IoClass;
pub use maintenance::rules::{Lifetime, Lifetimes, MaintenanceRules, StorageStats};
pub use memory::{DiskFaults, MemoryDisk};
#[doc(hidden)]
pub use options::Arrangement;
pub use options::{EngineOptions, VALUE_FILE_BYTES_MAX};
pub(crate) use range_reads::RangeRead;
pub use range_reads::{SummarizedRange, VerifiedBatches};
pub(crate) use salvaging::is_damage;
pub use small_store::SmallStore;
pub use write::{Op, StorageFailure, Write};

/// The polling interval while waiting for a purge.
const PURGE_POLL: Duration = Duration::from_millis(100);
/// A purge that makes no progress for this many polls is reported as stuck.
const PURGE_POLLS_MAX: u32 = 1200;

struct EngineState {
    env: Env,
    write_queue: Arc<WriteQueue>,
    store: Arc<Store>,
    maintenance: tokio::sync::Mutex<StorageMaintenance>,
    scrubber: Mutex<Scrubber>,
    /// The statistics that storage maintenance collects.
    figures: Mutex<StorageStats>,
    unsorted_bytes: AtomicU64,
    log_keys: Arc<LogKeys>,
}

/// The engine of one data directory. Cheap to clone.
#[derive(Clone)]
pub struct Engine(Arc<EngineState>);

/// Takes a snapshot of all `engines` at a single point in time, each into its own directory: see `snapshot::link`.
pub(crate) fn link_snapshot(engines: &[(&Engine, PathBuf)]) -> Result<Vec<FilePrefix>, StorageFailure> {
    if engines.iter().any(|(engine, _)| !engine.0.store.has_threads()) {
        return Err(StorageFailure("an in-memory disk cannot be backed up".into()));
    }
    snapshot::link(&Vec::from_iter(engines.iter().map(|(engine, to)| (&*engine.0.store, to))))
}

impl Engine {
    /// Opens or creates the files in `directory` and starts its write queue.
    pub fn open(env: &Env, directory: &Path, options: &EngineOptions) -> Result<Engine, StorageFailure> {
        let rows = Box::new(RocksRows::open(&directory.join("rows"))?);
        for folder in [VALUES_DIR, SEALED_DIR].map(|name| directory.join(name)).iter().filter(|f| !f.exists()) {
            create_durably(folder).map_err(|error| StorageFailure(format!("{}: {error}", folder.display())))?;
        }
        let medium = StorageBackend { disk: Arc::new(KernelDisk), rows, folder: directory, has_threads: true };
        let engine = Engine::over(env, medium, options)?;
        writers::start_thread(env, engine.0.write_queue.clone(), engine.0.store.clone())
            .map_err(|failure| StorageFailure(format!("cannot start the writer thread: {failure}")))?;
        Ok(engine)
    }

    /// Opens the engine on a simulated disk. Its write queue runs as a task of `env`.
    pub fn on_disk(env: &Env, disk: &MemoryDisk, options: &EngineOptions) -> Result<Engine, StorageFailure> {
        let (files, rows) = disk.mount();
        let medium =
            StorageBackend { disk: Arc::new(files), rows: Box::new(rows), folder: Path::new(""), has_threads: false };
        let engine = Engine::over(env, medium, options)?;
        let write_queue = engine.0.write_queue.clone();
        let store = engine.0.store.clone();
        env.spawn(WriterTask { env: env.clone(), disk: disk.clone(), write_queue, store }.run());
        Ok(engine)
    }

    /// Like [`Engine::on_disk`], but panics if the data on the disk is damaged.
    pub fn in_memory(env: &Env, disk: &MemoryDisk, options: &EngineOptions) -> Engine {
        Engine::on_disk(env, disk, options).expect("a simulated disk without damage")
    }

    fn over(env: &Env, medium: StorageBackend<'_>, options: &EngineOptions) -> Result<Engine, StorageFailure> {
        let store = Arc::new(Store::open(env, medium, options)?);
        let is_converting = !store.first_sealing.lock().is_converted;
        let figures = StorageStats { is_converting, ..StorageStats::default() };
        let write_queue = Arc::new(WriteQueue::new(env.memory().shares().write_queue_bytes));
        let env = env.clone();
        let figures = Mutex::new(figures);
        let (maintenance, scrubber, unsorted_bytes, log_keys) = Default::default();
        let state = EngineState { env, write_queue, store, maintenance, scrubber, figures, unsorted_bytes, log_keys };
        Ok(Engine(Arc::new(state)))
    }

    /// The encryption keys of the logs in this engine. The engine only holds them: it never encrypts or decrypts.
    pub fn log_keys(&self) -> &Arc<LogKeys> {
        &self.0.log_keys
    }

    /// Queues `write`. Returns an error, without calling `done`, if the engine has failed or is closed.
    pub fn submit(&self, write: Write) -> Result<(), StorageFailure> {
        self.0.write_queue.submit(write)
    }

    /// Submits `write` and waits until it is on stable storage.
    pub async fn write(&self, write: Write) -> Result<(), StorageFailure> {
        self.0.write_queue.write(write).await
    }

    /// Waits until the write queue is within its limit. Returns immediately if the disk is full or stalled.
    pub async fn wait_for_capacity(&self) {
        self.0.write_queue.wait_for_capacity().await;
    }

    /// The error with which the engine has failed, if any.
    pub fn failure(&self) -> Option<StorageFailure> {
        self.0.write_queue.failure()
    }

    /// Takes the directory offline.
    pub fn give_up(&self, failure: StorageFailure) {
        self.0.write_queue.fail_with(failure);
    }

    /// True while writes are blocked on a full disk.
    pub fn is_full(&self) -> bool {
        self.0.write_queue.is_full()
    }

    /// True if the engine was closed.
    pub fn is_closed(&self) -> bool {
        self.0.write_queue.is_closed()
    }

    /// Bytes that were written to the value log.
    pub fn written_bytes(&self) -> u64 {
        self.0.store.values.written_bytes()
    }

    /// The size at which a file is closed.
    pub(crate) fn file_bytes(&self) -> u64 {
        self.0.store.options.value_file_bytes_max
    }

    /// Bytes of writes that are not yet committed.
    pub fn queued_bytes(&self) -> usize {
        self.0.write_queue.queued_bytes()
    }

    /// How long the group commits took.
    pub fn commit_times(&self) -> HistogramSnapshot {
        self.0.write_queue.commit_times.read()
    }

    /// The number of group commits so far.
    pub fn groups(&self) -> u64 {
        self.0.write_queue.commits()
    }

    /// Closes the files and frees the memory that readers no longer need. Call it every second. Blocking. The argument
    /// has no effect.
    pub fn fit_cache(&self, _allowed: &dyn Fn(usize) -> usize) {
        let Store { files, direct_reads, is_space_wanted, known_blocks, .. } = &*self.0.store;
        let is_short = [&files.scheduler().is_short_of_space, is_space_wanted].map(|it| it.load(Ordering::Relaxed));
        files.close_deleted(is_short.contains(&true) || self.is_full());
        files.close_idle();
        direct_reads.free_unused(self.0.env.now());
        if files.watch().verifications.lock().expire(self.0.env.now()) {
            known_blocks.lock().clear();
        }
    }

    /// The value of one row, or one batch.
    pub fn value(&self, family: Family, key: &Key) -> Result<Option<Bytes>, StorageFailure> {
        if family != Family::Batches {
            return Ok(self.0.store.view()?.value(family, key)?.map(Bytes::from));
        }
        let id = id_of(key.as_slice());
        let mut found = None;
        batch_reads::scan(&self.0.store, id..id + 1, WallMillis::MIN, &mut |_, batch| found.replace(batch).is_some())?;
        Ok(found)
    }

    /// Visits rows or batches `from ≤ key < to` in order until `visit` returns false.
    pub fn scan(
        &self,
        family: Family,
        range: (Key, Key),
        visit: &mut dyn FnMut(&[u8], Bytes) -> bool,
    ) -> Result<(), StorageFailure> {
        match family {
            Family::Batches => self.batches_since(range, WallMillis::MIN, visit),
            _ => self.0.store.view()?.visit(family, range, &mut |key, row| visit(key, Bytes::copy_from_slice(row))),
        }
    }

    /// Like [`Engine::scan`] for batches, but most batches whose timestamps are all below `since` are skipped without
    /// being read.
    pub fn batches_since(
        &self,
        (from, to): (Key, Key),
        since: WallMillis,
        visit: &mut dyn FnMut(&[u8], Bytes) -> bool,
    ) -> Result<(), StorageFailure> {
        batch_reads::scan(&self.0.store, id_of(from.as_slice())..id_of(to.as_slice()), since, visit)
    }

    /// Visits batches in order, from the last one with `range.0 ≤ key ≤ at` (from `at` if there is none) to `range.1`.
    /// Stops when `visit` returns false. After a batch at or past `at`, it may also stop at a good starting point for
    /// the next read: before a block that does not fit into `bytes`, or after many or slow reads. Returns the number of
    /// bytes written since the first batch, or `u64::MAX` if that batch is sealed.
    pub fn batches_from_floor(
        &self,
        (from, to): (Key, Key),
        at: Key,
        bytes: usize,
        visit: &mut dyn FnMut(&[u8], Bytes) -> bool,
    ) -> Result<Option<u64>, StorageFailure> {
        let ids = id_of(from.as_slice())..id_of(to.as_slice());
        batch_reads::fetch(&self.0.store, ids, id_of(at.as_slice()), bytes as u64, visit)
    }

    /// See [`RangeRead::run`].
    pub(crate) fn verified_ranges(&self, read: &RangeRead) -> Option<Vec<SummarizedRange>> {
        self.0.store.has_threads().then(|| read.run(&self.0.store))?
    }

    /// True if `is_whole` accepts a batch that was read.
    pub fn check_read(&self, batch: &[u8], is_whole: impl FnOnce(&[u8]) -> bool) -> bool {
        is_whole(batch)
    }

    /// Runs the sealing and space reclamation that is due, outside the async worker threads. Call it every second, and
    /// again immediately if it returns true. It can take minutes if the disk is busy; a concurrent caller waits.
    pub async fn keep_up(&self, rules: MaintenanceRules) -> Result<bool, StorageFailure> {
        if !self.0.store.has_threads() {
            return self.run_maintenance(&rules).await;
        }
        let engine = self.clone();
        self.0.env.priority_blocking(move || block_on(engine.run_maintenance(&rules))).await
    }

    async fn run_maintenance(&self, rules: &MaintenanceRules) -> Result<bool, StorageFailure> {
        let EngineState { env, write_queue, store, maintenance, figures, .. } = &*self.0;
        let mut maintenance = maintenance.lock().await;
        if write_queue.is_closed() || write_queue.failure().is_some() {
            store.maintenance.finish();
            return Ok(false);
        }
        let mut work = MaintenanceContext { env, write_queue, store, rules, figures, class: IoClass::Reclaim };
        figures.lock().is_running = true;
        store.maintenance.begin();
        let outcome = maintenance.run(&mut work, &self.0.unsorted_bytes).await;
        match &outcome {
            Ok(_) => store.maintenance.finish(),
            Err(failure) => store.maintenance.fail(failure),
        }
        let unsorted_bytes = self.0.unsorted_bytes.load(Ordering::Relaxed);
        figures.lock().is_running = outcome == Ok(true) || (unsorted_bytes > 0 && !rules.is_short_of_space);
        outcome
    }

    /// Runs storage maintenance until no work is due, and returns whether there was any. Blocking. It does nothing on a
    /// simulated disk, whose write queue may be a task on this thread.
    pub(crate) fn maintain_blocking(&self, rules: &MaintenanceRules) -> Result<bool, StorageFailure> {
        let mut has_worked = false;
        while self.0.store.has_threads() && block_on(self.run_maintenance(rules))? {
            has_worked = true;
        }
        Ok(has_worked)
    }

    /// Reclaims the disk space of deleted batches now, without waiting for [`Engine::keep_up`] to schedule it. The live
    /// batches of files that are at least one tenth dead are rewritten, at most `bytes_max` bytes at a time. Blocking.
    pub fn reclaim(&self, bytes_max: u64) -> Result<(), StorageFailure> {
        let rules = MaintenanceRules { room_bytes: bytes_max, is_short_of_space: true, ..MaintenanceRules::default() };
        self.maintain_blocking(&rules).map(drop)
    }

    /// Waits until the batches that have been deleted or replaced so far, in these topics or in any deleted log, are
    /// physically removed from all files. [`Engine::keep_up`] does the work. Fails if that work is stuck. Must not be
    /// called concurrently.
    pub async fn purge(&self, topics: BTreeSet<TopicId>) -> Result<(), StorageFailure> {
        self.write(Write::new()).await?;
        *self.0.maintenance.lock().await.purge() = Some(Purge::of(topics));
        let mut seen = None;
        let mut polls = 0;
        loop {
            let Some(progress) = self.0.maintenance.lock().await.purge().as_ref().map(|it| it.progress) else { break };
            polls = if seen.replace(progress) == Some(progress) { polls + 1 } else { 0 };
            if polls == PURGE_POLLS_MAX {
                return Err(StorageFailure("cannot rewrite files: the disk is full or a file is damaged".into()));
            }
            self.failure().or_else(|| self.is_closed().then(|| StorageFailure("closed".into()))).map_or(Ok(()), Err)?;
            self.0.env.sleep(PURGE_POLL).await;
        }
        let store = self.0.store.clone();
        self.0.env.priority_blocking(move || store.files.close_deleted(true)).await;
        Ok(())
    }

    pub fn figures(&self) -> StorageStats {
        let store = &self.0.store;
        let appended_bytes = store.appended_bytes();
        let value_log_bytes = store.values.disk_bytes();
        let index_bytes = store.rows.written_bytes();
        let unsealed_bytes = store.values.backlog().1;
        let counted = *self.0.figures.lock();
        // A range tombstone is pending work that the next run starts with.
        let is_running = counted.is_running || !store.range_tombstones.lock().is_empty();
        StorageStats { appended_bytes, value_log_bytes, index_bytes, unsealed_bytes, is_running, ..counted }
    }

    /// Returns the differences between the engine's counters and a full scan of its rows. Blocking.
    pub fn audit(&self) -> Result<Vec<String>, StorageFailure> {
        let files = &self.0.store.files;
        let length_of = |file| files.disk.open(&files.path(file), OpenMode::Cached).and_then(|file| file.length()).ok();
        let wrong = audit::audit(&*self.0.store.view()?, &length_of)?;
        Ok(wrong.into_iter().map(|(file, what)| format!("{}: {what}", files.path(file).display())).collect())
    }

    /// Copies all completed writes to the directory `to`, while writes continue. Blocking.
    pub fn back_up(&self, to: &Path) -> Result<(), StorageFailure> {
        let growing = link_snapshot(&[(self, to.to_owned())])?;
        growing.iter().try_for_each(FilePrefix::replace_by_copy).map_err(write::io_failure("backup"))
    }

    /// Commits the queued writes and stops the write queue. With `wait`, blocks until all background work has stopped.
    pub fn close(&self, wait: bool) {
        self.0.write_queue.close();
        // The write queue of a simulated disk is a task that may run on this thread, so it is not waited for.
        if wait && self.0.store.has_threads() {
            self.0.write_queue.wait_for_end();
            drop(block_on(self.0.maintenance.lock()));
            drop(self.0.scrubber.lock());
        }
    }
}

#[cfg(test)]
pub(super) mod tests;

/// Controls and statistics for sorting and I/O scheduling. They are not methods of [`Engine`], because that type is
/// exported.
#[derive(Clone, Copy)]
pub struct EngineLayout<'a>(pub &'a Engine);

#[derive(Clone, Copy, Default, Debug)]
pub struct LayoutStats {
    /// Bytes of batches that were sealed in place for lack of bandwidth.
    pub unsorted_bytes: u64,
    /// Bytes of batches that are held in memory for sorting.
    pub held_bytes: u64,
    /// How long each [`IoClass`] has waited for the scheduler.
    pub waited: PerClass<Duration>,
}

impl EngineLayout<'_> {
    /// Waits until a value file that can be sealed immediately has been closed, or a burst of writes has ended.
    pub async fn sealing_due(self) {
        let EngineState { env, store, .. } = &*self.0.0;
        let left = || {
            let end = store.files.scheduler().load().last_burst? + BURST_END;
            (env.now() < end).then(|| end - env.now())
        };
        if left().is_none() {
            return store.rolled.notified().await;
        }
        while let Some(left) = left()
            && env.timeout(left, store.rolled.notified()).await.is_none()
        {}
    }

    /// Records that a consumer has read `bytes` of `log` from the tail cache.
    pub fn record_tail_read(self, log: LogNumber, bytes: u64) {
        self.0.0.store.tail_reads.add(log, bytes);
    }

    /// True if sealing would have used the rows of storage format 4: packed rows, or the marker of an unsorted file.
    pub fn wants_packed_rows(self) -> bool {
        self.0.0.store.is_packing_wanted.load(Ordering::Relaxed)
    }

    /// Allows later commits to use the rows of storage format 4.
    pub fn allow_packed_rows(self) {
        self.0.0.store.may_pack.store(true, Ordering::Relaxed);
    }

    /// Acts as if sorting had just fallen behind. Intended for simulated disks, which have no bandwidth limit.
    pub fn assume_saturated(self) {
        self.0.0.store.capacity.lock().record_lagging(self.0.0.env.now(), Default::default());
    }

    pub fn figures(self) -> LayoutStats {
        let store = &self.0.0.store;
        let unsorted_bytes = self.0.0.unsorted_bytes.load(Ordering::Relaxed);
        LayoutStats { unsorted_bytes, held_bytes: store.held.bytes(), waited: store.files.scheduler().waited() }
    }
}
