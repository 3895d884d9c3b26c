//! The state that the controller persists about its own reassignments, so that the next controller can continue them.
//!
//! All of it is stored as settings of brokers with non-numeric names: no request can refer to them, and every release
//! keeps them in its snapshots. State that grows with the number of partitions has one resource per partition, because
//! a change copies all settings of its resource. Pure.

use crate::ClusterImage;
use crate::record::MetadataRecord;
use crate::settings::ResourceKind;
use ottla_base::ids::{BrokerId, KafkaUuid, PartitionIndex, TopicId};

const STATE: &str = "balancer";
const MOVES: &str = "balancer.moves";
const REMOVED: &str = "balancer.removed";
const VALUE: &str = "value";

/// One item of the balancer's global state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BalancerNote {
    /// Continuous balancing is enabled, or a run is in progress.
    On,
    /// A user has cancelled a move.
    Paused,
    /// The brokers that accepted replicas when [`PartitionNote::Had`] was last cleared.
    Members,
    /// The brokers that have been down for too long.
    Gone,
}

/// One item of a partition's balancing state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PartitionNote {
    /// The partition's replicas before its first move, followed by the brokers that it was moved to.
    Had,
    /// A user reassigned the partition while balancing was enabled.
    Pinned,
}

/// Why the controller has begun a reassignment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MoveReason {
    /// The move takes a replica off a broker that is draining or permanently lost.
    Evacuation,
    /// It keeps a topic even during a drain.
    Drain,
    Balancing,
}

impl BalancerNote {
    pub fn of(self, image: &ClusterImage) -> Option<String> {
        value(image, STATE, self.key())
    }

    /// The record that sets the note to `text`; `None` if it already has that value.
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

/// The reassignments that the controller has started, including any that have just ended.
pub fn balancer_moves(image: &ClusterImage) -> Vec<(TopicId, PartitionIndex, MoveReason)> {
    let read = |(key, word): (&String, &String)| {
        let (topic, index) = parse_partition(key)?;
        let reason = MoveReason::ALL.into_iter().find(|reason| reason.word() == word);
        Some((topic, index, reason.unwrap_or(MoveReason::Balancing)))
    };
    image.settings.of(ResourceKind::Broker, MOVES).iter().filter_map(read).collect()
}

/// True if the partition is among [`balancer_moves`].
pub fn is_balancer_move(image: &ClusterImage, topic: TopicId, index: PartitionIndex) -> bool {
    value(image, MOVES, &format!("{topic}:{index}")).is_some()
}

/// The record that adds a partition to [`balancer_moves`], or removes it.
pub fn balancer_move_record(topic: TopicId, index: PartitionIndex, reason: Option<MoveReason>) -> MetadataRecord {
    record(MOVES, &format!("{topic}:{index}"), reason.map(|reason| reason.word().to_owned()))
}

/// The incarnation that had this broker ID when the broker was unregistered at the end of its drain.
pub fn removed_incarnation(image: &ClusterImage, broker: BrokerId) -> Option<KafkaUuid> {
    KafkaUuid::parse(&value(image, REMOVED, &broker.to_string())?)
}

/// The record that sets [`removed_incarnation`], or deletes it.
pub fn removal_record(broker: BrokerId, incarnation: Option<KafkaUuid>) -> MetadataRecord {
    record(REMOVED, &broker.to_string(), incarnation.map(|id| id.to_string()))
}

/// Parses a comma-separated list of broker IDs, skipping invalid entries.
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
