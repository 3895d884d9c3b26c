//! One share partition at the leader of its partition. It is loaded from the share coordinator, and then served until
//! another broker becomes the leader or the last member of the group has left.
//!
//! Invariants: at most one write to the share coordinator is in flight; an acknowledgement gets its response when a
//! write that includes its change has succeeded or failed. The mutex is never held across an await.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::groups::ShareGroups;
use ottla_base::error::ErrorCode;
use ottla_base::ids::LeaderEpoch;
use ottla_base::sabotage;
use ottla_coordinator::share::{SharePartitionKey, WriteShareState};
use ottla_partitions::share::{
    Acknowledgement, AcquireRequest, Acquired, ChangeId, DeadLetterRange, DeliveryEvents, DeliveryLimits, NextRead,
    ShareBackoff, SharePartition, SharePartitionMetrics,
};
use ottla_partitions::{FetchWait, FetchWaits, Partition};

/// The outcome of writing an acknowledgement.
type Written = Result<(), ErrorCode>;

/// A share partition on this broker.
pub struct HostedSharePartition {
    pub key: SharePartitionKey,
    pub partition: Arc<Partition>,
    /// The epoch in which this broker leads the partition.
    pub leader_epoch: LeaderEpoch,
    pub letters: Arc<DeadLetterCounts>,
    state: Mutex<HostedState>,
    /// Wakes the task that waits for deadlines, because there is an earlier one.
    earlier_deadline: Notify,
}

/// Counters of the records copied to a group's dead-letter topic. They are kept as long as this broker hosts one of the
/// group's share partitions.
#[derive(Default, Debug)]
pub struct DeadLetterCounts {
    pub records: AtomicU64,
    /// Requests to the leaders of the topic.
    pub requests: AtomicU64,
    pub failed_requests: AtomicU64,
}

struct HostedState {
    phase: DeliveryPhase,
    /// The group's limits at the time of the latest fetch.
    limits: DeliveryLimits,
    /// Fetches that wait for records.
    fetches: FetchWaits,
    /// Acknowledgements that wait until their change is written; no more than there are requests in flight.
    changes: Vec<(ChangeId, oneshot::Sender<Written>)>,
    /// The deadline of the task that waits for the end of locks and back-offs, if there is one.
    watched_until_ms: Option<u64>,
    /// The last member has left.
    is_abandoned: bool,
    /// True while a task is copying records to the dead-letter topic.
    is_copying: bool,
}

enum DeliveryPhase {
    Loading,
    Serving {
        records: Box<SharePartition>,
        state_epoch: i32,
    },
    /// Closed with this error. The next fetch loads the share partition again.
    Closed(ErrorCode),
}

impl HostedState {
    fn records(&mut self) -> Option<&mut SharePartition> {
        match &mut self.phase {
            DeliveryPhase::Serving { records, .. } => Some(records),
            DeliveryPhase::Loading | DeliveryPhase::Closed(_) => None,
        }
    }

    fn close(&mut self, code: ErrorCode) {
        self.phase = DeliveryPhase::Closed(code);
        self.changes.clear();
        self.fetches.wake();
    }
}

impl HostedSharePartition {
    /// A share partition that is being loaded.
    pub fn new(
        key: SharePartitionKey,
        (partition, leader_epoch): (Arc<Partition>, LeaderEpoch),
        letters: Arc<DeadLetterCounts>,
        limits: DeliveryLimits,
    ) -> HostedSharePartition {
        let state = HostedState {
            phase: DeliveryPhase::Loading,
            limits,
            fetches: FetchWaits::default(),
            changes: Vec::new(),
            watched_until_ms: None,
            is_abandoned: false,
            is_copying: false,
        };
        HostedSharePartition {
            key,
            partition,
            leader_epoch,
            letters,
            state: Mutex::new(state),
            earlier_deadline: Notify::new(),
        }
    }

    /// Completes loading: starts serving with the loaded state and its state epoch, or closes with the error.
    pub fn loaded(self: &Arc<Self>, groups: &Arc<ShareGroups>, loaded: Result<(SharePartition, i32), ErrorCode>) {
        {
            let mut state = self.state.lock();
            match loaded {
                Ok((records, state_epoch)) => {
                    state.phase = DeliveryPhase::Serving { records: Box::new(records), state_epoch }
                }
                Err(code) => state.close(code),
            }
            state.fetches.wake();
        }
        self.watch_deadlines(groups);
        self.write(groups);
        self.copy_dead_letters(groups);
        self.close_if_abandoned(groups);
    }

    /// The values for metrics; `None` while the share partition is not being served.
    pub fn figures(&self) -> Option<SharePartitionMetrics> {
        self.state.lock().records().map(|records| records.figures())
    }

    /// The records that wait for the end of their back-off; `None` while it is not served.
    pub(super) fn waiting(&self) -> Option<i64> {
        self.state.lock().records().map(|records| ShareBackoff::waiting(records))
    }

    pub(super) fn set_backoff(&self, backoff: ShareBackoff) {
        self.state.lock().records().into_iter().for_each(|records| backoff.apply(records));
    }

    /// Closes the share partition, so that all further requests are rejected.
    pub fn close(&self, code: ErrorCode) {
        self.state.lock().close(code);
    }

    /// Clears the abandoned flag for a newly arrived member. True if the share partition is still usable.
    pub fn reopen(&self) -> bool {
        let mut state = self.state.lock();
        state.is_abandoned = false;
        !matches!(state.phase, DeliveryPhase::Closed(_))
    }

    /// Wakes a fetch once, when there may be records for it.
    pub fn watch(&self, wait: &Arc<FetchWait>) {
        self.state.lock().fetches.register(wait);
        self.partition.watch(wait);
    }

    /// Where to read the next records; `None` if there are none now.
    pub fn next_read(&self, limits: &DeliveryLimits) -> Result<Option<NextRead>, ErrorCode> {
        let log_start = self.partition.offsets()?.log_start;
        if self.partition.leader_epoch() != Some(self.leader_epoch) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let mut state = self.state.lock();
        state.limits = *limits;
        match &mut state.phase {
            DeliveryPhase::Loading => Ok(None),
            DeliveryPhase::Closed(code) => Err(*code),
            DeliveryPhase::Serving { records, .. } => {
                records.follow_log_start(log_start);
                Ok(records.next_read(limits))
            }
        }
    }

    /// Acquires records that were read, on behalf of a member.
    pub fn acquire(self: &Arc<Self>, groups: &Arc<ShareGroups>, requested: &AcquireRequest<'_>) -> Acquired {
        let now_ms = groups.elapsed_ms();
        let acquired = {
            let mut state = self.state.lock();
            let limits = state.limits;
            let nothing = Acquired::default;
            state.records().map_or_else(nothing, |records| records.acquire(requested, &limits, now_ms))
        };
        self.report_events(groups);
        self.watch_deadlines(groups);
        // Acquiring may have skipped offsets that hold no records for the group, and that is written too.
        self.write(groups);
        acquired
    }

    /// Applies a member's acknowledgements. The receiver, if there is one, gets the outcome of the write.
    pub fn acknowledge(
        self: &Arc<Self>,
        groups: &Arc<ShareGroups>,
        member: &str,
        acknowledgements: &[Acknowledgement],
    ) -> Result<Option<oneshot::Receiver<Written>>, ErrorCode> {
        let now_ms = groups.elapsed_ms();
        let written = {
            let mut state = self.state.lock();
            let limits = state.limits;
            let records = state.records().ok_or(ErrorCode::NotLeaderOrFollower)?;
            let Some(change) = records.acknowledge(member, acknowledgements, &limits, now_ms)? else { return Ok(None) };
            let (reply, written) = oneshot::channel();
            state.changes.push((change, reply));
            written
        };
        if sabotage::on(sabotage::AcknowledgedEarly) {
            return Ok(None);
        }
        self.write(groups);
        Ok(Some(written))
    }

    /// Frees the records of a member that has left.
    pub fn release(self: &Arc<Self>, groups: &Arc<ShareGroups>, member: &str) {
        self.free(groups, |records, limits| records.release(member, limits));
    }

    fn free(
        self: &Arc<Self>,
        groups: &Arc<ShareGroups>,
        free: impl FnOnce(&mut SharePartition, &DeliveryLimits) -> bool,
    ) {
        {
            let mut state = self.state.lock();
            let limits = state.limits;
            if !state.records().is_some_and(|records| free(records, &limits)) {
                return;
            }
            state.fetches.wake();
        }
        self.report_events(groups);
        self.write(groups);
    }

    fn report_events(&self, groups: &ShareGroups) {
        let Some(events) = self.state.lock().records().map(DeliveryEvents::take) else { return };
        groups.counters.note(&groups.env, &self.key, self.partition.topic(), events);
        if let Some(counts) = groups.dead_letters.without_feature(self, events.rejected + events.discarded) {
            groups.counters.add(&self.key, self.partition.topic(), counts);
        }
    }

    /// Closes the share partition once everything is written, after the last member of the group has left. The state
    /// for a new member is then read from the share coordinator, where the offsets of a group without members may be
    /// altered.
    pub fn abandon(self: &Arc<Self>, groups: &Arc<ShareGroups>) {
        self.state.lock().is_abandoned = true;
        self.close_if_abandoned(groups);
    }

    fn close_if_abandoned(self: &Arc<Self>, groups: &Arc<ShareGroups>) {
        {
            let mut state = self.state.lock();
            let is_busy = state.is_copying || state.records().is_none_or(|records| records.is_being_written());
            if !state.is_abandoned || is_busy {
                return;
            }
            if let Some(waits) = state.records().and_then(|records| ShareBackoff::waits(records)) {
                groups.suspended.keep(&self.key, self.leader_epoch, waits);
            }
            state.close(ErrorCode::NotLeaderOrFollower);
        }
        groups.remove_closed(self);
    }

    /// Writes the pending changes, unless a write is in flight, in which case they are written after it.
    fn write(self: &Arc<Self>, groups: &Arc<ShareGroups>) {
        let Some(first) = self.next_write() else { return };
        let hosted = Arc::clone(self);
        let of_task = Arc::clone(groups);
        groups.env.spawn(async move {
            let mut next = Some(first);
            while let Some(write) = next {
                let outcome = of_task.persister.ask(vec![write]).await.pop();
                next = hosted.written(&of_task, outcome.unwrap_or(Err(ErrorCode::UnknownServerError)));
                hosted.report_events(&of_task);
                hosted.watch_deadlines(&of_task);
                hosted.copy_dead_letters(&of_task);
            }
            hosted.close_if_abandoned(&of_task);
        });
    }

    fn next_write(&self) -> Option<WriteShareState> {
        let mut state = self.state.lock();
        let DeliveryPhase::Serving { records, state_epoch } = &mut state.phase else { return None };
        let changes = records.begin_write()?;
        Some(WriteShareState {
            key: self.key.clone(),
            state_epoch: *state_epoch,
            leader_epoch: self.leader_epoch,
            start: changes.start,
            complete_count: changes.complete_count,
            batches: changes.batches,
        })
    }

    /// Responds to the acknowledgements that were written. Returns the next write.
    fn written(&self, groups: &ShareGroups, outcome: Written) -> Option<WriteShareState> {
        let now_ms = groups.elapsed_ms();
        {
            let mut state = self.state.lock();
            let limits = state.limits;
            let last = state.records()?.written(outcome.is_ok(), &limits, now_ms);
            let response = outcome.map_err(code_for_members);
            for (_, reply) in state.changes.extract_if(.., |(change, _)| *change <= last) {
                // The member may have disconnected.
                let _ = reply.send(response);
            }
            state.fetches.wake();
            if let Err(code) = outcome {
                tracing::info!(share_partition = %self.key, %code, "cannot write share partition state");
                if is_fenced(code) {
                    state.close(ErrorCode::NotLeaderOrFollower);
                }
                if state.changes.is_empty() {
                    // What is left is written with the next change.
                    return None;
                }
            }
        }
        self.next_write()
    }

    /// Starts a task that copies rejected records and those delivered too often to the dead-letter topic.
    fn copy_dead_letters(self: &Arc<Self>, groups: &Arc<ShareGroups>) {
        let Some(first) = self.dead_letters(true) else { return };
        let hosted = Arc::clone(self);
        let of_task = Arc::clone(groups);
        groups.env.spawn(async move {
            let mut next = Some(first);
            while let Some(letters) = next {
                let counts = of_task.dead_letters.copy(&hosted, &letters).await;
                of_task.counters.add(&hosted.key, hosted.partition.topic(), counts);
                if let Some(records) = hosted.state.lock().records() {
                    records.bury(&letters);
                }
                hosted.write(&of_task);
                next = hosted.dead_letters(false);
            }
            hosted.close_if_abandoned(&of_task);
        });
    }

    /// The records to copy next. Only one task copies: with `is_first` the result is `None` if that task runs already.
    fn dead_letters(&self, is_first: bool) -> Option<Vec<DeadLetterRange>> {
        let mut state = self.state.lock();
        if is_first && state.is_copying {
            return None;
        }
        let letters = state.records().map(|records| records.dead_letters()).filter(|letters| !letters.is_empty());
        state.is_copying = letters.is_some();
        letters
    }

    /// Ensures that a task releases records when their locks or back-offs expire, for as long as there are any.
    fn watch_deadlines(self: &Arc<Self>, groups: &Arc<ShareGroups>) {
        {
            let mut state = self.state.lock();
            let Some(deadline_ms) = state.records().and_then(|records| records.deadline_ms()) else { return };
            let watched_until_ms = state.watched_until_ms;
            state.watched_until_ms = Some(watched_until_ms.map_or(deadline_ms, |until_ms| until_ms.min(deadline_ms)));
            match watched_until_ms {
                Some(until_ms) if deadline_ms < until_ms => return self.earlier_deadline.notify_one(),
                Some(_) => return,
                None => {}
            }
        }
        let hosted = Arc::clone(self);
        let of_task = Arc::clone(groups);
        groups.env.spawn(async move {
            while let Some(deadline_ms) = hosted.next_deadline_ms() {
                let left = of_task.instant_at(deadline_ms).saturating_duration_since(of_task.env.now());
                of_task.env.timeout(left, hosted.earlier_deadline.notified()).await;
                let now_ms = of_task.elapsed_ms();
                hosted.free(&of_task, |records, limits| records.expire(limits, now_ms));
            }
        });
    }

    fn next_deadline_ms(&self) -> Option<u64> {
        let mut state = self.state.lock();
        let deadline_ms = state.records().and_then(|records| records.deadline_ms());
        state.watched_until_ms = deadline_ms;
        deadline_ms
    }
}

/// True if this broker may no longer write a share partition: a newer leader has read its state, or the group
/// coordinator has reinitialized or deleted it.
fn is_fenced(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::FencedLeaderEpoch
            | ErrorCode::FencedStateEpoch
            | ErrorCode::GroupIdNotFound
            | ErrorCode::InvalidRequest
            | ErrorCode::UnknownTopicOrPartition
    )
}

/// Maps a share coordinator error to the code that group members expect.
pub fn code_for_members(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator
        | ErrorCode::NetworkException
        | ErrorCode::RequestTimedOut => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::FencedLeaderEpoch | ErrorCode::FencedStateEpoch => ErrorCode::NotLeaderOrFollower,
        ErrorCode::GroupIdNotFound | ErrorCode::UnknownTopicOrPartition => code,
        _ => ErrorCode::UnknownServerError,
    }
}
