//! The rebalance information that an update of a classic group records (pure).
//!
//! Invariant: subscriptions and assignments are opaque bytes from clients. Bytes that cannot be decoded are treated as
//! unknown, and never cause a request to be rejected.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use super::causes::{ConsumedPartitions, LivenessEvidence, MemberLabel, RebalanceCause, RebalanceTrigger};
use super::classic::ClassicGroup;
use super::embedded::{ConsumerAssignment, ConsumerSubscription, NamedPartitions};
use super::requests::{JoinGroup, MemberId};
use crate::message::RecordValue;
use ottla_base::ids::{PartitionIndex, TopicName, WallMillis};

type NamedPartitionSet = BTreeSet<(TopicName, PartitionIndex)>;

impl ClassicGroup {
    pub(super) fn label(&self, member_id: &str) -> Option<MemberLabel> {
        let member = self.members.get(member_id)?;
        let client = (&member.client_id, &member.client_host);
        Some(MemberLabel::new(&Arc::from(member_id), member.instance_id.as_ref(), client))
    }

    /// Builds the trigger for an event of a member. For a departure, also returns the partitions that the member was
    /// consuming.
    pub(super) fn trigger(
        &self,
        cause: RebalanceCause,
        member_id: &str,
        now: WallMillis,
    ) -> Option<(RebalanceTrigger, ConsumedPartitions)> {
        let member = self.members.get(member_id)?;
        let trigger = RebalanceTrigger {
            member: self.label(member_id),
            session_timeout_ms: member.session_timeout_ms,
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            connection: member.connection,
            ..RebalanceTrigger::new(cause, now)
        };
        let read = cause.is_departure().then(|| self.assigned(&member.assignment)).flatten();
        Some((trigger, read.into_iter().flatten().collect()))
    }

    /// Determines why a member rejoins when no rebalance requires it to.
    pub(super) fn cause_of_rejoin(&self, request: &JoinGroup) -> RebalanceCause {
        let protocol = self.protocol.as_deref().filter(|_| self.is_of_consumers());
        let read = |metadata: &Bytes| Some(ConsumerSubscription::decode_from_client(metadata).ok()?.1);
        let before = self.members.get(&request.member_id).and_then(|member| read(&member.metadata(protocol?)));
        let offered = request.protocols.iter().find(|offered| Some(&*offered.name) == protocol);
        let Some((before, next)) = before.zip(offered.and_then(|offered| read(&offered.metadata))) else {
            return RebalanceCause::Rejoined;
        };
        if BTreeSet::from_iter(&before.topics) != BTreeSet::from_iter(&next.topics) {
            RebalanceCause::SubscriptionChanged
        } else if request.reason.as_deref() == Some("cached metadata has changed") {
            RebalanceCause::PartitionsChanged
        } else if self.has_revoked(&request.member_id, &before, &next) {
            RebalanceCause::Revoked
        } else {
            RebalanceCause::Rejoined
        }
    }

    /// True if the last assignment revoked partitions from a member, and the member has since released them.
    fn has_revoked(&self, member_id: &str, before: &ConsumerSubscription, next: &ConsumerSubscription) -> bool {
        let assigned = self.members.get(member_id).and_then(|member| self.assigned(&member.assignment));
        let owned = named_set(&before.owned);
        let owns = named_set(&next.owned);
        assigned.is_some_and(|assigned| owned.difference(&assigned).any(|taken| !owns.contains(taken)))
    }

    /// Compares the members' current assignments with the next ones. Returns the number of partitions that move to a
    /// member that did not own them, and whether the total number of partitions changes.
    pub(super) fn moves(&self, next: &BTreeMap<MemberId, Bytes>) -> Option<(usize, bool)> {
        let mut moved = 0;
        let mut all_before = 0;
        let mut all_next = 0;
        for (member_id, member) in self.members.iter() {
            let before = self.assigned(&member.assignment)?;
            let next = self.assigned(&next.get(member_id).cloned().unwrap_or_default())?;
            moved += next.difference(&before).count();
            all_before += before.len();
            all_next += next.len();
        }
        Some((moved, all_before != all_next))
    }

    fn assigned(&self, assignment: &Bytes) -> Option<NamedPartitionSet> {
        match self.is_of_consumers() {
            false => None,
            true if assignment.is_empty() => Some(BTreeSet::new()),
            true => Some(named_set(&ConsumerAssignment::decode_from_client(assignment).ok()?.1.partitions)),
        }
    }
}

impl JoinGroup {
    /// Returns this join as evidence that an earlier member's process is still alive.
    pub(super) fn liveness_evidence(&self, member_id: &MemberId) -> LivenessEvidence {
        let member = MemberLabel::new(member_id, self.instance_id.as_ref(), (&self.client_id, &self.client_host));
        LivenessEvidence::Joins { member, connection: self.connection, reason: self.reason.clone() }
    }
}

fn named_set(topics: &[NamedPartitions]) -> NamedPartitionSet {
    topics.iter().flat_map(|named| named.partitions.iter().map(|index| (named.topic.clone(), *index))).collect()
}
