//! A client of any Kafka cluster since 2.4: what a command reads and writes, with patience for leaders that change.
//!
//! Invariants: every request has a deadline; a passing error is waited out for [`PATIENCE`] at most, then it is the
//! caller's. A batch that is sent twice is stored once: it has a producer id and a sequence number.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    BrokerId, FetchRequest, FindCoordinatorRequest, GroupId, InitProducerIdRequest, ListOffsetsRequest,
    MetadataRequest, OffsetCommitRequest, OffsetFetchRequest, ProduceRequest, TopicName,
};
use kafka_protocol::protocol::{Request, StrBytes};

use super::letters::FetchedLetters;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, PartitionIndex, ProducerId};
use ottla_peer::{Address, Connector, Peer, PeerFailed};

/// How long errors that pass are waited out.
const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(200);
const TIMEOUT: Duration = Duration::from_secs(30);
const FETCH_BYTES: i32 = 1 << 20;
/// How long a commit is kept: a hundred years, where the broker's default is a week.
const RETENTION_MS: i64 = 100 * 365 * 24 * 3600 * 1000;
/// The last version of OffsetCommit that can name a retention.
const COMMIT_VERSION: i16 = 4;
const EARLIEST: i64 = -2;
const LATEST: i64 = -1;

/// What a fetch returns, by the number of its isolation level.
#[derive(Clone, Copy)]
pub enum Visible {
    Everything = 0,
    /// What lies before the first open transaction.
    Committed = 1,
}

/// Why a request has no result.
pub enum AskFailure {
    /// It may have one later.
    Passing(String),
    Lasting(String),
}

impl From<PeerFailed> for AskFailure {
    fn from(failed: PeerFailed) -> AskFailure {
        AskFailure::Passing(failed.to_string())
    }
}

/// A client of a cluster.
pub struct Cluster {
    connector: Connector,
    client_id: &'static str,
    /// The addresses to begin with, and to fall back to.
    bootstrap: Vec<Address>,
    nodes: BTreeMap<i32, Peer>,
    /// The node that has answered last what any node can answer.
    answering: Option<Peer>,
    /// The leader of each partition of a topic; `None`: there is no such topic.
    topics: BTreeMap<String, Option<Vec<i32>>>,
    /// The group that was asked for last, and its coordinator.
    coordinator: Option<(String, Peer)>,
    producer: Option<ProducerId>,
    sequences: BTreeMap<(String, PartitionIndex), i32>,
}

impl Cluster {
    pub fn new(connector: Connector, bootstrap: Vec<Address>, client_id: &'static str) -> Cluster {
        Cluster {
            connector,
            client_id,
            bootstrap,
            nodes: BTreeMap::new(),
            answering: None,
            topics: BTreeMap::new(),
            coordinator: None,
            producer: None,
            sequences: BTreeMap::new(),
        }
    }

    /// Asks until there is a result or an error that lasts.
    pub async fn insist<T>(
        &mut self,
        mut ask: impl AsyncFnMut(&mut Cluster) -> Result<T, AskFailure>,
    ) -> Result<T, String> {
        let env = self.connector.env().clone();
        let deadline = env.now() + PATIENCE;
        loop {
            match ask(self).await {
                Ok(result) => return Ok(result),
                Err(AskFailure::Lasting(why)) => return Err(why),
                Err(AskFailure::Passing(why)) if env.now() >= deadline => {
                    return Err(format!("{why}; tried for {} seconds", PATIENCE.as_secs()));
                }
                Err(AskFailure::Passing(_)) => {
                    self.topics.clear();
                    self.coordinator = None;
                    env.sleep(PAUSE).await;
                }
            }
        }
    }

    /// The number of partitions of a topic; `None` if it does not exist.
    pub async fn partitions(&mut self, topic: &str) -> Result<Option<usize>, String> {
        self.insist(async |cluster| Ok(cluster.leaders(topic).await?.map(Vec::len))).await
    }

    async fn leaders(&mut self, topic: &str) -> Result<Option<&Vec<i32>>, AskFailure> {
        if !self.topics.contains_key(topic) {
            let found = self.look_up(topic).await?;
            self.topics.insert(topic.to_owned(), found);
        }
        Ok(self.topics.get(topic).and_then(Option::as_ref))
    }

    /// Asks one node after the other until one answers: those that are known, then those to begin with.
    pub async fn ask_any<Q: Request>(&mut self, version: i16, request: &Q) -> Result<Q::Response, AskFailure> {
        let known = self.nodes.values().cloned();
        let first = self.bootstrap.iter().map(|address| self.connector.peer(address.clone(), self.client_id));
        let peers: Vec<Peer> = self.answering.take().into_iter().chain(known).chain(first).collect();
        let mut failures = BTreeMap::new();
        for peer in peers {
            let Entry::Vacant(failure) = failures.entry(peer.address().to_string()) else { continue };
            match peer.call(version, request, TIMEOUT).await {
                Ok(answer) => {
                    self.answering = Some(peer);
                    return Ok(answer);
                }
                Err(failed) => drop(failure.insert(failed.to_string())),
            }
        }
        Err(AskFailure::Passing(failures.into_values().collect::<Vec<_>>().join("; ")))
    }

    /// Asks for the leaders of a topic.
    async fn look_up(&mut self, topic: &str) -> Result<Option<Vec<i32>>, AskFailure> {
        let request = MetadataRequest::default()
            .with_topics(Some(vec![MetadataRequestTopic::default().with_name(Some(topic_name(topic)))]))
            .with_allow_auto_topic_creation(false);
        let answer = self.ask_any(9, &request).await?;
        self.nodes = answer
            .brokers
            .iter()
            .map(|broker| {
                let port = u16::try_from(broker.port).unwrap_or(0);
                let address = Address { host: broker.host.to_string(), port };
                let known = self.nodes.get(&broker.node_id.0).filter(|peer| *peer.address() == address);
                let peer = known.cloned().unwrap_or_else(|| self.connector.peer(address, self.client_id));
                (broker.node_id.0, peer)
            })
            .collect();
        let found = answer.topics.into_iter().next();
        let found = found.ok_or_else(|| AskFailure::Lasting(format!("{topic}: the broker says nothing of it")))?;
        match ErrorCode::from_code(found.error_code) {
            ErrorCode::None | ErrorCode::ReplicaNotAvailable => {}
            ErrorCode::UnknownTopicOrPartition => return Ok(None),
            code => check(code, topic)?,
        }
        let mut leaders: Vec<(i32, i32)> =
            found.partitions.iter().map(|partition| (partition.partition_index, partition.leader_id.0)).collect();
        leaders.sort_unstable();
        Ok(Some(leaders.into_iter().map(|(_, leader)| leader).collect()))
    }

    /// Asks the leader of a partition.
    pub async fn ask_leader<Q: Request>(
        &mut self,
        (topic, partition): (&str, PartitionIndex),
        version: i16,
        request: &Q,
    ) -> Result<Q::Response, AskFailure> {
        let place = usize::try_from(partition).unwrap_or(usize::MAX);
        let leader = self.leaders(topic).await?.and_then(|leaders| leaders.get(place).copied());
        let leader = leader.ok_or_else(|| AskFailure::Lasting(format!("{topic}-{partition} does not exist")))?;
        let leader = self.nodes.get(&leader);
        let leader = leader.ok_or_else(|| AskFailure::Passing(format!("{topic}-{partition} has no leader")))?.clone();
        Ok(leader.call(version, request, TIMEOUT).await?)
    }

    /// The first offset of a partition, and the end of what is committed.
    pub async fn ends(&mut self, topic: &str, partition: PartitionIndex) -> Result<(Offset, Offset), String> {
        Ok((self.offset_at(topic, partition, EARLIEST).await?.0, self.offset_at(topic, partition, LATEST).await?.0))
    }

    /// The timestamp of the first record of a partition, if there is one.
    pub async fn first_timestamp(&mut self, topic: &str, partition: PartitionIndex) -> Result<Option<i64>, String> {
        Ok(Some(self.offset_at(topic, partition, 0).await?.1).filter(|timestamp_ms| *timestamp_ms >= 0))
    }

    /// Offset and timestamp of the first record at or after a time.
    async fn offset_at(&mut self, topic: &str, partition: PartitionIndex, at: i64) -> Result<(Offset, i64), String> {
        let asked = ListOffsetsPartition::default()
            .with_partition_index(partition)
            .with_current_leader_epoch(-1)
            .with_timestamp(at);
        let asked = ListOffsetsTopic::default().with_name(topic_name(topic)).with_partitions(vec![asked]);
        let request = ListOffsetsRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_isolation_level(Visible::Committed as i8)
            .with_topics(vec![asked]);
        self.insist(async |cluster| {
            let answer = cluster.ask_leader((topic, partition), 4, &request).await?;
            let found = answer.topics.iter().flat_map(|topic| &topic.partitions).next();
            let found = found.ok_or_else(|| unanswered(topic, partition))?;
            check(ErrorCode::from_code(found.error_code), &format!("{topic}-{partition}"))?;
            Ok((found.offset, found.timestamp))
        })
        .await
    }

    /// Records from an offset on. `None`: the partition does not have that offset any more.
    pub async fn fetch(
        &mut self,
        topic: &str,
        partition: PartitionIndex,
        from: Offset,
        visible: Visible,
    ) -> Result<Option<FetchedLetters>, String> {
        let asked = FetchPartition::default()
            .with_partition(partition)
            .with_current_leader_epoch(-1)
            .with_fetch_offset(from)
            .with_log_start_offset(-1)
            .with_partition_max_bytes(FETCH_BYTES);
        let asked = FetchTopic::default().with_topic(topic_name(topic)).with_partitions(vec![asked]);
        let request = FetchRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_max_wait_ms(500)
            .with_min_bytes(1)
            .with_max_bytes(FETCH_BYTES)
            .with_isolation_level(visible as i8)
            .with_session_epoch(-1)
            .with_topics(vec![asked]);
        self.insist(async |cluster| {
            let answer = cluster.ask_leader((topic, partition), 11, &request).await?;
            let found = answer.responses.into_iter().flat_map(|topic| topic.partitions).next();
            let found = found.ok_or_else(|| unanswered(topic, partition))?;
            let code = ErrorCode::from_code(found.error_code);
            if code == ErrorCode::OffsetOutOfRange {
                return Ok(None);
            }
            check(code, &format!("{topic}-{partition}"))?;
            let aborted = found.aborted_transactions.unwrap_or_default();
            let aborted = aborted.iter().map(|one| (one.producer_id.0, one.first_offset)).collect();
            let unstable = found.last_stable_offset..found.high_watermark;
            Ok(Some(FetchedLetters { records: found.records.unwrap_or_default(), aborted, unstable }))
        })
        .await
    }

    /// Who sends, and the sequence number of the next record to a partition.
    pub async fn producer(&mut self, topic: &str, partition: PartitionIndex) -> Result<(ProducerId, i32), String> {
        let id = match self.producer {
            Some(id) => id,
            None => {
                let request = InitProducerIdRequest::default().with_transactional_id(None);
                let id = self
                    .insist(async |cluster| {
                        let answer = cluster.ask_any(1, &request).await?;
                        check(ErrorCode::from_code(answer.error_code), "a producer id")?;
                        Ok(answer.producer_id.0)
                    })
                    .await?;
                *self.producer.insert(id)
            }
        };
        Ok((id, self.sequences.get(&(topic.to_owned(), partition)).copied().unwrap_or(0)))
    }

    /// Stores a batch of `count` records on all replicas in sync. The inner error is that of these very records.
    pub async fn produce(
        &mut self,
        (topic, partition): (&str, PartitionIndex),
        batch: &Bytes,
        count: i32,
    ) -> Result<Result<(), ErrorCode>, String> {
        let data = PartitionProduceData::default().with_index(partition).with_records(Some(batch.clone()));
        let data = TopicProduceData::default().with_name(topic_name(topic)).with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_transactional_id(None)
            .with_acks(-1)
            .with_timeout_ms(TIMEOUT.as_millis() as i32)
            .with_topic_data(vec![data]);
        let stored = self.insist(async |cluster| {
            let answer = cluster.ask_leader((topic, partition), 7, &request).await?;
            let found = answer.responses.iter().flat_map(|topic| &topic.partition_responses).next();
            let code = ErrorCode::from_code(found.ok_or_else(|| unanswered(topic, partition))?.error_code);
            match code {
                ErrorCode::DuplicateSequenceNumber => Ok(Ok(())),
                ErrorCode::MessageTooLarge
                | ErrorCode::RecordListTooLarge
                | ErrorCode::InvalidRecord
                | ErrorCode::InvalidTimestamp => Ok(Err(code)),
                _ => check(code, &format!("{topic}-{partition}")).map(Ok),
            }
        });
        let stored = stored.await?;
        if stored.is_ok() {
            let next = self.sequences.entry((topic.to_owned(), partition)).or_default();
            *next = next.checked_add(count).unwrap_or(0);
        }
        Ok(stored)
    }

    /// Asks the coordinator of a group.
    pub async fn ask_coordinator<Q: Request>(
        &mut self,
        group: &str,
        version: i16,
        request: &Q,
    ) -> Result<Q::Response, AskFailure> {
        if self.coordinator.as_ref().is_none_or(|(known, _)| known != group) {
            let find = FindCoordinatorRequest::default().with_key(text(group));
            let found = self.ask_any(2, &find).await?;
            check(ErrorCode::from_code(found.error_code), &format!("group {group}"))?;
            let address = Address { host: found.host.to_string(), port: u16::try_from(found.port).unwrap_or(0) };
            self.coordinator = Some((group.to_owned(), self.connector.peer(address, self.client_id)));
        }
        match &self.coordinator {
            Some((_, coordinator)) => Ok(coordinator.call(version, request, TIMEOUT).await?),
            None => Err(AskFailure::Passing(format!("group {group} has no coordinator"))),
        }
    }

    /// Offset and metadata that a group has committed; -1 if there are none.
    pub async fn committed(
        &mut self,
        group: &str,
        topic: &str,
        partition: PartitionIndex,
    ) -> Result<(Offset, String), String> {
        let asked = OffsetFetchRequestTopic::default().with_name(topic_name(topic));
        let asked = asked.with_partition_indexes(vec![partition]);
        let request = OffsetFetchRequest::default().with_group_id(GroupId(text(group))).with_topics(Some(vec![asked]));
        self.insist(async |cluster| {
            let answer = cluster.ask_coordinator(group, 5, &request).await?;
            check(ErrorCode::from_code(answer.error_code), &format!("group {group}"))?;
            let found = answer.topics.iter().flat_map(|topic| &topic.partitions).next();
            let found = found.ok_or_else(|| unanswered(topic, partition))?;
            check(ErrorCode::from_code(found.error_code), &format!("group {group}: {topic}-{partition}"))?;
            Ok((found.committed_offset, found.metadata.as_deref().unwrap_or_default().to_owned()))
        })
        .await
    }

    /// Commits an offset with its metadata, for a group without members. It does not expire.
    pub async fn commit(
        &mut self,
        group: &str,
        (topic, partition): (&str, PartitionIndex),
        (offset, metadata): (Offset, &str),
    ) -> Result<(), String> {
        let committed = OffsetCommitRequestPartition::default()
            .with_partition_index(partition)
            .with_committed_offset(offset)
            .with_committed_metadata(Some(text(metadata)));
        let committed =
            OffsetCommitRequestTopic::default().with_name(topic_name(topic)).with_partitions(vec![committed]);
        let request = OffsetCommitRequest::default()
            .with_group_id(GroupId(text(group)))
            .with_generation_id_or_member_epoch(-1)
            .with_retention_time_ms(RETENTION_MS)
            .with_topics(vec![committed]);
        self.insist(async |cluster| {
            let answer = cluster.ask_coordinator(group, COMMIT_VERSION, &request).await?;
            let found = answer.topics.iter().flat_map(|topic| &topic.partitions).next();
            let found = found.ok_or_else(|| unanswered(topic, partition))?;
            check(ErrorCode::from_code(found.error_code), &format!("group {group}: {topic}-{partition}"))
        })
        .await
    }
}

/// Sorts an error: does it pass?
pub fn check(code: ErrorCode, what: &str) -> Result<(), AskFailure> {
    let why = || format!("{what}: {}", code.name());
    match code {
        ErrorCode::None => Ok(()),
        ErrorCode::LeaderNotAvailable
        | ErrorCode::NotLeaderOrFollower
        | ErrorCode::RequestTimedOut
        | ErrorCode::ReplicaNotAvailable
        | ErrorCode::NetworkException
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator
        | ErrorCode::NotController
        | ErrorCode::OffsetNotAvailable
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::NotEnoughReplicasAfterAppend
        | ErrorCode::KafkaStorageError
        | ErrorCode::UnknownTopicOrPartition
        | ErrorCode::FencedLeaderEpoch
        | ErrorCode::UnknownLeaderEpoch => Err(AskFailure::Passing(why())),
        _ => Err(AskFailure::Lasting(why())),
    }
}

pub fn unanswered(topic: &str, partition: PartitionIndex) -> AskFailure {
    AskFailure::Passing(format!("{topic}-{partition}: the broker says nothing of it"))
}

pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub fn topic_name(name: &str) -> TopicName {
    TopicName(text(name))
}
