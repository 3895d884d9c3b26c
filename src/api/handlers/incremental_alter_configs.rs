//! IncrementalAlterConfigs (44): sets, deletes, appends to and subtracts from settings (KIP-339), and sets logger
//! levels (KIP-412).
//!
//! v0: initial version. v1: flexible. Each resource is changed atomically and has its own result. A broker accepts
//! changes only to its own settings; an empty broker name means all brokers. Loggers are local to this process: their
//! levels change immediately and are not persisted.

use kafka_protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};

use crate::alterations::{RequestedAlteration, alter};
use crate::context::Context;
use crate::reply::Reply;
use crate::translate::message;
use ottla_base::error::ApiError;

/// Submits the well-formed changes to the quorum, and responds once they are in the image.
pub async fn handle(ctx: &Context, request: IncrementalAlterConfigsRequest) -> Reply<IncrementalAlterConfigsResponse> {
    let outcomes = alter(ctx, &alterations_of(&request.resources), request.validate_only).await;
    let responses = request.resources.iter().zip(outcomes).map(|(requested, outcome)| response(requested, outcome));
    Reply::Now(IncrementalAlterConfigsResponse::default().with_responses(responses.collect()))
}

fn alterations_of(resources: &[AlterConfigsResource]) -> Vec<RequestedAlteration<'_>> {
    let mut requested = Vec::with_capacity(resources.len());
    for AlterConfigsResource { resource_type: kind, resource_name: name, configs, .. } in resources {
        requested.push(RequestedAlteration { kind: *kind, name, configs, replace: false });
    }
    requested
}

fn response(requested: &AlterConfigsResource, outcome: Result<(), ApiError>) -> AlterConfigsResourceResponse {
    let response = AlterConfigsResourceResponse::default()
        .with_resource_type(requested.resource_type)
        .with_resource_name(requested.resource_name.clone())
        .with_error_message(None);
    match outcome {
        Ok(()) => response,
        Err(why) => response.with_error_code(why.code.code()).with_error_message(message(&why)),
    }
}
