//! StreamsGroupTopologyDescriptionUpdate (93): sends a description of the application's topology to a broker plugin
//! that stores it (KIP-1331). Such plugins are JVM classes, so Ottla responds like a Kafka broker that has none
//! configured.

use crate::context::Context;
use crate::reply::Reply;
use crate::streams_messages::{
    StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
};
use ottla_base::error::ErrorCode;

/// Rejects the description. Members continue without it.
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
