//! Starts an election as soon as the leader is known to have failed, instead of waiting for its lease and an election
//! timeout.
//!
//! A follower that misses a heartbeat queries the leader to see whether it still leads. If nothing listens at its
//! address, or a restarted process responds that it does not, the follower gives up the leader's lease and requests
//! pre-votes. A missing response is inconclusive.
//!
//! Invariant: the term does not increase until a majority of voters have each given up the lease on their own.

use std::io::ErrorKind;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::raft::TransferLeaderRequest;

use crate::quorum::messages::{PeerRequest, PeerResponse, PullRequest};
use crate::quorum::raft_node::RaftNode;
use crate::quorum::types::VoterId;
use ottla_image::ImageIndex;

/// Monitors the leader forever.
pub(super) async fn watch(quorum: RaftNode) {
    let env = &quorum.env;
    let heartbeat_ms = quorum.timing.heartbeat_ms;
    // The library sends a heartbeat with every tick, and ticks after one and a half intervals.
    let silence = Duration::from_millis(2 * heartbeat_ms);
    loop {
        let contact = *quorum.leader_contact.lock();
        // Add jitter, because followers that request votes at the same moment would block each other.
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
            // A transfer to another node only ends the lease. Errors mean that Raft has stopped, which `ended` reports.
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

    /// True if the process that was `leader` has exited or is no longer the leader.
    async fn is_gone(&self, leader: VoterId, timeout: Duration) -> bool {
        let Some(address) = self.sender.roster.address(&leader) else { return false };
        match self.env.timeout(timeout, self.env.net().connect(&address.host, address.port)).await {
            Some(Ok(_)) => {}
            Some(Err(failure)) => return failure.kind() == ErrorKind::ConnectionRefused,
            None => return false,
        }
        // Nothing is newer than this index, so the response reports only the leader.
        let index = ImageIndex { controller_epoch: i32::MAX, next_offset: i64::MAX };
        let pull = PeerRequest::Pull(PullRequest { index, next_entry: self.published.next_entry(), wait_ms: 0 });
        match self.sender.call(&self.sender.peer(address), Some(leader), &pull, timeout).await {
            Ok(PeerResponse::Pull(response)) => response.leader.is_none(),
            _ => false,
        }
    }
}
