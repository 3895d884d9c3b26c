//! The binary format of an index: a head, the list of its packs, and blocks of runs sorted by log and offset. Pure.
//!
//! Invariants: the image holds the checksum of the head, and the head holds the checksums of all other parts. An index
//! has an entry for every log that had a span when the index was written, even if it has no runs for that log, so that
//! indexes can be binary searched.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::run::WrittenRun;
use crate::tier_error::TierError;
use ottla_base::formats;
use ottla_base::ids::{KafkaUuid, Offset, TopicIdPartition, WallMillis};
use ottla_base::version::LEVEL_TIER_INDEXES;
use ottla_image::fields::{FieldReader, FieldWriter, MalformedMetadata};
use ottla_image::tier::{PackId, RUN_BYTES, Run};

/// The controller accepts no index before that level is finalized.
const VERSION: u8 = formats::TIER_INDEX_1.marker_at(LEVEL_TIER_INDEXES).expect("its own level");
/// A block ends with the piece that brings its count of runs and pieces to this number. No piece has more runs than
/// this.
const BLOCK_ITEMS: usize = 512;
const PIECE_BYTES_MIN: usize = 40;

/// The complete contents of one index.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct IndexContents {
    pub logs: BTreeMap<TopicIdPartition, IndexedLog>,
    pub packs: BTreeMap<PackId, IndexedPack>,
}

/// The entry for one log in an index.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct IndexedLog {
    /// The end and the largest timestamp of the log's runs in this index and in all earlier ones.
    pub end: Offset,
    pub max_timestamp: WallMillis,
    pub runs: Vec<Run>,
}

/// A committed pack, as [`ottla_image::tier::Pack`] describes one in the image.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct IndexedPack {
    pub job: u32,
    pub topics: u64,
    pub bytes: u32,
    pub garbage_since_ms: Option<WallMillis>,
}

/// The sort key of a piece in an index: its log, its end offset, and the largest timestamp up to that offset.
pub(crate) type PieceKey = (TopicIdPartition, Offset, WallMillis);

/// Consecutive runs of one log.
pub(crate) type IndexPiece = (PieceKey, Arc<Vec<Run>>);

/// A part of an index, relative to its start, with its checksum.
pub(crate) type IndexPart = (Range<u32>, u32);

pub(crate) struct IndexHeader {
    pub packs: IndexPart,
    /// The blocks, each with the key of its last piece.
    pub blocks: Vec<(PieceKey, IndexPart)>,
}

impl IndexContents {
    /// Encodes the index as the only run of the pack `pack`.
    pub fn encode(&self, pack: PackId) -> WrittenRun {
        let mut listed = FieldWriter::new();
        listed.list(self.packs.iter(), |out, (id, pack)| {
            out.uuid(*id);
            out.u32(pack.job);
            out.u64(pack.topics);
            out.u32(pack.bytes);
            out.optional(pack.garbage_since_ms, FieldWriter::i64);
        });
        let listed = Bytes::from(listed.into_bytes());
        let blocks = self.encode_blocks();
        let put_part = |out: &mut FieldWriter, part: &Bytes| {
            out.u32(part.len() as u32);
            out.u32(crc32c::crc32c(part));
        };
        let mut head = FieldWriter::new();
        head.u8(VERSION);
        put_part(&mut head, &listed);
        head.list(blocks.iter(), |out, (key, block)| {
            put_key(out, key);
            put_part(out, block);
        });
        let head = Bytes::from(head.into_bytes());
        let head_length = head.len() as u32;
        let head_checksum = crc32c::crc32c(&head);
        let parts: Vec<Bytes> = [head, listed].into_iter().chain(blocks.into_iter().map(|(_, it)| it)).collect();
        let length = parts.iter().map(|part| part.len() as u32).sum();
        let run = Run { pack, length, head_length, head_checksum, to: 1, ..Run::default() };
        WrittenRun { id: TopicIdPartition { topic: KafkaUuid::ZERO, partition: 0 }, run, parts }
    }

    /// Reads the `stored` bytes of the index at `place`.
    pub(crate) fn decode(place: &Run, stored: &[u8]) -> Result<IndexContents, TierError> {
        let part = |(range, _): &IndexPart| stored.get(range.start as usize..range.end as usize).unwrap_or_default();
        let head = IndexHeader::decode(place, part(&(0..place.head_length, 0)))?;
        let packs = decode_packs(place, &head.packs, part(&head.packs))?;
        let mut logs: BTreeMap<TopicIdPartition, IndexedLog> = BTreeMap::new();
        for (_, block) in &head.blocks {
            for ((id, end, max_timestamp), runs) in decode_block(place, block, part(block))? {
                let log = logs.entry(id).or_default();
                log.end = end;
                log.max_timestamp = max_timestamp;
                log.runs.extend(runs.iter());
            }
        }
        Ok(IndexContents { logs, packs })
    }

    fn encode_blocks(&self) -> Vec<(PieceKey, Bytes)> {
        let mut blocks = Vec::new();
        let mut block = FieldWriter::new();
        let mut items = 0;
        let mut pieces = self.logs.iter().flat_map(|(id, log)| pieces_of(*id, log)).peekable();
        while let Some((key, runs)) = pieces.next() {
            put_key(&mut block, &key);
            block.list(runs.iter(), |out, run| run.encode(out));
            items += 1 + runs.len();
            if items >= BLOCK_ITEMS || pieces.peek().is_none() {
                blocks.push((key, std::mem::replace(&mut block, FieldWriter::new()).into_bytes().into()));
                items = 0;
            }
        }
        blocks
    }
}

impl IndexHeader {
    pub(crate) fn decode(place: &Run, stored: &[u8]) -> Result<IndexHeader, TierError> {
        let mut fields = checked(place, place.head_checksum, stored)?;
        if fields.u8()? != VERSION {
            return Err(unreadable(place, "it was written by a newer version"));
        }
        let mut next = place.head_length;
        let mut take_part = |fields: &mut FieldReader<'_>| {
            let start = next;
            let end = next.checked_add(fields.u32()?).filter(|end| *end <= place.length);
            next = end.ok_or(MalformedMetadata("an index section has an invalid length"))?;
            Ok((start..next, fields.u32()?))
        };
        let packs = take_part(&mut fields)?;
        let blocks = fields.list(PIECE_BYTES_MIN, |fields| Ok((take_key(fields)?, take_part(fields)?)))?;
        Ok(IndexHeader { packs, blocks })
    }
}

pub(crate) fn decode_packs(
    place: &Run,
    (_, checksum): &IndexPart,
    stored: &[u8],
) -> Result<BTreeMap<PackId, IndexedPack>, TierError> {
    let packs = checked(place, *checksum, stored)?.list(33, |fields| {
        let id = fields.uuid()?;
        let job = fields.u32()?;
        let topics = fields.u64()?;
        let bytes = fields.u32()?;
        Ok((id, IndexedPack { job, topics, bytes, garbage_since_ms: fields.optional(FieldReader::i64)? }))
    })?;
    Ok(packs.into_iter().collect())
}

pub(crate) fn decode_block(
    place: &Run,
    (_, checksum): &IndexPart,
    stored: &[u8],
) -> Result<Vec<IndexPiece>, TierError> {
    let mut fields = checked(place, *checksum, stored)?;
    let mut pieces = Vec::new();
    while !fields.is_empty() {
        pieces.push((take_key(&mut fields)?, Arc::new(fields.list(RUN_BYTES, Run::decode)?)));
    }
    Ok(pieces)
}

pub(crate) fn unreadable(place: &Run, why: &str) -> TierError {
    let remedy = "run `ottla tier rebuild` to replace it";
    TierError::Unreadable(format!("cannot read the offset index in bucket object packs/{:032x}: {why}; {remedy}", {
        place.pack.0
    }))
}

fn checked<'a>(place: &Run, checksum: u32, stored: &'a [u8]) -> Result<FieldReader<'a>, TierError> {
    match !stored.is_empty() && crc32c::crc32c(stored) == checksum {
        true => Ok(FieldReader::new(stored)),
        false => Err(unreadable(place, "checksum mismatch")),
    }
}

/// Splits a log's entry into pieces. The last piece carries the end offset and the timestamp of the entry.
fn pieces_of(id: TopicIdPartition, log: &IndexedLog) -> Vec<(PieceKey, &[Run])> {
    let (whole, last) = log.runs.split_at(log.runs.len().saturating_sub(1) / BLOCK_ITEMS * BLOCK_ITEMS);
    let mut pieces = Vec::new();
    let mut max_timestamp = WallMillis::MIN;
    for runs in whole.chunks(BLOCK_ITEMS) {
        max_timestamp = runs.iter().map(|run| run.max_timestamp).fold(max_timestamp, WallMillis::max);
        pieces.push(((id, runs[BLOCK_ITEMS - 1].to, max_timestamp), runs));
    }
    pieces.push(((id, log.end, log.max_timestamp.max(max_timestamp)), last));
    pieces
}

fn put_key(out: &mut FieldWriter, (id, end, max_timestamp): &PieceKey) {
    out.uuid(id.topic);
    out.i32(id.partition);
    out.i64(*end);
    out.i64(*max_timestamp);
}

fn take_key(fields: &mut FieldReader<'_>) -> Result<PieceKey, MalformedMetadata> {
    Ok((TopicIdPartition { topic: fields.uuid()?, partition: fields.i32()? }, fields.i64()?, fields.i64()?))
}
