//! Summarizes this node's replicas from a metadata image. This scans all partitions, so it is computed once per queried
//! image and not for each probe. Pure.

use crate::health::cluster;
use crate::health::finding::counted;
use ottla_base::ids::{BrokerId, TopicIdPartition};
use ottla_metadata::{ClusterImage, ImageIndex, ResourceKind};

/// The maximum number of partitions that `/health/may-stop` lists by name. The rest are only counted.
const NAMED_MAX: usize = 10;

/// The replicas of one node in one image.
#[derive(Default)]
pub struct ReplicaSurvey {
    /// The inputs of this survey: the image index and the default `min.insync.replicas`.
    pub cache_key: (ImageIndex, i32),
    /// Replicas that are not in the ISR of a partition with a leader.
    pub behind: Vec<TopicIdPartition>,
    /// Replicas that a reassignment is adding. They are not included in `behind`, because the partition does not depend
    /// on them yet.
    pub adding_replicas: Vec<TopicIdPartition>,
    /// Partitions that need this node in their ISR, one per line.
    pub stop_blockers: Vec<String>,
    /// The number of partitions that have too few replicas to meet `min.insync.replicas` if any one of them stops.
    pub too_few_replicas: usize,
    /// See [`cluster::describe`].
    pub cluster_problems: String,
}

impl ReplicaSurvey {
    pub fn of(image: &ClusterImage, node: BrokerId, default_min_isr: i32) -> ReplicaSurvey {
        let cache_key = (image.index, default_min_isr);
        let cluster_problems = cluster::describe(image, node);
        let mut survey = ReplicaSurvey { cache_key, cluster_problems, ..ReplicaSurvey::default() };
        let mut endangered = 0;
        for topic in image.topics.iter() {
            let min_isr = min_isr_of(image, &topic.name, default_min_isr);
            for (index, partition) in (0..).zip(&topic.partitions) {
                if partition.leader.is_none() || !partition.replicas.contains(&node) {
                    continue;
                }
                if !partition.isr.contains(&node) {
                    let list =
                        if partition.adding.contains(&node) { &mut survey.adding_replicas } else { &mut survey.behind };
                    list.push(TopicIdPartition { topic: topic.id, partition: index });
                    continue;
                }
                // Waiting only helps until every other replica is in sync.
                let others = partition.replicas.len() - 1;
                let left = partition.isr.len() - 1;
                survey.too_few_replicas += usize::from(others < min_isr);
                if left < min_isr.min(others) {
                    endangered += 1;
                    if endangered <= NAMED_MAX {
                        let name = &topic.name;
                        let left = counted(left, "in-sync replica");
                        survey.stop_blockers.push(format!(
                            "without this node, {name}-{index} would have {left}, min.insync.replicas is {min_isr}"
                        ));
                    }
                }
            }
        }
        if endangered > NAMED_MAX {
            survey.stop_blockers.push(format!("and {}", counted(endangered - NAMED_MAX, "more partition")));
        }
        survey
    }
}

/// The `min.insync.replicas` of a topic.
pub fn min_isr_of(image: &ClusterImage, topic: &str, default_min_isr: i32) -> usize {
    let own = image.settings.of(ResourceKind::Topic, topic);
    let own = own.get("min.insync.replicas").and_then(|text| text.trim().parse().ok());
    own.unwrap_or(default_min_isr).max(1) as usize
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::ids::KafkaUuid;
    use ottla_metadata::{MetadataRecord, PartitionRegistration};

    /// Of node 1, with `min.insync.replicas=2`: behind, arriving, objections, too few replicas.
    fn survey(replicas: &[i32], isr: &[i32], adding: &[i32]) -> [usize; 4] {
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<Vec<_>>();
        let leader = isr.first().copied().map(BrokerId);
        let none = PartitionRegistration::default();
        let registration =
            PartitionRegistration { replicas: ids(replicas), isr: ids(isr), adding: ids(adding), leader, ..none };
        let image = ClusterImage::default().replay(&[
            MetadataRecord::Topic { id: KafkaUuid(7), name: "orders".into() },
            MetadataRecord::Partition { topic: KafkaUuid(7), index: 0, registration },
        ]);
        let found = ReplicaSurvey::of(&image, BrokerId(1), 2);
        [found.behind.len(), found.adding_replicas.len(), found.stop_blockers.len(), found.too_few_replicas]
    }

    #[test]
    fn a_node_is_needed_only_where_waiting_helps() {
        assert_eq!(survey(&[1, 2, 3], &[1, 2, 3], &[]), [0, 0, 0, 0]);
        assert_eq!(survey(&[1, 2, 3], &[1, 2], &[]), [0, 0, 1, 0]);
        assert_eq!(survey(&[1], &[1], &[]), [0, 0, 0, 1]);
        assert_eq!(survey(&[1, 2], &[1, 2], &[]), [0, 0, 0, 1]);
        assert_eq!(survey(&[1, 2], &[1], &[]), [0, 0, 1, 1], "the last copy");
        assert_eq!(survey(&[2, 3, 4], &[2], &[]), [0, 0, 0, 0]);
    }

    #[test]
    fn a_replica_is_behind_only_where_there_is_a_leader() {
        assert_eq!(survey(&[1, 2, 3], &[2], &[]), [1, 0, 0, 0]);
        assert_eq!(survey(&[1, 2, 3], &[2, 3], &[1]), [0, 1, 0, 0]);
        assert_eq!(survey(&[1, 2, 3], &[], &[]), [0, 0, 0, 0]);
    }
}
