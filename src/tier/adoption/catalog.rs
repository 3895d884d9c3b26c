//! The metadata, other than the manifest, that a cluster restored to an earlier state adopts from a newer restore
//! point: erasure jobs, access control, tiered topics, and their settings. Pure.
//!
//! Invariants: if the two retention settings differ, the longer one is kept, because the newer one may be the mistake
//! that the restore is meant to undo. A topic is adopted only after its ACLs and its default retention. No topic is
//! left behind because its name is in use.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_base::ids::{BrokerId, PartitionIndex, TopicId};
use ottla_config::Config;
use ottla_metadata::jobs::is_summary;
use ottla_metadata::tier::{RemoteKind, TierNote};
use ottla_metadata::tier_retention::{RetentionLimit, TieredRetention, is_shorter};
use ottla_metadata::{
    ClusterImage, ClusterRecord, EPOCH_STRIDE, Job, JobChange, JobKind, MetadataRecord, PartitionRegistration,
    ResourceKind, Topic, adopted_access, directory, recovered_name, replication_factor,
};
use ottla_security::acl::{
    Acl, AclRule, EVERYBODY, Operation, PatternType, Permission, ResourcePattern, ResourceType, WILDCARD,
};

/// This cluster's image, and the image of the newer restore point.
#[derive(Clone, Copy)]
pub struct CatalogImages<'a> {
    pub own: &'a ClusterImage,
    pub newer: &'a ClusterImage,
}

/// The broker that runs the adoption.
#[derive(Clone, Copy)]
pub struct AdoptingBroker<'a> {
    pub id: BrokerId,
    /// The active controller. This is normally the recovered node, whose disk is as old as its metadata.
    pub controller: Option<BrokerId>,
    /// True if it has logs of a topic for partitions that the metadata lacks. After a restore it has none.
    pub has_stray_logs: &'a dyn Fn(TopicId) -> bool,
}

impl AdoptingBroker<'_> {
    /// The replicas that are most likely to have every committed record of a partition. As in an election, eligible
    /// leader replicas count only if the ISR is empty.
    fn complete_replicas(self, topic: TopicId, old: &PartitionRegistration) -> Vec<BrokerId> {
        let in_sync = if old.isr.is_empty() { &old.elr } else { &old.isr };
        if in_sync.contains(&self.id) && (self.has_stray_logs)(topic) {
            return vec![self.id];
        }
        let mut others = Vec::from_iter(in_sync.iter().copied().filter(|id| *id != self.id));
        if others.len() > 1 {
            others.retain(|id| Some(*id) != self.controller);
        }
        others
    }
}

/// Returns the metadata records, in groups, that bring `own` up to date with `newer`. Topics and settings are adopted
/// only if the cluster `extends` its logs to those of `newer`. `maintainer` becomes the leader of any partition that
/// has no active broker. `jobs` are the jobs of `newer` after [`last_shared_job`], including archived ones.
pub fn records(
    CatalogImages { own, newer }: CatalogImages<'_>,
    jobs: &[&Job],
    config: &Config,
    extends: bool,
    maintainer: AdoptingBroker<'_>,
) -> Vec<Vec<ClusterRecord>> {
    let mut groups: Vec<Vec<MetadataRecord>> = Vec::new();
    let mut extended = own.clone();
    if extends {
        groups.extend(access_records(CatalogImages { own, newer }, config).into_iter().map(|record| vec![record]));
        let retention = TieredRetention::of(newer).extend(own);
        extended.absorb(&retention);
        groups.push(retention);
    }
    let own = &extended;
    let mut adopted_names = BTreeMap::new();
    for topic in tiered_topics(CatalogImages { own, newer }).filter(|_| extends) {
        let name = adopted_name(CatalogImages { own, newer }, topic);
        groups.push(topic_records(CatalogImages { own, newer }, topic, &name, config, maintainer));
        adopted_names.insert(topic.id, name);
    }
    let name_of = |id| adopted_names.get(&id).cloned().or_else(|| Some(own.topics.by_id(id)?.name.to_string()));
    groups.extend(erasure_records(own, jobs, name_of).into_iter().map(|record| vec![record]));
    groups
        .into_iter()
        .filter(|group| !group.is_empty())
        .map(|group| group.into_iter().map(ClusterRecord::Base).collect())
        .collect()
}

/// The ID above which the jobs of `newer` are adopted. `own` may have jobs with higher IDs, which were started after
/// the recovery while `ottla.tier.url` was unset. The adopted jobs then get new IDs, because IDs must increase.
pub fn last_shared_job(CatalogImages { own, newer }: CatalogImages<'_>, extends: bool) -> u32 {
    if !extends {
        return own.orders.latest();
    }
    // A recovery by an earlier release leaves no note.
    let estimate = || own.orders.iter().map(|state| state.order.id).rfind(|id| *id <= newer.orders.latest());
    TierNote::RecoveredJob.get(own).and_then(|id| u32::try_from(id).ok()).or_else(estimate).unwrap_or(0)
}

/// Returns the changes to users, delegation tokens and ACLs, and logs them. [`records`] starts with these.
pub fn access_records(images: CatalogImages<'_>, config: &Config) -> Vec<MetadataRecord> {
    let CatalogImages { own, newer } = images;
    let names = tiered_topics(images).filter(|it| own.topics.by_id(it.id).is_none()).map(|it| &*it.name);
    let new: Vec<&str> = names.filter(|name| own.topics.by_name(name).is_none()).collect();
    let access = adopted_access(own, newer, &new, config.broker().allow_everyone_if_no_acl_found);
    log_access(&access);
    access
}

/// The brokers that an adoption should wait for: the complete replicas of each partition that `own` lacks, unless one
/// of them is active. They may hold records that were not uploaded, which they would truncate to follow another leader.
pub fn awaited_brokers(images: CatalogImages<'_>, maintainer: AdoptingBroker<'_>) -> BTreeSet<BrokerId> {
    let own = images.own;
    let complete = tiered_topics(images)
        .flat_map(|topic| missing_partitions(own, topic).map(|(_, old)| maintainer.complete_replicas(topic.id, old)));
    complete.filter(|replicas| first_active(own, replicas).is_none()).flatten().collect()
}

/// The records that start the erasures among `jobs` again. `name_of` returns a topic's name after the adoption.
fn erasure_records(
    own: &ClusterImage,
    jobs: &[&Job],
    name_of: impl Fn(TopicId) -> Option<String>,
) -> Vec<MetadataRecord> {
    // An interrupted adoption may have added a job, possibly under a new ID.
    let added = BTreeSet::from_iter(own.orders.iter().map(|it| (it.order.topic, it.order.salt, &it.order.hashes)));
    let is_added = |job: &Job| added.contains(&(job.topic, job.salt, &job.hashes));
    let mut records = Vec::new();
    let mut id = own.orders.latest();
    let mut reused_names = BTreeSet::new();
    for job in jobs.iter().copied().filter(|job| job.kind.erases() && !is_added(job)) {
        let is_reused = own.topics.by_name(&job.topic_name).is_some_and(|topic| topic.id != job.topic);
        if is_reused && reused_names.insert(&job.topic_name) {
            tracing::warn!(
                topic = job.topic_name,
                "erasures that were requested after the backup apply to a different topic with this name. If the \
                 restored topic contains the same keys, submit them again"
            );
        }
        let Some(topic_name) = name_of(job.topic) else { continue };
        if is_summary(job) {
            tracing::error!(
                order = job.id,
                topic = topic_name,
                "cannot reapply an erasure job because its details are missing from the bucket. Submit this erasure \
                 again. Also resubmit any other erasure that was requested for this topic after the restored backup \
                 was taken"
            );
            continue;
        }
        let brokers = own.brokers.iter().map(|broker| broker.id).collect();
        id = job.id.max(id + 1);
        let job = Job { id, kind: JobKind::Erase, topic_name, brokers, ..job.clone() };
        records.push(MetadataRecord::Order(JobChange::Given(Arc::new(job))));
    }
    records
}

/// The topics of `newer` that have records in the bucket, and that `own` has not deleted.
fn tiered_topics(CatalogImages { own, newer }: CatalogImages<'_>) -> impl Iterator<Item = &Arc<Topic>> {
    let is_tiered = |topic: &&Arc<Topic>| newer.tier.of_topic(RemoteKind::Tiered, topic.id).next().is_some();
    newer.topics.iter().filter(is_tiered).filter(|topic| !own.topics.was_deleted(topic.id))
}

/// The partitions of a newer `topic` that `own` lacks, with their indexes.
fn missing_partitions<'a>(
    own: &ClusterImage,
    topic: &'a Topic,
) -> impl Iterator<Item = (PartitionIndex, &'a PartitionRegistration)> + use<'a> {
    (0..).zip(&topic.partitions).skip(own.topics.by_id(topic.id).map_or(0, |it| it.partitions.len()))
}

fn first_active(own: &ClusterImage, brokers: &[BrokerId]) -> Option<BrokerId> {
    brokers.iter().copied().find(|id| own.brokers.is_active(*id))
}

fn log_access(records: &[MetadataRecord]) {
    for record in records {
        match record {
            MetadataRecord::AccessControl { acl, exists } => {
                tracing::info!(?acl, exists, "applying an ACL change from the latest restore point");
            }
            MetadataRecord::ScramCredential { user, credential, .. } => {
                let exists = credential.is_some();
                tracing::info!(?user, exists, "applying a SCRAM credential change from the latest restore point");
            }
            _ => {}
        }
    }
}

/// The name that a newer `topic` has in `own` after the adoption.
fn adopted_name(CatalogImages { own, newer }: CatalogImages<'_>, topic: &Topic) -> String {
    if let Some(known) = own.topics.by_id(topic.id) {
        return known.name.to_string();
    }
    if own.topics.by_name(&topic.name).is_none() {
        return topic.name.to_string();
    }
    recovered_name(&topic.name, topic.id, |name| [own, newer].iter().any(|it| it.topics.by_name(name).is_some()))
}

/// The records that adopt one topic under `name`.
fn topic_records(
    CatalogImages { own, newer }: CatalogImages<'_>,
    topic: &Topic,
    name: &str,
    config: &Config,
    maintainer: AdoptingBroker<'_>,
) -> Vec<MetadataRecord> {
    let is_new = own.topics.by_id(topic.id).is_none();
    let mut records = if is_new { creation_records(topic, name) } else { Vec::new() };
    let old = own.settings.of(ResourceKind::Topic, name);
    let new = newer.settings.of(ResourceKind::Topic, &topic.name);
    let removed = old.keys().filter(|key| !new.contains_key(*key));
    let changed = new.keys().filter(|key| old.get(*key) != new.get(*key)).chain(removed);
    let [before, after] = [&old, &new].map(|settings| TieredRetention::of(own).apply(Arc::clone(settings)));
    let is_shortened = |key: &str| {
        let limit = RetentionLimit::ALL.into_iter().find(|limit| limit.topic_key() == key);
        limit.is_some_and(|limit| is_shorter(limit.of_topic(config, &after), limit.of_topic(config, &before)))
    };
    let changed = changed.filter(|key| is_new || !is_shortened(key));
    // Replica throttles name the brokers of a reassignment, which is not adopted.
    records.extend(changed.filter(|key| !key.ends_with(".throttled.replicas")).map(|key| MetadataRecord::Config {
        kind: ResourceKind::Topic,
        name: name.to_owned(),
        key: key.clone(),
        value: new.get(key).cloned(),
    }));
    let mut reduced = 0;
    let mut unclean = 0;
    for (index, old) in missing_partitions(own, topic) {
        let complete = first_active(own, &maintainer.complete_replicas(topic.id, old));
        let leader = complete.or_else(|| first_active(own, &[&old.isr[..], &old.elr, &old.replicas].concat()));
        let registration = assign_replicas(own, old, leader.unwrap_or(maintainer.id));
        reduced += usize::from(registration.replicas.len() < replication_factor(old));
        unclean += usize::from(complete.is_none());
        records.push(MetadataRecord::Partition { topic: topic.id, index, registration });
    }
    if unclean > 0 {
        tracing::warn!(
            topic = name,
            partitions = unclean,
            "partitions were recovered from tiered storage without an up-to-date replica. Records that had not been \
             uploaded are lost"
        );
    }
    if reduced > 0 {
        tracing::warn!(
            topic = name,
            partitions = reduced,
            "partitions were recovered from tiered storage with fewer replicas than they had, because some of their \
             brokers are not registered. Reassign them to restore their replication factor"
        );
    }
    records
}

/// The records that create a topic. ACLs match by name, so a renamed topic is restricted to super users.
fn creation_records(topic: &Topic, name: &str) -> Vec<MetadataRecord> {
    let creation = MetadataRecord::Topic { id: topic.id, name: name.to_owned() };
    if name == &*topic.name {
        return vec![creation];
    }
    tracing::warn!(
        topic = %topic.name,
        recovered_as = name,
        "a topic in tiered storage is recovered under another name, because a different topic has its name. A DENY ACL \
         restricts it to super users"
    );
    let pattern = ResourcePattern {
        resource_type: ResourceType::Topic,
        pattern_type: PatternType::Literal,
        name: name.to_owned(),
    };
    let rule = AclRule {
        principal: EVERYBODY.to_owned(),
        host: WILDCARD.to_owned(),
        operation: Operation::All,
        permission: Permission::Deny,
    };
    vec![MetadataRecord::AccessControl { acl: Acl { pattern, rule }, exists: true }, creation]
}

/// Places a partition on `leader`, and on those of its brokers that `own` knows.
fn assign_replicas(own: &ClusterImage, old: &PartitionRegistration, leader: BrokerId) -> PartitionRegistration {
    let known = old.replicas.iter().copied().filter(|id| own.brokers.by_id(*id).is_some()).collect();
    let replicas = choose_replicas(old, leader, known, |id| own.brokers.is_active(id));
    let after = |epoch: i32| epoch.saturating_add(EPOCH_STRIDE).max(own.index.controller_epoch);
    PartitionRegistration {
        directories: vec![directory::UNASSIGNED; replicas.len()],
        replicas,
        isr: vec![leader],
        leader: Some(leader),
        leader_epoch: after(old.leader_epoch),
        partition_epoch: after(old.partition_epoch),
        ..PartitionRegistration::default()
    }
}

/// Chooses among `leader` and the `known` replicas of `old`, without raising the replication factor. The replicas that
/// are dropped first are inactive ones, then those that were out of sync, then those that were being removed.
fn choose_replicas(
    old: &PartitionRegistration,
    leader: BrokerId,
    mut known: Vec<BrokerId>,
    is_active: impl Fn(BrokerId) -> bool,
) -> Vec<BrokerId> {
    if !known.contains(&leader) {
        known.push(leader);
    }
    let mut ranked = known.clone();
    ranked.sort_by_key(|id| (*id != leader, !is_active(*id), !old.isr.contains(id), old.removing.contains(id)));
    ranked.truncate(replication_factor(old).max(1));
    known.retain(|id| ranked.contains(id));
    known
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(numbers: &[i32]) -> Vec<BrokerId> {
        numbers.iter().copied().map(BrokerId).collect()
    }

    /// The first of the `active` brokers is the leader. The cluster does not know broker 9, and 5 was out of sync.
    fn check(replicas: &[i32], removing: &[i32], active: &[i32], expected: &[i32]) {
        let without = |number| Vec::from_iter(ids(replicas).into_iter().filter(|id| id.0 != number));
        let old = PartitionRegistration {
            replicas: ids(replicas),
            isr: without(5),
            removing: ids(removing),
            ..PartitionRegistration::default()
        };
        assert_eq!(choose_replicas(&old, BrokerId(active[0]), without(9), |id| active.contains(&id.0)), ids(expected));
    }

    #[test]
    fn complete_replicas_exclude_restored_nodes_and_prefer_the_isr() {
        let complete = |isr: &[i32], elr: &[i32], has_logs: bool| {
            let old = PartitionRegistration { isr: ids(isr), elr: ids(elr), ..PartitionRegistration::default() };
            let maintainer =
                AdoptingBroker { id: BrokerId(1), controller: Some(BrokerId(4)), has_stray_logs: &|_| has_logs };
            maintainer.complete_replicas(TopicId::default(), &old)
        };
        assert_eq!(complete(&[2, 1], &[], true), ids(&[1]));
        assert_eq!(complete(&[4, 2, 3], &[], false), ids(&[2, 3]));
        assert_eq!(complete(&[4, 1], &[], false), ids(&[4]));
        assert_eq!(complete(&[1, 2], &[], false), ids(&[2]));
        assert_eq!(complete(&[2], &[3], true), ids(&[2]));
        assert_eq!(complete(&[], &[3], true), ids(&[3]));
    }

    #[test]
    fn a_leader_from_outside_does_not_raise_the_replication_factor() {
        check(&[3, 4, 1], &[], &[4], &[3, 4, 1]);
        check(&[3, 4, 1], &[], &[2], &[3, 4, 2]);
        check(&[5, 4, 1], &[], &[2], &[4, 1, 2]);
        check(&[3], &[], &[2], &[2]);
        check(&[3, 9, 1], &[], &[2], &[3, 1, 2]);
    }

    #[test]
    fn an_unfinished_reassignment_keeps_the_most_useful_replicas() {
        check(&[2, 3, 4, 1], &[1], &[3, 1, 2, 4], &[2, 3, 4]);
        check(&[5, 3, 4, 1], &[1], &[3, 1, 4, 5], &[3, 4, 1]);
        check(&[2, 3, 4, 1], &[1], &[3, 1], &[2, 3, 1]);
        check(&[9, 3, 1], &[1], &[3], &[3, 1]);
    }
}
