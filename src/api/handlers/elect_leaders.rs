//! ElectLeaders (43): elects the preferred leaders of partitions, or any leader for those without one (KIP-460).
//!
//! v0: preferred leaders only. v1: the election type, and a top-level error code. v2: flexible. A null topic list means
//! all partitions; in that case, partitions that need no election are omitted from the response.

use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};

use crate::context::Context;
use crate::reply::Reply;
use crate::translate::{message, topic_name};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::PartitionIndex;
use ottla_broker::admin_log::listed;
use ottla_metadata::{Election, PartitionElectionResult};

/// Submits the elections to the quorum, and responds once the leaders are in the image.
pub async fn handle(ctx: &Context, request: ElectLeadersRequest) -> Reply<ElectLeadersResponse> {
    let partitions = request.topic_partitions.as_deref().map(partitions);
    let outcome = match election(ctx.request.version, request.election_type) {
        Ok(election) => {
            let partitions = partitions.clone();
            let requested = ctx.administer(|services, log| async move {
                let kind = if matches!(election, Election::Unclean) { "unclean" } else { "preferred" };
                let elected = services.metadata.elect_leaders(election, partitions).await?;
                let won: Vec<&PartitionElectionResult> =
                    elected.iter().filter(|(_, _, outcome)| outcome.is_ok()).collect();
                for of_topic in won.chunk_by(|one, next| one.0 == next.0) {
                    let topic = &of_topic[0].0;
                    let indexes = listed(of_topic.iter().map(|(_, index, _)| index));
                    log.note(format_args!("{kind} election in topic {topic}: partitions {indexes}"));
                }
                Ok(elected)
            });
            ctx.within(request.timeout_ms, requested).await
        }
        Err(why) => Err(why),
    };
    let (code, elected) = match outcome {
        Ok(elected) => (ErrorCode::None, elected),
        Err(why) => {
            let refused = |(topic, index)| (topic, index, Err(why.clone()));
            (why.code, partitions.unwrap_or_default().into_iter().map(refused).collect())
        }
    };
    // Version 0 has no top-level error code.
    let code = if ctx.request.version == 0 { ErrorCode::None } else { code };
    let response = ElectLeadersResponse::default().with_error_code(code.code());
    Reply::Now(response.with_replica_election_results(results(elected)))
}

fn election(version: i16, number: i8) -> Result<Election, ApiError> {
    match number {
        _ if version == 0 => Ok(Election::Preferred),
        0 => Ok(Election::Preferred),
        1 => Ok(Election::Unclean),
        unknown => Err(ApiError::new(ErrorCode::InvalidRequest, format!("Unknown election type {unknown}"))),
    }
}

fn partitions(topics: &[TopicPartitions]) -> Vec<(String, PartitionIndex)> {
    let of_topic = |topic: &TopicPartitions| {
        let name = topic.topic.to_string();
        topic.partitions.iter().map(|index| (name.clone(), *index)).collect::<Vec<_>>()
    };
    topics.iter().flat_map(of_topic).collect()
}

/// Groups the outcomes by topic.
fn results(elected: Vec<PartitionElectionResult>) -> Vec<ReplicaElectionResult> {
    let mut results: Vec<ReplicaElectionResult> = Vec::new();
    for (topic, index, outcome) in elected {
        let result = PartitionResult::default().with_partition_id(index).with_error_message(None);
        let result = match outcome {
            Ok(()) => result,
            Err(why) => result.with_error_code(why.code.code()).with_error_message(message(&why)),
        };
        match results.last_mut() {
            Some(last) if last.topic.as_str() == topic => last.partition_result.push(result),
            _ => {
                let first = ReplicaElectionResult::default().with_topic(topic_name(&topic));
                results.push(first.with_partition_result(vec![result]));
            }
        }
    }
    results
}
