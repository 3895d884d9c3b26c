//! The binary format of a pack: magic and id, the runs, a table of the runs, and a trailer. Pure.
//!
//! Readers locate runs through the manifest. The table also lists dead runs, and allows a manifest to be rebuilt.

use bytes::{Buf, Bytes};

use crate::run::{BLOCK_BYTES, WrittenRun};
use crate::tier_error::TierError;
use ottla_base::formats;
use ottla_base::ids::TopicIdPartition;
use ottla_image::fields::{FieldReader, FieldWriter};
use ottla_image::tier::{PackId, RUN_BYTES, Run};

/// The size at which a pack is full. It is uploaded with one PUT, because the leftovers of a multipart upload are
/// billed but not listed.
pub const PACK_BYTES: usize = 64 << 20;
/// A pack is also full at this many runs, because they are committed by a single metadata log entry.
const RUNS_MAX: usize = 20_000;

const MAGIC: [u8; 4] = formats::TIER_PACK_1.marker();
const HEADER_BYTES: usize = 20;
pub(crate) const TRAILER_BYTES: usize = 12;

/// Builds a pack in memory.
pub struct PackWriter {
    id: PackId,
    parts: Vec<Bytes>,
    /// Small parts, which are sent together.
    joined: Vec<u8>,
    table: Vec<(TopicIdPartition, Run)>,
    bytes: u32,
}

impl PackWriter {
    pub fn new(id: PackId) -> PackWriter {
        let joined = [&MAGIC[..], &{ id.0 }.to_be_bytes()].concat();
        PackWriter { id, parts: Vec::new(), joined, table: Vec::new(), bytes: 0 }
    }

    pub fn id(&self) -> PackId {
        self.id
    }

    /// The total length of the pack's runs.
    pub fn bytes(&self) -> u32 {
        self.bytes
    }

    /// The free space in the pack, in bytes; 0 if it is full.
    pub fn room(&self) -> usize {
        if self.table.len() >= RUNS_MAX { 0 } else { PACK_BYTES.saturating_sub(self.bytes as usize) }
    }

    /// Appends runs to the pack, and returns them with their positions.
    pub fn add(&mut self, runs: Vec<WrittenRun>) -> Vec<Run> {
        let first = self.table.len();
        for WrittenRun { id, run, parts } in runs {
            self.table.push((id, Run { position: HEADER_BYTES as u32 + self.bytes, ..run }));
            self.bytes += run.length;
            parts.into_iter().for_each(|part| self.push(part));
        }
        self.table[first..].iter().map(|(_, run)| *run).collect()
    }

    /// The bytes of the object.
    pub(crate) fn finish(mut self) -> Vec<Bytes> {
        let mut out = FieldWriter::new();
        out.list(self.table.iter(), |out, (id, run)| {
            out.uuid(id.topic);
            out.i32(id.partition);
            run.encode(out);
        });
        let table = out.into_bytes();
        let trailer = [(table.len() as u32).to_be_bytes(), crc32c::crc32c(&table).to_be_bytes(), MAGIC];
        self.joined.extend(table.into_iter().chain(trailer.concat()));
        self.parts.push(self.joined.into());
        self.parts
    }

    fn push(&mut self, part: Bytes) {
        let is_small = part.len() < BLOCK_BYTES / 16;
        if !self.joined.is_empty() && (!is_small || self.joined.len() >= BLOCK_BYTES) {
            self.parts.push(std::mem::take(&mut self.joined).into());
        }
        if is_small { self.joined.extend_from_slice(&part) } else { self.parts.push(part) }
    }
}

/// The position of the table in a pack whose runs take `run_bytes`.
pub(crate) fn table_position(run_bytes: u32) -> u64 {
    HEADER_BYTES as u64 + u64::from(run_bytes)
}

/// The length of a table, computed from the run count at its start.
pub(crate) fn table_length(start: &[u8]) -> Result<u64, TierError> {
    Ok(start.len() as u64 + u64::from(FieldReader::new(start).u32()?) * (20 + RUN_BYTES) as u64)
}

/// The length and the checksum of the table before a trailer.
pub(crate) fn read_trailer(mut trailer: &[u8]) -> Result<(u64, u32), TierError> {
    if trailer.len() != TRAILER_BYTES || !trailer.ends_with(&MAGIC) {
        return Err(TierError::Unreadable("invalid object trailer".to_owned()));
    }
    Ok((u64::from(trailer.get_u32()), trailer.get_u32()))
}

/// Decodes the table of a pack, which starts at `position`. The runs must fill all the space before it.
pub(crate) fn read_table(
    table: &[u8],
    checksum: u32,
    position: u64,
) -> Result<Vec<(TopicIdPartition, Run)>, TierError> {
    if crc32c::crc32c(table) != checksum {
        return Err(TierError::Unreadable("checksum mismatch in an object's table of contents".to_owned()));
    }
    let runs = FieldReader::new(table).list(20 + RUN_BYTES, |fields| {
        Ok((TopicIdPartition { topic: fields.uuid()?, partition: fields.i32()? }, Run::decode(fields)?))
    })?;
    let next = |at: u64, (_, run): &(_, Run)| (u64::from(run.position) == at).then_some(at + u64::from(run.length));
    match runs.iter().try_fold(HEADER_BYTES as u64, next) == Some(position) {
        true => Ok(runs),
        false => Err(TierError::Unreadable(
            "a tiered storage object is corrupt: its data does not match the index at the end of the object".to_owned(),
        )),
    }
}
