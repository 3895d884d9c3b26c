//! The selected topics of a cluster, including those hidden from the authenticated user, and the offset ranges of their
//! logs.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::str::FromStr;

use futures_util::future::join_all;
use regex::Regex;

use ottla_base::ids::{BrokerId, Offset};
use ottla_client::migration::{INTERNAL_PATTERN, NameSelector, denied_topics, is_connect_state};
use ottla_client::{
    ClientError, ClusterDescription, ConfigDescription, ConfigResource, EARLIEST, IsolationLevel, KafkaClient, LATEST,
    PartitionName, Refusal, TopicDescription,
};

pub(super) const SAME_CLUSTER: &str =
    "source and target are the same cluster: they have the same cluster ID and brokers";

/// A regular expression that must match a whole name.
#[derive(Clone, Debug)]
pub struct WholeNamePattern {
    text: String,
    whole: Regex,
}

/// The topics that a command applies to.
#[derive(Clone, Default, Debug)]
pub struct MigrationTopicFilter {
    /// If empty, all topics are included.
    pub include: Vec<WholeNamePattern>,
    pub exclude: Vec<WholeNamePattern>,
    /// What the mirror's settings select.
    pub mirrored: NameSelector,
}

/// The selected topics that exist in one cluster.
pub(super) struct TopicInventory {
    pub cluster: ClusterDescription,
    /// Sorted by name.
    pub topics: Vec<TopicDescription>,
    /// Topics that are included and also excluded, apart from Kafka's internal ones.
    pub excluded: Vec<String>,
    /// Topics that exist on the brokers' disks, but that the authenticated user may not describe.
    pub hidden: Vec<String>,
    /// The replica sizes on each live broker. Without them, `hidden` is unknown.
    pub sizes: Result<BTreeMap<BrokerId, BTreeMap<PartitionName, u64>>, ClientError>,
}

/// For each partition the offsets from its log start to its high watermark, or why they are not known.
pub(crate) type LogOffsetRanges = BTreeMap<PartitionName, Result<Range<Offset>, String>>;

impl WholeNamePattern {
    pub(crate) fn matches(&self, name: &str) -> bool {
        self.whole.is_match(name)
    }
}

impl FromStr for WholeNamePattern {
    type Err = String;

    fn from_str(text: &str) -> Result<WholeNamePattern, String> {
        let whole = Regex::new(text).and_then(|_| Regex::new(&format!("^(?:{text})$")));
        Ok(WholeNamePattern { text: text.to_owned(), whole: whole.map_err(|error| error.to_string())? })
    }
}

impl fmt::Display for WholeNamePattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl MigrationTopicFilter {
    pub(super) fn has(&self, topic: &str) -> bool {
        let applies = |pattern: &&WholeNamePattern| pattern.text != INTERNAL_PATTERN || !is_connect_state(topic);
        is_included(&self.include, topic)
            && self.mirrored.has(topic)
            && !self.exclude.iter().filter(applies).any(|pattern| pattern.matches(topic))
    }
}

impl TopicInventory {
    pub(super) async fn read(
        client: &KafkaClient,
        choice: &MigrationTopicFilter,
    ) -> Result<TopicInventory, ClientError> {
        let cluster = client.describe_cluster().await?;
        let ids = || cluster.brokers.iter().map(|broker| broker.id);
        let sizes = join_all(ids().map(|id| client.replica_sizes(id))).await;
        let sizes: Result<BTreeMap<_, _>, _> = ids().zip(sizes).map(|(id, sizes)| Ok((id, sizes?))).collect();
        let listed = client.describe_topics(None, false).await?;
        let (topics, others): (Vec<_>, Vec<_>) = listed.into_iter().partition(|topic| choice.has(&topic.name));
        let excluded = others.into_iter().filter(|it| !it.is_internal && is_included(&choice.include, &it.name));
        let excluded = excluded.map(|topic| topic.name).collect();

        let stored = sizes.iter().flat_map(BTreeMap::values).flat_map(BTreeMap::keys);
        let stored: BTreeSet<&str> = stored.map(|name| name.topic.as_str()).collect();
        let is_unlisted = |name: &&str| topics.binary_search_by_key(name, |topic| topic.name.as_str()).is_err();
        let unlisted: Vec<&str> = stored.into_iter().filter(is_unlisted).filter(|name| choice.has(name)).collect();
        let hidden = denied_topics(client, &unlisted).await?;
        Ok(TopicInventory { cluster, topics, excluded, hidden, sizes })
    }

    pub(super) fn topic(&self, name: &str) -> Option<&TopicDescription> {
        self.topics.get(self.topics.binary_search_by_key(&name, |topic| topic.name.as_str()).ok()?)
    }

    /// True if both inventories are of the same cluster. The cluster ID alone is not enough, because an imported
    /// cluster keeps its ID.
    pub(super) fn is_same_cluster(&self, other: &TopicInventory) -> bool {
        let addresses =
            |of: &ClusterDescription| Vec::from_iter(of.brokers.iter().map(|it| (it.host.clone(), it.port)));
        self.cluster.id == other.cluster.id && addresses(&self.cluster) == addresses(&other.cluster)
    }

    /// The settings of each topic, in the order of the topics.
    pub(super) async fn settings(
        &self,
        client: &KafkaClient,
    ) -> Result<Vec<Result<Vec<ConfigDescription>, Refusal>>, ClientError> {
        let resources: Vec<_> = self.topics.iter().map(|topic| ConfigResource::Topic(topic.name.clone())).collect();
        client.describe_many_configs(&resources).await
    }

    /// Rejects a selection with a pattern that matches nothing, which is most likely a typo.
    pub(super) fn check_selection(&self, choice: &MigrationTopicFilter) -> Result<(), String> {
        let names = || self.topics.iter().map(|topic| &topic.name).chain(&self.hidden);
        match choice.include.iter().find(|pattern| !names().any(|name| pattern.matches(name))) {
            None => Ok(()),
            Some(pattern) => Err(format!(
                "--topics {pattern}: no matching topic on the source. Check the topic name, the --exclude patterns and \
                 this user's Describe permission"
            )),
        }
    }

    /// The offset ranges of all partitions in the inventory. Does not wait for a partition that has no leader.
    pub(super) async fn extents(&self, client: &KafkaClient) -> LogOffsetRanges {
        let mut led = Vec::new();
        let mut offline = LogOffsetRanges::new();
        for topic in &self.topics {
            for partition in &topic.partitions {
                let name = PartitionName::new(&topic.name, partition.index);
                match partition.leader {
                    Some(_) => led.push(name),
                    None => drop(offline.insert(name, Err("the partition has no leader".into()))),
                }
            }
        }
        offline.extend(extents(client, &led).await);
        offline
    }
}

/// True if a pattern matches the name, or there are no patterns.
pub(super) fn is_included(patterns: &[WholeNamePattern], name: &str) -> bool {
    patterns.is_empty() || patterns.iter().any(|pattern| pattern.matches(name))
}

/// The offset ranges of the given partitions.
pub(crate) async fn extents(client: &KafkaClient, names: &[PartitionName]) -> LogOffsetRanges {
    let starts = offsets_at(client, names, EARLIEST, IsolationLevel::Everything).await;
    let answered: Vec<_> = starts.iter().filter(|(_, start)| start.is_ok()).map(|(name, _)| name.clone()).collect();
    let mut ends = offsets_at(client, &answered, LATEST, IsolationLevel::Everything).await;
    let extent = |(name, start): (PartitionName, Result<Offset, ClientError>)| {
        let end = ends.remove(&name);
        let extent = start.and_then(|start| Ok(start..end.unwrap_or(Ok(start))?));
        (name, extent.map_err(String::from))
    };
    starts.into_iter().map(extent).collect()
}

/// The offsets of the given partitions at one timestamp.
pub(super) async fn offsets_at(
    client: &KafkaClient,
    names: &[PartitionName],
    at_ms: i64,
    visible: IsolationLevel,
) -> BTreeMap<PartitionName, Result<Offset, ClientError>> {
    client.offsets_at(&names.iter().map(|name| (name.clone(), at_ms)).collect(), visible).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_whole_names_and_exclusion_wins() {
        let patterns = |texts: &[&str]| texts.iter().map(|text| text.parse().unwrap()).collect();
        let choice = MigrationTopicFilter {
            include: patterns(&["a|b", "_.*"]),
            exclude: patterns(&["__.*"]),
            ..Default::default()
        };
        assert_eq!(["a", "ab", "_schemas", "__x"].map(|name| choice.has(name)), [true, false, true, false]);
        assert!(MigrationTopicFilter::default().has("a"));
        assert!("a)(b".parse::<WholeNamePattern>().is_err());
    }
}
