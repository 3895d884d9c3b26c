//! ReadShareGroupState (84): sent by a new partition leader to read the delivery state of share partitions (KIP-932).

use kafka_protocol::messages::read_share_group_state_response::{PartitionResult, ReadStateResult, StateBatch};
use kafka_protocol::messages::{ReadShareGroupStateRequest, ReadShareGroupStateResponse};

use crate::context::Context;
use crate::reply::Reply;
use crate::share::coordinate;
use ottla_coordinator::share::{ReadShareState, StoredShareState};

pub async fn handle(ctx: &Context, request: ReadShareGroupStateRequest) -> Reply<ReadShareGroupStateResponse> {
    coordinate!(
        ctx,
        request,
        |key, asked| Ok(ReadShareState { key, leader_epoch: asked.leader_epoch }),
        ReadShareGroupStateResponse,
        ReadStateResult,
        PartitionResult,
        |result, stored| with_state(result, stored)
    )
}

fn with_state(result: PartitionResult, stored: StoredShareState) -> PartitionResult {
    let batches = stored.batches.iter().map(|batch| {
        let data = StateBatch::default().with_first_offset(batch.first).with_last_offset(batch.last);
        data.with_delivery_state(batch.state as i8).with_delivery_count(batch.count)
    });
    let result = result.with_state_epoch(stored.state_epoch).with_start_offset(stored.start);
    result.with_state_batches(batches.collect())
}
