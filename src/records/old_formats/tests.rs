//! Tests with segments that Kafka 2.8.2 wrote, compared with what its consumer read from them, and with entries that no
//! Kafka version writes.
//!
//! `compat-tests/old-clients/record_old_formats.py` generates the files.

use std::fmt::Write;

use bytes::BufMut;
use proptest::prelude::*;

use super::*;
use crate::{BatchBuilder, Timestamps, batches, find_out_of_order, records, stamp};

/// Formats v0, v1 and v2, one after the other. Each has three records without a codec, then with gzip, snappy and lz4.
const MIXED: &[u8] = include_bytes!("mixed.segment");
/// The same with `LogAppendTime`, in v1.
const APPENDED: &[u8] = include_bytes!("appended.segment");
/// As [`MIXED`] without v2, after compaction has taken the middle record of every three.
const COMPACTED: &[u8] = include_bytes!("compacted.segment");

fn upgraded(log: &[u8]) -> Result<Bytes, BatchError> {
    upgrade(Bytes::copy_from_slice(log), -1)
}

fn headers(log: Bytes) -> Vec<BatchHeader> {
    batches(log).map(|batch| batch.unwrap().0).collect()
}

/// The records as `kafka-console-consumer` prints them.
fn printed(log: Bytes) -> String {
    let text = |field: Option<Bytes>| field.map_or("null".into(), |bytes| String::from_utf8(bytes.into()).unwrap());
    let mut lines = String::new();
    for (header, batch) in batches(log).map(Result::unwrap) {
        assert!(check_entry(&batch) && find_out_of_order(&batch) == Ok(None) && header.magic == MAGIC);
        let records = records(&batch).unwrap();
        assert_eq!(records.iter().map(|record| record.timestamp(&header)).max(), Some(header.max_timestamp));
        for record in records {
            let time = match record.timestamp(&header) {
                NO_TIMESTAMP => "NO_TIMESTAMP".into(),
                ms if header.timestamp_type_is_append() => format!("LogAppendTime:{ms}"),
                ms => format!("CreateTime:{ms}"),
            };
            let offset = record.offset(&header);
            writeln!(lines, "{time}\tOffset:{offset}\t{}\t{}", text(record.key), text(record.value)).unwrap();
        }
    }
    lines
}

fn entries(mut log: &[u8]) -> Vec<&[u8]> {
    std::iter::from_fn(|| log.split_off(..first_entry(log).unwrap()?.len())).collect()
}

/// An entry without a key.
fn entry(offset: Offset, magic: u8, codec: Codec, value: &[u8]) -> Vec<u8> {
    let mut message = vec![magic, codec as u8];
    message.put_bytes(0, 8 * usize::from(magic));
    message.put_i32(-1);
    message.put_i32(value.len() as i32);
    message.put_slice(value);
    sealed(offset, &message)
}

fn sealed(offset: Offset, message: &[u8]) -> Vec<u8> {
    let crc = crc_fast::crc32_iso_hdlc(message);
    [&offset.to_be_bytes()[..], &(message.len() as i32 + 4).to_be_bytes(), &crc.to_be_bytes(), message].concat()
}

fn wrapped(offset: Offset, magic: u8, inner: &[u8]) -> Vec<u8> {
    entry(offset, magic, Codec::Lz4, &compression::compress(Codec::Lz4, None, inner).unwrap())
}

#[test]
fn records_are_those_that_kafkas_consumer_read() {
    assert_eq!(printed(upgraded(MIXED).unwrap()), include_str!("mixed.txt"));
    assert_eq!(printed(upgraded(APPENDED).unwrap()), include_str!("appended.txt"));
    assert_eq!(printed(upgraded(COMPACTED).unwrap()), include_str!("compacted.txt"));
}

#[test]
fn an_entry_becomes_one_batch_with_its_codec_and_last_offset() {
    let entries = entries(MIXED);
    let headers = headers(upgraded(MIXED).unwrap());
    assert_eq!(entries.len(), headers.len());
    let mut seen = Vec::new();
    for (old, header) in entries.iter().zip(&headers).filter(|(entry, _)| entry[layout::MAGIC] < 2) {
        let old = LegacyMessage::read(old).unwrap();
        assert_eq!((header.codec(), header.last_offset(), header.has_producer()), (Ok(old.codec), old.offset, false));
        seen.push((old.magic, old.codec.id()));
    }
    seen.dedup();
    assert_eq!(seen, [(0, 0), (0, 1), (0, 2), (0, 3), (1, 0), (1, 1), (1, 2), (1, 3)]);
}

#[test]
fn the_bytes_do_not_depend_on_where_the_log_is_cut() {
    let singly: Vec<Bytes> = entries(MIXED).into_iter().map(|entry| upgraded(entry).unwrap()).collect();
    for end in 0..=MIXED.len() {
        let whole = entries(&MIXED[..end]).len();
        assert_eq!(upgraded(&MIXED[..end]).unwrap(), singly[..whole].concat(), "{end}");
    }
}

#[test]
fn v2_is_not_copied_and_lends_its_epoch() {
    let v2 = |epoch| {
        let mut builder = BatchBuilder::new(0);
        builder.push(0, None, None, &[]);
        stamp(builder.build(), 0, epoch, Timestamps::Keep)
    };
    let cut_off = Bytes::from([&v2(7)[..], &v2(7)[..30]].concat());
    let whole = upgrade(cut_off.clone(), 3).unwrap();
    assert_eq!((whole.as_ptr(), &whole), (cut_off.as_ptr(), &v2(7)));

    let old = entry(1, 1, Codec::None, b"v");
    let log = Bytes::from([&old[..], &v2(7), &old, &v2(-1), &old].concat());
    let epochs = |before| headers(upgrade(log.clone(), before).unwrap()).into_iter().map(|header| header.leader_epoch);
    assert!(epochs(3).eq([3, 7, 7, 7, 7]));
    assert!(epochs(-1).eq([0, 7, 7, 7, 7]));
}

#[test]
fn every_changed_byte_under_a_crc_is_found() {
    for entry in entries(MIXED) {
        assert!(check_entry(entry));
        assert!(!check_entry(&entry[..entry.len() - 1]) && !check_entry(&[entry, &[0]].concat()));
        for at in layout::MAGIC..entry.len() {
            let mut changed = entry.to_vec();
            changed[at] ^= 0x10;
            assert!(!check_entry(&changed), "{at}");
            assert!(entry[layout::MAGIC] == 2 || upgraded(&changed).is_err(), "{at}");
        }
    }
}

#[test]
fn what_no_kafka_writes_is_refused() {
    let plain = |magic, offsets: &[Offset]| -> Vec<u8> {
        offsets.iter().flat_map(|offset| entry(*offset, magic, Codec::None, b"v")).collect()
    };
    assert!(upgraded(&wrapped(9, 1, &plain(1, &[0, 2]))).is_ok());
    for (last, magic, offsets) in [
        (9, 1, &[1, 1][..]),
        (9, 1, &[2, 1]),
        (1, 1, &[0, 2]),
        (1 << 40, 1, &[0, 1 << 31]),
        (9, 1, &[i64::MIN, i64::MAX]),
        (i64::MIN, 1, &[0, 1]),
        (8, 0, &[7, 9]),
        (0, 0, &[-1, 0]),
    ] {
        assert_eq!(upgraded(&wrapped(last, magic, &plain(magic, offsets))), Err(BAD_OFFSETS), "{last} {offsets:?}");
    }
    let mut wrong_crc = plain(1, &[0]);
    wrong_crc[LENGTH_OVERHEAD] ^= 1;
    for inner in [&[][..], &plain(0, &[0]), &wrapped(0, 1, &plain(1, &[0])), &plain(1, &[0])[..30], &wrong_crc] {
        assert!(matches!(upgraded(&wrapped(0, 1, inner)), Err(BatchError::Record(_))), "{inner:?}");
    }
    assert_eq!(upgraded(&entry(0, 1, Codec::Zstd, b"v")), Err(BatchError::Codec(4)));
    assert_eq!(upgraded(&entry(0, 3, Codec::None, b"v")), Err(BatchError::Magic(3)));
    assert_eq!(upgraded(&[0; 40]), Err(BatchError::Length(0)));
}

#[test]
fn a_bomb_stops_at_the_limit() {
    let member = compression::compress(Codec::Gzip, None, &vec![0; 1 << 20]).unwrap();
    let bomb = member.repeat((DECODED_BYTES_MAX >> 20) + 1);
    assert_eq!(upgraded(&entry(0, 1, Codec::Gzip, &bomb)), Err(BatchError::TooLarge));
}

proptest! {
    #[test]
    fn a_changed_message_is_refused_or_becomes_a_sound_batch(
        (pick, at, byte, offset) in any::<(prop::sample::Index, prop::sample::Index, u8, i64)>(),
    ) {
        let mut message = pick.get(&entries(COMPACTED))[layout::MAGIC..].to_vec();
        let behind_magic = 1 + at.index(message.len() - 1);
        message[behind_magic] = byte;
        if let Ok(batch) = upgraded(&sealed(offset, &message)) {
            prop_assert!(check_entry(&batch) && find_out_of_order(&batch) == Ok(None));
        }
    }
}
