//! Topics: their names, ids and partitions, and which ids were deleted lately.
//!
//! Invariants: a topic's partitions are numbered from 0 without gaps; `names` and `by_name` hold the same topics. Pure.

use std::sync::Arc;

use imbl::ordmap::DiffItem;
use imbl::{OrdMap, OrdSet, Vector};

use crate::partitions::{PartitionChange, PartitionRegistration};
use ottla_base::ids::{LeaderEpoch, PartitionIndex, TopicId, TopicName};

/// How many of the most recently deleted topic IDs are remembered. A broker that was down during more deletions than
/// this keeps the logs of the older topics and reports them.
pub const DELETED_MAX: usize = 10_000;

/// A topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Topic {
    pub id: TopicId,
    pub name: TopicName,
    /// By partition index.
    pub partitions: Vec<PartitionRegistration>,
}

impl Topic {
    /// The partition with this index.
    pub fn partition(&self, index: PartitionIndex) -> Option<&PartitionRegistration> {
        self.partitions.get(usize::try_from(index).ok()?)
    }
}

/// How topics differ from those of an earlier image.
#[derive(Default, Debug)]
pub struct TopicChanges {
    /// New topics, and those of which a partition is different, as they are now.
    pub changed: Vec<Arc<Topic>>,
    /// Deleted topics, as they were. A topic that was deleted and created again is in both lists.
    pub gone: Vec<Arc<Topic>>,
}

/// Every topic of the cluster.
#[derive(Clone, PartialEq, Default, Debug)]
pub struct Topics {
    by_name: OrdMap<TopicName, Arc<Topic>>,
    names: OrdMap<TopicId, TopicName>,
    /// Names that contain `.` or `_`, keyed by the form in which they would collide in metrics.
    colliding_names: OrdMap<TopicName, OrdSet<TopicName>>,
    partitions: usize,
    /// The most recent deletions, oldest first. An entry is proof that the topic's logs may be deleted.
    deletions: Vector<TopicId>,
    /// The names of the topics in `deletions`. A topic that an older release wrote into a snapshot is named `deleted`.
    deleted: OrdMap<TopicId, TopicName>,
}

impl Topics {
    pub fn by_name(&self, name: &str) -> Option<&Arc<Topic>> {
        self.by_name.get(name)
    }

    pub fn by_id(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.by_name.get(self.names.get(&id)?)
    }

    /// True if the metadata log says that this topic was deleted. False for one that it never had, and for one that was
    /// deleted more than `DELETED_MAX` deletions ago.
    pub fn was_deleted(&self, id: TopicId) -> bool {
        self.deleted.contains_key(&id)
    }

    /// Every topic, in the order of names.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.by_name.values()
    }

    /// How this differs from an earlier image. The time grows with the differences, not with the topics.
    pub fn changes_since(&self, before: &Topics) -> TopicChanges {
        let mut changes = TopicChanges::default();
        for change in before.by_name.diff(&self.by_name) {
            match change {
                DiffItem::Add(_, topic) => changes.changed.push(topic.clone()),
                DiffItem::Remove(_, topic) => changes.gone.push(topic.clone()),
                DiffItem::Update { old: (_, old), new: (_, new) } => {
                    if old.id != new.id {
                        changes.gone.push(old.clone());
                    }
                    changes.changed.push(new.clone());
                }
            }
        }
        changes
    }

    pub fn len(&self) -> usize {
        self.by_name.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    /// Partitions of all topics together.
    pub fn partition_count(&self) -> usize {
        self.partitions
    }

    /// An existing topic whose metric names would collide with those of a topic `name`, because metrics do not
    /// distinguish `.` from `_`.
    pub fn lookalike(&self, name: &str) -> Option<&TopicName> {
        self.colliding_names.get(collision_key(name)?.as_str())?.get_min()
    }

    pub(super) fn add(&mut self, id: TopicId, name: &str) -> Result<(), String> {
        if self.by_name.contains_key(name) || self.names.contains_key(&id) {
            return Err(format!("topic {name} with ID {id} already exists"));
        }
        let name: TopicName = name.into();
        let topic = Arc::new(Topic { id, name: name.clone(), partitions: Vec::new() });
        self.by_name.insert(name.clone(), topic);
        self.names.insert(id, name.clone());
        if let Some(form) = collision_key(&name) {
            self.colliding_names.entry(form.into()).or_default().insert(name);
        }
        Ok(())
    }

    /// Removes a topic and returns its name.
    pub(super) fn remove(&mut self, id: TopicId) -> Result<TopicName, String> {
        let topic = self.names.remove(&id).and_then(|name| self.by_name.remove(&name)).ok_or_else(|| unknown(id))?;
        self.partitions -= topic.partitions.len();
        if let Some(form) = collision_key(&topic.name)
            && let Some(group) = self.colliding_names.get_mut(form.as_str())
        {
            group.remove(&topic.name);
            if group.is_empty() {
                self.colliding_names.remove(form.as_str());
            }
        }
        self.deletions.push_back(id);
        self.deleted.insert(id, topic.name.clone());
        if self.deletions.len() > DELETED_MAX
            && let Some(oldest) = self.deletions.pop_front()
        {
            self.deleted.remove(&oldest);
        }
        Ok(topic.name.clone())
    }

    pub(super) fn add_partition(
        &mut self,
        id: TopicId,
        index: PartitionIndex,
        partition: PartitionRegistration,
    ) -> Result<(), String> {
        let topic = self.topic_mut(id)?;
        if usize::try_from(index) != Ok(topic.partitions.len()) {
            return Err(format!(
                "cannot add partition {index} to {}: partition numbers must be consecutive",
                topic.name
            ));
        }
        topic.partitions.push(partition);
        self.partitions += 1;
        Ok(())
    }

    pub(super) fn change_partition(
        &mut self,
        id: TopicId,
        index: PartitionIndex,
        change: &PartitionChange,
    ) -> Result<(), String> {
        self.partition_mut(id, index)?.apply(change);
        Ok(())
    }

    /// Starts a new leader epoch, `epoch` or higher, as a series of changes that each name the same leader would.
    pub(super) fn jump_epoch(&mut self, id: TopicId, index: PartitionIndex, epoch: LeaderEpoch) -> Result<(), String> {
        let partition = self.partition_mut(id, index)?;
        partition.apply(&PartitionChange { leader: Some(partition.leader), ..PartitionChange::default() });
        let skipped = epoch.saturating_sub(partition.leader_epoch).max(0);
        partition.leader_epoch += skipped;
        partition.partition_epoch = partition.partition_epoch.saturating_add(skipped);
        Ok(())
    }

    /// Clears the eligible leader replicas of one topic, or of all. They are kept where the ISR is empty: such a
    /// partition has no leader, so nothing was committed without them, and no other replica is known to have
    /// everything.
    pub(super) fn clear_elr(&mut self, topic: Option<TopicId>) -> Result<(), String> {
        let has_some = |partition: &PartitionRegistration| !partition.isr.is_empty() && !partition.elr.is_empty();
        let of_all = || self.iter().filter(|topic| topic.partitions.iter().any(has_some)).map(|topic| topic.id);
        let ids: Vec<TopicId> = topic.map_or_else(|| of_all().collect(), |id| vec![id]);
        let cleared = PartitionChange { elr: Some(Vec::new()), ..PartitionChange::default() };
        for id in ids {
            for partition in self.topic_mut(id)?.partitions.iter_mut().filter(|partition| has_some(partition)) {
                partition.apply(&cleared);
            }
        }
        Ok(())
    }

    fn partition_mut(&mut self, id: TopicId, index: PartitionIndex) -> Result<&mut PartitionRegistration, String> {
        let topic = self.topic_mut(id)?;
        let partition = usize::try_from(index).ok().and_then(|index| topic.partitions.get_mut(index));
        partition.ok_or_else(|| format!("partition {index} of topic ID {id} does not exist"))
    }

    fn topic_mut(&mut self, id: TopicId) -> Result<&mut Topic, String> {
        let topic = self.names.get(&id).and_then(|name| self.by_name.get_mut(name));
        topic.map(Arc::make_mut).ok_or_else(|| unknown(id))
    }

    /// The ids of the newest deletions, oldest first.
    pub fn deletions(&self) -> impl Iterator<Item = TopicId> {
        self.deletions.iter().copied()
    }
}

/// The ids and names of the newest deletions, oldest first.
pub fn deleted_names(topics: &Topics) -> impl Iterator<Item = (TopicId, &str)> {
    topics.deletions().filter_map(|id| Some((id, &**topics.deleted.get(&id)?)))
}

/// The ids that the name `name` had before the topic `id` got it.
pub fn previous_ids(topics: &Topics, name: &str, id: TopicId) -> Vec<TopicId> {
    let earlier = deleted_names(topics).take_while(|(deleted, _)| *deleted != id);
    earlier.filter(|(_, old)| *old == name).map(|(id, _)| id).collect()
}

fn unknown(id: TopicId) -> String {
    format!("topic ID {id} does not exist")
}

/// The form that names with `.` and `_` share in metrics; `None` if the name has neither.
fn collision_key(name: &str) -> Option<String> {
    name.contains(['.', '_']).then(|| name.replace('.', "_"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use ottla_base::ids::KafkaUuid;

    #[test]
    fn topics_come_in_the_order_of_names() {
        let mut topics = Topics::default();
        for (id, name) in [(1, "c"), (2, "a"), (3, "b.x")] {
            topics.add(KafkaUuid(id), name).unwrap();
            topics.add_partition(KafkaUuid(id), 0, PartitionRegistration::default()).unwrap();
        }
        assert_eq!(topics.iter().map(|topic| &*topic.name).collect::<Vec<_>>(), ["a", "b.x", "c"]);
        assert_eq!(topics.lookalike("b_x").map(|name| &**name), Some("b.x"));
        assert_eq!((topics.len(), topics.partition_count()), (3, 3));
        topics.remove(KafkaUuid(3)).unwrap();
        assert_eq!((topics.len(), topics.partition_count()), (2, 2));
        assert!(topics.colliding_names.is_empty());
    }

    #[test]
    fn changes_are_told_topic_by_topic() {
        let mut before = Topics::default();
        for (id, name) in [(1, "stays"), (2, "goes"), (3, "grows"), (4, "again")] {
            before.add(KafkaUuid(id), name).unwrap();
        }
        let mut after = before.clone();
        assert!(after.changes_since(&before).changed.is_empty());
        for id in [2, 4] {
            after.remove(KafkaUuid(id)).unwrap();
        }
        after.add_partition(KafkaUuid(3), 0, PartitionRegistration::default()).unwrap();
        after.add(KafkaUuid(5), "again").unwrap();
        after.add(KafkaUuid(6), "comes").unwrap();
        let ids = |topics: Vec<Arc<Topic>>| topics.iter().map(|topic| topic.id.0).collect::<BTreeSet<_>>();
        let TopicChanges { changed, gone } = after.changes_since(&before);
        assert_eq!((ids(changed), ids(gone)), (BTreeSet::from([3, 5, 6]), BTreeSet::from([2, 4])));
    }

    #[test]
    fn a_change_of_any_one_of_many_topics_is_told() {
        let mut before = Topics::default();
        (1..=500).for_each(|id| before.add(KafkaUuid(id), &format!("topic-{id}")).unwrap());
        for id in (1..=500).map(KafkaUuid) {
            let mut grown = before.clone();
            let mut shrunk = before.clone();
            grown.add_partition(id, 0, PartitionRegistration::default()).unwrap();
            shrunk.remove(id).unwrap();
            let changed = grown.changes_since(&before).changed;
            let gone = shrunk.changes_since(&before).gone;
            assert_eq!(changed.iter().chain(&gone).map(|topic| topic.id).collect::<Vec<_>>(), [id, id]);
            assert!(grown.by_name != before.by_name);
        }
    }

    #[test]
    fn what_does_not_fit_is_not_replayed() {
        let mut topics = Topics::default();
        let id = KafkaUuid(1);
        assert!(topics.remove(id).is_err());
        assert!(topics.add_partition(id, 0, PartitionRegistration::default()).is_err());
        topics.add(id, "a").unwrap();
        assert!(topics.add(id, "b").is_err(), "the id is taken");
        assert!(topics.add(KafkaUuid(2), "a").is_err(), "the name is taken");
        assert!(topics.add_partition(id, 1, PartitionRegistration::default()).is_err(), "there is no partition 0");
        assert!(topics.change_partition(id, 0, &PartitionChange::default()).is_err());
        assert!(topics.change_partition(id, -1, &PartitionChange::default()).is_err());
    }
}
