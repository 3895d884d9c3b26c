//! Sends Raft messages to other members over the private API, with one connection per purpose.
//!
//! Invariants: every message has a deadline, because a lost response would otherwise stop replication to that member
//! forever. Another voter's promise (a vote or an acknowledgement) takes effect only after this node has recorded it
//! durably.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::OptionalSend;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, v2::RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use parking_lot::Mutex;

use crate::quorum::history_guard::HistoryGuard;
use crate::quorum::messages::{self, Envelope, PeerRequest, PeerResponse, SnapshotChunk};
use crate::quorum::published::Published;
use crate::quorum::roster::QuorumMembers;
use crate::quorum::types::{Member, QuorumTypes, RaftSnapshot, Vote, VoterId};
use ottla_base::env::Env;
use ottla_base::ids::KafkaUuid;
use ottla_base::sabotage;
use ottla_peer::{Address, Connector, Peer, PeerRequestError};
use ottla_wire::PRIVATE_API;

/// The timeout for an append with entries, for which the receiver syncs its disk.
const APPEND_TIMEOUT: Duration = Duration::from_secs(2);

/// The timeout for one snapshot chunk. The last chunk includes writing to disk.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(20);

/// The size of one snapshot chunk in bytes.
const SNAPSHOT_CHUNK_BYTES: usize = 1 << 20;

/// Sends this node's quorum messages.
#[derive(Clone)]
pub struct Sender {
    pub env: Env,
    pub connector: Connector,
    pub me: VoterId,
    /// The configured cluster id; zero if none is configured.
    pub cluster_id: KafkaUuid,
    pub published: Arc<Published>,
    pub roster: Arc<QuorumMembers>,
    pub guard: Arc<HistoryGuard>,
    pub founding: Arc<Mutex<BootstrapReadiness>>,
}

/// How many voters have reported to this node that their logs are empty.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum BootstrapReadiness {
    #[default]
    TooFew,
    ByMajority,
    ByAll,
}

/// Why a request was not served, with a message for the log.
pub enum QuorumCallError {
    /// The other node has neither responded nor refused the connection.
    NoResponse(String),
    /// The other node runs a release that does not know the request.
    UnknownRequest(String),
    Other(String),
}

impl Sender {
    /// The cluster this node belongs to, as far as it knows.
    pub fn cluster_id(&self) -> KafkaUuid {
        let known = self.published.image().cluster_id.uuid();
        if known.is_zero() { self.cluster_id } else { known }
    }

    /// A connection to an address.
    pub fn peer(&self, address: Address) -> Peer {
        self.connector.peer(address, &format!("quorum-{}", self.me.node))
    }

    /// Sends a request to `peer`. The error is a message for the log.
    pub async fn call(
        &self,
        peer: &Peer,
        to: Option<VoterId>,
        request: &PeerRequest,
        timeout: Duration,
    ) -> Result<PeerResponse, String> {
        let response = self.try_call(peer, to, request, timeout).await;
        response.map_err(
            |(QuorumCallError::NoResponse(why)
             | QuorumCallError::UnknownRequest(why)
             | QuorumCallError::Other(why))| why,
        )
    }

    /// Like [`Sender::call`], for callers that distinguish between failures. A response from a node with another
    /// history is a failure.
    pub async fn try_call(
        &self,
        peer: &Peer,
        to: Option<VoterId>,
        request: &PeerRequest,
        timeout: Duration,
    ) -> Result<PeerResponse, QuorumCallError> {
        let provenance = Some(self.guard.provenance()).filter(|_| !sabotage::on(sabotage::HistoryUnchecked));
        let envelope = Envelope { cluster_id: self.cluster_id(), from: self.me, to, provenance };
        let response = match self.exchange(peer, &envelope, request, timeout).await {
            Err(QuorumCallError::UnknownRequest(_)) if !matches!(request, PeerRequest::Provenance) => {
                self.exchange(peer, &Envelope { provenance: None, ..envelope }, request, timeout).await?
            }
            response => response?,
        };
        if let PeerResponse::Provenance { provenance, .. } = &response
            && !sabotage::on(sabotage::HistoryUnchecked)
            && !self.guard.admits(provenance, true).await
        {
            return Err(QuorumCallError::Other(format!(
                "{}: response ignored: the node has a different metadata history (its \
                 metadata log has diverged from the local log)",
                peer.address()
            )));
        }
        Ok(response)
    }

    /// True if this node knows that its cluster has been bootstrapped.
    pub fn is_founded(&self) -> bool {
        self.guard.provenance().is_founded && !sabotage::on(sabotage::FoundedUnasked)
    }

    /// Rejects a candidate with an empty log, whether it is this node or another, unless the cluster is new.
    pub fn check_candidate(&self, request: &VoteRequest<QuorumTypes>) -> Result<(), String> {
        let is_empty = request.last_log_id.is_none_or(|last| last.index == 0);
        if is_empty && (self.is_founded() || *self.founding.lock() == BootstrapReadiness::TooFew) {
            return Err(format!(
                "{} will not vote for a candidate with an empty log: electing such a candidate could overwrite \
                 existing cluster metadata",
                self.me
            ));
        }
        Ok(())
    }

    async fn exchange(
        &self,
        peer: &Peer,
        envelope: &Envelope,
        request: &PeerRequest,
        timeout: Duration,
    ) -> Result<PeerResponse, QuorumCallError> {
        let body = messages::encode_request(envelope, request);
        self.published.figures.note_request(body.len());
        let response = peer.call_raw(PRIVATE_API, 0, body, timeout).await.map_err(|failed| match failed {
            PeerRequestError::NotSent(why) => QuorumCallError::Other(why),
            PeerRequestError::Unanswered(why) => QuorumCallError::NoResponse(why),
        })?;
        self.published.figures.note_response(response.len());
        match messages::decode_response(&response) {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(why)) if why.contains(messages::UNKNOWN_REQUEST) => {
                Err(QuorumCallError::UnknownRequest(format!("{}: {why}", peer.address())))
            }
            Ok(Err(why)) => Err(QuorumCallError::Other(format!("{}: {why}", peer.address()))),
            Err(malformed) => Err(QuorumCallError::Other(format!("{}: {malformed}", peer.address()))),
        }
    }
}

/// Makes connections to members.
pub struct MemberConnections(pub Sender);

impl RaftNetworkFactory<QuorumTypes> for MemberConnections {
    type Network = MemberConnection;

    async fn new_client(&mut self, target: VoterId, member: &Member) -> MemberConnection {
        let known = member.endpoints.first().map(|endpoint| endpoint.address.clone());
        MemberConnection { sender: self.0.clone(), target, known, peer: None }
    }
}

/// A connection to one member, for one purpose.
pub struct MemberConnection {
    sender: Sender,
    target: VoterId,
    /// The member's address at the time the connection was created.
    known: Option<Address>,
    peer: Option<Peer>,
}

type Failed = Unreachable<QuorumTypes>;

impl MemberConnection {
    async fn call(&mut self, request: PeerRequest, timeout: Duration) -> Result<PeerResponse, Failed> {
        let unreachable = |why: String| Failed::from_string(format!("{}: {why}", self.target));
        let address = self.sender.roster.address(&self.target).or_else(|| self.known.clone());
        let address = address.ok_or_else(|| unreachable("address unknown".into()))?;
        let peer = match self.peer.take() {
            Some(peer) if *peer.address() == address => peer,
            _ => self.sender.peer(address),
        };
        let response = self.sender.call(&peer, Some(self.target), &request, timeout).await;
        self.peer = Some(peer);
        response.map_err(unreachable)
    }

    /// Records that the target has granted a vote or acknowledged entries.
    async fn note_promise(&self) -> Result<(), Failed> {
        self.sender.roster.note_promise(self.target).await.map_err(Failed::from_string)
    }

    async fn request_vote(&mut self, request: PeerRequest, option: RPCOption) -> Result<VoteReply, Failed> {
        let PeerResponse::Vote(response) = self.call(request, option.hard_ttl()).await? else {
            return Err(self.mismatch());
        };
        Ok(response)
    }

    fn mismatch(&self) -> Failed {
        Failed::from_string(format!("{}: the response does not match the request", self.target))
    }

    async fn send_snapshot(&mut self, vote: Vote, snapshot: RaftSnapshot) -> Result<Vote, Failed> {
        let total_bytes = snapshot.snapshot.len() as u64;
        let mut rest = snapshot.snapshot;
        loop {
            let at = total_bytes - rest.len() as u64;
            let bytes = rest.split_to(rest.len().min(SNAPSHOT_CHUNK_BYTES));
            let part = SnapshotChunk { vote, meta: snapshot.meta.clone(), total_bytes, at, bytes };
            let response = self.call(PeerRequest::Snapshot(part), SNAPSHOT_TIMEOUT).await?;
            let PeerResponse::Snapshot(theirs) = response else { return Err(self.mismatch()) };
            if rest.is_empty() || theirs > vote {
                return Ok(theirs);
            }
        }
    }
}

type VoteReply = VoteResponse<QuorumTypes>;

impl RaftNetworkV2<QuorumTypes> for MemberConnection {
    type SnapshotData = Bytes;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<QuorumTypes>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<QuorumTypes>, RPCError<QuorumTypes>> {
        let timeout = if request.entries.is_empty() { option.hard_ttl() } else { APPEND_TIMEOUT };
        let PeerResponse::Append(response) = self.call(PeerRequest::Append(request), timeout).await? else {
            return Err(self.mismatch().into());
        };
        if matches!(response, AppendEntriesResponse::Success | AppendEntriesResponse::PartialSuccess(_)) {
            self.note_promise().await?;
        }
        Ok(response)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<QuorumTypes>,
        option: RPCOption,
    ) -> Result<VoteReply, RPCError<QuorumTypes>> {
        self.sender.check_candidate(&request).map_err(Failed::from_string)?;
        let response = self.request_vote(PeerRequest::Vote(request), option).await?;
        if response.vote_granted {
            self.note_promise().await?;
        }
        Ok(response)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<QuorumTypes>,
        option: RPCOption,
    ) -> Result<VoteReply, RPCError<QuorumTypes>> {
        self.sender.check_candidate(&request).map_err(Failed::from_string)?;
        Ok(self.request_vote(PeerRequest::PreVote(request), option).await?)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: RaftSnapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<QuorumTypes>, StreamingError<QuorumTypes>> {
        let target = self.target;
        let theirs = tokio::select! {
            biased;
            closed = pin!(cancel) => return Err(closed.into()),
            theirs = self.send_snapshot(vote, snapshot) => theirs?,
        };
        tracing::info!(%target, "sent a metadata snapshot to a lagging quorum member");
        Ok(SnapshotResponse::new(theirs))
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<QuorumTypes>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<QuorumTypes>, RPCError<QuorumTypes>> {
        match self.call(PeerRequest::Transfer(request), option.hard_ttl()).await? {
            PeerResponse::Transfer(true) => Ok(Ok(())),
            PeerResponse::Transfer(false) => {
                Err(Failed::from_string(format!("voter {} rejected the leadership transfer", self.target)).into())
            }
            _ => Err(self.mismatch().into()),
        }
    }
}
