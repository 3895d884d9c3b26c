//! Tests the client against a scripted two-broker cluster on an in-memory network.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable, Encodable};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::{
    Address, ClientError, CommittedOffset, Connector, Destination, IdempotentProducer, KafkaClient, Refusal,
    RetryPolicy, text,
};
use ottla_base::env::memory::MemoryNetwork;
use ottla_base::env::{Duplex, Env};
use ottla_base::error::ErrorCode;
use ottla_records::{BatchBuilder, BatchHeader, crc_matches};
use ottla_wire::frame::FrameBuffer;
use ottla_wire::header::{self, WireRequestHeader};
use ottla_wire::schema;

/// What the brokers do, and what they were asked. Broker `n` is the host `bn`; the one topic is `t`.
#[derive(Default)]
struct ScriptedCluster {
    /// The highest version of an API, where it is not 13.
    versions_max: BTreeMap<i16, i16>,
    /// Leads the one partition and coordinates every group.
    leader: i32,
    /// The error of every Produce.
    refusal: i16,
    /// So many Produce requests are stored, and their connections closed without a response.
    responses_to_lose: usize,
    producer_ids: i64,
    /// Producer id, epoch and base sequence of each stored batch.
    log: Vec<(i64, i16, i32)>,
    /// So many Produce requests are refused, because the leader has forgotten their producer.
    producers_to_forget: usize,
    /// Such as `b1 Metadata 12`.
    requests: Vec<String>,
}

type SharedCluster = Arc<Mutex<ScriptedCluster>>;

impl ScriptedCluster {
    /// The body of the response; `None` closes the connection.
    fn respond(&mut self, node: i32, head: &WireRequestHeader, mut body: Bytes) -> Option<BytesMut> {
        let version = head.version;
        let mut out = BytesMut::new();
        let name = schema::api_name(head.api_key).unwrap();
        self.requests.push(format!("b{node} {name} {version}"));
        let version_max = |key| self.versions_max.get(&key).copied().unwrap_or(13);
        let unless_leader = |code: ErrorCode| if node == self.leader { 0 } else { code.code() };
        let encoded = match name {
            "ApiVersions" if version > version_max(18) => {
                ApiVersionsResponse::default().with_error_code(ErrorCode::UnsupportedVersion.code()).encode(&mut out, 0)
            }
            "ApiVersions" => {
                let api = |key| ApiVersion::default().with_api_key(key).with_max_version(version_max(key));
                let apis = [0, 3, 8, 10, 18, 22].map(api).to_vec();
                ApiVersionsResponse::default().with_api_keys(apis).encode(&mut out, version)
            }
            "Metadata" => self.metadata().encode(&mut out, version),
            "FindCoordinator" => FindCoordinatorResponse::default()
                .with_node_id(BrokerId(self.leader))
                .with_host(text(&format!("b{}", self.leader)))
                .with_port(1)
                .encode(&mut out, version),
            "OffsetCommit" => {
                let result = OffsetCommitResponsePartition::default();
                let results = vec![result.with_error_code(unless_leader(ErrorCode::NotCoordinator))];
                let topic = OffsetCommitResponseTopic::default().with_partitions(results);
                OffsetCommitResponse::default().with_topics(vec![topic]).encode(&mut out, version)
            }
            "InitProducerId" => {
                self.producer_ids += 1;
                let response = InitProducerIdResponse::default().with_producer_id(ProducerId(self.producer_ids));
                response.encode(&mut out, version)
            }
            _ => {
                let mut code = unless_leader(ErrorCode::NotLeaderOrFollower).max(self.refusal);
                if self.producers_to_forget > 0 {
                    code = ErrorCode::UnknownProducerId.code();
                    self.producers_to_forget -= 1;
                }
                self.produce(code, &ProduceRequest::decode(&mut body, version).unwrap())?.encode(&mut out, version)
            }
        };
        encoded.unwrap();
        Some(out)
    }

    fn metadata(&self) -> MetadataResponse {
        let broker = |id| {
            MetadataResponseBroker::default().with_node_id(BrokerId(id)).with_host(text(&format!("b{id}"))).with_port(1)
        };
        let partition = MetadataResponsePartition::default().with_leader_id(BrokerId(self.leader));
        let topic = MetadataResponseTopic::default().with_name(Some(text("t").into())).with_partitions(vec![partition]);
        MetadataResponse::default().with_brokers(vec![broker(1), broker(2)]).with_topics(vec![topic])
    }

    fn produce(&mut self, code: i16, request: &ProduceRequest) -> Option<ProduceResponse> {
        let mut result = PartitionProduceResponse::default().with_error_code(code);
        if code == 0 {
            let batch = request.topic_data[0].partition_data[0].records.as_ref().unwrap();
            assert!(crc_matches(batch));
            let header = BatchHeader::parse(batch).unwrap();
            let id = (header.producer_id, header.producer_epoch, header.base_sequence);
            if !self.log.contains(&id) {
                self.log.push(id);
            }
            result.base_offset = self.log.iter().position(|stored| *stored == id).unwrap() as i64;
            if self.responses_to_lose > 0 {
                self.responses_to_lose -= 1;
                return None;
            }
        }
        let topic = TopicProduceResponse::default().with_partition_responses(vec![result]);
        Some(ProduceResponse::default().with_responses(vec![topic]))
    }
}

async fn serve(mut stream: Box<dyn Duplex>, node: i32, cluster: SharedCluster) {
    let mut incoming = FrameBuffer::new();
    while stream.read_buf(&mut incoming.room(1000)).await.is_ok_and(|count| count > 0) {
        while let Some(frame) = incoming.take(1 << 20).unwrap() {
            let (head, body) = header::parse(&frame).unwrap();
            let Some(body) = cluster.lock().respond(node, &head, body) else { return };
            let mut out = BytesMut::new();
            header::put_response(&mut out, head.api_key, head.version, head.correlation_id);
            let size = (out.len() + body.len()) as i32;
            stream.write_all(&[&size.to_be_bytes()[..], &out, &body].concat()).await.unwrap();
        }
    }
}

/// Two brokers of which the first leads, and a client whose first bootstrap address is dead.
async fn start() -> (SharedCluster, KafkaClient, MemoryNetwork) {
    let network = MemoryNetwork::new();
    let cluster = Arc::new(Mutex::new(ScriptedCluster { leader: 1, ..ScriptedCluster::default() }));
    for node in [1, 2] {
        let env = Env::simulated(1, 0, network.host(&format!("b{node}")));
        let cluster = cluster.clone();
        let listener = env.net().bind("", 1).await.unwrap();
        env.clone().spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                env.spawn(serve(stream, node, cluster.clone()));
            }
        });
    }
    let connector = Connector::plaintext(&Env::simulated(2, 0, network.host("client")));
    let bootstrap = ["dead", "b1"].map(|host| Address { host: host.into(), port: 1 });
    (cluster, KafkaClient::new(connector, bootstrap.to_vec(), "test"), network)
}

/// The requests since the last call.
fn requests(cluster: &SharedCluster) -> String {
    std::mem::take(&mut cluster.lock().requests).join(", ")
}

fn batch(records: usize) -> Bytes {
    let mut batch = BatchBuilder::new(0);
    (0..records).for_each(|_| batch.push(0, None, Some(b"value"), &[]));
    batch.build()
}

#[tokio::test(start_paused = true)]
async fn the_highest_common_version_is_used() {
    let (cluster, client, _) = start().await;
    cluster.lock().versions_max = BTreeMap::from([(3, 9), (18, 2)]);
    let request = MetadataRequest::default();
    client.metadata(None).await.unwrap();
    client.send(Destination::Any, 1..=5, &request).await.unwrap();
    assert_eq!(requests(&cluster), "b1 ApiVersions 3, b1 ApiVersions 0, b1 Metadata 9, b1 Metadata 5");
    let error = client.send(Destination::Any, 10..=12, &request).await.unwrap_err();
    assert_eq!(error.to_string(), "the broker at b1:1 supports Metadata versions 0-9, but this client requires 10-12");
    let error = client.reassignments().await.unwrap_err();
    assert!(error.to_string().starts_with("the broker at b1:1 does not support ListPartitionReassignments"), "{error}");
    cluster.lock().versions_max = BTreeMap::from([(3, 999)]);
    requests(&cluster);
    client.send(Destination::Any, 0..=i16::MAX, &request).await.unwrap();
    client.send(Destination::Node(ottla_base::ids::BrokerId(2)), 7, &request).await.unwrap();
    assert_eq!(requests(&cluster), "b1 ApiVersions 3, b1 Metadata 13, b1 Metadata 12, b2 Metadata 7");
}

#[tokio::test(start_paused = true)]
async fn a_rotating_client_leaves_a_broker_that_answers_with_errors() {
    let (cluster, client, _) = start().await;
    let client = client.rotating().await.unwrap();
    cluster.lock().leader = 2;
    requests(&cluster);
    let request = OffsetCommitRequest::default();
    let read = |response: OffsetCommitResponse| Refusal::check(response.topics[0].partitions[0].error_code, "t");
    for _ in 0..2 {
        client.call(Destination::Any, 8, &request, read).await.unwrap();
    }
    assert_eq!(requests(&cluster), "b1 OffsetCommit 8, b1 OffsetCommit 8, b2 OffsetCommit 8, b2 OffsetCommit 8");
}

#[tokio::test(start_paused = true)]
async fn a_leader_is_cached_until_it_moves() {
    let (cluster, client, _) = start().await;
    client.produce("t", 0, batch(1)).await.unwrap();
    requests(&cluster);
    cluster.lock().leader = 2;
    for _ in 0..2 {
        client.produce("t", 0, batch(1)).await.unwrap();
    }
    assert_eq!(requests(&cluster), "b1 Produce 12, b1 Metadata 12, b2 ApiVersions 3, b2 Produce 12, b2 Produce 12");
    let error = client.produce("t", 1, batch(1)).await.unwrap_err();
    assert_eq!((error.to_string(), requests(&cluster)), ("t-1 does not exist".into(), "b1 Metadata 12".into()));
}

#[tokio::test(start_paused = true)]
async fn a_coordinator_is_cached_until_it_moves() {
    let (cluster, client, _) = start().await;
    let offsets = [CommittedOffset { partition: 0, offset: 5, metadata: String::new() }];
    client.commit("g", "t", &offsets, Some(Duration::MAX)).await.unwrap();
    assert_eq!(requests(&cluster), "b1 ApiVersions 3, b1 FindCoordinator 3, b1 OffsetCommit 4");
    cluster.lock().leader = 2;
    client.commit("g", "t", &offsets, None).await.unwrap();
    assert_eq!(requests(&cluster), "b1 OffsetCommit 8, b1 FindCoordinator 3, b2 ApiVersions 3, b2 OffsetCommit 8");
}

#[tokio::test(start_paused = true)]
async fn a_client_outlives_its_bootstrap_broker() {
    let (cluster, client, network) = start().await;
    client.produce("t", 0, batch(1)).await.unwrap();
    network.cut("client", "b1");
    cluster.lock().leader = 2;
    client.with_request_timeout(Duration::from_secs(5)).produce("t", 0, batch(1)).await.unwrap();
    assert!(requests(&cluster).ends_with("b2 Metadata 12, b2 Produce 12"));
}

#[tokio::test(start_paused = true)]
async fn a_batch_whose_response_is_lost_is_stored_once() {
    let (cluster, client, _) = start().await;
    let mut producer = IdempotentProducer::new(client);
    cluster.lock().responses_to_lose = 2;
    assert_eq!(producer.send("t", 0, &batch(3)).await, Ok(0));
    assert_eq!(requests(&cluster).matches("Produce ").count(), 3);
    cluster.lock().refusal = ErrorCode::MessageTooLarge.code();
    let error = producer.send("t", 0, &batch(9)).await.unwrap_err();
    assert_eq!(error.to_string(), "broker 1 (b1:1) rejected Produce: t-0: MESSAGE_TOO_LARGE");
    cluster.lock().refusal = 0;
    assert_eq!(producer.send("t", 0, &batch(1)).await, Ok(1));
    assert_eq!(cluster.lock().log, [(1, 0, 0), (1, 0, 3)]);
    assert!(matches!(producer.send("t", 0, &batch(1)[..62]).await, Err(ClientError::Invalid(_))));
}

#[tokio::test(start_paused = true)]
async fn a_batch_after_an_unknown_outcome_is_not_taken_for_a_duplicate() {
    let (cluster, client, _) = start().await;
    let mut producer = IdempotentProducer::new(client.with_retries(RetryPolicy::NEVER));
    cluster.lock().responses_to_lose = 1;
    assert_eq!(producer.send("t", 0, &batch(1)).await.unwrap_err().code(), ErrorCode::NetworkException);
    assert_eq!(producer.send("t", 0, &batch(1)).await, Ok(1));
    assert_eq!(cluster.lock().log, [(1, 0, 0), (1, 1, 0)]);
}

#[tokio::test(start_paused = true)]
async fn a_producer_keeps_its_id_through_refusals() {
    let (cluster, client, _) = start().await;
    let mut producer = IdempotentProducer::new(client);
    assert_eq!(producer.send("t", 0, &batch(2)).await, Ok(0));
    assert!(matches!(producer.send("t", 7, &batch(1)).await, Err(ClientError::NoSuchPartition { .. })));
    assert_eq!(producer.send("t", 0, &batch(1)).await, Ok(1));
    cluster.lock().producers_to_forget = 1;
    assert_eq!(producer.send("t", 0, &batch(1)).await, Ok(2));
    assert_eq!(cluster.lock().log, [(1, 0, 0), (1, 0, 2), (1, 1, 0)]);
    cluster.lock().producers_to_forget = 2;
    assert_eq!(producer.send("t", 0, &batch(1)).await.unwrap_err().code(), ErrorCode::UnknownProducerId);
}

#[tokio::test(start_paused = true)]
async fn retries_end_at_the_timeout_or_with_the_last_attempt() {
    let (cluster, client, _) = start().await;
    cluster.lock().refusal = ErrorCode::NotEnoughReplicas.code();
    let began = client.env().now();
    let error = client.produce("t", 0, batch(1)).await.unwrap_err();
    assert_eq!((client.env().now() - began).as_secs(), 59);
    assert_eq!(error.code(), ErrorCode::NotEnoughReplicas);
    assert_eq!(String::from(error), "t-0: NOT_ENOUGH_REPLICAS; tried for 60 seconds");
    let attempts = requests(&cluster).matches("Produce").count();
    assert!((64..80).contains(&attempts), "{attempts} attempts: the backoff doubles up to a second, less its jitter");
    let client = client.with_retries(RetryPolicy { attempts_max: 3, ..RetryPolicy::DEFAULT });
    assert!(matches!(client.produce("t", 0, batch(1)).await, Err(ClientError::Refused { .. })));
    assert_eq!(requests(&cluster).matches("Produce").count(), 3);
}
