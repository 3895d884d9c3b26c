//! The rebalance information that an update of a consumer, share or streams group records (pure).
//!
//! Invariant: a rebalance begins when the group epoch increases.

use std::sync::Arc;

use super::update::ModernUpdate;
use super::{GroupKind, LEAVING_STATIC};
use crate::group::causes::{LivenessEvidence, RebalanceCause, RebalanceDetails, RebalanceTrigger};
use crate::group::requests::{GroupTimer, GroupType, MemberId};

impl<K: GroupKind> ModernUpdate<'_, K> {
    /// Records an event of a current member of the group.
    pub(in crate::group) fn note(&mut self, cause: RebalanceCause, member_id: &MemberId, reason: Option<&Arc<str>>) {
        let Some(member) = self.group.members.get(member_id) else { return };
        let trigger = RebalanceTrigger {
            member: self.group.label(member_id),
            session_timeout_ms: K::session_timeout_ms(member, &self.settings),
            rebalance_timeout_ms: K::rebalance_timeout_ms(&member.metadata),
            may_fall_silent: K::may_fall_silent(&member.metadata),
            ..RebalanceTrigger::new(cause, self.context.now)
        };
        let read = cause.is_departure().then(|| K::read_partitions(&self.group, member, self.context.image));
        self.notes.push(trigger, reason, read.unwrap_or_default());
    }

    /// Records what a heartbeat changed, after the member's metadata has been stored. `epoch_before` is the member's
    /// previous epoch, if it was already in the group; `change` is the change that the heartbeat reported.
    pub(in crate::group) fn note_heartbeat(
        &mut self,
        member_id: &MemberId,
        joins: bool,
        epoch_before: Option<i32>,
        change: Option<RebalanceCause>,
    ) {
        let cause = match epoch_before {
            None => Some(RebalanceCause::Joined),
            Some(1..) if joins => change.or(Some(RebalanceCause::Fenced)),
            Some(_) => change,
        };
        if let Some(cause) = cause {
            self.note(cause, member_id, None);
        }
        if joins {
            let sign = |member| LivenessEvidence::Joins { member, connection: None, reason: None };
            self.notes.liveness_evidence = self.group.label(member_id).map(sign);
        }
    }

    /// Returns the member that has to be removed because this timer fired, and records the cause.
    pub(in crate::group) fn record_expiry(&mut self, timer: &GroupTimer) -> Option<MemberId> {
        let member_id = self.expired_member(timer)?;
        let has_left = K::epoch_of(&self.group.members.get(&member_id)?.progress) == LEAVING_STATIC;
        let cause = match timer {
            _ if has_left => RebalanceCause::StaticStayedAway,
            GroupTimer::Revocation(..) => RebalanceCause::SlowToRevoke,
            GroupTimer::Rejoin(..) => RebalanceCause::SlowToRejoin,
            GroupTimer::Sync(..) => RebalanceCause::SlowToSync,
            _ => RebalanceCause::SessionExpired,
        };
        self.note(cause, &member_id, None);
        Some(member_id)
    }

    /// Takes the notes of the whole update. If the epoch increased and no member caused it, the cause is a change of
    /// topics or settings.
    pub(in crate::group) fn take_details(&mut self) -> RebalanceDetails {
        let mut notes = std::mem::take(&mut self.notes);
        let (epoch, metadata_hash) = self.initial_epoch_hash;
        notes.begins = self.group.epoch != epoch || self.downgraded.as_ref().is_some_and(|next| next.notes.begins);
        if notes.begins && notes.triggers.is_empty() && !self.group.members.is_empty() {
            let cause = match K::TYPE {
                _ if self.group.metadata_hash != metadata_hash => RebalanceCause::PartitionsChanged,
                GroupType::Share => RebalanceCause::PartitionsReady,
                _ => RebalanceCause::SettingsChanged,
            };
            notes.push(RebalanceTrigger::new(cause, self.context.now), None, Vec::new());
        }
        notes
    }
}
