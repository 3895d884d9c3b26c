//! The task that repairs the damaged replicas of one data directory.
//!
//! A round inspects the suspect ranges and removes the damaged replicas from their ISRs. For each damaged range it then
//! tries, in this order: copying the batches from another replica; using the tier; emptying the log and fetching it
//! again. If nothing works, the replica rejoins its ISR, so that producers are not blocked, and the repair is retried
//! every few seconds.
//!
//! Invariants: a log is emptied only after the controller has removed the replica from the ISR and the ELR, and after
//! an in-sync replica has read all of its own log. Records are skipped only through a [`SkipRequest`].

mod copies;
mod job;
pub(crate) mod log_ends;
mod skipping;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use arc_swap::ArcSwap;
use futures_util::{StreamExt, stream};

use self::copies::{RepairPeers, ReplicaCopyError};
use self::job::RepairJob;
pub use self::job::describe_offsets;
use self::skipping::skip_all;
use super::disk_health::{DiskHealth, RepairFailure, SkipRequest};
use super::partition::Partition;
use super::partition::repairing::LogRepair;
use super::partition::withdrawing::WithdrawalCause;
use super::registry::Partitions;
use ottla_base::env::Env;
use ottla_base::ids::{BrokerId, Offset, TopicIdPartition};
use ottla_base::sabotage::{self, RepairSabotage};
use ottla_config::Config;
use ottla_metadata::resigning::{RESIGNATIONS_MAX, Resignation, resign};
use ottla_metadata::{Metadata, PartitionRegistration};
use ottla_peer::Connector;
use ottla_storage::dirs::{DataDir, DirMaintenance, QuarantineDecision};
use ottla_storage::log::repairing::DamagedExtent;

const PAUSE: Duration = Duration::from_secs(1);
/// The shortest time between two rounds, which lets suspects accumulate.
const ROUND_INTERVAL: Duration = Duration::from_millis(50);
/// The pause after a failed attempt.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// The longest that a repair waits for the controller to move the leadership.
const RESIGN_TIMEOUT: Duration = Duration::from_secs(3);
/// How long one round reads the log of another replica, while other repairs wait.
const SCAN_TIME: Duration = Duration::from_secs(2);
const CONCURRENT_REPLICAS: usize = 8;

/// The repairs of one directory.
pub(crate) struct Repairs {
    pub env: Env,
    pub directory: Arc<DataDir>,
    pub partitions: Partitions,
    pub metadata: Metadata,
    pub connector: Connector,
    pub config: Arc<ArcSwap<Config>>,
}

impl Repairs {
    /// Runs repairs forever.
    pub(crate) async fn run(self) {
        let mut work_added = self.health().work_added.subscribe();
        loop {
            if self.env.timeout(PAUSE, work_added.changed()).await.is_some() {
                self.env.sleep(ROUND_INTERVAL).await;
            }
            self.take_located_damage();
            let due = self.due();
            for partitions in due.chunks(RESIGNATIONS_MAX) {
                Box::pin(self.round(partitions)).await;
            }
            if self.partitions.log_dirs().set_aside.lock().contains(&self.directory.id) {
                Box::pin(self.purge_set_aside()).await;
            }
        }
    }

    fn health(&self) -> &DiskHealth {
        &self.partitions.replication().health
    }

    /// Marks the batches that the engine has found damaged as suspect.
    fn take_located_damage(&self) {
        let ranges = DirMaintenance(&self.directory).take_damaged_ranges();
        if ranges.is_empty() {
            return;
        }
        let numbered = |partition: Arc<Partition>| Some((partition.log_number_in(self.directory.id)?, partition.id()));
        let ids: BTreeMap<_, _> = self.partitions.all().into_iter().filter_map(numbered).collect();
        let mut replicas = self.health().replicas.lock();
        for (log, offsets) in ranges {
            ids.get(&log).into_iter().for_each(|id| replicas.entry(*id).or_default().suspects.push(offsets.clone()));
        }
    }

    fn due(&self) -> Vec<Arc<Partition>> {
        let now = self.env.now();
        let mut due = Vec::new();
        let known = self.health().replicas.lock().iter().map(|(id, it)| (*id, it.retry_at)).collect::<Vec<_>>();
        for (id, retry_at) in known {
            match self.partitions.hosted(id).ok().filter(|partition| partition.directory().is_some()) {
                None => drop(self.health().replicas.lock().remove(&id)),
                Some(partition) if partition.directory() != Some(self.directory.id) => {}
                Some(_) if self.health().is_blocked(Some(self.directory.id)) => {}
                Some(partition) => due.extend(retry_at.is_none_or(|at| at <= now).then_some(partition)),
            }
        }
        due
    }

    async fn round(&self, partitions: &[Arc<Partition>]) {
        let inspections: Vec<_> = partitions.iter().map(|partition| self.inspect(partition)).collect();
        let jobs: Vec<_> = stream::iter(inspections).buffered(CONCURRENT_REPLICAS).collect().await;
        let jobs: Vec<RepairJob> = jobs.into_iter().flatten().collect();
        if jobs.is_empty() {
            return;
        }
        let is_replaceable =
            |id| self.registration(id).is_some_and(|it| it.isr.iter().any(|id| *id != self.partitions.node()));
        let new = jobs.iter().filter(|job| job.is_new && job.extents.iter().any(|(_, live)| !live.is_empty()));
        let leaving: Vec<_> = new.map(|job| &job.repair.partition).filter(|it| is_replaceable(it.id())).collect();
        leaving.iter().for_each(|partition| partition.set_withdrawn(WithdrawalCause::Repair, true));
        let ids: Vec<_> = leaving.iter().map(|partition| partition.id()).collect();
        if !ids.is_empty() {
            let left = self.resign(ids).await;
            // A replica that stays in its ISR must keep serving and fetching.
            let staying = leaving.iter().enumerate().filter(|(at, _)| left.get(*at) != Some(&true));
            staying.for_each(|(_, partition)| partition.set_withdrawn(WithdrawalCause::Repair, false));
        }
        let others = self.connect();
        let repairs: Vec<_> = jobs.into_iter().map(|job| self.carry_out(job, &others)).collect();
        stream::iter(repairs).buffer_unordered(CONCURRENT_REPLICAS).count().await;
    }

    /// Asks the controller to remove the replicas from their ISRs. Returns for each whether it is out; empty if the
    /// request fails or times out.
    async fn resign(&self, ids: Vec<TopicIdPartition>) -> Vec<bool> {
        let response = self.env.timeout(RESIGN_TIMEOUT, resign(&self.metadata, ids, Resignation::FromIsr)).await;
        response.and_then(Result::ok).map(|(left, _)| left).unwrap_or_default()
    }

    fn registration(&self, id: TopicIdPartition) -> Option<PartitionRegistration> {
        self.metadata.image().topics.by_id(id.topic)?.partition(id.partition).cloned()
    }

    fn connect(&self) -> RepairPeers {
        let image = self.metadata.image();
        let others = RepairPeers::connect(&self.connector, &image, &self.config.load(), self.partitions.node());
        others.0.lock().retain(|id, _| image.brokers.by_id(*id).is_some_and(|broker| !broker.fenced));
        others
    }

    /// Reads a replica's suspect ranges, and the ranges that were unreadable before. `None` if there is nothing to
    /// repair now.
    async fn inspect(&self, partition: &Arc<Partition>) -> Option<RepairJob> {
        let id = partition.id();
        let Some(repair) = partition.begin_repair() else {
            self.health().replicas.lock().remove(&id);
            partition.set_withdrawn(WithdrawalCause::Repair, false);
            return None;
        };
        let (suspects, is_retry, is_continued) = {
            let mut replicas = self.health().replicas.lock();
            let damage = replicas.get_mut(&id)?;
            let suspects = std::mem::take(&mut damage.suspects).into_iter().chain(damage.unreadable.iter().cloned());
            (suspects.collect::<Vec<_>>(), damage.failure.is_some(), damage.is_continued)
        };
        let extents = match repair.inspect(suspects.clone()).await {
            Ok(extents) => extents,
            Err(reason) => {
                tracing::debug!(?partition, reason, "cannot inspect a log");
                let mut replicas = self.health().replicas.lock();
                let damage = replicas.get_mut(&id)?;
                damage.suspects.extend(suspects.into_iter().filter(|it| !damage.unreadable.contains(it)));
                damage.retry_at = Some(self.env.now() + PAUSE);
                return None;
            }
        };
        let job = RepairJob { repair, extents, is_retry, is_new: !is_retry && !is_continued, is_unfinished: false };
        if job.extents.is_empty() {
            self.finish(&job, None);
            return None;
        }
        let unreadable = job.unreadable();
        if job.is_new && !unreadable.is_empty() {
            tracing::warn!(?partition, offsets = describe_offsets(&unreadable), "replica is damaged, repairing it");
        }
        self.health().replicas.lock().entry(id).or_default().unreadable = unreadable;
        Some(job)
    }

    async fn carry_out(&self, mut job: RepairJob, others: &RepairPeers) {
        let partition = job.repair.partition.clone();
        let skip = self.health().replicas.lock().get_mut(&partition.id()).and_then(|damage| damage.skip.take());
        let mut failure = self.repair(&mut job, others).await.err();
        // A former leader often truncates its log at this point. The next round starts over.
        if failure.is_some() && skip.is_none() && (job.is_unfinished || job.repair.is_interrupted()) {
            self.health().replicas.lock().entry(partition.id()).or_default().is_continued = true;
            return;
        }
        if let Some(SkipRequest { is_forced, outcome }) = skip {
            let skipped = match &failure {
                Some(failure) if failure.may_have_copy && !is_forced => Err(format!(
                    "the damaged records were not skipped, because another replica may still have an intact copy ({}). \
                     Bring that replica online, or use --force",
                    failure.reason
                )),
                _ => Box::pin(skip_all(&mut job, &self.brokers(partition.id()), others)).await,
            };
            failure = failure.filter(|_| !job.extents.is_empty());
            // The operator may have stopped waiting.
            let _ = outcome.send(skipped);
        } else if failure.is_none() {
            tracing::info!(?partition, "replica repaired");
        }
        if let Some(RepairFailure { reason, .. }) = failure.as_ref().filter(|_| !job.is_retry) {
            let offsets = describe_offsets(&job.unreadable());
            tracing::error!(?partition, offsets, reason, "cannot repair replica, retrying");
        }
        if failure.is_none() {
            self.partitions.log_dirs().cleaner.uncleanable.lock().remove(&partition.id());
        }
        self.finish(&job, failure);
    }

    /// The brokers with the other replicas, those in sync first.
    fn brokers(&self, id: TopicIdPartition) -> Vec<BrokerId> {
        let PartitionRegistration { replicas, isr, .. } = self.registration(id).unwrap_or_default();
        let mut brokers: Vec<_> = replicas.iter().copied().filter(|it| *it != self.partitions.node()).collect();
        brokers.sort_by_key(|broker| !isr.contains(broker));
        brokers
    }

    /// Repairs as many extents as it can.
    async fn repair(&self, job: &mut RepairJob, others: &RepairPeers) -> Result<(), RepairFailure> {
        let id = job.repair.partition.id();
        let registration = self.registration(id).unwrap_or_default();
        let brokers = self.brokers(id);
        let mut lacking = BTreeMap::<BrokerId, ReplicaCopyError>::new();
        let mut local_failure = None;
        for (extent, live) in std::mem::take(&mut job.extents) {
            match replace(&job.repair, &extent, &live, &brokers, others).await {
                Ok(Ok(())) => {
                    self.health().counters.repaired_ranges.fetch_add(1, Ordering::Relaxed);
                    continue;
                }
                // If a broker failed for several reasons, keep one that is not final.
                Ok(Err(mut found)) => {
                    found.retain(|(broker, _)| lacking.get(broker).is_none_or(|held| held.is_final()));
                    lacking.extend(found);
                }
                Err(why) => local_failure = Some(why),
            }
            job.extents.push((extent, live));
        }
        let has_divergent_log = |id: &&BrokerId| lacking.get(id).is_some_and(|why| why.has_divergent_log());
        let sources: Vec<_> = registration.isr.iter().filter(has_divergent_log).copied().collect();
        if job.extents.is_empty() || (self.find_source(job, &sources, others).await && self.rebuild(&job.repair).await)
        {
            job.extents.clear();
            return Ok(());
        }
        let may_have_copy = local_failure.is_some() || lacking.values().any(|why| !why.is_final());
        let reasons: Vec<_> =
            local_failure.into_iter().chain(lacking.iter().map(|(id, why)| why.describe(*id))).collect();
        let reason = if reasons.is_empty() { "the partition has no other replica".into() } else { reasons.join(", ") };
        Err(RepairFailure { reason, may_have_copy })
    }

    /// True if one of the in-sync `sources` can read all of its log. Continues where the last round has stopped.
    async fn find_source(&self, job: &mut RepairJob, sources: &[BrokerId], others: &RepairPeers) -> bool {
        let partition = job.repair.partition.clone();
        let deadline = self.env.now() + SCAN_TIME;
        let local_start = partition.tier_figures().map(|it| it.local_start);
        let start = local_start.or(partition.offsets_if_any().map(|it| it.log_start)).unwrap_or(0);
        let id = partition.id();
        let replicas = &self.health().replicas;
        for &broker in sources {
            let reached = replicas.lock().get(&id).and_then(|damage| damage.readable_to.get(&broker).copied());
            let mut next = reached.unwrap_or(0).max(start);
            let verdict = others.continue_reading(broker, id, &mut next, || self.env.now() < deadline).await;
            replicas.lock().entry(id).or_default().readable_to.insert(broker, next);
            job.is_unfinished = verdict.is_none();
            if verdict != Some(false) {
                return verdict.is_some();
            }
        }
        false
    }

    /// Empties the log, so that it is fetched again.
    async fn rebuild(&self, repair: &LogRepair) -> bool {
        let partition = &repair.partition;
        // A leader that cannot hand over leadership must not withdraw: that would unload its coordinator on every
        // attempt.
        if partition.leader_epoch().is_some() && self.resign(vec![partition.id()]).await != [true] {
            return false;
        }
        partition.set_withdrawn(WithdrawalCause::Repair, true);
        let how = match sabotage::on_in_repair(RepairSabotage::RebuiltWhileEligible) {
            true => Resignation::FromIsr,
            false => Resignation::FromIsrAndElr,
        };
        let Ok((resigned, end)) = resign(&self.metadata, vec![partition.id()], how).await else { return false };
        let is_applied = self.env.timeout(RESIGN_TIMEOUT, self.partitions.reconciled_to(end)).await.is_some();
        let is_emptied = resigned == [true] && is_applied && repair.empty_log().await.is_ok();
        if is_emptied {
            tracing::warn!(?partition, "replica cannot be repaired in place, re-replicating it in full");
            self.health().counters.rebuilt_replicas.fetch_add(1, Ordering::Relaxed);
        }
        is_emptied
    }

    /// Records the outcome of an attempt, and lets the replica rejoin.
    fn finish(&self, job: &RepairJob, failure: Option<RepairFailure>) {
        let partition = &job.repair.partition;
        let health = self.health();
        let has_resumed = {
            let mut replicas = health.replicas.lock();
            let damage = replicas.entry(partition.id()).or_default();
            damage.unreadable = job.unreadable();
            damage.is_continued = false;
            damage.retry_at = failure.as_ref().filter(|_| damage.skip.is_none()).map(|_| self.env.now() + RETRY_PAUSE);
            damage.failure = failure;
            let has_resumed = damage.failure.is_none() && std::mem::take(&mut damage.has_failed_read);
            if damage.failure.is_none() {
                damage.readable_to.clear();
                damage.skip.take().into_iter().for_each(|order| drop(order.outcome.send(Ok(Vec::new()))));
                if damage.suspects.is_empty() {
                    replicas.remove(&partition.id());
                }
            }
            has_resumed
        };
        partition.set_withdrawn(WithdrawalCause::Repair, false);
        if has_resumed {
            health.record_withdrawal_change(Some(partition.id()));
        }
    }

    /// Deletes the records that were set aside, once their replicas are in sync again or the space is needed.
    async fn purge_set_aside(&self) {
        let health = self.health();
        let node = self.partitions.node();
        let directory = self.directory.clone();
        if health.missing_logs.lock().as_ref().is_none_or(|logs| !logs.is_empty()) {
            return;
        }
        let is_refetched = health.has_missed_logs.load(Ordering::Relaxed);
        let verdict = if is_refetched { QuarantineDecision::Replaced } else { QuarantineDecision::Kept };
        let is_in_sync = |partition: &Arc<Partition>| {
            partition.directory() != Some(directory.id)
                || self.registration(partition.id()).is_none_or(|it| it.isr.contains(&node))
        };
        let may_delete = directory.reserve().is_low() || self.partitions.all().iter().all(is_in_sync);
        let settle = move || {
            let care = DirMaintenance(&directory);
            care.resolve_quarantine(verdict)?;
            may_delete.then(|| care.delete_replaced()).transpose().map(|_| care.has_quarantined())
        };
        match self.env.priority_blocking(settle).await {
            Ok(true) => {}
            Ok(false) => self.partitions.log_dirs().set_aside.lock().retain(|id| *id != self.directory.id),
            Err(error) => tracing::debug!(%error, "cannot delete the damaged-records directory"),
        }
    }
}

/// Replaces one extent with a copy from the first of `brokers` that can provide one, or else relies on the tier. The
/// inner error says why each broker provided no copy; the outer error is a failure of this replica.
async fn replace(
    repair: &LogRepair,
    extent: &DamagedExtent,
    live: &Range<Offset>,
    brokers: &[BrokerId],
    others: &RepairPeers,
) -> Result<Result<(), Vec<(BrokerId, ReplicaCopyError)>>, String> {
    let mut lacking = Vec::new();
    if live.is_empty() {
        return repair.replace(extent, Vec::new()).await.map(|_| Ok(()));
    }
    for &broker in brokers {
        let copy = others.copy(broker, repair.partition.id(), live.clone()).await;
        let copy = copy.or_else(|why| {
            if sabotage::on_in_repair(RepairSabotage::ReplacementUnchecked) { Ok(Vec::new()) } else { Err(why) }
        });
        match copy {
            Ok(batches) => match repair.replace(extent, batches).await? {
                true => return Ok(Ok(())),
                false => lacking.push((broker, ReplicaCopyError::Different)),
            },
            Err(why) => lacking.push((broker, why)),
        }
    }
    if repair.leave_to_tier(live.end).await {
        return repair.replace(extent, Vec::new()).await.map(|_| Ok(()));
    }
    Ok(Err(lacking))
}
