//! The hash functions that common Kafka clients use to choose the partition for a key. Pure.

use std::collections::BTreeSet;

use ottla_base::ids::PartitionIndex;
use ottla_client::partition_of;

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum Partitioner {
    /// Java, franz-go, KafkaJS, kafka-python and aiokafka.
    #[default]
    Murmur2,
    /// librdkafka and its bindings.
    Crc32,
    /// Sarama.
    Fnv1a,
}

impl Partitioner {
    pub const ALL: [Partitioner; 3] = [Partitioner::Murmur2, Partitioner::Crc32, Partitioner::Fnv1a];

    /// Parses a partitioner name. Also accepts the values of librdkafka's `partitioner`.
    pub fn named(name: &str) -> Result<Partitioner, &'static str> {
        match name.trim().trim_end_matches("_random") {
            "murmur2" | "java" => Ok(Partitioner::Murmur2),
            "crc32" | "consistent" | "librdkafka" => Ok(Partitioner::Crc32),
            "fnv1a" | "sarama" => Ok(Partitioner::Fnv1a),
            _ => Err("expected murmur2, crc32 or fnv1a"),
        }
    }

    pub fn name(self) -> &'static str {
        ["murmur2", "crc32", "fnv1a"][self as usize]
    }

    /// The partitioner that matches the partitions of at least 90% of the sampled keys, if there is one.
    pub fn detect(sample: &BTreeSet<(Vec<u8>, PartitionIndex)>, count: PartitionIndex) -> Option<Partitioner> {
        Partitioner::ALL.into_iter().find(|partitioner| partitioner.hits(sample, count) * 10 >= sample.len() * 9)
    }

    /// The number of sampled keys that are in the partition that this partitioner selects.
    pub(super) fn hits(self, sample: &BTreeSet<(Vec<u8>, PartitionIndex)>, count: PartitionIndex) -> usize {
        sample.iter().filter(|(key, partition)| self.partition(key, count) == *partition).count()
    }

    /// The partition of `key` among `count`.
    pub fn partition(self, key: &[u8], count: PartitionIndex) -> PartitionIndex {
        match self {
            Partitioner::Murmur2 => partition_of(key, count),
            Partitioner::Crc32 => (crc_fast::crc32_iso_hdlc(key) % count.cast_unsigned()).cast_signed(),
            Partitioner::Fnv1a => {
                let hash =
                    key.iter().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193));
                (hash.cast_signed() % count).abs()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hashes_have_their_published_values() {
        // CRC-32 of "123456789" is 0xcbf43926, and FNV-1a of "foobar" is 0xbf9cf968.
        assert_eq!(Partitioner::Crc32.partition(b"123456789", 1_000_000), 780_262);
        assert_eq!(Partitioner::Fnv1a.partition(b"foobar", 1_000_000), 231_576);
    }
}
