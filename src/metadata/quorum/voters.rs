//! Online voter changes (KIP-853): adding a voter, removing one, or updating its endpoints.
//!
//! The checks run in Kafka's order: this node is the leader and its leadership is committed; the voters are in the log
//! (`kraft.version` 1); no other change is in progress; then the requirements of the change itself. Invariants: only
//! one change runs at a time; a voter is added only once it has caught up; a started change continues even if its
//! request has timed out, and a new leader completes it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::{ChangeMembers, RaftMetrics};
use tokio::sync::OwnedMutexGuard;

use crate::quorum::raft_node::RaftNode;
use crate::quorum::types::{Member, QuorumTypes, VoterChange, VoterId};
use ottla_base::env::BoxFuture;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::KafkaUuid;
use ottla_image::features::KRAFT_VERSION;

/// The maximum time that a new voter may take to catch up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);
const CATCH_UP_PAUSE: Duration = Duration::from_millis(20);

/// The quorum state against which a voter change is validated.
#[derive(Clone, Debug)]
pub struct VoterStatus {
    /// The finalized level of `kraft.version`.
    pub kraft_version: i16,
    /// The newest membership is committed, and consists of one set of voters.
    pub settled: bool,
    pub voters: BTreeMap<VoterId, Member>,
}

fn timed_out(why: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::RequestTimedOut, why)
}

/// Rejects an invalid voter change; pure.
pub fn check_change(status: &VoterStatus, id: VoterId, change: &VoterChange) -> Result<(), ApiError> {
    if status.kraft_version < 1 {
        let what = match change {
            VoterChange::Add(_) => "adding",
            VoterChange::Remove => "removing",
            VoterChange::Update(_) => "updating",
        };
        let why = format!(
            "Cluster doesn't support {what} voter because the kraft.version feature is {}",
            status.kraft_version
        );
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, why));
    }
    if !status.settled {
        return Err(timed_out("The previous voter change is not committed yet."));
    }
    let named = || status.voters.keys().map(replica_key).collect::<Vec<_>>().join(", ");
    match change {
        VoterChange::Add(_) if status.voters.keys().any(|voter| voter.node == id.node) => {
            let voter = replica_key(&id);
            let why = format!("The voter id for {voter} is already part of the set of voters [{}].", named());
            Err(ApiError::new(ErrorCode::DuplicateVoter, why))
        }
        VoterChange::Remove if !status.voters.contains_key(&id) => {
            let why = format!("Cannot remove voter {} from the set of voters [{}]", replica_key(&id), named());
            Err(ApiError::new(ErrorCode::VoterNotFound, why))
        }
        VoterChange::Update(_) if !status.voters.contains_key(&id) => {
            let why = format!("{} is not part of the set of voters [{}].", replica_key(&id), named());
            Err(ApiError::new(ErrorCode::VoterNotFound, why))
        }
        VoterChange::Remove if status.voters.len() == 1 => {
            let why = format!("Cannot remove {id}: it is the only voter in the quorum.");
            Err(ApiError::new(ErrorCode::InvalidRequest, why))
        }
        VoterChange::Add(member) | VoterChange::Update(member) if member.endpoints.is_empty() => {
            Err(ApiError::new(ErrorCode::InvalidRequest, "A voter must have at least one endpoint."))
        }
        VoterChange::Add(_) | VoterChange::Remove | VoterChange::Update(_) => Ok(()),
    }
}

/// Formats a voter as Kafka's tools do (`ReplicaKey`).
fn replica_key(id: &VoterId) -> String {
    format!("ReplicaKey(id={}, directoryId={})", id.node, KafkaUuid(id.directory))
}

impl RaftNode {
    /// The voters and their endpoints, by the newest membership.
    pub fn voters(&self) -> BTreeMap<VoterId, Member> {
        voters_of(&self.raft.metrics().borrow_watched())
    }

    /// Returns the voters in the membership or, while this node is not a member, those that another controller
    /// reported.
    pub fn known_voters(&self) -> BTreeMap<VoterId, Member> {
        if self.is_member() { self.voters() } else { self.sender.roster.members() }
    }

    fn voter_status(&self) -> VoterStatus {
        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        let committed = now.committed_membership_config.log_id() == now.membership_config.log_id();
        VoterStatus {
            kraft_version: self.image().features.level(KRAFT_VERSION),
            settled: committed && now.membership_config.get_joint_config().len() == 1,
            voters: voters_of(&now),
        }
    }

    /// Validates a change in advance, without making it. The features that a new voter supports are checked between
    /// this call and the change.
    pub fn check_voter_change(&self, id: VoterId, change: &VoterChange) -> Result<(), ApiError> {
        if self.changing.try_lock().is_err() {
            return Err(timed_out("Another voter change is in progress."));
        }
        check_change(&self.voter_status(), id, change)
    }

    /// Changes a voter. Returns once the change is committed or, if `until_committed` is false, once it can no longer
    /// be rejected. On `REQUEST_TIMED_OUT`, the caller should retry.
    pub async fn change_voter(
        &self,
        id: VoterId,
        change: VoterChange,
        timeout: Duration,
        until_committed: bool,
    ) -> Result<(), ApiError> {
        let changing = self.begin_change()?;
        check_change(&self.voter_status(), id, &change)?;
        self.make_change(id, change, changing, timeout, until_committed).await
    }

    /// Changes a voter as `controller.quorum.voters` says, at any `kraft.version`. Returns once that is committed.
    pub(super) async fn change_static_voter(
        &self,
        id: VoterId,
        change: VoterChange,
        timeout: Duration,
    ) -> Result<(), ApiError> {
        let changing = self.begin_change()?;
        let status = self.voter_status();
        if !status.settled || status.voters.contains_key(&id) == matches!(change, VoterChange::Add(_)) {
            return Err(timed_out("The set of voters changed during the request."));
        }
        self.make_change(id, change, changing, timeout, true).await
    }

    fn begin_change(&self) -> Result<OwnedMutexGuard<()>, ApiError> {
        if !self.leads() {
            return Err(ApiError::new(ErrorCode::NotLeaderOrFollower, "This node is not the quorum leader."));
        }
        let changing = Arc::clone(&self.changing).try_lock_owned();
        changing.map_err(|_| timed_out("Another voter change is in progress."))
    }

    fn make_change(
        &self,
        id: VoterId,
        change: VoterChange,
        changing: OwnedMutexGuard<()>,
        timeout: Duration,
        until_committed: bool,
    ) -> BoxFuture<'_, Result<(), ApiError>> {
        Box::pin(async move {
            let change = match change {
                VoterChange::Add(member) => {
                    self.add_learner(id, member, timeout.min(CATCH_UP_TIMEOUT)).await?;
                    ChangeMembers::AddVoterIds(BTreeSet::from([id]))
                }
                VoterChange::Remove => ChangeMembers::RemoveVoters(BTreeSet::from([id])),
                VoterChange::Update(member) => ChangeMembers::SetNodes(BTreeMap::from([(id, member)])),
            };
            let changed = self.env.spawn(self.clone().change_membership(change, changing));
            if !until_committed {
                return Ok(());
            }
            match self.env.timeout(timeout, changed).await {
                Some(Ok(outcome)) => outcome,
                Some(Err(_)) => Err(timed_out("This node is shutting down.")),
                None => Err(timed_out("The voter change was not committed in time.")),
            }
        })
    }

    /// Runs as a task of its own, so that it completes even if its request has timed out.
    async fn change_membership(
        self,
        change: ChangeMembers<VoterId, Member>,
        _changing: OwnedMutexGuard<()>,
    ) -> Result<(), ApiError> {
        let changed = self.raft.change_membership(change, false).await;
        changed.map(drop).map_err(|error| refusal(&error))
    }

    /// Replicates the log to a non-voting node until it has caught up. If that takes too long, the node is removed.
    async fn add_learner(&self, id: VoterId, member: Member, timeout: Duration) -> Result<(), ApiError> {
        let known = self.raft.metrics().borrow_watched().membership_config.get_node(&id).cloned();
        let begun = match known {
            Some(known) if known == member => Ok(()),
            Some(_) => {
                let moved = ChangeMembers::SetNodes(BTreeMap::from([(id, member)]));
                self.raft.change_membership(moved, false).await.map(drop)
            }
            None => self.raft.add_learner(id, member, false).await.map(drop),
        };
        begun.map_err(|error| refusal(&error))?;
        let deadline = self.env.now() + timeout;
        while !self.is_caught_up(id) {
            if self.env.now() >= deadline || !self.leads() {
                let stranger = ChangeMembers::RemoveNodes(BTreeSet::from([id]));
                if let Err(error) = self.raft.change_membership(stranger, false).await {
                    tracing::info!(%error, voter = %id, "cannot clean up after a failed attempt to add a voter");
                }
                return Err(timed_out(format!("{id} is lagging behind or not responding.")));
            }
            self.env.sleep(CATCH_UP_PAUSE).await;
        }
        Ok(())
    }

    fn is_caught_up(&self, id: VoterId) -> bool {
        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        let has = now.replication.as_ref().and_then(|others| others.get(&id).copied().flatten());
        has.is_some_and(|has| Some(has.index) >= now.last_log_index)
    }
}

fn voters_of(metrics: &RaftMetrics<QuorumTypes>) -> BTreeMap<VoterId, Member> {
    let membership = &metrics.membership_config;
    membership.voter_ids().map(|id| (id, membership.get_node(&id).cloned().unwrap_or_default())).collect()
}

fn refusal(error: &RaftError<QuorumTypes, ClientWriteError<QuorumTypes>>) -> ApiError {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(_)) => {
            ApiError::new(ErrorCode::NotLeaderOrFollower, "This node is not the quorum leader.")
        }
        other => timed_out(format!("The voter change failed: {other}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::types::MemberEndpoint;
    use ottla_peer::Address;

    fn voter(node: i32, directory: u128) -> VoterId {
        VoterId { node, directory }
    }

    fn member() -> Member {
        let address = Address { host: "kafka".into(), port: 9093 };
        Member { endpoints: vec![MemberEndpoint { listener: "CONTROLLER".into(), address }] }
    }

    fn status() -> VoterStatus {
        let voters = [1, 2].map(|node| (voter(node, 10), member())).into();
        VoterStatus { kraft_version: 1, settled: true, voters }
    }

    #[test]
    fn a_change_is_refused_for_the_first_reason_there_is() {
        let check =
            |status: &VoterStatus, id, change| check_change(status, id, &change).map_err(|refused| refused.code);
        let static_voters = VoterStatus { kraft_version: 0, settled: false, ..status() };
        let unsettled = VoterStatus { settled: false, ..status() };
        let adds = |status: &VoterStatus, id| check(status, id, VoterChange::Add(member()));
        assert_eq!(adds(&static_voters, voter(1, 10)), Err(ErrorCode::UnsupportedVersion));
        assert_eq!(adds(&unsettled, voter(1, 10)), Err(ErrorCode::RequestTimedOut));
        assert_eq!(adds(&status(), voter(1, 10)), Err(ErrorCode::DuplicateVoter));
        assert_eq!(adds(&status(), voter(1, 99)), Err(ErrorCode::DuplicateVoter), "the id counts, not the directory");
        assert_eq!(adds(&status(), voter(3, 10)), Ok(()));
        let nowhere = VoterChange::Add(Member::default());
        assert_eq!(check(&status(), voter(3, 10), nowhere), Err(ErrorCode::InvalidRequest));

        let removes = |status: &VoterStatus, id| check(status, id, VoterChange::Remove);
        assert_eq!(removes(&status(), voter(1, 99)), Err(ErrorCode::VoterNotFound), "another directory");
        assert_eq!(removes(&status(), voter(1, 10)), Ok(()));
        let last = VoterStatus { voters: [(voter(1, 10), member())].into(), ..status() };
        assert_eq!(removes(&last, voter(1, 10)), Err(ErrorCode::InvalidRequest));

        let updates = |id| check(&status(), id, VoterChange::Update(member()));
        assert_eq!(updates(voter(3, 10)), Err(ErrorCode::VoterNotFound));
        assert_eq!(updates(voter(2, 10)), Ok(()));
    }
}
