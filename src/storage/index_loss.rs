//! A file that records what a damaged index has lost. It exists from the salvage until the data directory is consistent
//! again.
//!
//! Invariant: the file is on disk before the salvaged index replaces the damaged one.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::ops::RangeInclusive;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::durable::write_durably;
use crate::keys::{Family, Key, LogNumber};

/// The name of the file in a data directory.
const FILE: &str = "index-loss.json";
const KEY_BYTES: usize = 15;

/// The place after every key. The *place* of a key is the number that its bytes form when they are padded with zeros.
pub(crate) const KEY_END: u128 = (1 << (8 * KEY_BYTES)) - 1;

/// A key range in one column family whose rows could not be read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct KeyGap {
    family: u8,
    first: u128,
    last: u128,
}

/// The data lost from a damaged index.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct IndexLoss {
    /// Identifies the damaged index, until the new one has replaced it.
    pub replaces: Option<String>,
    pub gaps: Vec<KeyGap>,
    /// The logs whose state rows were restored from memory, except those of aborted transactions.
    pub restored_logs: BTreeSet<LogNumber>,
}

impl KeyGap {
    pub(crate) fn new(family: Family, places: RangeInclusive<u128>) -> KeyGap {
        KeyGap { family: family as u8, first: *places.start(), last: *places.end() }
    }

    /// The range of the gap, as key places, if the gap is in `family`.
    pub(crate) fn places(&self, family: Family) -> Option<RangeInclusive<u128>> {
        (self.family == family as u8).then_some(self.first..=self.last)
    }

    /// True if the gap contains any key from `first` to `last`, inclusive.
    pub(crate) fn overlaps(&self, family: Family, (first, last): (Key, Key)) -> bool {
        let first = key_position(first.as_slice());
        let last = key_position(last.as_slice());
        self.family == family as u8 && self.first <= last && first <= self.last
    }
}

impl IndexLoss {
    /// The record in the data directory `path`, if there is one.
    pub(crate) fn read(path: &Path) -> io::Result<Option<IndexLoss>> {
        match fs::read(path.join(FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            bytes => Ok(Some(serde_json::from_slice(&bytes?)?)),
        }
    }

    pub(crate) fn write(&self, path: &Path) -> io::Result<()> {
        write_durably(path, FILE, &serde_json::to_vec(self)?)
    }

    pub(crate) fn remove(path: &Path) -> io::Result<()> {
        fs::remove_file(path.join(FILE))?;
        fs::File::open(path)?.sync_all()
    }
}

pub(crate) fn key_position(key: &[u8]) -> u128 {
    let mut bytes = [0; KEY_BYTES + 1];
    bytes[1..].iter_mut().zip(key).for_each(|(byte, of_key)| *byte = *of_key);
    u128::from_be_bytes(bytes)
}

/// The smallest key at a place: the one without trailing zeros.
pub(crate) fn key_at(place: u128) -> Key {
    let bytes = place.to_be_bytes();
    Key::of(&[&bytes[1..bytes.iter().rposition(|byte| *byte != 0).map_or(1, |last| last + 1)]])
}
