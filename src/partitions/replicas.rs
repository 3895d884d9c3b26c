//! A leader's view of its replicas: the offset of each follower, the ISR, and the resulting high watermark (Kafka's
//! `Partition` and `Replica`, KIP-497, KIP-903, KIP-966). Pure: time and the state of brokers are arguments.
//!
//! Invariants: the high watermark is at most the offset of every member of the *maximal* ISR, which contains every ISR
//! that the controller may have by now. It does not advance while the ISR that the controller confirmed is below its
//! minimum size. At most one ISR change is in flight. A follower joins only after a fetch in this leader epoch that
//! reached both the high watermark and the start of the epoch.

use std::collections::BTreeMap;

use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, KafkaUuid, LeaderEpoch, Offset};
use ottla_base::sabotage;
use ottla_metadata::{AlterPartitionResult, PartitionRegistration};

/// Brokers that may be in an ISR (registered, not fenced, not shutting down), each with its epoch.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct ActiveBrokers(BTreeMap<BrokerId, i64>);

impl ActiveBrokers {
    pub fn new(brokers: impl IntoIterator<Item = (BrokerId, i64)>) -> ActiveBrokers {
        ActiveBrokers(brokers.into_iter().collect())
    }

    pub fn contains(&self, id: BrokerId) -> bool {
        self.0.contains_key(&id)
    }

    pub fn epoch(&self, id: BrokerId) -> Option<i64> {
        self.0.get(&id).copied()
    }
}

/// What the rules for an ISR depend on: the time, the active brokers and the settings.
#[derive(Clone, Copy)]
pub struct IsrRules<'a> {
    pub now_ms: u64,
    pub active: &'a ActiveBrokers,
    /// `replica.lag.time.max.ms`.
    pub lag_ms_max: u64,
    /// `min.insync.replicas`.
    pub min_isr: usize,
}

/// The part of a follower's fetch that reports what the follower has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FollowerFetch {
    pub id: BrokerId,
    /// The epoch of the follower's registration; -1 if the request version is too old to include it.
    pub broker_epoch: i64,
    /// Everything below is on the follower's stable storage.
    pub offset: Offset,
    /// Where the follower's log ends: above `offset` if it fetches while it syncs.
    pub log_end: Offset,
    pub log_start: Offset,
}

/// What the leader knows about a follower in this epoch.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
struct FollowerState {
    /// `None` until its first fetch.
    offset: Option<Offset>,
    log_start: Offset,
    /// The leader's log start offset at the follower's last fetch, which the follower may be about to adopt.
    reported_start: Offset,
    broker_epoch: Option<i64>,
    /// The data directory that the controller knows for its replica.
    directory: KafkaUuid,
    /// That directory was full at its last fetch, so it was not allowed to join the ISR.
    is_excluded: bool,
    /// The partition epoch in which the controller last rejected it as ineligible.
    rejected_epoch: Option<i32>,
    fetched_ms: u64,
    /// The leader's log end offset at the time of the last fetch.
    last_fetch_leader_end: Option<Offset>,
    /// When the follower last had everything that the leader had; `None` if it never did.
    caught_up_ms: Option<u64>,
}

impl FollowerState {
    fn is_caught_up(&self, log_end: Offset, rules: &IsrRules<'_>) -> bool {
        let lately = self.caught_up_ms.is_some_and(|then| rules.now_ms.saturating_sub(then) <= rules.lag_ms_max);
        self.offset == Some(log_end) || lately
    }

    fn note(&mut self, fetch: &FollowerFetch, log_end: Offset, now_ms: u64) {
        // The report of a later sync may have been recorded first.
        let known = self.offset.filter(|_| fetch.log_end > fetch.offset);
        let known = known.max(sabotage::on(sabotage::FetchAheadAcknowledges).then_some(fetch.log_end));
        let offset = known.map_or(fetch.offset, |known| known.max(fetch.offset));
        self.record_offset(offset, log_end, now_ms);
        self.log_start = fetch.log_start;
        self.broker_epoch = (fetch.broker_epoch >= 0).then_some(fetch.broker_epoch).or(self.broker_epoch);
        // A follower that is still syncing what there was at an earlier fetch is measured against that fetch.
        if !self.last_fetch_leader_end.is_some_and(|end| offset < end && end <= fetch.log_end) {
            self.fetched_ms = now_ms;
            self.last_fetch_leader_end = Some(log_end);
        }
    }

    fn record_offset(&mut self, offset: Offset, log_end: Offset, now_ms: u64) {
        if offset >= log_end {
            self.caught_up_ms = Some(now_ms);
        } else if self.last_fetch_leader_end.is_some_and(|end| offset >= end) {
            // It has everything that there was at its last fetch.
            self.caught_up_ms = self.caught_up_ms.max(Some(self.fetched_ms));
        }
        self.offset = Some(offset);
    }
}

/// A change of the ISR that a leader proposes to the controller.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct IsrProposal {
    /// The sequence number of the proposal within this leader epoch.
    pub number: u64,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: i32,
    /// Each member with its broker epoch, or -1 if that is not known.
    pub isr: Vec<(BrokerId, i64)>,
}

/// What the controller's response means for a proposal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProposalOutcome {
    /// The ISR in the controller's response was adopted.
    Adopted,
    /// Nothing changed; a new proposal may be made.
    Dropped,
    /// The proposal may have been applied; the next image will show.
    Unknown,
    /// The same proposal must be sent again.
    Retry,
    /// The response belongs to an earlier proposal.
    Outdated,
}

/// The replicas of a partition, as its leader knows them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Replicas {
    /// The leader.
    me: BrokerId,
    epoch: LeaderEpoch,
    /// The leader's log end offset when its epoch began.
    epoch_start: Offset,
    partition_epoch: i32,
    /// The ISR as the controller last confirmed it, the leader included.
    isr: Vec<BrokerId>,
    /// The controller still records that this leader was elected uncleanly and has not recovered.
    recovering: bool,
    /// A reassignment adds one replica, and ends when that is in sync.
    is_adding_replica: bool,
    proposed: Option<IsrProposal>,
    proposals: u64,
    /// Boxed, because there are one or two followers and a map node has space for eleven.
    followers: BTreeMap<BrokerId, Box<FollowerState>>,
}

impl Replicas {
    /// Creates the state for `me`, which has just become leader with a log that ends at `log_end`.
    pub fn new(me: BrokerId, registration: &PartitionRegistration, log_end: Offset, now_ms: u64) -> Replicas {
        let mut replicas = Replicas {
            me,
            epoch: registration.leader_epoch,
            epoch_start: log_end,
            partition_epoch: registration.partition_epoch,
            isr: registration.isr.clone(),
            recovering: registration.recovering,
            is_adding_replica: false,
            proposed: None,
            proposals: 0,
            followers: BTreeMap::new(),
        };
        replicas.update_followers(registration);
        for (id, follower) in &mut replicas.followers {
            // An ISR member is granted the lag time for its first fetch. Other followers must not hold the high
            // watermark back.
            follower.caught_up_ms = replicas.isr.contains(id).then_some(now_ms);
        }
        replicas
    }

    fn update_followers(&mut self, registration: &PartitionRegistration) {
        self.is_adding_replica = registration.adding.len() == 1;
        self.followers.retain(|id, _| registration.replicas.contains(id));
        for &id in registration.replicas.iter().filter(|&&id| id != self.me) {
            self.followers.entry(id).or_default().directory = registration.directory(id);
        }
    }

    /// Applies a registration of the same leader epoch. One that is older than the controller's last response is
    /// ignored; a newer one ends the in-flight proposal.
    pub fn apply_registration(&mut self, registration: &PartitionRegistration) {
        if registration.partition_epoch == self.partition_epoch {
            // The controller's response arrived first, but does not report whether it completed a reassignment.
            self.is_adding_replica = registration.adding.len() == 1;
        }
        if registration.partition_epoch <= self.partition_epoch {
            return;
        }
        self.partition_epoch = registration.partition_epoch;
        self.isr.clone_from(&registration.isr);
        self.recovering = registration.recovering;
        self.proposed = None;
        self.update_followers(registration);
    }

    /// Resets the followers' offsets, because the leader of a mirror has truncated its own log to `log_end`.
    pub fn reset_followers(&mut self, log_end: Offset, now_ms: u64) {
        self.epoch_start = log_end;
        for (id, follower) in &mut self.followers {
            let caught_up_ms = self.isr.contains(id).then_some(now_ms);
            let FollowerState { broker_epoch, directory, .. } = **follower;
            **follower = FollowerState { caught_up_ms, broker_epoch, directory, ..Default::default() };
        }
    }

    pub fn leader(&self) -> BrokerId {
        self.me
    }

    /// The leader's log end offset when its epoch began.
    pub fn epoch_start(&self) -> Offset {
        self.epoch_start
    }

    /// True if there is no follower, so that everything on the leader's disk is committed.
    pub fn is_only_replica(&self) -> bool {
        self.followers.is_empty()
    }

    /// The ISR that the controller confirmed.
    pub fn isr(&self) -> &[BrokerId] {
        &self.isr
    }

    fn in_maximal_isr(&self, id: BrokerId) -> bool {
        if sabotage::on(sabotage::IsrUnconfirmed) {
            return self
                .proposed
                .as_ref()
                .map_or(self.isr.contains(&id), |next| next.isr.iter().any(|one| one.0 == id));
        }
        self.isr.contains(&id) || self.proposed.iter().any(|next| next.isr.iter().any(|(member, _)| *member == id))
    }

    fn maximal_isr_len(&self) -> usize {
        let joining = self.proposed.iter().flat_map(|next| &next.isr).filter(|(id, _)| !self.isr.contains(id));
        self.isr.len() + joining.count()
    }

    fn min_isr(&self, rules: &IsrRules<'_>) -> usize {
        // Unlike in Kafka, a partition with fewer replicas than the minimum stays writable while it is moved.
        rules.min_isr.min(self.followers.len() + usize::from(!self.is_adding_replica)).max(1)
    }

    /// True if the ISR has `min.insync.replicas` members, so that acks=all can be satisfied.
    pub fn isr_meets_minimum(&self, rules: &IsrRules<'_>) -> bool {
        self.isr.len() >= self.min_isr(rules)
    }

    /// True if everything below the high watermark is on `min.insync.replicas` replicas.
    pub fn is_committed_on_min_isr(&self, rules: &IsrRules<'_>) -> bool {
        self.maximal_isr_len() >= self.min_isr(rules)
    }

    /// Rejects a fetch from a broker that is not a replica, or with a stale broker epoch. `knows_epoch` is true if the
    /// request has this leader's epoch.
    pub fn check_fetch(&self, fetch: &FollowerFetch, knows_epoch: bool) -> Result<(), ErrorCode> {
        let Some(follower) = self.followers.get(&fetch.id) else {
            // The broker knows the epoch, so it may have learnt of its assignment before this leader.
            return Err(if knows_epoch { ErrorCode::UnknownLeaderEpoch } else { ErrorCode::NotLeaderOrFollower });
        };
        let earlier = fetch.broker_epoch >= 0 && follower.broker_epoch.is_some_and(|known| known > fetch.broker_epoch);
        if earlier { Err(ErrorCode::NotLeaderOrFollower) } else { Ok(()) }
    }

    /// Records a fetch that was valid and did not diverge. `log_end` is the leader's. Returns true if the follower's
    /// offset has moved back.
    pub fn note_fetch(&mut self, fetch: &FollowerFetch, log_end: Offset, now_ms: u64) -> bool {
        let is_outside = !self.in_maximal_isr(fetch.id);
        let Some(follower) = self.followers.get_mut(&fetch.id) else { return false };
        let before = follower.offset;
        follower.note(fetch, log_end, now_ms);
        if is_outside && follower.offset < before {
            // It may have emptied its log. The high watermark must not wait for it as if it were about to join the ISR.
            follower.caught_up_ms = None;
        }
        follower.offset < before
    }

    /// Records a follower's sync report that was valid and did not diverge. It takes effect only after a fetch from the
    /// same broker registration in this epoch.
    pub fn record_sync(&mut self, report: &FollowerFetch, log_end: Offset, now_ms: u64) {
        if let Some(follower) = self.followers.get_mut(&report.id)
            && follower.broker_epoch == Some(report.broker_epoch)
            && follower.offset.is_some_and(|known| known < report.offset)
        {
            follower.record_offset(report.offset, log_end, now_ms);
        }
    }

    /// Notes that the session of follower `id` had a request at `fetched_ms`, when the leader's log ended at `log_end`.
    pub fn record_idle_fetch(&mut self, id: BrokerId, log_end: Offset, fetched_ms: u64) {
        if let Some(follower) = self.followers.get_mut(&id).filter(|follower| follower.offset >= Some(log_end)) {
            follower.caught_up_ms = follower.caught_up_ms.max(Some(fetched_ms));
        }
    }

    /// True if follower `id` is in the ISR and has everything up to `log_end`.
    pub fn is_at_log_end(&self, id: BrokerId, log_end: Offset) -> bool {
        self.isr.contains(&id) && self.followers.get(&id).is_some_and(|follower| follower.offset == Some(log_end))
    }

    /// The new high watermark, at least `current`. Of the leader's own log, only what is below `durable_end` counts.
    pub fn high_watermark(
        &self,
        current: Offset,
        durable_end: Offset,
        log_end: Offset,
        rules: &IsrRules<'_>,
    ) -> Offset {
        if !self.isr_meets_minimum(rules) && !sabotage::on(sabotage::BelowMinIsr) {
            return current;
        }
        if sabotage::on(sabotage::HighWatermarkAheadOfIsr) {
            return durable_end.max(current);
        }
        let mut lowest = durable_end;
        for (&id, follower) in &self.followers {
            let counts = self.in_maximal_isr(id)
                // The high watermark also waits for a follower that is about to join, so that it can catch up and join.
                || (follower.offset.is_some()
                    && !follower.is_excluded
                    && follower.is_caught_up(log_end, rules)
                    && self.is_isr_eligible(id, rules));
            if counts {
                lowest = lowest.min(follower.offset.unwrap_or(-1));
            }
        }
        lowest.max(current)
    }

    fn is_isr_eligible(&self, id: BrokerId, rules: &IsrRules<'_>) -> bool {
        let Some(registered) = rules.active.epoch(id) else { return false };
        let known = self.followers.get(&id).and_then(|follower| follower.broker_epoch);
        known.is_none_or(|known| known == registered)
    }

    /// Proposes adding `id` to the ISR, if it is eligible. Returns true if there is a new proposal.
    pub fn propose_expand(&mut self, id: BrokerId, high_watermark: Offset, rules: &IsrRules<'_>) -> bool {
        self.followers.entry(id).and_modify(|follower| follower.is_excluded = false);
        let offset = self.followers.get(&id).and_then(|follower| follower.offset);
        let reached = offset.is_some_and(|offset| offset >= high_watermark && offset >= self.epoch_start)
            || (offset.is_some() && sabotage::on(sabotage::JoinsTooEarly));
        if self.proposed.is_some() || self.isr.contains(&id) || !reached || !self.is_isr_eligible(id, rules) {
            return false;
        }
        // It has all committed records, and is now granted the lag time to fetch the rest. Otherwise it would leave
        // again immediately.
        if let Some(follower) = self.followers.get_mut(&id) {
            follower.caught_up_ms = Some(rules.now_ms);
        }
        let mut next = self.isr.clone();
        next.push(id);
        self.propose(next, rules);
        true
    }

    /// The data directory of follower `id`, if the ISR has `min.insync.replicas` members without it.
    pub(crate) fn directory_if_spare(&self, id: BrokerId, rules: &IsrRules<'_>) -> Option<KafkaUuid> {
        let others = self.isr.iter().filter(|member| **member != id).count();
        self.followers.get(&id).filter(|_| others >= self.min_isr(rules)).map(|follower| follower.directory)
    }

    /// Keeps the high watermark from waiting for follower `id`, which cannot append records. Returns true if this makes
    /// a new proposal, because the follower is in the ISR and is missing records.
    pub(crate) fn propose_shrink_full(&mut self, id: BrokerId, log_end: Offset, rules: &IsrRules<'_>) -> bool {
        let Some(follower) = self.followers.get_mut(&id) else { return false };
        if !self.isr.contains(&id) {
            // The high watermark waits for a follower that is about to join, which this one is not.
            follower.is_excluded = true;
            return false;
        }
        let leaves = self.proposed.is_none() && follower.offset.is_some_and(|offset| offset < log_end);
        if leaves {
            self.propose(self.isr.iter().copied().filter(|member| *member != id).collect(), rules);
        }
        leaves
    }

    /// Proposes an ISR without the followers that have lagged for too long. Returns those followers if there is a new
    /// proposal.
    pub fn propose_shrink(&mut self, log_end: Offset, rules: &IsrRules<'_>) -> Vec<BrokerId> {
        if self.proposed.is_some() {
            return Vec::new();
        }
        let lags =
            |id: &BrokerId| self.followers.get(id).is_some_and(|follower| !follower.is_caught_up(log_end, rules));
        let (leaving, staying): (Vec<BrokerId>, Vec<BrokerId>) = self.isr.iter().copied().partition(lags);
        if !leaving.is_empty() {
            self.propose(staying, rules);
        }
        leaving
    }

    /// If this leader was elected uncleanly, proposes the unchanged ISR: any proposal informs the controller that the
    /// leader has recovered (KIP-704). Returns true if there is a new proposal.
    pub fn propose_recovered(&mut self, rules: &IsrRules<'_>) -> bool {
        let proposes = self.recovering && self.proposed.is_none();
        if proposes {
            self.propose(self.isr.clone(), rules);
        }
        proposes
    }

    fn propose(&mut self, isr: Vec<BrokerId>, rules: &IsrRules<'_>) {
        let epoch_of = |id: BrokerId| match self.followers.get(&id) {
            Some(follower) => follower.broker_epoch.unwrap_or(-1),
            None => rules.active.epoch(id).unwrap_or(-1),
        };
        self.proposals += 1;
        self.proposed = Some(IsrProposal {
            number: self.proposals,
            leader_epoch: self.epoch,
            partition_epoch: self.partition_epoch,
            isr: isr.into_iter().map(|id| (id, epoch_of(id))).collect(),
        });
    }

    /// The in-flight proposal.
    pub fn proposal(&self) -> Option<&IsrProposal> {
        self.proposed.as_ref()
    }

    /// Applies the controller's response to a proposal.
    pub fn apply_response(&mut self, proposal: &IsrProposal, response: &AlterPartitionResult) -> ProposalOutcome {
        if self.proposed.as_ref() != Some(proposal) {
            return ProposalOutcome::Outdated;
        }
        match response {
            Ok(response) if response.leader_epoch != self.epoch || response.partition_epoch < self.partition_epoch => {
                ProposalOutcome::Unknown
            }
            Ok(response) => {
                self.partition_epoch = response.partition_epoch;
                self.isr.clone_from(&response.isr);
                self.recovering = response.recovering;
                self.proposed = None;
                ProposalOutcome::Adopted
            }
            Err(code @ (ErrorCode::OperationNotAttempted | ErrorCode::IneligibleReplica)) => {
                if *code == ErrorCode::IneligibleReplica {
                    self.record_ineligible(proposal);
                }
                self.proposed = None;
                ProposalOutcome::Dropped
            }
            // The controller may have applied it, or has newer state than this leader. The next image will show.
            Err(
                ErrorCode::UnknownTopicOrPartition
                | ErrorCode::UnknownTopicId
                | ErrorCode::FencedLeaderEpoch
                | ErrorCode::InvalidUpdateVersion
                | ErrorCode::InvalidRequest
                | ErrorCode::NewLeaderElected,
            ) => ProposalOutcome::Unknown,
            Err(_) => ProposalOutcome::Retry,
        }
    }

    /// One rejection may be a race with the metadata. After another, the high watermark stops waiting for the follower,
    /// which would otherwise qualify again indefinitely and hold up every write.
    fn record_ineligible(&mut self, proposal: &IsrProposal) {
        for (id, _) in proposal.isr.iter().filter(|(id, _)| !self.isr.contains(id)) {
            let Some(follower) = self.followers.get_mut(id) else { continue };
            if follower.rejected_epoch.replace(proposal.partition_epoch) == Some(proposal.partition_epoch) {
                follower.caught_up_ms = None;
            }
        }
    }

    /// The low watermark: the smallest log start of all active replicas.
    pub fn low_watermark(&self, log_start: Offset, brokers: &ActiveBrokers) -> Offset {
        let active = self.followers.iter().filter(|(id, _)| brokers.contains(**id));
        active
            .map(|(_, follower)| if follower.offset.is_some() { follower.log_start } else { -1 })
            .fold(log_start, Offset::min)
    }

    /// Records an upper bound for the log start offset in the response to a follower's fetch.
    pub fn record_reported_start(&mut self, id: BrokerId, log_start: Offset) {
        self.followers.iter_mut().filter(|(known, _)| **known == id).for_each(|(_, it)| it.reported_start = log_start);
    }

    /// The largest log start that a follower has or is about to have, active or not; `None` until each has fetched in
    /// this epoch.
    pub fn latest_log_start(&self) -> Option<Offset> {
        let start = |follower: &FollowerState| follower.offset.map(|_| follower.log_start.max(follower.reported_start));
        self.followers.iter().try_fold(0, |latest, (_, follower)| Some(start(follower)?.max(latest)))
    }

    /// The follower in `candidates` that can best serve a consumer at `offset`: the one with the highest offset, and on
    /// a tie the one that was caught up most recently (Kafka's `ReplicaView.comparator`). Every follower can read what
    /// is in the tier.
    pub fn best_follower(&self, candidates: &[BrokerId], offset: Offset, is_in_tier: bool) -> Option<BrokerId> {
        let serves = |follower: &FollowerState| {
            follower.offset.is_some_and(|end| end >= offset) && (is_in_tier || follower.log_start <= offset)
        };
        let able = self.followers.iter().filter(|(id, follower)| candidates.contains(id) && serves(follower));
        able.max_by_key(|(id, follower)| (follower.offset, follower.caught_up_ms, **id)).map(|(id, _)| *id)
    }
}

#[cfg(test)]
mod tests;
