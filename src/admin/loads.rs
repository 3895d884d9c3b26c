//! The size and throughput of the partitions that a node leads. Pure.
//!
//! A rate is the mean over the last 10 to 20 seconds. Byte counts refer to batches as stored, and exclude replication
//! to followers. Both requests require Describe on the topic.

use serde::{Deserialize, Serialize};

use crate::AdminRequest;
use ottla_base::ids::{Offset, PartitionIndex};

/// Requests the totals of every topic.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct TopicLoadsRequest {}

/// Requests the load of each partition of one topic.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PartitionLoadsRequest {
    pub topic: String,
}

/// Totals over a topic's partitions, measured on their leaders.
#[derive(Clone, Copy, Default, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicLoad {
    pub bytes: u64,
    /// The sum of end offsets minus start offsets. Transaction markers and compaction leave offsets without a record.
    pub offsets: u64,
    pub bytes_in_per_s: f64,
    pub bytes_out_per_s: f64,
    pub records_in_per_s: f64,
}

/// One partition on its leader.
#[derive(Clone, Copy, Default, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct PartitionLoad {
    pub partition: PartitionIndex,
    pub start: Offset,
    /// The high watermark.
    pub end: Offset,
    pub last_stable: Offset,
    pub bytes: u64,
    pub bytes_in_per_s: f64,
    pub bytes_out_per_s: f64,
    pub records_in_per_s: f64,
}

impl AdminRequest for TopicLoadsRequest {
    const NAME: &'static str = "topic-loads";
    /// By topic name.
    type Answer = Vec<(String, TopicLoad)>;
}

impl AdminRequest for PartitionLoadsRequest {
    const NAME: &'static str = "partition-loads";
    type Answer = Vec<PartitionLoad>;
}

impl TopicLoad {
    /// Adds further partitions of the topic.
    pub fn add(&mut self, other: &TopicLoad) {
        self.bytes = self.bytes.saturating_add(other.bytes);
        self.offsets = self.offsets.saturating_add(other.offsets);
        self.bytes_in_per_s += other.bytes_in_per_s;
        self.bytes_out_per_s += other.bytes_out_per_s;
        self.records_in_per_s += other.records_in_per_s;
    }
}

impl From<&PartitionLoad> for TopicLoad {
    fn from(load: &PartitionLoad) -> TopicLoad {
        let PartitionLoad { bytes, bytes_in_per_s, bytes_out_per_s, records_in_per_s, .. } = *load;
        let offsets = load.end.saturating_sub(load.start).max(0).unsigned_abs();
        TopicLoad { bytes, offsets, bytes_in_per_s, bytes_out_per_s, records_in_per_s }
    }
}
