//! Selects the cluster metadata that is carried over to a single node, for both import and export.
//!
//! Invariants: IDs, epochs and offsets continue from their previous values. Anything that refers to other brokers or to
//! the old directories is dropped, as is anything that the target (Ottla or Kafka) does not support. Pure.

use std::collections::BTreeMap;

use super::transfer::listed;
use ottla_base::ids::{BrokerId, KafkaUuid, LeaderEpoch, TopicIdPartition};
use ottla_base::version::OTTLA_VERSION;
use ottla_config::queues::DELAY_TARGET;
use ottla_metadata::{CORDONED_DIRS, ClusterImage, MetadataRecord, PartitionRegistration, ResourceKind};
use ottla_security::acl::Acl;

/// The level of this feature depends on how each quorum is configured.
pub(super) const KRAFT_VERSION: &str = "kraft.version";

/// Where a partition was copied to, and the newest leader epoch in its log.
pub(super) type Placement = BTreeMap<TopicIdPartition, (KafkaUuid, LeaderEpoch)>;

/// The target node, which takes over the whole cluster.
pub(super) struct TargetNode<'a> {
    pub node: BrokerId,
    pub placement: &'a Placement,
    /// Whether the target (Ottla or Kafka) supports a setting, given its kind, key and value.
    pub knows: &'a dyn Fn(ResourceKind, &str, &str) -> bool,
}

impl TargetNode<'_> {
    /// Returns the records of an image in which this node is the leader and only replica of every partition. Anything
    /// that is dropped is reported in `notes`.
    pub(super) fn records(&self, source: &ClusterImage, notes: &mut Vec<String>) -> Vec<MetadataRecord> {
        let mut left: BTreeMap<String, Vec<String>> = BTreeMap::new();
        let mut records = Vec::new();
        for mut record in source.records() {
            let is_carried = match &mut record {
                MetadataRecord::Partition { topic, index, registration } => {
                    let id = TopicIdPartition { topic: *topic, partition: *index };
                    *registration = self.partition(id, registration);
                    true
                }
                MetadataRecord::Config { kind, name, key, value } => {
                    let is_carried = self.accepts_setting(*kind, name, key, value.as_deref().unwrap_or_default());
                    if !is_carried && !is_internal(*kind, name) {
                        let name = if name.is_empty() { "<default>" } else { name.as_str() };
                        left.entry(format!("{key} of {}", holder(*kind))).or_default().push(name.to_owned());
                    }
                    if !is_carried && key == DELAY_TARGET {
                        notes.push(format!(
                            "WARNING: the waiting records of the delay topic {name} will not be delivered, and \
                             retention can delete them. To keep them, set retention.ms=-1 on the topic first"
                        ));
                    }
                    is_carried
                }
                MetadataRecord::Topic { id, .. } => source.topics.by_id(*id).is_some(),
                MetadataRecord::FeatureLevel { name, .. } => name != KRAFT_VERSION && name != OTTLA_VERSION,
                MetadataRecord::ClusterId { .. }
                | MetadataRecord::ProducerIds { .. }
                | MetadataRecord::ClientQuota { .. }
                | MetadataRecord::ScramCredential { .. }
                | MetadataRecord::DelegationToken { .. } => true,
                _ => false,
            };
            records.extend(is_carried.then_some(record));
        }
        // The image's own records also include the role markers.
        records.extend(source.acls.iter().map(|(pattern, rule)| MetadataRecord::AccessControl {
            acl: Acl { pattern: pattern.clone(), rule: rule.clone() },
            exists: true,
        }));
        notes.extend(left.iter().map(|(what, names)| format!("skipped setting {what} {}", listed(names))));
        records
    }

    fn partition(&self, id: TopicIdPartition, before: &PartitionRegistration) -> PartitionRegistration {
        let (directory, epoch_of_log) = self.placement.get(&id).copied().unwrap_or_default();
        PartitionRegistration {
            replicas: vec![self.node],
            directories: vec![directory],
            isr: vec![self.node],
            leader: Some(self.node),
            leader_epoch: before.leader_epoch.max(epoch_of_log).saturating_add(1),
            partition_epoch: before.partition_epoch.saturating_add(1),
            ..PartitionRegistration::default()
        }
    }

    fn accepts_setting(&self, kind: ResourceKind, name: &str, key: &str, value: &str) -> bool {
        let is_of_another = kind == ResourceKind::Broker && !name.is_empty() && name != self.node.to_string();
        let names_places = key == CORDONED_DIRS || key.ends_with(".replication.throttled.replicas");
        !is_of_another && !names_places && (self.knows)(kind, key, value)
    }
}

/// The most replicas that a partition has, or will have after its reassignment.
pub(super) fn replication_factor(image: &ClusterImage) -> usize {
    let partitions = image.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.map(ottla_metadata::replication_factor).max().unwrap_or(1)
}

/// Ottla stores internal state as broker settings with non-numeric resource names.
fn is_internal(kind: ResourceKind, name: &str) -> bool {
    kind == ResourceKind::Broker && !name.bytes().all(|byte| byte.is_ascii_digit())
}

fn holder(kind: ResourceKind) -> &'static str {
    match kind {
        ResourceKind::Topic => "topic",
        ResourceKind::Broker => "broker",
        ResourceKind::ClientMetrics => "client metrics subscription",
        ResourceKind::Group => "group",
    }
}
