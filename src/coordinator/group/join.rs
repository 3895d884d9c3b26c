//! JoinGroup: which members may join, and which responses are delayed until the join phase ends (pure).
//!
//! Invariants: every join either gets its response in the decision that handles it, or is parked on its member. A
//! second join from a member completes the first with `RebalanceInProgress`. An instance id belongs to one member at a
//! time; the previous member is fenced.

use super::causes::RebalanceCause;
use super::classic::ClassicPhase;
use super::limits::after;
use super::members::ClassicMember;
use super::requests::{GroupTimer, JoinGroup, MemberId};
use super::table::GroupResponse;
use super::update::ClassicUpdate;
use crate::message::STRING_BYTES_MAX;
use crate::shard::{RequestId, TimerChange};
use ottla_base::error::ErrorCode;

/// How long the first join of a member may be parked. Its client does not know its id yet, and may have given up and
/// joined under another id (`GroupCoordinatorConfig.CLASSIC_GROUP_NEW_MEMBER_JOIN_TIMEOUT_MS`).
const NEW_MEMBER_JOIN_TIMEOUT_MS: i64 = 5 * 60 * 1000;

impl JoinGroup {
    /// True if every string fits in a group record. Requests in the flexible versions can carry longer strings.
    pub(super) fn fits_in_record(&self) -> bool {
        let names = self.protocols.iter().map(|protocol| &*protocol.name);
        let instance = self.instance_id.as_deref();
        [&*self.group, &*self.new_member_id, &*self.client_id, &*self.client_host, &*self.protocol_type]
            .into_iter()
            .chain(instance)
            .chain(names)
            .all(|text| text.len() <= STRING_BYTES_MAX)
    }
}

impl ClassicUpdate {
    /// Handles a JoinGroup request.
    pub(super) fn join(&mut self, request: JoinGroup, id: RequestId) {
        if !self.group.has_capacity_for(&request.member_id, self.limits.max_size) {
            self.remove_member(&request.member_id);
            self.remove_pending(&request.member_id);
            self.reject_join(id, ErrorCode::GroupMaxSizeReached, "");
            return self.complete_join_if_all_joined();
        }
        if !self.group.supports(&request.protocol_type, &request.protocols) {
            return self.reject_join(id, ErrorCode::InconsistentGroupProtocol, &request.member_id);
        }
        if request.member_id.is_empty() {
            self.join_new(request, id);
        } else if request.instance_id.is_none() && self.remove_pending(&request.member_id) {
            self.add_member(request.member_id.clone(), request, id);
        } else if let Err(code) = self.group.member(&request.member_id, request.instance_id.as_deref()) {
            self.reject_join(id, code, &request.member_id);
        } else {
            self.join_known(request, id);
        }
    }

    /// Handles a join without a member id.
    fn join_new(&mut self, request: JoinGroup, id: RequestId) {
        let member_id = request.new_member_id.clone();
        let Some(instance) = &request.instance_id else {
            if !request.takes_member_id_first {
                return self.add_member(member_id, request, id);
            }
            let timer = GroupTimer::PendingMember(self.id.clone(), member_id.clone());
            self.timers.push(TimerChange::Set(timer, after(self.now, request.session_timeout_ms)));
            self.reject_join(id, ErrorCode::MemberIdRequired, &member_id);
            self.group.pending.insert(member_id);
            return;
        };
        match self.group.instances.get(instance).cloned() {
            Some(old_id) => self.replace_static(old_id, request, id),
            None => self.add_member(member_id, request, id),
        }
    }

    /// Handles a join from an existing member of the group.
    fn join_known(&mut self, request: JoinGroup, id: RequestId) {
        let Some(member) = self.group.members.get(&request.member_id) else { return };
        let is_unchanged = member.protocols == request.protocols;
        let is_current = match self.group.phase {
            ClassicPhase::Empty | ClassicPhase::PreparingRebalance(_) => false,
            // The response to its previous join may have been lost.
            ClassicPhase::CompletingRebalance => is_unchanged,
            // A leader that rejoins wants to compute a new assignment, for reasons that its metadata may not show.
            ClassicPhase::Stable => is_unchanged && !self.group.is_leader(&request.member_id),
        };
        if is_current {
            let joined = self.joined(&request.member_id);
            self.responses.push((id, Ok(GroupResponse::JoinGroup(Ok(joined)))));
            return;
        }
        let member_id = request.member_id.clone();
        match self.group.phase {
            ClassicPhase::PreparingRebalance(_) => self.notes.awaited = self.group.label(&member_id),
            _ => self.note(self.group.cause_of_rejoin(&request), &member_id, request.reason.as_ref()),
        }
        self.rejoin(&member_id, request, id);
        self.rebalance();
    }

    fn add_member(&mut self, member_id: MemberId, request: JoinGroup, id: RequestId) {
        let group = &mut self.group;
        if let ClassicPhase::PreparingRebalance(Some(delay)) = &mut group.phase {
            delay.has_new_member = true;
        }
        if group.members.is_empty() {
            group.protocol_type = Some(request.protocol_type.clone());
        }
        if group.leader.is_none() {
            group.leader = Some(member_id.clone());
        }
        if let Some(instance) = &request.instance_id {
            group.instances.insert(instance.clone(), member_id.clone());
        }
        self.notes.liveness_evidence = Some(request.liveness_evidence(&member_id));
        group.members.insert(member_id.clone(), ClassicMember::joining(request, id));
        self.note(RebalanceCause::Joined, &member_id, None);
        let timer = GroupTimer::Session(self.id.clone(), member_id);
        self.timers.push(TimerChange::Set(timer, after(self.now, NEW_MEMBER_JOIN_TIMEOUT_MS)));
        self.rebalance();
    }

    /// Parks the join of a member.
    fn rejoin(&mut self, member_id: &MemberId, request: JoinGroup, id: RequestId) {
        let earlier = self.group.members.change(member_id, |member| member.rejoin(request, id));
        if let Some(earlier) = earlier.flatten() {
            self.reject_join(earlier, ErrorCode::RebalanceInProgress, member_id);
        }
    }

    /// Handles the restart of a static member, which takes over its previous membership under a new id (KIP-345).
    fn replace_static(&mut self, old_id: MemberId, request: JoinGroup, id: RequestId) {
        let new_id = request.new_member_id.clone();
        let old_leader = self.group.leader.clone();
        let takes_skip_assignment = request.takes_skip_assignment;
        self.note(RebalanceCause::StaticReplaced, &old_id, None);
        self.notes.liveness_evidence = Some(request.liveness_evidence(&new_id));
        self.rename_static(&old_id, &new_id);
        self.rejoin(&new_id, request, id);
        self.set_session_timer(&new_id);
        match self.group.phase {
            ClassicPhase::Stable if self.group.vote() == self.group.protocol => {
                self.group.members.change(&new_id, |member| member.joining = None);
                self.push_group_record();
                let mut joined = self.joined(&new_id);
                if takes_skip_assignment {
                    joined.skip_assignment = self.group.is_leader(&new_id);
                } else {
                    // The client must not consider itself the leader, or it would compute an assignment that is not
                    // used.
                    joined.leader = old_leader.unwrap_or_default();
                    joined.members = Vec::new();
                }
                self.responses.push((id, Ok(GroupResponse::JoinGroup(Ok(joined)))));
            }
            // The leader may already be computing an assignment for the old id.
            ClassicPhase::Stable | ClassicPhase::CompletingRebalance => self.prepare_rebalance(),
            // An empty group has no static members, so `Empty` cannot occur here.
            ClassicPhase::PreparingRebalance(_) | ClassicPhase::Empty => self.complete_join_if_all_joined(),
        }
    }

    /// Transfers a static membership to `new_id`, and fences any requests that are parked under `old_id`.
    fn rename_static(&mut self, old_id: &MemberId, new_id: &MemberId) {
        let group = &mut self.group;
        let Some((_, mut member)) = group.members.remove(old_id) else { return };
        let joining = member.joining.take();
        let syncing = member.syncing.take();
        member.is_new = false;
        if let Some(instance) = &member.instance_id {
            group.instances.insert(instance.clone(), new_id.clone());
        }
        if group.unsynced.remove(old_id).is_some() {
            group.unsynced.insert(new_id.clone());
        }
        if group.is_leader(old_id) {
            group.leader = Some(new_id.clone());
        }
        group.members.insert(new_id.clone(), member);
        if let Some(parked) = joining {
            self.reject_join(parked, ErrorCode::FencedInstanceId, old_id);
        }
        if let Some(parked) = syncing {
            self.responses.push((parked, Err(ErrorCode::FencedInstanceId)));
        }
        self.timers.push(TimerChange::Cancel(GroupTimer::Session(self.id.clone(), old_id.clone())));
    }
}
