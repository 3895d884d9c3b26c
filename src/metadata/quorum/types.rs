//! The types that openraft works with: voters, entries, the outcome of applying one, the runtime.

use std::fmt;

use bytes::Bytes;
use openraft::alias::{EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf};
use openraft_rt::deterministic_rng::DeterministicRng;
use openraft_rt_tokio::TokioRuntime;

use ottla_base::ids::{BrokerId, KafkaUuid};
use ottla_peer::Address;

/// A voter's identity: a node *and* its metadata directory. A node that lost its disk comes back as a different voter,
/// so that it cannot vote twice in one term.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, serde::Serialize, serde::Deserialize)]
pub struct VoterId {
    pub node: i32,
    pub directory: u128,
}

impl VoterId {
    pub fn new(node: BrokerId, directory: KafkaUuid) -> VoterId {
        VoterId { node: node.0, directory: directory.0 }
    }
}

/// The library's conformance suite numbers its nodes.
#[cfg(test)]
impl From<u64> for VoterId {
    fn from(node: u64) -> VoterId {
        VoterId { node: node as i32, directory: 0 }
    }
}

impl fmt::Display for VoterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.node, KafkaUuid(self.directory))
    }
}

/// A member's entry in the membership, which holds its endpoints. It is empty for static voters, because their
/// addresses are configured on every node.
#[derive(Clone, PartialEq, Eq, Default, Debug, serde::Serialize, serde::Deserialize)]
pub struct Member {
    /// In the order of the member's own `controller.listener.names`: others use the first.
    pub endpoints: Vec<MemberEndpoint>,
}

/// One listener of a controller.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct MemberEndpoint {
    /// The name of the listener, e.g. `CONTROLLER`.
    pub listener: String,
    pub address: Address,
}

/// A change of one voter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum VoterChange {
    /// The node becomes a voter.
    Add(Member),
    /// The node is no longer a voter.
    Remove,
    /// The voter's endpoints have changed.
    Update(Member),
}

/// A round as the log carries it: the bytes of a `Proposal`.
#[derive(Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct EncodedRound(pub Vec<u8>);

impl fmt::Debug for EncodedRound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "metadata batch of {} bytes", self.0.len())
    }
}

impl fmt::Display for EncodedRound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The outcome of applying an entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub enum RoundOutcome {
    /// The round's records are part of the image; the next one will have the offset `next`.
    Applied { next: i64 },
    /// The round's stamp differed from the image's index, so it had no effect.
    Stale,
    /// The entry was openraft's own.
    NotARound,
}

openraft::declare_raft_types!(
    /// The types of the metadata quorum. Random numbers come from the seed of the scope that started it (`Env`'s).
    pub QuorumTypes:
        D = EncodedRound,
        R = RoundOutcome,
        NodeId = VoterId,
        Node = Member,
        AsyncRuntime = DeterministicRng<TokioRuntime>,
);

pub type LogEntry = EntryOf<QuorumTypes>;
pub type Membership = openraft::Membership<VoterId, Member>;
pub type LogId = LogIdOf<QuorumTypes>;
pub type Vote = VoteOf<QuorumTypes>;
pub type StoredMembership = StoredMembershipOf<QuorumTypes>;
pub type SnapshotMeta = SnapshotMetaOf<QuorumTypes>;
pub type RaftSnapshot = SnapshotOf<QuorumTypes, Bytes>;
