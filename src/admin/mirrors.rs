//! Mirrors of other clusters: the commands that control them, and their state. Terminology follows KIP-1279. Pure.
//!
//! A command requires Alter on the cluster, and is safe to retry if its response is lost. The status request requires
//! Describe on the cluster, and lists only topics and groups that the client may describe.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::AdminRequest;
use ottla_base::ids::{Offset, PartitionIndex};

/// Changes one mirror. Any broker accepts the command, and responds once the change is in its own metadata.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MirrorCommand {
    pub mirror: String,
    pub action: MirrorAction,
}

impl AdminRequest for MirrorCommand {
    const NAME: &'static str = "mirror-order";
    /// The affected topics. For `Start`, these are the source topics that match now, which appear here soon afterwards.
    type Answer = Vec<String>;
}

/// The action that a mirror command performs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum MirrorAction {
    /// The broker connects to the source and records its cluster ID. Nothing is copied yet.
    Create(MirrorSource),
    /// Replaces the settings. The source must be the same cluster.
    Alter(MirrorSource),
    /// Mirrors the matching topics, including those that are created later.
    Start(TopicPatterns),
    /// The topics wait until the source is drained, and become writable together. With `force` they do not wait.
    Stop {
        topics: TopicPatterns,
        force: bool,
    },
    Pause(TopicPatterns),
    /// Ends a pause, or cancels a cutover that is still waiting.
    Resume(TopicPatterns),
    /// Resumes failed partitions, accepting the data loss that their failures describe.
    Recover(TopicPatterns),
    /// Like `Start`, but matching topics that the source has taken over from this cluster also become mirrors of it.
    /// They copy nothing until `DropDiverged`.
    FailBack(TopicPatterns),
    /// Allows these topics in a failback to drop the records that the source never received.
    DropDiverged(Vec<String>),
    /// Deletes the mirror and stops watching for late records. All its topics must be cut over or deleted.
    Delete,
}

/// How the brokers connect to the source, and what they copy. Brokers resolve no placeholders in it and read no local
/// files.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MirrorSource {
    pub settings: BTreeMap<String, String>,
    /// The key stores and trust stores that the settings refer to, keyed by the paths used in the settings.
    pub files: BTreeMap<String, Vec<u8>>,
}

impl fmt::Debug for MirrorSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.settings.keys()).finish()
    }
}

/// Regular expressions that match whole names.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicPatterns {
    /// Empty: all topics of the mirror.
    pub include: Vec<String>,
    pub exclude: Vec<String>,
}

/// Requests mirror status from one broker. Every broker knows the mirrors and their topic states, and adds the
/// partitions that it leads.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct MirrorsRequest {}

impl AdminRequest for MirrorsRequest {
    const NAME: &'static str = "mirrors";
    type Answer = MirrorsReport;
}

/// Asks whether a broker process belongs to the cluster that responds. Two clusters can have the same ID.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MembershipRequest {
    pub incarnation: u128,
}

impl AdminRequest for MembershipRequest {
    const NAME: &'static str = "membership";
    type Answer = bool;
}

/// One broker's response.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct MirrorsReport {
    /// Of two reports, the one with the higher offset has the newer states.
    pub metadata_offset: Offset,
    pub mirrors: Vec<MirrorDetails>,
}

/// One mirror.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct MirrorDetails {
    pub name: String,
    pub bootstrap_servers: String,
    pub source_cluster_id: String,
    /// The topic patterns that were started. A cutover of all topics clears them.
    pub started: Vec<TopicPatterns>,
    /// Sorted by name.
    pub topics: Vec<MirroredTopicStatus>,
    /// The bytes that this broker has copied since it started.
    pub copied_bytes: u64,
    /// Reported only by the broker that synchronizes everything other than records.
    pub sync: Option<MirrorSyncStatus>,
}

/// The state of a topic or of a partition.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum MirrorState {
    #[default]
    Mirroring,
    Paused,
    Stopping,
    Stopped,
    Failed,
}

/// One topic that is mirrored, or was.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct MirroredTopicStatus {
    pub name: String,
    /// Never `Failed`: only partitions fail.
    pub state: MirrorState,
    /// The topic was cut over with `force`, or is about to be.
    pub is_forced: bool,
    /// `None` unless the topic is in a failback and is not copying yet.
    pub failback: Option<FailbackPhase>,
    /// All partitions, by index.
    pub partitions: Vec<MirroredPartitionStatus>,
}

/// The phase of a topic's failback.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FailbackPhase {
    /// The topic is closed, and the source's erasures are applied to it.
    #[default]
    Erasing,
    /// The topic waits until the diverged records are saved.
    Saving,
    /// Group offsets are rewound, and the mirror takes over ACLs, quotas and users.
    Resetting,
    Truncating,
}

/// One partition.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct MirroredPartitionStatus {
    pub partition: PartitionIndex,
    pub state: MirrorState,
    /// The cause of the failure and its remedy, in sentences.
    pub failure: Option<String>,
    /// The end offset of the copy at cutover; -1 if the partition had no leader then.
    pub stop_offset: Option<Offset>,
    /// The source's end offset, once it exceeds `stop_offset`. The records in between are missing from this cluster.
    /// After a cutover that was not forced, this is the alarm condition.
    pub late_end: Option<Offset>,
    /// Reported only by the partition's leader, and not after the cutover.
    pub progress: Option<MirrorProgress>,
}

/// A leader's mirroring progress.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct MirrorProgress {
    pub high_watermark: Offset,
    /// The source's high watermark in its last response; `None` if it has not responded to this leader.
    pub source_end: Option<Offset>,
    /// The number of offsets not yet copied; `None` while the source does not respond, and during a pause.
    pub lag: Option<i64>,
    /// The time since the copy last reached the source's end, or otherwise since this broker began to mirror the
    /// partition.
    pub behind_ms: u64,
    /// The first offset of a transaction that is open in the copy.
    pub open_transaction: Option<Offset>,
    /// Why the last fetch failed. The fetch is retried.
    pub error: Option<String>,
    /// Offsets that the source deleted during the first copy, before they were fetched.
    pub skipped: i64,
    /// What retention would delete after the cutover.
    pub expiring: Option<RetentionForecast>,
    /// In [`FailbackPhase::Saving`], the offsets that the source never received, once all of them can be read.
    pub diverged: Option<Range<Offset>>,
    /// Set together with `diverged`: the first offset of the transactions that the source aborted when it took over.
    pub aborted_from: Option<Offset>,
}

/// What the first retention check would delete from one log.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct RetentionForecast {
    pub offsets: Range<Offset>,
    /// Which limits would delete something.
    pub by_time: bool,
    pub by_size: bool,
}

impl RetentionForecast {
    /// How many of these offsets are unread by a group whose committed offset is `committed`.
    pub fn unread(&self, committed: Offset) -> i64 {
        (self.offsets.end - committed.max(self.offsets.start)).max(0)
    }

    /// The topic settings that keep the records.
    pub fn remedy(&self) -> &'static str {
        match (self.by_time, self.by_size) {
            (true, true) => "retention.ms=-1 and retention.bytes=-1",
            (true, false) => "retention.ms=-1",
            (false, _) => "retention.bytes=-1",
        }
    }
}

/// The status of synchronizing topics, settings, ACLs, quotas and group offsets.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct MirrorSyncStatus {
    /// How long ago the source last responded; `None` if it has not since this broker took over.
    pub answered_ms: Option<u64>,
    /// The groups whose offsets are copied.
    pub groups: usize,
    /// What the last round could not copy, or left out. At most 1,000.
    pub notices: Vec<MirrorNotice>,
    /// What the cutover is waiting for, if one is in progress.
    pub stop_waits_for: Option<MirrorNotice>,
}

/// Something that the operator should know.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct MirrorNotice {
    /// `source`, `topics`, `settings`, `acls`, `quotas`, `groups`, `retention`, `erasures`, `users` or `failback`.
    pub area: String,
    /// False for what is left out on purpose.
    pub is_error: bool,
    /// Something from the source is missing in this cluster, and not just temporarily.
    pub is_incomplete: bool,
    pub topic: Option<String>,
    pub group: Option<String>,
    /// A sentence without a full stop, to be printed after the topic or group.
    pub text: String,
}

impl MirrorState {
    /// The state's name in KIP-1279.
    pub fn word(self) -> &'static str {
        ["MIRRORING", "PAUSED", "STOPPING", "STOPPED", "FAILED"][self as usize]
    }
}
