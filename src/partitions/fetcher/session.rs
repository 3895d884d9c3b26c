//! The follower's half of an incremental fetch session (KIP-227): a request names only the partitions that changed
//! since the last one. Pure.
//!
//! Invariant: `known` is what the leader reads for a request that names nothing. After any failure it is empty.

use std::collections::BTreeMap;

use crate::partition::following::FetchPosition;
use ottla_base::error::ErrorCode;
use ottla_base::ids::TopicIdPartition;

/// Epoch of a request that asks for a session, with everything in it.
const FIRST_EPOCH: i32 = 0;

/// The session with one leader (Kafka's `FetchSessionHandler`).
#[derive(Default, Debug)]
pub(super) struct FetchSessionHandler {
    /// 0 if there is no session.
    id: i32,
    epoch: i32,
    known: BTreeMap<TopicIdPartition, FetchPosition>,
}

/// How a request refers to the session.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct SessionReference {
    pub id: i32,
    pub epoch: i32,
    /// Partitions that are not fetched any more.
    pub forgotten: Vec<TopicIdPartition>,
}

impl FetchSessionHandler {
    /// The session's part of a request for the partitions that are `asked` for.
    pub(super) fn reference(&self, asked: impl Fn(&TopicIdPartition) -> bool) -> SessionReference {
        let forgotten = self.known.keys().filter(|id| !asked(id)).copied().collect();
        SessionReference { id: self.id, epoch: self.epoch, forgotten }
    }

    /// True if the next request has to name this partition.
    pub(super) fn must_name(&self, id: &TopicIdPartition, at: &FetchPosition) -> bool {
        self.known.get(id) != Some(at)
    }

    /// Applies the leader's response to a request for `asked`.
    pub(super) fn answered<'a>(
        &mut self,
        error: ErrorCode,
        id: i32,
        asked: impl Iterator<Item = (&'a TopicIdPartition, &'a FetchPosition)>,
    ) {
        let continues = !error.is_error() && id != 0 && (self.epoch == FIRST_EPOCH || id == self.id);
        if !continues {
            *self = FetchSessionHandler::default();
            return;
        }
        self.id = id;
        self.epoch = self.epoch.checked_add(1).unwrap_or(1);
        self.known = asked.map(|(id, at)| (*id, *at)).collect();
    }

    /// Makes the next request close the session and start a new one.
    pub(super) fn end(&mut self) {
        *self = FetchSessionHandler { id: self.id, ..FetchSessionHandler::default() };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::ids::{BrokerId, KafkaUuid, Offset};

    fn at(partition: i32, from: Offset) -> (TopicIdPartition, FetchPosition) {
        let id = TopicIdPartition { topic: KafkaUuid(1), partition };
        let leader = BrokerId(1);
        (id, FetchPosition { leader, epoch: 0, from, last_epoch: -1, log_start: 0, high_watermark: 0 })
    }

    type Positions = BTreeMap<TopicIdPartition, FetchPosition>;

    fn ask(session: &FetchSessionHandler, asked: &Positions) -> (i32, i32, Vec<i32>, Vec<i32>) {
        let SessionReference { id, epoch, forgotten } = session.reference(|id| asked.contains_key(id));
        let named = asked.iter().filter(|(id, at)| session.must_name(id, at)).map(|(id, _)| id.partition).collect();
        (id, epoch, named, forgotten.iter().map(|id| id.partition).collect())
    }

    #[test]
    fn a_request_names_what_changed() {
        let mut session = FetchSessionHandler::default();
        let first = Positions::from([at(0, 5), at(1, 5)]);
        assert_eq!(ask(&session, &first), (0, 0, vec![0, 1], vec![]));
        session.answered(ErrorCode::None, 77, first.iter());
        assert_eq!(ask(&session, &first), (77, 1, vec![], vec![]));
        session.answered(ErrorCode::None, 77, first.iter());
        let next = Positions::from([at(1, 9), at(2, 0)]);
        assert_eq!(ask(&session, &next), (77, 2, vec![1, 2], vec![0]));
        session.end();
        assert_eq!(ask(&session, &next), (77, 0, vec![1, 2], vec![]), "the leader forgets the one for the other");
        session.answered(ErrorCode::None, 78, next.iter());
        assert_eq!(ask(&session, &next), (78, 1, vec![], vec![]));
        session.answered(ErrorCode::FetchSessionIdNotFound, 0, next.iter());
        assert_eq!(ask(&session, &next), (0, 0, vec![1, 2], vec![]));
    }

    #[test]
    fn a_leader_without_a_place_for_a_session_hears_everything_each_time() {
        let mut session = FetchSessionHandler::default();
        let asked = Positions::from([at(0, 5)]);
        session.answered(ErrorCode::None, 0, asked.iter());
        assert_eq!(ask(&session, &asked), (0, 0, vec![0], vec![]));
    }
}
