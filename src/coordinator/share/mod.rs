//! The share coordinator: the state machine of one partition of `__share_group_state`, with the delivery state of its
//! share partitions (KIP-932).
//!
//! ```text
//!  requests   requests and responses
//!  state      the state of one share partition, and how updates are merged into it
//!  record     the records of the journal
//! ```
//!
//! The leader of a partition reads the state when a share group starts fetching, and writes the changes. The group
//! coordinator initializes and deletes the state. A snapshot holds the full state of a share partition, and the updates
//! after it hold only changes. The journal is therefore not compacted, but pruned up to the oldest snapshot that is
//! still needed.
//!
//! Invariants: writes from a fenced leader, or with an older state epoch, change nothing. A state epoch comes only from
//! the group coordinator, and a leader epoch only from a read.

mod record;
mod requests;
#[cfg(test)]
mod script;
mod state;

use std::collections::BTreeMap;

use bytes::Bytes;

pub use self::record::{SharePartitionKey, ShareSnapshot, ShareStateRecord, ShareUpdate};
pub use self::requests::*;
use self::state::ShareState;
use super::shard::{Decision, DecisionContext, RequestId, Shard, TimerChange, codec_of};
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, ProducerId};
use ottla_config::Config;
use ottla_records::Codec;

/// The maximum number of tombstones in one batch.
const DELETED_MAX: usize = 1000;
/// The maximum number of delivery state batches in the snapshots of one sweep. Each takes about 20 bytes in a journal
/// record.
const SWEPT_BATCHES_MAX: usize = 10_000;
/// The delay before an unfinished sweep continues.
const NEXT_SWEEP_MS: i64 = 100;

/// The share partitions that belong to one partition of `__share_group_state`.
#[derive(Default)]
pub struct ShareStateShard {
    states: BTreeMap<SharePartitionKey, ShareState>,
    /// The offset after the last record.
    end: Offset,
}

/// A timer of a shard.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ShareStateTimer {
    /// Time to write new snapshots of share partitions that have not changed for a long time, so that the journal
    /// before them can be pruned.
    Sweep,
}

type ShareStateDecision = Decision<ShareStateShard>;

impl ShareStateShard {
    /// The memory used by the shard, assuming a few in-flight ranges for each share partition.
    pub(crate) fn bytes(&self) -> usize {
        self.states.len() * (2 * size_of::<(SharePartitionKey, ShareState)>() + 128)
    }

    fn initialize(&self, context: &DecisionContext<'_>, request: InitializeShareState) -> Outcome {
        let InitializeShareState { key, state_epoch, start } = request;
        check_partition(context, &key)?;
        let known = self.states.get(&key);
        if state_epoch < 0 || start < -1 {
            return Err(ErrorCode::InvalidRequest);
        }
        if known.is_some_and(|known| state_epoch < known.state_epoch) {
            return Err(ErrorCode::FencedStateEpoch);
        }
        let snapshot = ShareSnapshot {
            snapshot_epoch: known.map_or(0, |known| known.snapshot_epoch.wrapping_add(1)),
            state_epoch,
            leader_epoch: 0,
            start,
            created_ms: context.now,
            written_ms: context.now,
            batches: Vec::new(),
            complete_count: if start < 0 { -1 } else { 0 },
        };
        let records = vec![ShareStateRecord::Snapshot(key, Some(snapshot))];
        Ok((records, ShareStateResponse::InitializeShareState(())))
    }

    fn read(&self, context: &DecisionContext<'_>, request: ReadShareState) -> Outcome {
        let ReadShareState { key, leader_epoch } = request;
        let state = self.known(context, &key, leader_epoch)?;
        let stored = StoredShareState { state_epoch: state.state_epoch, start: state.start, batches: state.batches() };
        let fences = ShareUpdate {
            snapshot_epoch: state.snapshot_epoch,
            leader_epoch,
            start: -1,
            batches: Vec::new(),
            complete_count: -1,
        };
        let records = match leader_epoch == state.leader_epoch {
            true => Vec::new(),
            false => vec![next_record(context, key, state, fences)],
        };
        Ok((records, ShareStateResponse::ReadShareState(stored)))
    }

    fn write(&self, context: &DecisionContext<'_>, request: WriteShareState) -> Outcome {
        let WriteShareState { key, state_epoch, leader_epoch, start, complete_count, batches } = request;
        let state = self.known(context, &key, leader_epoch)?;
        if state_epoch < 0 || start < -1 {
            return Err(ErrorCode::InvalidRequest);
        }
        if state_epoch < state.state_epoch {
            return Err(ErrorCode::FencedStateEpoch);
        }
        let snapshot_epoch = state.snapshot_epoch;
        let leader_epoch = state.leader_epoch;
        let update = ShareUpdate { snapshot_epoch, leader_epoch, start, batches, complete_count };
        Ok((vec![next_record(context, key, state, update)], ShareStateResponse::WriteShareState(())))
    }

    /// Returns the state of a share partition, after checking that the leader is not fenced.
    fn known(
        &self,
        context: &DecisionContext<'_>,
        key: &SharePartitionKey,
        leader_epoch: i32,
    ) -> Result<&ShareState, ErrorCode> {
        check_partition(context, key)?;
        let state = self.states.get(key).filter(|_| leader_epoch >= 0).ok_or(ErrorCode::InvalidRequest)?;
        if leader_epoch < state.fence { Err(ErrorCode::FencedLeaderEpoch) } else { Ok(state) }
    }

    fn summarize(&self, context: &DecisionContext<'_>, key: &SharePartitionKey) -> Outcome {
        check_partition(context, key)?;
        let unknown = ShareStateSummary { state_epoch: 0, leader_epoch: 0, start: -1, complete_count: -1 };
        let summary = self.states.get(key).map_or(unknown, |state| ShareStateSummary {
            state_epoch: state.state_epoch,
            leader_epoch: state.leader_epoch,
            start: state.start,
            complete_count: state.complete_count,
        });
        Ok((Vec::new(), ShareStateResponse::SummarizeShareState(summary)))
    }

    fn delete(&self, key: SharePartitionKey) -> Outcome {
        let is_known = self.states.contains_key(&key);
        let records = is_known.then_some(ShareStateRecord::Snapshot(key, None)).into_iter().collect();
        Ok((records, ShareStateResponse::DeleteShareState(())))
    }

    fn delete_topics(&self, request: &DeleteTopicShareState) -> Outcome {
        let mut gone = self.states.keys().filter(|key| request.0.contains(&key.topic));
        let deleted = gone.by_ref().take(DELETED_MAX).map(|key| ShareStateRecord::Snapshot(key.clone(), None));
        let records = deleted.collect();
        Ok((records, ShareStateResponse::DeleteTopicShareState(gone.next().is_some())))
    }

    /// The offset of the oldest snapshot that is still needed.
    fn oldest_needed_offset(&self) -> Offset {
        self.states.values().map(|state| state.snapshot_at).min().unwrap_or(self.end)
    }

    /// Writes new snapshots of share partitions that have not changed for a long time, but only if others have changed:
    /// once all are cold, new snapshots gain nothing.
    fn sweep(&self, context: &DecisionContext<'_>) -> ShareStateDecision {
        let interval_ms = i64::from(context.config.broker().share_coordinator_cold_partition_snapshot_interval_ms);
        let next = |in_ms: i64| vec![TimerChange::Set(ShareStateTimer::Sweep, context.now.saturating_add(in_ms))];
        let spread = usize::try_from(self.end - self.oldest_needed_offset()).unwrap_or(usize::MAX);
        if spread <= self.states.len().saturating_mul(2) {
            return Decision { timers: next(interval_ms), ..Decision::nothing() };
        }
        let is_cold = |state: &ShareState| context.now.saturating_sub(state.written_ms) >= interval_ms;
        let mut cold: Vec<_> = self.states.iter().filter(|(_, state)| is_cold(state)).collect();
        cold.sort_by_key(|(_, state)| state.snapshot_at);
        let mut records = Vec::new();
        let mut batches = 0;
        for (key, state) in &cold {
            if records.len() >= DELETED_MAX || batches > SWEPT_BATCHES_MAX {
                break;
            }
            let snapshot = state.snapshot(context.now);
            batches += snapshot.batches.len();
            records.push(ShareStateRecord::Snapshot((*key).clone(), Some(snapshot)));
        }
        let is_done = records.len() == cold.len();
        Decision { records, timers: next(if is_done { interval_ms } else { NEXT_SWEEP_MS }), ..Decision::nothing() }
    }
}

/// The result of a request: the records to append and the response, or an error.
type Outcome = Result<(Vec<ShareStateRecord>, ShareStateResponse), ErrorCode>;

/// Returns the record for a change: an update, or a full snapshot after `snapshot.update.records.per.snapshot` updates.
fn next_record(
    context: &DecisionContext<'_>,
    key: SharePartitionKey,
    state: &ShareState,
    update: ShareUpdate,
) -> ShareStateRecord {
    if state.updates < context.config.broker().share_coordinator_snapshot_update_records_per_snapshot {
        return ShareStateRecord::Update(key, Some(update));
    }
    let mut next = state.clone();
    next.apply(&update);
    ShareStateRecord::Snapshot(key, Some(next.snapshot(context.now)))
}

fn check_partition(context: &DecisionContext<'_>, key: &SharePartitionKey) -> Result<(), ErrorCode> {
    if key.partition < 0 || key.topic.is_zero() || key.group.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    let topic = context.image.topics.by_id(key.topic);
    topic.and_then(|topic| topic.partition(key.partition)).map(drop).ok_or(ErrorCode::UnknownTopicOrPartition)
}

impl Shard for ShareStateShard {
    type Request = ShareStateRequest;
    type Answer = ShareStateResponse;
    type Record = ShareStateRecord;
    type Soft = ();
    type Timer = ShareStateTimer;

    fn decide(&self, context: &DecisionContext<'_>, request: ShareStateRequest, id: RequestId) -> ShareStateDecision {
        let outcome = match request {
            ShareStateRequest::InitializeShareState(request) => self.initialize(context, request),
            ShareStateRequest::ReadShareState(request) => self.read(context, request),
            ShareStateRequest::WriteShareState(request) => self.write(context, request),
            ShareStateRequest::SummarizeShareState(request) => self.summarize(context, &request.key),
            ShareStateRequest::DeleteShareState(request) => self.delete(request.key),
            ShareStateRequest::DeleteTopicShareState(request) => self.delete_topics(&request),
            ShareStateRequest::FirstNeededOffset(_) => {
                Ok((Vec::new(), ShareStateResponse::FirstNeededOffset(self.oldest_needed_offset())))
            }
        };
        match outcome {
            Ok((records, response)) => Decision { records, ..Decision::answer(id, response) },
            Err(code) => Decision::refuse(id, code),
        }
    }

    fn expire(&self, context: &DecisionContext<'_>, _timer: &ShareStateTimer) -> ShareStateDecision {
        self.sweep(context)
    }

    fn replay(&mut self, offset: Offset, record: ShareStateRecord, _transaction: Option<ProducerId>) {
        self.end = offset + 1;
        match record {
            ShareStateRecord::Snapshot(key, Some(snapshot)) => {
                let fence = self.states.get(&key).map(|state| state.fence);
                self.states.insert(key, ShareState::restore(snapshot, offset, fence));
            }
            ShareStateRecord::Snapshot(key, None) => _ = self.states.remove(&key),
            // An update whose snapshot was pruned belongs to state that has since been deleted or replaced.
            ShareStateRecord::Update(key, Some(update)) => {
                self.states.entry(key).and_modify(|state| state.apply(&update));
            }
            ShareStateRecord::Update(_, None) => {}
        }
    }

    fn adopt(&mut self, (): ()) {}

    fn loaded(&self, context: &DecisionContext<'_>) -> Vec<TimerChange<ShareStateTimer>> {
        let interval_ms = context.config.broker().share_coordinator_cold_partition_snapshot_interval_ms;
        vec![TimerChange::Set(ShareStateTimer::Sweep, context.now.saturating_add(i64::from(interval_ms)))]
    }

    fn codec(config: &Config) -> Codec {
        codec_of(config.broker().share_coordinator_state_topic_compression_codec)
    }

    fn encode(record: &ShareStateRecord) -> (Bytes, Option<Bytes>) {
        record.encode()
    }

    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<ShareStateRecord>, String> {
        ShareStateRecord::decode(&key, value.as_deref())
    }
}
