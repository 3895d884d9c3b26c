//! The rows and the files of one data directory, and the steps of a commit.
//!
//! A commit is *placed* in the value log, written, synced and *published*. Several commits may be between the first and
//! the last step at once; they are placed and published in the same order.
//!
//! Invariants: readers see only published commits. Rows are buffered before they enter the memtables
//! ([`super::pending`]); the buffer is applied before any read. Durable rows never point to batches that are not
//! durable.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::capacity::SortCapacity;
use super::catalog::Sealing;
use super::direct::Appender;
use super::direct_reads::DirectReads;
use super::disk::Disk;
use super::files::DataFiles;
use super::full::{ExhaustedResource, Failure};
use super::held::HeldValues;
use super::io_watch::IoWatchdog;
use super::known_blocks::KnownBlocks;
use super::options::EngineOptions;
use super::pending::{self, NewBatchRows, PendingRows, is_append};
use super::range_tombstones::RangeTombstones;
use super::rocks::MEMTABLE_BYTES;
use super::row_changes::{self, RowChange};
use super::rows::{RowStore, RowView};
use super::scheduler::IoScheduler;
use super::tail_reads::TailReads;
use super::value_format::{FILE_HEADER_BYTES, MALFORMED_POSITION, Position, SEALED_DIR, VALUES_DIR};
use super::values::{NewGroup, ValueLog, ValueLogLocation};
use super::write::{StorageFailure, Write, io_failure};
use crate::keys::{self, Family};
use ottla_base::env::{Env, SupervisedProgress};
use ottla_base::memory::sorting_bytes;

/// Rows are flushed after this many bytes of commits. That bounds what recovery has to replay.
const UNFLUSHED_BYTES_MAX: u64 = 256 << 20;
/// Rows are flushed sooner, after this many bytes and `FLUSH_INTERVAL_MIN`, as long as a flush writes at most
/// `1 / FLUSH_COST_DIVISOR` of the committed bytes.
const UNFLUSHED_BYTES_MIN: u64 = 32 << 20;
const FLUSH_INTERVAL_MIN: Duration = Duration::from_millis(250);
const FLUSH_COST_DIVISOR: u64 = 64;
/// If commits are not synced, rows are flushed after this many bytes of rows, before RocksDB flushes a full memtable by
/// itself: durable rows must not point to unsynced batches. A row takes two to three times its size in a memtable.
const UNSYNCED_ROW_BYTES_MAX: u64 = MEMTABLE_BYTES as u64 / 4;
/// Rows are flushed after this many range deletions. RocksDB fragments a memtable's range deletions again after every
/// write, and needs n²/2 entries for n nested ones.
const UNFLUSHED_RANGES_MAX: u64 = 2048;

/// The disk and row store that an engine runs on.
pub(super) struct StorageBackend<'a> {
    pub disk: Arc<dyn Disk>,
    pub rows: Box<dyn RowStore>,
    /// The `records` directory on `disk`.
    pub folder: &'a Path,
    /// False on a simulated disk, where all work is done by tasks.
    pub has_threads: bool,
}

/// One open data directory.
pub(super) struct Store {
    pub options: EngineOptions,
    pub rows: Box<dyn RowStore>,
    pub values: ValueLog,
    pub files: DataFiles,
    pub range_tombstones: Mutex<RangeTombstones>,
    pub known_blocks: Mutex<KnownBlocks>,
    pub direct_reads: DirectReads,
    pub held: HeldValues,
    pub tail_reads: TailReads,
    pub capacity: Mutex<SortCapacity>,
    pub maintenance: SupervisedProgress,
    /// Signalled when a value file is closed.
    pub rolled: Notify,
    /// Whether sealing may write packed rows, and whether it needed them but could not use them.
    pub may_pack: AtomicBool,
    pub is_packing_wanted: AtomicBool,
    /// True if the directory was empty, and its first commit has yet to record that.
    is_new: AtomicBool,
    /// The progress of sealing when the directory was opened.
    pub first_sealing: Mutex<Sealing>,
    /// The commits that are in progress.
    pub writing: IoWatchdog,
    /// A background writer waits for free space.
    pub is_space_wanted: AtomicBool,
    /// The last [`Store::flush`] found the disk full. No value file can be deleted until one succeeds.
    pub is_flush_blocked: AtomicBool,
    /// Range tombstones were applied, and storage maintenance has not finished freeing their space.
    pub is_reclaiming: AtomicBool,
    pending: Mutex<PendingRows>,
    unflushed: AtomicU64,
    unflushed_rows: AtomicU64,
    unflushed_ranges: AtomicU64,
    last_flush: Mutex<LastFlush>,
    /// Bytes of batches committed since the engine was opened.
    appended: AtomicU64,
    /// A write to the value log exceeded a disk quota. RocksDB must not hit it: it would treat that as fatal.
    is_quota_exceeded: AtomicBool,
}

struct LastFlush {
    at: Instant,
    /// The bytes that RocksDB had written by then, and the moving average of the bytes written between two flushes.
    written_bytes: u64,
    cost_bytes: u64,
}

/// A commit that has been assigned its position in the value log.
pub(super) struct PlacedCommit {
    group: NewGroup,
    batches: NewBatchRows,
    is_append_only: bool,
}

/// Atomically applies encoded row changes to the memtables. Returns the number of range deletions among them.
fn apply(rows: &dyn RowStore, changes: &[u8]) -> Result<u64, Failure> {
    let changes = row_changes::read(changes).map_err(|why| StorageFailure(why.into()))?;
    rows.apply(&mut |add| changes.iter().copied().for_each(add))?;
    Ok(changes.iter().filter(|change| matches!(change, RowChange::DeleteRange(..))).count() as u64)
}

impl Store {
    /// Opens the store, and replays from the value log the commits that are missing from the rows.
    pub(super) fn open(
        env: &Env,
        medium: StorageBackend<'_>,
        options: &EngineOptions,
    ) -> Result<Store, StorageFailure> {
        let StorageBackend { disk, rows, folder, has_threads } = medium;
        let malformed = || StorageFailure(MALFORMED_POSITION.into());
        let flushed = rows.view().value(Family::State, &keys::position())?;
        let from = flushed.map(|row| Position::decode(&row).ok_or_else(malformed)).transpose()?;
        let mut unflushed = 0;
        let mut ranges = 0;
        let location = ValueLogLocation { disk: disk.clone(), folder: &folder.join(VALUES_DIR) };
        let values = ValueLog::open(env, location, options, from, &mut |group| {
            unflushed += group.len() as u64;
            let failed = |failure| io::Error::other(StorageFailure::from(failure).0);
            ranges += apply(&*rows, group).map_err(failed)?;
            if ranges > UNFLUSHED_RANGES_MAX {
                ranges = 0;
                rows.flush(true).map_err(failed)?;
            }
            Ok(())
        });
        let values = values.map_err(io_failure("value log"))?;
        let is_new = unflushed == 0;
        let range_tombstones = RangeTombstones::load(&*rows.view())?;
        let first_sealing = if is_new { Sealing::first(true) } else { Sealing::read(&*rows.view())? };
        let file_bytes = options.value_file_bytes_max;
        let capacity = SortCapacity::new(file_bytes, sorting_bytes(&env.memory().shares()) as u64);
        Ok(Store {
            options: options.clone(),
            rows,
            files: DataFiles::new(disk, folder, options.direct, IoScheduler::new(env, has_threads), values.end().file),
            values,
            range_tombstones: Mutex::new(range_tombstones),
            known_blocks: Mutex::default(),
            direct_reads: DirectReads::new(env),
            held: HeldValues::new(file_bytes, capacity.hold_limits(0.0)),
            tail_reads: TailReads::new(),
            capacity: Mutex::new(capacity),
            maintenance: SupervisedProgress::new(env, format!("storage maintenance in {}", folder.display())),
            rolled: Notify::new(),
            may_pack: AtomicBool::new(false),
            is_packing_wanted: AtomicBool::new(false),
            is_new: AtomicBool::new(is_new),
            first_sealing: Mutex::new(first_sealing),
            writing: IoWatchdog::new(env),
            is_space_wanted: AtomicBool::new(false),
            is_flush_blocked: AtomicBool::new(false),
            is_reclaiming: AtomicBool::new(false),
            pending: Mutex::default(),
            unflushed: AtomicU64::new(unflushed),
            unflushed_rows: AtomicU64::new(0),
            unflushed_ranges: AtomicU64::new(ranges),
            last_flush: Mutex::new(LastFlush { at: env.now(), written_bytes: 0, cost_bytes: 0 }),
            appended: AtomicU64::new(0),
            is_quota_exceeded: AtomicBool::new(false),
        })
    }

    /// Closes the active value file and begins the next. No commit may be in flight.
    pub(super) fn roll(&self) -> Result<(), Failure> {
        self.values.roll().inspect_err(|failure| self.record_quota_error(failure))
    }

    /// Assigns `writes` their position in the value log. With `may_overlap`, the next commit may be placed before this
    /// one is published.
    pub(super) fn place(&self, writes: &mut [Write], may_overlap: bool) -> Result<PlacedCommit, StorageFailure> {
        if let (true, [first, ..]) = (self.is_new.load(Ordering::Relaxed), &mut *writes) {
            self.is_new.store(false, Ordering::Relaxed);
            first.ops.insert(0, self.first_sealing.lock().put());
        }
        let mut is_append_only = true;
        for write in writes.iter_mut().filter(|write| !is_append(write)) {
            is_append_only = false;
            write.ops = self.range_tombstones.lock().expand(std::mem::take(&mut write.ops));
        }
        let mut batches = Vec::new();
        let group = self.values.place(may_overlap, |position| {
            let (values, rows);
            (values, rows, batches) = pending::compose(position, writes);
            (values, rows)
        })?;
        Ok(PlacedCommit { group, batches, is_append_only })
    }

    /// Writes a commit to the value log. It may be called again if the disk is full.
    pub(super) fn write(&self, commit: &mut PlacedCommit, appender: &mut Appender) -> Result<(), Failure> {
        self.values.write(&mut commit.group, appender).inspect_err(|failure| self.record_quota_error(failure))
    }

    pub(super) fn sync(&self, commit: &PlacedCommit) -> Result<(), StorageFailure> {
        Ok(self.values.sync_group(&commit.group)?)
    }

    /// Makes a commit visible to readers. It may be called again if the disk is full.
    pub(super) fn publish(&self, commit: &mut PlacedCommit, writes: &mut [Write]) -> Result<(), Failure> {
        let PlacedCommit { group, batches, is_append_only } = commit;
        let appended: u64 = batches.iter().map(|(_, row)| row.bytes()).sum();
        {
            // A reader takes this lock before it looks at the rows, so it finds the bytes that they point to.
            let mut pending = self.pending.lock();
            if !*is_append_only || pending.is_full() {
                self.apply_buffer(&mut pending)?;
            }
            if *is_append_only {
                pending.add(writes, batches, group.position);
            } else {
                self.unflushed_ranges.fetch_add(apply(&*self.rows, &group.rows)?, Ordering::Relaxed);
                self.known_blocks.lock().clear();
            }
            self.values.publish(group);
        }
        self.appended.fetch_add(appended, Ordering::Relaxed);
        let add = |total: &AtomicU64, bytes: u64| total.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let bytes = add(&self.unflushed, group.bytes());
        let row_bytes = add(&self.unflushed_rows, group.rows.len() as u64);
        let has_many_ranges = self.unflushed_ranges.load(Ordering::Relaxed) > UNFLUSHED_RANGES_MAX;
        if self.is_flush_due(bytes) || has_many_ranges || (!self.options.sync && row_bytes > UNSYNCED_ROW_BYTES_MAX) {
            match self.try_flush(false) {
                // RocksDB retries the flush itself, and recovery needs only the value log.
                Err(Failure::DiskFull(why, _)) => {
                    tracing::warn!(why, "RocksDB flush postponed until the disk has free space")
                }
                flushed => flushed?,
            }
        }
        Ok(())
    }

    /// Reports a commit that was acknowledged after `taken` to the scheduler, and holds its batches for sealing.
    pub(super) fn complete(&self, commit: PlacedCommit, taken: Duration) {
        let PlacedCommit { group, is_append_only, .. } = commit;
        if is_append_only && group.values_bytes > 0 {
            self.files.scheduler().note_commit(group.values_bytes, taken);
        }
        if self.held.hold(group.position, group.values, is_append_only) {
            self.values.request_roll();
        }
        // A file is considered closed once the next file has a commit.
        if group.position.at == FILE_HEADER_BYTES as u64 && self.held.has_closed_file(group.position.file) {
            self.rolled.notify_one();
        }
    }

    fn is_flush_due(&self, unflushed_bytes: u64) -> bool {
        let is_cheap = |last: &LastFlush| {
            unflushed_bytes >= last.cost_bytes * FLUSH_COST_DIVISOR
                && self.files.env().now() >= last.at + FLUSH_INTERVAL_MIN
        };
        unflushed_bytes > UNFLUSHED_BYTES_MAX
            || (unflushed_bytes > UNFLUSHED_BYTES_MIN && is_cheap(&self.last_flush.lock()))
    }

    fn record_flush(&self) {
        let last = &mut *self.last_flush.lock();
        let written_bytes = self.rows.written_bytes();
        let cost_bytes = (15 * last.cost_bytes + written_bytes.saturating_sub(last.written_bytes)) / 16;
        *last = LastFlush { at: self.files.env().now(), written_bytes, cost_bytes };
    }

    /// Prepares for the next commits while clients prepare their next requests. If the write queue is idle (`is_idle`),
    /// preallocates space with zeros and applies buffered rows. A full buffer is always applied.
    pub(super) fn prepare_next(&self, is_idle: bool) -> Result<(), StorageFailure> {
        // Sealing may rewrite the batches if they belong to several logs. Preallocating with zeros would then be a
        // third write.
        if is_idle && (self.capacity.lock().busy_logs == 1 || !self.files.scheduler().load().is_heavy()) {
            self.values.preallocate()?;
        }
        let mut pending = self.pending.lock();
        if !(pending.is_full() || (is_idle && pending.is_worth_applying())) {
            return Ok(());
        }
        match self.apply_buffer(&mut pending) {
            Err(Failure::DiskFull(..)) => Ok(()),
            applied => Ok(applied?),
        }
    }

    /// Records an exceeded disk quota, so that the next flush first checks for space.
    fn record_quota_error(&self, failure: &Failure) {
        if matches!(failure, Failure::DiskFull(_, ExhaustedResource::Quota)) {
            self.is_quota_exceeded.store(true, Ordering::Relaxed);
        }
    }

    fn apply_buffer(&self, pending: &mut PendingRows) -> Result<(), Failure> {
        if !pending.is_empty() {
            self.rows.apply(&mut |add| pending.visit(add))?;
            pending.clear();
        }
        Ok(())
    }

    /// The rows of all published commits.
    pub(super) fn view(&self) -> Result<Box<dyn RowView + '_>, StorageFailure> {
        let mut pending = self.pending.lock();
        self.apply_buffer(&mut pending)?;
        Ok(self.rows.view())
    }

    /// Like [`Store::view`], but while RocksDB rejects writes on a full disk, it returns a view without the newest
    /// appends.
    pub(super) fn view_for_readers(&self) -> Result<Box<dyn RowView + '_>, StorageFailure> {
        let mut pending = self.pending.lock();
        match self.apply_buffer(&mut pending) {
            Ok(()) | Err(Failure::DiskFull(..)) => Ok(self.rows.view()),
            Err(Failure::Final(failure)) => Err(failure),
        }
    }

    /// Makes all published commits durable in the rows, so that recovery needs no closed value file.
    pub(super) fn flush(&self) -> Result<(), StorageFailure> {
        let outcome = self.try_flush(true);
        self.is_flush_blocked.store(matches!(outcome, Err(Failure::DiskFull(..))), Ordering::Relaxed);
        Ok(outcome?)
    }

    fn try_flush(&self, wait: bool) -> Result<(), Failure> {
        if self.is_quota_exceeded.load(Ordering::Relaxed) {
            self.rows.check_quota()?;
            self.is_quota_exceeded.store(false, Ordering::Relaxed);
        }
        let mut pending = self.pending.lock();
        self.apply_buffer(&mut pending)?;
        self.unflushed.store(0, Ordering::Relaxed);
        self.unflushed_rows.store(0, Ordering::Relaxed);
        self.unflushed_ranges.store(0, Ordering::Relaxed);
        self.record_flush();
        if self.options.sync {
            drop(pending);
            return self.rows.flush(wait);
        }
        // Rows that survive a power failure must not point to batches that do not, so no commit is published in
        // between.
        self.values.sync().map_err(io_failure("value log"))?;
        self.rows.flush(wait)
    }

    /// Flushes for the last time and cancels running compactions.
    pub(super) fn finish(&self) -> Result<(), StorageFailure> {
        let flushed = self.flush();
        self.rows.stop();
        if let Err(error) = self.values.finish() {
            tracing::warn!(%error, "cannot release the disk space preallocated for the active data file (value log)");
        }
        flushed
    }

    /// False on a simulated disk.
    pub(super) fn has_threads(&self) -> bool {
        self.files.scheduler().may_block
    }

    /// Bytes of batches committed since the engine was opened.
    pub(super) fn appended_bytes(&self) -> u64 {
        self.appended.load(Ordering::Relaxed)
    }

    /// A number that changes whenever clients write or read batches.
    pub(super) fn client_activity(&self) -> u64 {
        self.appended_bytes() + self.files.uses()
    }

    /// Creates the `records` directory of a backup at `to`, with the rows of all published commits.
    pub(super) fn checkpoint(&self, to: &Path) -> Result<(), StorageFailure> {
        // A checkpoint flushes rows, which must not point to unsynced batches.
        let _paused = (!self.options.sync).then(|| self.pause_publishing());
        self.values.sync().map_err(io_failure("value log"))?;
        let folders = [VALUES_DIR, SEALED_DIR].map(|name| to.join(name));
        folders.iter().try_for_each(std::fs::create_dir_all).map_err(io_failure("backup"))?;
        self.rows.checkpoint(&to.join("rows"))
    }

    /// While the returned guard is held, no commit is published, and so none is acknowledged.
    pub(super) fn pause_publishing(&self) -> impl Sized {
        self.pending.lock()
    }
}
