//! A consumer group (KIP-848): the coordinator assigns the partitions, and every member reaches its part by heartbeats
//! of its own.
//!
//! ```text
//!  a subscription or a topic changes ──► group epoch + 1
//!  the next heartbeat               ──► targets for all members (`assignors`), assignment epoch = group epoch
//!  heartbeats of each member        ──► it gives back, then gets (`member`), member epoch = assignment epoch
//! ```
//!
//! Invariants: member epoch ≤ assignment epoch ≤ group epoch. A partition is held by one member at most, be it assigned
//! or about to be given back: `owners` says by which. All of this is hard state, but for [`ConsumerSoft`]. Everything
//! that is derived from records (`owners`, `instances` and the counts of wishes) is changed with them only.
//!
//! Copies are cheap: an update changes its own copy of the group record by record, as the replay does.

mod assignors;
mod classic_members;
mod conversion;
mod describe;
mod heartbeat;
mod member;
pub mod record;
#[cfg(test)]
pub mod script;
mod subscription;
mod update;

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

pub use self::describe::{ConsumerGroupDescription, ConsumerMemberDescription, DescribeConsumerGroup};
pub use self::heartbeat::{ConsumerGroupHeartbeat, MemberAlive};
use self::member::ConsumerMember;
use self::member::{MemberProgress, MemberState};
use self::record::{ConsumerGroupValue, ConsumerMemberValue, MemberKey, RegexKey, RegexValue, TargetEpochValue};
pub use self::subscription::TopicAccess;
pub(super) use self::update::ConsumerUpdate;
use super::modern::ModernGroup;
use super::partitions::{PartitionSet, partition_set};
use super::record::GroupRecord;
use super::requests::{CommitOffsets, GroupId, GroupState, GroupTimer, InstanceId, MemberId};
use super::subscriptions::count;
use super::types::Group;
use crate::shard::TimerChange;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, TopicIdPartition, TopicName, WallMillis};

/// What the leader of the shard knows, and the next one finds out again.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(super) struct ConsumerSoft {
    /// The offset of the metadata log at which the topics of the group were last looked at.
    checked_at: Offset,
    /// The same for its regular expressions, and when that was.
    scanned_at: Offset,
    scanned_ms: WallMillis,
    /// Members of the classic protocol that were told to join again, and have not.
    rejoining: OrdSet<MemberId>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ConsumerGroup {
    pub(super) epoch: i32,
    metadata_hash: i64,
    /// The group epoch that the targets were computed for.
    pub(super) assignment_epoch: i32,
    /// When they were; 0 if the next computation need not wait.
    assigned_ms: WallMillis,
    pub(super) members: OrdMap<MemberId, ConsumerMember>,
    targets: OrdMap<MemberId, Arc<PartitionSet>>,
    regexes: OrdMap<Arc<str>, Arc<RegexValue>>,
    instances: OrdMap<InstanceId, MemberId>,
    /// The member that holds each partition.
    owners: OrdMap<TopicIdPartition, MemberId>,
    /// How many members subscribe to each topic by its name.
    subscribers: OrdMap<TopicName, usize>,
    /// How many members subscribe by each regular expression.
    regex_users: OrdMap<Arc<str>, usize>,
    /// How many members ask for each assignor.
    assignor_votes: OrdMap<Arc<str>, usize>,
    soft: ConsumerSoft,
}

impl ConsumerGroup {
    /// A group without members, which the journal knows nothing of yet.
    pub(super) fn new() -> ConsumerGroup {
        ConsumerGroup {
            epoch: 1,
            metadata_hash: 0,
            assignment_epoch: 1,
            assigned_ms: 0,
            members: OrdMap::new(),
            targets: OrdMap::new(),
            regexes: OrdMap::new(),
            instances: OrdMap::new(),
            owners: OrdMap::new(),
            subscribers: OrdMap::new(),
            regex_users: OrdMap::new(),
            assignor_votes: OrdMap::new(),
            soft: ConsumerSoft::default(),
        }
    }

    fn put_member(&mut self, member_id: &MemberId, facts: Option<ConsumerMemberValue>) {
        let before = self.members.get(member_id).cloned();
        if let Some(before) = &before {
            self.count_wishes(&before.facts, false);
            if let Some(instance) = &before.facts.instance_id
                && self.instances.get(instance) == Some(member_id)
            {
                self.instances.remove(instance);
            }
        }
        let Some(facts) = facts else {
            self.put_progress(member_id, MemberProgress::joining(), false);
            self.members.remove(member_id);
            return;
        };
        self.count_wishes(&facts, true);
        if let Some(instance) = &facts.instance_id {
            self.instances.insert(instance.clone(), member_id.clone());
        }
        let progress = before.map_or_else(|| Arc::new(MemberProgress::joining()), |before| before.progress);
        self.members.insert(member_id.clone(), ConsumerMember { facts: Arc::new(facts), progress });
    }

    fn count_wishes(&mut self, facts: &ConsumerMemberValue, is_new: bool) {
        facts.topics.iter().for_each(|topic| count(&mut self.subscribers, topic, is_new));
        facts.regex.iter().for_each(|regex| count(&mut self.regex_users, regex, is_new));
        facts.assignor.iter().for_each(|name| count(&mut self.assignor_votes, name, is_new));
    }

    /// Changes what a member has. A member that is not known yet may have its record later in the journal.
    fn put_progress(&mut self, member_id: &MemberId, progress: MemberProgress, creates: bool) {
        if let Some(before) = self.members.get(member_id) {
            let before = before.progress.clone();
            for partition in before.held() {
                if self.owners.get(partition) == Some(member_id) {
                    self.owners.remove(partition);
                }
            }
        }
        for partition in progress.held() {
            if let Some(other) = self.owners.insert(*partition, member_id.clone()) {
                tracing::debug!(?partition, %member_id, %other, "a partition has two owners in the journal");
            }
        }
        let progress = Arc::new(progress);
        match self.members.get_mut(member_id) {
            Some(member) => member.progress = progress,
            None if creates => {
                let facts = Arc::new(ConsumerMemberValue::unknown());
                self.members.insert(member_id.clone(), ConsumerMember { facts, progress });
            }
            None => {}
        }
    }

    fn member(&self, member_id: &str) -> Result<&ConsumerMember, ErrorCode> {
        self.members.get(member_id).ok_or(ErrorCode::UnknownMemberId)
    }

    /// The target of a member; empty if it has none yet.
    fn target(&self, member_id: &str) -> Arc<PartitionSet> {
        self.targets.get(member_id).cloned().unwrap_or_default()
    }

    /// The topics that the members consume, by name or by a regular expression.
    pub(super) fn subscribed_topics(&self) -> BTreeSet<TopicName> {
        let by_regex = self.regex_users.keys().filter_map(|regex| self.regexes.get(regex));
        self.subscribers.keys().chain(by_regex.flat_map(|resolved| &resolved.topics)).cloned().collect()
    }

    /// Refuses a commit that comes neither from a member nor from outside of an empty group.
    pub(super) fn check_commit(&self, request: &CommitOffsets) -> Result<Option<i32>, ErrorCode> {
        let is_named = !request.member_id.is_empty() || request.instance_id.is_some();
        if request.generation < 0 && (self.members.is_empty() || request.transaction.is_some() && !is_named) {
            return Ok(None);
        }
        let member = self.member(&request.member_id)?;
        let (is_classic, progress) = (member.classic().is_some(), &member.progress);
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
        // The client may not have heard of the newest epoch. What it has had since before it may commit.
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

    /// Refuses to show offsets to a member that is not, or not any more, what it says.
    pub(super) fn check_fetch(&self, member_id: &str, epoch: i32) -> Result<(), ErrorCode> {
        let is_current = self.member(member_id)?.progress.epoch == epoch;
        if is_current { Ok(()) } else { Err(ErrorCode::StaleMemberEpoch) }
    }

    /// The records that delete the group, without its offsets.
    pub(super) fn tombstones(&self, id: &GroupId) -> Vec<GroupRecord> {
        let key = |member_id: &MemberId| MemberKey { group: id.clone(), member_id: member_id.clone() };
        let mut records: Vec<_> =
            self.members.keys().map(|member| GroupRecord::ConsumerAssignment(key(member), None)).collect();
        records.extend(self.targets.keys().map(|member| GroupRecord::ConsumerTarget(key(member), None)));
        records.push(GroupRecord::ConsumerTargetEpoch(id.clone(), None));
        records.extend(self.members.keys().map(|member| GroupRecord::ConsumerMember(key(member), None)));
        let regex_key = |regex: &Arc<str>| RegexKey { group: id.clone(), regex: regex.clone() };
        records.extend(self.regexes.keys().map(|regex| GroupRecord::ConsumerRegex(regex_key(regex), None)));
        records.push(GroupRecord::ConsumerGroup(id.clone(), None));
        records
    }

    /// The timers of the group after a load: all sessions begin anew, and so does the time to give partitions back.
    pub(super) fn timers(
        &self,
        id: &GroupId,
        now: WallMillis,
        session_timeout_ms: i32,
    ) -> Vec<TimerChange<GroupTimer>> {
        let mut timers = Vec::new();
        for (member_id, member) in &self.members {
            let session_ms = member.classic().map_or(session_timeout_ms, |classic| classic.session_timeout_ms);
            let session = GroupTimer::Session(id.clone(), member_id.clone());
            timers.push(TimerChange::Set(session, super::limits::after(now, session_ms)));
            if member.progress.state == MemberState::Unrevoked {
                let timer = GroupTimer::Revocation(id.clone(), member_id.clone());
                timers.push(TimerChange::Set(timer, super::limits::after(now, member.facts.rebalance_timeout_ms)));
            }
        }
        timers
    }

    /// The group without what its leader alone knows.
    #[cfg(test)]
    pub(super) fn hard(&self) -> ConsumerGroup {
        ConsumerGroup { soft: ConsumerSoft::default(), ..self.clone() }
    }
}

impl ModernGroup for ConsumerGroup {
    /// Applies one record of this group. Compaction leaves only the last one for each key, so any may be the first.
    fn replay(&mut self, record: &GroupRecord) {
        match record {
            GroupRecord::ConsumerGroup(_, Some(ConsumerGroupValue { epoch, metadata_hash })) => {
                (self.epoch, self.metadata_hash) = (*epoch, *metadata_hash);
            }
            GroupRecord::ConsumerTargetEpoch(_, value) => {
                let TargetEpochValue { epoch, assigned_ms } =
                    value.clone().unwrap_or(TargetEpochValue { epoch: 1, assigned_ms: 0 });
                (self.assignment_epoch, self.assigned_ms) = (epoch, assigned_ms);
            }
            GroupRecord::ConsumerMember(MemberKey { member_id, .. }, value) => {
                self.put_member(member_id, value.clone())
            }
            GroupRecord::ConsumerTarget(MemberKey { member_id, .. }, value) => match value {
                Some(value) => {
                    self.targets.insert(member_id.clone(), Arc::new(partition_set(&value.partitions)));
                }
                None => drop(self.targets.remove(member_id)),
            },
            GroupRecord::ConsumerAssignment(MemberKey { member_id, .. }, value) => {
                let progress = value.as_ref().map_or_else(MemberProgress::joining, MemberProgress::from_value);
                self.put_progress(member_id, progress, value.is_some());
            }
            GroupRecord::ConsumerRegex(RegexKey { regex, .. }, value) => match value {
                Some(value) => drop(self.regexes.insert(regex.clone(), Arc::new(value.clone()))),
                None => drop(self.regexes.remove(regex)),
            },
            // The end of the group, and the records of other types.
            _ => {}
        }
    }

    fn state(&self) -> GroupState {
        if self.members.is_empty() {
            GroupState::Empty
        } else if self.epoch > self.assignment_epoch {
            GroupState::Assigning
        } else if self.members.values().all(|member| member.progress.has_reached(self.assignment_epoch)) {
            GroupState::Stable
        } else {
            GroupState::Reconciling
        }
    }

    fn into_group(self) -> Group {
        Group::Consumer(self)
    }
}

impl ConsumerMemberValue {
    /// A member of which the journal has only the assignment so far.
    fn unknown() -> ConsumerMemberValue {
        ConsumerMemberValue {
            instance_id: None,
            rack_id: None,
            client_id: "".into(),
            client_host: "".into(),
            topics: Vec::new(),
            regex: None,
            rebalance_timeout_ms: -1,
            assignor: None,
            classic: crate::message::NullableStruct(None),
        }
    }
}
