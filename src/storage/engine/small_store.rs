//! A small ordered store with synced writes, for the metadata quorum's own log.
//!
//! Invariant: a store that lost a write it had synced does not open. An incomplete last write, which a crash leaves
//! behind, was never synced and is dropped.

use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;

use rocksdb::{BottommostLevelCompaction, Cache, CompactOptions, DB, ReadOptions, WriteBatch, WriteOptions};

use super::full::{DiskFullState, FULL_DISK_BACKOFF, retry_while_full};
use super::rocks::{
    check_live_files, checkpoint, everything, failed, failure, quiet_options, shared_options, small_tables, visit_all,
};
use super::rocks_files;
use super::rows::KeyAndValue;
use super::write::StorageFailure;
use crate::findings::Severity;

/// Rejects a directory with damaged or missing files.
fn check_files(folder: &Path) -> Result<(), StorageFailure> {
    let unreadable = |e: io::Error| StorageFailure(format!("{}: {e}", folder.display()));
    let entries = match fs::read_dir(folder) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries.map_err(unreadable)?,
    };
    let mut has_current = false;
    let mut has_rows = false;
    for entry in entries {
        let entry = entry.map_err(unreadable)?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let bytes = entry.metadata().map_err(unreadable)?.len();
        has_current |= name == "CURRENT";
        has_rows |= name.ends_with(".sst") || (name.ends_with(".log") && bytes > 0);
    }
    if has_rows && !has_current {
        // RocksDB would create a new, empty database.
        return Err(StorageFailure(format!("{}: is missing", folder.join("CURRENT").display())));
    }
    let mut findings = rocks_files::examine(folder).map_err(unreadable)?;
    if findings.iter().any(|finding| finding.file.extension().is_some_and(|it| it == "sst")) {
        // Only the manifest can distinguish a damaged table from one that a crash interrupted.
        rocks_files::check_openable(folder)?;
        if let Ok(db) = DB::open_for_read_only(&quiet_options(), folder, false) {
            findings = check_live_files(&db)?;
        }
    }
    match findings.into_iter().find(|finding| finding.severity == Severity::Damage) {
        Some(finding) => Err(StorageFailure(finding.to_string())),
        None => Ok(()),
    }
}

/// A small ordered store with synced writes, for the metadata quorum's own log. Cheap to clone.
#[derive(Clone)]
pub struct SmallStore(Arc<DB>);

impl SmallStore {
    /// Opens or creates the store in `directory`. A damaged store is rejected, because RocksDB would silently drop the
    /// damaged write and every later one.
    pub fn open(directory: &Path) -> Result<SmallStore, StorageFailure> {
        check_files(directory)?;
        let store = SmallStore::open_unchecked(directory)?;
        store.read_all()?;
        Ok(store)
    }

    /// Opens or creates the store without checks, keeping whatever can be read.
    pub fn open_unchecked(directory: &Path) -> Result<SmallStore, StorageFailure> {
        let mut options = shared_options(1);
        options.set_write_buffer_size(4 << 20);
        options.set_max_total_wal_size(16 << 20);
        let cache = Cache::new_lru_cache(1 << 20);
        options.set_block_based_table_factory(&small_tables(&cache));
        rocks_files::check_openable(directory)?;
        let db = DB::open(&options, directory).map_err(failed("open metadata store"))?;
        Ok(SmallStore(Arc::new(db)))
    }

    /// Writes all rows atomically; `None` deletes. With `sync`, returns once they are on stable storage. Blocking; on a
    /// full disk it waits for space.
    pub fn put_many(&self, rows: Vec<(Vec<u8>, Option<Vec<u8>>)>, sync: bool) -> Result<(), StorageFailure> {
        let mut batch = WriteBatch::default();
        for (key, value) in rows {
            match value {
                Some(value) => batch.put(key, value),
                None => batch.delete(key),
            }
        }
        let mut options = WriteOptions::default();
        options.set_sync(sync);
        let data = batch.data().to_vec();
        let mut batch = Some(batch);
        let fullness = DiskFullState::default();
        let wait = |why: &str| {
            fullness.begin(why);
            #[allow(clippy::disallowed_methods, reason = "no event announces free space, and this store has no Env")]
            std::thread::sleep(FULL_DISK_BACKOFF);
            true
        };
        retry_while_full(&wait, || {
            let batch = batch.take().unwrap_or_else(|| WriteBatch::from_data(&data));
            self.0.write_opt(batch, &options).map_err(failure("write metadata"))
        })?;
        fullness.passed();
        Ok(())
    }

    /// Reads every block once, so that damage is found at startup and not when the block is needed.
    fn read_all(&self) -> Result<(), StorageFailure> {
        visit_all(self.0.raw_iterator_opt(everything()), &mut |_, _| true)
            .map_err(failed("a metadata store file is damaged"))
    }

    /// Rewrites all files, so that none keeps a value that was replaced or deleted. Blocking.
    pub fn purge(&self) -> Result<(), StorageFailure> {
        self.0.flush().map_err(failed("flush metadata"))?;
        let mut options = CompactOptions::default();
        options.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
        self.0.compact_range_opt(None::<&[u8]>, None::<&[u8]>, &options);
        // A compaction reports no error, but one that has failed leaves several sorted runs.
        let mut levels: Vec<i32> = self.0.live_files().map_err(failed("list"))?.iter().map(|file| file.level).collect();
        if levels.iter().any(|level| *level > 0) {
            levels.dedup();
        }
        if levels.len() > 1 { Err(StorageFailure("cannot compact the metadata store".into())) } else { Ok(()) }
    }

    /// Copies every row into the directory `to`, which must not exist.
    pub fn back_up(&self, to: &Path) -> Result<(), StorageFailure> {
        checkpoint(&self.0, to)
    }

    /// The value of one row.
    pub fn value(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StorageFailure> {
        self.0.get(key).map_err(failed("read metadata"))
    }

    /// Rows with `from ≤ key < to`, in order.
    pub fn rows(&self, from: &[u8], to: &[u8]) -> Result<Vec<KeyAndValue>, StorageFailure> {
        let mut options = ReadOptions::default();
        options.set_iterate_range(from.min(to)..to);
        collect_rows(&self.0, options).map_err(failed("scan metadata"))
    }
}

/// The rows that `options` select, in order.
pub(super) fn collect_rows(db: &DB, options: ReadOptions) -> Result<Vec<KeyAndValue>, rocksdb::Error> {
    let mut rows = Vec::new();
    visit_all(db.raw_iterator_opt(options), &mut |key, value| {
        rows.push((key.to_vec(), value.to_vec()));
        true
    })?;
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::ReadOnlyMetaStore;

    fn store_with_a_table(folder: &Path) -> std::path::PathBuf {
        let store = SmallStore::open(folder).unwrap();
        store.put_many(vec![(b"key".to_vec(), Some(b"value".to_vec()))], true).unwrap();
        store.0.flush().unwrap();
        folder.join(store.0.live_files().unwrap()[0].name.trim_matches('/'))
    }

    #[test]
    fn a_table_that_a_crash_interrupted_is_not_damage() {
        let folder = tempfile::tempdir().unwrap();
        let table = fs::read(store_with_a_table(folder.path())).unwrap();
        fs::write(folder.path().join("000099.sst"), &table[..table.len() / 2]).unwrap();
        let mut findings = Vec::new();
        ReadOnlyMetaStore::open(folder.path()).unwrap().check_files(&mut findings).unwrap();
        assert!(findings.is_empty(), "{findings:?}");
        assert_eq!(SmallStore::open(folder.path()).unwrap().value(b"key").unwrap(), Some(b"value".to_vec()));
    }

    #[test]
    fn a_table_in_use_that_ends_early_fails_the_open() {
        let folder = tempfile::tempdir().unwrap();
        let path = store_with_a_table(folder.path());
        let table = fs::read(&path).unwrap();
        fs::write(&path, &table[..table.len() / 2]).unwrap();
        let refusal = SmallStore::open(folder.path()).err().unwrap().0;
        assert!(refusal.contains(path.to_str().unwrap()), "{refusal}");
    }
}
