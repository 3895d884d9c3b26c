//! Reads the contents of a metadata store for offline tools, while no quorum runs on it. Pure.

use std::collections::BTreeMap;
use std::io;

use openraft::EntryPayload;

use crate::quorum::format::{self, Proposal};
use crate::quorum::types::{LogEntry, LogId, Member, StoredMembership, VoterId};
use ottla_base::ids::{KafkaUuid, WallMillis};
use ottla_base::meta_store::MetaStore;
use ottla_image::{ClusterImage, ImageIndex};
use ottla_image::{ClusterRecord, MetadataRecord, replay_records};

/// What one entry of the raft log carries.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StoredPayload {
    Blank,
    Round {
        stamp: ImageIndex,
        wall_ms: WallMillis,
        records: Vec<MetadataRecord>,
        /// False if the round came too late to have an effect.
        applied: bool,
    },
    /// Voters as `node@directory`.
    Membership(Vec<String>),
}

/// One entry of the raft log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredEntry {
    pub index: u64,
    pub term: u64,
    pub payload: StoredPayload,
}

/// A metadata store, read and replayed.
#[derive(Clone, Default, Debug)]
pub struct StoredMetadata {
    /// The term of the vote, and the node that was voted for.
    pub vote: Option<String>,
    pub committed: Option<u64>,
    pub purged: Option<u64>,
    /// Last index of the snapshot.
    pub snapshot: Option<u64>,
    /// The snapshot's image, from which replay started.
    pub snapshot_image: ClusterImage,
    pub entries: Vec<StoredEntry>,
    /// The image after all entries have been replayed.
    pub image: ClusterImage,
    /// Node and directory of every voter.
    pub voters: Vec<(i32, KafkaUuid)>,
    /// Error messages for data that cannot be decoded or applied.
    pub wrong: Vec<String>,
}

/// Writes the records that a new cluster begins with; durable when it returns.
pub fn write_bootstrap(store: &dyn MetaStore, records: &[MetadataRecord]) -> io::Result<()> {
    store.put_many(vec![(format::BOOTSTRAP_KEY.to_vec(), Some(format::encode_bootstrap(records)))], true)
}

/// The records that a new cluster begins with, if the directory was formatted with some.
pub fn read_bootstrap(store: &dyn MetaStore) -> io::Result<Option<Vec<MetadataRecord>>> {
    let row = store.get(format::BOOTSTRAP_KEY)?;
    Ok(row.map(|row| format::decode_bootstrap(&row)).transpose()?)
}

/// Writes the voters that a dynamic quorum begins with; durable when it returns.
pub fn write_initial_voters(store: &dyn MetaStore, voters: &BTreeMap<VoterId, Member>) -> io::Result<()> {
    store.put_many(vec![(format::INITIAL_VOTERS_KEY.to_vec(), Some(format::encode_initial_voters(voters)))], true)
}

/// The voters that a dynamic quorum begins with, if the directory was formatted with some.
pub fn read_initial_voters(store: &dyn MetaStore) -> io::Result<Option<BTreeMap<VoterId, Member>>> {
    let row = store.get(format::INITIAL_VOTERS_KEY)?;
    Ok(row.map(|row| format::decode_initial_voters(&row)).transpose()?)
}

impl StoredMetadata {
    /// Reads the rows of a store.
    pub fn read(rows: &[(Vec<u8>, Vec<u8>)]) -> StoredMetadata {
        let mut stored = StoredMetadata::default();
        let mut raw = Vec::new();
        for (key, value) in rows {
            if let Err(what) = stored.take(key, value, &mut raw) {
                let key: String = key.iter().map(|byte| format!("{byte:02x}")).collect();
                stored.wrong.push(format!("row {key}: {what}"));
            }
        }
        stored.replay(raw);
        stored
    }

    fn take(&mut self, key: &[u8], value: &[u8], entries: &mut Vec<LogEntry>) -> io::Result<()> {
        match key {
            format::VOTE_KEY => {
                let vote = format::decode_vote(value)?;
                self.vote = Some(format!("term {}, {}", vote.leader_id.term, vote.leader_id.node_id));
            }
            format::COMMITTED_KEY => {
                self.committed = Some(format::decode_log_id(value)?.index);
            }
            format::PURGED_KEY => self.purged = Some(format::decode_log_id(value)?.index),
            format::SNAPSHOT_KEY => {
                let (meta, image) = format::decode_snapshot(value)?;
                self.snapshot = meta.last_log_id.map(|id: LogId| id.index);
                self.record_voters(&meta.last_membership);
                self.snapshot_image = ClusterImage::decode_snapshot(image)?;
            }
            format::INITIAL_VOTERS_KEY => {
                format::decode_initial_voters(value)?;
            }
            format::HISTORY_KEY => {
                format::decode_history(value)?;
            }
            format::BOOTSTRAP_KEY => {
                format::decode_bootstrap(value)?;
            }
            key if key.starts_with(format::KNOWN_VOTER_KEYS.0) => {
                format::known_voter(key)?;
            }
            key if key.starts_with(format::ENTRY_KEYS.0) => {
                let entry = format::decode_entry(value)?;
                if format::entry_key(entry.log_id.index) != key {
                    return Err(io::Error::other(format!("unexpectedly contains entry {}", entry.log_id.index)));
                }
                entries.push(entry);
            }
            _ => return Err(io::Error::other("unknown key")),
        }
        Ok(())
    }

    fn record_voters(&mut self, membership: &StoredMembership) {
        let voters: Vec<VoterId> = membership.voter_ids().collect();
        if !voters.is_empty() {
            self.voters = voters.iter().map(|voter| (voter.node, KafkaUuid(voter.directory))).collect();
        }
    }

    fn replay(&mut self, entries: Vec<LogEntry>) {
        self.image = self.snapshot_image.clone();
        let mut previous: Option<u64> = None;
        for entry in entries {
            let index = entry.log_id.index;
            let term = entry.log_id.leader_id.term;
            if let Some(previous) = previous.filter(|previous| previous.checked_add(1) != Some(index)) {
                self.wrong.push(format!("entry {index} does not follow entry {previous}"));
            }
            previous = Some(index);
            let membership_id = Some(entry.log_id);
            let payload = match entry.payload {
                EntryPayload::Blank => StoredPayload::Blank,
                EntryPayload::Membership(membership) => {
                    let membership = StoredMembership::new(membership_id, membership);
                    self.record_voters(&membership);
                    StoredPayload::Membership(membership.voter_ids().map(|voter| voter.to_string()).collect())
                }
                EntryPayload::Normal(round) => match Proposal::decode(&round) {
                    Ok(Proposal { stamp, wall_ms, records }) => {
                        let in_snapshot = self.snapshot.is_some_and(|last| index <= last);
                        let applied = in_snapshot || self.apply(index, stamp, &records);
                        let records = records.iter().filter_map(ClusterRecord::base).cloned().collect();
                        StoredPayload::Round { stamp, wall_ms, records, applied }
                    }
                    Err(malformed) => {
                        self.wrong.push(format!("entry {index}: {malformed}"));
                        continue;
                    }
                },
            };
            self.entries.push(StoredEntry { index, term, payload });
        }
        if let (Some(committed), Some(last)) = (self.committed, previous.or(self.purged).or(self.snapshot))
            && committed > last
        {
            self.wrong.push(format!("entry {committed} is committed, but the metadata log ends at entry {last}"));
        }
    }

    fn apply(&mut self, index: u64, stamp: ImageIndex, records: &[ClusterRecord]) -> bool {
        if stamp != self.image.index {
            return false;
        }
        match replay_records(self.image.clone(), records) {
            Ok(next) => self.image = next,
            Err(error) => self.wrong.push(format!("entry {index}: {error}")),
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use openraft::impls::leader_id_adv::LeaderId;

    use super::*;
    use crate::quorum::types::VoterId;

    /// Found by fuzzing: the sum of the last index there is and one.
    #[test]
    fn nothing_follows_the_last_index_there_is() {
        let row = |index: u64| {
            let leader_id = LeaderId { term: 1, node_id: VoterId { node: 1, directory: 1 } };
            let entry = LogEntry { log_id: LogId { leader_id, index }, payload: EntryPayload::Blank };
            (format::entry_key(index), format::encode_entry(&entry))
        };
        let wrong = |indexes: &[u64]| StoredMetadata::read(&indexes.iter().copied().map(row).collect::<Vec<_>>()).wrong;
        assert_eq!(wrong(&[3, 4, 5]), [""; 0]);
        assert_eq!(wrong(&[3, 5]), ["entry 5 does not follow entry 3"]);
        assert_eq!(wrong(&[u64::MAX, 0]), [format!("entry 0 does not follow entry {}", u64::MAX)]);
    }
}
