//! `ottla dump` prints what was written, for people and for programs.

use super::broker::{Broker, run, text};
use super::groups::commit;
use crate::asks::code;
use crate::batch::Batch;
use crate::versions::alter;

#[test]
fn batches_records_offsets_and_metadata() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().to_str().unwrap();
    let broker = Broker::start(root.path());
    let mut client = broker.client();
    client.coordinator("group");
    let topic = client.topic("t", 2, &[("retention.ms", "777")]);
    client.append(&topic, 1, Batch::of(&["first", "second"]).bytes());
    client.append(&topic, 1, Batch { attributes: 4, ..Batch::of(&["third"]) }.bytes());
    commit(&mut client, "group", &topic, 0);
    broker.stop();
    let dump = |more: &[&str]| {
        let output = run(&[&["dump", path], more].concat());
        assert!(output.status.success(), "{}", text(&output.stderr));
        text(&output.stdout)
    };
    let batches = dump(&["--topic", "t", "--partition", "1"]);
    assert!(batches.starts_with("Dumping t-1 (topic id "), "{batches}");
    assert!(batches.contains("baseOffset: 0 lastOffset: 1 count: 2 baseSequence: -1"), "{batches}");
    assert!(batches.contains("compresscodec: zstd") && !batches.contains("isvalid: false"), "{batches}");
    let records = dump(&["--topic", "t", "--records", "--offsets", "1..2"]);
    assert!(records.contains("| offset: 1 ") && records.contains("key: null payload: second"), "{records}");
    assert!(!records.contains("payload: first") && !records.contains("third"), "{records}");
    let groups = dump(&["--topic", "__consumer_offsets", "--records"]);
    assert!(groups.contains("Offset(OffsetKey { group: \"group\", topic: \"t\", partition: 0 }"), "{groups}");
    let metadata = dump(&["--metadata"]);
    assert!(metadata.contains("Topic { id: ") && metadata.contains("value: Some(\"777\")"), "{metadata}");
    for arguments in [&["--json", "--records"][..], &["--json", "--metadata"]] {
        for line in dump(arguments).lines() {
            let object: serde_json::Value = serde_json::from_str(line).unwrap();
            assert!(object.get("kind").is_some(), "{line}");
        }
    }
    assert_eq!(run(&["dump", path, "--offsets", "x"]).status.code(), Some(2));
}

#[test]
fn secrets_of_the_metadata_are_hidden() {
    const BROKER: i8 = 4;
    const SET: i8 = 0;
    const SECRETS: [(&str, &str); 3] = [
        ("listener.name.other.ssl.key.password", "hunter2"),
        (
            "listener.name.other.plain.sasl.jaas.config",
            "org.apache.kafka.common.security.plain.PlainLoginModule required user_admin=\"hunter2\";",
        ),
        ("some.plugin.token", "hunter2"),
    ];
    let root = tempfile::tempdir().unwrap();
    let data = root.path().join("data");
    let file = root.path().join("server.properties");
    std::fs::write(&file, format!("node.id=1\nlog.dirs={}\n", data.display())).unwrap();
    let user = "SCRAM-SHA-256=[name=alice,password=hunter2]";
    let id = "5L6g3nShT-eMCtK--X86sw";
    let formatted =
        run(&["storage", "format", "--config", file.to_str().unwrap(), "-t", id, "--standalone", "-S", user]);
    assert!(formatted.status.success(), "{}", text(&formatted.stderr));
    let broker = Broker::with(&data, &["node.id=1"]);
    for (key, value) in SECRETS.into_iter().chain([("log.retention.ms", "86400777")]) {
        assert_eq!(
            alter(&mut broker.client(), 1, (BROKER, "1"), &[(key, SET, Some(value))], false),
            code::NONE,
            "{key}"
        );
    }
    broker.stop();
    for options in [&[][..], &["--json"]] {
        let printed = text(&run(&[&["dump", data.to_str().unwrap(), "--metadata"], options].concat()).stdout);
        assert!(!printed.contains("hunter2") && !printed.contains("salt"), "{printed}");
        for shown in SECRETS.map(|(key, _)| key).into_iter().chain(["alice", "86400777"]) {
            assert!(printed.contains(shown), "{shown}: {printed}");
        }
    }
}

#[test]
fn a_batch_of_more_than_100_mib_is_verified_and_dumped() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().to_str().unwrap();
    let broker = Broker::with(root.path(), &["ottla.max.decompressed.batch.bytes=130000000"]);
    let mut client = broker.client();
    let topic = client.topic("t", 1, &[]);
    client.append(&topic, 0, crate::large_batches::large(4, super::broker::now_ms()));
    broker.stop();
    let verified = run(&["verify", path]);
    assert!(verified.status.success(), "{}", text(&verified.stdout));
    let dumped = text(&run(&["dump", path, "--records", "--offsets", "2..3"]).stdout);
    assert!(dumped.contains("isvalid: true") && dumped.contains("| offset: 2 "), "{dumped:.600}");
}
