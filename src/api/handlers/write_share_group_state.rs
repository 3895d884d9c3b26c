//! WriteShareGroupState (85): sent by a partition leader to persist the delivery state of share partitions (KIP-932).
//!
//! v1: the number of records after the start offset whose delivery is complete (KIP-1226).

use kafka_protocol::messages::write_share_group_state_request::PartitionData;
use kafka_protocol::messages::write_share_group_state_response::{PartitionResult, WriteStateResult};
use kafka_protocol::messages::{WriteShareGroupStateRequest, WriteShareGroupStateResponse};

use crate::context::Context;
use crate::reply::Reply;
use crate::share::coordinate;
use ottla_base::error::ErrorCode;
use ottla_coordinator::share::{SharePartitionKey, WriteShareState};
use ottla_partitions::share::DeliveryBatch;
use ottla_wire::bridge;

pub async fn handle(ctx: &Context, request: WriteShareGroupStateRequest) -> Reply<WriteShareGroupStateResponse> {
    coordinate!(
        ctx,
        request,
        |key, asked| write(key, asked),
        WriteShareGroupStateResponse,
        WriteStateResult,
        PartitionResult
    )
}

fn write(key: SharePartitionKey, requested: &PartitionData) -> Result<WriteShareState, ErrorCode> {
    let batches = requested.state_batches.iter().map(|batch| {
        DeliveryBatch::checked(batch.first_offset, batch.last_offset, batch.delivery_state, batch.delivery_count)
    });
    Ok(WriteShareState {
        key,
        state_epoch: requested.state_epoch,
        leader_epoch: requested.leader_epoch,
        start: requested.start_offset,
        complete_count: bridge::carried_i32(&requested.unknown_tagged_fields, bridge::DELIVERY_COMPLETE_COUNT)
            .unwrap_or(-1),
        batches: batches.collect::<Option<_>>().ok_or(ErrorCode::InvalidRequest)?,
    })
}
