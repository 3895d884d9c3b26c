//! DeleteTopics (20): deletes topics. Their data is removed in the background.
//!
//! v1-2: identical. v3+: TOPIC_DELETION_DISABLED replaces INVALID_REQUEST when deletion is disabled. v4: flexible. v5:
//! error messages, quota errors. v6: topics by name or by ID (KIP-516). Not in Kafka: a controller with
//! `ottla.registry.listener` rejects deletion of the schema registry's topic (POLICY_VIOLATION).

use std::collections::BTreeMap;

use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse};

use crate::context::Context;
use crate::reply::Reply;
use crate::translate::{message, topic_name};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::TopicId;
use ottla_broker::admin_log::made;
use ottla_metadata::ClusterImage;

/// The first version in which a topic that exceeds the quota is rejected (KIP-599).
const STRICT_SINCE: i16 = 5;

/// Submits the deletions to the quorum, and responds once the topics have been removed from the image.
pub async fn handle(ctx: &Context, request: DeleteTopicsRequest) -> Reply<DeleteTopicsResponse> {
    let services = &ctx.services;
    if !services.config.load().broker().delete_topic_enable {
        return Reply::Now(deletion_disabled(ctx.request.version, &request));
    }
    let Targets { mut chosen, refused: mut results } = targets(&services.metadata.image(), &request);
    let config = services.config.load_full();
    let is_registry = |_: &TopicId, name: &mut String| {
        !config.broker().ottla_registry_listener.is_empty() && *name == config.broker().ottla_registry_topic
    };
    for (id, name) in chosen.extract_if(.., is_registry) {
        let why = "This topic stores the schema registry's data. Deleting it would cause schema IDs to be reused. To \
            delete it anyway, first unset ottla.registry.listener.";
        results.push(result(Some(&name), id, Some(&ApiError::new(ErrorCode::PolicyViolation, why))));
    }
    let mutations = ctx.mutations(STRICT_SINCE);
    if !chosen.is_empty() {
        let topics = chosen.clone();
        let quota = mutations.quota();
        let requested = ctx.administer(|services, log| async move {
            let outcomes = services.metadata.delete_topics(topics.keys().copied().collect(), quota).await?;
            made(&topics, &outcomes).for_each(|(id, name)| log.note(format_args!("topic {name} deleted: id {id}")));
            Ok(outcomes)
        });
        let outcomes = match ctx.within(request.timeout_ms, requested).await {
            Ok(outcomes) => outcomes,
            Err(why) => vec![Err(why); chosen.len()],
        };
        let deleted = chosen.iter().zip(outcomes);
        results.extend(deleted.map(|((id, name), outcome)| result(Some(name), *id, outcome.err().as_ref())));
    }
    let wait_ms = mutations.throttle(ctx);
    Reply::Now(DeleteTopicsResponse::default().with_responses(results).with_throttle_time_ms(wait_ms))
}

fn deletion_disabled(version: i16, request: &DeleteTopicsRequest) -> DeleteTopicsResponse {
    let code = if version < 3 { ErrorCode::InvalidRequest } else { ErrorCode::TopicDeletionDisabled };
    let why = ApiError::from(code);
    let by_name = request.topic_names.iter().map(|name| result(Some(name), TopicId::ZERO, Some(&why)));
    let by_either = request
        .topics
        .iter()
        .map(|topic| result(topic.name.as_ref().map(|name| name.as_str()), topic.topic_id.into(), Some(&why)));
    DeleteTopicsResponse::default().with_responses(by_name.chain(by_either).collect())
}

/// The topics of a request.
struct Targets {
    /// The topics to delete, with their names.
    chosen: BTreeMap<TopicId, String>,
    refused: Vec<DeletableTopicResult>,
}

/// Resolves the topics in a request. Names and IDs are counted first, because every occurrence of a duplicate is
/// rejected.
fn targets(image: &ClusterImage, request: &DeleteTopicsRequest) -> Targets {
    let mut names: BTreeMap<&str, usize> = BTreeMap::new();
    let mut ids: BTreeMap<TopicId, usize> = BTreeMap::new();
    let mut found = Targets { chosen: BTreeMap::new(), refused: Vec::new() };
    for name in &request.topic_names {
        *names.entry(name).or_default() += 1;
    }
    for topic in &request.topics {
        let id = TopicId::from(topic.topic_id);
        match topic.name.as_ref().map(|name| name.as_str()) {
            None if id.is_zero() => found.refuse(None, id, "Neither topic name nor id were specified."),
            None => *ids.entry(id).or_default() += 1,
            Some(name) if id.is_zero() => *names.entry(name).or_default() += 1,
            name => found.refuse(name, id, "You may not specify both topic name and topic id."),
        }
    }
    for (id, times) in &ids {
        match image.topics.by_id(*id) {
            _ if *times > 1 => found.refuse(None, *id, "Duplicate topic id."),
            None => {
                let why = ApiError::new(ErrorCode::UnknownTopicId, "This server does not host this topic ID.");
                found.refused.push(result(None, *id, Some(&why)));
            }
            Some(topic) => drop(found.chosen.insert(*id, topic.name.to_string())),
        }
    }
    for (name, times) in names {
        match image.topics.by_name(name) {
            _ if times > 1 => found.refuse(Some(name), TopicId::ZERO, "Duplicate topic name."),
            None => {
                let why = "This server does not host this topic-partition.";
                let why = ApiError::new(ErrorCode::UnknownTopicOrPartition, why);
                found.refused.push(result(Some(name), TopicId::ZERO, Some(&why)));
            }
            Some(topic) if ids.contains_key(&topic.id) => {
                found.chosen.remove(&topic.id);
                let why = "The provided topic name maps to an ID that was already supplied.";
                found.refuse(Some(name), topic.id, why);
            }
            Some(topic) => drop(found.chosen.insert(topic.id, name.to_owned())),
        }
    }
    found
}

impl Targets {
    fn refuse(&mut self, name: Option<&str>, id: TopicId, why: &str) {
        self.refused.push(result(name, id, Some(&ApiError::new(ErrorCode::InvalidRequest, why))));
    }
}

fn result(name: Option<&str>, id: TopicId, why: Option<&ApiError>) -> DeletableTopicResult {
    DeletableTopicResult::default()
        .with_name(name.map(topic_name))
        .with_topic_id(id.into())
        .with_error_code(why.map_or(ErrorCode::None, |why| why.code).code())
        .with_error_message(why.and_then(message))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
    use uuid::Uuid;

    use super::*;

    /// Codes and messages of what is refused on a cluster without topics.
    fn refusals(topics: Vec<DeleteTopicState>) -> Vec<(i16, String)> {
        let request = DeleteTopicsRequest::default().with_topics(topics);
        let found = targets(&ClusterImage::default(), &request);
        assert!(found.chosen.is_empty());
        let row = |result: &DeletableTopicResult| {
            (result.error_code, result.error_message.as_deref().unwrap_or_default().to_owned())
        };
        found.refused.iter().map(row).collect()
    }

    fn state(name: Option<&str>, id: u128) -> DeleteTopicState {
        DeleteTopicState::default().with_name(name.map(topic_name)).with_topic_id(Uuid::from_u128(id))
    }

    fn row(code: i16, message: &str) -> (i16, String) {
        (code, message.to_owned())
    }

    #[test]
    fn a_topic_is_named_once_and_in_one_way() {
        assert_eq!(refusals(vec![state(None, 0)]), [row(42, "Neither topic name nor id were specified.")]);
        let both = "You may not specify both topic name and topic id.";
        assert_eq!(refusals(vec![state(Some("a"), 1)]), [row(42, both)]);
        assert_eq!(refusals(vec![state(Some("a"), 0); 3]), [row(42, "Duplicate topic name.")]);
        assert_eq!(refusals(vec![state(None, 1); 2]), [row(42, "Duplicate topic id.")]);
        assert_eq!(
            refusals(vec![state(Some("a"), 0), state(None, 1)]),
            [
                row(100, "This server does not host this topic ID."),
                row(3, "This server does not host this topic-partition.")
            ]
        );
    }

    #[test]
    fn old_clients_do_not_know_that_deletion_can_be_off() {
        let request = DeleteTopicsRequest::default().with_topic_names(vec![topic_name("a")]);
        assert_eq!(deletion_disabled(2, &request).responses[0].error_code, 42);
        assert_eq!(deletion_disabled(3, &request).responses[0].error_code, 73);
    }
}
