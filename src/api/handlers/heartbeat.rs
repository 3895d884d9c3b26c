//! Heartbeat (12): a member reports that it is alive, and learns whether it must rejoin.
//!
//! v3: static members (KIP-345). v4: flexible. In all versions, every heartbeat succeeds while the group is loading,
//! because the members are not known yet.

use std::sync::Arc;

use kafka_protocol::messages::{HeartbeatRequest, HeartbeatResponse};

use crate::context::Context;
use crate::reply::Reply;
use ottla_base::error::ErrorCode;
use ottla_coordinator::group::GroupHeartbeat;

/// Sends the heartbeat to the group's coordinator.
pub async fn handle(ctx: &Context, request: HeartbeatRequest) -> Reply<HeartbeatResponse> {
    if request.group_id.is_empty() {
        return Reply::Now(response(Err(ErrorCode::InvalidGroupId)));
    }
    let heartbeat = GroupHeartbeat {
        group: Arc::from(request.group_id.as_str()),
        generation: request.generation_id,
        member_id: Arc::from(request.member_id.as_str()),
        instance_id: request.group_instance_id.as_deref().map(Arc::from),
    };
    let group = heartbeat.group.clone();
    let reply = ctx.services.groups.send(&group, heartbeat);
    Reply::Later(Box::pin(async move { response(reply.await) }))
}

fn response(outcome: Result<(), ErrorCode>) -> HeartbeatResponse {
    let code = match outcome {
        Ok(()) | Err(ErrorCode::CoordinatorLoadInProgress) => ErrorCode::None,
        Err(code) => code,
    };
    HeartbeatResponse::default().with_error_code(code.code())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeats_succeed_while_the_group_is_loaded() {
        assert_eq!(response(Ok(())).error_code, 0);
        assert_eq!(response(Err(ErrorCode::CoordinatorLoadInProgress)).error_code, 0);
        assert_eq!(response(Err(ErrorCode::RebalanceInProgress)).error_code, 27);
    }
}
