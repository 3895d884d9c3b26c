//! What heartbeats, timers and members that leave change in a consumer group (pure).
//!
//! Invariants: the group epoch rises at most once for each change of subscriptions or topics; targets are computed for
//! the newest epoch only.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::assignors::{self, AssignorMember, ConsumerAssignor, TopicSizes, assignor};
use super::member::{MemberProgress, MemberState, NextStep};
use super::record::{ConsumerGroupValue, ConsumerMemberValue, TargetEpochValue, TargetValue};
use super::{ConsumerGroup, GroupRecord};
use crate::group::limits::after;
use crate::group::modern::ModernUpdate;
use crate::group::partitions::{PartitionSet, target_value};
use crate::group::requests::{GroupId, GroupTimer, MemberId};
use crate::group::subscriptions::hash_topics;
use crate::shard::TimerChange;
use ottla_base::ids::{TopicId, TopicIdPartition, TopicName};
use ottla_config::Config;

/// Collects the changes of one decision about a consumer group.
pub(in crate::group) type ConsumerUpdate<'a> = ModernUpdate<'a, ConsumerGroup>;

impl ConsumerUpdate<'_> {
    /// The records that end a group without members.
    pub(in crate::group) fn tombstones_if_empty(&self) -> Option<Vec<GroupRecord>> {
        self.group.members.is_empty().then(|| self.group.tombstones(&self.id))
    }

    /// Stores what a member says of itself, if that is new. True if it subscribes to something else now.
    pub(super) fn describe_member(&mut self, member_id: &MemberId, facts: ConsumerMemberValue) -> bool {
        let before = self.group.members.get(member_id).map(|member| member.facts.clone());
        if before.as_deref() == Some(&facts) {
            return false;
        }
        let has_changed = match &before {
            Some(before) => before.topics != facts.topics || before.regex != facts.regex,
            None => !facts.topics.is_empty() || facts.regex.is_some(),
        };
        let key = self.key(member_id);
        self.write(GroupRecord::ConsumerMember(key, Some(facts)));
        has_changed
    }

    /// Stores what a member has.
    pub(super) fn set_progress(&mut self, member_id: &MemberId, progress: &MemberProgress) {
        let key = self.key(member_id);
        self.write(GroupRecord::ConsumerAssignment(key, Some(progress.to_value())));
    }

    /// Raises the epoch of the group if a subscription has changed, or a topic that the members subscribe to.
    pub(super) fn raise_epoch(&mut self, mut has_changed: bool) {
        let at = self.context.image.index.next_offset;
        if !has_changed && self.records.is_empty() && self.group.soft.checked_at == at {
            return;
        }
        let metadata_hash = hash_topics(&self.group.subscribed_topics(), self.context.image);
        has_changed |= metadata_hash != self.group.metadata_hash;
        self.group.soft.checked_at = at;
        self.has_changed = true;
        if has_changed {
            let epoch = self.group.epoch.saturating_add(1);
            self.write(GroupRecord::ConsumerGroup(self.id.clone(), Some(ConsumerGroupValue { epoch, metadata_hash })));
        }
    }

    /// Computes the targets of all members if the group has a new epoch, and the last computation is long enough ago.
    pub(super) fn assign(&mut self) {
        let (now, group) = (self.context.now, &self.group);
        let interval_ms = self.settings.consumer_assignment_interval_ms;
        if group.epoch <= group.assignment_epoch || self.is_early(group.assigned_ms, interval_ms) {
            return;
        }
        // Another broker may have assigned by one that this one does not offer.
        let assign: ConsumerAssignor = assignor(&group.assignor(self.context.config)).unwrap_or(assignors::uniform);
        let (members, topics) = self.assignor_input();
        for (member, target) in members.iter().zip(assign(&members, &topics)) {
            if self.group.targets.get(&member.member_id).is_none_or(|before| **before != target) {
                let value = TargetValue { partitions: target_value(&target) };
                let key = self.key(&member.member_id);
                self.write(GroupRecord::ConsumerTarget(key, Some(value)));
            }
        }
        let value = TargetEpochValue { epoch: self.group.epoch, assigned_ms: now };
        self.write(GroupRecord::ConsumerTargetEpoch(self.id.clone(), Some(value)));
    }

    fn assignor_input(&self) -> (Vec<AssignorMember>, TopicSizes) {
        let image = self.context.image;
        let mut sizes = TopicSizes::new();
        // Most members subscribe alike: they share a set.
        let mut known: BTreeMap<_, Arc<BTreeSet<TopicId>>> = BTreeMap::new();
        let mut members = Vec::with_capacity(self.group.members.len());
        for (member_id, member) in &self.group.members {
            let facts = &member.facts;
            let topics = known.entry((&facts.topics[..], facts.regex.as_ref())).or_insert_with(|| {
                let topics = self.group.topics_of(facts).filter_map(|name| image.topics.by_name(name));
                let sized = topics.map(|topic| {
                    sizes.insert(topic.id, i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX));
                    topic.id
                });
                Arc::new(sized.collect())
            });
            members.push(AssignorMember {
                member_id: member_id.clone(),
                instance_id: facts.instance_id.clone(),
                topics: topics.clone(),
                before: self.group.target(member_id),
            });
        }
        (members, sizes)
    }

    /// Takes a member one step towards its target. True if its partitions have changed.
    pub(super) fn reconcile(
        &mut self,
        member_id: &MemberId,
        owned: Option<&PartitionSet>,
        has_new_subscription: bool,
    ) -> bool {
        let Some(member) = self.group.members.get(member_id).cloned() else { return false };
        let topics: BTreeSet<TopicId> = {
            let topics = self.group.topics_of(&member.facts);
            topics.filter_map(|name| self.context.image.topics.by_name(name)).map(|topic| topic.id).collect()
        };
        let is_subscribed = |partition: &TopicIdPartition| topics.contains(&partition.topic);
        let target = self.group.target(member_id);
        let target: PartitionSet = target.iter().copied().filter(is_subscribed).collect();
        let owners = &self.group.owners;
        let is_taken = |partition: &TopicIdPartition| owners.get(partition).is_some_and(|owner| owner != member_id);
        let step = NextStep {
            epoch: self.group.assignment_epoch,
            target: &target,
            owned,
            is_taken: &is_taken,
            is_subscribed: has_new_subscription.then_some(&is_subscribed),
        };
        let Some(progress) = step.of(&member.progress) else { return false };
        self.set_progress(member_id, &progress);
        let timer = GroupTimer::Revocation(self.id.clone(), member_id.clone());
        if progress.state == MemberState::Unrevoked {
            let deadline = after(self.context.now, member.facts.rebalance_timeout_ms);
            self.timers.push(TimerChange::Set(timer, deadline));
        } else if member.progress.state == MemberState::Unrevoked {
            self.timers.push(TimerChange::Cancel(timer));
        }
        !progress.assigned.keys().eq(member.progress.assigned.keys())
    }

    /// The tombstones of a member.
    pub(super) fn remove_member(&mut self, member_id: &MemberId) {
        self.write(GroupRecord::ConsumerAssignment(self.key(member_id), None));
        self.write(GroupRecord::ConsumerTarget(self.key(member_id), None));
        self.write(GroupRecord::ConsumerMember(self.key(member_id), None));
        let timers: [fn(GroupId, MemberId) -> GroupTimer; 4] =
            [GroupTimer::Session, GroupTimer::Revocation, GroupTimer::Rejoin, GroupTimer::Sync];
        self.timers.extend(timers.map(|timer| TimerChange::Cancel(timer(self.id.clone(), member_id.clone()))));
        self.group.soft.rejoining.remove(member_id);
    }

    /// Takes members out for good: the others get their partitions.
    pub(in crate::group) fn fence_members(&mut self, member_ids: &[MemberId]) {
        if member_ids.is_empty() {
            return;
        }
        member_ids.iter().for_each(|member_id| self.remove_member(member_id));
        if self.downgrade_if_classic(true) {
            return;
        }
        self.forget_unused_regexes();
        self.raise_epoch(true);
        if self.group.members.is_empty() {
            // The next first member need not wait.
            let value = TargetEpochValue { epoch: self.group.epoch, assigned_ms: 0 };
            self.write(GroupRecord::ConsumerTargetEpoch(self.id.clone(), Some(value)));
        }
    }

    /// Starts the member's session anew.
    pub(super) fn set_session_timer(&mut self, member_id: &MemberId) {
        let Some(member) = self.group.members.get(member_id) else { return };
        let timeout_ms =
            member.classic().map_or(self.settings.consumer_session_timeout_ms, |classic| classic.session_timeout_ms);
        self.start_session(member_id, timeout_ms);
    }

    /// A session, or the time to give partitions back, to join again or to sync has ended.
    pub(in crate::group) fn expire(&mut self, timer: &GroupTimer) {
        let (GroupTimer::Session(_, member_id)
        | GroupTimer::Revocation(_, member_id)
        | GroupTimer::Rejoin(_, member_id)
        | GroupTimer::Sync(_, member_id)) = timer
        else {
            return;
        };
        let Some(member) = self.group.members.get(member_id) else { return };
        let is_over = match timer {
            GroupTimer::Revocation(..) => member.progress.state == MemberState::Unrevoked,
            _ => true,
        };
        if is_over {
            self.fence_members(std::slice::from_ref(member_id));
        }
    }
}

impl ConsumerGroup {
    /// The assignor that most members prefer; of two, the first by name.
    pub(super) fn preferred_assignor(&self) -> Option<Arc<str>> {
        let most = self.assignor_votes.values().max()?;
        self.assignor_votes.iter().find(|(_, count)| *count == most).map(|(name, _)| name.clone())
    }

    /// The assignor of the next targets.
    pub(in crate::group) fn assignor(&self, config: &Config) -> Arc<str> {
        let default = || config.broker().group_consumer_assignors.first().map_or("uniform", String::as_str).into();
        self.preferred_assignor().unwrap_or_else(default)
    }

    /// True if a member subscribes to a topic, which need not exist.
    pub(super) fn has_topics(&self, member_id: &MemberId) -> bool {
        self.members.get(member_id).is_some_and(|member| self.topics_of(&member.facts).next().is_some())
    }

    /// The topics that a member subscribes to, by name or by a regular expression. A topic may come twice.
    pub(super) fn topics_of<'b>(&'b self, facts: &'b ConsumerMemberValue) -> impl Iterator<Item = &'b TopicName> {
        let resolved = facts.regex.as_ref().and_then(|regex| self.regexes.get(regex));
        facts.topics.iter().chain(resolved.into_iter().flat_map(|resolved| &resolved.topics))
    }
}
