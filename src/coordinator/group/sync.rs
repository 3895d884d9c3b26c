//! SyncGroup, with which the leader submits the assignment and all members fetch theirs, and Heartbeat (pure).
//!
//! Invariants: the assignment is in the journal before any member receives it. A member that is waiting for it counts
//! as alive. A member that joins and never sends SyncGroup is removed after the rebalance timeout.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::causes::RebalanceCause;
use super::classic::{ClassicGroup, ClassicPhase};
use super::members::ClassicMember;
use super::requests::{GroupHeartbeat, GroupTimer, MemberId, SyncGroup, Synced};
use super::table::GroupResponse;
use super::update::ClassicUpdate;
use crate::shard::{RequestId, TimerChange};
use ottla_base::error::ErrorCode;

impl ClassicGroup {
    /// Rejects a SyncGroup request that does not belong to this generation, or that arrives while the next generation
    /// is being prepared.
    pub(super) fn check_sync(&self, request: &SyncGroup) -> Result<(), ErrorCode> {
        self.member(&request.member_id, request.instance_id.as_deref())?;
        if request.generation != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        let is_kind_wrong = request.protocol_type.is_some() && request.protocol_type != self.protocol_type;
        let is_protocol_wrong = request.protocol.is_some() && request.protocol != self.protocol;
        if is_kind_wrong || is_protocol_wrong {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        match self.phase {
            ClassicPhase::PreparingRebalance(_) => Err(ErrorCode::RebalanceInProgress),
            ClassicPhase::Empty | ClassicPhase::CompletingRebalance | ClassicPhase::Stable => Ok(()),
        }
    }

    /// Validates a heartbeat, and returns the member that it keeps alive.
    pub(super) fn check_heartbeat(&self, request: &GroupHeartbeat) -> Result<&ClassicMember, ErrorCode> {
        let member = self.member(&request.member_id, request.instance_id.as_deref())?;
        if request.generation == self.generation { Ok(member) } else { Err(ErrorCode::IllegalGeneration) }
    }

    /// The heartbeat result for a live member, which tells it whether the group is rebalancing.
    pub(super) fn heartbeat(&self) -> Result<(), ErrorCode> {
        match self.phase {
            ClassicPhase::PreparingRebalance(_) => Err(ErrorCode::RebalanceInProgress),
            ClassicPhase::Empty | ClassicPhase::CompletingRebalance | ClassicPhase::Stable => Ok(()),
        }
    }
}

impl ClassicUpdate {
    /// Handles a SyncGroup request that passed [`ClassicGroup::check_sync`].
    pub(super) fn sync(&mut self, request: SyncGroup, id: RequestId) {
        if self.group.phase == ClassicPhase::CompletingRebalance {
            let earlier = self.group.members.change(&request.member_id, |member| member.syncing.replace(id));
            if let Some(earlier) = earlier.flatten() {
                self.responses.push((earlier, Err(ErrorCode::RebalanceInProgress)));
            }
        } else if let Some(member) = self.group.members.get(&request.member_id) {
            let assignment = member.assignment.clone();
            self.responses.push((id, Ok(GroupResponse::SyncGroup(self.synced(assignment)))));
        }
        self.group.unsynced.remove(&request.member_id);
        if self.group.unsynced.is_empty() {
            self.timers.push(TimerChange::Cancel(GroupTimer::PendingSync(self.id.clone())));
        }
        if self.group.phase == ClassicPhase::CompletingRebalance && self.group.is_leader(&request.member_id) {
            self.assign(request.assignments.into_iter().collect());
        }
    }

    /// Stores the leader's assignment, and responds to the members that are waiting for it. Members that the leader
    /// omitted receive an empty assignment.
    fn assign(&mut self, mut assignments: BTreeMap<MemberId, Bytes>) {
        if let Some((moved, partition_count_changed)) = self.group.moves(&assignments) {
            self.notes.moved = Some(moved);
            self.notes.partition_count_changed = partition_count_changed;
        }
        let member_ids: Vec<MemberId> = self.group.members.ids().cloned().collect();
        for member_id in &member_ids {
            let assignment = assignments.remove(member_id).unwrap_or_default();
            self.group.members.change(member_id, |member| member.assignment = assignment);
        }
        self.enter(ClassicPhase::Stable);
        self.push_group_record();
        for member_id in member_ids {
            let waits = |member: &mut ClassicMember| Some((member.syncing.take()?, member.assignment.clone()));
            let Some((parked, assignment)) = self.group.members.change(&member_id, waits).flatten() else { continue };
            self.responses.push((parked, Ok(GroupResponse::SyncGroup(self.synced(assignment)))));
            // The member's session timer may have fired without effect while it was waiting.
            self.set_session_timer(&member_id);
        }
    }

    /// Removes the members that joined this generation and did not send SyncGroup in time.
    pub(super) fn expire_sync(&mut self) {
        if !matches!(self.group.phase, ClassicPhase::CompletingRebalance | ClassicPhase::Stable)
            || self.group.unsynced.is_empty()
        {
            return;
        }
        for member_id in std::mem::take(&mut self.group.unsynced) {
            self.note(RebalanceCause::SlowToSync, &member_id, None);
            self.remove_member(&member_id);
        }
        self.prepare_rebalance();
    }

    fn synced(&self, assignment: Bytes) -> Synced {
        let protocol_type = self.group.protocol_type.clone();
        let protocol = self.group.protocol.clone();
        Synced { protocol_type, protocol, assignment }
    }
}
