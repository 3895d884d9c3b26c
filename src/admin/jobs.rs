//! Erasure and key rotation jobs, their progress, and a node's encryption keys (decision 31). Pure.
//!
//! Invariant: record keys are never transmitted, only their hashes under the job's salt. Salts and hashes are 32
//! hexadecimal digits, because many JSON parsers round large numbers.

use serde::{Deserialize, Serialize};

use crate::AdminRequest;
use ottla_base::ids::{LeaderEpoch, Offset, PartitionIndex, WallMillis};

/// The maximum number of record keys in one job.
pub const JOB_KEYS_MAX: usize = 10_000;

/// Starts a job. Any broker accepts the request. Erasure requires Delete on the topic, and every action that changes
/// encryption keys requires Alter on the cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StartJob {
    /// A random salt. A request with the salt of an existing job returns that job's ID, so it is safe to retry.
    pub salt: String,
    pub action: JobAction,
    /// Empty for `RotateRoot` and `RetireDeleted`.
    pub topic: String,
    /// The hashes of the record keys to erase.
    pub hashes: Vec<String>,
}

impl AdminRequest for StartJob {
    const NAME: &'static str = "give-order";
    /// The id of the job.
    type Answer = u32;
}

/// The operation that a job performs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum JobAction {
    Erase,
    EraseAndRetire,
    Rotate,
    Retire,
    RotateRoot,
    /// Destroys the keys of the deleted topics that the cluster still remembers.
    RetireDeleted,
}

/// Requests one job, or all jobs, from a broker. Jobs on topics that the client may not describe are omitted. Jobs
/// without a topic require Describe on the cluster.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct JobsRequest {
    pub id: Option<u32>,
}

impl AdminRequest for JobsRequest {
    const NAME: &'static str = "orders";
    type Answer = JobList;
}

/// One broker's response.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct JobList {
    pub cluster_id: String,
    /// This broker serves no record that is erased by a job with this ID or a lower one.
    pub in_effect: u32,
    pub orders: Vec<JobDetails>,
}

/// Requests a page of jobs, including archived ones, from a broker. Requires the same permissions as [`JobsRequest`].
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct JobPageRequest {
    /// The page begins after the job with this id.
    pub after: u32,
    /// Only the jobs of topics with one of these names or ids; empty for all.
    pub topics: Vec<String>,
    /// If false, salts, hashes and end offsets are omitted.
    pub with_hashes: bool,
    /// Accepts ClusterAction in place of Delete, so that a mirror needs no permission to modify a topic.
    pub is_for_mirror: bool,
}

impl AdminRequest for JobPageRequest {
    const NAME: &'static str = "order-page";
    type Answer = JobPage;
}

/// Jobs in ascending order.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct JobPage {
    pub cluster_id: String,
    pub orders: Vec<JobDetails>,
    /// The `after` of the next page; `None` on the last.
    pub next: Option<u32>,
}

/// Everything that the cluster knows about a job. Receipts are built from it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct JobDetails {
    pub id: u32,
    pub action: JobAction,
    pub given_ms: WallMillis,
    /// The topic's name. Both it and `topic_id` are empty if the job has no topic.
    pub topic: String,
    pub topic_id: String,
    /// How many record keys it erases.
    pub keys: usize,
    /// The salt and hashes can confirm a guessed key, so they are empty unless the client may delete the topic.
    pub salt: String,
    pub hashes: Vec<String>,
    /// Records are erased below these end offsets, and in all earlier leader epochs.
    pub ends: Vec<JobEndOffset>,
    /// The nodes that have completed their part, by ID.
    pub nodes: Vec<(i32, JobWork)>,
    /// The registered brokers that have not completed their part. The flag is true if the broker is fenced, and
    /// therefore probably unavailable.
    pub awaited: Vec<(i32, bool)>,
    /// Brokers that left the cluster without completing their part. Their disks were not processed.
    pub departed: Vec<i32>,
    pub tier: Option<JobWork>,
    pub awaits_tier: bool,
    /// When the last outstanding part of the job completed.
    pub completed_ms: Option<WallMillis>,
}

/// The end of a partition when an erasure was requested.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct JobEndOffset {
    pub partition: PartitionIndex,
    pub end: Offset,
    pub epoch: LeaderEpoch,
}

/// The work that a node, or the tier, has done for a job.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct JobWork {
    /// Set by the controller.
    pub at_ms: WallMillis,
    pub records_removed: u64,
    /// The number of logs that a node processed, or of packs that were rewritten in the tier.
    pub places: u64,
    /// The ids of the keys that were destroyed.
    pub keys_destroyed: Vec<u64>,
    /// For the tier only: `ottla.tier.url` is no longer set, so nothing was done there.
    pub is_given_up: bool,
    /// The fingerprint of the current root key; empty without one.
    pub root: String,
}

/// Requests the end offsets of the partitions of a topic that a broker leads. Requires Describe on the topic.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LeaderEndOffsetsRequest {
    pub topic_id: String,
}

impl AdminRequest for LeaderEndOffsetsRequest {
    const NAME: &'static str = "led-ends";
    type Answer = Vec<JobEndOffset>;
}

/// Requests a broker's encryption status. Requires Describe on the cluster.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct EncryptionStatusRequest {}

impl AdminRequest for EncryptionStatusRequest {
    const NAME: &'static str = "keys";
    type Answer = NodeEncryptionStatus;
}

/// One broker's response.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeEncryptionStatus {
    /// The fingerprint of the current root key; empty without one.
    pub root: String,
    /// The encrypted topics with a log here that the client may describe, by name.
    pub topics: Vec<TopicEncryption>,
    /// The fingerprints of all root keys that the broker has loaded.
    pub loaded_roots: Vec<String>,
    /// The root keys that objects in the bucket need. Only the broker that maintains the tier reports them.
    pub tier_roots: Option<Vec<TierRootKey>>,
}

/// How many objects in the bucket one root key decrypts.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct TierRootKey {
    pub fingerprint: String,
    pub data_keys: u64,
    pub restore_points: u64,
}

/// An encrypted topic on one broker.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicEncryption {
    pub name: String,
    /// The generation of the key used for new data: the ID of the job that introduced it, or 0.
    pub generation: u32,
    pub logs: usize,
    /// The number of logs that may still have plaintext on disk. 0 means that the topic is fully encrypted on this
    /// broker.
    pub logs_pending: usize,
}

/// A salt or a hash as text.
pub fn to_hex(number: u128) -> String {
    format!("{number:032x}")
}

/// Reads what [`to_hex`] wrote.
pub fn from_hex(text: &str) -> Option<u128> {
    u128::from_str_radix(text, 16).ok().filter(|number| to_hex(*number) == text)
}
