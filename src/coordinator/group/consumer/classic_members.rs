//! Members of a consumer group that use the classic protocol: JoinGroup, SyncGroup, Heartbeat and LeaveGroup (pure).
//!
//! Such a member sees its member epoch as the generation, and receives its assignment from the coordinator instead of a
//! leader. Whenever its assignment or epoch has to change, it is told that the group is rebalancing, and it rejoins.
//!
//! Invariant: a response never waits for other members.

use std::sync::Arc;

use super::member::MemberState;
use super::record::{ClassicMemberMetadata, ClassicProtocolValue, ConsumerMemberValue};
use super::{ConsumerMember, ConsumerUpdate};
use crate::group::causes::RebalanceCause;
use crate::group::embedded::{self, CONSUMER_PROTOCOL, ConsumerSubscription};
use crate::group::limits::after;
use crate::group::requests::{
    GroupHeartbeat, GroupTimer, InstanceId, JoinGroup, JoinRejected, Joined, LeaveGroup, Leaving, Left, MemberId,
    Protocol, SyncGroup, Synced,
};
use crate::message::{NullableStruct, RecordValue};
use crate::shard::TimerChange;
use ottla_base::error::{ApiError, ErrorCode};

impl ConsumerUpdate<'_> {
    /// Handles a JoinGroup request. The response is immediate.
    pub(in crate::group) fn join(&mut self, request: &JoinGroup) -> Result<Joined, JoinRejected> {
        // Unlike a classic group, a consumer group does not echo the id of a member that it rejects.
        let refuse = |code| JoinRejected { code, member_id: "".into() };
        let is_new = request.member_id.is_empty();
        self.check_join(request).map_err(refuse)?;
        if is_new && request.instance_id.is_none() && request.takes_member_id_first {
            return Err(JoinRejected { code: ErrorCode::MemberIdRequired, member_id: request.new_member_id.clone() });
        }
        let member_id = if is_new { &request.new_member_id } else { &request.member_id };
        self.join_as(request, member_id).map_err(|refused| refuse(refused.code))
    }

    fn check_join(&self, request: &JoinGroup) -> Result<(), ErrorCode> {
        if self.context.config.broker().group_consumer_migration_policy.eq_ignore_ascii_case("disabled") {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let size_max = self.context.config.broker().group_consumer_max_size;
        self.check_size(&request.member_id, request.instance_id.as_ref(), size_max).map_err(|refused| refused.code)?;
        let is_common = |offered: &Protocol| {
            let mut classic = self.group.members.values().filter_map(ConsumerMember::classic);
            classic.all(|member| member.protocols.iter().any(|protocol| protocol.name == offered.name))
        };
        let is_supported = &*request.protocol_type == CONSUMER_PROTOCOL && request.protocols.iter().any(is_common);
        if is_supported { Ok(()) } else { Err(ErrorCode::InconsistentGroupProtocol) }
    }

    fn join_as(&mut self, request: &JoinGroup, member_id: &MemberId) -> Result<Joined, ApiError> {
        let first = request.protocols.first().ok_or(ErrorCode::InconsistentGroupProtocol)?;
        let (_, subscription) = ConsumerSubscription::decode_from_client(&first.metadata)
            .map_err(|_| ErrorCode::InconsistentGroupProtocol)?;
        let instance = request.instance_id.as_ref();
        if request.member_id.is_empty() {
            self.take_over(member_id, instance, |before| Some(before.progress.inherited()))?;
        } else {
            self.check_instance(member_id, instance)?;
        }
        let owned = embedded::with_ids(self.context.image, &subscription.owned);
        let metadata = member_metadata(request, subscription, self.group.members.get(member_id));
        let is_new = !self.group.members.contains_key(member_id);
        let has_new_subscription = self.update_member(member_id, metadata);
        if is_new || has_new_subscription {
            let cause = if is_new { RebalanceCause::Joined } else { RebalanceCause::SubscriptionChanged };
            self.note(cause, member_id, None);
        }
        self.notes.liveness_evidence = Some(request.liveness_evidence(member_id));
        self.remove_unused_regexes();
        self.raise_epoch(has_new_subscription);
        self.assign();
        self.reconcile(member_id, Some(&owned), has_new_subscription);
        self.start_session(member_id);
        self.cancel(GroupTimer::Rejoin(self.id.clone(), member_id.clone()));
        if self.group.own.soft.rejoining.remove(member_id).is_some() {
            self.has_changed = true;
        }
        let deadline = after(self.context.now, request.rebalance_timeout_ms);
        self.timers.push(TimerChange::Set(GroupTimer::Sync(self.id.clone(), member_id.clone()), deadline));
        let generation = self.group.member(member_id)?.progress.epoch;
        // The member may have replaced the last member that used the new protocol.
        self.downgrade_if_classic(false);
        Ok(Joined {
            member_id: member_id.clone(),
            generation,
            protocol_type: Some(CONSUMER_PROTOCOL.into()),
            protocol: Some(first.name.clone()),
            leader: "".into(),
            skip_assignment: false,
            members: Vec::new(),
        })
    }

    fn cancel(&mut self, timer: GroupTimer) {
        self.timers.push(TimerChange::Cancel(timer));
    }

    /// Looks up a member that uses the classic protocol, and validates its member id and instance id.
    fn classic_member(
        &self,
        member_id: &MemberId,
        instance: Option<&InstanceId>,
    ) -> Result<(&ConsumerMember, &ClassicMemberMetadata), ErrorCode> {
        self.check_instance(member_id, instance).map_err(|refused| refused.code)?;
        let member = self.group.member(member_id)?;
        Ok((member, member.classic().ok_or(ErrorCode::UnknownMemberId)?))
    }

    /// Handles a SyncGroup request.
    pub(in crate::group) fn sync(&mut self, request: &SyncGroup) -> Result<Synced, ErrorCode> {
        let (member, classic) = self.classic_member(&request.member_id, request.instance_id.as_ref())?;
        let progress = &member.progress;
        if request.generation != progress.epoch {
            return Err(ErrorCode::IllegalGeneration);
        }
        let first = classic.protocols.first().ok_or(ErrorCode::InconsistentGroupProtocol)?;
        let is_type_wrong = request.protocol_type.as_deref().is_some_and(|name| name != CONSUMER_PROTOCOL);
        if is_type_wrong || request.protocol.as_ref().is_some_and(|name| *name != first.name) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        if self.group.assignment_epoch > progress.epoch && progress.state != MemberState::Unrevoked {
            self.await_rejoin(&request.member_id);
            return Err(ErrorCode::RebalanceInProgress);
        }
        let version = ConsumerSubscription::decode_from_client(&first.metadata).map_or(0, |(version, _)| version);
        let assignment = embedded::assignment(self.context.image, &progress.assigned, version);
        let protocol = Some(first.name.clone());
        self.cancel(GroupTimer::Sync(self.id.clone(), request.member_id.clone()));
        self.start_session(&request.member_id);
        Ok(Synced { protocol_type: Some(CONSUMER_PROTOCOL.into()), protocol, assignment })
    }

    /// Handles a Heartbeat request.
    pub(in crate::group) fn classic_heartbeat(&mut self, request: &GroupHeartbeat) -> Result<(), ErrorCode> {
        let (member, _) = self.classic_member(&request.member_id, request.instance_id.as_ref())?;
        let progress = &member.progress;
        if request.generation != progress.epoch {
            return Err(ErrorCode::IllegalGeneration);
        }
        let is_free = |partition| self.group.own.owners.get(partition).is_none_or(|owner| *owner == request.member_id);
        let has_changes = match progress.state {
            MemberState::Unrevoked => true,
            _ if self.group.assignment_epoch > progress.epoch => true,
            MemberState::Unreleased => {
                let target = self.group.target(&request.member_id);
                target.iter().all(|partition| progress.assigned.contains_key(partition) || is_free(partition))
            }
            MemberState::Stable | MemberState::Unknown => false,
        };
        self.start_session(&request.member_id);
        if !has_changes {
            return Ok(());
        }
        self.await_rejoin(&request.member_id);
        Err(ErrorCode::RebalanceInProgress)
    }

    /// Starts the rejoin timer. A member must rejoin within its rebalance timeout, counted from the first time that it
    /// was told to.
    fn await_rejoin(&mut self, member_id: &MemberId) {
        let Some(member) = self.group.members.get(member_id) else { return };
        let deadline = after(self.context.now, member.metadata.rebalance_timeout_ms);
        if self.group.own.soft.rejoining.insert(member_id.clone()).is_none() {
            self.has_changed = true;
            self.timers.push(TimerChange::Set(GroupTimer::Rejoin(self.id.clone(), member_id.clone()), deadline));
        }
    }

    /// Handles a LeaveGroup request, which an administrator may send for members of either protocol.
    pub(in crate::group) fn leave_group(&mut self, request: LeaveGroup) -> Vec<Left> {
        let mut gone = Vec::new();
        let left = request.members.into_iter().map(|leaving| {
            let code = match self.leaving_member(&leaving) {
                Ok(member_id) => {
                    let member = self.group.members.get(&leaving.member_id);
                    let member = member.filter(|member| member.classic().is_some());
                    let is_own = member.is_some_and(|member| member.metadata.client_id == request.client_id);
                    let reason = leaving.reason.as_ref();
                    self.note(RebalanceCause::from_leave(leaving.reason.as_deref(), is_own), &member_id, reason);
                    gone.push(member_id);
                    ErrorCode::None
                }
                Err(code) => code,
            };
            Left { member_id: leaving.member_id, instance_id: leaving.instance_id, code }
        });
        let left = left.collect();
        gone.sort_unstable();
        gone.dedup();
        self.fence_members(&gone);
        left
    }

    fn leaving_member(&self, leaving: &Leaving) -> Result<MemberId, ErrorCode> {
        let Some(instance) = &leaving.instance_id else {
            return self.group.member(&leaving.member_id).map(|_| leaving.member_id.clone());
        };
        let owner = self.group.instances.get(instance).ok_or(ErrorCode::UnknownMemberId)?;
        if !leaving.member_id.is_empty() {
            self.check_instance(&leaving.member_id, Some(instance)).map_err(|refused| refused.code)?;
        }
        Ok(owner.clone())
    }
}

/// Builds a member's metadata from its JoinGroup request.
fn member_metadata(
    request: &JoinGroup,
    subscription: ConsumerSubscription,
    before: Option<&ConsumerMember>,
) -> ConsumerMemberValue {
    let classic = classic_metadata(request.session_timeout_ms, &request.protocols);
    let mut topics = subscription.topics;
    topics.sort_unstable();
    topics.dedup();
    ConsumerMemberValue {
        instance_id: request.instance_id.clone(),
        rack_id: subscription.rack_id,
        client_id: request.client_id.clone(),
        client_host: request.client_host.clone(),
        topics,
        regex: None,
        rebalance_timeout_ms: request.rebalance_timeout_ms,
        assignor: before.and_then(|member| member.metadata.assignor.clone()),
        classic: NullableStruct(Some(classic)),
    }
}

/// Converts a member's classic protocol metadata to the form that a consumer group stores.
pub(super) fn classic_metadata(session_timeout_ms: i32, protocols: &[Protocol]) -> ClassicMemberMetadata {
    let protocol =
        |offered: &Protocol| ClassicProtocolValue { name: offered.name.clone(), metadata: offered.metadata.clone() };
    ClassicMemberMetadata { session_timeout_ms, protocols: protocols.iter().map(protocol).collect() }
}

/// The name of the first protocol that every member offers.
pub(super) fn common_protocol(members: &[&ClassicMemberMetadata]) -> Option<Arc<str>> {
    let offers = |member: &ClassicMemberMetadata, name: &Arc<str>| member.protocols.iter().any(|at| at.name == *name);
    let mut names = members.first()?.protocols.iter().map(|protocol| &protocol.name);
    names.find(|name| members.iter().all(|member| offers(member, name))).cloned()
}
