//! `ottla redrive`: dead letters go back to their partitions, once, and the rest stays.

use std::net::{TcpListener, TcpStream};

use bytes::Bytes;
use kafka_protocol::messages::DeleteTopicsRequest;
use ottla::coordinator::GroupRecord;
use ottla::records::{BatchBuilder, batches, record};

use super::broker::{Broker, now_ms, run, text};
use crate::asks::{Topic, code};
use crate::client::Client;
use crate::transactions::TransactionalProducer;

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
    let mut client = broker.client();
    let address = broker.address().to_string();
    let orders = client.topic("orders", 2, &[]);
    let dead = client.topic("dead", 1, &[]);
    client.append(&dead, 0, letters(30));
    let redrive = |more: &[&str]| {
        let output = run(&[&["redrive", "--bootstrap-server", &address, "--topic", "dead"], more].concat());
        let said = text(&output.stdout);
        let lines = said.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "));
        (output.status.code(), lines.collect::<Vec<_>>())
    };
    let refused = |count| format!("{count} rejected: topic gone does not exist");
    let seen = redrive(&["--dry-run"]);
    let expected = ["FROM TOPIC TO SEND SKIPPED REJECTED", "gone 0 0 10", "orders 20 0 0", &refused(10)];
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

/// A broker with the topics `orders`, of four partitions, and `dead`.
struct Queue {
    broker: Broker,
    client: Client,
    orders: Topic,
    dead: Topic,
    _root: tempfile::TempDir,
}

/// A batch of one record; an empty key or value is none.
fn one(at_ms: i64, (key, value): (&str, &str), headers: &[(&str, &[u8])]) -> Bytes {
    let header = |(key, value): &(&str, &[u8])| record::Header {
        key: Bytes::copy_from_slice(key.as_bytes()),
        value: Some(Bytes::copy_from_slice(value)),
    };
    let [key, value] = [key, value].map(|text| Some(text.as_bytes()).filter(|bytes| !bytes.is_empty()));
    let mut batch = BatchBuilder::new(at_ms);
    batch.push(at_ms, key, value, &headers.iter().map(header).collect::<Vec<_>>());
    batch.build()
}

impl Queue {
    fn start() -> Queue {
        let root = tempfile::tempdir().unwrap();
        let broker = Broker::with(root.path(), &["transaction.state.log.num.partitions=1"]);
        let mut client = broker.client();
        let orders = client.topic("orders", 4, &[]);
        let dead = client.topic("dead", 1, &[]);
        Queue { broker, client, orders, dead, _root: root }
    }

    /// The letter of a share group for an offset of orders-0.
    fn give_up(&mut self, at_ms: i64, offset: i64, copy: &str) {
        let offset = offset.to_string();
        let place: [(&str, &[u8]); 3] = [
            ("__dlq.errors.topic", b"orders"),
            ("__dlq.errors.partition", b"0"),
            ("__dlq.errors.offset", offset.as_bytes()),
        ];
        self.client.append(&self.dead, 0, one(at_ms, ("", copy), &place));
    }

    /// The exit code, and all that was said.
    fn redrive(&self, more: &[&str]) -> (Option<i32>, String) {
        let address = self.broker.address().to_string();
        let output = run(&[&["redrive", "--bootstrap-server", &address, "--topic", "dead"], more].concat());
        (output.status.code(), text(&output.stdout) + &text(&output.stderr))
    }

    /// The records of a partition of `orders` that were sent back: the value, and the names of other headers.
    fn sent_back(&mut self, partition: i32) -> Vec<String> {
        let bytes = self.client.fetch(&self.orders, partition, 0).records.unwrap_or_default();
        let records = batches(bytes).flat_map(|batch| record::records(&batch.unwrap().1).unwrap());
        let shown = records.filter_map(|mut record| {
            record.headers.pop_if(|header| header.key == "ottla.redrive.attempts")?;
            let names = record.headers.iter().map(|header| format!(" {}", text(&header.key)));
            Some(text(&record.value.unwrap_or_default()) + &names.collect::<String>())
        });
        shown.collect()
    }
}

#[test]
fn a_topic_that_was_made_anew_has_no_originals() {
    let mut queue = Queue::start();
    let at_ms = now_ms();
    queue.client.append(&queue.orders, 0, one(at_ms - 2, ("", "failed"), &[]));
    queue.give_up(at_ms - 1, 0, "failed");
    queue.give_up(at_ms - 1, 0, "");
    let delete = DeleteTopicsRequest::default().with_topic_names(vec![queue.orders.wire()]).with_timeout_ms(30_000);
    assert_eq!(queue.client.call(5, &delete).responses[0].error_code, code::NONE);
    queue.orders = queue.client.topic("orders", 4, &[]);
    queue.client.append(&queue.orders, 0, one(at_ms, ("", "unrelated"), &[("trace", b"1")]));
    let (exit, said) = queue.redrive(&[]);
    assert_eq!(queue.sent_back(0), ["failed"]);
    let rejected = "1 rejected: the records at the original offsets in topic orders are newer";
    assert!(exit == Some(1) && said.contains(rejected), "{said}");
}

#[test]
fn an_original_has_its_headers_even_if_the_clock_of_its_producer_is_ahead() {
    let mut queue = Queue::start();
    let at_ms = now_ms();
    queue.client.append(&queue.orders, 0, one(at_ms - 1, ("", "copied"), &[("trace", b"1")]));
    queue.client.append(&queue.orders, 0, one(at_ms + 5000, ("", "ahead"), &[("trace", b"2")]));
    queue.give_up(at_ms, 0, "copied");
    queue.give_up(at_ms, 1, "");
    assert_eq!(queue.redrive(&[]).0, Some(0));
    assert_eq!(queue.sent_back(0), ["copied trace", "ahead trace"]);
}

#[test]
fn an_open_transaction_hides_only_the_records_of_transactions() {
    let mut queue = Queue::start();
    let mut producer = TransactionalProducer::on(queue.broker.client(), "open");
    assert_eq!(producer.write(&queue.orders, 0, "undecided"), code::NONE);
    queue.client.append(&queue.orders, 0, one(now_ms(), ("", "behind"), &[]));
    queue.give_up(now_ms(), 0, "");
    queue.give_up(now_ms(), 1, "");
    let (exit, said) = queue.redrive(&[]);
    let rejected = "1 rejected: the original records in topic orders are blocked by an open transaction";
    assert!(exit == Some(1) && said.contains(rejected), "{said}");
    assert_eq!((producer.end(true), &*producer.completed()), (code::NONE, "CompleteCommit"));
    assert_eq!(queue.redrive(&[]).0, Some(0));
    assert_eq!(queue.sent_back(0), ["behind", "undecided"]);
}

#[test]
fn what_was_sent_is_remembered_beyond_the_retention_of_offsets() {
    let mut queue = Queue::start();
    queue.give_up(now_ms(), 0, "failed");
    let first = queue.redrive(&[]).1;
    assert!(!queue.redrive(&[]).1.contains("has no progress from an earlier run"));
    let offsets = queue.client.known("__consumer_offsets");
    let commits = batches(queue.client.fetch(&offsets, 0, 0).records.unwrap());
    let commits: Vec<_> = commits.flat_map(|batch| record::records(&batch.unwrap().1).unwrap()).collect();
    for commit in &commits {
        let read = GroupRecord::decode(commit.key.as_ref().unwrap(), commit.value.as_deref());
        let Ok(Some(GroupRecord::Offset(_, Some(value)))) = read else { panic!("{read:?}") };
        assert!(value.expire_ms > Some(now_ms() + 50 * 365 * 24 * 3_600_000), "{value:?}");
    }
    assert_eq!(commits.len(), 2, "a run that sends nothing commits too");
    assert!(first.contains("group redrive-dead has no progress from an earlier run"), "{first}");
}

#[test]
fn letters_of_retry_topics_and_of_streams_are_understood() {
    let mut queue = Queue::start();
    let retried: [(&str, &[u8]); 7] = [
        ("trace", b"1"),
        ("kafka_original-topic", b"orders"),
        ("kafka_original-partition", &[0, 0, 0, 3]),
        ("kafka_original-topic", b"orders-retry-1000"),
        ("kafka_dlt-original-consumer-group", b"billing"),
        ("kafka_exception-message", b"no money"),
        ("retry_topic-attempts", &[0, 0, 0, 4]),
    ];
    queue.client.append(&queue.dead, 0, one(now_ms(), ("", "retried"), &retried));
    let streamed: [(&str, &[u8]); 2] = [("__streams.errors.topic", b"orders"), ("__streams.errors.partition", b"3")];
    queue.client.append(&queue.dead, 0, one(now_ms(), ("", "streamed"), &streamed));
    let (exit, said) = queue.redrive(&["--group", "billing"]);
    let rejected = "1 rejected: the headers do not identify the consumer group";
    assert!(exit == Some(1) && said.contains(rejected), "{said}");
    assert_eq!(queue.redrive(&["--from", "orders"]).0, Some(0));
    assert_eq!(queue.sent_back(3), ["retried trace", "streamed"]);
}

#[test]
fn letters_without_a_partition_go_where_their_keys_are() {
    let mut queue = Queue::start();
    // Kafka's producer puts them into the partitions 0, 3 and 2 of four.
    for key in ["21", "abc", "foobar"] {
        queue.client.append(&queue.dead, 0, one(now_ms(), (key, key), &[]));
    }
    assert_eq!(queue.redrive(&["--to", "orders"]).0, Some(0));
    assert_eq!([0, 3, 2].map(|partition| queue.sent_back(partition)), [["21"], ["abc"], ["foobar"]]);
}

#[test]
fn a_run_outlives_its_bootstrap_address() {
    let mut queue = Queue::start();
    queue.give_up(now_ms(), 0, "failed");
    // It passes one connection on to the broker, and is gone for all others.
    let door = TcpListener::bind("127.0.0.1:0").unwrap();
    let broker = queue.broker.address();
    let address = door.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        let client = door.accept().unwrap().0;
        let broker = TcpStream::connect(broker).unwrap();
        drop(door);
        std::thread::scope(|scope| {
            scope.spawn(|| std::io::copy(&mut &client, &mut &broker));
            _ = std::io::copy(&mut &broker, &mut &client);
        });
    });
    let output = run(&["redrive", "--bootstrap-server", &address, "--topic", "dead"]);
    assert!(output.status.success(), "{}", text(&output.stderr));
    assert_eq!(queue.sent_back(0), ["failed"]);
}
