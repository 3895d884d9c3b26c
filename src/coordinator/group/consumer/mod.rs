//! A consumer group (KIP-848): the coordinator assigns the partitions, and each member converges on its target
//! assignment through its own heartbeats.
//!
//! ```text
//!  a subscription or a topic changes ──► group epoch + 1
//!  the next heartbeat               ──► targets for all members (`assignors`), assignment epoch = group epoch
//!  heartbeats of each member        ──► it revokes, then acquires (`member`), member epoch = assignment epoch
//! ```
//!
//! Invariants: a partition is held by at most one member, whether it is assigned or pending revocation, and `owners`
//! records that member. All of this is hard (persisted) state, except for [`ConsumerSoftState`]. State that is derived
//! from records (`owners`, and the counts of subscriptions and assignor preferences) changes only together with those
//! records.

mod assignors;
mod classic_members;
mod conversion;
mod describe;
mod heartbeat;
mod member;
pub mod messages;
pub mod record;
#[cfg(test)]
pub mod script;
mod subscription;
mod update;

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use self::member::{ConsumerMember, CurrentAssignment, MemberState};
use self::record::{
    ConsumerGroupValue, ConsumerMemberValue, MemberKey, RegexKey, RegexValue, TargetEpochValue, TargetValue,
};
use super::causes::ConsumedPartitions;
use super::modern::update::ModernUpdate;
use super::modern::{GroupKind, ModernGroup};
use super::partitions::{PartitionSet, partition_set, target_value};
use super::record::GroupRecord;
use super::requests::{CommitOffsets, GroupId, GroupState, GroupTimer, GroupType, InstanceId, MemberId};
use super::subscriptions::count;
use crate::message::NullableStruct;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, TopicIdPartition, TopicName, WallMillis};
use ottla_config::GroupSettings;
use ottla_image::ClusterImage;

pub(super) type ConsumerGroup = ModernGroup<ConsumerKind>;
/// Collects the changes of one decision about a consumer group.
pub(super) type ConsumerUpdate<'a> = ModernUpdate<'a, ConsumerKind>;

/// In-memory state of the shard's leader, which the next leader rebuilds.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(super) struct ConsumerSoftState {
    /// The metadata log offset at which the group's topics were last checked.
    checked_at: Offset,
    /// The metadata log offset at which the group's regular expressions were last resolved, and the time of that scan.
    scanned_at: Offset,
    scanned_ms: WallMillis,
    /// Members of the classic protocol that were told to rejoin and have not done so yet.
    rejoining: OrdSet<MemberId>,
}

/// The state that is specific to consumer groups.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(super) struct ConsumerKind {
    regexes: OrdMap<Arc<str>, Arc<RegexValue>>,
    /// The member that holds each partition.
    owners: OrdMap<TopicIdPartition, MemberId>,
    /// How many members subscribe to each topic by its name.
    subscribers: OrdMap<TopicName, usize>,
    /// How many members subscribe by each regular expression.
    regex_users: OrdMap<Arc<str>, usize>,
    /// How many members prefer each assignor.
    assignor_votes: OrdMap<Arc<str>, usize>,
    soft: ConsumerSoftState,
}

impl ConsumerGroup {
    fn replay_member(&mut self, member_id: &MemberId, metadata: Option<&ConsumerMemberValue>) {
        if let Some(before) = self.members.get(member_id).cloned() {
            self.count_subscriptions(&before.metadata, false);
        }
        match metadata {
            Some(metadata) => self.count_subscriptions(metadata, true),
            None => self.replay_assignment(member_id, None),
        }
        self.put_metadata(member_id, metadata);
    }

    fn count_subscriptions(&mut self, metadata: &ConsumerMemberValue, is_new: bool) {
        metadata.topics.iter().for_each(|topic| count(&mut self.own.subscribers, topic, is_new));
        metadata.regex.iter().for_each(|regex| count(&mut self.own.regex_users, regex, is_new));
        metadata.assignor.iter().for_each(|name| count(&mut self.own.assignor_votes, name, is_new));
    }

    fn replay_assignment(&mut self, member_id: &MemberId, progress: Option<CurrentAssignment>) {
        for partition in self.members.get(member_id).iter().flat_map(|before| before.progress.held()) {
            if self.own.owners.get(partition) == Some(member_id) {
                self.own.owners.remove(partition);
            }
        }
        for partition in progress.iter().flat_map(CurrentAssignment::held) {
            if let Some(other) = self.own.owners.insert(*partition, member_id.clone()) {
                tracing::debug!(?partition, %member_id, %other, "the stored group state assigns a partition to two \
                    members");
            }
        }
        self.put_assignment(member_id, progress);
    }

    /// The topics that the members consume, by name or by a regular expression.
    pub(super) fn subscribed_topics(&self) -> BTreeSet<TopicName> {
        let by_regex = self.own.regex_users.keys().filter_map(|regex| self.own.regexes.get(regex));
        self.own.subscribers.keys().chain(by_regex.flat_map(|resolved| &resolved.topics)).cloned().collect()
    }

    /// Rejects a commit unless it comes from a member, or from a non-member while the group is empty.
    pub(super) fn check_commit(&self, request: &CommitOffsets) -> Result<Option<i32>, ErrorCode> {
        let is_named = !request.member_id.is_empty() || request.instance_id.is_some();
        if request.generation < 0 && (self.members.is_empty() || request.transaction.is_some() && !is_named) {
            return Ok(None);
        }
        let member = self.member(&request.member_id)?;
        let is_classic = member.classic().is_some();
        let progress = &member.progress;
        if !is_classic && request.transaction.is_none() && !request.knows_group_id_not_found {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let stale = match is_classic || !request.knows_group_id_not_found {
            true => ErrorCode::IllegalGeneration,
            false => ErrorCode::StaleMemberEpoch,
        };
        if request.generation > progress.epoch {
            return Err(stale);
        }
        // The client may not have received the newest epoch. It may still commit for partitions that it has owned since
        // the epoch in its request.
        let is_older = request.generation < progress.epoch;
        let had = |partition| {
            let since = progress.assigned.get(&partition).or_else(|| progress.revoking.get(&partition));
            since.is_some_and(|epoch| *epoch <= request.generation)
        };
        let partitions = request.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|partition| TopicIdPartition { topic: topic.id, partition: partition.index })
        });
        if is_older && !partitions.into_iter().all(had) { Err(stale) } else { Ok(None) }
    }

    /// Returns the group without the soft state that only the shard's leader has.
    #[cfg(test)]
    pub(super) fn hard(&self) -> ConsumerGroup {
        let mut hard = self.clone();
        hard.own.soft = ConsumerSoftState::default();
        hard
    }
}

impl GroupKind for ConsumerKind {
    type Metadata = ConsumerMemberValue;
    type Progress = CurrentAssignment;
    type Target = PartitionSet;

    const TYPE: GroupType = GroupType::Consumer;
    const MEMBER_TIMERS: &'static [fn(GroupId, MemberId) -> GroupTimer] =
        &[GroupTimer::Session, GroupTimer::Revocation, GroupTimer::Rejoin, GroupTimer::Sync];

    fn replay(group: &mut ConsumerGroup, record: &GroupRecord) {
        match record {
            GroupRecord::ConsumerGroup(_, Some(ConsumerGroupValue { epoch, metadata_hash })) => {
                group.epoch = *epoch;
                group.metadata_hash = *metadata_hash;
            }
            GroupRecord::ConsumerTargetEpoch(_, value) => group.put_target_epoch(value.as_ref()),
            GroupRecord::ConsumerMember(key, value) => group.replay_member(&key.member_id, value.as_ref()),
            GroupRecord::ConsumerTarget(key, value) => {
                group.put_target(&key.member_id, value.as_ref().map(|value| partition_set(&value.partitions)));
            }
            GroupRecord::ConsumerAssignment(key, value) => {
                group.replay_assignment(&key.member_id, value.as_ref().map(CurrentAssignment::from_value));
            }
            GroupRecord::ConsumerRegex(RegexKey { regex, .. }, value) => match value {
                Some(value) => drop(group.own.regexes.insert(regex.clone(), Arc::new(value.clone()))),
                None => drop(group.own.regexes.remove(regex)),
            },
            // The group's tombstone, and the records of other group types.
            _ => {}
        }
    }

    fn state(group: &ConsumerGroup) -> GroupState {
        group.reconciliation_state(CurrentAssignment::has_reached)
    }

    fn member_record(key: MemberKey, metadata: Option<ConsumerMemberValue>) -> GroupRecord {
        GroupRecord::ConsumerMember(key, metadata)
    }

    fn progress_record(key: MemberKey, progress: Option<&Self::Progress>) -> GroupRecord {
        GroupRecord::ConsumerAssignment(key, progress.map(CurrentAssignment::to_value))
    }

    fn target_record(key: MemberKey, target: Option<&Self::Target>) -> GroupRecord {
        GroupRecord::ConsumerTarget(key, target.map(|target| TargetValue { partitions: target_value(target) }))
    }

    fn target_epoch_record(id: GroupId, value: Option<TargetEpochValue>) -> GroupRecord {
        GroupRecord::ConsumerTargetEpoch(id, value)
    }

    fn tombstones(&self, id: &GroupId) -> Vec<GroupRecord> {
        let key = |regex: &Arc<str>| RegexKey { group: id.clone(), regex: regex.clone() };
        let regexes = self.regexes.keys().map(|regex| GroupRecord::ConsumerRegex(key(regex), None));
        regexes.chain([GroupRecord::ConsumerGroup(id.clone(), None)]).collect()
    }

    fn new_member() -> ConsumerMember {
        let metadata = ConsumerMemberValue {
            instance_id: None,
            rack_id: None,
            client_id: "".into(),
            client_host: "".into(),
            topics: Vec::new(),
            regex: None,
            rebalance_timeout_ms: -1,
            assignor: None,
            classic: NullableStruct(None),
        };
        ConsumerMember { metadata: Arc::new(metadata), progress: Arc::new(CurrentAssignment::joining()) }
    }

    fn client(metadata: &ConsumerMemberValue) -> (&Arc<str>, &Arc<str>) {
        (&metadata.client_id, &metadata.client_host)
    }

    fn gained(before: &Self::Target, next: &Self::Target) -> usize {
        next.difference(before).count()
    }

    fn rebalance_timeout_ms(metadata: &ConsumerMemberValue) -> i32 {
        metadata.rebalance_timeout_ms
    }

    fn may_fall_silent(metadata: &ConsumerMemberValue) -> bool {
        metadata.classic.0.is_none()
    }

    fn read_partitions(_: &ConsumerGroup, member: &ConsumerMember, image: &ClusterImage) -> ConsumedPartitions {
        let named = |at: &TopicIdPartition| Some((image.topics.by_id(at.topic)?.name.clone(), at.partition));
        member.progress.held().filter_map(named).collect()
    }

    fn epoch_of(progress: &CurrentAssignment) -> i32 {
        progress.epoch
    }

    fn session_timeout_ms(member: &ConsumerMember, settings: &GroupSettings) -> i32 {
        member.classic().map_or(settings.consumer_session_timeout_ms, |classic| classic.session_timeout_ms)
    }

    fn instance(metadata: &ConsumerMemberValue) -> Option<&InstanceId> {
        metadata.instance_id.as_ref()
    }

    fn revocation_timeout_ms(member: &ConsumerMember) -> Option<i32> {
        (member.progress.state == MemberState::Unrevoked).then_some(member.metadata.rebalance_timeout_ms)
    }

    fn forget(&mut self, member_id: &MemberId) {
        self.soft.rejoining.remove(member_id);
    }
}
