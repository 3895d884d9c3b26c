//! Behaviour probes, which run sequentially against one broker.

use bytes::Bytes;
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    ApiVersionsRequest, BrokerId, CreateTopicsRequest, DeleteTopicsRequest, FetchRequest, FindCoordinatorRequest,
    InitProducerIdRequest, ListOffsetsRequest, MetadataRequest, ProduceRequest, TopicName,
};
use kafka_protocol::protocol::Request;

use super::report::Check;
use super::{AdvertisedVersions, CLIENT_ID, TIMEOUT, Target};
use ottla_admin::nodes::NodeStatusRequest;
use ottla_base::error::ErrorCode;
use ottla_base::phrases::printable;
use ottla_client::{Connector, Destination, KafkaClient, RetryPolicy, text};
use ottla_records::batch::rebuild;
use ottla_records::{BatchBuilder, Codec};

/// The newest versions that identify topics by name rather than by ID.
const METADATA: i16 = 9;
const PRODUCE: i16 = 9;
const FETCH: i16 = 12;
const LIST_OFFSETS: i16 = 7;
const FIND_COORDINATOR: i16 = 3;
const CREATE_TOPICS: i16 = 5;
const DELETE_TOPICS: i16 = 5;
const INIT_PRODUCER_ID: i16 = 3;
const TIMEOUT_MS: i32 = 10_000;
const REPLICAS_MAX: usize = 3;

/// An observation; the error says what differs from Kafka.
type ProbeResult = Result<String, String>;

/// The probes and their results.
pub(super) struct Probes<'a> {
    pub connector: &'a Connector,
    /// Sends every request to the probed broker, without retries and in exactly the version that the probe specifies.
    pub client: KafkaClient,
    pub served: AdvertisedVersions,
    pub checks: Vec<Check>,
    pub cluster: Vec<(String, String)>,
    /// The replicas for the probe topic, with the probed broker first so that it is the leader. Empty to let the
    /// cluster choose.
    pub replicas: Vec<BrokerId>,
}

fn expect(code: i16, expected: ErrorCode) -> Result<(), String> {
    let name = ErrorCode::from_code(code);
    let wanted = expected.code();
    if code == wanted {
        Ok(())
    } else {
        Err(format!("the broker returned error code {code} ({name}), but Kafka returns error code {wanted}"))
    }
}

impl Probes<'_> {
    pub(super) async fn run(&mut self, target: &Target) {
        let outcome = self.cluster(target).await;
        self.note("The Metadata API returns the cluster's brokers", outcome);
        self.conditions().await;
        let outcome = self.unknown_version(target).await;
        self.note("An ApiVersions request with an unknown version gets a v0 response (KIP-511)", outcome);
        let outcome = self.order().await;
        self.note("Ordering of responses on one connection", outcome);
        let name = format!("ottla-doctor-{}", self.client.env().random_uuid());
        let outcome = self.unknown_topic(&name).await;
        self.note("Metadata for an unknown topic", outcome);
        if target.may_write {
            // FindCoordinator counts as a write, because it creates the offsets topic if that does not exist.
            let outcome = self.coordinator().await;
            self.note("FindCoordinator for a group", outcome);
            self.write(&name).await;
        }
    }

    fn note(&mut self, name: &str, outcome: ProbeResult) {
        self.checks.push(Check { name: name.to_owned(), outcome });
    }

    async fn call<Q: Request>(&mut self, version: i16, request: &Q) -> Result<Q::Response, String> {
        match self.served.get(&Q::KEY) {
            Some((min, max)) if (*min..=*max).contains(&version) => {
                Ok(self.client.send(Destination::Any, version, request).await?)
            }
            Some((min, max)) => Err(format!("version {version} is not supported (the broker supports {min}-{max})")),
            None => Err("the API is not supported".into()),
        }
    }

    async fn cluster(&mut self, target: &Target) -> ProbeResult {
        let request = MetadataRequest::default().with_topics(Some(Vec::new()));
        let response = self.call(METADATA, &request).await?;
        let id = response.cluster_id.as_deref().unwrap_or("none").to_owned();
        self.cluster.push(("cluster".into(), id));
        self.cluster.push(("controller".into(), response.controller_id.0.to_string()));
        for broker in &response.brokers {
            let rack = broker.rack.as_deref().map(|rack| format!(", rack {rack}")).unwrap_or_default();
            let address = format!("{}:{}{rack}", broker.host, broker.port);
            self.cluster.push((format!("broker {}", broker.node_id.0), address));
        }
        let brokers = response.brokers.len();
        // The broker may be reached under a different host name than it advertises.
        let at_port = response.brokers.iter().filter(|broker| broker.port == i32::from(target.address.port));
        let at_port: Vec<_> = at_port.collect();
        let probed = at_port.iter().find(|broker| at_port.len() == 1 || *broker.host == *target.address.host);
        if let Some(probed) = probed.filter(|_| brokers > 1) {
            let others = response.brokers.iter().map(|broker| broker.node_id).filter(|id| *id != probed.node_id);
            self.replicas = std::iter::once(probed.node_id).chain(others).take(REPLICAS_MAX).collect();
        }
        if brokers == 0 { Err("the response lists no brokers".into()) } else { Ok(format!("{brokers} broker(s)")) }
    }

    /// Records the broker's health conditions, if it is Ottla and reports them to this client. They do not count as
    /// differences from Kafka.
    async fn conditions(&mut self) {
        let client = self.client.with_retries(RetryPolicy::NEVER);
        let report = client.ask(Destination::Any, &NodeStatusRequest::default()).await;
        for it in report.ok().flatten().into_iter().flat_map(|report| report.own.conditions) {
            let line = format!("{}: {}. {}", it.text, it.details, it.solution);
            self.cluster.push(("condition".into(), printable(&line).into_owned()));
        }
    }

    /// Uses a separate connection, because some brokers close the connection on an unknown version.
    async fn unknown_version(&mut self, target: &Target) -> ProbeResult {
        let peer = self.connector.peer(target.address.clone(), CLIENT_ID);
        // The single byte ends a flexible header that has no tagged fields.
        let body = peer.call_raw(ApiVersionsRequest::KEY, 1000, Bytes::from_static(&[0]), TIMEOUT).await;
        let response = ottla_peer::decode::<ApiVersionsRequest>(0, body.map_err(|failed| failed.to_string())?);
        let response = response.map_err(|why| format!("cannot parse the response: {why}"))?;
        expect(response.error_code, ErrorCode::UnsupportedVersion)?;
        Ok(format!("error {}", response.error_code))
    }

    async fn order(&mut self) -> ProbeResult {
        let slow = MetadataRequest::default().with_topics(None);
        let quick = ApiVersionsRequest::default();
        // The connection fails if the responses arrive out of order.
        let (all, versions) = tokio::join!(
            biased;
            self.client.send(Destination::Any, METADATA, &slow),
            self.client.send(Destination::Any, 0, &quick)
        );
        let all = all?;
        versions?;
        self.cluster.push(("topics".into(), all.topics.len().to_string()));
        Ok("checked with two pipelined requests".into())
    }

    async fn unknown_topic(&mut self, name: &str) -> ProbeResult {
        let topic = MetadataRequestTopic::default().with_name(Some(TopicName(text(name))));
        let request = MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(false);
        let response = self.call(METADATA, &request).await?;
        let code = response.topics.first().map_or(0, |topic| topic.error_code);
        expect(code, ErrorCode::UnknownTopicOrPartition).map(|()| format!("error {code}"))
    }

    async fn coordinator(&mut self) -> ProbeResult {
        let request = FindCoordinatorRequest::default().with_key(text("ottla-doctor"));
        let response = self.call(FIND_COORDINATOR, &request).await?;
        match response.error_code {
            0 => Ok(format!("node {}", response.node_id.0)),
            // The offsets topic is being created; Kafka returns this on a new cluster.
            15 => Ok("not available yet".into()),
            code => Err(format!("error {code} ({})", ErrorCode::from_code(code))),
        }
    }

    async fn write(&mut self, name: &str) {
        let outcome = self.create(name).await;
        let created = outcome.is_ok();
        self.note("CreateTopics", outcome);
        if !created {
            return;
        }
        let mut end = 0;
        for codec in Codec::ALL {
            let outcome = self.round_trip(name, codec, end).await;
            end += i64::from(outcome.is_ok());
            self.note(&format!("Produce and Fetch, {codec:?}"), outcome);
        }
        let outcome = self.offsets(name, end).await;
        self.note("ListOffsets: earliest and latest", outcome);
        let outcome = self.idempotence(name, end).await;
        self.note("Idempotent producer", outcome);
        let outcome = self.corrupt(name).await;
        self.note("A Produce request with an invalid checksum is rejected", outcome);
        let outcome = self.delete(name).await;
        self.note("DeleteTopics", outcome);
    }

    async fn create(&mut self, name: &str) -> ProbeResult {
        let topic = CreatableTopic::default().with_name(TopicName(text(name))).with_replication_factor(-1);
        let assignment = CreatableReplicaAssignment::default().with_broker_ids(self.replicas.clone());
        let topic = match self.replicas.is_empty() {
            true => topic.with_num_partitions(1),
            false => topic.with_num_partitions(-1).with_assignments(vec![assignment]),
        };
        let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
        let response = self.call(CREATE_TOPICS, &request).await?;
        let code = response.topics.first().map_or(-1, |topic| topic.error_code);
        expect(code, ErrorCode::None)?;
        self.leader(name).await
    }

    /// Waits until the topic's leader serves it. The remaining probes require that leader to be the probed broker.
    async fn leader(&mut self, name: &str) -> ProbeResult {
        for _ in 0..100 {
            let topic = MetadataRequestTopic::default().with_name(Some(TopicName(text(name))));
            let response = self.call(METADATA, &MetadataRequest::default().with_topics(Some(vec![topic]))).await?;
            let partition = response.topics.first().and_then(|topic| topic.partitions.first());
            // As in Kafka, a broker may report itself as the leader shortly before it has opened the log.
            if let Some(partition) = partition.filter(|partition| partition.error_code == 0)
                && self.offsets(name, 0).await.is_ok()
            {
                return Ok(format!("{name}, leader {}", partition.leader_id.0));
            }
            self.client.env().sleep(std::time::Duration::from_millis(100)).await;
        }
        Err(format!("{name} has no available leader after 10 s"))
    }

    /// Builds a batch with one record. `producer` is (producer ID, sequence).
    fn batch(&self, codec: Codec, producer: Option<(i64, i32)>) -> Result<Bytes, String> {
        let now = self.client.env().wall_ms();
        let mut batch = BatchBuilder::new(now);
        batch.push(now, Some(b"key"), Some(&[b'v'; 500]), &[]);
        let batch = match producer {
            Some((id, sequence)) => batch.producer(id, 0, sequence),
            None => batch,
        };
        let plain = batch.build();
        if codec == Codec::None {
            return Ok(plain);
        }
        rebuild(&plain, codec, None).map_err(|e| e.to_string())
    }

    /// Produces a batch with acks=all, and returns the error code and the offset.
    async fn produce(&mut self, name: &str, batch: Bytes) -> Result<(i16, i64), String> {
        let partition = PartitionProduceData::default().with_records(Some(batch));
        let topic = TopicProduceData::default().with_name(TopicName(text(name))).with_partition_data(vec![partition]);
        let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(TIMEOUT_MS).with_topic_data(vec![topic]);
        let response = self.call(PRODUCE, &request).await?;
        let partition = response.responses.first().and_then(|topic| topic.partition_responses.first());
        partition
            .map(|found| (found.error_code, found.base_offset))
            .ok_or("the Produce response has no entry for the test partition".into())
    }

    async fn round_trip(&mut self, name: &str, codec: Codec, expected: i64) -> ProbeResult {
        let batch = self.batch(codec, None)?;
        let (code, offset) = self.produce(name, batch.clone()).await?;
        expect(code, ErrorCode::None)?;
        if offset != expected {
            return Err(format!("got offset {offset}, expected {expected}"));
        }
        let fetched = self.fetch(name, offset).await?;
        // The broker may overwrite the header fields before the checksum.
        let from = ottla_records::layout::CRC;
        if fetched.get(from..batch.len()) != batch.get(from..) {
            return Err("the fetched batch differs from the produced batch".into());
        }
        Ok(format!("{} bytes at offset {offset}", batch.len()))
    }

    async fn fetch(&mut self, name: &str, offset: i64) -> Result<Bytes, String> {
        let partition = FetchPartition::default().with_fetch_offset(offset).with_partition_max_bytes(1 << 20);
        let topic = FetchTopic::default().with_topic(TopicName(text(name))).with_partitions(vec![partition]);
        let request = FetchRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_max_wait_ms(5_000)
            .with_min_bytes(1)
            .with_max_bytes(1 << 20)
            .with_session_epoch(-1)
            .with_topics(vec![topic]);
        let response = self.call(FETCH, &request).await?;
        let partition = response.responses.first().and_then(|topic| topic.partitions.first());
        let partition = partition.ok_or("the Fetch response has no entry for the test partition")?;
        expect(partition.error_code, ErrorCode::None)?;
        partition.records.clone().ok_or("no records".into())
    }

    async fn offsets(&mut self, name: &str, end: i64) -> ProbeResult {
        let mut found = Vec::new();
        for timestamp in [-2, -1] {
            let partition = ListOffsetsPartition::default().with_timestamp(timestamp);
            let topic = ListOffsetsTopic::default().with_name(TopicName(text(name))).with_partitions(vec![partition]);
            let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
            let response = self.call(LIST_OFFSETS, &request).await?;
            let partition = response.topics.first().and_then(|topic| topic.partitions.first());
            let partition = partition.ok_or("the ListOffsets response has no entry for the test partition")?;
            expect(partition.error_code, ErrorCode::None)?;
            found.push(partition.offset);
        }
        if found == [0, end] { Ok(format!("0 and {end}")) } else { Err(format!("{found:?} instead of 0 and {end}")) }
    }

    async fn idempotence(&mut self, name: &str, end: i64) -> ProbeResult {
        let request =
            InitProducerIdRequest::default().with_transactional_id(None).with_transaction_timeout_ms(TIMEOUT_MS);
        let mut backoff = RetryPolicy { timeout: TIMEOUT, ..RetryPolicy::DEFAULT }.begin(self.connector.env());
        let mut response = self.call(INIT_PRODUCER_ID, &request).await?;
        // Kafka returns this error until it has its first block of producer IDs.
        while response.error_code == ErrorCode::CoordinatorLoadInProgress.code() && backoff.wait().await {
            response = self.call(INIT_PRODUCER_ID, &request).await?;
        }
        expect(response.error_code, ErrorCode::None)?;
        let id = response.producer_id.0;
        let batch = self.batch(Codec::None, Some((id, 0)))?;
        for what in ["first attempt", "retry"] {
            let (code, offset) = self.produce(name, batch.clone()).await?;
            expect(code, ErrorCode::None).map_err(|why| format!("{what}: {why}"))?;
            if offset != end {
                return Err(format!("{what}: got offset {offset}, expected {end}"));
            }
        }
        let gap = self.batch(Codec::None, Some((id, 5)))?;
        let (code, _) = self.produce(name, gap).await?;
        expect(code, ErrorCode::OutOfOrderSequenceNumber).map_err(|why| format!("sequence gap: {why}"))?;
        Ok("a duplicate batch is written only once, and a sequence gap is rejected".into())
    }

    async fn corrupt(&mut self, name: &str) -> ProbeResult {
        let mut batch = self.batch(Codec::None, None)?.to_vec();
        if let Some(last) = batch.last_mut() {
            *last ^= 1;
        }
        let (code, _) = self.produce(name, batch.into()).await?;
        expect(code, ErrorCode::CorruptMessage).map(|()| format!("error {code}"))
    }

    async fn delete(&mut self, name: &str) -> ProbeResult {
        let request = match self.served.get(&DeleteTopicsRequest::KEY) {
            Some((_, max)) if *max < 6 => DeleteTopicsRequest::default().with_topic_names(vec![TopicName(text(name))]),
            _ => {
                let topic = DeleteTopicState::default().with_name(Some(TopicName(text(name))));
                DeleteTopicsRequest::default().with_topics(vec![topic])
            }
        };
        let version = if request.topics.is_empty() { DELETE_TOPICS } else { DELETE_TOPICS + 1 };
        let response = self.call(version, &request.with_timeout_ms(TIMEOUT_MS)).await?;
        let code = response.responses.first().map_or(-1, |topic| topic.error_code);
        expect(code, ErrorCode::None).map(|()| name.to_owned())
    }
}
