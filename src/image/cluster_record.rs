//! The records of the metadata log: those of [`MetadataRecord`], which is frozen, and the later ones (decision 32).
//!
//! Later records have the same layout, with tags of their own. Pure.

use crate::fields::{FieldReader, FieldWriter, MalformedMetadata};
use crate::record::MetadataRecord;
use crate::tier::IndexRecord;
use ottla_base::ids::{LeaderEpoch, PartitionIndex, TopicId};

const TIER_INDEX: u8 = 21;
const JOB_ARCHIVED: u8 = 22;
const EPOCH_JUMP: u8 = 23;

/// One record of the metadata log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClusterRecord {
    Base(MetadataRecord),
    /// The part of the tier's manifest that is stored in the bucket changed.
    TierIndex(IndexRecord),
    /// A completed job was stored in the archive topic. It is removed from the image, or stays there without its
    /// hashes.
    JobArchived {
        id: u32,
        keeps_summary: bool,
    },
    /// A partition keeps its leader and starts a new leader epoch: `epoch`, or the next one if that is higher.
    EpochJump {
        topic: TopicId,
        index: PartitionIndex,
        epoch: LeaderEpoch,
    },
}

impl From<MetadataRecord> for ClusterRecord {
    fn from(record: MetadataRecord) -> ClusterRecord {
        ClusterRecord::Base(record)
    }
}

impl ClusterRecord {
    pub fn base(&self) -> Option<&MetadataRecord> {
        match self {
            ClusterRecord::Base(record) => Some(record),
            ClusterRecord::TierIndex(_) | ClusterRecord::JobArchived { .. } | ClusterRecord::EpochJump { .. } => None,
        }
    }

    /// Appends the record to `out`.
    pub fn encode(&self, out: &mut FieldWriter) {
        match self {
            ClusterRecord::Base(record) => record.encode(out),
            ClusterRecord::TierIndex(record) => put_extended(TIER_INDEX, out, |out| record.encode(out)),
            ClusterRecord::JobArchived { id, keeps_summary } => put_extended(JOB_ARCHIVED, out, |out| {
                out.u32(*id);
                out.bool(*keeps_summary);
            }),
            ClusterRecord::EpochJump { topic, index, epoch } => put_extended(EPOCH_JUMP, out, |out| {
                out.uuid(*topic);
                out.i32(*index);
                out.i32(*epoch);
            }),
        }
    }

    /// Takes one record off the front of `fields`.
    pub fn decode(fields: &mut FieldReader<'_>) -> Result<ClusterRecord, MalformedMetadata> {
        let tag = fields.u8()?;
        let version = fields.u8()?;
        let mut body = fields.body()?;
        let record = match tag {
            TIER_INDEX => ClusterRecord::TierIndex(IndexRecord::decode(&mut body)?),
            JOB_ARCHIVED => ClusterRecord::JobArchived { id: body.u32()?, keeps_summary: body.bool()? },
            EPOCH_JUMP => ClusterRecord::EpochJump { topic: body.uuid()?, index: body.i32()?, epoch: body.i32()? },
            _ => return MetadataRecord::decode_tagged(tag, version, body).map(ClusterRecord::Base),
        };
        if version == 0 && !body.is_empty() {
            return Err(MalformedMetadata("trailing bytes after the last field"));
        }
        Ok(record)
    }
}

fn put_extended(tag: u8, out: &mut FieldWriter, body: impl FnOnce(&mut FieldWriter)) {
    out.u8(tag);
    out.u8(0);
    out.body(body);
}
