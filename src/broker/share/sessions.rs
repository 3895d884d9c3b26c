//! Share sessions: the partitions that the members of share groups fetch from this broker (KIP-932).
//!
//! Invariants: a member has at most one session. Its epoch increases by one with each request, so that a duplicate or
//! lost request is detected. A session ends with the connection that used it last. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_base::error::ErrorCode;
use ottla_base::ids::TopicIdPartition;

/// Epoch of a request that begins a session.
pub const EPOCH_INITIAL: i32 = 0;
/// Epoch of a request that ends its session.
pub const EPOCH_FINAL: i32 = -1;

/// A member of a share group.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ShareMemberId {
    pub group: Arc<str>,
    pub id: Arc<str>,
}

/// The session of one member.
struct ShareSession {
    partitions: Vec<TopicIdPartition>,
    /// The epoch that the next request must carry.
    next_epoch: i32,
    connection: u64,
}

/// The session-related parts of a request.
pub struct ShareSessionRequest {
    pub epoch: i32,
    pub connection: u64,
    pub added: Vec<TopicIdPartition>,
    pub forgotten: Vec<TopicIdPartition>,
}

/// The sessions of a broker.
#[derive(Default)]
pub struct ShareSessions {
    by_member: BTreeMap<ShareMemberId, ShareSession>,
}

impl ShareSessions {
    /// Begins or continues a session. Returns the partitions to fetch, rotated so that a different one comes first each
    /// time.
    pub fn fetch(
        &mut self,
        member: &ShareMemberId,
        request: ShareSessionRequest,
        sessions_max: usize,
    ) -> Result<Vec<TopicIdPartition>, ErrorCode> {
        if request.epoch == EPOCH_INITIAL {
            if self.by_member.len() >= sessions_max && !self.by_member.contains_key(member) {
                return Err(ErrorCode::ShareSessionLimitReached);
            }
            let session = ShareSession { partitions: Vec::new(), next_epoch: 1, connection: request.connection };
            self.by_member.insert(member.clone(), session);
        } else {
            self.go_on(member, request.epoch, request.connection)?;
        }
        let session = self.by_member.get_mut(member).ok_or(ErrorCode::ShareSessionNotFound)?;
        for id in request.added {
            if !session.partitions.contains(&id) {
                session.partitions.push(id);
            }
        }
        session.partitions.retain(|id| !request.forgotten.contains(id));
        if request.epoch == EPOCH_FINAL {
            return Ok(Vec::new());
        }
        let mut partitions = session.partitions.clone();
        let turn = usize::try_from(request.epoch).unwrap_or(0).checked_rem(partitions.len()).unwrap_or(0);
        partitions.rotate_left(turn);
        Ok(partitions)
    }

    /// Checks a request against the session of its member, which must exist.
    pub fn go_on(&mut self, member: &ShareMemberId, epoch: i32, connection: u64) -> Result<(), ErrorCode> {
        let session = self.by_member.get_mut(member).ok_or(ErrorCode::ShareSessionNotFound)?;
        session.connection = connection;
        if epoch == EPOCH_FINAL {
            return Ok(());
        }
        if epoch != session.next_epoch {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        session.next_epoch = epoch.checked_add(1).unwrap_or(1);
        Ok(())
    }

    /// Forgets the session of a member.
    pub fn end(&mut self, member: &ShareMemberId) {
        self.by_member.remove(member);
    }

    /// Forgets the sessions of a connection, and returns their members.
    pub fn end_connection(&mut self, connection: u64) -> Vec<ShareMemberId> {
        self.by_member.extract_if(.., |_, session| session.connection == connection).map(|(member, _)| member).collect()
    }

    pub(super) fn count(&self) -> usize {
        self.by_member.len()
    }

    /// True if a member of the group has a session.
    pub fn has_group(&self, group: &Arc<str>) -> bool {
        let first = ShareMemberId { group: Arc::clone(group), id: Arc::from("") };
        self.by_member.range(first..).next().is_some_and(|(member, _)| member.group == *group)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::ids::KafkaUuid;

    fn member(group: &str, id: &str) -> ShareMemberId {
        ShareMemberId { group: group.into(), id: id.into() }
    }

    fn session_request(epoch: i32, connection: u64, added: &[i32], forgotten: &[i32]) -> ShareSessionRequest {
        let ids = |partitions: &[i32]| {
            partitions.iter().map(|partition| TopicIdPartition { topic: KafkaUuid(1), partition: *partition }).collect()
        };
        ShareSessionRequest { epoch, connection, added: ids(added), forgotten: ids(forgotten) }
    }

    fn fetch(sessions: &mut ShareSessions, id: &str, request: ShareSessionRequest) -> Result<Vec<i32>, ErrorCode> {
        let partitions = sessions.fetch(&member("g", id), request, 2)?;
        Ok(partitions.iter().map(|id| id.partition).collect())
    }

    #[test]
    fn a_session_goes_on_with_its_next_epoch_only() {
        let mut sessions = ShareSessions::default();
        assert_eq!(fetch(&mut sessions, "a", session_request(1, 7, &[], &[])), Err(ErrorCode::ShareSessionNotFound));
        assert_eq!(fetch(&mut sessions, "a", session_request(0, 7, &[0, 1, 2], &[])), Ok(vec![0, 1, 2]));
        assert_eq!(
            fetch(&mut sessions, "a", session_request(2, 7, &[], &[])),
            Err(ErrorCode::InvalidShareSessionEpoch)
        );
        assert_eq!(
            fetch(&mut sessions, "a", session_request(1, 7, &[3, 0], &[1])),
            Ok(vec![2, 3, 0]),
            "another one begins"
        );
        assert_eq!(sessions.go_on(&member("g", "a"), 2, 7), Ok(()));
        assert_eq!(fetch(&mut sessions, "a", session_request(-1, 7, &[], &[])), Ok(vec![]));
        sessions.end(&member("g", "a"));
        assert_eq!(sessions.go_on(&member("g", "a"), -1, 7), Err(ErrorCode::ShareSessionNotFound));
    }

    #[test]
    fn sessions_are_limited_and_end_with_their_connection() {
        let mut sessions = ShareSessions::default();
        for (id, connection) in [("a", 1), ("b", 2)] {
            assert_eq!(fetch(&mut sessions, id, session_request(0, connection, &[0], &[])), Ok(vec![0]));
        }
        assert_eq!(
            fetch(&mut sessions, "c", session_request(0, 3, &[0], &[])),
            Err(ErrorCode::ShareSessionLimitReached)
        );
        assert_eq!(fetch(&mut sessions, "a", session_request(0, 3, &[1], &[])), Ok(vec![1]), "it reconnects");
        assert_eq!(sessions.end_connection(1), []);
        assert!(
            sessions.has_group(&"g".into()) && !sessions.has_group(&"f".into()) && !sessions.has_group(&"h".into())
        );
        assert_eq!(sessions.end_connection(3), [member("g", "a")]);
        assert_eq!((sessions.end_connection(2), sessions.by_member.len()), (vec![member("g", "b")], 0));
    }
}
