//! Metrics on what this node has sent to the quorum and committed in it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ottla_image::{ClusterRecord, MetadataRecord};

/// Quorum counters since startup.
#[derive(Default)]
pub struct QuorumMetrics {
    /// Messages to other nodes of the quorum, and the bytes of their bodies.
    pub requests: AtomicU64,
    pub bytes_out: AtomicU64,
    /// The responses to those messages, and their bytes.
    pub responses: AtomicU64,
    pub bytes_in: AtomicU64,
    /// Rounds that this node proposed and that were applied, and how long that took.
    pub commits: AtomicU64,
    pub commit_micros: AtomicU64,
    /// Leaders that those rounds elected uncleanly.
    pub unclean_elections: AtomicU64,
}

impl QuorumMetrics {
    pub(super) fn note_request(&self, bytes: usize) {
        self.requests.fetch_add(1, Ordering::Relaxed);
        self.bytes_out.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(super) fn note_response(&self, bytes: usize) {
        self.responses.fetch_add(1, Ordering::Relaxed);
        self.bytes_in.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(super) fn record_commit(&self, taken: Duration, unclean_elections: u64) {
        self.unclean_elections.fetch_add(unclean_elections, Ordering::Relaxed);
        self.commits.fetch_add(1, Ordering::Relaxed);
        self.commit_micros.fetch_add(taken.as_micros() as u64, Ordering::Relaxed);
    }
}

/// The leaders that `records` elect uncleanly (Kafka's `ControllerMetricsChanges`).
pub(super) fn unclean_elections(records: &[ClusterRecord]) -> u64 {
    let is_unclean = |record: &&MetadataRecord| match record {
        MetadataRecord::PartitionChange { change, .. } => change.recovering == Some(true),
        _ => false,
    };
    records.iter().filter_map(ClusterRecord::base).filter(is_unclean).count() as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::ids::KafkaUuid;
    use ottla_image::partitions::PartitionChange;

    #[test]
    fn unclean_elections_are_counted_and_nothing_else() {
        let record = |recovering| {
            let change = PartitionChange { recovering, ..PartitionChange::default() };
            MetadataRecord::PartitionChange { topic: KafkaUuid(101), index: 0, change }.into()
        };
        assert_eq!(unclean_elections(&[record(None), record(Some(true)), record(Some(false)), record(Some(true))]), 2);
    }
}
