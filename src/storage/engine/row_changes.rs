//! The encoding of the row changes that a group of the value log carries (`docs/internals/formats.md`).
//!
//! The encoding is the engine's own: RocksDB never sees these bytes, so no RocksDB release can make them unreadable.
//! Invariants: pure; reading never panics.

use crate::keys::Family;
use ottla_base::varint::{put_varint, take_varint};

const DELETION: u8 = 0x04;
const VALUE: u8 = 0x05;
const RANGE_DELETION: u8 = 0x0e;

const BLOCKS: u64 = 0;
const STATE: u64 = 1;
const BATCHES: u64 = 2;

/// Eight zeros, then the number of changes.
const PREFIX_BYTES: usize = 12;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RowChange<'a> {
    Put(Family, &'a [u8], &'a [u8]),
    Delete(Family, &'a [u8]),
    DeleteRange(Family, &'a [u8], &'a [u8]),
}

/// Row changes that are being encoded.
pub(super) struct RowChanges {
    bytes: Vec<u8>,
    count: u32,
}

impl RowChanges {
    /// An empty list with capacity for `bytes` bytes.
    pub(super) fn with_capacity(bytes: usize) -> RowChanges {
        let mut changes = RowChanges { bytes: Vec::with_capacity(PREFIX_BYTES + bytes), count: 0 };
        changes.bytes.resize(PREFIX_BYTES, 0);
        changes
    }

    /// Sets a row to the concatenation of `pieces`.
    pub(super) fn put(&mut self, family: Family, key: &[u8], pieces: &[&[u8]]) {
        self.begin(VALUE, family, key);
        self.put_varint(pieces.iter().map(|piece| piece.len()).sum());
        pieces.iter().for_each(|piece| self.bytes.extend_from_slice(piece));
    }

    pub(super) fn delete(&mut self, family: Family, key: &[u8]) {
        self.begin(DELETION, family, key);
    }

    /// Deletes `from ≤ key < to`.
    pub(super) fn delete_range(&mut self, family: Family, from: &[u8], to: &[u8]) {
        self.begin(RANGE_DELETION, family, from);
        self.put_varint(to.len());
        self.bytes.extend_from_slice(to);
    }

    /// The encoded changes.
    pub(super) fn finish(mut self) -> Vec<u8> {
        self.bytes[8..PREFIX_BYTES].copy_from_slice(&self.count.to_le_bytes());
        self.bytes
    }

    fn begin(&mut self, tag: u8, family: Family, key: &[u8]) {
        self.count += 1;
        self.bytes.push(tag);
        self.put_varint(match family {
            Family::Blocks => BLOCKS,
            Family::State => STATE,
            Family::Batches => BATCHES,
        } as usize);
        self.put_varint(key.len());
        self.bytes.extend_from_slice(key);
    }

    fn put_varint(&mut self, value: usize) {
        put_varint(&mut self.bytes, value as u64);
    }
}

/// Every change, in order. The error says what is wrong with the bytes.
pub(super) fn read(bytes: &[u8]) -> Result<Vec<RowChange<'_>>, &'static str> {
    let (prefix, mut rest) = bytes.split_at_checked(PREFIX_BYTES).ok_or("the list of index updates is truncated")?;
    let count = u32::from_le_bytes([prefix[8], prefix[9], prefix[10], prefix[11]]);
    let mut changes = Vec::new();
    while let Some((&tag, after)) = rest.split_first() {
        rest = after;
        let family = match varint(&mut rest)? {
            BLOCKS => Family::Blocks,
            STATE => Family::State,
            BATCHES => Family::Batches,
            _ => return Err("a stored RocksDB write batch is malformed: unknown column family"),
        };
        let key = string(&mut rest)?;
        changes.push(match tag {
            VALUE => RowChange::Put(family, key, string(&mut rest)?),
            DELETION => RowChange::Delete(family, key),
            RANGE_DELETION => RowChange::DeleteRange(family, key, string(&mut rest)?),
            _ => return Err("a stored RocksDB write batch is malformed: unknown operation type"),
        });
    }
    if changes.len() as u64 != u64::from(count) {
        return Err("a stored RocksDB write batch is malformed: wrong number of operations");
    }
    Ok(changes)
}

fn varint(rest: &mut &[u8]) -> Result<u64, &'static str> {
    take_varint(rest, 32).ok_or("an index update is truncated or has an invalid length")
}

fn string<'a>(rest: &mut &'a [u8]) -> Result<&'a [u8], &'static str> {
    let length = varint(rest)?;
    let (string, after) = rest
        .split_at_checked(length as usize)
        .ok_or("a stored RocksDB write batch is malformed: unexpected end of data")?;
    *rest = after;
    Ok(string)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn puts_deletions_and_ranges_are_read() {
        let mut bytes = vec![0; 8];
        bytes.extend(3u32.to_le_bytes());
        bytes.extend([5, 1, 2, b'k', b'1', 1, b'v']);
        bytes.extend([4, 2, 1, b'd']);
        bytes.extend([14, 2, 1, b'a', 1, b'z']);
        let expected = [
            RowChange::Put(Family::State, b"k1", b"v"),
            RowChange::Delete(Family::Batches, b"d"),
            RowChange::DeleteRange(Family::Batches, b"a", b"z"),
        ];
        assert_eq!(read(&bytes), Ok(expected.to_vec()));
        for length in 0..bytes.len() {
            assert!(read(&bytes[..length]).is_err(), "{length} bytes");
        }
    }

    #[test]
    fn what_is_written_is_read() {
        let long = vec![7; 70_000];
        let mut changes = RowChanges::with_capacity(0);
        changes.put(Family::State, b"key", &[b"a", &long]);
        changes.delete(Family::Batches, b"gone");
        changes.delete_range(Family::Batches, b"from", b"to");
        let bytes = changes.finish();
        let value = [b"a".as_slice(), &long].concat();
        let expected = [
            RowChange::Put(Family::State, b"key", &value),
            RowChange::Delete(Family::Batches, b"gone"),
            RowChange::DeleteRange(Family::Batches, b"from", b"to"),
        ];
        assert_eq!(read(&bytes), Ok(expected.to_vec()));
    }

    proptest! {
        #[test]
        fn reading_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..100)) {
            let _ = read(&bytes);
        }
    }
}
