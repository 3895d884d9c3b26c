//! One request of a fetch session: the rounds over its listed partitions, and the choice of partitions for the
//! response.
//!
//! Invariant: only the newest request of a session consumes its pending changes and removes partitions from its list.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::{FetchKey, FetchSession};
use crate::principal::Principal;
use ottla_base::env::Env;
use ottla_base::error::ErrorCode;
use ottla_base::ids::BrokerId;
use ottla_metadata::{Acls, ClusterImage};
use ottla_partitions::{
    ChangedPartitions, DeferredReads, Fetch, FetchParams, FetchTarget, Isolation, PartitionFetch, Read, Reads,
    ReservedReads, new_fetch,
};

/// Everything that the response for a partition depends on, besides the partition itself. If this changes, every
/// partition is treated as changed.
#[derive(PartialEq)]
pub struct FetchReader {
    principal: Arc<Principal>,
    acls: Acls,
    follower: Option<(BrokerId, i64)>,
    isolation: Isolation,
    leader_only: bool,
    rack_brokers: Vec<BrokerId>,
}

impl FetchReader {
    /// The reader of a request with these parameters, under the ACLs of `image`.
    pub fn new(principal: &Arc<Principal>, image: &ClusterImage, params: &FetchParams) -> FetchReader {
        let FetchParams { follower, isolation, leader_only, .. } = *params;
        let principal = principal.clone();
        let acls = image.acls.clone();
        let rack_brokers = params.rack_brokers.clone();
        FetchReader { principal, acls, follower, isolation, leader_only, rack_brokers }
    }
}

/// What to fetch and how to respond.
pub struct FetchPlan {
    /// Id for the response; 0 if there is no session.
    pub session_id: i32,
    pub(super) session: Option<Arc<Mutex<FetchSession>>>,
    /// The session's next epoch, as long as this request is its newest.
    next_epoch: i32,
    /// True if the response leaves out partitions that did not change.
    pub is_incremental: bool,
    /// The partitions to visit, in the order in which they are served.
    pub wanted: Vec<(FetchKey, PartitionFetch)>,
    /// Which of them were idle in the last round.
    idle: Vec<bool>,
    /// See [`new_fetch`].
    streamed: Option<Duration>,
}

/// Makes the fetches of `plan` streamed: see [`new_fetch`].
pub fn stream_records(plan: &mut FetchPlan, verification: Duration) {
    plan.streamed = Some(verification);
}

/// Like [`FetchPlan::changed`], for a streamed fetch. The indexes in `deferred` are remapped to those of the result.
pub fn changed_streamed(
    plan: &mut FetchPlan,
    reads: Reads,
    deferred: &mut DeferredReads,
) -> Vec<(FetchKey, Result<Read, ErrorCode>)> {
    let keys = std::mem::take(&mut plan.wanted).into_iter().map(|(key, _)| key);
    let all: Vec<_> = keys.zip(reads).collect();
    let Some(session) = &plan.session else { return all };
    let session = &mut *session.lock();
    if session.next_epoch == plan.next_epoch {
        let idle = all.iter().zip(&plan.idle).filter(|(_, is_idle)| **is_idle);
        for place in idle.filter_map(|((key, _), _)| session.places.get(key)) {
            session.listed.remove(place);
        }
    }
    let mut changed = Vec::with_capacity(all.len());
    for (at, (key, read)) in all.into_iter().enumerate() {
        let batches = deferred.remove(&at);
        if session.update(&key, &read, batches.is_some()) || !plan.is_incremental {
            deferred.extend(batches.map(|batches| (changed.len(), batches)));
            changed.push((key, read));
        }
    }
    changed
}

impl FetchPlan {
    pub(super) fn without_session(wanted: Vec<(FetchKey, PartitionFetch)>) -> FetchPlan {
        let idle = Vec::new();
        FetchPlan { session_id: 0, session: None, next_epoch: 0, is_incremental: false, wanted, idle, streamed: None }
    }

    pub(super) fn in_session(
        shared: &Arc<Mutex<FetchSession>>,
        session: &FetchSession,
        is_incremental: bool,
        wanted: Vec<(FetchKey, PartitionFetch)>,
    ) -> FetchPlan {
        let session_id = session.id;
        let next_epoch = session.next_epoch;
        let session = Some(shared.clone());
        FetchPlan { session_id, session, next_epoch, is_incremental, wanted, idle: Vec::new(), streamed: None }
    }

    /// Reads, and until there is enough data, waits for changes and reads again. Returns the last round. `now_ms` uses
    /// the clock by which leaders track their replicas. `find` authorises partitions and looks them up.
    pub async fn run(
        &mut self,
        env: &Env,
        params: FetchParams,
        (reader, now_ms): (FetchReader, u64),
        find: impl Fn(&[(FetchKey, PartitionFetch)]) -> Vec<FetchTarget>,
    ) -> (Arc<Fetch>, ReservedReads) {
        let Some(session) = self.session.clone() else {
            let fetch = new_fetch(env, params, find(&self.wanted), self.streamed);
            let reads = fetch.run_reserved().await;
            return (fetch, reads);
        };
        let changes = session.lock().changes_for(reader);
        changes.note_fetch(now_ms);
        let deadline = env.now() + params.wait_max;
        let mut is_first = true;
        let mut is_last = params.wait_max.is_zero();
        loop {
            is_last |= !self.take_changes(&mut session.lock(), &changes);
            let targets = find(&self.wanted);
            session.lock().watch(&self.wanted, &targets);
            let fetch = new_fetch(env, params.clone(), targets, self.streamed);
            if is_first || is_last || fetch.may_be_enough() {
                let (reads, is_enough) = fetch.read(is_first).await;
                if is_enough || is_last {
                    self.idle = fetch.idle(&reads.0);
                    return (fetch, reads);
                }
            }
            is_first = false;
            let remaining = deadline.saturating_duration_since(env.now());
            is_last = remaining.is_zero() || env.timeout(remaining, changes.wait()).await.is_none();
        }
    }

    /// Adds the changed partitions to those to visit. False if a newer request of the session has arrived.
    fn take_changes(&mut self, session: &mut FetchSession, changes: &ChangedPartitions) -> bool {
        if session.next_epoch != self.next_epoch {
            return false;
        }
        session.listed.extend(changes.take().into_iter().filter(|place| session.order.contains_key(place)));
        if self.is_incremental {
            self.wanted = session.wanted();
        }
        true
    }

    /// The `reads` that the response must include. `reads` are in the order of `wanted`. The session considers the
    /// result sent.
    pub fn changed(&mut self, reads: Reads) -> Vec<(FetchKey, Result<Read, ErrorCode>)> {
        changed_streamed(self, reads, &mut DeferredReads::new())
    }
}

impl FetchSession {
    /// The change list for `reader`. If the reader differs from the last one, a new list is created and every partition
    /// is listed.
    fn changes_for(&mut self, reader: FetchReader) -> Arc<ChangedPartitions> {
        if let Some((_, changes)) = self.changes.as_ref().filter(|(last, _)| *last == reader) {
            return changes.clone();
        }
        self.order.values_mut().for_each(|cached| cached.end_watch());
        self.listed = self.order.keys().copied().collect();
        let changes = ChangedPartitions::new(reader.follower.map(|(id, _)| id));
        self.changes = Some((reader, changes.clone()));
        changes
    }

    /// Starts watching the partitions in `wanted` that were found and are not watched yet.
    fn watch(&mut self, wanted: &[(FetchKey, PartitionFetch)], found: &[FetchTarget]) {
        let Some((reader, changes)) = &self.changes else { return };
        for ((key, _), (partition, _)) in wanted.iter().zip(found) {
            let (Ok(partition), Some(place)) = (partition, self.places.get(key)) else { continue };
            let Some(cached) = self.order.get_mut(place) else { continue };
            if !cached.watch.as_ref().is_some_and(|watch| watch.is_waiting()) {
                cached.watch = Some(partition.watch_for(changes, *place, reader.isolation));
            }
        }
    }
}
