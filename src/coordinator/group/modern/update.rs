//! One update of a consumer, share or streams group: members join, are replaced, receive target assignments and leave
//! (pure).
//!
//! Invariant: an update changes its own copy of the group through the records that it writes, as replay does. The error
//! messages match Kafka's, because clients log them.

use super::{GroupKind, LEAVING_STATIC, MemberOf, ModernGroup};
use crate::group::causes::{RebalanceCause, RebalanceDetails};
use crate::group::consumer::record::{MemberKey, TargetEpochValue};
use crate::group::limits::{after, group_settings};
use crate::group::record::GroupRecord;
use crate::group::requests::{GroupId, GroupState, GroupTimer, InstanceId, MemberId};
use crate::group::table::GroupResponse;
use crate::group::update::ClassicUpdate;
use crate::shard::{DecisionContext, RequestId, TimerChange};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_config::GroupSettings;

/// Collects the changes of one decision about a group: its next state, records, responses and timers.
pub(in crate::group) struct ModernUpdate<'a, K: GroupKind> {
    pub(in crate::group) context: DecisionContext<'a>,
    pub(in crate::group) id: GroupId,
    pub(in crate::group) settings: GroupSettings,
    /// The group's state before the first record. It is computed only when that record is written, because the
    /// computation visits every member.
    pub(in crate::group) was: Option<GroupState>,
    /// The group as it will be after the update.
    pub(in crate::group) group: ModernGroup<K>,
    /// Set if this update converts the group to a classic group.
    pub(in crate::group) downgraded: Option<ClassicUpdate>,
    pub(in crate::group) records: Vec<GroupRecord>,
    pub(in crate::group) responses: Vec<(RequestId, Result<GroupResponse, ErrorCode>)>,
    pub(in crate::group) timers: Vec<TimerChange<GroupTimer>>,
    /// True if soft state, which the journal does not store, has changed.
    pub(in crate::group) has_changed: bool,
    pub(in crate::group) notes: RebalanceDetails,
    /// The group epoch and the hash of the topics before the update.
    pub(super) initial_epoch_hash: (i32, i64),
}

impl<'a, K: GroupKind> ModernUpdate<'a, K> {
    /// Begins an update of the group called `id`, whose state is `group`.
    pub(in crate::group) fn new(
        context: &DecisionContext<'a>,
        id: GroupId,
        group: ModernGroup<K>,
    ) -> ModernUpdate<'a, K> {
        let settings = group_settings(context, &id);
        ModernUpdate {
            context: *context,
            id,
            settings,
            was: None,
            initial_epoch_hash: (group.epoch, group.metadata_hash),
            group,
            downgraded: None,
            records: Vec::new(),
            responses: Vec::new(),
            timers: Vec::new(),
            has_changed: false,
            notes: RebalanceDetails::default(),
        }
    }

    /// Applies one record to the group, and adds it to the records to append.
    pub(in crate::group) fn write(&mut self, record: GroupRecord) {
        self.was.get_or_insert_with(|| self.group.state());
        self.group.replay(&record);
        self.records.push(record);
    }

    pub(in crate::group) fn key(&self, member_id: &MemberId) -> MemberKey {
        MemberKey { group: self.id.clone(), member_id: member_id.clone() }
    }

    /// Returns the member with this id, or the error for an unknown member.
    pub(in crate::group) fn known_member(&self, member_id: &str) -> Result<&MemberOf<K>, ApiError> {
        let message = || format!("Member {member_id} is not a member of group {}.", self.id);
        self.group.member(member_id).map_err(|code| ApiError::new(code, message()))
    }

    /// Rejects a new member if the group already has `size_max` members.
    pub(in crate::group) fn check_size(
        &self,
        member_id: &MemberId,
        instance: Option<&InstanceId>,
        size_max: i32,
    ) -> Result<(), ApiError> {
        let is_in = self.group.members.contains_key(member_id)
            || instance.is_some_and(|instance| self.group.instances.contains_key(instance));
        if is_in || self.group.members.len() < usize::try_from(size_max).unwrap_or(0) {
            return Ok(());
        }
        let message = format!("The {} group has reached its maximum capacity of {size_max} members.", K::TYPE.name());
        Err(ApiError::new(ErrorCode::GroupMaxSizeReached, message))
    }

    /// The error for a member that sent `epoch` while its stored epoch is `known`. `more` is appended to the first
    /// sentence of the message.
    pub(in crate::group) fn fenced(epoch: i32, known: i32, more: &str) -> ApiError {
        let group_type = K::TYPE.name();
        let differs = if epoch > known { "greater" } else { "smaller" };
        let message = format!(
            "The {group_type} group member has a {differs} member epoch ({epoch}) than the one known by the group \
             coordinator ({known}){more}. The member must abandon all its partitions and rejoin."
        );
        ApiError::new(ErrorCode::FencedMemberEpoch, message)
    }

    /// Rejects a member whose instance id is unknown or belongs to another member.
    pub(in crate::group) fn check_instance(
        &self,
        member_id: &MemberId,
        instance: Option<&InstanceId>,
    ) -> Result<(), ApiError> {
        let Some(instance) = instance else { return Ok(()) };
        match self.group.instances.get(instance) {
            Some(owner) if owner == member_id => Ok(()),
            Some(owner) => {
                let message =
                    format!("Static member {member_id} with instance id {instance} was fenced by member {owner}.");
                Err(ApiError::new(ErrorCode::FencedInstanceId, message))
            }
            None => Err(ApiError::new(ErrorCode::UnknownMemberId, format!("Instance id {instance} is unknown."))),
        }
    }

    /// Lets a joining static member replace the member with the same instance id, if there is one. It inherits that
    /// member's metadata, its target assignment, and the progress that `inherit` returns. `inherit` returns `None` if
    /// the existing member has not left.
    pub(in crate::group) fn take_over(
        &mut self,
        member_id: &MemberId,
        instance: Option<&InstanceId>,
        inherit: impl FnOnce(&MemberOf<K>) -> Option<K::Progress>,
    ) -> Result<(), ApiError> {
        let Some((instance, owner)) = instance.and_then(|instance| self.group.instances.get_key_value(instance)) else {
            return Ok(());
        };
        let before = self.group.member(owner)?;
        let Some(progress) = inherit(before) else {
            if owner == member_id {
                // The member is retrying its join because the response was lost.
                return Ok(());
            }
            let message = format!(
                "Static member {member_id} with instance id {instance} cannot join the group because the instance id \
                 is owned by {owner} member."
            );
            return Err(ApiError::new(ErrorCode::UnreleasedInstanceId, message));
        };
        let metadata = (*before.metadata).clone();
        let target = self.group.target(owner);
        let owner = owner.clone();
        if K::epoch_of(&before.progress) != LEAVING_STATIC {
            self.note(RebalanceCause::StaticReplaced, &owner, None);
        }
        self.remove_member(&owner);
        self.write(K::member_record(self.key(member_id), Some(metadata)));
        self.write(K::target_record(self.key(member_id), Some(&target)));
        self.set_assignment(member_id, &progress);
        Ok(())
    }

    /// Stores a member's current assignment.
    pub(in crate::group) fn set_assignment(&mut self, member_id: &MemberId, progress: &K::Progress) {
        self.write(K::progress_record(self.key(member_id), Some(progress)));
    }

    /// Stores a member's next step towards its target, and starts or cancels its revocation timer.
    pub(in crate::group) fn advance(&mut self, member_id: &MemberId, progress: &K::Progress) {
        let timeout_ms = |group: &ModernGroup<K>| group.members.get(member_id).and_then(K::revocation_timeout_ms);
        let was_revoking = timeout_ms(&self.group).is_some();
        self.set_assignment(member_id, progress);
        let timer = GroupTimer::Revocation(self.id.clone(), member_id.clone());
        match timeout_ms(&self.group) {
            Some(timeout_ms) => self.timers.push(TimerChange::Set(timer, after(self.context.now, timeout_ms))),
            None if was_revoking => {
                self.timers.push(TimerChange::Cancel(timer));
                self.notes.awaited = self.group.label(member_id);
            }
            None => {}
        }
    }

    /// Restarts a member's session timer.
    pub(in crate::group) fn start_session(&mut self, member_id: &MemberId) {
        let Some(member) = self.group.members.get(member_id) else { return };
        let deadline = after(self.context.now, K::session_timeout_ms(member, &self.settings));
        self.timers.push(TimerChange::Set(GroupTimer::Session(self.id.clone(), member_id.clone()), deadline));
    }

    /// True if the group has a new epoch, and its targets were computed at least `interval_ms` ago.
    pub(in crate::group) fn is_assignment_due(&self, interval_ms: i32) -> bool {
        let ModernGroup { epoch, assignment_epoch, assigned_ms, .. } = self.group;
        let since_ms = self.context.now.saturating_sub(assigned_ms);
        epoch > assignment_epoch && (assigned_ms == 0 || !(0..i64::from(interval_ms)).contains(&since_ms))
    }

    /// Stores the targets of the group's epoch, given in the order of the members.
    pub(in crate::group) fn set_targets(&mut self, targets: Vec<K::Target>) {
        let member_ids: Vec<MemberId> = self.group.members.keys().cloned().collect();
        for (member_id, target) in member_ids.iter().zip(targets) {
            *self.notes.moved.get_or_insert(0) += K::gained(&self.group.target(member_id), &target);
            if self.group.targets.get(member_id).is_none_or(|before| **before != target) {
                self.write(K::target_record(self.key(member_id), Some(&target)));
            }
        }
        let value = TargetEpochValue { epoch: self.group.epoch, assigned_ms: self.context.now };
        self.write(K::target_epoch_record(self.id.clone(), Some(value)));
    }

    /// The member that has to leave because this timer fired.
    pub(super) fn expired_member(&self, timer: &GroupTimer) -> Option<MemberId> {
        let (GroupTimer::Session(_, member_id)
        | GroupTimer::Revocation(_, member_id)
        | GroupTimer::Rejoin(_, member_id)
        | GroupTimer::Sync(_, member_id)) = timer
        else {
            return None;
        };
        let member = self.group.members.get(member_id)?;
        let is_own = K::MEMBER_TIMERS.iter().any(|own| own(self.id.clone(), member_id.clone()) == *timer);
        let has_revoked = matches!(timer, GroupTimer::Revocation(..)) && K::revocation_timeout_ms(member).is_none();
        (is_own && !has_revoked).then(|| member_id.clone())
    }

    /// Writes the tombstones of a member and cancels its timers.
    pub(in crate::group) fn remove_member(&mut self, member_id: &MemberId) {
        self.write(K::progress_record(self.key(member_id), None));
        self.write(K::target_record(self.key(member_id), None));
        self.write(K::member_record(self.key(member_id), None));
        let timers = K::MEMBER_TIMERS.iter().map(|timer| timer(self.id.clone(), member_id.clone()));
        self.timers.extend(timers.map(TimerChange::Cancel));
        self.group.own.forget(member_id);
    }

    /// Resets the assignment interval once the last member has left, so that the next member to join does not have to
    /// wait for it.
    pub(in crate::group) fn reset_interval_if_empty(&mut self) {
        if self.group.members.is_empty() {
            let value = TargetEpochValue { epoch: self.group.epoch, assigned_ms: 0 };
            self.write(K::target_epoch_record(self.id.clone(), Some(value)));
        }
    }
}
