//! The engine over RocksDB.
//!
//! RocksDB stores the rows. The value log ([`super::values`]) stores the batches and is also the write-ahead log of the
//! rows: a group commit is one write and one fsync, and a batch is written once. The row of a batch is a tag and either
//! the batch itself, if it is small, or its place in the value log. Rows are buffered before they enter the memtables
//! ([`super::pending`]); the buffer is applied before any read. Both column families are flushed atomically, with the
//! position of the last commit they contain, so that recovery replays only the log from there on.

mod batch_reads;
mod copying;
mod reclaiming;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use rocksdb::checkpoint::Checkpoint;
use rocksdb::{
    BlockBasedOptions, BottommostLevelCompaction, Cache, ColumnFamily, ColumnFamilyDescriptor, CompactOptions, DB,
    DBCompressionType, FlushOptions, Options, Range, ReadOptions, WriteBatch, WriteOptions,
};

use super::full::{Failure, retry_while_full};
use super::options::EngineOptions;
use super::pending::{self, LiveBatches, PendingRows, StoredBatch, is_puts};
use super::read_ahead::ReadAhead;
use super::row_changes::{self, RowChange};
use super::value_format::{Position, ValuePlace};
use super::values::ValueLog;
use super::volume;
use super::write::{StorageFailure, Write};
use crate::keys::{self, Family, Key};
use ottla_base::env::Env;

const STATE: &str = "state";
const BATCHES: &str = "batches";

/// Rows are flushed after this many bytes of commits. That bounds what recovery has to replay.
const UNFLUSHED_BYTES_MAX: u64 = 256 << 20;
/// If commits are not synced, rows are flushed after this many bytes of rows, before RocksDB flushes a full memtable by
/// itself: durable rows must not point to unsynced batches. A row takes two to three times its size in a memtable.
const UNSYNCED_ROW_BYTES_MAX: u64 = MEMTABLE_BYTES as u64 / 4;
const MEMTABLE_BYTES: usize = 8 << 20;
/// The number of level 0 files of batch rows that triggers a compaction.
const L0_FILES: i32 = 12;

pub(super) fn failed(context: &str) -> impl Fn(rocksdb::Error) -> StorageFailure + '_ {
    move |failure| StorageFailure(format!("{context}: {failure}"))
}

pub(super) fn shared_options(background_jobs: i32) -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_max_background_jobs(background_jobs);
    // Every flush and compaction adds to the info log and the manifest: a megabyte a minute under busy retention.
    options.set_keep_log_file_num(4);
    options.set_max_log_file_size(1 << 20);
    options.set_max_manifest_file_size(4 << 20);
    // By default each database preallocates 4 MiB when it opens, which a nearly full disk may not have.
    options.set_manifest_preallocation_size(64 << 10);
    options.set_max_open_files(1024);
    options.set_skip_stats_update_on_db_open(true);
    options.set_stats_dump_period_sec(0);
    options
}

pub(super) fn small_tables(cache: &Cache) -> BlockBasedOptions {
    let mut tables = BlockBasedOptions::default();
    tables.set_block_cache(cache);
    tables.set_block_size(16 << 10);
    tables.set_format_version(5);
    tables
}

fn state_options(cache: &Cache) -> Options {
    let mut options = Options::default();
    options.set_write_buffer_size(MEMTABLE_BYTES);
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_block_based_table_factory(&small_tables(cache));
    options
}

fn batches_options(cache: &Cache) -> Options {
    let mut options = Options::default();
    options.set_write_buffer_size(MEMTABLE_BYTES);
    options.set_compression_type(DBCompressionType::None);
    options.set_block_based_table_factory(&small_tables(cache));
    // Every level 0 file spans all partitions, so compacting one rewrites all of level 1. Doing that rarely limits
    // write amplification.
    options.set_level_zero_file_num_compaction_trigger(L0_FILES);
    options.set_level_zero_slowdown_writes_trigger(4 * L0_FILES);
    options.set_level_zero_stop_writes_trigger(6 * L0_FILES);
    // For the same reason level 1 is small, and so is the step from each level to the next.
    options.set_max_bytes_for_level_base(16 << 20);
    options.set_max_bytes_for_level_multiplier(4.0);
    options
}

struct StoreState {
    rows: DB,
    values: ValueLog,
    pending: Mutex<PendingRows>,
    read_ahead: ReadAhead,
    unflushed: AtomicU64,
    unflushed_rows: AtomicU64,
    /// Every commit is synced.
    sync: bool,
    /// A write to the value log exceeded a disk quota. RocksDB must not hit it: it would treat that as fatal.
    lacks_quota: AtomicBool,
}

/// One open data directory. Cheap to clone.
#[derive(Clone)]
pub(super) struct Store(Arc<StoreState>);

fn io_failed(context: &str) -> impl Fn(io::Error) -> StorageFailure + '_ {
    move |failure| StorageFailure(format!("{context}: {failure}"))
}

/// Classifies an error of RocksDB. RocksDB recovers from a full disk by itself and rejects writes until then (its
/// `ErrorHandler`, with the `SstFileManager` that every database has).
pub(super) fn failure(context: &str) -> impl Fn(rocksdb::Error) -> Failure + '_ {
    move |failure| match failure.as_ref().contains("No space left on device") {
        true => Failure::DiskFull(format!("{context}: {failure}")),
        false => Failure::Final(failed(context)(failure)),
    }
}

fn family_of(rows: &DB, family: Family) -> Result<&ColumnFamily, StorageFailure> {
    let name = match family {
        Family::State => STATE,
        Family::Batches => BATCHES,
    };
    rows.cf_handle(name).ok_or_else(|| StorageFailure(format!("column family {name} is missing")))
}

/// Puts encoded row changes into the memtables, all or none.
fn apply(rows: &DB, changes: &[u8]) -> Result<(), Failure> {
    let changes = row_changes::read(changes).map_err(|why| StorageFailure(why.into()))?;
    apply_each(rows, |add| changes.into_iter().for_each(add))
}

/// Puts the row changes that `list` names into the memtables, all or none.
fn apply_each(rows: &DB, list: impl FnOnce(&mut dyn FnMut(RowChange<'_>))) -> Result<(), Failure> {
    let (state, batches) = (family_of(rows, Family::State)?, family_of(rows, Family::Batches)?);
    let of = |family| if family == Family::State { state } else { batches };
    let mut batch = WriteBatch::default();
    list(&mut |change| match change {
        RowChange::Put(family, key, value) => batch.put_cf(of(family), key, value),
        RowChange::Delete(family, key) => batch.delete_cf(of(family), key),
        RowChange::DeleteRange(family, from, to) => batch.delete_range_cf(of(family), from, to),
    });
    let mut unlogged = WriteOptions::default();
    unlogged.disable_wal(true);
    rows.write_opt(batch, &unlogged).map_err(failure("write"))
}

impl LiveBatches for Store {
    fn points_to(&self, key: &Key, place: ValuePlace) -> Result<bool, StorageFailure> {
        let held = self.0.rows.get_pinned_cf(self.family(Family::Batches)?, key).map_err(failed("read"))?;
        Ok(held.is_some_and(|row| pending::place_of(&row) == Some(place)))
    }
}

impl Store {
    /// Opens RocksDB, then replays the commits that it lacks from the value log.
    pub(super) fn open(env: &Env, directory: &Path, options: &EngineOptions) -> Result<Store, StorageFailure> {
        let mut settings = shared_options(2);
        settings.set_atomic_flush(true);
        settings.set_bytes_per_sync(1 << 20);
        let cache = Cache::new_lru_cache(16 << 20);
        let families = [
            ColumnFamilyDescriptor::new("default", Options::default()),
            ColumnFamilyDescriptor::new(STATE, state_options(&cache)),
            ColumnFamilyDescriptor::new(BATCHES, batches_options(&cache)),
        ];
        super::rocks_files::check_openable(&directory.join("rows"))?;
        let rows = DB::open_cf_descriptors(&settings, directory.join("rows"), families).map_err(failed("open"))?;
        let flushed = rows.get_cf(family_of(&rows, Family::State)?, keys::position()).map_err(failed("read"))?;
        let from = match flushed {
            None => None,
            Some(row) => Some(Position::decode(&row).ok_or_else(|| StorageFailure("malformed position row".into()))?),
        };
        let mut unflushed = 0;
        let values = ValueLog::open(env, &directory.join("values"), options, from, &mut |group| {
            unflushed += group.len() as u64;
            apply(&rows, group).map_err(|failure| io::Error::other(StorageFailure::from(failure).0))
        });
        let values = values.map_err(io_failed("value log"))?;
        let unflushed = AtomicU64::new(unflushed);
        let pending = Mutex::default();
        Ok(Store(Arc::new(StoreState {
            rows,
            values,
            pending,
            read_ahead: ReadAhead::default(),
            unflushed,
            unflushed_rows: AtomicU64::new(0),
            sync: options.sync,
            lacks_quota: AtomicBool::new(false),
        })))
    }

    fn family(&self, family: Family) -> Result<&ColumnFamily, StorageFailure> {
        family_of(&self.0.rows, family)
    }

    /// Commits `group`: appends its values and row changes to the value log, with one fsync. If it has only puts, its
    /// rows are buffered; otherwise they are applied at once. While the disk is full, `wait` is called: it pauses and
    /// returns whether to retry.
    pub(super) fn write(
        &self,
        group: &mut [Write],
        sync: bool,
        wait: &dyn Fn(&str) -> bool,
    ) -> Result<(), StorageFailure> {
        let may_wait = is_puts(group);
        if !may_wait || self.0.pending.lock().is_full() {
            retry_while_full(wait, || self.apply_pending())?;
        }
        let (position, rows, written) = retry_while_full(wait, || {
            let position = self.0.values.next()?;
            let (values, rows) = pending::compose(position, group, self)?;
            let written = self.0.values.append(&values, &rows, sync);
            Ok((position, rows, written.inspect_err(|failure| self.note_quota(failure))?))
        })?;
        if may_wait {
            self.0.pending.lock().add(group, position);
        } else {
            retry_while_full(wait, || apply(&self.0.rows, &rows))?;
            self.0.read_ahead.invalidate();
        }
        let row_bytes = rows.len() as u64;
        let row_bytes = self.0.unflushed_rows.fetch_add(row_bytes, Ordering::Relaxed) + row_bytes;
        let many = self.0.unflushed.fetch_add(written, Ordering::Relaxed) + written > UNFLUSHED_BYTES_MAX;
        if many || (!self.0.sync && row_bytes > UNSYNCED_ROW_BYTES_MAX) {
            match self.try_flush(false) {
                // RocksDB retries the flush itself, and recovery needs only the value log.
                Err(Failure::DiskFull(why)) => {
                    tracing::warn!(why, "RocksDB flush postponed until the disk has free space")
                }
                flushed => flushed?,
            }
        }
        Ok(())
    }

    /// Applies buffered rows after a commit was acknowledged, while clients prepare their next requests. Does so if the
    /// buffer is full, or if it holds enough rows and the lane `is_idle`.
    pub(super) fn apply_rows_when_idle(&self, is_idle: bool) -> Result<(), StorageFailure> {
        let is_worth_it = {
            let pending = self.0.pending.lock();
            pending.is_full() || (is_idle && pending.is_worth_applying())
        };
        if is_worth_it { self.apply_pending_for(Family::Batches) } else { Ok(()) }
    }

    /// Records an exceeded disk quota, so that the next flush first checks for space.
    fn note_quota(&self, failure: &Failure) {
        if matches!(failure, Failure::DiskFull(why) if !why.contains("No space left on device")) {
            self.0.lacks_quota.store(true, Ordering::Relaxed);
        }
    }

    /// Applies the buffered rows to the memtables. The lock is not held while the lane waits for disk space.
    fn apply_pending(&self) -> Result<(), Failure> {
        let mut pending = self.0.pending.lock();
        if !pending.is_empty() {
            apply_each(&self.0.rows, |add| pending.visit(add))?;
            pending.clear();
        }
        Ok(())
    }

    /// As [`Store::apply_pending`], for a reader.
    fn apply_pending_for(&self, family: Family) -> Result<(), StorageFailure> {
        match self.apply_pending() {
            // While RocksDB rejects writes on a full disk, readers still get the older batches.
            Err(Failure::DiskFull(_)) if family == Family::Batches => Ok(()),
            applied => Ok(applied?),
        }
    }

    /// Flushes the rows of both families, together.
    pub(super) fn flush(&self, wait: bool) -> Result<(), StorageFailure> {
        Ok(self.try_flush(wait)?)
    }

    fn try_flush(&self, wait: bool) -> Result<(), Failure> {
        let mut options = FlushOptions::default();
        options.set_wait(wait);
        if self.0.lacks_quota.load(Ordering::Relaxed) {
            let used_up = |e: io::Error| Failure::DiskFull(format!("flush: {e}"));
            volume::check_quota(self.0.rows.path()).map_err(used_up)?;
            self.0.lacks_quota.store(false, Ordering::Relaxed);
        }
        self.apply_pending()?;
        self.0.unflushed.store(0, Ordering::Relaxed);
        self.0.unflushed_rows.store(0, Ordering::Relaxed);
        if !self.0.sync {
            // Rows that survive a power cut must not point to batches that do not.
            self.0.values.sync().map_err(io_failed("value log"))?;
        }
        let families = [self.family(Family::State)?, self.family(Family::Batches)?];
        self.0.rows.flush_cfs_opt(&[&families[0], &families[1]], &options).map_err(failure("flush"))
    }

    /// Flushes for the last time and cancels running compactions.
    pub(super) fn finish(&self) -> Result<(), StorageFailure> {
        let flushed = self.flush(true);
        self.0.rows.cancel_all_background_work(true);
        if let Err(error) = self.0.values.finish() {
            tracing::warn!(%error, "cannot release the preallocated space of the last value file");
        }
        flushed
    }

    /// Bytes that the lane has written to the value log.
    pub(super) fn written_bytes(&self) -> u64 {
        self.0.values.written_bytes()
    }

    /// Reads of batches from the value log so far.
    pub(super) fn reads(&self) -> u64 {
        self.0.values.reads()
    }

    /// See [`Engine::check_read`](super::Engine::check_read).
    pub(super) fn check_read(&self, batch: &[u8], is_whole: impl FnOnce(&[u8]) -> bool) -> bool {
        self.0.values.check(batch, is_whole)
    }

    /// See [`ValueLog::fit_cache`].
    pub(super) fn fit_cache(&self, allowed: &dyn Fn(usize) -> usize) {
        self.0.values.fit_cache(allowed);
    }

    fn read_one(&self, place: ValuePlace) -> Result<Option<Bytes>, StorageFailure> {
        let mut found = self.0.values.read(&[place]).map_err(io_failed("read a batch"))?;
        Ok(found.pop().flatten())
    }

    /// Copies everything written so far to the folder `to`. No value file may be deleted meanwhile.
    pub(super) fn back_up(&self, to: &Path) -> Result<(), StorageFailure> {
        if !self.0.sync {
            // A checkpoint flushes rows, which must not point to unsynced batches.
            self.0.values.sync().map_err(io_failed("value log"))?;
        }
        let values = to.join("values");
        std::fs::create_dir_all(&values).map_err(io_failed("backup"))?;
        checkpoint(&self.0.rows, &to.join("rows"))?;
        // Recovery replays the commits after the checkpoint's position, so the copy may end at any later commit.
        self.0.values.back_up(&values).map_err(io_failed("backup of the value log"))
    }

    /// The batch that a row holds or points to; `None` if its file was deleted after the row was read.
    fn resolve(&self, row: &[u8]) -> Result<Option<Bytes>, StorageFailure> {
        match StoredBatch::of(row)? {
            StoredBatch::Inline(batch) => Ok(Some(batch)),
            StoredBatch::At(place) => self.read_one(place),
        }
    }

    pub(super) fn value(&self, family: Family, key: &Key) -> Result<Option<Bytes>, StorageFailure> {
        self.apply_pending_for(family)?;
        let row = self.0.rows.get_cf(self.family(family)?, key).map_err(failed("read"))?;
        match (family, row) {
            (_, None) => Ok(None),
            (Family::State, Some(row)) => Ok(Some(Bytes::from(row))),
            (Family::Batches, Some(row)) => self.resolve(&row),
        }
    }

    fn visit_rows(
        &self,
        family: Family,
        (from, to): (Key, Key),
        floor_of: Option<Key>,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StorageFailure> {
        self.apply_pending_for(family)?;
        let mut options = ReadOptions::default();
        options.set_iterate_lower_bound(from.as_slice());
        options.set_iterate_upper_bound(to.as_slice());
        let mut rows = self.0.rows.raw_iterator_cf_opt(self.family(family)?, options);
        match floor_of {
            None => rows.seek_to_first(),
            Some(at) => {
                // Consumers usually continue at the start of a batch, and a forward-only iterator is faster.
                rows.seek(at);
                if rows.key() != Some(at.as_slice()) {
                    rows.status().map_err(failed("seek"))?;
                    rows.seek_for_prev(at);
                }
                if !rows.valid() {
                    rows.status().map_err(failed("seek"))?;
                    rows.seek(at);
                }
            }
        }
        while let Some((key, row)) = rows.item() {
            if !visit(key, row) {
                return Ok(());
            }
            rows.next();
        }
        rows.status().map_err(failed("scan"))
    }

    /// Compacts the SST files that hold the batch rows in `ranges`, which are sorted by start. That drops tombstones
    /// and overwritten rows, and leaves one file for a read to search.
    pub(super) fn compact(&self, ranges: &[(Key, Key)]) -> Result<(), StorageFailure> {
        let batches = self.family(Family::Batches)?;
        self.flush(true)?;
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        let bytes_between = |from: &Key, to: &Key| {
            self.0.rows.get_approximate_sizes_cf(batches, &[Range::new(from.as_slice(), to.as_slice())]).iter().sum()
        };
        for (from, to) in reclaiming::join_near(ranges, bytes_between) {
            self.0.rows.compact_range_cf_opt(batches, Some(from), Some(to), &options);
        }
        Ok(())
    }

    /// The size of the SST files that hold the batch rows.
    pub(super) fn table_bytes(&self) -> Result<u64, StorageFailure> {
        let bytes = self.0.rows.property_int_value_cf(self.family(Family::Batches)?, "rocksdb.live-sst-files-size");
        Ok(bytes.map_err(failed("size of the tables"))?.unwrap_or(0))
    }
}

pub(super) fn checkpoint(rows: &DB, to: &Path) -> Result<(), StorageFailure> {
    Checkpoint::new(rows).and_then(|checkpoint| checkpoint.create_checkpoint(to)).map_err(failed("backup of the rows"))
}
