//! The API with which operators and other controllers describe and change the quorum's voters (KIP-853).

use std::time::Duration;

use crate::controller::voter_levels::supported_by;
use crate::node::{Metadata, NodeRole};
use crate::quorum::describe::QuorumState;
use crate::quorum::raft_node::RaftNode;
use crate::quorum::types::{Member, MemberEndpoint, VoterChange, VoterId};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{BrokerId, KafkaUuid};
use ottla_base::version::OTTLA_VERSION;
use ottla_image::features::KRAFT_VERSION;
use ottla_peer::Peer;

/// How long a new voter may take to report its supported features.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

impl Metadata {
    /// Rejects a request that names another cluster.
    pub fn check_cluster(&self, cluster_id: Option<&str>) -> Result<(), ApiError> {
        let ours = self.image().cluster_id.to_string();
        match cluster_id {
            Some(theirs) if theirs != ours => {
                let why = format!("This node belongs to cluster {ours}, not {theirs}.");
                Err(ApiError::new(ErrorCode::InconsistentClusterId, why))
            }
            _ => Ok(()),
        }
    }

    /// Returns the voters and their endpoints, as far as this controller knows. Empty if this node is not a controller.
    pub fn controllers(&self) -> Vec<(BrokerId, Vec<MemberEndpoint>)> {
        match &self.role {
            NodeRole::Controller { quorum, .. } => quorum.controllers(),
            NodeRole::Observer { .. } => Vec::new(),
        }
    }

    /// The quorum as its leader sees it; `None` if this node does not lead it.
    pub fn quorum_state(&self) -> Option<QuorumState> {
        match &self.role {
            NodeRole::Controller { quorum, .. } => quorum.describe(),
            NodeRole::Observer { .. } => None,
        }
    }

    /// Adds a voter that is reachable, has the whole log and supports the features of the quorum. Returns once the
    /// change is committed or, if `until_committed` is false, once it can no longer be rejected.
    pub async fn add_voter(
        &self,
        id: BrokerId,
        directory: KafkaUuid,
        member: Member,
        timeout: Duration,
        until_committed: bool,
    ) -> Result<(), ApiError> {
        let quorum = self.leading()?;
        let voter = VoterId::new(id, directory);
        self.check_identity(directory, Some(&member))?;
        let change = VoterChange::Add(member.clone());
        quorum.check_voter_change(voter, &change)?;
        if let Some(endpoint) = member.endpoints.first() {
            let peer = self.connector.peer(endpoint.address.clone(), &format!("add-voter-{}", self.registration.id));
            self.check_support(voter, &peer).await?;
        }
        quorum.change_voter(voter, change, timeout, until_committed).await
    }

    /// Removes a voter; if it is the leader, another one leads afterwards.
    pub async fn remove_voter(&self, id: BrokerId, directory: KafkaUuid, timeout: Duration) -> Result<(), ApiError> {
        let quorum = self.leading()?;
        self.check_identity(directory, None)?;
        quorum.change_voter(VoterId::new(id, directory), VoterChange::Remove, timeout, true).await
    }

    /// Updates a voter's endpoints, and checks the `kraft.version` range that it supports (both ends inclusive).
    pub async fn update_voter(
        &self,
        id: BrokerId,
        directory: KafkaUuid,
        member: Member,
        supported: (i16, i16),
    ) -> Result<(), ApiError> {
        let quorum = self.leading()?;
        let voter = VoterId::new(id, directory);
        self.check_identity(directory, Some(&member))?;
        let change = VoterChange::Update(member);
        quorum.check_voter_change(voter, &change)?;
        self.check_range(voter, KRAFT_VERSION, Some(supported))?;
        quorum.change_voter(voter, change, PROBE_TIMEOUT, false).await
    }

    /// The quorum, if this node leads it.
    fn leading(&self) -> Result<&RaftNode, ApiError> {
        match &self.role {
            NodeRole::Controller { quorum, .. } if self.is_active() => Ok(quorum),
            NodeRole::Controller { quorum, .. } if quorum.describe().is_some() => {
                let why = "The new quorum leader is not ready yet. Try again.";
                Err(ApiError::new(ErrorCode::RequestTimedOut, why))
            }
            _ => Err(ApiError::new(ErrorCode::NotLeaderOrFollower, "This node is not the quorum leader.")),
        }
    }

    /// Checks that a dynamic voter has a directory id, and an endpoint for the same listener as this controller.
    fn check_identity(&self, directory: KafkaUuid, member: Option<&Member>) -> Result<(), ApiError> {
        let NodeRole::Controller { listener, .. } = &self.role else { return Ok(()) };
        if directory.is_zero() {
            return Err(ApiError::new(ErrorCode::InvalidRequest, "A voter must have a directory ID."));
        }
        let listens =
            |member: &Member| member.endpoints.iter().any(|endpoint| Some(&endpoint.listener) == listener.as_ref());
        if let (Some(listener), false) = (listener, member.is_none_or(listens)) {
            let why = format!("The voter has no endpoint for the default listener {listener}.");
            return Err(ApiError::new(ErrorCode::InvalidRequest, why));
        }
        Ok(())
    }

    async fn check_support(&self, voter: VoterId, peer: &Peer) -> Result<(), ApiError> {
        let supported = supported_by(peer, PROBE_TIMEOUT).await.map_err(|failed| {
            let why = format!("New voter {voter} is not ready to receive requests: {failed}");
            ApiError::new(ErrorCode::RequestTimedOut, why)
        })?;
        let mut features = [KRAFT_VERSION, OTTLA_VERSION].into_iter();
        features.try_for_each(|feature| self.check_range(voter, feature, supported.get(feature).copied()))
    }

    fn check_range(&self, voter: VoterId, feature: &str, supported: Option<(i16, i16)>) -> Result<(), ApiError> {
        let level = self.image().features.level(feature);
        let (min, max) = supported.unwrap_or((0, 0));
        if (min..=max).contains(&level) {
            return Ok(());
        }
        let why = format!("{voter} supports {feature} levels {min} to {max}, but the quorum is at level {level}.");
        Err(ApiError::new(ErrorCode::InvalidRequest, why))
    }
}
