//! The client inside a broker: it has the rights and quotas of its principal, on its own broker and on the others.

use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::{
    AlterClientQuotasRequest, CreateAclsRequest, CreateDelegationTokenRequest, EnvelopeRequest, MetadataRequest,
    SaslAuthenticateRequest, SaslHandshakeRequest,
};
use ottla::api::principal::Principal;
use ottla::client::{
    ClientError, CommittedOffset, Destination, IdempotentProducer, KafkaClient, RetryPolicy, TopicPlan,
    Visible as IsolationLevel, produce_request,
};
use ottla::error::ErrorCode;
use ottla::ids::BrokerId;
use ottla::records::records;

use crate::asks::text;
use crate::batch::Batch;
use crate::broker::Broker;
use crate::client::Client;
use crate::rights::log_in;
use crate::versions::hello;

const JAAS: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required username=admin password=p \
                    user_admin=p user_alice=p;";

/// Brokers talk to each other on the listener BROKERS, as `admin`. On the other listeners everything is allowed.
const SETTINGS: [(&str, &str); 10] = [
    ("listeners", "BROKERS://127.0.0.1:0,OTHER://127.0.0.1:0"),
    ("listener.security.protocol.map", "BROKERS:SASL_PLAINTEXT,OTHER:PLAINTEXT,CONTROLLER:PLAINTEXT"),
    ("inter.broker.listener.name", "BROKERS"),
    ("controller.listener.names", "CONTROLLER"),
    ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
    ("sasl.enabled.mechanisms", "PLAIN"),
    ("listener.name.brokers.plain.sasl.jaas.config", JAAS),
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:admin;User:ANONYMOUS"),
    ("offsets.topic.replication.factor", "1"),
];

/// The address of the users, which no connection of a test has.
const HOST: &str = "192.0.2.7";

const WRITE: i8 = 4;
const READ: i8 = 3;

/// Brokers 1 to `count`; the first is the controller, too. They stop in reverse.
pub struct Brokers(pub Vec<Broker>);

impl Brokers {
    pub fn start(count: usize) -> Brokers {
        // The quorum is named by port before it listens; the port is free again once it is known.
        let port = TcpListener::bind("127.0.0.1:0").and_then(|held| held.local_addr()).expect("a free port").port();
        let listeners = format!("{},CONTROLLER://127.0.0.1:{port}", SETTINGS[0].1);
        let voters = format!("1@127.0.0.1:{port}");
        let shared = [&SETTINGS[..], &[("controller.quorum.voters", &voters)]].concat();
        let first = [("node.id", "1"), ("process.roles", "broker,controller"), ("listeners", &listeners)];
        let mut brokers = Brokers(vec![Broker::with(&[&shared[..], &first].concat())]);
        for node in 2..=count {
            let node = node.to_string();
            let own = [("node.id", &*node), ("process.roles", "broker")];
            brokers.0.push(brokers.0[0].another(&[&shared[..], &own].concat()));
        }
        brokers
    }

    /// The client of a user, inside broker 1.
    pub fn client(&self, user: &str) -> KafkaClient {
        self.client_at(0, user, HOST)
    }

    fn client_at(&self, index: usize, user: &str, host: &str) -> KafkaClient {
        let address = SocketAddr::new(host.parse().unwrap(), 1);
        self.0[index].server().client(Principal::user(user), address, "test").expect("a broker")
    }

    pub fn run<T>(&self, work: impl Future<Output = T>) -> T {
        self.0[0].block_on(work)
    }

    /// Creates the topic `t`, with these replicas for each partition.
    pub fn create(&self, assignment: &[&[i32]]) {
        let assignment = assignment.iter().map(|replicas| replicas.to_vec()).collect();
        let plan = TopicPlan { name: "t".into(), assignment, ..TopicPlan::default() };
        self.run(self.client("admin").create_topic(&plan)).unwrap();
    }

    /// Allows a user at [`HOST`] one operation on the topic `t`.
    pub fn allow(&self, user: &str, operation: i8) {
        self.allow_on(user, operation, (2, "t"));
    }

    /// The same on a resource of any type.
    pub fn allow_on(&self, user: &str, operation: i8, (resource_type, name): (i8, &str)) {
        let acl = AclCreation::default()
            .with_resource_type(resource_type)
            .with_resource_name(text(name))
            .with_resource_pattern_type(3)
            .with_principal(text(&format!("User:{user}")))
            .with_host(text(HOST))
            .with_operation(operation)
            .with_permission_type(3);
        let request = CreateAclsRequest::default().with_creations(vec![acl]);
        assert_eq!(
            self.run(self.client("admin").send(Destination::Any, 3, &request)).unwrap().results[0].error_code,
            0
        );
        let position = |broker: &Broker| broker.services().metadata.image().index.next_offset;
        let created = position(&self.0[0]);
        while self.0.iter().any(|broker| position(broker) < created) {
            std::thread::yield_now();
        }
    }
}

impl Drop for Brokers {
    fn drop(&mut self) {
        while self.0.pop().is_some() {}
    }
}

/// The values of a partition of `t`.
async fn values(client: &KafkaClient, partition: i32) -> Result<Vec<String>, ClientError> {
    let (mut at, end) = client.ends("t", partition).await?;
    let mut values = Vec::new();
    while at < end {
        let (batches, next) =
            client.fetch("t", partition, at, IsolationLevel::Committed).await?.unwrap().data(at).unwrap();
        let found = batches.iter().flat_map(|(_, batch)| records(batch).unwrap());
        values.extend(found.map(|record| String::from_utf8(record.value.unwrap().to_vec()).unwrap()));
        at = next;
    }
    Ok(values)
}

#[test]
fn acls_hold_on_every_broker() {
    let brokers = Brokers::start(3);
    brokers.create(&[&[1], &[2], &[3]]);
    brokers.allow("writer", WRITE);
    brokers.allow("reader", READ);
    let [writer, reader, nobody] = ["writer", "reader", "nobody"].map(|user| brokers.client(user));
    let elsewhere = brokers.client_at(0, "writer", "192.0.2.8");
    let on_second = brokers.client_at(1, "writer", HOST);
    let denied = ErrorCode::TopicAuthorizationFailed;
    brokers.run(async {
        let mut producer = IdempotentProducer::new(writer.clone());
        for partition in 0..3 {
            let batch = Batch::of(&["a", "b"]).bytes();
            let leader = BrokerId(partition + 1);
            assert_eq!(producer.send("t", partition, &batch).await, Ok(0));
            assert_eq!(values(&reader, partition).await.unwrap(), ["a", "b"]);
            assert_eq!(values(&writer, partition).await.unwrap_err().code(), denied);
            let error = reader.produce("t", partition, batch.clone()).await.unwrap_err();
            let by_leader = matches!(&error, ClientError::Refused { broker, api: 0, .. } if broker.id == Some(leader));
            assert!(by_leader && error.code() == denied, "{error}");
            let request = produce_request("t", partition, batch, Duration::from_secs(30));
            let response = elsewhere.send(Destination::Node(leader), 9, &request).await.unwrap();
            assert_eq!(response.responses[0].partition_responses[0].error_code, denied.code(), "another host");
        }
        for topic in ["t", "missing"] {
            assert_eq!(nobody.ends(topic, 0).await.unwrap_err().code(), denied, "no hint that it exists");
        }
        let error = on_second.delete_topics(&["t".into()]).await.unwrap_err();
        assert_eq!(error.code(), denied, "the controller sees the user, too");
        let offsets = [CommittedOffset { partition: 0, offset: 1, metadata: "m".into() }];
        let error = reader.commit("g", "t", &offsets, None).await.unwrap_err();
        assert_eq!(error.code(), ErrorCode::GroupAuthorizationFailed);
        brokers.client("admin").commit("g", "t", &offsets, None).await.unwrap();
        assert_eq!(brokers.client_at(2, "admin", HOST).committed("g", "t", 0).await.unwrap(), offsets[0]);
    });
}

#[test]
fn a_user_above_its_quota_waits_and_others_do_not() {
    let brokers = Brokers::start(2);
    brokers.create(&[&[1], &[2]]);
    brokers.allow("fast", WRITE);
    let entry = EntryData::default()
        .with_entity(vec![EntityData::default().with_entity_type(text("user")).with_entity_name(Some(text("fast")))])
        .with_ops(vec![OpData::default().with_key(text("producer_byte_rate")).with_value(1000.0)]);
    let admin = brokers.client("admin");
    brokers.run(async {
        let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
        assert_eq!(admin.send(Destination::Any, 1, &request).await.unwrap().entries[0].error_code, 0);
        for partition in 0..2 {
            let fast = brokers.client("fast");
            let to = Destination::Leader("t", partition);
            // More than a minute of its rate. The leader may not have the quota yet.
            let large = produce_request("t", partition, Batch::sized(80_000).bytes(), Duration::from_secs(30));
            while fast.send(to, 9, &large).await.unwrap().throttle_time_ms == 0 {}
            let hasty = fast.with_retries(RetryPolicy::NEVER).with_request_timeout(Duration::from_millis(300));
            let (_, end) = admin.ends("t", partition).await.unwrap();
            let error = hasty.send(to, 9, &large).await.unwrap_err();
            assert!(error.to_string().ends_with("request timed out"), "{error}");
            assert_eq!(admin.produce("t", partition, Batch::of(&["x"]).bytes()).await, Ok(end));
            // Requests that are sent together do not pass together.
            let fresh = brokers.client("fast");
            fresh.send(to, 12, &crate::asks::metadata(12, &["t"])).await.unwrap();
            let hasty = fresh.with_request_timeout(Duration::from_secs(2));
            let responses = futures_util::future::join_all((0..3).map(|_| hasty.send(to, 9, &large))).await;
            assert!(responses.iter().filter(|answer| answer.is_ok()).count() <= 1, "{responses:?}");
            let error = admin.send(to, 9, &large.with_acks(0)).await.unwrap_err();
            assert!(matches!(error, ClientError::Invalid(_)), "{error}");
        }
    });
}

#[test]
fn a_leader_that_stops_costs_no_record_and_adds_none() {
    let mut brokers = Brokers::start(3);
    brokers.create(&[&[3, 2]]);
    let client = brokers.client("admin");
    let mut leader = brokers.0.pop().unwrap();
    let mut producer = IdempotentProducer::new(client.clone());
    let mut sent = Vec::new();
    let mut send = || {
        sent.push(sent.len().to_string());
        let batch = Batch::of(&[sent.last().unwrap()]).bytes();
        assert_eq!(brokers.run(producer.send("t", 0, &batch)), Ok(sent.len() as i64 - 1));
    };
    send();
    std::thread::scope(|scope| {
        let stopping = scope.spawn(leader.stopper());
        while !stopping.is_finished() {
            send();
        }
    });
    send();
    assert_eq!(brokers.run(client.topic("t")).unwrap().unwrap().partitions[0].leader_id.0, 2);
    assert_eq!(brokers.run(values(&client, 0)).unwrap(), sent);
}

#[test]
fn a_client_that_is_kept_does_not_keep_its_broker_from_starting_again() {
    let directory = tempfile::tempdir().unwrap();
    let start = || Broker::over(directory.path().to_str().unwrap(), &[]);
    let broker = start();
    let address = SocketAddr::new(HOST.parse().unwrap(), 1);
    let kept = broker.server().client(Principal::user("admin"), address, "test").expect("a broker");
    broker.block_on(kept.metadata(None)).unwrap();
    drop(broker);
    let broker = start();
    let error = broker.block_on(kept.with_retries(RetryPolicy::NEVER).metadata(None)).unwrap_err();
    assert!(error.to_string().ends_with("the broker has stopped"), "{error}");
}

#[test]
fn envelopes_are_taken_only_from_brokers() {
    let brokers = Brokers::start(1);
    let broker = &brokers.0[0];
    let sender = Some("ottla-envelope");
    let mut admin = log_in(broker.client(), "admin").called(sender);
    let holding = |frame: Vec<u8>| {
        EnvelopeRequest::default()
            .with_request_data(Bytes::copy_from_slice(&frame[4..]))
            .with_request_principal(Some(Principal::user("admin").encode()))
            .with_client_host_address(Bytes::from_static(&[127, 0, 0, 1]))
    };
    let envelope = holding(admin.frame(12, &MetadataRequest::default()));
    let code =
        |client: &mut Client, envelope: &EnvelopeRequest| ErrorCode::from_code(client.call(0, envelope).error_code);
    let is_advertised = |client: &mut Client| client.call(3, &hello(3)).api_keys.iter().any(|api| api.api_key == 58);
    assert!(is_advertised(&mut admin));
    assert_eq!(code(&mut admin, &envelope), ErrorCode::None);
    let mut alice = log_in(broker.client(), "alice").called(sender);
    assert_eq!(code(&mut alice, &envelope), ErrorCode::ClusterAuthorizationFailed);
    for inner in [
        admin.frame(0, &envelope),
        admin.frame(1, &SaslHandshakeRequest::default()),
        admin.frame(2, &SaslAuthenticateRequest::default()),
        admin.frame(3, &CreateDelegationTokenRequest::default()),
        admin.frame_of(1000, 0, 2, &[]),
        admin.frame_of(3, 99, 2, &[]),
        vec![0; 4],
    ] {
        assert_eq!(code(&mut admin, &holding(inner)), ErrorCode::InvalidRequest);
    }
    for nameless in
        [envelope.clone().with_request_principal(None), envelope.clone().with_client_host_address(Bytes::new())]
    {
        assert_eq!(code(&mut admin, &nameless), ErrorCode::PrincipalDeserializationFailure);
    }
    let other_listener = Client::connect(broker.server().addresses()[1].1).called(sender);
    for mut ordinary in [log_in(broker.client(), "admin"), other_listener] {
        assert!(!is_advertised(&mut ordinary));
        ordinary.send(0, &envelope);
        ordinary.assert_closed("Envelope is no API for it");
    }
}
