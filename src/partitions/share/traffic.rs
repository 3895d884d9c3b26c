//! Counts what share consumers fetch in the traffic of its partition.

use crate::Partition;

/// Counts the bytes of the batches in a response, and the records of them that the consumer has acquired.
pub fn count_share_fetch(partition: &Partition, bytes: u64, records: u64) {
    partition.count_sent(bytes, false);
    partition.count_consumed(&[], records);
}
