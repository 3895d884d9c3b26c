//! The gaps that temporary errors have left in the sequence numbers of one connection's producers.
//!
//! A producer sends several batches before it sees the first response, and that response can be queued behind slower
//! ones. If the first batch is rejected and the cause then disappears, the second batch is out of sequence. librdkafka
//! reacts by bumping its epoch, which turns the pending retries of all its partitions into duplicates. If the partition
//! does not know the producer yet, the second batch would even be stored, and the first one never. So the second batch
//! gets the error of the first, and the producer retries both.
//!
//! Invariants: a batch that continues the leader's sequence for its producer is never affected. A gap affects one
//! batch, once, so a gap that the producer does not fill is reported as usual when it retries.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use kafka_protocol::messages::produce_request::TopicProduceData;
use parking_lot::Mutex;

use crate::sent_batch::SentBatch;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{PartitionIndex, ProducerId};
use ottla_metadata::{ClusterImage, deleted_names};
use ottla_partitions::{AppendRejected, Partition, is_untouched, leader_knows_producer};
use ottla_records::BatchHeader;

/// A gap is discarded after this many Produce requests. Idempotent producers have at most five in flight.
const GAP_TTL_REQUESTS: u8 = 16;
/// Further gaps are not tracked, and are treated as Kafka treats them.
const GAPS_MAX: usize = 1000;
/// An upper bound on the number of records in the four in-flight batches that a batch can overtake.
const IN_FLIGHT_RECORDS_MAX: i32 = 1 << 22;

#[derive(Default)]
pub(crate) struct SequenceGaps(Mutex<BTreeMap<BatchStart, Gap>>);

/// Where a batch starts in the sequence of its producer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct BatchStart {
    /// A hash of the name or ID in the request: the topic may not exist, and its name may have any length.
    topic: u64,
    partition: PartitionIndex,
    producer: ProducerId,
    epoch: i16,
    sequence: i32,
}

/// A batch that was rejected with a temporary error.
#[derive(Clone, Copy)]
pub(crate) struct Gap {
    code: ErrorCode,
    producer: ProducerId,
    requests_left: u8,
}

impl SequenceGaps {
    /// Must be called once for each Produce request.
    pub(crate) fn expire(&self) {
        self.0.lock().retain(|_, gap| {
            gap.requests_left -= 1;
            gap.requests_left > 0
        });
    }

    /// Removes and returns the gap that ends where the batch starts.
    pub(crate) fn take_before(&self, topic: &TopicProduceData, sent: &SentBatch) -> Option<Gap> {
        let mut gaps = self.0.lock();
        if gaps.is_empty() {
            return None;
        }
        gaps.remove(&start_of(topic, sent)?)
    }

    /// Replaces a sequence error with the error of the gap `before` the batch, and records the gap that a temporary
    /// error leaves.
    pub(crate) fn note(
        &self,
        topic: &TopicProduceData,
        sent: &SentBatch,
        before: Option<Gap>,
        refused: &mut AppendRejected,
    ) {
        if let (ErrorCode::OutOfOrderSequenceNumber, Some(gap)) = (refused.code, before) {
            *refused = gap.code.into();
        }
        let (Some(start), Some(header)) = (start_of(topic, sent), sent.header) else { return };
        let mut gaps = self.0.lock();
        if is_retriable(refused.code) && gaps.len() < GAPS_MAX {
            let end = BatchStart { sequence: header.last_sequence().checked_add(1).unwrap_or(0), ..start };
            gaps.insert(end, Gap { code: refused.code, producer: start.producer, requests_left: GAP_TTL_REQUESTS });
        }
    }
}

impl Gap {
    /// Rejects the batch after this gap unless its sequence will be checked: an unknown producer may start anywhere.
    pub(crate) fn check_producer(self, partition: &Partition) -> Result<(), ErrorCode> {
        if leader_knows_producer(partition, self.producer) { Ok(()) } else { Err(self.code) }
    }
}

/// `None` unless the batch has sequence numbers.
fn start_of(topic: &TopicProduceData, sent: &SentBatch) -> Option<BatchStart> {
    let header = sent.header.filter(|it| it.has_producer() && it.base_sequence >= 0 && it.last_offset_delta >= 0)?;
    let mut hasher = DefaultHasher::new();
    (topic.name.as_str(), topic.topic_id).hash(&mut hasher);
    Some(BatchStart {
        topic: hasher.finish(),
        partition: sent.partition,
        producer: header.producer_id,
        epoch: header.producer_epoch,
        sequence: header.base_sequence,
    })
}

/// True for the errors after which every client sends the same batch again.
fn is_retriable(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotLeaderOrFollower
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::NotEnoughReplicas
            | ErrorCode::KafkaStorageError
    )
}

/// Rejects a batch that has overtaken its producer's first batch on a new partition (KAFKA-15591).
///
/// A producer continues its sequence in a topic that was deleted and recreated. Kafka 4.4 accepts that, and librdkafka
/// treats a rejection as fatal, so the check is skipped for a name that was used before.
pub(crate) fn check_first_batch(image: &ClusterImage, partition: &Partition, batch: &[u8]) -> Result<(), ErrorCode> {
    let is_continuation =
        |header: BatchHeader| header.has_producer() && (1..IN_FLIGHT_RECORDS_MAX).contains(&header.base_sequence);
    let is_recreated = || deleted_names(&image.topics).any(|(_, name)| name == &**partition.topic());
    if BatchHeader::parse(batch).is_ok_and(is_continuation) && is_untouched(partition) && !is_recreated() {
        return Err(ErrorCode::OutOfOrderSequenceNumber);
    }
    Ok(())
}
