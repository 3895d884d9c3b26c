//! A partition as leader: its followers, the ISR, and the high watermark that is derived from them.
//!
//! Invariants: a leader adds its epoch to the log's epoch history before it appends anything in that epoch. Followers
//! may fetch records that this leader has not synced yet. The leader contributes to the high watermark only what it has
//! acknowledged itself.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::reading::{PlannedRead, Read, ReadRequest};
use super::{Core, MirrorMode, Partition, Role};
use crate::replicas::{FollowerFetch, IsrProposal, IsrRules, ProposalOutcome, Replicas};
use crate::replication_quota::is_throttled;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, LeaderEpoch, Offset};
use ottla_base::sabotage;
use ottla_metadata::{AlterPartitionResult, PartitionRegistration};
use ottla_records::BatchHeader;

/// How the quota of a throttled replica applies to a fetch (`leader.replication.throttled.replicas`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FollowerThrottle {
    Unlimited,
    /// The bytes count against the quota.
    Counted,
    /// The quota is used up, and the follower is not in sync: it gets no records now.
    Exceeded,
    /// The controller is moving the partition to the follower, which may receive this many bytes now.
    Portion {
        bytes: usize,
        is_counted: bool,
    },
}

impl FollowerThrottle {
    /// The part of a read that the quota allows.
    pub fn limit(self, ask: ReadRequest) -> ReadRequest {
        match self {
            FollowerThrottle::Exceeded => ask.without_records(),
            FollowerThrottle::Portion { bytes, .. } => ReadRequest { bytes_max: ask.bytes_max.min(bytes), ..ask },
            FollowerThrottle::Unlimited | FollowerThrottle::Counted => ask,
        }
    }

    /// True if the bytes count against the quota.
    pub(crate) fn is_counted(self) -> bool {
        !matches!(self, FollowerThrottle::Unlimited | FollowerThrottle::Portion { is_counted: false, .. })
    }
}

/// The role that a partition has just taken.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NewRole {
    Leading(LeaderEpoch),
    Following(LeaderEpoch),
}

impl Partition {
    /// Applies the partition's registration in an image. Returns the role if it is new. A registration that is older
    /// than the last one is ignored.
    pub fn apply_registration(self: &Arc<Self>, registration: &PartitionRegistration) -> Option<NewRole> {
        self.register(&mut self.core.lock(), registration)
    }

    pub(super) fn register(self: &Arc<Self>, core: &mut Core, registration: &PartitionRegistration) -> Option<NewRole> {
        let offline = core.log.as_ref().is_none_or(|log| log.is_offline());
        if offline || registration.partition_epoch < core.partition_epoch {
            return None;
        }
        let is_newer = registration.partition_epoch > core.partition_epoch;
        core.partition_epoch = registration.partition_epoch;
        // Each replica compacts its own log, so another leader may lack the tombstones for what was copied.
        if registration.isr.contains(&self.replication.node) || registration.leader != core.leader {
            core.new_copy_until_ms = 0;
        }
        match (registration.leader, core.role) {
            (Some(leader), Role::Leading(held))
                if leader == self.replication.node && held >= registration.leader_epoch =>
            {
                if let Some(replicas) = &mut core.replicas {
                    replicas.apply_registration(registration);
                }
                self.propose_recovered(core);
                self.update_high_watermark(core);
                if is_newer {
                    // A follower that has left the ISR can rejoin it only through a fetch that visits the partition.
                    core.wake_fetches();
                }
                None
            }
            (Some(leader), _) if leader == self.replication.node => self.become_leader(core, registration),
            (leader, Role::Following(held)) if held == registration.leader_epoch && leader == core.leader => None,
            _ => self.follow(core, registration),
        }
    }

    fn become_leader(self: &Arc<Self>, core: &mut Core, registration: &PartitionRegistration) -> Option<NewRole> {
        let epoch = registration.leader_epoch;
        let partition = self.clone();
        self.rejoin_tier(core, registration.recovering);
        let log = core.log.as_mut()?;
        let log_end = log.log_end();
        let directory = log.directory();
        // The epochs in the log of a mirror are those of its source.
        if core.mirror == MirrorMode::Off
            && !sabotage::on(sabotage::EpochNotBegun)
            && log.begin_epoch(epoch, move |outcome| partition.written(directory, None, &outcome)).is_err()
        {
            core.go_offline(ErrorCode::KafkaStorageError);
            return None;
        }
        if core.leading().is_err() {
            core.leading_since = epoch;
            // Another leader may have written markers since.
            core.verifications = None;
        }
        core.role = Role::Leading(epoch);
        core.replicas = Some(Replicas::new(self.replication.node, registration, log_end, self.now_ms()));
        core.leader = None;
        self.propose_recovered(core);
        self.update_high_watermark(core);
        core.wake_fetches();
        Some(NewRole::Leading(epoch))
    }

    /// Raises the high watermark to what the replicas have committed.
    pub(super) fn update_high_watermark(&self, core: &mut Core) {
        let (Some(log), Some(replicas)) = (&core.log, &core.replicas) else { return };
        let committed = match replicas.is_only_replica() {
            true => core.acknowledged_end(),
            false => {
                let current = core.high_watermark;
                let durable = core.acknowledged_end();
                let end = log.log_end();
                self.with_isr_rules(|rules| replicas.high_watermark(current, durable, end, rules))
            }
        };
        core.advance_high_watermark(committed);
    }

    fn with_isr_rules<T>(&self, decide: impl FnOnce(&IsrRules<'_>) -> T) -> T {
        let active = self.replication.active();
        let min_isr = self.settings.load().min_insync_replicas.max(1) as usize;
        decide(&IsrRules { now_ms: self.now_ms(), active: &active, lag_ms_max: self.replication.lag_ms_max, min_isr })
    }

    /// Validates a follower's fetch. If `first` is set, the fetch also acknowledges everything before its offset. The
    /// checks are in Kafka's order: leader epoch, follower, divergence, offset.
    pub fn admit_follower(
        &self,
        ask: &ReadRequest,
        fetch: &FollowerFetch,
        first: bool,
    ) -> Result<FollowerThrottle, ErrorCode> {
        let throttled = {
            let named = &self.settings.load().leader_replication_throttled_replicas;
            is_throttled(named, self.id.partition, self.replication.node)
        };
        let mut core = self.core.lock();
        core.check_epoch(ask.leader_epoch, true)?;
        let replicas = core.replicas.as_ref().ok_or(ErrorCode::NotLeaderOrFollower)?;
        replicas.check_fetch(fetch, ask.leader_epoch >= 0)?;
        let in_sync = replicas.isr().contains(&fetch.id);
        let diverges = |planned| matches!(planned, PlannedRead::Done(Read { diverging: Some(_), .. }));
        if first && !diverges(core.plan_read(&ask.without_records())?) {
            self.note_fetch(&mut core, fetch);
        }
        let produced = self.meters.bytes_in.load(Ordering::Relaxed);
        let portion =
            (!in_sync).then(|| self.replication.move_throttle.allowed(self.id, fetch.id, produced, self.now_ms()));
        let is_exceeded = || !in_sync && self.replication.quotas.leader.is_exceeded(self.env.wall_ms() as u64);
        Ok(match portion.flatten() {
            Some(0) => FollowerThrottle::Exceeded,
            _ if throttled && is_exceeded() => FollowerThrottle::Exceeded,
            Some(bytes) => FollowerThrottle::Portion { bytes, is_counted: throttled },
            None if throttled => FollowerThrottle::Counted,
            None => FollowerThrottle::Unlimited,
        })
    }

    pub(crate) fn is_in_isr(&self, replica: BrokerId) -> bool {
        self.core.lock().replicas.as_ref().is_some_and(|replicas| replicas.isr().contains(&replica))
    }

    /// Counts bytes of records that are sent to a follower or to a consumer, for metrics.
    pub fn count_sent(&self, bytes: u64, to_follower: bool) {
        if !to_follower && bytes > 0 {
            self.replication.traffic.note(self.id, &self.meters);
        }
        let sent = if to_follower { &self.replication.figures.bytes_out } else { &self.meters.bytes_out };
        sent.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Counts the records of batches whose bytes [`Partition::count_sent`] has counted for a consumer.
    pub(crate) fn count_consumed(&self, batches: &[Bytes], deferred_records: u64) {
        let headers = batches.iter().filter_map(|batch| BatchHeader::parse(batch).ok());
        let records = headers.filter(|header| !header.is_control()).map(|header| header.records_count.max(0) as u64);
        self.replication.traffic.records_out.fetch_add(deferred_records + records.sum::<u64>(), Ordering::Relaxed);
    }

    /// Counts bytes against the quota of throttled replicas.
    pub fn count_copied(&self, bytes: u64) {
        self.replication.quotas.leader.record(bytes, self.env.wall_ms() as u64);
    }

    /// Counts bytes that are sent to a follower against the throttle of the controller's moves.
    pub(crate) fn count_moved(&self, follower: BrokerId, bytes: u64) {
        self.replication.move_throttle.record(self.id, follower, bytes);
    }

    fn note_fetch(&self, core: &mut Core, fetch: &FollowerFetch) {
        let (Some(log), Some(replicas)) = (&core.log, &mut core.replicas) else { return };
        if core.tier.is_some() {
            replicas.record_reported_start(fetch.id, core.durable_start);
        }
        if replicas.note_fetch(fetch, log.log_end(), self.now_ms()) {
            // A request that the follower has abandoned may arrive late. Its current session then has to correct this.
            core.wake_end_fetches();
        }
        self.on_follower_progress(core, fetch.id);
    }

    /// Handles a follower's report that everything before `report.offset` is on its disk. A report that would be
    /// rejected as a fetch is ignored: the follower learns of the error from its fetch.
    pub(crate) fn record_follower_sync(&self, ask: &ReadRequest, report: &FollowerFetch) {
        let mut core = self.core.lock();
        let agrees = |planned| !matches!(planned, PlannedRead::Done(Read { diverging: Some(_), .. }));
        if core.check_epoch(ask.leader_epoch, true).is_err() || !core.plan_read(ask).is_ok_and(agrees) {
            return;
        }
        let Core { log: Some(log), replicas: Some(replicas), .. } = &mut *core else { return };
        replicas.record_sync(report, log.log_end(), self.now_ms());
        self.on_follower_progress(&mut core, report.id);
    }

    /// True if further fetches by follower `id` have no effect until the partition changes.
    pub(crate) fn is_follower_at_end(&self, id: BrokerId) -> bool {
        let core = self.core.lock();
        let (Some(log), Some(replicas)) = (&core.log, &core.replicas) else { return false };
        replicas.is_at_log_end(id, log.log_end())
            && core.high_watermark == log.log_end()
            && core.waiters.as_ref().is_none_or(|waiters| waiters.deletions.is_empty())
    }

    /// Updates the ISR and the watermarks after follower `id` has reported a new offset.
    fn on_follower_progress(&self, core: &mut Core, id: BrokerId) {
        let (Some(log), Some(replicas)) = (&core.log, &mut core.replicas) else { return };
        let high_watermark = core.high_watermark;
        let full_directories = &self.replication.health.full_directories;
        let is_proposed = self.with_isr_rules(|rules| {
            let spare = replicas.directory_if_spare(id, rules);
            match spare.is_some_and(|directory| full_directories.rejects(id, directory, &self.topic)) {
                true => replicas.propose_shrink_full(id, log.log_end(), rules),
                false => replicas.propose_expand(id, high_watermark, rules),
            }
        });
        if is_proposed {
            tracing::debug!(partition = %self.name(), follower = %id, "changing ISR: follower is caught up or full");
            self.replication.queues.isr_changes.add(self.id);
        }
        self.update_high_watermark(core);
        self.update_low_watermark(core);
    }

    /// Proposes to the controller that this leader, elected uncleanly, has recovered.
    fn propose_recovered(&self, core: &mut Core) {
        let Some(replicas) = &mut core.replicas else { return };
        if self.with_isr_rules(|rules| replicas.propose_recovered(rules)) {
            tracing::info!(
                partition = %self.name(),
                "leader is recovering from an unclean leader election using its local log"
            );
            self.replication.queues.isr_changes.add(self.id);
        }
    }

    /// Proposes an ISR without the followers that lag.
    pub fn shrink_isr(&self) {
        let mut core = self.core.lock();
        let Core { log: Some(log), replicas: Some(replicas), .. } = &mut *core else { return };
        let leaving = self.with_isr_rules(|rules| replicas.propose_shrink(log.log_end(), rules));
        if !leaving.is_empty() {
            let log_end = log.log_end();
            tracing::info!(partition = %self.name(), ?leaving, log_end, "shrinking ISR: followers are out of sync");
            self.replication.queues.isr_changes.add(self.id);
        }
        self.propose_recovered(&mut core);
        // The high watermark does not wait for a follower outside the ISR that is now lagging or was fenced.
        self.update_high_watermark(&mut core);
        self.update_low_watermark(&mut core);
    }

    /// The ISR change to propose to the controller, if this broker leads and there is one.
    pub fn isr_proposal(&self) -> Option<IsrProposal> {
        self.core.lock().replicas.as_ref()?.proposal().cloned()
    }

    /// Applies the controller's response to a proposal. Returns true if the proposal must be sent again.
    pub fn isr_answered(&self, proposal: &IsrProposal, response: &AlterPartitionResult) -> bool {
        let mut core = self.core.lock();
        let Some(replicas) = &mut core.replicas else { return false };
        let members = replicas.isr().len();
        let settled = replicas.apply_response(proposal, response);
        let figures = &self.replication.figures;
        match (settled, response) {
            (ProposalOutcome::Adopted, Ok(response)) => {
                core.partition_epoch = core.partition_epoch.max(response.partition_epoch);
                let count = match response.isr.len().cmp(&members) {
                    std::cmp::Ordering::Less => Some(&figures.isr_shrinks),
                    std::cmp::Ordering::Greater => Some(&figures.isr_expands),
                    std::cmp::Ordering::Equal => None,
                };
                if let Some(count) = count {
                    count.fetch_add(1, Ordering::Relaxed);
                }
                tracing::info!(
                    partition = %self.name(), isr = ?response.isr, epoch = response.partition_epoch,
                    "ISR changed"
                );
                core.wake_end_fetches();
            }
            // The change has completed a reassignment that removes this broker.
            (_, Err(ErrorCode::NewLeaderElected)) => {}
            (ProposalOutcome::Dropped | ProposalOutcome::Unknown, Err(code)) => {
                figures.failed_isr_updates.fetch_add(1, Ordering::Relaxed);
                tracing::info!(partition = %self.name(), %code, ?proposal, "failed to alter ISR");
            }
            _ => {}
        }
        self.update_high_watermark(&mut core);
        settled == ProposalOutcome::Retry
    }

    /// True if the ISR is currently large enough for acks=all.
    pub(super) fn isr_meets_minimum(&self, core: &Core) -> bool {
        let meets_minimum = |replicas: &Replicas| {
            replicas.is_only_replica() || self.with_isr_rules(|rules| replicas.isr_meets_minimum(rules))
        };
        core.replicas.as_ref().is_some_and(meets_minimum)
    }

    /// Fails if the ISR shrank below its minimum while a record was being replicated.
    pub(super) fn check_committed_on_min_isr(&self, core: &Core) -> Result<(), ErrorCode> {
        let on_minimum = |replicas: &Replicas| {
            replicas.is_only_replica() || self.with_isr_rules(|rules| replicas.is_committed_on_min_isr(rules))
        };
        match &core.replicas {
            Some(replicas) if !on_minimum(replicas) => Err(ErrorCode::NotEnoughReplicasAfterAppend),
            _ => Ok(()),
        }
    }

    /// The best of `candidates` for a consumer at `offset`; `None` if this broker does not lead, or none of them has
    /// the offset.
    pub fn best_follower(&self, candidates: &[BrokerId], offset: Offset) -> Option<BrokerId> {
        if candidates.is_empty() {
            return None;
        }
        let core = self.core.lock();
        let is_in_tier = core.remote().is_some_and(|remote| (remote.start..remote.end).contains(&offset));
        core.replicas.as_ref()?.best_follower(candidates, offset, is_in_tier)
    }
}
