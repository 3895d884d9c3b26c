//! The offsets that a request selects, and links to other offsets.
//!
//! The user selects records with `partition`, `from` and `until`. A link continues from there with `after` and
//! `before`, which are dot-separated lists of each partition's first offset and end offset.

use std::collections::BTreeMap;
use std::ops::Range;

use futures_util::future::join_all;

use super::filter::CONDITIONS;
use super::formats::PartFormat;
use super::merge::OffsetRanges;
use super::schema_choice;
use super::window::ScanOrder;
use crate::kit::{Link, PageContext, PageFailure};
use ottla_base::ids::{Offset, PartitionIndex};
use ottla_client::{IsolationLevel, KafkaClient, PartitionName};
use ottla_tools::records::LogPosition;

/// The maximum number of partitions shown together. Each one needs a fetch and an entry in every link.
pub(super) const MERGED_MAX: usize = 1000;
/// The parameters that select records, in addition to the search conditions.
const CHOICES: [&str; 5] = ["partition", "cause", "from", "until", "order"];
/// The parameters that say how records are shown.
const DISPLAY: [&str; 4] = [PartFormat::PARAMETERS[0], PartFormat::PARAMETERS[1], "zone", "columns"];
/// The special ListOffsets timestamps that request the start and the end of a log.
const START: i64 = -2;
const END: i64 = -1;

/// A selection of a topic's offsets, limited to those that were committed when it was made.
#[derive(Default)]
pub(super) struct RecordSelection {
    /// The partition that the first entry of a link's offset list refers to.
    pub first: PartitionIndex,
    /// All offsets that the partitions hold.
    pub stored: OffsetRanges,
    /// The offsets that the user selected.
    pub chosen: OffsetRanges,
    /// The offsets to read now.
    pub ranges: OffsetRanges,
    /// The number of offsets blocked by an open transaction.
    pub unstable: u64,
    /// Why partitions are missing.
    pub failures: Vec<String>,
}

/// Returns the topic's partition count, or an error if the topic does not exist.
pub(in crate::pages) async fn partition_count(client: &KafkaClient, topic: &str) -> Result<usize, PageFailure> {
    let found = client.describe_topics(Some(&[topic]), false).await?;
    let count = found.first().map(|topic| topic.partitions.len());
    count.ok_or_else(|| PageFailure::not_found(format!("Topic {topic} not found")))
}

/// The requested sort order. It defaults to oldest first if the request specifies a start position.
pub(super) fn order_of(visit: &PageContext) -> ScanOrder {
    match (visit.text("order"), visit.text("from")) {
        ("newest", _) | ("", "") => ScanOrder::NewestFirst,
        _ => ScanOrder::OldestFirst,
    }
}

/// A link to a page under a topic's Records tab. For this request's topic, it keeps the current display settings.
pub(super) fn records_link(visit: &PageContext, topic: &str, below: &[&str]) -> Link {
    let link = visit.link(&[&["topics", topic, "records"][..], below].concat());
    let kept = DISPLAY
        .into_iter()
        .chain(schema_choice::PARAMETERS.into_iter().flatten())
        .filter(|_| topic == visit.parameters[0]);
    kept.fold(link, |link, name| link.with(name, visit.text(name)))
}

pub(super) fn record_link(visit: &PageContext, topic: &str, partition: PartitionIndex, offset: Offset) -> Link {
    records_link(visit, topic, &[&partition.to_string(), &offset.to_string()])
}

/// A link to a page under the Records tab of this request's topic, keeping the user's selection.
pub(super) fn selection_link(visit: &PageContext, below: &[&str]) -> Link {
    let link = records_link(visit, &visit.parameters[0], below);
    CONDITIONS.into_iter().flatten().chain(CHOICES).fold(link, |link, name| link.with(name, visit.text(name)))
}

impl RecordSelection {
    /// Resolves the request's selection by querying the leaders of a topic with `count` partitions.
    pub(super) async fn of(
        visit: &PageContext,
        client: &KafkaClient,
        count: usize,
    ) -> Result<RecordSelection, PageFailure> {
        let topic = &*visit.parameters[0];
        let partitions = partitions_of(visit, count)?;
        let from = position_of(visit, "from", "From")?.unwrap_or(LogPosition::Start);
        let until = position_of(visit, "until", "Before")?.unwrap_or(LogPosition::End);
        let after = parse_positions(visit, "after", partitions.start)?;
        let before = parse_positions(visit, "before", partitions.start)?;
        let mut questions = vec![(START, IsolationLevel::Committed), (END, IsolationLevel::Committed)];
        for position in [from, until] {
            if let LogPosition::Time(ms) = position {
                questions.push((ms.max(0), IsolationLevel::Committed));
            }
        }
        let names: Vec<_> = partitions.clone().map(|partition| PartitionName::new(topic, partition)).collect();
        let ask = |(time, visible): (i64, IsolationLevel)| {
            let times = names.iter().map(|name| (name.clone(), time)).collect();
            async move { client.offsets_at(&times, visible).await }
        };
        // Query the high watermarks first, so that they exceed the last stable offset only if a transaction is open,
        // however fast records arrive.
        let high_watermarks = ask((END, IsolationLevel::Everything)).await;
        let mut responses = join_all(questions.into_iter().map(ask)).await;
        responses.insert(2, high_watermarks);
        let mut selection = RecordSelection { first: partitions.start, ..RecordSelection::default() };
        for name in &names {
            let found: Result<Vec<Offset>, _> = responses.iter().map(|response| response[name].clone()).collect();
            let found = match found.map_err(PageFailure::from) {
                Ok(found) => found,
                Err(failure) if failure.status < 500 || names.len() == 1 => return Err(failure),
                Err(failure) => {
                    selection.failures.push(failure.message);
                    continue;
                }
            };
            let stored = found[0]..found[1].max(found[0]);
            let mut timed = found[3..].iter().copied();
            let [start, end] = [from, until].map(|position| match position {
                LogPosition::Start => stored.start,
                LogPosition::End => stored.end,
                LogPosition::Offset(offset) => offset,
                LogPosition::Time(_) => timed.next().filter(|offset| *offset >= 0).unwrap_or(stored.end),
            });
            let place = |places: &BTreeMap<PartitionIndex, Offset>| places.get(&name.partition).copied();
            let range = place(&after).unwrap_or(start)..place(&before).unwrap_or(end);
            selection.unstable += found[2].max(stored.end).abs_diff(stored.end);
            selection.ranges.insert(name.partition, within(range, &stored));
            selection.chosen.insert(name.partition, within(start..end, &stored));
            selection.stored.insert(name.partition, stored);
        }
        Ok(selection)
    }

    /// Formats one end of each range as the value of `after` or `before`.
    pub(super) fn places(&self, ranges: &OffsetRanges, end: impl Fn(&Range<Offset>) -> Offset) -> String {
        let last = ranges.keys().next_back().copied().unwrap_or(self.first);
        let place = |partition| ranges.get(&partition).map(|range| end(range).to_string()).unwrap_or_default();
        (self.first..=last).map(place).collect::<Vec<_>>().join(".")
    }

    /// The link to exactly these offsets.
    pub(super) fn between(&self, link: Link, ranges: &OffsetRanges) -> Link {
        let after = self.places(ranges, |range| range.start);
        let before = self.places(ranges, |range| range.end);
        link.with("after", after).with("before", before)
    }
}

/// Intersects `range` with `bounds`. If they do not overlap, returns an empty range at the nearest bound.
pub(super) fn within(range: Range<Offset>, bounds: &Range<Offset>) -> Range<Offset> {
    let start = range.start.min(bounds.end).max(bounds.start);
    start..range.end.min(bounds.end).max(start)
}

fn partitions_of(visit: &PageContext, count: usize) -> Result<Range<PartitionIndex>, PageFailure> {
    let all = 0..PartitionIndex::try_from(count).unwrap_or(PartitionIndex::MAX);
    match visit.number("partition", "Partition")? {
        Some(partition) if all.contains(&partition) => Ok(partition..partition + 1),
        Some(_) => Err(PageFailure::invalid(format!("Partition: must be between 0 and {}", all.end - 1))),
        None if count > MERGED_MAX => Ok(0..1),
        None => Ok(all),
    }
}

fn position_of(visit: &PageContext, name: &str, label: &str) -> Result<Option<LogPosition>, PageFailure> {
    // The table shows times in UTC without saying so in each row, and people copy them from there.
    let parse = |text: &str| {
        let in_utc = |why| LogPosition::parse(&format!("{text}Z"), visit.now_ms()).map_err(|_| why);
        LogPosition::parse(text, visit.now_ms()).or_else(in_utc)
    };
    let position = Some(visit.text(name)).filter(|text| !text.is_empty()).map(parse).transpose();
    position.map_err(|why| PageFailure::invalid(format!("{label}: {why}")))
}

fn parse_positions(
    visit: &PageContext,
    name: &str,
    first: PartitionIndex,
) -> Result<BTreeMap<PartitionIndex, Offset>, PageFailure> {
    let places = (first..PartitionIndex::MAX).zip(visit.text(name).split('.')).filter(|(_, text)| !text.is_empty());
    let places = places.map(|(partition, text)| Some((partition, text.parse().ok()?))).collect::<Option<_>>();
    places.ok_or_else(|| PageFailure::invalid(format!("The URL has an invalid '{name}' parameter")))
}
