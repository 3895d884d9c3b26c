//! Reads many partitions without a group. It sends one fetch per leader, and keeps the next fetch in flight while the
//! caller processes the previous one. It follows leader changes and new partitions, and waits for brokers that are
//! down.
//!
//! Invariants: a partition's batches are delivered once and in order, because a response is accepted only for a
//! partition that is still at the requested offset. At most one response per leader is buffered for the caller.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{ControlFlow, Range};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kafka_protocol::messages::MetadataResponse;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::client::KafkaClient;
use crate::consumer::TopicSubscription;
use crate::error::{BrokerAddress, ClientError};
use crate::fetcher::{EARLIEST, FetchedBatches, IsolationLevel, LATEST};
use crate::leaders::PartitionName;
use crate::metadata::advertised;
use crate::retry::{RetryPolicy, is_retriable};
use ottla_base::error::ErrorCode;
use ottla_base::ids::Offset;
use ottla_records::{BatchError, BatchHeader, BatchRecordSelection, Record, crc_matches, records, visit_records};

/// The maximum size of one response, across all its partitions.
const RESPONSE_BYTES: i32 = 4 << 20;
/// How often topic metadata is refreshed: normally, and while a partition has no leader. Each listed partition adds a
/// millisecond to the normal interval.
const METADATA_INTERVAL: Duration = Duration::from_secs(2);
const REPAIR_INTERVAL: Duration = Duration::from_millis(250);
/// A partition that keeps failing for longer than this triggers a warning.
const WARN_AFTER: Duration = Duration::from_secs(3);
/// A batch with more records is read as a stream.
const HELD_RECORDS_MAX: i32 = 200_000;

/// The offsets that are still to be read in a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReadRange {
    /// The next offset to read. If the log starts later, reading begins at the log start.
    pub next: Offset,
    /// The exclusive end offset. With `None`, the reader waits for new records.
    pub end: Option<Offset>,
}

/// An event that a reader returns to its caller.
pub enum TopicReaderEvent {
    Records(Vec<FetchedRun>),
    /// A message about records that were missed, or about a partition that the reader is waiting for.
    Warning(String),
}

/// The data that one fetch returned for one partition.
pub struct FetchedRun {
    pub source: PartitionName,
    batches: Vec<(BatchHeader, Bytes)>,
    offsets: Range<Offset>,
}

/// A multi-partition reader. Dropping it cancels its requests.
pub struct TopicReader {
    client: KafkaClient,
    visible: IsolationLevel,
    /// The topics whose newly discovered partitions are read from the start.
    growth: Option<TopicSubscription>,
    places: BTreeMap<PartitionName, PartitionReadState>,
    topic_ids: BTreeMap<String, u128>,
    /// The leaders with a fetch in flight.
    busy: BTreeSet<BrokerAddress>,
    requests: FuturesUnordered<JoinHandle<ReaderReply>>,
    /// When to request metadata next. `None` while a request is in flight.
    refresh_at: Option<Instant>,
    has_warned: bool,
    /// Events from the last response that the caller has not taken yet.
    changes: VecDeque<TopicReaderEvent>,
}

struct PartitionReadState {
    range: ReadRange,
    leader: Option<BrokerAddress>,
    /// When the partition started failing, and the last error.
    trouble: Option<(Instant, ClientError)>,
}

enum ReaderReply {
    Metadata(Result<Box<MetadataResponse>, ClientError>),
    /// The requested offset and the response for each partition.
    Fetch(BrokerAddress, Vec<(PartitionName, Offset, Result<PartitionReply, ClientError>)>),
}

enum PartitionReply {
    Batches(FetchedBatches),
    /// The offset is out of range, and this is the nearest in the log.
    Nearest(Offset),
}

impl FetchedRun {
    /// Passes the records to `visit` until it returns `Break`. The error message includes the partition and the offset.
    pub fn visit<T>(
        &self,
        mut visit: impl FnMut(&BatchHeader, &Record) -> ControlFlow<T>,
    ) -> Result<Option<T>, String> {
        for (header, batch) in self.batches.iter().take_while(|(header, _)| header.base_offset < self.offsets.end) {
            let unreadable = |error| format!("{}, offset {}: {error}", self.source, header.base_offset);
            if !crc_matches(batch) {
                return Err(unreadable(BatchError::Record("batch checksum mismatch")));
            }
            let mut chosen = |record: &Record| match self.offsets.contains(&record.offset(header)) {
                true => visit(header, record),
                false => ControlFlow::Continue(()),
            };
            // Records that are decoded all at once share their batch's memory.
            let held =
                if header.records_count <= HELD_RECORDS_MAX { records(batch) } else { Err(BatchError::TooLarge) };
            let broken_off = match held {
                Err(BatchError::TooLarge) => {
                    visit_records(batch, &BatchRecordSelection::since(0), |record| chosen(&record))
                }
                held => held.map(|held| held.iter().try_for_each(chosen).break_value()),
            };
            if let Some(outcome) = broken_off.map_err(unreadable)? {
                return Ok(Some(outcome));
            }
        }
        Ok(None)
    }
}

impl TopicReader {
    /// Creates a reader for the given ranges, and for any other partitions that the topics in `growth` have now or gain
    /// later.
    pub fn new(
        client: &KafkaClient,
        visible: IsolationLevel,
        ranges: BTreeMap<PartitionName, ReadRange>,
        growth: Option<TopicSubscription>,
    ) -> TopicReader {
        let unread = ranges.into_iter().filter(|(_, range)| !range.is_read());
        TopicReader {
            client: client.with_retries(RetryPolicy::NEVER),
            visible,
            growth,
            places: unread.map(|(name, range)| (name, PartitionReadState::new(range))).collect(),
            topic_ids: BTreeMap::new(),
            busy: BTreeSet::new(),
            requests: FuturesUnordered::new(),
            refresh_at: Some(client.env().now()),
            has_warned: false,
            changes: VecDeque::new(),
        }
    }

    /// Waits for the next event. Returns `None` when every range has been read. Only non-retriable errors are returned.
    /// The call is cancel safe at any await.
    pub async fn news(&mut self) -> Result<Option<TopicReaderEvent>, ClientError> {
        loop {
            self.start_requests();
            if !self.changes.is_empty() || (self.places.is_empty() && self.growth.is_none()) {
                return Ok(self.changes.pop_front());
            }
            let env = self.client.env();
            let reply = tokio::select! {
                biased;
                Some(reply) = self.requests.next() => reply,
                () = env.sleep_until(self.refresh_at.unwrap_or_else(|| env.now() + METADATA_INTERVAL)) => continue,
            };
            match reply.map_err(|error| ClientError::Invalid(error.to_string()))? {
                ReaderReply::Metadata(response) => self.apply_metadata(response)?,
                ReaderReply::Fetch(leader, replies) => self.fetched(&leader, replies)?,
            }
        }
    }

    /// Explains why some records may not have been delivered: a partition is failing, or its range has not been fully
    /// read.
    pub fn shortfall(&self) -> Option<String> {
        let unread = || {
            let (name, place) = self.places.iter().find(|(_, place)| place.range.end.is_some())?;
            Some(format!("{name} was read only up to offset {}", place.range.next))
        };
        self.trouble(Duration::ZERO).or_else(unread)
    }

    fn trouble(&self, lasting: Duration) -> Option<String> {
        let now = self.client.env().now();
        self.places.iter().find_map(|(name, place)| {
            let (_, error) = place.trouble.as_ref().filter(|(since, _)| *since + lasting <= now)?;
            Some(format!("cannot read {name}: {}", String::from(error.clone())))
        })
    }

    fn start_requests(&mut self) {
        let env = self.client.env();
        if self.refresh_at.take_if(|at| *at <= env.now()).is_some() {
            let read = || TopicSubscription::Listed(self.places.keys().map(|name| name.topic.clone()).collect());
            let client = self.client.clone();
            let topics = self.growth.clone().unwrap_or_else(read);
            let watch = async move { client.metadata(topics.names().as_deref()).await.map(Box::new) };
            self.requests.push(env.spawn(async move { ReaderReply::Metadata(watch.await) }));
        }
        let mut led = BTreeMap::<_, BTreeMap<_, _>>::new();
        for (name, place) in &self.places {
            if let Some(leader) = place.leader.as_ref().filter(|leader| !self.busy.contains(leader)) {
                led.entry(leader).or_default().insert(name.clone(), place.range.next);
            }
        }
        for (leader, offsets) in led {
            self.busy.insert(leader.clone());
            self.requests.push(env.spawn(fetch(self.client.clone(), leader.clone(), offsets, self.visible)));
        }
    }

    fn fetched(
        &mut self,
        leader: &BrokerAddress,
        replies: Vec<(PartitionName, Offset, Result<PartitionReply, ClientError>)>,
    ) -> Result<(), ClientError> {
        self.busy.remove(leader);
        let mut runs = Vec::new();
        let now = self.client.env().now();
        for (name, from, reply) in replies {
            let is_current =
                |place: &&mut PartitionReadState| place.range.next == from && place.leader.as_ref() == Some(leader);
            let Some(place) = self.places.get_mut(&name).filter(is_current) else { continue };
            match reply {
                Ok(PartitionReply::Batches(found)) => {
                    let (batches, next) = found.data(from).map_err(|why| ClientError::Unavailable {
                        code: ErrorCode::CorruptMessage,
                        why: format!("{name}, {why}"),
                    })?;
                    place.range.next = next;
                    place.trouble = None;
                    if !batches.is_empty() {
                        let offsets = from..place.range.end.unwrap_or(Offset::MAX);
                        runs.push(FetchedRun { source: name.clone(), batches, offsets });
                    }
                }
                Ok(PartitionReply::Nearest(offset)) => {
                    let why = format!("offset {from} is out of range for partition {name}");
                    if offset < from && place.range.end.is_some() {
                        return Err(ClientError::Unavailable { code: ErrorCode::OffsetOutOfRange, why });
                    } else if from > 0 && offset != from {
                        self.changes
                            .push_back(TopicReaderEvent::Warning(format!("{why}; continuing at offset {offset}")));
                    }
                    place.range.next = offset;
                }
                Err(error) if is_retriable(error.code()) => {
                    place.fail(now, error);
                    self.refresh_at = self.refresh_at.map(|at| at.min(now + REPAIR_INTERVAL));
                }
                Err(error) => return Err(error),
            }
            if place.range.is_read() {
                self.places.remove(&name);
            }
        }
        self.changes.extend((!runs.is_empty()).then_some(TopicReaderEvent::Records(runs)));
        Ok(())
    }

    /// Applies the leaders and new partitions from a Metadata response.
    fn apply_metadata(&mut self, response: Result<Box<MetadataResponse>, ClientError>) -> Result<(), ClientError> {
        let now = self.client.env().now();
        let mut interval = METADATA_INTERVAL;
        match response {
            Ok(response) => {
                let brokers = response.brokers.iter();
                let brokers = brokers.map(|it| (it.node_id.0, advertised(it.node_id.0, &it.host, it.port))).collect();
                for topic in &response.topics {
                    self.apply_topic_metadata(topic, &brokers)?;
                    interval += Duration::from_millis(topic.partitions.len() as u64);
                }
            }
            Err(error) if is_retriable(error.code()) => {
                let unled = self.places.values_mut().filter(|place| place.leader.is_none());
                unled.for_each(|place| place.fail(now, error.clone()));
            }
            Err(error) => return Err(error),
        }
        let is_unled = self.places.values().any(|place| place.leader.is_none());
        self.refresh_at = Some(now + if is_unled { REPAIR_INTERVAL } else { interval });
        let trouble = self.trouble(WARN_AFTER);
        if !std::mem::replace(&mut self.has_warned, trouble.is_some()) {
            self.changes.extend(trouble.map(|why| TopicReaderEvent::Warning(format!("{why}; retrying"))));
        }
        Ok(())
    }

    fn apply_topic_metadata(
        &mut self,
        topic: &MetadataResponseTopic,
        brokers: &BTreeMap<i32, BrokerAddress>,
    ) -> Result<(), ClientError> {
        let name = topic.name.as_ref().map_or("", |name| name.as_str());
        let now = self.client.env().now();
        let all = PartitionName::new(name, 0)..=PartitionName::new(name, i32::MAX);
        let grows = self.growth.as_ref().is_some_and(|growth| growth.includes(name, topic.is_internal));
        let first = self.places.range(all.clone()).next();
        if !grows && first.is_none() {
            return Ok(());
        }
        let has_end = first.is_some_and(|(_, place)| place.range.end.is_some());
        let code = ErrorCode::from_code(topic.error_code);
        let id = topic.topic_id.as_u128();
        if topic.error_code != 0 && !is_retriable(code) {
            return Err(ClientError::Unavailable { code, why: format!("{name}: {code}") });
        }
        let is_new = id != 0 && self.topic_ids.insert(name.to_owned(), id).is_some_and(|known| known != id);
        let is_missing = code == ErrorCode::UnknownTopicOrPartition;
        let deleted = || ClientError::Unavailable { code, why: format!("topic {name} was deleted") };
        if has_end && (is_new || is_missing) {
            return Err(deleted());
        } else if is_new {
            self.places.retain(|place, _| place.topic != name || (place.partition as usize) < topic.partitions.len());
            self.places.range_mut(all.clone()).for_each(|(_, place)| *place = PartitionReadState::new(ReadRange::ALL));
            self.changes.push_back(TopicReaderEvent::Warning(format!(
                "topic {name} was recreated; reading from the beginning"
            )));
        }
        for partition in &topic.partitions {
            let name = PartitionName::new(name, partition.partition_index);
            if grows {
                self.places.entry(name.clone()).or_insert_with(|| PartitionReadState::new(ReadRange::ALL));
            }
            self.places.entry(name).and_modify(|place| place.leader = brokers.get(&partition.leader_id.0).cloned());
        }
        for (_, place) in self.places.range_mut(all).filter(|(_, place)| place.leader.is_none()) {
            let unled = || ClientError::Unavailable { code: ErrorCode::LeaderNotAvailable, why: "no leader".into() };
            place.fail(now, if is_missing { deleted() } else { unled() });
        }
        Ok(())
    }
}

impl Drop for TopicReader {
    fn drop(&mut self) {
        self.requests.iter().for_each(JoinHandle::abort);
    }
}

impl ReadRange {
    const ALL: ReadRange = ReadRange { next: 0, end: None };

    fn is_read(&self) -> bool {
        self.end.is_some_and(|end| end <= self.next)
    }
}

impl PartitionReadState {
    fn new(range: ReadRange) -> PartitionReadState {
        PartitionReadState { range, leader: None, trouble: None }
    }

    /// Pauses the partition until metadata reports its leader again.
    fn fail(&mut self, now: Instant, error: ClientError) {
        let since = self.trouble.as_ref().map_or(now, |(since, _)| *since);
        self.leader = None;
        self.trouble = Some((since, error));
    }
}

async fn fetch(
    client: KafkaClient,
    leader: BrokerAddress,
    offsets: BTreeMap<PartitionName, Offset>,
    visible: IsolationLevel,
) -> ReaderReply {
    let found = client.fetch_from(leader.clone(), &offsets, visible, RESPONSE_BYTES).await;
    let outside = |time| {
        let outside = found.iter().filter(|(_, found)| matches!(found, Ok(None)));
        outside.map(|(name, _)| (name.clone(), time)).collect::<BTreeMap<_, _>>()
    };
    let starts = client.offsets_at(&outside(EARLIEST), IsolationLevel::Everything).await;
    let ends = client.offsets_at(&outside(LATEST), IsolationLevel::Everything).await;
    let replies = found.into_iter().map(|(name, found)| {
        let from = offsets[&name];
        let reply = found.and_then(|found| match found {
            Some(batches) => Ok(PartitionReply::Batches(batches)),
            None => Ok(PartitionReply::Nearest(from.min(ends[&name].clone()?).max(starts[&name].clone()?))),
        });
        (name, from, reply)
    });
    ReaderReply::Fetch(leader, replies.collect())
}
