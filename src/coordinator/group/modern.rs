//! What the groups have in common whose coordinator assigns: one decision about one of them (pure).
//!
//! Invariant: an update changes its own copy of the group, by the records that it writes, as the replay does.

use super::consumer::record::MemberKey;
use super::limits::{after, group_settings};
use super::record::GroupRecord;
use super::requests::{GroupAnswer, GroupId, GroupState, GroupTimer, InstanceId, MemberId};
use super::types::Group;
use super::update::ClassicUpdate;
use super::{GroupShard, SoftGroup};
use crate::shard::{Decision, DecisionContext, RequestId, TimerChange};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::WallMillis;
use ottla_config::GroupSettings;

/// True for a name of nothing but spaces, which stands for none; as Java's `trim` sees it.
pub(super) fn is_blank(name: &str) -> bool {
    name.bytes().all(|byte| byte <= b' ')
}

/// A group whose coordinator assigns.
pub(super) trait ModernGroup: Clone {
    /// Applies one record of the group.
    fn replay(&mut self, record: &GroupRecord);
    fn state(&self) -> GroupState;
    fn into_group(self) -> Group;
}

/// Collects the changes of one decision about a group: its next state, records, answers and timers.
pub(super) struct ModernUpdate<'a, G> {
    pub(super) context: DecisionContext<'a>,
    pub(super) id: GroupId,
    pub(super) settings: GroupSettings,
    /// The state before the first record. To know it costs a look at every member, and most heartbeats change nothing.
    was: Option<GroupState>,
    /// The group as it will be.
    pub(super) group: G,
    /// The group is a classic one from now on.
    pub(super) downgraded: Option<ClassicUpdate>,
    pub(super) records: Vec<GroupRecord>,
    pub(super) answers: Vec<(RequestId, Result<GroupAnswer, ErrorCode>)>,
    pub(super) timers: Vec<TimerChange<GroupTimer>>,
    /// What the journal does not keep has changed.
    pub(super) has_changed: bool,
}

impl<'a, G: ModernGroup> ModernUpdate<'a, G> {
    /// Begins an update of the group called `id`, whose state is `group`.
    pub(super) fn new(context: &DecisionContext<'a>, id: GroupId, group: G) -> ModernUpdate<'a, G> {
        let settings = group_settings(context, &id);
        ModernUpdate {
            context: *context,
            id,
            settings,
            was: None,
            group,
            downgraded: None,
            records: Vec::new(),
            answers: Vec::new(),
            timers: Vec::new(),
            has_changed: false,
        }
    }

    pub(super) fn into_decision(mut self) -> Decision<GroupShard> {
        let next = match self.downgraded {
            Some(classic) => {
                self.records.extend(classic.records);
                self.answers.extend(classic.answers);
                self.timers.extend(classic.timers);
                Some(Group::Classic(classic.group))
            }
            None => (self.has_changed || !self.records.is_empty()).then(|| self.group.into_group()),
        };
        let next = next.map(|group| SoftGroup { id: self.id, was: self.was.unwrap_or_else(|| group.state()), group });
        Decision { records: self.records, next, answers: self.answers, timers: self.timers, ..Decision::nothing() }
    }

    /// Answers one request, and takes the changes into effect.
    pub(super) fn answer(mut self, id: RequestId, answer: Result<GroupAnswer, ErrorCode>) -> Decision<GroupShard> {
        self.answers.push((id, answer));
        self.into_decision()
    }

    /// Changes the group by one record.
    pub(super) fn write(&mut self, record: GroupRecord) {
        self.was.get_or_insert_with(|| self.group.state());
        self.group.replay(&record);
        self.records.push(record);
    }

    pub(super) fn key(&self, member_id: &MemberId) -> MemberKey {
        MemberKey { group: self.id.clone(), member_id: member_id.clone() }
    }

    /// The error of a member that the group does not have; the sentence is Kafka's.
    pub(super) fn unknown_member(&self, member_id: &str) -> ApiError {
        let message = format!("Member {member_id} is not a member of group {}.", self.id);
        ApiError::new(ErrorCode::UnknownMemberId, message)
    }

    /// Refuses a member that names an instance which another one is. The sentence is Kafka's.
    pub(super) fn check_owner(
        &self,
        instance: &InstanceId,
        owner: &MemberId,
        member_id: &MemberId,
    ) -> Result<(), ApiError> {
        if owner == member_id {
            return Ok(());
        }
        let message = format!("Static member {member_id} with instance id {instance} was fenced by member {owner}.");
        Err(ApiError::new(ErrorCode::FencedInstanceId, message))
    }

    /// Starts the session of a member anew.
    pub(super) fn start_session(&mut self, member_id: &MemberId, timeout_ms: i32) {
        let timer = GroupTimer::Session(self.id.clone(), member_id.clone());
        self.timers.push(TimerChange::Set(timer, after(self.context.now, timeout_ms)));
    }

    /// True if targets that were computed at `assigned_ms` may not be computed again yet. 0 lets the next computation
    /// not wait.
    pub(super) fn is_early(&self, assigned_ms: WallMillis, interval_ms: i32) -> bool {
        assigned_ms != 0 && (0..i64::from(interval_ms)).contains(&self.context.now.saturating_sub(assigned_ms))
    }
}

/// Decides a change of a group. If it is refused, nothing of it is left.
pub(super) fn change<'a, G: ModernGroup, T>(
    update: Result<ModernUpdate<'a, G>, ApiError>,
    id: RequestId,
    change: impl FnOnce(&mut ModernUpdate<'a, G>) -> Result<T, ApiError>,
    answer: fn(Result<T, ApiError>) -> GroupAnswer,
) -> Decision<GroupShard> {
    let changed = update.and_then(|mut update| change(&mut update).map(|outcome| (update, outcome)));
    match changed {
        Ok((update, outcome)) => update.answer(id, Ok(answer(Ok(outcome)))),
        Err(refused) => Decision::answer(id, answer(Err(refused))),
    }
}

/// The error of a static member that the group does not have; the sentence is Kafka's.
pub(super) fn unknown_instance(instance: &str) -> ApiError {
    ApiError::new(ErrorCode::UnknownMemberId, format!("Instance id {instance} is unknown."))
}

/// The error of a group that is not there, or is of another type.
pub(super) fn not_found(message: String) -> ApiError {
    ApiError::new(ErrorCode::GroupIdNotFound, message)
}
