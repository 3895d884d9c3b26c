//! The members of the quorum and their addresses, which come from the configuration for static voters and from the Raft
//! membership for dynamic ones.
//!
//! The roster also durably records which voters have ever made a promise to this node, by voting for it or
//! acknowledging an entry. If such a voter returns with an empty disk, it has forgotten its promise and must not vote.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use parking_lot::Mutex;

use crate::quorum::format;
use crate::quorum::types::{Member, VoterId};
use crate::quorum::writer::StoreWriter;
use ottla_base::ids::BrokerId;
use ottla_base::meta_store::MetaStore;
use ottla_peer::Address;

/// The members of the quorum as this node knows them.
pub struct QuorumMembers {
    /// `controller.quorum.voters`. The voters that it lists are contacted only at these addresses.
    fixed: BTreeMap<BrokerId, Address>,
    members: Mutex<BTreeMap<VoterId, Member>>,
    known_voters: Mutex<BTreeSet<VoterId>>,
    /// None on a node outside the quorum, which gets no promises.
    writer: Option<StoreWriter>,
}

impl QuorumMembers {
    /// The roster of a node outside the quorum.
    pub fn outside_quorum() -> QuorumMembers {
        QuorumMembers {
            fixed: BTreeMap::new(),
            members: Mutex::default(),
            known_voters: Mutex::default(),
            writer: None,
        }
    }

    /// Reads what `store` holds; blocks on the disk.
    pub fn open(
        fixed: BTreeMap<BrokerId, Address>,
        store: &dyn MetaStore,
        writer: StoreWriter,
    ) -> io::Result<QuorumMembers> {
        let mut known_voters = BTreeSet::new();
        let (from, to) = format::KNOWN_VOTER_KEYS;
        for (key, _) in store.scan(from, to)? {
            known_voters.insert(format::known_voter(&key)?);
        }
        Ok(QuorumMembers {
            fixed,
            members: Mutex::default(),
            known_voters: Mutex::new(known_voters),
            writer: Some(writer),
        })
    }

    /// Replaces the members.
    pub fn note(&self, members: BTreeMap<VoterId, Member>) {
        *self.members.lock() = members;
    }

    /// The members, as far as this node knows.
    pub fn members(&self) -> BTreeMap<VoterId, Member> {
        self.members.lock().clone()
    }

    /// Where a member listens, if that is known.
    pub fn address(&self, id: &VoterId) -> Option<Address> {
        if let Some(fixed) = self.fixed.get(&BrokerId(id.node)) {
            return Some(fixed.clone());
        }
        let members = self.members.lock();
        members.get(id).and_then(|member| member.endpoints.first()).map(|endpoint| endpoint.address.clone())
    }

    /// Where every member listens, as far as that is known.
    pub fn addresses(&self) -> BTreeSet<Address> {
        let members = self.members.lock();
        let known = members.values().filter_map(|member| member.endpoints.first());
        self.fixed.values().cloned().chain(known.map(|endpoint| endpoint.address.clone())).collect()
    }

    /// True if `voter` has ever voted for this node or acknowledged an entry to it.
    pub fn knows(&self, voter: &VoterId) -> bool {
        self.known_voters.lock().contains(voter)
    }

    /// Records that `voter` has voted or acknowledged an entry. The record is durable when this returns.
    pub async fn note_promise(&self, voter: VoterId) -> io::Result<()> {
        if self.knows(&voter) {
            return Ok(());
        }
        if let Some(writer) = &self.writer {
            writer.write_synced(vec![(format::known_voter_key(&voter), Some(format::EMPTY_VALUE.to_vec()))]).await?;
        }
        self.known_voters.lock().insert(voter);
        Ok(())
    }
}
