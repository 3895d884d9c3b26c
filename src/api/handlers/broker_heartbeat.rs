//! BrokerHeartbeat (63): a broker reports to the active controller that it is alive, and whether it wants to be fenced
//! or to shut down (KIP-631).
//!
//! v1: failed directories (KIP-858). v2: cordoned directories, which accept no new partitions (KIP-1066).

use kafka_protocol::messages::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};

use crate::context::Context;
use crate::reply::Reply;
use ottla_base::ids::BrokerId;
use ottla_metadata::Heartbeat;
use ottla_wire::bridge::cordoned_dirs;

/// Submits the heartbeat to the quorum, and responds once any resulting changes are in the image.
pub async fn handle(ctx: &Context, request: BrokerHeartbeatRequest) -> Reply<BrokerHeartbeatResponse> {
    let version = ctx.request.version;
    let heartbeat = Heartbeat {
        id: BrokerId(request.broker_id.0),
        epoch: request.broker_epoch,
        metadata_offset: request.current_metadata_offset,
        want_fence: request.want_fence,
        want_shut_down: request.want_shut_down,
        offline_dirs: request.offline_log_dirs.iter().map(|id| (*id).into()).collect(),
        cordoned_dirs: cordoned_dirs(&request.unknown_tagged_fields).filter(|_| version >= 2),
    };
    let response = BrokerHeartbeatResponse::default();
    ctx.connection.watch_heartbeats(&ctx.services.metadata);
    Reply::Now(match ctx.services.metadata.on_heartbeat(heartbeat, Some(ctx.connection.id)).await {
        Ok(reply) => response
            .with_is_caught_up(reply.caught_up)
            .with_is_fenced(reply.fenced)
            .with_should_shut_down(reply.shut_down),
        Err(refused) => response.with_error_code(refused.code.code()),
    })
}
