//! What `ottla recover` writes into a metadata store while no quorum runs on it.
//!
//! Invariant: each change is one atomic, synced write.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use openraft::impls::leader_id_adv::LeaderId;

use crate::quorum::format::{self, HistoryRow};
use crate::quorum::types::{LogId, Member, Membership, SnapshotMeta, StoredMembership, Vote, VoterId};
use ottla_base::meta_store::MetaStore;
use ottla_image::ClusterImage;

/// All keys of a store lie between these.
pub(crate) const ALL_KEYS: (&[u8], &[u8]) = (b"", b"\xff");

/// Replaces the log by a snapshot of `image` in which `voter` is the only voter.
pub fn write_only_voter(store: &dyn MetaStore, image: &ClusterImage, voter: (VoterId, Member)) -> io::Result<()> {
    let term = store.get(format::VOTE_KEY)?.map(|vote| format::decode_vote(&vote)).transpose()?;
    let mut last_index = store.get(format::PURGED_KEY)?.map(|id| format::decode_log_id(&id)).transpose()?;
    if let Some((_, last)) = store.scan(format::ENTRY_KEYS.0, format::ENTRY_KEYS.1)?.last() {
        last_index = Some(format::decode_entry(last)?.log_id);
    }
    // A release without metadata histories rejects the lost voters by their term, so raise the term with the controller
    // epoch.
    let term = term.map_or(0, |vote| vote.leader_id.term).saturating_add(1);
    let term = term.max(u64::try_from(image.index.controller_epoch).unwrap_or(0));
    let leader_id = LeaderId { term, node_id: voter.0 };
    let last = LogId { leader_id, index: last_index.map_or(0, |id| id.index).saturating_add(1) };
    let membership = Membership::new(vec![BTreeSet::from([voter.0])], BTreeMap::from([voter]));
    let last_membership = StoredMembership::new(Some(last), membership.map_err(io::Error::other)?);
    let meta = SnapshotMeta { last_log_id: Some(last), last_membership };
    let old = store.scan(ALL_KEYS.0, ALL_KEYS.1)?.into_iter().map(|(key, _)| (key, None));
    let new = [
        (format::SNAPSHOT_KEY, format::encode_snapshot(&meta, &image.encode_snapshot())),
        (format::VOTE_KEY, format::encode_vote(&Vote { leader_id, committed: false })),
        (format::COMMITTED_KEY, format::encode_log_id(&last)),
        (format::PURGED_KEY, format::encode_log_id(&last)),
    ];
    store.put_many(old.chain(new.map(|(key, value)| (key.to_vec(), Some(value)))).collect(), true)
}

/// Marks an empty store as belonging to a node that joins an existing cluster and never bootstraps one.
pub fn write_joining(store: &dyn MetaStore) -> io::Result<()> {
    let row = HistoryRow { is_founded: true, ..HistoryRow::default() };
    store.put_many(vec![(format::HISTORY_KEY.to_vec(), Some(format::encode_history(&row)))], true)
}
