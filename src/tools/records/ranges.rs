//! Resolves the positions that a user requests to an offset range for each partition.

use std::collections::{BTreeMap, VecDeque};
use std::ops::{ControlFlow, Range};

use super::position::LogPosition;
use super::record::StoredRecordRef;
use crate::error::ToolError;
use ottla_base::ids::{Offset, PartitionIndex, WallMillis};
use ottla_base::phrases::counted;
use ottla_client::{
    IsolationLevel, KafkaClient, PartitionName, ReadRange, TopicReader, TopicReaderEvent, TopicSubscription,
};

/// The special ListOffsets timestamps for the start and the end of a log.
const START: WallMillis = -2;
const END: WallMillis = -1;

pub type StoredRanges = BTreeMap<PartitionName, Range<Offset>>;
type RangeBoundaries = BTreeMap<PartitionName, Offset>;

/// What a consumer without a group reads.
#[derive(Clone)]
pub struct RangePlan {
    pub topics: TopicSubscription,
    /// If empty, all partitions are read. Without `until`, that includes partitions that are added later.
    pub partitions: Vec<PartitionIndex>,
    pub from: RangeStart,
    /// The first record that is not read, capped at the current end. With `None`, the reader waits for new records.
    pub until: Option<LogPosition>,
    pub visible: IsolationLevel,
}

/// Where the range of each partition begins.
#[derive(Clone, Copy, Debug)]
pub enum RangeStart {
    /// An offset outside the log is clamped to the nearer end.
    At(LogPosition),
    /// This many records before the end of the range.
    Last(u64),
}

impl RangePlan {
    /// All stored records of these partitions, or of the whole topic if `partitions` is empty.
    pub(super) fn stored(topic: &str, partitions: &[PartitionIndex], visible: IsolationLevel) -> RangePlan {
        RangePlan {
            topics: TopicSubscription::Listed([topic.to_owned()].into()),
            partitions: partitions.to_vec(),
            from: RangeStart::At(LogPosition::Start),
            until: Some(LogPosition::End),
            visible,
        }
    }

    /// Resolves the offsets and creates a reader. Fails with the name of a partition that does not exist.
    pub(super) async fn reader(&self, client: &KafkaClient) -> Result<TopicReader, String> {
        Ok(self.reader_of(client, &self.ranges(client).await?))
    }

    pub(super) fn reader_of(&self, client: &KafkaClient, ranges: &StoredRanges) -> TopicReader {
        let ranges = ranges
            .iter()
            .map(|(name, range)| (name.clone(), ReadRange { next: range.start, end: self.until.map(|_| range.end) }));
        let growth = (self.until.is_none() && self.partitions.is_empty()).then(|| self.topics.clone());
        TopicReader::new(client, self.visible, ranges.collect(), growth)
    }

    /// The non-empty ranges of a plan that has an end, clamped to the start of each log.
    pub async fn stored_ranges(&self, client: &KafkaClient) -> Result<StoredRanges, ToolError> {
        let mut ranges = self.ranges(client).await?;
        let floors = self.offsets_at(client, ranges.keys(), START).await?;
        ranges.retain(|name, range| {
            range.start = range.start.max(floors[name]);
            !range.is_empty()
        });
        Ok(ranges)
    }

    /// If the plan reads to the end, extends `ranges` to the current end offsets, and returns the added ranges. During
    /// a long read, compaction can remove a key's record in favour of one beyond the old end.
    pub(super) async fn extend(&self, client: &KafkaClient, ranges: &mut StoredRanges) -> Result<StoredRanges, String> {
        let mut added = StoredRanges::new();
        if self.until == Some(LogPosition::End) {
            let ends = self.offsets_at(client, ranges.keys(), END).await?;
            for (name, range) in ranges.iter_mut().filter(|(name, range)| ends[*name] > range.end) {
                added.insert(name.clone(), std::mem::replace(&mut range.end, ends[name])..ends[name]);
            }
        }
        Ok(added)
    }

    /// Warns if an open transaction hides records from a plan that reads committed records to the end.
    pub(super) async fn warn_of_hidden(&self, client: &KafkaClient, warn: fn(&str)) -> Result<(), String> {
        if !matches!(self.visible, IsolationLevel::Committed) || self.until != Some(LogPosition::End) {
            return Ok(());
        }
        // The high watermarks are read first, so that records written between the two requests raise no warning.
        let names = self.partition_names(client).await?;
        let all = RangePlan { visible: IsolationLevel::Everything, ..self.clone() };
        let ends = all.offsets_at(client, names.iter(), END).await?;
        let stable = self.offsets_at(client, ends.keys(), END).await?;
        let mut hidden = stable.iter().filter(|(name, offset)| **offset < ends[*name]);
        if let Some((PartitionName { topic, partition }, offset)) = hidden.next() {
            let count = counted(1 + hidden.count(), "partition");
            let first = format!("{topic}-{partition}");
            warn(&format!(
                "the result may be out of date, because an open transaction hides the newest records of {count}. For \
                 example, {first} was read only up to offset {offset}. Run `ottla transactions` for details"
            ));
        }
        Ok(())
    }

    async fn ranges(&self, client: &KafkaClient) -> Result<StoredRanges, String> {
        let names = self.partition_names(client).await?;
        // Fetch the ends first, so that a range that was empty when the command started stays empty.
        let ends = match (self.from, self.until) {
            (RangeStart::At(LogPosition::Start), None) => names.into_iter().map(|name| (name, Offset::MAX)).collect(),
            _ => self.offsets_at(client, names.iter(), END).await?,
        };
        let ends = self.locate(client, self.until.unwrap_or(LogPosition::End), &ends).await?;
        let starts = match self.from {
            RangeStart::At(position) => self.locate(client, position, &ends).await?,
            RangeStart::Last(count) => self.count_back(client, count, &ends).await?,
        };
        Ok(ends.iter().map(|(name, end)| (name.clone(), starts[name]..*end)).collect())
    }

    async fn partition_names(&self, client: &KafkaClient) -> Result<Vec<PartitionName>, String> {
        let mut names = Vec::new();
        for topic in client.describe_topics(self.topics.names().as_deref(), false).await? {
            if !self.topics.includes(&topic.name, topic.is_internal) {
                continue;
            }
            if let Some(missing) = self.partitions.iter().find(|index| topic.partition(**index).is_none()) {
                let has = counted(topic.partitions.len(), "partition");
                return Err(format!("partition {missing} does not exist: topic {} has {has}", topic.name));
            }
            let indexes = topic.partitions.iter().map(|partition| partition.index);
            let chosen = indexes.filter(|index| self.partitions.is_empty() || self.partitions.contains(index));
            names.extend(chosen.map(|index| PartitionName::new(&topic.name, index)));
        }
        Ok(names)
    }

    /// The offset of a position in each partition, capped at the partition's end.
    async fn locate(
        &self,
        client: &KafkaClient,
        position: LogPosition,
        ends: &RangeBoundaries,
    ) -> Result<RangeBoundaries, String> {
        let all = |offset: Offset| ends.iter().map(|(name, end)| (name.clone(), offset.min(*end))).collect();
        match position {
            LogPosition::Start => Ok(all(0)),
            LogPosition::End => Ok(ends.clone()),
            LogPosition::Offset(offset) => Ok(all(offset)),
            LogPosition::Time(at_ms) => {
                let mut found = self.offsets_at(client, ends.keys(), at_ms).await?;
                found.iter_mut().for_each(|(name, at)| *at = if *at < 0 { ends[name] } else { ends[name].min(*at) });
                Ok(found)
            }
        }
    }

    /// The offset of the record that is `count` records before each end. Markers, aborted records and compaction
    /// leave offsets without a record, so the records are counted, in windows that double.
    async fn count_back(
        &self,
        client: &KafkaClient,
        count: u64,
        ends: &RangeBoundaries,
    ) -> Result<RangeBoundaries, String> {
        let floors = self.offsets_at(client, ends.keys(), START).await?;
        let mut starts = ends.clone();
        let mut missing: BTreeMap<_, _> = ends.keys().map(|name| (name.clone(), count)).collect();
        let mut window = Offset::try_from(count).unwrap_or(Offset::MAX).saturating_add(16);
        loop {
            missing.retain(|name, missing| *missing > 0 && starts[name] > floors[name]);
            if missing.is_empty() {
                return Ok(starts);
            }
            let range = |end: Offset, floor| ReadRange { next: end.saturating_sub(window).max(floor), end: Some(end) };
            let ranges: BTreeMap<_, _> = missing.keys().map(|it| (it.clone(), range(starts[it], floors[it]))).collect();
            let mut found = BTreeMap::<_, VecDeque<Offset>>::new();
            let reader = TopicReader::new(client, self.visible, ranges.clone(), None);
            let keep = |source: &PartitionName, record: &StoredRecordRef<'_>| {
                let last = found.entry(source.clone()).or_default();
                last.push_back(record.offset);
                last.drain(..usize::from(last.len() as u64 > missing[source]));
            };
            read_all(reader, |_| (), keep).await?;
            for (name, missing) in &mut missing {
                let last = found.remove(name).unwrap_or_default();
                *missing -= last.len() as u64;
                starts.insert(name.clone(), if *missing == 0 { last[0] } else { ranges[name].next });
            }
            window = window.saturating_mul(2);
        }
    }

    async fn offsets_at(
        &self,
        client: &KafkaClient,
        names: impl Iterator<Item = &PartitionName>,
        time: WallMillis,
    ) -> Result<RangeBoundaries, String> {
        let found = client.offsets_at(&names.map(|name| (name.clone(), time)).collect(), self.visible).await;
        found.into_iter().map(|(name, offset)| Ok((name, offset?))).collect()
    }
}

/// Passes every record of a reader that has an end to `visit`.
pub(super) async fn read_all(
    mut reader: TopicReader,
    warn: fn(&str),
    mut visit: impl FnMut(&PartitionName, &StoredRecordRef<'_>),
) -> Result<(), String> {
    while let Some(changes) = reader.news().await? {
        match changes {
            TopicReaderEvent::Warning(sentence) => warn(&sentence),
            TopicReaderEvent::Records(runs) => {
                for run in runs {
                    run.visit(|batch, record| {
                        visit(
                            &run.source,
                            &StoredRecordRef::new(&run.source.topic, run.source.partition, batch, record),
                        );
                        ControlFlow::<()>::Continue(())
                    })?;
                }
            }
        }
    }
    Ok(())
}
