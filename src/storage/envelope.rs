//! The envelope: the stored form of an encrypted batch. It is itself a well-formed batch, so the engine, its recovery
//! and backups treat it like any other batch, and need no key.
//!
//! An envelope has the batch's header, with codec 7, which Kafka does not use, and with its own length and CRC. The
//! header is followed by the output of [`DataKey::encrypt`] for the records, the batch's CRC and its attributes. That
//! CRC is encrypted because it could confirm a guess at the records. The topic ID, partition and header are associated
//! data, so an envelope can be decrypted only at its original position. Transaction markers contain no user data, and
//! are not encrypted.

use bytes::Bytes;

use ottla_base::ids::TopicIdPartition;
use ottla_encryption::{DataKey, ENCRYPTION_OVERHEAD_BYTES, KeyError, KeyRing, key_id_of};
use ottla_records::{HEADER_BYTES, attributes, checksum, layout};

/// The position of the batch's CRC and attributes, which are encrypted with the records.
const HIDDEN: std::ops::Range<usize> = layout::CRC..layout::LAST_OFFSET_DELTA;
/// How much longer an envelope is than its batch.
pub const ENVELOPE_BYTES: usize = ENCRYPTION_OVERHEAD_BYTES + HIDDEN.end - HIDDEN.start;
/// The byte of the attributes that has the codec and the flags.
const FLAGS: usize = layout::ATTRIBUTES + 1;
const CODEC: u8 = attributes::CODEC as u8;

/// True if this stored batch is encrypted. No batch with this codec is accepted from outside.
pub fn is_envelope(stored: &[u8]) -> bool {
    stored.get(FLAGS).is_some_and(|flags| flags & CODEC == CODEC)
}

/// The ID of the key that encrypted this stored batch; `None` if it is not encrypted.
pub fn key_id(stored: &[u8]) -> Option<u64> {
    key_id_of(stored.get(HEADER_BYTES..).filter(|_| is_envelope(stored))?)
}

/// The length of the batch that [`open`] returns.
pub fn plain_bytes(stored: &[u8]) -> usize {
    if is_envelope(stored) { stored.len().saturating_sub(ENVELOPE_BYTES) } else { stored.len() }
}

/// Returns the stored form of a whole plaintext batch: its envelope, or the batch itself if it is a marker or there is
/// no `key`.
pub fn store(key: Option<&DataKey>, id: TopicIdPartition, batch: &Bytes) -> Bytes {
    let Some(key) = key.filter(|_| !is_never_encrypted(batch)) else { return batch.clone() };
    assert!(!is_envelope(batch), "a batch is encrypted once");
    let (head, records) = batch.split_at(HEADER_BYTES);
    let mut stored = Vec::with_capacity(batch.len() + ENVELOPE_BYTES);
    stored.extend_from_slice(head);
    stored[FLAGS] |= CODEC;
    key.encrypt_onto(&associated_data(id, &stored), [records, &head[HIDDEN]], &mut stored);
    put_length(&mut stored);
    let crc = checksum::of(&stored[layout::ATTRIBUTES..]);
    stored[layout::CRC..layout::ATTRIBUTES].copy_from_slice(&crc.to_be_bytes());
    stored.into()
}

/// Decrypts a stored batch. Returns the batch that was passed to [`store`], byte for byte.
pub fn open(ring: Option<&KeyRing>, id: TopicIdPartition, stored: Bytes) -> Result<Bytes, KeyError> {
    let named = stored.get(HEADER_BYTES..).and_then(key_id_of);
    if !is_envelope(&stored) {
        // If the records begin with the random ID of a key, this is an envelope whose codec was modified.
        let is_disguised = ring.zip(named).is_some_and(|(ring, key)| ring.generation_of(key).is_some());
        return if is_disguised { Err(KeyError::Changed) } else { Ok(stored) };
    }
    let named = named.filter(|_| stored.len() >= HEADER_BYTES + ENVELOPE_BYTES).ok_or(KeyError::Changed)?;
    let key = ring.ok_or(KeyError::Unknown(named))?.key(named)?;
    let (head, encrypted) = stored.split_at(HEADER_BYTES);
    let mut batch = vec![0; stored.len() - ENCRYPTION_OVERHEAD_BYTES];
    key.decrypt_into(&associated_data(id, head), encrypted, &mut batch[HEADER_BYTES..])?;
    let length = stored.len() - ENVELOPE_BYTES;
    batch[..HEADER_BYTES].copy_from_slice(head);
    batch.copy_within(length.., HIDDEN.start);
    batch.truncate(length);
    put_length(&mut batch);
    Ok(batch.into())
}

/// True for a transaction marker, which is never encrypted.
pub(crate) fn is_never_encrypted(batch: &[u8]) -> bool {
    batch.get(FLAGS).is_some_and(|flags| flags & attributes::CONTROL as u8 != 0)
}

/// The associated data: topic ID, partition, and the envelope's header with zeros for its length and CRC, which are
/// derived from the rest.
fn associated_data(id: TopicIdPartition, head: &[u8]) -> [u8; 20 + HEADER_BYTES] {
    let mut associated_data = [0; 20 + HEADER_BYTES];
    associated_data[..16].copy_from_slice(&id.topic.0.to_be_bytes());
    associated_data[16..20].copy_from_slice(&id.partition.to_be_bytes());
    let header = &mut associated_data[20..];
    header.copy_from_slice(head);
    header[layout::BATCH_LENGTH..layout::LEADER_EPOCH].fill(0);
    header[layout::CRC..layout::ATTRIBUTES].fill(0);
    associated_data
}

fn put_length(batch: &mut [u8]) {
    let length = (batch.len() - layout::LEADER_EPOCH) as u32;
    batch[layout::BATCH_LENGTH..layout::LEADER_EPOCH].copy_from_slice(&length.to_be_bytes());
}

#[cfg(test)]
mod tests;
