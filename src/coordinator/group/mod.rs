//! The group coordinator: the state machine of one partition of `__consumer_offsets`, with its groups and their
//! offsets.
//!
//! ```text
//!  table       every request and its response    requests   those about classic groups and offsets
//!  types       a group of any type               decisions  turns an update into a decision of the shard
//!  classic     one classic group                 update     one update of a classic group; the rebalance
//!  members     one classic group member          join · sync · leave · commits   the request handlers
//!  membership  all members of a classic group    embedded   the embedded consumer protocol
//!  consumer    consumer groups (KIP-848)         share      share groups (KIP-932)
//!  streams     streams groups (KIP-1071)         modern     the membership logic that these three share
//!  record      the records of the journal        offsets    the offsets that result from the records
//!  causes      why a group rebalances            history    recent rebalances; `explanations` describes them
//!  pace        how fast an offset advances       standing   offset rates and rebalances, for operators
//! ```
//!
//! Invariants: hard state is what `replay` builds: each group's last record in the journal, and its offsets. Soft state
//! (joining members, parked requests, issued member ids) is lost with leadership. `replay` resets a group to the
//! contents of its record, and `adopt` then restores the soft state, so a decision that writes a group's record must
//! also carry the group's next state. A group with no members, no record and no offsets is dropped from memory.
//!
//! Everything here is pure: no clock, no randomness, no I/O. The tests are scripts in `scripts/`.

mod causes;
mod classic;
mod classic_notes;
mod commits;
mod consumer;
mod decisions;
mod embedded;
mod explanations;
mod history;
mod join;
mod leave;
mod limits;
mod members;
mod membership;
mod modern;
mod offsets;
mod pace;
mod partitions;
pub mod record;
mod requests;
#[cfg(test)]
mod script;
mod share;
mod standing;
mod streams;
mod subscriptions;
mod sync;
mod table;
mod types;
mod update;

use std::collections::BTreeMap;

use bytes::Bytes;

use self::causes::{ConsumedPartitions, LivenessEvidence, RebalanceDetails};
pub use self::causes::{MemberLabel, RebalanceTrigger};
use self::classic::ClassicGroup;
pub use self::consumer::messages::*;
use self::consumer::{ConsumerGroup, ConsumerUpdate};
pub use self::decisions::GroupSoftState;
use self::decisions::{change, not_found};
pub use self::history::GroupRebalance;
use self::history::{GroupAfterDecision, RebalanceHistory};
use self::limits::{GroupLimits, after};
pub use self::offsets::OFFSET_BYTES;
use self::offsets::{Committed, Offsets};
pub use self::pace::OffsetRate;
pub use self::partitions::{PartitionSet, PartitionsByTopic};
use self::record::GroupRecord;
pub use self::requests::*;
pub use self::share::messages::*;
use self::share::{ShareGroup, ShareUpdate};
pub use self::standing::{GroupStatusSnapshot, OffsetWithRate, ReadGroupStandings};
use self::streams::StreamsGroup;
pub use self::streams::messages::*;
pub use self::streams::record as streams_records;
pub use self::streams::tasks::{TaskId, Tasks, lists as task_lists, tasks as tasks_of};
pub use self::streams::topology::StreamsStatus;
pub use self::table::{GroupRequest, GroupResponse};
use self::types::Group;
use self::update::ClassicUpdate;
use super::shard::{Decision, DecisionContext, RequestId, Shard, TimerChange, codec_of};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{
    DELAY_GROUP_PREFIX, Offset, PartitionIndex, ProducerId, TopicIdPartition, TopicName, WallMillis,
};
use ottla_config::Config;
use ottla_records::Codec;

/// The groups whose ids belong to one partition of `__consumer_offsets`.
#[derive(Default)]
pub struct GroupShard {
    groups: BTreeMap<GroupId, GroupEntry>,
    offsets: Offsets,
    history: RebalanceHistory,
    /// The memory used by `groups` excluding their members, and the memory used by the members.
    group_bytes: [usize; 2],
}

/// The memory used by a group, excluding its name, members and offsets. The nodes of a map are at least half full.
pub const GROUP_BYTES: usize = 2 * size_of::<GroupEntry>() + 128;
/// The memory used by a member with a subscription and an assignment of typical size.
pub const MEMBER_BYTES: usize = 2048;

/// A group of the shard.
struct GroupEntry {
    /// The journal has a record of the group, not only offsets.
    is_stored: bool,
    group: Group,
}

impl GroupEntry {
    /// A group without a record of its own.
    fn unknown() -> GroupEntry {
        GroupEntry { is_stored: false, group: Group::Classic(ClassicGroup::new()) }
    }

    fn listed(&self, id: &GroupId) -> ListedGroup {
        let group = &self.group;
        let group_type = group.group_type();
        let protocol_type = group.protocol_type();
        ListedGroup { group: id.clone(), group_type, protocol_type, state: group.state() }
    }
}

impl GroupShard {
    /// The memory used by groups and offsets, and the memory used by members.
    pub(crate) fn bytes(&self) -> [usize; 2] {
        [self.group_bytes[0] + self.offsets.bytes(), self.group_bytes[1]]
    }

    fn classic(&self, id: &GroupId) -> Option<&ClassicGroup> {
        match &self.groups.get(id)?.group {
            Group::Classic(group) => Some(group),
            _ => None,
        }
    }

    /// Starts an update of an existing consumer group.
    fn consumer<'a>(&self, context: &DecisionContext<'a>, id: &GroupId) -> Option<ConsumerUpdate<'a>> {
        match &self.groups.get(id)?.group {
            Group::Consumer(group) => Some(ConsumerUpdate::new(context, id.clone(), group.clone())),
            _ => None,
        }
    }

    /// Begins an update of a classic group, which may be a new one.
    fn update(&self, context: &DecisionContext<'_>, id: &GroupId) -> ClassicUpdate {
        let group = self.classic(id).cloned().unwrap_or_else(ClassicGroup::new);
        ClassicUpdate::new(id.clone(), context.now, GroupLimits::of(context), group)
    }

    /// True for a group that clients of the classic protocol cannot join.
    fn is_foreign(&self, id: &GroupId) -> bool {
        self.share(id).is_some() || self.streams(id).is_some_and(|group| !group.members.is_empty())
    }

    /// Starts an update of the group that a member of the new protocol belongs to or is joining.
    fn consumer_to_join<'a>(
        &self,
        context: &DecisionContext<'a>,
        request: &ConsumerGroupHeartbeat,
    ) -> Result<ConsumerUpdate<'a>, ApiError> {
        let id = &request.group;
        let new = || Ok(ConsumerUpdate::new(context, id.clone(), ConsumerGroup::new()));
        match self.groups.get(id) {
            None if request.epoch == 0 => new(),
            None => Err(not_found(format!("Consumer group {id} not found."))),
            Some(GroupEntry { is_stored, group }) => match group {
                Group::Consumer(group) => Ok(ConsumerUpdate::new(context, id.clone(), group.clone())),
                Group::Classic(classic) if request.epoch == 0 => {
                    // A group that only stores offsets has no record that needs to be deleted.
                    if *is_stored || !classic.is_vacant() {
                        ConsumerUpdate::upgrade(context, id, classic)
                    } else {
                        new()
                    }
                }
                _ => Err(not_found(format!("Group {id} is not a consumer group."))),
            },
        }
    }

    fn consumer_heartbeat(
        &self,
        context: &DecisionContext<'_>,
        request: &ConsumerGroupHeartbeat,
        id: RequestId,
    ) -> Decision<GroupShard> {
        let checked = request.check(&context.config.broker().group_consumer_assignors);
        let update = checked.and_then(|()| self.consumer_to_join(context, request));
        change(update, id, |update| update.heartbeat(request), GroupResponse::ConsumerGroupHeartbeat)
    }

    /// Returns the group's description, or Kafka's error message for a group that is missing or has another type.
    fn described<T>(&self, id: &GroupId, group_type: &str, group: Option<T>) -> Result<T, ApiError> {
        group.ok_or_else(|| match self.groups.contains_key(id) {
            true => not_found(format!("Group {id} is not a {group_type} group.")),
            false => not_found(format!("Group {id} not found.")),
        })
    }

    /// Handles a classic protocol client that joins a consumer group. A group without members is converted back to a
    /// classic group.
    fn join_consumer_group(
        &self,
        context: &DecisionContext<'_>,
        mut update: ConsumerUpdate<'_>,
        request: JoinGroup,
        id: RequestId,
    ) -> Decision<GroupShard> {
        if let Some(tombstones) = update.tombstones_if_empty() {
            let mut update = self.update(context, &request.group);
            update.records = tombstones;
            update.join(request, id);
            return update.into_decision();
        }
        let joined = update.join(&request);
        update.respond(id, Ok(GroupResponse::JoinGroup(joined)))
    }

    fn join(&self, context: &DecisionContext<'_>, request: JoinGroup, id: RequestId) -> Decision<GroupShard> {
        let consumer = self.consumer(context, &request.group);
        let is_foreign = self.is_foreign(&request.group);
        let code = if !GroupLimits::of(context).session_timeout_ms.contains(&request.session_timeout_ms) {
            ErrorCode::InvalidSessionTimeout
        } else if !request.fits_in_record() {
            ErrorCode::InvalidRequest
        } else if !request.member_id.is_empty() && !self.groups.contains_key(&request.group) {
            ErrorCode::UnknownMemberId
        } else if is_foreign {
            ErrorCode::InconsistentGroupProtocol
        } else if let Some(update) = consumer {
            return self.join_consumer_group(context, update, request, id);
        } else {
            let mut update = self.update(context, &request.group);
            // A streams group without members is replaced; its offsets are kept.
            update.records =
                self.streams(&request.group).map_or_else(Vec::new, |group| group.tombstones(&request.group));
            let empty = (!self.groups.contains_key(&request.group)).then(|| update.group.to_value());
            update.join(request, id);
            // As in Kafka, the first record of a new group describes it before any member has joined.
            if let Some(value) = empty.filter(|_| !update.group.is_vacant()) {
                update.records.insert(0, GroupRecord::ClassicGroup(update.id.clone(), Some(value)));
            }
            return update.into_decision();
        };
        Decision::answer(id, GroupResponse::JoinGroup(Err(JoinRejected { code, member_id: request.member_id })))
    }

    fn sync(&self, context: &DecisionContext<'_>, request: SyncGroup, id: RequestId) -> Decision<GroupShard> {
        if let Some(mut update) = self.consumer(context, &request.group) {
            let synced = update.sync(&request);
            return update.respond(id, synced.map(GroupResponse::SyncGroup));
        }
        let group = self.classic(&request.group).ok_or(ErrorCode::UnknownMemberId);
        if let Err(code) = group.and_then(|group| group.check_sync(&request)) {
            return Decision::refuse(id, code);
        }
        let mut update = self.update(context, &request.group);
        update.sync(request, id);
        update.into_decision()
    }

    fn heartbeat(&self, context: &DecisionContext<'_>, request: GroupHeartbeat, id: RequestId) -> Decision<GroupShard> {
        if let Some(mut update) = self.consumer(context, &request.group) {
            let alive = update.classic_heartbeat(&request);
            return update.respond(id, alive.map(GroupResponse::GroupHeartbeat));
        }
        let group = self.classic(&request.group).ok_or(ErrorCode::UnknownMemberId);
        let (outcome, member) = match group.and_then(|group| Ok((group.heartbeat(), group.check_heartbeat(&request)?)))
        {
            Ok(alive) => alive,
            Err(code) => return Decision::refuse(id, code),
        };
        let deadline = after(context.now, member.session_timeout_ms);
        let timers = vec![TimerChange::Set(GroupTimer::Session(request.group, request.member_id), deadline)];
        Decision { timers, answers: vec![(id, outcome.map(GroupResponse::GroupHeartbeat))], ..Decision::nothing() }
    }

    fn leave(&self, context: &DecisionContext<'_>, request: LeaveGroup, id: RequestId) -> Decision<GroupShard> {
        if let Some(mut update) = self.consumer(context, &request.group) {
            let left = update.leave_group(request);
            return update.respond(id, Ok(GroupResponse::LeaveGroup(left)));
        }
        if self.is_foreign(&request.group) {
            let refused = |leaving: Leaving| {
                let Leaving { member_id, instance_id, .. } = leaving;
                Left { member_id, instance_id, code: ErrorCode::UnknownMemberId }
            };
            let left = request.members.into_iter().map(refused).collect();
            return Decision::answer(id, GroupResponse::LeaveGroup(left));
        }
        let mut update = self.update(context, &request.group);
        update.leave(request, id);
        update.into_decision()
    }

    fn list(&self, request: &ListGroups) -> Vec<ListedGroup> {
        let is_type_wanted = |group_type: GroupType| {
            request.types.is_empty()
                || request.types.iter().any(|wanted| wanted.eq_ignore_ascii_case(group_type.name()))
        };
        let is_state_wanted = |state: GroupState| {
            request.states.is_empty()
                || request.states.iter().any(|wanted| wanted.trim().eq_ignore_ascii_case(state.name()))
        };
        let groups = self.groups.iter().map(|(id, entry)| entry.listed(id));
        groups.filter(|group| is_type_wanted(group.group_type) && is_state_wanted(group.state)).collect()
    }

    fn overview(&self) -> Vec<GroupSummary> {
        let overview = |(id, entry): (&GroupId, &GroupEntry)| {
            let committed = |(topic, index, committed): (&TopicName, PartitionIndex, &Committed)| {
                (topic.clone(), index, committed.offset)
            };
            GroupSummary {
                group: id.clone(),
                group_type: entry.group.group_type(),
                state: entry.group.state(),
                members: entry.group.size(),
                offsets: self.offsets.of_group(id).map(committed).collect(),
                shared: self.share(id).map_or_else(Vec::new, ShareGroup::shared_partitions),
            }
        };
        self.application_groups().map(overview).collect()
    }

    /// The groups whose lag is meaningful. A delay topic's group is excluded, because its offset stays at a record
    /// until that record is due.
    fn application_groups(&self) -> impl Iterator<Item = (&GroupId, &GroupEntry)> {
        self.groups.iter().filter(|(id, _)| !id.starts_with(DELAY_GROUP_PREFIX))
    }

    fn statuses(&self, context: &DecisionContext<'_>, requested: &ReadGroupStandings) -> Vec<GroupStatusSnapshot> {
        let (only_group, only_topic) = match requested {
            ReadGroupStandings::Of(group) => (Some(group), None),
            ReadGroupStandings::Reading(topic) => (None, Some(topic)),
            ReadGroupStandings::All => (None, None),
        };
        let is_requested = |topic: &TopicName| only_topic.is_none_or(|only| only == topic);
        let standing = |(id, entry): (&GroupId, &GroupEntry)| {
            let mut offsets = Vec::new();
            let topics = self.offsets.topics_of(id).filter(|topic| is_requested(topic));
            for topic in topics.filter_map(|topic| context.image.topics.by_name(topic)) {
                for (partition, committed, pace) in self.offsets.with_rates(id, &topic.name) {
                    // A negative offset means that there is no offset.
                    if committed.is_for(topic.id) && committed.offset >= 0 {
                        let id = TopicIdPartition { topic: topic.id, partition };
                        offsets.push(OffsetWithRate { topic: topic.name.clone(), id, offset: committed.offset, pace });
                    }
                }
            }
            let subscribed = entry.group.subscribed_topics().unwrap_or_default();
            let shared = self.share(id).map_or_else(Vec::new, ShareGroup::shared_partitions);
            let is_user = subscribed.iter().chain(shared.iter().map(|shared| &shared.topic)).any(is_requested);
            let rebalances = || self.history.of(id).filter(|entry| entry.is_rebalance);
            (only_topic.is_none() || is_user || !offsets.is_empty()).then(|| GroupStatusSnapshot {
                listed: entry.listed(id),
                members: entry.group.size(),
                subscribed,
                offsets,
                shared,
                rebalanced_ms: rebalances().map(|entry| entry.began_ms).collect(),
                rebalances: only_group.map_or_else(Vec::new, |id| self.history.of(id).cloned().collect()),
                counted_since_ms: self.history.complete_since_ms(id),
            })
        };
        match only_group {
            Some(id) => self.groups.get_key_value(id).and_then(standing).into_iter().collect(),
            None => self.application_groups().filter_map(standing).collect(),
        }
    }

    /// Records that a departed member is still connected. Only the group's rebalance history changes.
    fn still_connected(&self, now: WallMillis, request: MemberStillConnected, id: RequestId) -> Decision<GroupShard> {
        let liveness_evidence = Some(LivenessEvidence::Connected(request.member_id));
        let notes = RebalanceDetails { liveness_evidence, ..RebalanceDetails::default() };
        let group = self.groups.get(&request.group).map(|entry| entry.group.clone());
        let next = group.map(|group| GroupSoftState { id: request.group, was: group.state(), group, now, notes });
        Decision { next, ..Decision::answer(id, GroupResponse::MemberStillConnected(())) }
    }

    fn delete(&self, group_id: &GroupId, id: RequestId) -> Decision<GroupShard> {
        let Some(GroupEntry { group, .. }) = self.groups.get(group_id) else {
            return Decision::refuse(id, ErrorCode::GroupIdNotFound);
        };
        if group.state() != GroupState::Empty {
            return Decision::refuse(id, ErrorCode::NonEmptyGroup);
        }
        let mut records = self.offsets.tombstones_of_group(group_id);
        records.extend(group.tombstones(group_id));
        Decision { records, ..Decision::answer(id, GroupResponse::DeleteGroup(())) }
    }

    fn type_of(&self, id: &GroupId) -> Option<GroupType> {
        Some(self.groups.get(id)?.group.group_type())
    }

    /// Replays a record of a consumer, share or streams group. After compaction, any record other than a tombstone may
    /// be the group's first.
    fn replay_modern(&mut self, record: &GroupRecord) {
        let id = record.group();
        let group_type = record.group_type();
        if self.type_of(id) != group_type {
            let Some(group_type) = group_type.filter(|_| !record.is_tombstone()) else { return };
            self.groups.insert(id.clone(), GroupEntry { is_stored: true, group: Group::new(group_type) });
        }
        if let Some(entry) = self.groups.get_mut(id) {
            entry.group.replay(record);
        }
    }

    /// Replays a group's record, which clears its soft state. `adopt` follows if there is soft state to restore.
    fn replay_group(&mut self, id: GroupId, group: Option<Group>) {
        match group {
            Some(group) => drop(self.groups.insert(id, GroupEntry { is_stored: true, group })),
            None if self.offsets.has_group(&id) => drop(self.groups.insert(id, GroupEntry::unknown())),
            None => drop(self.groups.remove(&id)),
        }
    }

    /// Applies a change to one group, and updates its memory accounting.
    fn with_accounting(&mut self, id: &GroupId, change: impl FnOnce(&mut GroupShard)) {
        let bytes = |shard: &GroupShard| {
            let offered = shard.classic(id).map_or(0, |group| group.members.protocol_bytes());
            shard.groups.get(id).map_or([0, 0], |it| [GROUP_BYTES + id.len(), it.group.size() * MEMBER_BYTES + offered])
        };
        let before = bytes(self);
        change(self);
        let after = bytes(self);
        self.group_bytes = [0, 1].map(|part| self.group_bytes[part] - before[part] + after[part]);
    }

    fn apply(&mut self, offset: Offset, record: GroupRecord, transaction: Option<ProducerId>) {
        match record {
            GroupRecord::ClassicGroup(id, None)
                if self.type_of(&id).is_some_and(|known| known != GroupType::Classic) => {}
            GroupRecord::ClassicGroup(id, value) => {
                self.replay_group(id, value.map(|value| Group::Classic(ClassicGroup::from_value(&value))));
            }
            GroupRecord::Offset(key, value) => {
                if value.is_some() {
                    self.groups.entry(key.group.clone()).or_insert_with(GroupEntry::unknown);
                }
                self.offsets.replay(offset, key, value, transaction);
            }
            GroupRecord::ConsumerGroup(_, None)
            | GroupRecord::ShareGroup(_, None)
            | GroupRecord::StreamsGroup(_, None) => {
                if self.type_of(record.group()) == record.group_type() {
                    self.replay_group(record.group().clone(), None);
                }
            }
            record => self.replay_modern(&record),
        }
    }

    /// Drops a group that has no members, no record and no offsets.
    fn remove_unused(&mut self, id: &GroupId) {
        let is_unused = |entry: &GroupEntry| !entry.is_stored && entry.group.is_vacant();
        if self.groups.get(id).is_some_and(is_unused) && !self.offsets.has_group(id) {
            self.groups.remove(id);
        }
    }
}

impl Shard for GroupShard {
    type Request = GroupRequest;
    type Answer = GroupResponse;
    type Record = GroupRecord;
    type Soft = GroupSoftState;
    type Timer = GroupTimer;

    fn decide(&self, context: &DecisionContext<'_>, request: GroupRequest, id: RequestId) -> Decision<GroupShard> {
        match request {
            GroupRequest::JoinGroup(request) => self.join(context, request, id),
            GroupRequest::SyncGroup(request) => self.sync(context, request, id),
            GroupRequest::GroupHeartbeat(request) => self.heartbeat(context, request, id),
            GroupRequest::LeaveGroup(request) => self.leave(context, request, id),
            GroupRequest::CommitOffsets(request) => self.commit_offsets(context, request, id),
            GroupRequest::FetchOffsets(request) => match self.fetch_offsets(context, request) {
                Ok(fetched) => Decision::answer(id, GroupResponse::FetchOffsets(fetched)),
                Err(code) => Decision::refuse(id, code),
            },
            GroupRequest::DescribeGroup(DescribeGroup(group)) => {
                let described = self.described(&group, "classic", self.classic(&group).map(ClassicGroup::describe));
                Decision::answer(id, GroupResponse::DescribeGroup(described))
            }
            GroupRequest::ListGroups(request) => Decision::answer(id, GroupResponse::ListGroups(self.list(&request))),
            GroupRequest::SummarizeGroups(_) => Decision::answer(id, GroupResponse::SummarizeGroups(self.overview())),
            GroupRequest::ReadGroupStandings(requested) => {
                Decision::answer(id, GroupResponse::ReadGroupStandings(self.statuses(context, &requested)))
            }
            GroupRequest::MemberStillConnected(request) => self.still_connected(context.now, request, id),
            GroupRequest::DeleteGroup(DeleteGroup(group)) => self.delete(&group, id),
            GroupRequest::DeleteOffsets(request) => self.delete_offsets(request, id),
            GroupRequest::DeleteTopicOffsets(DeleteTopicOffsets(topics)) => self.delete_topics(&topics, id),
            GroupRequest::ConsumerGroupHeartbeat(request) => self.consumer_heartbeat(context, &request, id),
            GroupRequest::StreamsGroupHeartbeat(request) => self.streams_heartbeat(context, &request, id),
            GroupRequest::DescribeStreamsGroup(DescribeStreamsGroup(group)) => {
                let described = self.described(&group, "streams", self.streams(&group).map(StreamsGroup::describe));
                Decision::answer(id, GroupResponse::DescribeStreamsGroup(described))
            }
            GroupRequest::ShareGroupHeartbeat(request) => self.share_heartbeat(context, &request, id),
            GroupRequest::DescribeShareGroup(DescribeShareGroup(group)) => {
                let described = self.described(&group, "share", self.share(&group).map(ShareGroup::describe));
                Decision::answer(id, GroupResponse::DescribeShareGroup(described))
            }
            GroupRequest::ListSharedPartitions(ListSharedPartitions(group)) => {
                let partitions = self.share(&group).map_or_else(Vec::new, ShareGroup::shared_partitions);
                Decision::answer(id, GroupResponse::ListSharedPartitions(partitions))
            }
            GroupRequest::SharedPartitionsChanged(change) => self.shared_partitions_changed(context, &change, id),
            GroupRequest::SetShareOffsets(request) => self.set_share_offsets(context, &request, id),
            GroupRequest::BeginShareDeletion(request) => self.begin_share_deletion(context, &request, id),
            GroupRequest::DescribeConsumerGroup(DescribeConsumerGroup(group)) => {
                let described = match self.groups.get(&group).map(|entry| &entry.group) {
                    Some(Group::Consumer(group)) => Some(group.describe(group.assignor(context.config))),
                    _ => None,
                };
                let described = self.described(&group, "consumer", described);
                Decision::answer(id, GroupResponse::DescribeConsumerGroup(described))
            }
        }
    }

    fn expire(&self, context: &DecisionContext<'_>, timer: &GroupTimer) -> Decision<GroupShard> {
        let group = match timer {
            GroupTimer::OffsetExpiry => return self.expire_offsets(context),
            GroupTimer::Session(group, _) | GroupTimer::PendingMember(group, _) => group,
            GroupTimer::Join(group) | GroupTimer::PendingSync(group) | GroupTimer::InitialDelay(group) => group,
            GroupTimer::Revocation(group, _) | GroupTimer::Rejoin(group, _) | GroupTimer::Sync(group, _) => group,
        };
        if let Some(mut update) = self.consumer(context, group) {
            update.expire(timer);
            return update.into_decision();
        }
        if let Some(decision) = self.expire_streams(context, group, timer) {
            return decision;
        }
        if let Some(share) = self.share(group) {
            let mut update = ShareUpdate::new(context, group.clone(), share.clone());
            if let Some(member_id) = update.record_expiry(timer) {
                update.fence_member(&member_id);
            }
            return update.into_decision();
        }
        if !self.groups.contains_key(group) {
            return Decision::nothing();
        }
        let mut update = self.update(context, group);
        match timer {
            GroupTimer::Session(_, member_id) => update.expire_session(member_id),
            GroupTimer::PendingMember(_, member_id) => update.expire_pending(member_id),
            GroupTimer::Join(_) => update.expire_join(),
            GroupTimer::PendingSync(_) => update.expire_sync(),
            // These timers belong to other group types.
            GroupTimer::Revocation(..)
            | GroupTimer::Rejoin(..)
            | GroupTimer::Sync(..)
            | GroupTimer::InitialDelay(..) => {}
            GroupTimer::OffsetExpiry => {}
        }
        update.into_decision()
    }

    fn replay(&mut self, offset: Offset, record: GroupRecord, transaction: Option<ProducerId>) {
        self.with_accounting(&record.group().clone(), |shard| shard.apply(offset, record, transaction));
    }

    fn end_transaction(&mut self, _offset: Offset, producer: ProducerId, committed: bool) {
        for group in self.offsets.end_transaction(producer, committed) {
            self.with_accounting(&group, |shard| shard.remove_unused(&group));
        }
    }

    fn adopt(&mut self, next: GroupSoftState) {
        let GroupSoftState { id, was, group, now, notes } = next;
        let advanced_ms = |read: &ConsumedPartitions| {
            read.iter().filter_map(|(topic, index)| Some(self.offsets.pace(&id, topic, *index)?.advanced_ms)).max()
        };
        let members = group.size();
        let is_stable = || group.is_stable();
        let after = GroupAfterDecision { id: &id, now, members, is_stable: &is_stable, advanced_ms: &advanced_ms };
        let trigger = self.history.note(&after, notes);
        if was != group.state() {
            let state = group.state().name();
            let generation = group.generation();
            let trigger = trigger.as_ref();
            let cause = trigger.map(RebalanceTrigger::name);
            let reason = trigger.and_then(|it| it.reason.as_deref());
            let member = trigger.and_then(|trigger| trigger.member.as_ref()).map(|member| &*member.member_id);
            tracing::info!(group = &*id, state, generation, members, cause, member, reason, "group changed state");
        }
        self.with_accounting(&id, |shard| {
            shard.groups.entry(id.clone()).or_insert_with(GroupEntry::unknown).group = group;
            shard.remove_unused(&id);
        });
    }

    fn begin(&mut self, now: WallMillis) {
        self.history.since_ms = now;
    }

    fn loaded(&self, context: &DecisionContext<'_>) -> Vec<TimerChange<GroupTimer>> {
        let of_group = |(id, entry): (&GroupId, &GroupEntry)| entry.group.timers(id, context);
        let first_expiry = after(context.now, GroupLimits::of(context).expiry_interval_ms);
        let mut timers = vec![TimerChange::Set(GroupTimer::OffsetExpiry, first_expiry)];
        timers.extend(self.groups.iter().flat_map(of_group));
        timers
    }

    fn client_code(code: ErrorCode) -> ErrorCode {
        match code {
            // Maps log errors in the same way as Kafka (`CoordinatorOperationExceptionHelper`).
            ErrorCode::UnknownTopicOrPartition | ErrorCode::NotEnoughReplicas | ErrorCode::RequestTimedOut => {
                ErrorCode::CoordinatorNotAvailable
            }
            ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
            ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge | ErrorCode::InvalidFetchSize => {
                ErrorCode::UnknownServerError
            }
            code => code,
        }
    }

    fn codec(config: &Config) -> Codec {
        codec_of(config.broker().offsets_topic_compression_codec)
    }

    fn encode(record: &GroupRecord) -> (Bytes, Option<Bytes>) {
        record.encode()
    }

    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<GroupRecord>, String> {
        GroupRecord::decode(&key, value.as_deref())
    }
}
