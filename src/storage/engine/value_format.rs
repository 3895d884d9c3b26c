//! The format of the value log: file names, headers and the encoding of locations. A *group* is the stored form of one
//! commit. Pure, except for listing the files.

use std::io;
use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut};

use super::disk::Disk;

/// The number of a value file, or of a sealed file with [`SEALED`] added. Each kind is numbered in the order of
/// writing.
pub(super) type FileNumber = u32;

/// The bit that marks the number of a sealed file.
pub(super) const SEALED: FileNumber = 1 << 31;

/// The subdirectories of `records`.
pub(super) const VALUES_DIR: &str = "values";
pub(super) const SEALED_DIR: &str = "sealed";

/// The suffixes of a value file, and of a dead one that waits to be overwritten.
pub(super) const VALUES: &str = "values";
pub(super) const SPARE: &str = "spare";
/// The suffixes of a sealed file, and of one that is being written.
pub(super) const COMPLETE: &str = "sealed";
pub(super) const TEMP_SUFFIX: &str = "draft";

/// The kind of a value file, identified by its first four bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u32)]
pub(super) enum FileKind {
    /// `OVF2`: written in storage format 1. No more groups are appended to it.
    OfFormat1 = 0x4f56_4632,
    /// `OVF3`: only zeros follow the last group.
    New = 0x4f56_4633,
    /// `OVR3`: a dead file that is being overwritten. Until it is closed, its stale bytes follow the last group.
    Reused = 0x4f56_5233,
}

/// The file header: magic, file number, salt, and a checksum of these fields.
pub(super) const FILE_HEADER_BYTES: usize = 4 + 4 + 4 + 4;
/// `OVG2`: the first bytes of a group.
pub(super) const GROUP_MAGIC: u32 = 0x4f56_4732;
/// The group header: magic, flags, position in the file, unsynced bytes before the group, length of the values, length
/// of the rows; followed by the checksum.
pub(super) const CHECKSUMMED_HEADER_BYTES: usize = 4 + 1 + 8 + 4 + 4 + 4;
pub(super) const HEADER_BYTES: usize = CHECKSUMMED_HEADER_BYTES + 4;
/// Flag of a group that is synced before it is acknowledged. Flag 2 marked copies in storage format 1, and is ignored.
pub(super) const SYNCED: u8 = 1;
/// Flag of a group that is zero-padded to a whole block, so that the next group can be written concurrently.
pub(super) const PADDED: u8 = 4;
/// No group is ever larger; a greater length in a header means corruption.
pub(super) const GROUP_BYTES_MAX: u64 = 1 << 31;

pub(super) const MALFORMED_POSITION: &str = "the RocksDB index is damaged: its recovery checkpoint is malformed";

/// The location of a value or a block in a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct ValueLocation {
    pub file: FileNumber,
    pub at: u64,
    pub length: u32,
}

impl ValueLocation {
    pub(super) const BYTES: usize = 16;

    pub(super) fn end(&self) -> u64 {
        self.at + u64::from(self.length)
    }

    pub(super) fn put(&self, out: &mut impl BufMut) {
        out.put_u32(self.file);
        out.put_u64(self.at);
        out.put_u32(self.length);
    }

    pub(super) fn read(mut bytes: &[u8]) -> Option<ValueLocation> {
        if bytes.len() != ValueLocation::BYTES {
            return None;
        }
        Some(ValueLocation { file: bytes.get_u32(), at: bytes.get_u64(), length: bytes.get_u32() })
    }
}

/// The start of a group. Recovery replays the log from such a position.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Position {
    pub file: FileNumber,
    pub at: u64,
}

impl Position {
    pub(super) fn encode(self) -> [u8; 12] {
        let mut bytes = [0; 12];
        bytes[..4].copy_from_slice(&self.file.to_be_bytes());
        bytes[4..].copy_from_slice(&self.at.to_be_bytes());
        bytes
    }

    pub(super) fn decode(mut bytes: &[u8]) -> Option<Position> {
        (bytes.len() == 12).then(|| Position { file: bytes.get_u32(), at: bytes.get_u64() })
    }

    /// The byte position of the group's first value.
    pub(super) fn first_value(self) -> u64 {
        self.at + HEADER_BYTES as u64
    }
}

/// The path of a file in its own `folder`.
pub(super) fn path_in(folder: &Path, number: FileNumber, suffix: &str) -> PathBuf {
    folder.join(format!("{:010}.{suffix}", number & !SEALED))
}

/// The subdirectory of `records` that holds a file.
pub(super) fn directory_of(records: &Path, number: FileNumber) -> PathBuf {
    records.join(if number & SEALED == 0 { VALUES_DIR } else { SEALED_DIR })
}

/// The path of a value file or a sealed file.
pub(super) fn path_of(records: &Path, number: FileNumber) -> PathBuf {
    path_in(&directory_of(records, number), number, if number & SEALED == 0 { VALUES } else { COMPLETE })
}

/// The numbers of the files with `suffix` in a directory, in ascending order.
pub(super) fn list(disk: &dyn Disk, folder: &Path, suffix: &str) -> io::Result<Vec<FileNumber>> {
    let number = |name: &String| name.strip_suffix(suffix)?.strip_suffix('.')?.parse::<FileNumber>().ok();
    let mut numbers: Vec<_> = disk.list(folder)?.iter().filter_map(number).filter(|number| *number < SEALED).collect();
    numbers.sort_unstable();
    Ok(numbers)
}

/// The header of a file: its magic, its number and its salt.
pub(super) fn file_header(magic: u32, number: FileNumber, salt: u32) -> [u8; FILE_HEADER_BYTES] {
    let mut header = [0; FILE_HEADER_BYTES];
    header[..4].copy_from_slice(&magic.to_be_bytes());
    header[4..8].copy_from_slice(&number.to_be_bytes());
    header[8..12].copy_from_slice(&salt.to_be_bytes());
    let sum = crc32c::crc32c(&header[..12]);
    header[12..].copy_from_slice(&sum.to_be_bytes());
    header
}
