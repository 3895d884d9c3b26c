//! Tests of how a complete broker responds to clients when its authorizer denies a request.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    ApiVersionsRequest, CreateTopicsRequest, DescribeTopicPartitionsRequest, FetchRequest, FindCoordinatorRequest,
    InitProducerIdRequest, ListOffsetsRequest, MetadataRequest, ProduceRequest, ShareAcknowledgeRequest,
    ShareFetchRequest, TopicName,
};
use kafka_protocol::protocol::{Request, StrBytes};

use super::{Server, SimulatedDisks, Start};
use ottla_api::authorizer::{Operation, ResourceType};
use ottla_api::dispatch::{DispatchOutcome, dispatch};
use ottla_api::{Connection, table};
use ottla_base::env::Env;
use ottla_base::env::memory::MemoryNetwork;
use ottla_base::ids::KafkaUuid;
use ottla_broker::authorizer::{AuthorizationAction, Authorizer, Requester};
use ottla_broker::principal::Principal;
use ottla_config::{Config, Sources};
use ottla_wire::generate::Generator;
use ottla_wire::header::{self, WireRequestHeader};
use ottla_wire::primitives::Cursor;
use ottla_wire::schema::{self, Field, Kind, Struct};

/// Allows what a function allows.
struct Rule(fn(&Requester, Operation, ResourceType, &str) -> bool);

impl Authorizer for Rule {
    fn authorize(&self, requester: &Requester, request: AuthorizationAction<'_>) -> bool {
        self.0(requester, request.operation, request.resource_type, request.name)
    }

    fn authorize_by_resource_type(&self, requester: &Requester, operation: Operation, resource: ResourceType) -> bool {
        self.0(requester, operation, resource, "any")
    }
}

/// A client of a broker that runs in memory.
struct Client {
    server: Server,
    connection: Arc<Connection>,
}

impl Client {
    /// A client of a new broker with the topics `open` and `secret`, and then with an authorizer.
    async fn new(rule: Rule) -> Client {
        let env = Env::simulated(1, 1_700_000_000_000, MemoryNetwork::new().host("broker"));
        let settings = [
            ("listeners", "PLAINTEXT://0.0.0.0:9092"),
            ("advertised.listeners", "PLAINTEXT://broker:9092"),
            ("ottla.metrics.listener", ""),
        ];
        let overrides = settings.map(|(key, value)| (key.to_owned(), value.to_owned())).to_vec();
        let loaded = Config::load(Sources { overrides, ..Sources::default() }).unwrap();
        let start = Start { loaded, cluster_id: None, announce: false };
        let disks = SimulatedDisks::new(KafkaUuid(101), KafkaUuid(102));
        let server = Server::start_simulated(env, start, &disks, |_| {}).await.unwrap();
        let client = Client { server, connection: connection(false) };
        let topic = |name| CreatableTopic::default().with_name(topic_name(name)).with_num_partitions(1);
        let topics = ["open", "secret"].map(|name| topic(name).with_replication_factor(1)).to_vec();
        let created = client.call(5, &CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(9999)).await;
        assert!(created.topics.iter().all(|topic| topic.error_code == 0), "{created:?}");
        assert!(client.server.services().authorizer.set(Arc::new(rule)).is_ok());
        client
    }

    /// The body of the answer; `None` if the connection is closed instead.
    async fn send(&self, api_key: i16, version: i16, body: &[u8]) -> Option<Bytes> {
        let mut frame = BytesMut::new();
        let head = WireRequestHeader { api_key, version, correlation_id: 1, client_id: "client".into() };
        header::put_request(&mut frame, &head);
        frame.extend_from_slice(body);
        let services = Arc::clone(self.server.services());
        let response = match dispatch(services, Arc::clone(&self.connection), frame.freeze()).await {
            DispatchOutcome::Now(response) => response,
            DispatchOutcome::Later(response) | DispatchOutcome::Last(response) => response.await?,
            DispatchOutcome::Silent | DispatchOutcome::Close => return None,
        };
        Some(header::parse_response(&response.without_size(), api_key, version).unwrap().1)
    }

    async fn call<Q: Request>(&self, version: i16, request: &Q) -> Q::Response {
        let body = ottla_peer::encode(version, request).unwrap();
        let response = self.send(Q::KEY, version, &body).await.expect("an answer");
        ottla_peer::decode::<Q>(version, response).unwrap()
    }
}

fn connection(to_controller: bool) -> Arc<Connection> {
    Arc::new(Connection::new(1, "PLAINTEXT".into(), to_controller, "10.0.0.1:1000".parse().unwrap()))
}

fn topic_name(name: &str) -> TopicName {
    TopicName(StrBytes::from_string(name.to_owned()))
}

/// The error codes in a body, wherever they stand.
#[derive(Default)]
struct ErrorCodes(BTreeSet<i16>);

impl ErrorCodes {
    fn fields(&mut self, shape: &Struct, body: &mut Cursor<'_>) {
        shape.fields.iter().for_each(|field| self.value(field.name, &field.kind, body));
        let Some(known) = &shape.tagged else { return };
        for _ in 0..body.unsigned_varint().unwrap() {
            let tag = body.unsigned_varint().unwrap();
            let size = body.unsigned_varint().unwrap();
            match known.iter().find(|(known, _)| *known == tag) {
                Some((_, Field { name, kind })) => self.value(name, kind, body),
                None => drop(body.take(size as usize).unwrap()),
            }
        }
    }

    fn value(&mut self, name: &str, kind: &Kind, body: &mut Cursor<'_>) {
        match kind {
            Kind::Scalar(_) if name == "error_code" => drop(self.0.insert(body.i16().unwrap())),
            Kind::Scalar(scalar) => drop(body.take(scalar.bytes()).unwrap()),
            Kind::String { compact, .. } => {
                let length = body.string_length(*compact).unwrap();
                body.take(length.unwrap_or(0)).unwrap();
            }
            Kind::Bytes { compact, .. } => {
                let length = body.length(*compact).unwrap();
                body.take(length.unwrap_or(0)).unwrap();
            }
            Kind::Array { compact, element, .. } => {
                (0..body.length(*compact).unwrap().unwrap_or(0)).for_each(|_| self.value(name, element, body));
            }
            Kind::Struct { nullable: true, .. } if body.i8().unwrap() < 0 => {}
            Kind::Struct { shape, .. } => self.fields(shape, body),
        }
    }
}

/// The errors with which Kafka's broker answers a client that may do nothing.
fn denied(api_key: i16) -> &'static [i16] {
    match api_key {
        // Topics.
        0 | 2 | 19 | 20 | 21 | 23 | 37 | 61 => &[29],
        // Groups.
        8 | 9 | 11..=15 | 42 | 47 | 68 | 69 | 76 | 77 | 88..=93 => &[30],
        // Requests that name no group or no member are invalid before anybody is asked.
        78 | 79 => &[30, 42],
        // Groups, transactions and share groups have their coordinators.
        10 => &[30, 31, 53],
        // With a transactional id, and without.
        22 => &[31, 53],
        // From producers, and from brokers.
        24 => &[31, 53],
        25 | 26 | 28 | 65 => &[53],
        // Settings of topics, of groups and of the rest.
        32 | 33 | 44 => &[29, 30, 31],
        // A client that has not logged in may not ask for delegation tokens, whatever its rights.
        38..=41 => &[64],
        _ => &[31],
    }
}

#[tokio::test(start_paused = true)]
async fn every_api_answers_with_kafkas_error() {
    let mut client = Client::new(Rule(|_, _, _, _| false)).await;
    // Their handlers ask themselves: see below. ListGroups and ListTransactions leave out what is denied.
    let asked_by_handlers = [1, 3, 16, 66, 75, 78, 79];
    for api in table::APIS.iter().filter(|api| !asked_by_handlers.contains(&api.key)) {
        client.connection = connection(api.scope.covers(true));
        let mut errors = ErrorCodes::default();
        for version in api.versions.clone() {
            let request = schema::request(api.key, version);
            let response = schema::response(api.key, version);
            let mut generator = Generator::new(version as u64);
            for _ in 0..20 {
                let body = generator.body(request.unwrap());
                let Some(reply) = client.send(api.key, version, &body).await else {
                    assert_eq!(api.key, 0, "only a producer may expect no answer");
                    continue;
                };
                errors.fields(&response.unwrap().body, &mut Cursor::new(&reply));
            }
        }
        // Some versions name topics by id. The ids are random here: unknown topics are not denied, and get other
        // errors.
        let by_id = if matches!(api.key, 0 | 20) { &[21, 42, 100][..] } else { &[] };
        let found: Vec<i16> = errors.0.into_iter().filter(|code| *code != 0 && !by_id.contains(code)).collect();
        match api.requirements {
            [] => assert!(!found.iter().any(|code| [29, 30, 31, 53].contains(code)), "{}: {found:?}", api.name),
            _ => {
                assert!(!found.is_empty(), "{} is not denied", api.name);
                assert!(found.iter().all(|code| denied(api.key).contains(code)), "{}: {found:?}", api.name);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn one_topic_is_denied_and_the_others_are_served() {
    let client = Client::new(Rule(|_, _, _, name| name != "secret")).await;
    let names = || ["secret", "open"].map(topic_name).to_vec();

    let partitions = vec![ListOffsetsPartition::default().with_timestamp(-1)];
    let topics = names().into_iter().map(|name| ListOffsetsTopic::default().with_name(name));
    let topics = topics.map(|topic| topic.with_partitions(partitions.clone())).collect();
    let response =
        client.call(7, &ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(topics)).await;
    let offsets = response.topics.iter().map(|topic| (&**topic.name, topic.partitions[0].error_code));
    assert_eq!(offsets.collect::<Vec<_>>(), [("open", 0), ("secret", 29)]);

    let topics = names().into_iter().map(|name| MetadataRequestTopic::default().with_name(Some(name))).collect();
    let by_name = client.call(9, &MetadataRequest::default().with_topics(Some(topics))).await;
    let all = client.call(12, &MetadataRequest::default().with_topics(None)).await;
    let shown = |response: &kafka_protocol::messages::MetadataResponse| {
        let topics = response.topics.iter().map(|topic| (topic.name.clone().unwrap().to_string(), topic.error_code));
        topics.collect::<Vec<_>>()
    };
    assert_eq!(shown(&by_name), [("secret".to_owned(), 29), ("open".to_owned(), 0)]);
    assert_eq!(shown(&all), [("open".to_owned(), 0)], "of all topics it is left out");
    let pages = client.call(0, &DescribeTopicPartitionsRequest::default().with_response_partition_limit(9)).await;
    assert_eq!(pages.topics.len(), 1);

    let id = |name: &str| client.server.services().metadata.image().topics.by_name(name).unwrap().id.into();
    for (topic, code) in [("secret", 29), ("open", 0)] {
        let partition = FetchPartition::default().with_partition_max_bytes(1000);
        let partitions = FetchTopic::default().with_topic_id(id(topic)).with_partitions(vec![partition]);
        let request = FetchRequest::default().with_max_bytes(1000).with_session_epoch(0);
        let response = client.call(13, &request.with_topics(vec![partitions])).await;
        assert_eq!(response.responses[0].partitions[0].error_code, code, "fetched from {topic}");
    }
    let data = TopicProduceData::default().with_topic_id(id("secret"));
    let data = data.with_partition_data(vec![PartitionProduceData::default()]);
    let request = ProduceRequest::default().with_acks(1).with_topic_data(vec![data]);
    assert_eq!(client.call(13, &request).await.responses[0].partition_responses[0].error_code, 29);
    let unacknowledged = ottla_peer::encode(13, &request.with_acks(0)).unwrap();
    assert_eq!(client.send(0, 13, &unacknowledged).await, None, "the connection is closed");
}

#[tokio::test(start_paused = true)]
async fn a_share_group_is_denied_as_a_whole() {
    let client = Client::new(Rule(|_, _, resource_type, _| resource_type != ResourceType::Group)).await;
    let group = StrBytes::from_static_str("g");
    let member = StrBytes::from_static_str("m");
    let fetch = ShareFetchRequest::default().with_group_id(Some(group.clone().into()));
    assert_eq!(client.call(1, &fetch.with_member_id(Some(member.clone()))).await.error_code, 30);
    let acknowledge = ShareAcknowledgeRequest::default().with_group_id(Some(group.into()));
    assert_eq!(client.call(1, &acknowledge.with_member_id(Some(member))).await.error_code, 30);
}

#[tokio::test(start_paused = true)]
async fn a_new_authentication_brings_new_rights() {
    let client = Client::new(Rule(|requester, _, _, _| *requester.principal == Principal::user("alice"))).await;
    let request = InitProducerIdRequest::default().with_producer_id((-1).into()).with_producer_epoch(-1);
    let request = request.with_transactional_id(None);
    assert_eq!(client.call(3, &request).await.error_code, 31);
    client.connection.authenticated(Principal::user("alice"));
    assert_eq!(client.call(3, &request).await.error_code, 0);
    client.connection.authenticated(Principal::user("bob"));
    assert_eq!(client.call(3, &request).await.error_code, 31);
    assert_eq!(client.call(0, &ApiVersionsRequest::default()).await.error_code, 0, "requires no right");
}

#[tokio::test(start_paused = true)]
async fn each_kind_of_coordinator_has_its_own_error() {
    let client = Client::new(Rule(|_, _, _, _| false)).await;
    for (key_type, code) in [(0, 30), (1, 53), (2, 31)] {
        let keys = vec![StrBytes::from_static_str("a"), StrBytes::from_static_str("b")];
        let request = FindCoordinatorRequest::default().with_key_type(key_type).with_coordinator_keys(keys);
        let response = client.call(6, &request).await;
        let codes = |coordinator: &Coordinator| coordinator.error_code;
        assert_eq!(response.coordinators.iter().map(codes).collect::<Vec<_>>(), [code, code]);
    }
    let image = client.server.services().metadata.image();
    assert!(image.topics.by_name("__consumer_offsets").is_none(), "nothing is created for a client without rights");
}
