//! A node's quorum settings, and the initial voters derived from them and from its metadata directory.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;

use crate::quorum::types::{Member, MemberEndpoint, VoterId};
use ottla_base::ids::{BrokerId, KafkaUuid};
use ottla_peer::Address;

/// The timeouts that determine how quickly voters detect that one of them has failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QuorumTimeouts {
    pub heartbeat_ms: u64,
    /// The range of the randomised election timeout: a voter that hears nothing from the leader for that long becomes a
    /// candidate.
    pub election_ms: (u64, u64),
}

impl Default for QuorumTimeouts {
    /// For voters on one network.
    fn default() -> QuorumTimeouts {
        QuorumTimeouts { heartbeat_ms: 200, election_ms: (800, 1600) }
    }
}

impl QuorumTimeouts {
    /// Returns the timing with which a failed leader is detected within `fetch_timeout_ms`
    /// (`controller.quorum.fetch.timeout.ms`).
    pub fn noticing_within(fetch_timeout_ms: u64) -> QuorumTimeouts {
        let longest = (fetch_timeout_ms * 4 / 5).max(100);
        QuorumTimeouts { heartbeat_ms: longest / 8, election_ms: (longest / 2, longest) }
    }
}

/// Why the quorum cannot start.
#[derive(Debug)]
pub enum StartError {
    /// The store cannot be read or written, or holds what we cannot read.
    Store(io::Error),
    /// The store belongs to another node, directory or cluster.
    Identity(String),
    /// Raft, or the first round of the new controller, failed.
    Quorum(String),
}

impl Display for StartError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            StartError::Store(error) => write!(f, "metadata store error: {error}"),
            StartError::Identity(why) => {
                write!(f, "the metadata store does not match this node's configuration: {why}")
            }
            StartError::Quorum(why) => write!(f, "metadata quorum error: {why}"),
        }
    }
}

impl std::error::Error for StartError {}

impl From<io::Error> for StartError {
    fn from(error: io::Error) -> StartError {
        StartError::Store(error)
    }
}

/// The voters that a quorum begins with.
#[derive(Clone, Debug)]
pub enum InitialVoters {
    /// This node only.
    OnlyThisNode,
    /// `controller.quorum.voters` lists several voters.
    Static {
        voters: BTreeMap<BrokerId, Address>,
        /// The directory was formatted by hand, by which the operator confirms that this node has not voted yet.
        formatted: bool,
        /// See [`QuorumSettings::unconfirmed`].
        unconfirmed: Option<KafkaUuid>,
    },
    /// The voters are stored in the log. The initial voters are these nodes, with the directories that they have at
    /// bootstrap.
    Named { controllers: BTreeMap<BrokerId, Address> },
    /// The voters are stored in the log. A node whose directory was formatted with the initial voters starts with them;
    /// any other node waits to be added.
    Dynamic { first: BTreeMap<VoterId, Member> },
}

impl InitialVoters {
    /// The raft id of this node.
    pub fn voter_id(&self, node: BrokerId, directory: KafkaUuid) -> VoterId {
        match self {
            InitialVoters::Static { .. } => VoterId::new(node, KafkaUuid::ZERO),
            InitialVoters::OnlyThisNode | InitialVoters::Named { .. } | InitialVoters::Dynamic { .. } => {
                VoterId::new(node, directory)
            }
        }
    }

    /// Returns the statically configured voter addresses.
    pub fn fixed_addresses(&self) -> BTreeMap<BrokerId, Address> {
        match self {
            InitialVoters::Static { voters, .. } => voters.clone(),
            InitialVoters::OnlyThisNode | InitialVoters::Named { .. } | InitialVoters::Dynamic { .. } => {
                BTreeMap::new()
            }
        }
    }
}

/// A node's quorum settings.
#[derive(Clone, Debug)]
pub struct QuorumSettings {
    /// True if `process.roles` includes the controller role.
    pub controller: bool,
    /// `controller.quorum.voters`.
    pub voters: BTreeMap<BrokerId, Address>,
    /// `controller.quorum.bootstrap.servers`.
    pub bootstrap: Vec<Address>,
    /// Where this node's controller listens, in the order of `controller.listener.names`.
    pub endpoints: Vec<MemberEndpoint>,
    /// `controller.quorum.auto.join.enable`.
    pub auto_join: bool,
    /// True if the directory was formatted by hand rather than by this startup. A directory created by `storage format`
    /// records that itself.
    pub formatted: bool,
    /// The id of the directory, if a script has formatted it and the operator has not confirmed it.
    pub unconfirmed: Option<KafkaUuid>,
    /// `ottla.initial.controllers`.
    pub initial_controllers: BTreeMap<BrokerId, Address>,
    pub timing: QuorumTimeouts,
}

impl Default for QuorumSettings {
    /// A node that is its own quorum.
    fn default() -> QuorumSettings {
        QuorumSettings {
            controller: true,
            voters: BTreeMap::new(),
            bootstrap: Vec::new(),
            endpoints: Vec::new(),
            auto_join: false,
            formatted: false,
            unconfirmed: None,
            initial_controllers: BTreeMap::new(),
            timing: QuorumTimeouts::default(),
        }
    }
}

impl QuorumSettings {
    /// Returns the configured addresses of other controllers.
    pub fn seeds(&self) -> Vec<Address> {
        let mut seeds = self.bootstrap.clone();
        let named = self.voters.values().chain(self.initial_controllers.values());
        seeds.extend(named.filter(|address| !self.bootstrap.contains(address)).cloned());
        seeds.retain(|address| self.endpoints.iter().all(|endpoint| endpoint.address != *address));
        seeds
    }

    /// This controller's entry in the membership.
    pub fn member(&self) -> Member {
        Member { endpoints: self.endpoints.clone() }
    }

    /// True if the voters are stored in the log; false if they are statically configured.
    pub fn has_dynamic_voters(&self) -> bool {
        self.voters.is_empty()
    }

    /// The voters that this controller begins with. `formatted`: its directory was formatted by hand; `first`: the
    /// voters it was formatted with, if any.
    pub fn initial_voters(
        &self,
        node: BrokerId,
        formatted: bool,
        first: Option<BTreeMap<VoterId, Member>>,
    ) -> Result<InitialVoters, StartError> {
        if self.voters.keys().any(|voter| *voter != node) {
            if !self.voters.contains_key(&node) {
                let why = format!("node.id={node}: this controller is not in controller.quorum.voters");
                return Err(StartError::Identity(why));
            }
            let formatted = formatted || self.formatted;
            let unconfirmed = self.unconfirmed;
            return Ok(InitialVoters::Static { voters: self.voters.clone(), formatted, unconfirmed });
        }
        Ok(match first {
            Some(first) => InitialVoters::Dynamic { first },
            None if self.initial_controllers.contains_key(&node) && !self.seeds().is_empty() => {
                InitialVoters::Named { controllers: self.initial_controllers.clone() }
            }
            // The settings name other controllers, which this one joins.
            None if self.voters.is_empty() && !self.seeds().is_empty() => {
                InitialVoters::Dynamic { first: BTreeMap::new() }
            }
            None => InitialVoters::OnlyThisNode,
        })
    }
}
