//! ReadShareGroupStateSummary (87): sent by a group coordinator to read the delivery progress of share partitions
//! (KIP-932).
//!
//! v1: the number of records after the start offset whose delivery is complete (KIP-1226). The leader epoch in the
//! request is not checked.

use kafka_protocol::messages::read_share_group_state_summary_response::{PartitionResult, ReadStateSummaryResult};
use kafka_protocol::messages::{ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse};

use crate::context::Context;
use crate::reply::Reply;
use crate::share::coordinate;
use ottla_coordinator::share::{ShareStateSummary, SummarizeShareState};
use ottla_wire::bridge;

pub async fn handle(
    ctx: &Context,
    request: ReadShareGroupStateSummaryRequest,
) -> Reply<ReadShareGroupStateSummaryResponse> {
    let version = ctx.request.version;
    coordinate!(
        ctx,
        request,
        |key, _| Ok(SummarizeShareState { key }),
        ReadShareGroupStateSummaryResponse,
        ReadStateSummaryResult,
        PartitionResult,
        |result, summary| with_summary(result, summary, version)
    )
}

fn with_summary(mut result: PartitionResult, summary: ShareStateSummary, version: i16) -> PartitionResult {
    if version >= 1 {
        let aside = &mut result.unknown_tagged_fields;
        bridge::carry_i32(aside, bridge::DELIVERY_COMPLETE_COUNT, summary.complete_count);
    }
    let result = result.with_state_epoch(summary.state_epoch).with_leader_epoch(summary.leader_epoch);
    result.with_start_offset(summary.start)
}
