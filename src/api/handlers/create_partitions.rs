//! CreatePartitions (37): adds partitions to topics.
//!
//! v0-1: identical. v2: flexible. v3: quota errors. The count is the new total; assignments are for the new partitions
//! only.

use std::collections::BTreeSet;

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse};

use crate::context::Context;
use crate::reply::Reply;
use crate::translate::{from_wire_broker_ids, message, topic_name};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_broker::admin_log::made;
use ottla_metadata::NewPartitionsSpec;

/// The first version in which a topic that exceeds the quota is rejected (KIP-599).
const STRICT_SINCE: i16 = 3;

/// Submits the new partitions to the quorum, and responds once they are in the image.
pub async fn handle(ctx: &Context, request: CreatePartitionsRequest) -> Reply<CreatePartitionsResponse> {
    let duplicates = duplicates(&request.topics);
    let why = ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name.");
    let mut results: Vec<_> = duplicates.iter().map(|name| result(name, Some(&why))).collect();
    let unique = request.topics.iter().filter(|topic| !duplicates.contains(topic.name.as_str()));
    let wanted: Vec<NewPartitionsSpec> = unique.map(growth).collect();
    let mutations = ctx.mutations(STRICT_SINCE);
    if !wanted.is_empty() {
        let growths = wanted.clone();
        let validate_only = request.validate_only;
        let quota = mutations.quota();
        let requested = ctx.administer(|services, log| async move {
            let outcomes = services.metadata.create_partitions(growths.clone(), validate_only, quota).await?;
            let log = log.unless(validate_only);
            for NewPartitionsSpec { topic, count, .. } in made(growths, &outcomes) {
                log.note(format_args!("topic {topic} expanded to {count} partitions"));
            }
            Ok(outcomes)
        });
        let outcomes = match ctx.within(request.timeout_ms, requested).await {
            Ok(outcomes) => outcomes,
            Err(why) => vec![Err(why); wanted.len()],
        };
        let grown = wanted.iter().zip(outcomes);
        results.extend(grown.map(|(growth, outcome)| result(&growth.topic, outcome.err().as_ref())));
    }
    let wait_ms = mutations.throttle(ctx);
    Reply::Now(CreatePartitionsResponse::default().with_results(results).with_throttle_time_ms(wait_ms))
}

/// Returns the topic names that occur more than once. None of these topics gets new partitions.
fn duplicates(topics: &[CreatePartitionsTopic]) -> BTreeSet<&str> {
    let mut seen = BTreeSet::new();
    topics.iter().map(|topic| topic.name.as_str()).filter(|name| !seen.insert(*name)).collect()
}

fn growth(topic: &CreatePartitionsTopic) -> NewPartitionsSpec {
    let assignments = topic.assignments.as_ref();
    NewPartitionsSpec {
        topic: topic.name.to_string(),
        count: topic.count,
        assignments: assignments.map(|given| given.iter().map(|one| from_wire_broker_ids(&one.broker_ids)).collect()),
    }
}

fn result(name: &str, why: Option<&ApiError>) -> CreatePartitionsTopicResult {
    CreatePartitionsTopicResult::default()
        .with_name(topic_name(name))
        .with_error_code(why.map_or(ErrorCode::None, |why| why.code).code())
        .with_error_message(why.and_then(message))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::BrokerId as WireBrokerId;
    use kafka_protocol::messages::create_partitions_request::CreatePartitionsAssignment;

    use super::*;
    use ottla_base::ids::BrokerId;

    #[test]
    fn null_assignments_differ_from_none() {
        let topic = CreatePartitionsTopic::default().with_name(topic_name("t")).with_count(3);
        assert_eq!(growth(&topic.clone().with_assignments(None)).assignments, None);
        assert_eq!(growth(&topic.clone().with_assignments(Some(vec![]))).assignments, Some(vec![]));
        let one = CreatePartitionsAssignment::default().with_broker_ids(vec![WireBrokerId(4)]);
        assert_eq!(growth(&topic.with_assignments(Some(vec![one]))).assignments, Some(vec![vec![BrokerId(4)]]));
    }
}
