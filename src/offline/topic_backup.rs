//! Reads one topic from backups: its settings, the best copy of each partition, and consumer group offsets.
//!
//! Invariants: nothing is written. Reads return what a consumer of committed records would get: no markers, no records
//! of aborted or open transactions, and nothing that the backup shows as uncommitted or erased. About [`WINDOW_BYTES`]
//! of a log are held in memory at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::directory;
use super::logs::open_batch;
use super::proof::ErasureClaim;
use crate::error::OfflineError;
use ottla_admin::jobs::{JobAction, JobDetails, JobEndOffset};
use ottla_base::ids::{BrokerId, Offset, PartitionIndex, ProducerId, TopicId, TopicIdPartition, internal_topics};
use ottla_base::ids::{JOB_ARCHIVE_TOPIC, LeaderEpoch, WallMillis};
use ottla_coordinator::GroupRecord;
use ottla_encryption::{KeyRing, KeySettings};
use ottla_metadata::{ClusterImage, ResourceKind, SettingMap, Topic, replication_factor};
use ottla_records::clean::AbortedRanges;
use ottla_records::{BatchHeader, BatchRecordSelection, Erasures, Record};
use ottla_storage::aborted::{AbortedSearch, AbortedTransaction};
use ottla_storage::backups::Manifest;
use ottla_storage::dirs::{Identity, LockedDir};
use ottla_storage::engine::{ReadOnlyEngine, Row};
use ottla_storage::envelope;
use ottla_storage::findings::Severity;
use ottla_storage::keys::{self, Family, Key, LogNumber, RowKind};
use ottla_storage::producers::Producers;
use ottla_storage::state::{LogRole, LogState};

const WINDOW_BYTES: usize = 1 << 20;

/// Offset and metadata, by group and partition.
pub type BackedUpOffsets = BTreeMap<Arc<str>, BTreeMap<PartitionIndex, (Offset, Arc<str>)>>;

/// A topic in backups.
pub struct TopicBackup {
    pub id: TopicId,
    pub replication_factor: usize,
    pub settings: SettingMap,
    /// By partition.
    pub logs: Vec<LogCopy>,
    /// Consumer group offsets. Empty unless they were requested.
    pub groups: BackedUpOffsets,
    /// Messages for the operator about the copies.
    pub notes: Vec<String>,
}

/// One node's copy of a partition.
pub struct LogCopy {
    /// From the log start to the end of what is committed.
    pub offsets: Range<Offset>,
    /// The approximate size of its batches.
    pub bytes: u64,
    directory: Arc<BackupDataDir>,
    id: TopicIdPartition,
    number: LogNumber,
    log_end: Offset,
    /// Producer and first offset of the transactions that have no marker.
    open: Vec<(ProducerId, Offset)>,
    /// The copy may predate an erasure job, which would not apply to the restored topic.
    erasures: Erasures,
    /// The start time of the newest job recorded in the backups.
    newest_job_ms: WallMillis,
}

/// A data directory in a backup.
struct BackupDataDir {
    path: PathBuf,
    identity: Identity,
    /// `None` for the directory of a stopped node.
    manifest: Option<Manifest>,
    frozen: ReadOnlyEngine,
    /// `None` unless the metadata of a controller is in it.
    image: Option<ClusterImage>,
    ring: Option<KeyRing>,
    _lock: LockedDir,
}

impl TopicBackup {
    /// Finds the topic `name` in backups of nodes of one cluster. The error says what is missing.
    pub fn open(backups: &[PathBuf], name: &str, with_groups: bool) -> Result<TopicBackup, String> {
        TopicBackup::open_with_keys(backups, name, with_groups, &KeySettings::default())
    }

    /// Like [`TopicBackup::open`], for backups that may be encrypted. A topic that is encrypted in the backups gets
    /// `ottla.encrypt=true`, so that it is not restored in plaintext.
    pub fn open_with_keys(
        backups: &[PathBuf],
        name: &str,
        with_groups: bool,
        keys: &KeySettings,
    ) -> Result<TopicBackup, String> {
        if internal_topics::is_internal(name) {
            return Err(format!("--topic {name}: an internal topic cannot be restored individually"));
        }
        let directories = open_directories(backups, keys)?;
        let (image, topic) = newest_image_with(&directories, name)?;
        let mut notes = Vec::new();
        let mut logs = best_copies(&directories, topic, &mut notes)?;
        let images = directories.iter().filter_map(|directory| directory.image.as_ref());
        let jobs = &images.max_by_key(|image| image.orders.latest()).unwrap_or(image).orders;
        for log in &mut logs {
            log.erasures = jobs.erasures(topic.id, log.id.partition, 0);
            log.newest_job_ms = jobs.iter().map(|state| state.order.given_ms).max().unwrap_or(WallMillis::MIN);
        }
        let mut groups = BackedUpOffsets::new();
        if let Some(journals) = image.topics.by_name(internal_topics::CONSUMER_OFFSETS).filter(|_| with_groups) {
            // A backup from after the deletion has the tombstones of the topic's offsets.
            let is_later =
                |it: &BackupDataDir| it.node_image(&directories).is_some_and(|own| own.topics.was_deleted(topic.id));
            let earlier: Vec<_> = directories.iter().filter(|directory| !is_later(directory)).cloned().collect();
            let journals = best_copies(&earlier, journals, &mut notes);
            for journal in
                journals.map_err(|why| format!("{why}, or use --no-groups to skip consumer group offsets"))?
            {
                journal.read_offsets(topic, &mut groups)?;
            }
            groups.retain(|_, offsets| !offsets.is_empty());
        }
        for log in &logs {
            if let Some(tiered) = image.tier.tiered(log.id).filter(|tiered| tiered.start < log.offsets.start) {
                let partition = log.id.partition;
                let from = tiered.start;
                let to = log.offsets.start;
                notes.push(format!(
                    "{name}-{partition}: skipped offsets {from}..{to}, which were only in tiered storage"
                ));
            }
        }
        let replicas = topic.partitions.iter().map(replication_factor);
        let mut settings = (*image.settings.of(ResourceKind::Topic, name)).clone();
        if logs.iter().any(LogCopy::is_encrypted) {
            settings.entry("ottla.encrypt".into()).or_insert_with(|| "true".into());
        }
        Ok(TopicBackup { id: topic.id, replication_factor: replicas.max().unwrap_or(1), settings, logs, groups, notes })
    }

    /// Also excludes the records erased by a job that may be newer than the backups.
    pub fn erase(&mut self, claim: &ErasureClaim) {
        for log in &mut self.logs {
            let more = claim.erasures_of(log.id).into_iter().flat_map(|erasures| erasures.iter());
            log.erasures = log.erasures.iter().chain(more).cloned().collect();
        }
    }
}

/// Excludes from `backup` the records that `job` erased, either from this topic or from a later one that may have been
/// restored from it. Another topic's offsets do not apply to this one, so in that case all records with those keys are
/// excluded.
pub fn apply_job(backup: &mut TopicBackup, cluster_id: &str, job: &JobDetails) -> Result<(), OfflineError> {
    let id = job.id;
    let topic = &job.topic;
    let is_same = job.topic_id == backup.id.to_string();
    let is_later = backup.logs.iter().any(|log| job.given_ms > log.newest_job_ms);
    if !matches!(job.action, JobAction::Erase | JobAction::EraseAndRetire) || !(is_same || is_later) {
        return Ok(());
    }
    if job.keys == 0 {
        return Err(format!(
            "cannot skip erased records while restoring {topic}: the record keys of erasure job {id} are missing from \
             {JOB_ARCHIVE_TOPIC}"
        )
        .into());
    }
    let mut job = job.clone();
    if !is_same {
        let unbounded = |partition| JobEndOffset { partition, end: Offset::MAX, epoch: LeaderEpoch::MAX };
        job.topic_id = backup.id.to_string();
        job.ends = (0..backup.logs.len() as i32).map(unbounded).collect();
    }
    let hidden = |_| {
        format!(
            "the restore must skip the records that erasure job {id} removed from {topic}. Run the restore as a user \
             with Delete permission on {topic}, which is required to read the erased keys"
        )
    };
    backup.erase(&ErasureClaim::new(cluster_id, &job).map_err(hidden)?);
    backup.notes.push(format!("skipped the records erased by job {id}"));
    Ok(())
}

fn open_directories(backups: &[PathBuf], keys: &KeySettings) -> Result<Vec<Arc<BackupDataDir>>, String> {
    let mut paths = Vec::new();
    let mut manifests = Vec::new();
    let mut seen = BTreeSet::new();
    for backup in backups.iter().filter(|backup| seen.insert(backup.canonicalize().unwrap_or(backup.to_path_buf()))) {
        let manifest = Manifest::read(backup)?;
        if let Some(missing) = manifest.as_ref().and_then(|manifest| manifest.missing(backup)) {
            return Err(format!("{}: the backup is incomplete: {missing}", backup.display()));
        }
        paths.extend(directory::directories(std::slice::from_ref(backup))?);
        manifests.resize(paths.len(), manifest);
    }
    let mut directories: Vec<Arc<BackupDataDir>> = Vec::new();
    for ((path, manifest), ring) in paths.iter().zip(manifests).zip(directory::rings(&paths, keys)?) {
        let opened = BackupDataDir::open(path, manifest, ring).map_err(|why| format!("{}: {why}", path.display()))?;
        if let Some(other) = directories.iter().find(|it| it.identity.cluster_id != opened.identity.cluster_id) {
            return Err(format!("{} and {} belong to different clusters", other.path.display(), path.display()));
        }
        directories.push(Arc::new(opened));
    }
    Ok(directories)
}

/// The newest metadata that has the topic.
fn newest_image_with<'a>(
    directories: &'a [Arc<BackupDataDir>],
    name: &str,
) -> Result<(&'a ClusterImage, &'a Topic), String> {
    let images = || directories.iter().filter_map(|directory| directory.image.as_ref());
    let found = || images().filter_map(|image| Some((image, &**image.topics.by_name(name)?)));
    match found().max_by_key(|(image, _)| image.index.next_offset) {
        Some((_, topic)) if found().any(|(_, other)| other.id != topic.id) => Err(format!(
            "topic {name} was deleted and recreated, and the backups contain both the old and the new topic: specify \
             only backups taken before the deletion"
        )),
        Some(newest) => Ok(newest),
        None if images().next().is_none() => {
            Err("none of the backups contains the cluster metadata: add a controller's backup".into())
        }
        None => Err(format!("--topic {name}: the topic is not in the backups")),
    }
}

/// Chooses a copy of each partition: in-sync replicas first, then the most committed records, then the newest.
fn best_copies(
    directories: &[Arc<BackupDataDir>],
    topic: &Topic,
    notes: &mut Vec<String>,
) -> Result<Vec<LogCopy>, String> {
    let mut copies: BTreeMap<PartitionIndex, Vec<LogCopy>> = BTreeMap::new();
    for directory in directories {
        for (partition, copy) in directory.logs_of(topic.id)? {
            copies.entry(partition).or_default().push(copy);
        }
    }
    let mut best = Vec::new();
    let mut missing = Vec::new();
    let mut holders = BTreeSet::new();
    for (partition, index) in topic.partitions.iter().zip(0..) {
        let name = format!("{}-{index}", topic.name);
        let copies = copies.remove(&index).unwrap_or_default();
        let is_in_sync = |copy: &LogCopy| {
            let node = BrokerId(copy.directory.identity.node_id);
            // Use the ISR at the time of this copy.
            let own =
                copy.directory.node_image(directories).and_then(|own| own.topics.by_id(topic.id)?.partition(index));
            let partition = own.unwrap_or(partition);
            partition.isr.contains(&node) || partition.elr.contains(&node)
        };
        // An out-of-sync replica may end with records that its leader never had.
        let rank = |copy: &LogCopy| {
            (is_in_sync(copy), copy.offsets.end, copy.directory.manifest.as_ref().map(|manifest| manifest.begun_ms))
        };
        let Some(copy) = copies.into_iter().max_by_key(rank) else {
            holders.extend(partition.replicas.iter().map(|id| id.0));
            missing.push(index);
            continue;
        };
        if !is_in_sync(&copy) {
            notes.push(format!(
                "{name}: none of the backups is from an in-sync replica; the newest records may be missing"
            ));
        }
        if copy.offsets.end < copy.log_end {
            notes.push(format!("{name}: skipped uncommitted records from offset {} onward", copy.offsets.end));
        }
        if !copy.open.is_empty() {
            notes.push(format!("{name}: skipped the records of {} open transactions", copy.open.len()));
        }
        best.push(copy);
    }
    if !missing.is_empty() {
        let name = &topic.name;
        return Err(format!(
            "the backups are missing partitions {missing:?} of {name}: add backups of nodes {holders:?}"
        ));
    }
    Ok(best)
}

impl BackupDataDir {
    fn open(path: &Path, manifest: Option<Manifest>, ring: Option<KeyRing>) -> Result<BackupDataDir, String> {
        let _lock = directory::lock(path)?;
        let identity = Identity::read(path)?.ok_or("meta.properties is missing")?;
        let mut findings = Vec::new();
        let image = directory::metadata(path, ring.as_ref(), &mut findings)?.map(|stored| stored.image);
        let frozen = ReadOnlyEngine::open(&path.join("records"), false, &mut findings).map_err(|failure| failure.0)?;
        if let Some(damage) = findings.iter().find(|finding| finding.severity == Severity::Damage) {
            return Err(format!("corrupt data (run ottla verify): {damage}"));
        }
        let image = image.filter(|image| !image.cluster_id.is_none());
        Ok(BackupDataDir { path: path.to_owned(), identity, manifest, frozen, image, ring, _lock })
    }

    /// The metadata in the same backup as this directory, if its node is a controller.
    fn node_image<'a>(&self, directories: &'a [Arc<BackupDataDir>]) -> Option<&'a ClusterImage> {
        let backup_of =
            |it: &BackupDataDir| (it.identity.node_id, it.manifest.as_ref().map(|manifest| manifest.begun_ms));
        directories.iter().filter(|other| backup_of(other) == backup_of(self)).find_map(|other| other.image.as_ref())
    }

    /// Visits rows until `visit` returns false. If it returns `None`, the row is malformed.
    fn scan(&self, range: (Key, Key), mut visit: impl FnMut(Row<'_>) -> Option<bool>) -> Result<(), String> {
        let mut is_sound = true;
        let scanned = self.frozen.scan(Family::State, range, &mut |row| {
            let goes_on = visit(row);
            is_sound = goes_on.is_some();
            goes_on.unwrap_or(false)
        });
        scanned.map_err(|failure| self.damaged(&failure.0))?;
        if is_sound { Ok(()) } else { Err(self.damaged("malformed row")) }
    }

    fn damaged(&self, what: &str) -> String {
        format!("{}: corrupt data (run ottla verify): {what}", self.path.display())
    }

    /// Returns a topic's logs, excluding incomplete copies from a move between directories.
    fn logs_of(self: &Arc<Self>, topic: TopicId) -> Result<Vec<(PartitionIndex, LogCopy)>, String> {
        let mut states = BTreeMap::new();
        self.scan(keys::kind_range(RowKind::Log), |row| {
            let state = LogState::decode(row.value)?;
            if state.id.topic == topic {
                states.insert(keys::log_of(row.key)?, state);
            }
            Some(true)
        })?;
        self.scan(keys::kind_range(RowKind::Role), |row| {
            if let LogRole::Future { .. } = LogRole::decode(row.value)? {
                states.remove(&keys::log_of(row.key)?);
            }
            Some(true)
        })?;
        let copy = |(number, state): (LogNumber, LogState)| {
            let mut producers = Producers::default();
            let rows = keys::log_range(RowKind::Producer, number);
            self.scan(rows, |row| producers.decode_one(row.value).ok().map(|_| true))?;
            let open = producers.iter().filter_map(|(id, producer)| Some((id, producer.txn_first_offset?))).collect();
            let LogState { id, log_start, log_end, high_watermark, bytes, .. } = state;
            let committed = self.manifest.as_ref().and_then(|manifest| manifest.committed_end(id)).unwrap_or(log_end);
            let offsets = log_start..committed.max(high_watermark).clamp(log_start, log_end);
            Ok((
                id.partition,
                LogCopy {
                    offsets,
                    bytes,
                    directory: self.clone(),
                    id,
                    number,
                    log_end,
                    open,
                    erasures: Erasures::default(),
                    newest_job_ms: WallMillis::MIN,
                },
            ))
        };
        states.into_iter().map(copy).collect()
    }
}

impl LogCopy {
    /// Returns the next batches with committed records, possibly none, and advances `from` past them. `from` starts at
    /// 0, and has reached the end of [`LogCopy::offsets`] when everything is read.
    pub fn read(&self, from: &mut Offset) -> Result<Vec<(BatchHeader, Bytes)>, String> {
        let BackupDataDir { frozen, .. } = &*self.directory;
        let first = *from;
        let end = self.offsets.end;
        let mut batches = Vec::new();
        let mut bytes = 0;
        let mut damage = None;
        let range = (keys::batch(self.number, first), keys::batch(self.number, end));
        let scanned = frozen.scan(Family::Batches, range, &mut |row| {
            match self.batch(&row) {
                Ok(batch) => {
                    bytes += batch.1.len();
                    batches.push(batch);
                }
                Err(why) => damage = Some(why),
            }
            damage.is_none() && bytes < WINDOW_BYTES
        });
        if let Some(why) = damage.or(scanned.err().map(|failure| self.directory.damaged(&failure.0))) {
            return Err(why);
        }
        *from = batches.last().filter(|_| bytes >= WINDOW_BYTES).map_or(end, |(header, _)| header.next_offset());
        let hidden = self.hidden(first..*from)?;
        batches.retain(|(header, _)| {
            let has_records = header.records_count > 0 && header.next_offset() > self.offsets.start;
            has_records && !header.is_control() && !hidden.has(header)
        });
        Ok(batches)
    }

    fn batch(&self, row: &Row<'_>) -> Result<(BatchHeader, Bytes), String> {
        let BackupDataDir { path, frozen, ring, .. } = &*self.directory;
        let found = keys::base_of_batch(self.number, row.key).zip(row.batch());
        let (base, place) = found.ok_or_else(|| self.directory.damaged("a batch has a malformed index entry"))?;
        let damaged = |why| self.directory.damaged(&format!("batch at offset {base}: {why}"));
        let stored = frozen.read(place).map_err(damaged)?;
        if let Some(Err(why)) = ring.as_ref().zip(envelope::key_id(&stored)).map(|(ring, id)| ring.key(id)) {
            return Err(format!("{}: cannot read the batch at offset {base}: {why}", path.display()));
        }
        let (header, batch) = open_batch(ring.as_ref(), self.id, stored, base).map_err(damaged)?;
        match self.erasures.filter(&batch, &mut BTreeMap::new()).map_err(|why| damaged(why.to_string()))? {
            Some(rest) => Ok((BatchHeader::parse(&rest).map_err(|why| damaged(why.to_string()))?, rest)),
            None => Ok((header, batch)),
        }
    }

    /// True if one of its batches is encrypted. Reads up to that batch, and nothing in a backup without keys.
    fn is_encrypted(&self) -> bool {
        let BackupDataDir { frozen, ring, .. } = &*self.directory;
        let mut is_found = false;
        if ring.as_ref().is_some_and(|ring| ring.topics().contains(&self.id.topic)) {
            let range = (keys::batch(self.number, 0), keys::batches_end(self.number));
            // Damage is reported when the batches are read.
            _ = frozen.scan(Family::Batches, range, &mut |row| {
                is_found = row.batch().and_then(|at| frozen.read(at).ok()).is_some_and(|it| envelope::is_envelope(&it));
                !is_found
            });
        }
        is_found
    }

    /// The transactions with records among these offsets that were aborted or are open.
    fn hidden(&self, offsets: Range<Offset>) -> Result<AbortedRanges, String> {
        let mut search = AbortedSearch::new(offsets.end);
        let (_, rows_end) = keys::log_range(RowKind::Aborted, self.number);
        self.directory.scan((keys::numbered(RowKind::Aborted, self.number, offsets.start), rows_end), |row| {
            Some(search.visit(AbortedTransaction::decode(keys::number_of(row.key)?, row.value)?))
        })?;
        let mut hidden = AbortedRanges::default();
        for aborted in search.found {
            hidden.add(aborted.producer_id, aborted.first_offset, aborted.last_offset);
        }
        for (producer, first) in &self.open {
            hidden.add(*producer, *first, Offset::MAX);
        }
        Ok(hidden)
    }

    /// Replays a topic's offset commits from this partition of `__consumer_offsets`.
    fn read_offsets(&self, topic: &Topic, groups: &mut BackedUpOffsets) -> Result<(), String> {
        let mut replay = |record: Record| {
            let key = record.key.as_deref().unwrap_or_default();
            match GroupRecord::decode(key, record.value.as_deref()) {
                Ok(Some(GroupRecord::Offset(key, value))) if key.topic == topic.name => {
                    let offsets = groups.entry(key.group).or_default();
                    match value.filter(|value| value.topic_id.is_zero() || value.topic_id == topic.id) {
                        Some(value) => offsets.insert(key.partition, (value.offset, value.metadata)),
                        None => offsets.remove(&key.partition),
                    };
                }
                Ok(_) => {}
                Err(why) => return ControlFlow::Break(why),
            }
            ControlFlow::Continue(())
        };
        let mut from = 0;
        let choice = BatchRecordSelection::since(self.offsets.start);
        while from < self.offsets.end {
            for (_, batch) in self.read(&mut from)? {
                let malformed = ottla_records::visit_records(&batch, &choice, &mut replay);
                if let Some(why) = malformed.unwrap_or_else(|error| Some(error.to_string())) {
                    return Err(self.directory.damaged(&format!("consumer group record: {why}")));
                }
            }
        }
        Ok(())
    }
}
