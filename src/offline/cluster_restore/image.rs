//! Computes the metadata of a restored cluster.
//!
//! Invariants: the result depends only on the restore point and the plan, so every node computes the same metadata.
//! Epochs, offsets and producer IDs continue as after `ottla recover`, far above any that the lost cluster can have
//! used. Every replica may become leader, since all are loaded identically. Pure.

use std::collections::BTreeSet;

use super::placement::RestorePlacer;
use super::plan::RestorePlan;
use ottla_admin::balancing::DRAIN_BROKERS;
use ottla_base::ids::{BrokerId, TopicIdPartition};
use ottla_metadata::state_table::StateKind;
use ottla_metadata::tier::{RemoteKind, RemoteLog, TierNote, TierOwnershipState, TierRecord};
use ottla_metadata::{
    Broker, CORDONED_DIRS, ClusterImage, ClusterRecord, MetadataRecord, PartitionRegistration, Recovery, ResourceKind,
    directory, extended_records, replay_records,
};

/// Returns the image with which the cluster restarts. `kraft_version` matches the configuration of its controllers.
pub(super) fn restored_image(
    before: &ClusterImage,
    plan: &RestorePlan,
    kraft_version: i16,
) -> Result<ClusterImage, String> {
    let mut places = RestorePlacer::new(&old_brokers(before), &plan.brokers);
    let mut records = Vec::new();
    for record in before.records() {
        records.push(match record {
            MetadataRecord::ControllerClaim { .. } | MetadataRecord::RegisterBroker(_) => continue,
            // The default retention of a broker that no longer exists may be the longest.
            retention if StateKind::of_record(&retention) == StateKind::TieredRetention => retention,
            MetadataRecord::Config { kind, name, key, .. } if is_obsolete_setting(kind, &name, &key, plan) => continue,
            MetadataRecord::Partition { topic, index, registration } => {
                let replicas = places.replicas(&registration);
                let registration = PartitionRegistration {
                    directories: vec![directory::UNASSIGNED; replicas.len()],
                    isr: replicas.clone(),
                    leader: replicas.first().copied(),
                    replicas,
                    leader_epoch: registration.leader_epoch,
                    partition_epoch: registration.partition_epoch,
                    ..PartitionRegistration::default()
                };
                MetadataRecord::Partition { topic, index, registration }
            }
            other => other,
        });
    }
    let brokers = plan.brokers.iter().zip(before.index.next_offset..);
    records.extend(brokers.map(|(id, epoch)| {
        // Without a level and capabilities, a node that starts late would be treated as version 0.1 until it starts.
        let model = before.brokers.by_id(*id).or(before.brokers.iter().next());
        let features = model.map(|broker| broker.features.clone()).unwrap_or_default();
        MetadataRecord::RegisterBroker(Broker { epoch, features, ..Broker::plain(id.0) })
    }));
    let mut records: Vec<_> = records.into_iter().map(ClusterRecord::Base).chain(extended_records(before)).collect();
    let is_skipped = |topic| before.topics.by_id(topic).is_some_and(|topic| plan.skipped.contains(&*topic.name));
    let unused = before.tier.logs().filter(|((kind, id), _)| *kind == RemoteKind::Draft || is_skipped(id.topic));
    records.extend(unused.map(|(id, _)| MetadataRecord::Tier(TierRecord::Remove { id }).into()));
    let placed = replay_records(ClusterImage::default(), &records).map_err(|misfit| misfit.to_string())?;
    let node = plan.voter;
    let id = plan.owner.token;
    let now_ms = plan.begun_ms;
    let recovery = Recovery { node, directories: Vec::new(), kraft_version, is_alone: false, id, now_ms };
    let recovered = recovery.image(&ClusterImage { index: before.index, ..placed })?;
    // The command has claimed the bucket, and the cluster starts its own history there.
    let mut claim = TierOwnershipState::Owner.records(&recovered);
    claim.push(TierNote::FirstGeneration.record(Some(plan.owner.generation)));
    claim.push(MetadataRecord::Tier(TierRecord::Owner(plan.owner)));
    Ok(ClusterImage { index: recovered.index, ..recovered.try_replay(&claim).map_err(|misfit| misfit.to_string())? })
}

/// The brokers of the lost cluster.
pub(super) fn old_brokers(image: &ClusterImage) -> BTreeSet<BrokerId> {
    image.brokers.iter().map(|broker| broker.id).collect()
}

/// Returns a partition's log in the bucket, if there is one.
pub(super) fn in_bucket(image: &ClusterImage, id: TopicIdPartition) -> Option<(RemoteKind, &RemoteLog)> {
    [RemoteKind::Tiered, RemoteKind::Copy].into_iter().find_map(|kind| Some((kind, image.tier.log((kind, id))?)))
}

/// True for a setting that refers to old brokers, their directories, or moves between them.
fn is_obsolete_setting(kind: ResourceKind, name: &str, key: &str, plan: &RestorePlan) -> bool {
    let is_gone = name.parse().is_ok_and(|id| !plan.nodes.contains(&BrokerId(id)));
    let is_of_brokers = is_gone || name.starts_with("balancer") || [CORDONED_DIRS, DRAIN_BROKERS].contains(&key);
    (kind == ResourceKind::Broker && is_of_brokers) || key.ends_with(".replication.throttled.replicas")
}
