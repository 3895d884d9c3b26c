//! Handles requests from other nodes over the private API.
//!
//! Invariants: requests from nodes of another cluster or another history are rejected. So are requests addressed to
//! another member, which may be this node with an earlier disk.

use std::cmp::Ordering;
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::AppendEntriesResponse;

use crate::quorum::messages::{
    self, Envelope, PeerRequest, PeerResponse, PullPayload, PullRequest, PullResponse, SnapshotChunk,
};
use crate::quorum::raft_node::RaftNode;
use crate::quorum::types::{Vote, VoterId};
use ottla_base::env::BoxFuture;
use ottla_base::ids::BrokerId;
use ottla_peer::Address;

/// The longest that a pull waits for something newer.
const PULL_WAIT_MAX: Duration = Duration::from_secs(5);

/// The timeout for a voter change that another member requests.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

impl RaftNode {
    /// Handles a message of the private API.
    pub fn respond(&self, body: Bytes) -> BoxFuture<'_, Bytes> {
        Box::pin(async move {
            let response = match messages::decode_request(&body) {
                Ok((envelope, request)) => self.serve(envelope, request).await,
                Err(malformed) => Err(malformed.to_string()),
            };
            messages::encode_response(&response)
        })
    }

    async fn serve(&self, envelope: Envelope, request: PeerRequest) -> Result<PeerResponse, String> {
        let Envelope { cluster_id, from, to, provenance } = envelope;
        let ours = self.sender.cluster_id();
        if !(cluster_id.is_zero() || ours.is_zero() || cluster_id == ours) {
            return Err(format!("this node belongs to cluster {ours}, not {cluster_id}"));
        }
        if let Some(provenance) = &provenance {
            if !self.sender.guard.admits(provenance, false).await {
                return Ok(self.provenance());
            }
            if matches!(request, PeerRequest::Provenance | PeerRequest::PreVote(_) | PeerRequest::Vote(_)) {
                self.sender.guard.record_voter(provenance);
            }
        }
        if let Some(to) = to.filter(|to| *to != self.sender.me) {
            return Err(format!("the request was addressed to voter {to}, but this node is voter {}", self.sender.me));
        }
        match request {
            PeerRequest::KnowsSender => {
                // A follower gets no vote or acknowledgement from another follower, but it has seen that node's broker
                // registration.
                let is_registered = self.image().brokers.by_id(BrokerId(from.node)).is_some();
                Ok(PeerResponse::KnowsSender(is_registered || self.sender.roster.knows(&from)))
            }
            PeerRequest::Provenance => Ok(self.provenance()),
            PeerRequest::Pull(_) | PeerRequest::PullInPieces(_) if from == self.sender.me => {
                Err("this node sent a metadata fetch request to itself: check the controller addresses".into())
            }
            PeerRequest::Pull(pull) => Ok(PeerResponse::Pull(self.pulled(from, pull, false).await)),
            PeerRequest::PullInPieces(pull) => Ok(PeerResponse::Pull(self.pulled(from, pull, true).await)),
            PeerRequest::Piece { end, at } => self.outgoing_snapshot.piece(end, at).map(PeerResponse::Piece),
            _ if !self.may_vote() => Err(format!("{} is not part of the quorum yet", self.sender.me)),
            PeerRequest::Append(request) => {
                self.note_promise(from).await?;
                let response = self.raft.append_entries(request).await.map_err(|e| e.to_string())?;
                if !matches!(response, AppendEntriesResponse::HigherVote(_)) {
                    self.record_leader_contact();
                }
                Ok(PeerResponse::Append(response))
            }
            PeerRequest::Vote(request) => {
                self.sender.check_candidate(&request)?;
                self.note_promise(from).await?;
                self.raft.vote(request).await.map(PeerResponse::Vote).map_err(|e| e.to_string())
            }
            PeerRequest::PreVote(request) => {
                self.sender.check_candidate(&request)?;
                self.raft.pre_vote(request).await.map(PeerResponse::Vote).map_err(|e| e.to_string())
            }
            PeerRequest::Snapshot(part) => self.receive_snapshot(from, part).await.map(PeerResponse::Snapshot),
            PeerRequest::Change { id, change } => {
                let changed = self.change_voter(id, change, CHANGE_TIMEOUT, true).await;
                let (code, why) = changed.map_or_else(|no| (no.code.code(), no.message), |()| (0, String::new()));
                Ok(PeerResponse::Change { code, why })
            }
            PeerRequest::Transfer(request) => {
                let outcome = self.raft.handle_transfer_leader(request).await.map_err(|e| e.to_string())?;
                Ok(PeerResponse::Transfer(outcome.is_ok()))
            }
        }
    }

    fn provenance(&self) -> PeerResponse {
        PeerResponse::Provenance { provenance: self.sender.guard.provenance(), has_entries: !self.has_empty_log() }
    }

    /// Records that `from` has made a promise: a candidate has voted for itself, and a leader has acknowledged the
    /// entries that it sends.
    async fn note_promise(&self, from: VoterId) -> Result<(), String> {
        self.sender.roster.note_promise(from).await.map_err(|error| error.to_string())
    }

    async fn receive_snapshot(&self, from: VoterId, part: SnapshotChunk) -> Result<Vote, String> {
        let sent_by = part.vote;
        let ours = self.raft.metrics().borrow_watched().vote;
        if ours > sent_by {
            return Ok(ours);
        }
        self.record_leader_contact();
        let Some(snapshot) = self.incoming_snapshot.add(from, part)? else { return Ok(sent_by) };
        let installed = self.raft.install_full_snapshot(sent_by, snapshot).await.map_err(|e| e.to_string())?;
        Ok(installed.vote)
    }

    /// Returns the metadata after an observer's image index as soon as there is any, or an empty response when the wait
    /// expires.
    async fn pulled(&self, from: VoterId, pull: PullRequest, takes_pieces: bool) -> PullResponse {
        let published = &self.sender.published;
        let end = self.raft.metrics().borrow_watched().last_log_index.map_or(0, |last| last + 1);
        self.observers.record_pull(from, pull.next_entry, end, self.sender.env.wall_ms());
        let deadline = self.sender.env.now() + Duration::from_millis(u64::from(pull.wait_ms)).min(PULL_WAIT_MAX);
        let mut images = published.watch();
        let mut late = false;
        loop {
            // Read before the image, which therefore has at least these entries.
            let next_entry = published.next_entry();
            let image = images.borrow_and_update().clone();
            let response = |next_entry, payload| PullResponse {
                leader: self.leader(),
                voters: self.known_voters(),
                next_entry,
                payload,
            };
            match image.index.next_offset.cmp(&pull.index.next_offset) {
                Ordering::Greater => {
                    return match published.since(pull.index) {
                        Some((rounds, true)) => response(next_entry, PullPayload::Rounds(rounds)),
                        Some((rounds, false)) => response(pull.next_entry, PullPayload::Rounds(rounds)),
                        None if takes_pieces => {
                            let offer = self.outgoing_snapshot.offer(&self.env, image, next_entry, pull.index);
                            let (next_entry, payload) = offer.await;
                            response(next_entry, payload)
                        }
                        None => {
                            let encode = move || Bytes::from(image.encode_snapshot());
                            response(next_entry, PullPayload::Snapshot(self.sender.env.priority_blocking(encode).await))
                        }
                    };
                }
                Ordering::Equal if late => return response(next_entry, PullPayload::Rounds(Vec::new())),
                Ordering::Less if late => return response(pull.next_entry, PullPayload::Rounds(Vec::new())),
                _ => {}
            }
            late = tokio::select! {
                biased;
                changed = images.changed() => changed.is_err(),
                () = self.sender.env.sleep_until(deadline) => true,
            };
        }
    }

    /// Returns the newest leader that this node knows, and its address. A leader without responses from a majority of
    /// voters does not report itself, so that observers look for another one.
    pub fn leader(&self) -> Option<(BrokerId, Option<Address>)> {
        let known = self.raft.metrics().borrow_watched().current_leader;
        let known = known.filter(|leader| *leader != self.sender.me || self.leads());
        let known = known.map(|leader| (BrokerId(leader.node), self.sender.roster.address(&leader)));
        if known.is_some() && !self.has_lost_leader() {
            return known;
        }
        self.leader_hint.lock().clone().or(known)
    }
}
