//! Jobs to erase records and to change keys, their progress, and the keys of a node (decision 31). Pure.
//!
//! Invariant: no record key travels, only its hash under the salt of the job. Salts and hashes are 32 hexadecimal
//! digits, since many readers of JSON round large numbers.

use serde::{Deserialize, Serialize};

use crate::AdminRequest;
use ottla_base::ids::{LeaderEpoch, Offset, PartitionIndex, WallMillis};

/// Most record keys in one job.
pub const JOB_KEYS_MAX: usize = 10_000;

/// Gives a job. Any broker takes it. To erase needs Delete on the topic, and all that changes keys Alter on the
/// cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StartJob {
    /// Random. A request with the salt of a job gets that job's id, so it may be sent again.
    pub salt: String,
    pub action: JobAction,
    /// Empty for `RotateRoot` and `RetireDeleted`.
    pub topic: String,
    /// Of the record keys to erase.
    pub hashes: Vec<String>,
}

impl AdminRequest for StartJob {
    const NAME: &'static str = "give-order";
    /// The id of the job.
    type Answer = u32;
}

/// What a job asks for.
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

/// Asks one broker for a job, or for all. It leaves out the jobs of topics that the client may not describe;
/// those without a topic need Describe on the cluster.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct JobsRequest {
    pub id: Option<u32>,
}

impl AdminRequest for JobsRequest {
    const NAME: &'static str = "orders";
    type Answer = JobList;
}

/// The answer of one broker.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct JobList {
    pub cluster_id: String,
    /// This broker serves no record that a job up to this one erases.
    pub in_effect: u32,
    pub orders: Vec<JobDetails>,
}

/// Asks one broker for some jobs, archived ones included, with the permissions of [`JobsRequest`].
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct JobPageRequest {
    /// The page begins after the job with this id.
    pub after: u32,
    /// Only the jobs of topics with one of these names or ids; empty for all.
    pub topics: Vec<String>,
    /// Without it, salts, hashes and ends are left out.
    pub with_hashes: bool,
    /// ClusterAction then does in place of Delete, so that a mirror needs no permission to change a topic.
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

/// All that the cluster knows of a job: what a receipt is made of.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct JobDetails {
    pub id: u32,
    pub action: JobAction,
    pub given_ms: WallMillis,
    /// Name and id; both are empty if the job has no topic.
    pub topic: String,
    pub topic_id: String,
    /// How many record keys it erases.
    pub keys: usize,
    /// Salt and hashes confirm a guess of a key, so they are empty unless the client may delete the topic.
    pub salt: String,
    pub hashes: Vec<String>,
    /// Records are erased below these ends, and in all earlier leader epochs.
    pub ends: Vec<JobEnd>,
    /// The nodes that have done their part, by id.
    pub nodes: Vec<(i32, JobWork)>,
    /// Registered brokers that have not, each with true if it is fenced, and so probably away.
    pub awaited: Vec<(i32, bool)>,
    /// Brokers that left the cluster without having done it. Their disks were not reached.
    pub departed: Vec<i32>,
    pub tier: Option<JobWork>,
    pub awaits_tier: bool,
    /// When nothing was awaited any more.
    pub completed_ms: Option<WallMillis>,
}

/// Where a partition ended when an erasure was ordered.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct JobEnd {
    pub partition: PartitionIndex,
    pub end: Offset,
    pub epoch: LeaderEpoch,
}

/// What a node, or the tier, has done of a job.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct JobWork {
    /// The controller sets it.
    pub at_ms: WallMillis,
    pub records_removed: u64,
    /// The logs that a node went through, or the packs that were rewritten in the tier.
    pub places: u64,
    /// The ids of the keys that were destroyed.
    pub keys_destroyed: Vec<u64>,
    /// Of the tier: `ottla.tier.url` is no longer set, so nothing was done there.
    pub is_given_up: bool,
    /// The fingerprint of the current root key; empty without one.
    pub root: String,
}

/// Asks one broker for the ends of the partitions of a topic that it leads. It needs Describe on the topic.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LedEndsRequest {
    pub topic_id: String,
}

impl AdminRequest for LedEndsRequest {
    const NAME: &'static str = "led-ends";
    type Answer = Vec<JobEnd>;
}

/// Asks one broker how far its data is encrypted. It needs Describe on the cluster.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct KeysRequest {}

impl AdminRequest for KeysRequest {
    const NAME: &'static str = "keys";
    type Answer = NodeKeys;
}

/// The answer of one broker.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeKeys {
    /// The fingerprint of the current root key; empty without one.
    pub root: String,
    /// The encrypted topics with a log here that the client may describe, by name.
    pub topics: Vec<TopicEncryption>,
    /// The fingerprints of all root keys that the broker has loaded.
    pub loaded_roots: Vec<String>,
    /// The root keys that objects in the bucket need. Only the broker that maintains the tier reports them.
    pub tier_roots: Option<Vec<TierRootKey>>,
}

/// How many objects in the bucket one root key opens.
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
    /// Of the key for new data: the id of the job that brought it, or 0.
    pub generation: u32,
    pub logs: usize,
    /// Those of them of which the disk may still hold plain bytes. 0: the topic is wholly encrypted on this broker.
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
