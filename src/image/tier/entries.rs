//! The entries of the tier manifest: runs, logs, packs, keys and the owner. Pure.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use ottla_base::ids::{KafkaUuid, LeaderEpoch, Offset, TopicId, TopicIdPartition, WallMillis};

/// The name of a pack: random, and never used twice.
pub type PackId = KafkaUuid;

/// A nonexistent placeholder pack, for runs that represent offsets that no object holds.
pub const MISSING_PACK: PackId = KafkaUuid(1);

/// Consecutive batches of one partition and one leader epoch, and where they lie in the bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Run {
    pub pack: PackId,
    /// The position of the run's header and blocks in the pack.
    pub position: u32,
    pub length: u32,
    pub head_length: u32,
    /// The CRC-32C of the stored header, which contains the checksums of the blocks.
    pub head_checksum: u32,
    /// The run covers `from..to`. Its last batch ended at `to` when it was uploaded, so any gap comes before a batch.
    pub from: Offset,
    pub to: Offset,
    pub epoch: LeaderEpoch,
    /// The size of the run's batches as consumers receive them.
    pub bytes: u32,
    /// The time of the upload if no record has a timestamp.
    pub max_timestamp: WallMillis,
    /// The tier key that encrypts the run; 0 if it is not encrypted.
    pub key: u64,
    /// All jobs up to this ID have been applied to the run.
    pub order: u32,
}

/// What the runs of a log are for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum RemoteKind {
    /// The older part of a tiered partition, which consumers read.
    Tiered,
    /// The copy of a compacted or internal partition, which only a restore reads.
    Copy,
    /// A newer copy that is not complete yet.
    Draft,
}

/// Names a log in the manifest.
pub type RemoteId = (RemoteKind, TopicIdPartition);

/// The part of one partition that is in the bucket. Cheap to clone.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RemoteLog {
    pub start: Offset,
    pub end: Offset,
    /// The total size of the log's runs.
    pub bytes: u64,
    pub opened_ms: WallMillis,
    pub runs: Arc<Vec<Run>>,
}

impl RemoteLog {
    /// The index of the run that holds `offset`, or of the first run after it.
    pub fn index_of(&self, offset: Offset) -> usize {
        self.runs.partition_point(|run| run.to <= offset)
    }

    /// The leader epoch of an offset in `start..end`.
    pub fn epoch_of(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.runs.get(self.index_of(offset)).filter(|run| run.from <= offset).map(|run| run.epoch)
    }
}

/// The upload state of a pack.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PackState {
    /// The upload of its object may be in progress.
    Begun,
    Committed,
    /// It will never be committed, but its object may still arrive.
    Abandoned,
}

/// One object in the bucket, which contains runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Pack {
    pub state: PackState,
    /// The pack holds nothing that a job up to this ID erases. This is the newest job when the pack was created or last
    /// searched.
    pub order: u32,
    /// Once it is committed: the [`topic_bit`] of each topic that it was written with.
    pub topics: u64,
    /// The total length of the runs that the pack was written with. `live_bytes` counts those that a log still refers
    /// to.
    pub bytes: u32,
    pub live_bytes: u32,
}

impl Pack {
    /// True if no log has a run in it, now or ever again.
    pub fn is_dead(&self) -> bool {
        self.state != PackState::Begun && self.live_bytes == 0
    }

    /// False if the pack's object certainly has no run of the topic that is missing from the manifest.
    pub fn may_hide(&self, topic: TopicId) -> bool {
        self.state != PackState::Committed || (self.live_bytes < self.bytes && self.topics & topic_bit(topic) != 0)
    }
}

/// Maps a topic to one of 64 bits. Several topics may share a bit.
pub fn topic_bit(topic: TopicId) -> u64 {
    1 << (topic.0 % 64)
}

/// What a key in the bucket encrypts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct TierKey {
    pub topic: TopicId,
    pub generation: u32,
}

/// This cluster's claim to its prefix in the bucket: the object `owner/<generation>` holds `token`, or is about to.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TierOwner {
    /// 0 before the first claim.
    pub generation: i64,
    pub token: KafkaUuid,
    /// The token of the previous generation. It equals `token` once the tier maintainer has found its own owner object.
    pub previous: KafkaUuid,
    /// The generation of another cluster that has taken the prefix.
    pub other: Option<i64>,
}
