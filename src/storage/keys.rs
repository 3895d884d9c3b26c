//! The complete key space of a data directory.
//!
//! | family | kind | key after the kind byte | value | absence means |
//! |---|---|---|---|---|
//! | State | `Format` | – | version u16, next log number u32 | a new directory |
//! | State | `Log` | log u32 | [`super::state::LogState`] | no such log |
//! | State | `Epochs` | log u32 | leader-epoch history | no epoch yet |
//! | State | `Chunk` | log u32, base offset i64 | one closed [`super::retention::Chunk`] | nothing closed yet |
//! | State | `Producer` | log u32, producer id i64 | sequence window of one producer | producer unknown |
//! | State | `Aborted` | log u32, last offset i64 | one aborted transaction | none aborted |
//! | State | `Cleaned` | log u32 | version u8, first offset that compaction has not seen i64 | never compacted |
//! | State | `BrokerEpoch` | – | broker epoch i64 | this broker never led anything |
//! | State | `Siblings` | – | [`super::dirs::Siblings`] | no broker epoch was stored in all directories |
//! | State | `Role` | log u32 | [`super::state::LogRole`] | the current log, and not being moved |
//! | State | `Rewritten` | log u32 | [`super::rewrite_progress::RewriteProgress`] | no job, not encrypted |
//! | State | `Position` | – | file u32, byte u64 of the value log | no commit was flushed yet |
//! | Batches | – | log u32, base offset i64 | position in the value log | sealed, deleted or not written |
//! | Blocks | – | see `blocks.rs`, `range_tombstones.rs` and `catalog.rs` in `engine/` | | nothing is sealed |
//!
//! Invariants: integers are big-endian and non-negative, so byte order is numeric order. A log number is never reused,
//! so rows that outlive their log (after a crash between deletion and cleanup) can never be read as another log's.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

use ottla_base::ids::{Offset, ProducerId};

/// The number of a log within its data directory. It is assigned at creation and never reused.
pub type LogNumber = u32;

/// Which column family a row lives in.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Family {
    /// Small rows that change with every append.
    State,
    /// The record batches. Each batch that is not sealed yet has a row with its position in the value log.
    Batches,
    /// The engine's index of sealed batches and of their files. Only the engine writes it.
    Blocks,
}

/// The kind byte of a `State` row.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub enum RowKind {
    Format = 1,
    Log = 2,
    Epochs = 3,
    Chunk = 4,
    Producer = 5,
    Aborted = 6,
    Position = 7,
    Cleaned = 8,
    BrokerEpoch = 9,
    Role = 10,
    Siblings = 11,
    Rewritten = 12,
}

const LONGEST: usize = 15;

/// A key, stored inline: building one allocates nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Key {
    bytes: [u8; LONGEST],
    length: u8,
}

impl Key {
    pub(crate) fn of(parts: &[&[u8]]) -> Key {
        let mut bytes = [0u8; LONGEST];
        let mut length = 0;
        for part in parts {
            bytes[length..length + part.len()].copy_from_slice(part);
            length += part.len();
        }
        Key { bytes, length: length as u8 }
    }

    /// The key with these bytes; `None` if they are too long for a key.
    pub fn from_slice(bytes: &[u8]) -> Option<Key> {
        (bytes.len() <= LONGEST).then(|| Key::of(&[bytes]))
    }

    pub fn as_slice(&self) -> &[u8] {
        &self.bytes[..usize::from(self.length)]
    }

    /// A number that sorts like the key, and is faster to compare and hash than bytes.
    fn as_number(&self) -> u128 {
        let mut bytes = [self.length; LONGEST + 1];
        bytes[..LONGEST].copy_from_slice(&self.bytes);
        u128::from_be_bytes(bytes)
    }
}

impl Ord for Key {
    fn cmp(&self, other: &Key) -> Ordering {
        self.as_number().cmp(&other.as_number())
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Key) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u128(self.as_number());
    }
}

impl AsRef<[u8]> for Key {
    fn as_ref(&self) -> &[u8] {
        self.as_slice()
    }
}

/// Key of the format row.
pub fn format() -> Key {
    Key::of(&[&[RowKind::Format as u8]])
}

/// Key of the row with the epoch under which the broker was last registered.
pub fn broker_epoch() -> Key {
    Key::of(&[&[RowKind::BrokerEpoch as u8]])
}

/// Key of the row with the data directories that the broker last had.
pub fn siblings() -> Key {
    Key::of(&[&[RowKind::Siblings as u8]])
}

/// Key of the row with the position of the last commit that the flushed rows contain. Only the engine uses it.
pub fn position() -> Key {
    Key::of(&[&[RowKind::Position as u8]])
}

/// The range of every batch of every log.
pub fn all_batches() -> (Key, Key) {
    (Key::of(&[&0u32.to_be_bytes()]), Key::of(&[&[0xff; LONGEST]]))
}

/// Key of a row that exists once per log (`Log`, `Epochs`, `Cleaned`, `Role`, `Rewritten`).
pub fn of_log(kind: RowKind, log: LogNumber) -> Key {
    Key::of(&[&[kind as u8], &log.to_be_bytes()])
}

/// Key of a row that exists many times per log, ordered by `number` (`Chunk`, `Producer`, `Aborted`).
pub fn numbered(kind: RowKind, log: LogNumber, number: i64) -> Key {
    Key::of(&[&[kind as u8], &log.to_be_bytes(), &(number as u64).to_be_bytes()])
}

/// Key of the producer row of `producer`.
pub fn producer(log: LogNumber, producer: ProducerId) -> Key {
    numbered(RowKind::Producer, log, producer)
}

/// Key of the batch that starts at `base`.
pub fn batch(log: LogNumber, base: Offset) -> Key {
    Key::of(&[&log.to_be_bytes(), &(base as u64).to_be_bytes()])
}

/// First key after every batch of `log`.
pub fn batches_end(log: LogNumber) -> Key {
    Key::of(&[&log.wrapping_add(1).to_be_bytes()])
}

/// The half-open key range of all rows of `kind`.
pub fn kind_range(kind: RowKind) -> (Key, Key) {
    (Key::of(&[&[kind as u8]]), Key::of(&[&[kind as u8 + 1]]))
}

/// The half-open key range of the rows of `kind` that belong to `log`.
pub fn log_range(kind: RowKind, log: LogNumber) -> (Key, Key) {
    let end = match log.checked_add(1) {
        Some(next) => Key::of(&[&[kind as u8], &next.to_be_bytes()]),
        None => Key::of(&[&[kind as u8 + 1]]),
    };
    (Key::of(&[&[kind as u8], &log.to_be_bytes()]), end)
}

/// The base offset in a batch key of `log`; `None` if the key is another log's or malformed.
pub fn base_of_batch(log: LogNumber, key: &[u8]) -> Option<Offset> {
    let (number, base) = key.split_first_chunk::<4>()?;
    if u32::from_be_bytes(*number) != log {
        return None;
    }
    Some(u64::from_be_bytes(base.try_into().ok()?) as Offset)
}

/// The log number in a `State` key that carries one.
pub fn log_of(key: &[u8]) -> Option<LogNumber> {
    Some(u32::from_be_bytes(key.get(1..5)?.try_into().ok()?))
}

/// The number that follows the log in a `State` key of a numbered kind.
pub fn number_of(key: &[u8]) -> Option<i64> {
    Some(u64::from_be_bytes(key.get(5..13)?.try_into().ok()?) as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_order_is_numeric_order() {
        assert!(batch(1, 255) < batch(1, 256));
        assert!(batch(1, i64::MAX) < batch(2, 0));
        assert!(batch(1, i64::MAX) < batches_end(1));
        assert!(batches_end(1) <= batch(2, 0));
        assert_eq!(base_of_batch(7, batch(7, 42).as_slice()), Some(42));
        assert_eq!(base_of_batch(8, batch(7, 42).as_slice()), None);
        let (from, to) = log_range(RowKind::Chunk, 3);
        let row = numbered(RowKind::Chunk, 3, 9);
        assert!(from <= row && row < to);
        assert_eq!((log_of(row.as_slice()), number_of(row.as_slice())), (Some(3), Some(9)));
    }
}
