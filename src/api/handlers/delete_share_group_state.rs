//! DeleteShareGroupState (86): a group coordinator has the delivery state of share partitions forgotten (KIP-932).

use kafka_protocol::messages::delete_share_group_state_response::{DeleteStateResult, PartitionResult};
use kafka_protocol::messages::{DeleteShareGroupStateRequest, DeleteShareGroupStateResponse};

use crate::context::Context;
use crate::reply::Reply;
use crate::share::coordinate;
use ottla_coordinator::share::DeleteShareState;

pub async fn handle(ctx: &Context, request: DeleteShareGroupStateRequest) -> Reply<DeleteShareGroupStateResponse> {
    coordinate!(
        ctx,
        request,
        |key, _| Ok(DeleteShareState { key }),
        DeleteShareGroupStateResponse,
        DeleteStateResult,
        PartitionResult
    )
}
