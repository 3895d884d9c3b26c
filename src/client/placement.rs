//! Chooses partitions for records. A key maps to the same partition as in Kafka's Java producer and most other
//! producers. Pure.

use kafka_protocol::messages::metadata_response::MetadataResponseTopic;

use ottla_base::ids::PartitionIndex;

/// Records without a key stick to one partition for this many bytes, so a small input keeps its order.
const STICKY_BYTES: usize = 256 << 10;

/// The partition that currently receives the records without a key.
#[derive(Default)]
pub struct StickyPartition {
    pub partition: PartitionIndex,
    /// At 0, the next record changes the partition.
    pub bytes_left: usize,
}

impl StickyPartition {
    /// Returns the partition for a record of `bytes`. When a change is due, `next` maps the old partition to the new.
    pub fn place(&mut self, bytes: usize, next: impl FnOnce(PartitionIndex) -> PartitionIndex) -> PartitionIndex {
        if self.bytes_left == 0 {
            *self = StickyPartition { partition: next(self.partition), bytes_left: STICKY_BYTES };
        }
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
        self.partition
    }
}

/// Whether each partition of a topic has a leader, in partition order.
pub fn leader_availability(topic: &MetadataResponseTopic) -> Vec<bool> {
    let mut partitions: Vec<_> = topic.partitions.iter().map(|it| (it.partition_index, it.leader_id.0 >= 0)).collect();
    partitions.sort_unstable();
    partitions.into_iter().map(|(_, has_leader)| has_leader).collect()
}

/// The partition of `key` among `count`.
pub fn partition_of(key: &[u8], count: PartitionIndex) -> PartitionIndex {
    (murmur2(key) & 0x7fff_ffff) as PartitionIndex % count
}

/// MurmurHash2 with Kafka's seed.
fn murmur2(bytes: &[u8]) -> u32 {
    const FACTOR: u32 = 0x5bd1_e995;
    let (words, rest) = bytes.as_chunks::<4>();
    let mut hash = 0x9747_b28c ^ bytes.len() as u32;
    for word in words {
        let word = u32::from_le_bytes(*word).wrapping_mul(FACTOR);
        hash = hash.wrapping_mul(FACTOR) ^ (word ^ (word >> 24)).wrapping_mul(FACTOR);
    }
    if !rest.is_empty() {
        hash = (hash ^ rest.iter().rev().fold(0, |word, byte| word << 8 | u32::from(*byte))).wrapping_mul(FACTOR);
    }
    hash = (hash ^ (hash >> 13)).wrapping_mul(FACTOR);
    hash ^ (hash >> 15)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sticky_partition_changes_after_the_record_that_reaches_the_limit() {
        let mut sticky = StickyPartition::default();
        let partitions = [STICKY_BYTES - 1, 1, 2 * STICKY_BYTES, 1].map(|bytes| sticky.place(bytes, |old| old + 1));
        assert_eq!(partitions, [1, 1, 2, 3]);
    }

    #[test]
    fn hashes_as_the_java_producer_does() {
        let hashes = ["21", "abc", "foobar", "a-little-bit-long-string"].map(|key| murmur2(key.as_bytes()) as i32);
        assert_eq!(hashes, [-973_932_308, 479_470_107, -790_332_482, -985_981_536]);
    }
}
