//! Checks the parts of RocksDB's files that RocksDB does not verify when it opens them.
//!
//! RocksDB verifies the blocks of an SST file on every read. It does not report damaged records at the end of a log (a
//! write-ahead log or a manifest), which it treats as a torn write. It also ignores the padding and the checksum type
//! in an SST footer. Invariants: nothing is written; the formats follow RocksDB's `log_format.h` and `format.cc`.

use std::fs;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::write::{CORRUPT, StorageFailure};
use crate::findings::Finding;

const BLOCK_BYTES: usize = 32 << 10;
/// Checksum u32, length u16, type u8.
const HEADER_BYTES: usize = 7;
/// A record of a recycled log also holds the log number.
const RECYCLED_HEADER_BYTES: usize = 11;
/// Record types 5 to 8, 11 and 131 belong to recycled logs.
const RECYCLED: [u8; 6] = [5, 6, 7, 8, 11, 131];
/// The record types of a complete record, or of the first fragment of one.
const START_RECORD_TYPES: [u8; 4] = [1, 2, 5, 6];
/// The unit that a disk writes atomically.
const SECTOR_BYTES: usize = 512;
const MASK_DELTA: u32 = 0xa282_ead8;

/// The checksum that tables are written with (`kXXH3`).
const TABLE_CHECKSUM: u8 = 4;
/// The last version whose footer has no checksum of its own.
const FOOTER_UNCHECKED_VERSION: u32 = 5;
const TABLE_MAGIC: u64 = 0x88e2_41b7_85f4_cff7;
const FOOTER_BYTES: usize = 53;

/// Checks every file of the RocksDB in `folder`.
pub(super) fn examine(folder: &Path) -> io::Result<Vec<Finding>> {
    let mut findings = Vec::new();
    let mut paths: Vec<_> = fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect::<io::Result<_>>()?;
    paths.sort();
    for path in paths {
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        if is_log(name) {
            findings.extend(log(&fs::read(&path)?).map(|flaw| flaw.finding(&path)));
        } else if name.ends_with(".sst") {
            findings.extend(footer(&path)?.map(|what| Finding::damage(&path, None, what)));
        }
    }
    Ok(findings)
}

/// Rejects a RocksDB that would hang when opened: its log reader loops on a damaged record that has the type of a
/// recycled log. Unreadable files are left for RocksDB to report.
pub(super) fn check_openable(folder: &Path) -> Result<(), StorageFailure> {
    let logs = fs::read_dir(folder).into_iter().flatten().flatten();
    for path in logs.filter(|entry| is_log(&entry.file_name().to_string_lossy())).map(|entry| entry.path()) {
        let bytes = fs::read(&path).unwrap_or_default();
        let is_recycled =
            |flaw: &WalDefect| bytes.get(flaw.at + HEADER_BYTES - 1).is_some_and(|kind| RECYCLED.contains(kind));
        if let Some(WalDefect { at, .. }) = log(&bytes).filter(is_recycled) {
            return Err(StorageFailure(format!("{CORRUPT} {}: the record at byte {at} is damaged", path.display())));
        }
    }
    Ok(())
}

fn is_log(name: &str) -> bool {
    name.ends_with(".log") || name.starts_with("MANIFEST-")
}

/// What is wrong with a log, and where.
#[derive(Debug, PartialEq, Eq)]
struct WalDefect {
    at: usize,
    torn: bool,
}

impl WalDefect {
    fn finding(&self, path: &Path) -> Finding {
        let at = Some(self.at as u64);
        let torn = "the last entry in this RocksDB file is incomplete, which is normal after a crash";
        let corrupt = "an entry in this RocksDB file is corrupt: recovery would discard it and all later entries";
        if self.torn { Finding::note(path, at, torn) } else { Finding::damage(path, at, corrupt) }
    }
}

/// The first damaged or torn record of a log.
fn log(bytes: &[u8]) -> Option<WalDefect> {
    let mut at = 0;
    while at < bytes.len() {
        let block_end = (at / BLOCK_BYTES + 1) * BLOCK_BYTES;
        if block_end - at < HEADER_BYTES {
            let padding = &bytes[at..block_end.min(bytes.len())];
            if padding.iter().any(|&byte| byte != 0) {
                return Some(WalDefect { at, torn: false });
            }
            at = block_end;
            continue;
        }
        let rest = &bytes[at..block_end.min(bytes.len())];
        match record(rest) {
            Some(length) => at += length,
            // Preallocated space after the last record.
            None if bytes[at..].iter().all(|&byte| byte == 0) => return None,
            None => {
                let torn = is_torn(rest, bytes.len() <= block_end) || is_partly_written(bytes, at);
                return Some(WalDefect { at, torn });
            }
        }
    }
    None
}

/// The length of the valid record at the start of `bytes`.
fn record(bytes: &[u8]) -> Option<usize> {
    let record = bytes.get(..claimed_bytes(bytes)?)?;
    // The checksum covers the type byte and everything after it.
    let covered = &record[HEADER_BYTES - 1..];
    (covered[0] != 0 && stored_checksum(record) == crc32c::crc32c(covered)).then_some(record.len())
}

/// The length of the record at the start of `bytes` according to its header; `None` if the header is incomplete.
fn claimed_bytes(bytes: &[u8]) -> Option<usize> {
    let [.., low, high, kind] = *bytes.first_chunk::<HEADER_BYTES>()?;
    let header_bytes = if RECYCLED.contains(&kind) { RECYCLED_HEADER_BYTES } else { HEADER_BYTES };
    Some(header_bytes + usize::from(u16::from_le_bytes([low, high])))
}

fn stored_checksum(record: &[u8]) -> u32 {
    u32::from_le_bytes([record[0], record[1], record[2], record[3]]).wrapping_sub(MASK_DELTA).rotate_left(15)
}

/// A record cut off by the end of the file is torn, unless another length or type would make its checksum match.
fn is_torn(rest: &[u8], is_last_block: bool) -> bool {
    is_last_block && claimed_bytes(rest).is_none_or(|claimed| claimed > rest.len() && !was_complete(rest))
}

/// True if the record at `at` is the last of the log and contains a sector of zeros. A power failure causes that when
/// the sectors of a write reach the disk out of order.
fn is_partly_written(bytes: &[u8], at: usize) -> bool {
    let mut has_hole = false;
    let mut next = at;
    while next < bytes.len() {
        let block_end = ((next / BLOCK_BYTES + 1) * BLOCK_BYTES).min(bytes.len());
        let rest = &bytes[next..block_end];
        let sound = record(rest);
        if next != at && sound.is_some() && START_RECORD_TYPES.contains(&rest[HEADER_BYTES - 1]) {
            return false;
        }
        let length = claimed_bytes(rest).filter(|length| *length <= rest.len());
        let end = length.map_or(block_end, |length| next + length);
        if sound.is_none() {
            let first = next.next_multiple_of(SECTOR_BYTES).min(end);
            has_hole |= bytes[first..end].chunks_exact(SECTOR_BYTES).any(|sector| sector.iter().all(|&byte| byte == 0));
        }
        next = end;
    }
    has_hole
}

fn was_complete(rest: &[u8]) -> bool {
    let stored = stored_checksum(rest);
    let length = usize::from(u16::from_le_bytes([rest[4], rest[5]]));
    let mut sum = 0;
    let of_another_length = rest[HEADER_BYTES - 1..].iter().any(|byte| {
        sum = crc32c::crc32c_append(sum, &[*byte]);
        sum == stored
    });
    let ends = [HEADER_BYTES + length, RECYCLED_HEADER_BYTES + length];
    let bodies = || ends.iter().filter_map(|&end| rest.get(HEADER_BYTES..end));
    let of_another_type = |kind| bodies().any(|body| crc32c::crc32c_append(crc32c::crc32c(&[kind]), body) == stored);
    of_another_length || (0..=u8::MAX).any(of_another_type)
}

/// Checks the footer of a table, and describes any defect. The footer holds the checksum type, two block handles as
/// varints, zeros, the version and the magic number.
fn footer(path: &Path) -> io::Result<Option<&'static str>> {
    let file = fs::File::open(path)?;
    let mut footer = [0; FOOTER_BYTES];
    let Some(from) = file.metadata()?.len().checked_sub(FOOTER_BYTES as u64) else {
        return Ok(Some("is too short to be an SST file"));
    };
    file.read_exact_at(&mut footer, from)?;
    let (front, back) = footer.split_at(FOOTER_BYTES - 12);
    let version = u32::from_le_bytes([back[0], back[1], back[2], back[3]]);
    let magic = back[4..].iter().rev().fold(0u64, |magic, &byte| magic << 8 | u64::from(byte));
    if magic != TABLE_MAGIC {
        return Ok(Some("does not end with an SST footer"));
    }
    if front[0] != TABLE_CHECKSUM {
        return Ok(Some("the SST file footer has an unexpected checksum type"));
    }
    if version > FOOTER_UNCHECKED_VERSION {
        return Ok(None);
    }
    let handles = (0..4).try_fold(1, |at, _| varint_end(front, at));
    let padding_is_zero = handles.is_some_and(|at| front[at..].iter().all(|&byte| byte == 0));
    let sound = version == FOOTER_UNCHECKED_VERSION && padding_is_zero;
    Ok((!sound).then_some("the SST file footer is damaged"))
}

fn varint_end(bytes: &[u8], from: usize) -> Option<usize> {
    let length = bytes.get(from..)?.iter().position(|byte| byte & 0x80 == 0)?;
    Some(from + length + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record_of(payload: &[u8]) -> Vec<u8> {
        let mut covered = vec![1];
        covered.extend(payload);
        let sum = crc32c::crc32c(&covered).rotate_right(15).wrapping_add(MASK_DELTA);
        let mut bytes = sum.to_le_bytes().to_vec();
        bytes.extend((payload.len() as u16).to_le_bytes());
        bytes.extend(covered);
        bytes
    }

    #[test]
    fn any_changed_byte_of_a_log_is_found() {
        let mut bytes = Vec::new();
        for payload in [&b"first"[..], b"second one", b"the last"] {
            bytes.extend(record_of(payload));
        }
        assert_eq!(log(&bytes), None);
        for at in 0..bytes.len() {
            for bit in 0..8 {
                let mut changed = bytes.clone();
                changed[at] ^= 1 << bit;
                assert!(log(&changed).is_some_and(|flaw| !flaw.torn), "byte {at} bit {bit}: {:?}", log(&changed));
            }
        }
    }

    #[test]
    fn a_record_that_would_hold_rocksdb_for_ever_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let mut bytes = [record_of(b"first"), record_of(b"second one")].concat();
        for (kind, is_refused) in [(1, false), (3, false), (6, true)] {
            bytes[record_of(b"first").len() + HEADER_BYTES - 1] = kind;
            fs::write(folder.path().join("000004.log"), &bytes).unwrap();
            assert_eq!(check_openable(folder.path()).is_err(), is_refused, "type {kind}");
        }
    }

    #[test]
    fn a_torn_end_is_no_damage() {
        let mut bytes = record_of(b"first");
        let whole = bytes.len();
        bytes.extend(record_of(b"second"));
        for length in whole + 1..bytes.len() {
            assert_eq!(log(&bytes[..length]), Some(WalDefect { at: whole, torn: true }), "{length} bytes");
        }
        bytes.resize(bytes.len() + 100, 0);
        assert_eq!(log(&bytes), None, "space that was allocated ahead");
    }

    #[test]
    fn a_last_write_that_lacks_a_sector_is_torn() {
        let mut bytes = record_of(b"first");
        let at = bytes.len();
        bytes.extend(record_of(&[7; 3000]));
        bytes[1024..1536].fill(0);
        assert_eq!(log(&bytes), Some(WalDefect { at, torn: true }));
        bytes.extend(record_of(b"third"));
        assert_eq!(log(&bytes), Some(WalDefect { at, torn: false }), "a later write was synced after it");
    }
}
