//! Resolves an application's topology against the existing topics, to determine the number of tasks and the missing
//! internal topics (pure).
//!
//! Invariants: the same topology and topics give the same result, regardless of which member's heartbeat is being
//! handled. The messages match Kafka's, because clients log them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::record::{CopartitionValue, InternalTopicValue, SubtopologyValue, TopologyValue};
use super::tasks::{TaskId, TaskSet};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{PartitionIndex, TopicName};
use ottla_image::ClusterImage;

/// The maximum number of missing topics that a response names.
const NAMED_MAX: usize = 3;

/// A condition that prevents an application from running, or that it should know about. The numeric codes match Kafka's
/// `StreamsGroupHeartbeatResponse.Status`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum StreamsStatus {
    StaleTopology,
    MissingSourceTopics,
    IncorrectlyPartitionedTopics,
    MissingInternalTopics,
    ShutdownApplication,
    AssignmentDelayed,
    MissingClientTags,
}

/// A status with a message for the client's log.
pub type StatusDetail = (StreamsStatus, String);

/// A subtopology whose topics are known.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConfiguredSubtopology {
    /// The number of tasks: one for each partition number of its source topics.
    pub tasks: PartitionIndex,
    /// True if the subtopology has changelog topics.
    pub is_stateful: bool,
    /// Every topic that it reads.
    pub sources: Vec<TopicName>,
}

/// A topology that matches the existing topics, apart from internal topics that can still be created.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct ConfiguredTopology {
    pub subtopologies: BTreeMap<Arc<str>, ConfiguredSubtopology>,
    /// The number of partitions of every topic.
    pub sizes: BTreeMap<TopicName, PartitionIndex>,
    /// The missing internal topics, with their computed partition counts.
    pub missing: Vec<InternalTopicValue>,
    /// Why no task can be assigned.
    pub problem: Option<StatusDetail>,
}

impl ConfiguredTopology {
    /// True if tasks can be assigned.
    pub fn is_ready(&self) -> bool {
        self.problem.is_none()
    }

    pub fn tasks(&self) -> TaskSet {
        let of_one = |(id, fitted): (&Arc<str>, &ConfiguredSubtopology)| {
            let id = id.clone();
            (0..fitted.tasks).map(move |partition| TaskId { subtopology: id.clone(), partition }).collect::<Vec<_>>()
        };
        self.subtopologies.iter().flat_map(of_one).collect()
    }
}

fn invalid(message: &str) -> ApiError {
    ApiError::new(ErrorCode::StreamsInvalidTopology, message)
}

/// Every topic that a topology names.
pub fn topics(topology: &TopologyValue) -> BTreeSet<TopicName> {
    let of_one = |part: &SubtopologyValue| {
        let internal = part.repartition_sources.iter().chain(&part.changelogs).map(|topic| topic.name.clone());
        part.sources.iter().cloned().chain(internal).collect::<Vec<_>>()
    };
    topology.subtopologies.iter().flat_map(of_one).collect()
}

/// Resolves a topology against the topics in an image. Returns an error if the topology is invalid regardless of the
/// topics.
pub fn fit(topology: &TopologyValue, image: &ClusterImage) -> Result<ConfiguredTopology, ApiError> {
    let size = |name: &TopicName| {
        image.topics.by_name(name).map(|topic| PartitionIndex::try_from(topic.partitions.len()).unwrap_or(i32::MAX))
    };
    let mut sizes = BTreeMap::new();
    let mut missing = BTreeSet::new();
    for source in topology.subtopologies.iter().flat_map(|part| &part.sources) {
        match size(source) {
            Some(partitions) => _ = sizes.insert(source.clone(), partitions),
            None => _ = missing.insert(source.clone()),
        }
    }
    if !missing.is_empty() {
        let detail = format!("Source topics {} are missing.", some(&missing));
        return Ok(refused(StreamsStatus::MissingSourceTopics, detail));
    }
    size_repartition_topics(topology, &mut sizes)?;
    for part in &topology.subtopologies {
        for group in &part.copartitioned {
            if let Err(detail) = level(part, group, &mut sizes) {
                return Ok(refused(StreamsStatus::IncorrectlyPartitionedTopics, detail));
            }
        }
    }
    let mut fitted = ConfiguredTopology::default();
    for part in &topology.subtopologies {
        let sources: Vec<TopicName> = sources(part).cloned().collect();
        let tasks = sources.iter().filter_map(|source| sizes.get(source).copied()).max();
        let tasks = tasks.ok_or_else(|| invalid("Subtopology does not contain any source topics"))?;
        part.changelogs.iter().for_each(|changelog| _ = sizes.insert(changelog.name.clone(), tasks));
        let is_stateful = !part.changelogs.is_empty();
        fitted.subtopologies.insert(part.id.clone(), ConfiguredSubtopology { tasks, is_stateful, sources });
    }
    let internal =
        topology.subtopologies.iter().flat_map(|part| part.repartition_sources.iter().chain(&part.changelogs));
    let mut seen = BTreeSet::new();
    for topic in internal.filter(|topic| seen.insert(&topic.name)) {
        let expected = sizes.get(&topic.name).copied().unwrap_or(0);
        match size(&topic.name) {
            None => fitted.missing.push(InternalTopicValue { partitions: expected, ..topic.clone() }),
            Some(found) if found != expected => {
                let detail = format!(
                    "Existing topic {} has different number of partitions: expected {expected}, found {found}",
                    topic.name
                );
                return Ok(refused(StreamsStatus::IncorrectlyPartitionedTopics, detail));
            }
            Some(_) => {}
        }
    }
    if !fitted.missing.is_empty() {
        let names: BTreeSet<TopicName> = fitted.missing.iter().map(|topic| topic.name.clone()).collect();
        let detail = format!("Internal topics are missing: {}", some(&names));
        fitted.problem = Some((StreamsStatus::MissingInternalTopics, detail));
    }
    fitted.sizes = sizes;
    Ok(fitted)
}

fn refused(status: StreamsStatus, detail: String) -> ConfiguredTopology {
    ConfiguredTopology { problem: Some((status, detail)), ..ConfiguredTopology::default() }
}

/// Formats the first few names, followed by the number of remaining ones.
fn some(names: &BTreeSet<TopicName>) -> String {
    let mut shown: Vec<String> = names.iter().take(NAMED_MAX).map(ToString::to_string).collect();
    if names.len() > NAMED_MAX {
        shown.push(format!("and {} additional topics", names.len() - NAMED_MAX));
    }
    shown.join(", ")
}

fn sources(part: &SubtopologyValue) -> impl Iterator<Item = &TopicName> {
    part.sources.iter().chain(part.repartition_sources.iter().map(|topic| &topic.name))
}

/// Computes the partition counts of repartition topics. Unless the application specifies a count, it is that of the
/// largest source topic of the subtopologies that write to the topic.
fn size_repartition_topics(
    topology: &TopologyValue,
    sizes: &mut BTreeMap<TopicName, PartitionIndex>,
) -> Result<(), ApiError> {
    let repartitioned = || topology.subtopologies.iter().flat_map(|part| &part.repartition_sources);
    sizes.extend(
        repartitioned().filter(|topic| topic.partitions > 0).map(|topic| (topic.name.clone(), topic.partitions)),
    );
    loop {
        let open: BTreeSet<&TopicName> =
            repartitioned().map(|topic| &topic.name).filter(|name| !sizes.contains_key(*name)).collect();
        if open.is_empty() {
            return Ok(());
        }
        let mut found = Vec::new();
        for name in &open {
            let writers = || topology.subtopologies.iter().filter(|part| part.repartition_sinks.contains(*name));
            if writers().next().is_none() {
                return Err(invalid(
                    "Failed to compute number of partitions for all repartition topics, because a repartition source \
                     topic is never used as a sink topic.",
                ));
            }
            let of_writers: Vec<Option<PartitionIndex>> =
                writers().flat_map(sources).map(|source| sizes.get(source).copied()).collect();
            if let Some(largest) = of_writers.iter().flatten().max() {
                let is_certain = of_writers.iter().all(Option::is_some);
                found.push(((*name).clone(), *largest, is_certain));
            }
        }
        // In a cycle, a topic's partition count is derived from those of its sources that are already known.
        if found.iter().any(|(_, _, is_certain)| *is_certain) {
            found.retain(|(_, _, is_certain)| *is_certain);
        }
        if found.is_empty() {
            return Err(invalid(
                "Failed to compute number of partitions for all repartition topics. There may be loops in the topology \
                 that cannot be resolved.",
            ));
        }
        sizes.extend(found.into_iter().map(|(name, size, _)| (name, size)));
    }
}

/// Gives the topics of a copartition group the same number of partitions. The error names the topics that conflict.
fn level(
    part: &SubtopologyValue,
    group: &CopartitionValue,
    sizes: &mut BTreeMap<TopicName, PartitionIndex>,
) -> Result<(), String> {
    fn at<T>(list: &[T], place: i16) -> Option<&T> {
        list.get(usize::try_from(place).ok()?)
    }
    let external: Vec<&TopicName> = group.sources.iter().filter_map(|place| at(&part.sources, *place)).collect();
    let internal: Vec<&InternalTopicValue> =
        group.repartition_sources.iter().filter_map(|place| at(&part.repartition_sources, *place)).collect();
    let size = |name: &TopicName| sizes.get(name).copied().unwrap_or(0);
    let is_fixed = |topic: &&&InternalTopicValue| topic.partitions > 0;
    let wanted = if let Some(first) = external.first() {
        if external.iter().any(|topic| size(topic) != size(first)) {
            let names: Vec<&str> = external.iter().map(|topic| &***topic).collect();
            return Err(format!("Following topics do not have the same number of partitions: [{}]", names.join(", ")));
        }
        size(first)
    } else {
        let fixed = internal.iter().find(is_fixed).map(|topic| topic.partitions);
        fixed.or_else(|| internal.iter().map(|topic| size(&topic.name)).max()).unwrap_or(0)
    };
    if let Some(topic) = internal.iter().filter(is_fixed).find(|topic| topic.partitions != wanted) {
        return Err(format!(
            "Number of partitions [{}] of repartition topic [{}] doesn't match number of partitions [{wanted}] of the \
             source topic.",
            topic.partitions, topic.name
        ));
    }
    sizes.extend(internal.iter().map(|topic| (topic.name.clone(), wanted)));
    Ok(())
}
