//! `ottla import`: converts the log directories of a stopped Kafka cluster into the data directories of one node.
//!
//! Invariants: any problem that can be detected without reading the batches is reported before the first write. The
//! node starts like a broker after a clean shutdown, so it becomes the leader of every partition by a clean election.

use std::collections::BTreeSet;
use std::path::PathBuf;

use super::carried::{KRAFT_VERSION, Placement, TargetNode, replication_factor};
use super::expiry::ExpiringRecords;
use super::import_log::{ImportedLog, LogImport, LogImportError};
use super::log_dir::{KafkaDir, KafkaLog, METADATA_LOG};
use super::metadata_log::read_metadata;
use super::replicas::{FoundLogs, ReplicaLog, check_found, electable, newest_metadata, take_best};
use super::target::{TargetDirs, UnfinishedMarker};
use super::transfer::{Transfer, TransferReport, at};
use super::zookeeper_files::{read_znodes, zookeeper_directory};
use super::zookeeper_metadata::metadata_in;
use crate::directory::key_settings;
use crate::features::METADATA_VERSION;
use crate::recover::only_voter;
use ottla_base::env::Env;
use ottla_base::ids::{BrokerId, LeaderEpoch, Offset, ProducerId, TopicIdPartition};
use ottla_base::version::OTTLA_VERSION;
use ottla_config::{Config, TopicSettings, broker_row, topic_row};
use ottla_encryption::{KeyRing, RootKeys};
use ottla_metadata::gate::levels::declared_level;
use ottla_metadata::{
    Broker, ClusterImage, History, ImageIndex, MetadataRecord, PartitionRegistration, ResourceKind, Topic,
};
use ottla_storage::dirs::{DataDir, LastRegistration};
use ottla_storage::meta_store::RocksMetaStore;

/// An import whose target is open.
struct Import<'a> {
    env: &'a Env,
    transfer: &'a Transfer<'a>,
    source: &'a ClusterImage,
    /// The target directories, each with the number of bytes written to it.
    directories: Vec<(DataDir, u64)>,
    ring: Option<KeyRing>,
    placement: Placement,
    next_producer_id: ProducerId,
    expiring: ExpiringRecords,
    notes: Vec<String>,
}

/// Runs the import. The error is a message for the operator. Blocks its thread.
pub async fn import(env: &Env, transfer: &Transfer<'_>) -> Result<TransferReport, String> {
    transfer.check_roles()?;
    let (dirs, zookeeper) = open_sources(&transfer.sources)?;
    UnfinishedMarker::Import.check(transfer)?;
    let mut notes = Vec::new();
    let source = &match dirs.iter().find(|dir| dir.has_zookeeper) {
        Some(dir) => zookeeper_metadata(env, dir, &zookeeper, &mut notes)?,
        None => kraft_metadata(&dirs, &mut notes)?,
    };
    check_source(transfer, &dirs, source)?;
    let logs = find_logs(&dirs, source, &mut notes)?;
    let bytes = logs.values().filter_map(|logs| logs.iter().map(|log| log.bytes).min()).sum();
    let keys = key_settings(transfer.config);
    keys.root_source.as_deref().map(RootKeys::load).transpose().map_err(|why| why.to_string())?;
    let targets = TargetDirs::take(env, transfer, UnfinishedMarker::Import, &source.cluster_id.to_string(), bytes)?;
    let ring = keys.take_ring(&transfer.targets(), &targets.directories[0].path).map_err(|why| why.to_string())?;
    let (directories, placement, expiring) = Default::default();
    let mut import =
        Import { env, transfer, source, directories, ring, placement, next_producer_id: 0, expiring, notes };
    let copied = import.copy(&targets, logs).await;
    TargetDirs::close(import.directories.iter().map(|(directory, _)| directory), copied)?;
    let report = import.write_metadata(&targets)?;
    dirs.iter().try_for_each(KafkaDir::check_unchanged)?;
    targets.finish()?;
    Ok(report)
}

/// Returns Kafka's log directories, and the directories that contain ZooKeeper's files.
fn open_sources(paths: &[PathBuf]) -> Result<(Vec<KafkaDir>, Vec<PathBuf>), String> {
    let mut dirs = Vec::<KafkaDir>::new();
    let mut zookeeper = Vec::new();
    let mut seen = BTreeSet::new();
    for path in paths.iter().filter(|path| seen.insert(path.canonicalize().unwrap_or(path.to_path_buf()))) {
        if let Some(folder) = zookeeper_directory(path) {
            zookeeper.push(folder);
            continue;
        }
        let dir = KafkaDir::open(path)?;
        if let Some(other) = dirs.first().filter(|other| other.cluster_id != dir.cluster_id) {
            return Err(format!("{} and {} belong to different clusters", other.path.display(), path.display()));
        }
        dirs.push(dir);
    }
    Ok((dirs, zookeeper))
}

fn kraft_metadata(dirs: &[KafkaDir], notes: &mut Vec<String>) -> Result<ClusterImage, String> {
    let mut copies = Vec::new();
    for dir in dirs {
        let cure = |why| {
            format!(
                "{why}. If another node has an intact {METADATA_LOG}, move the damaged copy out of its log \
                directory and try again"
            )
        };
        copies.extend(read_metadata(dir, notes).map_err(cure)?);
    }
    newest_metadata(&copies, notes).ok_or_else(|| {
        format!(
            "none of the directories contains Kafka's metadata ({METADATA_LOG}). Specify every directory in log.dirs \
             and metadata.log.dir, for all brokers and controllers"
        )
    })
}

fn zookeeper_metadata(
    env: &Env,
    dir: &KafkaDir,
    folders: &[PathBuf],
    notes: &mut Vec<String>,
) -> Result<ClusterImage, String> {
    if folders.is_empty() {
        return Err(format!(
            "{} belongs to a ZooKeeper-based cluster, whose topics, settings and ACLs are stored in ZooKeeper. Also \
             specify the dataDir of one ZooKeeper server, and its dataLogDir if set",
            dir.path.display()
        ));
    }
    metadata_in(env, &read_znodes(folders, notes)?, &dir.cluster_id, notes)
}

fn check_source(transfer: &Transfer<'_>, dirs: &[KafkaDir], source: &ClusterImage) -> Result<(), String> {
    let node = transfer.node();
    if !transfer.config.is_set("node.id") && dirs.iter().all(|dir| dir.node != node) {
        return Err(format!(
            "node.id is not set and defaults to {node}, but none of the directories belongs to that node. Specify the \
             node's configuration file: --config server.properties"
        ));
    }
    let oldest = (METADATA_VERSION, source.features.level(METADATA_VERSION));
    for (name, level) in source.features.iter().chain([oldest]) {
        let (min, max) = transfer.supported.get(name).copied().unwrap_or((0, 0));
        if !(min..=max).contains(&level) {
            return Err(format!(
                "the cluster uses feature {name} at level {level}, but this version of Ottla supports levels {min} to \
                 {max}. Change the level with kafka-features, or mirror the running cluster with `ottla \
                 cluster-mirrors`"
            ));
        }
    }
    let is_tiered = |name: &&str| {
        let settings = source.settings.of(ResourceKind::Topic, name);
        settings.get("remote.storage.enable").is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    };
    match source.settings.names(ResourceKind::Topic).find(is_tiered) {
        None => Ok(()),
        Some(name) => Err(format!(
            "topic {name} uses Kafka's tiered storage (remote.storage.enable), which Ottla cannot read. Mirror the \
             running cluster with `ottla cluster-mirrors` instead"
        )),
    }
}

fn find_logs<'a>(
    dirs: &'a [KafkaDir],
    source: &ClusterImage,
    notes: &mut Vec<String>,
) -> Result<FoundLogs<KafkaLog<'a>>, String> {
    let mut found = FoundLogs::new();
    for dir in dirs {
        for mut log in dir.logs(notes)? {
            let topic = match log.topic_id {
                Some(id) => source.topics.by_id(id),
                None => source.topics.by_name(&log.topic).filter(|_| log.bytes == 0 || dir.has_zookeeper),
            };
            let Some((topic, partition)) = topic.and_then(|topic| Some((topic, topic.partition(log.partition)?)))
            else {
                notes.push(format!("skipped {}: the partition is not in the cluster metadata", log.folder.display()));
                continue;
            };
            // Kafka reports the new directory to the controller when the copy has caught up (KAFKA-16082).
            if log.is_future && dir.id != Some(partition.directory(dir.node)) {
                notes.push(format!(
                    "skipped {}: it is an unfinished copy from a move between log directories",
                    log.folder.display()
                ));
            } else if electable(partition).contains(&dir.node) {
                log.topic = topic.name.to_string();
                found.entry(TopicIdPartition { topic: topic.id, partition: log.partition }).or_default().push(log);
            }
        }
    }
    check_found(source, &found, "import", "Kafka", notes).map(|()| found)
}

impl ReplicaLog for KafkaLog<'_> {
    fn node(&self) -> BrokerId {
        self.dir.node
    }

    fn is_whole(&self) -> bool {
        self.dir.is_clean
    }

    fn epoch_and_end(&self) -> Option<(LeaderEpoch, Offset)> {
        self.end().ok()
    }
}

impl Import<'_> {
    async fn copy(&mut self, targets: &TargetDirs, mut logs: FoundLogs<KafkaLog<'_>>) -> Result<(), String> {
        let opened = targets.open(self.env, self.transfer.config, self.ring.as_ref())?;
        self.directories.extend(opened.into_iter().map(|directory| (directory, 0)));
        let config = self.config();
        self.prepare_keys(&config)?;
        for topic in self.source.topics.iter() {
            let settings = config.topic(&self.source.settings.of(ResourceKind::Topic, &topic.name));
            for (index, partition) in (0..).zip(&topic.partitions) {
                let id = TopicIdPartition { topic: topic.id, partition: index };
                self.copy_partition(topic, id, partition, logs.remove(&id).unwrap_or_default(), &settings).await?;
            }
        }
        self.notes.extend(self.expiring.notes());
        for (directory, _) in &self.directories {
            let registration = LastRegistration { epoch: self.broker_epoch(), begun: None };
            directory.put_registration(registration).await.map_err(at(&directory.path))?;
        }
        Ok(())
    }

    /// Creates the keys for the topics that the node will encrypt, so that none of their records is written in
    /// plaintext.
    fn prepare_keys(&self, config: &Config) -> Result<(), String> {
        let Some(ring) = &self.ring else { return Ok(()) };
        let is_encrypted = |name: &str| config.encrypts(name, &self.source.settings.of(ResourceKind::Topic, name));
        let topics = self.source.topics.iter().filter(|topic| is_encrypted(&topic.name));
        let wanted: Vec<_> = topics.map(|topic| (topic.id, 0)).collect();
        ring.prepare(&wanted).map_err(|why| why.to_string())?;
        for (directory, _) in &self.directories {
            wanted.iter().for_each(|(topic, generation)| directory.log_keys().want(*topic, Some(*generation)));
        }
        Ok(())
    }

    async fn copy_partition(
        &mut self,
        topic: &Topic,
        id: TopicIdPartition,
        partition: &PartitionRegistration,
        mut logs: Vec<KafkaLog<'_>>,
        settings: &TopicSettings,
    ) -> Result<(), String> {
        let name = format!("{}-{}", topic.name, id.partition);
        let (target, bytes) = self.directories.iter_mut().min_by_key(|(_, bytes)| *bytes).ok_or("log.dirs is empty")?;
        let mut damage = Vec::new();
        while let Some(source) = &take_best(partition, &mut logs) {
            let progress = self.transfer.progress;
            let now_ms = self.env.wall_ms();
            match (LogImport { source, target, progress, now_ms, settings }).run(id).await {
                Err(LogImportError::Target(why)) => return Err(at(&target.path)(why)),
                Err(LogImportError::Source(why)) => damage.push(why),
                Ok(log @ ImportedLog { torn_bytes, .. }) => {
                    let folder = source.folder.display();
                    self.notes.extend(
                        damage
                            .iter()
                            .map(|why| format!("skipped a damaged replica ({why}); {name} was imported from {folder}")),
                    );
                    if torn_bytes > 0 {
                        self.notes.push(format!(
                            "{folder}: skipped {torn_bytes} bytes of an incomplete write at the end of the log"
                        ));
                    }
                    *bytes += log.bytes;
                    self.next_producer_id = self.next_producer_id.max(log.next_producer_id);
                    self.placement.insert(id, (target.id, log.epoch));
                    self.expiring.forecasts.extend(log.expiring.map(|it| ((topic.name.clone(), id.partition), it)));
                    self.expiring.commits.push(log.commits);
                    return Ok(());
                }
            }
        }
        Err(format!(
            "{name}: no in-sync replica is intact: {}. Another broker may have an undamaged replica, so specify the \
             log directories of all brokers",
            damage.join("; ")
        ))
    }

    fn write_metadata(mut self, targets: &TargetDirs) -> Result<TransferReport, String> {
        let node = self.transfer.node();
        let config = self.transfer.config;
        let knows = |kind: ResourceKind, key: &str, value: &str| match kind {
            ResourceKind::Topic => topic_row(key).is_some_and(|row| row.accepts(value)),
            // Listener and plugin settings have no rows in the settings table.
            ResourceKind::Broker => broker_row(key).is_none_or(|row| row.accepts(value)),
            ResourceKind::ClientMetrics | ResourceKind::Group => true,
        };
        let mut records =
            TargetNode { node, placement: &self.placement, knows: &knows }.records(self.source, &mut self.notes);
        for record in &mut records {
            if let MetadataRecord::Partition { registration, .. } = record {
                fence(registration, self.source.features.has_elr());
            }
        }
        let log_dirs: Vec<_> = self.directories.iter().map(|(directory, _)| directory.id).collect();
        let voter = only_voter(node, config.voters().len(), log_dirs[0], &self.transfer.endpoints);
        let broker = Broker { epoch: self.broker_epoch(), fenced: true, log_dirs, ..Broker::plain(node.0) };
        records.extend([
            MetadataRecord::RegisterBroker(broker),
            MetadataRecord::ProducerIds { next: self.source.producer_ids.max(self.next_producer_id) },
            MetadataRecord::FeatureLevel { name: KRAFT_VERSION.into(), level: config.voters().is_empty().into() },
            MetadataRecord::FeatureLevel {
                name: OTTLA_VERSION.into(),
                level: declared_level(&self.transfer.supported).unwrap_or(0),
            },
            self.history().record(),
        ]);
        let image = ClusterImage::default().try_replay(&records).map_err(|misfit| misfit.to_string())?;
        let index = ImageIndex { next_offset: self.broker_epoch() + 1, ..self.source.index };
        let image = ClusterImage { index, ..image };
        let home = &targets.directories[0];
        home.create_folders(&["metadata"]).map_err(|refused| refused.why())?;
        let folder = home.path.join("metadata");
        let store =
            RocksMetaStore::open(&folder).and_then(|store| store.with_ring(self.ring.as_ref())).map_err(at(&folder))?;
        ottla_metadata::write_only_voter(&*store, &image, voter).map_err(at(&folder))?;
        let bytes = self.directories.iter().map(|(_, bytes)| bytes).sum();
        Ok(TransferReport { image, bytes, replication_factor: replication_factor(self.source), notes: self.notes })
    }

    /// Creates a new history. As after `ottla recover`, the other configured voters are added when they respond.
    fn history(&self) -> History {
        let id = self.env.random_uuid();
        let recovery = if self.transfer.config.is_alone() { id } else { self.env.random_uuid() };
        History { id, founded_ms: self.env.wall_ms(), is_partial: false, recoveries: vec![recovery] }
    }

    /// The offset of the record that registers the node.
    fn broker_epoch(&self) -> i64 {
        self.source.index.next_offset
    }

    fn config(&self) -> Config {
        let of = |name: &str| self.source.settings.of(ResourceKind::Broker, name);
        self.transfer.config.with_dynamic(&of(""), &of(&self.transfer.node().to_string()))
    }
}

/// Puts a partition into the state that it has while its only replica is stopped.
fn fence(partition: &mut PartitionRegistration, has_elr: bool) {
    partition.leader = None;
    if has_elr {
        partition.elr = std::mem::take(&mut partition.isr);
        partition.last_known_elr.clone_from(&partition.elr);
    }
}
