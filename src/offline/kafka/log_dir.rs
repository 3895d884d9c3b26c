//! A Kafka log directory: its identity, its lock, its checkpoints and its logs.
//!
//! Invariant: nothing is created in the directory, not even the lock file, which Kafka deletes on a clean shutdown.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use bytes::Buf;
use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::io::Errno;

use super::segments::{SegmentFile, SegmentReader, from_offset, numbered_files, segments_in};
use super::transfer::at;
use ottla_base::ids::{BrokerId, KafkaUuid, LeaderEpoch, Offset, PartitionIndex, TopicId};
use ottla_records::checksum;
use ottla_storage::producers::SnapshotProducer;

pub(super) const METADATA_LOG: &str = "__cluster_metadata-0";
pub(super) const PARTITION_METADATA: &str = "partition.metadata";
pub(super) const LOG_START_CHECKPOINT: &str = "log-start-offset-checkpoint";
pub(super) const RECOVERY_POINTS: &str = "recovery-point-offset-checkpoint";
pub(super) const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";
/// The marker is a directory, because Kafka fails to start if it finds one that is not named like a partition.
pub(super) const UNFINISHED_EXPORT: &str = "unfinished-export";

const SNAPSHOT_ENTRY_BYTES: usize = 46;

/// An offset for each partition, by `topic-partition`.
type Checkpoint = BTreeMap<String, Offset>;

/// A log directory that no running Kafka process is using.
pub(super) struct KafkaDir {
    pub path: PathBuf,
    pub cluster_id: String,
    pub node: BrokerId,
    /// The metadata of its cluster is in ZooKeeper.
    pub has_zookeeper: bool,
    /// The directory ID, which Kafka has written since 3.7.
    pub id: Option<KafkaUuid>,
    /// Kafka shut down cleanly, and has synced everything.
    pub is_clean: bool,
    log_starts: Checkpoint,
    recovery_points: Checkpoint,
    cleaner_offset: Checkpoint,
    modified: SystemTime,
    _lock: Option<File>,
}

/// The directory of one replica.
pub(super) struct KafkaLog<'a> {
    pub dir: &'a KafkaDir,
    pub folder: PathBuf,
    /// The topic name as it appears in the directory name. Kafka truncates long names for future logs.
    pub topic: String,
    pub partition: PartitionIndex,
    /// `None` until Kafka has written it, which with KRaft it does before the first batch.
    pub topic_id: Option<TopicId>,
    /// True for a future log: a copy that is being moved from another directory of the same broker.
    pub is_future: bool,
    pub bytes: u64,
}

impl KafkaDir {
    pub(super) fn open(path: &Path) -> Result<KafkaDir, String> {
        let shown = path.display();
        let file = path.join("meta.properties");
        if path.join(UNFINISHED_EXPORT).exists() {
            return Err(format!("{shown} contains an unfinished export. Run `ottla export` again"));
        }
        let missing = || format!("{shown} has no meta.properties. Specify the directories listed in Kafka's log.dirs");
        let properties = ottla_config::parse_properties(&text_of(&file)?.ok_or_else(missing)?).map_err(at(&file))?;
        let value = |key: &str| properties.get(key).map(|entry| entry.value.trim());
        let has_zookeeper = value("version") == Some("0");
        let key = if has_zookeeper { "broker.id" } else { "node.id" };
        let node = value(key)
            .and_then(|id| id.parse().ok())
            .ok_or(format!("{key} is missing or invalid"))
            .map_err(at(&file))?;
        Ok(KafkaDir {
            modified: modified(path)?,
            _lock: lock(path)?,
            path: path.to_owned(),
            cluster_id: value("cluster.id").ok_or("cluster.id is missing").map_err(at(&file))?.to_owned(),
            node: BrokerId(node),
            has_zookeeper,
            id: value("directory.id").and_then(KafkaUuid::parse),
            is_clean: path.join(CLEAN_SHUTDOWN).exists(),
            log_starts: checkpoint(&path.join(LOG_START_CHECKPOINT))?,
            recovery_points: checkpoint(&path.join(RECOVERY_POINTS))?,
            cleaner_offset: checkpoint(&path.join("cleaner-offset-checkpoint"))?,
        })
    }

    /// Fails if Kafka has started on this directory since it was opened. This is detectable because Kafka creates its
    /// lock file at startup.
    pub(super) fn check_unchanged(&self) -> Result<(), String> {
        if modified(&self.path)? == self.modified {
            return Ok(());
        }
        Err(format!("{} changed during the import. Stop Kafka and run the command again", self.path.display()))
    }

    /// Returns the partition logs. Those that Kafka has marked as deleted or stray are reported in `notes`.
    pub(super) fn logs(&self, notes: &mut Vec<String>) -> Result<Vec<KafkaLog<'_>>, String> {
        let mut logs = Vec::new();
        for entry in fs::read_dir(&self.path).map_err(at(&self.path))? {
            let folder = entry.map_err(at(&self.path))?.path();
            let name = folder.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            if name == METADATA_LOG || !folder.is_dir() {
                continue;
            }
            if name.ends_with("-delete") || name.ends_with("-stray") {
                notes.push(format!("skipped {}: Kafka had marked it as deleted or stray", folder.display()));
                continue;
            }
            let future = name.strip_suffix("-future").and_then(|name| name.rsplit_once('.'));
            let parts = future.map_or(name, |(name, _)| name).rsplit_once('-');
            let Some((topic, Ok(partition))) = parts.map(|(topic, index)| (topic.to_owned(), index.parse())) else {
                continue;
            };
            let is_future = future.is_some();
            let topic_id = topic_id_in(&folder)?;
            let bytes = segments_in(&folder)?.iter().map(|segment| segment.bytes).sum();
            logs.push(KafkaLog { dir: self, folder, topic, partition, topic_id, is_future, bytes });
        }
        Ok(logs)
    }
}

impl KafkaLog<'_> {
    /// The first offset that consumers get.
    pub(super) fn start(&self, segments: &[SegmentFile]) -> Offset {
        self.offset_in(&self.dir.log_starts).max(segments.first().map(|first| first.base)).unwrap_or(0)
    }

    /// The log end offset when Kafka last recorded that the whole log was synced.
    pub(super) fn recovery_point(&self) -> Offset {
        self.offset_in(&self.dir.recovery_points).unwrap_or(0)
    }

    /// The offset at which compaction would resume, or `None` if it has never run.
    pub(super) fn cleaner_offset(&self) -> Option<Offset> {
        self.offset_in(&self.dir.cleaner_offset)
    }

    /// Nothing below this offset can be torn.
    pub(super) fn synced_to(&self) -> Offset {
        if self.dir.is_clean { Offset::MAX } else { self.recovery_point() }
    }

    /// Returns the leader epoch of the last batch, and the log end offset. Reads only the last segment and any data
    /// that may be torn.
    pub(super) fn end(&self) -> Result<(LeaderEpoch, Offset), String> {
        let segments = segments_in(&self.folder)?;
        let last = segments.iter().rfind(|segment| segment.bytes > 0).map_or(Offset::MAX, |segment| segment.base);
        let tail = from_offset(&segments, last.min(self.synced_to()));
        let SegmentReader { epoch, end, .. } = SegmentReader::new(tail, self.synced_to()).read_to_end()?;
        // Retention may have deleted every batch. The lines are `epoch start`.
        let history = text_of(&self.folder.join("leader-epoch-checkpoint"))?.unwrap_or_default();
        let noted = history.lines().skip(2).last().and_then(|line| line.split(' ').next()?.parse().ok());
        Ok((epoch.or(noted).unwrap_or(-1), end))
    }

    /// Returns the newest valid producer snapshot taken within `offsets`, and its offset.
    pub(super) fn producers(
        &self,
        offsets: RangeInclusive<Offset>,
    ) -> Result<Option<(Offset, Vec<SnapshotProducer>)>, String> {
        for (offset, suffix, path) in numbered_files(&self.folder)?.into_iter().rev() {
            if suffix == ".snapshot"
                && offsets.contains(&offset)
                && let Some(producers) = snapshot_producers(&fs::read(&path).map_err(at(&path))?)
            {
                return Ok(Some((offset, producers)));
            }
        }
        Ok(None)
    }

    fn offset_in(&self, checkpoint: &Checkpoint) -> Option<Offset> {
        checkpoint.get(&format!("{}-{}", self.topic, self.partition)).copied()
    }
}

/// Java locks files with `fcntl`. A shared lock needs no write permission, and prevents Kafka from starting.
fn lock(path: &Path) -> Result<Option<File>, String> {
    let name = path.join(".lock");
    let file = match File::open(&name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened.map_err(at(&name))?,
    };
    match fcntl_lock(&file, FlockOperation::NonBlockingLockShared) {
        Err(Errno::AGAIN | Errno::ACCESS) => {
            Err(format!("{} is in use by a running Kafka process: stop it first", path.display()))
        }
        locked => locked.map(|()| Some(file)).map_err(at(&name)),
    }
}

fn modified(path: &Path) -> Result<SystemTime, String> {
    fs::metadata(path).and_then(|folder| folder.modified()).map_err(at(path))
}

fn text_of(path: &Path) -> Result<Option<String>, String> {
    match fs::read_to_string(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some).map_err(at(path)),
    }
}

/// Reads a version, a count, and lines of `topic partition offset`. The file may be missing or empty.
fn checkpoint(path: &Path) -> Result<Checkpoint, String> {
    let text = text_of(path)?.unwrap_or_default();
    let entry = |line: &str| {
        let (partition, offset) = line.rsplit_once(' ')?;
        Some((partition.replace(' ', "-"), offset.parse().ok()?))
    };
    let entries: Option<Checkpoint> = text.lines().skip(2).map(entry).collect();
    let is_whole = |entries: &Checkpoint| text.is_empty() || text.starts_with(&format!("0\n{}\n", entries.len()));
    entries.filter(is_whole).ok_or("malformed checkpoint file").map_err(at(path))
}

fn topic_id_in(folder: &Path) -> Result<Option<TopicId>, String> {
    let text = text_of(&folder.join(PARTITION_METADATA))?.unwrap_or_default();
    Ok(text.lines().find_map(|line| KafkaUuid::parse(line.strip_prefix("topic_id:")?.trim())))
}

/// Reads a version, a CRC of the rest, a count and the entries; `None` if the file is torn.
fn snapshot_producers(file: &[u8]) -> Option<Vec<SnapshotProducer>> {
    let (crc, covered) = file.strip_prefix(&[0, 1])?.split_first_chunk::<4>()?;
    let (entries, _) = covered.get(4..)?.as_chunks::<SNAPSHOT_ENTRY_BYTES>();
    let producer = |entry: &[u8; SNAPSHOT_ENTRY_BYTES]| {
        let mut entry = &entry[..];
        SnapshotProducer {
            id: entry.get_i64(),
            epoch: entry.get_i16(),
            last_sequence: entry.get_i32(),
            last_offset: entry.get_i64(),
            offset_delta: entry.get_i32(),
            timestamp: entry.get_i64(),
            coordinator_epoch: entry.get_i32(),
            txn_first_offset: Some(entry.get_i64()).filter(|first| *first >= 0),
        }
    };
    (u32::from_be_bytes(*crc) == checksum::of(covered)).then(|| entries.iter().map(producer).collect())
}
