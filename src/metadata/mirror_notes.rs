//! What the metadata says of mirrors, as JSON in settings of brokers whose names are no numbers: no request can name
//! them, and every release keeps them in its snapshots. Pure.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use ottla_admin::mirrors::{FailbackPhase, MirrorSource, MirrorState, TopicPatterns};
use ottla_base::ids::{LeaderEpoch, Offset, PartitionIndex, ProducerId, WallMillis};
use ottla_image::ClusterImage;
use ottla_image::record::MetadataRecord;
use ottla_image::settings::{ResourceKind, Settings};
use ottla_image::topics::Topic;

const SOURCES: &str = "mirror.source.";
const TOPICS: &str = "mirror.topic.";
const COPIES: &str = "mirror.copies.";
const PRODUCERS: &str = "mirror.producers";
const VALUE: &str = "value";
/// The second key of a topic's note.
const FAILBACK: &str = "failback";

/// Stands for every partition in [`MirroredTopic::failures`].
pub const WHOLE_TOPIC: PartitionIndex = -1;

/// One mirror.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct MirrorDefinition {
    pub source: MirrorSource,
    pub cluster_id: String,
    pub started: Vec<TopicPatterns>,
    /// What the last order to all topics said: a topic that is found later begins so.
    pub state: MirrorState,
    pub is_forced: bool,
}

/// A topic that is mirrored, or was. The note of a stopped one outlasts its deletion, so that it is not copied again.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct MirroredTopic {
    /// Empty once the mirror is deleted.
    pub mirror: String,
    /// The topic's id here, and at the source; that is 0 if the source has none.
    pub id: u128,
    pub source_id: u128,
    pub state: MirrorState,
    pub is_forced: bool,
    pub failures: BTreeMap<PartitionIndex, MirrorFailure>,
    /// The operator has accepted a loss for a log that ends here.
    pub accepted: BTreeMap<PartitionIndex, Offset>,
    /// Every partition has what the source had then. Kept up only for compacted topics.
    pub caught_up_ms: WallMillis,
    /// By partition, once it is stopped.
    pub stops: Vec<PartitionStop>,
    /// The ends of the source that are beyond their stop.
    pub late: BTreeMap<PartitionIndex, Offset>,
}

/// The last failback of a topic: it became a mirror of the cluster that had taken it over.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Failback {
    /// Of the topic here.
    pub id: u128,
    /// The first epoch of the source's own records in partition 0, which tells two failbacks apart.
    pub epoch: LeaderEpoch,
    pub phase: FailbackPhase,
    /// Where the logs part, for each partition that is not truncated yet.
    pub cuts: BTreeMap<PartitionIndex, Offset>,
}

/// Why a partition is not copied any further.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MirrorFailure {
    pub cure: MirrorCure,
    /// Where the log ended.
    pub at: Offset,
    pub why: String,
}

/// What `--recover` does about a failure.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MirrorCure {
    Retry,
    /// The log is truncated, or starts anew, to go on where the source is.
    AcceptLoss,
    /// The topic is replaced by an empty one.
    CopyAnew,
}

/// Where the copy of a partition ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PartitionStop {
    pub offset: Offset,
    /// The first epoch in which clients could write.
    pub epoch: LeaderEpoch,
}

/// How this cluster's producer ids are kept apart from those in mirrored logs.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ProducerIdSpace {
    /// No id below this is given out any more.
    pub floor: ProducerId,
    /// The ids below it that were given out. A mirrored log may know them as other producers.
    pub given: Vec<Range<ProducerId>>,
}

impl MirrorDefinition {
    pub fn of(image: &ClusterImage, name: &str) -> Option<MirrorDefinition> {
        read(image, &format!("{SOURCES}{name}"))
    }

    /// Every mirror, by name.
    pub fn all(image: &ClusterImage) -> impl Iterator<Item = (&str, MirrorDefinition)> {
        read_all(image, SOURCES)
    }

    pub(crate) fn record(name: &str, definition: Option<&MirrorDefinition>) -> MetadataRecord {
        record(format!("{SOURCES}{name}"), definition)
    }
}

/// The records that remove passwords, keys and certificates from the definitions of all mirrors.
pub fn mirrors_without_secrets(image: &ClusterImage) -> impl Iterator<Item = MetadataRecord> {
    MirrorDefinition::all(image).map(|(name, mut mirror)| {
        let is_secret = |key: &str| ["password", "secret", "jaas", ".key", "token"].iter().any(|it| key.contains(it));
        mirror.source.settings.retain(|key, _| !is_secret(key));
        mirror.source.files.clear();
        MirrorDefinition::record(name, Some(&mirror))
    })
}

impl MirroredTopic {
    /// The note under a name; its topic may have been deleted.
    pub fn named(image: &ClusterImage, name: &str) -> Option<MirroredTopic> {
        read(image, &format!("{TOPICS}{name}"))
    }

    /// The note of this very topic.
    pub fn of(image: &ClusterImage, topic: &Topic) -> Option<MirroredTopic> {
        image.settings.with_prefix(ResourceKind::Broker, TOPICS).next()?;
        MirroredTopic::named(image, &topic.name).filter(|note| note.id == topic.id.0)
    }

    /// The notes of a mirror, by name.
    pub fn all<'a>(image: &'a ClusterImage, mirror: &'a str) -> impl Iterator<Item = (&'a str, MirroredTopic)> {
        read_all::<MirroredTopic>(image, TOPICS).filter(move |(_, note)| note.mirror == mirror)
    }

    /// The topics of a mirror that exist, with their notes.
    pub fn existing<'a>(image: &'a ClusterImage, mirror: &'a str) -> impl Iterator<Item = (&'a Topic, MirroredTopic)> {
        MirroredTopic::all(image, mirror).filter_map(|(name, note)| {
            image.topics.by_name(name).filter(|topic| topic.id.0 == note.id).map(|topic| (&**topic, note))
        })
    }

    /// The names whose notes differ from those in earlier settings.
    pub fn changed(now: &Settings, before: &Settings) -> Vec<String> {
        let changed = now.changed_since(before, ResourceKind::Broker);
        changed.iter().filter_map(|resource| resource.strip_prefix(TOPICS)).map(str::to_owned).collect()
    }

    /// True until the stop: only the mirror writes.
    pub fn is_closed(&self) -> bool {
        self.state != MirrorState::Stopped
    }

    pub fn is_stopping(&self) -> bool {
        self.state == MirrorState::Stopping
    }

    /// True if nothing is to be fetched: the topic is paused, or is stopped by force.
    pub fn is_halted(&self) -> bool {
        self.state == MirrorState::Paused || self.is_forced
    }

    /// True if the source no longer has the topic.
    pub fn is_orphan(&self) -> bool {
        self.failures.contains_key(&WHOLE_TOPIC)
    }

    pub fn failure(&self, partition: PartitionIndex) -> Option<&MirrorFailure> {
        self.failures.get(&WHOLE_TOPIC).or_else(|| self.failures.get(&partition))
    }

    pub(crate) fn record(name: &str, note: Option<&MirroredTopic>) -> MetadataRecord {
        record(format!("{TOPICS}{name}"), note)
    }
}

impl Failback {
    /// That of this very topic, also if it is over.
    pub fn last(image: &ClusterImage, topic: &Topic) -> Option<Failback> {
        let settings = image.settings.of(ResourceKind::Broker, &format!("{TOPICS}{}", topic.name));
        serde_json::from_str(settings.get(FAILBACK)?).ok().filter(|it: &Failback| it.id == topic.id.0)
    }

    /// The same while a partition has yet to be truncated. A forced stop ends it.
    pub fn running(image: &ClusterImage, topic: &Topic) -> Option<Failback> {
        let is_closed = || MirroredTopic::of(image, topic).is_some_and(|note| note.is_closed());
        Failback::last(image, topic).filter(|it| !it.cuts.is_empty() && is_closed())
    }

    /// True if the topic was stopped in the middle of one. Its log then has records that the other cluster lacks.
    pub fn was_abandoned(image: &ClusterImage, topic: &Topic) -> bool {
        Failback::last(image, topic).is_some_and(|it| !it.cuts.is_empty())
    }

    /// True if the topic's last failback has truncated all its partitions.
    pub fn is_complete(image: &ClusterImage, topic: &Topic) -> bool {
        Failback::last(image, topic).is_some_and(|it| it.cuts.is_empty())
    }

    pub(crate) fn record(name: &str, failback: Option<&Failback>) -> MetadataRecord {
        let name = format!("{TOPICS}{name}");
        let value = failback.and_then(|it| serde_json::to_string(it).ok());
        MetadataRecord::Config { kind: ResourceKind::Broker, name, key: FAILBACK.to_owned(), value }
    }
}

impl ProducerIdSpace {
    /// How far the floor is put above the ids of a source.
    pub(crate) const DISTANCE: ProducerId = 1 << 40;

    pub fn of(image: &ClusterImage) -> ProducerIdSpace {
        read(image, PRODUCERS).unwrap_or_default()
    }

    /// True if a mirrored log may have this producer. No counter reaches the upper half of the ids.
    pub fn is_clear_of(&self, mirrored: ProducerId) -> bool {
        mirrored < self.floor - ProducerIdSpace::DISTANCE / 2 || mirrored >= 1 << 62
    }

    pub(crate) fn record(&self) -> MetadataRecord {
        record(PRODUCERS.to_owned(), Some(self))
    }
}

/// Says which ACLs and quotas a mirror has made, so that it deletes no others.
pub fn mirrored_copies(image: &ClusterImage, mirror: &str) -> Vec<String> {
    read(image, &format!("{COPIES}{mirror}")).unwrap_or_default()
}

pub(crate) fn copies_record(mirror: &str, copies: &[String]) -> MetadataRecord {
    record(format!("{COPIES}{mirror}"), (!copies.is_empty()).then_some(&copies))
}

fn read<T: DeserializeOwned>(image: &ClusterImage, resource: &str) -> Option<T> {
    serde_json::from_str(image.settings.of(ResourceKind::Broker, resource).get(VALUE)?).ok()
}

fn read_all<'a, T: DeserializeOwned>(
    image: &'a ClusterImage,
    prefix: &'static str,
) -> impl Iterator<Item = (&'a str, T)> {
    image.settings.with_prefix(ResourceKind::Broker, prefix).filter_map(move |(resource, settings)| {
        Some((resource.strip_prefix(prefix)?, serde_json::from_str(settings.get(VALUE)?).ok()?))
    })
}

fn record(name: String, value: Option<&impl Serialize>) -> MetadataRecord {
    let value = value.and_then(|value| serde_json::to_string(value).ok());
    MetadataRecord::Config { kind: ResourceKind::Broker, name, key: VALUE.to_owned(), value }
}
