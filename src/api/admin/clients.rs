//! Lists the clients connected to this node. A caller with Describe permission on the cluster sees all clients; other
//! callers see only those with their own principal.

use std::collections::BTreeMap;

use tokio::time::Instant;

use crate::context::Context;
use crate::table;
use ottla_admin::clients::{ClientTopicUsage, ClientsRequest, ConnectedClient, NodeClients};
use ottla_base::error::ApiError;
use ottla_base::ids::{TopicId, TopicName};
use ottla_broker::diagnostics::clients::{ClientActivity, ClientIdentity};
use ottla_broker::diagnostics::remedies::{NAME_BYTES_MAX, clipped};
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

pub(super) async fn respond(ctx: &Context, request: ClientsRequest) -> Result<NodeClients, ApiError> {
    let registry = &ctx.services.clients;
    let image = ctx.services.metadata.image();
    let is_everybodys = ctx.may(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME);
    let mut response = NodeClients { is_everybodys, has_more: registry.has_more(), clients: Vec::new() };
    let may_see = |topic: &str| ctx.may(Operation::Describe, ResourceType::Topic, topic);
    let topic = match request.topic.as_deref().map(|name| image.topics.by_name(name).filter(|_| may_see(name))) {
        Some(None) => return Ok(response),
        topic => topic.flatten().map(|topic| topic.id),
    };
    let is_wanted = |it: &ClientIdentity| {
        let theirs = &it.principal;
        let own = &ctx.principal;
        (is_everybodys || (&theirs.principal_type, &theirs.name) == (&own.principal_type, &own.name))
            && request.client_id.as_ref().is_none_or(|id| *id == it.client_id)
            && request.host.is_none_or(|host| host.to_canonical() == it.host)
            && request.principal.as_ref().is_none_or(|principal| *principal == principal_of(it))
    };
    let mut names: BTreeMap<TopicId, Option<TopicName>> = BTreeMap::new();
    for entry in registry.entries().into_iter().filter(|entry| is_wanted(&entry.identity)) {
        let Some(activity) = entry.activity(topic) else {
            response.has_more |= entry.has_more_topics();
            continue;
        };
        let mut client = described(ctx, &entry.identity, &activity);
        for (id, traffic) in &activity.topics {
            let find = || image.topics.by_id(*id).map(|topic| topic.name.clone()).filter(|name| may_see(name));
            let Some(name) = names.entry(*id).or_insert_with(find) else { continue };
            if request.topics_max.is_some_and(|most| client.topics.len() >= most) {
                client.has_more_topics = true;
                break;
            }
            let last_write_ms = traffic.last_write.map(|at| wall_ms(&entry.identity, at));
            let used =
                ClientTopicUsage { written_bytes: traffic.written_bytes, last_write_ms, is_read: traffic.is_read };
            client.topics.insert(name.to_string(), used);
        }
        response.clients.push(client);
    }
    Ok(NodeClients { clients: ConnectedClient::joined(response.clients), ..response })
}

/// Describes one connection, without its topics.
fn described(ctx: &Context, identity: &ClientIdentity, activity: &ClientActivity) -> ConnectedClient {
    let names = |wanted: ResourceType| {
        let names = activity.names.iter().filter(move |(resource_type, _)| *resource_type == wanted);
        names.map(|(_, name)| name.to_string()).filter(move |name| ctx.may(Operation::Describe, wanted, name))
    };
    let mut client = ConnectedClient {
        principal: principal_of(identity),
        client_id: identity.client_id.clone(),
        host: identity.host.to_string(),
        software: identity.software.clone(),
        software_version: identity.software_version.clone(),
        channels: [identity.channel.clone()].into(),
        connections: [(ctx.services.node.0, 1)].into(),
        since_ms: identity.since.1,
        last_request_ms: wall_ms(identity, activity.last_request.unwrap_or(identity.since.0)),
        requests: activity.requests,
        written_bytes: activity.written_bytes,
        read_bytes: activity.read_bytes,
        throttled_ms: activity.throttled_ms,
        has_more_topics: activity.has_more_topics,
        groups: names(ResourceType::Group).collect(),
        transactional_ids: names(ResourceType::TransactionalId).collect(),
        ..ConnectedClient::default()
    };
    for (api, version) in activity.apis.iter().filter_map(|(key, version)| Some((table::find(*key)?, *version))) {
        client.api_versions.entry(api.name.into()).or_default().insert(version);
    }
    client
}

fn principal_of(identity: &ClientIdentity) -> String {
    clipped(&identity.principal.to_string(), NAME_BYTES_MAX)
}

fn wall_ms(identity: &ClientIdentity, at: Instant) -> i64 {
    identity.since.1 + at.saturating_duration_since(identity.since.0).as_millis() as i64
}
