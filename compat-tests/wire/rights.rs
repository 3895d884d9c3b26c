//! What users may do without a right and with just the right one, API by API, beside the answers of Kafka.
//!
//! `rights.golden` holds the answers of Kafka 4.4. To record them again, start a Kafka with the settings that
//! [`SETTINGS`] has, and run this with its address in `OTTLA_RIGHTS_AT` and with `UPDATE=1`.

mod faults;
mod hidden;
mod sweep;

use std::fmt::Write;

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use kafka_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_protocol::messages::{
    describe_producers_request, describe_topic_partitions_request, elect_leaders_request, *,
};
use kafka_protocol::protocol::Request;
use ottla::wire::primitives::Cursor;
use ottla::wire::schema::{self, Kind, Scalar, Struct};
use ottla::wire::{bridge, header};

use crate::asks::{self, Topic, group_id, text, topic_name};
use crate::batch::Batch;
use crate::broker::Broker;
use crate::client::Client;
use crate::transactions::TransactionalProducer;

const JAAS: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required username=admin password=p \
                    user_admin=p user_nobody=p user_able=p;";

/// The settings of the broker, Kafka or not.
const SETTINGS: [(&str, &str); 7] = [
    ("listeners", "SASL_PLAINTEXT://127.0.0.1:0"),
    ("security.inter.broker.protocol", "SASL_PLAINTEXT"),
    ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
    ("sasl.enabled.mechanisms", "PLAIN"),
    ("listener.name.sasl_plaintext.plain.sasl.jaas.config", JAAS),
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:admin"),
];

/// Fields that show what a user gets to see. Others differ between any two brokers.
const SHOWN: [&str; 9] =
    ["name", "topic", "topic_name", "group_id", "key", "user", "resource_name", "transactional_id", "entity_name"];

/// Shows a value: errors, names, rights, and how many of everything there are.
fn show(name: &str, kind: &Kind, body: &mut Cursor<'_>) -> String {
    match kind {
        Kind::Scalar(Scalar::I16) if name.ends_with("error_code") => match body.i16().unwrap() {
            0 => String::new(),
            code => code.to_string(),
        },
        Kind::Scalar(Scalar::I32) if name.ends_with("authorized_operations") => match body.i32().unwrap() {
            i32::MIN => String::new(),
            operations => format!("may:{operations:b}"),
        },
        Kind::Scalar(scalar) => {
            body.take(scalar.bytes()).unwrap();
            String::new()
        }
        Kind::String { compact, .. } => {
            let length = body.string_length(*compact).unwrap();
            let text = String::from_utf8_lossy(body.take(length.unwrap_or(0)).unwrap()).into_owned();
            if SHOWN.contains(&name) { text } else { String::new() }
        }
        Kind::Bytes { compact, .. } => {
            let length = body.length(*compact).unwrap();
            body.take(length.unwrap_or(0)).unwrap();
            String::new()
        }
        Kind::Array { compact, element, .. } => {
            let count = body.length(*compact).unwrap().unwrap_or(0);
            let mut shown: Vec<String> = (0..count).map(|_| show(name, element, body)).collect();
            // Their order is free.
            shown.sort();
            shown.retain(|element| !element.is_empty());
            if shown.is_empty() { String::new() } else { format!("{name}[{}]", shown.join(", ")) }
        }
        Kind::Struct { nullable: true, .. } if body.i8().unwrap() < 0 => String::new(),
        Kind::Struct { shape, .. } => show_struct(shape, body),
    }
}

fn show_struct(shape: &Struct, body: &mut Cursor<'_>) -> String {
    let mut shown: Vec<String> = shape.fields.iter().map(|field| show(field.name, &field.kind, body)).collect();
    if shape.tagged.is_some() {
        for _ in 0..body.unsigned_varint().unwrap() {
            let _tag = body.unsigned_varint().unwrap();
            let size = body.unsigned_varint().unwrap();
            body.take(size as usize).unwrap();
        }
    }
    shown.retain(|field| !field.is_empty());
    shown.join(" ")
}

/// Sends a request, and shows its answer.
fn ask<Q: Request>(client: &mut Client, version: i16, request: Q) -> String {
    let frame = client.frame(version, &request);
    show_response(client, &frame, Q::KEY, version)
}

/// Sends a frame, and shows every field of the response.
fn show_response(client: &mut Client, frame: &[u8], api_key: i16, version: i16) -> String {
    client.write(frame).expect("the broker reads");
    let Some(frame) = client.read_frame() else { return "closed".into() };
    let (_, body) = header::parse_response(&frame, api_key, version).unwrap();
    show_struct(&schema::response(api_key, version).unwrap().body, &mut Cursor::new(&body))
}

const TOPIC: i8 = 2;
const GROUP: i8 = 3;
const CLUSTER: i8 = 4;
const TRANSACTION: i8 = 5;

const READ: i8 = 3;
const WRITE: i8 = 4;
const CREATE: i8 = 5;
const DELETE: i8 = 6;
const ALTER: i8 = 7;
const DESCRIBE: i8 = 8;
const CLUSTER_ACTION: i8 = 9;
const DESCRIBE_CONFIGS: i8 = 10;
const ALTER_CONFIGS: i8 = 11;
const IDEMPOTENT_WRITE: i8 = 12;

const TOPIC_AUTHORIZATION_FAILED: i16 = 29;

/// Type and name of a resource, and an operation on it.
type Right = (i8, &'static str, i8);

const OPEN: &str = "open";
const OF_CLUSTER: &str = "kafka-cluster";

/// A request, and the rights that are enough for it; none if it would change what later ones find.
struct Case {
    what: &'static str,
    ask: fn(&mut Client) -> String,
    rights: &'static [Right],
}

macro_rules! cases {
    ($($what:literal $version:literal [$($right:expr),*] $request:expr;)*) => {
        &[$(Case { what: $what, ask: |client| ask(client, $version, $request), rights: &[$($right),*] },)*]
    };
}

fn both<T>(topic: fn(TopicName) -> T) -> Vec<T> {
    [OPEN, "missing"].map(|name| topic(topic_name(name))).into_iter().collect()
}

fn named(name: &str) -> Topic {
    Topic { name: name.to_owned(), ..Topic::unknown() }
}

fn transactional(id: &str) -> TransactionalId {
    TransactionalId(text(id))
}

fn config(resource_type: i8, name: &str) -> DescribeConfigsResource {
    let resource = DescribeConfigsResource::default().with_resource_type(resource_type).with_resource_name(text(name));
    resource.with_configuration_keys(Some(vec![text("retention.ms")]))
}

fn alteration(resource_type: i8, name: &str, key: &str) -> AlterConfigsResource {
    let value = AlterableConfig::default().with_name(text(key)).with_value(Some(text("60000")));
    AlterConfigsResource::default()
        .with_resource_type(resource_type)
        .with_resource_name(text(name))
        .with_configs(vec![value])
}

const CASES: &[Case] = cases! {
    "Produce" 9 [(TOPIC, OPEN, WRITE)] {
        asks::produce(9, &named(OPEN), -1, &[(0, Some(Batch::of(&["x"]).bytes()))])
    };
    "Produce, missing topic" 9 [] asks::produce(9, &named("missing"), -1, &[(0, Some(Batch::of(&["x"]).bytes()))]);
    "Fetch" 12 [(TOPIC, OPEN, READ)] asks::fetch(12, &named(OPEN), &[(0, 0)]);
    "Fetch as a replica" 12 [(CLUSTER, OF_CLUSTER, CLUSTER_ACTION)] {
        asks::fetch(12, &named("missing"), &[(0, 0)]).with_replica_id(BrokerId(7))
    };
    "ListOffsets" 7 [(TOPIC, OPEN, DESCRIBE)] asks::list_offsets(&named(OPEN), 0, -1);
    "Metadata by name" 9 [(TOPIC, OPEN, DESCRIBE)] {
        asks::metadata(9, &[OPEN, "missing"])
            .with_include_topic_authorized_operations(true)
            .with_include_cluster_authorized_operations(true)
    };
    "Metadata of all" 9 [(TOPIC, OPEN, DESCRIBE)] MetadataRequest::default().with_topics(None);
    "Metadata, creating" 9 [] {
        let fresh = MetadataRequestTopic::default().with_name(Some(topic_name("fresh")));
        MetadataRequest::default().with_topics(Some(vec![fresh])).with_allow_auto_topic_creation(true)
    };
    "OffsetCommit" 8 [(GROUP, "g", READ), (TOPIC, OPEN, READ)] {
        let topics = both(|name| {
            let partition = OffsetCommitRequestPartition::default().with_committed_offset(0);
            OffsetCommitRequestTopic::default().with_name(name).with_partitions(vec![partition])
        });
        OffsetCommitRequest::default().with_group_id(group_id("g")).with_topics(topics)
    };
    "OffsetFetch" 8 [(GROUP, "g", DESCRIBE), (TOPIC, OPEN, DESCRIBE)] {
        let topics = both(|name| OffsetFetchRequestTopics::default().with_name(name).with_partition_indexes(vec![0]));
        let group = OffsetFetchRequestGroup::default().with_group_id(group_id("g")).with_topics(Some(topics));
        OffsetFetchRequest::default().with_groups(vec![group])
    };
    "OffsetFetch of all" 8 [(GROUP, "g", DESCRIBE)] {
        let group = OffsetFetchRequestGroup::default().with_group_id(group_id("g")).with_topics(None);
        OffsetFetchRequest::default().with_groups(vec![group])
    };
    "FindCoordinator of groups" 4 [(GROUP, "g", DESCRIBE)] {
        FindCoordinatorRequest::default().with_coordinator_keys(vec![text("g"), text("h")])
    };
    "FindCoordinator of transactions" 4 [] {
        FindCoordinatorRequest::default().with_key_type(1).with_coordinator_keys(vec![text("t")])
    };
    "JoinGroup" 5 [(GROUP, "g", READ)] JoinGroupRequest::default()
        .with_group_id(group_id("g"))
        .with_session_timeout_ms(10_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![join_group_request::JoinGroupRequestProtocol::default().with_name(text("range"))]);
    "SyncGroup" 3 [(GROUP, "g", READ)] SyncGroupRequest::default().with_group_id(group_id("g"));
    "Heartbeat" 3 [(GROUP, "g", READ)] HeartbeatRequest::default().with_group_id(group_id("g"));
    "LeaveGroup" 2 [(GROUP, "g", READ)] LeaveGroupRequest::default().with_group_id(group_id("g"));
    "DescribeGroups" 5 [(GROUP, "g", DESCRIBE)] {
        let groups = vec![group_id("g"), group_id("h")];
        DescribeGroupsRequest::default().with_groups(groups).with_include_authorized_operations(true)
    };
    "ListGroups" 4 [(GROUP, "g", DESCRIBE)] ListGroupsRequest::default();
    "DeleteGroups" 2 [(GROUP, "h", DELETE)] DeleteGroupsRequest::default().with_groups_names(vec![group_id("h")]);
    "OffsetDelete" 0 [(GROUP, "h", DELETE), (TOPIC, OPEN, READ)] {
        let topics = both(|name| {
            let partitions = vec![OffsetDeleteRequestPartition::default()];
            OffsetDeleteRequestTopic::default().with_name(name).with_partitions(partitions)
        });
        OffsetDeleteRequest::default().with_group_id(group_id("h")).with_topics(topics)
    };
    "CreateTopics" 7 [(TOPIC, "fresh", CREATE)] asks::create_topic("fresh", 1, &[]).with_validate_only(true);
    "CreateTopics by the cluster" 7 [(CLUSTER, OF_CLUSTER, CREATE)] {
        asks::create_topic("fresh", 1, &[]).with_validate_only(true)
    };
    "DeleteTopics" 6 [(TOPIC, "missing", DESCRIBE)] {
        let topics = both(|name| DeleteTopicState::default().with_name(Some(name)));
        DeleteTopicsRequest::default().with_topics(topics).with_timeout_ms(9999)
    };
    "DeleteRecords" 2 [(TOPIC, OPEN, DELETE)] asks::delete_records(&named(OPEN), 0, 0);
    "CreatePartitions" 3 [(TOPIC, OPEN, ALTER)] {
        let topics = both(|name| CreatePartitionsTopic::default().with_name(name).with_count(2).with_assignments(None));
        CreatePartitionsRequest::default().with_topics(topics).with_timeout_ms(9999).with_validate_only(true)
    };
    "InitProducerId" 4 [(CLUSTER, OF_CLUSTER, IDEMPOTENT_WRITE)] {
        InitProducerIdRequest::default().with_transactional_id(None)
    };
    "InitProducerId of a writer" 4 [(TOPIC, "any", WRITE)] InitProducerIdRequest::default().with_transactional_id(None);
    "InitProducerId in transactions" 4 [] {
        InitProducerIdRequest::default().with_transactional_id(Some(transactional("t"))).with_transaction_timeout_ms(9999)
    };
    "AddPartitionsToTxn" 3 [] {
        let topics = both(|name| AddPartitionsToTxnTopic::default().with_name(name).with_partitions(vec![0]));
        let request = AddPartitionsToTxnRequest::default().with_v3_and_below_topics(topics);
        request.with_v3_and_below_transactional_id(transactional("t"))
    };
    "AddOffsetsToTxn" 3 [] {
        AddOffsetsToTxnRequest::default().with_transactional_id(transactional("t")).with_group_id(group_id("g"))
    };
    "EndTxn" 3 [] EndTxnRequest::default().with_transactional_id(transactional("t"));
    "TxnOffsetCommit" 3 [] {
        let topics = both(|name| {
            let partitions = vec![TxnOffsetCommitRequestPartition::default()];
            TxnOffsetCommitRequestTopic::default().with_name(name).with_partitions(partitions)
        });
        let request = TxnOffsetCommitRequest::default().with_transactional_id(transactional("t"));
        request.with_group_id(group_id("g")).with_topics(topics)
    };
    "WriteTxnMarkers" 1 [] {
        let topic = WritableTxnMarkerTopic::default().with_name(topic_name(OPEN)).with_partition_indexes(vec![0]);
        WriteTxnMarkersRequest::default().with_markers(vec![WritableTxnMarker::default().with_topics(vec![topic])])
    };
    "DescribeTransactions" 0 [(TRANSACTION, "t", DESCRIBE)] {
        DescribeTransactionsRequest::default().with_transactional_ids(vec![transactional("t"), transactional("u")])
    };
    "ListTransactions" 0 [] ListTransactionsRequest::default();
    "DescribeAcls" 2 [] DescribeAclsRequest::default().with_resource_type_filter(1).with_pattern_type_filter(1)
        .with_operation(1).with_permission_type(1);
    "CreateAcls" 2 [] CreateAclsRequest::default().with_creations(vec![acl("able", (TOPIC, "x", READ))]);
    "DeleteAcls" 2 [] DeleteAclsRequest::default().with_filters(vec![permissions_of("able")]);
    "DescribeConfigs" 4 [(TOPIC, OPEN, DESCRIBE_CONFIGS), (CLUSTER, OF_CLUSTER, DESCRIBE_CONFIGS)] {
        let resources = vec![config(2, OPEN), config(2, "missing"), config(4, "1"), config(4, ""), config(32, "g")];
        DescribeConfigsRequest::default().with_resources(resources)
    };
    "IncrementalAlterConfigs" 1 [(TOPIC, OPEN, ALTER_CONFIGS), (CLUSTER, OF_CLUSTER, ALTER_CONFIGS)] {
        let of_topics = [alteration(2, OPEN, "retention.ms"), alteration(2, "missing", "retention.ms")];
        let resources = [&of_topics[..], &[alteration(4, "", "log.retention.ms")]].concat();
        IncrementalAlterConfigsRequest::default().with_resources(resources).with_validate_only(true)
    };
    "AlterReplicaLogDirs" 2 [] {
        let topic = AlterReplicaLogDirTopic::default().with_name(topic_name(OPEN)).with_partitions(vec![0]);
        let dir = AlterReplicaLogDir::default().with_path(text("/nowhere")).with_topics(vec![topic]);
        AlterReplicaLogDirsRequest::default().with_dirs(vec![dir])
    };
    "DescribeLogDirs" 4 [] DescribeLogDirsRequest::default().with_topics(None);
    "ElectLeaders" 2 [(CLUSTER, OF_CLUSTER, ALTER)] {
        let topics = both(|name| elect_leaders_request::TopicPartitions::default().with_topic(name).with_partitions(vec![0]));
        ElectLeadersRequest::default().with_topic_partitions(Some(topics)).with_timeout_ms(9999)
    };
    "AlterPartitionReassignments" 0 [(CLUSTER, OF_CLUSTER, ALTER)] {
        let topics = both(|name| {
            let partitions = vec![ReassignablePartition::default().with_replicas(None)];
            ReassignableTopic::default().with_name(name).with_partitions(partitions)
        });
        AlterPartitionReassignmentsRequest::default().with_topics(topics).with_timeout_ms(9999)
    };
    "ListPartitionReassignments" 0 [(CLUSTER, OF_CLUSTER, DESCRIBE)] {
        ListPartitionReassignmentsRequest::default().with_topics(None).with_timeout_ms(9999)
    };
    "UpdateFeatures" 1 [(CLUSTER, OF_CLUSTER, ALTER)] UpdateFeaturesRequest::default().with_timeout_ms(9999);
    "UnregisterBroker" 0 [(CLUSTER, OF_CLUSTER, ALTER)] UnregisterBrokerRequest::default().with_broker_id(BrokerId(77));
    "DescribeQuorum" 1 [] DescribeQuorumRequest::default();
    "DescribeClientQuotas" 1 [(CLUSTER, OF_CLUSTER, DESCRIBE_CONFIGS)] DescribeClientQuotasRequest::default();
    "AlterClientQuotas" 1 [(CLUSTER, OF_CLUSTER, ALTER_CONFIGS)] {
        let entity = EntityData::default().with_entity_type(text("user")).with_entity_name(Some(text("u")));
        let change = OpData::default().with_key(text("producer_byte_rate")).with_value(1.0);
        let entry = EntryData::default().with_entity(vec![entity]).with_ops(vec![change]);
        AlterClientQuotasRequest::default().with_entries(vec![entry]).with_validate_only(true)
    };
    "DescribeUserScramCredentials" 0 [(CLUSTER, OF_CLUSTER, DESCRIBE)] {
        // Without names, Kafka 4.4 fails and answers nothing.
        let user = describe_user_scram_credentials_request::UserName::default().with_name(text("u"));
        DescribeUserScramCredentialsRequest::default().with_users(Some(vec![user]))
    };
    "AlterUserScramCredentials" 0 [(CLUSTER, OF_CLUSTER, ALTER)] {
        let deletion = alter_user_scram_credentials_request::ScramCredentialDeletion::default().with_name(text("u"));
        AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion.with_mechanism(1)])
    };
    "DescribeCluster" 1 [(CLUSTER, OF_CLUSTER, DESCRIBE)] {
        DescribeClusterRequest::default().with_include_cluster_authorized_operations(true).with_endpoint_type(1)
    };
    "DescribeProducers" 0 [(TOPIC, OPEN, READ)] {
        let topics =
            both(|name| describe_producers_request::TopicRequest::default().with_name(name).with_partition_indexes(vec![0]));
        DescribeProducersRequest::default().with_topics(topics)
    };
    "OffsetForLeaderEpoch" 4 [(TOPIC, OPEN, DESCRIBE)] {
        let topics = both(|name| {
            let partition = OffsetForLeaderPartition::default().with_current_leader_epoch(-1);
            OffsetForLeaderTopic::default().with_topic(name).with_partitions(vec![partition])
        });
        OffsetForLeaderEpochRequest::default().with_replica_id(BrokerId(-1)).with_topics(topics)
    };
    "ListConfigResources" 0 [(CLUSTER, OF_CLUSTER, DESCRIBE_CONFIGS)] ListConfigResourcesRequest::default();
    "DescribeTopicPartitions" 0 [(TOPIC, OPEN, DESCRIBE)] {
        let topics = both(|name| describe_topic_partitions_request::TopicRequest::default().with_name(name));
        DescribeTopicPartitionsRequest::default().with_topics(topics).with_response_partition_limit(10)
    };
    "DescribeTopicPartitions of all" 0 [(TOPIC, OPEN, DESCRIBE)] {
        DescribeTopicPartitionsRequest::default().with_response_partition_limit(10)
    };
};

fn acl(user: &str, (resource_type, name, operation): Right) -> AclCreation {
    AclCreation::default()
        .with_resource_type(resource_type)
        .with_resource_name(text(name))
        .with_resource_pattern_type(3)
        .with_principal(text(&format!("User:{user}")))
        .with_host(text("*"))
        .with_operation(operation)
        .with_permission_type(3)
}

/// Finds every right of a user.
fn permissions_of(user: &str) -> DeleteAclsFilter {
    DeleteAclsFilter::default()
        .with_resource_type_filter(1)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(1)
        .with_principal_filter(Some(text(&format!("User:{user}"))))
        .with_host_filter(None)
        .with_operation(1)
        .with_permission_type(1)
}

/// Waits until the broker knows as many ACLs: a change is answered before it is in force.
fn await_acls(admin: &mut Client, count: usize) {
    let all = DescribeAclsRequest::default()
        .with_resource_type_filter(1)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(1)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(1)
        .with_permission_type(1);
    while admin.call(2, &all).resources.iter().map(|resource| resource.acls.len()).sum::<usize>() != count {}
}

/// A broker on which the user `able` has these permissions, and a connection of its super user.
fn broker_with_permissions(permissions: &[Right]) -> (Broker, Client) {
    let broker = Broker::with(&SETTINGS);
    let mut admin = log_in(broker.client(), "admin");
    let creations = permissions.iter().map(|right| acl("able", *right)).collect();
    admin.call(2, &CreateAclsRequest::default().with_creations(creations));
    await_acls(&mut admin, permissions.len());
    (broker, admin)
}

/// Logs in by PLAIN, with the password `p`.
pub fn log_in(mut client: Client, user: &str) -> Client {
    let handshake = SaslHandshakeRequest::default().with_mechanism(text("PLAIN"));
    assert_eq!(client.call(1, &handshake).error_code, 0);
    let token = format!("\0{user}\0p").into_bytes();
    assert_eq!(client.call(2, &SaslAuthenticateRequest::default().with_auth_bytes(token.into())).error_code, 0);
    client
}

fn transcript(connect: &dyn Fn() -> Client) -> String {
    let mut admin = log_in(connect(), "admin");
    const EXISTS: i16 = 36;
    let created = admin.call(7, &asks::create_topic(OPEN, 1, &[])).topics[0].error_code;
    assert!([0, EXISTS].contains(&created), "{created}");
    admin.coordinator("g");
    let mut text = String::new();
    for case in CASES {
        let denied = (case.ask)(&mut log_in(connect(), "nobody"));
        writeln!(text, "{}: {denied}", case.what).unwrap();
        if case.rights.is_empty() {
            continue;
        }
        let creations = case.rights.iter().map(|right| acl("able", *right)).collect();
        let created = admin.call(2, &CreateAclsRequest::default().with_creations(creations));
        assert!(created.results.iter().all(|result| result.error_code == 0), "{}", case.what);
        await_acls(&mut admin, case.rights.len());
        writeln!(text, "    with the right: {}", (case.ask)(&mut log_in(connect(), "able"))).unwrap();
        admin.call(2, &DeleteAclsRequest::default().with_filters(vec![permissions_of("able")]));
        await_acls(&mut admin, 0);
    }
    text
}

#[test]
fn rights_are_those_of_kafka() {
    let golden = format!("{}/rights.golden", env!("CARGO_MANIFEST_DIR"));
    if let Some(address) = std::env::var_os("OTTLA_RIGHTS_AT") {
        let address = address.to_str().and_then(|address| address.parse().ok()).expect("an address");
        std::fs::write(golden, transcript(&|| Client::connect(address))).unwrap();
        return;
    }
    let broker = Broker::with(&SETTINGS);
    assert_as_recorded(&golden, &transcript(&|| broker.client()));
}

#[test]
fn an_empty_topic_name_is_denied_and_a_zero_topic_id_is_unknown() {
    let broker = Broker::with(&SETTINGS);
    let mut client = log_in(broker.client(), "nobody");
    let topic = Topic { name: String::new(), id: Default::default() };
    for (version, expected) in [(12, TOPIC_AUTHORIZATION_FAILED), (13, asks::code::UNKNOWN_TOPIC_ID)] {
        let batches = [(0, Some(Batch::of(&["record"]).bytes()))];
        let produced = client.call(version, &asks::produce(version, &topic, -1, &batches));
        assert_eq!(produced.responses[0].partition_responses[0].error_code, expected, "Produce {version}");
        let fetched = client.call(version, &asks::fetch(version, &topic, &[(0, 0)]));
        assert_eq!(fetched.responses[0].partitions[0].error_code, expected, "Fetch {version}");
    }
}

#[test]
fn a_zero_topic_id_is_unknown_to_the_offset_apis() {
    let (broker, mut admin) = broker_with_permissions(&[(GROUP, "g", READ)]);
    admin.coordinator("g");
    let mut client = log_in(broker.client(), "able");
    let mut zero_id = bridge::Aside::new();
    bridge::carry_id(&mut zero_id, bridge::TOPIC_ID, Default::default());
    let topic = OffsetCommitRequestTopic::default().with_partitions(vec![Default::default()]);
    let topics = vec![topic.with_unknown_tagged_fields(zero_id.clone())];
    let committed = client.call(10, &OffsetCommitRequest::default().with_group_id(group_id("g")).with_topics(topics));
    assert_eq!(committed.topics[0].partitions[0].error_code, asks::code::UNKNOWN_TOPIC_ID);
    let topic = OffsetFetchRequestTopics::default().with_partition_indexes(vec![0]).with_unknown_tagged_fields(zero_id);
    let group = OffsetFetchRequestGroup::default().with_group_id(group_id("g")).with_topics(Some(vec![topic]));
    let fetched = client.call(10, &OffsetFetchRequest::default().with_groups(vec![group]));
    assert_eq!(fetched.groups[0].topics[0].partitions[0].error_code, asks::code::UNKNOWN_TOPIC_ID);
}

#[test]
fn the_permission_to_delete_on_the_cluster_covers_every_topic() {
    let (broker, mut admin) = broker_with_permissions(&[(CLUSTER, OF_CLUSTER, DELETE)]);
    let by_name = admin.topic("by-name", 1, &[]);
    let by_id = admin.topic("by-id", 1, &[]);
    let named = |name| DeleteTopicState::default().with_name(Some(name));
    let with_id = DeleteTopicState::default().with_name(None).with_topic_id(by_id.id);
    for (topic, expected) in [
        (named(by_name.wire()), asks::code::NONE),
        (with_id, asks::code::NONE),
        (named(topic_name("missing")), asks::code::UNKNOWN_TOPIC_OR_PARTITION),
    ] {
        let request = DeleteTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(9999);
        let codes =
            ["nobody", "able"].map(|user| log_in(broker.client(), user).call(6, &request).responses[0].error_code);
        assert_eq!(codes, [TOPIC_AUTHORIZATION_FAILED, expected], "{request:?}");
    }
}

fn assert_as_recorded(golden: &str, found: &str) {
    let expected = std::fs::read_to_string(golden).unwrap();
    let differences: Vec<String> = expected
        .lines()
        .zip(found.lines())
        .filter(|(kafka, ottla)| kafka != ottla)
        .map(|(kafka, ottla)| format!("kafka {kafka}\nottla {ottla}"))
        .collect();
    assert!(
        differences.is_empty() && expected.lines().count() == found.lines().count(),
        "\n{}",
        differences.join("\n")
    );
}
