//! Watches the disk and the log of the metadata.
//!
//! A leader with a hanging disk keeps the leadership, because others can commit without it; the watchdog hands it over.
//! It also has followers take snapshots, or their logs would grow for ever. Invariant: the only voter of a quorum keeps
//! its leadership, because no other could take over.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;

use crate::quorum::raft_node::RaftNode;
use crate::quorum::types::VoterId;
use ottla_base::env::BoxFuture;

/// A leader whose write takes this long hands over.
const HAND_OVER_AFTER: Duration = Duration::from_secs(5);

/// How long a leader that stops waits until another one leads.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(1);

const PAUSE: Duration = Duration::from_secs(1);

/// Watches for ever.
pub(super) async fn watch(quorum: RaftNode) {
    let mut has_warned = false;
    loop {
        quorum.env.sleep(PAUSE).await;
        // This notes when the others last had everything, for later descriptions.
        let _ = quorum.describe();
        // A leader checks this with each proposal, a follower only here.
        quorum.snapshot_if_due().await;
        let stalled = quorum.write_age();
        if stalled < HAND_OVER_AFTER || quorum.is_only_voter() {
            has_warned = false;
            continue;
        }
        if let Some(successor) = quorum.successor() {
            if !std::mem::replace(&mut has_warned, true) {
                tracing::warn!(?stalled, %successor, "metadata disk is stalled, transferring quorum leadership");
            }
            // An error here means that raft has ended, which `ended` reports.
            let _ = quorum.raft.trigger().transfer_leader(successor).await;
        }
    }
}

impl RaftNode {
    /// How long the write that is under way has taken; zero if there is none.
    pub(crate) fn write_age(&self) -> Duration {
        self.writer.busy_since().map_or(Duration::ZERO, |since| self.env.now().saturating_duration_since(since))
    }

    /// The other voter that has most of the log, if this node leads.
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
            // An error here means that raft has ended.
            let _ = self.raft.trigger().transfer_leader(successor).await;
            self.env.timeout(HAND_OVER_TIMEOUT, self.wait_until_deposed()).await;
        })
    }
}
