//! Pulls the metadata from a controller: for a broker without a controller, or a controller that is no voter yet.
//!
//! Invariants: only committed rounds are ever sent, so an image that was pulled stays valid; rounds are replayed only
//! on the very image they were decided from.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::quorum::format::Proposal;
use crate::quorum::messages::{PeerRequest, PeerResponse, PullPayload, PullRequest, PullResponse};
use crate::quorum::network::Sender;
use ottla_base::ids::BrokerId;
use ottla_image::ClusterImage;
use ottla_image::history::History;
use ottla_peer::{Address, Peer};

/// How long a controller holds a pull until there is something newer.
const WAIT_MS: u32 = 1000;

/// How long the answer may take beyond that.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The pause after every controller has failed.
const PAUSE: Duration = Duration::from_millis(100);

/// Pause between two checks whether this node has to pull again.
const IDLE_PAUSE: Duration = Duration::from_secs(1);

/// How long a controller that failed is not preferred, even if others name it as the leader.
const AVOIDED_FOR: Duration = Duration::from_secs(10);

/// The newest leader that a controller named.
pub type LeaderHint = Arc<Mutex<Option<(BrokerId, Option<Address>)>>>;

/// Pulls from one controller after another.
pub struct Puller {
    sender: Sender,
    /// Where controllers listen, by the settings.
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

    /// Runs while `wanted` says so, and waits while it does not.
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
        self.failed.retain(|_, since| now.saturating_duration_since(*since) < AVOIDED_FOR);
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

    /// Pulls until it fails, and says why, or until it is another controller's turn (`None`).
    async fn pull_from(&mut self, peer: &Peer, wanted: &impl Fn() -> bool) -> Option<String> {
        while wanted() {
            let published = &self.sender.published;
            let (index, next_entry) = (published.image().index, published.next_entry());
            let request = PeerRequest::Pull(PullRequest { index, next_entry, wait_ms: WAIT_MS });
            let timeout = Duration::from_millis(u64::from(WAIT_MS)) + TIMEOUT;
            let response = match self.sender.call(peer, None, &request, timeout).await {
                Ok(PeerResponse::Pull(response)) => response,
                Ok(_) => return Some("the answer does not match the request".into()),
                Err(why) => return Some(why),
            };
            // A node that does not know the next leader yet may still name this node.
            let leader = response.leader.clone().filter(|(id, _)| id.0 != self.sender.me.node);
            if let Err(failure) = self.take(response).await {
                return Some(failure.to_string());
            }
            // A controller that does not lead may never get anything newer: it may be cut off, removed, or this node.
            let leads = matches!(&leader, Some((_, Some(address))) if address == peer.address());
            *self.leader.lock() = leader;
            if !leads {
                return None;
            }
        }
        None
    }

    async fn take(&self, response: PullResponse) -> io::Result<()> {
        let published = &self.sender.published;
        if !response.voters.is_empty() {
            self.sender.roster.note(response.voters);
        }
        let image = match response.payload {
            PullPayload::Rounds(rounds) => {
                let mut image = published.image();
                for round in rounds {
                    let Proposal { stamp, records, .. } = Proposal::decode(&round)?;
                    if stamp != image.index {
                        return Err(io::Error::other("a round does not follow what was pulled before"));
                    }
                    image = Arc::new(image.try_replay(&records)?);
                }
                image
            }
            PullPayload::Snapshot(bytes) => {
                Arc::new(self.sender.env.priority_blocking(move || ClusterImage::decode_snapshot(&bytes)).await?)
            }
        };
        self.sender.guard.note_pulled(History::of(&image)).await?;
        published.publish(image);
        published.applied(response.next_entry);
        Ok(())
    }
}
