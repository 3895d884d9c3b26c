//! This node's Raft status in the quorum, for metrics and health checks. Nothing here changes the quorum.
//!
//! Positions refer to the Raft log, as in DescribeQuorum: an offset counts entries, not metadata records.

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;

use crate::quorum::raft_node::RaftNode;
use crate::quorum::types::VoterId;
use ottla_base::ids::{BrokerId, Offset};
use ottla_peer::Address;

/// A node's Raft status in the quorum.
pub struct RaftStatus {
    /// Kafka's name: `leader`, `follower`, `candidate` or `observer`.
    pub state: &'static str,
    /// The node that it voted for, or follows, in its current term.
    pub vote: Option<BrokerId>,
    /// The first entry that it does not have.
    pub log_end: Offset,
}

impl RaftNode {
    /// The id under which this controller votes, or would.
    pub fn own_id(&self) -> VoterId {
        self.sender.me
    }

    /// Where the members listen, as far as this node knows.
    pub fn member_addresses(&self) -> impl Iterator<Item = Address> {
        self.sender.roster.addresses().into_iter()
    }

    /// Returns this controller's Raft status.
    pub fn standing(&self) -> RaftStatus {
        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        let state = match now.state {
            ServerState::Leader => "leader",
            ServerState::Follower => "follower",
            ServerState::Candidate => "candidate",
            ServerState::Learner | ServerState::Shutdown => "observer",
        };
        // A controller that is not a member pulls the metadata, and its own log stays empty.
        let log_end = now.last_log_index.map_or(0, |last| last + 1).max(self.published.next_entry());
        let vote = (state != "observer" && now.current_term > 0).then(|| BrokerId(now.vote.leader_id.node_id.node));
        RaftStatus { state, vote, log_end: log_end as Offset }
    }
}
