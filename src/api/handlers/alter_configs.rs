//! AlterConfigs (33): replaces all settings of topics and brokers. It is deprecated, but old clients use it.
//!
//! v0-1: identical. v2: flexible. A setting that is not named reverts to its default, which is why KIP-339 replaced
//! this API. Otherwise it behaves like IncrementalAlterConfigs, except that broker loggers are not supported.

use kafka_protocol::messages::alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::incremental_alter_configs_request::AlterableConfig;
use kafka_protocol::messages::{AlterConfigsRequest, AlterConfigsResponse};

use crate::alterations::{RequestedAlteration, alter, invalid};
use crate::config_views::resource;
use crate::context::Context;
use crate::reply::Reply;
use crate::translate::message;
use ottla_base::error::ApiError;

/// Submits the well-formed replacements to the quorum, and responds once the changes are in the image.
pub async fn handle(ctx: &Context, request: AlterConfigsRequest) -> Reply<AlterConfigsResponse> {
    let configs: Vec<Vec<AlterableConfig>> = request.resources.iter().map(sets).collect();
    let known = request.resources.iter().zip(&configs).filter(|(requested, _)| is_known(requested.resource_type));
    let requested: Vec<RequestedAlteration<'_>> =
        known.map(|(resource, configs)| alteration_of(resource, configs)).collect();
    let mut outcomes = alter(ctx, &requested, request.validate_only).await.into_iter();
    let respond = |requested: &AlterConfigsResource| {
        let known = is_known(requested.resource_type).then(|| outcomes.next()).flatten();
        let unknown = || Err(invalid(&format!("Unknown resource type {}", requested.resource_type)));
        response(requested, known.unwrap_or_else(unknown))
    };
    Reply::Now(AlterConfigsResponse::default().with_responses(request.resources.iter().map(respond).collect()))
}

fn is_known(kind: i8) -> bool {
    matches!(kind, resource::TOPIC | resource::BROKER | resource::CLIENT_METRICS | resource::GROUP)
}

fn alteration_of<'a>(resource: &'a AlterConfigsResource, configs: &'a [AlterableConfig]) -> RequestedAlteration<'a> {
    RequestedAlteration { kind: resource.resource_type, name: resource.resource_name.as_str(), configs, replace: true }
}

/// Converts the settings into SET operations.
fn sets(resource: &AlterConfigsResource) -> Vec<AlterableConfig> {
    let set = |config: &kafka_protocol::messages::alter_configs_request::AlterableConfig| {
        AlterableConfig::default().with_name(config.name.clone()).with_value(config.value.clone())
    };
    resource.configs.iter().map(set).collect()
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
