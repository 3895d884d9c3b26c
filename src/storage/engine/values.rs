//! The value log: the append-only files that batches are written to. It is also the write-ahead log of all rows.
//!
//! A *group* is the stored form of one commit: a header, the values, then their row changes ([`super::row_changes`]).
//! It takes one write and one fsync, and is atomic because one checksum covers all of it. After a crash, the rows are
//! rebuilt by replaying the groups from the flushed position on.
//!
//! Files are written in whole disk blocks, for direct I/O. The last block is padded with zeros. The next group starts
//! directly after the previous one and rewrites that block, whose first bytes stay the same. A group that may still be
//! in flight when the next one is written does not share its last block.
//!
//! An fsync is faster if the file does not grow. A dead file is therefore kept as a *spare* and reused for a later
//! file; without a spare, zeros are written ahead of small groups ([`preallocation`]).
//!
//! Invariants: a file's header is synced before its first group is written, and a file is trimmed and synced before the
//! next one is created. So only the last file can have a torn end, which recovery truncates. An invalid group that a
//! later group records as having been synced is corrupt rather than torn, and the directory fails to open.

mod preallocation;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::{BufMut, Bytes};
use parking_lot::Mutex;
use tokio::time::Instant;

use self::preallocation::Preallocation;
use super::direct::{self, Appender};
use super::disk::{BLOCK, Disk, DiskFile, OpenMode, ignore_not_found};
use super::full::{ExhaustedResource, Failure, ignore_disk_full, is_full};
use super::groups::StoredFile;
use super::options::EngineOptions;
use super::value_format::{
    self, FILE_HEADER_BYTES, FileKind, FileNumber, GROUP_MAGIC, HEADER_BYTES, PADDED, Position, SPARE, SYNCED,
    TEMP_SUFFIX, VALUES, ValueLocation, file_header, path_in,
};
use super::write::{CORRUPT, StorageFailure};
use crate::findings::{Finding, Severity};
use crate::keys::LogNumber;
use ottla_base::env::Env;
use ottla_base::sabotage;
use ottla_records::checksum::extend_over_batch;

/// An empty marker file in the value log's directory. It means that recovery has truncated a group that may have been
/// acknowledged.
const LOST_WRITE: &str = "lost-write";

/// A value to be appended.
pub(super) struct NewValue {
    pub log: LogNumber,
    pub bytes: Bytes,
    /// The value is a batch whose CRC has been verified since it was loaded into memory.
    pub is_checked: bool,
}

impl NewValue {
    /// Extends a group's checksum over this value. For a verified batch the result is derived from its CRC: reading it
    /// again, on this core, would cost more than writing it.
    fn extend_checksum(&self, sum: u32) -> u32 {
        match self.is_checked {
            true => extend_over_batch(sum, &self.bytes),
            false => crc32c::crc32c_append(sum, &self.bytes),
        }
    }
}

/// A group that has been assigned its position in the log. It is written, synced and published, in this order.
pub(super) struct NewGroup {
    pub position: Position,
    pub rows: Vec<u8>,
    pub values: Vec<NewValue>,
    pub values_bytes: u64,
    end: u64,
    flags: u8,
    /// Bytes of the file before the group that were not known to be synced when its position was assigned.
    unsynced: u64,
    file: Arc<dyn DiskFile>,
    salt: u32,
    /// The bytes of earlier groups that share this group's first block.
    head: Vec<u8>,
}

impl NewGroup {
    pub(super) fn bytes(&self) -> u64 {
        self.end - self.position.at
    }
}

/// A value file whose batches are not sealed yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct UnsealedFile {
    pub number: FileNumber,
    /// Bytes of published groups, with the header.
    pub bytes: u64,
    /// Bytes of the values in those groups; `None` if an earlier process wrote some of them.
    pub values_bytes: Option<u64>,
    /// When the file received its first group, or when this process found it.
    pub begun: Instant,
    /// Bytes that this process had written to the log before this file.
    before: u64,
}

impl UnsealedFile {
    /// The end of its last published group.
    pub(super) fn end(&self) -> Position {
        Position { file: self.number, at: self.bytes }
    }
}

/// The file that is being written.
struct Active {
    file: Arc<dyn DiskFile>,
    number: FileNumber,
    kind: FileKind,
    salt: u32,
    /// Where the next group begins, and where the last published one ends.
    end: u64,
    published: u64,
    /// The bytes of the last block before `end`.
    head: Vec<u8>,
    prepared: Preallocation,
}

/// The value log of one data directory.
pub(super) struct ValueLog {
    env: Env,
    disk: Arc<dyn Disk>,
    folder: PathBuf,
    options: EngineOptions,
    /// The active file, or the number that it will get.
    active: Mutex<Result<Active, FileNumber>>,
    /// The unsealed files. The last one holds the last published group.
    unsealed: Mutex<BTreeMap<FileNumber, UnsealedFile>>,
    spares: Mutex<Vec<FileNumber>>,
    is_roll_requested: AtomicBool,
    /// The active file is a reused one.
    has_stale_bytes: AtomicBool,
    /// True if the disk has no bandwidth to spare for preallocating with zeros.
    pub is_saturated: AtomicBool,
    /// Bytes written to disk, including padding and preallocated zeros.
    disk_bytes: AtomicU64,
}

fn failure(error: io::Error) -> Failure {
    let shortage =
        if error.kind() == io::ErrorKind::StorageFull { ExhaustedResource::Space } else { ExhaustedResource::Quota };
    match is_full(&error) {
        true => Failure::DiskFull(format!("value log: {error}"), shortage),
        false => broken(error),
    }
}

/// A fatal error. After a failed fsync, whatever its cause, the state of the file on disk is unknown.
fn broken(error: io::Error) -> Failure {
    Failure::Final(StorageFailure(format!("value log: {error}")))
}

impl Active {
    /// Continues a file whose valid groups end at `end`.
    fn resume(file: Arc<dyn DiskFile>, number: FileNumber, header: (FileKind, u32), end: u64) -> io::Result<Active> {
        let at = direct::block_start(end);
        let head = direct::read_exact(&*file, at, (end - at) as usize)?.to_vec();
        let (kind, salt) = header;
        let prepared = Preallocation::over(file.length()?);
        Ok(Active { file, number, kind, salt, end, published: end, head, prepared })
    }

    /// Truncates the file after the last group's block, dropping preallocated zeros or the stale bytes of a spare.
    fn trim(&mut self) -> io::Result<()> {
        self.prepared = Preallocation::default();
        let length = self.published.next_multiple_of(BLOCK as u64);
        if self.file.length()? > length { self.file.set_length(length) } else { Ok(()) }
    }
}

/// Where the files of a value log are stored.
pub(super) struct ValueLogLocation<'a> {
    pub disk: Arc<dyn Disk>,
    pub folder: &'a Path,
}

impl ValueLog {
    /// Opens the log and replays it: passes the row changes of every valid group from `from` on to `apply`, in order.
    /// A torn end of the last file is truncated. Files before `from` are not touched.
    pub(super) fn open(
        env: &Env,
        location: ValueLogLocation<'_>,
        options: &EngineOptions,
        from: Option<Position>,
        apply: &mut dyn FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<ValueLog> {
        let ValueLogLocation { disk, folder } = location;
        let numbers = value_format::list(&*disk, folder, VALUES)?;
        let from = from.unwrap_or(Position { file: 0, at: 0 });
        if numbers.last().is_none_or(|last| *last < from.file) && from.file > 0 {
            let missing = path_in(folder, from.file, VALUES);
            return Err(io::Error::other(format!("{CORRUPT} {} is missing", missing.display())));
        }
        let mut active = Err(1);
        let mut unsealed = BTreeMap::new();
        for &number in numbers.iter().filter(|number| **number >= from.file) {
            let written = match Some(&number) == numbers.last() {
                true => Some(disk.open(&path_in(folder, number, VALUES), OpenMode::Write(options.direct))?),
                false => None,
            };
            if let Some(file) = &written {
                // A killed process may have left groups that it did not sync. They are now part of the log, and a
                // retried batch is acknowledged as a duplicate without a write of its own, so they must be on disk
                // before the first response. They must also be on disk before they are replayed, since RocksDB may
                // flush at any moment.
                file.sync()?;
                file.forget_cached()?;
                disk.sync_folder(folder)?;
            }
            let stored = StoredFile::open(&*disk, folder, number)?;
            let mark_loss = || {
                disk.open(&folder.join(LOST_WRITE), OpenMode::Write(false))?.sync()?;
                disk.sync_folder(folder)
            };
            let begin = if number == from.file { from.at } else { 0 };
            let end = replay(&stored, begin, written.as_deref(), &mark_loss, apply)?;
            if end > FILE_HEADER_BYTES as u64 {
                let file = UnsealedFile { number, bytes: end, values_bytes: None, begun: env.now(), before: 0 };
                unsealed.insert(number, file);
            }
            active = match (written, stored.header) {
                (Some(file), Some(header)) => Ok(Active::resume(file, number, header, end)?),
                _ => Err(number),
            };
        }
        Ok(ValueLog {
            env: env.clone(),
            spares: Mutex::default(),
            disk,
            folder: folder.to_owned(),
            options: options.clone(),
            active: Mutex::new(active),
            unsealed: Mutex::new(unsealed),
            is_roll_requested: AtomicBool::new(false),
            has_stale_bytes: AtomicBool::new(false),
            is_saturated: AtomicBool::new(false),
            disk_bytes: AtomicU64::new(0),
        })
    }

    /// True if a startup has truncated a damaged group, until [`ValueLog::forget_lost_write`].
    pub(super) fn has_lost_write(&self) -> io::Result<bool> {
        Ok(ignore_not_found(self.disk.open(&self.folder.join(LOST_WRITE), OpenMode::Cached))?.is_some())
    }

    pub(super) fn forget_lost_write(&self) -> io::Result<()> {
        ignore_not_found(self.disk.remove(&self.folder.join(LOST_WRITE)))?
            .map_or(Ok(()), |()| self.disk.sync_folder(&self.folder))
    }

    /// True if [`ValueLog::roll`] must come before the next group.
    pub(super) fn must_roll(&self) -> bool {
        self.active.lock().as_ref().map_or(true, |active| {
            let is_wanted = self.is_roll_requested.load(Ordering::Relaxed) && active.end > FILE_HEADER_BYTES as u64;
            is_wanted || active.end >= self.options.value_file_bytes_max || active.kind == FileKind::OfFormat1
        })
    }

    /// Makes the next commit begin a new file.
    pub(super) fn request_roll(&self) {
        self.is_roll_requested.store(true, Ordering::Relaxed);
    }

    /// Closes the active file and begins the next. No group may be in flight.
    pub(super) fn roll(&self) -> Result<(), Failure> {
        let mut active = self.active.lock();
        let number = match &mut *active {
            Ok(closed) => {
                closed.trim().map_err(failure)?;
                closed.file.sync().map_err(broken)?;
                closed.number + 1
            }
            Err(number) => *number,
        };
        *active = Err(number);
        let path = path_in(&self.folder, number, VALUES);
        let spare = self.take_spare().map(|spare| path_in(&self.folder, spare, SPARE));
        let kind = if spare.is_some() { FileKind::Reused } else { FileKind::New };
        let salt = if sabotage::on(sabotage::SaltKept) { 0 } else { self.env.random_u64() as u32 };
        let begun = self.begin(spare.as_ref().unwrap_or(&path), kind, &file_header(kind as u32, number, salt));
        if let (Err(_), Some(spare)) = (&begun, &spare) {
            // Nothing else would delete the spare before the next startup.
            let _ = self.disk.remove(spare);
        }
        let file = begun?;
        spare.map_or(Ok(()), |spare| self.disk.rename(&spare, &path)).map_err(failure)?;
        self.disk.sync_folder(&self.folder).map_err(broken)?;
        let end = FILE_HEADER_BYTES as u64;
        let head = file_header(kind as u32, number, salt).to_vec();
        let prepared = Preallocation::over(file.length().map_err(broken)?);
        *active = Ok(Active { file, number, kind, salt, end, published: end, head, prepared });
        self.is_roll_requested.store(false, Ordering::Relaxed);
        self.has_stale_bytes.store(kind == FileKind::Reused, Ordering::Relaxed);
        Ok(())
    }

    fn begin(&self, path: &Path, kind: FileKind, header: &[u8]) -> Result<Arc<dyn DiskFile>, Failure> {
        let file = self.disk.open(path, OpenMode::Write(self.options.direct)).map_err(failure)?;
        let mut appender = Appender::default();
        appender.seek(header.len() as u64, header);
        appender.flush(&*file).map_err(failure)?;
        if kind == FileKind::Reused {
            // A spare that was kept for sorting is still cached.
            file.forget_cached().map_err(broken)?;
            // A stale group that ended with the file would look like a damaged one that was appended.
            let length = file.length().map_err(broken)?.next_multiple_of(BLOCK as u64);
            file.set_length(length + BLOCK as u64).map_err(failure)?;
        }
        file.sync().map_err(broken)?;
        Ok(file)
    }

    /// Assigns the next group its position. `compose` returns the group's values and row changes for that position. If
    /// `is_padded` is set, the next group may be placed before this one is written; otherwise this one must be
    /// published first.
    pub(super) fn place(
        &self,
        is_padded: bool,
        compose: impl FnOnce(Position) -> (Vec<NewValue>, Vec<u8>),
    ) -> Result<NewGroup, Failure> {
        let mut active = self.active.lock();
        let active = active.as_mut().map_err(|_| {
            StorageFailure("cannot append records: no data file (value log) is open for writing".into())
        })?;
        let position = Position { file: active.number, at: active.end };
        let (values, rows) = compose(position);
        let values_bytes: u64 = values.iter().map(|value| value.bytes.len() as u64).sum();
        let end = position.first_value() + values_bytes + rows.len() as u64;
        let end = if is_padded { end.next_multiple_of(BLOCK as u64) } else { end };
        let disk_bytes = end.next_multiple_of(BLOCK as u64) - direct::block_start(position.at);
        self.disk_bytes.fetch_add(disk_bytes, Ordering::Relaxed);
        active.prepared.record_group(end - position.at);
        let flags = if self.options.sync { SYNCED } else { 0 } | if is_padded { PADDED } else { 0 };
        let unsynced = if self.options.sync { position.at - active.published } else { 0 };
        let file = active.file.clone();
        let salt = active.salt;
        let head = std::mem::take(&mut active.head);
        active.end = end;
        Ok(NewGroup { position, rows, values, values_bytes, end, flags, unsynced, file, salt, head })
    }

    /// Writes a group. If the disk is full, the call is retried; until then, any part that was written is a torn group.
    pub(super) fn write(&self, group: &mut NewGroup, appender: &mut Appender) -> Result<(), Failure> {
        let mut header = Vec::with_capacity(HEADER_BYTES);
        header.put_u32(GROUP_MAGIC);
        header.put_u8(group.flags);
        header.put_u64(group.position.at);
        for length in [group.unsynced, group.values_bytes, group.rows.len() as u64] {
            header.put_u32(length as u32);
        }
        let sum = group
            .values
            .iter()
            .fold(crc32c::crc32c_append(group.salt, &header), |sum, value| value.extend_checksum(sum));
        header.put_u32(crc32c::crc32c_append(sum, &group.rows));
        appender.seek(group.position.at, &group.head);
        let values = group.values.iter().map(|value| &value.bytes[..]);
        let mut pieces = std::iter::once(&header[..]).chain(values).chain([&group.rows[..]]);
        pieces.try_for_each(|piece| appender.put(&*group.file, piece)).map_err(failure)?;
        let tail = appender.flush(&*group.file).map_err(failure)?;
        group.head.clear();
        group.head.extend_from_slice(tail);
        Ok(())
    }

    /// Syncs a group that was written, unless the options say otherwise.
    pub(super) fn sync_group(&self, group: &NewGroup) -> Result<(), Failure> {
        let is_synced = self.options.sync && !sabotage::on(sabotage::AckBeforeSync);
        if is_synced { group.file.sync().map_err(broken) } else { Ok(()) }
    }

    /// Makes a group visible to readers. Groups are published in the order of their positions.
    pub(super) fn publish(&self, group: &mut NewGroup) {
        if let Ok(active) = &mut *self.active.lock() {
            active.published = group.end;
            if group.flags & PADDED == 0 {
                active.head = std::mem::take(&mut group.head);
            }
        }
        let mut unsealed = self.unsealed.lock();
        let number = group.position.file;
        let before = unsealed.last_key_value().map_or(0, |(_, last)| last.before + last.bytes);
        let begin = || UnsealedFile { number, bytes: 0, values_bytes: Some(0), begun: self.env.now(), before };
        let file = unsealed.entry(number).or_insert_with(begin);
        file.bytes = group.end;
        file.values_bytes = file.values_bytes.map(|bytes| bytes + group.values_bytes);
    }

    /// Writes zeros for the next groups to overwrite, if they need them. Call it when no commit is waiting.
    pub(super) fn preallocate(&self) -> Result<(), Failure> {
        let is_wanted = self.options.sync && self.options.preallocate && !self.is_saturated.load(Ordering::Relaxed);
        if is_wanted && let Ok(active) = &mut *self.active.lock() {
            let zeros = active.prepared.extend(&*active.file, active.end, self.options.value_file_bytes_max);
            self.disk_bytes.fetch_add(zeros.map_err(broken)?, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Frees the space after the last group.
    pub(super) fn finish(&self) -> io::Result<()> {
        self.active.lock().as_mut().map_or(Ok(()), |active| ignore_disk_full(active.trim()))
    }

    /// Syncs the groups that were published without a sync.
    pub(super) fn sync(&self) -> io::Result<()> {
        if self.options.sync {
            return Ok(());
        }
        let file = self.active.lock().as_ref().map(|active| active.file.clone()).ok();
        file.map_or(Ok(()), |file| file.sync())
    }

    /// The end of the last published group. Never waits for the write queue.
    pub(super) fn end(&self) -> Position {
        self.unsealed.lock().last_key_value().map_or(Position { file: 0, at: 0 }, |(_, file)| file.end())
    }

    /// Bytes of groups written, counted from some point before this process started.
    pub(super) fn written_bytes(&self) -> u64 {
        self.unsealed.lock().last_key_value().map_or(0, |(_, last)| last.before + last.bytes)
    }

    /// Bytes that this process has written to disk.
    pub(super) fn disk_bytes(&self) -> u64 {
        self.disk_bytes.load(Ordering::Relaxed)
    }

    /// How many bytes were written since the value at `place`; `None` if it is sealed.
    pub(super) fn written_since(&self, place: ValueLocation) -> Option<u64> {
        let begin = self.unsealed.lock().get(&place.file).map(|file| file.before + place.at)?;
        Some(self.written_bytes().saturating_sub(begin))
    }

    /// The unsealed files, oldest first. All but the last are closed, and all their rows are published.
    pub(super) fn unsealed(&self) -> Vec<UnsealedFile> {
        self.unsealed.lock().values().copied().collect()
    }

    /// The oldest unsealed file, and the total size of all unsealed files.
    pub(super) fn backlog(&self) -> (Option<UnsealedFile>, u64) {
        let unsealed = self.unsealed.lock();
        (unsealed.values().next().copied(), unsealed.values().map(|file| file.bytes).sum())
    }

    /// True if the active file was reused, and may still contain batches from its previous use.
    pub(super) fn has_stale_bytes(&self) -> bool {
        self.has_stale_bytes.load(Ordering::Relaxed)
    }

    /// Adds the closed files that recovery did not read to the unsealed files, except those for which `is_sealed`
    /// returns true. Deletes the spares of an earlier process, which a backup may have a hard link to, and the drafts
    /// of storage format 1.
    pub(super) fn find_unsealed(&self, is_sealed: &dyn Fn(FileNumber) -> bool) -> io::Result<()> {
        for suffix in [SPARE, TEMP_SUFFIX] {
            let numbers = value_format::list(&*self.disk, &self.folder, suffix)?;
            numbers.into_iter().try_for_each(|number| self.disk.remove(&path_in(&self.folder, number, suffix)))?;
        }
        let last = self.end().file;
        let begun = self.env.now();
        for number in value_format::list(&*self.disk, &self.folder, VALUES)?.into_iter().filter(|file| *file < last) {
            if is_sealed(number) {
                self.forget(number);
            } else if !self.unsealed.lock().contains_key(&number) {
                let bytes = self.disk.open(&path_in(&self.folder, number, VALUES), OpenMode::Cached)?.length()?;
                let file = UnsealedFile { number, bytes, values_bytes: None, begun, before: 0 };
                self.unsealed.lock().insert(number, file);
            }
        }
        Ok(())
    }

    /// Removes a closed file from the list of unsealed files.
    pub(super) fn forget(&self, number: FileNumber) {
        self.unsealed.lock().remove(&number);
    }

    /// Makes a dead file available to the next roll. It must already have been durably renamed to a spare.
    pub(super) fn add_spare(&self, number: FileNumber) {
        self.spares.lock().push(number);
    }

    pub(super) fn spares(&self) -> usize {
        self.spares.lock().len()
    }

    /// Removes and returns the oldest spare.
    pub(super) fn take_spare(&self) -> Option<FileNumber> {
        let mut spares = self.spares.lock();
        (!spares.is_empty()).then(|| spares.remove(0))
    }
}

/// Replays the valid groups from `begin` on and returns where they end. The last file comes with a handle for writing,
/// and is truncated there if other bytes follow. If those are damaged rather than torn, `mark_loss` is called first.
fn replay(
    file: &StoredFile,
    begin: u64,
    last: Option<&dyn DiskFile>,
    mark_loss: &dyn Fn() -> io::Result<()>,
    apply: &mut dyn FnMut(&[u8]) -> io::Result<()>,
) -> io::Result<u64> {
    let name = file.path.file_name().unwrap_or_default().to_string_lossy();
    let damaged = |what: String| Err(io::Error::new(io::ErrorKind::InvalidData, format!("{CORRUPT} {name}{what}")));
    if begin > file.length {
        return damaged(format!(" is shorter than its flushed size of {begin} bytes"));
    }
    let Some((_, salt)) = file.header else {
        // The last file may have been created and never written.
        let is_empty = last.is_some() && begin == 0 && file.is_zero_from(0)?;
        let what = ": this is not the header expected for a value file (a data file that stores records). The file is \
                    damaged or was written by a newer version of Ottla";
        return if is_empty { Ok(0) } else { damaged(what.into()) };
    };
    let at = file.visit_valid_groups(salt, begin.max(FILE_HEADER_BYTES as u64)..u64::MAX, apply)?;
    if at == begin {
        return damaged(format!(" is damaged at byte {at}: previously flushed data is unreadable"));
    }
    if file.is_zero_from(at)? {
        return Ok(at);
    }
    let Some(last) = last else { return damaged(format!(" is damaged at byte {at}")) };
    let (finding, next) = file.examine(at, true, salt)?;
    if next.is_some()
        && let Some(later) = file.group_after_sync(at, salt)?
    {
        return damaged(format!(
            " is damaged at byte {at}. This is not a torn write, because later data (at byte {later}) is intact"
        ));
    }
    if let Some(Finding { severity: Severity::Damage, what, .. }) = finding {
        tracing::error!(file = %name, from = at, reason = what, "truncating the last write in the value log, because \
            it is probably damaged: its records may have been acknowledged");
        mark_loss()?;
    } else if !file.is_reused() {
        tracing::warn!(file = %name, from = at, to = file.length, "truncating a torn write in the value log (the data \
            files that receive new records)");
    }
    last.set_length(at)?;
    last.sync()?;
    Ok(at)
}

#[cfg(test)]
pub(super) mod tests;
