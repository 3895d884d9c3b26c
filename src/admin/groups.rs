//! What the coordinator of a group knows of it: how far it is behind, and why it rebalanced.
//!
//! Invariants: a value that is not known is `None`, never a guess. No lag and no span of time is negative. Topics that
//! the asker may not describe are left out, also from the sums.

use serde::{Deserialize, Serialize};

use crate::AdminRequest;

/// The span in which [`GroupOverview::recent_rebalances`] are counted.
pub const RECENT_REBALANCES_MS: i64 = 3_600_000;
/// The time between two samples of a group's lag.
pub const LAG_HISTORY_STEP_MS: i64 = 30_000;

/// Asks a broker for the groups that it coordinates.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListGroupOverviews {
    /// Only the groups that read this topic, with their lag in it alone.
    pub topic: Option<String>,
}

impl AdminRequest for ListGroupOverviews {
    const NAME: &'static str = "groups";
    type Answer = CoordinatedGroups;
}

/// The groups of one coordinator.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct CoordinatedGroups {
    pub groups: Vec<GroupOverview>,
    /// Groups for which the answer has no room.
    pub left_out: usize,
    /// The broker is still loading some of its groups, which are missing.
    pub is_loading: bool,
}

/// Asks the coordinator of a group about it. The answer is `None` if there is no such group.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct InspectGroup {
    pub group: String,
}

impl AdminRequest for InspectGroup {
    const NAME: &'static str = "group";
    type Answer = Option<GroupDetails>;
}

/// Requests the lag of a group over the last hour from its coordinator.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LagHistoryRequest {
    pub group: String,
}

impl AdminRequest for LagHistoryRequest {
    const NAME: &'static str = "lag-history";
    /// Times in milliseconds since 1970, each with the lag in offsets; oldest first. Unknown lags are left out.
    type Answer = Vec<(i64, i64)>;
}

/// A group as a row of a list.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct GroupOverview {
    pub group: String,
    /// `classic`, `consumer`, `share` or `streams`.
    pub group_type: String,
    /// `consumer`, `connect` and so on; empty for a group that only stores offsets.
    pub protocol_type: String,
    /// By Kafka's name: `Stable`, `Empty`, `PreparingRebalance` and so on.
    pub state: String,
    pub members: usize,
    /// The first 20, by name, of the topics that it subscribes to or has offsets of.
    pub topics: Vec<String>,
    pub topic_count: usize,
    /// Over all partitions that it has offsets of. If its topics also have partitions with records but without a
    /// committed offset, this is a lower bound: a lag of 0 is then unknown, and so is every favourable trend.
    pub lag: GroupLag,
    /// Rebalances that began in the last hour; at most 20 are kept.
    pub recent_rebalances: usize,
    /// When the last rebalance began, in milliseconds since 1970.
    pub last_rebalance_ms: Option<i64>,
}

/// How far a group is behind, in one partition or in all.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct GroupLag {
    /// Offsets that are still to read; 0 if only transaction markers remain. Lost offsets are not among them. `None`
    /// for a group without offsets, and while a leader does not answer.
    pub offsets: Option<i64>,
    /// The age of the oldest unread record, by its timestamp.
    pub time_ms: Option<i64>,
    pub trend: LagTrend,
    /// The time until the lag is 0, at the pace of the last minute; only while it shrinks.
    pub catch_up_ms: Option<i64>,
    /// The time until retention may delete the first unread record; 0 if it may at any moment. `None` also if nothing
    /// is unread or no limit applies.
    pub deletion_ms: Option<i64>,
    /// It is `retention.bytes` that sets `deletion_ms`, not `retention.ms`.
    pub deletion_by_size: bool,
    /// Offsets that were deleted before the group read them.
    pub lost: i64,
}

/// How the lag in offsets has changed in about the last minute.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LagTrend {
    /// There is no lag.
    CaughtUp,
    Shrinking,
    /// The group reads about as fast as producers write, or is only some seconds behind.
    Steady,
    Growing,
    /// Records have waited for a minute, in which the group did not move in their partition.
    Stalled,
    #[default]
    #[serde(other)]
    Unknown,
}

impl LagTrend {
    /// The word for a table; empty if the trend is not known.
    pub const fn name(self) -> &'static str {
        match self {
            LagTrend::CaughtUp => "caught up",
            LagTrend::Shrinking => "shrinking",
            LagTrend::Steady => "steady",
            LagTrend::Growing => "growing",
            LagTrend::Stalled => "stalled",
            LagTrend::Unknown => "",
        }
    }
}

/// One group in full.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct GroupDetails {
    pub overview: GroupOverview,
    /// The partitions that it has offsets of, by topic and index; at most 20,000.
    pub partitions: Vec<GroupPartitionLag>,
    /// Partitions for which the answer has no room. The overview includes them.
    pub partitions_left_out: usize,
    /// The last 20, newest first.
    pub rebalances: Vec<Rebalance>,
    /// Nothing is known of rebalances before this time, in milliseconds since 1970.
    pub counted_since_ms: i64,
}

/// How far a group has come in one partition.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GroupPartitionLag {
    pub topic: String,
    pub partition: i32,
    /// The committed offset; of a share group, its start offset.
    pub committed: i64,
    /// The high watermark.
    pub end: Option<i64>,
    pub lag: GroupLag,
}

/// One rebalance, or the absence of a static member, which needs none.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Rebalance {
    /// When it began, in milliseconds since 1970.
    pub at_ms: i64,
    /// `None` while it goes on.
    pub duration_ms: Option<i64>,
    /// False if all members kept their partitions without a rebalance.
    pub is_rebalance: bool,
    /// The gravest of its causes, as a word for programs: `joined`, `left`, `max_poll_interval`, `session_expired`,
    /// `slow_to_rejoin`, `slow_to_revoke`, `removed`, `fenced`, `subscription_changed`, `partitions_changed` and more.
    pub cause: String,
    /// The cause is a fault of an application, not the normal life of a group.
    pub is_fault: bool,
    /// The broker infers the cause, and the sentence says "probably".
    pub is_inferred: bool,
    /// The cause in one sentence. It quotes what clients chose.
    pub sentence: String,
    pub advice: Option<String>,
    /// What else happened while it went on, a sentence each.
    pub also: Vec<String>,
    /// The member that the sentence is about.
    pub member: Option<RebalanceMember>,
    /// The client's own words (KIP-800).
    pub reason: Option<String>,
    /// The last member to join again or to give its partitions back, and how long the group waited for it.
    pub slowest: Option<RebalanceMember>,
    pub slowest_ms: Option<i64>,
    /// Partitions, or tasks of a streams group, that went to a member which did not have them.
    pub partitions_moved: Option<usize>,
    /// The size of the group at the end.
    pub members: usize,
}

/// A member as a rebalance names it. Each name is cut to 200 bytes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RebalanceMember {
    pub member_id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub host: String,
}

/// A coordinator asks the leader of partitions what lies behind the offsets of its groups. It needs ClusterAction.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FindUnread {
    /// Topic, partition and the next offset to read.
    pub positions: Vec<(String, i32, i64)>,
}

impl AdminRequest for FindUnread {
    const NAME: &'static str = "unread";
    /// In the order of the positions; `None` for a partition that the broker does not lead.
    type Answer = Vec<Option<UnreadRecords>>;
}

/// What a log holds from one offset on. Spans of time are by the leader's clock.
#[derive(Clone, Copy, PartialEq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct UnreadRecords {
    pub start: i64,
    /// The high watermark.
    pub end: i64,
    /// No record is left to read, though markers may be.
    pub is_empty: bool,
    /// A record is left. If neither this nor `is_empty` is true, the leader has not looked yet.
    pub has_record: bool,
    /// The age of the first record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub age_ms: Option<i64>,
    /// The recent rate of writes to the partition, in offsets a second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub written_per_second: Option<f64>,
    /// The time until `retention.ms` allows to delete the first record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub too_old_in_ms: Option<i64>,
    /// The same for `retention.bytes`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub too_much_in_ms: Option<i64>,
}
