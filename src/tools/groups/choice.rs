//! A user's selection of topics and partitions, and its resolution against the cluster's topics.

use std::collections::BTreeSet;
use std::str::FromStr;

use ottla_base::ids::PartitionIndex;
use ottla_client::{PartitionName, TopicDescription};

/// A topic such as `orders`, or `orders:0,2` for some of its partitions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TopicSelector {
    pub topic: String,
    /// `None` selects all partitions.
    pub partitions: Option<Vec<PartitionIndex>>,
}

impl FromStr for TopicSelector {
    type Err = String;

    fn from_str(text: &str) -> Result<TopicSelector, String> {
        let index = |text: &str| {
            let index = text.trim().parse().ok().filter(|index| *index >= 0);
            index.ok_or_else(|| format!("'{text}' is not a valid partition number"))
        };
        let (topic, partitions) = match text.split_once(':') {
            Some((topic, list)) => (topic, Some(list.split(',').map(index).collect::<Result<_, _>>()?)),
            None => (text, None),
        };
        if topic.is_empty() {
            return Err("expected TOPIC, or TOPIC:0,1 to select partitions".into());
        }
        Ok(TopicSelector { topic: topic.to_owned(), partitions })
    }
}

impl TopicSelector {
    /// The selected partitions, whether or not they exist. `None` if a whole topic is selected and it does not exist.
    /// `topics` must be sorted by name.
    pub fn among(&self, topics: &[TopicDescription]) -> Option<BTreeSet<PartitionName>> {
        let name = |index: PartitionIndex| PartitionName::new(&self.topic, index);
        match &self.partitions {
            Some(indexes) => Some(indexes.iter().copied().map(name).collect()),
            None => Some(find_topic_by_name(topics, &self.topic)?.partitions.iter().map(|it| name(it.index)).collect()),
        }
    }
}

/// Finds a topic in `topics`, which must be sorted by name.
pub(super) fn find_topic_by_name<'a>(topics: &'a [TopicDescription], name: &str) -> Option<&'a TopicDescription> {
    topics.get(topics.binary_search_by(|topic| topic.name.as_str().cmp(name)).ok()?)
}

/// Formats partitions as `orders:0,1 payments:3`, in the syntax of [`TopicSelector`], with `separator` between the
/// topics.
pub fn partition_list(sorted: &[PartitionName], separator: &str) -> String {
    let topics = sorted.chunk_by(|one, next| one.topic == next.topic).map(|names| {
        let indexes: Vec<_> = names.iter().map(|name| name.partition.to_string()).collect();
        format!("{}:{}", names[0].topic, indexes.join(","))
    });
    topics.collect::<Vec<_>>().join(separator)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_is_named_whole_or_by_partitions() {
        let read = |text: &str| text.parse().map(|choice: TopicSelector| (choice.topic, choice.partitions));
        assert_eq!(read("a.b"), Ok(("a.b".into(), None)));
        assert_eq!(read("a:2, 0"), Ok(("a".into(), Some(vec![2, 0]))));
        for wrong in ["", ":0", "a:", "a:-1", "a:0:1", "a:0,,1", "a:4294967296"] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
        let names = [("a", 0), ("a", 10), ("b", 3)].map(|(topic, index)| PartitionName::new(topic, index));
        assert_eq!(partition_list(&names, ";"), "a:0,10;b:3");
    }
}
