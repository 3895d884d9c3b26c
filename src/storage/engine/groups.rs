//! Reads value files group by group, for recovery and for `ottla verify`. A *group* is the stored form of one commit.
//!
//! Invariants: nothing is written. A walk accounts for every byte of a file: each byte is in the file header, covered
//! by a group's checksum, a zero after the last group, or reported. The following cases are reported as a note rather
//! than as damage:
//!
//! * A truncated group at the end of the last file, which is a torn write. If changing one byte of its header makes it
//!   valid, that byte was corrupted instead.
//! * A last group that was written over zeros and lacks a sector, unless one changed byte explains its checksum.
//! * An invalid group in the last file that no later group records as having been synced.
//! * The last group of a reused file, unless one small change explains it. The stale bytes after it are not reported at
//!   all.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Buf;

use super::disk::{BLOCK, Disk, DiskFile, KernelDisk, OpenMode};
use super::row_changes;
use super::value_format::{
    self, CHECKSUMMED_HEADER_BYTES, FILE_HEADER_BYTES, FileKind, FileNumber, GROUP_BYTES_MAX, GROUP_MAGIC,
    HEADER_BYTES, PADDED, SYNCED, VALUES,
};
use crate::findings::Finding;

/// The smallest unit that a disk writes atomically.
const SECTOR: usize = 512;
/// How far past an invalid group the stale bytes of a reused file are searched for a valid group.
const SEARCHED_BYTES_MAX: u64 = 32 << 20;
/// The size of the reads with which a file is searched.
const WINDOW_BYTES: usize = 1 << 20;
/// In a reused file, any single changed byte in a group up to this size is treated as damage. In a larger group only a
/// flipped bit is, because a torn write would too often look like a changed byte.
const SMALL_GROUP_BYTES: u64 = 64 << 10;
const LAST_GROUP_DAMAGED: &str = "the most recently written data in this file is corrupt (checksum mismatch)";

/// The position and size of a valid group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct ValueGroup {
    pub at: u64,
    pub values_bytes: u64,
    pub rows_bytes: u64,
    /// Set if the group was written with sync enabled: all bytes before this position had been synced when it was
    /// written.
    pub synced_before: Option<u64>,
    pub is_padded: bool,
}

impl ValueGroup {
    pub(super) fn values(&self) -> Range<u64> {
        let from = self.at + HEADER_BYTES as u64;
        from..from + self.values_bytes
    }

    /// The end of the bytes that the checksum covers.
    fn checksummed_end(&self) -> u64 {
        self.values().end + self.rows_bytes
    }

    pub(super) fn end(&self) -> u64 {
        self.checksummed_end().next_multiple_of(if self.is_padded { BLOCK as u64 } else { 1 })
    }

    /// Parses the header of a group at `at`; `None` if its magic or position is wrong, or its size is impossible.
    fn from_header(header: &[u8], at: u64) -> Option<ValueGroup> {
        let mut fields = header.get(..HEADER_BYTES)?;
        let magic = fields.get_u32();
        let flags = fields.get_u8();
        let place = fields.get_u64();
        let [unsynced, values_bytes, rows_bytes] = [(); 3].map(|()| u64::from(fields.get_u32()));
        let sound = magic == GROUP_MAGIC && place == at && values_bytes <= GROUP_BYTES_MAX;
        let synced_before = (flags & SYNCED != 0).then(|| at.saturating_sub(unsynced));
        sound.then_some(ValueGroup { at, values_bytes, rows_bytes, synced_before, is_padded: flags & PADDED != 0 })
    }
}

/// A file of the value log that is not being written.
pub(super) struct StoredFile {
    pub number: FileNumber,
    pub path: PathBuf,
    pub length: u64,
    /// The file kind and the checksum salt; `None` if the header is invalid.
    pub header: Option<(FileKind, u32)>,
    file: Arc<dyn DiskFile>,
}

/// Checks every group in the value files of `folder`, including its row changes, and reports what is wrong. For tests;
/// the commands that examine a data directory also need its rows, and use [`super::ReadOnlyEngine`].
pub fn check_value_files(folder: &Path) -> io::Result<Vec<Finding>> {
    let mut findings = Vec::new();
    let numbers = value_format::list(&KernelDisk, folder, VALUES)?;
    let last = numbers.last().copied();
    for number in numbers {
        let file = StoredFile::open(&KernelDisk, folder, number)?;
        let mut wrong = Vec::new();
        findings.extend(file.walk(0, last == Some(file.number), &mut |group, rows| {
            if let Err(what) = row_changes::read(rows) {
                wrong.push(Finding::damage(&file.path, Some(group.at), what));
            }
            Ok(())
        })?);
        findings.append(&mut wrong);
    }
    Ok(findings)
}

/// A visitor that gets each valid group with its row changes.
pub(super) type VisitGroup<'a> = dyn FnMut(&ValueGroup, &[u8]) -> io::Result<()> + 'a;

impl StoredFile {
    pub(super) fn open(disk: &dyn Disk, folder: &Path, number: FileNumber) -> io::Result<StoredFile> {
        let path = value_format::path_in(folder, number, VALUES);
        let file = disk.open(&path, OpenMode::Cached)?;
        // Readers may have cached the file, but the check must read from the device.
        file.forget_cached()?;
        StoredFile::over(file, path, number)
    }

    /// `file` must allow reads at any position.
    pub(super) fn over(file: Arc<dyn DiskFile>, path: PathBuf, number: FileNumber) -> io::Result<StoredFile> {
        let mut stored = [0; FILE_HEADER_BYTES];
        let is_complete = file.read(&mut stored, 0)? == stored.len();
        let salt = u32::from_be_bytes([stored[8], stored[9], stored[10], stored[11]]);
        let is_it = |kind: &FileKind| is_complete && stored == value_format::file_header(*kind as u32, number, salt);
        let kind = [FileKind::New, FileKind::Reused, FileKind::OfFormat1].into_iter().find(is_it);
        Ok(StoredFile { number, length: file.length()?, path, header: kind.map(|kind| (kind, salt)), file })
    }

    pub(super) fn is_reused(&self) -> bool {
        matches!(self.header, Some((FileKind::Reused, _)))
    }

    /// Reads `length` bytes, or up to the end of the file.
    fn read(&self, at: u64, length: usize) -> io::Result<Vec<u8>> {
        self.file.read_vec(at, length.min((self.length - at) as usize))
    }

    /// Visits every valid group from `begin` on, and reports the invalid bytes between them.
    pub(super) fn walk(&self, begin: u64, is_last: bool, visit: &mut VisitGroup<'_>) -> io::Result<Vec<Finding>> {
        let mut findings = Vec::new();
        let Some((_, salt)) = self.header else {
            // A file that was created and never written has no header.
            if !is_last || !self.is_zero_from(0)? {
                let what = "the file header is damaged, so the whole file is unreadable";
                findings.push(Finding::damage(&self.path, Some(0), what));
            }
            return Ok(findings);
        };
        let mut at = begin.clamp(FILE_HEADER_BYTES as u64, self.length.max(FILE_HEADER_BYTES as u64));
        while at < self.length {
            if let Some((group, rows)) = self.valid_group(at, salt)? {
                visit(&group, &rows)?;
                at = group.end();
                continue;
            }
            if self.is_zero_from(at)? {
                break;
            }
            let (finding, next) = self.examine(at, is_last, salt)?;
            findings.extend(finding);
            at = next.unwrap_or(self.length);
        }
        Ok(findings)
    }

    /// Classifies the invalid bytes at `at`. If they are damage, also returns the position of a valid group after them.
    pub(super) fn examine(&self, at: u64, is_last: bool, salt: u32) -> io::Result<(Option<Finding>, Option<u64>)> {
        let next = self.next_group(at + 1, salt, &|_| true)?;
        if is_last && let Some(finding) = self.unfinished(at, next.is_some(), salt)? {
            return Ok((finding, None));
        }
        Ok((Some(self.explain(at, next, is_last, salt)?), next))
    }

    /// Returns the finding, if any, for invalid bytes at `at` in the last file that may not be damage: groups that were
    /// in flight together with later ones, or the end of a reused file. Returns `None` if the bytes need another
    /// explanation.
    fn unfinished(&self, at: u64, has_next: bool, salt: u32) -> io::Result<Option<Option<Finding>>> {
        let what = "incomplete write, typical of a power failure; it will be truncated at startup";
        let note = Finding::note(&self.path, Some(at), what);
        if has_next {
            let was_in_flight = self.next_group(at + 1, salt, &|group| group.synced_before.is_some())?.is_some();
            return Ok((was_in_flight && self.group_after_sync(at, salt)?.is_none()).then_some(Some(note)));
        }
        if self.is_reused() && self.has_small_change(at, salt)? {
            return Ok(Some(Some(Finding::damage(&self.path, Some(at), LAST_GROUP_DAMAGED))));
        }
        let group = ValueGroup::from_header(&self.read(at, HEADER_BYTES)?, at);
        let has_old_bytes = self.is_reused() && group.map_or(at, |group| group.end()) + BLOCK as u64 <= self.length;
        Ok(has_old_bytes.then(|| group.map(|_| note)))
    }

    /// True if the group at `at` differs by one bit or byte from a valid group that is zero-padded to the end of its
    /// last block. Stale bytes cannot be distinguished from missing sectors, so any other damage to the group looks
    /// like a torn write.
    fn has_small_change(&self, at: u64, salt: u32) -> io::Result<bool> {
        let stored = self.read(at, HEADER_BYTES)?;
        for flipped in std::iter::once(None).chain((0..8 * stored.len()).map(Some)) {
            let mut header = stored.clone();
            flipped.inspect(|bit| header[bit / 8] ^= 1 << (bit % 8));
            let Some(group) = ValueGroup::from_header(&header, at) else { continue };
            let end = group.checksummed_end().next_multiple_of(BLOCK as u64);
            if end > self.length.min(at + SEARCHED_BYTES_MAX) {
                continue;
            }
            let padding = self.read(group.checksummed_end(), (end - group.checksummed_end()) as usize)?;
            let flips = u32::from(flipped.is_some()) + padding.iter().map(|byte| byte.count_ones()).sum::<u32>();
            let read = || self.read(at, (group.checksummed_end() - at) as usize);
            let is_explained = match flips {
                0 if end - at <= SMALL_GROUP_BYTES => changed_byte(&read()?, salt, |_| true).is_some(),
                0 => changed_byte(&read()?, salt, u32::is_power_of_two).is_some(),
                1 => is_whole(&header, &read()?[HEADER_BYTES..], salt),
                _ => false,
            };
            if is_explained {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The position of a valid group that was written after the byte `at` had been synced.
    pub(super) fn group_after_sync(&self, at: u64, salt: u32) -> io::Result<Option<u64>> {
        self.next_group(at + 1, salt, &|group| group.synced_before.is_some_and(|synced| synced > at))
    }

    /// Visits the row changes of consecutive valid groups, until one reaches the end of `range`. Returns where the last
    /// one ends.
    pub(super) fn visit_valid_groups(
        &self,
        salt: u32,
        range: Range<u64>,
        visit: &mut dyn FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<u64> {
        let mut at = range.start;
        while at < range.end
            && let Some((group, rows)) = self.valid_group(at, salt)?
        {
            visit(&rows)?;
            at = group.end();
        }
        Ok(at)
    }

    /// The group at `at` and its rows, if its checksum is valid.
    pub(super) fn valid_group(&self, at: u64, salt: u32) -> io::Result<Option<(ValueGroup, Vec<u8>)>> {
        let header = self.read(at, HEADER_BYTES)?;
        let Some(group) = ValueGroup::from_header(&header, at).filter(|group| group.end() <= self.length) else {
            return Ok(None);
        };
        let mut bytes = self.read(at, (group.end() - at) as usize)?;
        let padding = bytes.split_off((group.checksummed_end() - at) as usize);
        if !is_whole(&bytes[..HEADER_BYTES], &bytes[HEADER_BYTES..], salt) || used_bytes(&padding) > 0 {
            return Ok(None);
        }
        Ok(Some((group, bytes.split_off(HEADER_BYTES + group.values_bytes as usize))))
    }

    /// The position of the first valid group at or after `from` that is `wanted`.
    fn next_group(&self, from: u64, salt: u32, wanted: &dyn Fn(&ValueGroup) -> bool) -> io::Result<Option<u64>> {
        let magic = GROUP_MAGIC.to_be_bytes();
        let mut at = from;
        let end = if self.is_reused() { self.length.min(from + SEARCHED_BYTES_MAX) } else { self.length };
        while at + (magic.len() as u64) < end {
            let bytes = self.read(at, WINDOW_BYTES)?;
            for (offset, _) in bytes.windows(magic.len()).enumerate().filter(|(_, window)| *window == magic) {
                let candidate = at + offset as u64;
                if self.valid_group(candidate, salt)?.is_some_and(|(group, _)| wanted(&group)) {
                    return Ok(Some(candidate));
                }
            }
            at += (bytes.len() - magic.len() + 1) as u64;
        }
        Ok(None)
    }

    /// True if the file has only zeros from `at` to its end.
    pub(super) fn is_zero_from(&self, mut at: u64) -> io::Result<bool> {
        while at < self.length {
            let bytes = self.read(at, WINDOW_BYTES)?;
            if bytes.iter().any(|&byte| byte != 0) {
                return Ok(false);
            }
            at += bytes.len() as u64;
        }
        Ok(true)
    }

    fn explain(&self, at: u64, next: Option<u64>, is_last: bool, salt: u32) -> io::Result<Finding> {
        let left = self.length - at;
        let damage = |what: String| Ok(Finding::damage(&self.path, Some(at), what));
        if let Some(next) = next {
            return damage(format!("{} bytes are damaged (invalid format or checksum mismatch)", next - at));
        }
        let header = self.read(at, HEADER_BYTES)?;
        let begins = header.iter().zip(GROUP_MAGIC.to_be_bytes()).all(|(byte, magic)| *byte == magic);
        let group = ValueGroup::from_header(&header, at);
        if !is_last {
            return damage("the data at this position is incomplete or has a checksum mismatch".into());
        }
        if self.has_unwritten_sector(at, group, salt)? && !self.was_complete(at, salt)? {
            let what = "incomplete write, typical of a power failure; it will be truncated at startup";
            return Ok(Finding::note(&self.path, Some(at), what));
        }
        if group.is_some_and(|group| group.end() <= self.length) {
            return damage(LAST_GROUP_DAMAGED.into());
        }
        let is_torn = group.is_some() || (left < HEADER_BYTES as u64 && begins);
        if !is_torn || self.was_complete(at, salt)? {
            return damage("the data at the end of the file is corrupt".into());
        }
        let what = format!("incomplete write, typical of a crash: {left} bytes will be truncated at startup");
        Ok(Finding::note(&self.path, Some(at), what))
    }

    /// True if the file ends with preallocated zeros, and a sector of its invalid last group, at `at`, is still zero.
    fn has_unwritten_sector(&self, at: u64, group: Option<ValueGroup>, salt: u32) -> io::Result<bool> {
        let bytes = self.read(at, usize::MAX)?;
        let used = used_bytes(&bytes).max(group.map_or(0, |group| (group.end() - at) as usize));
        let is_changed_zero = bytes.iter().filter(|&&byte| byte != 0).count() == 1;
        if is_changed_zero || used + BLOCK > bytes.len() {
            return Ok(false);
        }
        let (first, others) = bytes[..used].split_at(used.min(SECTOR - at as usize % SECTOR));
        let mut zero_sectors = Vec::new();
        let mut start = 0;
        for sector in std::iter::once(first).chain(others.chunks(SECTOR)) {
            if used_bytes(sector) == 0 {
                zero_sectors.push(start..start + sector.len());
            }
            start += sector.len();
        }
        // Records may contain sectors of zeros, so those alone do not prove a power failure.
        let changed = group.and_then(|it| changed_byte(&bytes[..(it.checksummed_end() - at) as usize], salt, |_| true));
        Ok(zero_sectors.iter().any(|sector| changed.is_none_or(|place| sector.contains(&place))))
    }

    /// True if changing one byte of the header at `at` yields a valid last group of the file.
    fn was_complete(&self, at: u64, salt: u32) -> io::Result<bool> {
        let bytes = self.read(at, usize::MAX)?;
        let Some((header, body)) = bytes.split_at_checked(HEADER_BYTES) else { return Ok(false) };
        let used = HEADER_BYTES + used_bytes(body);
        let mut corrected = header.to_vec();
        for (place, original) in header.iter().enumerate() {
            for byte in 0..=u8::MAX {
                corrected[place] = byte;
                let end =
                    ValueGroup::from_header(&corrected, at).map_or(0, |group| (group.checksummed_end() - at) as usize);
                if (used..=bytes.len()).contains(&end) && is_whole(&corrected, &bytes[HEADER_BYTES..end], salt) {
                    return Ok(true);
                }
            }
            corrected[place] = *original;
        }
        Ok(false)
    }
}

/// The length of `bytes` without trailing zeros.
fn used_bytes(bytes: &[u8]) -> usize {
    bytes.iter().rposition(|&byte| byte != 0).map_or(0, |last| last + 1)
}

/// True if the checksum at the end of the header matches the rest of the header and the body.
fn is_whole(header: &[u8], body: &[u8], salt: u32) -> bool {
    checksum_difference(header, body, salt) == 0
}

/// The stored checksum XOR the computed one.
fn checksum_difference(header: &[u8], body: &[u8], salt: u32) -> u32 {
    let (summed, mut stored) = header.split_at(CHECKSUMMED_HEADER_BYTES);
    stored.get_u32() ^ crc32c::crc32c_append(crc32c::crc32c_append(salt, summed), body)
}

/// The position of a byte after the header whose change would explain the wrong checksum of `group`, if the changed
/// bits are `plausible`.
///
/// A CRC is linear: one changed byte leaves a difference that, run backwards to that byte, is the change itself. Any
/// other damage looks like this by chance, with a probability of the group's size divided by 16 MiB.
fn changed_byte(group: &[u8], salt: u32, plausible: fn(u32) -> bool) -> Option<usize> {
    const POLYNOMIAL: u32 = 0x82f6_3b78;
    let one_bit_back = |crc: u32| if crc >> 31 == 1 { (crc ^ POLYNOMIAL) << 1 | 1 } else { crc << 1 };
    let mut difference = checksum_difference(&group[..HEADER_BYTES], &group[HEADER_BYTES..], salt);
    (HEADER_BYTES..group.len()).rev().find(|_| {
        difference = (0..8).fold(difference, |crc, _| one_bit_back(crc));
        difference <= 0xff && plausible(difference)
    })
}

#[cfg(test)]
mod tests;
