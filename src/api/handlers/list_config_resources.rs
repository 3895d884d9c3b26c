//! ListConfigResources (74): lists the resources that have or can have settings (KIP-1142).
//!
//! v0: named ListClientMetricsResources, and lists only those resources (KIP-714). v1: any resource types, or all types
//! if none is given. Topics and brokers, including fenced brokers, are listed whether or not they have settings. Groups
//! and client metrics subscriptions are listed only if they have settings.

use kafka_protocol::messages::list_config_resources_response::ConfigResource;
use kafka_protocol::messages::{ListConfigResourcesRequest, ListConfigResourcesResponse};

use crate::config_views::resource;
use crate::context::Context;
use crate::reply::Reply;
use crate::translate::text;
use ottla_base::error::ErrorCode;
use ottla_broker::endpoints;
use ottla_metadata::{ClusterImage, ResourceKind};

const KINDS_V0: &[i8] = &[resource::CLIENT_METRICS];
const KINDS: &[i8] =
    &[resource::GROUP, resource::CLIENT_METRICS, resource::BROKER_LOGGER, resource::BROKER, resource::TOPIC];

/// Responds from the metadata image.
pub async fn handle(ctx: &Context, request: ListConfigResourcesRequest) -> Reply<ListConfigResourcesResponse> {
    let supported = if ctx.request.version == 0 { KINDS_V0 } else { KINDS };
    let requested = &request.resource_types;
    if requested.iter().any(|kind| !supported.contains(kind)) {
        let code = ErrorCode::UnsupportedVersion.code();
        return Reply::Now(ListConfigResourcesResponse::default().with_error_code(code));
    }
    let image = ctx.services.metadata.image();
    let wanted = supported.iter().filter(|kind| requested.is_empty() || requested.contains(kind));
    let resources = wanted.flat_map(|kind| resources(&image, *kind, &ctx.connection.listener));
    Reply::Now(ListConfigResourcesResponse::default().with_config_resources(resources.collect()))
}

fn resources(image: &ClusterImage, kind: i8, listener: &str) -> Vec<ConfigResource> {
    let resource = |name: &str| ConfigResource::default().with_resource_type(kind).with_resource_name(text(name));
    match kind {
        resource::TOPIC => image.topics.iter().map(|topic| resource(&topic.name)).collect(),
        resource::GROUP => image.settings.names(ResourceKind::Group).map(resource).collect(),
        resource::CLIENT_METRICS => image.settings.names(ResourceKind::ClientMetrics).map(resource).collect(),
        _ => {
            let brokers = endpoints::brokers(image, listener).into_iter().map(|(broker, _)| broker);
            brokers.map(|broker| resource(&broker.id.to_string())).collect()
        }
    }
}
