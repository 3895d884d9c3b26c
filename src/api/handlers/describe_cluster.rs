//! DescribeCluster (60): the cluster's ID and brokers (KIP-700).
//!
//! v0: brokers. v1: an endpoint type. Type 1 requests the brokers from a broker listener, type 2 requests the
//! controllers from a controller listener, and any other combination is rejected (KIP-919). v2: fenced brokers on
//! request (KIP-1073).

use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{BrokerId as WireBrokerId, DescribeClusterRequest, DescribeClusterResponse};

use crate::context::Context;
use crate::reply::Reply;
use crate::translate::text;
use ottla_base::error::ErrorCode;
use ottla_base::ids::BrokerId;
use ottla_broker::endpoints;
use ottla_metadata::MemberEndpoint;

const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

/// Responds from the metadata image.
pub async fn handle(ctx: &Context, request: DescribeClusterRequest) -> Reply<DescribeClusterResponse> {
    let here = if ctx.connection.controller { CONTROLLERS } else { BROKERS };
    if request.endpoint_type != here {
        return Reply::Now(wrong_endpoint(ctx.request.version, here, request.endpoint_type));
    }
    if here == CONTROLLERS {
        return Reply::Now(controllers(ctx, &request));
    }
    let image = ctx.services.metadata.image();
    let mut brokers = Vec::new();
    for (broker, endpoint) in endpoints::brokers(&image, &ctx.connection.listener) {
        if broker.fenced && !request.include_fenced_brokers {
            continue;
        }
        let node = DescribeClusterBroker::default()
            .with_broker_id(WireBrokerId(broker.id.0))
            .with_host(text(&endpoint.host))
            .with_port(i32::from(endpoint.port))
            .with_rack(broker.rack.as_deref().map(text))
            .with_is_fenced(broker.fenced);
        brokers.push(node);
    }
    let live = endpoints::any_live_broker(&image, &ctx.services.env).map_or(-1, |id| id.0);
    // The controller is reported only if the client can reach it.
    let controller = if brokers.iter().any(|broker| broker.broker_id.0 == live) { live } else { -1 };
    let requested = request.include_cluster_authorized_operations;
    let response = DescribeClusterResponse::default()
        .with_cluster_id(text(&image.cluster_id.to_string()))
        .with_controller_id(WireBrokerId(controller))
        .with_brokers(brokers)
        .with_cluster_authorized_operations(ctx.rights().cluster_operations(requested));
    Reply::Now(response)
}

/// The voters and their leader, with their addresses on the client's listener.
fn controllers(ctx: &Context, request: &DescribeClusterRequest) -> DescribeClusterResponse {
    let metadata = &ctx.services.metadata;
    let node = |(id, endpoints): (BrokerId, Vec<MemberEndpoint>)| {
        let endpoint = endpoints.into_iter().find(|endpoint| *endpoint.listener == *ctx.connection.listener)?;
        let node = DescribeClusterBroker::default().with_broker_id(WireBrokerId(id.0));
        Some(node.with_host(text(&endpoint.address.host)).with_port(i32::from(endpoint.address.port)))
    };
    let nodes: Vec<DescribeClusterBroker> = metadata.controllers().into_iter().filter_map(node).collect();
    let active = metadata.active_controller().map_or(-1, |(id, _)| id.0);
    // The controller is reported only if the client can reach it.
    let active = if nodes.iter().any(|node| node.broker_id.0 == active) { active } else { -1 };
    let requested = request.include_cluster_authorized_operations;
    DescribeClusterResponse::default()
        .with_endpoint_type(CONTROLLERS)
        .with_cluster_id(text(&metadata.image().cluster_id.to_string()))
        .with_controller_id(WireBrokerId(active))
        .with_brokers(nodes)
        .with_cluster_authorized_operations(ctx.rights().cluster_operations(requested))
}

fn wrong_endpoint(version: i16, here: i8, endpoint_type: i8) -> DescribeClusterResponse {
    let (code, message) = if endpoint_type == CONTROLLERS || endpoint_type == BROKERS {
        let name = |kind| if kind == CONTROLLERS { "CONTROLLER" } else { "BROKER" };
        let here = name(here);
        let wanted = name(endpoint_type);
        let message =
            format!("The request was sent to an endpoint of type {here}, but we wanted an endpoint of type {wanted}");
        (ErrorCode::MismatchedEndpointType, message)
    } else {
        (ErrorCode::UnsupportedEndpointType, format!("Unsupported endpoint type {endpoint_type}"))
    };
    let code = if version == 0 { ErrorCode::InvalidRequest } else { code };
    DescribeClusterResponse::default().with_error_code(code.code()).with_error_message(Some(text(&message)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_endpoint_types_are_refused() {
        assert_eq!(wrong_endpoint(1, BROKERS, CONTROLLERS).error_code, 114);
        assert_eq!(wrong_endpoint(1, CONTROLLERS, BROKERS).error_code, 114);
        assert_eq!(wrong_endpoint(1, BROKERS, 3).error_code, 115);
        assert_eq!(wrong_endpoint(0, BROKERS, CONTROLLERS).error_code, 42);
    }
}
