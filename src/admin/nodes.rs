//! The state of one node, its last hour, and what it knows of the cluster. Pure.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::AdminRequest;
use ottla_base::ids::{Offset, WallMillis};

/// The time between two points of a history.
pub const HISTORY_STEP_MS: i64 = 10_000;
/// An hour.
pub const HISTORY_POINTS_MAX: usize = 360;
/// Partitions that a [`TroubledPartitions`] names, each of another topic; the others are counted.
const PARTITIONS_NAMED_MAX: usize = 5;

/// Asks a node how it is.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeStatusRequest {
    /// Without it, the history has only its newest points.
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

/// The answer of one node.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeReport {
    pub own: NodeDiagnostics,
    /// Oldest first.
    pub history: Vec<HistoryPoint>,
    pub cluster: ClusterSurvey,
    /// `None` while the node hears of no leader that most voters answer.
    pub quorum: Option<QuorumDiagnostics>,
    /// Those of the last quorum that the node has heard of.
    pub voters: Vec<i32>,
}

/// What only a node itself knows.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeDiagnostics {
    pub version: String,
    pub is_controller: bool,
    pub uptime_ms: i64,
    /// Why `/health/ready` says no.
    pub not_ready: Option<String>,
    pub conditions: Vec<NodeCondition>,
    /// By what the node saw last; `/health/may-stop` asks the voters anew.
    pub seems_safe_to_restart: bool,
    /// Why it is not safe, or else what a restart costs whenever it is made. Not safe without a reason is unknown.
    pub restart_notes: Vec<String>,
    pub connections: u64,
    /// Resident; `None` where the system does not tell.
    pub memory_bytes: Option<u64>,
    pub disks: Vec<DiskStatus>,
}

/// A condition of health that holds.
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
    /// It refuses records for want of space.
    pub is_full: bool,
    /// Of its file system.
    pub total_bytes: Option<u64>,
    pub free_bytes: Option<u64>,
    /// The bytes of the replicas in it, and their number.
    pub log_bytes: u64,
    pub replicas: usize,
}

/// The ten seconds before `at_ms`, which is a multiple of [`HISTORY_STEP_MS`].
#[derive(Clone, Copy, Default, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct HistoryPoint {
    pub at_ms: WallMillis,
    /// Each per second. Copies to followers are not among the bytes and records.
    pub bytes_in: f32,
    pub bytes_out: f32,
    pub records_in: f32,
    pub records_out: f32,
    /// Also those of other nodes.
    pub requests: f32,
    /// Error codes in responses, also such as clients retry.
    pub errors: f32,
    /// Estimated from the buckets of a histogram; 0 if there was nothing to time.
    pub produce_p50_ms: f32,
    pub produce_p99_ms: f32,
    pub sync_p99_ms: f32,
}

/// What the metadata says of brokers and partitions.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterSurvey {
    /// Of two surveys, the one with the higher offset is the newer.
    pub metadata_offset: Offset,
    pub brokers: BTreeMap<i32, SurveyedBroker>,
    /// Without the internal topics.
    pub topics: usize,
    pub partitions: usize,
    /// These three include the internal topics. A partition is in the first that fits.
    pub offline: TroubledPartitions,
    pub under_min_isr: TroubledPartitions,
    pub under_replicated: TroubledPartitions,
}

/// A broker that is registered, or that partitions are assigned to.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct SurveyedBroker {
    pub address: Option<String>,
    pub rack: Option<String>,
    /// Also true if it is not registered.
    pub is_fenced: bool,
    pub is_stopping: bool,
    pub led: usize,
    pub hosted: usize,
}

/// The partitions that have one kind of trouble.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct TroubledPartitions {
    pub count: usize,
    /// The brokers whose replicas they miss, with the number of those replicas.
    pub missing: BTreeMap<i32, usize>,
    pub named: Vec<TroubledPartition>,
}

/// One partition with trouble.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct TroubledPartition {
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
    /// How long ago the leader has heard of it; `None` if not since it was elected.
    pub heard_ms: Option<i64>,
    /// The committed entries that it lacks.
    pub behind: Option<i64>,
}

impl TroubledPartitions {
    /// Counts a partition, and names it if it is the first of its topic.
    pub fn note(
        &mut self,
        (topic, partition): (&str, i32),
        missing: impl IntoIterator<Item = i32>,
        why: impl FnOnce() -> String,
    ) {
        self.count += 1;
        missing.into_iter().for_each(|broker| *self.missing.entry(broker).or_default() += 1);
        if self.named.len() < PARTITIONS_NAMED_MAX && self.named.last().is_none_or(|last| last.topic != topic) {
            self.named.push(TroubledPartition { topic: topic.to_owned(), partition, why: why() });
        }
    }
}

impl HistoryPoint {
    /// Joins the point of another node at the same time: counts add up, and a time is that of the slower node.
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
