//! An election as soon as the leader is known to be gone, instead of after its lease and an election timeout.
//!
//! A follower that misses a heartbeat asks the leader whether it leads. If nothing listens there, or a process that has
//! been started since says no, the follower gives up the leader's lease and asks for pre-votes. Silence says nothing.
//!
//! Invariant: no term rises before most voters have given up the lease, each for itself.

use std::io::ErrorKind;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::raft::TransferLeaderRequest;

use crate::quorum::messages::{PeerRequest, PeerResponse, PullRequest};
use crate::quorum::raft_node::RaftNode;
use crate::quorum::types::VoterId;
use ottla_image::ImageIndex;

/// Watches the leader for ever.
pub(super) async fn watch(quorum: RaftNode) {
    let env = &quorum.env;
    let heartbeat_ms = quorum.timing.heartbeat_ms;
    // The library sends a heartbeat with every tick, and ticks after one and a half intervals.
    let silence = Duration::from_millis(2 * heartbeat_ms);
    loop {
        let contact = *quorum.leader_contact.lock();
        // Followers that asked for votes at the same moment would stand in each other's way.
        let pause = Duration::from_millis(heartbeat_ms / 4 + env.random_u64() % (heartbeat_ms / 2 + 1));
        env.sleep_until((contact + silence).max(env.now() + pause)).await;
        let vote = quorum.raft.metrics().borrow_watched().vote;
        let leader = vote.leader_id.node_id;
        if !vote.committed || leader == quorum.sender.me || !quorum.may_vote() || !quorum.is_voter() {
            env.sleep(silence).await;
            continue;
        }
        let is_silent = || *quorum.leader_contact.lock() == contact;
        if is_silent() && quorum.is_gone(leader, silence).await && is_silent() {
            // A transfer to another node only ends the lease. Errors mean that raft has ended, which `ended` reports.
            let _ = quorum.raft.handle_transfer_leader(TransferLeaderRequest::new(vote, leader, None)).await;
            let _ = quorum.raft.trigger().elect(true).await;
        }
    }
}

impl RaftNode {
    /// True if the newest membership in this node's own log has it as a voter.
    pub(super) fn is_voter(&self) -> bool {
        self.raft.voter_ids().any(|voter| voter == self.sender.me)
    }

    /// True if the process that was `leader` has ended, or leads no more.
    async fn is_gone(&self, leader: VoterId, timeout: Duration) -> bool {
        let Some(address) = self.sender.roster.address(&leader) else { return false };
        match self.env.timeout(timeout, self.env.net().connect(&address.host, address.port)).await {
            Some(Ok(_)) => {}
            Some(Err(failure)) => return failure.kind() == ErrorKind::ConnectionRefused,
            None => return false,
        }
        // Nothing is newer than this index, so the answer names the leader and no more.
        let index = ImageIndex { controller_epoch: i32::MAX, next_offset: i64::MAX };
        let pull = PeerRequest::Pull(PullRequest { index, next_entry: self.published.next_entry(), wait_ms: 0 });
        match self.sender.call(&self.sender.peer(address), Some(leader), &pull, timeout).await {
            Ok(PeerResponse::Pull(response)) => response.leader.is_none(),
            _ => false,
        }
    }
}
