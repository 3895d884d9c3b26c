//! The watchdog of one data directory. While the directory hangs or fails reads, its replicas leave their ISRs. While
//! it is full, its leader replicas do ([`super::full_directories`]).
//!
//! Invariants: the task itself never waits for the disk or for the controller. After a fault, replicas that have left
//! stay out for a probation period that doubles with each fault, so that a bad disk does not flap. A replica that its
//! partition needs for `min.insync.replicas` returns immediately.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use arc_swap::ArcSwap;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::disk_health::DirectoryFault;
use super::full_directories::DirectoryFullness;
use super::partition::Partition;
use super::partition::withdrawing::WithdrawalCause;
use super::registry::Partitions;
use ottla_base::env::Env;
use ottla_base::ids::TopicIdPartition;
use ottla_base::sabotage::{self, RepairSabotage};
use ottla_config::{Config, later_settings};
use ottla_metadata::Metadata;
use ottla_metadata::resigning::{RESIGNATIONS_MAX, Resignation, pending_write, resign};
use ottla_storage::dirs::{DataDir, DirMaintenance, PerIo};

const TICK_MAX: Duration = Duration::from_secs(1);
const TICK_MIN: Duration = Duration::from_millis(50);
const PROBATION_MAX: Duration = Duration::from_secs(120);
/// How long a directory is full before its replicas leave their ISRs. Retention often frees space sooner.
const FULL_DELAY: Duration = Duration::from_secs(3);
/// After this time without a fault, the probation period is reset to its minimum.
const PROBATION_RESET_AFTER: Duration = Duration::from_secs(600);

/// The watchdog task.
pub(crate) struct DiskStallWatchdog {
    pub env: Env,
    pub directory: Arc<DataDir>,
    pub partitions: Partitions,
    pub metadata: Metadata,
    pub config: Arc<ArcSwap<Config>>,
}

/// What one tick has measured.
#[derive(Clone, Copy, Default)]
struct DiskIoSample {
    ages: PerIo<Duration>,
    /// The age of the pending metadata write, if the quorum has other voters.
    metadata_age: Duration,
    /// The files on which a read has returned an I/O error since startup.
    unreadable_files: u64,
    is_index_stopped: bool,
}

impl DiskIoSample {
    fn is_metadata_overdue(&self, timeout: Duration) -> bool {
        // The quorum first hands over its leadership, which causes writes of its own.
        self.metadata_age >= timeout * 5 / 2
    }
}

/// Turns readings into faults. Pure.
#[derive(Default)]
struct DiskStallDetector {
    fault: Option<DirectoryFault>,
    /// The last reading was overdue. A single overdue reading may only mean that the whole process was paused.
    is_overdue: bool,
    unreadable_files: u64,
    failing_until: Option<Instant>,
    /// The number of faults since the last reset, and when the last one was seen.
    fault_count: u32,
    last_seen: Option<Instant>,
}

impl DiskStallDetector {
    fn evaluate(&mut self, reading: DiskIoSample, timeout: Duration, now: Instant) -> Option<DirectoryFault> {
        if std::mem::replace(&mut self.unreadable_files, reading.unreadable_files) < reading.unreadable_files
            || reading.is_index_stopped
        {
            self.failing_until = Some(now + timeout / 2);
        }
        let hang = [
            (reading.ages.writes >= timeout, DirectoryFault::WritesHang),
            (reading.ages.reads >= timeout, DirectoryFault::ReadsHang),
            (reading.is_metadata_overdue(timeout), DirectoryFault::MetadataHangs),
        ];
        let hang = hang.into_iter().find(|(is_overdue, _)| *is_overdue).map(|(_, fault)| fault);
        let was_overdue = std::mem::replace(&mut self.is_overdue, hang.is_some() && !timeout.is_zero());
        let failing = self.failing_until.is_some_and(|until| now < until).then_some(DirectoryFault::ReadsFail);
        let fault = hang.filter(|_| was_overdue).or(failing).filter(|_| !timeout.is_zero());
        let quiet = self.last_seen.map_or(Duration::MAX, |seen| now - seen);
        if fault.is_some() {
            let is_new = self.fault.is_none_or(|held| held == DirectoryFault::Probation);
            self.fault_count = if quiet >= PROBATION_RESET_AFTER { 1 } else { self.fault_count + u32::from(is_new) };
            self.last_seen = Some(now);
        }
        let probation = timeout.saturating_mul(1 << self.fault_count.saturating_sub(1).min(16)).min(PROBATION_MAX);
        self.fault = fault.or(self.fault.filter(|_| quiet < probation).map(|_| DirectoryFault::Probation));
        self.fault
    }
}

impl DiskStallWatchdog {
    /// Watches until the directory has failed.
    pub(crate) async fn run(self) {
        let mut judge = DiskStallDetector::default();
        let health = &self.partitions.replication().health;
        let mut probe = None::<JoinHandle<()>>;
        let mut resigning = None::<JoinHandle<()>>;
        let mut last_write = (0, self.env.now());
        let mut full_since = None;
        while self.directory.engine().failure().is_none() {
            let timeout = later_settings(&self.config.load()).ottla_disk_stall_timeout_ms;
            let timeout = Duration::from_millis(timeout.unsigned_abs()).min(Duration::from_secs(86_400));
            let tick = if timeout.is_zero() { TICK_MAX } else { (timeout / 8).clamp(TICK_MIN, TICK_MAX) };
            self.env.sleep(if judge.is_overdue && judge.fault.is_none() { tick / 4 } else { tick }).await;
            let now = self.env.now();
            let commits = self.directory.engine().groups();
            let before = judge.fault;
            let is_due = !timeout.is_zero() && now >= last_write.1 + timeout / 2;
            if matches!(before, Some(DirectoryFault::ReadsFail | DirectoryFault::Probation)) {
                // No client is reading now, so only the probe shows whether the errors have ended.
                probe = probe.filter(|probe| !probe.is_finished()).or_else(|| Some(self.probe()));
            } else if commits != last_write.0 {
                last_write = (commits, now);
            } else if is_due && probe.as_ref().is_none_or(JoinHandle::is_finished) {
                probe = Some(self.probe());
                last_write.1 = now;
            }
            let reading = self.read();
            let fault = judge.evaluate(reading, timeout, now);
            health
                .is_metadata_stalled
                .store(fault.is_some() && reading.is_metadata_overdue(timeout), Ordering::Relaxed);
            let is_stalled = |age: Duration| fault.is_some() && judge.is_overdue && age >= timeout;
            let stalled = PerIo { writes: is_stalled(reading.ages.writes), reads: is_stalled(reading.ages.reads) };
            DirMaintenance(&self.directory).set_stalled(stalled);
            health.set_blocked(self.directory.id, stalled.writes || stalled.reads || self.directory.engine().is_full());
            let mut leaving = self.check_space(&mut full_since);
            if fault.is_some() || before.is_some() {
                let (withdrawn, in_sync) = self.withdraw(fault);
                judge.fault = fault.filter(|fault| *fault != DirectoryFault::Probation || withdrawn > 0);
                self.publish(before, judge.fault);
                leaving.extend(in_sync);
            }
            if !leaving.is_empty() && resigning.as_ref().is_none_or(JoinHandle::is_finished) {
                resigning = Some(self.env.spawn(resign_all(self.metadata.clone(), leaving)));
            }
        }
        health.full_directories.set(self.partitions.node(), self.directory.id, None);
        health.set_blocked(self.directory.id, false);
        health.is_metadata_stalled.store(false, Ordering::Relaxed);
        health.faults.lock().remove(&self.directory.id);
    }

    /// Publishes whether the directory is full. Returns the partitions that another broker should lead for that reason.
    fn check_space(&self, full_since: &mut Option<Instant>) -> Vec<TopicIdPartition> {
        let now = self.env.now();
        let fullness = DirectoryFullness::of(&self.directory);
        *full_since = fullness.map(|_| full_since.unwrap_or(now));
        let lasting = fullness.filter(|_| full_since.is_some_and(|since| now >= since + FULL_DELAY));
        let full_directories = &self.partitions.replication().health.full_directories;
        full_directories.set(self.partitions.node(), self.directory.id, lasting);
        // Followers whose disks have filled at the same time need a moment to report that.
        if full_since.is_none_or(|since| now < since + FULL_DELAY + 2 * TICK_MAX) {
            return Vec::new();
        }
        let image = self.metadata.image();
        let has_better_leader = |partition: &Arc<Partition>| {
            let min_isr = usize::try_from(partition.settings().min_insync_replicas).unwrap_or(1);
            let topic = image.topics.by_id(partition.topic_id());
            topic.and_then(|topic| topic.partition(partition.index())).is_some_and(|registration| {
                registration.leader == Some(self.partitions.node())
                    && partition.directory() == Some(self.directory.id)
                    && full_directories.has_better_leader(partition.topic(), registration, min_isr)
            })
        };
        self.partitions.all().into_iter().filter(has_better_leader).map(|partition| partition.id()).collect()
    }

    fn probe(&self) -> JoinHandle<()> {
        let env = self.env.clone();
        let directory = self.directory.clone();
        let probe = move || {
            DirMaintenance(&directory).can_read();
            DirMaintenance(&directory).probe();
        };
        self.env.spawn(async move { env.priority_blocking(probe).await })
    }

    fn read(&self) -> DiskIoSample {
        let care = DirMaintenance(&self.directory);
        let (age, has_other_voters) = pending_write(&self.metadata);
        self.partitions.replication().health.is_metadata_blocked.store(age >= TICK_MAX / 2, Ordering::Relaxed);
        let metadata_age = if has_other_voters { age } else { Duration::ZERO };
        DiskIoSample {
            ages: care.io_ages(),
            metadata_age,
            unreadable_files: care.damage_counts().unreadable,
            is_index_stopped: care.is_index_stopped(),
        }
    }

    /// Withdraws the replicas of the directory, or lets them return. Returns how many are withdrawn, and those of them
    /// that have yet to leave their ISR.
    fn withdraw(&self, fault: Option<DirectoryFault>) -> (usize, Vec<TopicIdPartition>) {
        let fault = fault.filter(|_| !sabotage::on_in_repair(RepairSabotage::StallIgnored));
        let image = self.metadata.image();
        let node = self.partitions.node();
        let health = &self.partitions.replication().health;
        let mut withdrawn = 0;
        let mut leaving = Vec::new();
        for partition in self.partitions.all() {
            let id = partition.id();
            let home = partition.directory();
            // A log may have moved out of this directory since it was withdrawn.
            if home != Some(self.directory.id) {
                if !home.is_some_and(|home| health.faults.lock().contains_key(&home)) {
                    partition.set_withdrawn(WithdrawalCause::DiskFault, false);
                }
                continue;
            }
            let isr = image.topics.by_id(id.topic).and_then(|topic| topic.partition(id.partition));
            let isr = isr.map_or(&[][..], |registration| &registration.isr);
            let is_spared =
                !isr.contains(&node) && isr.len() >= partition.settings().min_insync_replicas.max(1) as usize;
            let stays_out = fault.is_some_and(|fault| fault != DirectoryFault::Probation || is_spared);
            partition.set_withdrawn(WithdrawalCause::DiskFault, stays_out);
            withdrawn += usize::from(stays_out);
            let may_leave = isr.len() > 1 || sabotage::on_in_repair(RepairSabotage::LastReplicaResigns);
            leaving.extend((stays_out && isr.contains(&node) && may_leave).then_some(id));
        }
        (withdrawn, leaving)
    }

    fn publish(&self, before: Option<DirectoryFault>, fault: Option<DirectoryFault>) {
        let health = &self.partitions.replication().health;
        let path = self.directory.path.display();
        let is_acute = |fault: Option<DirectoryFault>| fault.is_some_and(|it| it != DirectoryFault::Probation);
        match fault {
            Some(fault) => drop(health.faults.lock().insert(self.directory.id, fault)),
            None => drop(health.faults.lock().remove(&self.directory.id)),
        }
        if let Some(fault) = fault.filter(|_| is_acute(fault) && !is_acute(before)) {
            health.counters.stalls.fetch_add(1, Ordering::Relaxed);
            tracing::error!(%path, ?fault, "log directory is stalled, its replicas are leaving the ISR");
        } else if fault.is_none() {
            tracing::info!(%path, "log directory is healthy again, its replicas are rejoining the ISR");
        }
    }
}

/// Asks the controller to remove the replicas from their ISRs. A failed request is retried on the next tick.
async fn resign_all(metadata: Metadata, ids: Vec<TopicIdPartition>) {
    for ids in ids.chunks(RESIGNATIONS_MAX) {
        if let Err(refused) = resign(&metadata, ids.to_vec(), Resignation::FromIsr).await {
            return tracing::debug!(%refused, count = ids.len(), "cannot remove replicas from the ISR, retrying");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::DirectoryFault::*;
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(8);

    /// The verdict of each second, for writes that hang during the given seconds.
    fn verdicts(hangs: &[std::ops::Range<u64>], timeout: Duration) -> Vec<Option<DirectoryFault>> {
        let mut judge = DiskStallDetector::default();
        let began = Env::real().now();
        let verdict = |second: u64| {
            let age = hangs.iter().find(|hang| hang.contains(&second)).map_or(0, |hang| second - hang.start);
            let ages = PerIo { writes: Duration::from_secs(age), reads: Duration::ZERO };
            judge.evaluate(
                DiskIoSample { ages, ..DiskIoSample::default() },
                timeout,
                began + Duration::from_secs(second),
            )
        };
        (0..1000).map(verdict).collect()
    }

    #[test]
    fn a_short_stall_and_a_single_overdue_reading_are_no_fault() {
        assert!(verdicts(&[10..12, 20..29], TIMEOUT).iter().all(Option::is_none));
        assert!(verdicts(&[10..12, 20..900], Duration::ZERO).iter().all(Option::is_none), "the check is disabled");
    }

    #[test]
    fn probation_doubles_until_the_faults_are_forgiven() {
        let verdicts = verdicts(&[0..20, 100..120, 200..220, 900..920], TIMEOUT);
        assert_eq!(verdicts[8..10], [None, Some(WritesHang)]);
        let probation = |from: usize| verdicts[from..].iter().take_while(|it| **it == Some(Probation)).count() + 1;
        assert_eq!([20, 120, 220, 920].map(probation), [8, 16, 32, 8]);
    }

    #[test]
    fn a_read_error_is_a_fault_for_half_of_the_timeout() {
        let mut judge = DiskStallDetector::default();
        let began = Env::real().now();
        let reading = DiskIoSample { unreadable_files: 1, ..DiskIoSample::default() };
        let verdicts =
            [0, 3, 4, 20].map(|second| judge.evaluate(reading, TIMEOUT, began + Duration::from_secs(second)));
        assert_eq!(verdicts, [Some(ReadsFail), Some(ReadsFail), Some(Probation), None]);
    }
}
