//! Monitors the metadata disk and the size of the metadata log.
//!
//! A leader with a hung disk would keep its leadership, because the others can commit without it, so the watchdog
//! transfers the leadership. It also makes followers take snapshots, or their logs would grow forever. Invariant: the
//! only voter of a quorum keeps its leadership, because no other could take over.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;

use crate::quorum::raft_node::RaftNode;
use crate::quorum::types::VoterId;
use ottla_base::env::BoxFuture;

/// A leader whose write takes this long transfers its leadership.
const TRANSFER_AFTER: Duration = Duration::from_secs(5);

/// How long a leader that is shutting down waits for another one to take over.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);

const PAUSE: Duration = Duration::from_secs(1);

/// Runs the watchdog forever.
pub(super) async fn watch(quorum: RaftNode) {
    let mut has_warned = false;
    loop {
        quorum.env.sleep(PAUSE).await;
        // As a side effect, this records when the others were last caught up, for later calls.
        let _ = quorum.describe();
        // A leader checks this with each proposal, a follower only here.
        quorum.snapshot_if_due().await;
        let stalled = quorum.write_age();
        if stalled < TRANSFER_AFTER || quorum.is_only_voter() {
            has_warned = false;
            continue;
        }
        if let Some(successor) = quorum.successor() {
            if !std::mem::replace(&mut has_warned, true) {
                tracing::warn!(?stalled, %successor, "metadata disk is stalled, transferring quorum leadership");
            }
            // An error here means that Raft has stopped, which `ended` reports.
            let _ = quorum.raft.trigger().transfer_leader(successor).await;
        }
    }
}

impl RaftNode {
    /// How long the write in progress has taken; zero if there is none.
    pub(crate) fn write_age(&self) -> Duration {
        self.writer.busy_since().map_or(Duration::ZERO, |since| self.env.now().saturating_duration_since(since))
    }

    /// Returns the other voter with the longest replicated log, if this node is the leader.
    fn successor(&self) -> Option<VoterId> {
        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        let others = now.replication.as_ref()?.iter().filter(|(id, _)| **id != self.sender.me);
        let voters = others.filter(|(id, _)| now.membership_config.voter_ids().any(|voter| voter == **id));
        voters.max_by_key(|(id, last)| (last.map(|last| last.index), std::cmp::Reverse(**id))).map(|(id, _)| *id)
    }

    /// Hands the leadership to another voter, if there is one, and waits a moment for it. A leader does so before it
    /// stops.
    pub fn hand_over(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let Some(successor) = self.successor() else { return };
            // An error here means that Raft has stopped.
            let _ = self.raft.trigger().transfer_leader(successor).await;
            self.env.timeout(TRANSFER_TIMEOUT, self.wait_until_deposed()).await;
        })
    }
}
