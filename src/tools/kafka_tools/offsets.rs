//! `kafka-get-offsets`: the offset at a given time in each selected partition.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use regex::Regex;

use super::topics::whole_name_regex;
use crate::error::ToolError;
use ottla_client::{IsolationLevel, KafkaClient, PartitionName};

const EVERY_PARTITION: RangeInclusive<i32> = 0..=i32::MAX;

/// Selects partitions by the name of their topic and by their index.
pub struct PartitionRule {
    topics: Regex,
    partitions: RangeInclusive<i32>,
}

/// What the tool prints.
pub struct OffsetListing {
    /// `topic:partition:offset`. A partition that has no record at or after the time has no line.
    pub lines: Vec<String>,
    /// One message for each partition whose offset could not be read.
    pub errors: Vec<String>,
}

impl PartitionRule {
    /// The rules of `--topic` and `--partitions`. An empty list selects every partition.
    pub fn of_topic(pattern: &str, partitions: &str) -> Result<Vec<PartitionRule>, ToolError> {
        let topics = whole_name_regex(pattern)?;
        if partitions.is_empty() {
            return Ok(vec![PartitionRule { topics, partitions: EVERY_PARTITION }]);
        }
        let rule = |index: &str| {
            let index = index.parse().map_err(|_| {
                format!(
                    "--partitions expects a comma separated list of numeric partition ids, but received: {partitions}"
                )
            })?;
            Ok(PartitionRule { topics: topics.clone(), partitions: index..=index })
        };
        partitions.split_terminator(',').map(rule).collect()
    }

    /// One rule of `--topic-partitions`: `orders`, `orders:1`, `orders:0-3` (without 3), `orders:5-` or `:-3`.
    pub fn parse(rule: &str) -> Result<PartitionRule, ToolError> {
        let (pattern, range) = rule.split_once(':').unwrap_or((rule, ""));
        let partitions = partition_range(range).ok_or_else(|| format!("Invalid rule specification: {rule}"))?;
        Ok(PartitionRule { topics: whole_name_regex(if pattern.is_empty() { ".*" } else { pattern })?, partitions })
    }
}

/// Lists the offsets at `time`, which is a timestamp or one of the negative values that ListOffsets defines.
pub async fn list_offsets(
    client: &KafkaClient,
    rules: &[PartitionRule],
    time: i64,
    without_internal: bool,
) -> Result<OffsetListing, ToolError> {
    let mut times = BTreeMap::new();
    let topics = client.describe_topics(None, false).await?;
    for topic in topics.iter().filter(|topic| !(without_internal && topic.is_internal)) {
        for rule in rules.iter().filter(|rule| rule.topics.is_match(&topic.name)) {
            for partition in topic.partitions.iter().filter(|partition| rule.partitions.contains(&partition.index)) {
                times.insert(PartitionName::new(&topic.name, partition.index), time);
            }
        }
    }
    if times.is_empty() {
        return Err("Could not match any topic-partitions with the specified filters".to_owned().into());
    }
    // Kafka's tool sorts by the text of the name, so partition 10 comes before partition 2.
    let mut lines = BTreeMap::new();
    let mut errors = Vec::new();
    for (name, offset) in client.offsets_at(&times, IsolationLevel::Everything).await {
        match offset {
            Ok(-1) => {}
            Ok(offset) => drop(lines.insert(name.to_string(), format!("{}:{}:{offset}", name.topic, name.partition))),
            Err(error) => errors.push(format!("Skip getting offsets for topic-partition {name} due to error: {error}")),
        }
    }
    Ok(OffsetListing { lines: lines.into_values().collect(), errors })
}

fn partition_range(text: &str) -> Option<RangeInclusive<i32>> {
    let bound = |text: &str, default| if text.is_empty() { Some(default) } else { text.parse().ok() };
    match text.split_once('-') {
        Some((start, end)) => Some(bound(start, 0)?..=bound(end, i32::MAX).filter(|end| *end >= 0)? - 1),
        None => Some(bound(text, 0)?..=bound(text, i32::MAX)?),
    }
}
