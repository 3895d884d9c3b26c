//! Pulls the metadata from a controller. Used by broker-only nodes, and by controllers that are not voters yet.
//!
//! Invariants: only committed rounds are ever sent, so a pulled image stays valid; rounds are replayed only on the
//! exact image that they were decided from.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::quorum::format::Proposal;
use crate::quorum::incoming_snapshot::SNAPSHOT_BYTES_MAX;
use crate::quorum::messages::{PeerRequest, PeerResponse, PullPayload, PullRequest, PullResponse};
use crate::quorum::network::{QuorumCallError, Sender};
use ottla_base::ids::BrokerId;
use ottla_image::history::History;
use ottla_image::{ClusterImage, ImageIndex};
use ottla_peer::{Address, Peer};

/// How long a controller may hold a pull while it waits for newer metadata.
const WAIT_MS: u32 = 1000;

/// How long the response may take beyond `WAIT_MS`.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout for one snapshot chunk.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(15);

const MISMATCH: &str = "the response does not match the request";

/// The pause after every controller has failed.
const PAUSE: Duration = Duration::from_millis(100);

/// Pause between two checks whether this node has to pull again.
const IDLE_PAUSE: Duration = Duration::from_secs(1);

/// How long a controller that failed is not preferred, even if others name it as the leader.
const FAILURE_BACKOFF: Duration = Duration::from_secs(10);

/// The newest leader that a controller has reported.
pub type LeaderHint = Arc<Mutex<Option<(BrokerId, Option<Address>)>>>;

/// Pulls from one controller after another.
pub struct Puller {
    sender: Sender,
    /// The configured controller addresses.
    seeds: Vec<Address>,
    leader: LeaderHint,
    /// Controllers that are tried in turn.
    queue: VecDeque<Address>,
    /// The controllers that failed, and when.
    failed: BTreeMap<Address, Instant>,
}

impl Puller {
    pub fn new(sender: Sender, seeds: Vec<Address>, leader: LeaderHint) -> Puller {
        Puller { sender, seeds, leader, queue: VecDeque::new(), failed: BTreeMap::new() }
    }

    /// Pulls while `wanted` returns true, and idles while it returns false.
    pub async fn run(mut self, wanted: impl Fn() -> bool) {
        let mut failures = 0;
        loop {
            if !wanted() {
                self.sender.env.sleep(IDLE_PAUSE).await;
                continue;
            }
            let Some(address) = self.next_address() else {
                self.sender.env.sleep(PAUSE).await;
                continue;
            };
            let peer = self.sender.peer(address.clone());
            let why = self.pull_from(&peer, &wanted).await;
            if let Some(why) = why {
                failures += 1;
                // A few failures are normal while a cluster starts.
                if failures % 64 == 8 {
                    tracing::warn!(why, "cannot fetch metadata from any controller, retrying");
                }
                tracing::debug!(controller = %address, why, "metadata fetch failed");
                self.failed.insert(address, self.sender.env.now());
                self.sender.env.sleep(PAUSE).await;
            } else {
                failures = 0;
            }
        }
    }

    /// The leader if it is known, else the next controller.
    fn next_address(&mut self) -> Option<Address> {
        let now = self.sender.env.now();
        self.failed.retain(|_, since| now.saturating_duration_since(*since) < FAILURE_BACKOFF);
        let leader = self.leader.lock().clone().and_then(|(_, address)| address);
        if let Some(leader) = leader.filter(|leader| !self.failed.contains_key(leader)) {
            return Some(leader);
        }
        if self.queue.is_empty() {
            let known = self.sender.roster.addresses();
            self.queue.extend(self.seeds.iter().cloned());
            self.queue.extend(known.into_iter().filter(|address| !self.seeds.contains(address)));
        }
        self.queue.pop_front()
    }

    /// Pulls from `peer` until a pull fails, and returns the reason, or until it is another controller's turn (`None`).
    async fn pull_from(&mut self, peer: &Peer, wanted: &impl Fn() -> bool) -> Option<String> {
        let mut knows_pieces = true;
        while wanted() {
            let published = &self.sender.published;
            let index = published.image().index;
            let next_entry = published.next_entry();
            let pull = PullRequest { index, next_entry, wait_ms: WAIT_MS };
            let request = if knows_pieces { PeerRequest::PullInPieces(pull) } else { PeerRequest::Pull(pull) };
            let timeout = Duration::from_millis(u64::from(WAIT_MS)) + TIMEOUT;
            let mut response = match self.sender.try_call(peer, None, &request, timeout).await {
                Ok(PeerResponse::Pull(response)) => response,
                Ok(_) => return Some(MISMATCH.into()),
                Err(QuorumCallError::UnknownRequest(_)) if knows_pieces => {
                    knows_pieces = false;
                    continue;
                }
                Err(
                    QuorumCallError::NoResponse(why)
                    | QuorumCallError::UnknownRequest(why)
                    | QuorumCallError::Other(why),
                ) => {
                    return Some(why);
                }
            };
            if let PullPayload::Pieces { end, total_bytes } = response.payload {
                match self.pull_chunks(peer, end, total_bytes).await {
                    Ok(bytes) => response.payload = PullPayload::Snapshot(bytes),
                    Err(why) => return Some(why),
                }
            }
            // A node that does not know the next leader yet may still report this node as the leader.
            let leader = response.leader.clone().filter(|(id, _)| id.0 != self.sender.me.node);
            if let Err(failure) = self.take(index, response).await {
                return Some(failure.to_string());
            }
            // A controller that is not the leader may never get newer metadata: it may be partitioned, removed, or this
            // node itself.
            let leads = matches!(&leader, Some((_, Some(address))) if address == peer.address());
            *self.leader.lock() = leader;
            if !leads {
                return None;
            }
        }
        None
    }

    /// The bytes of the image that ends at the offset `end`.
    async fn pull_chunks(&self, peer: &Peer, end: i64, total_bytes: u64) -> Result<Bytes, String> {
        tracing::info!(total_bytes, controller = %peer.address(), "fetching a metadata snapshot in chunks");
        let mut bytes = Vec::new();
        while (bytes.len() as u64) < total_bytes.min(SNAPSHOT_BYTES_MAX) {
            let request = PeerRequest::Piece { end, at: bytes.len() as u64 };
            match self.sender.call(peer, None, &request, CHUNK_TIMEOUT).await? {
                PeerResponse::Piece(piece) if !piece.is_empty() => bytes.extend_from_slice(&piece),
                _ => return Err(MISMATCH.into()),
            }
        }
        Ok(bytes.into())
    }

    /// Publishes the `response` to a pull that requested the metadata after the index `requested`.
    async fn take(&self, requested: ImageIndex, response: PullResponse) -> io::Result<()> {
        let published = &self.sender.published;
        let mut image = published.image();
        if image.index != requested {
            // This node has become a member in the meantime, and Raft delivered the metadata first.
            return Ok(());
        }
        if !response.voters.is_empty() {
            self.sender.roster.note(response.voters);
        }
        match response.payload {
            PullPayload::Rounds(rounds) => {
                for round in rounds {
                    let Proposal { stamp, records, .. } = Proposal::decode(&round)?;
                    if stamp != image.index {
                        return Err(io::Error::other(
                            "the fetched metadata does not start where the previous batch ended",
                        ));
                    }
                    image = Arc::new(ottla_image::replay_records((*image).clone(), &records)?);
                }
            }
            PullPayload::Pieces { .. } => return Err(io::Error::other(MISMATCH)),
            PullPayload::Snapshot(bytes) => {
                let decode = move || ClusterImage::decode_snapshot(&bytes);
                image = Arc::new(self.sender.env.priority_blocking(decode).await?);
            }
        }
        self.sender.guard.record_pulled(History::of(&image)).await?;
        published.publish(image);
        published.applied(response.next_entry);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::history_guard::{HistoryGuard, HistoryGuardOptions};
    use crate::quorum::published::Published;
    use crate::quorum::roster::QuorumMembers;
    use crate::quorum::types::VoterId;
    use ottla_base::env::Env;
    use ottla_base::env::memory::MemoryNetwork;
    use ottla_base::ids::KafkaUuid;
    use ottla_base::meta_store::MemoryStore;
    use ottla_peer::Connector;

    fn puller_at(index: ImageIndex) -> Puller {
        let env = Env::simulated(1, 0, MemoryNetwork::new().host("kafka"));
        let published = Published::new(ClusterImage { index, ..ClusterImage::default() }, 0, 0);
        let node = BrokerId(1);
        let store = MemoryStore::new();
        let roster = Arc::new(QuorumMembers::outside_quorum());
        let parts = HistoryGuardOptions { node, store, published: published.clone(), roster: roster.clone(), seeds: 0 };
        let guard = HistoryGuard::open(&env, parts).unwrap();
        let connector = Connector::new(&env, &Default::default());
        let me = VoterId::new(node, KafkaUuid(1));
        let cluster_id = KafkaUuid::ZERO;
        let sender = Sender { env, connector, me, cluster_id, published, roster, guard, founding: Arc::default() };
        Puller::new(sender, Vec::new(), LeaderHint::default())
    }

    #[tokio::test]
    async fn an_answer_that_raft_has_overtaken_is_no_failure() {
        let requested = ImageIndex::default();
        let applied = ImageIndex { controller_epoch: 1, next_offset: 5 };
        let response = || {
            let payload =
                PullPayload::Rounds(vec![Proposal { stamp: requested, wall_ms: 0, records: vec![] }.encode()]);
            PullResponse { leader: None, voters: BTreeMap::new(), next_entry: 2, payload }
        };
        let puller = puller_at(applied);
        puller.take(requested, response()).await.unwrap();
        assert_eq!(puller.sender.published.image().index, applied);
        let refused = puller.take(applied, response()).await.unwrap_err();
        assert_eq!(refused.to_string(), "the fetched metadata does not start where the previous batch ended");
    }
}
