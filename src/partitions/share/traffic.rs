//! Adds what share consumers fetch to the traffic counters of the partition.

use crate::Partition;

/// Counts the bytes of the batches in a response, and the records in them that the consumer has acquired.
pub fn count_share_fetch(partition: &Partition, bytes: u64, records: u64) {
    partition.count_sent(bytes, false);
    partition.count_consumed(&[], records);
}
