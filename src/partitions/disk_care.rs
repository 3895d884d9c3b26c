//! The disk health interface: starts the watchdog, the scrubber and the repair task of each data directory, and reports
//! what they have found.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use kafka_protocol::messages::FetchRequest;
use tokio::sync::oneshot;

use super::disk_health::{DirectoryFault, DiskHealth, RepairFailure, SkipRequest};
use super::log_dirs::absolute;
use super::partition::Partition;
use super::private_fields;
use super::registry::Partitions;
use super::repairs::{RETRY_PAUSE, Repairs, log_ends};
use super::stall_watch::DiskStallWatchdog;
use ottla_base::env::{Env, SupervisedProgress, spawn_critical};
use ottla_base::ids::{BrokerId, Offset, TopicIdPartition, WallMillis};
use ottla_config::{Config, later_settings};
use ottla_metadata::Metadata;
use ottla_peer::Connector;
use ottla_storage::dirs::{DataDir, DirMaintenance};
use ottla_storage::engine::{EngineLayout, LayoutStats};

/// The delay before the scrubber's first pass, so that it does not compete with startup for the disk.
const FIRST_SCRUB: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_secs(1);
/// After a failed index rebuild, the node runs for this long before it restarts to try again.
const REBUILD_RETRY: Duration = Duration::from_secs(600);

ottla_base::message_error! {
    /// Why damaged records could not be skipped.
    pub struct SkipError;
}

/// The disk health of a broker. These are not methods of [`Partitions`], because that type is exported.
#[derive(Clone, Copy)]
pub struct DiskMaintenance<'a>(pub &'a Partitions);

/// A replica with offsets that cannot be read.
#[derive(Clone, Debug)]
pub struct DamagedReplica {
    pub partition: Arc<Partition>,
    pub offsets: Vec<Range<Offset>>,
    /// `None` during the first attempt to repair it.
    pub failure: Option<RepairFailure>,
}

/// The state of all data directories.
#[derive(Clone, Default, Debug)]
pub struct DiskReport {
    pub faults: Vec<(PathBuf, DirectoryFault)>,
    pub replicas: Vec<DamagedReplica>,
    /// Data files that are damaged and not replaced yet.
    pub damaged_files: usize,
    /// The directories whose index is damaged, each with the first error.
    pub damaged_indexes: Vec<(PathBuf, String)>,
    /// Replicas whose logs were set aside, and whose partitions no other broker leads.
    pub missing_logs: Vec<Arc<Partition>>,
}

/// Counters since startup. Each field corresponds to the metric of the same name.
#[derive(Clone, Copy, Default, Debug)]
pub struct DiskCounters {
    pub stalls: u64,
    pub damaged_files: u64,
    pub repaired_ranges: u64,
    pub rebuilt_replicas: u64,
    pub scrubbed_bytes: u64,
    /// The lowest number of completed scrubber passes among the directories.
    pub scrub_passes: u64,
}

/// The file system that holds a data directory.
pub struct DirectorySpace {
    pub path: PathBuf,
    pub free_bytes: u64,
    pub total_bytes: u64,
    /// The part of the free space that producers may not fill.
    pub reserve_bytes: u64,
}

impl<'a> DiskMaintenance<'a> {
    fn health(self) -> &'a DiskHealth {
        &self.0.replication().health
    }

    /// The disk space of each online directory as of its last check. Never waits for a disk.
    pub fn disk_usage(self) -> Vec<DirectorySpace> {
        let online = self.0.log_dirs().open.iter().filter(|directory| directory.engine().failure().is_none());
        let measured = online.filter_map(|directory| {
            let space = DirMaintenance(directory).last_space()?;
            Some(DirectorySpace {
                path: absolute(&directory.path),
                free_bytes: space.usable_bytes,
                total_bytes: space.total_bytes,
                reserve_bytes: directory.reserve().bytes(),
            })
        });
        measured.collect()
    }

    /// When this node's last successful backup began; `None` if no directory has recorded one.
    pub fn last_backup_ms(self) -> Option<WallMillis> {
        self.0.log_dirs().open.iter().filter_map(|directory| DirMaintenance(directory).last_backup_ms()).max()
    }

    /// Starts the tasks of every directory.
    pub fn start(self, connector: &Connector, metadata: &Metadata, config: &Arc<ArcSwap<Config>>) {
        let env = connector.env();
        for directory in &self.0.log_dirs().open {
            let parts = || (env.clone(), directory.clone(), self.0.clone(), metadata.clone(), config.clone());
            let (of_task, directory, partitions, metadata, config) = parts();
            spawn_critical(
                env,
                "disk watchdog",
                DiskStallWatchdog { env: of_task, directory, partitions, metadata, config }.run(),
            );
            let (of_task, directory, partitions, metadata, config) = parts();
            let connector = connector.clone();
            spawn_critical(
                env,
                "repair",
                Repairs { env: of_task, directory, partitions, metadata, connector, config }.run(),
            );
            let (of_task, directory, partitions, _, config) = parts();
            spawn_critical(env, "scrubber", scrub(of_task, directory, partitions, config));
        }
    }

    /// Recovers a damaged last write from other replicas. Call it between registration and unfencing.
    pub async fn complete_logs(self, connector: &Connector, metadata: &Metadata, config: &Config) {
        Box::pin(log_ends::complete_logs(self.0, metadata, connector, config)).await;
    }

    /// Schedules every batch to be read and decrypted in the background, and to be repaired if that fails.
    pub fn inspect_all_logs(self) {
        let partitions = self.0.all();
        let mut replicas = self.health().replicas.lock();
        partitions.iter().for_each(|it| replicas.entry(it.id()).or_default().suspects.push(0..Offset::MAX));
        drop(replicas);
        self.health().work_added.send_replace(());
    }

    /// True if every online directory is full.
    pub fn is_full(self) -> bool {
        let full_directories = &self.health().full_directories;
        self.0.log_dirs().online().all(|directory| full_directories.rejects(self.0.node(), directory.id, ""))
    }

    pub fn report(self) -> DiskReport {
        let health = self.health();
        let open = &self.0.log_dirs().open;
        let mut report = DiskReport::default();
        for directory in open {
            let care = DirMaintenance(directory);
            let path = || absolute(&directory.path);
            report.faults.extend(health.faults.lock().get(&directory.id).map(|fault| (path(), *fault)));
            report.damaged_indexes.extend(care.index_damage().map(|why| (path(), why)));
            report.damaged_files +=
                if directory.engine().failure().is_none() { care.damage_counts().current } else { 0 };
        }
        let known = health.replicas.lock();
        let damaged = known.iter().filter(|(_, damage)| !damage.unreadable.is_empty());
        let damaged: Vec<_> = damaged.map(|(id, it)| (*id, it.unreadable.clone(), it.failure.clone())).collect();
        drop(known);
        for (id, offsets, failure) in damaged {
            report.replicas.extend(self.0.hosted(id).map(|partition| DamagedReplica { partition, offsets, failure }));
        }
        let missing = health.missing_logs.lock().clone().unwrap_or_default();
        report.missing_logs = missing.into_iter().filter_map(|id| self.0.hosted(id).ok()).collect();
        report
    }

    pub fn counters(self) -> DiskCounters {
        let health = self.health();
        let log_dirs = self.0.log_dirs();
        let counters = &health.counters;
        let of = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let passes = |directory: &Arc<DataDir>| health.scrub_passes.lock().get(&directory.id).copied().unwrap_or(0);
        DiskCounters {
            stalls: of(&counters.stalls),
            damaged_files: log_dirs.open.iter().map(|directory| DirMaintenance(directory).damage_counts().found).sum(),
            repaired_ranges: of(&counters.repaired_ranges),
            rebuilt_replicas: of(&counters.rebuilt_replicas),
            scrubbed_bytes: of(&counters.scrubbed_bytes),
            scrub_passes: log_dirs.online().map(passes).min().unwrap_or(0),
        }
    }

    /// The layout statistics, summed over all directories.
    pub fn layout(self) -> LayoutStats {
        let each = self.0.log_dirs().open.iter().map(|directory| EngineLayout(directory.engine()).figures());
        each.fold(LayoutStats::default(), |sum, one| LayoutStats {
            unsorted_bytes: sum.unsorted_bytes + one.unsorted_bytes,
            held_bytes: sum.held_bytes + one.held_bytes,
            waited: std::array::from_fn(|class| sum.waited[class] + one.waited[class]),
        })
    }

    /// How many online directories are stalled, and how many are online.
    pub fn stalled(self) -> (usize, usize) {
        let faults = self.health().faults.lock();
        (faults.values().filter(|it| **it != DirectoryFault::Probation).count(), self.0.log_dirs().online().count())
    }

    /// True if this node has been unable to store metadata for so long that it no longer knows the partition leaders.
    pub fn is_metadata_stalled(self) -> bool {
        self.health().is_metadata_stalled.load(Ordering::Relaxed)
    }

    /// The age of the oldest unfinished read or write in any directory.
    pub fn oldest_io_age(self) -> Duration {
        let ages = self.0.log_dirs().online().map(|directory| DirMaintenance(directory).io_ages());
        ages.map(|ages| ages.writes.max(ages.reads)).max().unwrap_or_default()
    }

    /// Waits until replicas have withdrawn or resumed. Returns those that resumed service without a new leader epoch.
    pub async fn withdrawal_changes(self) -> Vec<Arc<Partition>> {
        self.health().withdrawal_changes().await.into_iter().filter_map(|id| self.0.hosted(id).ok()).collect()
    }

    /// Records which data directories of a follower are full, according to its fetch request. Ignores consumers.
    pub fn record_full_directories(self, follower: BrokerId, request: &FetchRequest) {
        if follower.0 >= 0 && follower != self.0.node() && self.0.replication().active().contains(follower) {
            self.health().full_directories.note_fetch(follower, private_fields::full_directories(request));
        }
    }

    /// Records that another broker reads from this one for a repair.
    pub fn note_fetch(self, env: &Env, has_served_repair: bool) {
        if has_served_repair {
            *self.health().last_repair_read.lock() = Some(env.now());
        }
    }

    /// True if another broker has just used this one's copy for a repair, and may need it again.
    pub fn is_repair_source(self, env: &Env) -> bool {
        self.health().last_repair_read.lock().is_some_and(|at| env.now() < at + RETRY_PAUSE + 2 * PAUSE)
    }

    /// Makes one more attempt to repair a replica, and skips the records that still cannot be repaired. Returns their
    /// offsets.
    pub async fn skip(self, id: TopicIdPartition, is_forced: bool) -> Result<Vec<Range<Offset>>, SkipError> {
        let (outcome, skipped) = oneshot::channel();
        match self.health().replicas.lock().get_mut(&id) {
            Some(damage) => (damage.skip, damage.retry_at) = (Some(SkipRequest { is_forced, outcome }), None),
            None => return Ok(Vec::new()),
        }
        self.health().work_added.send_replace(());
        Ok(skipped.await.unwrap_or_else(|_| {
            Err("the request was cancelled because the replica was removed or a newer request arrived for the same \
                partition"
                .into())
        })?)
    }

    /// Waits until the node has to restart to rebuild a damaged index, and returns the reason.
    pub async fn index_rebuild_due(self, env: &Env) -> String {
        let log_dirs = self.0.log_dirs();
        let began = self.0.replication().began;
        loop {
            for directory in &log_dirs.open {
                let Some(why) = DirMaintenance(directory).index_damage() else { continue };
                let of_check = directory.clone();
                let is_postponed = log_dirs.has_failed_rebuild && env.now() < began + REBUILD_RETRY;
                let is_possible =
                    move || DirMaintenance(&of_check).can_read() && DirMaintenance(&of_check).has_space_for_rebuild();
                if !is_postponed && env.priority_blocking(is_possible).await {
                    log_dirs.is_rebuilding.store(true, Ordering::Relaxed);
                    return format!(
                        "the RocksDB index in log directory {} is damaged ({why})",
                        directory.path.display()
                    );
                }
            }
            env.sleep(PAUSE).await;
        }
    }

    /// True once [`DiskMaintenance::index_rebuild_due`] has returned.
    pub fn is_rebuilding_index(self) -> bool {
        self.0.log_dirs().is_rebuilding.load(Ordering::Relaxed)
    }

    /// True once shutdown has closed the directories. Failures after that point can be ignored.
    pub fn is_closed(self) -> bool {
        self.0.log_dirs().is_closed()
    }

    /// Closes the directories. If a rebuild is due, prepares new indexes for the next startup. Blocking.
    pub fn close(self) {
        let log_dirs = self.0.log_dirs();
        if !self.is_rebuilding_index() {
            return log_dirs.close(true);
        }
        // Logs that are released from their partitions no longer change, so after the close they match what is on disk.
        let logs: Vec<_> = self.0.all().iter().flat_map(|partition| partition.release()).collect();
        log_dirs.close(true);
        for directory in log_dirs.open.iter().filter(|directory| DirMaintenance(directory).index_damage().is_some()) {
            if let Err(reason) = DirMaintenance(directory).rebuild_index(&logs) {
                let path = directory.path.display();
                tracing::error!(%path, reason = reason.0, "cannot rebuild the index of a log directory");
            }
        }
    }
}

/// Scrubs one directory until it is closed or has failed.
async fn scrub(env: Env, directory: Arc<DataDir>, partitions: Partitions, config: Arc<ArcSwap<Config>>) {
    let health = &partitions.replication().health;
    let engine = directory.engine();
    let interval = || Duration::from_millis(later_settings(&config.load()).ottla_scrub_interval_ms.unsigned_abs());
    // A step can take arbitrarily long, since the operator sets the rate. So only failures are tracked.
    let progress = SupervisedProgress::new(&env, format!("the scrubber of {}", directory.path.display()));
    env.sleep(FIRST_SCRUB.min(interval())).await;
    while !engine.is_closed() && engine.failure().is_none() {
        let rate = later_settings(&config.load()).ottla_scrub_bytes_per_second.unsigned_abs();
        if rate == 0 || health.is_blocked(Some(directory.id)) {
            progress.finish();
            env.sleep(PAUSE).await;
            continue;
        }
        let of_step = directory.clone();
        match env.priority_blocking(move || DirMaintenance(&of_step).scrub(rate)).await {
            Ok((bytes, is_complete)) => {
                progress.finish();
                health.counters.scrubbed_bytes.fetch_add(bytes, Ordering::Relaxed);
                *health.scrub_passes.lock().entry(directory.id).or_default() += u64::from(is_complete);
                // The setting is read again, so that a shorter interval takes effect at once.
                let ended = env.now();
                while is_complete && env.now() - ended < interval().max(PAUSE / 10) {
                    env.sleep(interval().clamp(PAUSE / 10, 5 * PAUSE)).await;
                }
            }
            Err(failure) => {
                tracing::debug!(path = %directory.path.display(), reason = failure.0, "scrubber step failed");
                progress.fail(failure);
                env.sleep(PAUSE).await;
            }
        }
    }
}
