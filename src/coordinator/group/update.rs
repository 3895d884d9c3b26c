//! Collects the changes of one decision about a classic group: its next state, records, responses and timers (pure).
//!
//! Invariants: an update changes its own copy of the group, which the shard adopts, or drops if the journal rejects the
//! records. Every change to the group's persisted state pushes a group record. A member that is removed while it is
//! waiting for a response receives one.
//!
//! This file also implements the rebalance: `Empty → PreparingRebalance → CompletingRebalance → Stable`, and back to
//! `PreparingRebalance` from any phase.

use std::sync::Arc;

use bytes::Bytes;

use super::causes::{RebalanceCause, RebalanceDetails, RebalanceTrigger};
use super::classic::{ClassicGroup, ClassicPhase, InitialDelay, next_generation};
use super::limits::{GroupLimits, after};
use super::members::ClassicMember;
use super::record::GroupRecord;
use super::requests::{GroupId, GroupState, GroupTimer, JoinRejected, Joined, MemberId};
use super::table::GroupResponse;
use crate::shard::{RequestId, TimerChange};
use ottla_base::error::ErrorCode;
use ottla_base::ids::WallMillis;

/// Collects the changes of one decision about a classic group.
pub(super) struct ClassicUpdate {
    pub(super) id: GroupId,
    pub(super) was: GroupState,
    pub(super) now: WallMillis,
    pub(super) limits: GroupLimits,
    /// The group as it will be after the update.
    pub(super) group: ClassicGroup,
    pub(super) records: Vec<GroupRecord>,
    pub(super) responses: Vec<(RequestId, Result<GroupResponse, ErrorCode>)>,
    pub(super) timers: Vec<TimerChange<GroupTimer>>,
    pub(super) notes: RebalanceDetails,
}

impl ClassicUpdate {
    /// Begins an update of the group called `id`, whose state is `group`.
    pub(super) fn new(id: GroupId, now: WallMillis, limits: GroupLimits, group: ClassicGroup) -> ClassicUpdate {
        let was = group.state();
        let notes = RebalanceDetails::default();
        let records = Vec::new();
        let responses = Vec::new();
        let timers = Vec::new();
        ClassicUpdate { id, was, now, limits, group, records, responses, timers, notes }
    }

    /// Records an event of a current member in the rebalance history.
    pub(super) fn note(&mut self, cause: RebalanceCause, member_id: &str, reason: Option<&Arc<str>>) {
        if let Some((trigger, read)) = self.group.trigger(cause, member_id, self.now) {
            self.notes.push(trigger, reason, read);
        }
    }

    /// Starts a rebalance unless one is in its join phase; then ends that phase if every member has joined.
    pub(super) fn rebalance(&mut self) {
        match self.group.phase {
            ClassicPhase::PreparingRebalance(_) => self.complete_join_if_all_joined(),
            ClassicPhase::Empty | ClassicPhase::CompletingRebalance | ClassicPhase::Stable => self.prepare_rebalance(),
        }
    }

    /// Starts the join phase.
    pub(super) fn prepare_rebalance(&mut self) {
        self.notes.begins = true;
        if self.group.phase == ClassicPhase::CompletingRebalance {
            self.abandon_assignment();
        }
        self.group.unsynced.clear();
        self.timers.push(TimerChange::Cancel(GroupTimer::PendingSync(self.id.clone())));
        if self.group.phase == ClassicPhase::Empty {
            let delay_ms = self.limits.initial_rebalance_delay_ms;
            let remaining_ms = (self.group.rebalance_timeout_ms() - delay_ms).max(0);
            let delay = InitialDelay { delay_ms, remaining_ms, has_new_member: false };
            self.enter(ClassicPhase::PreparingRebalance(Some(delay)));
            self.set_join_timer(delay_ms);
            return;
        }
        self.enter(ClassicPhase::PreparingRebalance(None));
        if self.group.all_joined() {
            self.complete_join();
        } else {
            self.set_join_timer(self.group.rebalance_timeout_ms());
        }
    }

    /// Ends the join phase if every member has joined and no initial delay is left.
    pub(super) fn complete_join_if_all_joined(&mut self) {
        if self.group.phase == ClassicPhase::PreparingRebalance(None) && self.group.all_joined() {
            self.complete_join();
        }
    }

    /// The timer of the join phase fired.
    pub(super) fn expire_join(&mut self) {
        match self.group.phase {
            ClassicPhase::PreparingRebalance(Some(delay)) if delay.has_new_member && delay.remaining_ms > 0 => {
                let delay_ms = self.limits.initial_rebalance_delay_ms.min(delay.remaining_ms);
                let remaining_ms = (delay.remaining_ms - delay.delay_ms).max(0);
                let delay = InitialDelay { delay_ms, remaining_ms, has_new_member: false };
                self.group.phase = ClassicPhase::PreparingRebalance(Some(delay));
                self.set_join_timer(delay_ms);
            }
            ClassicPhase::PreparingRebalance(_) => self.complete_join(),
            // The timer was set at load time, because the group exceeds a size limit that has since been lowered.
            ClassicPhase::Stable if self.group.members.len() > self.limits.max_size => {
                self.notes.push(RebalanceTrigger::new(RebalanceCause::TooLarge, self.now), None, Vec::new());
                self.prepare_rebalance();
            }
            ClassicPhase::Empty | ClassicPhase::CompletingRebalance | ClassicPhase::Stable => {}
        }
    }

    /// Ends the join phase: the members that joined form the next generation. Static members that did not join remain
    /// until their session expires.
    fn complete_join(&mut self) {
        self.timers.push(TimerChange::Cancel(GroupTimer::Join(self.id.clone())));
        let is_missing = |member: &ClassicMember| member.joining.is_none() && member.instance_id.is_none();
        let missing = self.group.members.iter().filter(|(_, member)| is_missing(member));
        let missing: Vec<MemberId> = missing.map(|(member_id, _)| member_id.clone()).collect();
        for member_id in missing {
            self.note(RebalanceCause::SlowToRejoin, &member_id, None);
            self.remove_member(&member_id);
        }
        let has_leader = self.elect_leader();
        if !has_leader && !self.group.members.is_empty() {
            // Only static members are left, and none of them has rejoined. Wait until they do or their sessions expire.
            self.group.phase = ClassicPhase::PreparingRebalance(None);
            self.set_join_timer(self.group.rebalance_timeout_ms());
            return;
        }
        self.group.generation = next_generation(self.group.generation);
        if has_leader { self.complete_rebalance() } else { self.become_empty() }
    }

    /// Ensures that the leader is a member that has joined. Returns false if no member has joined.
    fn elect_leader(&mut self) -> bool {
        let group = &mut self.group;
        let has_joined = |id: &MemberId| group.members.get(id).is_some_and(|member| member.joining.is_some());
        if group.leader.as_ref().is_some_and(has_joined) {
            return true;
        }
        let first = group.members.ids().find(|id| has_joined(id)).cloned();
        let is_found = first.is_some();
        if is_found {
            group.leader = first;
        }
        is_found
    }

    /// Begins the generation: all members learn its leader, and the leader learns all members.
    fn complete_rebalance(&mut self) {
        self.group.protocol = self.group.vote();
        self.enter(ClassicPhase::CompletingRebalance);
        let member_ids: Vec<MemberId> = self.group.members.ids().cloned().collect();
        for member_id in member_ids {
            let answered = |member: &mut ClassicMember| {
                member.is_new = false;
                member.joining.take()
            };
            if let Some(parked) = self.group.members.change(&member_id, answered).flatten() {
                let joined = self.joined(&member_id);
                self.responses.push((parked, Ok(GroupResponse::JoinGroup(Ok(joined)))));
            }
            self.set_session_timer(&member_id);
            self.group.unsynced.insert(member_id);
        }
        let deadline = after(self.now, self.group.rebalance_timeout_ms());
        self.timers.push(TimerChange::Set(GroupTimer::PendingSync(self.id.clone()), deadline));
    }

    /// Handles the departure of the last member. The empty generation is recorded like any other.
    fn become_empty(&mut self) {
        self.group.protocol = None;
        self.group.leader = None;
        self.enter(ClassicPhase::Empty);
        self.push_group_record();
    }

    /// Drops the assignment in progress. Members that are waiting for it have to rejoin.
    fn abandon_assignment(&mut self) {
        self.notes.has_lost_assignment = true;
        let member_ids: Vec<MemberId> = self.group.members.ids().cloned().collect();
        for member_id in member_ids {
            let abandoned = |member: &mut ClassicMember| {
                member.assignment = Bytes::new();
                member.syncing.take()
            };
            if let Some(parked) = self.group.members.change(&member_id, abandoned).flatten() {
                self.responses.push((parked, Err(ErrorCode::RebalanceInProgress)));
                self.set_session_timer(&member_id);
            }
        }
    }

    /// Removes a member. Its parked requests fail with `UnknownMemberId`, so that the client rejoins if it is still
    /// alive.
    pub(super) fn remove_member(&mut self, member_id: &str) {
        let group = &mut self.group;
        let Some((member_id, member)) = group.members.remove(member_id) else { return };
        if let Some(instance) = &member.instance_id {
            group.instances.remove(instance);
        }
        group.unsynced.remove(&member_id);
        if group.is_leader(&member_id) {
            group.leader = group.members.ids().next().cloned();
        }
        if let Some(parked) = member.joining {
            self.reject_join(parked, ErrorCode::UnknownMemberId, "");
        }
        if let Some(parked) = member.syncing {
            self.responses.push((parked, Err(ErrorCode::UnknownMemberId)));
        }
        self.timers.push(TimerChange::Cancel(GroupTimer::Session(self.id.clone(), member_id)));
    }

    /// Removes a pending member id. Returns false if the id was not pending.
    pub(super) fn remove_pending(&mut self, member_id: &str) -> bool {
        let Some(member_id) = self.group.pending.remove(member_id) else { return false };
        self.timers.push(TimerChange::Cancel(GroupTimer::PendingMember(self.id.clone(), member_id)));
        true
    }

    /// The JoinGroup response for a member of the current generation. The leader's response lists all members.
    pub(super) fn joined(&self, member_id: &MemberId) -> Joined {
        let group = &self.group;
        Joined {
            member_id: member_id.clone(),
            generation: group.generation,
            protocol_type: group.protocol_type.clone(),
            protocol: group.protocol.clone(),
            leader: group.leader.clone().unwrap_or_default(),
            skip_assignment: false,
            members: if group.is_leader(member_id) { group.roster() } else { Vec::new() },
        }
    }

    /// Responds to a join with an error.
    pub(super) fn reject_join(&mut self, id: RequestId, code: ErrorCode, member_id: &str) {
        let refused = JoinRejected { code, member_id: Arc::from(member_id) };
        self.responses.push((id, Ok(GroupResponse::JoinGroup(Err(refused)))));
    }

    /// Restarts the member's session timer.
    pub(super) fn set_session_timer(&mut self, member_id: &MemberId) {
        let Some(member) = self.group.members.get(member_id) else { return };
        let deadline = after(self.now, member.session_timeout_ms);
        let timer = GroupTimer::Session(self.id.clone(), member_id.clone());
        self.timers.push(TimerChange::Set(timer, deadline));
    }

    fn set_join_timer(&mut self, delay_ms: i64) {
        let timer = GroupTimer::Join(self.id.clone());
        self.timers.push(TimerChange::Set(timer, after(self.now, delay_ms)));
    }

    /// Enters a phase, and records the current time as its start.
    pub(super) fn enter(&mut self, phase: ClassicPhase) {
        self.group.phase = phase;
        self.group.since_ms = Some(self.now);
    }

    /// Adds a journal record with the group's current state.
    pub(super) fn push_group_record(&mut self) {
        self.records.push(GroupRecord::ClassicGroup(self.id.clone(), Some(self.group.to_value())));
    }
}
