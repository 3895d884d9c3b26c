//! Where the records of topics are: on the brokers or in the tier, and whether they are encrypted. Pure.
//!
//! A node tells of the partitions that it leads, and only of topics that use the tier or are encrypted. Each topic
//! needs Describe on it, and the bucket needs Describe on the cluster.

use serde::{Deserialize, Serialize};

use crate::AdminRequest;
use ottla_base::ids::{Offset, PartitionIndex};

/// Asks for the sums of every topic, or for one topic with its partitions.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct TierRequest {
    pub topic: Option<String>,
}

impl AdminRequest for TierRequest {
    const NAME: &'static str = "tier";
    type Answer = TierReport;
}

/// The answer of one node.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct TierReport {
    /// `None` without a tier.
    pub bucket: Option<BucketStatus>,
    /// By the name of the topic.
    pub topics: Vec<(String, TopicTierStatus)>,
    /// Those of the topic that was asked for, if it uses the tier.
    pub partitions: Vec<PartitionTierStatus>,
}

/// What the whole cluster has in the bucket.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct BucketStatus {
    /// Its address, without secrets.
    pub place: String,
    /// The objects with records, and their size.
    pub objects: u64,
    pub bytes: u64,
    /// Those of `bytes` that no partition needs any more.
    pub dead_bytes: u64,
    /// Known only to the broker that writes restore points, and only once it has written one.
    pub restore_point_age_ms: Option<i64>,
}

/// The sums of a topic's partitions, on their leaders.
#[derive(Clone, Copy, Default, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicTierStatus {
    pub mode: TierMode,
    /// New records are encrypted.
    pub is_encrypted: bool,
    #[serde(flatten)]
    pub sizes: TierSizes,
}

/// One partition on its leader.
#[derive(Clone, Copy, Default, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct PartitionTierStatus {
    pub partition: PartitionIndex,
    /// The first offset, in whichever tier.
    pub start: Offset,
    /// The first offset on the leader's disk.
    pub local_start: Offset,
    /// The offset behind the last one in the tier; `None` while nothing is there.
    pub tier_end: Option<Offset>,
    #[serde(flatten)]
    pub sizes: TierSizes,
}

/// How much is where. A record that was uploaded and has not left the disk yet counts in both places.
#[derive(Clone, Copy, Default, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct TierSizes {
    /// Of one replica.
    pub local_bytes: u64,
    pub tier_bytes: u64,
    /// Not uploaded yet; not measured for a copy.
    pub lag_bytes: u64,
    /// For how long the oldest of these has been due; 0 if none is.
    pub lag_ms: i64,
}

/// What the tier does for a topic.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TierMode {
    /// `remote.storage.enable`.
    Tiered,
    /// `remote.log.copy.disable`.
    ReadOnly,
    /// `ottla.tier.fetch.back`.
    FetchingBack,
    /// It is compacted, and the tier has a copy for a restore.
    Copied,
    #[default]
    #[serde(other)]
    Off,
}

impl TierSizes {
    /// Adds further partitions.
    pub fn add(&mut self, other: &TierSizes) {
        self.local_bytes = self.local_bytes.saturating_add(other.local_bytes);
        self.tier_bytes = self.tier_bytes.saturating_add(other.tier_bytes);
        self.lag_bytes = self.lag_bytes.saturating_add(other.lag_bytes);
        self.lag_ms = self.lag_ms.max(other.lag_ms);
    }
}

impl TierMode {
    /// For a table.
    pub fn word(self) -> &'static str {
        match self {
            TierMode::Tiered => "tiered",
            TierMode::ReadOnly => "read-only",
            TierMode::FetchingBack => "fetching back",
            TierMode::Copied => "copied",
            TierMode::Off => "off",
        }
    }
}

/// Starts a rebuild of the manifest from the bucket, or asks how far it is. It needs Alter on the cluster.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct RebuildTier {
    pub starts: bool,
}

impl AdminRequest for RebuildTier {
    const NAME: &'static str = "rebuild-tier";
    type Answer = RebuildProgress;
}

/// The state of the last rebuild.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct RebuildProgress {
    pub is_running: bool,
    /// The ranges of offsets that no object holds.
    pub missing_ranges: u64,
}
