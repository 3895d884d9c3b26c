//! Every API that has no case with rights: a request made from its schema, by a user with more and more rights.
//!
//! `sweep.golden` holds the answers of Kafka 4.4. To record them again, start a new Kafka with a dynamic quorum,
//! `SETTINGS` and [`CONTROLLER_SETTINGS`], and run this with the addresses of its two listeners in `OTTLA_SWEEP_AT`.

use std::collections::BTreeSet;
use std::fmt::Write;

use bytes::{BufMut, BytesMut};
use ottla::api::table::{APIS, Api};
use ottla::wire::primitives::{put_length, put_string_length};
use uuid::Uuid;

use super::*;

const ALL: i8 = 2;
const CONTROLLER_SETTINGS: [(&str, &str); 6] = [
    ("listeners", "SASL_PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
    ("controller.listener.names", "CONTROLLER"),
    ("listener.security.protocol.map", "SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT"),
    ("sasl.mechanism.controller.protocol", "PLAIN"),
    ("listener.name.controller.plain.sasl.jaas.config", JAAS),
    ("delegation.token.secret.key", "secret"),
];

/// What the user gets in addition, step by step.
const STEPS: [(&str, &[Right]); 5] = [
    ("nothing", &[]),
    ("describe", &[(GROUP, "*", DESCRIBE), (TRANSACTION, "*", DESCRIBE), (CLUSTER, OF_CLUSTER, DESCRIBE)]),
    ("groups and transactions", &[(GROUP, "*", ALL), (TRANSACTION, "*", ALL)]),
    ("topics", &[(TOPIC, "*", ALL)]),
    ("the cluster", &[(CLUSTER, OF_CLUSTER, ALL)]),
];

/// Parts of the names of arrays that a first request leaves empty. All others have one element.
const EMPTY_ARRAYS: [&str; 9] =
    ["topic_partitions", "configs", "task", "forgotten", "repartition", "changelog", "regex", "copartition", "batches"];

/// The body of a request about the topic `OPEN`, and about a group and a transaction that are named after its API.
struct SampleBody {
    api: &'static str,
    topic_id: Uuid,
    bytes: BytesMut,
}

impl SampleBody {
    fn put_struct(&mut self, shape: &Struct) {
        shape.fields.iter().for_each(|field| self.put(field.name, &field.kind));
        self.bytes.put_bytes(0, usize::from(shape.tagged.is_some()));
    }

    fn put(&mut self, name: &str, kind: &Kind) {
        match kind {
            Kind::Scalar(Scalar::Uuid) => self.bytes.put_slice(self.topic_id.as_bytes()),
            Kind::Scalar(scalar) => self.bytes.put_int(number(name), scalar.bytes()),
            Kind::String { compact, nullable } => {
                let text = match name {
                    "name" | "topic" | "topic_name" | "resource_name" | "subscribed_topic_names" | "source_topics" => {
                        Some(OPEN)
                    }
                    "group_id" | "transactional_id" => Some(self.api),
                    "member_id" => Some("AAAAAAAAAAAAAAAAAAAAAg"),
                    "principal" | "principal_filter" => Some("User:other"),
                    "principal_type" | "owner_principal_type" => Some("User"),
                    "owner_principal_name" => Some("other"),
                    "host" => Some("127.0.0.1"),
                    _ => (!nullable).then_some(self.api),
                };
                put_string_length(&mut self.bytes, *compact, text.map(str::len));
                self.bytes.put_slice(text.unwrap_or_default().as_bytes());
            }
            Kind::Bytes { compact, .. } => put_length(&mut self.bytes, *compact, Some(0)),
            Kind::Array { compact, element, .. } => {
                let is_empty = EMPTY_ARRAYS.iter().any(|part| name.contains(part));
                put_length(&mut self.bytes, *compact, Some(usize::from(!is_empty)));
                if !is_empty {
                    self.put(name, element);
                }
            }
            Kind::Struct { nullable, shape } => {
                self.bytes.put_bytes(1, usize::from(*nullable));
                self.put_struct(shape);
            }
        }
    }
}

fn number(field: &str) -> i64 {
    match field {
        "broker_id" | "voter_id" => 77,
        "controller_id" => 1,
        "resource_type" | "resource_type_filter" => TOPIC.into(),
        "resource_pattern_type" | "pattern_type_filter" | "operation" | "permission_type" => 3,
        "rebalance_timeout_ms" | "timeout_ms" | "max_records" | "batch_size" => 100,
        _ => 0,
    }
}

/// The oldest and the newest version.
fn versions(api: &Api) -> BTreeSet<i16> {
    [*api.versions.start(), api.versions.end() - i16::from(api.is_last_unstable)].into()
}

/// The first answer that does not say that a coordinator is loading, not available or elsewhere.
fn when_coordinated(ask: impl FnMut() -> String) -> String {
    let is_early = |response: &String| response.split([' ', '[', ']']).any(|code| ["14", "15", "16"].contains(&code));
    std::iter::repeat_with(ask).take(1_000_000).find(|response| !is_early(response)).expect("a coordinator")
}

/// Shows the answer to a sample request.
pub(super) fn ask_sample(client: &mut Client, api: &Api, version: i16, topic_id: Uuid) -> String {
    let request = schema::request(api.key, version).unwrap();
    let mut body = SampleBody { api: api.name, topic_id, bytes: BytesMut::new() };
    body.put_struct(&request.body);
    let frame = client.frame_of(api.key, version, request.header_version, &body.bytes);
    show_response(client, &frame, api.key, version)
}

/// `connect` is told whether the listener of controllers is wanted.
fn sweep(connect: &dyn Fn(bool) -> Client) -> String {
    let mut admin = log_in(connect(false), "admin");
    let topic_id = admin.call(7, &asks::create_topic(OPEN, 1, &[])).topics[0].topic_id;
    let has_case = |api: &Api| {
        CASES.iter().any(|case| case.what.split([' ', ',']).next() == Some(api.name) && !case.rights.is_empty())
    };
    let apis: Vec<&Api> = APIS.iter().filter(|api| !has_case(api) && !api.name.starts_with("Sasl")).collect();
    apis.iter().for_each(|api| admin.coordinator(api.name));
    // The topics of the coordinators of transactions and of share groups are created on demand.
    for (key_type, key) in [(1, "t"), (2, "g:AAAAAAAAAAAAAAAAAAAAAg:0")] {
        let find = FindCoordinatorRequest::default().with_key_type(key_type).with_coordinator_keys(vec![text(key)]);
        when_coordinated(|| ask(&mut admin, 6, find.clone()));
    }
    let mut text = String::new();
    let mut granted = 0;
    for (step, permissions) in STEPS {
        for right in permissions {
            admin.call(2, &CreateAclsRequest::default().with_creations(vec![acl("able", *right)]));
        }
        granted += permissions.len();
        await_acls(&mut admin, granted);
        for (api, version) in apis.iter().flat_map(|api| versions(api).into_iter().map(move |version| (api, version))) {
            let mut client = log_in(connect(!api.scope.covers(false)), "able");
            let response = when_coordinated(|| ask_sample(&mut client, api, version, topic_id));
            writeln!(text, "{} v{version}, {step}: {response}", api.name).unwrap();
        }
    }
    text
}

#[test]
fn every_other_api_is_refused_as_by_kafka() {
    let golden = format!("{}/rights/sweep.golden", env!("CARGO_MANIFEST_DIR"));
    if let Some(addresses) = std::env::var_os("OTTLA_SWEEP_AT").and_then(|text| text.into_string().ok()) {
        let addresses: Vec<_> = addresses.split(',').map(|address| address.parse().expect("an address")).collect();
        return std::fs::write(golden, sweep(&|controller| Client::connect(addresses[usize::from(controller)])))
            .unwrap();
    }
    let broker = Broker::with(&[&SETTINGS[1..], &CONTROLLER_SETTINGS].concat());
    let found = sweep(&|controller| if controller { broker.controller_client() } else { broker.client() });
    assert_as_recorded(&golden, &found);
}
