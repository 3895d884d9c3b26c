//! The value log: the append-only files that hold the batches. It is also the write-ahead log of the rows that point to
//! them.
//!
//! A *group* is the stored form of one commit: a header, the values, then their row changes ([`super::row_changes`]).
//! It takes one write and one fsync, and is atomic because one checksum covers all of it. RocksDB's own write-ahead log
//! is disabled; after a crash, its memtables are rebuilt by replaying the groups from the flushed position on.
//!
//! Files are written in whole disk blocks, for direct I/O. The last block is padded with zeros. The next group starts
//! directly after the previous one and rewrites that block, whose first bytes stay the same. More zeros may follow in
//! the last file ([`preallocation`]).
//!
//! Invariants: the lane is the only writer, except for whole files of copies ([`copies`]). A file is synced before the
//! next one is created, so only the last file can have a torn end, which recovery truncates. A group is only ever
//! rewritten whole. A value never changes its position, except that live values are copied and their old file is
//! deleted. An invalid group that is followed by valid synced ones is not torn but corrupt, and the directory does not
//! open.

mod copies;
mod preallocation;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{BufMut, Bytes};
use parking_lot::{Mutex, RwLock};

use self::preallocation::Preallocation;
use super::chunk_cache::ValueFile;
use super::direct::{self, Aligned, LARGE_PAGE};
use super::full::{Failure, is_full, unless_full};
use super::groups::{self, StoredFile};
use super::options::EngineOptions;
use super::reads::ValueReader;
use super::value_format::{
    FILE_HEADER_BYTES, FileNumber, GROUP_MAGIC, HEADER_BYTES, Position, SYNCED, ValuePlace, file_header, name_of,
};
use super::volume::{self, BLOCK};
use super::write::StorageFailure;
use crate::backups;
use ottla_base::env::Env;
use ottla_records::checksum::continued_over_batch;

/// The size of the write buffer until a group needs more, so that a lightly loaded broker needs no huge page.
const WRITE_BYTES: usize = 16 << 10;

/// A value to be appended.
pub(super) struct NewValue<'a> {
    pub bytes: Cow<'a, [u8]>,
    /// The value is a batch whose CRC has been verified since it was loaded into memory.
    pub is_checked: bool,
}

impl<'a> NewValue<'a> {
    /// A borrowed value without a verified CRC.
    pub(super) fn unchecked(bytes: &'a Bytes) -> NewValue<'a> {
        NewValue { bytes: Cow::Borrowed(bytes), is_checked: false }
    }

    /// A batch whose CRC is known to be right.
    pub(super) fn checked(batch: &'a Bytes) -> NewValue<'a> {
        NewValue { bytes: Cow::Borrowed(batch), is_checked: true }
    }

    /// An owned value without a verified CRC.
    pub(super) fn owned(bytes: Vec<u8>) -> NewValue<'a> {
        NewValue { bytes: Cow::Owned(bytes), is_checked: false }
    }

    /// Extends a group's checksum over this value. For a verified batch the result is derived from its CRC: reading it
    /// again, on this core, would cost more than writing it.
    fn summed(&self, sum: u32) -> u32 {
        match self.is_checked {
            true => continued_over_batch(sum, &self.bytes),
            false => crc32c::crc32c_append(sum, &self.bytes),
        }
    }
}

/// The file that is being written. Its whole blocks are on disk, and the incomplete last one is also in `buffer`.
struct Active {
    target: Arc<ValueFile>,
    salt: u32,
    /// The file position of `buffer`.
    at: u64,
    buffer: Aligned,
    filled: usize,
    /// The contents of `buffer` before the current group, to roll that group back if the disk is full.
    kept: Aligned,
    prepared: Preallocation,
}

/// File numbers that the lane skips, to reserve them for files of copies.
#[derive(Default)]
struct SpareNumbers {
    wanted: u32,
    /// The first reserved number, once the lane has skipped them.
    first: Option<FileNumber>,
}

/// The value log of one data directory.
pub(super) struct ValueLog {
    env: Env,
    folder: PathBuf,
    options: EngineOptions,
    active: Mutex<Active>,
    spare: Mutex<SpareNumbers>,
    /// Every file, also the active one, for readers.
    files: RwLock<BTreeMap<FileNumber, Arc<ValueFile>>>,
    reader: ValueReader,
}

fn failure(error: io::Error) -> Failure {
    match is_full(&error) {
        true => Failure::DiskFull(format!("value log: {error}")),
        false => broken(error),
    }
}

/// A fatal error. After a failed fsync, whatever its cause, the state of the file on disk is unknown.
fn broken(error: io::Error) -> Failure {
    Failure::Final(StorageFailure(format!("value log: {error}")))
}

fn damaged(what: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.into())
}

impl Active {
    /// Starts an empty file. Its header is written with the first group.
    fn begin(target: Arc<ValueFile>, salt: u32, buffer: Aligned) -> io::Result<Active> {
        let header = file_header(target.number, salt);
        target.set_written(header.len() as u64);
        let mut active = Active::resume(target, salt, 0, buffer)?;
        active.put(&header)?;
        Ok(active)
    }

    /// Appends one group and writes the buffer to the file. Returns the group's size.
    fn put_group(&mut self, flags: u8, values: &[NewValue<'_>], rows: &[u8]) -> io::Result<u64> {
        let values_bytes: usize = values.iter().map(|value| value.bytes.len()).sum();
        if self.filled + HEADER_BYTES + values_bytes + rows.len() > WRITE_BYTES {
            self.use_large_page();
        }
        let mut header = Vec::with_capacity(HEADER_BYTES);
        header.put_u32(GROUP_MAGIC);
        header.put_u8(flags);
        header.put_u64(self.end());
        header.put_u64(values_bytes as u64);
        header.put_u32(rows.len() as u32);
        let mut sum = crc32c::crc32c_append(self.salt, &header);
        for value in values {
            sum = value.summed(sum);
        }
        header.put_u32(crc32c::crc32c_append(sum, rows));
        let pieces =
            std::iter::once(header.as_slice()).chain(values.iter().map(|value| value.bytes.as_ref())).chain([rows]);
        pieces.into_iter().try_for_each(|piece| self.put(piece)).and_then(|()| self.flush())?;
        Ok((HEADER_BYTES + values_bytes + rows.len()) as u64)
    }

    /// Switches the buffer to a huge page. That is one contiguous transfer to the disk, whereas small pages are one
    /// segment each, which takes 50% longer.
    fn use_large_page(&mut self) {
        if self.buffer.as_ref().len() < LARGE_PAGE {
            let small = std::mem::replace(&mut self.buffer, Aligned::large(LARGE_PAGE));
            self.buffer.as_mut_slice()[..self.filled].copy_from_slice(&small.as_ref()[..self.filled]);
        }
    }

    /// Continues a file whose valid groups end at `end`.
    fn resume(target: Arc<ValueFile>, salt: u32, end: u64, mut buffer: Aligned) -> io::Result<Active> {
        let at = direct::block_start(end);
        let filled = (end - at) as usize;
        if filled > 0 && direct::read_blocks(&target.file, &mut buffer.as_mut_slice()[..BLOCK], at)? < filled {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let (kept, prepared) = (Aligned::zeroed(BLOCK), Preallocation::default());
        Ok(Active { target, salt, at, buffer, filled, kept, prepared })
    }

    fn end(&self) -> u64 {
        self.at + self.filled as u64
    }

    fn put(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let free = &mut self.buffer.as_mut_slice()[self.filled..];
            let count = free.len().min(bytes.len());
            free[..count].copy_from_slice(&bytes[..count]);
            bytes = &bytes[count..];
            self.filled += count;
            if self.filled == self.buffer.as_ref().len() {
                self.target.file.write_all_at(self.buffer.as_ref(), self.at)?;
                self.at += self.filled as u64;
                self.filled = 0;
            }
        }
        Ok(())
    }

    /// Writes the buffer, padded with zeros to a whole block, and keeps the incomplete last block in it.
    fn flush(&mut self) -> io::Result<()> {
        if self.filled == 0 {
            return Ok(());
        }
        let whole = self.filled.next_multiple_of(BLOCK);
        let kept = self.filled % BLOCK;
        let buffer = self.buffer.as_mut_slice();
        buffer[self.filled..whole].fill(0);
        self.target.file.write_all_at(&buffer[..whole], self.at)?;
        buffer.copy_within(self.filled - kept..self.filled, 0);
        self.at += (self.filled - kept) as u64;
        self.filled = kept;
        Ok(())
    }

    /// Saves the state before a group, for [`Active::undo`]. The buffer holds less than a block at that point.
    fn keep(&mut self) -> (u64, usize) {
        let filled = self.filled;
        self.kept.as_mut_slice()[..filled].copy_from_slice(&self.buffer.as_ref()[..filled]);
        (self.at, filled)
    }

    /// Rolls back to the state that `keep` saved, in memory and in the file.
    fn undo(&mut self, (at, filled): (u64, usize)) -> io::Result<()> {
        (self.at, self.filled) = (at, filled);
        self.buffer.as_mut_slice()[..filled].copy_from_slice(&self.kept.as_ref()[..filled]);
        self.trim()?;
        if self.has_group() { self.flush() } else { Ok(()) }
    }

    /// As [`Active::undo`], but tolerates a full disk: a copy-on-write file system needs space even to overwrite a
    /// block. The partial group then stays in the file as a torn one, and the next group overwrites it.
    fn undo_on_full_disk(&mut self, before: (u64, usize)) -> Result<(), Failure> {
        unless_full(self.undo(before)).map_err(broken)
    }

    /// False until the first group is written. Until then the file's header may not be on disk either.
    fn has_group(&self) -> bool {
        self.end() > FILE_HEADER_BYTES as u64
    }

    /// Truncates the file after the last group's block, dropping preallocated zeros or a partly written group.
    fn trim(&mut self) -> io::Result<()> {
        self.prepared = Preallocation::default();
        self.target.file.set_len(if self.has_group() { self.end().next_multiple_of(BLOCK as u64) } else { 0 })
    }
}

impl ValueLog {
    /// Opens the log in `folder` and replays it: passes the row changes of every valid group from `from` on to `apply`,
    /// in order. A torn end of the last file is truncated.
    pub(super) fn open(
        env: &Env,
        folder: &Path,
        options: &EngineOptions,
        from: Option<Position>,
        apply: &mut dyn FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<ValueLog> {
        fs::create_dir_all(folder)?;
        copies::remove_drafts(folder)?;
        let stored = groups::files(folder)?;
        let last = stored.last().map(|file| file.number);
        let mut files = BTreeMap::new();
        let (mut resumed, mut before) = (None, 0);
        for stored in stored {
            let (number, is_last) = (stored.number, last == Some(stored.number));
            if is_last {
                // A killed process may have left groups that it did not sync. They are now part of the log, and a
                // retried batch is acknowledged as a duplicate without a write of its own, so they must be on disk
                // before the first response. They must also be on disk before they are replayed, since RocksDB may
                // flush at any moment.
                let file = File::open(&stored.path)?;
                file.sync_all()?;
                if !options.direct {
                    volume::forget_cached(&file)?;
                }
            }
            let salt = salt_of(&stored, is_last)?;
            let end = match from {
                Some(from) if number < from.file => stored.length,
                Some(from) if number == from.file => replay(&stored, salt, from.at, is_last, apply)?,
                _ => replay(&stored, salt, 0, is_last, apply)?,
            };
            if is_last {
                resumed = Some((salt, end));
            }
            let file = direct::open(&stored.path, options.direct)?;
            let file = ValueFile::new(number, file, end).behind((!stored.is_arranged()?).then_some(before));
            before = before.max(file.in_log(end));
            files.insert(number, Arc::new(file));
        }
        let number = last.unwrap_or(1);
        let target = match files.get(&number) {
            Some(file) => file.clone(),
            None => {
                let file = direct::open(&folder.join(name_of(number)), options.direct)?;
                Arc::new(ValueFile::new(number, file, 0))
            }
        };
        files.insert(number, target.clone());
        File::open(folder)?.sync_all()?;
        let active = match resumed {
            Some((Some(salt), end)) => Active::resume(target, salt, end, Aligned::zeroed(WRITE_BYTES))?,
            _ => Active::begin(target, env.random_u64() as u32, Aligned::zeroed(WRITE_BYTES))?,
        };
        Ok(ValueLog {
            env: env.clone(),
            folder: folder.to_owned(),
            reader: ValueReader::new(env, options.read_cache_bytes),
            options: options.clone(),
            active: Mutex::new(active),
            spare: Mutex::default(),
            files: RwLock::new(files),
        })
    }

    /// The position of the next group. Rolls to a new file when the current one is full.
    pub(super) fn next(&self) -> Result<Position, Failure> {
        let (mut active, mut spare) = (self.active.lock(), self.spare.lock());
        // Only a file with a group may be closed: without one it has no header.
        let left_out = if active.has_group() { spare.wanted } else { 0 };
        if active.end() >= self.options.value_file_bytes_max || left_out > 0 {
            active.trim().map_err(failure)?;
            active.target.file.sync_data().map_err(broken)?;
            let number = active.target.number + 1 + left_out;
            let file = direct::open(&self.folder.join(name_of(number)), self.options.direct).map_err(failure)?;
            File::open(&self.folder).map_err(failure)?.sync_all().map_err(broken)?;
            let before = active.target.in_log(active.end());
            let target = Arc::new(ValueFile::new(number, file, 0).behind(Some(before)));
            if left_out > 0 {
                *spare = SpareNumbers { wanted: 0, first: Some(active.target.number + 1) };
            }
            self.files.write().insert(number, target.clone());
            let buffer = std::mem::replace(&mut active.buffer, Aligned::zeroed(0));
            *active = Active::begin(target, self.env.random_u64() as u32, buffer).map_err(broken)?;
        }
        Ok(Position { file: active.target.number, at: active.end() })
    }

    /// Writes one group, and syncs it if `sync` is set. If the disk is full, the write is rolled back.
    pub(super) fn append(&self, values: &[NewValue<'_>], rows: &[u8], sync: bool) -> Result<u64, Failure> {
        let mut active = self.active.lock();
        let before = active.keep();
        let written = match active.put_group(if sync { SYNCED } else { 0 }, values, rows) {
            Ok(written) => written,
            Err(error) => {
                if is_full(&error) {
                    active.undo_on_full_disk(before)?;
                }
                return Err(failure(error));
            }
        };
        let end = active.end();
        let Active { target, prepared, .. } = &mut *active;
        if sync && self.options.preallocate {
            prepared.extend(&target.file, end - written..end, self.options.value_file_bytes_max).map_err(broken)?;
        }
        if sync {
            target.file.sync_data().map_err(broken)?;
        }
        target.set_written(end);
        Ok(written)
    }

    /// Frees the preallocated space.
    pub(super) fn finish(&self) -> io::Result<()> {
        unless_full(self.active.lock().trim())
    }

    /// Syncs the active file, for groups that were written without `sync`.
    pub(super) fn sync(&self) -> io::Result<()> {
        self.active.lock().target.file.sync_data()
    }

    /// Reads values; `None` for a value whose file was deleted because it had no live batches.
    pub(super) fn read(&self, places: &[ValuePlace]) -> io::Result<Vec<Option<Bytes>>> {
        self.reader.read(places, |number| self.files.read().get(&number).cloned())
    }

    /// As [`ValueLog::read`], bypassing the caches: for values that no consumer has asked for.
    pub(super) fn read_uncached(&self, places: &[ValuePlace]) -> io::Result<Vec<Option<Bytes>>> {
        self.reader.read_uncached(places, |number| self.files.read().get(&number).cloned())
    }

    /// The approximate distance between two places, in bytes.
    pub(super) fn distance(&self, (file, at): (FileNumber, u64), (other_file, other_at): (FileNumber, u64)) -> u64 {
        let place = |file, at| u64::from(file) * self.options.value_file_bytes_max + at;
        place(file, at).abs_diff(place(other_file, other_at))
    }

    /// Bytes that the lane has written, minus those deleted before the log was opened. Never waits for the lane.
    pub(super) fn written_bytes(&self) -> u64 {
        self.files.read().last_key_value().map_or(0, |(_, file)| file.in_log(file.written()))
    }

    /// How many bytes were written since the value at `place`; copies count as the oldest. Never waits for the lane.
    pub(super) fn written_since(&self, place: ValuePlace) -> u64 {
        let begin = self.files.read().get(&place.file).map_or(0, |file| file.in_log(place.at));
        self.written_bytes().saturating_sub(begin)
    }

    /// Calls of [`ValueLog::read`] so far.
    pub(super) fn reads(&self) -> u64 {
        self.reader.reads()
    }

    /// Reads ahead the batches that a sequential reader will want next, if they are in arranged files.
    pub(super) fn read_ahead(&self, places: &mut dyn Iterator<Item = ValuePlace>) {
        self.reader.read_ahead(places, |number| self.files.read().get(&number).cloned());
    }

    /// See [`Engine::check_read`](super::Engine::check_read).
    pub(super) fn check(&self, value: &[u8], is_whole: impl FnOnce(&[u8]) -> bool) -> bool {
        self.reader.check(value, is_whole)
    }

    /// True if a file holds copies of batches, sorted by partition.
    pub(super) fn is_arranged(&self, file: FileNumber) -> bool {
        self.files.read().get(&file).is_some_and(|file| file.is_arranged())
    }

    /// Adapts the read cache to idle memory. Call it every second. `allowed` maps a cache's current size in bytes to
    /// the size that it may have.
    pub(super) fn fit_cache(&self, allowed: &dyn Fn(usize) -> usize) {
        self.reader.fit_cache(allowed);
    }

    /// The file that is being written. Every group in an earlier one has been applied to the rows.
    pub(super) fn active(&self) -> FileNumber {
        self.active.lock().target.number
    }

    /// Where the log ends: file and byte.
    pub(super) fn end(&self) -> Position {
        let active = self.active.lock();
        Position { file: active.target.number, at: active.end() }
    }

    /// Number and size of every file before `limit`.
    pub(super) fn files_before(&self, limit: FileNumber) -> io::Result<Vec<(FileNumber, u64)>> {
        let files = self.files.read();
        files.range(..limit).map(|(&number, file)| Ok((number, file.file.metadata()?.len()))).collect()
    }

    /// Hard-links every closed file into the folder `to`, or copies it across file systems. Copies the written part of
    /// the active file.
    pub(super) fn back_up(&self, to: &Path) -> io::Result<()> {
        let end = self.end();
        for (number, _) in self.files_before(end.file)? {
            let name = name_of(number);
            backups::link_or_copy(&self.folder.join(&name), &to.join(&name))?;
        }
        if end.at <= FILE_HEADER_BYTES as u64 {
            // The file has no group, so even its header may not be on disk.
            return Ok(());
        }
        self.copy_active(end, &to.join(name_of(end.file)))
    }

    /// Copies the active file up to `end`. It is read through the writer's handle, because buffered and direct I/O must
    /// not be mixed on one file.
    fn copy_active(&self, end: Position, to: &Path) -> io::Result<()> {
        let source = self.files.read().get(&end.file).cloned().ok_or(io::ErrorKind::NotFound)?;
        let mut copy = OpenOptions::new().write(true).create_new(true).open(to)?;
        let mut at = 0;
        while at < end.at {
            let length = (end.at - at).min(LARGE_PAGE as u64);
            copy.write_all(&direct::read_exact(&source.file, at, length as usize)?)?;
            at += length;
        }
        Ok(())
    }

    /// Deletes a file without live batches. Reads in progress complete. Blocking, for a fraction of a second.
    pub(super) fn delete(&self, number: FileNumber) -> io::Result<()> {
        let removed = self.files.write().remove(&number);
        self.reader.forget(number);
        fs::remove_file(self.folder.join(name_of(number)))?;
        if let Some(unread) = removed.and_then(Arc::into_inner)
            && let Err(error) = volume::free_in_steps(&self.env, &unread.file, &self.folder)
        {
            tracing::debug!(%error, file = number, "a deleted value file is freed all at once");
        }
        Ok(())
    }
}

/// Replays the valid groups from `begin` on and returns where they end. A torn group after them is truncated.
fn replay(
    file: &StoredFile,
    salt: Option<u32>,
    begin: u64,
    is_last: bool,
    apply: &mut dyn FnMut(&[u8]) -> io::Result<()>,
) -> io::Result<u64> {
    let name = name_of(file.number);
    if begin > file.length {
        return Err(damaged(format!("{name} is shorter than what was flushed, {begin} bytes")));
    }
    let Some(salt) = salt else { return Ok(0) };
    let at = file.visit_whole_groups(salt, begin.max(FILE_HEADER_BYTES as u64)..u64::MAX, apply)?;
    if file.is_zero_from(at)? {
        return Ok(at);
    }
    if !is_last {
        return Err(damaged(format!("{name} is damaged at byte {at}")));
    }
    if let Some(later) = file.next_group(at + 1, salt, &|group| group.synced)? {
        return Err(damaged(format!("{name} is damaged at byte {at}: the group at byte {later} is whole")));
    }
    tracing::warn!(file = name, from = at, to = file.length, "truncating a torn write in the value log");
    let torn = OpenOptions::new().write(true).open(&file.path)?;
    torn.set_len(at)?;
    torn.sync_all()?;
    Ok(at)
}

/// The file's salt; `None` for the last file if not even its header was written.
fn salt_of(file: &StoredFile, is_last: bool) -> io::Result<Option<u32>> {
    let salt = file.salt()?;
    if salt.is_none() && !(is_last && file.is_zero_from(0)?) {
        return Err(damaged(format!("{}: this is not the header of a value file", name_of(file.number))));
    }
    Ok(salt)
}

#[cfg(test)]
mod tests;
