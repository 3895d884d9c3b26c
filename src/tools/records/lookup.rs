//! Finds the newest committed record of one key, by reading partitions backwards in windows that grow.
//!
//! Invariant: a key is reported as absent or deleted only after every partition was searched.

use std::collections::{BTreeMap, BTreeSet};

use super::latest::NewestRecord;
use super::partitioner::Partitioner;
use super::position::LogPosition;
use super::ranges::{RangePlan, RangeStart, read_all};
use super::record::ShownRecord;
use ottla_base::ids::{Offset, PartitionIndex};
use ottla_client::{KafkaClient, PartitionName, ReadRange, TopicInterest, TopicReader, Visible};
use ottla_schemas::Framed;

const FIRST_WINDOW: Offset = 1000;

/// The bytes that one key may have in a topic.
#[derive(Default)]
pub struct KeyForms {
    pub stored: BTreeSet<Vec<u8>>,
    /// Those that count only in a record whose key schema is named in a header.
    pub with_header: BTreeSet<Vec<u8>>,
}

/// The outcome of a search.
pub struct KeyLookup {
    /// The partition and offset of the newest record.
    pub position: Option<(PartitionIndex, Offset)>,
    pub is_tombstone: bool,
    pub searched: Vec<PartitionIndex>,
    pub partition_count: PartitionIndex,
}

impl KeyLookup {
    /// Unless `searches_all`, a value in a partition that a usual partitioner chooses ends the search.
    pub async fn of(
        client: &KafkaClient,
        topic: &str,
        key: &KeyForms,
        searches_all: bool,
    ) -> Result<KeyLookup, String> {
        let found = client.topic(topic).await?.ok_or_else(|| format!("topic {topic} does not exist"))?;
        let partition_count = found.partitions.len() as PartitionIndex;
        let forms = || key.stored.iter().chain(&key.with_header);
        let is_likely = |partition: &PartitionIndex| {
            let chooses = |partitioner: &Partitioner| {
                forms().any(|form| partitioner.partition(form, partition_count) == *partition)
            };
            searches_all || Partitioner::ALL.iter().any(chooses)
        };
        let (mut searched, others): (Vec<_>, Vec<_>) = (0..partition_count).partition(is_likely);
        let mut newest = search(client, topic, key, &searched, None).await?;
        if newest.is_none_or(|record| record.is_tombstone) && !others.is_empty() {
            newest = search(client, topic, key, &others, newest).await?;
            searched = (0..partition_count).collect();
        }
        Ok(KeyLookup {
            position: newest.map(|record| (record.partition, record.offset)),
            is_tombstone: newest.is_some_and(|record| record.is_tombstone),
            searched,
            partition_count,
        })
    }
}

impl KeyForms {
    fn matches(&self, record: &ShownRecord<'_>) -> bool {
        let has_header = || record.headers.iter().any(|header| header.key == Framed::HEADERS[0]);
        record.key.is_some_and(|key| self.stored.contains(key) || self.with_header.contains(key) && has_header())
    }
}

/// Returns the newest of `known` and the last match in each of the partitions.
async fn search(
    client: &KafkaClient,
    topic: &str,
    key: &KeyForms,
    partitions: &[PartitionIndex],
    known: Option<NewestRecord>,
) -> Result<Option<NewestRecord>, String> {
    let plan = RangePlan {
        topics: TopicInterest::Listed([topic.to_owned()].into()),
        partitions: partitions.to_vec(),
        from: RangeStart::At(LogPosition::Start),
        until: Some(LogPosition::End),
        visible: Visible::Committed,
    };
    let (mut unread, mut window, mut last) = (plan.stored_ranges(client).await?, FIRST_WINDOW, BTreeMap::new());
    while !unread.is_empty() {
        let mut windows = BTreeMap::new();
        for (name, range) in &mut unread {
            let next = range.end.saturating_sub(window).max(range.start);
            windows.insert(name.clone(), ReadRange { next, end: Some(std::mem::replace(&mut range.end, next)) });
        }
        let reader = TopicReader::new(client, Visible::Committed, windows, None);
        let keep = |_: &PartitionName, record: &ShownRecord<'_>| {
            if key.matches(record) {
                last.insert(record.partition, NewestRecord::of(record));
            }
        };
        read_all(reader, |_| (), keep).await?;
        unread.retain(|name, range| !range.is_empty() && !last.contains_key(&name.partition));
        window = window.saturating_mul(4);
    }
    Ok(last
        .into_values()
        .chain(known)
        .reduce(|newest, other| if other.is_newer_than(&newest) { other } else { newest }))
}
