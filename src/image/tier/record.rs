//! The records that change the tier manifest, and their encoding: a `u8` kind, then its fields. Pure.

use super::entries::{Pack, PackId, PackState, RemoteId, RemoteKind, Run, TierKey, TierOwner};
use crate::fields::{FieldReader, FieldWriter, MalformedMetadata};
use ottla_base::ids::{Offset, TopicIdPartition, WallMillis};

/// Bytes of an encoded [`Run`].
pub const RUN_BYTES: usize = 76;

/// One change of the manifest.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TierRecord {
    Owner(TierOwner),
    /// A key was stored in the bucket, or deleted from it if `key` is `None`.
    Key {
        id: u64,
        key: Option<TierKey>,
    },
    /// A pack without live runs was begun, committed or abandoned.
    Pack {
        id: PackId,
        state: PackState,
        order: u32,
        topics: u64,
        bytes: u32,
    },
    /// The object of a dead pack was deleted.
    RemovePack {
        id: PackId,
    },
    /// A log is created or reset, and starts without runs.
    Open {
        id: RemoteId,
        start: Offset,
        opened_ms: WallMillis,
    },
    /// Appends runs to a log.
    Append {
        id: RemoteId,
        runs: Vec<Run>,
    },
    /// Raises a log's start offset. The runs below it become dead, and an end offset below it is raised too.
    Start {
        id: RemoteId,
        offset: Offset,
    },
    /// A run takes the place of those that cover its offsets.
    Replace {
        id: RemoteId,
        run: Run,
    },
    /// The draft of a partition becomes its copy.
    Adopt {
        id: TopicIdPartition,
    },
    /// A log was deleted, with its runs.
    Remove {
        id: RemoteId,
    },
}

impl TierRecord {
    pub fn encode(&self, out: &mut FieldWriter) {
        match self {
            TierRecord::Owner(TierOwner { generation, token, previous, other }) => {
                out.u8(1);
                out.i64(*generation);
                out.uuid(*token);
                out.uuid(*previous);
                out.optional(*other, FieldWriter::i64);
            }
            TierRecord::Key { id, key } => {
                out.u8(2);
                out.u64(*id);
                out.optional(*key, |out, key| {
                    out.uuid(key.topic);
                    out.u32(key.generation);
                });
            }
            TierRecord::Pack { id, state, order: job, topics, bytes } => {
                out.u8(3);
                out.uuid(*id);
                out.u8(*state as u8);
                out.u32(*job);
                out.u64(*topics);
                out.u32(*bytes);
            }
            TierRecord::RemovePack { id } => {
                out.u8(4);
                out.uuid(*id);
            }
            TierRecord::Open { id, start, opened_ms } => {
                put_log_id(5, *id, out);
                out.i64(*start);
                out.i64(*opened_ms);
            }
            TierRecord::Append { id, runs } => {
                put_log_id(6, *id, out);
                out.list(runs.iter(), |out, run| run.encode(out));
            }
            TierRecord::Start { id, offset } => {
                put_log_id(7, *id, out);
                out.i64(*offset);
            }
            TierRecord::Replace { id, run } => {
                put_log_id(8, *id, out);
                run.encode(out);
            }
            TierRecord::Adopt { id } => put_log_id(9, (RemoteKind::Draft, *id), out),
            TierRecord::Remove { id } => put_log_id(10, *id, out),
        }
    }

    pub fn decode(fields: &mut FieldReader<'_>) -> Result<TierRecord, MalformedMetadata> {
        Ok(match fields.u8()? {
            1 => TierRecord::Owner(TierOwner {
                generation: fields.i64()?,
                token: fields.uuid()?,
                previous: fields.uuid()?,
                other: fields.optional(FieldReader::i64)?,
            }),
            2 => TierRecord::Key {
                id: fields.u64()?,
                key: fields.optional(|fields| Ok(TierKey { topic: fields.uuid()?, generation: fields.u32()? }))?,
            },
            3 => TierRecord::Pack {
                id: fields.uuid()?,
                state: read_variant([PackState::Begun, PackState::Committed, PackState::Abandoned], fields)?,
                order: fields.u32()?,
                topics: fields.u64()?,
                bytes: fields.u32()?,
            },
            4 => TierRecord::RemovePack { id: fields.uuid()? },
            5 => TierRecord::Open { id: read_log_id(fields)?, start: fields.i64()?, opened_ms: fields.i64()? },
            6 => TierRecord::Append { id: read_log_id(fields)?, runs: fields.list(RUN_BYTES, Run::decode)? },
            7 => TierRecord::Start { id: read_log_id(fields)?, offset: fields.i64()? },
            8 => TierRecord::Replace { id: read_log_id(fields)?, run: Run::decode(fields)? },
            9 => TierRecord::Adopt { id: read_log_id(fields)?.1 },
            10 => TierRecord::Remove { id: read_log_id(fields)? },
            _ => {
                return Err(MalformedMetadata(
                    "a metadata record for tiered storage has an unknown type: it was written by a newer release",
                ));
            }
        })
    }
}

impl Pack {
    /// The record that creates the pack. It precedes the records of the pack's runs.
    pub fn record(&self, id: PackId) -> TierRecord {
        TierRecord::Pack { id, state: self.state, order: self.order, topics: self.topics, bytes: self.bytes }
    }
}

impl Run {
    pub fn encode(&self, out: &mut FieldWriter) {
        out.uuid(self.pack);
        [self.position, self.length, self.head_length, self.head_checksum].into_iter().for_each(|it| out.u32(it));
        out.i64(self.from);
        out.i64(self.to);
        out.i32(self.epoch);
        out.u32(self.bytes);
        out.i64(self.max_timestamp);
        out.u64(self.key);
        out.u32(self.order);
    }

    pub fn decode(fields: &mut FieldReader<'_>) -> Result<Run, MalformedMetadata> {
        Ok(Run {
            pack: fields.uuid()?,
            position: fields.u32()?,
            length: fields.u32()?,
            head_length: fields.u32()?,
            head_checksum: fields.u32()?,
            from: fields.i64()?,
            to: fields.i64()?,
            epoch: fields.i32()?,
            bytes: fields.u32()?,
            max_timestamp: fields.i64()?,
            key: fields.u64()?,
            order: fields.u32()?,
        })
    }
}

fn put_log_id(record: u8, (kind, id): RemoteId, out: &mut FieldWriter) {
    out.u8(record);
    out.u8(kind as u8);
    out.uuid(id.topic);
    out.i32(id.partition);
}

fn read_log_id(fields: &mut FieldReader<'_>) -> Result<RemoteId, MalformedMetadata> {
    let kind = read_variant([RemoteKind::Tiered, RemoteKind::Copy, RemoteKind::Draft], fields)?;
    Ok((kind, TopicIdPartition { topic: fields.uuid()?, partition: fields.i32()? }))
}

/// The value whose index is the next byte.
fn read_variant<T: Copy>(values: [T; 3], fields: &mut FieldReader<'_>) -> Result<T, MalformedMetadata> {
    values
        .get(usize::from(fields.u8()?))
        .copied()
        .ok_or(MalformedMetadata("a metadata record for tiered storage has an unknown state or kind"))
}
