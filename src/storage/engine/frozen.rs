//! Read-only access to a data directory that no broker has open, showing the state that recovery would produce.
//!
//! The row changes that recovery would replay from the value log are kept in memory, as an overlay on RocksDB's rows.
//! Invariants: nothing is written; RocksDB is opened read-only and writes no info log; the caller holds the directory's
//! lock.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::{Bound, Range};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use rocksdb::DB;

use super::batch_rows::{BatchId, BatchRow, id_of, key_of};
use super::disk::{Disk, DiskFile, KernelDisk, OpenMode};
use super::groups::{StoredFile, ValueGroup};
use super::plan::{BatchSource, PlanLimits, plan};
use super::rocks::{
    FAMILIES, check_live_files, everything, failed, family_of, open_read_only, quiet_options, visit_all, within,
};
use super::row_changes::{self, RowChange};
use super::rows::{KeyAndValue, RowView, RowVisitor};
use super::sealed_file::verify_sealed_file;
use super::small_store::collect_rows;
use super::value_format::{
    self, FileNumber, MALFORMED_POSITION, Position, SEALED, VALUES, VALUES_DIR, ValueLocation, path_of,
};
use super::windowed_file::WindowedFile;
use super::write::StorageFailure;
use super::{audit, catalog, rocks_files};
use crate::findings::{Finding, Severity};
use crate::keys::{self, Family, Key};

/// The rows of one family that recovery would change: the new value, or `None` for a deletion.
type Changes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// The in-memory changes that overlay the rows of one family.
#[derive(Default)]
struct Overlay {
    changes: Changes,
    /// Non-overlapping deleted ranges, as a map from start to end.
    deleted: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Overlay {
    fn delete_range(&mut self, from: &[u8], to: &[u8]) {
        if from >= to {
            return;
        }
        let mut from = from.to_vec();
        let mut to = to.to_vec();
        self.changes.extract_if(from.clone()..to.clone(), |_, _| true).for_each(drop);
        let touching = self.deleted.range(..=to.clone()).rev().take_while(|(_, end)| **end >= from);
        let touching: Vec<Vec<u8>> = touching.map(|(start, _)| start.clone()).collect();
        for start in touching {
            if let Some(end) = self.deleted.remove(&start) {
                from = from.min(start);
                to = to.max(end);
            }
        }
        self.deleted.insert(from, to);
    }

    fn is_deleted(&self, key: &[u8]) -> bool {
        let before = (Bound::Unbounded, Bound::Included(key));
        self.deleted.range::<[u8], _>(before).next_back().is_some_and(|(_, end)| key < end.as_slice())
    }
}

/// A row of the `Batches` family.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Batch<'a> {
    /// The batch is in the row.
    Inline(&'a [u8]),
    /// File number, byte position and length in a value file or a sealed file.
    Placed(u32, u64, u32),
}

/// A stored row. A sealed batch is presented as the row that it would have if it had its own.
pub struct Row<'a> {
    pub key: &'a [u8],
    pub value: &'a [u8],
}

impl Row<'_> {
    /// Decodes the row as a row of the `Batches` family; `None` if it is malformed.
    pub fn batch(&self) -> Option<Batch<'_>> {
        match self.value.split_first() {
            Some((0, batch)) => Some(Batch::Inline(batch)),
            _ => BatchRow::of(self.value)?.place().map(|place| Batch::Placed(place.file, place.at, place.length)),
        }
    }
}

/// A read-only view of the `records` directory of a data directory.
pub struct ReadOnlyEngine {
    folder: PathBuf,
    rows: DB,
    /// The file that was read last.
    open: Mutex<Option<(FileNumber, Arc<dyn DiskFile>)>>,
    /// The files with findings. Reads of them bypass the page cache, so that their bytes do not enter it.
    damaged: BTreeSet<PathBuf>,
    groups: BTreeMap<FileNumber, Vec<ValueGroup>>,
    position: Option<Position>,
    overlays: BTreeMap<Family, Overlay>,
}

impl ReadOnlyEngine {
    /// Opens the `records` directory and reads the commits that recovery would replay. With `thorough`, every commit of
    /// the value log is checked.
    pub fn open(folder: &Path, thorough: bool, findings: &mut Vec<Finding>) -> Result<ReadOnlyEngine, StorageFailure> {
        ReadOnlyEngine::open_counting(folder, thorough, findings, &AtomicU64::default())
    }

    /// Like [`ReadOnlyEngine::open`], but adds the bytes of the value log to `read_bytes` as they are read.
    pub fn open_counting(
        folder: &Path,
        thorough: bool,
        findings: &mut Vec<Finding>,
        read_bytes: &AtomicU64,
    ) -> Result<ReadOnlyEngine, StorageFailure> {
        let rows = folder.join("rows");
        let db = open_read_only(&rows, &quiet_options())?;
        let overlays = FAMILIES.map(|family| (family, Overlay::default())).into();
        let (open, damaged, groups) = Default::default();
        let mut frozen =
            ReadOnlyEngine { folder: folder.to_owned(), rows: db, open, damaged, groups, position: None, overlays };
        if let Some(row) = frozen.value(Family::State, &keys::position())? {
            frozen.position = Position::decode(&row);
            findings.extend(frozen.position.is_none().then(|| Finding::damage(&rows, None, MALFORMED_POSITION)));
        }
        frozen.read_groups(thorough, findings, read_bytes).map_err(|e| StorageFailure(format!("value log: {e}")))?;
        if thorough && let Err(failure) = frozen.check_blocks(findings, read_bytes) {
            findings.push(Finding::damage(&rows, None, failure.0));
        }
        frozen.damaged = findings.iter().map(|finding| finding.file.clone()).collect();
        *frozen.open.get_mut() = None;
        Ok(frozen)
    }

    /// Checks every byte of the sealed files, and compares the catalog's counters with the blocks.
    fn check_blocks(&self, findings: &mut Vec<Finding>, read_bytes: &AtomicU64) -> Result<(), StorageFailure> {
        let wrong = audit::audit(self, &|number| self.file(number).and_then(|file| file.length()).ok())?;
        findings
            .extend(wrong.into_iter().map(|(file, what)| Finding::damage(&path_of(&self.folder, file), None, what)));
        let mut sealed = Vec::new();
        catalog::visit_files(self, |number, row| {
            sealed.extend((number & SEALED != 0 && row.live > 0).then_some(number))
        })?;
        for number in sealed {
            // The audit has already reported any missing file.
            let path = path_of(&self.folder, number);
            let Ok(file) = WindowedFile::on_device(&path) else { continue };
            let note_read = |bytes| _ = read_bytes.fetch_add(bytes, Ordering::Relaxed);
            match verify_sealed_file(&*file, number, &note_read, &|_, _| true) {
                Ok(wrong) => {
                    findings.extend(wrong.into_iter().map(|(at, what)| Finding::damage(&path, Some(at), what)))
                }
                Err(error) => findings.push(Finding::damage(&path, None, format!("cannot be read: {error}"))),
            }
        }
        Ok(())
    }

    fn file(&self, number: FileNumber) -> io::Result<Arc<dyn DiskFile>> {
        let mut open = self.open.lock();
        if let Some((_, file)) = open.as_ref().filter(|(open, _)| *open == number) {
            return Ok(file.clone());
        }
        let path = path_of(&self.folder, number);
        let is_damaged = self.damaged.contains(&path);
        let file = if is_damaged { WindowedFile::on_device(&path) } else { KernelDisk.open(&path, OpenMode::Cached) };
        Ok(open.insert((number, file?)).1.clone())
    }

    fn read_groups(&mut self, thorough: bool, findings: &mut Vec<Finding>, read_bytes: &AtomicU64) -> io::Result<()> {
        let folder = self.folder.join(VALUES_DIR);
        let numbers = value_format::list(&KernelDisk, &folder, VALUES)?;
        let last = numbers.last().copied();
        let flushed = self.position;
        let mut met = flushed.is_none();
        for number in numbers.into_iter().filter(|number| thorough || flushed.is_none_or(|from| *number >= from.file)) {
            let path = path_of(&self.folder, number);
            let file = StoredFile::over(WindowedFile::on_device(&path)?, path, number)?;
            let begin = match flushed {
                Some(position) if !thorough && file.number == position.file => position.at,
                _ => 0,
            };
            let mut groups = Vec::new();
            let overlays = &mut self.overlays;
            let mut broken = Vec::new();
            let found = file.walk(begin, Some(file.number) == last, &mut |group, rows| {
                let here = Position { file: file.number, at: group.at };
                match row_changes::read(rows) {
                    Err(what) => broken.push(Finding::damage(&file.path, Some(group.values().end), what)),
                    Ok(changes) if flushed.is_none_or(|position| here >= position) => apply(overlays, &changes),
                    Ok(_) => {}
                }
                met |= flushed == Some(here);
                groups.push(*group);
                read_bytes.fetch_add(group.values().end - group.at, Ordering::Relaxed);
                Ok(())
            })?;
            findings.extend(found);
            findings.append(&mut broken);
            self.groups.insert(file.number, groups);
        }
        if let (false, Some(position)) = (met, flushed) {
            let what = format!(
                "the index refers to byte {} of file {}, but the data there is missing or incomplete",
                position.at, position.file
            );
            findings.push(Finding::damage(&folder, None, what));
        }
        Ok(())
    }

    /// Reads every block of every table, including blocks whose rows are deleted or superseded.
    pub fn check_tables(&self, findings: &mut Vec<Finding>) -> Result<(), StorageFailure> {
        for family in FAMILIES {
            let rows = self.rows.raw_iterator_cf_opt(family_of(&self.rows, family)?, everything());
            if let Err(failure) = visit_all(rows, &mut |_, _| true) {
                findings.push(Finding::damage(&self.folder.join("rows"), None, failure.to_string()));
            }
        }
        findings.extend(check_live_files(&self.rows)?);
        Ok(())
    }

    /// Visits rows `from ≤ key < to` in order, as they would be after recovery, until `visit` returns false.
    pub fn scan(
        &self,
        family: Family,
        range: (Key, Key),
        visit: &mut dyn FnMut(Row<'_>) -> bool,
    ) -> Result<(), StorageFailure> {
        if family != Family::Batches {
            return self.visit(family, range, &mut |key, value| visit(Row { key, value }));
        }
        let limits = PlanLimits { block_bytes: 16 << 20, ..PlanLimits::of(4 << 20) };
        let mut ids = id_of(range.0.as_slice())..id_of(range.1.as_slice());
        let mut encoded = Vec::new();
        while !ids.is_empty() {
            let next = plan(self, ids.clone(), limits)?;
            for (id, row) in next.located.into_iter().flat_map(|located| self.rows_of(located)) {
                row.encode(&mut encoded);
                if !visit(Row { key: key_of(id).as_slice(), value: &encoded }) {
                    return Ok(());
                }
            }
            ids.start = next.end;
        }
        Ok(())
    }

    /// The rows that the batches would have if each had its own. A block that cannot be split yields a single row of
    /// length zero.
    fn rows_of(&self, located: BatchSource) -> Vec<(BatchId, BatchRow)> {
        let block = match located {
            BatchSource::Batch(id, row) => return vec![(id, row)],
            BatchSource::Block(block) => block,
        };
        let ValueLocation { file, at, length } = block.place;
        let batches = self.read(Batch::Placed(file, at, length)).ok().and_then(|bytes| block.batches(&bytes));
        let batches = batches.unwrap_or_else(|| vec![(block.ids.start, 0..0)]).into_iter();
        let place = |part: Range<usize>| ValueLocation { file, at: at + part.start as u64, length: part.len() as u32 };
        let live = batches.filter(|(id, _)| block.ids.contains(id));
        live.map(|(id, part)| (id, BatchRow::At(place(part), None))).collect()
    }

    /// The bytes of a batch. The error says why they cannot be read.
    pub fn read(&self, batch: Batch<'_>) -> Result<Bytes, String> {
        match batch {
            Batch::Inline(bytes) => Ok(Bytes::copy_from_slice(bytes)),
            Batch::Placed(file, at, length) => {
                let path = || path_of(&self.folder, file).display().to_string();
                let file = self.file(file).map_err(|e| format!("{}: {e}", path()))?;
                if at.saturating_add(u64::from(length)) > file.length().map_err(|e| e.to_string())? {
                    return Err(format!("the batch extends past the end of {}", path()));
                }
                file.read_vec(at, length as usize).map(Bytes::from).map_err(|e| e.to_string())
            }
        }
    }

    /// True if the batch is sealed, or within the values of an intact commit. Valid only if opened with `thorough`.
    pub fn is_within_a_group(&self, batch: Batch<'_>) -> bool {
        let Batch::Placed(file, at, length) = batch else { return true };
        let Some(groups) = self.groups.get(&file) else { return file & SEALED != 0 };
        let after = groups.partition_point(|group| group.at <= at);
        let group = after.checked_sub(1).and_then(|index| groups.get(index));
        group.is_some_and(|group| group.values().start <= at && at + u64::from(length) <= group.values().end)
    }

    /// The file and byte position of a batch.
    pub fn place(&self, batch: Batch<'_>) -> (PathBuf, Option<u64>) {
        match batch {
            Batch::Inline(_) => (self.folder.join("rows"), None),
            Batch::Placed(file, at, _) => (path_of(&self.folder, file), Some(at)),
        }
    }
}

impl RowView for ReadOnlyEngine {
    fn visit(&self, family: Family, range: (Key, Key), visit: &mut RowVisitor<'_>) -> Result<(), StorageFailure> {
        let overlay = &self.overlays[&family];
        let from = range.0.as_slice();
        let to = range.1.as_slice();
        if from >= to {
            return Ok(());
        }
        let mut options = within(range);
        options.fill_cache(false);
        let rows = self.rows.raw_iterator_cf_opt(family_of(&self.rows, family)?, options);
        let mut changes = overlay.changes.range::<[u8], _>((Bound::Included(from), Bound::Excluded(to))).peekable();
        let mut is_wanted = true;
        let mut offer = |key: &[u8], value: Option<&[u8]>| {
            is_wanted = is_wanted && value.is_none_or(|value| visit(key, value));
            is_wanted
        };
        let mut merge = |key: &[u8], value: &[u8]| {
            let mut due = std::iter::from_fn(|| changes.next_if(|(changed, _)| changed.as_slice() <= key));
            let is_current = !overlay.changes.contains_key(key) && !overlay.is_deleted(key);
            due.all(|(key, value)| offer(key, value.as_deref())) && offer(key, is_current.then_some(value))
        };
        visit_all(rows, &mut merge).map_err(failed("scan"))?;
        changes.all(|(key, value)| offer(key, value.as_deref()));
        Ok(())
    }

    fn value(&self, family: Family, key: &Key) -> Result<Option<Vec<u8>>, StorageFailure> {
        let overlay = &self.overlays[&family];
        match overlay.changes.get(key.as_slice()) {
            Some(changed) => Ok(changed.clone()),
            None if overlay.is_deleted(key.as_slice()) => Ok(None),
            None => self.rows.get_cf(family_of(&self.rows, family)?, key).map_err(failed("read")),
        }
    }
}

fn apply(overlays: &mut BTreeMap<Family, Overlay>, changes: &[RowChange<'_>]) {
    for change in changes {
        let (RowChange::Put(family, ..) | RowChange::Delete(family, _) | RowChange::DeleteRange(family, ..)) = *change;
        let overlay = overlays.entry(family).or_default();
        match *change {
            RowChange::Put(_, key, value) => _ = overlay.changes.insert(key.to_vec(), Some(value.to_vec())),
            RowChange::Delete(_, key) => _ = overlay.changes.insert(key.to_vec(), None),
            RowChange::DeleteRange(_, from, to) => overlay.delete_range(from, to),
        }
    }
}

/// The flushed rows of an index that may be damaged. A table that cannot be opened fails the reads that need it.
pub(super) struct DamagedRows(DB);

impl DamagedRows {
    pub(super) fn open(folder: &Path) -> Result<DamagedRows, StorageFailure> {
        // RocksDB would drop the damaged end of its manifest, and with it tables, without an error.
        let is_manifest = |it: &Finding| it.severity == Severity::Damage && it.file.extension().is_none();
        let found = rocks_files::examine(folder).map_err(|e| StorageFailure(format!("{}: {e}", folder.display())))?;
        if let Some(finding) = found.into_iter().find(is_manifest) {
            return Err(StorageFailure(finding.to_string()));
        }
        let mut options = quiet_options();
        options.set_paranoid_checks(false);
        open_read_only(folder, &options).map(DamagedRows)
    }
}

impl RowView for DamagedRows {
    fn visit(&self, family: Family, range: (Key, Key), visit: &mut RowVisitor<'_>) -> Result<(), StorageFailure> {
        visit_all(self.0.raw_iterator_cf_opt(family_of(&self.0, family)?, within(range)), visit).map_err(failed("scan"))
    }

    fn value(&self, family: Family, key: &Key) -> Result<Option<Vec<u8>>, StorageFailure> {
        self.0.get_cf(family_of(&self.0, family)?, key).map_err(failed("read"))
    }
}

/// The metadata store (see [`super::SmallStore`]) of a broker that is not running.
pub struct ReadOnlyMetaStore {
    rows: DB,
}

impl ReadOnlyMetaStore {
    pub fn open(folder: &Path) -> Result<ReadOnlyMetaStore, StorageFailure> {
        rocks_files::check_openable(folder)?;
        let rows = DB::open_for_read_only(&quiet_options(), folder, false);
        let rows = rows.map_err(|failure| StorageFailure(format!("{}: {failure}", folder.display())))?;
        Ok(ReadOnlyMetaStore { rows })
    }

    /// Every row, in order.
    pub fn rows(&self) -> Result<Vec<KeyAndValue>, StorageFailure> {
        collect_rows(&self.rows, everything()).map_err(failed("read"))
    }

    /// Checks the parts of the files that RocksDB does not verify.
    pub fn check_files(&self, findings: &mut Vec<Finding>) -> Result<(), StorageFailure> {
        findings.extend(check_live_files(&self.rows)?);
        Ok(())
    }
}
