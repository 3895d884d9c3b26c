//! The shard's handlers for streams group requests (pure).

use super::messages::StreamsGroupHeartbeat;
use super::{StreamsGroup, StreamsUpdate};
use crate::group::decisions::{change, not_found};
use crate::group::record::GroupRecord;
use crate::group::requests::{GroupId, GroupTimer};
use crate::group::table::GroupResponse;
use crate::group::types::Group;
use crate::group::{GroupEntry, GroupShard};
use crate::shard::{Decision, DecisionContext, RequestId};
use ottla_base::error::ApiError;

impl GroupShard {
    /// The streams group of this name.
    pub(in crate::group) fn streams(&self, id: &GroupId) -> Option<&StreamsGroup> {
        match &self.groups.get(id)?.group {
            Group::Streams(group) => Some(group),
            _ => None,
        }
    }

    fn streams_update<'a>(
        &self,
        context: &DecisionContext<'a>,
        request: &StreamsGroupHeartbeat,
    ) -> Result<StreamsUpdate<'a>, ApiError> {
        let id = &request.group;
        let new = || StreamsUpdate::new(context, id.clone(), StreamsGroup::new());
        match self.groups.get(id) {
            Some(GroupEntry { group: Group::Streams(group), .. }) => {
                Ok(StreamsUpdate::new(context, id.clone(), group.clone()))
            }
            None if request.epoch == 0 => Ok(new()),
            None => Err(not_found(format!("Streams group {id} not found."))),
            // A classic group without members is replaced; its offsets are kept.
            Some(GroupEntry { is_stored, group: Group::Classic(group) }) if request.epoch == 0 && group.is_vacant() => {
                let mut update = new();
                if *is_stored {
                    update.write(GroupRecord::ClassicGroup(id.clone(), None));
                }
                Ok(update)
            }
            Some(_) => Err(not_found(format!("Group {id} is not a streams group."))),
        }
    }

    pub(in crate::group) fn streams_heartbeat(
        &self,
        context: &DecisionContext<'_>,
        request: &StreamsGroupHeartbeat,
        id: RequestId,
    ) -> Decision<GroupShard> {
        let update = request.check().and_then(|()| self.streams_update(context, request));
        change(update, id, |update| update.decide(request), GroupResponse::StreamsGroupHeartbeat)
    }

    /// A timer of a streams group fired.
    pub(in crate::group) fn expire_streams(
        &self,
        context: &DecisionContext<'_>,
        id: &GroupId,
        timer: &GroupTimer,
    ) -> Option<Decision<GroupShard>> {
        let mut update = StreamsUpdate::new(context, id.clone(), self.streams(id)?.clone());
        update.expire(timer);
        Some(update.into_decision())
    }
}
