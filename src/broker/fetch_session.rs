//! Incremental fetch sessions (KIP-227): the broker remembers what a client fetches, so that a request lists only the
//! changes.
//!
//! A round visits only the *listed* partitions of a session: those that a request names, those that have changed, and
//! those that were not idle at their last visit.
//!
//! Invariants: there are at most `slots_max` sessions. A session's epoch increases by one with each request, so a
//! duplicate or lost request is detected. A partition that returned data moves behind the others, so none starves. A
//! partition leaves the list only with a response, and only if it was watched before it was read. No work proportional
//! to the size of a session is done under the cache's mutex.

mod rounds;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use kafka_protocol::messages::FetchRequest;
use parking_lot::Mutex;
use uuid::Uuid;

pub use self::rounds::{FetchPlan, FetchReader, changed_streamed, stream_records};
use ottla_base::error::ErrorCode;
use ottla_base::ids::Offset;
use ottla_base::sabotage;
use ottla_partitions::{ChangeWatch, ChangedPartitions, PartitionFetch, Read, private_fields};

/// The epoch of a request that closes its session and does not create a new one.
const EPOCH_FINAL: i32 = -1;
/// The epoch of a request that creates a new session.
const EPOCH_INITIAL: i32 = 0;
/// Idle time after which another client may take a session's slot, in milliseconds
/// (`MIN_INCREMENTAL_FETCH_SESSION_EVICTION_MS`).
const EVICTABLE_AFTER_MS: u64 = 120_000;

/// A partition as a client names it: by id from Fetch v13, by name before.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub struct FetchKey {
    pub topic: Arc<str>,
    pub topic_id: Uuid,
    pub partition: i32,
}

/// What a session remembers of one partition.
struct CachedPartition {
    key: FetchKey,
    wanted: PartitionFetch,
    /// The high watermark and the log start offset that the client knows. `None` before the first response, and after a
    /// response in which clients ignore them, such as an error.
    known: Option<(Offset, Offset)>,
    /// Adds the partition's position to the session's change list when the partition changes.
    watch: Option<Arc<ChangeWatch>>,
}

impl CachedPartition {
    fn end_watch(&mut self) {
        self.watch.take().inspect(|watch| watch.end());
    }
}

/// One client's session.
#[derive(Default)]
pub struct FetchSession {
    id: i32,
    /// The epoch that the next request must carry.
    next_epoch: i32,
    uses_topic_ids: bool,
    order: BTreeMap<u64, CachedPartition>,
    places: HashMap<FetchKey, u64>,
    next_position: u64,
    /// The positions of the partitions that the next round visits.
    listed: BTreeSet<u64>,
    /// The reader of the last request, and its change list.
    changes: Option<(FetchReader, Arc<ChangedPartitions>)>,
}

impl std::fmt::Debug for FetchSession {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "fetch session {} of {} partitions", self.id, self.order.len())
    }
}

impl FetchSession {
    fn put(&mut self, key: FetchKey, wanted: PartitionFetch) {
        if let Some(place) = self.places.get(&key)
            && let Some(cached) = self.order.get_mut(place)
        {
            // A follower drops a response that arrives after its epoch has changed.
            if cached.wanted.leader_epoch != wanted.leader_epoch {
                cached.known = None;
            }
            cached.wanted = wanted;
            self.listed.insert(*place);
            return;
        }
        self.put_last(CachedPartition { key, wanted, known: None, watch: None });
    }

    fn put_last(&mut self, cached: CachedPartition) {
        self.next_position += 1;
        self.places.insert(cached.key.clone(), self.next_position);
        self.order.insert(self.next_position, cached);
        self.listed.insert(self.next_position);
    }

    fn forget(&mut self, key: &FetchKey) -> Option<CachedPartition> {
        let place = self.places.remove(key)?;
        self.listed.remove(&place);
        let mut cached = self.order.remove(&place)?;
        cached.end_watch();
        Some(cached)
    }

    /// The listed partitions, in the order in which they are served.
    fn wanted(&self) -> Vec<(FetchKey, PartitionFetch)> {
        let listed = self.listed.iter().filter_map(|place| self.order.get(place));
        listed.map(|cached| (cached.key.clone(), cached.wanted)).collect()
    }

    /// Applies an incremental request.
    fn resume(&mut self, request: SessionRequest) -> Result<(), ErrorCode> {
        if self.next_epoch != request.session_epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if self.uses_topic_ids != request.uses_topic_ids {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        for (key, wanted) in request.wanted {
            self.put(key, wanted);
        }
        for key in &request.forgotten {
            self.forget(key);
        }
        self.next_epoch = self.next_epoch.checked_add(1).unwrap_or(1);
        Ok(())
    }

    /// Records what a response reports for `key`. Returns true if an incremental response must include it. A partition
    /// with records moves to the end of the order.
    fn update(&mut self, key: &FetchKey, read: &Result<Read, ErrorCode>, is_deferred: bool) -> bool {
        let Some(&place) = self.places.get(key) else { return true };
        let Some(cached) = self.order.get_mut(&place) else { return true };
        let offsets = read.as_ref().map(|read| (read.offsets.high_watermark, read.offsets.log_start));
        let known = Some(offsets.unwrap_or((-1, -1)));
        let has_records = is_deferred || read.as_ref().is_ok_and(|read| !read.batches.is_empty());
        let is_special = read.as_ref().map_or(true, Read::is_special);
        // A follower may have dropped the last response, because its role had just changed, or it had just fetched
        // records back from the tier.
        let is_behind = known.is_some_and(|(high_watermark, log_start)| {
            let has_other_start = cached.wanted.log_start >= 0 && cached.wanted.log_start != log_start;
            cached.wanted.high_watermark < high_watermark || has_other_start
        }) && !sabotage::on(sabotage::ToldWithDivergence);
        let changed = has_records || is_special || is_behind || cached.known != known;
        cached.known = known.filter(|_| !is_special || sabotage::on(sabotage::ToldWithDivergence));
        if has_records && let Some(cached) = self.forget(key) {
            self.put_last(cached);
        }
        changed
    }
}

/// The session-related parts of a fetch request.
pub struct SessionRequest {
    pub session_id: i32,
    pub session_epoch: i32,
    pub uses_topic_ids: bool,
    /// True if the request is from a follower, whose sessions take priority over those of consumers.
    pub is_follower: bool,
    pub wanted: Vec<(FetchKey, PartitionFetch)>,
    pub forgotten: Vec<FetchKey>,
    pub now_ms: u64,
    /// Where the search for a new session's id begins.
    pub random: u64,
}

impl SessionRequest {
    /// Parses a request of this version. `is_follower` is true if a follower sent it.
    pub fn read(request: &FetchRequest, version: i16, is_follower: bool, (now_ms, random): (u64, u64)) -> Self {
        let key = |topic: &str, topic_id, partition| FetchKey { topic: Arc::from(topic), topic_id, partition };
        let mut durable_ends = private_fields::durable_ends(request).filter(|_| is_follower);
        let mut wanted = Vec::new();
        for topic in &request.topics {
            wanted.extend(topic.partitions.iter().map(|partition| {
                let fetch = PartitionFetch {
                    offset: partition.fetch_offset,
                    bytes_max: partition.partition_max_bytes,
                    leader_epoch: partition.current_leader_epoch,
                    last_fetched_epoch: partition.last_fetched_epoch,
                    log_start: partition.log_start_offset,
                    high_watermark: partition.high_watermark,
                    durable_end: durable_ends.as_mut().and_then(Iterator::next),
                };
                (key(&topic.topic, topic.topic_id, partition.partition), fetch)
            }));
        }
        let mut forgotten = Vec::new();
        for topic in &request.forgotten_topics_data {
            forgotten.extend(topic.partitions.iter().map(|index| key(&topic.topic, topic.topic_id, *index)));
        }
        // Before v7 there are no sessions.
        let (session_id, session_epoch) =
            if version >= 7 { (request.session_id, request.session_epoch) } else { (0, EPOCH_FINAL) };
        let uses_topic_ids = version >= 13;
        SessionRequest { session_id, session_epoch, uses_topic_ids, is_follower, wanted, forgotten, now_ms, random }
    }
}

struct CachedSession {
    session: Arc<Mutex<FetchSession>>,
    last_used_ms: u64,
    created_ms: u64,
    partitions: usize,
    is_follower: bool,
}

/// The sessions of a broker.
pub struct FetchSessions {
    slots_max: usize,
    slots: Mutex<HashMap<i32, CachedSession>>,
}

impl FetchSessions {
    /// A cache of `max.incremental.fetch.session.cache.slots` sessions.
    pub fn new(slots_max: usize) -> FetchSessions {
        FetchSessions { slots_max, slots: Mutex::default() }
    }

    /// The number of sessions and of the partitions in them, for two of Kafka's metrics.
    pub fn counts(&self) -> (usize, usize) {
        let slots = self.slots.lock();
        (slots.len(), slots.values().map(|slot| slot.partitions).sum())
    }

    /// Ends a session, if there is one with this id.
    pub fn end(&self, session_id: i32) {
        let ended = self.slots.lock().remove(&session_id);
        // Its partitions are dropped after the mutex is released.
        drop(ended);
    }

    /// Decides what a request fetches.
    pub fn begin(&self, request: SessionRequest) -> Result<FetchPlan, ErrorCode> {
        match request.session_epoch {
            EPOCH_FINAL | EPOCH_INITIAL => {
                self.end(request.session_id);
                Ok(if request.session_epoch == EPOCH_FINAL {
                    FetchPlan::without_session(request.wanted)
                } else {
                    self.create(request)
                })
            }
            _ => self.resume(request),
        }
    }

    fn create(&self, request: SessionRequest) -> FetchPlan {
        let shared = Arc::new(Mutex::new(FetchSession::default()));
        // A request that guesses the id waits here until the session is complete.
        let mut session = shared.lock();
        let Some(id) = self.add(&shared, &request) else { return FetchPlan::without_session(request.wanted) };
        session.id = id;
        session.next_epoch = 1;
        session.uses_topic_ids = request.uses_topic_ids;
        for (key, wanted) in &request.wanted {
            session.put(key.clone(), *wanted);
        }
        FetchPlan::in_session(&shared, &session, false, request.wanted)
    }

    /// Gives a new session a slot and returns its ID; `None` if it gets no slot.
    fn add(&self, session: &Arc<Mutex<FetchSession>>, request: &SessionRequest) -> Option<i32> {
        let is_follower = request.is_follower;
        let partitions = request.wanted.len();
        let now_ms = request.now_ms;
        if partitions == 0 {
            return None;
        }
        let mut slots = self.slots.lock();
        let evicted = match slots.len() < self.slots_max {
            true => None,
            false => Some(evict(&mut slots, (is_follower, partitions), now_ms)?),
        };
        let mut id = ((request.random >> 1) as i32 & i32::MAX).max(1);
        while slots.contains_key(&id) {
            id = id.checked_add(1).unwrap_or(1);
        }
        let session = session.clone();
        slots.insert(id, CachedSession { session, last_used_ms: now_ms, created_ms: now_ms, partitions, is_follower });
        drop(slots);
        drop(evicted);
        Some(id)
    }

    fn resume(&self, request: SessionRequest) -> Result<FetchPlan, ErrorCode> {
        let id = request.session_id;
        let now_ms = request.now_ms;
        let shared = self.slots.lock().get(&id).ok_or(ErrorCode::FetchSessionIdNotFound)?.session.clone();
        let mut session = shared.lock();
        session.resume(request)?;
        if session.order.is_empty() {
            self.end(id);
            return Ok(FetchPlan::without_session(Vec::new()));
        }
        if let Some(slot) = self.slots.lock().get_mut(&id) {
            slot.last_used_ms = now_ms;
            slot.partitions = session.order.len();
        }
        Ok(FetchPlan::in_session(&shared, &session, true, session.wanted()))
    }
}

/// Evicts a session to free a slot for a new one: an idle session, or else the smallest one that is smaller than the
/// new one. Follower sessions count as larger than consumer sessions. A recently created session is not evicted, except
/// that a follower may evict any consumer. `new_session` holds whether the new session is a follower's, and its
/// partition count.
fn evict(slots: &mut HashMap<i32, CachedSession>, new_session: (bool, usize), now_ms: u64) -> Option<CachedSession> {
    let (is_follower, _) = new_session;
    let is_past = |since_ms: u64| now_ms.saturating_sub(since_ms) > EVICTABLE_AFTER_MS;
    let oldest = slots.iter().min_by_key(|(id, slot)| (slot.last_used_ms, **id));
    let idle = oldest.filter(|(_, slot)| is_past(slot.last_used_ms)).map(|(id, _)| *id);
    let is_evictable = |slot: &CachedSession| is_past(slot.created_ms) || (is_follower && !slot.is_follower);
    let evictable = slots.iter().filter(|(_, slot)| is_evictable(slot));
    let smallest = evictable.min_by_key(|(id, slot)| (slot.is_follower, slot.partitions, **id));
    let smaller = smallest.filter(|(_, slot)| (slot.is_follower, slot.partitions) < new_session);
    let evicted = idle.or(smaller.map(|(id, _)| *id))?;
    slots.remove(&evicted)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use ottla_partitions::LogOffsets;

    fn key(partition: i32) -> FetchKey {
        FetchKey { topic: "t".into(), topic_id: Uuid::nil(), partition }
    }

    fn wanted(offset: Offset) -> PartitionFetch {
        PartitionFetch {
            offset,
            bytes_max: 100,
            leader_epoch: -1,
            last_fetched_epoch: -1,
            log_start: -1,
            high_watermark: Offset::MAX,
            durable_end: None,
        }
    }

    fn session_request(
        id: i32,
        epoch: i32,
        wanted: Vec<(FetchKey, PartitionFetch)>,
        forgotten: Vec<FetchKey>,
    ) -> SessionRequest {
        SessionRequest {
            session_id: id,
            session_epoch: epoch,
            uses_topic_ids: false,
            is_follower: false,
            wanted,
            forgotten,
            now_ms: 0,
            random: 77 << 1,
        }
    }

    fn read(high_watermark: Offset, has_records: bool) -> Result<Read, ErrorCode> {
        let offsets = LogOffsets { log_start: 0, last_stable: 0, high_watermark, log_end: high_watermark };
        let batches = if has_records { vec![Bytes::from_static(b"batch")] } else { Vec::new() };
        Ok(Read { batches, ..Read::empty(offsets) })
    }

    #[test]
    fn a_session_continues_with_its_next_epoch_only() {
        let sessions = FetchSessions::new(10);
        let first =
            sessions.begin(session_request(0, 0, vec![(key(0), wanted(0)), (key(1), wanted(0))], vec![])).ok().unwrap();
        assert_eq!((first.session_id, first.is_incremental), (77, false));
        assert_eq!(
            sessions.begin(session_request(77, 2, vec![], vec![])).err(),
            Some(ErrorCode::InvalidFetchSessionEpoch)
        );
        let next = sessions.begin(session_request(77, 1, vec![(key(1), wanted(5))], vec![])).ok().unwrap();
        assert!(next.is_incremental);
        assert_eq!(next.wanted, vec![(key(0), wanted(0)), (key(1), wanted(5))]);
        let shrunk = sessions.begin(session_request(77, 2, vec![], vec![key(0)])).ok().unwrap();
        assert_eq!(shrunk.wanted, vec![(key(1), wanted(5))]);
        let emptied = sessions.begin(session_request(77, 3, vec![], vec![key(1)])).ok().unwrap();
        assert_eq!(emptied.session_id, 0);
        assert_eq!(
            sessions.begin(session_request(77, 4, vec![], vec![])).err(),
            Some(ErrorCode::FetchSessionIdNotFound)
        );
    }

    #[test]
    fn responses_contain_changes_and_records_move_a_partition_behind() {
        let sessions = FetchSessions::new(10);
        let plan =
            sessions.begin(session_request(0, 0, vec![(key(0), wanted(0)), (key(1), wanted(0))], vec![])).ok().unwrap();
        let session = plan.session.unwrap();
        assert!(session.lock().update(&key(0), &read(3, true), false));
        assert!(session.lock().update(&key(1), &read(3, false), false));
        assert!(!session.lock().update(&key(1), &read(3, false), false), "nothing changed");
        assert!(session.lock().update(&key(1), &read(4, false), false), "the high watermark moved");
        assert!(session.lock().update(&key(1), &Err(ErrorCode::OffsetOutOfRange), false));
        assert!(session.lock().update(&key(1), &read(4, false), false), "after an error everything is news");
        session.lock().put(key(1), PartitionFetch { leader_epoch: 7, ..wanted(0) });
        assert!(session.lock().update(&key(1), &read(4, false), false), "the answer before may have been dropped");
        let follower = PartitionFetch { high_watermark: 3, ..wanted(0) };
        session.lock().put(key(1), follower);
        assert!(session.lock().update(&key(1), &read(4, false), false), "a follower says that it has not heard");
        session.lock().put(key(1), PartitionFetch { high_watermark: 4, ..follower });
        assert!(!session.lock().update(&key(1), &read(4, false), false), "now it has");
        let next = sessions.begin(session_request(77, 1, vec![], vec![])).ok().unwrap();
        let order: Vec<i32> = next.wanted.iter().map(|(key, _)| key.partition).collect();
        assert_eq!(order, vec![1, 0]);
    }

    #[test]
    fn a_follower_is_told_the_log_start_until_it_has_it() {
        let offsets = LogOffsets { log_start: 5, last_stable: 9, high_watermark: 9, log_end: 9 };
        let mut session = FetchSession::default();
        for (log_start, is_told) in [(0, true), (0, true), (7, true), (5, false), (-1, false)] {
            session.put(key(0), PartitionFetch { log_start, ..wanted(9) });
            assert_eq!(session.update(&key(0), &Ok(Read::empty(offsets)), false), is_told);
        }
    }

    #[test]
    fn a_full_cache_gives_no_session_unless_one_is_idle() {
        let sessions = FetchSessions::new(1);
        assert_eq!(
            sessions.begin(session_request(0, 0, vec![(key(0), wanted(0))], vec![])).ok().unwrap().session_id,
            77
        );
        assert_eq!(
            sessions.begin(session_request(0, 0, vec![(key(0), wanted(0))], vec![])).ok().unwrap().session_id,
            0
        );
        let mut later = session_request(0, 0, vec![(key(0), wanted(0))], vec![]);
        later.now_ms = EVICTABLE_AFTER_MS + 1;
        assert_ne!(sessions.begin(later).ok().unwrap().session_id, 0);
    }

    #[test]
    fn a_follower_evicts_a_consumer_and_a_larger_session_a_smaller_one() {
        let sessions = FetchSessions::new(2);
        let many = |count: i32| (0..count).map(|index| (key(index), wanted(0))).collect::<Vec<_>>();
        let mut requests = 0;
        let mut begin = |is_follower: bool, count: i32, now_ms: u64| {
            requests += 1;
            let request = SessionRequest {
                is_follower,
                now_ms,
                random: requests << 1,
                ..session_request(0, 0, many(count), vec![])
            };
            sessions.begin(request).ok().map(|plan| plan.session_id)
        };
        assert_eq!([begin(false, 3, 0), begin(false, 2, 0)], [Some(1), Some(2)]);
        assert_eq!(begin(false, 9, 0), Some(0), "they have just come");
        assert_eq!(begin(true, 1, 0), Some(4), "in the place of the smaller one");
        assert_eq!(begin(true, 1, 0), Some(5), "in the place of the other one");
        assert_eq!(begin(true, 9, 0), Some(0), "followers turn no follower out");
        let resume =
            |id: i32| SessionRequest { is_follower: true, now_ms: 1, ..session_request(id, 1, vec![], vec![]) };
        assert!(sessions.begin(resume(4)).is_ok() && sessions.begin(resume(5)).is_ok());
        // Used a moment ago, and long there.
        assert_eq!(begin(false, 9, EVICTABLE_AFTER_MS + 1), Some(0), "a consumer turns no follower out");
        assert_eq!(begin(true, 9, EVICTABLE_AFTER_MS + 1), Some(8), "a larger follower does");
    }
}
