//! InitializeShareGroupState (83): sent by a group coordinator to initialize or reset the delivery state of share
//! partitions (KIP-932).

use kafka_protocol::messages::initialize_share_group_state_response::{InitializeStateResult, PartitionResult};
use kafka_protocol::messages::{InitializeShareGroupStateRequest, InitializeShareGroupStateResponse};

use crate::context::Context;
use crate::reply::Reply;
use crate::share::coordinate;
use ottla_coordinator::share::InitializeShareState;

pub async fn handle(
    ctx: &Context,
    request: InitializeShareGroupStateRequest,
) -> Reply<InitializeShareGroupStateResponse> {
    coordinate!(
        ctx,
        request,
        |key, asked| Ok(InitializeShareState { key, state_epoch: asked.state_epoch, start: asked.start_offset }),
        InitializeShareGroupStateResponse,
        InitializeStateResult,
        PartitionResult
    )
}
