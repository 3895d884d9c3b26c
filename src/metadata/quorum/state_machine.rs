//! Applies committed entries to the image and publishes it.
//!
//! Invariants: an entry takes effect only if its stamp equals the image's index, so a round from a stale controller, or
//! from this node before its restart, changes nothing. An image is published before the proposer gets its response.
//! Applying reads no clock, random number or setting. A record that cannot be decoded or applied stops Raft with a
//! storage error, because this node has diverged from the others.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};

use crate::quorum::format::{self, Proposal};
use crate::quorum::published::Published;
use crate::quorum::roster::QuorumMembers;
use crate::quorum::types::{
    EncodedRound, LogId, Member, QuorumTypes, RaftSnapshot, RoundOutcome, SnapshotMeta, StoredMembership, VoterId,
};
use crate::quorum::writer::StoreWriter;
use ottla_base::env::Env;
use ottla_base::meta_store::MetaStore;
use ottla_base::sabotage;
use ottla_image::ClusterImage;

/// The fixed overhead counted for each entry in addition to its bytes, because replaying many small rounds also takes
/// time.
const ENTRY_OVERHEAD_BYTES: u64 = 1024;

/// The state machine.
pub struct StateMachine {
    published: Arc<Published>,
    image: Arc<ClusterImage>,
    /// Is updated with the members and their addresses.
    roster: Arc<QuorumMembers>,
    last_applied: Option<LogId>,
    membership: StoredMembership,
    env: Env,
    store: Arc<dyn MetaStore>,
    writer: StoreWriter,
}

impl StateMachine {
    /// Starts from the snapshot in `store`, if there is one; blocks on the disk.
    pub fn open(
        env: &Env,
        store: Arc<dyn MetaStore>,
        writer: StoreWriter,
        roster: Arc<QuorumMembers>,
    ) -> io::Result<StateMachine> {
        let stored = store.get(format::SNAPSHOT_KEY)?;
        let (meta, image) = match &stored {
            None => (SnapshotMeta::default(), ClusterImage::default()),
            Some(bytes) => {
                let (meta, image) = format::decode_snapshot(bytes)?;
                (meta, ClusterImage::decode_snapshot(image)?)
            }
        };
        let SnapshotMeta { last_log_id, last_membership } = meta;
        let next_entry = last_log_id.map_or(0, |id| id.index + 1);
        let published = Published::new(image, next_entry, stored.map_or(0, |bytes| bytes.len() as u64));
        roster.note(members_of(&last_membership));
        Ok(StateMachine {
            image: published.image(),
            roster,
            published,
            last_applied: last_log_id,
            membership: last_membership,
            env: env.clone(),
            store,
            writer,
        })
    }

    pub fn published(&self) -> Arc<Published> {
        self.published.clone()
    }

    fn apply_round(&mut self, round: EncodedRound) -> io::Result<RoundOutcome> {
        self.published.replay_bytes.fetch_add(ENTRY_OVERHEAD_BYTES + round.0.len() as u64, Ordering::Relaxed);
        let proposal = Proposal::decode(&round)?;
        if proposal.stamp != self.image.index && !sabotage::on(sabotage::StampUnchecked) {
            return Ok(RoundOutcome::Stale);
        }
        self.image = Arc::new(ottla_image::replay_records((*self.image).clone(), &proposal.records)?);
        let next = self.image.index;
        self.published.keep(proposal.stamp, round, next);
        self.published.publish(self.image.clone());
        self.published.record_log_image();
        Ok(RoundOutcome::Applied { next: next.next_offset })
    }

    fn record_membership(&mut self, membership: StoredMembership) {
        self.roster.note(members_of(&membership));
        self.membership = membership;
    }
}

impl RaftStateMachine<QuorumTypes> for StateMachine {
    type SnapshotData = Bytes;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.last_applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = Result<EntryResponder<QuorumTypes>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let outcome = match entry.payload {
                EntryPayload::Blank => RoundOutcome::NotARound,
                EntryPayload::Normal(round) => self.apply_round(round)?,
                EntryPayload::Membership(membership) => {
                    // After a recovery the snapshot names one voter. Sent to that node when it has a new disk, it would
                    // let the node elect itself, so it is replaced as soon as there are others.
                    let has_grown = self.membership.voter_ids().count() == 1 && membership.voter_ids().count() > 1;
                    if has_grown && self.published.snapshot_bytes.load(Ordering::Relaxed) > 0 {
                        self.published.replay_bytes.store(1 << 63, Ordering::Relaxed);
                    }
                    self.record_membership(StoredMembership::new(Some(entry.log_id), membership));
                    RoundOutcome::NotARound
                }
            };
            self.last_applied = Some(entry.log_id);
            self.published.applied(entry.log_id.index + 1);
            if let Some(responder) = responder {
                responder.send(outcome);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder {
            image: self.image.clone(),
            meta: SnapshotMeta { last_log_id: self.last_applied, last_membership: self.membership.clone() },
            published: self.published.clone(),
            env: self.env.clone(),
            writer: self.writer.clone(),
        }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: Bytes) -> io::Result<()> {
        let image = ClusterImage::decode_snapshot(&snapshot)?;
        let value = format::encode_snapshot(meta, &snapshot);
        store_snapshot(&self.writer, meta, value).await?;
        self.last_applied = meta.last_log_id;
        self.record_membership(meta.last_membership.clone());
        self.image = Arc::new(image);
        self.published.snapshot_bytes.store(snapshot.len() as u64, Ordering::Relaxed);
        self.published.publish(self.image.clone());
        self.published.record_log_image();
        self.published.applied(meta.last_log_id.map_or(0, |id| id.index + 1));
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<RaftSnapshot>> {
        let store = self.store.clone();
        let Some(bytes) = self.env.priority_blocking(move || store.get(format::SNAPSHOT_KEY)).await? else {
            return Ok(None);
        };
        let (meta, image) = format::decode_snapshot(&bytes)?;
        Ok(Some(RaftSnapshot { meta, snapshot: Bytes::copy_from_slice(image) }))
    }
}

fn members_of(membership: &StoredMembership) -> BTreeMap<VoterId, Member> {
    membership.nodes().map(|(id, member)| (*id, member.clone())).collect()
}

/// Writes one image to a snapshot while newer images are being produced.
pub struct Builder {
    image: Arc<ClusterImage>,
    meta: SnapshotMeta,
    published: Arc<Published>,
    env: Env,
    writer: StoreWriter,
}

impl RaftSnapshotBuilder<QuorumTypes> for Builder {
    type SnapshotData = Bytes;

    async fn build_snapshot(&mut self) -> io::Result<RaftSnapshot> {
        let image = self.image.clone();
        let meta = self.meta.clone();
        let (snapshot, value) = self.env.priority_blocking(move || encode(&image, &meta)).await;
        store_snapshot(&self.writer, &self.meta, value).await?;
        self.published.snapshot_bytes.store(snapshot.len() as u64, Ordering::Relaxed);
        Ok(RaftSnapshot { meta: self.meta.clone(), snapshot })
    }
}

async fn store_snapshot(writer: &StoreWriter, meta: &SnapshotMeta, value: Vec<u8>) -> io::Result<()> {
    let index = meta.last_log_id.map_or(0, |id| id.index);
    writer.write_snapshot(index, vec![(format::SNAPSHOT_KEY.to_vec(), Some(value))]).await
}

/// Encodes the snapshot in the form that Raft sends, and in the form that is stored on disk.
fn encode(image: &ClusterImage, meta: &SnapshotMeta) -> (Bytes, Vec<u8>) {
    let snapshot = image.encode_snapshot();
    let value = format::encode_snapshot(meta, &snapshot);
    (Bytes::from(snapshot), value)
}
