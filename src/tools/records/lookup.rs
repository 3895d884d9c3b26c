//! Finds the newest committed record of one key, by reading partitions backwards in windows that grow.
//!
//! Invariant: a key is reported as absent or deleted only after every partition was searched.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::filter::KeyOrValue;
use super::latest::NewestRecord;
use super::partitioner::Partitioner;
use super::position::LogPosition;
use super::ranges::{RangePlan, RangeStart, StoredRanges, read_all};
use super::record::StoredRecordRef;
use super::schema_loader::LoadedSchema;
use crate::error::ToolError;
use ottla_base::ids::{Offset, PartitionIndex};
use ottla_client::{IsolationLevel, KafkaClient, PartitionName};
use ottla_schemas::SchemaType;
use ottla_schemas::json::Json;

const FIRST_WINDOW: Offset = 1000;

/// The serialized forms that one key may have in a topic.
#[derive(Default)]
pub struct KeyForms {
    pub stored: BTreeSet<Vec<u8>>,
    /// The forms that match only in a record whose key schema is given in a header.
    pub with_header: BTreeSet<Vec<u8>>,
    pub json: JsonKeys,
}

/// Keys with a JSON Schema. Their bytes depend on the serializer's spacing and order of members, so they are compared
/// as values.
#[derive(Default)]
pub struct JsonKeys(BTreeSet<String>);

/// The outcome of a search.
pub struct KeyLookup {
    /// The partition and offset of the newest record.
    pub position: Option<(PartitionIndex, Offset)>,
    pub is_tombstone: bool,
    pub searched: Vec<PartitionIndex>,
    pub partition_count: PartitionIndex,
}

impl KeyLookup {
    /// Looks up a key. Unless `searches_all`, the search ends once a value is found in a partition that a common
    /// partitioner would choose.
    pub async fn of(
        client: &KafkaClient,
        topic: &str,
        key: &KeyForms,
        searches_all: bool,
        warn: fn(&str),
    ) -> Result<KeyLookup, ToolError> {
        let found = client.topic(topic).await?.ok_or_else(|| format!("topic {topic} does not exist"))?;
        let partition_count = found.partitions.len() as PartitionIndex;
        let forms = || key.stored.iter().chain(&key.with_header);
        let is_likely = |partition: &PartitionIndex| {
            let chooses = |partitioner: &Partitioner| {
                forms().any(|form| partitioner.partition(form, partition_count) == *partition)
            };
            searches_all || !key.json.0.is_empty() || Partitioner::ALL.iter().any(chooses)
        };
        let (mut searched, others): (Vec<_>, Vec<_>) = (0..partition_count).partition(is_likely);
        let mut plan = RangePlan::stored(topic, &searched, IsolationLevel::Committed);
        let mut newest = search(client, &plan, key, None, warn).await?;
        if newest.is_none_or(|record| record.is_tombstone) && !others.is_empty() {
            plan = RangePlan::stored(topic, &others, IsolationLevel::Committed);
            newest = search(client, &plan, key, newest, warn).await?;
            searched = (0..partition_count).collect();
        }
        RangePlan::stored(topic, &searched, IsolationLevel::Committed).warn_of_hidden(client, warn).await?;
        Ok(KeyLookup {
            position: newest.map(|record| (record.partition, record.offset)),
            is_tombstone: newest.is_some_and(|record| record.is_tombstone),
            searched,
            partition_count,
        })
    }
}

impl KeyForms {
    fn matches(&self, record: &StoredRecordRef<'_>) -> bool {
        let has_header = || KeyOrValue::Key.schema_header(record.headers).is_some();
        record.key.is_some_and(|key| self.stored.contains(key) || self.with_header.contains(key) && has_header())
            || self.json.matches(record)
    }
}

impl JsonKeys {
    /// Adds a key that the user typed, if one of the topic's key `schemas` is a JSON Schema.
    pub fn add(&mut self, schemas: &[Arc<LoadedSchema>], text: &str) {
        if schemas.iter().any(|schema| schema.schema_type == SchemaType::Json)
            && text.trim_start().starts_with(['{', '['])
        {
            self.0.extend(canonical(text));
        }
    }

    /// Reads the whole topic, and returns the byte sequences in which these keys are stored.
    pub async fn spellings(
        &self,
        client: &KafkaClient,
        topic: &str,
        warn: fn(&str),
    ) -> Result<BTreeSet<Vec<u8>>, ToolError> {
        let mut found = BTreeSet::new();
        if self.0.is_empty() {
            return Ok(found);
        }
        let plan = RangePlan::stored(topic, &[], IsolationLevel::Everything);
        let reader = plan.reader_of(client, &plan.stored_ranges(client).await?);
        let keep = |_: &PartitionName, record: &StoredRecordRef<'_>| {
            found.extend(record.key.filter(|_| self.matches(record)).map(<[u8]>::to_vec));
        };
        read_all(reader, warn, keep).await?;
        Ok(found)
    }

    fn matches(&self, record: &StoredRecordRef<'_>) -> bool {
        let text = || {
            let framed = KeyOrValue::Key.framed(record.key?, record.headers)?;
            canonical(str::from_utf8(framed.open(SchemaType::Json).ok()?.1).ok()?)
        };
        !self.0.is_empty() && text().is_some_and(|text| self.0.contains(&text))
    }
}

/// A canonical text that is the same for all spellings of a JSON value. Numbers keep their digits.
fn canonical(text: &str) -> Option<String> {
    fn sort(value: &mut Json) {
        match value {
            Json::Object(members) => {
                members.sort_by(|(one, _), (other, _)| one.cmp(other));
                members.iter_mut().for_each(|(_, member)| sort(member));
            }
            Json::Array(items) => items.iter_mut().for_each(sort),
            _ => {}
        }
    }
    let mut value = Json::parse(text).ok()?;
    sort(&mut value);
    Some(format!("{value:?}"))
}

/// Returns the newest of `known` and the last match in each partition of `plan`.
async fn search(
    client: &KafkaClient,
    plan: &RangePlan,
    key: &KeyForms,
    known: Option<NewestRecord>,
    warn: fn(&str),
) -> Result<Option<NewestRecord>, String> {
    let last_matches = async |ranges: &StoredRanges| {
        let mut last = BTreeMap::new();
        let keep = |_: &PartitionName, record: &StoredRecordRef<'_>| {
            if key.matches(record) {
                last.insert(record.partition, NewestRecord::of(record));
            }
        };
        read_all(plan.reader_of(client, ranges), warn, keep).await.map(|()| last)
    };
    let newest_of = |last: &BTreeMap<_, NewestRecord>| {
        last.values().copied().chain(known).reduce(|one, other| if other.is_newer_than(&one) { other } else { one })
    };
    let mut all = plan.stored_ranges(client).await?;
    let mut unread = all.clone();
    let mut window = FIRST_WINDOW;
    let mut last = BTreeMap::new();
    while !unread.is_empty() {
        let mut windows = StoredRanges::new();
        for (name, range) in &mut unread {
            let start = range.end.saturating_sub(window).max(range.start);
            windows.insert(name.clone(), start..std::mem::replace(&mut range.end, start));
        }
        last.extend(last_matches(&windows).await?);
        unread.retain(|name, range| !range.is_empty() && !last.contains_key(&name.partition));
        // Only a record that is at least as new as the best so far can replace it.
        if let Some(newest) = newest_of(&last).filter(|newest| newest.timestamp_ms >= 0 && !unread.is_empty()) {
            let from = RangeStart::At(LogPosition::Time(newest.timestamp_ms));
            let newer = RangePlan { from, ..plan.clone() }.stored_ranges(client).await?;
            unread.retain(|name, range| {
                range.start = newer.get(name).map_or(range.end, |newer| newer.start.max(range.start));
                !range.is_empty()
            });
        }
        window = window.saturating_mul(4);
    }
    last.extend(last_matches(&plan.extend(client, &mut all).await?).await?);
    Ok(newest_of(&last))
}
