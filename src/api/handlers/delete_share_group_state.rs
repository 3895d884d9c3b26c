//! DeleteShareGroupState (86): sent by a group coordinator to delete the delivery state of share partitions (KIP-932).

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
