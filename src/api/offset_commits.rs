//! Validates the offsets in an OffsetCommit or TxnOffsetCommit request against the existing topics.
//!
//! Invariants: a partition that does not exist does not prevent others from being committed. There is one error code
//! for each partition of the request, in request order.

use ottla_base::error::ErrorCode;
use ottla_base::ids::{PartitionIndex, TopicId, TopicName};
use ottla_coordinator::group::{CommitPartition, CommitTopic, TopicOutcome};
use ottla_metadata::ClusterImage;

/// The offsets that a request has for one topic.
pub struct RequestedOffsets<'a> {
    pub name: &'a str,
    /// The topic ID, which replaces the name in the versions that use IDs.
    pub id: Option<TopicId>,
    pub partitions: Vec<CommitPartition>,
}

/// The offsets of a request, split into accepted and rejected partitions.
pub struct CheckedOffsets {
    /// The offsets of partitions that exist.
    pub known: Vec<CommitTopic>,
    pub refused: RejectedOffsets,
}

/// The error code of each rejected partition of a request, in request order. `None` for an accepted partition.
pub struct RejectedOffsets(Vec<Option<ErrorCode>>);

impl CheckedOffsets {
    pub fn new<'a>(image: &ClusterImage, topics: impl Iterator<Item = RequestedOffsets<'a>>) -> CheckedOffsets {
        let mut known = Vec::new();
        let mut refused = Vec::new();
        for RequestedOffsets { name, id, partitions } in topics {
            let topic = id.map_or_else(|| image.topics.by_name(name), |id| image.topics.by_id(id));
            let missing = match id {
                Some(_) if topic.is_none() => ErrorCode::UnknownTopicId,
                _ => ErrorCode::UnknownTopicOrPartition,
            };
            let exists = |index| topic.is_some_and(|topic| topic.partition(index).is_some());
            refused.extend(partitions.iter().map(|partition| (!exists(partition.index)).then_some(missing)));
            let partitions: Vec<_> = partitions.into_iter().filter(|partition| exists(partition.index)).collect();
            if let Some(topic) = topic.filter(|_| !partitions.is_empty()) {
                known.push(CommitTopic { name: topic.name.clone(), id: topic.id, partitions });
            }
        }
        CheckedOffsets { known, refused: RejectedOffsets(refused) }
    }

    /// Removes the chosen partitions from the commit, and sets their error code to `code`.
    pub(crate) fn reject(&mut self, code: ErrorCode, is_chosen: impl Fn(&TopicName, PartitionIndex) -> bool) {
        let mut places = self.refused.0.iter_mut().filter(|refused| refused.is_none());
        for CommitTopic { name, partitions, .. } in &mut self.known {
            partitions.retain(|partition| {
                let refused = is_chosen(name, partition.index).then_some(code);
                places.next().into_iter().for_each(|place| *place = refused);
                refused.is_none()
            });
        }
        self.known.retain(|topic| !topic.partitions.is_empty());
    }
}

impl RejectedOffsets {
    /// Returns an error code for each partition in request order. `outcome` covers only the accepted partitions.
    pub fn codes(self, outcome: Result<Vec<TopicOutcome>, ErrorCode>) -> impl Iterator<Item = ErrorCode> {
        let all_refused = outcome.as_ref().err().copied();
        let mut outcomes = outcome.unwrap_or_default().into_iter().flat_map(|topic| topic.partitions);
        self.0.into_iter().map(move |refused| {
            let mut decided = || all_refused.or_else(|| outcomes.next().map(|(_, code)| code));
            refused.or_else(&mut decided).unwrap_or(ErrorCode::UnknownServerError)
        })
    }
}

/// Defines the functions that read the offsets of a request and build the response with an error code for each.
/// OffsetCommit and TxnOffsetCommit have the same messages under different type names.
macro_rules! offset_messages {
    ($asked:ty => $response:ident, $topic:ident, $partition:ident) => {
        fn requested(topics: &[$asked], is_by_id: bool) -> impl Iterator<Item = RequestedOffsets<'_>> {
            topics.iter().map(move |topic| {
                let id = || bridge::carried_id(&topic.unknown_tagged_fields, bridge::TOPIC_ID).unwrap_or_default();
                let partitions = topic.partitions.iter().map(|partition| CommitPartition {
                    index: partition.partition_index,
                    offset: partition.committed_offset,
                    leader_epoch: partition.committed_leader_epoch,
                    metadata: Arc::from(partition.committed_metadata.as_deref().unwrap_or_default()),
                });
                RequestedOffsets { name: &topic.name, id: is_by_id.then(id), partitions: partitions.collect() }
            })
        }

        fn response(topics: Vec<$asked>, mut codes: impl Iterator<Item = ErrorCode>) -> $response {
            let mut answered = Vec::with_capacity(topics.len());
            for topic in topics {
                let partitions = topic.partitions.iter().map(|partition| {
                    let code = codes.next().unwrap_or(ErrorCode::UnknownServerError).code();
                    $partition::default().with_partition_index(partition.partition_index).with_error_code(code)
                });
                let mut answer = $topic::default().with_partitions(partitions.collect()).with_name(topic.name);
                if let Some(id) = bridge::carried_id(&topic.unknown_tagged_fields, bridge::TOPIC_ID) {
                    bridge::carry_id(&mut answer.unknown_tagged_fields, bridge::TOPIC_ID, id);
                }
                answered.push(answer);
            }
            $response::default().with_topics(answered)
        }
    };
}

pub(super) use offset_messages;

#[cfg(test)]
mod tests {
    use super::*;

    const HERE: Option<ErrorCode> = None;
    const MISSING: Option<ErrorCode> = Some(ErrorCode::UnknownTopicOrPartition);

    fn codes(refused: [Option<ErrorCode>; 3], outcome: Result<Vec<TopicOutcome>, ErrorCode>) -> Vec<i16> {
        RejectedOffsets(refused.to_vec()).codes(outcome).map(ErrorCode::code).collect()
    }

    #[test]
    fn outcomes_come_back_in_the_order_of_the_request() {
        let outcome = |topic: &str, index, code| TopicOutcome { topic: topic.into(), partitions: vec![(index, code)] };
        let outcomes = vec![outcome("a", 0, ErrorCode::None), outcome("b", 1, ErrorCode::OffsetMetadataTooLarge)];
        assert_eq!(codes([HERE, MISSING, HERE], Ok(outcomes)), [0, 3, 12]);
        assert_eq!(codes([MISSING, MISSING, MISSING], Ok(Vec::new())), [3, 3, 3]);
    }

    #[test]
    fn a_refusal_is_repeated_for_every_partition_that_exists() {
        assert_eq!(codes([HERE, MISSING, HERE], Err(ErrorCode::IllegalGeneration)), [22, 3, 22]);
    }
}
