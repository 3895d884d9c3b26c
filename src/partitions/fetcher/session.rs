//! The follower side of an incremental fetch session (KIP-227): a request lists only the partitions that changed since
//! the previous one. Pure.
//!
//! Invariant: the leader's session state equals `wanted`, except for the partitions in `changed`. After a failure, the
//! next request lists all partitions.

use std::collections::{BTreeMap, BTreeSet};

use crate::partition::following::FetchPosition;
use ottla_base::error::ErrorCode;
use ottla_base::ids::TopicIdPartition;

/// The epoch of a full request, which starts a new session.
const FIRST_EPOCH: i32 = 0;

/// The session with one leader (Kafka's `FetchSessionHandler`).
#[derive(Default, Debug)]
pub(super) struct FetchSessionHandler {
    /// 0 if there is no session.
    id: i32,
    epoch: i32,
    wanted: BTreeMap<TopicIdPartition, FetchPosition>,
    changed: BTreeSet<TopicIdPartition>,
    /// The leader has confirmed that it supports durable end offsets. Another process at its address would not know the
    /// session.
    supports_durable_ends: bool,
}

/// The session-related part of a request.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct SessionReference {
    pub id: i32,
    pub epoch: i32,
    /// Partitions whose positions the leader does not know, sorted by id.
    pub named: Vec<(TopicIdPartition, FetchPosition)>,
    /// Partitions that are not fetched any more.
    pub forgotten: Vec<TopicIdPartition>,
}

impl SessionReference {
    /// True if the request starts a new session.
    pub(super) fn is_first(&self) -> bool {
        self.epoch == FIRST_EPOCH
    }
}

impl FetchSessionHandler {
    /// Sets the position that a partition is fetched from, or removes it. Must not be called between a request and its
    /// response.
    pub(super) fn set(&mut self, id: TopicIdPartition, at: Option<FetchPosition>) {
        let before = match at {
            Some(at) => self.wanted.insert(id, at),
            None => self.wanted.remove(&id),
        };
        if before != at {
            self.changed.insert(id);
        }
    }

    pub(super) fn position(&self, id: TopicIdPartition) -> Option<FetchPosition> {
        self.wanted.get(&id).copied()
    }

    /// True if there is nothing to fetch.
    pub(super) fn is_empty(&self) -> bool {
        self.wanted.is_empty()
    }

    /// True if the next request may fetch beyond a durable end.
    pub(super) fn may_fetch_ahead(&self) -> bool {
        self.supports_durable_ends
    }

    /// The session's part of the next request.
    pub(super) fn reference(&self) -> SessionReference {
        let id = self.id;
        let epoch = self.epoch;
        if epoch == FIRST_EPOCH {
            let named = self.wanted.iter().map(|(id, at)| (*id, *at)).collect();
            return SessionReference { id, epoch, named, forgotten: Vec::new() };
        }
        let named = self.changed.iter().filter_map(|id| Some((*id, self.position(*id)?))).collect();
        let forgotten = self.changed.iter().filter(|id| !self.wanted.contains_key(id)).copied().collect();
        SessionReference { id, epoch, named, forgotten }
    }

    /// Applies the leader's response.
    pub(super) fn apply_response(&mut self, error: ErrorCode, id: i32, supports_durable_ends: bool) {
        self.changed.clear();
        let continues = !error.is_error() && id != 0 && (self.epoch == FIRST_EPOCH || id == self.id);
        if !continues {
            // The next request closes a session that the leader may still have.
            self.id = if error == ErrorCode::FetchSessionIdNotFound { 0 } else { self.id };
            return self.end();
        }
        self.id = id;
        self.epoch = self.epoch.checked_add(1).unwrap_or(1);
        self.supports_durable_ends |= supports_durable_ends;
    }

    /// Makes the next request close the session and start a new one.
    pub(super) fn end(&mut self) {
        self.epoch = FIRST_EPOCH;
        self.supports_durable_ends = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::ids::{BrokerId, KafkaUuid, Offset};

    fn at(partition: i32, from: Offset) -> (TopicIdPartition, FetchPosition) {
        let id = TopicIdPartition { topic: KafkaUuid(1), partition };
        let leader = BrokerId(1);
        (
            id,
            FetchPosition {
                leader,
                epoch: 0,
                from,
                durable_end: from,
                last_epoch: -1,
                log_start: 0,
                high_watermark: 0,
            },
        )
    }

    type Positions = BTreeMap<TopicIdPartition, FetchPosition>;

    fn next_request(session: &mut FetchSessionHandler, requested: &Positions) -> (i32, i32, Vec<i32>, Vec<i32>) {
        for (id, _) in (0..3).map(|partition| at(partition, 0)) {
            session.set(id, requested.get(&id).copied());
        }
        let SessionReference { id, epoch, named, forgotten } = session.reference();
        let named = named.iter().map(|(id, _)| id.partition).collect();
        (id, epoch, named, forgotten.iter().map(|id| id.partition).collect())
    }

    #[test]
    fn a_leader_is_known_to_understand_durable_ends_for_one_session() {
        let mut session = FetchSessionHandler::default();
        session.apply_response(ErrorCode::None, 0, true);
        assert!(!session.may_fetch_ahead(), "the next request may reach another process");
        session.apply_response(ErrorCode::None, 77, true);
        session.apply_response(ErrorCode::None, 77, false);
        assert!(session.may_fetch_ahead());
        session.apply_response(ErrorCode::FetchSessionIdNotFound, 0, false);
        session.apply_response(ErrorCode::None, 78, false);
        assert!(!session.may_fetch_ahead());
    }

    #[test]
    fn a_request_names_what_changed() {
        let mut session = FetchSessionHandler::default();
        let first = Positions::from([at(0, 5), at(1, 5)]);
        assert_eq!(next_request(&mut session, &first), (0, 0, vec![0, 1], vec![]));
        session.apply_response(ErrorCode::None, 77, false);
        assert_eq!(next_request(&mut session, &first), (77, 1, vec![], vec![]));
        session.apply_response(ErrorCode::None, 77, false);
        let next = Positions::from([at(1, 9), at(2, 0)]);
        assert_eq!(next_request(&mut session, &next), (77, 2, vec![1, 2], vec![0]));
        session.end();
        assert_eq!(
            next_request(&mut session, &next),
            (77, 0, vec![1, 2], vec![]),
            "the leader forgets the one for the other"
        );
        session.apply_response(ErrorCode::None, 78, false);
        assert_eq!(next_request(&mut session, &next), (78, 1, vec![], vec![]));
        session.apply_response(ErrorCode::FetchSessionIdNotFound, 0, false);
        assert_eq!(next_request(&mut session, &next), (0, 0, vec![1, 2], vec![]));
    }

    #[test]
    fn a_leader_without_a_place_for_a_session_hears_everything_each_time() {
        let mut session = FetchSessionHandler::default();
        let requested = Positions::from([at(0, 5)]);
        session.apply_response(ErrorCode::None, 0, false);
        assert_eq!(next_request(&mut session, &requested), (0, 0, vec![0], vec![]));
    }
}
