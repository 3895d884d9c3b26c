//! Entries of the message formats v0 and v1, as a mirror fetches them and an import reads them.
//!
//! Input: a log. It is read as it is, with the CRCs of its entries put right, and as the value of a compressed entry.

#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use ottla::records::old_formats::{check_entry, upgrade};
use ottla::records::{Codec, batches, compression, find_disorder as find_out_of_order, layout};

/// Where the length of an entry ends, and its CRC begins.
const CRC: usize = 12;

fuzz_target!(|log: &[u8]| {
    let _ = check_entry(log);
    let _ = upgrade(Bytes::copy_from_slice(log), -1);
    let mended = mended(log);
    converted(mended.clone());
    let packed = compression::compress(Codec::Snappy, None, &mended).expect("any bytes can be compressed");
    for front in [&[0, Codec::Snappy as u8][..], &[1, Codec::Snappy as u8, 0, 0, 0, 0, 0, 0, 0, 9]] {
        let message = [front, &[0xff; 4], &(packed.len() as i32).to_be_bytes(), &packed].concat();
        converted(entry(&1000_i64.to_be_bytes(), &message));
    }
});

/// What is made of old entries alone is sound, and stays as it is.
fn converted(log: Vec<u8>) {
    let Ok(upgraded) = upgrade(log.into(), 3) else { return };
    for batch in batches(upgraded.clone()) {
        let (header, batch) = batch.expect("whole batches are made");
        assert!(check_entry(&batch) && header.base_offset >= 0 && header.leader_epoch == 3);
        assert_eq!(find_out_of_order(&batch), Ok(None));
    }
    assert_eq!(upgrade(upgraded.clone(), 0), Ok(upgraded));
}

/// The whole entries of `log`, each as v0 or v1 with the right CRC.
fn mended(mut log: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    while let Some(&[.., a, b, c, d]) = log.first_chunk::<CRC>() {
        let end = CRC + u32::from_be_bytes([a, b, c, d]) as usize;
        let Some([magic, rest @ ..]) = log.get(layout::MAGIC..end) else { break };
        out.extend(entry(&log[..layout::BATCH_LENGTH], &[&[magic & 1], rest].concat()));
        log = &log[end..];
    }
    out
}

fn entry(offset: &[u8], message: &[u8]) -> Vec<u8> {
    let crc = crc_fast::crc32_iso_hdlc(message);
    [offset, &(message.len() as i32 + 4).to_be_bytes(), &crc.to_be_bytes(), message].concat()
}
