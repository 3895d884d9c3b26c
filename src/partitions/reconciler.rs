//! Keeps the hosted partitions consistent with the cluster image: creates them, assigns their roles and settings, and
//! deletes them. A single task applies the images in sequence.
//!
//! Invariants:
//!
//! * A partition is hosted at most once.
//! * A log is deleted only if the metadata says that its topic was deleted, or that its replica has moved elsewhere
//!   (`unclaimed`).
//! * `reconciled` advances only after every partition of an image has its role.
//! * A log is created in the directory that the controller assigns. If that directory is missing, the partition is
//!   offline, because its log may come back with the disk. The disk is considered replaced only if no directory is
//!   offline and another broker is the leader; an empty log is then created elsewhere and fetched from the leader
//!   (`Partition.createLogInAssignedDirectoryId`). If the controller assigns no directory and one was lost at startup,
//!   the partition is also offline. An unclean election may assign another directory, where the log starts empty.
//! * A replica whose log may have been set aside with a damaged index gets a new log only while another broker is the
//!   leader.
//! * Images are ignored until one contains this broker's current registration. An older one may lack topics whose logs
//!   are here, or list this broker as the leader of an epoch that it held before a restart.
//! * A topic that has not changed since the last image, settings included, is skipped.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use arc_swap::ArcSwap;

use super::log_dirs::{LogDirs, absolute, is_cordoned};
use super::partition::Partition;
use super::partition::leading::NewRole;
use super::partition::mirroring::PartitionMirrorStatus;
use super::registry::Partitions;
use super::replicas::ActiveBrokers;
use super::stored_logs::{KnownDirs, StoredLogs};
use super::unclaimed;
use ottla_base::env::Env;
use ottla_base::ids::{
    KafkaUuid, LeaderEpoch, PartitionIndex, ProducerId, TopicId, TopicIdPartition, TopicName, internal_topics,
};
use ottla_config::queues::{DelaySettings, delay_target};
use ottla_config::{Config, TopicSettings};
use ottla_metadata::gate::levels::finalized_level;
use ottla_metadata::tier::{TierManifest, TierOwnershipState};
use ottla_metadata::tier_retention::TieredRetention;
use ottla_metadata::{
    ClusterImage, Failback, Jobs, MirroredTopic, PartitionRegistration, ProducerIdSpace, ResourceKind, Settings, Topic,
    TopicChanges, Topics, directory,
};
use ottla_storage::dirs::{DataDir, DirMaintenance};
use ottla_storage::log::PartitionLog;

/// What changed about a hosted partition.
pub enum PartitionEvent {
    /// This broker leads it now, in this epoch.
    Leading(Arc<Partition>, LeaderEpoch),
    /// Another broker leads it in this epoch, or none does.
    Following(Arc<Partition>, LeaderEpoch),
    /// It was removed from this broker.
    Gone(Arc<Partition>),
}

/// A topic's overrides, whether it is a mirror, whether it is in a failback, and the resulting settings.
type ResolvedTopicConfig = ((Arc<BTreeMap<String, String>>, [bool; 2]), Arc<TopicSettings>);

/// The reconciling task's state.
pub struct Reconciler {
    env: Env,
    partitions: Partitions,
    config: Arc<ArcSwap<Config>>,
    events: Vec<PartitionEvent>,
    /// This broker's incarnation id, until an image contains it.
    awaited: Option<KafkaUuid>,
    /// Stored logs that are not hosted. A partition has several after a move between directories was interrupted, or if
    /// a directory came back after it had been replaced.
    found: BTreeMap<TopicIdPartition, Vec<PartitionLog>>,
    /// The stored logs have been compared with an image.
    has_checked_unclaimed: bool,
    /// A directory could not be read at startup.
    has_missing_dirs: bool,
    /// Partitions of the next image may have logs in an unreadable directory.
    may_lack_logs: bool,
    /// The directories with records that were set aside, until the first image is applied.
    set_aside: Vec<KafkaUuid>,
    /// The replicas whose logs may be among the records that were set aside.
    missing_logs: BTreeSet<TopicIdPartition>,
    /// What each topic was last configured with.
    configured: BTreeMap<TopicId, ResolvedTopicConfig>,
    /// The broker's settings when topics were last configured.
    defaults: Option<Arc<Config>>,
    /// The topics of the last image, and the settings of everything in it.
    topics: Topics,
    settings: Settings,
    jobs: Jobs,
    manifest: TierManifest,
    awaits_manifest: bool,
    tiered_retention: TieredRetention,
}

impl Reconciler {
    /// Finds the stored logs. `incarnation` is this broker's; a node that is not a broker has none, and applies every
    /// image. A directory that cannot be read goes offline; if none is left, that is an error. Blocking; reads only
    /// small rows.
    pub fn new(
        env: &Env,
        partitions: &Partitions,
        config: Arc<ArcSwap<Config>>,
        incarnation: Option<KafkaUuid>,
    ) -> Result<Reconciler, String> {
        let mut found: BTreeMap<TopicIdPartition, Vec<PartitionLog>> = BTreeMap::new();
        for directory in &partitions.log_dirs().open {
            match directory.logs() {
                // There is nearly always one log, and spare capacity would double the memory used at startup.
                Ok(logs) => logs.into_iter().for_each(|log| {
                    found.entry(log.id()).or_insert_with(|| Vec::with_capacity(1)).push(log);
                }),
                Err(failure) => directory.engine().give_up(failure),
            }
        }
        if let Some(failure) = all_dirs_failure(partitions.log_dirs()) {
            return Err(failure);
        }
        let missing = partitions.log_dirs().offline().0 > 0;
        let accepts_loss = config.load().broker().ottla_unclean_start_enable;
        let set_aside =
            partitions.log_dirs().open.iter().filter(|it| !accepts_loss && DirMaintenance(it).awaits_decision());
        let set_aside = set_aside.map(|directory| directory.id).collect();
        let env = env.clone();
        let partitions = partitions.clone();
        Ok(Reconciler {
            env,
            partitions,
            config,
            events: Vec::new(),
            awaited: incarnation,
            found,
            has_checked_unclaimed: false,
            has_missing_dirs: missing,
            may_lack_logs: missing,
            set_aside,
            missing_logs: BTreeSet::new(),
            configured: BTreeMap::new(),
            defaults: None,
            topics: Topics::default(),
            settings: Settings::default(),
            jobs: Jobs::default(),
            manifest: TierManifest::default(),
            awaits_manifest: false,
            tiered_retention: TieredRetention::default(),
        })
    }

    /// Applies `image` to all partitions. Returns what changed, in order.
    pub fn reconcile(&mut self, image: &ClusterImage) -> Vec<PartitionEvent> {
        let registered = image.brokers.by_id(self.partitions.node()).map(|broker| broker.incarnation);
        if self.awaited.is_some() && self.awaited != registered {
            return Vec::new();
        }
        self.awaited = None;
        let defaults = self.config.load_full();
        let TopicChanges { changed, gone } = self.changes(image, &defaults);
        let topics_changed = !changed.is_empty() || !gone.is_empty();
        // Removed first, because another topic may have taken the name.
        for topic in gone {
            self.configured.remove(&topic.id);
            let hosted = self.partitions.of_topic(topic.id);
            match image.topics.was_deleted(topic.id) {
                true => self.delete_partitions(hosted),
                false => self.set_aside(hosted),
            }
        }
        let mut obsolete = Vec::new();
        let active = image.brokers.iter().filter(|broker| image.brokers.is_active(broker.id));
        let active = ActiveBrokers::new(active.map(|broker| (broker.id, broker.epoch)));
        self.partitions.replication().set_active(active);
        let directories = self.partitions.log_dirs().open.iter();
        directories.for_each(|directory| DirMaintenance(directory).set_finalized_level(finalized_level(image)));
        for topic in changed {
            let mirrored = MirroredTopic::of(image, &topic);
            let given = mirrored.as_ref().map(|_| ProducerIdSpace::of(image).given).unwrap_or_default();
            let settings =
                self.settings_of(image, &defaults, &topic, mirrored.as_ref().is_some_and(|it| it.is_closed()));
            let mut wanted = BTreeSet::new();
            let delay = delay_settings(image, &defaults, &topic);
            for (index, registration) in topic.partitions.iter().enumerate() {
                if !registration.replicas.contains(&self.partitions.node()) {
                    continue;
                }
                let id = TopicIdPartition { topic: topic.id, partition: index as i32 };
                wanted.insert(id);
                let partition = self.host(id, &topic.name, registration, &settings, delay.as_ref());
                partition.apply_jobs(&image.orders, mirrored.as_ref().is_some_and(|it| it.is_closed()));
                partition.apply_manifest(image);
                self.assign_role(
                    partition,
                    registration,
                    mirrored.as_ref().and_then(|note| standing(note, index, &given)),
                );
            }
            let hosted = self.partitions.of_topic(topic.id).into_iter();
            obsolete.extend(hosted.filter(|partition| !wanted.contains(&partition.id())));
        }
        let uploaded = image.tier.changed_since(&std::mem::replace(&mut self.manifest, image.tier.clone()));
        uploaded.into_iter().filter_map(|id| self.partitions.hosted(id).ok()).for_each(|it| it.apply_manifest(image));
        obsolete.iter().for_each(|partition| partition.reject_as_moved());
        self.delete_partitions(obsolete);
        if topics_changed || !self.has_checked_unclaimed {
            self.delete_obsolete_logs(image);
        }
        self.may_lack_logs = false;
        self.publish_missing_logs();
        self.partitions.set_reconciled(image.index.next_offset);
        std::mem::take(&mut self.events)
    }

    fn publish_missing_logs(&mut self) {
        self.set_aside.clear();
        self.missing_logs.retain(|id| self.partitions.hosted(*id).is_ok_and(|held| held.directory().is_none()));
        *self.partitions.replication().health.missing_logs.lock() = Some(self.missing_logs.clone());
    }

    /// The topics that have changed since the last image, including changes to their settings or jobs. Returns all
    /// topics if the defaults have changed, or if the cluster has started or stopped waiting for the manifest of its
    /// tier.
    fn changes(&mut self, image: &ClusterImage, defaults: &Arc<Config>) -> TopicChanges {
        let mut changes = image.topics.changes_since(&self.topics);
        let awaited_manifest =
            std::mem::replace(&mut self.awaits_manifest, TierOwnershipState::of(image).awaits_manifest());
        let has_same_defaults = self.defaults.as_ref().is_some_and(|held| Arc::ptr_eq(held, defaults));
        let retention = std::mem::replace(&mut self.tiered_retention, TieredRetention::of(image));
        if has_same_defaults && retention == self.tiered_retention && awaited_manifest == self.awaits_manifest {
            let names = image.settings.changed_since(&self.settings, ResourceKind::Topic);
            let mirrored = MirroredTopic::changed(&image.settings, &self.settings);
            let names = names.iter().map(|name| &**name).chain(mirrored.iter().map(String::as_str));
            let configured = names.filter_map(|name| image.topics.by_name(name));
            let with_jobs = image.orders.changed_since(&self.jobs).filter_map(|id| image.topics.by_id(id));
            let mut known: BTreeSet<TopicId> = changes.changed.iter().map(|topic| topic.id).collect();
            changes.changed.extend(configured.chain(with_jobs).filter(|topic| known.insert(topic.id)).cloned());
        } else {
            self.configured.clear();
            self.defaults = Some(defaults.clone());
            changes.changed = image.topics.iter().cloned().collect();
        }
        self.topics = image.topics.clone();
        self.settings = image.settings.clone();
        self.jobs = image.orders.clone();
        changes
    }

    /// The settings of a topic, and whether they are new.
    fn settings_of(
        &mut self,
        image: &ClusterImage,
        defaults: &Config,
        topic: &Topic,
        is_mirror: bool,
    ) -> (Arc<TopicSettings>, bool) {
        let is_failing_back = is_mirror && Failback::running(image, topic).is_some();
        let overrides = self.tiered_retention.apply(image.settings.of(ResourceKind::Topic, &topic.name));
        let made_of = (overrides, [is_mirror, is_failing_back]);
        if let Some((held, settings)) = self.configured.get(&topic.id)
            && *held == made_of
        {
            return (settings.clone(), false);
        }
        let mut settings = defaults.topic(&made_of.0);
        if is_mirror {
            // A mirror's log start offset follows that of its source.
            settings.cleanup_policy.delete = false;
            settings.ottla_ack_from_memory = false;
        }
        if is_failing_back {
            // Records that are about to be dropped must neither reach the tier nor replace others.
            settings.remote_log_copy_disable = true;
            settings.cleanup_policy.compact = false;
        }
        settings.remote_storage_enable &= defaults.has_tier() && !internal_topics::is_internal(&topic.name);
        // A broker default may enable compaction, which would drop tombstones of values that are in the tier, or
        // records that are waiting for delivery.
        settings.cleanup_policy.compact &= !settings.remote_storage_enable && delay_target(&made_of.0).is_none();
        let settings = Arc::new(settings);
        self.configured.insert(topic.id, (made_of, settings.clone()));
        (settings, true)
    }

    fn host(
        &mut self,
        id: TopicIdPartition,
        topic: &TopicName,
        registration: &PartitionRegistration,
        (settings, changed): &(Arc<TopicSettings>, bool),
        delay: Option<&Arc<DelaySettings>>,
    ) -> Arc<Partition> {
        let hosted = self.partitions.hosted(id).ok();
        let is_refetched = self.missing_logs.contains(&id) && self.is_led_elsewhere(registration);
        let gets_log =
            |held: &Partition| is_refetched || self.is_replaced(registration) || self.needs_new_log(held, registration);
        let partition = match hosted.filter(|held| held.directory().is_some() || !gets_log(held)) {
            Some(partition) => {
                if *changed {
                    partition.configure_delay(delay);
                    partition.configure(settings.clone());
                }
                partition
            }
            None => {
                let partition = Arc::new(self.open_partition(id, topic, registration, settings));
                partition.configure_delay(delay);
                self.partitions.add(partition.clone());
                partition
            }
        };
        let assigned = registration.directory(self.partitions.node());
        partition.set_assigned_directory(assigned);
        if partition.directory().is_some_and(|here| here != assigned) {
            self.partitions.replication().queues.misplaced.add(id);
        }
        partition
    }

    fn assign_role(
        &mut self,
        partition: Arc<Partition>,
        registration: &PartitionRegistration,
        mirror: Option<PartitionMirrorStatus<'_>>,
    ) {
        let role = match mirror {
            Some(standing) => partition.apply_mirrored(registration, standing),
            None => partition.apply_registration(registration),
        };
        match role {
            Some(NewRole::Leading(epoch)) => self.events.push(PartitionEvent::Leading(partition, epoch)),
            Some(NewRole::Following(epoch)) => self.events.push(PartitionEvent::Following(partition, epoch)),
            None => {}
        }
    }

    fn open_partition(
        &mut self,
        id: TopicIdPartition,
        topic: &TopicName,
        registration: &PartitionRegistration,
        settings: &Arc<TopicSettings>,
    ) -> Partition {
        let StoredLogs { log, future, replaced, obsolete, unknown } = self.stored_logs_of(id, registration);
        destroy(obsolete, "the log is left over from a replica move between log directories");
        let assigned = registration.directory(self.partitions.node());
        if log.is_none() && self.set_aside.iter().any(|it| *it == assigned || directory::is_reserved(assigned)) {
            self.missing_logs.insert(id);
            self.partitions.replication().health.has_missed_logs.store(true, Ordering::Relaxed);
        }
        let stored = log.or_else(|| {
            if unknown || (self.missing_logs.contains(&id) && !self.is_led_elsewhere(registration)) {
                None
            } else {
                self.create_log(id, topic, self.directory_for(topic, id.partition, registration)?)
            }
        });
        let replication = self.partitions.replication();
        match stored {
            Some(log) => {
                let logs = (log, future, replaced);
                Partition::host_stored(&self.env, replication, topic.clone(), logs, settings.clone())
            }
            None => Partition::host(&self.env, replication, (id, topic.clone()), None, settings.clone()),
        }
    }

    fn stored_logs_of(&mut self, id: TopicIdPartition, registration: &PartitionRegistration) -> StoredLogs {
        let Some(logs) = self.found.remove(&id) else { return StoredLogs::default() };
        let directories = self.partitions.log_dirs().online().map(|directory| directory.id).collect();
        let assigned = registration.directory(self.partitions.node());
        StoredLogs::sort(logs, &KnownDirs { directories, has_missing_dirs: self.has_missing_dirs, assigned })
    }

    /// The directory in which to create a log that was not found; `None` if it may be in a missing one.
    fn directory_for(
        &self,
        topic: &TopicName,
        index: PartitionIndex,
        registration: &PartitionRegistration,
    ) -> Option<&Arc<DataDir>> {
        let assigned = registration.directory(self.partitions.node());
        let find = |id: KafkaUuid| self.partitions.log_dirs().online().find(|directory| directory.id == id);
        let preferred = || self.partitions.log_dirs().preferred.lock().take(topic, index).and_then(find);
        if directory::is_reserved(assigned) {
            return if self.may_lack_logs { None } else { preferred().or_else(|| self.least_used_directory()) };
        }
        match find(assigned) {
            Some(home) => Some(preferred().unwrap_or(home)),
            None if self.is_replaced(registration) => preferred().or_else(|| self.least_used_directory()),
            None => None,
        }
    }

    /// True if the disk with the log of this replica was replaced, and another broker leads, so that the log can be
    /// fetched. An unmounted disk looks the same, so a partition without another leader never gets an empty log.
    fn is_replaced(&self, registration: &PartitionRegistration) -> bool {
        let node = self.partitions.node();
        let assigned = registration.directory(node);
        let is_here = self.partitions.log_dirs().paths().any(|(directory, _)| directory == assigned);
        let all_online = self.partitions.log_dirs().offline().0 == 0;
        self.is_led_elsewhere(registration) && all_online && !is_here && !directory::is_reserved(assigned)
    }

    fn is_led_elsewhere(&self, registration: &PartitionRegistration) -> bool {
        registration.leader.is_some_and(|leader| leader != self.partitions.node())
    }

    /// True if an unclean election has abandoned this replica's directory, and assigned one that is online.
    fn needs_new_log(&self, held: &Partition, registration: &PartitionRegistration) -> bool {
        let node = self.partitions.node();
        let log_dirs = self.partitions.log_dirs();
        let is_online = |id: KafkaUuid| log_dirs.online().any(|directory| directory.id == id);
        let was_gone = held.assigned_directory().is_some_and(|id| !directory::is_reserved(id) && !is_online(id));
        was_gone && registration.leader == Some(node) && is_online(registration.directory(node))
    }

    fn create_log(&self, id: TopicIdPartition, topic: &TopicName, home: &DataDir) -> Option<PartitionLog> {
        // The log's row is queued before its batches, so it needs no wait of its own.
        home.create_log(id, |_| {})
            .inspect_err(|failure| {
                if !home.engine().is_closed() {
                    tracing::error!(topic = %topic, partition = id.partition, %failure, "cannot create partition log");
                }
            })
            .ok()
    }

    /// The online directory with the fewest logs (Kafka's rule for a new log); a full or cordoned one (KIP-1066)
    /// only if there is no other.
    fn least_used_directory(&self) -> Option<&Arc<DataDir>> {
        let config = self.config.load();
        self.partitions.log_dirs().online().min_by_key(|directory| {
            (is_cordoned(&config, &absolute(&directory.path)), directory.is_full(), directory.logs_open())
        })
    }

    fn delete_partitions(&mut self, obsolete: Vec<Arc<Partition>>) {
        for partition in obsolete {
            self.partitions.remove(partition.id());
            partition.destroy();
            self.events.push(PartitionEvent::Gone(partition));
        }
    }

    /// Stops hosting partitions whose topic is missing from the metadata but was not deleted. Their logs are kept, and
    /// are served again when the topic reappears.
    fn set_aside(&mut self, missing: Vec<Arc<Partition>>) {
        for partition in missing {
            self.partitions.remove(partition.id());
            self.found.entry(partition.id()).or_default().extend(partition.release());
            self.events.push(PartitionEvent::Gone(partition));
        }
    }

    /// Deletes the unhosted logs that are obsolete according to the metadata, and reports the others.
    fn delete_obsolete_logs(&mut self, image: &ClusterImage) {
        let before = self.partitions.log_dirs().unclaimed.load(Ordering::Relaxed);
        let (obsolete, unclaimed) = unclaimed::split_obsolete(std::mem::take(&mut self.found), image);
        self.found = unclaimed;
        for logs in obsolete.into_values() {
            destroy(logs, "the topic was deleted, or the partition has moved to other brokers");
        }
        if !self.has_checked_unclaimed || self.found.len() != before {
            unclaimed::report(&self.found, self.partitions.log_dirs());
        }
        self.has_checked_unclaimed = true;
    }
}

fn delay_settings(image: &ClusterImage, defaults: &Config, topic: &Topic) -> Option<Arc<DelaySettings>> {
    DelaySettings::of(defaults, &image.settings.of(ResourceKind::Topic, &topic.name)).map(Arc::new)
}

fn destroy(logs: Vec<PartitionLog>, why: &str) {
    for log in logs {
        let id = log.id();
        tracing::info!(log = ?id, why, "deleting partition log");
        if let Err(failure) = log.destroy() {
            tracing::warn!(log = ?id, %failure, "cannot delete an obsolete partition log, keeping it until restart");
        }
    }
}

/// The failures of all directories; `None` if one is online.
fn all_dirs_failure(log_dirs: &LogDirs) -> Option<String> {
    let mut failures = Vec::new();
    for directory in &log_dirs.open {
        failures.push(format!("{}: {}", directory.path.display(), directory.engine().failure()?));
    }
    Some(failures.join("; "))
}

/// The mirror state of a partition; `None` for a partition that was added after the cutover.
fn standing<'a>(
    note: &MirroredTopic,
    index: usize,
    given: &'a [Range<ProducerId>],
) -> Option<PartitionMirrorStatus<'a>> {
    match note.is_closed() {
        true => Some(PartitionMirrorStatus::Copying { is_stopping: note.is_stopping() }),
        false => note.stops.get(index).map(|stop| PartitionMirrorStatus::Stopped { at: *stop, given }),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::replication::ReplicationContext;
    use ottla_base::ids::BrokerId;
    use ottla_config::Sources;
    use ottla_metadata::{Broker, MetadataRecord, PartitionChange};
    use ottla_storage::dirs::DirOptions;
    use ottla_storage::engine::{EngineOptions, MemoryDisk};

    const LIFE: KafkaUuid = KafkaUuid(7);

    fn reconciler(env: &Env) -> Reconciler {
        let engine = EngineOptions {
            sync: true,
            value_file_bytes_max: 1 << 20,
            direct: false,
            preallocate: true,
            read_cache_bytes: 0,
        };
        let options = DirOptions { engine, tail_bytes: 1 << 20, idle_memory_percent: 0, reserve_bytes: 0 };
        let directory = DataDir::in_memory(env, &MemoryDisk::new(), KafkaUuid(1000), &options).unwrap();
        let replication = ReplicationContext::new(env, BrokerId(1), Duration::from_secs(30));
        let partitions = Partitions::new(replication, vec![Arc::new(directory)], Vec::new());
        let config = Config::load(Sources::default()).unwrap().config;
        Reconciler::new(env, &partitions, Arc::new(ArcSwap::from_pointee(config)), Some(LIFE)).unwrap()
    }

    fn this_broker() -> MetadataRecord {
        MetadataRecord::RegisterBroker(Broker {
            incarnation: LIFE,
            log_dirs: vec![KafkaUuid(1000)],
            ..Broker::plain(1)
        })
    }

    fn registration(directory: u128) -> PartitionRegistration {
        let replicas = vec![BrokerId(1)];
        PartitionRegistration {
            isr: replicas.clone(),
            replicas,
            directories: vec![KafkaUuid(directory)],
            leader: Some(BrokerId(1)),
            ..PartitionRegistration::default()
        }
    }

    fn topic_of(id: u128, registration: PartitionRegistration) -> [MetadataRecord; 2] {
        let topic = KafkaUuid(id);
        [
            MetadataRecord::Topic { id: topic, name: "t".into() },
            MetadataRecord::Partition { topic, index: 0, registration },
        ]
    }

    fn topic(id: u128) -> [MetadataRecord; 2] {
        topic_of(id, registration(1000))
    }

    #[tokio::test]
    async fn a_deleted_topic_is_removed_before_another_of_its_name_is_added() {
        let env = Env::real();
        let mut reconciler = reconciler(&env);
        let first = ClusterImage::default().replay(&[this_broker()]).replay(&topic(5));
        let told = |events: Vec<PartitionEvent>| -> Vec<(&'static str, u128)> {
            let word = |event: &PartitionEvent| match event {
                PartitionEvent::Leading(partition, _) => ("leading", partition.topic_id().0),
                PartitionEvent::Following(partition, _) => ("following", partition.topic_id().0),
                PartitionEvent::Gone(partition) => ("gone", partition.topic_id().0),
            };
            events.iter().map(word).collect()
        };
        assert_eq!(told(reconciler.reconcile(&first)), [("leading", 5)]);
        // The images in between were not seen.
        let last = first.replay(&[MetadataRecord::RemoveTopic { id: KafkaUuid(5) }]).replay(&topic(6));
        assert_eq!(told(reconciler.reconcile(&last)), [("gone", 5), ("leading", 6)]);
    }

    #[tokio::test]
    async fn a_log_on_a_replaced_disk_is_fetched_again_once_another_broker_leads() {
        let env = Env::real();
        let mut reconciler = reconciler(&env);
        let home = |reconciler: &Reconciler| {
            let id = TopicIdPartition { topic: KafkaUuid(5), partition: 0 };
            reconciler.partitions.hosted(id).unwrap().directory()
        };
        let of_two = PartitionRegistration {
            replicas: vec![BrokerId(1), BrokerId(2)],
            directories: vec![KafkaUuid(999), KafkaUuid(2000)],
            isr: vec![BrokerId(2)],
            leader: None,
            ..PartitionRegistration::default()
        };
        let image = ClusterImage::default().replay(&[this_broker()]).replay(&topic_of(5, of_two));
        assert!(reconciler.reconcile(&image).is_empty());
        assert_eq!(home(&reconciler), None, "nobody leads: the disk may come back");
        let change = PartitionChange { leader: Some(Some(BrokerId(2))), ..PartitionChange::default() };
        let led = image.replay(&[MetadataRecord::PartitionChange { topic: KafkaUuid(5), index: 0, change }]);
        let events = reconciler.reconcile(&led);
        assert!(matches!(events[..], [PartitionEvent::Following(_, 1)]));
        assert_eq!(home(&reconciler), Some(KafkaUuid(1000)));
    }

    #[tokio::test]
    async fn a_log_is_unclaimed_only_until_its_topic_is_back() {
        let mut reconciler = reconciler(&Env::real());
        let without = ClusterImage::default().replay(&[this_broker()]);
        let with = without.replay(&topic(5));
        let unclaimed = [&with, &without, &with].map(|image| {
            reconciler.reconcile(image);
            reconciler.partitions.log_dirs().has_unclaimed(KafkaUuid(5))
        });
        assert_eq!(unclaimed, [false, true, false]);
    }

    #[tokio::test]
    async fn a_missing_log_without_another_leader_is_never_replaced_by_an_empty_one() {
        let env = Env::real();
        let mut reconciler = reconciler(&env);
        let image = ClusterImage::default().replay(&[this_broker()]).replay(&topic_of(5, registration(999)));
        assert!(reconciler.reconcile(&image).is_empty());
        let id = TopicIdPartition { topic: KafkaUuid(5), partition: 0 };
        assert_eq!(reconciler.partitions.hosted(id).unwrap().directory(), None);
    }
}
