//! The changes that heartbeats, timers and departing members make to a consumer group (pure).
//!
//! Invariants: the group epoch increases at most once for each change of subscriptions or topics; target assignments
//! are computed for the newest epoch only.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::assignors::{self, AssignorMember, ConsumerAssignor, TopicSizes, assignor};
use super::member::ReconciliationStep;
use super::record::{ConsumerGroupValue, ConsumerMemberValue};
use super::{ConsumerGroup, ConsumerUpdate, GroupRecord};
use crate::group::partitions::PartitionSet;
use crate::group::requests::{GroupTimer, MemberId};
use crate::group::subscriptions::hash_topics;
use ottla_base::ids::{TopicId, TopicIdPartition, TopicName};
use ottla_config::Config;

impl ConsumerUpdate<'_> {
    /// Returns the tombstones that delete the group, if it has no members.
    pub(in crate::group) fn tombstones_if_empty(&self) -> Option<Vec<GroupRecord>> {
        self.group.members.is_empty().then(|| self.group.tombstones(&self.id))
    }

    /// Stores a member's metadata if it has changed. Returns true if the member's subscription has changed.
    pub(super) fn update_member(&mut self, member_id: &MemberId, metadata: ConsumerMemberValue) -> bool {
        let before = self.group.members.get(member_id).map(|member| member.metadata.clone());
        if before.as_deref() == Some(&metadata) {
            return false;
        }
        let has_changed = match &before {
            Some(before) => before.topics != metadata.topics || before.regex != metadata.regex,
            None => !metadata.topics.is_empty() || metadata.regex.is_some(),
        };
        let key = self.key(member_id);
        self.write(GroupRecord::ConsumerMember(key, Some(metadata)));
        has_changed
    }

    /// Increments the group epoch if a subscription or a subscribed topic has changed.
    pub(super) fn raise_epoch(&mut self, mut has_changed: bool) {
        let at = self.context.image.index.next_offset;
        if !has_changed && self.records.is_empty() && self.group.own.soft.checked_at == at {
            return;
        }
        let metadata_hash = hash_topics(&self.group.subscribed_topics(), self.context.image);
        has_changed |= metadata_hash != self.group.metadata_hash;
        self.group.own.soft.checked_at = at;
        self.has_changed = true;
        if has_changed {
            let epoch = self.group.epoch.saturating_add(1);
            self.write(GroupRecord::ConsumerGroup(self.id.clone(), Some(ConsumerGroupValue { epoch, metadata_hash })));
        }
    }

    /// Computes the target assignments of all members if the group has a new epoch and the assignment interval has
    /// elapsed.
    pub(super) fn assign(&mut self) {
        if !self.is_assignment_due(self.settings.consumer_assignment_interval_ms) {
            return;
        }
        // Another broker may have used an assignor that this broker does not offer.
        let assign: ConsumerAssignor =
            assignor(&self.group.assignor(self.context.config)).unwrap_or(assignors::uniform);
        let (members, topics) = self.assignor_input();
        self.set_targets(assign(&members, &topics));
    }

    fn assignor_input(&self) -> (Vec<AssignorMember>, TopicSizes) {
        let image = self.context.image;
        let mut sizes = TopicSizes::new();
        // Most members have the same subscription, so they share one topic set.
        let mut known: BTreeMap<_, Arc<BTreeSet<TopicId>>> = BTreeMap::new();
        let mut members = Vec::with_capacity(self.group.members.len());
        for (member_id, member) in &self.group.members {
            let metadata = &member.metadata;
            let topics = known.entry((&metadata.topics[..], metadata.regex.as_ref())).or_insert_with(|| {
                let topics = self.group.topics_of(metadata).filter_map(|name| image.topics.by_name(name));
                let sized = topics.map(|topic| {
                    sizes.insert(topic.id, i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX));
                    topic.id
                });
                Arc::new(sized.collect())
            });
            members.push(AssignorMember {
                instance_id: metadata.instance_id.clone(),
                topics: topics.clone(),
                before: self.group.target(member_id),
            });
        }
        (members, sizes)
    }

    /// Moves a member one step towards its target assignment. Returns true if its partitions have changed.
    pub(super) fn reconcile(
        &mut self,
        member_id: &MemberId,
        owned: Option<&PartitionSet>,
        has_new_subscription: bool,
    ) -> bool {
        let Some(member) = self.group.members.get(member_id).cloned() else { return false };
        let topics: BTreeSet<TopicId> = {
            let topics = self.group.topics_of(&member.metadata);
            topics.filter_map(|name| self.context.image.topics.by_name(name)).map(|topic| topic.id).collect()
        };
        let is_subscribed = |partition: &TopicIdPartition| topics.contains(&partition.topic);
        let target = self.group.target(member_id);
        let target: PartitionSet = target.iter().copied().filter(is_subscribed).collect();
        let owners = &self.group.own.owners;
        let is_taken = |partition: &TopicIdPartition| owners.get(partition).is_some_and(|owner| owner != member_id);
        let step = ReconciliationStep {
            epoch: self.group.assignment_epoch,
            target: &target,
            owned,
            is_taken: &is_taken,
            is_subscribed: has_new_subscription.then_some(&is_subscribed),
        };
        let Some(progress) = step.of(&member.progress) else { return false };
        self.advance(member_id, &progress);
        !progress.assigned.keys().eq(member.progress.assigned.keys())
    }

    /// Removes members permanently, so that their partitions are reassigned to the others.
    pub(in crate::group) fn fence_members(&mut self, member_ids: &[MemberId]) {
        if member_ids.is_empty() {
            return;
        }
        member_ids.iter().for_each(|member_id| self.remove_member(member_id));
        if self.downgrade_if_classic(true) {
            return;
        }
        self.remove_unused_regexes();
        self.raise_epoch(true);
        self.reset_interval_if_empty();
    }

    /// Handles the expiry of a session, revocation, rejoin or sync timeout.
    pub(in crate::group) fn expire(&mut self, timer: &GroupTimer) {
        let expired = self.record_expiry(timer);
        self.fence_members(expired.as_slice());
    }
}

impl ConsumerGroup {
    /// The assignor that most members prefer. Ties are broken by name.
    pub(super) fn preferred_assignor(&self) -> Option<Arc<str>> {
        let most = self.own.assignor_votes.values().max()?;
        self.own.assignor_votes.iter().find(|(_, count)| *count == most).map(|(name, _)| name.clone())
    }

    /// The assignor that will compute the next target assignment.
    pub(in crate::group) fn assignor(&self, config: &Config) -> Arc<str> {
        let default = || config.broker().group_consumer_assignors.first().map_or("uniform", String::as_str).into();
        self.preferred_assignor().unwrap_or_else(default)
    }

    /// True if a member subscribes to a topic, which need not exist.
    pub(super) fn has_topics(&self, member_id: &MemberId) -> bool {
        self.members.get(member_id).is_some_and(|member| self.topics_of(&member.metadata).next().is_some())
    }

    /// The topics that a member subscribes to, by name or by a regular expression. A topic may appear twice.
    pub(super) fn topics_of<'b>(&'b self, metadata: &'b ConsumerMemberValue) -> impl Iterator<Item = &'b TopicName> {
        let resolved = metadata.regex.as_ref().and_then(|regex| self.own.regexes.get(regex));
        metadata.topics.iter().chain(resolved.into_iter().flat_map(|resolved| &resolved.topics))
    }
}
