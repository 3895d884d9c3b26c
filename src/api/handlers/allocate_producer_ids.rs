//! AllocateProducerIds (67): a broker obtains a block of producer IDs from the active controller (KIP-730).
//!
//! There is only one version.

use kafka_protocol::messages::{AllocateProducerIdsRequest, AllocateProducerIdsResponse, ProducerId as WireProducerId};

use crate::context::Context;
use crate::reply::Reply;
use ottla_base::ids::BrokerId;

/// Submits the allocation to the quorum, and responds once the block is recorded in the image.
pub async fn handle(ctx: &Context, request: AllocateProducerIdsRequest) -> Reply<AllocateProducerIdsResponse> {
    let broker = BrokerId(request.broker_id.0);
    let epoch = request.broker_epoch;
    let response = AllocateProducerIdsResponse::default();
    Reply::Now(match ctx.services.metadata.on_allocate_producer_ids(broker, epoch).await {
        Ok(block) => {
            let count = i32::try_from(block.end - block.start).unwrap_or(i32::MAX);
            response.with_producer_id_start(WireProducerId(block.start)).with_producer_id_len(count)
        }
        Err(refused) => response.with_error_code(refused.code.code()),
    })
}
