//! The in-flight records of one partition for the consumers of one share group.
//!
//! ```text
//!  log      … delivered │ under way: available, acquired, acknowledged, archived │ not looked at yet …
//!                     start                                                     end
//! ```
//!
//! A consumer's acknowledgements take effect once the share coordinator has written them. Only one write is in flight
//! at a time, and it carries all changes so far. When a lock expires or a consumer leaves, the records are released
//! immediately; their delivery count is written later, and may be lost.
//!
//! In a group with a dead-letter topic, discarded records first enter the archiving state. Once that state is written,
//! they are copied to the topic, and then archived.
//!
//! Invariants: every offset from start to end has a state. A record is acquired by at most one consumer, and has a lock
//! only while it is acquired. Records before the start are permanently finished. New records are acquired only while
//! `end − start` is below the group's limit, except with `backoff`. Pure: time is an argument, in milliseconds from an
//! arbitrary origin.

use std::sync::Arc;

use super::backoff::{BackoffState, BackoffWaits, FINISHED_COUNT, ShareBackoff, WAITING_MAX};
use super::requests::{
    AcknowledgeType, Acknowledgement, AcquireRequest, Acquired, AcquiredRange, DeadLetterRange, DeliveryLimits,
    NextRead, ShareDiscardReason,
};
use ottla_base::delivery::{DeliveryBatch, DeliveryState};
use ottla_base::error::ErrorCode;
use ottla_base::ids::Offset;
use ottla_base::sabotage;
use ottla_base::spans::Spans;

/// Identifies the change that an acknowledgement makes. Ids are assigned in order.
pub type ChangeId = u64;

/// The state of a range of consecutive records.
#[derive(Clone, PartialEq, Eq, Debug)]
struct InFlightRecordState {
    state: DeliveryState,
    /// The delivery count.
    count: i16,
    /// The number of records in their first delivery, including themselves.
    first_delivery_size: i64,
    lock: Option<RecordLock>,
    /// The state that they enter once this change is written. Until then, nothing else happens to them.
    next: Option<(ChangeId, DeliveryState)>,
    /// How many writes had begun when the state changed; `None` once it is written.
    unwritten: Option<u64>,
    /// Why they are discarded, if they are or will be.
    reason: Option<ShareDiscardReason>,
    /// They are available, but are not delivered before this time.
    waits_until_ms: Option<u64>,
}

/// The offsets from `first` to `last`, both included.
#[derive(Clone, Copy)]
struct InclusiveOffsets {
    first: Offset,
    last: Offset,
}

/// Which member holds the records, and until when.
#[derive(Clone, PartialEq, Eq, Debug)]
struct RecordLock {
    member: Arc<str>,
    until_ms: u64,
}

/// The state changes for the share coordinator to write.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeliveryChanges {
    pub start: Offset,
    /// The number of finished records after the start offset.
    pub complete_count: i32,
    pub batches: Vec<DeliveryBatch>,
}

/// The metrics of a share partition. Counters start when it is loaded.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct SharePartitionMetrics {
    /// In-flight records: from the first that is not finished to the last that was delivered.
    pub under_way: i64,
    /// Records that consumers currently hold.
    pub locked: i64,
    /// Records delivered to consumers, counting each redelivery.
    pub delivered: i64,
    /// Records that were discarded because they were rejected or reached the delivery limit.
    pub given_up: i64,
    /// Records whose lock expired before their consumer acknowledged them.
    pub expired: i64,
}

/// What has happened to records since [`DeliveryEvents::take`] was last called.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct DeliveryEvents {
    /// Records whose lock expired.
    pub expired: i64,
    /// Records that were redelivered.
    pub redelivered: i64,
    /// Records that reached the delivery limit.
    pub discarded: i64,
    /// Records that a consumer rejected.
    pub rejected: i64,
}

/// A share partition, while one broker leads the partition.
#[derive(Clone, Debug)]
pub struct SharePartition {
    /// Every offset of `start..end`.
    records: Spans<InFlightRecordState>,
    start: Offset,
    end: Offset,
    /// No record before this offset is available.
    available_from: Offset,
    /// No lock expires before this time.
    locked_until_ms: u64,
    last_change: ChangeId,
    /// The number of writes that have begun.
    writes: u64,
    /// The last change in the in-flight write, and the start offset that is written with it.
    writing: Option<(ChangeId, Offset)>,
    written_start: Offset,
    /// The counters. The gauges are computed on demand.
    counts: SharePartitionMetrics,
    events: DeliveryEvents,
    backoff: BackoffState,
}

impl SharePartition {
    /// Loads a share partition that begins at `start`, with the share coordinator's state of the records from there on.
    /// Records that an earlier leader delivered, but that were not acknowledged, count as available. `written_start` is
    /// the start offset that the coordinator has. `None` if the batches contradict each other.
    pub fn load(start: Offset, batches: &[DeliveryBatch], written_start: Offset) -> Option<SharePartition> {
        let mut records = Spans::default();
        let mut end = start;
        for batch in batches {
            if batch.first < end || batch.last < batch.first {
                return None;
            }
            records.set(end, batch.first - 1, &InFlightRecordState::new(DeliveryState::Available, 0));
            let state = match batch.state {
                DeliveryState::Acquired => DeliveryState::Available,
                state => state,
            };
            let first_delivery_size = batch.last - batch.first + 1;
            records.set(
                batch.first,
                batch.last,
                &InFlightRecordState { first_delivery_size, ..InFlightRecordState::new(state, batch.count) },
            );
            end = batch.last + 1;
        }
        let mut loaded = SharePartition {
            records,
            start,
            end,
            available_from: start,
            locked_until_ms: u64::MAX,
            last_change: 0,
            writes: 0,
            writing: None,
            written_start,
            counts: SharePartitionMetrics::default(),
            events: DeliveryEvents::default(),
            backoff: BackoffState::default(),
        };
        loaded.advance_start();
        Some(loaded)
    }

    /// The offset of the first record that is not finished.
    pub fn start(&self) -> Offset {
        self.start
    }

    /// The current metric values.
    pub fn figures(&self) -> SharePartitionMetrics {
        let held = self.records.iter().filter(|(_, _, known)| known.lock.is_some());
        let locked = held.map(|(first, last, _)| last - first + 1).sum();
        SharePartitionMetrics { under_way: self.end - self.start, locked, ..self.counts }
    }

    /// Where to read records for the next consumer; `None` if there are none, or too many are in flight.
    pub fn next_read(&mut self, limits: &DeliveryLimits) -> Option<NextRead> {
        let free = self.records.within(self.available_from, self.end - 1).find(|(_, _, known)| known.is_free());
        self.available_from = free.map_or(self.end, |(first, _, _)| first);
        let has_room = self.has_room(Offset::MAX, limits);
        let is_known = self.available_from < self.end;
        let until = if has_room { Offset::MAX } else { self.end };
        (is_known || has_room).then_some(NextRead { from: self.available_from, until })
    }

    /// Acquires, for a consumer, those of the records read that are still available. Other consumers may have acquired
    /// some first.
    pub fn acquire(&mut self, requested: &AcquireRequest<'_>, limits: &DeliveryLimits, now_ms: u64) -> Acquired {
        let mut acquired = Acquired { has_more: true, ..Acquired::default() };
        let mut next = requested.read.from.max(self.start);
        let end_before = self.end;
        for batch in requested.batches.iter().filter(|batch| batch.last >= requested.read.from) {
            if batch.last < next {
                continue;
            }
            // The log has no records at the offsets that the read skipped.
            self.give_up(InclusiveOffsets { first: next, last: batch.first - 1 }, requested.read.until, limits);
            let range = InclusiveOffsets { first: next.max(batch.first), last: batch.last };
            if batch.is_deliverable {
                self.acquire_batch(range, requested, limits, now_ms, &mut acquired);
            } else {
                self.give_up(range, requested.read.until, limits);
            }
            next = batch.last + 1;
            if !acquired.has_more || self.end < next {
                break;
            }
        }
        acquired.has_more &= acquired.suspects_left.is_none();
        let first_delivery_size = self.end - end_before;
        self.records.change(end_before, self.end - 1, |known| {
            Some(InFlightRecordState { first_delivery_size, ..known?.clone() })
        });
        self.advance_start();
        acquired
    }

    /// Acquires the available records of one log batch for a consumer.
    fn acquire_batch(
        &mut self,
        InclusiveOffsets { first, last }: InclusiveOffsets,
        requested: &AcquireRequest<'_>,
        limits: &DeliveryLimits,
        now_ms: u64,
        acquired: &mut Acquired,
    ) {
        let known = self.records.within(first, last.min(self.end - 1)).filter(|(_, _, known)| known.is_free());
        let mut parts: Vec<_> =
            known.map(|(first, last, known)| (first, last, known.count, known.first_delivery_size)).collect();
        if self.has_room(requested.read.until, limits) && (first..=last).contains(&self.end) {
            parts.push((self.end, last, 0, 0));
        }
        let records =
            |acquired: &Acquired| acquired.ranges.iter().map(|range| range.last - range.first + 1).sum::<i64>();
        for (first, last, count, first_delivery_size) in parts {
            let left = requested.records_max - records(acquired);
            // Records that may make the consumer fail are delivered separately from others. The higher their delivery
            // count, the fewer of them are delivered together.
            let most = match limits.suspects_max(count, first_delivery_size) {
                Some(most) if acquired.ranges.is_empty() => *acquired.suspects_left.insert(most),
                Some(1) => 0,
                Some(_) => acquired.suspects_left.unwrap_or(0),
                None if acquired.suspects_left.is_some() => 0,
                None if requested.is_strict => left,
                None => i64::MAX,
            };
            let most = if acquired.suspects_left.is_some() { most.min(left) } else { most };
            if most <= 0 {
                acquired.has_more = false;
                return;
            }
            let last = last.min(first.saturating_add(most - 1));
            self.lock(InclusiveOffsets { first, last }, requested.member, now_ms.saturating_add(limits.lock_ms));
            self.events.redelivered += if count > 0 { last - first + 1 } else { 0 };
            acquired.push(AcquiredRange { first, last, count: count.saturating_add(1) });
            if let Some(suspects_left) = &mut acquired.suspects_left {
                *suspects_left -= last - first + 1;
            }
        }
        acquired.has_more = records(acquired) < requested.records_max;
    }

    fn lock(&mut self, InclusiveOffsets { first, last }: InclusiveOffsets, member: &Arc<str>, until_ms: u64) {
        let lock = Some(RecordLock { member: member.clone(), until_ms });
        self.records.change(first, last, |known| {
            let (before, first_delivery_size) = known.map_or((0, 0), |known| (known.count, known.first_delivery_size));
            let count = if sabotage::on(sabotage::DeliveriesUncounted) { 1 } else { before.saturating_add(1) };
            Some(InFlightRecordState {
                first_delivery_size,
                lock: lock.clone(),
                ..InFlightRecordState::new(DeliveryState::Acquired, count)
            })
        });
        self.end = self.end.max(last + 1);
        self.counts.delivered += last - first + 1;
        self.locked_until_ms = self.locked_until_ms.min(until_ms);
    }

    fn has_room(&self, until: Offset, limits: &DeliveryLimits) -> bool {
        let BackoffState { waiting, finished, .. } = self.backoff;
        self.end < until && self.end - self.start - waiting - finished < limits.locks_max && waiting < WAITING_MAX
    }

    /// Archives offsets that have no record for this group.
    fn give_up(&mut self, InclusiveOffsets { first, last }: InclusiveOffsets, until: Offset, limits: &DeliveryLimits) {
        let last = if self.has_room(until, limits) { last } else { last.min(self.end - 1) };
        if first > last || first > self.end {
            return;
        }
        let unwritten = Some(self.writes);
        let archived =
            |count| InFlightRecordState { unwritten, ..InFlightRecordState::new(DeliveryState::Archived, count) };
        self.records.change(first, last, |known| match known {
            None => Some(archived(0)),
            Some(known) if known.is_free() => Some(archived(known.count)),
            Some(known) => Some(known.clone()),
        });
        self.end = self.end.max(last + 1);
    }

    /// Applies a consumer's acknowledgements: either all of them, or none with an error. Returns the change that has to
    /// be written before they take effect, if there is one.
    pub fn acknowledge(
        &mut self,
        member: &str,
        acknowledged: &[Acknowledgement],
        limits: &DeliveryLimits,
        now_ms: u64,
    ) -> Result<Option<ChangeId>, ErrorCode> {
        // Records before the start offset are finished, whatever the consumer acknowledges.
        let relevant = acknowledged.iter().filter(|said| said.last >= self.start);
        let relevant: Vec<_> = relevant.map(|said| (said.first.max(self.start), said.last, said.says)).collect();
        for (first, last, says) in &relevant {
            if *last >= self.end {
                return Err(ErrorCode::InvalidRequest);
            }
            let are_held = self.records.within(*first, *last).all(|(_, _, known)| known.is_held_by(member));
            if !are_held || (*says == AcknowledgeType::Renew && !limits.renews) {
                return Err(ErrorCode::InvalidRecordState);
            }
        }
        let change = self.last_change + 1;
        let mut has_change = false;
        for (first, last, says) in relevant {
            has_change |= says != AcknowledgeType::Renew;
            self.records.change(first, last, |known| {
                let mut known = known?.clone();
                let (next, reason) = match says {
                    AcknowledgeType::Accept => (DeliveryState::Acknowledged, None),
                    AcknowledgeType::Gap => (DeliveryState::Archived, None),
                    AcknowledgeType::Reject => (limits.state_on_discard(), Some(ShareDiscardReason::Rejected)),
                    AcknowledgeType::Release => {
                        (known.state_on_release(limits), Some(ShareDiscardReason::DeliveredTooOften))
                    }
                    AcknowledgeType::Renew => {
                        known.lock.as_mut()?.until_ms = now_ms.saturating_add(limits.lock_ms);
                        return Some(known);
                    }
                };
                known.next = Some((change, next));
                known.reason = reason;
                Some(known)
            });
        }
        if has_change {
            self.last_change = change;
        }
        Ok(has_change.then_some(change))
    }

    /// Releases the records of a consumer that has left. Returns true if it held any.
    pub fn release(&mut self, member: &str, limits: &DeliveryLimits) -> bool {
        self.free(limits, None, |lock| *lock.member == *member) > 0
    }

    /// Releases the records whose lock or back-off has expired. Returns true if there are any.
    pub fn expire(&mut self, limits: &DeliveryLimits, now_ms: u64) -> bool {
        let has_waited = self.expire_backoffs(now_ms);
        if now_ms < self.locked_until_ms {
            return has_waited;
        }
        let freed = self.free(limits, Some(now_ms), |lock| lock.until_ms <= now_ms);
        self.counts.expired += freed;
        self.events.expired += freed;
        let settled = self.records.iter().filter(|(_, _, known)| known.next.is_none());
        let ends = settled.filter_map(|(_, _, known)| Some(known.lock.as_ref()?.until_ms));
        self.locked_until_ms = ends.min().unwrap_or(u64::MAX);
        freed > 0 || has_waited
    }

    /// When to call [`SharePartition::expire`] next; `None` while no record is locked or waiting.
    pub fn deadline_ms(&self) -> Option<u64> {
        (self.locked_until_ms < u64::MAX).then_some(self.locked_until_ms).into_iter().chain(self.backoff.next_ms).min()
    }

    /// Releases records, and returns how many became available or were discarded. If `waits_from_ms` is given, their
    /// back-off begins then.
    fn free(&mut self, limits: &DeliveryLimits, waits_from_ms: Option<u64>, ends: impl Fn(&RecordLock) -> bool) -> i64 {
        let is_freed = |known: &InFlightRecordState| known.next.is_none() && known.lock.as_ref().is_some_and(&ends);
        let freed = self.ranges(is_freed);
        let unwritten = Some(self.writes);
        let mut count = 0;
        let backoff = self.backoff.rule;
        for (first, last) in freed {
            let mut is_free = true;
            self.records.change(first, last, |known| {
                let known = known?;
                let freed = known.with(known.state_on_release(limits));
                is_free = freed.is_free();
                let freed = backoff.delay(freed, waits_from_ms);
                Some(InFlightRecordState {
                    unwritten,
                    ..freed.with_reason(Some(ShareDiscardReason::DeliveredTooOften))
                })
            });
            count += last - first + 1;
            let discarded = if is_free { 0 } else { last - first + 1 };
            self.counts.given_up += discarded;
            self.events.discarded += discarded;
            self.available_from = self.available_from.min(first);
        }
        self.advance_start();
        count
    }

    /// Everything that has to be written, unless a write is in flight. The caller must call [`SharePartition::written`]
    /// afterwards.
    pub fn begin_write(&mut self) -> Option<DeliveryChanges> {
        if self.writing.is_some() {
            return None;
        }
        let mut changes = DeliveryChanges { start: self.start, complete_count: 0, batches: Vec::new() };
        let mut complete: i64 = 0;
        for (first, last, known) in self.records.iter() {
            let state = known.next.map_or(known.state, |(_, next)| next);
            if state.is_final() && first == changes.start {
                changes.start = last + 1;
                continue;
            }
            complete += if state.is_final() { last - first + 1 } else { 0 };
            if known.next.is_some() || known.unwritten.is_some() {
                let is_merged = state.is_final() && self.backoff.rule.is_enabled();
                let (state, count) =
                    if is_merged { (DeliveryState::Acknowledged, FINISHED_COUNT) } else { (state, known.count) };
                changes.push(DeliveryBatch { first, last, state, count });
            }
        }
        changes.complete_count = i32::try_from(complete).unwrap_or(i32::MAX);
        if changes.batches.is_empty() && changes.start <= self.written_start {
            return None;
        }
        self.writes += 1;
        self.writing = Some((self.last_change, changes.start));
        Some(changes)
    }

    /// True between [`SharePartition::begin_write`] and [`SharePartition::written`].
    pub fn is_being_written(&self) -> bool {
        self.writing.is_some()
    }

    /// Completes the write, which has either succeeded, or failed and may or may not have taken effect. Returns the
    /// last change that was part of it. After a failure, the consumers hold their records as before, until their locks
    /// expire.
    pub fn written(&mut self, has_succeeded: bool, limits: &DeliveryLimits, now_ms: u64) -> ChangeId {
        let Some((change, start)) = self.writing.take() else { return 0 };
        for (first, last) in self.ranges(|known| known.next.is_some_and(|(id, _)| id <= change)) {
            let mut given_up = None;
            let backoff = self.backoff.rule;
            self.records.change(first, last, |known| {
                let known = known?;
                Some(match known.next {
                    Some((_, state)) if has_succeeded => {
                        given_up = known.reason.filter(|_| state != DeliveryState::Available);
                        backoff.delay(known.with(state).with_reason(known.reason), Some(now_ms))
                    }
                    _ => InFlightRecordState { next: None, ..known.clone() },
                })
            });
            self.counts.given_up += if given_up.is_some() { last - first + 1 } else { 0 };
            match given_up {
                Some(ShareDiscardReason::DeliveredTooOften) => self.events.discarded += last - first + 1,
                Some(ShareDiscardReason::Rejected) => self.events.rejected += last - first + 1,
                None => {}
            }
            self.available_from = self.available_from.min(first);
        }
        if has_succeeded {
            let writes = self.writes;
            for (first, last) in self.ranges(|known| known.unwritten.is_some_and(|before| before < writes)) {
                self.records
                    .change(first, last, |known| Some(InFlightRecordState { unwritten: None, ..known?.clone() }));
            }
            self.written_start = self.written_start.max(start);
        } else {
            self.locked_until_ms = 0;
            self.expire(limits, now_ms);
        }
        self.advance_start();
        change
    }

    /// The records to copy to the dead-letter topic: those that the share coordinator has stored as discarded.
    pub fn dead_letters(&self) -> Vec<DeadLetterRange> {
        let are_dead =
            |known: &InFlightRecordState| known.state == DeliveryState::Archiving && known.unwritten.is_none();
        let dead = self.records.iter().filter(|(_, _, known)| are_dead(known));
        dead.map(|(first, last, known)| DeadLetterRange { first, last, count: known.count, reason: known.reason })
            .collect()
    }

    /// Archives these dead-letter records, once they have been copied or cannot be copied.
    pub fn bury(&mut self, letters: &[DeadLetterRange]) {
        let unwritten = Some(self.writes);
        for DeadLetterRange { first, last, .. } in letters {
            self.records.change(*first, *last, |known| {
                let known = known?;
                Some(match known.state {
                    DeliveryState::Archiving => InFlightRecordState {
                        unwritten,
                        ..InFlightRecordState::new(DeliveryState::Archived, known.count)
                    },
                    _ => known.clone(),
                })
            });
        }
        self.advance_start();
    }

    /// The log now starts at `log_start`: earlier records count as finished.
    pub fn follow_log_start(&mut self, log_start: Offset) {
        if log_start > self.start {
            self.records.cut_before(log_start);
            self.start = log_start;
            self.end = self.end.max(log_start);
            self.advance_start();
        }
    }

    /// Advances the start offset past finished records.
    fn advance_start(&mut self) {
        let is_done = |known: &InFlightRecordState| known.state.is_final();
        let done = self.records.iter().take_while(|(_, _, known)| is_done(known)).last();
        if let Some(start) = done.map(|(_, last, _)| last + 1) {
            self.records.cut_before(start);
            self.start = start;
        }
        self.available_from = self.available_from.max(self.start);
        self.count_waiting();
    }

    fn ranges(&self, wanted: impl Fn(&InFlightRecordState) -> bool) -> Vec<(Offset, Offset)> {
        let wanted = self.records.iter().filter(|(_, _, known)| wanted(known));
        wanted.map(|(first, last, _)| (first, last)).collect()
    }
}

impl DeliveryEvents {
    /// The events of a share partition since the last call.
    pub fn take(partition: &mut SharePartition) -> DeliveryEvents {
        std::mem::take(&mut partition.events)
    }
}

impl InFlightRecordState {
    fn new(state: DeliveryState, count: i16) -> InFlightRecordState {
        InFlightRecordState {
            state,
            count,
            first_delivery_size: 0,
            lock: None,
            next: None,
            unwritten: None,
            reason: None,
            waits_until_ms: None,
        }
    }

    /// The same records in another state, with no lock or pending change.
    fn with(&self, state: DeliveryState) -> InFlightRecordState {
        InFlightRecordState {
            first_delivery_size: self.first_delivery_size,
            ..InFlightRecordState::new(state, self.count)
        }
    }

    /// Sets the reason, which is kept only while a dead-letter copy is still to be made.
    fn with_reason(self, reason: Option<ShareDiscardReason>) -> InFlightRecordState {
        let reason = reason.filter(|_| self.state == DeliveryState::Archiving);
        InFlightRecordState { reason, ..self }
    }

    fn is_free(&self) -> bool {
        self.state == DeliveryState::Available && self.next.is_none() && self.waits_until_ms.is_none()
    }

    fn is_held_by(&self, member: &str) -> bool {
        self.next.is_none() && self.lock.as_ref().is_some_and(|lock| *lock.member == *member)
    }

    /// The state that a record enters when its consumer releases it.
    fn state_on_release(&self, limits: &DeliveryLimits) -> DeliveryState {
        if self.count < limits.deliveries_max { DeliveryState::Available } else { limits.state_on_discard() }
    }
}

impl DeliveryLimits {
    fn state_on_discard(&self) -> DeliveryState {
        if self.has_dead_letters { DeliveryState::Archiving } else { DeliveryState::Archived }
    }
}

impl Acquired {
    /// Adds a range, merging it with the previous one if they are adjacent and have the same delivery count.
    fn push(&mut self, range: AcquiredRange) {
        match self.ranges.last_mut() {
            Some(before) if before.last + 1 == range.first && before.count == range.count => before.last = range.last,
            _ => self.ranges.push(range),
        }
    }
}

impl DeliveryChanges {
    fn push(&mut self, batch: DeliveryBatch) {
        match self.batches.last_mut() {
            Some(before)
                if before.last + 1 == batch.first && (before.state, before.count) == (batch.state, batch.count) =>
            {
                before.last = batch.last;
            }
            _ => self.batches.push(batch),
        }
    }
}

impl ShareBackoff {
    /// Applies this back-off to a share partition that was just loaded. Records that were delivered before start
    /// waiting.
    pub fn begin(self, partition: &mut SharePartition, now_ms: u64) {
        partition.backoff.rule = self;
        for (first, last) in partition.ranges(|known| known.is_free() && known.count > 0) {
            partition.records.change(first, last, |known| Some(self.delay(known?.clone(), Some(now_ms))));
        }
        partition.advance_start();
    }

    /// Like [`ShareBackoff::begin`], for a share partition that this leader has served before. Only the records in
    /// `waits` wait, and they keep their previous end times.
    pub fn resume(self, partition: &mut SharePartition, waits: &BackoffWaits) {
        partition.backoff.rule = self;
        for &(first, last, until_ms) in &waits.0 {
            partition.records.change(first, last, |known| {
                let known = known?;
                let waits_until_ms = (known.is_free() && known.count > 0).then_some(until_ms);
                Some(InFlightRecordState { waits_until_ms, ..known.clone() })
            });
        }
        partition.advance_start();
    }

    /// The waits to resume when a share partition is loaded again. `None` if no record would begin a wait then.
    pub fn waits(partition: &SharePartition) -> Option<BackoffWaits> {
        let is_retried =
            |known: &InFlightRecordState| known.waits_until_ms.is_some() || (known.is_free() && known.count > 0);
        let has_retries =
            partition.backoff.rule.is_enabled() && partition.records.iter().any(|(.., it)| is_retried(it));
        let waits = partition.records.iter().filter_map(|(first, last, it)| Some((first, last, it.waits_until_ms?)));
        has_retries.then(|| BackoffWaits(waits.collect()))
    }

    /// Applies this back-off to the waits that begin from now on.
    pub fn apply(self, partition: &mut SharePartition) {
        if partition.backoff.rule != self {
            partition.backoff.rule = self;
            partition.advance_start();
        }
    }

    /// The records of a share partition that are waiting.
    pub fn waiting(partition: &SharePartition) -> i64 {
        partition.backoff.waiting
    }

    /// Starts the back-off of available records at `now_ms`.
    fn delay(self, records: InFlightRecordState, now_ms: Option<u64>) -> InFlightRecordState {
        let waits_from_ms = now_ms.filter(|_| self.is_enabled() && records.is_free());
        InFlightRecordState {
            waits_until_ms: waits_from_ms.map(|it| it.saturating_add(self.wait_ms(records.count))),
            ..records
        }
    }
}

impl SharePartition {
    /// Makes the records available whose wait has ended. True if there are any.
    fn expire_backoffs(&mut self, now_ms: u64) -> bool {
        if self.backoff.next_ms.is_none_or(|next_ms| now_ms < next_ms) {
            return false;
        }
        for (first, last) in self.ranges(|known| known.waits_until_ms.is_some_and(|until_ms| until_ms <= now_ms)) {
            self.records
                .change(first, last, |known| Some(InFlightRecordState { waits_until_ms: None, ..known?.clone() }));
            self.available_from = self.available_from.min(first);
        }
        self.count_waiting();
        true
    }

    /// Merges the finished records, and counts them and the waiting ones. It does nothing without back-off.
    fn count_waiting(&mut self) {
        let BackoffState { rule, waiting, .. } = self.backoff;
        self.backoff = BackoffState { rule, ..BackoffState::default() };
        if !rule.is_enabled() && waiting == 0 {
            return;
        }
        let finished = InFlightRecordState::new(DeliveryState::Acknowledged, FINISHED_COUNT);
        let mut unmerged = Vec::new();
        for (first, last, known) in self.records.iter() {
            if let Some(until_ms) = known.waits_until_ms {
                self.backoff.waiting += last - first + 1;
                self.backoff.next_ms = Some(self.backoff.next_ms.map_or(until_ms, |next_ms| next_ms.min(until_ms)));
            } else if known.state.is_final() && rule.is_enabled() {
                self.backoff.finished += last - first + 1;
                unmerged.extend((known.unwritten.is_none() && *known != finished).then_some((first, last)));
            }
        }
        unmerged.into_iter().for_each(|(first, last)| self.records.set(first, last, &finished));
    }
}

#[cfg(test)]
mod backoff_tests;
#[cfg(test)]
mod tests;
