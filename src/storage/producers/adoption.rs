//! Adds the producers in another broker's snapshot to those derived from a log's batches. Pure.

use super::{Producer, ProducerBatchMetadata, Producers};
use ottla_base::ids::{Offset, ProducerId, WallMillis};
use ottla_records::NO_TIMESTAMP;

/// One entry of Kafka's producer snapshot (`ProducerStateManager`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SnapshotProducer {
    pub id: ProducerId,
    pub epoch: i16,
    /// The last sequence number of its last batch; -1 if it has no batch in this epoch.
    pub last_sequence: i32,
    pub last_offset: Offset,
    pub offset_delta: i32,
    pub timestamp: i64,
    pub coordinator_epoch: i32,
    pub txn_first_offset: Option<Offset>,
}

impl Producers {
    /// Adds the snapshot's state for a producer whose batches were deleted. Call it after the last batch was recorded.
    pub(crate) fn adopt(&mut self, known: &SnapshotProducer, now_ms: WallMillis) {
        let producer = self.producers.entry(known.id).or_insert_with(|| {
            self.ongoing.extend(known.txn_first_offset.map(|first| (first, known.id)));
            Box::new(Producer {
                last_seen_ms: now_ms,
                last_timestamp: known.timestamp,
                txn_first_offset: known.txn_first_offset,
                ..Producer::new(known.epoch)
            })
        });
        producer.coordinator_epoch = producer.coordinator_epoch.max(known.coordinator_epoch);
        // The log may still have a marker of the producer, which has no sequence.
        if producer.epoch == known.epoch && producer.batches.is_empty() && known.last_sequence >= 0 {
            let SnapshotProducer { last_sequence, last_offset, offset_delta, .. } = *known;
            let append_time_ms = NO_TIMESTAMP;
            producer.batches.push_back(ProducerBatchMetadata {
                last_sequence,
                last_offset,
                offset_delta,
                append_time_ms,
            });
        }
    }

    /// Removes the producers that have no open transaction and for which `is_kept` returns false. Returns their
    /// IDs.
    pub(crate) fn retain_only(&mut self, is_kept: impl Fn(ProducerId) -> bool) -> Vec<ProducerId> {
        let gone = self.producers.extract_if(.., |id, producer| producer.txn_first_offset.is_none() && !is_kept(*id));
        gone.map(|(id, _)| id).collect()
    }
}
