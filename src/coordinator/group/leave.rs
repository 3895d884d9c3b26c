//! How members leave a classic group: by LeaveGroup, or by a timeout (pure).
//!
//! Invariants: the response has a result for each member, and the group then rebalances once, however many members
//! left. A member that is waiting for a rebalance or an assignment does not time out.

use super::causes::RebalanceCause;
use super::requests::{LeaveGroup, Leaving, Left};
use super::table::GroupResponse;
use super::update::ClassicUpdate;
use crate::shard::RequestId;
use ottla_base::error::ErrorCode;

impl ClassicUpdate {
    /// Handles a LeaveGroup request.
    pub(super) fn leave(&mut self, request: LeaveGroup, id: RequestId) {
        let members_before = self.group.members.len();
        let mut left = Vec::with_capacity(request.members.len());
        for leaving in request.members {
            let code = match self.leave_one(&leaving, &request.client_id) {
                Ok(()) => ErrorCode::None,
                Err(code) => code,
            };
            left.push(Left { member_id: leaving.member_id, instance_id: leaving.instance_id, code });
        }
        self.responses.push((id, Ok(GroupResponse::LeaveGroup(left))));
        if self.group.members.len() < members_before {
            self.rebalance();
        } else {
            // A pending member that has now left may have been the last one that the group was waiting for.
            self.complete_join_if_all_joined();
        }
    }

    fn leave_one(&mut self, leaving: &Leaving, client_id: &str) -> Result<(), ErrorCode> {
        if self.remove_pending(&leaving.member_id) {
            return Ok(());
        }
        let group = &self.group;
        let member_id = if leaving.member_id.is_empty() {
            let owner = leaving.instance_id.as_ref().and_then(|instance| group.instances.get(instance));
            owner.ok_or(ErrorCode::UnknownMemberId)?.clone()
        } else {
            group.member(&leaving.member_id, leaving.instance_id.as_deref())?;
            leaving.member_id.clone()
        };
        let is_own = group.members.get(&leaving.member_id).is_some_and(|member| &*member.client_id == client_id);
        self.note(RebalanceCause::from_leave(leaving.reason.as_deref(), is_own), &member_id, leaving.reason.as_ref());
        self.remove_member(&member_id);
        Ok(())
    }

    /// Handles the expiry of a member's session.
    pub(super) fn expire_session(&mut self, member_id: &str) {
        if self.group.members.get(member_id).is_some_and(|member| !member.is_waiting()) {
            self.note(RebalanceCause::SessionExpired, member_id, None);
            self.remove_member(member_id);
            self.rebalance();
        }
    }

    /// Expires a pending member id with which no client joined in time.
    pub(super) fn expire_pending(&mut self, member_id: &str) {
        if self.remove_pending(member_id) {
            self.complete_join_if_all_joined();
        }
    }
}
