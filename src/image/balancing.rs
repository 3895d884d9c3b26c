//! What the controller writes down about its own moves, so that the next controller goes on with them.
//!
//! All of it is kept as settings of brokers whose names are no numbers: no request can name them, and every release
//! keeps them in its snapshots. What grows with the partitions has a resource for each, because a change copies all
//! settings of its resource. Pure.

use crate::ClusterImage;
use crate::record::MetadataRecord;
use crate::settings::ResourceKind;
use ottla_base::ids::{BrokerId, KafkaUuid, PartitionIndex, TopicId};

const STATE: &str = "balancer";
const MOVES: &str = "balancer.moves";
const REMOVED: &str = "balancer.removed";
const VALUE: &str = "value";

/// One fact about the balancer as a whole.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BalancerNote {
    /// Balancing is continuous, or a run is under way.
    On,
    /// A user has cancelled a move.
    Paused,
    /// The brokers that took replicas when [`PartitionNote::Had`] was last forgotten.
    Members,
    /// The brokers that have been down for too long.
    Gone,
}

/// One fact about a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PartitionNote {
    /// Its replicas before its first move, then the brokers that it was moved to.
    Had,
    /// A user has placed it while balancing was on.
    Pinned,
}

/// Why the controller has begun a reassignment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MoveReason {
    /// It takes a replica off a broker that drains or is gone.
    Evacuation,
    /// It keeps a topic even during a drain.
    Drain,
    Balancing,
}

impl BalancerNote {
    pub fn of(self, image: &ClusterImage) -> Option<String> {
        value(image, STATE, self.key())
    }

    /// The record that makes the note so; none if it is so.
    pub fn change(self, image: &ClusterImage, text: Option<String>) -> Option<MetadataRecord> {
        (self.of(image) != text).then(|| record(STATE, self.key(), text))
    }

    fn key(self) -> &'static str {
        ["on", "paused", "members", "gone"][self as usize]
    }
}

impl PartitionNote {
    pub fn of(self, image: &ClusterImage, topic: TopicId, index: PartitionIndex) -> Option<String> {
        value(image, &self.resource(topic, index), VALUE)
    }

    /// Every partition that has this note, with its text. Its topic may have been deleted.
    pub fn all(self, image: &ClusterImage) -> impl Iterator<Item = (TopicId, PartitionIndex, &str)> {
        image.settings.with_prefix(ResourceKind::Broker, self.prefix()).filter_map(move |(name, settings)| {
            let (topic, index) = parse_partition(name.strip_prefix(self.prefix())?)?;
            Some((topic, index, settings.get(VALUE)?.as_str()))
        })
    }

    pub fn record(self, topic: TopicId, index: PartitionIndex, text: Option<String>) -> MetadataRecord {
        record(&self.resource(topic, index), VALUE, text)
    }

    fn resource(self, topic: TopicId, index: PartitionIndex) -> String {
        format!("{}{topic}:{index}", self.prefix())
    }

    fn prefix(self) -> &'static str {
        ["balancer.had.", "balancer.pinned."][self as usize]
    }
}

impl MoveReason {
    const ALL: [MoveReason; 3] = [MoveReason::Evacuation, MoveReason::Drain, MoveReason::Balancing];

    fn word(self) -> &'static str {
        ["evacuation", "drain", "balancing"][self as usize]
    }
}

/// The reassignments that the controller has begun. One that has just ended is still among them.
pub fn own_moves(image: &ClusterImage) -> Vec<(TopicId, PartitionIndex, MoveReason)> {
    let read = |(key, word): (&String, &String)| {
        let (topic, index) = parse_partition(key)?;
        let reason = MoveReason::ALL.into_iter().find(|reason| reason.word() == word);
        Some((topic, index, reason.unwrap_or(MoveReason::Balancing)))
    };
    image.settings.of(ResourceKind::Broker, MOVES).iter().filter_map(read).collect()
}

/// True if the partition is among [`own_moves`].
pub fn is_own_move(image: &ClusterImage, topic: TopicId, index: PartitionIndex) -> bool {
    value(image, MOVES, &format!("{topic}:{index}")).is_some()
}

/// The record that adds a partition to [`own_moves`], or takes it out.
pub fn own_move_record(topic: TopicId, index: PartitionIndex, reason: Option<MoveReason>) -> MetadataRecord {
    record(MOVES, &format!("{topic}:{index}"), reason.map(|reason| reason.word().to_owned()))
}

/// The process that had this id when the broker was unregistered at the end of its drain.
pub fn removed_incarnation(image: &ClusterImage, broker: BrokerId) -> Option<KafkaUuid> {
    KafkaUuid::parse(&value(image, REMOVED, &broker.to_string())?)
}

/// The record that sets [`removed_incarnation`], or deletes it.
pub fn removal_record(broker: BrokerId, incarnation: Option<KafkaUuid>) -> MetadataRecord {
    record(REMOVED, &broker.to_string(), incarnation.map(|id| id.to_string()))
}

/// The ids in a list with commas. What is no id is left out.
pub fn parse_brokers(text: &str) -> impl Iterator<Item = BrokerId> {
    text.split(',').filter_map(|id| id.trim().parse().ok().map(BrokerId))
}

/// The list that [`parse_brokers`] reads.
pub fn join_brokers<'a>(ids: impl IntoIterator<Item = &'a BrokerId>) -> String {
    ids.into_iter().map(BrokerId::to_string).collect::<Vec<_>>().join(",")
}

fn parse_partition(text: &str) -> Option<(TopicId, PartitionIndex)> {
    let (topic, index) = text.split_once(':')?;
    Some((KafkaUuid::parse(topic)?, index.parse().ok()?))
}

fn value(image: &ClusterImage, resource: &str, key: &str) -> Option<String> {
    image.settings.of(ResourceKind::Broker, resource).get(key).cloned()
}

fn record(resource: &str, key: &str, value: Option<String>) -> MetadataRecord {
    MetadataRecord::Config { kind: ResourceKind::Broker, name: resource.to_owned(), key: key.to_owned(), value }
}
