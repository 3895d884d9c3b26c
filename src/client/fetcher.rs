//! Reads a partition: its offsets, and its batches either as stored or as a consumer sees them.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::{Range, RangeInclusive};
use std::slice;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, FetchRequest, FetchResponse, ListOffsetsRequest};

use crate::client::KafkaClient;
use crate::error::{BrokerAddress, ClientError, Refusal};
use crate::leaders::{ByPartition, PartitionName, by_topic};
use crate::routes::Destination;
use crate::text::text;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, PartitionIndex, ProducerId, WallMillis};
use ottla_records::gaps::STORED_BATCHES;
use ottla_records::{BatchError, BatchHeader, CommittedBatches, batches};

/// Limits the time spent throttled, because a batch larger than a quota's burst would be throttled forever.
pub(crate) const THROTTLED_TIME_MAX: Duration = Duration::from_secs(300);
/// Since version 11, a former leader responds as a follower, and the client would never look for the new leader.
pub(crate) const FETCH_VERSIONS: RangeInclusive<i16> = 4..=10;
pub(crate) const FETCH_BYTES: i32 = 1 << 20;
/// How long the leader waits for records at the end of a partition.
const FETCH_WAIT: Duration = Duration::from_millis(500);
/// The leader's wait in a multi-partition fetch. It is short because an offset request may be queued behind the fetch.
const SHARED_FETCH_WAIT_MS: i32 = 200;
pub(crate) const CONSUMER: BrokerId = BrokerId(-1);
/// The ListOffsets timestamp that stands for the start of a log.
pub const EARLIEST: i64 = -2;
/// The ListOffsets timestamp that stands for the end of a log.
pub const LATEST: i64 = -1;

/// The isolation level of a fetch, with its protocol code.
#[derive(Clone, Copy, Debug)]
pub enum IsolationLevel {
    /// `read_uncommitted`: everything below the high watermark.
    Everything = 0,
    /// `read_committed`: everything below the first open transaction.
    Committed = 1,
}

/// How much a fetch asks for, and how long the leader waits at the end of the partition.
#[derive(Clone, Copy, Debug)]
pub struct FetchSize {
    pub bytes: i32,
    pub wait: Duration,
}

/// The response to one fetch.
#[derive(Default, Debug)]
pub struct FetchedBatches {
    /// The batches as stored, including markers and aborted records. The last batch may be truncated.
    pub records: Bytes,
    /// Producer and first offset of the aborted transactions; empty for [`IsolationLevel::Everything`].
    pub aborted: Vec<(ProducerId, Offset)>,
    /// From the last stable offset to the high watermark.
    pub unstable: Range<Offset>,
}

impl FetchedBatches {
    /// Extracts one partition's data from a response. Returns `None` if the offset is out of range.
    pub(crate) fn of(found: PartitionData, subject: impl fmt::Display) -> Result<Option<FetchedBatches>, Refusal> {
        if found.error_code == ErrorCode::OffsetOutOfRange.code() {
            return Ok(None);
        }
        Refusal::check(found.error_code, subject)?;
        let aborted = found.aborted_transactions.unwrap_or_default();
        let aborted = aborted.iter().map(|one| (one.producer_id.0, one.first_offset)).collect();
        let unstable = found.last_stable_offset..found.high_watermark;
        Ok(Some(FetchedBatches { records: found.records.unwrap_or_default(), aborted, unstable }))
    }

    /// Returns the batches that a consumer sees, without markers and aborted transactions, and the next offset to
    /// fetch. `from` is the offset of this fetch; the first batch may begin before it. The error message includes an
    /// offset.
    pub fn data(self, from: Offset) -> Result<(Vec<(BatchHeader, Bytes)>, Offset), String> {
        let mut committed = CommittedBatches::new(self.aborted);
        let mut data = Vec::new();
        let mut next = from;
        for item in batches(self.records) {
            let (header, batch) = match item {
                Ok(found) => found,
                Err(BatchError::Truncated) => break,
                Err(error) => return Err(format!("offset {next}: {error}")),
            };
            next = next.max(header.next_offset());
            if committed.is_data(&header, &batch).map_err(|error| format!("offset {}: {error}", header.base_offset))? {
                data.push((header, batch));
            }
        }
        Ok((data, next))
    }
}

impl KafkaClient {
    /// Fetches about 1 MiB of batches, starting with the one that contains `from`. Returns `None` if that offset is out
    /// of range.
    pub async fn fetch(
        &self,
        topic: &str,
        partition: PartitionIndex,
        from: Offset,
        visible: IsolationLevel,
    ) -> Result<Option<FetchedBatches>, ClientError> {
        let size = FetchSize { bytes: FETCH_BYTES, wait: FETCH_WAIT };
        fetch_within(self, &PartitionName::new(topic, partition), from, visible, size).await
    }

    /// One fetch of some partitions from their leader, in one attempt. `None` for an offset that is out of range.
    pub(crate) async fn fetch_from(
        &self,
        leader: BrokerAddress,
        offsets: &BTreeMap<PartitionName, Offset>,
        visible: IsolationLevel,
        response_bytes: i32,
    ) -> Vec<(PartitionName, Result<Option<FetchedBatches>, ClientError>)> {
        let mut names: Vec<_> = offsets.keys().cloned().collect();
        // The leader fills the response in this order, so each partition must sometimes come first.
        names.rotate_left(self.env().random_below(offsets.len() as u64) as usize);
        let request = fetch_request(&names, |name| (offsets[name], FETCH_BYTES), visible, response_bytes);
        let request = request.with_max_wait_ms(SHARED_FETCH_WAIT_MS).with_min_bytes(1);
        self.query_leader(leader, request, names, FETCH_VERSIONS, fetched).await
    }

    /// The log start offset of a partition, and its last stable offset.
    pub async fn ends(&self, topic: &str, partition: PartitionIndex) -> Result<(Offset, Offset), ClientError> {
        Ok((self.list_offset(topic, partition, EARLIEST).await?.0, self.list_offset(topic, partition, LATEST).await?.0))
    }

    /// Offset and timestamp of the first record below the last stable offset whose timestamp is `at_ms` or later.
    pub async fn offset_at(
        &self,
        topic: &str,
        partition: PartitionIndex,
        at_ms: WallMillis,
    ) -> Result<Option<(Offset, WallMillis)>, ClientError> {
        Ok(Some(self.list_offset(topic, partition, at_ms.max(0)).await?).filter(|(_, found_ms)| *found_ms >= 0))
    }

    /// Returns each partition's first offset at or after a timestamp, or -1 if there is none, with one request per
    /// leader. The timestamp -2 stands for the log start, and -1 for the end of the visible records.
    pub async fn offsets_at(
        &self,
        times: &BTreeMap<PartitionName, WallMillis>,
        visible: IsolationLevel,
    ) -> BTreeMap<PartitionName, Result<Offset, ClientError>> {
        let request = |names: &[PartitionName]| {
            let partition = |name: &PartitionName| {
                ListOffsetsPartition::default().with_partition_index(name.partition).with_timestamp(times[name])
            };
            let topics = by_topic(names).map(|(topic, names)| {
                let requested = ListOffsetsTopic::default().with_name(text(topic).into());
                requested.with_partitions(names.iter().map(partition).collect())
            });
            let request = ListOffsetsRequest::default().with_replica_id(CONSUMER);
            request.with_isolation_level(visible as i8).with_topics(topics.collect())
        };
        let listed = self.query_leaders(times.keys().cloned().collect(), 2..=9, request, |response| {
            let mut found = BTreeMap::new();
            for topic in response.topics {
                for one in topic.partitions {
                    let name = PartitionName::new(&topic.name, one.partition_index);
                    found.insert(name.clone(), Refusal::check(one.error_code, name).map(|()| one.offset));
                }
            }
            found
        });
        listed.await.into_iter().map(|(name, outcome)| (name, outcome.result)).collect()
    }

    async fn list_offset(&self, topic: &str, partition: PartitionIndex, at: i64) -> Result<(Offset, i64), ClientError> {
        let requested = ListOffsetsPartition::default().with_partition_index(partition).with_timestamp(at);
        let requested = ListOffsetsTopic::default().with_name(text(topic).into()).with_partitions(vec![requested]);
        let request = ListOffsetsRequest::default()
            .with_replica_id(CONSUMER)
            .with_isolation_level(IsolationLevel::Committed as i8)
            .with_topics(vec![requested]);
        let listed = self.call(Destination::Leader(topic, partition), 2..=9, &request, |response| {
            let subject = format_args!("{topic}-{partition}");
            let found = response.topics.iter().flat_map(|topic| &topic.partitions).next();
            let found = found.ok_or_else(|| Refusal::missing(subject))?;
            Refusal::check(found.error_code, subject).map(|()| (found.offset, found.timestamp))
        });
        listed.await
    }
}

/// Like [`KafkaClient::fetch`], with a custom fetch size.
pub async fn fetch_within(
    client: &KafkaClient,
    name: &PartitionName,
    from: Offset,
    visible: IsolationLevel,
    size: FetchSize,
) -> Result<Option<FetchedBatches>, ClientError> {
    let topic = name.topic.as_str();
    let partition = name.partition;
    let request = fetch_request(slice::from_ref(name), |_| (from, size.bytes), visible, size.bytes);
    let request = request.with_max_wait_ms(i32::try_from(size.wait.as_millis()).unwrap_or(i32::MAX)).with_min_bytes(1);
    let read = |response: FetchResponse| {
        let subject = format_args!("{topic}-{partition}");
        Refusal::check(response.error_code, subject)?;
        if let Some(time) = throttle_time(&response) {
            return Ok(Err(time));
        }
        let found = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
        let found = found.ok_or_else(|| Refusal::missing(subject))?;
        FetchedBatches::of(found, subject).map(Ok)
    };
    let began = client.env().now();
    loop {
        match client.call(Destination::Leader(topic, partition), FETCH_VERSIONS, &request, read).await? {
            Ok(fetched) => return Ok(fetched),
            Err(_) if client.env().now() > began + THROTTLED_TIME_MAX => return Err(throttle_timeout_error()),
            Err(throttle_time) => client.env().sleep(throttle_time).await,
        }
    }
}

/// Builds a Fetch request that does not wait for records. It requests the batches as they are stored, including those
/// without records. `offset_and_limit` returns a partition's fetch offset and its limit in bytes.
pub(crate) fn fetch_request(
    names: &[PartitionName],
    offset_and_limit: impl Fn(&PartitionName) -> (Offset, i32),
    visible: IsolationLevel,
    response_bytes: i32,
) -> FetchRequest {
    let partition = |name: &PartitionName| {
        let (offset, bytes) = offset_and_limit(name);
        let requested = FetchPartition::default().with_partition(name.partition).with_log_start_offset(STORED_BATCHES);
        requested.with_fetch_offset(offset).with_partition_max_bytes(bytes)
    };
    let topics = by_topic(names).map(|(topic, names)| {
        FetchTopic::default().with_topic(text(topic).into()).with_partitions(names.iter().map(partition).collect())
    });
    FetchRequest::default()
        .with_replica_id(CONSUMER)
        .with_max_bytes(response_bytes)
        .with_isolation_level(visible as i8)
        .with_session_epoch(-1)
        .with_topics(topics.collect())
}

/// How long to wait after a response that is empty because of a quota. This is not an error, and does not count against
/// the retry deadline.
pub(crate) fn throttle_time(response: &FetchResponse) -> Option<Duration> {
    let is_throttled = response.throttle_time_ms > 0 && response.error_code == 0 && response.responses.is_empty();
    is_throttled.then(|| Duration::from_millis(response.throttle_time_ms.unsigned_abs().into()))
}

/// The error after [`THROTTLED_TIME_MAX`] without records.
pub(crate) fn throttle_timeout_error() -> ClientError {
    let why = "the consumer_byte_rate quota has blocked all fetches for five minutes; increase the quota".into();
    ClientError::Unavailable { code: ErrorCode::ThrottlingQuotaExceeded, why }
}

pub(crate) fn fetched(response: FetchResponse) -> ByPartition<Option<FetchedBatches>> {
    let mut found = BTreeMap::new();
    for topic in response.responses {
        for one in topic.partitions {
            let name = PartitionName::new(&topic.topic, one.partition_index);
            found.insert(name.clone(), FetchedBatches::of(one, name));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fetch_request_keeps_the_partition_order_and_does_not_wait() {
        let names = [PartitionName::new("b", 1), PartitionName::new("a", 0), PartitionName::new("b", 0)];
        let request = fetch_request(&names, |name| (i64::from(name.partition) + 7, 10), IsolationLevel::Committed, 30);
        let partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
        assert_eq!(Vec::from_iter(partitions.map(|it| it.fetch_offset)), [8, 7, 7]);
        assert_eq!([request.max_wait_ms, request.min_bytes, request.max_bytes], [0, 0, 30]);
    }
}
