//! `ottla export`: converts the data directories of a stopped cluster into the log directory of one Apache Kafka node.
//!
//! Invariant: any problem that can be detected without reading the batches is reported before the first write.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::carried::{Placement, TargetNode, replication_factor};
use super::log_dir::LOG_START_CHECKPOINT;
use super::metadata_snapshot::{KraftVoter, write_snapshot};
use super::replicas::{FoundLogs, MetadataCopy, ReplicaLog, check_found, electable, newest_metadata, take_best};
use super::segment_writer::{SegmentWriter, write_checkpoint};
use super::target::{TargetDirs, UnfinishedMarker};
use super::transfer::{Transfer, TransferProgress, TransferReport, at, listed};
use crate::directory;
use ottla_base::env::Env;
use ottla_base::ids::{BrokerId, LeaderEpoch, Offset, TopicIdPartition};
use ottla_encryption::{KeyRing, KeySettings};
use ottla_metadata::{ClusterImage, MirroredTopic, ResourceKind};
use ottla_records::{BatchHeader, Erasures};
use ottla_storage::dirs::{Identity, LockedDir};
use ottla_storage::engine::{ReadOnlyEngine, Row};
use ottla_storage::envelope;
use ottla_storage::epochs::Epochs;
use ottla_storage::findings::Severity;
use ottla_storage::keys::{self, Family, LogNumber, RowKind};
use ottla_storage::state::{LogRole, LogState};

/// Settings with these prefixes mean nothing to Apache Kafka.
const OWN_PREFIXES: [&str; 4] = ["ottla.", "mirror.", "confluent.", "redpanda."];

/// A locked data directory.
struct SourceDir {
    identity: Identity,
    frozen: ReadOnlyEngine,
    metadata: Option<MetadataCopy>,
    ring: Option<KeyRing>,
    lock: LockedDir,
}

/// The log of one replica.
struct SourceLog<'a> {
    dir: &'a SourceDir,
    number: LogNumber,
    state: LogState,
    epoch: LeaderEpoch,
}

/// Runs the export. The error is a message for the operator. Blocking.
pub fn export(env: &Env, transfer: &Transfer<'_>) -> Result<TransferReport, String> {
    export_with_keys(env, transfer, &directory::key_settings(transfer.config))
}

/// Like [`export`], with explicit key settings for the sources. The output is not encrypted.
pub fn export_with_keys(env: &Env, transfer: &Transfer<'_>, keys: &KeySettings) -> Result<TransferReport, String> {
    check_settings(transfer)?;
    let mut dirs = open_sources(&transfer.sources, keys)?;
    UnfinishedMarker::Export.check(transfer)?;
    let mut notes = Vec::new();
    if dirs.iter().any(|dir| dir.ring.is_some()) {
        notes.push("Kafka has no encryption at rest: the export contains all records and secrets in plaintext".into());
    }
    let copies: Vec<_> = dirs.iter_mut().filter_map(|dir| dir.metadata.take()).collect();
    let source = &newest_metadata(&copies, &mut notes)
        .ok_or("none of the directories contains the cluster metadata. Also specify a controller's directory")?;
    reject_mirroring(source)?;
    let logs = best_logs(&dirs, source, &mut notes)?;
    reject_tiered(source, &logs)?;
    let bytes = logs.values().map(|log| log.state.bytes).sum();
    let targets = TargetDirs::take(env, transfer, UnfinishedMarker::Export, &source.cluster_id.to_string(), bytes)?;
    let LockedDir { path, identity, .. } = &targets.directories[0];
    let directory_id = identity.as_ref().map(|identity| identity.directory_id).unwrap_or_default();
    write_logs(transfer, source, &logs, path)?;
    let placement: Placement = logs.iter().map(|(id, log)| (*id, (directory_id, log.epoch))).collect();
    // Kafka does not start with a tiered topic unless it has a tier of its own.
    let knows = |kind, key: &str, value: &str| {
        let is_foreign = kind == ResourceKind::Topic && ottla_config::topic_row(key).is_none();
        let is_tiered = key == "remote.storage.enable" && value.trim().eq_ignore_ascii_case("true");
        !is_tiered && !is_foreign && !OWN_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
    };
    let records =
        TargetNode { node: transfer.node(), placement: &placement, knows: &knows }.records(source, &mut notes);
    if source.acls.memberships().any(|membership| source.acls.is_marked(&membership)) {
        notes.push("Kafka has no roles: create separate ACLs for each role member".into());
    }
    let image = ClusterImage::default().try_replay(&records).map_err(|misfit| misfit.to_string())?;
    let image = ClusterImage { index: source.index, ..image };
    let is_dynamic = transfer.config.voters().is_empty();
    let voter = is_dynamic.then(|| KraftVoter::new(transfer.node(), directory_id, &transfer.endpoints));
    write_snapshot(env, path, &image, voter).map_err(at(path))?;
    targets.finish()?;
    let bytes = transfer.progress.read().0;
    Ok(TransferReport { image, bytes, replication_factor: replication_factor(source), notes })
}

fn check_settings(transfer: &Transfer<'_>) -> Result<(), String> {
    transfer.check_roles()?;
    let voters = transfer.config.voters();
    if transfer.targets().len() != 1 {
        return Err("an export requires exactly one output directory. Specify it with --data-dir, which overrides \
            log.dirs"
            .into());
    }
    if voters.len() > 1 {
        return Err(
            "controller.quorum.voters: list only one node, because an export creates a single-node cluster. If you \
             plan to add controllers later, use controller.quorum.bootstrap.servers instead"
                .into(),
        );
    }
    if voters.is_empty() && transfer.endpoints.is_empty() {
        return Err("the export needs Kafka's controller settings, but the configuration has none. Specify Kafka's \
            configuration file with --config server.properties"
            .into());
    }
    Ok(())
}

/// Kafka would open a mirrored topic to producers, and has no coordinator for the transactions that are open in it.
pub(super) fn reject_mirroring(source: &ClusterImage) -> Result<(), String> {
    let topics = source.topics.iter();
    let closed = topics.filter(|topic| MirroredTopic::of(source, topic).is_some_and(|note| note.is_closed()));
    let names: Vec<&str> = closed.map(|topic| &*topic.name).collect();
    if names.is_empty() {
        return Ok(());
    }
    Err(format!(
        "a mirror is still replicating {}, and Kafka cannot take over a mirror. Start the cluster and run `ottla \
         cluster-mirrors --stop`. Add --force if the source cluster is permanently lost",
        listed(&names)
    ))
}

/// An export reads only the directories, and Kafka cannot read the tier.
fn reject_tiered(source: &ClusterImage, logs: &BTreeMap<TopicIdPartition, SourceLog<'_>>) -> Result<(), String> {
    let lacks_records = |(id, log): &(&TopicIdPartition, &SourceLog<'_>)| {
        source.tier.tiered(**id).is_some_and(|tiered| tiered.start < tiered.end.min(log.state.log_start))
    };
    let topics = logs.iter().filter(lacks_records).filter_map(|(id, _)| source.topics.by_id(id.topic));
    let mut names: Vec<&str> = topics.map(|topic| &*topic.name).collect();
    names.dedup();
    if names.is_empty() {
        return Ok(());
    }
    Err(format!(
        "cannot export topics {}: some of their records exist only in tiered storage, which Kafka cannot read. To \
         download the records to local disk, start the cluster and set ottla.tier.fetch.back=true on these topics. \
         Then wait until `ottla status` shows no tiered data for them",
        listed(&names)
    ))
}

fn open_sources(paths: &[PathBuf], keys: &KeySettings) -> Result<Vec<SourceDir>, String> {
    let mut dirs = Vec::<SourceDir>::new();
    let mut seen = BTreeSet::new();
    let paths = directory::directories(paths)?;
    let rings = directory::rings(&paths, keys)?;
    for (path, ring) in paths.into_iter().zip(rings) {
        if !seen.insert(path.canonicalize().map_err(at(&path))?) {
            continue;
        }
        let lock = directory::lock(&path)?;
        let dir = SourceDir::open(lock, ring).map_err(at(&path))?;
        if let Some(other) = dirs.first().filter(|other| other.identity.cluster_id != dir.identity.cluster_id) {
            return Err(format!("{} and {} belong to different clusters", other.lock.path.display(), path.display()));
        }
        dirs.push(dir);
    }
    Ok(dirs)
}

fn best_logs<'a>(
    dirs: &'a [SourceDir],
    source: &ClusterImage,
    notes: &mut Vec<String>,
) -> Result<BTreeMap<TopicIdPartition, SourceLog<'a>>, String> {
    let partition = |id: TopicIdPartition| source.topics.by_id(id.topic)?.partition(id.partition);
    let mut found = FoundLogs::new();
    for dir in dirs {
        for log in dir.logs().map_err(at(&dir.lock.path))? {
            if partition(log.state.id).is_some_and(|partition| electable(partition).contains(&log.node())) {
                found.entry(log.state.id).or_default().push(log);
            }
        }
    }
    check_found(source, &found, "export", "Ottla", notes)?;
    Ok(found.into_iter().filter_map(|(id, mut logs)| Some((id, take_best(partition(id)?, &mut logs)?))).collect())
}

fn write_logs(
    transfer: &Transfer<'_>,
    source: &ClusterImage,
    logs: &BTreeMap<TopicIdPartition, SourceLog<'_>>,
    path: &Path,
) -> Result<(), String> {
    let config = transfer.config.with_dynamic(&source.settings.of(ResourceKind::Broker, ""), &BTreeMap::new());
    let mut starts = Vec::new();
    let mut ends = Vec::new();
    for topic in source.topics.iter() {
        let settings = config.topic(&source.settings.of(ResourceKind::Topic, &topic.name));
        let first = TopicIdPartition { topic: topic.id, partition: 0 };
        for (id, log) in logs.range(first..).take(topic.partitions.len()) {
            let LogState { log_start, log_end, .. } = log.state;
            let folder = path.join(format!("{}-{}", topic.name, id.partition));
            let mut writer =
                SegmentWriter::create(folder.clone(), topic.id, log_start, &settings).map_err(at(&folder))?;
            let erasures = source.orders.erasures(topic.id, id.partition, 0);
            log.copy(&mut writer, &erasures, transfer.progress).map_err(at(&folder))?;
            writer.finish(log_end).map_err(at(&folder))?;
            starts.push(format!("{} {} {log_start}", topic.name, id.partition));
            ends.push(format!("{} {} {log_end}", topic.name, id.partition));
        }
    }
    write_checkpoint(&path.join(LOG_START_CHECKPOINT), &starts).map_err(at(path))?;
    write_checkpoint(&path.join("replication-offset-checkpoint"), &ends).map_err(at(path))
}

impl SourceDir {
    fn open(lock: LockedDir, ring: Option<KeyRing>) -> Result<SourceDir, String> {
        let identity = Identity::read(&lock.path)?.ok_or("meta.properties is missing")?;
        let records = lock.path.join("records");
        let mut findings = Vec::new();
        if !records.is_dir() {
            return Err("not an Ottla data directory (it has no records/ subdirectory)".into());
        }
        let stored = directory::metadata(&lock.path, ring.as_ref(), &mut findings)?;
        let frozen = ReadOnlyEngine::open(&records, false, &mut findings).map_err(|failure| failure.0)?;
        if let Some(damage) = findings.iter().find(|finding| finding.severity == Severity::Damage) {
            return Err(format!("corrupt data (run ottla verify): {damage}"));
        }
        let metadata = stored.filter(|stored| !stored.image.cluster_id.is_none()).map(|stored| MetadataCopy {
            node: BrokerId(identity.node_id),
            voters: stored.voters.iter().map(|(id, _)| BrokerId(*id)).collect(),
            image: stored.image,
        });
        Ok(SourceDir { identity, frozen, metadata, ring, lock })
    }

    /// Returns the logs, excluding incomplete copies from a move between directories.
    fn logs(&self) -> Result<Vec<SourceLog<'_>>, String> {
        let epochs = self.rows(RowKind::Epochs, Epochs::decode)?;
        let roles = self.rows(RowKind::Role, LogRole::decode)?;
        let mut states = self.rows(RowKind::Log, LogState::decode)?;
        states.retain(|number, _| !matches!(roles.get(number), Some(LogRole::Future { .. })));
        let log = |(number, state)| {
            let epoch = epochs.get(&number).and_then(Epochs::latest).unwrap_or(-1);
            SourceLog { dir: self, number, state, epoch }
        };
        Ok(states.into_iter().map(log).collect())
    }

    fn rows<T>(&self, kind: RowKind, decode: fn(&[u8]) -> Option<T>) -> Result<BTreeMap<LogNumber, T>, String> {
        let mut rows = Vec::new();
        let scanned = self.frozen.scan(Family::State, keys::kind_range(kind), &mut |row| {
            rows.push(keys::log_of(row.key).zip(decode(row.value)));
            true
        });
        scanned.map_err(|failure| failure.0)?;
        rows.into_iter()
            .collect::<Option<_>>()
            .ok_or_else(|| "corrupt data (run ottla verify): malformed index entry".into())
    }
}

impl SourceLog<'_> {
    /// Writes the batches decrypted, omitting records that this replica has yet to erase.
    fn copy(&self, writer: &mut SegmentWriter, erasures: &Erasures, progress: &TransferProgress) -> Result<(), String> {
        let range = (keys::batch(self.number, 0), keys::batch(self.number, self.state.log_end));
        let mut outcome = Ok(());
        let scanned = self.dir.frozen.scan(Family::Batches, range, &mut |row| {
            outcome = self.batch(&row).and_then(|(header, batch)| {
                if header.next_offset() <= self.state.log_start {
                    return Ok(());
                }
                progress.add(batch.len());
                let unreadable = |why: &dyn std::fmt::Display| {
                    format!(
                        "{}: cannot read the batch at offset {}: {why}",
                        self.dir.lock.path.display(),
                        header.base_offset
                    )
                };
                let batch =
                    envelope::open(self.dir.ring.as_ref(), self.state.id, batch).map_err(|why| unreadable(&why))?;
                let batch =
                    erasures.filter(&batch, &mut BTreeMap::new()).map_err(|why| unreadable(&why))?.unwrap_or(batch);
                let header = BatchHeader::parse(&batch).map_err(|why| unreadable(&why))?;
                writer.append(&header, &batch).map_err(|error| error.to_string())
            });
            outcome.is_ok()
        });
        scanned.map_err(|failure| self.damaged(&failure.0)).and(outcome)
    }

    /// Reads and validates a batch, because Kafka would treat a batch with a wrong CRC as the end of the log.
    fn batch(&self, row: &Row<'_>) -> Result<(BatchHeader, bytes::Bytes), String> {
        let found = keys::base_of_batch(self.number, row.key).zip(row.batch());
        let (base, place) = found.ok_or_else(|| self.damaged("a batch has a malformed index entry"))?;
        let batch = self.dir.frozen.read(place).map_err(|why| self.damaged(&why))?;
        let is_sound = |header: &BatchHeader| {
            header.base_offset == base && header.size_bytes() == batch.len() && ottla_records::crc_matches(&batch)
        };
        let header = BatchHeader::parse(&batch).ok().filter(is_sound);
        Ok((header.ok_or_else(|| self.damaged(&format!("the batch at offset {base} is invalid")))?, batch))
    }

    fn damaged(&self, what: &str) -> String {
        let path = self.dir.lock.path.display();
        format!(
            "{path} is corrupt: {what}. Run `ottla verify` for details. If other brokers have replicas of the \
             partitions in this directory, run the export without it"
        )
    }
}

impl ReplicaLog for SourceLog<'_> {
    fn node(&self) -> BrokerId {
        BrokerId(self.dir.identity.node_id)
    }

    /// A follower may have records that its leader had not synced yet.
    fn is_whole(&self) -> bool {
        false
    }

    fn epoch_and_end(&self) -> Option<(LeaderEpoch, Offset)> {
        Some((self.epoch, self.state.log_end))
    }
}
