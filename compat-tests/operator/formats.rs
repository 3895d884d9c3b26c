//! Data directories as earlier releases wrote them: every one opens whole.
//!
//! `formats/<n>` is what the first program with that format left behind, without the files that RocksDB never reads
//! again. A new format adds a folder: `OTTLA_FORMAT_TO=compat-tests/operator/formats/<n> cargo optimised-test -p ottla
//! --test wire formats` writes it with the program that was built, or with the one that `OTTLA_FORMAT_PROGRAM` names.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::{AlterClientQuotasRequest, DeleteTopicsRequest, DescribeClientQuotasRequest};
use ottla::records;

use super::broker::{Broker, PROGRAM};
use super::groups::{commit, committed};
use crate::asks::{self, Topic, code};
use crate::batch::{Batch, CODECS, Record, base_offset, batches};
use crate::client::Client;

/// Nothing that is stored expires, however old the folder is.
const KEPT: &[&str] = &["offsets.retention.minutes=2147483647", "log.cleaner.backoff.ms=5"];
const FOR_EVER: (&str, &str) = ("retention.ms", "-1");
/// Between two batches; more than `segment.ms`, so that each begins a new segment.
const STEP_MS: i64 = 10_000;

fn folders() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("compat-tests/operator/formats")
}

fn keyed(at_ms: i64, records: &[(&'static str, &str)]) -> Batch {
    let record = |(key, value): &(&'static str, &str)| Record {
        key: Some(key.as_bytes()),
        value: Some(value.as_bytes().to_vec()),
        ..Record::default()
    };
    Batch { records: records.iter().map(record).collect(), ..Batch::at(at_ms, &[]) }
}

/// Offset and value of every record.
fn read(client: &mut Client, topic: &Topic, partition: i32, from: i64) -> BTreeMap<i64, String> {
    let mut found = BTreeMap::new();
    for batch in batches(&client.fetch(topic, partition, from).records.unwrap_or_default()) {
        for record in records::records(&batch).expect("records that can be read") {
            let value = String::from_utf8_lossy(&record.value.unwrap_or_default()).into_owned();
            found.insert(base_offset(&batch) + i64::from(record.offset_delta), value);
        }
    }
    found
}

fn entity() -> Vec<EntityData> {
    let part = |kind: &str, name: &str| {
        EntityData::default().with_entity_type(asks::text(kind)).with_entity_name(Some(asks::text(name)))
    };
    vec![part("user", "alice"), part("client-id", "loader")]
}

/// Everything that a directory can hold.
fn fill(client: &mut Client) {
    let plain = client.topic("plain", 2, &[FOR_EVER]);
    for (codec, name) in CODECS {
        client.append(&plain, 0, Batch { attributes: codec, ..Batch::of(&[name, "x"]) }.bytes());
    }
    client.append(&plain, 1, Batch::of(&["a"]).bytes());
    client.append(&plain, 1, Batch::of(&["b"]).bytes());
    client.append(&plain, 1, Batch::of(&["c"]).bytes());
    let deleted = client.call(2, &asks::delete_records(&plain, 1, 2));
    assert_eq!(deleted.topics[0].partitions[0].error_code, code::NONE);
    let producer = client.producer_id();
    client.append(&plain, 1, Batch::of(&["once"]).from(producer, 0, 0).bytes());

    let settings =
        [FOR_EVER, ("cleanup.policy", "compact"), ("segment.ms", "1000"), ("min.cleanable.dirty.ratio", "0")];
    let compacted = client.topic("compacted", 1, &settings);
    for (step, value) in ["first", "second", "third"].into_iter().enumerate() {
        let at = super::broker::now_ms() - 1_000_000 + step as i64 * STEP_MS;
        client.append(&compacted, 0, keyed(at, &[("k", value), (["p", "q", "r"][step], value)]).bytes());
    }
    client.append(&compacted, 0, keyed(super::broker::now_ms(), &[("end", "end")]).bytes());
    while read(client, &compacted, 0, 0) != compacted_records() {}

    let gone = client.topic("gone", 1, &[]);
    client.append(&gone, 0, Batch::of(&["deleted"]).bytes());
    let request = DeleteTopicsRequest::default().with_topic_names(vec![gone.wire()]).with_timeout_ms(30_000);
    assert_eq!(client.call(5, &request).responses[0].error_code, code::NONE);

    client.coordinator("readers");
    commit(client, "readers", &plain, 7);
    let op = OpData::default().with_key(asks::text("producer_byte_rate")).with_value(1_048_576.0);
    let entry = EntryData::default().with_entity(entity()).with_ops(vec![op]);
    let answer = client.call(1, &AlterClientQuotasRequest::default().with_entries(vec![entry]));
    assert_eq!(answer.entries[0].error_code, code::NONE);
}

fn compacted_records() -> BTreeMap<i64, String> {
    let kept = [(1, "first"), (3, "second"), (4, "third"), (5, "third"), (6, "end")];
    kept.into_iter().map(|(offset, value)| (offset, value.to_owned())).collect()
}

/// Everything that [`fill`] stored is there, and the logs go on.
fn check(client: &mut Client) {
    let (plain, compacted) = (client.known("plain"), client.known("compacted"));
    assert_eq!(client.describe("gone").error_code, code::UNKNOWN_TOPIC_OR_PARTITION);
    let values: Vec<String> = read(client, &plain, 0, 0).into_values().collect();
    let expected: Vec<&str> = CODECS.iter().flat_map(|(_, name)| [*name, "x"]).collect();
    assert_eq!(values, expected);
    assert_eq!(client.offset_at(&plain, 1, -2), (code::NONE, 2, -1), "records were deleted");
    assert_eq!(read(client, &plain, 1, 2), BTreeMap::from([(2, "c".to_owned()), (3, "once".to_owned())]));
    assert_eq!(read(client, &compacted, 0, 0), compacted_records());
    client.coordinator("readers");
    assert_eq!(committed(client, "readers", &plain), 7);
    let part = |part: EntityData| {
        ComponentData::default().with_entity_type(part.entity_type).with_match_type(0).with_match(part.entity_name)
    };
    let filter = DescribeClientQuotasRequest::default().with_components(entity().into_iter().map(part).collect());
    let quotas = client.call(1, &filter.with_strict(true));
    assert_eq!(quotas.entries.expect("entries")[0].values[0].value, 1_048_576.0);
    assert_eq!(client.append(&plain, 0, Batch::of(&["next"]).bytes()), 10, "the log goes on");
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a folder");
    for entry in fs::read_dir(from).expect("a folder") {
        let entry = entry.expect("an entry");
        let (name, target) = (entry.file_name(), to.join(entry.file_name()));
        let name = name.to_string_lossy();
        let is_unread = ["LOG", "LOCK", "OPTIONS", ".lock", "admin.sock"].iter().any(|unread| name.starts_with(unread));
        match entry.file_type().expect("a type").is_dir() {
            true => copy(&entry.path(), &target),
            false if is_unread => {}
            false => _ = fs::copy(entry.path(), target).expect("a copy"),
        }
    }
}

#[test]
fn directories_of_earlier_releases_open_whole() {
    if let Some(folder) = std::env::var_os("OTTLA_FORMAT_TO") {
        let program = std::env::var("OTTLA_FORMAT_PROGRAM").unwrap_or_else(|_| PROGRAM.to_owned());
        let written = tempfile::tempdir().expect("a directory");
        let broker = Broker::of(&program, written.path(), KEPT).expect("a broker that starts");
        fill(&mut broker.client());
        broker.stop();
        copy(written.path(), Path::new(&folder));
    }
    let mut opened = 0;
    for folder in fs::read_dir(folders()).expect("the stored formats") {
        let directory = tempfile::tempdir().expect("a directory");
        copy(&folder.expect("an entry").path(), directory.path());
        let broker = Broker::with(directory.path(), KEPT);
        check(&mut broker.client());
        broker.kill();
        let again = Broker::with(directory.path(), KEPT);
        assert_eq!(read(&mut again.client(), &again.client().known("plain"), 0, 10).len(), 1);
        opened += 1;
    }
    assert!(opened > 0, "no format is stored");
}
