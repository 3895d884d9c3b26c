//! Finds the newest record of each key in bounded memory. If a topic has too many keys for one pass, each pass covers
//! a range of the keys' hashes.

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::ops::RangeInclusive;

use super::ranges::{RangePlan, StoredRanges, read_all};
use super::record::StoredRecordRef;
use ottla_base::ids::{Offset, PartitionIndex, WallMillis};
use ottla_client::KafkaClient;
use ottla_schemas::{Framed, SchemaRef};

/// The table of one pass then takes about 100 MB.
pub(super) const KEYS_MAX: usize = 1_800_000;

/// The passes that are still to be made.
pub(super) struct LatestPasses {
    /// Two hashes of 64 bits identify a key. Their seeds are secret, so no producer can make two keys collide.
    hashers: [RandomState; 2],
    waiting: Vec<RangeInclusive<u64>>,
    keys_max: usize,
    /// Up to two of the schemas that keys name.
    key_schemas: BTreeSet<SchemaRef>,
}

/// The newest record of a key so far.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct NewestRecord {
    pub partition: PartitionIndex,
    pub offset: Offset,
    pub timestamp_ms: WallMillis,
    pub is_tombstone: bool,
}

/// One pass over the records.
struct LatestPass<'a> {
    passes: &'a mut LatestPasses,
    hashes: RangeInclusive<u64>,
    newest: HashMap<[u64; 2], NewestRecord>,
}

impl NewestRecord {
    pub fn of(record: &StoredRecordRef<'_>) -> NewestRecord {
        let StoredRecordRef { partition, offset, timestamp_ms, value, .. } = *record;
        NewestRecord { partition, offset, timestamp_ms, is_tombstone: value.is_none() }
    }

    /// Offsets decide within a partition, and timestamps between partitions.
    pub fn is_newer_than(&self, other: &NewestRecord) -> bool {
        match self.partition == other.partition {
            true => self.offset > other.offset,
            false => (self.timestamp_ms, self.partition) > (other.timestamp_ms, other.partition),
        }
    }
}

impl LatestPasses {
    pub fn new(keys_max: usize) -> LatestPasses {
        LatestPasses {
            hashers: Default::default(),
            waiting: vec![0..=u64::MAX],
            keys_max,
            key_schemas: BTreeSet::new(),
        }
    }

    pub fn is_done(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Reads `ranges`, extends them by what was written meanwhile, and returns the sorted positions of the newest
    /// records of some more keys. Keys whose newest record is a tombstone are omitted.
    pub async fn next(
        &mut self,
        client: &KafkaClient,
        plan: &RangePlan,
        ranges: &mut StoredRanges,
        warn: fn(&str),
    ) -> Result<Vec<(PartitionIndex, Offset)>, String> {
        let has_warned = self.key_schemas.len() > 1;
        let is_first = self.waiting.first() == Some(&(0..=u64::MAX));
        let Some(mut pass) = self.begin() else { return Ok(Vec::new()) };
        read_all(plan.reader_of(client, ranges), warn, |_, record| pass.note(record)).await?;
        let added = plan.extend(client, ranges).await?;
        read_all(plan.reader_of(client, &added), warn, |_, record| pass.note(record)).await?;
        if is_first && !pass.passes.waiting.is_empty() {
            let reads = 2u64 << pass.passes.waiting.len();
            warn(&format!("the topic has too many keys to hold in memory, so it will be read about {reads} times"));
        }
        if pass.passes.key_schemas.len() > 1 && !has_warned {
            warn(
                "the keys seem to use several schemas. --latest compares their bytes, so a key may appear once for \
                 each schema, even if it was deleted with another",
            );
        }
        Ok(pass.positions())
    }

    fn begin(&mut self) -> Option<LatestPass<'_>> {
        Some(LatestPass { hashes: self.waiting.pop()?, passes: self, newest: HashMap::new() })
    }
}

impl LatestPass<'_> {
    fn note(&mut self, record: &StoredRecordRef<'_>) {
        let Some(key) = record.key else { return };
        if self.passes.key_schemas.len() < 2 {
            self.passes
                .key_schemas
                .extend(Framed::parse(key, None).ok().filter(Framed::is_unambiguous).map(|it| it.schema));
        }
        let hash = self.passes.hashers.each_ref().map(|hasher| hasher.hash_one(key));
        let found = NewestRecord::of(record);
        if !self.hashes.contains(&hash[0]) {
            return;
        }
        let known = self.newest.entry(hash).or_insert(found);
        if found.is_newer_than(known) {
            *known = found;
        }
        if self.newest.len() > self.passes.keys_max {
            let first = *self.hashes.start();
            let last = *self.hashes.end();
            let middle = first.midpoint(last);
            self.passes.waiting.push(middle + 1..=last);
            self.hashes = first..=middle;
            self.newest.retain(|hash, _| hash[0] <= middle);
        }
    }

    fn positions(self) -> Vec<(PartitionIndex, Offset)> {
        let live = self.newest.into_values().filter(|record| !record.is_tombstone);
        let mut positions: Vec<_> = live.map(|record| (record.partition, record.offset)).collect();
        positions.sort_unstable();
        positions
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passes_with_little_memory_find_each_live_key_once() {
        let mut passes = LatestPasses::new(50);
        let mut found = Vec::new();
        let mut count = 0;
        while let Some(mut pass) = passes.begin() {
            for offset in 0..3000 {
                let key = (offset % 1000).to_string();
                let is_deleted = offset >= 2900;
                let value = (!is_deleted).then_some(&b"v"[..]);
                pass.note(&StoredRecordRef { offset, key: Some(key.as_bytes()), value, ..StoredRecordRef::default() });
                assert!(pass.newest.len() <= 50);
            }
            found.extend(pass.positions());
            count += 1;
        }
        found.sort_unstable();
        assert_eq!(found, Vec::from_iter((2000..2900).map(|offset| (0, offset))));
        assert!((20..100).contains(&count), "{count} passes");
    }
}
