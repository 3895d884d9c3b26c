//! Group diagnostics from the coordinator: a group's lag, and the causes of its rebalances.
//!
//! Invariants: an unknown value is `None`, never a guess. Lags and durations are never negative. Topics that the caller
//! may not describe are omitted, including from totals.

use serde::{Deserialize, Serialize};

use crate::AdminRequest;

/// The time window in which [`GroupOverview::recent_rebalances`] are counted.
pub const RECENT_REBALANCES_MS: i64 = 3_600_000;
/// The time between two samples of a group's lag.
pub const LAG_HISTORY_STEP_MS: i64 = 30_000;

/// Requests the groups that a broker coordinates.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListGroupOverviews {
    /// Only the groups that read this topic, with lag computed for this topic only.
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
    /// The number of groups that did not fit in the response.
    pub left_out: usize,
    /// The broker is still loading some of its groups, so they are missing from the response.
    pub is_loading: bool,
}

/// Requests a group's diagnostics from its coordinator. The response is `None` if the group does not exist.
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
    /// Kafka's name for the state: `Stable`, `Empty`, `PreparingRebalance` and so on.
    pub state: String,
    pub members: usize,
    /// The first 20 topics, by name, that the group subscribes to or has offsets for.
    pub topics: Vec<String>,
    pub topic_count: usize,
    /// The lag over all partitions that the group has offsets for. If its topics also have partitions with records but
    /// no committed offset, this is a lower bound: a lag of 0 and any favourable trend are then reported as unknown.
    pub lag: GroupLag,
    /// Rebalances that began in the last hour; at most 20 are kept.
    pub recent_rebalances: usize,
    /// When the last rebalance began, in milliseconds since 1970.
    pub last_rebalance_ms: Option<i64>,
}

/// How far a group is behind, in one partition or in all.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct GroupLag {
    /// The number of offsets left to read, excluding lost offsets; 0 if only transaction markers remain. `None` for a
    /// group without offsets, and while a leader does not respond.
    pub offsets: Option<i64>,
    /// The age of the oldest unread record, by its timestamp.
    pub time_ms: Option<i64>,
    pub trend: LagTrend,
    /// The time until the lag reaches 0 at the rate of the last minute. Set only while the lag is shrinking.
    pub catch_up_ms: Option<i64>,
    /// The time until retention may delete the first unread record; 0 if it may at any moment. `None` also if nothing
    /// is unread or no limit applies.
    pub deletion_ms: Option<i64>,
    /// `deletion_ms` is determined by `retention.bytes` rather than `retention.ms`.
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
    /// Records have been waiting for a minute, during which the group made no progress in their partition.
    Stalled,
    #[default]
    #[serde(other)]
    Unknown,
}

impl LagTrend {
    /// The label shown in tables; empty if the trend is unknown.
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

/// The full diagnostics of one group.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct GroupDetails {
    pub overview: GroupOverview,
    /// The partitions that the group has offsets for, sorted by topic and index; at most 20,000.
    pub partitions: Vec<GroupPartitionLag>,
    /// The number of partitions that did not fit in the response. The overview includes them.
    pub partitions_left_out: usize,
    /// The last 20 rebalances, newest first.
    pub rebalances: Vec<Rebalance>,
    /// Nothing is known of rebalances before this time, in milliseconds since 1970.
    pub counted_since_ms: i64,
}

/// A group's position and lag in one partition.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GroupPartitionLag {
    pub topic: String,
    pub partition: i32,
    /// The committed offset, or the start offset for a share group.
    pub committed: i64,
    /// The high watermark.
    pub end: Option<i64>,
    pub lag: GroupLag,
}

/// One rebalance, or the absence of a static member that did not require a rebalance.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Rebalance {
    /// When it began, in milliseconds since 1970.
    pub at_ms: i64,
    /// `None` while the rebalance is in progress.
    pub duration_ms: Option<i64>,
    /// False if all members kept their partitions without a rebalance.
    pub is_rebalance: bool,
    /// The most severe cause, as a machine-readable name: `joined`, `left`, `max_poll_interval`, `session_expired`,
    /// `slow_to_rejoin`, `slow_to_revoke`, `removed`, `fenced`, `subscription_changed`, `partitions_changed` and more.
    pub cause: String,
    /// The cause is an application fault, not part of the normal group lifecycle.
    pub is_fault: bool,
    /// The broker infers the cause, and the sentence says "probably".
    pub is_inferred: bool,
    /// The cause in one sentence. It quotes client-supplied text.
    pub sentence: String,
    pub advice: Option<String>,
    /// Other events during the rebalance, one sentence each.
    pub also: Vec<String>,
    /// The member that the sentence is about.
    pub member: Option<RebalanceMember>,
    /// The reason that the client supplied (KIP-800).
    pub reason: Option<String>,
    /// The last member to rejoin or to revoke its partitions. `slowest_ms` is how long the group waited for it.
    pub slowest: Option<RebalanceMember>,
    pub slowest_ms: Option<i64>,
    /// Partitions, or tasks of a streams group, that went to a member which did not have them.
    pub partitions_moved: Option<usize>,
    /// The size of the group at the end.
    pub members: usize,
}

/// A member involved in a rebalance. Each name is truncated to 200 bytes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RebalanceMember {
    pub member_id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub host: String,
}

/// Sent by a coordinator to a partition leader to query the records after its groups' offsets. Requires ClusterAction.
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

/// Describes a log's contents from a given offset onwards. Durations are measured on the leader's clock.
#[derive(Clone, Copy, PartialEq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct UnreadRecords {
    pub start: i64,
    /// The high watermark.
    pub end: i64,
    /// No records are left to read, although transaction markers may remain.
    pub is_empty: bool,
    /// At least one record is left to read. If neither this nor `is_empty` is true, the leader has not checked yet.
    pub has_record: bool,
    /// The age of the first record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub age_ms: Option<i64>,
    /// The recent rate of writes to the partition, in offsets a second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub written_per_second: Option<f64>,
    /// The time until `retention.ms` allows the first record to be deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub too_old_in_ms: Option<i64>,
    /// The time until `retention.bytes` allows the first record to be deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub too_much_in_ms: Option<i64>,
}
