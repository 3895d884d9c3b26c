//! Applies erasure jobs to batches: selects the records that the jobs remove, and rebuilds the batches without them.
//! Pure.
//!
//! Invariants: a batch is never removed. It keeps its base offset, last offset, leader epoch and producer even if no
//! record is left, so offsets, sequence numbers and transactions are unaffected. Control batches are never changed.
//! Filtering is idempotent.

use std::collections::BTreeMap;
use std::sync::Arc;

use aws_lc_rs::digest;
use bytes::Bytes;

use super::batch::{BatchError, BatchHeader};
use super::clean;
use ottla_base::ids::{LeaderEpoch, Offset};

/// What one erasure job removes from one partition: the records with the given keys that existed when the job started.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Erasure {
    pub order: u32,
    pub salt: u128,
    /// The [`key_hash`] of each key, ascending.
    pub hashes: Arc<[u128]>,
    /// The log end offset and the leader epoch when the job started. The job covers all records of earlier epochs,
    /// which a diverged replica may have beyond `end`, and none of later epochs, which a new leader may write below
    /// `end`.
    pub end: Offset,
    pub epoch: LeaderEpoch,
}

/// The erasures of one partition. Cheap to clone, and free if there is none.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Erasures(Option<Arc<Vec<Erasure>>>);

/// How many records were removed, by the id of the job.
pub type RemovedRecords = BTreeMap<u32, u64>;

/// The hash that an erasure job stores instead of a record key: the first 16 bytes of SHA-256 over the salt and the
/// key.
pub fn key_hash(salt: u128, key: &[u8]) -> u128 {
    let mut hash = digest::Context::new(&digest::SHA256);
    hash.update(&salt.to_be_bytes());
    hash.update(key);
    hash.finish().as_ref()[..16].iter().fold(0, |sum, byte| sum << 8 | u128::from(*byte))
}

impl Erasure {
    fn applies_to(&self, header: &BatchHeader) -> bool {
        (header.leader_epoch, header.base_offset) < (self.epoch, self.end)
    }

    fn removes(&self, header: &BatchHeader, key: &[u8], offset: Offset) -> bool {
        (header.leader_epoch, offset) < (self.epoch, self.end)
            && self.hashes.binary_search(&key_hash(self.salt, key)).is_ok()
    }
}

impl FromIterator<Erasure> for Erasures {
    fn from_iter<I: IntoIterator<Item = Erasure>>(erasures: I) -> Erasures {
        let erasures: Vec<Erasure> = erasures.into_iter().collect();
        Erasures((!erasures.is_empty()).then(|| erasures.into()))
    }
}

impl Erasures {
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Erasure> {
        self.0.iter().flat_map(|erasures| erasures.iter())
    }

    /// No record at or above this offset is removed from a log that has not diverged from its leader's.
    pub fn end(&self) -> Offset {
        self.iter().map(|erasure| erasure.end).max().unwrap_or(0)
    }

    /// True if, judging by its header, this batch may contain an erased record.
    pub fn may_change(&self, batch: &[u8]) -> bool {
        let is_reached = |header: BatchHeader| self.iter().any(|erasure| erasure.applies_to(&header));
        !self.is_empty() && BatchHeader::parse(batch).map_or(true, is_reached)
    }

    /// Returns the batch without the erased records, which are counted in `removed`, or `None` if it has no erased
    /// records. Decompresses the batch.
    pub fn filter(&self, batch: &Bytes, removed: &mut RemovedRecords) -> Result<Option<Bytes>, BatchError> {
        let header = BatchHeader::parse(batch)?;
        if header.is_control() || header.records_count == 0 || !self.may_change(batch) {
            return Ok(None);
        }
        clean::without(&header, batch, &mut |key, offset| {
            let found = self.iter().find(|erasure| erasure.removes(&header, key, offset));
            found.inspect(|erasure| *removed.entry(erasure.order).or_default() += 1).is_some()
        })
    }

    /// Filters each of these batches in place.
    pub fn filter_all(&self, batches: &mut [Bytes]) -> Result<RemovedRecords, BatchError> {
        let mut removed = RemovedRecords::new();
        for batch in batches.iter_mut().filter(|_| !self.is_empty()) {
            if let Some(filtered) = self.filter(batch, &mut removed)? {
                *batch = filtered;
            }
        }
        Ok(removed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BatchBuilder, Codec, EndMarker, Timestamps, crc_matches, records, stamp};

    fn erasures(keys: &[&str], end: Offset) -> Erasures {
        let mut hashes: Vec<u128> = keys.iter().map(|key| key_hash(7, key.as_bytes())).collect();
        hashes.sort_unstable();
        Erasures::from_iter([Erasure { order: 3, salt: 7, hashes: hashes.into(), end, epoch: 5 }])
    }

    /// Offsets 10 to 14 hold the keys a, b, none, a (a tombstone) and b.
    fn batch(codec: Codec, epoch: LeaderEpoch) -> Bytes {
        let mut builder = BatchBuilder::new(100).producer(9, 1, 40).transactional();
        for (at, key) in (0..).zip([Some("a"), Some("b"), None, Some("a"), Some("b")]) {
            builder.push(100 + at, key.map(str::as_bytes), (at != 3).then_some(b"value".as_slice()), &[]);
        }
        stamp(builder.build_compressed(codec).unwrap(), 10, epoch, Timestamps::Keep)
    }

    fn left(batch: &Bytes) -> Vec<(Offset, i64)> {
        let header = BatchHeader::parse(batch).unwrap();
        records(batch).unwrap().iter().map(|it| (it.offset(&header), it.timestamp(&header))).collect()
    }

    #[test]
    fn only_the_key_goes_and_all_else_keeps_its_place() {
        for codec in Codec::ALL {
            let mut batches = [batch(codec, 5)];
            assert_eq!(erasures(&["a"], 99).filter_all(&mut batches), Ok(RemovedRecords::from([(3, 2)])));
            assert_eq!(left(&batches[0]), [(11, 101), (12, 102), (14, 104)]);
            let header = BatchHeader::parse(&batches[0]).unwrap();
            assert_eq!((header.next_offset(), header.last_sequence(), header.codec()), (15, 44, Ok(codec)));
            assert!(header.is_transactional() && crc_matches(&batches[0]));
            assert_eq!(erasures(&["a"], 99).filter(&batches[0], &mut RemovedRecords::new()), Ok(None));
        }
    }

    #[test]
    fn what_was_written_after_the_job_stays() {
        let mut batches = [4, 5, 6].map(|epoch| batch(Codec::None, epoch));
        erasures(&["a"], 13).filter_all(&mut batches).unwrap();
        assert_eq!(batches.each_ref().map(|batch| left(batch).len()), [3, 4, 5]);
    }

    #[test]
    fn a_batch_without_records_stays_as_its_header_and_a_marker_whole() {
        let mut builder = BatchBuilder::new(100).producer(9, 1, 40);
        builder.push(100, Some(b"a"), Some(b"value"), &[]);
        let marker = EndMarker { committed: true, coordinator_epoch: 0 }.batch(9, 1, 100);
        let mut batches = [builder.build(), marker.clone()];
        erasures(&["a", "\0\0\0\x01"], 99).filter_all(&mut batches).unwrap();
        let header = BatchHeader::parse(&batches[0]).unwrap();
        assert_eq!((header.records_count, header.next_offset(), header.last_sequence()), (0, 1, 40));
        assert_eq!(batches[1], marker);
    }

    #[test]
    fn the_hash_is_pinned() {
        assert_eq!(key_hash(7, b"a"), 0xfbbefb760702f4450a1d355a519ca2b6);
    }
}
