//! The mirroring state in the cluster metadata. It is stored as JSON notes in the settings of broker resources with
//! non-numeric names, which no request can address and every release keeps in its snapshots. Pure.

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

/// The definition of one mirror.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct MirrorDefinition {
    pub source: MirrorSource,
    pub cluster_id: String,
    pub started: Vec<TopicPatterns>,
    /// The state set by the last request for all topics. A topic that is discovered later starts in this state.
    pub state: MirrorState,
    pub is_forced: bool,
}

/// The state of a topic that is or was mirrored. After a cutover, this note survives the topic's deletion, so that the
/// topic is not copied again.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct MirroredTopic {
    /// Empty once the mirror is deleted.
    pub mirror: String,
    /// The topic's id on this cluster (`id`) and on the source (`source_id`, 0 if the source has no topic ids).
    pub id: u128,
    pub source_id: u128,
    pub state: MirrorState,
    pub is_forced: bool,
    pub failures: BTreeMap<PartitionIndex, MirrorFailure>,
    /// The partitions for which the operator has accepted data loss, with the log end offset that this applies to.
    pub accepted: BTreeMap<PartitionIndex, Offset>,
    /// Every partition has all the records that the source had at this time. Maintained only for compacted topics.
    pub caught_up_ms: WallMillis,
    /// The cutover point of each partition, once the topic has been cut over.
    pub stops: Vec<CutoverPoint>,
    /// The source's end offsets for the partitions in which it has records beyond the cutover point.
    pub late: BTreeMap<PartitionIndex, Offset>,
}

/// The last failback of a topic, in which it became a mirror of the cluster that had taken it over.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Failback {
    /// The topic's id on this cluster.
    pub id: u128,
    /// The first epoch of the source's own records in partition 0, which distinguishes one failback from another.
    pub epoch: LeaderEpoch,
    pub phase: FailbackPhase,
    /// The offset at which the logs diverge, for each partition that has not been truncated yet.
    pub cuts: BTreeMap<PartitionIndex, Offset>,
}

/// Why mirroring of a partition has failed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MirrorFailure {
    pub cure: MirrorRemedy,
    /// The log end offset at the time of the failure.
    pub at: Offset,
    pub why: String,
}

/// What `--recover` does about a failure.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MirrorRemedy {
    Retry,
    /// The log is truncated or restarted empty, to continue from the source's position.
    AcceptLoss,
    /// The topic is replaced by an empty one.
    CopyAnew,
}

/// The cutover point of a partition, where mirroring ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CutoverPoint {
    pub offset: Offset,
    /// The first epoch in which clients could write.
    pub epoch: LeaderEpoch,
}

/// How this cluster's producer ids are kept apart from those in mirrored logs.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ProducerIdSpace {
    /// No id below this is assigned any more.
    pub floor: ProducerId,
    /// The ids below `floor` that were assigned. A mirrored log may use them for other producers.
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
    /// Returns the note stored under this topic name. The topic may have been deleted.
    pub fn named(image: &ClusterImage, name: &str) -> Option<MirroredTopic> {
        read(image, &format!("{TOPICS}{name}"))
    }

    /// Returns the note for this topic, if its topic id matches as well as its name.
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

    /// Returns the names of the topics whose notes differ between `before` and `now`.
    pub fn changed(now: &Settings, before: &Settings) -> Vec<String> {
        let changed = now.changed_since(before, ResourceKind::Broker);
        changed.iter().filter_map(|resource| resource.strip_prefix(TOPICS)).map(str::to_owned).collect()
    }

    /// True until the cutover. Until then, only the mirror writes to the topic.
    pub fn is_closed(&self) -> bool {
        self.state != MirrorState::Stopped
    }

    pub fn is_stopping(&self) -> bool {
        self.state == MirrorState::Stopping
    }

    /// True if nothing should be fetched, because the topic is paused or its cutover is forced.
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
    /// Returns the last failback of this topic, matched by topic id, even if it has finished.
    pub fn last(image: &ClusterImage, topic: &Topic) -> Option<Failback> {
        let settings = image.settings.of(ResourceKind::Broker, &format!("{TOPICS}{}", topic.name));
        serde_json::from_str(settings.get(FAILBACK)?).ok().filter(|it: &Failback| it.id == topic.id.0)
    }

    /// Returns the topic's last failback while a partition has yet to be truncated. A forced cutover ends it.
    pub fn running(image: &ClusterImage, topic: &Topic) -> Option<Failback> {
        let is_closed = || MirroredTopic::of(image, topic).is_some_and(|note| note.is_closed());
        Failback::last(image, topic).filter(|it| !it.cuts.is_empty() && is_closed())
    }

    /// True if the topic was cut over in the middle of a failback. Its log then has records that the other cluster
    /// lacks.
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

    /// True if a mirrored log can safely contain this producer id. No id counter ever reaches the upper half of the id
    /// range.
    pub fn is_clear_of(&self, mirrored: ProducerId) -> bool {
        mirrored < self.floor - ProducerIdSpace::DISTANCE / 2 || mirrored >= 1 << 62
    }

    pub(crate) fn record(&self) -> MetadataRecord {
        record(PRODUCERS.to_owned(), Some(self))
    }
}

/// Returns the ACLs and quotas that a mirror has created, so that it deletes no others.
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
