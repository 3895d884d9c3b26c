//! The task that looks up positions and starts fetches whenever a read is waiting for records.
//!
//! Invariants: the consumer has at most one fetch in flight per leader, and one leader never delays another. A response
//! is accepted only for a partition that is still at the requested offset. Nothing is retried here: a partition that
//! failed backs off briefly, and the waiting read then requests it again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::state::{
    ConsumerCore, CursorBuffer, CursorPosition, GroupConsumerState, OffsetResetPolicy, PartitionCursor,
};
use crate::error::{BrokerAddress, ClientError};
use crate::fetcher::{EARLIEST, FetchedBatches, LATEST};
use crate::leaders::PartitionName;
use crate::retry::{RetryPolicy, is_retriable};
use ottla_base::error::ErrorCode;
use ottla_base::ids::Offset;

/// The maximum size of one response, across all its partitions.
const RESPONSE_BYTES: i32 = 2 << 20;
/// How long a partition backs off after an error.
pub(super) const ERROR_BACKOFF: Duration = Duration::from_millis(200);

pub(super) async fn run(core: Arc<ConsumerCore>) {
    loop {
        core.fetch_needed.notified().await;
        let unlocated = due(&core, |cursor| !matches!(cursor.position, CursorPosition::At(_)));
        if !unlocated.is_empty() && !std::mem::replace(&mut core.state.lock().is_resolving_offsets, true) {
            core.env().spawn(locate(Arc::clone(&core), unlocated));
        }
        let (led, leaderless) =
            core.fetch_client.leaders_of::<()>(due(&core, |cursor| cursor.wanted().is_some())).await;
        for (name, error) in leaderless.into_iter().filter_map(|(name, result)| Some((name, result.err()?))) {
            core.change(|state| fail(&core, state, &name, error));
        }
        for (leader, names) in led {
            let mut state = core.state.lock();
            let wanted = |name: PartitionName| state.cursors.get(&name)?.wanted().map(|offset| (name, offset));
            let offsets: BTreeMap<_, _> = names.into_iter().filter_map(wanted).collect();
            if !offsets.is_empty() && state.fetching.insert(leader.clone()) {
                core.env().spawn(fetch(Arc::clone(&core), leader, offsets));
            }
        }
    }
}

/// Returns the selected partitions that are not backing off. Returns none during a rebalance.
fn due(core: &ConsumerCore, is_chosen: impl Fn(&PartitionCursor) -> bool) -> Vec<PartitionName> {
    let state = core.state.lock();
    let now = core.env().now();
    let is_due = |cursor: &PartitionCursor| !state.is_paused() && cursor.retry_at.is_none_or(|at| at <= now);
    state.cursors.iter().filter(|(_, it)| is_due(it) && is_chosen(it)).map(|(name, _)| name.clone()).collect()
}

/// Starts a partition's backoff. A non-retriable error is saved for the read to return.
fn fail(core: &ConsumerCore, state: &mut GroupConsumerState, name: &PartitionName, error: ClientError) {
    let Some(cursor) = state.cursors.get_mut(name) else { return };
    cursor.retry_at = Some(core.env().now() + ERROR_BACKOFF);
    if !is_retriable(error.code()) {
        state.failure = Some(error);
    }
}

/// Looks up partition positions: the committed offsets, or else the offsets given by the reset policy.
async fn locate(core: Arc<ConsumerCore>, names: Vec<PartitionName>) {
    let standing = |position: CursorPosition| -> Vec<PartitionName> {
        let state = core.state.lock();
        let stands = |name: &&PartitionName| state.cursors.get(*name).is_some_and(|it| it.position == position);
        names.iter().filter(stands).cloned().collect()
    };
    let unasked = standing(CursorPosition::Committed);
    let committed = if unasked.is_empty() { Ok(BTreeMap::new()) } else { core.committed(&unasked).await };
    core.change(|state| {
        for name in &unasked {
            let cursor = state.cursors.get_mut(name).filter(|cursor| cursor.position == CursorPosition::Committed);
            let Some(cursor) = cursor else { continue };
            match committed.as_ref().map(|found| found.get(name)) {
                Ok(Some(found)) => {
                    cursor.committed = Some(found.offset);
                    cursor.seek(found.offset);
                }
                Ok(None) => cursor.position = CursorPosition::Reset,
                Err(error) => fail(&core, state, name, error.clone()),
            }
        }
    });
    let found = reset_offsets(&core, standing(CursorPosition::Reset)).await;
    core.change(|state| {
        for (name, offset) in found {
            let cursor = state.cursors.get_mut(&name).filter(|cursor| cursor.position == CursorPosition::Reset);
            match (cursor, offset) {
                (Some(cursor), Ok(offset)) => cursor.seek(offset),
                (Some(_), Err(error)) => fail(&core, state, &name, error),
                (None, _) => {}
            }
        }
        state.is_resolving_offsets = false;
    });
}

async fn reset_offsets(
    core: &ConsumerCore,
    names: Vec<PartitionName>,
) -> BTreeMap<PartitionName, Result<Offset, ClientError>> {
    let time = match core.settings.reset {
        OffsetResetPolicy::Earliest => EARLIEST,
        OffsetResetPolicy::Latest => LATEST,
        OffsetResetPolicy::Fail => {
            let refused = |name: PartitionName| {
                let why = format!("{name} has no valid offset, and auto.offset.reset is none");
                (name, Err(ClientError::Unavailable { code: ErrorCode::OffsetOutOfRange, why }))
            };
            return names.into_iter().map(refused).collect();
        }
    };
    let times = names.into_iter().map(|name| (name, time)).collect();
    core.fetch_client.with_retries(RetryPolicy::NEVER).offsets_at(&times, core.settings.visible).await
}

async fn fetch(core: Arc<ConsumerCore>, leader: BrokerAddress, offsets: BTreeMap<PartitionName, Offset>) {
    let results = core.fetch_client.fetch_from(leader.clone(), &offsets, core.settings.visible, RESPONSE_BYTES).await;
    let bytes: usize = results.iter().filter_map(|(_, it)| Some(it.as_ref().ok()?.as_ref()?.records.len())).sum();
    let room = Arc::clone(&core.settings.memory).try_acquire_many_owned(bytes as u32).ok().map(Arc::new);
    core.change(|state| {
        state.fetching.remove(&leader);
        let is_kept = room.is_some() || state.is_taking;
        for (name, result) in results {
            let from = offsets[&name];
            let Some(cursor) = state.cursors.get_mut(&name).filter(|it| it.wanted() == Some(from)) else { continue };
            let unreadable = |why| ClientError::Unavailable { code: ErrorCode::CorruptMessage, why };
            let data = |found: FetchedBatches| found.data(from).map_err(|why| unreadable(format!("{name}, {why}")));
            match result.and_then(|found| found.map(data).transpose()) {
                Ok(Some((batches, end))) if end > from && is_kept => {
                    cursor.buffer = Some(CursorBuffer { batches: batches.into(), end, room: room.clone() });
                }
                Ok(Some((_, end))) => state.is_starved |= end > from,
                // First deliver what the current read has taken. The next fetch will hit the same error.
                Ok(None) if cursor.position != CursorPosition::At(from) => {
                    cursor.retry_at = Some(core.env().now() + ERROR_BACKOFF);
                }
                Ok(None) => cursor.position = CursorPosition::Reset,
                Err(error) => fail(&core, state, &name, error),
            }
        }
    });
}
