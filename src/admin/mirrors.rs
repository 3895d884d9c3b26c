//! Mirrors of other clusters: the orders that steer them, and their state. The words are those of KIP-1279. Pure.
//!
//! An order needs Alter on the cluster, and may be sent again when its answer is lost. The question needs Describe on
//! the cluster, and names only topics and groups that the client may describe.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::AdminRequest;
use ottla_base::ids::{Offset, PartitionIndex};

/// Changes one mirror. Any broker takes it, and answers when the change is in its own metadata.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MirrorCommand {
    pub mirror: String,
    pub action: MirrorAction,
}

impl AdminRequest for MirrorCommand {
    const NAME: &'static str = "mirror-order";
    /// The topics that it concerns; for `Start` those of the source that match now, which appear here soon after.
    type Answer = Vec<String>;
}

/// What an order does.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum MirrorAction {
    /// The broker connects to the source and notes its cluster id. Nothing is copied yet.
    Create(MirrorSource),
    /// Replaces the settings. The source must be the same cluster.
    Alter(MirrorSource),
    /// Mirrors the matching topics, also those that are created later.
    Start(TopicPatterns),
    /// The topics wait until the source is drained, and become writable together. With `force` they do not wait.
    Stop {
        topics: TopicPatterns,
        force: bool,
    },
    Pause(TopicPatterns),
    /// Ends a pause, or a stop that still waits.
    Resume(TopicPatterns),
    /// Goes on with failed partitions, and accepts the loss that their failures name.
    Recover(TopicPatterns),
    /// As `Start`, and the matching topics that the source has taken over from this cluster become mirrors of it. They
    /// copy nothing before `DropDiverged`.
    FailBack(TopicPatterns),
    /// Lets these topics of a failback drop the records that the source never got.
    DropDiverged(Vec<String>),
    /// Needs all topics stopped or deleted. It ends the watch for late records.
    Delete,
}

/// How the brokers reach the source, and what they copy. They resolve no placeholder and read no file of their own.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MirrorSource {
    pub settings: BTreeMap<String, String>,
    /// The key stores and trust stores that the settings name, by their paths there.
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

/// Asks one broker. All know the mirrors and the states of their topics; each adds the partitions that it leads.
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

/// The answer of one broker.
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
    /// What was started. A stop of all topics ends it.
    pub started: Vec<TopicPatterns>,
    /// By name.
    pub topics: Vec<MirroredTopicStatus>,
    /// What this broker has copied since its start.
    pub copied_bytes: u64,
    /// Only from the broker that copies everything but the records.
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
    /// It was stopped with `force`, or is about to be.
    pub is_forced: bool,
    /// `None` unless it is in a failback, and does not copy yet.
    pub failback: Option<FailbackPhase>,
    /// All of them, by index.
    pub partitions: Vec<MirroredPartitionStatus>,
}

/// How far the failback of a topic is.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FailbackPhase {
    /// The topic is closed, and gets the erasures of the source.
    #[default]
    Erasing,
    /// It waits until the records that have diverged are saved.
    Saving,
    /// Groups are set back, and the mirror takes over ACLs, quotas and users.
    Resetting,
    Truncating,
}

/// One partition.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct MirroredPartitionStatus {
    pub partition: PartitionIndex,
    pub state: MirrorState,
    /// Why it has failed and what helps, in sentences.
    pub failure: Option<String>,
    /// Where the copy ended at the stop; -1 if it had no leader then.
    pub stop_offset: Option<Offset>,
    /// The source's end, once that is beyond `stop_offset`: the records between are not here. After a stop that was not
    /// forced, this is the alarm.
    pub late_end: Option<Offset>,
    /// Only from its leader, and not after the stop.
    pub progress: Option<MirrorProgress>,
}

/// How far a leader is.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct MirrorProgress {
    pub high_watermark: Offset,
    /// The source's high watermark when it last answered; `None` if it has not answered this leader.
    pub source_end: Option<Offset>,
    /// The offsets that are missing here; `None` while the source does not answer, and during a pause.
    pub lag: Option<i64>,
    /// How long ago the copy was last at the source's end, or else when this broker began with it.
    pub behind_ms: u64,
    /// The first offset of a transaction that is open in the copy.
    pub open_transaction: Option<Offset>,
    /// Why the last fetch failed. It is tried again.
    pub error: Option<String>,
    /// Offsets that the source deleted during the first copy, before they were fetched.
    pub skipped: i64,
    /// What retention would delete after the stop.
    pub expiring: Option<RetentionForecast>,
    /// In [`FailbackPhase::Saving`], the offsets that the source never got, once all of them can be read.
    pub diverged: Option<Range<Offset>>,
    /// With it, the first offset of the transactions that the source aborted when it took over.
    pub aborted_from: Option<Offset>,
}

/// What the first check of retention would delete from one log.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct RetentionForecast {
    pub offsets: Range<Offset>,
    /// Which limits would delete something.
    pub by_time: bool,
    pub by_size: bool,
}

impl RetentionForecast {
    /// How many of the offsets a group has not read that has committed this one.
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

/// The copying of topics, settings, ACLs, quotas and group offsets.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct MirrorSyncStatus {
    /// How long ago the source last answered; `None` if not since this broker took over.
    pub answered_ms: Option<u64>,
    /// The groups whose offsets are copied.
    pub groups: usize,
    /// What the last round could not copy, or left out. At most 1,000.
    pub notices: Vec<MirrorNotice>,
    /// What the stop waits for, if one is under way.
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
    /// Something of the source is missing here, and not only for a moment.
    pub is_incomplete: bool,
    pub topic: Option<String>,
    pub group: Option<String>,
    /// A sentence without a full stop, to be printed after the topic or group.
    pub text: String,
}

impl MirrorState {
    /// The word of KIP-1279.
    pub fn word(self) -> &'static str {
        ["MIRRORING", "PAUSED", "STOPPING", "STOPPED", "FAILED"][self as usize]
    }
}
