//! Produces many records to one topic, with an outcome for each.
//!
//! Records are sent in rounds. A round has one batch per partition and one request per leader. A batch that is rejected
//! because of its size or of one record is halved until the offending record is isolated, so the proxy needs no
//! permission to read the topic's settings.
//!
//! Invariants: the records of one call reach each partition in order. A retry never stores a record twice.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;

use crate::errors::{kafka_error, partition_not_found, topic_not_found};
use crate::producer_pool::ProducerPool;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, PartitionIndex, WallMillis};
use ottla_client::{
    AcknowledgedBatch, ClientError, KafkaClient, OutgoingRecord, RetryPolicy, StickyPartition, auto_create_topic,
    is_record_error, leader_availability, partition_of,
};
use ottla_records::BatchBuilder;
use ottla_web::{Caller, WebError};

/// Below the default of `max.message.bytes`.
const BATCH_BYTES_MAX: usize = 1_000_000;
/// No more batches are added to a round once it reaches this size.
const ROUND_BYTES_MAX: usize = 8 << 20;
const RETRIES: RetryPolicy =
    RetryPolicy { backoff_min: Duration::from_millis(20), timeout: Duration::from_secs(30), ..RetryPolicy::DEFAULT };
/// Metadata responses do not show whether an unknown topic is being created, so the proxy retries with this policy.
const CREATION: RetryPolicy =
    RetryPolicy { backoff_max: Duration::from_millis(200), timeout: Duration::from_secs(5), ..RETRIES };

/// Where a record is stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct StoredRecord {
    pub partition: PartitionIndex,
    pub offset: Offset,
    pub timestamp_ms: WallMillis,
}

/// The idempotent producers of all callers.
#[derive(Default)]
pub(crate) struct ProxyProducers {
    pool: ProducerPool,
    /// Counts the runs of records without a key, to assign them to partitions round-robin.
    round_robin: AtomicU64,
    pub produced_records: AtomicU64,
    pub failed_records: AtomicU64,
}

/// The delivery state of the records of one call.
struct RecordDelivery {
    records: Vec<OutgoingRecord>,
    now_ms: WallMillis,
    backlogs: BTreeMap<PartitionIndex, PartitionBacklog>,
    /// The outcome of each record, by its index.
    outcomes: Vec<Option<Result<StoredRecord, WebError>>>,
}

/// The records that remain to be sent to one partition.
struct PartitionBacklog {
    places: VecDeque<usize>,
    /// The record count and byte size of the in-flight batch.
    sent: (usize, usize),
    records_max: usize,
    bytes_max: usize,
}

impl ProxyProducers {
    /// Produces records as the caller, and returns the outcome of each, in order. The outer error concerns the topic
    /// and means that no record was stored. A topic that does not exist is created if the broker allows it.
    pub(crate) async fn produce(
        &self,
        caller: &Caller,
        topic: &str,
        records: Vec<OutgoingRecord>,
    ) -> Result<Vec<Result<StoredRecord, WebError>>, WebError> {
        let mut producer = self.pool.acquire(caller);
        let client = producer.client().with_retries(RETRIES);
        let count = records.len() as u64;
        let partitions = partitions_of(&client, topic).await.inspect_err(|_| {
            self.failed_records.fetch_add(count, Ordering::Relaxed);
        })?;
        let mut delivery = RecordDelivery::new(records, client.env().wall_ms());
        delivery.place(topic, &partitions, || self.round_robin.fetch_add(1, Ordering::Relaxed));
        while !delivery.backlogs.is_empty() {
            let batches = delivery.next_round();
            match producer.numbering.send(&client, topic, &batches).await {
                Ok(outcomes) => outcomes.into_iter().for_each(|(partition, it)| delivery.settle(partition, it)),
                Err(error) => batches.keys().for_each(|partition| delivery.settle(*partition, Err(error.clone()))),
            }
        }
        let outcomes: Vec<_> = delivery.outcomes.into_iter().flatten().collect();
        let stored = outcomes.iter().filter(|outcome| outcome.is_ok()).count() as u64;
        self.produced_records.fetch_add(stored, Ordering::Relaxed);
        self.failed_records.fetch_add(count - stored, Ordering::Relaxed);
        Ok(outcomes)
    }
}

impl RecordDelivery {
    fn new(records: Vec<OutgoingRecord>, now_ms: WallMillis) -> RecordDelivery {
        let outcomes = records.iter().map(|_| None).collect();
        RecordDelivery { records, now_ms, backlogs: BTreeMap::new(), outcomes }
    }

    /// Assigns a partition to each record. `has_leader` has an entry for each partition, and is not empty.
    fn place(&mut self, topic: &str, has_leader: &[bool], mut next_turn: impl FnMut() -> u64) {
        let count = has_leader.len() as PartitionIndex;
        let is_any_led = has_leader.contains(&true);
        let open: Vec<_> = (0..count).filter(|partition| has_leader[*partition as usize] || !is_any_led).collect();
        let mut next_open = || open[(next_turn() % open.len() as u64) as usize];
        let mut sticky = StickyPartition::default();
        for (place, record) in self.records.iter().enumerate() {
            let partition = match (record.partition, &record.key) {
                (Some(partition), _) => partition,
                (None, Some(key)) => partition_of(key, count),
                (None, None) => sticky.place(record.encoded_bytes_max(), |_| next_open()),
            };
            match (0..count).contains(&partition) {
                true => self.backlogs.entry(partition).or_insert_with(PartitionBacklog::new).places.push_back(place),
                false => self.outcomes[place] = Some(Err(partition_not_found(topic, partition))),
            }
        }
    }

    /// Builds the next batch of each partition, up to the size limit of a round.
    fn next_round(&mut self) -> BTreeMap<PartitionIndex, Bytes> {
        let mut batches = BTreeMap::new();
        let mut round_bytes = 0;
        for (partition, backlog) in &mut self.backlogs {
            let timestamp_ms = |record: &OutgoingRecord| record.timestamp_ms.unwrap_or(self.now_ms);
            let mut batch = BatchBuilder::new(timestamp_ms(&self.records[backlog.places[0]]));
            for record in backlog.places.iter().take(backlog.records_max).map(|place| &self.records[*place]) {
                if !batch.is_empty() && batch.size_bytes() + record.encoded_bytes_max() > backlog.bytes_max {
                    break;
                }
                batch.push(timestamp_ms(record), record.key.as_deref(), record.value.as_deref(), &record.headers);
            }
            backlog.sent = (batch.count() as usize, batch.size_bytes());
            round_bytes += batch.size_bytes();
            batches.insert(*partition, batch.build());
            if round_bytes >= ROUND_BYTES_MAX {
                break;
            }
        }
        batches
    }

    /// Records the outcome of the batch that [`RecordDelivery::next_round`] built for a partition.
    fn settle(&mut self, partition: PartitionIndex, outcome: Result<AcknowledgedBatch, ClientError>) {
        let Some(backlog) = self.backlogs.get_mut(&partition) else { return };
        let (records, bytes) = backlog.sent;
        match outcome {
            Ok(AcknowledgedBatch { offset: first, append_time_ms }) => {
                for (place, delta) in backlog.places.drain(..records).zip(0..) {
                    let timestamp_ms = append_time_ms.or(self.records[place].timestamp_ms).unwrap_or(self.now_ms);
                    let offset = if first < 0 { first } else { first + delta };
                    self.outcomes[place] = Some(Ok(StoredRecord { partition, offset, timestamp_ms }));
                }
                backlog.records_max = backlog.records_max.saturating_mul(2);
            }
            Err(error) if records > 1 && is_record_error(error.code()) => match error.code() {
                ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => backlog.bytes_max = bytes / 2,
                _ => backlog.records_max = records / 2,
            },
            Err(error) => {
                // Any other error would affect the next batch too, possibly after an equally long wait.
                let failed = if is_record_error(error.code()) { records } else { backlog.places.len() };
                let error = kafka_error(error);
                backlog.places.drain(..failed).for_each(|place| self.outcomes[place] = Some(Err(error.clone())));
                // The next record may be invalid too. Each batch that is stored doubles the record limit again.
                backlog.records_max = 1;
                backlog.bytes_max = BATCH_BYTES_MAX;
            }
        }
        if backlog.places.is_empty() {
            self.backlogs.remove(&partition);
        }
    }
}

impl PartitionBacklog {
    fn new() -> PartitionBacklog {
        PartitionBacklog { places: VecDeque::new(), sent: (0, 0), records_max: usize::MAX, bytes_max: BATCH_BYTES_MAX }
    }
}

/// Returns whether each partition of a topic has a leader. The metadata request creates the topic if the broker allows
/// it.
async fn partitions_of(client: &KafkaClient, topic: &str) -> Result<Vec<bool>, WebError> {
    match auto_create_topic(&client.with_retries(CREATION), topic, false).await {
        Ok(found) => Ok(leader_availability(&found)),
        Err(error) if error.code() == ErrorCode::UnknownTopicOrPartition => Err(topic_not_found(topic)),
        Err(error) => Err(kafka_error(error)),
    }
}
