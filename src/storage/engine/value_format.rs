//! The format of the value log: file names, headers and the encoding of places. A *group* is the stored form of one
//! commit. Pure, except for listing the files.

use std::fs;
use std::io;
use std::path::Path;

use bytes::{Buf, BufMut};

/// Number of a file of the log; files are numbered in the order of writing.
pub(super) type FileNumber = u32;

/// `OVF2`: the first bytes of a file.
const FILE_MAGIC: u32 = 0x4f56_4632;
/// Magic, number, salt, checksum of these.
pub(super) const FILE_HEADER_BYTES: usize = 4 + 4 + 4 + 4;
/// `OVG2`: the first bytes of a group.
pub(super) const GROUP_MAGIC: u32 = 0x4f56_4732;
/// Magic, flags, place in the file, length of the values, length of the rows; then the checksum.
pub(super) const SUMMED_HEADER_BYTES: usize = 4 + 1 + 8 + 8 + 4;
pub(super) const HEADER_BYTES: usize = SUMMED_HEADER_BYTES + 4;
/// Flag of a group that was synced before the next one was written.
pub(super) const SYNCED: u8 = 1;
/// Flag of a group of copies, sorted by partition.
pub(super) const ARRANGED: u8 = 2;
/// No group is ever larger; a greater length in a header means corruption.
pub(super) const GROUP_BYTES_MAX: u64 = 1 << 31;

/// The location of a value in the value log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct ValuePlace {
    pub file: FileNumber,
    pub at: u64,
    pub length: u32,
}

impl ValuePlace {
    pub(super) const BYTES: usize = 16;

    pub(super) fn put(&self, out: &mut impl BufMut) {
        out.put_u32(self.file);
        out.put_u64(self.at);
        out.put_u32(self.length);
    }

    pub(super) fn read(mut bytes: &[u8]) -> Option<ValuePlace> {
        if bytes.len() != ValuePlace::BYTES {
            return None;
        }
        Some(ValuePlace { file: bytes.get_u32(), at: bytes.get_u64(), length: bytes.get_u32() })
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

pub(super) fn name_of(number: FileNumber) -> String {
    format!("{number:010}.values")
}

/// The name of a file that is not yet part of the log.
pub(super) fn draft_name_of(number: FileNumber) -> String {
    format!("{number:010}{DRAFT}")
}

/// The suffix of draft files.
pub(super) const DRAFT: &str = ".draft";

/// The files in a folder, in the order of writing.
pub(super) fn list(folder: &Path) -> io::Result<Vec<FileNumber>> {
    let mut numbers = Vec::new();
    for entry in fs::read_dir(folder)? {
        let name = entry?.file_name();
        let number = name.to_str().and_then(|name| name.strip_suffix(".values"));
        numbers.extend(number.and_then(|number| number.parse::<FileNumber>().ok()));
    }
    numbers.sort_unstable();
    Ok(numbers)
}

/// The header of a value file.
pub(super) fn file_header(number: FileNumber, salt: u32) -> [u8; FILE_HEADER_BYTES] {
    let mut header = [0; FILE_HEADER_BYTES];
    header[..4].copy_from_slice(&FILE_MAGIC.to_be_bytes());
    header[4..8].copy_from_slice(&number.to_be_bytes());
    header[8..12].copy_from_slice(&salt.to_be_bytes());
    let sum = crc32c::crc32c(&header[..12]);
    header[12..].copy_from_slice(&sum.to_be_bytes());
    header
}
