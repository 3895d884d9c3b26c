//! LeaveGroup (13): members leave their group.
//!
//! v0-2: one member, with a top-level error code. v3: several members, by member ID or instance ID, each with its own
//! error code (KIP-345). v4: flexible. v5: a reason, which is recorded with the rebalance (KIP-800).

use std::sync::Arc;

use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::leave_group_response::MemberResponse;
use kafka_protocol::messages::{LeaveGroupRequest, LeaveGroupResponse};

use crate::context::Context;
use crate::departures::MemberDisconnectWatch;
use crate::reply::Reply;
use crate::translate::text;
use ottla_base::error::ErrorCode;
use ottla_coordinator::group::{LeaveGroup, Leaving, Left};

/// From this version on several members can leave at once.
const BATCH_LEAVE_SINCE: i16 = 3;

/// Removes the members from their group.
pub async fn handle(ctx: &Context, request: LeaveGroupRequest) -> Reply<LeaveGroupResponse> {
    let version = ctx.request.version;
    if request.group_id.is_empty() {
        return Reply::Now(response(version, Err(ErrorCode::InvalidGroupId)));
    }
    let leaving = |member: &MemberIdentity| Leaving {
        member_id: Arc::from(member.member_id.as_str()),
        instance_id: member.group_instance_id.as_deref().map(Arc::from),
        reason: member.reason.as_deref().filter(|reason| !reason.is_empty()).map(Arc::from),
    };
    let members = if version < BATCH_LEAVE_SINCE {
        vec![Leaving { member_id: Arc::from(request.member_id.as_str()), instance_id: None, reason: None }]
    } else {
        request.members.iter().map(leaving).collect()
    };
    let group: Arc<str> = Arc::from(request.group_id.as_str());
    let watch = match &members[..] {
        [Leaving { member_id, reason: None, .. }] => Some(MemberDisconnectWatch::new(ctx, &group, member_id)),
        _ => None,
    };
    let leave = LeaveGroup { group: group.clone(), client_id: ctx.request.client_id.clone(), members };
    let reply = ctx.services.groups.send(&group, leave);
    Reply::Later(Box::pin(async move {
        let reply = reply.await;
        let has_left = reply.as_ref().is_ok_and(|left| left.iter().all(|left| !left.code.is_error()));
        if let Some(watch) = watch.filter(|_| has_left) {
            watch.begin();
        }
        response(version, reply)
    }))
}

fn response(version: i16, outcome: Result<Vec<Left>, ErrorCode>) -> LeaveGroupResponse {
    let left = match outcome {
        Ok(left) => left,
        Err(code) => return LeaveGroupResponse::default().with_error_code(code.code()),
    };
    if version < BATCH_LEAVE_SINCE {
        let code = left.first().map_or(ErrorCode::None, |left| left.code);
        return LeaveGroupResponse::default().with_error_code(code.code());
    }
    let member = |left: &Left| {
        MemberResponse::default()
            .with_member_id(text(&left.member_id))
            .with_group_instance_id(left.instance_id.as_deref().map(text))
            .with_error_code(left.code.code())
    };
    LeaveGroupResponse::default().with_members(left.iter().map(member).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_versions_have_one_code() {
        let left = || vec![Left { member_id: "m".into(), instance_id: None, code: ErrorCode::UnknownMemberId }];
        let old = response(2, Ok(left()));
        assert_eq!((old.error_code, old.members.len()), (25, 0));
        let new = response(3, Ok(left()));
        assert_eq!((new.error_code, new.members[0].error_code), (0, 25));
        assert_eq!(response(3, Err(ErrorCode::NotCoordinator)).error_code, 16);
    }
}
