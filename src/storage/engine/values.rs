//! The value log: batches, written once, in groups; at the same time the write-ahead log of the rows that point to
//! them.
//!
//! A *group* is what one group commit writes: header, values, then the row changes ([`super::row_changes`]) that belong
//! to them. One write, one sync, whole or not at all: a checksum covers all of it. RocksDB keeps the rows without a log
//! of its own; what its memtables lose in a crash is applied again from the groups behind the flushed position.
//!
//! Files are written in whole blocks (direct I/O). Behind the last group its block is filled with zeros; the next group
//! begins right behind the last one, and writes that block again: its first bytes stay what they were. More zeros may
//! follow in the last file ([`preallocation`]).
//!
//! Invariants: the lane is the only writer, but for whole files of copies ([`copies`]); a file is synced before the
//! next one is begun, so only the last file can have a torn end, which is cut off at the start; a group is written
//! again only whole; positions of values never change, except that living values are written anew and the file they
//! were in is deleted. A broken group with whole synced ones behind it is not torn but damaged: the directory does not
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

/// Bytes that are written with one call, until a group is larger: a broker without much to write needs no large page.
const WRITE_BYTES: usize = 16 << 10;

/// A value on its way into the log.
pub(super) struct NewValue<'a> {
    pub bytes: Cow<'a, [u8]>,
    /// It is a batch whose CRC was compared with it since it is in memory.
    pub is_checked: bool,
}

impl<'a> NewValue<'a> {
    /// Any bytes.
    pub(super) fn unchecked(bytes: &'a Bytes) -> NewValue<'a> {
        NewValue { bytes: Cow::Borrowed(bytes), is_checked: false }
    }

    /// A batch whose CRC is known to be right.
    pub(super) fn checked(batch: &'a Bytes) -> NewValue<'a> {
        NewValue { bytes: Cow::Borrowed(batch), is_checked: true }
    }

    /// Any bytes, kept here.
    pub(super) fn owned(bytes: Vec<u8>) -> NewValue<'a> {
        NewValue { bytes: Cow::Owned(bytes), is_checked: false }
    }

    /// Continues the checksum of a group over it. A batch is covered by its own CRC: to read it once more, on this
    /// core, would cost more than to write it.
    fn summed(&self, sum: u32) -> u32 {
        match self.is_checked {
            true => continued_over_batch(sum, &self.bytes),
            false => crc32c::crc32c_append(sum, &self.bytes),
        }
    }
}

/// The file that is being written: whole blocks are on the disk, the rest waits in `buffer`.
struct Active {
    target: Arc<ValueFile>,
    salt: u32,
    /// Where `buffer` goes.
    at: u64,
    buffer: Aligned,
    filled: usize,
    /// The start of `buffer` before the group that is being written: a group for which there is no room is undone.
    kept: Aligned,
    prepared: Preallocation,
}

/// Numbers of files that the lane leaves out, for files of copies.
#[derive(Default)]
struct SpareNumbers {
    wanted: u32,
    /// The first of them, once they are left out.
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
        true => Failure::NoRoom(format!("value log: {error}")),
        false => broken(error),
    }
}

/// What does not get better by itself: a failed sync says nothing about what is on the disk, whatever its reason.
fn broken(error: io::Error) -> Failure {
    Failure::Final(StorageFailure(format!("value log: {error}")))
}

fn damaged(what: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.into())
}

impl Active {
    /// An empty file; its header waits for the first group.
    fn begin(target: Arc<ValueFile>, salt: u32, buffer: Aligned) -> io::Result<Active> {
        let header = file_header(target.number, salt);
        target.set_written(header.len() as u64);
        let mut active = Active::resume(target, salt, 0, buffer)?;
        active.put(&header)?;
        Ok(active)
    }

    /// Puts one group, and writes what waits. Returns its bytes.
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

    /// The disk gets a large page as one piece of memory, and small pages as one piece each, which takes half as long
    /// again.
    fn use_large_page(&mut self) {
        if self.buffer.as_ref().len() < LARGE_PAGE {
            let small = std::mem::replace(&mut self.buffer, Aligned::large(LARGE_PAGE));
            self.buffer.as_mut_slice()[..self.filled].copy_from_slice(&small.as_ref()[..self.filled]);
        }
    }

    /// A file that ends at `end` with whole groups.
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
            let room = &mut self.buffer.as_mut_slice()[self.filled..];
            let count = room.len().min(bytes.len());
            room[..count].copy_from_slice(&bytes[..count]);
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

    /// Writes what waits, its last block filled up with zeros, and keeps that block.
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

    /// Remembers how things are before a group. Then less than a block waits.
    fn keep(&mut self) -> (u64, usize) {
        let filled = self.filled;
        self.kept.as_mut_slice()[..filled].copy_from_slice(&self.buffer.as_ref()[..filled]);
        (self.at, filled)
    }

    /// Takes back what was written of a group since `keep`, in memory and in the file.
    fn undo(&mut self, (at, filled): (u64, usize)) -> io::Result<()> {
        (self.at, self.filled) = (at, filled);
        self.buffer.as_mut_slice()[..filled].copy_from_slice(&self.kept.as_ref()[..filled]);
        self.trim()?;
        if self.has_group() { self.flush() } else { Ok(()) }
    }

    /// The same, on a file system that has no room for this either: a copy-on-write one writes every block anew. The
    /// start of the group that stays in the file is a torn one, and the next group is written over it.
    fn undo_without_room(&mut self, before: (u64, usize)) -> Result<(), Failure> {
        unless_full(self.undo(before)).map_err(broken)
    }

    /// False while not even the header of the file may be on the disk: it goes with the first group.
    fn has_group(&self) -> bool {
        self.end() > FILE_HEADER_BYTES as u64
    }

    /// Ends the file with the block of its last group. Zeros lie behind that, or the start of a group without room.
    fn trim(&mut self) -> io::Result<()> {
        self.prepared = Preallocation::default();
        self.target.file.set_len(if self.has_group() { self.end().next_multiple_of(BLOCK as u64) } else { 0 })
    }
}

impl ValueLog {
    /// Opens the log in `folder` and gives the rows of every whole group from `from` on to `apply`, in order. A torn
    /// end of the last file is cut off.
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
                // A killed process may have written groups that it did not sync. They count from now on, and a repeated
                // batch is acknowledged as a duplicate without a write of its own: so they must be on disk before the
                // first answer. And before they are applied: RocksDB may put the rows on disk at any moment.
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

    /// Where the next group goes; begins a new file when the current one is full.
    pub(super) fn next(&self) -> Result<Position, Failure> {
        let (mut active, mut spare) = (self.active.lock(), self.spare.lock());
        // A closed file has a group: without one there is no header.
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

    /// Writes one group, and syncs it if asked to. If there is no room for it, everything is as before.
    pub(super) fn append(&self, values: &[NewValue<'_>], rows: &[u8], sync: bool) -> Result<u64, Failure> {
        let mut active = self.active.lock();
        let before = active.keep();
        let written = match active.put_group(if sync { SYNCED } else { 0 }, values, rows) {
            Ok(written) => written,
            Err(error) => {
                if is_full(&error) {
                    active.undo_without_room(before)?;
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

    /// Frees the space that was prepared for further groups.
    pub(super) fn finish(&self) -> io::Result<()> {
        unless_full(self.active.lock().trim())
    }

    /// Makes what was written without a sync outlive a power cut.
    pub(super) fn sync(&self) -> io::Result<()> {
        self.active.lock().target.file.sync_data()
    }

    /// Reads values; `None` for those whose file is gone, because nothing living was in it.
    pub(super) fn read(&self, places: &[ValuePlace]) -> io::Result<Vec<Option<Bytes>>> {
        self.reader.read(places, |number| self.files.read().get(&number).cloned())
    }

    /// The same for values that no consumer has asked for: the caches stay as they are.
    pub(super) fn read_uncached(&self, places: &[ValuePlace]) -> io::Result<Vec<Option<Bytes>>> {
        self.reader.read_uncached(places, |number| self.files.read().get(&number).cloned())
    }

    /// About how many bytes lie between two places.
    pub(super) fn distance(&self, (file, at): (FileNumber, u64), (other_file, other_at): (FileNumber, u64)) -> u64 {
        let place = |file, at| u64::from(file) * self.options.value_file_bytes_max + at;
        place(file, at).abs_diff(place(other_file, other_at))
    }

    /// Bytes that the lane has written, less those that were deleted before the start. Never waits for it.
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

    /// Has the batches of a reader that goes on read ahead, where those of one partition lie side by side.
    pub(super) fn read_ahead(&self, places: &mut dyn Iterator<Item = ValuePlace>) {
        self.reader.read_ahead(places, |number| self.files.read().get(&number).cloned());
    }

    /// See [`Engine::check_read`](super::Engine::check_read).
    pub(super) fn check(&self, value: &[u8], is_whole: impl FnOnce(&[u8]) -> bool) -> bool {
        self.reader.check(value, is_whole)
    }

    /// True if a file holds copies, one partition after the other.
    pub(super) fn is_arranged(&self, file: FileNumber) -> bool {
        self.files.read().get(&file).is_some_and(|file| file.is_arranged())
    }

    /// Lets the cache of what was read follow idle memory. To be called every second; `allowed` says how much a cache
    /// may hold that holds so many bytes now.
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

    /// Links every closed file into the folder `to`, or copies it to another file system; copies the active one as far
    /// as it is written.
    pub(super) fn back_up(&self, to: &Path) -> io::Result<()> {
        let end = self.end();
        for (number, _) in self.files_before(end.file)? {
            let name = name_of(number);
            backups::link_or_copy(&self.folder.join(&name), &to.join(&name))?;
        }
        if end.at <= FILE_HEADER_BYTES as u64 {
            // No group is in it, so perhaps nothing at all is on the disk.
            return Ok(());
        }
        self.copy_active(end, &to.join(name_of(end.file)))
    }

    /// Copies the file that is being written, up to `end`. It is read as it is written: the page cache is not to be
    /// mixed with direct I/O.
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

    /// Deletes a file in which nothing lives. Reads under way finish. Blocking, for a fraction of a second.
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

/// Applies whole groups from `begin` on; returns where they end, and cuts off what is torn behind them.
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
    tracing::warn!(file = name, from = at, to = file.length, "cutting off a torn group");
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
