//! The data directories of this broker (`log.dirs`), independent of the partitions in them.
//!
//! Invariant: clients and operators identify a directory by its absolute path.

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
use ottla_metrics::HistogramSnapshot;
use ottla_storage::dirs::{DataDir, DirMaintenance, LockedDir};
use ottla_storage::engine::{StorageStats, Write};

/// The maximum number of preferred directories that are remembered. Beyond that, a new one replaces the oldest.
const PREFERRED_MAX: usize = 10_000;

/// A data directory that could not be opened at startup, because its disk failed or its contents are damaged.
pub struct OfflineLogDir {
    /// Its zero-based position in `log.dirs`.
    pub index: usize,
    pub path: PathBuf,
    /// The directory lock, if it could be acquired. Held as long as this broker runs.
    pub lock: Option<LockedDir>,
}

/// The directories in which to create partitions that are not hosted here yet, oldest first (Kafka's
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

    /// Removes and returns the preferred directory of a partition.
    pub(super) fn take(&mut self, topic: &TopicName, index: PartitionIndex) -> Option<KafkaUuid> {
        let at = self.0.iter().position(|(name, number, _)| name == topic && *number == index)?;
        self.0.remove(at).map(|(_, _, directory)| directory)
    }
}

/// The data directories of this broker.
pub struct LogDirs {
    /// The directories that were opened at startup, in the order of `log.dirs`.
    pub(super) open: Vec<Arc<DataDir>>,
    pub(super) lost: Vec<OfflineLogDir>,
    pub(super) preferred: Mutex<PreferredLogDirs>,
    /// Held while a future log replaces the log of its partition.
    pub(super) replacing: Arc<Semaphore>,
    /// The directories hold a pending registration for this run of the broker.
    pub(super) has_pending_registration: AtomicBool,
    pub(super) all_failed: watch::Sender<bool>,
    /// The number of partitions whose logs are kept here although the metadata does not know them, or assigns them
    /// elsewhere.
    pub unclaimed: AtomicUsize,
    /// The topics of those logs.
    pub(super) unclaimed_topics: Mutex<BTreeSet<TopicId>>,
    /// The directories with records that were set aside at startup, because their index was damaged.
    pub(super) set_aside: Mutex<Vec<KafkaUuid>>,
    /// The previous run could not rebuild a damaged index.
    pub(super) has_failed_rebuild: bool,
    /// This run is shutting down in order to rebuild a damaged index.
    pub(super) is_rebuilding: AtomicBool,
    /// Log cleaner statistics.
    pub cleaner: CleanerFigures,
}

impl LogDirs {
    pub fn new(open: Vec<Arc<DataDir>>, lost: Vec<OfflineLogDir>) -> LogDirs {
        let set_aside =
            open.iter().filter(|directory| DirMaintenance(directory).has_quarantined()).map(|it| it.id).collect();
        LogDirs {
            set_aside: Mutex::new(set_aside),
            has_failed_rebuild: open.iter().filter(|directory| DirMaintenance(directory).take_failed_rebuild()).count()
                > 0,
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

    /// The id and path of every directory that was opened at startup.
    pub fn paths(&self) -> impl Iterator<Item = (KafkaUuid, &Path)> {
        self.open.iter().map(|directory| (directory.id, directory.path.as_path()))
    }

    /// The free space of the online directories, excluding their reserves; `None` if none reports it. Blocking.
    pub fn free_bytes(&self) -> Option<u64> {
        let online = self.open.iter().filter(|directory| directory.engine().failure().is_none());
        let free = online.filter_map(|directory| {
            let device = std::fs::metadata(&directory.path).map_or(directory.id.0, |found| found.dev().into());
            Some((device, directory.space()?.usable_bytes.saturating_sub(directory.reserve().bytes())))
        });
        // Directories on one file system share its space.
        free.collect::<BTreeMap<_, _>>().into_values().reduce(u64::saturating_add)
    }

    /// The ids of the directories that accept no new partitions.
    pub fn cordoned(&self, config: &Config) -> Vec<KafkaUuid> {
        self.paths().filter(|(_, path)| is_cordoned(config, &absolute(path))).map(|(id, _)| id).collect()
    }

    /// The number of offline directories, and the total number in `log.dirs`.
    pub fn offline(&self) -> (usize, usize) {
        let all = self.open.len() + self.lost.len();
        (all - self.online().count(), all)
    }

    /// The ids of the directories that have failed since startup.
    pub fn failed(&self) -> Vec<KafkaUuid> {
        let failed = self.open.iter().filter(|directory| directory.engine().failure().is_some());
        failed.map(|directory| directory.id).collect()
    }

    /// Makes every directory reject records as if its disk were full, or undoes that.
    pub fn pretend_full(&self, is_full: bool) {
        self.open.iter().for_each(|directory| directory.reserve().pretend_reached(is_full));
    }

    /// The directories that reject records for lack of space.
    pub fn full(&self) -> Vec<&Path> {
        self.online().filter(|directory| directory.is_full()).map(|directory| directory.path.as_path()).collect()
    }

    /// Waits until the last directory has failed and its partitions are offline, and returns an error message. The
    /// process must then exit, as Kafka does (`ReplicaManager.handleLogDirFailure`).
    pub async fn all_failed(&self) -> String {
        let mut all_failed = self.all_failed.subscribe();
        // The sender lives in `self`: waiting cannot fail.
        let _ = all_failed.wait_for(|&all| all).await;
        let paths: Vec<String> = self.paths().map(|(_, path)| path.display().to_string()).collect();
        format!("log.dirs: all data directories have failed ({})", paths.join(", "))
    }

    /// The number of group commits (one sync each) since startup.
    pub fn group_commits(&self) -> u64 {
        self.open.iter().map(|directory| directory.engine().groups()).sum()
    }

    /// The durations of the group commits, over all directories.
    pub fn commit_times(&self) -> HistogramSnapshot {
        self.open.iter().fold(HistogramSnapshot::default(), |sum, directory| sum + directory.engine().commit_times())
    }

    /// Waits until producers may queue more bytes, in every directory.
    pub async fn room(&self) {
        for directory in &self.open {
            directory.engine().wait_for_capacity().await;
        }
    }

    /// Reclaims the disk space of deleted records now, in every directory, on a blocking thread.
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

    /// Waits until the deleted and replaced batches of these topics are removed from the files of all online
    /// directories.
    pub async fn purge(&self, topics: &BTreeSet<TopicId>) -> Result<(), String> {
        let purges = join_all(self.online().map(|directory| directory.engine().purge(topics.clone()))).await;
        purges.into_iter().try_for_each(|purged| purged.map_err(|failure| failure.to_string()))
    }

    /// True if this broker may hold a log of the topic that no partition uses.
    pub fn has_unclaimed(&self, topic: TopicId) -> bool {
        let has_quarantined = !self.set_aside.lock().is_empty();
        has_quarantined || self.unclaimed_topics.lock().contains(&topic)
    }

    /// The bytes of old batches that have been rearranged into partition order since startup.
    pub fn arranged_bytes(&self) -> u64 {
        self.storage_figures().iter().map(|figures| figures.arranged_bytes).sum()
    }

    /// The differences between each engine's counters and a full scan of its rows. Blocking.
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

    /// The file statistics of each directory.
    pub fn storage_figures(&self) -> Vec<StorageStats> {
        self.open.iter().map(|directory| directory.engine().figures()).collect()
    }

    /// True from the moment that [`LogDirs::close`] begins. A write that is rejected after that does not indicate a
    /// disk fault.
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

    /// While the permit is held, no future log replaces the log of its partition, so a backup that copies one directory
    /// after another finds every log in one of them. `None` if the broker is shutting down.
    pub async fn hold_moves(&self) -> Option<OwnedSemaphorePermit> {
        self.replacing.clone().acquire_owned().await.ok()
    }
}

/// True if `cordoned.log.dirs` lists the directory, so that it accepts no new partitions (KIP-1066).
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
