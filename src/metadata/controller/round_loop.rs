//! The loop of the controller: requests that wait are decided together, proposed as one raft entry, and answered
//! together.
//!
//! ```text
//! requests wait ─> decide each on a working image ─> propose once, stamped ─> applied and published ─> answer all
//!                    (requests that arrive meanwhile form the next round: group commit for free)
//! ```
//!
//! A controller is *active* from the moment its claim is applied until the quorum follows another node, or may do so.
//! Invariants: nothing is decided before this controller's own claim has been applied, and nothing after another claim
//! has; one round is under way at a time, so nothing is speculative and nothing is undone. A controller that is not
//! active refuses requests at once: the queue never stands still.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};

use crate::controller::queue::{Queued, REQUESTS_MAX, RequestQueue, not_controller};
use crate::controller::round::Round;
use crate::controller::rules::Rules;
use crate::quorum::raft_node::{Proposed, RaftNode};
use ottla_base::env::Env;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::BrokerId;
use ottla_base::sabotage;
use ottla_image::{ActiveController, ImageIndex};
use ottla_image::{ClusterRecord, MetadataRecord};

/// A round that has this many records takes no further request. One request may exceed it by itself.
const ROUND_RECORDS_MAX: usize = 10_000;

/// Why a controller ends that can get no request any more.
const NO_SENDER: &str = "the controller was shut down";

/// Pause before another attempt to become active when the outcome of a claim is unknown.
const CLAIM_RETRY: Duration = Duration::from_millis(100);

/// The controller of this node: active while the quorum follows it.
pub struct Controller {
    claimant: Claimant,
    queue: mpsc::Receiver<Box<dyn Queued>>,
    rules: Rules,
    /// The epoch of the claim while this controller is active.
    active: watch::Sender<Option<i32>>,
}

impl Controller {
    pub fn new(
        env: &Env,
        quorum: RaftNode,
        rules: Rules,
        identity: ActiveController,
        bootstrap: Vec<MetadataRecord>,
    ) -> (Controller, RequestQueue) {
        let (sender, queue) = mpsc::channel(REQUESTS_MAX);
        let (active, is_active) = watch::channel(None);
        let claimant = Claimant { env: env.clone(), quorum, identity, bootstrap };
        (Controller { claimant, queue, rules, active }, RequestQueue { queue: sender, active: is_active })
    }

    /// Runs until the quorum has ended or every [`RequestQueue`] is gone, and says why.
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

    /// Waits until the quorum follows this node, and claims. Requests are refused while another node leads.
    async fn become_active(&mut self) -> Result<i32, String> {
        loop {
            let mut leading = pin!(self.claimant.lead());
            loop {
                tokio::select! {
                    biased;
                    outcome = &mut leading => break outcome?,
                    request = self.queue.recv() => request.ok_or(NO_SENDER)?.release(Err(not_controller())),
                }
            }
            if let Some(epoch) = self.claimant.claim().await {
                return Ok(epoch);
            }
        }
    }

    /// Runs rounds until this controller is no longer active (`Ok`) or can never be again (`Err`).
    async fn serve(&mut self, epoch: i32) -> Result<(), String> {
        let quorum = self.claimant.quorum.clone();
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
            // A controller that goes on deciding from an old image is stopped by the stamp of its rounds.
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

    /// Decides `first` and everything that waits behind it.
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

    /// Brings a round into the log. A round without records has only read what was applied already.
    async fn propose(&self, stamp: ImageIndex, records: Vec<ClusterRecord>) -> Result<(), ApiError> {
        if records.is_empty() {
            return Ok(());
        }
        match self.claimant.quorum.propose(stamp, records).await {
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
struct Claimant {
    env: Env,
    quorum: RaftNode,
    identity: ActiveController,
    /// The first records of a new cluster.
    bootstrap: Vec<MetadataRecord>,
}

impl Claimant {
    /// Waits until this node is the raft leader and no change of voters is half done; an error is final.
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

    /// Becomes the active controller and returns the epoch; `None` if it has to be tried again. To be the raft leader
    /// is not enough: a leader that restarts resumes its term, and rounds that it proposed before may still be on their
    /// way. The claim comes after them in the log, and takes effect only if it was made from the image that they left.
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
