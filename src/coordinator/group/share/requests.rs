//! The shard's handlers for share group requests (pure).

use super::messages::{BeginShareDeletion, SetShareOffsets, ShareGroupHeartbeat, SharedPartitionsChanged};
use super::{ShareGroup, ShareUpdate};
use crate::group::decisions::{change, not_found};
use crate::group::requests::GroupId;
use crate::group::table::GroupResponse;
use crate::group::types::Group;
use crate::group::{GroupEntry, GroupShard};
use crate::shard::{Decision, DecisionContext, RequestId};
use ottla_base::error::ApiError;

impl GroupShard {
    /// The share group of this name.
    pub(in crate::group) fn share(&self, id: &GroupId) -> Option<&ShareGroup> {
        match &self.groups.get(id)?.group {
            Group::Share(group) => Some(group),
            _ => None,
        }
    }

    /// Starts an update of a share group. If `creates` is true, a missing group is created.
    fn share_update<'a>(
        &self,
        context: &DecisionContext<'a>,
        id: &GroupId,
        creates: bool,
    ) -> Result<ShareUpdate<'a>, ApiError> {
        let group = match self.groups.get(id) {
            Some(GroupEntry { group: Group::Share(group), .. }) => group.clone(),
            Some(_) => return Err(not_found(format!("Group {id} is not a share group."))),
            None if creates => ShareGroup::new(),
            None => return Err(not_found(format!("Share group {id} not found."))),
        };
        Ok(ShareUpdate::new(context, id.clone(), group))
    }

    pub(in crate::group) fn share_heartbeat(
        &self,
        context: &DecisionContext<'_>,
        request: &ShareGroupHeartbeat,
        id: RequestId,
    ) -> Decision<GroupShard> {
        let update = request.check().and_then(|()| self.share_update(context, &request.group, request.epoch == 0));
        change(update, id, |update| update.heartbeat(request), GroupResponse::ShareGroupHeartbeat)
    }

    pub(in crate::group) fn shared_partitions_changed(
        &self,
        context: &DecisionContext<'_>,
        changed: &SharedPartitionsChanged,
        id: RequestId,
    ) -> Decision<GroupShard> {
        // The group may have been deleted meanwhile.
        let Ok(mut update) = self.share_update(context, &changed.group, false) else {
            return Decision::answer(id, GroupResponse::SharedPartitionsChanged(()));
        };
        update.partitions_changed(changed);
        update.respond(id, Ok(GroupResponse::SharedPartitionsChanged(())))
    }

    pub(in crate::group) fn set_share_offsets(
        &self,
        context: &DecisionContext<'_>,
        request: &SetShareOffsets,
        id: RequestId,
    ) -> Decision<GroupShard> {
        let update = self.share_update(context, &request.group, true);
        change(update, id, |update| update.set_offsets(request), GroupResponse::SetShareOffsets)
    }

    pub(in crate::group) fn begin_share_deletion(
        &self,
        context: &DecisionContext<'_>,
        request: &BeginShareDeletion,
        id: RequestId,
    ) -> Decision<GroupShard> {
        let update = self.share_update(context, &request.group, false);
        let begin = |update: &mut ShareUpdate<'_>| update.begin_deletion(request.topics.as_ref());
        change(update, id, begin, GroupResponse::BeginShareDeletion)
    }
}
