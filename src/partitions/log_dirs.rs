//! The data directories of this broker (`log.dirs`), without regard to the partitions in them.
//!
//! Invariant: clients and operators know a directory by its absolute path.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use super::cleaner_figures::CleanerFigures;
use ottla_base::env::Env;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{KafkaUuid, PartitionIndex, TopicId, TopicName};
use ottla_config::Config;
use ottla_metrics::HistogramReading;
use ottla_storage::dirs::{DataDir, DirCare, LockedDir};
use ottla_storage::engine::{StorageFigures, Write};

/// Most preferred directories that are remembered; a new one then replaces the oldest.
const PREFERRED_MAX: usize = 10_000;

/// A data directory that could not be opened at the start: its disk failed, or what is on it is damaged.
pub struct LostDir {
    /// Its place in `log.dirs`, from 0.
    pub index: usize,
    pub path: PathBuf,
    /// Held as long as this broker runs, if it could be had.
    pub lock: Option<LockedDir>,
}

/// The directories in which partitions are to be created that are not here yet, oldest first (Kafka's
/// `LogManager.preferredLogDirs`).
#[derive(Default)]
pub(super) struct PreferredLogDirs(VecDeque<(TopicName, PartitionIndex, KafkaUuid)>);

impl PreferredLogDirs {
    pub(super) fn add(&mut self, topic: TopicName, index: PartitionIndex, directory: KafkaUuid) {
        self.take(&topic, index);
        if self.0.len() == PREFERRED_MAX {
            self.0.pop_front();
        }
        self.0.push_back((topic, index, directory));
    }

    /// Returns the preference of a partition, and forgets it.
    pub(super) fn take(&mut self, topic: &TopicName, index: PartitionIndex) -> Option<KafkaUuid> {
        let at = self.0.iter().position(|(name, number, _)| name == topic && *number == index)?;
        self.0.remove(at).map(|(_, _, directory)| directory)
    }
}

/// The data directories of this broker.
pub struct LogDirs {
    /// The directories that were opened at startup, in the order of `log.dirs`.
    pub(super) open: Vec<Arc<DataDir>>,
    pub(super) lost: Vec<LostDir>,
    pub(super) preferred: Mutex<PreferredLogDirs>,
    /// Held while a future log replaces the log of its partition.
    pub(super) replacing: Arc<Semaphore>,
    /// The directories hold a pending registration for this run of the broker.
    pub(super) has_pending_registration: AtomicBool,
    pub(super) all_failed: watch::Sender<bool>,
    /// Partitions whose logs are kept here although the metadata does not know them, or places them elsewhere.
    pub unclaimed: AtomicUsize,
    /// The topics of those logs.
    pub(super) unclaimed_topics: Mutex<BTreeSet<TopicId>>,
    /// The directories with records that were set aside at startup, because their index was damaged.
    pub(super) set_aside: Mutex<Vec<KafkaUuid>>,
    /// The previous run could not rebuild a damaged index.
    pub(super) has_failed_rebuild: bool,
    /// This run ends in order to rebuild one.
    pub(super) is_rebuilding: AtomicBool,
    /// Figures of the log cleaner.
    pub cleaner: CleanerFigures,
}

impl LogDirs {
    pub fn new(open: Vec<Arc<DataDir>>, lost: Vec<LostDir>) -> LogDirs {
        let set_aside = open.iter().filter(|directory| DirCare(directory).has_set_aside()).map(|it| it.id).collect();
        LogDirs {
            set_aside: Mutex::new(set_aside),
            has_failed_rebuild: open.iter().filter(|directory| DirCare(directory).take_failed_rebuild()).count() > 0,
            is_rebuilding: AtomicBool::new(false),
            open,
            lost,
            preferred: Mutex::default(),
            replacing: Arc::new(Semaphore::new(1)),
            has_pending_registration: AtomicBool::new(false),
            all_failed: watch::Sender::new(false),
            unclaimed: AtomicUsize::new(0),
            unclaimed_topics: Mutex::default(),
            cleaner: CleanerFigures::default(),
        }
    }

    /// The directories that are online.
    pub(super) fn online(&self) -> impl Iterator<Item = &Arc<DataDir>> {
        self.open.iter().filter(|directory| directory.engine().failure().is_none())
    }

    /// Id and path of every directory that was opened at the start.
    pub fn paths(&self) -> impl Iterator<Item = (KafkaUuid, &Path)> {
        self.open.iter().map(|directory| (directory.id, directory.path.as_path()))
    }

    /// What the directories that are online may still take, above their reserves; `None` if none tells. Blocking.
    pub fn free_bytes(&self) -> Option<u64> {
        let online = self.open.iter().filter(|directory| directory.engine().failure().is_none());
        let free = online.filter_map(|directory| {
            let device = std::fs::metadata(&directory.path).map_or(directory.id.0, |found| found.dev().into());
            Some((device, directory.space()?.usable_bytes.saturating_sub(directory.reserve().bytes())))
        });
        // Directories on one file system share its space.
        free.collect::<BTreeMap<_, _>>().into_values().reduce(u64::saturating_add)
    }

    /// The ids of the directories that take no new partitions.
    pub fn cordoned(&self, config: &Config) -> Vec<KafkaUuid> {
        self.paths().filter(|(_, path)| is_cordoned(config, &absolute(path))).map(|(id, _)| id).collect()
    }

    /// How many directories are offline, and how many `log.dirs` names.
    pub fn offline(&self) -> (usize, usize) {
        let all = self.open.len() + self.lost.len();
        (all - self.online().count(), all)
    }

    /// The ids of directories that failed since the start.
    pub fn failed(&self) -> Vec<KafkaUuid> {
        let failed = self.open.iter().filter(|directory| directory.engine().failure().is_some());
        failed.map(|directory| directory.id).collect()
    }

    /// Makes every directory refuse records as if its disk were full, or stops that.
    pub fn pretend_full(&self, is_full: bool) {
        self.open.iter().for_each(|directory| directory.reserve().pretend_reached(is_full));
    }

    /// Directories in which records are refused for want of space.
    pub fn full(&self) -> Vec<&Path> {
        self.online().filter(|directory| directory.is_full()).map(|directory| directory.path.as_path()).collect()
    }

    /// Waits until the last directory has failed and its partitions are offline, and returns an error message. The
    /// process must end then, as Kafka's does (`ReplicaManager.handleLogDirFailure`).
    pub async fn all_failed(&self) -> String {
        let mut all_failed = self.all_failed.subscribe();
        // The sender lives in `self`: waiting cannot fail.
        let _ = all_failed.wait_for(|&all| all).await;
        let paths: Vec<String> = self.paths().map(|(_, path)| path.display().to_string()).collect();
        format!("log.dirs: all data directories have failed ({})", paths.join(", "))
    }

    /// Group commits (one sync each) since the start.
    pub fn group_commits(&self) -> u64 {
        self.open.iter().map(|directory| directory.engine().groups()).sum()
    }

    /// How long they took, in all directories.
    pub fn commit_times(&self) -> HistogramReading {
        self.open.iter().fold(HistogramReading::default(), |sum, directory| sum + directory.engine().commit_times())
    }

    /// Waits until producers may queue more bytes, in every directory.
    pub async fn room(&self) {
        for directory in &self.open {
            directory.engine().wait_for_capacity().await;
        }
    }

    /// Gives the disk space of deleted records back now, in every directory, off the async workers.
    pub async fn reclaim(self: &Arc<Self>, env: &Env) {
        let log_dirs = self.clone();
        env.blocking(move || {
            for directory in &log_dirs.open {
                if let Err(failure) = directory.reclaim()
                    && !log_dirs.is_closed()
                {
                    tracing::warn!(
                        directory = %directory.path.display(), %failure,
                        "cannot reclaim disk space in log directory"
                    );
                }
            }
        })
        .await;
    }

    /// Waits until the deleted and replaced batches of these topics have left the files of all online directories.
    pub async fn purge(&self, topics: &BTreeSet<TopicId>) -> Result<(), String> {
        let purges = join_all(self.online().map(|directory| directory.engine().purge(topics.clone()))).await;
        purges.into_iter().try_for_each(|purged| purged.map_err(|failure| failure.to_string()))
    }

    /// True if a log of the topic may be kept here that no partition uses.
    pub fn has_unclaimed(&self, topic: TopicId) -> bool {
        let has_set_aside = !self.set_aside.lock().is_empty();
        has_set_aside || self.unclaimed_topics.lock().contains(&topic)
    }

    /// Bytes of old batches that were put in the order of their partitions since the start.
    pub fn arranged_bytes(&self) -> u64 {
        self.storage_figures().iter().map(|figures| figures.arranged_bytes).sum()
    }

    /// What differs between the counts of each engine and a full pass over its rows. Blocking.
    pub fn audit(&self) -> Vec<String> {
        self.open
            .iter()
            .flat_map(|directory| directory.engine().audit().unwrap_or_else(|failed| vec![failed.0]))
            .collect()
    }

    /// Waits until every write that is queued now is on stable storage, or its directory has failed.
    pub async fn synced(&self) {
        for directory in self.online().filter(|directory| !directory.engine().is_full()) {
            let _ = directory.engine().write(Write::new()).await;
        }
    }

    /// The figures of each directory's files.
    pub fn storage_figures(&self) -> Vec<StorageFigures> {
        self.open.iter().map(|directory| directory.engine().figures()).collect()
    }

    /// True from the moment that [`LogDirs::close`] begins. A write that is refused then is no fault of a disk.
    pub(super) fn is_closed(&self) -> bool {
        self.open.iter().any(|directory| directory.engine().is_closed())
    }

    /// Writes what is queued and closes the engines. Blocking.
    pub fn close(&self, wait: bool) {
        for directory in &self.open {
            directory.engine().close(wait);
        }
    }

    /// The directory at `path`, if it is online.
    pub(super) fn at(&self, path: &str) -> Result<&Arc<DataDir>, ErrorCode> {
        let path = Path::new(path);
        if self.lost.iter().any(|lost| absolute(&lost.path) == path) {
            return Err(ErrorCode::KafkaStorageError);
        }
        let directory = self.open.iter().find(|directory| absolute(&directory.path) == path);
        let directory = directory.ok_or(ErrorCode::LogDirNotFound)?;
        if directory.engine().failure().is_some() { Err(ErrorCode::KafkaStorageError) } else { Ok(directory) }
    }

    /// While the permit is held, no future log replaces the log of its partition: a backup that copies one directory
    /// after the other finds every log in one of them. `None` if the broker stops.
    pub async fn hold_moves(&self) -> Option<OwnedSemaphorePermit> {
        self.replacing.clone().acquire_owned().await.ok()
    }
}

/// True if `cordoned.log.dirs` names the directory, so that it takes no new partitions (KIP-1066).
pub fn is_cordoned(config: &Config, absolute_path: &Path) -> bool {
    let mut cordoned = config.broker().cordoned_log_dirs.iter();
    cordoned.any(|path| path == "*" || Path::new(path) == absolute_path)
}

pub(super) fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_preferences_are_kept() {
        let mut preferred = PreferredLogDirs::default();
        let name = TopicName::from("t");
        for index in 0..=PREFERRED_MAX as i32 {
            preferred.add(name.clone(), index, KafkaUuid(1));
        }
        preferred.add(name.clone(), 5, KafkaUuid(2));
        assert_eq!(preferred.take(&name, 0), None);
        assert_eq!(preferred.take(&name, 1), Some(KafkaUuid(1)));
        assert_eq!(preferred.take(&name, 5), Some(KafkaUuid(2)));
        assert_eq!(preferred.take(&name, 5), None);
    }
}
