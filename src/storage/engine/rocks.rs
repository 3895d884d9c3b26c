//! The rows of a data directory in RocksDB.
//!
//! RocksDB's own write-ahead log is off: the value log ([`super::values`]) takes its place. All column families are
//! flushed atomically, with the position of the last commit they contain, so that recovery replays only the log from
//! there on.

use std::io;
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use rocksdb::checkpoint::Checkpoint;
use rocksdb::statistics::{StatsLevel, Ticker};
use rocksdb::{
    BlockBasedOptions, BottommostLevelCompaction, Cache, ColumnFamily, ColumnFamilyDescriptor, CompactOptions, DB,
    DBCompressionType, DBRawIterator, FlushOptions, InfoLogger, LogLevel, Options, ReadOptions, Snapshot, WriteBatch,
    WriteOptions,
};

use super::full::{ExhaustedResource, Failure};
use super::row_changes::RowChange;
use super::rows::{ChangeList, KeyAndValue, RowStore, RowView, RowVisitor};
use super::write::{CORRUPT, StorageFailure};
use super::{rocks_files, volume};
use crate::findings::{Finding, Severity};
use crate::keys::{Family, Key};

pub(super) const FAMILIES: [Family; 3] = [Family::Blocks, Family::State, Family::Batches];
pub(super) const MEMTABLE_BYTES: usize = 8 << 20;
/// The number of level 0 files of batch rows that triggers a compaction.
const L0_FILES: i32 = 12;
/// RocksDB reports `EIO` only as text.
const IO_ERROR: &str = "Input/output error";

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

fn options_of(family: Family, cache: &Cache) -> Result<Options, StorageFailure> {
    // Otherwise, releasing a snapshot makes RocksDB needlessly rewrite the tables of the bottommost level.
    let unmarked = format!("bottommost_file_compaction_delay={}", u32::MAX);
    let mut options = Options::default().get_options_from_string(unmarked).map_err(failed("options"))?;
    options.set_write_buffer_size(MEMTABLE_BYTES);
    let compression = if family == Family::Batches { DBCompressionType::None } else { DBCompressionType::Lz4 };
    options.set_compression_type(compression);
    options.set_block_based_table_factory(&small_tables(cache));
    if family == Family::State {
        return Ok(options);
    }
    // Every level 0 file spans all partitions, so compacting one rewrites all of level 1. Doing that rarely limits
    // write amplification.
    options.set_level_zero_file_num_compaction_trigger(L0_FILES);
    options.set_level_zero_slowdown_writes_trigger(4 * L0_FILES);
    options.set_level_zero_stop_writes_trigger(6 * L0_FILES);
    // For the same reason, level 1 is small, and so is the size multiplier between levels.
    options.set_max_bytes_for_level_base(16 << 20);
    options.set_max_bytes_for_level_multiplier(4.0);
    Ok(options)
}

/// The name of a family's column family.
pub(super) fn family_name(family: Family) -> &'static str {
    match family {
        Family::State => "state",
        Family::Batches => "batches",
        Family::Blocks => "default",
    }
}

/// The open RocksDB of one data directory.
pub(super) struct RocksRows {
    rows: DB,
    /// Holds the statistics.
    settings: Options,
    damage: OnceLock<String>,
    io_errors: AtomicU64,
    is_stopped: AtomicBool,
}

struct RocksView<'a> {
    of: &'a RocksRows,
    snapshot: Snapshot<'a>,
}

/// Classifies an error of RocksDB. RocksDB recovers from a full disk by itself and rejects writes until then (its
/// `ErrorHandler`, with the `SstFileManager` that every database has).
pub(super) fn failure(context: &str) -> impl Fn(rocksdb::Error) -> Failure + '_ {
    move |failure| match failure.as_ref().contains("No space left on device") {
        true => Failure::DiskFull(format!("{context}: {failure}"), ExhaustedResource::Space),
        false => Failure::Final(failed(context)(failure)),
    }
}

pub(super) fn family_of(rows: &DB, family: Family) -> Result<&ColumnFamily, StorageFailure> {
    let name = family_name(family);
    rows.cf_handle(name).ok_or_else(|| StorageFailure(format!("{CORRUPT} column family {name} is missing")))
}

impl RocksRows {
    /// Opens or creates the RocksDB in `folder`.
    pub(super) fn open(folder: &Path) -> Result<RocksRows, StorageFailure> {
        let mut settings = shared_options(2);
        settings.set_atomic_flush(true);
        settings.set_bytes_per_sync(1 << 20);
        settings.enable_statistics();
        settings.set_statistics_level(StatsLevel::ExceptHistogramOrTimers);
        let cache = Cache::new_lru_cache(16 << 20);
        let describe = |family| Ok(ColumnFamilyDescriptor::new(family_name(family), options_of(family, &cache)?));
        let families = FAMILIES.into_iter().map(describe).collect::<Result<Vec<_>, StorageFailure>>()?;
        rocks_files::check_openable(folder)?;
        let rows = DB::open_cf_descriptors(&settings, folder, families).map_err(failed("open"))?;
        let (damage, io_errors, is_stopped) = Default::default();
        Ok(RocksRows { rows, settings, damage, io_errors, is_stopped })
    }

    /// Records an error that indicates damage or a failing disk.
    fn checked<T>(&self, outcome: Result<T, rocksdb::Error>) -> Result<T, rocksdb::Error> {
        outcome.inspect_err(|error| disk_error_text(error.to_string()).into_iter().for_each(|why| self.report(why)))
    }

    /// Records a write error that indicates damage or a failing disk. After such an error in a flush or a compaction,
    /// RocksDB rejects all writes until it is reopened.
    fn checked_write(&self, outcome: Result<(), rocksdb::Error>) -> Result<(), rocksdb::Error> {
        if let Some(reason) = outcome.as_ref().err().and_then(|error| disk_error_text(error.to_string())) {
            self.is_stopped.store(true, Ordering::Relaxed);
            self.report_damage(reason);
        }
        outcome
    }

    fn report(&self, reason: String) {
        match reason.contains(IO_ERROR) {
            true => _ = self.io_errors.fetch_add(1, Ordering::Relaxed),
            false => self.report_damage(reason),
        }
    }

    fn report_damage(&self, reason: String) {
        self.damage.get_or_init(|| {
            tracing::error!(index = %self.rows.path().display(), reason, "the index of a log directory is damaged");
            reason
        });
    }

    /// The column families in the order of [`FAMILIES`].
    fn families(&self) -> Result<[&ColumnFamily; 3], StorageFailure> {
        let [blocks, state, batches] = FAMILIES.map(|family| family_of(&self.rows, family));
        Ok([blocks?, state?, batches?])
    }
}

impl RowStore for RocksRows {
    fn apply(&self, list: &mut ChangeList<'_>) -> Result<(), Failure> {
        let [blocks, state, batches] = self.families()?;
        let of = |family| match family {
            Family::Blocks => blocks,
            Family::State => state,
            Family::Batches => batches,
        };
        let mut batch = WriteBatch::default();
        list(&mut |change| match change {
            RowChange::Put(family, key, value) => batch.put_cf(of(family), key, value),
            RowChange::Delete(family, key) => batch.delete_cf(of(family), key),
            RowChange::DeleteRange(family, from, to) => batch.delete_range_cf(of(family), from, to),
        });
        let mut unlogged = WriteOptions::default();
        unlogged.disable_wal(true);
        self.checked_write(self.rows.write_opt(batch, &unlogged)).map_err(failure("write"))
    }

    fn view(&self) -> Box<dyn RowView + '_> {
        Box::new(RocksView { of: self, snapshot: self.rows.snapshot() })
    }

    fn flush(&self, wait: bool) -> Result<(), Failure> {
        let mut options = FlushOptions::default();
        options.set_wait(wait);
        let [blocks, state, batches] = self.families()?;
        self.checked_write(self.rows.flush_cfs_opt(&[&blocks, &state, &batches], &options)).map_err(failure("flush"))
    }

    fn purge(&self, (from, to): (Key, Key)) {
        let Ok(batches) = family_of(&self.rows, Family::Batches) else { return };
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        self.rows.compact_range_cf_opt(batches, Some(from), Some(to), &options);
    }

    fn checkpoint(&self, to: &Path) -> Result<(), StorageFailure> {
        checkpoint(&self.rows, to)
    }

    fn written_bytes(&self) -> u64 {
        [Ticker::FlushWriteBytes, Ticker::CompactWriteBytes]
            .map(|kind| self.settings.get_ticker_count(kind))
            .iter()
            .sum()
    }

    fn check_quota(&self) -> Result<(), Failure> {
        volume::check_quota(self.rows.path())
            .map_err(|e: io::Error| Failure::DiskFull(format!("flush: {e}"), ExhaustedResource::Quota))
    }

    fn scrub(&self, pace: &dyn Fn(u64) -> bool) {
        // A flush or a compaction may change the files during a check, but not twice in the same way.
        let check = || find_damage(&self.rows, pace);
        if let Some(reason) = check().filter(|first| check().as_ref() == Some(first)) {
            self.report(reason);
        }
    }

    fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed)
    }

    fn io_errors(&self) -> u64 {
        self.io_errors.load(Ordering::Relaxed)
    }

    fn damage(&self) -> Option<String> {
        self.damage.get().cloned()
    }

    fn stop(&self) {
        self.rows.cancel_all_background_work(true);
    }
}

impl RocksView<'_> {
    fn iterator(&self, family: Family, range: (Key, Key)) -> Result<DBRawIterator<'_>, StorageFailure> {
        Ok(self.snapshot.raw_iterator_cf_opt(&family_of(&self.of.rows, family)?, within(range)))
    }
}

impl RowView for RocksView<'_> {
    fn visit(&self, family: Family, range: (Key, Key), visit: &mut RowVisitor<'_>) -> Result<(), StorageFailure> {
        self.of.checked(visit_all(self.iterator(family, range)?, visit)).map_err(failed("scan"))
    }

    fn last(&self, family: Family, range: (Key, Key)) -> Result<Option<KeyAndValue>, StorageFailure> {
        let mut rows = self.iterator(family, range)?;
        // A backward seek ignores the lower bound while it skips range deletions: in an empty range, it would step over
        // those of all earlier logs. Only batch rows are deleted by range before such a seek.
        let may_have_rows = family != Family::Batches || {
            rows.seek_to_first();
            rows.valid()
        };
        if may_have_rows {
            rows.seek_to_last();
        }
        self.of.checked(rows.status()).map_err(failed("seek"))?;
        Ok(rows.item().map(|(key, row)| (key.to_vec(), row.to_vec())))
    }

    fn value(&self, family: Family, key: &Key) -> Result<Option<Vec<u8>>, StorageFailure> {
        self.of.checked(self.snapshot.get_cf(&family_of(&self.of.rows, family)?, key)).map_err(failed("read"))
    }
}

/// Read options for the rows with `from ≤ key < to`.
pub(super) fn within((from, to): (Key, Key)) -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_iterate_range(from.min(to).as_slice()..to.as_slice());
    options
}

/// Visits the rows of an iterator in order, until `visit` returns false.
pub(super) fn visit_all(mut rows: DBRawIterator<'_>, visit: &mut RowVisitor<'_>) -> Result<(), rocksdb::Error> {
    rows.seek_to_first();
    while rows.item().is_some_and(|(key, row)| visit(key, row)) {
        rows.next();
    }
    rows.status()
}

pub(super) fn checkpoint(rows: &DB, to: &Path) -> Result<(), StorageFailure> {
    Checkpoint::new(rows)
        .and_then(|checkpoint| checkpoint.create_checkpoint(to))
        .map_err(failed("cannot back up the RocksDB index"))
}

/// Options for reading without an info log.
pub(super) fn quiet_options() -> Options {
    let mut options = Options::default();
    options.set_info_logger(InfoLogger::new_callback_logger(LogLevel::Fatal, |_, _| {}));
    options.set_max_open_files(256);
    options.set_skip_stats_update_on_db_open(true);
    options.set_paranoid_checks(true);
    // Iterators step through every version of a row, including superseded ones.
    options.set_max_sequential_skip_in_iterations(u64::MAX);
    let mut tables = BlockBasedOptions::default();
    tables.set_block_cache(&Cache::new_lru_cache(8 << 20));
    options.set_block_based_table_factory(&tables);
    options
}

/// Read options that verify checksums, ignore range deletions and do not fill the cache.
#[allow(deprecated, reason = "there is no other way to read blocks whose rows are all deleted")]
pub(super) fn everything() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_verify_checksums(true);
    options.set_ignore_range_deletions(true);
    options.fill_cache(false);
    options
}

pub(super) fn open_read_only(folder: &Path, options: &Options) -> Result<DB, StorageFailure> {
    let families = FAMILIES.map(|family| ColumnFamilyDescriptor::new(family_name(family), options.clone()));
    rocks_files::check_openable(folder)?;
    let opened = DB::open_cf_descriptors_read_only(options, folder, families, false);
    opened.map_err(|failure| StorageFailure(format!("{}: {failure}", folder.display())))
}

/// Checks the files that `db` uses. A flush or a compaction writes its table under the final name, so an incomplete
/// table that the manifest does not list is still being written or was interrupted. The next startup deletes it.
pub(super) fn check_live_files(db: &DB) -> Result<Vec<Finding>, StorageFailure> {
    let live = db.live_files().map_err(failed("list tables"))?;
    let is_used = |file: &Path| {
        file.extension().is_none_or(|it| it != "sst") || live.iter().any(|it| file.ends_with(it.name.trim_matches('/')))
    };
    let found = rocks_files::examine(db.path()).map_err(|e| StorageFailure(format!("{}: {e}", db.path().display())))?;
    Ok(found.into_iter().filter(|it| is_used(&it.file)).collect())
}

/// Checks the files of a RocksDB as a new process would read them. The open instance has parts of each table in memory,
/// and would not notice that they are damaged on disk.
fn find_damage(open: &DB, pace: &dyn Fn(u64) -> bool) -> Option<String> {
    const STEP_BYTES: usize = 256 << 10;
    if let Some(finding) = check_live_files(open).ok()?.into_iter().find(|it| it.severity == Severity::Damage) {
        return Some(finding.to_string());
    }
    let db = match open_read_only(open.path(), &quiet_options()) {
        Ok(db) => db,
        Err(failure) => return disk_error_text(failure.0),
    };
    for family in FAMILIES {
        let mut bytes = 0;
        let mut may_continue = true;
        let visited = visit_all(db.raw_iterator_cf_opt(family_of(&db, family).ok()?, everything()), &mut |key, row| {
            bytes += key.len() + row.len();
            may_continue = bytes < STEP_BYTES || pace(std::mem::take(&mut bytes) as u64);
            may_continue
        });
        if !may_continue {
            return None;
        }
        if let Err(error) = visited {
            return disk_error_text(error.to_string());
        }
    }
    None
}

/// Returns the text of a RocksDB error if it indicates corruption or a failing disk.
fn disk_error_text(reason: String) -> Option<String> {
    (reason.contains("Corruption:") || reason.contains(IO_ERROR)).then_some(reason)
}

#[cfg(test)]
mod tests {
    use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};

    use super::*;
    use crate::keys::{LogNumber, batch};

    /// The key comparisons that it takes to find no batch row in the last of `logs` whose rows were all deleted.
    fn comparisons(logs: LogNumber) -> u64 {
        let folder = tempfile::tempdir().unwrap();
        let store = RocksRows::open(folder.path()).unwrap();
        let family = family_of(&store.rows, Family::Batches).unwrap();
        let range = |log| (batch(log, 0), batch(log, 10));
        (1..=logs).for_each(|log| store.rows.put_cf(family, batch(log, 5), b"row").unwrap());
        store.rows.flush_cf(family).unwrap();
        (1..=logs).map(range).for_each(|(from, to)| store.rows.delete_range_cf(family, from, to).unwrap());
        store.rows.flush_cf(family).unwrap();
        set_perf_stats(PerfStatsLevel::EnableCount);
        let mut counters = PerfContext::default();
        counters.reset();
        assert_eq!(store.view().last(Family::Batches, range(logs)), Ok(None));
        counters.metric(PerfMetric::UserKeyComparisonCount)
    }

    #[test]
    fn a_seek_in_an_empty_log_does_not_pass_the_deletions_of_other_logs() {
        let few = comparisons(10);
        let many = comparisons(2000);
        assert!(few > 0 && many < 10 * few, "{few} and {many} comparisons");
    }
}
