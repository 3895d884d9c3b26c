//! Converts the update of one group into a decision of its shard (pure).

use super::GroupShard;
use super::causes::RebalanceDetails;
use super::modern::update::ModernUpdate;
use super::modern::{GroupKind, ModernGroup};
use super::requests::{GroupId, GroupState};
use super::table::GroupResponse;
use super::types::Group;
use super::update::ClassicUpdate;
use crate::shard::{Decision, RequestId};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::WallMillis;

/// The next state of one group.
pub struct GroupSoftState {
    pub(super) id: GroupId,
    /// The group's state before the decision.
    pub(super) was: GroupState,
    pub(super) group: Group,
    /// The time of the decision.
    pub(super) now: WallMillis,
    pub(super) notes: RebalanceDetails,
}

impl ClassicUpdate {
    pub(super) fn into_decision(self) -> Decision<GroupShard> {
        let group = Group::Classic(self.group);
        let next = Some(GroupSoftState { id: self.id, was: self.was, group, now: self.now, notes: self.notes });
        Decision { records: self.records, next, answers: self.responses, timers: self.timers, ..Decision::nothing() }
    }
}

impl<K: GroupKind> ModernUpdate<'_, K>
where
    Group: From<ModernGroup<K>>,
{
    pub(super) fn into_decision(mut self) -> Decision<GroupShard> {
        let now = self.context.now;
        let notes = self.take_details();
        let next = match self.downgraded {
            Some(classic) => {
                self.records.extend(classic.records);
                self.responses.extend(classic.responses);
                self.timers.extend(classic.timers);
                Some(Group::Classic(classic.group))
            }
            None => {
                let has_changed = self.has_changed || !self.records.is_empty() || !notes.triggers.is_empty();
                has_changed.then(|| Group::from(self.group))
            }
        };
        let next = next.map(|group| GroupSoftState {
            id: self.id,
            was: self.was.unwrap_or_else(|| group.state()),
            group,
            now,
            notes,
        });
        Decision { records: self.records, next, answers: self.responses, timers: self.timers, ..Decision::nothing() }
    }

    /// Responds to one request, and returns the decision that applies the changes.
    pub(super) fn respond(mut self, id: RequestId, response: Result<GroupResponse, ErrorCode>) -> Decision<GroupShard> {
        self.responses.push((id, response));
        self.into_decision()
    }
}

/// Decides a change to a group. A rejected change has no effect.
pub(super) fn change<'a, K: GroupKind, T>(
    update: Result<ModernUpdate<'a, K>, ApiError>,
    id: RequestId,
    change: impl FnOnce(&mut ModernUpdate<'a, K>) -> Result<T, ApiError>,
    response: fn(Result<T, ApiError>) -> GroupResponse,
) -> Decision<GroupShard>
where
    Group: From<ModernGroup<K>>,
{
    let changed = update.and_then(|mut update| change(&mut update).map(|outcome| (update, outcome)));
    match changed {
        Ok((update, outcome)) => update.respond(id, Ok(response(Ok(outcome)))),
        Err(refused) => Decision::answer(id, response(Err(refused))),
    }
}

/// The error for a group that does not exist or has another type.
pub(super) fn not_found(message: String) -> ApiError {
    ApiError::new(ErrorCode::GroupIdNotFound, message)
}
