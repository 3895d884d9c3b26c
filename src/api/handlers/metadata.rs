//! Metadata (3): brokers, topics and leaders, and automatic topic creation.
//!
//! v0: an empty list means all topics; a partition with an unreachable replica has REPLICA_NOT_AVAILABLE. v1+: null
//! means all, empty means none; controller ID, rack, internal flag. v2: cluster ID. v4: the caller may disallow
//! automatic creation. v5: offline replicas. v6+: a leader without an address on this listener is LISTENER_NOT_FOUND
//! instead of LEADER_NOT_AVAILABLE. v7: leader epochs. v8-10: authorized operations on the cluster, v8+: on topics. v9:
//! flexible. v10+: topic IDs in the response. v12+: topic IDs in the request; v10-11 reject them. v13: a top-level
//! error code.
//!
//! Not in Kafka: a topic whose automatic creation violates a topic policy has INVALID_TOPIC_EXCEPTION.

use std::collections::BTreeSet;

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{MetadataResponseBroker, MetadataResponseTopic};
use kafka_protocol::messages::{BrokerId as WireBrokerId, MetadataRequest, MetadataResponse};

use crate::authorizer::ResourceType;
use crate::auto_creation;
use crate::context::Context;
use crate::reply::Reply;
use crate::topic_views::TopicView;
use crate::translate::{text, topic_name};
use ottla_base::error::ErrorCode;
use ottla_base::ids::TopicId;
use ottla_broker::endpoints;
use ottla_metadata::ClusterImage;

/// The requested topics, without duplicates and in request order.
#[derive(PartialEq, Eq, Debug)]
enum RequestedTopics<'a> {
    All,
    Names(Vec<&'a str>),
    Ids(Vec<TopicId>),
}

/// Responds from the metadata image. Missing topics that may be auto-created are created in the background; the client
/// gets `UnknownTopicOrPartition` and retries.
pub async fn handle(ctx: &Context, request: MetadataRequest) -> Reply<MetadataResponse> {
    let version = ctx.request.version;
    let fault = ctx.fault_among(if version >= 13 { &[ErrorCode::RebootstrapRequired] } else { &[] });
    let requested = match fault.map_or_else(|| requested_topics(version, &request), Err) {
        Ok(requested) => requested,
        Err(code) => return Reply::Now(refused(&request, code)),
    };
    let image = ctx.services.metadata.image();
    let listener = &*ctx.connection.listener;
    let permissions = ctx.rights();
    let view = TopicView { image: &image, listener, version };
    let mut failed = Vec::new();
    let mut pending = None;
    let mut topics: Vec<MetadataResponseTopic> = match &requested {
        RequestedTopics::All => {
            let topics = image.topics.iter().filter(|topic| permissions.may_see_topic(&topic.name));
            topics.map(|topic| view.topic(topic)).collect()
        }
        RequestedTopics::Names(names) => {
            let creates = request.allow_auto_topic_creation && creates_topics(ctx);
            let is_missing = |name: &&str| image.topics.by_name(name).is_none();
            let denial = |name: &&str| {
                let may_not_create = || creates && is_missing(name) && !permissions.may_create_topic(name);
                let of_creation = || may_not_create().then_some(ErrorCode::TopicAuthorizationFailed);
                permissions.authorize_topic(name).err().or_else(of_creation)
            };
            let mut allowed = Vec::new();
            for name in names {
                match denial(name) {
                    Some(code) => failed.push(refusal(Some(name), TopicId::ZERO, code)),
                    None => allowed.push(*name),
                }
            }
            if creates {
                pending = auto_creation::start(ctx, allowed.iter().copied().filter(is_missing));
            }
            allowed.into_iter().map(|name| view.named(name)).collect()
        }
        RequestedTopics::Ids(ids) => {
            let mut topics = Vec::new();
            for id in ids {
                let topic = image.topics.by_id(*id).ok_or(ErrorCode::UnknownTopicId);
                match topic.and_then(|topic| permissions.authorize_found_topic(&topic.name).map(|()| topic)) {
                    Ok(topic) => topics.push(view.topic(topic)),
                    Err(code) => failed.push(refusal(None, *id, code)),
                }
            }
            topics
        }
    };
    // Authorized operations are also reported for topics that do not exist, so that a client can check whether it could
    // create them.
    for topic in topics.iter_mut().filter(|_| request.include_topic_authorized_operations) {
        let name = topic.name.as_ref().map_or("", |name| name.as_str());
        topic.topic_authorized_operations = permissions.allowed_operations(ResourceType::Topic, name);
    }
    failed.append(&mut topics);
    let controller = endpoints::any_live_broker(&image, &ctx.services.env).map_or(-1, |id| id.0);
    let response = MetadataResponse::default()
        .with_brokers(brokers(&image, listener))
        .with_cluster_id(Some(text(&image.cluster_id.to_string())))
        .with_controller_id(WireBrokerId(controller))
        .with_topics(failed)
        .with_cluster_authorized_operations(
            permissions.cluster_operations(request.include_cluster_authorized_operations),
        );
    auto_creation::reply(ctx, response, pending)
}

fn requested_topics(version: i16, request: &MetadataRequest) -> Result<RequestedTopics<'_>, ErrorCode> {
    let topics = match &request.topics {
        None => return Ok(RequestedTopics::All),
        Some(topics) if topics.is_empty() && version == 0 => return Ok(RequestedTopics::All),
        Some(topics) => topics,
    };
    if version < 12 && topics.iter().any(|topic| topic.name.is_none() || !topic.topic_id.is_nil()) {
        return Err(ErrorCode::InvalidRequest);
    }
    let mut seen = BTreeSet::new();
    let ids = topics.iter().map(|topic| TopicId::from(topic.topic_id));
    let ids: Vec<TopicId> = ids.filter(|id| !id.is_zero() && seen.insert(*id)).collect();
    // If the request contains any topic ID, topics are looked up by ID and the names are ignored.
    if !ids.is_empty() {
        return Ok(RequestedTopics::Ids(ids));
    }
    let mut seen = BTreeSet::new();
    let mut names = Vec::new();
    for topic in topics {
        let name = topic.name.as_ref().ok_or(ErrorCode::InvalidRequest)?.as_str();
        if seen.insert(name) {
            names.push(name);
        }
    }
    Ok(RequestedTopics::Names(names))
}

fn refused(request: &MetadataRequest, code: ErrorCode) -> MetadataResponse {
    let topic = |topic: &MetadataRequestTopic| {
        MetadataResponseTopic::default()
            .with_error_code(code.code())
            .with_name(Some(topic.name.clone().unwrap_or_default()))
            .with_topic_id(topic.topic_id)
    };
    let topics = request.topics.iter().flatten().map(topic).collect();
    MetadataResponse::default().with_topics(topics).with_error_code(code.code())
}

fn creates_topics(ctx: &Context) -> bool {
    ctx.services.config.load().broker().auto_create_topics_enable
}

/// Builds the error entry for a topic, with the name or ID by which it was requested.
fn refusal(name: Option<&str>, id: TopicId, code: ErrorCode) -> MetadataResponseTopic {
    MetadataResponseTopic::default()
        .with_error_code(code.code())
        .with_name(name.map(topic_name))
        .with_topic_id(id.into())
}

fn brokers(image: &ClusterImage, listener: &str) -> Vec<MetadataResponseBroker> {
    let live = endpoints::brokers(image, listener).into_iter().filter(|(broker, _)| !broker.fenced);
    live.map(|(broker, endpoint)| {
        MetadataResponseBroker::default()
            .with_node_id(WireBrokerId(broker.id.0))
            .with_host(text(&endpoint.host))
            .with_port(i32::from(endpoint.port))
            .with_rack(broker.rack.as_deref().map(text))
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use ottla_base::ids::KafkaUuid;

    fn named(names: &[&str]) -> MetadataRequest {
        let topic = |name: &&str| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
        MetadataRequest::default().with_topics(Some(names.iter().map(topic).collect()))
    }

    #[test]
    fn all_topics_are_asked_for_differently_in_version_0() {
        let null = MetadataRequest::default().with_topics(None);
        assert_eq!(requested_topics(1, &null), Ok(RequestedTopics::All));
        assert_eq!(requested_topics(0, &named(&[])), Ok(RequestedTopics::All));
        assert_eq!(requested_topics(1, &named(&[])), Ok(RequestedTopics::Names(vec![])));
        assert_eq!(requested_topics(9, &named(&["b", "a", "b"])), Ok(RequestedTopics::Names(vec!["b", "a"])));
    }

    #[test]
    fn ids_count_from_version_12_and_hide_names() {
        let by_id = MetadataRequestTopic::default().with_name(None).with_topic_id(Uuid::from_u128(7));
        let mut request = named(&["a"]);
        request.topics.as_mut().expect("named").extend([by_id.clone(), by_id]);
        assert_eq!(requested_topics(12, &request), Ok(RequestedTopics::Ids(vec![KafkaUuid(7)])));
        assert_eq!(requested_topics(10, &request), Err(ErrorCode::InvalidRequest));
        let response = refused(&request, ErrorCode::InvalidRequest);
        assert_eq!(response.topics.len(), 3);
        assert_eq!(response.topics[1].topic_id, Uuid::from_u128(7));
    }

    #[test]
    fn a_topic_with_neither_name_nor_id_is_refused() {
        let nothing = MetadataRequestTopic::default().with_name(None);
        let request = MetadataRequest::default().with_topics(Some(vec![nothing]));
        assert_eq!(requested_topics(12, &request), Err(ErrorCode::InvalidRequest));
    }
}
