//! FindCoordinator (10): finds the broker that coordinates a group or a transactional ID.
//!
//! v0: groups only. v1: a key type: 0 group, 1 transaction, 2 share (v6). v3: flexible. v4: multiple keys, each with
//! its own error (KIP-699); earlier versions have one key and a top-level result. v6: share groups (KIP-932). On
//! success, the error message is never null.
//!
//! The internal topic is created if it does not exist, even if automatic topic creation is disabled. Until it has a
//! leader, the response is COORDINATOR_NOT_AVAILABLE, which clients retry. Brokers look up the share coordinator with
//! the key `group:topic id:partition`.

use std::sync::Arc;

use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{BrokerId as WireBrokerId, FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_protocol::protocol::StrBytes;

use crate::context::Context;
use crate::reply::Reply;
use crate::translate::{message, text};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::internal_topics::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use ottla_base::ids::{BrokerId, coordinator_partition};
use ottla_broker::endpoints;
use ottla_coordinator::share::SharePartitionKey;
use ottla_metadata::{ClusterImage, Endpoint};

/// The first version in which a request can contain multiple keys.
const BATCHED_KEYS_SINCE: i16 = 4;

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;
/// From this version on there are share groups.
const SHARE_SINCE: i16 = 6;

/// The coordinator of a key and its endpoint, or an error.
type FoundCoordinator<'a> = Result<(BrokerId, &'a Endpoint), ApiError>;

/// Finds the coordinator of every key.
pub async fn handle(ctx: &Context, request: FindCoordinatorRequest) -> Reply<FindCoordinatorResponse> {
    let version = ctx.request.version;
    let keys = if version < BATCHED_KEYS_SINCE { vec![request.key] } else { request.coordinator_keys };
    let key_type = request.key_type;
    let topic = match topic_of(key_type, version) {
        Ok(topic) => topic,
        Err(refused) => return Reply::Now(response(version, keys, |_| Err(refused.clone()))),
    };
    let services = Arc::clone(&ctx.services);
    let listener = Arc::clone(&ctx.connection.listener);
    Reply::Later(Box::pin(async move {
        let exists = services.topics.ensure_internal_topic(topic).await;
        let image = services.metadata.image();
        let not_available = || ApiError::new(ErrorCode::CoordinatorNotAvailable, "The coordinator is not available.");
        response(version, keys, |key| match exists {
            _ if key_type == SHARE && SharePartitionKey::parse(key).is_none() => {
                Err(ApiError::new(ErrorCode::InvalidRequest, "Invalid key: expected groupId:topicId:partition."))
            }
            Ok(()) => coordinator(&image, &listener, topic, key).ok_or_else(not_available),
            Err(_) => Err(not_available()),
        })
    }))
}

/// Returns the internal topic that backs the coordinators for a key type.
fn topic_of(key_type: i8, version: i16) -> Result<&'static str, ApiError> {
    match key_type {
        GROUP => Ok(CONSUMER_OFFSETS),
        TRANSACTION => Ok(TRANSACTION_STATE),
        SHARE if version >= SHARE_SINCE => Ok(SHARE_GROUP_STATE),
        _ => Err(ApiError::new(ErrorCode::InvalidRequest, "The coordinator type is unknown.")),
    }
}

/// The leader of the partition of `topic` that owns `key`, with its address on the listener.
fn coordinator<'a>(
    image: &'a ClusterImage,
    listener: &str,
    topic: &str,
    key: &str,
) -> Option<(BrokerId, &'a Endpoint)> {
    let topic = image.topics.by_name(topic)?;
    let index = coordinator_partition(key, i32::try_from(topic.partitions.len()).ok()?);
    let leader = topic.partitions.get(usize::try_from(index).ok()?)?.leader?;
    let broker = image.brokers.by_id(leader).filter(|broker| !broker.fenced)?;
    Some((leader, endpoints::endpoint(broker, listener)?))
}

fn response<'a>(
    version: i16,
    keys: Vec<StrBytes>,
    find: impl Fn(&str) -> FoundCoordinator<'a>,
) -> FindCoordinatorResponse {
    let mut coordinators = keys.into_iter().map(|key| {
        let found = find(key.as_str());
        wire(key, found)
    });
    if version >= BATCHED_KEYS_SINCE {
        return FindCoordinatorResponse::default().with_coordinators(coordinators.collect());
    }
    let only = coordinators.next().unwrap_or_default();
    let message = if only.error_code == 0 { Some(text(ErrorCode::None.name())) } else { only.error_message };
    FindCoordinatorResponse::default()
        .with_error_code(only.error_code)
        .with_error_message(message)
        .with_node_id(only.node_id)
        .with_host(only.host)
        .with_port(only.port)
}

fn wire(key: StrBytes, found: FoundCoordinator<'_>) -> Coordinator {
    let response = Coordinator::default().with_key(key);
    match found {
        Ok((node, endpoint)) => response
            .with_node_id(WireBrokerId(node.0))
            .with_host(text(&endpoint.host))
            .with_port(i32::from(endpoint.port))
            .with_error_message(Some(text(""))),
        Err(refused) => response
            .with_node_id(WireBrokerId(-1))
            .with_port(-1)
            .with_error_code(refused.code.code())
            .with_error_message(message(&refused)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_type_has_its_topic() {
        assert_eq!((topic_of(GROUP, 0), topic_of(TRANSACTION, 1)), (Ok(CONSUMER_OFFSETS), Ok(TRANSACTION_STATE)));
        assert_eq!(topic_of(SHARE, 6), Ok(SHARE_GROUP_STATE));
        for (key_type, version) in [(SHARE, 5), (3, 6), (-1, 6)] {
            assert_eq!(topic_of(key_type, version).map_err(|refused| refused.code), Err(ErrorCode::InvalidRequest));
        }
    }

    #[test]
    fn old_versions_are_answered_at_the_top() {
        let refuse = |_: &str| Err(ApiError::from(ErrorCode::InvalidRequest));
        let old = response(3, vec![text("k")], refuse);
        assert_eq!((old.error_code, old.node_id.0, old.coordinators.len()), (42, -1, 0));
        let new = response(4, vec![text("k"), text("l")], refuse);
        assert_eq!((new.error_code, new.node_id.0, &*new.host), (0, 0, ""));
        assert_eq!(new.coordinators.iter().map(|found| &*found.key).collect::<Vec<_>>(), ["k", "l"]);
        assert_eq!((new.coordinators[0].error_code, new.coordinators[0].node_id.0), (42, -1));
    }

    #[test]
    fn there_is_no_coordinator_without_the_topic() {
        assert!(coordinator(&ClusterImage::default(), "PLAINTEXT", CONSUMER_OFFSETS, "g").is_none());
    }
}
