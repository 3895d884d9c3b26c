//! The status of one node, its metrics for the last hour, and its view of the cluster. Pure.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::AdminRequest;
use ottla_base::ids::{Offset, WallMillis};

/// The time between two points of a history.
pub const HISTORY_STEP_MS: i64 = 10_000;
/// One hour of history.
pub const HISTORY_POINTS_MAX: usize = 360;
/// The maximum number of partitions that a [`UnhealthyPartitions`] lists, each from a different topic. The rest are
/// only counted.
const PARTITIONS_LISTED_MAX: usize = 5;

/// Requests a node's status.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeStatusRequest {
    /// If false, the history contains only its newest points.
    pub with_history: bool,
}

impl AdminRequest for NodeStatusRequest {
    const NAME: &'static str = "node-status";
    /// `None` for a client without Describe on the cluster.
    type Answer = Option<NodeReport>;
}

/// Requests the time of a broker's last successful backup. Requires Describe on the cluster.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct LastBackupRequest {}

impl AdminRequest for LastBackupRequest {
    const NAME: &'static str = "last-backup";
    type Answer = LastBackup;
}

/// The last successful backup of a node. Both fields are `None` if the node has recorded none.
#[derive(Clone, Copy, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct LastBackup {
    /// When the backup began, in milliseconds since 1970.
    pub begun_ms: Option<WallMillis>,
    /// The time since then, on the node's clock.
    pub age_ms: Option<i64>,
}

/// One node's response.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeReport {
    pub own: NodeDiagnostics,
    /// Oldest first.
    pub history: Vec<HistoryPoint>,
    pub cluster: ClusterSummary,
    /// `None` while the node knows of no leader in contact with a majority of voters.
    pub quorum: Option<QuorumDiagnostics>,
    /// The voters of the last quorum that the node knew of.
    pub voters: Vec<i32>,
}

/// Status that only the node itself knows.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeDiagnostics {
    pub version: String,
    pub is_controller: bool,
    pub uptime_ms: i64,
    /// Why `/health/ready` reports that the node is not ready.
    pub not_ready: Option<String>,
    pub conditions: Vec<NodeCondition>,
    /// Based on the node's last observation, whereas `/health/may-stop` queries the voters again.
    pub seems_safe_to_restart: bool,
    /// Why a restart is not safe, or otherwise what a restart costs regardless of its timing. "Not safe" without a
    /// reason means unknown.
    pub restart_notes: Vec<String>,
    pub connections: u64,
    /// Resident memory; `None` if the operating system does not report it.
    pub memory_bytes: Option<u64>,
    pub disks: Vec<DiskStatus>,
}

/// An active health condition.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeCondition {
    /// As in the label of `ottla_health_condition`.
    pub name: String,
    pub text: String,
    pub details: String,
    pub solution: String,
    pub is_critical: bool,
}

/// One data directory.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct DiskStatus {
    pub path: String,
    pub is_offline: bool,
    /// The directory rejects records because it lacks free space.
    pub is_full: bool,
    /// The size of the directory's file system.
    pub total_bytes: Option<u64>,
    pub free_bytes: Option<u64>,
    /// The total size of the replicas in the directory.
    pub log_bytes: u64,
    pub replicas: usize,
}

/// The ten seconds before `at_ms`, which is a multiple of [`HISTORY_STEP_MS`].
#[derive(Clone, Copy, Default, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct HistoryPoint {
    pub at_ms: WallMillis,
    /// All rates are per second. Byte and record rates exclude replication to followers.
    pub bytes_in: f32,
    pub bytes_out: f32,
    pub records_in: f32,
    pub records_out: f32,
    /// Includes requests from other nodes.
    pub requests: f32,
    /// Error codes in responses, including those that clients retry.
    pub errors: f32,
    /// Estimated from histogram buckets; 0 if there were no samples.
    pub produce_p50_ms: f32,
    pub produce_p99_ms: f32,
    pub sync_p99_ms: f32,
}

/// A summary of the brokers and partitions in the metadata.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterSummary {
    /// Of two surveys, the one with the higher offset is the newer.
    pub metadata_offset: Offset,
    pub brokers: BTreeMap<i32, BrokerSummary>,
    /// Excludes internal topics.
    pub topics: usize,
    pub partitions: usize,
    /// This field and the next two include internal topics. A partition is counted in the first category that applies.
    pub offline: UnhealthyPartitions,
    pub under_min_isr: UnhealthyPartitions,
    pub under_replicated: UnhealthyPartitions,
}

/// A broker that is registered, or that partitions are assigned to.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct BrokerSummary {
    pub address: Option<String>,
    pub rack: Option<String>,
    /// Also true if the broker is not registered.
    pub is_fenced: bool,
    pub is_stopping: bool,
    pub led: usize,
    pub hosted: usize,
}

/// The partitions that have one kind of problem.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct UnhealthyPartitions {
    pub count: usize,
    /// The brokers whose replicas are missing from these partitions, with the number of such replicas.
    pub missing: BTreeMap<i32, usize>,
    pub named: Vec<UnhealthyPartition>,
}

/// One partition with a problem.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct UnhealthyPartition {
    pub topic: String,
    pub partition: i32,
    pub why: String,
}

/// The quorum as its leader describes it.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct QuorumDiagnostics {
    pub leader: i32,
    pub epoch: i32,
    pub high_watermark: Offset,
    /// The voters, then the observers.
    pub members: Vec<QuorumMemberStatus>,
}

/// A voter or an observer.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct QuorumMemberStatus {
    pub node: i32,
    pub is_voter: bool,
    /// Where a voter listens, if the quorum knows.
    pub address: Option<String>,
    pub answers: bool,
    /// How long ago the leader last heard from this member; `None` if it has not since the election.
    pub heard_ms: Option<i64>,
    /// The committed entries that it lacks.
    pub behind: Option<i64>,
}

impl UnhealthyPartitions {
    /// Counts a partition, and lists it if it is the first of its topic.
    pub fn note(
        &mut self,
        (topic, partition): (&str, i32),
        missing: impl IntoIterator<Item = i32>,
        why: impl FnOnce() -> String,
    ) {
        self.count += 1;
        missing.into_iter().for_each(|broker| *self.missing.entry(broker).or_default() += 1);
        if self.named.len() < PARTITIONS_LISTED_MAX && self.named.last().is_none_or(|last| last.topic != topic) {
            self.named.push(UnhealthyPartition { topic: topic.to_owned(), partition, why: why() });
        }
    }
}

impl HistoryPoint {
    /// Merges another node's point for the same time. Counts are added, and latencies are those of the slower node.
    pub fn join(&mut self, other: &HistoryPoint) {
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
        self.records_in += other.records_in;
        self.records_out += other.records_out;
        self.requests += other.requests;
        self.errors += other.errors;
        self.produce_p50_ms = self.produce_p50_ms.max(other.produce_p50_ms);
        self.produce_p99_ms = self.produce_p99_ms.max(other.produce_p99_ms);
        self.sync_p99_ms = self.sync_p99_ms.max(other.sync_p99_ms);
    }
}
