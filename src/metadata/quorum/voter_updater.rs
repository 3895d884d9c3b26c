//! Keeps this controller's entry among the dynamic voters consistent with its settings: updates its addresses, and
//! joins the voters if `controller.quorum.auto.join.enable` is set.
//!
//! It sends requests to the leader, which decides on them, until the entry matches. A voter that lost its disk returns
//! with another directory, and first has its earlier entry removed (KIP-1186). A static voter that starts without
//! `controller.quorum.voters` does the same with its entry, which has no directory.
//!
//! Invariant: a process that has been a voter does not join again, because its removal was an operator's decision.

use std::time::Duration;

use crate::quorum::messages::{PeerRequest, PeerResponse};
use crate::quorum::raft_node::RaftNode;
use crate::quorum::types::{Member, VoterChange, VoterId};
use ottla_base::error::ErrorCode;
use ottla_image::features::KRAFT_VERSION;

const PAUSE: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(40);

/// Updates this controller's entry among the voters.
pub(super) struct VoterUpdater {
    pub quorum: RaftNode,
    pub member: Member,
    /// True if this controller should join the voters and has not been one since it started.
    pub auto_join: bool,
}

impl VoterUpdater {
    /// Runs forever.
    pub(super) async fn run(mut self) {
        let at_start = *self.quorum.leader_contact.lock();
        loop {
            self.quorum.env.sleep(PAUSE).await;
            // The log alone proves nothing: a voter that was removed before this startup is still listed in its own
            // log.
            let is_in_quorum = self.quorum.leads() || *self.quorum.leader_contact.lock() != at_start;
            if is_in_quorum && self.quorum.is_voter() {
                self.auto_join = false;
            }
            let Some((id, change)) = self.next_change() else { continue };
            match self.request_change(id, &change).await {
                Ok(()) => {
                    tracing::info!(voter = %id, ?change, "updated this node's entry in the quorum's voter set");
                    self.auto_join &= !matches!(change, VoterChange::Add(_));
                }
                Err(why) => tracing::debug!(voter = %id, ?change, why, "quorum voter update failed, retrying"),
            }
        }
    }

    fn next_change(&self) -> Option<(VoterId, VoterChange)> {
        let me = self.quorum.sender.me;
        if self.member.endpoints.is_empty() || self.quorum.image().features.level(KRAFT_VERSION) < 1 {
            return None;
        }
        let voters = self.quorum.known_voters();
        if let Some(known) = voters.get(&me) {
            return (*known != self.member).then(|| (me, VoterChange::Update(self.member.clone())));
        }
        if !self.auto_join {
            return None;
        }
        match voters.keys().find(|voter| voter.node == me.node) {
            Some(earlier) => Some((*earlier, VoterChange::Remove)),
            None => Some((me, VoterChange::Add(self.member.clone()))),
        }
    }

    async fn request_change(&self, id: VoterId, change: &VoterChange) -> Result<(), String> {
        if self.quorum.leads() {
            let changed = self.quorum.change_voter(id, change.clone(), TIMEOUT, true).await;
            return changed.map_err(|refused| refused.to_string());
        }
        let (_, address) = self.quorum.leader().ok_or("the quorum has no leader")?;
        let peer = self.quorum.sender.peer(address.ok_or("the leader's address is unknown")?);
        let request = PeerRequest::Change { id, change: change.clone() };
        match self.quorum.sender.call(&peer, None, &request, TIMEOUT).await? {
            PeerResponse::Change { code: 0, .. } => Ok(()),
            PeerResponse::Change { code, why } => Err(format!("{}: {why}", ErrorCode::from_code(code).name())),
            _ => Err("the response does not match the request".into()),
        }
    }
}
