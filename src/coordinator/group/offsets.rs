//! The offsets of the groups of one shard: committed offsets, and the pending offsets of open transactions (pure).
//!
//! Invariants: only `replay` and `end_transaction` modify them. Of two commits for a partition, the one with the higher
//! journal offset wins, even if its transaction ends first. A group without offsets has no entry, and a topic without
//! offsets has no entry in its group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::group::pace::OffsetRate;
use crate::group::record::{GroupRecord, OffsetKey, OffsetValue};
use ottla_base::ids::{LeaderEpoch, Offset, PartitionIndex, ProducerId, TopicId, TopicName, WallMillis};

/// An offset that a group committed, maybe in a transaction that is still open.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Committed {
    /// The next offset to consume.
    pub offset: Offset,
    /// Leader epoch of the last record consumed; -1 if the client did not provide one.
    pub leader_epoch: LeaderEpoch,
    pub metadata: Arc<str>,
    pub commit_ms: WallMillis,
    /// The expiry time that the request specified. If there is none, the group's expiry rule applies.
    pub expire_ms: Option<WallMillis>,
    /// The id of the topic that the commit was made for; zero if it was not known.
    pub topic_id: TopicId,
    /// The journal offset of the commit record.
    pub record_offset: Offset,
}

impl Committed {
    /// False if the commit was made for an earlier, since deleted topic with the same name. An unknown id (zero) on
    /// either side counts as a match.
    pub fn is_for(&self, topic_id: TopicId) -> bool {
        topic_id.is_zero() || self.topic_id.is_zero() || self.topic_id == topic_id
    }
}

/// The rule by which a group's offsets expire (KIP-211). A group that matches none of the variants keeps all of its
/// offsets.
#[derive(Clone, Copy, Debug)]
pub enum Expiry<'a> {
    /// A group with a protocol type and no members: counted from the time it became empty, or from each commit if that
    /// time is not known.
    Empty { since_ms: Option<WallMillis> },
    /// A stable group of consumers: counted from the commit, for topics none of them subscribes to.
    Subscribed { topics: &'a BTreeSet<TopicName> },
    /// A group without protocol type, which only stores offsets: counted from the commit.
    Simple,
}

/// What expired in one group.
#[derive(Debug)]
pub struct Expired {
    /// One tombstone per offset.
    pub tombstones: Vec<GroupRecord>,
    /// True if no offsets remain once the tombstones are appended. An empty group then gets its own tombstone.
    pub all: bool,
}

/// The committed and pending offsets of one partition in one group. There is always at least one.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
struct PartitionOffsets {
    committed: Option<Committed>,
    /// Offsets committed in open transactions, by producer.
    pending: BTreeMap<ProducerId, Committed>,
    /// Derived from the commits in the journal, and never used in a decision. Boxed, because a map node reserves space
    /// for eleven partitions, however few a topic has.
    pace: Option<Box<OffsetRate>>,
}

impl PartitionOffsets {
    fn commit(&mut self, next: Committed) {
        let first = || Box::new(OffsetRate::new(next.commit_ms, next.offset));
        self.pace.get_or_insert_with(first).note(next.commit_ms, next.offset);
        self.committed = Some(next);
    }

    fn is_empty(&self) -> bool {
        self.committed.is_none() && self.pending.is_empty()
    }
}

type OffsetsByPartition = BTreeMap<PartitionIndex, PartitionOffsets>;
type OffsetsByTopic = BTreeMap<TopicName, OffsetsByPartition>;

/// Offsets by group, topic and partition.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Offsets {
    groups: BTreeMap<Arc<str>, OffsetsByTopic>,
    /// The partitions with a pending offset of each open transaction.
    transactions: BTreeMap<ProducerId, BTreeSet<OffsetKey>>,
    bytes: usize,
}

/// The memory used by an offset, excluding its metadata. The nodes of a map are at least half full.
pub const OFFSET_BYTES: usize = 2 * size_of::<PartitionOffsets>() + size_of::<OffsetRate>() + 32;
/// The first node of a map reserves space for eleven entries; one more covers its header.
const NODE_ENTRIES: usize = 12;

impl Offsets {
    /// The memory used by the offsets.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The memory used by one offset and by the group and topic entries that contain it.
    fn bytes_at(&self, key: &OffsetKey) -> usize {
        let Some(topics) = self.groups.get(&key.group) else { return 0 };
        let of_pending = |it: &Committed| NODE_ENTRIES * size_of::<Committed>() + it.metadata.len();
        let of_partition = |it: &PartitionOffsets| {
            let metadata = it.committed.as_ref().map_or(0, |it| it.metadata.len());
            OFFSET_BYTES + metadata + it.pending.values().map(of_pending).sum::<usize>()
        };
        let of_topic = |partitions: &OffsetsByPartition| {
            let own = NODE_ENTRIES * size_of::<PartitionOffsets>() + key.topic.len();
            own + partitions.get(&key.partition).map_or(0, of_partition)
        };
        let own = NODE_ENTRIES * size_of::<(TopicName, OffsetsByPartition)>() + key.group.len();
        own + topics.get(&key.topic).map_or(0, of_topic)
    }

    /// Applies a change to the offsets of one key, and updates the memory accounting.
    fn with_accounting(&mut self, key: &OffsetKey, change: impl FnOnce(&mut Offsets)) {
        self.bytes -= self.bytes_at(key);
        change(self);
        self.bytes += self.bytes_at(key);
    }

    /// Applies the offset record at `record_offset`. An offset that is part of a `transaction` is pending until the
    /// transaction ends. A record without a value deletes the offset, including all pending ones.
    pub fn replay(
        &mut self,
        record_offset: Offset,
        key: OffsetKey,
        value: Option<OffsetValue>,
        transaction: Option<ProducerId>,
    ) {
        let Some(value) = value else { return self.with_accounting(&key, |offsets| offsets.remove(&key)) };
        let OffsetValue { offset, leader_epoch, metadata, commit_ms, expire_ms, topic_id } = value;
        let next = Committed { offset, leader_epoch, metadata, commit_ms, expire_ms, topic_id, record_offset };
        if let Some(producer) = transaction {
            self.transactions.entry(producer).or_default().insert(key.clone());
        }
        self.with_accounting(&key, |all| {
            let partitions = all.groups.entry(key.group.clone()).or_default().entry(key.topic.clone()).or_default();
            let offsets = partitions.entry(key.partition).or_default();
            match transaction {
                None => offsets.commit(next),
                Some(producer) => drop(offsets.pending.insert(producer, next)),
            }
        });
    }

    /// Ends the transaction of `producer`: its offsets are committed or dropped. Returns the groups that have no offset
    /// left.
    pub fn end_transaction(&mut self, producer: ProducerId, committed: bool) -> Vec<Arc<str>> {
        let mut emptied = Vec::new();
        for key in self.transactions.remove(&producer).unwrap_or_default() {
            let had_offsets = self.has_group(&key.group);
            self.with_accounting(&key, |offsets| offsets.end_pending(&key, producer, committed));
            if had_offsets && !self.has_group(&key.group) {
                emptied.push(key.group);
            }
        }
        emptied
    }

    fn end_pending(&mut self, key: &OffsetKey, producer: ProducerId, committed: bool) {
        let Some(offsets) = self.partition_mut(key) else { return };
        let Some(pending) = offsets.pending.remove(&producer) else { return };
        if offsets.pending.is_empty() {
            // An emptied map keeps its node allocated, so replace it.
            offsets.pending = BTreeMap::new();
        }
        let is_newer = offsets.committed.as_ref().is_none_or(|at| at.record_offset < pending.record_offset);
        if committed && is_newer {
            offsets.commit(pending);
        }
        if offsets.is_empty() {
            self.remove(key);
        }
    }

    fn partition_mut(&mut self, key: &OffsetKey) -> Option<&mut PartitionOffsets> {
        self.groups.get_mut(&key.group)?.get_mut(&key.topic)?.get_mut(&key.partition)
    }

    fn remove(&mut self, key: &OffsetKey) {
        let Some(topics) = self.groups.get_mut(&key.group) else { return };
        let Some(partitions) = topics.get_mut(&key.topic) else { return };
        let removed = partitions.remove(&key.partition).unwrap_or_default();
        if partitions.is_empty() {
            topics.remove(&key.topic);
        }
        if topics.is_empty() {
            self.groups.remove(&key.group);
        }
        for producer in removed.pending.keys() {
            if let Some(keys) = self.transactions.get_mut(producer) {
                keys.remove(key);
            }
        }
    }

    fn partition(&self, group: &str, topic: &str, partition: PartitionIndex) -> Option<&PartitionOffsets> {
        self.groups.get(group)?.get(topic)?.get(&partition)
    }

    pub fn of_partition(&self, group: &str, topic: &str, partition: PartitionIndex) -> Option<&Committed> {
        self.partition(group, topic, partition)?.committed.as_ref()
    }

    /// How the committed offset of a partition has moved in recent commits.
    pub fn pace(&self, group: &str, topic: &str, partition: PartitionIndex) -> Option<OffsetRate> {
        self.partition(group, topic, partition)?.pace.as_deref().copied()
    }

    /// The topics in which a group has an offset, committed or pending.
    pub fn topics_of<'a>(&'a self, group: &str) -> impl Iterator<Item = &'a TopicName> + use<'a> {
        self.groups.get(group).into_iter().flat_map(BTreeMap::keys)
    }

    /// The committed offsets of a group in one topic, with the rates at which they advance.
    pub fn with_rates<'a>(
        &'a self,
        group: &str,
        topic: &str,
    ) -> impl Iterator<Item = (PartitionIndex, &'a Committed, Option<OffsetRate>)> + use<'a> {
        let partitions = self.groups.get(group).and_then(|topics| topics.get(topic)).into_iter().flatten();
        partitions.filter_map(|(index, it)| Some((*index, it.committed.as_ref()?, it.pace.as_deref().copied())))
    }

    /// True if the partition has an offset, committed or pending.
    pub fn has_partition(&self, group: &str, topic: &str, partition: PartitionIndex) -> bool {
        self.partition(group, topic, partition).is_some()
    }

    /// True if an open transaction may still change the committed offset of the partition.
    pub fn is_unstable(&self, group: &str, topic: &str, partition: PartitionIndex) -> bool {
        self.partition(group, topic, partition).is_some_and(|offsets| !offsets.pending.is_empty())
    }

    /// Every committed offset of a group, by topic and partition.
    pub fn of_group<'a>(
        &'a self,
        group: &str,
    ) -> impl Iterator<Item = (&'a TopicName, PartitionIndex, &'a Committed)> + use<'a> {
        let offsets = self.groups.get(group).into_iter().flat_map(partitions_of);
        offsets.filter_map(|(topic, partition, offsets)| Some((topic, partition, offsets.committed.as_ref()?)))
    }

    /// True if the group has an offset, committed or pending.
    pub fn has_group(&self, group: &str) -> bool {
        self.groups.contains_key(group)
    }

    /// What has expired in `group` at `now`, with offsets kept for `retention_ms` (`offsets.retention.minutes`). An
    /// offset that an open transaction may change does not expire.
    pub fn expired(&self, group: &str, rule: Expiry<'_>, now: WallMillis, retention_ms: i64) -> Expired {
        let Some((group, topics)) = self.groups.get_key_value(group) else {
            return Expired { tombstones: Vec::new(), all: true };
        };
        let mut all = true;
        let mut tombstones = Vec::new();
        for (topic, partition, offsets) in partitions_of(topics) {
            let is_expired = |committed| is_expired(topic, committed, rule, now, retention_ms);
            if offsets.pending.is_empty() && offsets.committed.as_ref().is_some_and(is_expired) {
                tombstones.push(GroupRecord::offset_tombstone(group, topic, partition));
            } else {
                all = false;
            }
        }
        Expired { tombstones, all }
    }

    /// Tombstones for all offsets of a group, used by DeleteGroups.
    pub fn tombstones_of_group(&self, group: &str) -> Vec<GroupRecord> {
        let Some((group, topics)) = self.groups.get_key_value(group) else { return Vec::new() };
        let tombstone = |(topic, partition, _)| GroupRecord::offset_tombstone(group, topic, partition);
        partitions_of(topics).map(tombstone).collect()
    }

    /// Tombstones for the offsets of a deleted topic in every group. Commits for a later topic with the same name are
    /// kept.
    pub fn tombstones_of_topic(&self, topic: &str, topic_id: TopicId) -> Vec<GroupRecord> {
        let mut tombstones = Vec::new();
        for (group, topics) in &self.groups {
            let Some((topic, partitions)) = topics.get_key_value(topic) else { continue };
            for (partition, offsets) in partitions {
                if offsets.committed.iter().chain(offsets.pending.values()).all(|offset| offset.is_for(topic_id)) {
                    tombstones.push(GroupRecord::offset_tombstone(group, topic, *partition));
                }
            }
        }
        tombstones
    }
}

fn partitions_of(topics: &OffsetsByTopic) -> impl Iterator<Item = (&TopicName, PartitionIndex, &PartitionOffsets)> {
    topics
        .iter()
        .flat_map(|(topic, partitions)| partitions.iter().map(move |(index, offsets)| (topic, *index, offsets)))
}

fn is_expired(topic: &TopicName, committed: &Committed, rule: Expiry<'_>, now: WallMillis, retention_ms: i64) -> bool {
    let since_ms = match rule {
        Expiry::Empty { since_ms } => since_ms.unwrap_or(committed.commit_ms),
        Expiry::Subscribed { topics } if topics.contains(topic) => return false,
        Expiry::Subscribed { .. } | Expiry::Simple => committed.commit_ms,
    };
    match committed.expire_ms {
        Some(expire_ms) => now >= expire_ms,
        // Saturating, because timestamps in the journal are untrusted, like any other data on disk.
        None => now.saturating_sub(since_ms) >= retention_ms,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::ids::KafkaUuid;

    fn key(group: &str, topic: &str, partition: PartitionIndex) -> OffsetKey {
        OffsetKey { group: group.into(), topic: topic.into(), partition }
    }

    fn value(offset: Offset, commit_ms: WallMillis) -> OffsetValue {
        let metadata = "".into();
        let topic_id = KafkaUuid::ZERO;
        OffsetValue { offset, leader_epoch: -1, metadata, commit_ms, expire_ms: None, topic_id }
    }

    fn sample() -> Offsets {
        let mut offsets = Offsets::default();
        offsets.replay(0, key("a", "t", 0), Some(value(10, 100)), None);
        offsets.replay(1, key("a", "t", 1), Some(value(11, 200)), None);
        offsets.replay(2, key("a", "u", 0), Some(value(12, 300)), None);
        offsets.replay(3, key("b", "t", 0), Some(value(13, 400)), None);
        offsets
    }

    fn forget(offsets: &mut Offsets, tombstones: Vec<GroupRecord>) {
        for (record_offset, record) in (100..).zip(tombstones) {
            let GroupRecord::Offset(key, None) = record else { panic!("not an offset tombstone: {record:?}") };
            offsets.replay(record_offset, key, None, None);
        }
    }

    fn view(offsets: &Offsets) -> Vec<String> {
        let show = |group: &Arc<str>| {
            let of_group = offsets.of_group(group);
            of_group.map(|(topic, index, at)| format!("{group} {topic}-{index} {}", at.offset)).collect::<Vec<_>>()
        };
        offsets.groups.keys().flat_map(show).collect()
    }

    #[test]
    fn the_memory_of_offsets_is_counted_until_they_are_gone() {
        let mut offsets = sample();
        let before = offsets.bytes();
        offsets.replay(4, key("a", "t", 0), Some(OffsetValue { metadata: "12345".into(), ..value(20, 0) }), None);
        assert_eq!(offsets.bytes(), before + 5);
        offsets.replay(5, key("c", "t", 0), Some(value(21, 0)), Some(7));
        offsets.replay(6, key("a", "t", 1), Some(value(21, 0)), Some(7));
        assert!(offsets.bytes() > before + 2 * OFFSET_BYTES);
        offsets.end_transaction(7, false);
        assert_eq!(offsets.bytes(), before + 5);
        let tombstones = ["a", "b"].map(|group| offsets.tombstones_of_group(group)).concat();
        forget(&mut offsets, tombstones);
        assert_eq!(offsets, Offsets::default());
    }

    #[test]
    fn commits_and_tombstones_are_replayed() {
        let mut offsets = sample();
        assert_eq!(view(&offsets), ["a t-0 10", "a t-1 11", "a u-0 12", "b t-0 13"]);
        assert_eq!(offsets.of_partition("a", "t", 1).map(|at| (at.offset, at.record_offset)), Some((11, 1)));
        assert_eq!(offsets.of_partition("a", "t", 2), None);
        assert_eq!(offsets.of_group("a").map(|(_, _, at)| at.offset).collect::<Vec<_>>(), [10, 11, 12]);
        assert_eq!(offsets.of_group("c").count(), 0);

        offsets.replay(4, key("a", "t", 0), Some(value(20, 500)), None);
        offsets.replay(5, key("b", "t", 0), None, None);
        offsets.replay(6, key("b", "t", 0), None, None);
        assert_eq!(view(&offsets), ["a t-0 20", "a t-1 11", "a u-0 12"]);
        assert!(!offsets.has_group("b"), "a group without offsets has no entry");
    }

    #[test]
    fn offsets_of_a_transaction_are_pending_until_it_ends() {
        let mut offsets = sample();
        offsets.replay(4, key("a", "t", 0), Some(value(20, 0)), Some(7));
        offsets.replay(5, key("c", "t", 0), Some(value(21, 0)), Some(7));
        offsets.replay(6, key("c", "t", 0), Some(value(22, 0)), Some(8));
        assert_eq!(view(&offsets), ["a t-0 10", "a t-1 11", "a u-0 12", "b t-0 13"]);
        assert!(offsets.is_unstable("a", "t", 0) && !offsets.is_unstable("a", "t", 1));
        assert!(offsets.has_group("c") && offsets.has_partition("c", "t", 0));
        assert_eq!(offsets.tombstones_of_group("c").len(), 1, "a group is deleted with its pending offsets");
        assert_eq!(offsets.tombstones_of_topic("t", KafkaUuid(1)).len(), 4);
        assert_eq!(offsets.expired("a", Expiry::Simple, i64::MAX, 500).tombstones.len(), 2, "not the unstable one");

        assert!(offsets.end_transaction(7, true).is_empty());
        assert_eq!(view(&offsets), ["a t-0 20", "a t-1 11", "a u-0 12", "b t-0 13", "c t-0 21"]);
        assert!(!offsets.is_unstable("a", "t", 0) && offsets.is_unstable("c", "t", 0));
        assert!(offsets.end_transaction(8, false).is_empty());
        assert!(offsets.end_transaction(8, true).is_empty(), "a marker may be repeated");
        assert_eq!(view(&offsets).last().map(String::as_str), Some("c t-0 21"));

        offsets.replay(9, key("d", "t", 0), Some(value(23, 0)), Some(9));
        assert_eq!(offsets.end_transaction(9, false), ["d".into()]);
        assert!(!offsets.has_group("d"));
    }

    #[test]
    fn the_later_record_counts_whichever_transaction_ends_first() {
        let mut offsets = sample();
        offsets.replay(7, key("a", "t", 0), Some(value(70, 0)), Some(7));
        offsets.replay(8, key("a", "t", 0), Some(value(80, 0)), Some(8));
        offsets.end_transaction(8, true);
        offsets.end_transaction(7, true);
        assert_eq!(offsets.of_partition("a", "t", 0).map(|at| at.offset), Some(80));

        offsets.replay(9, key("a", "t", 0), Some(value(90, 0)), Some(9));
        offsets.replay(10, key("a", "t", 0), None, None);
        offsets.end_transaction(9, true);
        assert_eq!(offsets.of_partition("a", "t", 0), None, "deleted with the committed offset");
    }

    #[test]
    fn an_empty_group_expires_from_the_time_it_became_empty() {
        let offsets = sample();
        let rule = Expiry::Empty { since_ms: Some(1000) };
        let expired = offsets.expired("a", rule, 1499, 500);
        assert!(expired.tombstones.is_empty() && !expired.all);
        let expired = offsets.expired("a", rule, 1500, 500);
        assert!(expired.tombstones.len() == 3 && expired.all);

        let unknown = offsets.expired("a", Expiry::Empty { since_ms: None }, 700, 500);
        assert_eq!(unknown.tombstones.len(), 2);
        assert!(!unknown.all);
        assert!(offsets.expired("nobody", rule, 0, 500).all);
    }

    #[test]
    fn a_stable_group_keeps_what_it_subscribes_to() {
        let mut offsets = sample();
        let topics: BTreeSet<TopicName> = BTreeSet::from(["t".into()]);
        let expired = offsets.expired("a", Expiry::Subscribed { topics: &topics }, i64::MAX, 500);
        assert_eq!(expired.tombstones, [GroupRecord::offset_tombstone(&"a".into(), &"u".into(), 0)]);
        assert!(!expired.all);
        forget(&mut offsets, expired.tombstones);
        assert_eq!(view(&offsets), ["a t-0 10", "a t-1 11", "b t-0 13"]);
    }

    #[test]
    fn a_simple_group_expires_from_each_commit_unless_the_commit_said_when() {
        let mut offsets = sample();
        offsets.replay(4, key("a", "t", 0), Some(OffsetValue { expire_ms: Some(9000), ..value(1, 0) }), None);
        let expired = offsets.expired("a", Expiry::Simple, 750, 500);
        assert_eq!(expired.tombstones, [GroupRecord::offset_tombstone(&"a".into(), &"t".into(), 1)]);
        assert_eq!(offsets.expired("a", Expiry::Simple, 9000, 500).tombstones.len(), 3);
    }

    #[test]
    fn groups_and_topics_are_forgotten_whole() {
        let mut offsets = sample();
        let old = KafkaUuid(1);
        let new = KafkaUuid(2);
        offsets.replay(4, key("b", "t", 1), Some(OffsetValue { topic_id: new, ..value(1, 0) }), None);
        assert_eq!(offsets.tombstones_of_topic("t", old).len(), 3, "the new topic's offset stays");
        assert_eq!(offsets.tombstones_of_topic("t", new).len(), 4);
        assert!(offsets.tombstones_of_group("nobody").is_empty());

        let tombstones = offsets.tombstones_of_group("a");
        forget(&mut offsets, tombstones);
        assert_eq!(view(&offsets), ["b t-0 13", "b t-1 1"]);
    }
}
