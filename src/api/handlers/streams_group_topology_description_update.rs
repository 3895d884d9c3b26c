//! StreamsGroupTopologyDescriptionUpdate (93): a description of the application's topology, for a plugin of the broker
//! that keeps it (KIP-1331). Such plugins are classes of the JVM, so the answer is that of a Kafka without one.

use crate::context::Context;
use crate::reply::Reply;
use crate::streams_messages::{
    StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
};
use ottla_base::error::ErrorCode;

/// Refuses the description; members go on without it.
pub async fn handle(
    ctx: &Context,
    _request: StreamsGroupTopologyDescriptionUpdateRequest,
) -> Reply<StreamsGroupTopologyDescriptionUpdateResponse> {
    let why = match ctx.services.has_streams_groups() {
        true => "The broker has no streams group topology description plugin configured.",
        false => "The version of API is not supported.",
    };
    Reply::Now(StreamsGroupTopologyDescriptionUpdateResponse::refused(ErrorCode::UnsupportedVersion, why))
}
