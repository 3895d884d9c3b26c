//! This node's Raft instance: proposing rounds, waiting for leadership, and detecting its loss.
//!
//! A quorum of one voter runs the same code as a larger one. Invariants: a proposal whose outcome is not known is
//! reported as `Unknown`, never as a failure; the library's randomness comes from a seed taken from `Env` at startup.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::{ChangeMembers, Instant as _, Raft, ReadPolicy, ServerState};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::quorum::figures::unclean_elections;
use crate::quorum::format::Proposal;
use crate::quorum::incoming_snapshot::IncomingSnapshot;
use crate::quorum::network::Sender;
use crate::quorum::observers::{CaughtUpTimes, Observers};
use crate::quorum::outgoing_snapshot::OutgoingSnapshot;
use crate::quorum::published::Published;
use crate::quorum::pull::LeaderHint;
use crate::quorum::settings::QuorumTimeouts;
use crate::quorum::state_machine::StateMachine;
use crate::quorum::types::{QuorumTypes, RoundOutcome};
use crate::quorum::writer::StoreWriter;
use ottla_base::env::{BoxFuture, Env};
use ottla_image::ClusterRecord;
use ottla_image::{ClusterImage, ImageIndex};

/// How long a proposal may take before its outcome counts as unknown.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(30);

/// The pause before a leader retries confirming its leadership.
const LEADING_PAUSE: Duration = Duration::from_millis(20);

type OpenRaft = Raft<QuorumTypes, StateMachine>;

/// The outcome of a proposal.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Proposed {
    /// The proposal is part of the image. The next record will have the offset `next`.
    Applied { next: i64 },
    /// The proposal had no effect, because the image was not the one it was decided from.
    Stale,
    /// Nothing was proposed, because this node is not the leader.
    NotLeader,
    /// The proposal may take effect later, or never.
    Unknown(String),
}

/// This node in the metadata quorum, whether it votes or not. Cheap to clone.
#[derive(Clone)]
pub struct RaftNode {
    pub(super) raft: OpenRaft,
    pub(super) env: Env,
    pub(super) published: Arc<Published>,
    pub(super) sender: Sender,
    pub(super) writer: StoreWriter,
    pub(super) incoming_snapshot: Arc<IncomingSnapshot>,
    pub(super) outgoing_snapshot: Arc<OutgoingSnapshot>,
    pub(super) observers: Arc<Observers>,
    /// The leader that other nodes report while this node is not a member.
    pub(super) leader_hint: LeaderHint,
    /// When a leader last sent something.
    pub(super) leader_contact: Arc<Mutex<Instant>>,
    pub(super) timing: QuorumTimeouts,
    pub(super) snapshot_log_bytes: u64,
    /// False as long as it is not known whether this node may vote at all.
    pub(super) may_vote: Arc<AtomicBool>,
    /// Why this node must stop, as soon as there is a reason.
    pub(super) stop_reason: Arc<watch::Sender<Option<String>>>,
    /// Held while the voters change.
    pub(super) changing: Arc<tokio::sync::Mutex<()>>,
    pub(super) caught_up: Arc<CaughtUpTimes>,
    /// The name of the listener on which every controller is reached.
    pub(super) listener: Arc<str>,
}

impl RaftNode {
    /// True if this node may vote and be counted.
    pub(super) fn may_vote(&self) -> bool {
        self.may_vote.load(Ordering::Acquire)
    }

    /// True if this node is the only voter: no other can lead, and there is no need to wait for any.
    pub fn is_only_voter(&self) -> bool {
        self.raft.voter_ids().eq([self.sender.me])
    }

    /// True if this node votes, or is about to.
    pub fn is_member(&self) -> bool {
        let listed = self.raft.metrics().borrow_watched().membership_config.get_node(&self.sender.me).is_some();
        listed && !self.has_lost_leader()
    }

    /// True if no leader has sent anything for a long time and this node is not the leader. This is the only way a
    /// removed voter learns of its removal, because the entry that removes it is not sent to it.
    pub(super) fn has_lost_leader(&self) -> bool {
        let silence = Duration::from_millis(2 * self.timing.election_ms.1);
        !self.leads() && self.env.now().saturating_duration_since(*self.leader_contact.lock()) > silence
    }

    pub(super) fn record_leader_contact(&self) {
        *self.leader_contact.lock() = self.env.now();
    }

    /// Where images are published.
    pub fn published(&self) -> &Arc<Published> {
        &self.published
    }

    /// The newest image.
    pub fn image(&self) -> Arc<ClusterImage> {
        self.published.image()
    }

    /// Waits until this node is the leader and has applied everything that was ever acknowledged. An error is
    /// permanent.
    pub async fn wait_until_leading(&self) -> Result<(), String> {
        let mut metrics = self.raft.metrics();
        loop {
            let (leads, running) = {
                let now = metrics.borrow_watched();
                (now.state == ServerState::Leader, now.running_state.clone())
            };
            running.map_err(|fatal| fatal.to_string())?;
            if leads {
                if self.apply_log().await? {
                    return Ok(());
                }
                // The leader is transferring leadership or has lost contact with the others. The leadership check
                // itself triggers an event, so pause.
                self.env.sleep(LEADING_PAUSE).await;
                continue;
            }
            metrics.changed().await.map_err(|_| "raft has stopped".to_owned())?;
        }
    }

    /// Applies the whole log; `false` if leadership was lost meanwhile.
    pub(super) async fn apply_log(&self) -> Result<bool, String> {
        match self.raft.ensure_linearizable(ReadPolicy::ReadIndex).await {
            Ok(_) => {}
            Err(RaftError::Fatal(fatal)) => return Err(fatal.to_string()),
            Err(RaftError::APIError(_)) => return Ok(false),
        }
        // The read index of a restarted leader reflects only the commit point that it had persisted. Entries that it
        // acknowledged after that stay uncommitted in its log until another entry commits them (issue 1511).
        let behind = {
            let metrics = self.raft.metrics();
            let now = metrics.borrow_watched();
            now.last_applied.map(|id| id.index) < now.last_log_index
        };
        if !behind {
            return Ok(true);
        }
        match self.raft.write_blank().await {
            Ok(_) => Ok(true),
            Err(RaftError::Fatal(fatal)) => Err(fatal.to_string()),
            Err(RaftError::APIError(_)) => Ok(false),
        }
    }

    /// Completes a change of voters that was interrupted: the library itself does so only with the next change.
    pub async fn complete_voter_change(&self) -> Result<(), String> {
        let is_joint = self.raft.metrics().borrow_watched().membership_config.get_joint_config().len() > 1;
        if !is_joint {
            return Ok(());
        }
        tracing::info!("completing an interrupted quorum voter change");
        let none = ChangeMembers::AddVoterIds(Default::default());
        self.raft.change_membership(none, false).await.map(drop).map_err(|error| error.to_string())
    }

    /// True if this node is the leader and a majority of voters have responded to it recently.
    pub(super) fn leads(&self) -> bool {
        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        if now.state != ServerState::Leader || now.running_state.is_err() {
            return false;
        }
        let lease = Duration::from_millis(2 * self.timing.election_ms.1);
        now.membership_config.voter_ids().nth(1).is_none()
            || now.last_quorum_acked.is_none_or(|acked| acked.elapsed() < lease)
    }

    /// Waits until this node no longer leads.
    pub async fn wait_until_deposed(&self) {
        let mut metrics = self.raft.metrics();
        while self.leads() {
            // There is no event when other voters stop responding.
            let timeout = Duration::from_millis(self.timing.heartbeat_ms);
            if let Some(Err(_)) = self.env.timeout(timeout, metrics.changed()).await {
                return;
            }
        }
    }

    /// Proposes records that were decided from the image with the index `stamp`, and waits for the outcome.
    pub async fn propose(&self, stamp: ImageIndex, records: Vec<ClusterRecord>) -> Proposed {
        let began = self.env.now();
        let unclean = unclean_elections(&records);
        let round = Proposal { stamp, wall_ms: self.env.wall_ms(), records }.encode();
        let written = tokio::select! {
            biased;
            written = self.raft.client_write(round) => written,
            () = self.env.sleep(PROPOSAL_TIMEOUT) => {
                return Proposed::Unknown(format!("no response within {PROPOSAL_TIMEOUT:?}"));
            }
            () = self.wait_until_deposed() => return Proposed::Unknown("this node lost quorum leadership".into()),
        };
        let outcome = match written {
            Ok(response) => response.data,
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_))) => return Proposed::NotLeader,
            Err(other) => return Proposed::Unknown(other.to_string()),
        };
        self.snapshot_if_due().await;
        match outcome {
            RoundOutcome::Applied { next } => {
                self.published.figures.record_commit(self.env.now() - began, unclean);
                Proposed::Applied { next }
            }
            RoundOutcome::Stale => Proposed::Stale,
            RoundOutcome::NotARound => Proposed::Unknown("unexpected result from applying a metadata batch".into()),
        }
    }

    /// Triggers a snapshot once this node's log is large enough, whether or not the node leads.
    pub(super) async fn snapshot_if_due(&self) {
        if self.published.snapshot_is_due(self.snapshot_log_bytes) {
            // An error here means that Raft has stopped, which `ended` reports.
            let _ = self.raft.trigger().snapshot().await;
        }
    }

    /// Waits until this node can no longer take part in the quorum, and returns the reason: a failed or hung disk, an
    /// entry that cannot be replayed, a lost identity, or a shutdown.
    pub async fn ended(&self) -> String {
        let mut stop_reason = self.stop_reason.subscribe();
        tokio::select! {
            biased;
            reason = self.await_raft_exit() => reason,
            reason = self.sender.guard.ended() => reason,
            Ok(reason) = stop_reason.wait_for(Option::is_some) => reason.clone().unwrap_or_default(),
        }
    }

    pub(super) async fn await_raft_exit(&self) -> String {
        let mut metrics = self.raft.metrics();
        loop {
            if let Err(fatal) = &metrics.borrow_watched().running_state {
                return fatal.to_string();
            }
            if metrics.changed().await.is_err() {
                return "raft has stopped".into();
            }
        }
    }

    /// Stops this node's participation in the quorum because of an error. The process then exits.
    pub(super) fn stop_with_error(&self, reason: String) {
        tracing::error!(reason, "metadata quorum failed, shutting down");
        self.stop_reason.send_replace(Some(reason));
    }

    /// Shuts Raft down gracefully.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            // This fails only if the core task has panicked, in which case it has already stopped.
            let _ = self.raft.shutdown().await;
        })
    }
}
