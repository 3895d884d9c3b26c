//! Data directories and backups as earlier releases wrote them: every one opens whole, and is converted.
//!
//! Each folder of `formats` is a row of [`FIXTURES`]: what a program left behind, without the files that RocksDB never
//! reads again. `OTTLA_FORMAT_TO=$PWD/compat-tests/wire/operator/formats/<name> cargo optimised-test --test wire
//! formats` writes one with the program that was built, or with the one that `OTTLA_FORMAT_PROGRAM` names. It fills an
//! empty directory, or converts a copy of the folder `OTTLA_FORMAT_FROM` and appends two batches. A backup goes to the
//! folder `OTTLA_FORMAT_BACKUP`, if that is set. Relative paths start in `compat-tests/wire`.

mod shares;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::{AlterClientQuotasRequest, DeleteTopicsRequest, DescribeClientQuotasRequest};
use ottla::records;
use tempfile::TempDir;

use super::broker::{Broker, PROGRAM, run, text};
use super::groups::{commit, committed};
use crate::asks::{self, Topic, code};
use crate::batch::{Batch, CODECS, Record, base_offset, batches};
use crate::client::{Client, PATIENCE};

const FIXTURES: [Fixture; 4] = [
    // Written by `dec3900`.
    Fixture { name: "1", format: 1, has_transactions_and_shares: false, appended: 0 },
    // Written by `1c1c712`, and the backup that it made of that directory while it ran.
    Fixture { name: "1-transactions", format: 1, has_transactions_and_shares: true, appended: 0 },
    Fixture { name: "1-backup", format: 1, has_transactions_and_shares: true, appended: 0 },
    // Converted from `1-transactions`.
    Fixture { name: "2", format: 2, has_transactions_and_shares: true, appended: 2 },
];

/// Nothing that is stored expires and no transaction times out, however old the folder is. Internal topics are small.
const KEPT: &[&str] = &[
    "offsets.retention.minutes=2147483647",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms=2147483647",
    "log.cleaner.backoff.ms=5",
    "transaction.state.log.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
];
/// The answers of a coordinator that does not serve yet.
const LOADING: [i16; 3] = [code::COORDINATOR_LOAD_IN_PROGRESS, code::COORDINATOR_NOT_AVAILABLE, code::NOT_COORDINATOR];
const FOR_EVER: (&str, &str) = ("retention.ms", "-1");
/// Between two batches; more than `segment.ms`, so that each begins a new segment.
const STEP_MS: i64 = 10_000;

/// A stored data directory or backup.
struct Fixture {
    name: &'static str,
    format: u8,
    has_transactions_and_shares: bool,
    /// The number of batches of [`append`] in it.
    appended: usize,
}

/// A broker whose metrics can be asked for.
struct WatchedBroker {
    broker: Broker,
    metrics: SocketAddr,
}

#[test]
fn directories_of_earlier_releases_open_whole() {
    if let Some(folder) = std::env::var_os("OTTLA_FORMAT_TO") {
        return write_fixture(Path::new(&folder));
    }
    let stored = fs::read_dir(folders()).expect("the stored formats").map(|entry| entry.expect("an entry").path());
    let listed: BTreeSet<PathBuf> = FIXTURES.iter().map(|fixture| folders().join(fixture.name)).collect();
    assert_eq!(stored.filter(|path| path.is_dir()).collect::<BTreeSet<_>>(), listed);
    std::thread::scope(|scope| {
        for (host, fixture) in (1..).zip(&FIXTURES) {
            let thread = std::thread::Builder::new().name(format!("formats/{}", fixture.name));
            let work = move || {
                fixture.serves_at_once_and_is_converted(host);
                fixture.survives_kills(host);
            };
            thread.spawn_scoped(scope, work).expect("a thread");
        }
    });
}

impl Fixture {
    fn serves_at_once_and_is_converted(&self, host: u8) {
        let directory = self.unpack();
        assert_eq!(has_old_value_files(directory.path()), self.format == 1);
        assert_eq!(has_sealed_files(directory.path()), self.format == 2);
        verify(directory.path());
        let watched = WatchedBroker::start(&PROGRAM, directory.path(), host);
        self.check(&watched.broker, 0);
        watched.await_conversion();
        self.check(&watched.broker, 0);
        let log = watched.broker.into_log();
        let conversions = log.iter().filter(|line| line.contains("converted to storage format 2")).count();
        assert_eq!(conversions, usize::from(self.format == 1), "{log:#?}");
        assert_converted(directory.path());
    }

    fn survives_kills(&self, host: u8) {
        // On a busy machine the conversion may come before the kill.
        let killed_in_time = (0..20).find_map(|_| {
            let directory = self.unpack();
            let broker = Broker::with(directory.path(), KEPT);
            append(&mut broker.client(), self.appended);
            broker.kill();
            (self.format == 2 || has_old_value_files(directory.path())).then_some(directory)
        });
        let directory = killed_in_time.expect("a broker that serves before it converts");
        verify(directory.path());

        let watched = WatchedBroker::start(&PROGRAM, directory.path(), host);
        self.check(&watched.broker, 1);
        watched.await_conversion();
        append(&mut watched.broker.client(), self.appended + 1);
        watched.broker.kill();
        assert_converted(directory.path());

        let watched = WatchedBroker::start(&PROGRAM, directory.path(), host);
        assert_eq!(watched.format(), 2);
        self.check(&watched.broker, 2);
        if self.has_transactions_and_shares {
            transactions::commit_the_open_one(&mut watched.broker.client());
            shares::take_the_released(&mut watched.broker.client());
        }
        watched.broker.stop();
        assert_converted(directory.path());
    }

    /// A data directory: a copy of the folder, or what `ottla restore` makes of it.
    fn unpack(&self) -> TempDir {
        let folder = folders().join(self.name);
        let directory = tempfile::tempdir().expect("a directory");
        if folder.join("backup.json").exists() {
            let restored = run(&["restore", utf8(&folder), utf8(directory.path())]);
            assert!(restored.status.success(), "{}", text(&restored.stderr));
        } else {
            copy(&folder, directory.path());
        }
        directory
    }

    /// The broker has everything, and `more` batches that were appended since. This changes nothing.
    fn check(&self, broker: &Broker, more: usize) {
        let mut client = broker.client();
        check(&mut client, self.appended + more);
        if self.has_transactions_and_shares {
            transactions::check(&mut client);
            shares::check(&mut client);
        }
    }
}

impl WatchedBroker {
    /// The metrics are on a loopback address that only `host` uses, so no other test takes the port that was free.
    fn start(program: &str, directory: &Path, host: u8) -> WatchedBroker {
        let free = TcpListener::bind(SocketAddr::from(([127, 0, 70, host], 0))).expect("a free port");
        let metrics = free.local_addr().expect("an address");
        drop(free);
        let listener = format!("ottla.metrics.listener={metrics}");
        let broker = Broker::of(program, directory, &[KEPT, &[&listener]].concat()).expect("a broker that starts");
        WatchedBroker { broker, metrics }
    }

    fn await_conversion(&self) {
        let begun = Instant::now();
        while self.format() != 2 {
            assert!(begun.elapsed() < PATIENCE, "the directory is not converted");
        }
    }

    fn format(&self) -> u8 {
        let mut stream = TcpStream::connect(self.metrics).expect("it accepts");
        stream.set_read_timeout(Some(PATIENCE)).expect("a socket");
        stream.write_all(b"GET /metrics HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n").expect("it reads");
        let mut page = String::new();
        stream.read_to_string(&mut page).expect("an answer");
        let format = page.lines().find_map(|line| line.strip_prefix("ottla_storage_format "));
        format.expect("the metric").parse().expect("a number")
    }
}

fn write_fixture(folder: &Path) {
    let program = std::env::var("OTTLA_FORMAT_PROGRAM").unwrap_or_else(|_| PROGRAM.clone());
    // A backup holds this path.
    let written = tempfile::Builder::new().prefix("ottla-data").rand_bytes(0).tempdir_in("/tmp").expect("a directory");
    let earlier = std::env::var_os("OTTLA_FORMAT_FROM");
    if let Some(earlier) = &earlier {
        copy(Path::new(earlier), written.path());
    }
    let watched = WatchedBroker::start(&program, written.path(), 1);
    let mut client = watched.broker.client();
    if earlier.is_some() {
        watched.await_conversion();
        (0..2).for_each(|number| append(&mut client, number));
    } else {
        fill(&mut client);
        transactions::fill(&watched.broker);
        shares::fill(&mut client);
    }
    if let Ok(backup) = std::env::var("OTTLA_FORMAT_BACKUP") {
        let arguments = ["backup", "--data-dir", utf8(written.path()), "--copy", &backup];
        assert!(Command::new(&program).args(arguments).status().expect("the program runs").success());
    }
    watched.broker.stop();
    copy(written.path(), folder);
}

fn folders() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("operator/formats")
}

fn utf8(path: &Path) -> &str {
    path.to_str().expect("a path in UTF-8")
}

/// Format 1 kept batches below 512 bytes in their rows and others in value files: even numbers give the one kind, and
/// odd numbers the other.
fn value(number: usize) -> String {
    format!("{number:04}").repeat(if number.is_multiple_of(2) { 1 } else { 200 })
}

/// The log goes on where [`fill`] and `number` calls of this left it.
fn append(client: &mut Client, number: usize) {
    let plain = client.known("plain");
    assert_eq!(client.append(&plain, 0, Batch::of(&[&value(number)]).bytes()), 10 + number as i64);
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

/// Everything that the first program with format 1 could store.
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
    let response = client.call(1, &AlterClientQuotasRequest::default().with_entries(vec![entry]));
    assert_eq!(response.entries[0].error_code, code::NONE);
}

fn compacted_records() -> BTreeMap<i64, String> {
    let kept = [(1, "first"), (3, "second"), (4, "third"), (5, "third"), (6, "end")];
    kept.into_iter().map(|(offset, value)| (offset, value.to_owned())).collect()
}

/// Everything that [`fill`] stored is there, and as many batches of [`append`] as `appended` says.
fn check(client: &mut Client, appended: usize) {
    let plain = client.known("plain");
    let compacted = client.known("compacted");
    assert_eq!(client.describe("gone").error_code, code::UNKNOWN_TOPIC_OR_PARTITION);
    let values: Vec<String> = read(client, &plain, 0, 0).into_values().collect();
    let filled = CODECS.iter().flat_map(|(_, name)| [*name, "x"]).map(str::to_owned);
    assert_eq!(values, filled.chain((0..appended).map(value)).collect::<Vec<_>>());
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
}

fn assert_converted(directory: &Path) {
    assert!(has_sealed_files(directory), "nothing is sealed");
    assert!(!has_old_value_files(directory), "a value file of format 1 is left");
    verify(directory);
}

fn verify(directory: &Path) {
    let verified = run(&["verify", utf8(directory)]);
    assert_eq!(verified.status.code(), Some(0), "{}{}", text(&verified.stdout), text(&verified.stderr));
}

fn has_sealed_files(directory: &Path) -> bool {
    files(&directory.join("records/sealed")).iter().any(|file| file.extension().is_some_and(|end| end == "sealed"))
}

fn has_old_value_files(directory: &Path) -> bool {
    let is_old = |file: &PathBuf| {
        let mut magic = Vec::new();
        fs::File::open(file).expect("a file").take(4).read_to_end(&mut magic).expect("its first bytes");
        magic == b"OVF2"
    };
    files(&directory.join("records")).iter().any(is_old)
}

/// The files below `folder`; none if it does not exist.
fn files(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).into_iter().flatten().map(|entry| entry.expect("an entry").path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

/// Copies the files that are read again. Like git, it keeps no empty folder.
fn copy(from: &Path, to: &Path) {
    for file in files(from) {
        let name = file.file_name().expect("a name").to_string_lossy();
        if !["LOG", "LOCK", "OPTIONS", ".lock", "admin.sock"].iter().any(|unread| name.starts_with(unread)) {
            let target = to.join(file.strip_prefix(from).expect("a file below"));
            fs::create_dir_all(target.parent().expect("a folder")).expect("a folder");
            fs::copy(&file, target).expect("a copy");
        }
    }
}
