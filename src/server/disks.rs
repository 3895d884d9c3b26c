//! The disks of a node: data directories, and the small store of its metadata quorum.
//!
//! Invariants: nothing is written until every directory has been inspected and found consistent with the others and
//! with the settings. Every directory is locked before it is opened. The metadata store stays in its current directory,
//! regardless of the order of `log.dirs`. A node does not create a new store next to records that an older store
//! described.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_api::supported_features;
use ottla_base::env::Env;
use ottla_base::ids::{ClusterId, KafkaUuid};
use ottla_config::{BrokerSettings, Config};
use ottla_encryption::{EncryptedStore, KeyRing, KeyRingLocation, KeySettings, MemoryRing, RootKeys};
use ottla_metadata::{MemoryStore, MetaStore, MetadataRecord, write_bootstrap};
use ottla_partitions::OfflineLogDir;
use ottla_storage::dirs::{DataDir, DirOptions, Identity, LockedDir, NotTaken, open_repaired};
use ottla_storage::engine::{EngineOptions, MemoryDisk, VALUE_FILE_BYTES_MAX};
use ottla_storage::meta_store::RocksMetaStore;
use ottla_storage::survey::{Survey, UNFINISHED_IMPORT, UNFINISHED_RESTORE};
use ottla_tier_store::Bucket;
use ottla_tier_store::object_store::ObjectStore;

/// Opened disks.
pub(super) struct Disks {
    pub directories: Vec<Arc<DataDir>>,
    /// The directories that could not be opened, in the order of the settings.
    pub lost: Vec<OfflineLogDir>,
    pub metadata: Arc<dyn MetaStore>,
    pub cluster_id: ClusterId,
    /// The id of the directory that holds the metadata store.
    pub directory_id: KafkaUuid,
    /// See [`ottla_metadata::MetadataOptions::snapshot_log_bytes`].
    pub snapshot_log_bytes: u64,
    /// See [`SimulatedDisks::store`].
    pub store: Option<Arc<dyn ObjectStore>>,
}

/// What is known of a node whose directories are not formatted.
#[derive(Clone, Debug)]
pub(super) struct NewNode {
    /// The id of its cluster (`CLUSTER_ID`).
    pub cluster_id: Option<String>,
    /// Other nodes have the cluster's metadata, too.
    pub has_peers: bool,
}

fn dir_options(env: &Env, settings: &BrokerSettings) -> DirOptions {
    let shares = env.memory().shares();
    let engine = EngineOptions {
        sync: settings.ottla_sync_before_ack,
        value_file_bytes_max: VALUE_FILE_BYTES_MAX,
        direct: settings.ottla_direct_io,
        preallocate: settings.ottla_log_preallocate,
        read_cache_bytes: 0,
    };
    let reserve_bytes = settings.ottla_disk_reserve_bytes;
    DirOptions { engine, tail_bytes: shares.tail_cache_bytes, idle_memory_percent: 0, reserve_bytes }
}

fn paths_of(settings: &BrokerSettings) -> Vec<PathBuf> {
    settings.log_dirs.iter().map(PathBuf::from).collect()
}

impl Disks {
    /// Opens the tier's bucket, if there is one. Sends no requests.
    pub fn bucket(&self, env: &Env, config: &Config) -> Result<Option<Bucket>, String> {
        match &self.store {
            Some(store) => Ok(Some(Bucket::on(env, store.clone(), "the simulated store"))),
            None => Bucket::open(env, config),
        }
    }

    /// Locks, identifies and opens the directories that the settings name. Blocking.
    ///
    /// A disk that failed is left out, as in Kafka, as long as it is not the one with the metadata and some directory
    /// can be opened.
    pub(super) fn open(env: &Env, settings: &BrokerSettings, new: &NewNode) -> Result<Disks, NotTaken> {
        let paths = paths_of(settings);
        let mut surveys = Vec::new();
        let mut lost = Vec::new();
        for (index, path) in paths.iter().enumerate() {
            match Survey::of(path) {
                Ok(survey) => surveys.push((index, survey)),
                Err(failure) => lost.push(mark_lost(index, path, None, &failure.to_string())),
            }
        }
        let home = metadata_dir_index(&paths, &surveys, settings, new)?;
        let is_known = |survey: &Survey| survey.has_identity || survey.has_records;
        if let Some(lost) = lost.first()
            && surveys.iter().all(|(_, survey)| !survey.has_metadata)
            && surveys.iter().any(|(_, survey)| is_known(survey))
        {
            let shown = lost.path.display();
            return Err(
                format!("log.dirs: cannot read {shown}, and no other directory contains this node's metadata").into()
            );
        }
        let is_new_home = surveys.iter().any(|(index, survey)| *index == home && !survey.has_metadata);
        let mut locked = Vec::new();
        for index in surveys.into_iter().map(|(index, _)| index) {
            match LockedDir::take(&paths[index]) {
                Ok(directory) => locked.push((index, directory)),
                Err(NotTaken::Unreadable(why)) if index != home => {
                    lost.push(mark_lost(index, &paths[index], None, &why))
                }
                Err(why) => return Err(why),
            }
        }
        let cluster_id = resolve_cluster_id(env, &locked, settings, new)?;
        let ring = take_ring(settings, &locked, &paths[home])?;
        let mut identified = Vec::new();
        for (index, mut directory) in locked {
            match identify(env, &mut directory, settings, &cluster_id, index == home) {
                Err(NotTaken::Unreadable(why)) if index != home => {
                    lost.push(mark_lost(index, &paths[index], Some(directory), &why));
                }
                outcome => {
                    outcome?;
                    identified.push((index, directory));
                }
            }
        }
        let of_home = identified.iter().find(|(index, _)| *index == home).and_then(|(_, home)| home.identity.as_ref());
        let directory_id = of_home.map(|identity| identity.directory_id).unwrap_or_default();
        let options = dir_options(env, settings);
        // The metadata store is opened in parallel with the first data directory, so startup waits for the slower of
        // the two.
        let opening = open_in_background(env, &paths[home].join("metadata"), settings.ottla_unclean_start_enable)?;
        let opened = || opening.recv().map_err(|_| "the thread that opens the metadata store failed".to_owned())?;
        // Records without metadata are treated as data loss, so a new node creates its metadata store first.
        let early = if is_new_home { Some(opened()?) } else { None };
        let open_options = OpenRecordsOptions { options: &options, has_peers: new.has_peers, ring: ring.as_ref() };
        let directories = open_records(env, identified, open_options, &mut lost)?;
        lost.sort_by_key(|lost| lost.index);
        // The metadata is encrypted only at this point, when the directories already lock out older versions of Ottla.
        let metadata = early.map_or_else(opened, Ok).and_then(|store| {
            store
                .with_ring(ring.as_ref())
                .map_err(|why| format!("cannot open the metadata in {}: {why}", paths[home].display()).into())
        });
        let metadata = metadata.inspect_err(|_| close(&directories))?;
        let snapshot_log_bytes = ottla_metadata::SNAPSHOT_LOG_BYTES;
        Ok(Disks { directories, lost, metadata, cluster_id, directory_id, snapshot_log_bytes, store: None })
    }

    pub(super) fn paths(&self) -> Vec<PathBuf> {
        self.directories.iter().map(|directory| directory.path.clone()).collect()
    }
}

/// Opens the node's key ring, if it has a root key. Nothing has been written if this fails.
fn take_ring(settings: &BrokerSettings, locked: &[(usize, LockedDir)], home: &Path) -> Result<Option<KeyRing>, String> {
    let mut keys = KeySettings::new(settings.root_key_source(), &settings.ottla_encryption_key_ring);
    keys.accepts_older_ring = settings.ottla_unclean_start_enable;
    let paths: Vec<PathBuf> = locked.iter().map(|(_, directory)| directory.path.clone()).collect();
    keys.take_ring(&paths, home).map_err(|why| format!("{why}. Nothing was changed."))
}

/// How the records of the data directories are opened.
struct OpenRecordsOptions<'a> {
    options: &'a DirOptions,
    has_peers: bool,
    ring: Option<&'a KeyRing>,
}

/// Opens the records of each directory. One that fails is added to the `lost` ones, unless none is left.
fn open_records(
    env: &Env,
    identified: Vec<(usize, LockedDir)>,
    open_options: OpenRecordsOptions<'_>,
    lost: &mut Vec<OfflineLogDir>,
) -> Result<Vec<Arc<DataDir>>, NotTaken> {
    let OpenRecordsOptions { options, has_peers, ring } = open_options;
    let mut directories = Vec::new();
    let mut failures = Vec::new();
    for (index, locked) in identified {
        match open_repaired(env, &locked, options, has_peers).and_then(|directory| Ok(with_ring(directory, ring)?)) {
            Ok(directory) => directories.push(directory),
            Err(why) => failures.push((index, locked, why)),
        }
    }
    if let Some(in_use) = failures.iter().find_map(|(_, locked, why)| still_open(&locked.path, why)) {
        close(&directories);
        return Err(in_use);
    }
    if directories.is_empty() {
        return Err(failures.into_iter().map(|(.., why)| why.0).collect::<Vec<_>>().join("; ").into());
    }
    lost.extend(
        failures.into_iter().map(|(index, locked, why)| mark_lost(index, &locked.path.clone(), Some(locked), &why.0)),
    );
    Ok(directories)
}

fn with_ring(directory: DataDir, ring: Option<&KeyRing>) -> Result<Arc<DataDir>, String> {
    let usable = match ring {
        Some(ring) => directory.use_key_ring(ring).map_err(|failure| failure.0),
        None if directory.is_encrypted() => {
            Err("the log directory is encrypted, but ottla.encryption.root.key is not set".into())
        }
        None => Ok(()),
    };
    if let Err(why) = usable {
        directory.engine().close(false);
        return Err(format!("log.dirs: {}: {why}", directory.path.display()));
    }
    Ok(Arc::new(directory))
}

/// Stops the directories' threads after a failed startup, because the process would otherwise wait for them.
pub(super) fn close(directories: &[Arc<DataDir>]) {
    for directory in directories {
        directory.engine().close(false);
    }
}

fn mark_lost(index: usize, path: &Path, lock: Option<LockedDir>, why: &str) -> OfflineLogDir {
    tracing::error!(path = %path.display(), reason = why, "log directory and its partitions are offline");
    OfflineLogDir { index, path: path.to_owned(), lock }
}

/// The index in `log.dirs` of the directory that holds the metadata, or will hold it.
fn metadata_dir_index(
    paths: &[PathBuf],
    surveys: &[(usize, Survey)],
    settings: &BrokerSettings,
    new: &NewNode,
) -> Result<usize, String> {
    let shown = |index: usize| paths[index].display();
    for (index, survey) in surveys {
        let path = shown(*index);
        if let Some(file) = &survey.of_kafka {
            return Err(format!(
                "log.dirs: {path} contains Apache Kafka data ({}). Nothing was changed. Use a separate directory for \
                 Ottla. To copy the data from a stopped Kafka broker, run `ottla import {path} --data-dir DIR`. To \
                 copy it from a running cluster, use `ottla cluster-mirrors`.",
                file.display()
            ));
        }
        if paths[*index].join(UNFINISHED_IMPORT).exists() {
            return Err(format!(
                "log.dirs: {path} contains an unfinished import. Nothing was changed. If `ottla import` or `ottla \
                 restore-cluster` is still running, wait for it to finish. If it was interrupted, run it again."
            ));
        }
        if paths[*index].join(UNFINISHED_RESTORE).exists() {
            return Err(format!(
                "log.dirs: {path} contains an unfinished restore. Nothing was changed. If `ottla restore` is still \
                 running, wait for it to finish. If it was interrupted, run it again."
            ));
        }
    }
    let mut homes = surveys.iter().filter(|(_, survey)| survey.has_metadata).map(|(index, _)| *index);
    match (homes.next(), homes.next()) {
        (Some(one), Some(other)) => {
            return Err(format!(
                "log.dirs: {} and {} both contain a metadata subdirectory, but only one can be current. Nothing was \
                 changed. Move the outdated metadata subdirectory out of its data directory.",
                shown(one),
                shown(other)
            ));
        }
        (Some(home), None) => return Ok(home),
        (None, _) => {}
    }
    let with_records = surveys.iter().find(|(_, survey)| survey.has_records).map(|(index, _)| *index);
    if let Some(index) = with_records.filter(|_| !new.has_peers && !settings.ottla_unclean_start_enable) {
        let empty: Vec<String> = surveys
            .iter()
            .filter(|(_, survey)| !survey.has_records)
            .map(|(index, survey)| format!("{} is {}", shown(*index), if survey.exists { "empty" } else { "missing" }))
            .collect();
        let hint = if empty.is_empty() { String::new() } else { format!(" ({})", empty.join(", ")) };
        return Err(format!(
            "log.dirs: {} contains records, but no directory contains this node's metadata{hint}. Nothing was changed. \
             Check that all disks are mounted and listed in log.dirs. {UNCLEAN_START_ADVICE}",
            shown(index)
        ));
    }
    surveys.first().map(|(index, _)| *index).ok_or_else(|| "log.dirs: none of the directories can be read".to_owned())
}

/// The advice for an operator whose missing data is lost for good.
pub(super) const UNCLEAN_START_ADVICE: &str = "If the data is permanently lost, set ottla.unclean.start.enable=true to \
                                        start without that data. No other data will be deleted.";

/// Writes the identity of a directory that has none, and creates the subdirectories that must survive a crash.
fn identify(
    env: &Env,
    directory: &mut LockedDir,
    settings: &BrokerSettings,
    cluster_id: &ClusterId,
    is_home: bool,
) -> Result<(), NotTaken> {
    directory.create_folders(if is_home { &["records", "metadata"] } else { &["records"] })?;
    if directory.identity.is_some() {
        return Ok(());
    }
    let cluster_id = cluster_id.to_string();
    let directory_id = env.random_uuid();
    directory.identify(Identity { cluster_id, node_id: settings.node_id, directory_id })
}

type OpenedStore = Result<RocksMetaStore, NotTaken>;

/// Recognizes a database that is open in this process: the tasks of a stopped broker release theirs a little late.
fn still_open(path: &Path, failure: &dyn std::fmt::Display) -> Option<NotTaken> {
    let in_use = || NotTaken::InUse(format!("{} is in use by another broker in this process", path.display()));
    failure.to_string().contains("lock hold by current process").then(in_use)
}

fn open_in_background(env: &Env, path: &Path, unclean: bool) -> Result<std::sync::mpsc::Receiver<OpenedStore>, String> {
    let (told, opened) = std::sync::mpsc::sync_channel(1);
    let path = path.to_owned();
    env.thread("ottla-open", move || {
        let store =
            RocksMetaStore::open(&path).or_else(|failure| match unclean && still_open(&path, &failure).is_none() {
                true => {
                    tracing::error!(
                        %failure,
                        "the metadata is damaged; starting anyway, without the metadata that cannot be read"
                    );
                    RocksMetaStore::open_unchecked(&path)
                }
                false => Err(failure),
            });
        let store = store.map_err(|failure| {
            if let Some(in_use) = still_open(&path, &failure) {
                return in_use;
            }
            NotTaken::Failed(format!(
                "cannot read this node's metadata in {}: {failure}. Starting without the metadata would lose topics, \
                 settings and quorum votes. Nothing was changed. Restore the damaged file, or run `ottla restore` with \
                 a backup. If the other controllers are healthy and up to date, you can instead empty and reformat \
                 this directory. {UNCLEAN_START_ADVICE}",
                path.display()
            ))
        });
        // Startup may have failed in the meantime.
        let _ = told.send(store);
    })
    .map_err(|failure| format!("cannot start a thread: {failure}"))?;
    Ok(opened)
}

/// Returns the ID of the cluster that every directory belongs to, or the ID for a new cluster.
fn resolve_cluster_id(
    env: &Env,
    locked: &[(usize, LockedDir)],
    settings: &BrokerSettings,
    new: &NewNode,
) -> Result<ClusterId, String> {
    let mut cluster: Option<&str> = None;
    for (_, directory) in locked {
        let Some(identity) = &directory.identity else { continue };
        let shown = directory.path.display();
        if identity.node_id != settings.node_id {
            let theirs = identity.node_id;
            let ours = settings.node_id;
            return Err(format!("node.id={ours}: {shown} belongs to node {theirs} according to its meta.properties"));
        }
        if cluster.is_some_and(|cluster| cluster != identity.cluster_id) {
            return Err(format!("log.dirs: {shown} belongs to another cluster ({})", identity.cluster_id));
        }
        cluster = Some(&identity.cluster_id);
    }
    match cluster.or(new.cluster_id.as_deref().map(str::trim).filter(|id| !id.is_empty())) {
        Some(id) => Ok(ClusterId::new(id)),
        None if !new.has_peers => Ok(env.random_uuid().into()),
        None => Err(format!(
            "log.dirs: {} is empty and this node is part of a multi-node cluster. Specify the cluster ID: run `ottla \
             storage format --cluster-id ID` or set CLUSTER_ID. For a new cluster, you can use the ID {}",
            locked.first().map(|(_, directory)| directory.path.display().to_string()).unwrap_or_default(),
            env.random_uuid()
        )),
    }
}

/// Disks of a simulated node: they outlive its process.
pub struct SimulatedDisks {
    /// The first data directory's.
    pub records: MemoryDisk,
    /// The ids and disks of further data directories.
    pub more: Vec<(KafkaUuid, MemoryDisk)>,
    /// The metadata log is replaced by a snapshot when it exceeds this size.
    pub snapshot_log_bytes: u64,
    /// The size at which a value file is closed.
    pub value_file_bytes_max: u64,
    /// Takes the place of what `ottla.tier.url` names.
    pub store: Option<Arc<dyn ObjectStore>>,
    /// The key ring, if the settings name a root key.
    ring: MemoryRing,
    metadata: parking_lot::Mutex<Arc<MemoryStore>>,
    cluster_id: KafkaUuid,
    directory_id: KafkaUuid,
}

impl SimulatedDisks {
    /// Empty disks of a new cluster; ids are drawn from `env`.
    pub fn new(cluster_id: KafkaUuid, directory_id: KafkaUuid) -> SimulatedDisks {
        let metadata = parking_lot::Mutex::new(MemoryStore::new());
        let snapshot_log_bytes = ottla_metadata::SNAPSHOT_LOG_BYTES;
        let records = MemoryDisk::new();
        let value_file_bytes_max = VALUE_FILE_BYTES_MAX;
        SimulatedDisks {
            records,
            more: Vec::new(),
            snapshot_log_bytes,
            value_file_bytes_max,
            store: None,
            metadata,
            ring: MemoryRing::default(),
            cluster_id,
            directory_id,
        }
    }

    /// What `storage format` does for a voter of a static quorum.
    pub fn format(&self) -> std::io::Result<()> {
        let features = supported_features().iter().filter(|feature| feature.name != "kraft.version");
        let levels = features.map(|feature| (feature.name.to_owned(), feature.initial));
        let records: Vec<_> = levels.map(|(name, level)| MetadataRecord::FeatureLevel { name, level }).collect();
        write_bootstrap(&**self.metadata.lock(), &records)
    }

    /// Power cut: of the unsynced writes, the first few survive on each disk.
    pub fn crash(&self, records_kept: usize, metadata_kept: usize) {
        self.cut_power(|disk| disk.crash(records_kept), metadata_kept);
    }

    /// Like [`SimulatedDisks::crash`], but arbitrary sectors of the remaining record writes also survive, chosen by
    /// `seed`.
    pub fn tear(&self, records_kept: usize, metadata_kept: usize, seed: u64) {
        self.cut_power(|disk| disk.tear(records_kept, seed), metadata_kept);
    }

    fn cut_power(&self, cut: impl Fn(&MemoryDisk), metadata_kept: usize) {
        cut(&self.records);
        self.more.iter().for_each(|(_, disk)| cut(disk));
        let mut metadata = self.metadata.lock();
        let survived = metadata.crash(metadata_kept);
        *metadata = survived;
    }

    /// From now on, every write to any of the disks takes up to `delay`, and every sync of records as much again.
    pub fn set_delay_max(&self, delay: std::time::Duration) {
        self.records.set_delay_max(delay);
        self.more.iter().for_each(|(_, disk)| disk.set_delay_max(delay));
        self.metadata.lock().set_delay_max(delay);
    }

    /// Writes that a crash now could lose, on the first records' disk and on the metadata's.
    pub fn unsynced(&self) -> (usize, usize) {
        (self.records.unsynced(), self.metadata.lock().unsynced())
    }

    pub(super) fn open(&self, env: &Env, settings: &BrokerSettings) -> Result<Disks, String> {
        let mut options = dir_options(env, settings);
        let first = (self.directory_id, self.records.clone());
        options.engine.value_file_bytes_max = self.value_file_bytes_max;
        let open_ring =
            |source| KeyRing::open_or_create(&RootKeys::load(source)?, KeyRingLocation::Memory(self.ring.clone()));
        let ring = settings.root_key_source().map(open_ring).transpose().map_err(|why| why.to_string())?;
        let disks = std::iter::once(&first).chain(&self.more).zip(1..);
        let directories = disks.map(|((id, disk), number)| {
            let mut directory = DataDir::in_memory(env, disk, *id, &options)?;
            directory.path = PathBuf::from(format!("/memory-{number}"));
            with_ring(directory, ring.as_ref())
        });
        let directories = directories.collect::<Result<Vec<_>, String>>()?;
        let store = self.metadata.lock().clone();
        let metadata = EncryptedStore::open(store, ring.as_ref(), || Ok(())).map_err(|why| why.to_string())?;
        let cluster_id = self.cluster_id.into();
        let directory_id = self.directory_id;
        let snapshot_log_bytes = self.snapshot_log_bytes;
        let store = self.store.clone();
        Ok(Disks { directories, lost: Vec::new(), metadata, cluster_id, directory_id, snapshot_log_bytes, store })
    }
}
