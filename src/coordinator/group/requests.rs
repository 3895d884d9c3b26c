//! The requests and responses for classic groups and offsets, and the definitions that all group types share. Nothing
//! here is part of the wire protocol.
//!
//! Invariants: any member id that a decision may have to issue is supplied in the request, because decisions use no
//! randomness. An empty member id means "none".

use std::sync::Arc;

use bytes::Bytes;

use crate::shard::OpenTransaction;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicIdPartition, TopicName};

/// `group.id`.
pub type GroupId = Arc<str>;
/// The id the coordinator gave a member; empty for a member that has none yet.
pub type MemberId = Arc<str>;
/// `group.instance.id` of a static member (KIP-345).
pub type InstanceId = Arc<str>;

/// One assignment strategy that a member offers, with the member's metadata for it (for consumers, a subscription).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Protocol {
    pub name: Arc<str>,
    pub metadata: Bytes,
}

/// JoinGroup.
#[derive(Clone, Debug)]
pub struct JoinGroup {
    pub group: GroupId,
    pub member_id: MemberId,
    pub instance_id: Option<InstanceId>,
    /// The member id to issue if the joining member has none.
    pub new_member_id: MemberId,
    pub client_id: Arc<str>,
    /// The address the client connected from, as Kafka prints it: `/10.0.0.1`.
    pub client_host: Arc<str>,
    pub session_timeout_ms: i32,
    /// How long the group waits for this member to rejoin.
    pub rebalance_timeout_ms: i32,
    /// `consumer`, `connect`, …
    pub protocol_type: Arc<str>,
    /// In the member's order of preference.
    pub protocols: Arc<[Protocol]>,
    /// The client can be told to rejoin with the member id that it is given (v4, KIP-394).
    pub takes_member_id_first: bool,
    /// The client understands `SkipAssignment` (v9, KIP-814).
    pub takes_skip_assignment: bool,
    /// The client's reason for joining (v8, KIP-800).
    pub reason: Option<Arc<str>>,
    /// The id of the connection that the request arrived on, if the client has its own connection.
    pub connection: Option<u64>,
}

/// SyncGroup.
#[derive(Clone, Debug)]
pub struct SyncGroup {
    pub group: GroupId,
    pub generation: i32,
    pub member_id: MemberId,
    pub instance_id: Option<InstanceId>,
    /// Checked if given.
    pub protocol_type: Option<Arc<str>>,
    /// Checked if given.
    pub protocol: Option<Arc<str>>,
    /// The assignment of every member; only the leader's is used.
    pub assignments: Vec<(MemberId, Bytes)>,
}

#[derive(Clone, Debug)]
pub struct GroupHeartbeat {
    pub group: GroupId,
    pub generation: i32,
    pub member_id: MemberId,
    pub instance_id: Option<InstanceId>,
}

/// LeaveGroup.
#[derive(Clone, Debug)]
pub struct LeaveGroup {
    pub group: GroupId,
    /// The client id of the sender, which is the member itself or an administrator.
    pub client_id: Arc<str>,
    pub members: Vec<Leaving>,
}

/// A leaving member, identified by member id, or by instance id alone if an administrator removes a static member.
#[derive(Clone, Debug)]
pub struct Leaving {
    pub member_id: MemberId,
    pub instance_id: Option<InstanceId>,
    /// The client's reason for leaving (v5, KIP-800).
    pub reason: Option<Arc<str>>,
}

/// The connection over which a member left is still open after [`MemberStillConnected::AFTER_MS`], so the member's
/// process was not shut down.
#[derive(Clone, Debug)]
pub struct MemberStillConnected {
    pub group: GroupId,
    pub member_id: MemberId,
}

impl MemberStillConnected {
    /// A consumer that is closed closes its connections well within this time.
    pub const AFTER_MS: i64 = 3_000;
}

/// An OffsetCommit request, restricted to partitions that exist.
#[derive(Clone, Debug)]
pub struct CommitOffsets {
    pub group: GroupId,
    /// -1 from clients that are in no group: a "simple" commit.
    pub generation: i32,
    pub member_id: MemberId,
    pub instance_id: Option<InstanceId>,
    /// How long to keep the offsets, if the request specifies it (v2 to v4).
    pub retention_ms: Option<i64>,
    /// The client understands `GroupIdNotFound` (v9). Other clients receive `IllegalGeneration`.
    pub knows_group_id_not_found: bool,
    /// The transaction that the offsets are part of (TxnOffsetCommit).
    pub transaction: Option<OpenTransaction>,
    pub topics: Vec<CommitTopic>,
}

/// The offsets committed for one topic.
#[derive(Clone, Debug)]
pub struct CommitTopic {
    pub name: TopicName,
    pub id: TopicId,
    pub partitions: Vec<CommitPartition>,
}

/// The offset committed for one partition.
#[derive(Clone, Debug)]
pub struct CommitPartition {
    pub index: PartitionIndex,
    pub offset: Offset,
    /// -1 if the client did not provide a leader epoch.
    pub leader_epoch: LeaderEpoch,
    pub metadata: Arc<str>,
}

/// OffsetFetch, for one group.
#[derive(Clone, Debug)]
pub struct FetchOffsets {
    pub group: GroupId,
    /// `None`: everything the group committed.
    pub topics: Option<Vec<(TopicName, Vec<PartitionIndex>)>>,
    /// Return an error for offsets that an open transaction may change (KIP-447).
    pub require_stable: bool,
    /// The requesting member and its epoch, if provided (v9). Validated in a consumer group.
    pub member: Option<(MemberId, i32)>,
}

/// ListGroups. An empty filter matches all groups.
#[derive(Clone, Debug)]
pub struct ListGroups {
    /// State names, matched case-insensitively.
    pub states: Vec<String>,
    /// Group type names, matched case-insensitively.
    pub types: Vec<String>,
}

/// An OffsetDelete request, restricted to partitions that exist.
#[derive(Clone, Debug)]
pub struct DeleteOffsets {
    pub group: GroupId,
    pub topics: Vec<(TopicName, Vec<PartitionIndex>)>,
}

/// DescribeGroups, for one group. A group of another type also results in `GroupIdNotFound`.
#[derive(Clone, Debug)]
pub struct DescribeGroup(pub GroupId);

/// DeleteGroups, for one group.
#[derive(Clone, Debug)]
pub struct DeleteGroup(pub GroupId);

/// Requests a summary of every group, for metrics.
#[derive(Clone, Debug)]
pub struct SummarizeGroups;

/// Deletes the offsets committed for topics that were deleted from the cluster, given by name and id.
#[derive(Clone, Debug)]
pub struct DeleteTopicOffsets(pub Vec<(TopicName, TopicId)>);

/// The response to a request to delete the offsets of deleted topics.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TopicOffsetsDeleted {
    /// One batch could not hold all tombstones; send the request again.
    pub more: bool,
}

/// The response to a successful JoinGroup: the member is part of the new generation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Joined {
    pub member_id: MemberId,
    pub generation: i32,
    pub protocol_type: Option<Arc<str>>,
    pub protocol: Option<Arc<str>>,
    pub leader: MemberId,
    /// The leader must skip the assignment step, because the existing assignment is kept (KIP-814).
    pub skip_assignment: bool,
    /// All members, for the leader only.
    pub members: Vec<JoinedMember>,
}

/// A member as the leader sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JoinedMember {
    pub member_id: MemberId,
    pub instance_id: Option<InstanceId>,
    pub metadata: Bytes,
}

/// The response to a rejected JoinGroup.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JoinRejected {
    pub code: ErrorCode,
    /// With `MemberIdRequired`, the id that the client must rejoin with.
    pub member_id: MemberId,
}

/// The response to a successful SyncGroup: the member's assignment for this generation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Synced {
    pub protocol_type: Option<Arc<str>>,
    pub protocol: Option<Arc<str>>,
    /// The assignment from the leader; empty if the leader omitted the member.
    pub assignment: Bytes,
}

/// The result of a LeaveGroup request for one member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Left {
    pub member_id: MemberId,
    pub instance_id: Option<InstanceId>,
    pub code: ErrorCode,
}

/// An error code for each partition of a topic, in request order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TopicOutcome {
    pub topic: TopicName,
    pub partitions: Vec<(PartitionIndex, ErrorCode)>,
}

/// The committed offsets of one topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FetchedTopic {
    pub topic: TopicName,
    pub partitions: Vec<FetchedOffset>,
}

/// A committed offset. The offset and epoch are -1 if there is none, or if `code` is an error.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FetchedOffset {
    pub index: PartitionIndex,
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
    pub metadata: Arc<str>,
    pub code: ErrorCode,
}

impl FetchedOffset {
    /// A result without an offset. `code` gives the reason.
    pub fn none(index: PartitionIndex, code: ErrorCode) -> FetchedOffset {
        FetchedOffset { index, offset: -1, leader_epoch: -1, metadata: "".into(), code }
    }
}

/// The types of groups, by Kafka's names (`GroupType`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GroupType {
    /// Members agree on their assignment by JoinGroup and SyncGroup.
    Classic,
    /// The coordinator assigns (KIP-848).
    Consumer,
    /// The members share partitions, and acknowledge each record (KIP-932).
    Share,
    /// The coordinator assigns the tasks of a Kafka Streams application (KIP-1071).
    Streams,
}

impl GroupType {
    /// The name that tools print and filter by.
    pub const fn name(self) -> &'static str {
        match self {
            GroupType::Classic => "classic",
            GroupType::Consumer => "consumer",
            GroupType::Share => "share",
            GroupType::Streams => "streams",
        }
    }
}

/// The states of groups, by Kafka's names (`GroupState`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GroupState {
    Empty,
    PreparingRebalance,
    CompletingRebalance,
    /// The topology of a streams group does not match the existing topics.
    NotReady,
    /// A new target assignment is pending for the members of a consumer group.
    Assigning,
    /// Some members of a consumer group have not reached their target assignment yet.
    Reconciling,
    Stable,
    /// Only reported, never stored: a dead group is one that does not exist.
    Dead,
}

impl GroupState {
    /// The name tools print and filter by.
    pub const fn name(self) -> &'static str {
        match self {
            GroupState::Empty => "Empty",
            GroupState::PreparingRebalance => "PreparingRebalance",
            GroupState::CompletingRebalance => "CompletingRebalance",
            GroupState::NotReady => "NotReady",
            GroupState::Assigning => "Assigning",
            GroupState::Reconciling => "Reconciling",
            GroupState::Stable => "Stable",
            GroupState::Dead => "Dead",
        }
    }
}

/// A group as DescribeGroups shows it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupDescription {
    pub state: GroupState,
    /// Empty for a group that only stores offsets.
    pub protocol_type: Arc<str>,
    /// The protocol chosen; shown only while the group is stable.
    pub protocol: Option<Arc<str>>,
    pub members: Vec<DescribedMember>,
}

/// A member as DescribeGroups shows it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DescribedMember {
    pub member_id: MemberId,
    pub instance_id: Option<InstanceId>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    /// Its metadata for the protocol chosen; empty unless the group is stable.
    pub metadata: Bytes,
    pub assignment: Bytes,
}

/// A group as ListGroups shows it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListedGroup {
    pub group: GroupId,
    pub group_type: GroupType,
    pub protocol_type: Arc<str>,
    pub state: GroupState,
}

/// The summary of a group, for metrics.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupSummary {
    pub group: GroupId,
    pub group_type: GroupType,
    pub state: GroupState,
    pub members: usize,
    /// Committed offsets.
    pub offsets: Vec<(TopicName, PartitionIndex, Offset)>,
    /// The partitions that a share group reads.
    pub shared: Vec<SharedPartition>,
}

/// A partition of a share group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SharedPartition {
    pub topic: TopicName,
    pub id: TopicIdPartition,
}

/// A timer of a group shard.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum GroupTimer {
    /// A member sent nothing for its session timeout, or a new member's join was parked too long.
    Session(GroupId, MemberId),
    /// The join phase ends, or the initial delay of a new group.
    Join(GroupId),
    /// A client was issued a member id and did not rejoin with it.
    PendingMember(GroupId, MemberId),
    /// Members that joined did not send SyncGroup.
    PendingSync(GroupId),
    /// A member of a consumer group did not revoke its partitions in time.
    Revocation(GroupId, MemberId),
    /// The initial delay, during which a streams group waits for more members, has elapsed.
    InitialDelay(GroupId),
    /// A classic member of a consumer group did not join again.
    Rejoin(GroupId, MemberId),
    /// A classic member of a consumer group did not send SyncGroup.
    Sync(GroupId, MemberId),
    /// Time to look for expired offsets (`offsets.retention.check.interval.ms`).
    OffsetExpiry,
}
