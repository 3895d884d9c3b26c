//! What may be written: the checks of Kafka's `LogValidator` that a client can meet, in its order, each with its
//! exact code.
//!
//! Every refusal is checked twice: for its code, and for leaving no trace in the log.

use bytes::Bytes;
use kafka_protocol::messages::TransactionalId;
use kafka_protocol::messages::produce_response::PartitionProduceResponse;

use crate::asks::{self, Topic, code, text};
use crate::batch::{APPEND_TIME, Batch, CONTROL, HEADER_BYTES, Record, TRANSACTIONAL};
use crate::broker::{Broker, now_ms};
use crate::client::Client;
use crate::transactions::TransactionalProducer;

const AN_HOUR_MS: i64 = 3_600_000;

/// A broker with a topic of one partition and these settings.
fn setup(configs: &[(&str, &str)]) -> (Broker, Client, Topic) {
    let broker = Broker::start();
    let mut client = broker.client();
    let topic = client.topic("t", 1, configs);
    (broker, client, topic)
}

/// Every refusal in `table`, by what is wrong; nothing of it may be stored.
fn check_refused(client: &mut Client, topic: &Topic, table: Vec<(&str, Option<Bytes>, i16)>) {
    for (what, records, expected) in table {
        for acks in [-1, 1] {
            let request = asks::produce(9, topic, acks, &[(0, records.clone())]);
            let response = client.call(9, &request).responses[0].partition_responses[0].clone();
            assert_eq!(response.error_code, expected, "{what}: {:?}", response.error_message);
            assert_eq!((response.base_offset, response.log_append_time_ms), (-1, -1), "{what}");
        }
    }
    let end = client.offset_at(topic, 0, -1);
    assert_eq!(end, (code::NONE, 0, -1), "something was written");
    assert_eq!(client.append(topic, 0, keyed().bytes()), 0, "and the next good batch is taken");
}

/// One record with a key: what any topic takes.
fn keyed() -> Batch {
    let mut batch = Batch::of(&["v"]);
    batch.records[0].key = Some(b"k");
    batch
}

/// A good batch with another byte at one place.
fn with_byte(at: usize, value: u8) -> Bytes {
    let mut bytes = Batch::of(&["x"]).bytes().to_vec();
    bytes[at] = value;
    bytes.into()
}

/// A good batch with one bit changed after its CRC was taken.
fn with_flipped_bit(at: usize) -> Bytes {
    let mut bytes = Batch::of(&["x"]).bytes().to_vec();
    bytes[at] ^= 1;
    bytes.into()
}

#[test]
fn acks_are_0_1_or_all() {
    let (_broker, mut client, topic) = setup(&[]);
    for version in 3..=13 {
        for acks in [2, -2, 127, i16::MIN] {
            let batch = Batch::of(&["x"]).bytes();
            let request = asks::produce(version, &topic, acks, &[(0, Some(batch.clone())), (9, Some(batch))]);
            let response = client.call(version, &request);
            let codes = response.responses[0].partition_responses.iter().map(|reply| reply.error_code);
            assert!(codes.eq([21, 21]), "v{version} acks={acks}: said of every partition");
        }
    }
    assert_eq!(client.offset_at(&topic, 0, -1).1, 0);
}

/// librdkafka's admin client sends 0 when it shall not wait for other replicas.
#[test]
fn a_timeout_of_0_counts_for_other_replicas_only() {
    let (_broker, mut client, topic) = setup(&[]);
    for (written, acks) in [(1, 1), (2, -1)] {
        let request = asks::produce(9, &topic, acks, &[(0, Some(keyed().bytes()))]).with_timeout_ms(0);
        let response = client.call(9, &request).responses[0].partition_responses[0].clone();
        assert_eq!((response.error_code, response.base_offset), (code::NONE, written - 1), "acks={acks}");
        let deleted = client.call(2, &asks::delete_records(&topic, 0, written).with_timeout_ms(0));
        let deleted = &deleted.topics[0].partitions[0];
        assert_eq!((deleted.error_code, deleted.low_watermark), (code::NONE, written));
    }
}

#[test]
fn there_is_exactly_one_batch_of_magic_2() {
    let (_broker, mut client, topic) = setup(&[]);
    let good = Batch::of(&["x"]).bytes();
    let two = Bytes::from([&good[..], &good[..]].concat());
    let table = vec![
        ("no records", None, code::INVALID_RECORD),
        ("empty records", Some(Bytes::new()), code::INVALID_RECORD),
        ("two batches", Some(two), code::INVALID_RECORD),
        ("half a batch", Some(good.slice(..good.len() - 1)), code::INVALID_RECORD),
        ("magic 0", Some(with_byte(16, 0)), code::INVALID_RECORD),
        ("magic 1", Some(with_byte(16, 1)), code::INVALID_RECORD),
    ];
    check_refused(&mut client, &topic, table);
}

#[test]
fn less_than_a_batch_behind_the_batch_is_not_stored() {
    let (_broker, mut client, topic) = setup(&[]);
    let good = keyed().bytes();
    for (nth, behind) in [&[0, 0, 0][..], &good[..16], &good[..good.len() - 1]].into_iter().enumerate() {
        assert_eq!(client.append(&topic, 0, [&good[..], behind].concat().into()), nth as i64);
    }
    let stored = client.fetch(&topic, 0, 0).records.map_or(0, |records| records.len());
    assert_eq!(stored, 3 * good.len());
    let sizeless = [&good[..], &[0; 17]].concat();
    assert_eq!(client.produce(&topic, 0, sizeless.into()).error_code, code::CORRUPT_MESSAGE);
}

#[test]
fn place_size_and_crc_are_right() {
    let (_broker, mut client, topic) = setup(&[("max.message.bytes", "1000")]);
    let moved = Batch { base_offset: 1, ..Batch::of(&["x"]) }.bytes();
    let mut short = with_byte(11, 20).to_vec();
    short.truncate(32);
    // The last byte but the number of headers.
    let value = Batch::of(&["x"]).bytes().len() - 2;
    let table = vec![
        ("a base offset", Some(moved), code::INVALID_RECORD),
        ("one byte too large", Some(Batch::sized(1000 - HEADER_BYTES).bytes()), code::MESSAGE_TOO_LARGE),
        ("shorter than a header", Some(short.into()), code::CORRUPT_MESSAGE),
        ("a changed value", Some(with_flipped_bit(value)), code::CORRUPT_MESSAGE),
        ("a changed timestamp", Some(with_flipped_bit(30)), code::CORRUPT_MESSAGE),
        ("a wrong CRC", Some(with_flipped_bit(17)), code::CORRUPT_MESSAGE),
    ];
    check_refused(&mut client, &topic, table);
}

#[test]
fn the_header_agrees_with_itself_and_with_the_records() {
    let (_broker, mut client, topic) = setup(&[]);
    let of = |change: fn(&mut Batch)| {
        let mut batch = Batch::of(&["x", "y"]);
        change(&mut batch);
        Some(batch.bytes())
    };
    let unreadable = |body: Vec<u8>| of_body(Batch::of(&["x", "y"]), body);
    let block = Batch::of(&["x", "y"]).block();
    let mut long = block.clone();
    long[0] = 0x7e;
    let table = vec![
        ("a negative offset delta", of(|batch| batch.last_offset_delta = Some(-1)), code::INVALID_RECORD),
        ("no records", of(|batch| batch.count = Some(0)), code::INVALID_RECORD),
        ("fewer than none", of(|batch| batch.count = Some(-3)), code::INVALID_RECORD),
        ("more offsets than records", of(|batch| batch.last_offset_delta = Some(2)), code::INVALID_RECORD),
        ("a control batch", of(|batch| batch.attributes = CONTROL), code::INVALID_RECORD),
        ("a producer without a sequence", of(|batch| batch.producer_id = 7), code::INVALID_RECORD),
        ("records cut short", unreadable(block[..block.len() - 1].to_vec()), code::INVALID_RECORD),
        ("bytes left over", unreadable([&block[..], &[0]].concat()), code::INVALID_RECORD),
        ("a record longer than the rest", unreadable(long), code::INVALID_RECORD),
        ("one record for two", unreadable(Batch::of(&["x"]).block()), code::INVALID_RECORD),
        ("noise for a gzip block", of(|batch| batch.body = Some(vec![7; 40])).and_then(gzipped), code::INVALID_RECORD),
        ("a codec nobody knows", of(|batch| batch.attributes = 7), 76),
    ];
    check_refused(&mut client, &topic, table);
}

fn of_body(batch: Batch, body: Vec<u8>) -> Option<Bytes> {
    Some(Batch { body: Some(body), ..batch }.bytes())
}

/// The same batch said to be compressed, with a CRC that is right.
fn gzipped(bytes: Bytes) -> Option<Bytes> {
    of_body(Batch { attributes: 1, ..Batch::of(&["x", "y"]) }, bytes[HEADER_BYTES..].to_vec())
}

#[test]
fn zstd_is_known_from_version_7_on() {
    let (_broker, mut client, topic) = setup(&[]);
    let batch = Batch { attributes: 4, ..Batch::of(&["x"]) }.bytes();
    for version in 3..=13 {
        let request = asks::produce(version, &topic, -1, &[(0, Some(batch.clone()))]);
        let response = client.call(version, &request).responses[0].partition_responses[0].error_code;
        assert_eq!(response, if version < 7 { 76 } else { code::NONE }, "v{version}");
    }
}

/// Indexes of the records at fault, all of which have a message.
fn faults(response: &PartitionProduceResponse) -> Vec<i32> {
    let errors = response.record_errors.iter();
    errors.inspect(|error| assert!(error.batch_index_error_message.is_some())).map(|error| error.batch_index).collect()
}

#[test]
fn records_of_a_compacted_topic_have_keys() {
    let (_broker, mut client, topic) = setup(&[("cleanup.policy", "compact")]);
    let mut batch = Batch::of(&["a", "b", "c"]);
    batch.records[1].key = Some(b"k");
    for version in 3..=12 {
        let request = asks::produce(version, &topic, -1, &[(0, Some(batch.bytes()))]);
        let response = client.call(version, &request).responses[0].partition_responses[0].clone();
        assert_eq!(response.error_code, code::INVALID_RECORD);
        let told: &[i32] = if version >= 8 { &[0, 2] } else { &[] };
        assert_eq!((faults(&response), response.error_message.is_some()), (told.to_vec(), version >= 8), "v{version}");
    }
    let keyless = "Compacted topic cannot accept message without key in topic partition t-0";
    let response = client.produce(&topic, 0, batch.bytes());
    let told = response.record_errors.iter().map(|error| error.batch_index_error_message.as_deref());
    assert!(told.eq([Some(keyless); 2]), "{response:?}");
    check_refused(&mut client, &topic, vec![("one key is not enough", Some(batch.bytes()), code::INVALID_RECORD)]);
}

/// Clients print what they know for the code unless the answer says something else.
#[test]
fn the_refusal_of_a_whole_batch_is_left_to_the_clients_words() {
    let (_broker, mut client, topic) = setup(&[("max.message.bytes", "1000")]);
    for (batch, expected) in
        [(Batch::sized(1000).bytes(), code::MESSAGE_TOO_LARGE), (with_flipped_bit(17), code::CORRUPT_MESSAGE)]
    {
        let response = client.produce(&topic, 0, batch);
        assert_eq!((response.error_code, response.error_message, response.record_errors), (expected, None, vec![]));
    }
}

/// As a producer sends them whose id was reset while older batches are on their way.
#[test]
fn one_request_may_have_batches_of_two_idempotent_producers() {
    let broker = Broker::start();
    let mut client = broker.client();
    let topic = client.topic("t", 2, &[]);
    let of = |id: i64| Some(Batch::of(&["x"]).from(id, 0, 0).bytes());
    let first = client.producer_id();
    let second = client.producer_id();
    let request = asks::produce(9, &topic, -1, &[(0, of(first)), (1, of(second))]);
    let response = client.call(9, &request);
    assert!(response.responses[0].partition_responses.iter().all(|answer| answer.error_code == code::NONE));

    // In a transaction there is one producer.
    let of = |id: i64| Some(Batch { attributes: TRANSACTIONAL, ..Batch::of(&["x"]).from(id, 0, 0) }.bytes());
    let request = asks::produce(9, &topic, -1, &[(0, of(first)), (1, of(second))]);
    let response = client.call(9, &request.with_transactional_id(Some(TransactionalId(text("txn")))));
    assert!(response.responses[0].partition_responses.iter().all(|answer| answer.error_code == 49));
}

#[test]
fn timestamps_lie_within_the_topics_bounds() {
    let bounds = [("message.timestamp.before.max.ms", "3600000"), ("message.timestamp.after.max.ms", "3600000")];
    let (_broker, mut client, topic) = setup(&bounds);
    for (offset_ms, is_good) in [(-2 * AN_HOUR_MS, false), (2 * AN_HOUR_MS, false), (-AN_HOUR_MS / 2, true)] {
        let mut batch = Batch::of(&["now", "then", "now"]);
        batch.records[1].timestamp_delta = offset_ms;
        let response = client.produce(&topic, 0, batch.bytes());
        let expected = if is_good { (code::NONE, vec![]) } else { (code::INVALID_TIMESTAMP, vec![1]) };
        assert_eq!((response.error_code, faults(&response)), expected, "{offset_ms} ms from now");
    }
    let timeless = client.produce(&topic, 0, Batch::at(-1, &["no timestamp"]).bytes());
    assert_eq!(timeless.error_code, code::NONE, "-1 stands for none and is always taken");
}

#[test]
fn a_producer_does_not_claim_the_brokers_append_time() {
    let (_broker, mut client, topic) = setup(&[("message.timestamp.type", "LogAppendTime")]);
    let claiming = Batch { attributes: APPEND_TIME, ..Batch::at(now_ms(), &["x"]) }.bytes();
    check_refused(&mut client, &topic, vec![("append time", Some(claiming), code::INVALID_TIMESTAMP)]);
}

#[test]
fn a_batch_fits_a_segment() {
    let (_broker, mut client, topic) = setup(&[("segment.bytes", "1048576"), ("max.message.bytes", "2000000")]);
    let large = Batch::sized(1 << 20).bytes();
    check_refused(&mut client, &topic, vec![("larger than a segment", Some(large), 18)]);
}

#[test]
fn transactional_batches_need_a_transaction() {
    let (broker, mut client, topic) = setup(&[]);
    TransactionalProducer::begin(&broker, "somebody else");
    let batch = Batch { attributes: TRANSACTIONAL, ..Batch::of(&["x"]).from(7, 0, 0) }.bytes();
    for version in 3..=13 {
        let nameless = asks::produce(version, &topic, -1, &[(0, Some(batch.clone()))]);
        let named = nameless.clone().with_transactional_id(Some(TransactionalId(text("txn"))));
        for (request, expected) in [(nameless, 53), (named, code::INVALID_PRODUCER_ID_MAPPING)] {
            let response = client.call(version, &request).responses[0].partition_responses[0].clone();
            assert_eq!((response.error_code, response.base_offset), (expected, -1), "v{version}");
        }
    }
    assert_eq!(client.offset_at(&topic, 0, -1).1, 0);
}

#[test]
fn internal_topics_take_nothing_from_clients() {
    let broker = Broker::start();
    let mut client = broker.client();
    client.coordinator("group");
    let id = client.describe("__consumer_offsets").topic_id;
    let internal = Topic { name: "__consumer_offsets".to_owned(), id };
    let keyless = Batch::of(&["x"]).bytes();
    for version in 3..=13 {
        let request = asks::produce(version, &internal, -1, &[(0, Some(keyless.clone()))]);
        let refused = client.call(version, &request).responses[0].partition_responses[0].error_code;
        assert_eq!(refused, code::INVALID_TOPIC, "v{version}");
        // The administrator gets past this check; the topic is compacted, so a batch without keys ends at the next.
        let mut admin = broker.client().called(Some("__admin_client"));
        let refused = admin.call(version, &request).responses[0].partition_responses[0].error_code;
        assert_eq!(refused, code::INVALID_RECORD, "v{version}");
    }
}

#[test]
fn every_shape_of_a_record_is_taken() {
    let (_broker, mut client, topic) = setup(&[]);
    let mut batch = Batch::of(&[]);
    batch.records = vec![
        Record::default(),
        Record { key: Some(b""), value: Some(Vec::new()), ..Record::default() },
        Record { key: Some(b"k"), timestamp_delta: -5, ..Record::default() },
        Record { headers: vec![("a", None), ("a", Some(b"")), ("\u{e9}", Some(b"v"))], ..Record::default() },
        Record { value: Some(vec![0xff; 100_000]), timestamp_delta: 7, ..Record::default() },
    ];
    assert_eq!(client.append(&topic, 0, batch.bytes()), 0);
    assert_eq!(client.offset_at(&topic, 0, -1).1, 5);
    let stored = client.fetch(&topic, 0, 0).records.expect("records");
    assert_eq!(crate::batch::as_sent(&stored), batch.bytes());
}
