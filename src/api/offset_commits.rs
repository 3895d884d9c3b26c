//! Committed offsets of a request, compared with the topics that exist: for OffsetCommit and TxnOffsetCommit.
//!
//! Invariants: a partition that does not exist keeps no other from being committed. There is one code for each
//! partition of the request, in its order.

use ottla_base::error::ErrorCode;
use ottla_base::ids::{PartitionIndex, TopicId, TopicName};
use ottla_coordinator::group::{CommitPartition, CommitTopic, TopicOutcome};
use ottla_metadata::ClusterImage;

/// The offsets that a request has for one topic.
pub struct RequestedOffsets<'a> {
    pub name: &'a str,
    /// Names the topic instead, from the version on that does.
    pub id: Option<TopicId>,
    pub partitions: Vec<CommitPartition>,
}

/// The offsets of a request.
pub struct CheckedOffsets {
    /// Those of partitions that exist.
    pub known: Vec<CommitTopic>,
    pub refused: RefusedOffsets,
}

/// For each partition of a request, in its order, why there is no such partition; `None` if there is.
pub struct RefusedOffsets(Vec<Option<ErrorCode>>);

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
        CheckedOffsets { known, refused: RefusedOffsets(refused) }
    }

    /// Takes the chosen partitions out of the commit, and answers them with `code`.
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

impl RefusedOffsets {
    /// Puts the outcomes, which are those of the partitions that exist, back into the places of the request.
    pub fn codes(self, outcome: Result<Vec<TopicOutcome>, ErrorCode>) -> impl Iterator<Item = ErrorCode> {
        let all_refused = outcome.as_ref().err().copied();
        let mut outcomes = outcome.unwrap_or_default().into_iter().flat_map(|topic| topic.partitions);
        self.0.into_iter().map(move |refused| {
            let mut decided = || all_refused.or_else(|| outcomes.next().map(|(_, code)| code));
            refused.or_else(&mut decided).unwrap_or(ErrorCode::UnknownServerError)
        })
    }
}

/// How a request names its offsets, and how the response has a code for each: OffsetCommit and TxnOffsetCommit have the
/// same messages under names of their own.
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
        RefusedOffsets(refused.to_vec()).codes(outcome).map(ErrorCode::code).collect()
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
