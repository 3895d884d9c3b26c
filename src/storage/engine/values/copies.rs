//! Value files that are written outside the lane: copies of live batches, sorted by partition.
//!
//! Invariants: under its final name such a file is complete and on stable storage; until then it is a draft, which
//! recovery deletes. The lane has skipped its number, so a later file always exists and recovery never expects a torn
//! end in this one. Its groups have no row changes, so replaying them does nothing.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{Active, NewValue, SpareNumbers, ValueLog, WRITE_BYTES};
use crate::engine::chunk_cache::ValueFile;
use crate::engine::direct::{self, Aligned};
use crate::engine::groups::StoredFile;
use crate::engine::row_changes::RowChanges;
use crate::engine::value_format::{ARRANGED, DRAFT, FileNumber, Position, SYNCED, draft_name_of, name_of};

/// A file of copies that is being written.
pub(in crate::engine) struct CopyFile {
    active: Active,
    draft: PathBuf,
}

impl CopyFile {
    /// Appends a group. Returns the position of its first value; the others follow without a gap.
    pub(in crate::engine) fn append(&mut self, values: &[NewValue<'_>]) -> io::Result<u64> {
        let position = Position { file: self.active.target.number, at: self.active.end() };
        self.active.put_group(SYNCED | ARRANGED, values, &RowChanges::with_capacity(0).finish())?;
        Ok(position.first_value())
    }

    /// Bytes so far.
    pub(in crate::engine) fn bytes(&self) -> u64 {
        self.active.end()
    }
}

impl Drop for CopyFile {
    fn drop(&mut self) {
        // The draft no longer exists if it was added to the log. If deleting it fails, recovery deletes it.
        let _ = fs::remove_file(&self.draft);
    }
}

impl ValueLog {
    /// Asks the lane to skip `count` file numbers at one of its next commits.
    pub(in crate::engine) fn want_numbers(&self, count: u32) {
        *self.spare.lock() = SpareNumbers { wanted: count, first: None };
    }

    /// The first reserved file number, once the lane has skipped the reserved numbers.
    pub(in crate::engine) fn spare_numbers(&self) -> Option<FileNumber> {
        self.spare.lock().first
    }

    /// The number and size of the first closed, unarranged files after `after`, up to the size of `most` full files.
    /// Empty if they do not amount to `least` files.
    pub(in crate::engine) fn unarranged(&self, after: FileNumber, (least, most): (u64, u64)) -> Vec<(FileNumber, u64)> {
        // The last one need not be full.
        let is_enough = |bytes: u64, count: u64| bytes > (count - 1) * self.options.value_file_bytes_max;
        let active = self.active();
        let files = self.files.read();
        let (mut found, mut bytes) = (Vec::new(), 0);
        let closed = files.range(after.saturating_add(1)..).take_while(|(number, _)| **number < active);
        for (number, file) in closed.filter(|(_, file)| !file.is_arranged()) {
            found.push((*number, file.written()));
            bytes += file.written();
            if is_enough(bytes, most) {
                return found;
            }
        }
        if is_enough(bytes, least) { found } else { Vec::new() }
    }

    /// A closed file, to be read through the page cache.
    pub(in crate::engine) fn stored(&self, number: FileNumber) -> io::Result<StoredFile> {
        StoredFile::open(&self.folder, number)
    }

    /// How many files `bytes` bytes of copies need.
    pub(in crate::engine) fn files_for(&self, bytes: u64) -> u32 {
        (bytes / self.options.value_file_bytes_max + 1) as u32
    }

    /// True if a file of `bytes` bytes accepts no more groups.
    pub(in crate::engine) fn is_full(&self, bytes: u64) -> bool {
        bytes >= self.options.value_file_bytes_max
    }

    /// Starts a draft file with a number that the lane has skipped.
    pub(in crate::engine) fn begin_copies(&self, number: FileNumber) -> io::Result<CopyFile> {
        let draft = self.folder.join(draft_name_of(number));
        let file = direct::open(&draft, self.options.direct)?;
        let target = Arc::new(ValueFile::new(number, file, 0).behind(None));
        let active = Active::begin(target, self.env.random_u64() as u32, Aligned::zeroed(WRITE_BYTES))?;
        Ok(CopyFile { active, draft })
    }

    /// Syncs a draft and adds it to the log. It must have at least one group.
    pub(in crate::engine) fn add_copies(&self, copies: &CopyFile) -> io::Result<()> {
        let target = &copies.active.target;
        target.file.sync_all()?;
        fs::rename(&copies.draft, self.folder.join(name_of(target.number)))?;
        File::open(&self.folder)?.sync_all()?;
        target.set_written(copies.active.end());
        self.files.write().insert(target.number, target.clone());
        Ok(())
    }
}

/// Deletes the files that a killed process has not finished.
pub(super) fn remove_drafts(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_name().to_str().is_some_and(|name| name.ends_with(DRAFT)) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}
