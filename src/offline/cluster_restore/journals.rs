//! Computes the records that reconcile the coordinators' journals with restored logs that end earlier than before.
//!
//! Invariants: no group is left at an offset past the end of its partition, where it would skip the records that are
//! written next. No transactional ID keeps its producer ID, because its open transactions are lost and its epoch may
//! have been bumped since. The same journal yields the same records on every node. Pure.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use ottla_base::ids::{Offset, TopicIdPartition, internal_topics};
use ottla_coordinator::GroupRecord;
use ottla_coordinator::group::record::{OffsetKey, OffsetValue};
use ottla_coordinator::share::{SharePartitionKey, ShareSnapshot, ShareStateRecord};
use ottla_metadata::Topics;

/// The end offset of each restored partition. A partition without an entry ends at 0.
pub(super) type RestoredEnds = BTreeMap<TopicIdPartition, Offset>;

/// A journal's state after replaying the records seen so far.
pub(super) enum JournalState {
    Groups(BTreeMap<OffsetKey, OffsetValue>),
    /// The keys of the transaction state records.
    Transactions(BTreeSet<Bytes>),
    /// The last snapshot, updated with the newest start offset, and the offset after all delivered records.
    Shares(BTreeMap<SharePartitionKey, (ShareSnapshot, Offset)>),
}

impl JournalState {
    /// Returns `None` for a topic that is not a journal.
    pub(super) fn of(topic: &str) -> Option<JournalState> {
        match topic {
            internal_topics::CONSUMER_OFFSETS => Some(JournalState::Groups(BTreeMap::new())),
            internal_topics::TRANSACTION_STATE => Some(JournalState::Transactions(BTreeSet::new())),
            internal_topics::SHARE_GROUP_STATE => Some(JournalState::Shares(BTreeMap::new())),
            _ => None,
        }
    }

    /// Replays the next non-aborted record.
    pub(super) fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), String> {
        match self {
            JournalState::Groups(offsets) => match GroupRecord::decode(key, value)? {
                Some(GroupRecord::Offset(key, Some(value))) => drop(offsets.insert(key, value)),
                Some(GroupRecord::Offset(key, None)) => drop(offsets.remove(&key)),
                _ => {}
            },
            JournalState::Transactions(keys) if value.is_some() => drop(keys.insert(Bytes::copy_from_slice(key))),
            JournalState::Transactions(keys) => drop(keys.remove(key)),
            JournalState::Shares(states) => match ShareStateRecord::decode(key, value)? {
                Some(ShareStateRecord::Snapshot(key, Some(snapshot))) => {
                    let reach =
                        snapshot.batches.iter().map(|it| it.last.saturating_add(1)).fold(snapshot.start, i64::max);
                    states.insert(key, (snapshot, reach));
                }
                Some(ShareStateRecord::Snapshot(key, None)) => drop(states.remove(&key)),
                Some(ShareStateRecord::Update(key, Some(update))) => {
                    if let Some((snapshot, reach)) = states.get_mut(&key) {
                        snapshot.start = snapshot.start.max(update.start);
                        let delivered = update.batches.iter().map(|it| it.last.saturating_add(1));
                        *reach = delivered.fold(snapshot.start.max(*reach), i64::max);
                    }
                }
                _ => {}
            },
        }
        Ok(())
    }

    /// The keys and values to append.
    pub(super) fn corrections(self, topics: &Topics, ends: &RestoredEnds) -> Vec<(Bytes, Option<Bytes>)> {
        let end_of = |id: TopicIdPartition| ends.get(&id).copied().unwrap_or(0);
        let of_group = |(key, value): (OffsetKey, OffsetValue)| {
            let topic = topics.by_name(&key.topic)?.id;
            let offset = end_of(TopicIdPartition { topic, partition: key.partition });
            let is_past = value.offset > offset;
            is_past.then(|| GroupRecord::Offset(key, Some(OffsetValue { offset, leader_epoch: -1, ..value })).encode())
        };
        let of_share = |(key, (last, reach)): (SharePartitionKey, (ShareSnapshot, Offset))| {
            let end = end_of(key.id());
            let snapshot_epoch = last.snapshot_epoch.saturating_add(1);
            let start = last.start.min(end);
            let snapshot = ShareSnapshot { snapshot_epoch, start, batches: Vec::new(), complete_count: 0, ..last };
            (reach > end).then(|| ShareStateRecord::Snapshot(key, Some(snapshot)).encode())
        };
        match self {
            JournalState::Groups(offsets) => offsets.into_iter().filter_map(of_group).collect(),
            JournalState::Transactions(keys) => keys.into_iter().map(|key| (key, None)).collect(),
            JournalState::Shares(states) => states.into_iter().filter_map(of_share).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::ids::KafkaUuid;
    use ottla_coordinator::share::ShareUpdate;

    #[test]
    fn a_share_group_past_the_end_goes_on_at_the_end() {
        let key = |partition| SharePartitionKey { group: "g".into(), topic: KafkaUuid(5), partition };
        let snapshot = |snapshot_epoch, start| ShareSnapshot {
            snapshot_epoch,
            state_epoch: 1,
            leader_epoch: 0,
            start,
            created_ms: 0,
            written_ms: 0,
            batches: Vec::new(),
            complete_count: 0,
        };
        let update =
            |start| ShareUpdate { snapshot_epoch: 3, leader_epoch: 0, start, batches: vec![], complete_count: 0 };
        let mut state = JournalState::of(internal_topics::SHARE_GROUP_STATE).unwrap();
        for (partition, start) in [(0, 10), (1, 11)] {
            let first = ShareStateRecord::Snapshot(key(partition), Some(snapshot(3, 2)));
            for (key, value) in
                [first, ShareStateRecord::Update(key(partition), Some(update(start)))].map(|it| it.encode())
            {
                state.replay(&key, value.as_deref()).unwrap();
            }
        }
        let ends = RestoredEnds::from([(key(0).id(), 10), (key(1).id(), 10)]);
        let expected = ShareStateRecord::Snapshot(key(1), Some(snapshot(4, 10))).encode();
        assert_eq!(state.corrections(&Topics::default(), &ends), [expected]);
    }
}
