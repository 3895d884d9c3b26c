//! Compressed batches that decode to more than the broker ever holds: produced, searched, recompressed and compacted.

use std::io::Write;

use bytes::Bytes;

use crate::asks::{Topic, code};
use crate::batch::{Batch, Record, batches};
use crate::broker::{Broker, now_ms};
use crate::client::Client;
use crate::hostile::{peak_from_now, swollen_since};

/// The value of each of three records.
const VALUE_BYTES: usize = 40 << 20;
const MEMORY_BYTES_MAX: u64 = 90 << 20;
const SNAPPY: i16 = 2;
const ZSTD: i16 = 4;

/// A batch of 120 MiB decoded, with the keys a, b, a and the timestamps `at_ms` + 0, 1, 2.
pub fn large(codec: i16, at_ms: i64) -> Bytes {
    let record = |(key, timestamp_delta): (&'static [u8], i64)| Record {
        key: Some(key),
        value: Some(vec![0; VALUE_BYTES]),
        timestamp_delta,
        ..Record::default()
    };
    let records = [(&b"a"[..], 0), (b"b", 1), (b"a", 2)].map(record).into();
    let batch = Batch { attributes: codec, records, ..Batch::at(at_ms, &[]) };
    let block = batch.block();
    let body = if codec == SNAPPY {
        // One block without a frame, as librdkafka writes it.
        snap::raw::Encoder::new().compress_vec(&block).expect("memory")
    } else {
        let mut encoder = zstd::stream::write::Encoder::new(Vec::new(), 1).expect("memory");
        encoder.write_all(&block).expect("memory");
        encoder.finish().expect("memory")
    };
    Batch { body: Some(body), ..batch }.bytes()
}

/// Codec and number of records of the first batch.
fn first_batch(client: &mut Client, topic: &Topic) -> (u8, u8) {
    let batch = &batches(&client.fetch(topic, 0, 0).records.expect("records"))[0];
    (batch[22] & 7, batch[60])
}

#[test]
fn the_limit_follows_the_topic() {
    let broker = Broker::start();
    let mut client = broker.client();
    let batch = large(ZSTD, now_ms());
    let own = "ottla.max.decompressed.batch.bytes";
    for (name, settings, expected) in [
        ("usual", &[][..], code::MESSAGE_TOO_LARGE),
        ("wide", &[("max.message.bytes", "2000000")], code::NONE),
        ("raised", &[(own, "130000000")], code::NONE),
        ("lowered", &[("max.message.bytes", "2000000"), (own, "1000")], code::MESSAGE_TOO_LARGE),
        ("short", &[(own, "130000000"), ("max.decompressed.message.bytes", "1000")], code::INVALID_RECORD),
    ] {
        let topic = client.topic(name, 1, settings);
        assert_eq!(client.produce(&topic, 0, batch.clone()).error_code, expected, "{name}");
    }
}

#[test]
fn no_reader_holds_such_a_batch() {
    let broker = Broker::alone(&[("log.cleaner.backoff.ms", "5"), ("message.max.bytes", "8000000")]);
    let mut client = broker.client();
    let at_ms = now_ms() - 100_000;
    let zstd = large(ZSTD, at_ms);
    let snappy = large(SNAPPY, at_ms);
    let compacted = [("cleanup.policy", "compact"), ("segment.ms", "1000"), ("min.cleanable.dirty.ratio", "0")];
    let compacted = client.topic("compacted", 1, &compacted);
    let recompressed = client.topic("recompressed", 1, &[("compression.type", "zstd")]);
    let plain = client.topic("plain", 1, &[("compression.type", "uncompressed")]);
    let peak = peak_from_now();

    client.append(&recompressed, 0, snappy);
    assert_eq!(first_batch(&mut client, &recompressed), (ZSTD as u8, 3));
    assert_eq!(client.offset_at(&recompressed, 0, at_ms + 2), (code::NONE, 2, at_ms + 2));
    assert_eq!(client.offset_at(&recompressed, 0, -3), (code::NONE, 2, at_ms + 2));
    assert_eq!(client.produce(&plain, 0, zstd.clone()).error_code, code::MESSAGE_TOO_LARGE);

    client.append(&compacted, 0, zstd);
    let mut last = Batch::of(&["the active segment"]);
    last.records[0].key = Some(b"c");
    client.append(&compacted, 0, last.bytes());
    while first_batch(&mut client, &compacted) != (ZSTD as u8, 2) {}
    assert_eq!(client.offset_at(&compacted, 0, at_ms), (code::NONE, 1, at_ms + 1));
    let swollen = swollen_since(peak);
    assert!(swollen < MEMORY_BYTES_MAX, "{} MiB", swollen >> 20);
}
