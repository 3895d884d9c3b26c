//! `ottla redrive`: dead letters go back to their partitions, once, and the rest stays.

use bytes::Bytes;
use ottla::records::{BatchBuilder, batches, record};

use super::broker::{Broker, run, text};
use crate::asks::Topic;
use crate::client::Client;

/// Letters of two groups: every third is of a topic that does not exist.
fn letters(count: i32) -> Bytes {
    let mut batch = BatchBuilder::new(0);
    for nth in 0..count {
        let header = |key: &'static str, value: String| record::Header {
            key: Bytes::from_static(key.as_bytes()),
            value: Some(value.into()),
        };
        let headers = [
            header("trace", nth.to_string()),
            header("__connect.errors.topic", if nth % 3 == 0 { "gone" } else { "orders" }.to_owned()),
            header("__connect.errors.partition", (nth % 2).to_string()),
            header("__connect.errors.connector.name", if nth < 10 { "early" } else { "late" }.to_owned()),
        ];
        batch.push(0, Some(b"key"), Some(nth.to_string().as_bytes()), &headers);
    }
    batch.build()
}

/// Value, trace and attempts of the records of a partition.
fn stored(client: &mut Client, topic: &Topic, partition: i32) -> Vec<(String, String, String)> {
    let bytes = client.fetch(topic, partition, 0).records.unwrap_or_default();
    let records = batches(bytes).flat_map(|batch| record::records(&batch.unwrap().1).unwrap());
    let said = |value: &Option<Bytes>| String::from_utf8(value.as_ref().unwrap().to_vec()).unwrap();
    let found = records.map(|record| {
        let [trace, attempts] = &record.headers[..] else { panic!("{:?}", record.headers) };
        assert_eq!((&*trace.key, &*attempts.key), (&b"trace"[..], &b"ottla.redrive.attempts"[..]));
        (said(&record.value), said(&trace.value), said(&attempts.value))
    });
    found.collect()
}

#[test]
fn letters_go_back_once() {
    let root = tempfile::tempdir().unwrap();
    let broker = Broker::start(root.path());
    let (mut client, address) = (broker.client(), broker.address().to_string());
    let (orders, dead) = (client.topic("orders", 2, &[]), client.topic("dead", 1, &[]));
    client.append(&dead, 0, letters(30));
    let redrive = |more: &[&str]| {
        let output = run(&[&["redrive", "--bootstrap-server", &address, "--topic", "dead"], more].concat());
        let said = text(&output.stdout);
        let lines = said.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "));
        (output.status.code(), lines.collect::<Vec<_>>())
    };
    let refused = |count| format!("{count} refused: topic gone does not exist");
    let seen = redrive(&["--dry-run"]);
    let expected = ["FROM TOPIC TO SEND LEFT OUT REFUSED", "gone 0 0 10", "orders 20 0 0", &refused(10)];
    assert_eq!(seen, (Some(1), expected.map(str::to_owned).to_vec()));
    assert!(stored(&mut client, &orders, 0).is_empty(), "a dry run sends nothing");

    let early = redrive(&["--group", "early", "--from", "orders"]);
    assert_eq!(early.1[1..], ["gone 0 10 0", "orders 6 14 0"]);
    let rest = redrive(&[]);
    assert_eq!(rest.1[1..], ["gone 0 0 10".to_owned(), "orders 14 0 0".to_owned(), refused(10)]);
    assert_eq!(redrive(&["--from", "orders"]).0, Some(0), "nothing is left of it");
    for partition in 0..2 {
        let mut found = stored(&mut client, &orders, partition);
        found.sort_by_key(|(value, ..)| value.parse::<i32>().unwrap());
        let sent = (0..30).filter(|nth| nth % 3 != 0 && nth % 2 == partition).map(|nth| nth.to_string());
        assert_eq!(found, sent.map(|nth| (nth.clone(), nth, "1".to_owned())).collect::<Vec<_>>());
    }
    let again = redrive(&["--again", "--from", "orders", "--max-records", "3"]);
    assert_eq!((again.0, &*again.1.last().unwrap().clone()), (Some(0), "orders 3 0 0"));
}

#[test]
fn what_cannot_be_asked_is_said() {
    let root = tempfile::tempdir().unwrap();
    let broker = Broker::start(root.path());
    let address = broker.address().to_string();
    let output = run(&["redrive", "--bootstrap-server", &address, "--topic", "nothing"]);
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stderr).contains("topic nothing does not exist"));
    for (arguments, named) in [
        (["--bootstrap-server", "nonsense", "--topic", "dead"], "--bootstrap-server nonsense"),
        (["--bootstrap-server", &address, "--command-config", "/nowhere"], "--topic"),
    ] {
        let output = run(&[&["redrive"], &arguments[..]].concat());
        assert_eq!(output.status.code(), Some(2));
        assert!(text(&output.stderr).contains(named), "{}", text(&output.stderr));
    }
}
