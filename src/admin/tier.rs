//! Where topics' records are stored, on the brokers or in the tier, and whether they are encrypted. Pure.
//!
//! A node reports the partitions that it leads, and only for topics that use the tier or are encrypted. Each topic
//! requires Describe on that topic, and the bucket requires Describe on the cluster.

use serde::{Deserialize, Serialize};

use crate::AdminRequest;
use ottla_base::ids::{Offset, PartitionIndex};

/// Requests the totals of every topic, or one topic with its partitions.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct TierRequest {
    pub topic: Option<String>,
}

impl AdminRequest for TierRequest {
    const NAME: &'static str = "tier";
    type Answer = TierReport;
}

/// One node's response.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct TierReport {
    /// `None` without a tier.
    pub bucket: Option<BucketStatus>,
    /// By topic name.
    pub topics: Vec<(String, TopicTierStatus)>,
    /// The partitions of the requested topic, if it uses the tier.
    pub partitions: Vec<PartitionTierStatus>,
}

/// What the whole cluster has in the bucket.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct BucketStatus {
    /// Its address, without secrets.
    pub place: String,
    /// The number of objects that contain records. `bytes` is their total size.
    pub objects: u64,
    pub bytes: u64,
    /// The part of `bytes` that no partition needs any more.
    pub dead_bytes: u64,
    /// Known only to the broker that writes restore points, and only once it has written one.
    pub restore_point_age_ms: Option<i64>,
}

/// Totals over a topic's partitions, measured on their leaders.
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
    /// The first offset, whether local or in the tier.
    pub start: Offset,
    /// The first offset on the leader's disk.
    pub local_start: Offset,
    /// The offset after the last one in the tier; `None` while the tier holds nothing.
    pub tier_end: Option<Offset>,
    #[serde(flatten)]
    pub sizes: TierSizes,
}

/// Local and tiered sizes. A record that was uploaded but is still on disk is counted in both.
#[derive(Clone, Copy, Default, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct TierSizes {
    /// The size of one replica on disk.
    pub local_bytes: u64,
    pub tier_bytes: u64,
    /// The bytes not uploaded yet. Not measured for a topic that is only copied to the tier.
    pub lag_bytes: u64,
    /// How long the oldest pending bytes have been due for upload; 0 if none are due.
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
    /// The topic is compacted, and the tier has a copy for restores.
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
    /// The label shown in tables.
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

/// Starts a rebuild of the manifest from the bucket, or queries its progress. Requires Alter on the cluster.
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
