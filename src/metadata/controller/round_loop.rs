//! The controller's main loop: queued requests are decided together, proposed as one Raft entry, and responded to
//! together.
//!
//! ```text
//! requests wait ─> decide each on a working image ─> propose once, stamped ─> applied and published ─> respond to all
//!                    (requests that arrive meanwhile form the next round: group commit for free)
//! ```
//!
//! A controller is *active* from the moment its claim is applied until the quorum follows, or may follow, another node.
//! Invariants: nothing is decided before this controller's own claim has been applied, or after another claim has been.
//! Only one round is in progress at a time, so nothing is speculative and nothing is undone. An inactive controller
//! rejects requests immediately, so the queue never stalls.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};

use crate::controller::queue::{Queued, REQUESTS_MAX, RequestQueue, not_controller};
use crate::controller::round::Round;
use crate::controller::rules::ControllerRules;
use crate::quorum::raft_node::{Proposed, RaftNode};
use ottla_base::env::Env;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::BrokerId;
use ottla_base::sabotage;
use ottla_image::{ActiveController, ImageIndex};
use ottla_image::{ClusterRecord, MetadataRecord};

/// A round with this many records accepts no further requests. A single request may exceed the limit.
const ROUND_RECORDS_MAX: usize = 10_000;

/// The exit reason of a controller that can no longer receive requests.
const NO_SENDER: &str = "the controller was shut down";

/// Pause before another attempt to become active when the outcome of a claim is unknown.
const CLAIM_RETRY: Duration = Duration::from_millis(100);

/// This node's controller, which is active while the node leads the quorum.
pub struct Controller {
    activator: ControllerActivator,
    queue: mpsc::Receiver<Box<dyn Queued>>,
    rules: ControllerRules,
    /// The controller epoch while this controller is active.
    active: watch::Sender<Option<i32>>,
}

impl Controller {
    pub fn new(
        env: &Env,
        quorum: RaftNode,
        rules: ControllerRules,
        identity: ActiveController,
        bootstrap: Vec<MetadataRecord>,
    ) -> (Controller, RequestQueue) {
        let (sender, queue) = mpsc::channel(REQUESTS_MAX);
        let (active, is_active) = watch::channel(None);
        let activator = ControllerActivator { env: env.clone(), quorum, identity, bootstrap };
        (Controller { activator, queue, rules, active }, RequestQueue { queue: sender, active: is_active })
    }

    /// Runs until the quorum has shut down or every [`RequestQueue`] has been dropped, and returns the reason.
    pub async fn run(mut self) -> String {
        loop {
            let served = match self.become_active().await {
                Ok(epoch) => {
                    self.active.send_replace(Some(epoch));
                    self.serve(epoch).await
                }
                Err(reason) => Err(reason),
            };
            self.active.send_replace(None);
            if let Err(reason) = served {
                return reason;
            }
        }
    }

    /// Waits until this node leads the quorum, then claims the controller role. Requests are rejected while another
    /// node leads.
    async fn become_active(&mut self) -> Result<i32, String> {
        loop {
            let mut leading = pin!(self.activator.lead());
            loop {
                tokio::select! {
                    biased;
                    outcome = &mut leading => break outcome?,
                    request = self.queue.recv() => request.ok_or(NO_SENDER)?.release(Err(not_controller())),
                }
            }
            if let Some(epoch) = self.activator.claim().await {
                return Ok(epoch);
            }
        }
    }

    /// Runs rounds until this controller is no longer active (`Ok`) or can never be again (`Err`).
    async fn serve(&mut self, epoch: i32) -> Result<(), String> {
        let quorum = self.activator.quorum.clone();
        let mut ended = pin!(quorum.ended());
        let mut deposed = pin!(quorum.wait_until_deposed());
        let mut image = quorum.image();
        loop {
            let first = tokio::select! {
                biased;
                reason = &mut ended => return Err(reason),
                () = &mut deposed => {
                    tracing::info!(epoch, "this node is no longer the active controller");
                    return Ok(());
                }
                request = self.queue.recv() => request.ok_or(NO_SENDER)?,
            };
            // If a controller keeps deciding from a stale image, the stamp check rejects its rounds.
            if !sabotage::on(sabotage::StampUnchecked) {
                image = quorum.image();
            }
            let voters = quorum.voters().into_keys().map(|voter| BrokerId(voter.node)).collect();
            let mut round = Round::new((*image).clone(), self.rules.clone())
                .with_voters(voters)
                .with_policies(Arc::clone(&quorum.published().policies));
            if image.index.controller_epoch != epoch {
                first.release(Err(not_controller()));
                return Ok(());
            }
            let requests = self.decide(first, &mut round);
            let outcome = self.propose(image.index, round.into_cluster_records()).await;
            let active = outcome.is_ok();
            for request in requests {
                request.release(outcome.clone());
            }
            if !active {
                return Ok(());
            }
        }
    }

    /// Decides `first` and the requests queued behind it.
    fn decide(&mut self, first: Box<dyn Queued>, round: &mut Round) -> Vec<Box<dyn Queued>> {
        let mut requests = Vec::new();
        let mut next = Some(first);
        while let Some(mut request) = next {
            request.decide(round);
            requests.push(request);
            let full = round.record_count() >= ROUND_RECORDS_MAX || requests.len() >= REQUESTS_MAX;
            next = if full { None } else { self.queue.try_recv().ok() };
        }
        requests
    }

    /// Proposes a round to the metadata log. A round without records is not proposed, because it has only read state
    /// that was already applied.
    async fn propose(&self, stamp: ImageIndex, records: Vec<ClusterRecord>) -> Result<(), ApiError> {
        if records.is_empty() {
            return Ok(());
        }
        match self.activator.quorum.propose(stamp, records).await {
            Proposed::Applied { .. } => Ok(()),
            Proposed::Stale | Proposed::NotLeader => Err(not_controller()),
            Proposed::Unknown(reason) => {
                tracing::warn!(
                    reason,
                    "could not confirm that a metadata change was committed, returning a timeout error to the client"
                );
                Err(ApiError::new(ErrorCode::RequestTimedOut, "The request timed out."))
            }
        }
    }
}

/// Makes this node the active controller.
struct ControllerActivator {
    env: Env,
    quorum: RaftNode,
    identity: ActiveController,
    /// The first records of a new cluster.
    bootstrap: Vec<MetadataRecord>,
}

impl ControllerActivator {
    /// Waits until this node is the Raft leader and no voter change is partially complete. An error is permanent.
    async fn lead(&self) -> Result<(), String> {
        loop {
            tokio::select! {
                biased;
                reason = self.quorum.ended() => return Err(reason),
                leading = self.quorum.wait_until_leading() => leading?,
            }
            let Err(why) = self.quorum.complete_voter_change().await else { return Ok(()) };
            tracing::warn!(why, "cannot complete an interrupted change to the quorum's voters, retrying");
            self.pause().await?;
        }
    }

    /// Becomes the active controller and returns the epoch, or `None` if the claim must be retried. Being the Raft
    /// leader is not enough: a restarted leader resumes its term, and rounds that it proposed earlier may still be in
    /// flight. The claim follows them in the log, and takes effect only if it was made from the image that they
    /// produced.
    async fn claim(&self) -> Option<i32> {
        let image = self.quorum.image();
        let epoch = image.index.controller_epoch + 1;
        let ActiveController { node, directory, incarnation } = self.identity;
        let mut records = vec![MetadataRecord::ControllerClaim { epoch, node, directory, incarnation }];
        if image.cluster_id.is_none() {
            records.extend(self.bootstrap.iter().cloned());
            records.push(self.quorum.new_history().record());
        }
        match self.quorum.propose(image.index, records.into_iter().map(ClusterRecord::Base).collect()).await {
            Proposed::Applied { .. } => {
                tracing::info!(epoch, node = %self.identity.node, "this node is the active controller");
                return Some(epoch);
            }
            Proposed::Stale => tracing::debug!(
                epoch,
                "could not become the active controller because the metadata was stale, retrying"
            ),
            Proposed::NotLeader => self.env.sleep(CLAIM_RETRY).await,
            Proposed::Unknown(reason) => {
                tracing::warn!(
                    epoch,
                    reason,
                    "could not confirm that this node has become the active controller, retrying"
                );
                self.env.sleep(CLAIM_RETRY).await;
            }
        }
        None
    }

    async fn pause(&self) -> Result<(), String> {
        tokio::select! {
            biased;
            reason = self.quorum.ended() => Err(reason),
            () = self.env.sleep(CLAIM_RETRY) => Ok(()),
        }
    }
}
