//! The context that every step of storage maintenance shares: the catalog, commits, and the state of the disk.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::rules::{MaintenanceRules, StorageStats};
use crate::engine::blocks::BLOCK_BYTES_MAX;
use crate::engine::catalog::{self, FileRow, Sealing};
use crate::engine::io_budget::{DiskLoad, IoClass};
use crate::engine::store::Store;
use crate::engine::value_format::{FileNumber, SEALED};
use crate::engine::write::{Op, StorageFailure, Write, io_failure};
use crate::engine::write_queue::WriteQueue;
use ottla_base::env::Env;

/// With a longer `ottla.seal.delay.ms`, the operator wants sealing to wait, so nothing is held in memory for it.
const EARLY_SEAL_DELAY_MAX: Duration = Duration::from_secs(60);
/// Optional work yields to deletions after this time.
const OPTIONAL_TIME_MAX: Duration = Duration::from_secs(30);
/// Producers or consumers are busy if they transfer `1 / BUSY_DIVISOR` of a file per second: 4 MiB/s by default.
const BUSY_DIVISOR: f64 = 32.0;
/// A burst of writes has ended after this time with no more than a trickle.
pub(in crate::engine) const BURST_END: Duration = Duration::from_millis(400);
/// A log's run in a file is small below `1 / SMALL_RUN_DIVISOR` of the file size (32 KiB), and a file is small below
/// `1 / SMALL_FILE_DIVISOR` of it (2 MiB).
const SMALL_RUN_DIVISOR: u64 = 4096;
const SMALL_FILE_DIVISOR: u64 = 64;

/// The part of the catalog that is kept in memory.
#[derive(Default)]
pub(super) struct CatalogCache {
    pub sealing: Sealing,
    /// The files that hold deleted batches.
    pub garbage: BTreeMap<FileNumber, FileRow>,
    /// The stored bytes, both live and dead, of all files with blocks.
    pub stored_bytes: u64,
    /// The value files that wait to be sorted.
    pub unsorted: BTreeMap<FileNumber, FileRow>,
    /// The sealed files that are small or have small blocks, and whether one was added since they were last checked.
    pub fragments: BTreeMap<FileNumber, Fragment>,
    pub has_new_fragments: bool,
    /// The tiers of those files in which a merge may be due.
    pub changed_tiers: BTreeSet<u32>,
    /// True if range tombstones were applied since the damaged files were last checked.
    pub has_applied_tombstones: bool,
    /// Value files that could not be read. They are sealed in place, so that they do not hold up other files.
    pub unreadable: BTreeSet<FileNumber>,
    /// How many dead value files are kept as spares.
    pub spares_wanted: usize,
}

/// A merge candidate: the bytes that a sealed file was created with, and the number of its logs.
#[derive(Clone, Copy)]
pub(super) struct Fragment {
    pub bytes: u64,
    pub logs: u64,
}

/// One job that copies many batches. Its progress is measured against the producers' writes.
#[derive(Clone, Copy)]
pub(super) struct CopyJob {
    bytes: u64,
    begun: Instant,
    /// The bytes that had been appended when the job began.
    appended_bytes: u64,
}

/// The context of one storage maintenance run.
pub(in crate::engine) struct MaintenanceContext<'a> {
    pub env: &'a Env,
    pub write_queue: &'a WriteQueue,
    pub store: &'a Store,
    pub rules: &'a MaintenanceRules,
    pub figures: &'a Mutex<StorageStats>,
    /// The priority of the current job's reads and writes.
    pub class: IoClass,
}

/// The changes of one commit.
#[derive(Default)]
pub(super) struct CatalogEdits {
    pub ops: Vec<Op>,
    /// The new rows of files; `None` deletes one.
    pub files: BTreeMap<FileNumber, Option<FileRow>>,
}

impl CatalogCache {
    /// Reads the rows of the files, and finds the value files that are not sealed.
    pub(super) fn load(work: &MaintenanceContext<'_>) -> Result<CatalogCache, StorageFailure> {
        let view = work.store.view()?;
        let mut ledger = CatalogCache { sealing: *work.store.first_sealing.lock(), ..CatalogCache::default() };
        let mut rows = BTreeMap::new();
        catalog::visit_files(&*view, |file, row| {
            ledger.stored_bytes += row.stored;
            ledger.garbage.extend(row.has_garbage().then_some((file, row)));
            rows.insert(file, row);
        })?;
        let live = |file| rows.get(&file).copied().filter(|row| row.live > 0);
        catalog::visit_unsorted(&*view, &mut |file| ledger.unsorted.extend(live(file).map(|row| (file, row))))?;
        catalog::visit_log_counts(&*view, &mut |file, logs| {
            if let Some(row) = live(file) {
                ledger.record_sealed(work, file, Fragment { bytes: row.stored, logs });
            }
        })?;
        work.store.values.find_unsealed(&|file| rows.contains_key(&file)).map_err(io_failure("value log"))?;
        let mut figures = work.figures.lock();
        figures.files = rows.len() as u64;
        figures.dead_bytes = ledger.garbage.values().map(FileRow::dead).sum();
        Ok(ledger)
    }

    /// Remembers a sealed file if it is a candidate for merging.
    pub(super) fn record_sealed(&mut self, work: &MaintenanceContext<'_>, file: FileNumber, size: Fragment) {
        let is_small = size.bytes < work.file_bytes() / SMALL_FILE_DIVISOR || work.is_small_run(size.run_bytes());
        if is_small && size.logs > 0 {
            self.fragments.insert(file, size);
            self.changed_tiers.insert(size.tier());
            self.has_new_fragments = true;
        }
    }

    /// Applies a file's committed row, or its deletion. Returns the file's dead bytes before and after the change.
    fn update(&mut self, file: FileNumber, row: Option<FileRow>) -> (u64, u64) {
        let before = self.garbage.remove(&file);
        let after = row.filter(FileRow::has_garbage);
        self.garbage.extend(after.map(|row| (file, row)));
        match row.filter(|row| row.live > 0) {
            Some(row) => _ = self.unsorted.entry(file).and_modify(|known| *known = row),
            None => _ = (self.unsorted.remove(&file), self.fragments.remove(&file)),
        }
        if row.is_none() {
            self.stored_bytes = self.stored_bytes.saturating_sub(before.map_or(0, |row| row.stored));
        }
        (before.map_or(0, |row| row.dead()), after.map_or(0, |row| row.dead()))
    }
}

impl Fragment {
    pub(super) fn run_bytes(&self) -> u64 {
        (self.bytes / self.logs.max(1)).max(1)
    }

    pub(super) fn tier(&self) -> u32 {
        self.run_bytes().ilog(4)
    }
}

impl CopyJob {
    pub(super) fn begin(work: &MaintenanceContext<'_>, bytes: u64) -> CopyJob {
        CopyJob { bytes, begun: work.env.now(), appended_bytes: work.store.appended_bytes() }
    }

    /// True if a sealing job is too slow to continue. The disk is then considered saturated.
    pub(super) fn shows_saturation(&self, work: &MaintenanceContext<'_>) -> bool {
        let is_behind = self.is_behind(work);
        if is_behind {
            work.store.capacity.lock().record_lagging(work.env.now(), work.load());
        }
        is_behind
    }

    /// True if the job is optional and must yield the disk to producers or deletions, or, if `is_sorting` is set, to
    /// consumers.
    pub(super) fn must_yield(&self, work: &MaintenanceContext<'_>, is_sorting: bool) -> bool {
        work.class == IoClass::Optional && (self.is_behind(work) || (is_sorting && work.has_busy_readers()))
    }

    /// True once producers have written more than the job copies, or it is optional and holds up deletions.
    fn is_behind(&self, work: &MaintenanceContext<'_>) -> bool {
        let is_slow = work.class == IoClass::Optional && work.env.now() >= self.begun + OPTIONAL_TIME_MAX;
        work.store.appended_bytes() - self.appended_bytes > self.bytes.max(work.file_bytes())
            || (is_slow && !work.store.range_tombstones.lock().is_empty())
    }

    pub(super) fn complete(self, work: &MaintenanceContext<'_>) {
        work.store.capacity.lock().record_completed(self.bytes, work.env.now() - self.begun);
    }
}

impl CatalogEdits {
    /// The row of `file`, for modification.
    pub(super) fn file(
        &mut self,
        work: &MaintenanceContext<'_>,
        file: FileNumber,
    ) -> Result<&mut FileRow, StorageFailure> {
        let row = self.files.entry(file).or_default();
        match row {
            Some(row) => Ok(row),
            None => Ok(row.insert(FileRow::read(&*work.store.view()?, file)?)),
        }
    }
}

impl MaintenanceContext<'_> {
    pub(super) fn file_bytes(&self) -> u64 {
        self.store.options.value_file_bytes_max
    }

    /// The maximum bytes that are copied at once.
    pub(super) fn window_bytes(&self) -> u64 {
        self.rules.sort_bytes.clamp(self.file_bytes(), 8 * self.file_bytes()).min(self.rules.room_bytes)
    }

    /// True if a backup has a link to `file`, and the disk cannot spare the space for a second copy of its batches. The
    /// free space above the reserve must be at least a quarter of the stored bytes.
    pub(super) fn is_costly_to_copy(&self, ledger: &CatalogCache, file: FileNumber) -> bool {
        let is_tight = self.rules.is_short_of_space || self.rules.room_bytes < ledger.stored_bytes / 8;
        is_tight && self.store.files.is_linked(file)
    }

    pub(super) fn record_rows(&self, rows: usize) {
        self.figures.lock().rows_read += rows as u64;
    }

    /// Writes `edits`, and waits until they are on stable storage.
    pub(super) async fn commit(&self, ledger: &mut CatalogCache, edits: CatalogEdits) -> Result<(), StorageFailure> {
        let CatalogEdits { mut ops, files } = edits;
        for (file, row) in &files {
            match row {
                Some(row) => ops.push(row.put(*file)),
                None => ops.extend(catalog::delete_file(*file)),
            }
        }
        if self.write_queue.is_full() {
            return Err(StorageFailure("the disk is full".into()));
        }
        self.write_queue.write(Write { ops, ..Write::default() }).await?;
        self.store.values.sync().map_err(io_failure("value log"))?;
        let mut figures = self.figures.lock();
        for (file, row) in files {
            let (before, after) = ledger.update(file, row);
            figures.dead_bytes = figures.dead_bytes - before + after;
        }
        Ok(())
    }

    /// Removes a file that no row points to, and that recovery does not need.
    pub(super) fn remove_file(
        &self,
        ledger: &CatalogCache,
        file: FileNumber,
        bytes: u64,
    ) -> Result<(), StorageFailure> {
        let Store { values, files, .. } = self.store;
        let as_spare = file & SEALED == 0 && bytes >= self.file_bytes() / 4 && values.spares() < ledger.spares_wanted;
        if files.remove(file, as_spare).map_err(io_failure("delete a file"))? {
            values.add_spare(file);
        }
        values.forget(file);
        drop(self.store.held.take(file));
        Ok(())
    }

    /// Ends a step, and fails if the engine is closed. On a simulated disk, where I/O takes no time, this yields to
    /// other tasks.
    pub(super) async fn end_step(&mut self) -> Result<(), StorageFailure> {
        self.store.maintenance.advance();
        if !self.store.has_threads() {
            self.env.sleep(Duration::from_millis(self.env.random_below(8))).await;
        }
        if self.write_queue.is_closed() { Err(StorageFailure("closed".into())) } else { Ok(()) }
    }

    /// True if a background writer waits for free space, so that every dead byte is worth reclaiming.
    pub(super) fn is_space_wanted(&self) -> bool {
        self.store.is_space_wanted.load(Ordering::Relaxed)
    }

    pub(super) fn load(&self) -> DiskLoad {
        self.store.files.scheduler().load()
    }

    /// True if producers write more than a trickle.
    pub(super) fn is_busy(&self) -> bool {
        self.load().write_rate * BUSY_DIVISOR >= self.file_bytes() as f64
    }

    /// True if consumers read more than a trickle from the disk.
    pub(super) fn has_busy_readers(&self) -> bool {
        self.load().read_rate * BUSY_DIVISOR >= self.file_bytes() as f64
    }

    /// The time when the last burst of writes ended; `None` while a burst is in progress.
    pub(super) fn burst_ended(&self) -> Option<Instant> {
        let is_idle = (self.write_queue.queued_bytes() as u64) < BLOCK_BYTES_MAX;
        let last_burst = self.load().last_burst.filter(|_| is_idle)?;
        Some(last_burst + BURST_END).filter(|ended| self.env.now() >= *ended)
    }

    pub(super) fn is_saturated(&self) -> bool {
        self.burst_ended().is_none() && self.store.capacity.lock().is_saturated(self.env.now(), self.load())
    }

    /// True if files are sealed as soon as they are closed.
    pub(super) fn seals_early(&self) -> bool {
        self.rules.seal_delay <= EARLY_SEAL_DELAY_MAX && !self.rules.is_short_of_space
    }

    pub(super) fn sorts_from_memory(&self) -> bool {
        self.seals_early() && self.store.capacity.lock().sorts_from_memory()
    }

    /// The current write rate of a log that has `bytes` of `all_bytes`.
    pub(super) fn write_rate_of(&self, bytes: u64, all_bytes: u64) -> f64 {
        self.load().write_rate * bytes as f64 / all_bytes.max(1) as f64
    }

    pub(super) fn is_small_run(&self, bytes: u64) -> bool {
        bytes < (self.file_bytes() / SMALL_RUN_DIVISOR).max(512)
    }
}
