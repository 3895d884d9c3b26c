//! Quorum bootstrap: a voter with an empty log determines whether its cluster is new.
//!
//! Invariant: this node neither becomes a candidate nor votes for an empty log before it has queried the other voters,
//! and never does so after one of them has shown that the cluster was already bootstrapped. In that case it waits for a
//! leader to send it the log.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{InitializeError, RaftError};
use tokio::time::Instant;

use crate::quorum::messages::{PeerRequest, PeerResponse, PullPayload, PullRequest};
use crate::quorum::network::{BootstrapReadiness, QuorumCallError};
use crate::quorum::raft_node::RaftNode;
use crate::quorum::types::{Member, MemberEndpoint, VoterId};
use ottla_base::ids::{BrokerId, KafkaUuid};
use ottla_base::sabotage;
use ottla_image::ImageIndex;
use ottla_image::history::History;
use ottla_peer::Address;

/// How long a voter may take to respond, and the pause before it is queried again.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const REQUEST_PAUSE: Duration = Duration::from_millis(50);

/// How long a majority of voters with empty logs waits for a voter that refuses connections, because it may be
/// starting.
const ABSENT_TIMEOUT: Duration = Duration::from_secs(10);

/// How long that majority waits for a voter that does not respond, because it may be hung. Well below
/// `initial.broker.registration.timeout.ms`.
const UNRESPONSIVE_TIMEOUT: Duration = Duration::from_secs(30);

/// The state of another controller's log, as far as a single query shows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum PeerLog {
    Empty,
    /// The cluster has been bootstrapped.
    Founded,
    /// The log has entries, but none is known to be committed.
    Uncommitted,
    Silent,
    Absent,
}

impl RaftNode {
    /// True if the log has no entry other than the initial voters.
    pub(super) fn has_empty_log(&self) -> bool {
        self.raft.metrics().borrow_watched().last_log_index.is_none_or(|last| last == 0)
    }

    /// Returns the metadata history that this node assigns to a cluster if it becomes its first controller.
    pub fn new_history(&self) -> History {
        let is_partial = *self.sender.founding.lock() != BootstrapReadiness::ByAll;
        History { id: self.env.random_uuid(), founded_ms: self.env.wall_ms(), is_partial, recoveries: Vec::new() }
    }

    /// Queries the other controllers once. Returns false if one of them shows that the cluster has been bootstrapped.
    pub(super) async fn may_bootstrap_alone(&self, seeds: &[Address]) -> bool {
        let logs = if self.sender.guard.is_joining() { Vec::new() } else { self.query_all(seeds).await };
        let is_founded = self.sender.guard.is_joining() || logs.contains(&PeerLog::Founded);
        if is_founded {
            self.join_existing().await;
        } else if logs.iter().all(|log| *log == PeerLog::Empty) {
            *self.sender.founding.lock() = BootstrapReadiness::ByAll;
        }
        !is_founded
    }

    /// Bootstraps a quorum of `members` together with the voters at `others`, unless the cluster has already been
    /// bootstrapped.
    pub(super) async fn bootstrap_or_join(&self, members: BTreeMap<VoterId, Member>, others: Vec<Address>) {
        match self.await_bootstrap(&others).await {
            Some(founding) => self.found(members, founding).await,
            None if self.has_empty_log() => self.join_existing().await,
            None => {}
        }
    }

    /// Bootstraps or joins the quorum as a static voter whose `directory` was formatted only by a script. It joins an
    /// existing cluster only if no other voter knows it, and casts no vote until then.
    pub(super) async fn bootstrap_or_join_unconfirmed(
        &self,
        members: BTreeMap<VoterId, Member>,
        others: &BTreeMap<BrokerId, Address>,
        directory: KafkaUuid,
    ) {
        let advice = format!(
            "set ottla.confirmed.directory.id to accept the empty directory as a replacement. In a container, set \
             KAFKA_OTTLA_CONFIRMED_DIRECTORY_ID={directory}. If the container has no persistent volume, use the value \
             \"any\", because each new container gets a new directory ID"
        );
        let is_unknown = async || self.is_unknown_to(others, &advice, Some(self.env.now() + ABSENT_TIMEOUT)).await;
        match self.await_bootstrap(&Vec::from_iter(others.values().cloned())).await {
            Some(founding) => self.found(members, founding).await,
            None if is_unknown().await => self.join_existing().await,
            None => return,
        }
        self.allow_votes();
    }

    /// Bootstraps a dynamic quorum of `controllers` once all of them have an empty log, unless the cluster has already
    /// been bootstrapped. Only the first controller defines the voters, so there is one list of directories even if a
    /// disk changes.
    pub(super) async fn bootstrap_named_or_join(&self, controllers: BTreeMap<BrokerId, Address>) {
        let me = self.sender.me;
        let others = controllers.iter().filter(|(node, _)| node.0 != me.node);
        let others: Vec<Address> = others.map(|(_, address)| address.clone()).collect();
        let first = controllers.first_key_value().filter(|(node, _)| node.0 != me.node);
        let mut has_said = false;
        while self.has_empty_log() {
            let logs = self.query_all(&others).await;
            if logs.contains(&PeerLog::Founded) || self.sender.is_founded() {
                return self.join_existing().await;
            }
            if logs.iter().all(|log| *log == PeerLog::Empty) {
                if let Some((_, first)) = first {
                    *self.sender.founding.lock() = BootstrapReadiness::ByAll;
                    return self.report_directory(first).await;
                }
                if let Some(members) = self.with_directories(&controllers) {
                    // The others vote only after they have queried again. A rejected vote would cost an election
                    // timeout.
                    self.env.sleep(2 * REQUEST_PAUSE).await;
                    return self.found(members, BootstrapReadiness::ByAll).await;
                }
            }
            if !std::mem::replace(&mut has_said, true) {
                tracing::info!("this controller has no metadata log, waiting for all initial controllers");
            }
            self.env.sleep(REQUEST_PAUSE).await;
        }
    }

    /// Pulls once from the `first` controller, which thereby learns this node's directory. The regular pull loop also
    /// reaches it and makes up for a failure here, but first waits a second at each other controller.
    async fn report_directory(&self, first: &Address) {
        let _ = self.sender.call(&self.sender.peer(first.clone()), None, &immediate_pull(), REQUEST_TIMEOUT).await;
    }

    /// Returns the controllers as voters, once each of them has pulled from this node and thereby reported its
    /// directory.
    fn with_directories(&self, controllers: &BTreeMap<BrokerId, Address>) -> Option<BTreeMap<VoterId, Member>> {
        let pulling = self.observers.recent(self.env.wall_ms());
        let voter = |(node, address): (&BrokerId, &Address)| {
            let mut known = std::iter::once(self.sender.me).chain(pulling.iter().map(|(id, _)| *id));
            let endpoint = MemberEndpoint { listener: self.listener.to_string(), address: address.clone() };
            Some((known.find(|id| id.node == node.0)?, Member { endpoints: vec![endpoint] }))
        };
        controllers.iter().map(voter).collect()
    }

    /// Waits until enough of the other voters have an empty log. Returns `None` if the cluster has already been
    /// bootstrapped.
    async fn await_bootstrap(&self, others: &[Address]) -> Option<BootstrapReadiness> {
        let mut majority_since = None;
        while self.has_empty_log() {
            let logs = if sabotage::on(sabotage::FoundedUnasked) { Vec::new() } else { self.query_all(others).await };
            if logs.contains(&PeerLog::Founded) || self.sender.is_founded() {
                return None;
            }
            let empty = logs.iter().filter(|log| **log == PeerLog::Empty).count();
            if empty == logs.len() {
                return Some(BootstrapReadiness::ByAll);
            }
            if empty * 2 < others.len() || logs.contains(&PeerLog::Uncommitted) {
                majority_since = None;
            } else if self.has_waited(&mut majority_since, &logs, others) {
                return Some(BootstrapReadiness::ByMajority);
            }
            self.env.sleep(REQUEST_PAUSE).await;
        }
        None
    }

    /// True once a majority of empty voters has waited long enough for the rest.
    fn has_waited(&self, since: &mut Option<(Instant, Duration)>, logs: &[PeerLog], others: &[Address]) -> bool {
        let timeout = if logs.contains(&PeerLog::Silent) { UNRESPONSIVE_TIMEOUT } else { ABSENT_TIMEOUT };
        let missing = others.iter().zip(logs).filter(|(_, log)| **log != PeerLog::Empty);
        let missing = missing.map(|(address, _)| address.to_string()).collect::<Vec<_>>().join(", ");
        // A voter that hung and now refuses connections is being restarted.
        since.take_if(|(_, before)| *before > timeout);
        let (since, before) = since.get_or_insert_with(|| {
            tracing::info!(
                missing,
                ?timeout,
                "waiting for quorum voters that may have the cluster metadata, to avoid bootstrapping a second cluster"
            );
            (self.env.now(), timeout)
        });
        *before = timeout;
        let has_waited = self.env.now() >= *since + timeout;
        if has_waited {
            tracing::warn!(missing, "bootstrapping a new cluster although some quorum voters did not respond");
        }
        has_waited
    }

    async fn found(&self, members: BTreeMap<VoterId, Member>, founding: BootstrapReadiness) {
        *self.sender.founding.lock() = founding;
        match self.raft.initialize(members).await {
            // Another candidate or leader was faster, or an earlier process already initialized the log.
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {}
            Err(RaftError::Fatal(fatal)) => {
                tracing::info!(%fatal, "the Raft node stopped before the quorum was formed")
            }
            Err(RaftError::APIError(refused)) => {
                self.stop_with_error(format!("cannot form the quorum: {refused}"));
            }
        }
    }

    async fn join_existing(&self) {
        tracing::info!("this controller has no metadata log yet, waiting to replicate it from the quorum leader");
        if let Err(error) = self.sender.guard.record_bootstrapped().await {
            self.stop_with_error(format!("cannot write to the metadata store: {error}"));
        }
    }

    /// Sends this node's provenance to the other controllers, so that a conflict is detected before any election.
    pub(super) fn send_provenance(&self, seeds: &[Address]) {
        let mut others = self.sender.roster.addresses();
        let own = self.sender.roster.address(&self.sender.me);
        others.extend(seeds.iter().cloned());
        for address in others.into_iter().filter(|address| Some(address) != own.as_ref()) {
            let sender = self.sender.clone();
            // A conflict is handled where it is detected, and an unavailable voter does not matter here.
            self.env.spawn(async move {
                sender.call(&sender.peer(address), None, &PeerRequest::Provenance, REQUEST_TIMEOUT).await
            });
        }
    }

    async fn query_all(&self, others: &[Address]) -> Vec<PeerLog> {
        join_all(others.iter().map(|address| self.query(address))).await
    }

    async fn query(&self, address: &Address) -> PeerLog {
        let peer = self.sender.peer(address.clone());
        let mut response = self.sender.try_call(&peer, None, &PeerRequest::Provenance, REQUEST_TIMEOUT).await;
        if matches!(response, Err(QuorumCallError::UnknownRequest(_))) {
            // An older release does not report its provenance, but does return what it has committed.
            response = self.sender.try_call(&peer, None, &immediate_pull(), REQUEST_TIMEOUT).await;
        }
        match response {
            Ok(PeerResponse::Provenance { provenance, .. }) if provenance.is_founded => PeerLog::Founded,
            Ok(PeerResponse::Provenance { has_entries: true, .. }) => PeerLog::Uncommitted,
            Ok(PeerResponse::Provenance { .. }) => PeerLog::Empty,
            Ok(PeerResponse::Pull(pulled)) if pulled.payload == PullPayload::Rounds(Vec::new()) => PeerLog::Empty,
            Ok(PeerResponse::Pull(_)) => PeerLog::Founded,
            Err(QuorumCallError::NoResponse(_)) => PeerLog::Silent,
            Ok(_) | Err(_) => PeerLog::Absent,
        }
    }

    /// Waits until every other voter has reported that it does not know this node. If one does, stops this node and
    /// returns false. `advice` explains how the operator can confirm the directory. After the `deadline`, the voters
    /// that respond are enough.
    pub(super) async fn is_unknown_to(
        &self,
        others: &BTreeMap<BrokerId, Address>,
        advice: &str,
        deadline: Option<Instant>,
    ) -> bool {
        let mut waiting = others.clone();
        let mut has_said = false;
        loop {
            for (node, address) in waiting.clone() {
                let other = VoterId::new(node, KafkaUuid::ZERO);
                let peer = self.sender.peer(address);
                match self.sender.call(&peer, Some(other), &PeerRequest::KnowsSender, REQUEST_TIMEOUT).await {
                    Ok(PeerResponse::KnowsSender(true)) => {
                        self.stop_with_error(format!(
                            "this node's metadata directory is empty, but the node is not a new controller (node \
                             {node} has heard of this controller before). Without a record of its past votes, this \
                             node could vote twice in one election. If the old directory is lost, {advice}"
                        ));
                        return false;
                    }
                    Ok(PeerResponse::KnowsSender(false)) => drop(waiting.remove(&node)),
                    Ok(_) => tracing::warn!(controller = %node, "unexpected response from controller, retrying"),
                    Err(why) if !has_said => {
                        tracing::info!(controller = %node, why, "metadata directory was formatted automatically: \
                            waiting for all controllers to confirm that this node is new and has not lost metadata");
                    }
                    Err(_) => {}
                }
            }
            let is_late = deadline.is_some_and(|deadline| self.env.now() >= deadline);
            if waiting.is_empty() || (is_late && waiting.len() < others.len()) {
                return true;
            }
            has_said = true;
            self.env.sleep(4 * REQUEST_PAUSE).await;
        }
    }
}

/// Builds a request for everything that a controller has committed, without waiting for more.
fn immediate_pull() -> PeerRequest {
    PeerRequest::Pull(PullRequest { index: ImageIndex::default(), next_entry: 0, wait_ms: 0 })
}
