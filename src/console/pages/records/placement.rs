//! Chooses the partitions for a keyed record when the user has not selected one.
//!
//! Clients hash keys differently, and adding partitions changes the mapping, so the topic is searched for the key.
//! Invariant: the user is notified if the search was incomplete or impossible.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::filter::RecordFilter;
use super::merge::OffsetRanges;
use super::scan::{RecordMatcher, RecordScan, ScanLimits};
use super::window::{ScanOrder, ScannedRecord};
use crate::kit::{PageContext, PageFailure};
use ottla_base::ids::{PartitionIndex, WallMillis};
use ottla_base::phrases::counted;
use ottla_client::{IsolationLevel, KafkaClient, PartitionName};
use ottla_tools::records::Partitioner;
use ottla_web::{Operation, ResourceType};

/// A tombstone in the wrong partition deletes nothing, so its search is allowed more time.
const TOMBSTONE_SEARCH_TIME: Duration = Duration::from_secs(15);
const SEARCH_TIME: Duration = Duration::from_secs(3);
/// Limits a scan step to one fetch.
const STEP: ScanLimits = ScanLimits { rows: 1, bytes: 1, time: Duration::ZERO };
const SAMPLE: ScanLimits = ScanLimits { rows: 100, bytes: 32 << 20, time: Duration::from_secs(1) };
const SAMPLED_KEY_BYTES_MAX: usize = 4096;
/// The special ListOffsets timestamps that request the start and the end of a log.
const LOG_ENDS: [i64; 2] = [-2, -1];

/// The partitions to which a record is produced.
pub(super) struct KeyPlacement {
    /// Never empty. Only a tombstone can have more than one.
    pub partitions: Vec<PartitionIndex>,
    /// A sentence about how they were chosen; empty if there is nothing to add.
    pub note: String,
}

/// What a search for a key has found.
#[derive(Default)]
struct KeySearch {
    /// The partitions in which the key's newest record has a value, each with that record's timestamp.
    holders: BTreeMap<PartitionIndex, WallMillis>,
    /// The partitions that may hold the key in records that were not read.
    unfinished: BTreeSet<PartitionIndex>,
}

impl KeyPlacement {
    /// A tombstone goes to every partition that holds the key, and another record to the one with its newest value.
    pub(super) async fn find(
        visit: &PageContext,
        key: &Bytes,
        count: PartitionIndex,
        is_tombstone: bool,
    ) -> Result<KeyPlacement, PageFailure> {
        let topic = &*visit.parameters[0];
        if !visit.caller.may_see(Operation::Read, ResourceType::Topic, topic) {
            let note = "Without Read permission, the console cannot search for the key, so it used Java's partitioner.";
            return Ok(KeyPlacement {
                partitions: vec![Partitioner::Murmur2.partition(key, count)],
                note: note.into(),
            });
        }
        let (client, _permit) = visit.reader()?;
        let hashed = BTreeSet::from(Partitioner::ALL.map(|partitioner| partitioner.partition(key, count)));
        let mut search = KeySearch::default();
        let ranges = search.ranges(&client, topic, count).await;
        let sieve = RecordMatcher::new(visit, &client, topic, Some(RecordFilter::from_stored_key(key.clone()))).await?;
        search.run(visit, &sieve, &ranges, (!is_tombstone).then_some(&hashed)).await?;
        let mut partitions = Vec::new();
        let mut note = String::new();
        if is_tombstone {
            partitions.extend(search.holders.keys().chain(search.unfinished.intersection(&hashed)));
            partitions.sort_unstable();
            partitions.dedup();
        } else {
            partitions.extend(search.holders.iter().max_by_key(|(_, ms)| **ms).map(|(partition, _)| *partition));
        }
        if !search.unfinished.is_empty() && (is_tombstone || partitions.is_empty()) {
            let unfinished = counted(search.unfinished.len(), "partition");
            note = format!("The search for the key did not finish in {unfinished}; check with ottla get.");
        } else if is_tombstone && partitions.is_empty() {
            note = "No partition held a value for this key.".to_owned();
        }
        if partitions.is_empty() {
            let sieve = RecordMatcher::new(visit, &client, topic, None).await?;
            partitions.push(partitioner_of(&sieve, &ranges, count).await?.partition(key, count));
        }
        Ok(KeyPlacement { partitions, note })
    }
}

impl KeySearch {
    /// The committed offsets of the partitions that are available and not empty.
    async fn ranges(&mut self, client: &KafkaClient, topic: &str, count: PartitionIndex) -> OffsetRanges {
        let names = Vec::from_iter((0..count).map(|partition| PartitionName::new(topic, partition)));
        let [start, end] = LOG_ENDS.map(|time| BTreeMap::from_iter(names.iter().map(|name| (name.clone(), time))));
        let starts = client.offsets_at(&start, IsolationLevel::Committed).await;
        let ends = client.offsets_at(&end, IsolationLevel::Committed).await;
        let mut ranges = OffsetRanges::new();
        for name in &names {
            match (&starts[name], &ends[name]) {
                (Ok(start), Ok(end)) => ranges.extend((start < end).then_some((name.partition, *start..*end))),
                _ => _ = self.unfinished.insert(name.partition),
            }
        }
        ranges
    }

    /// Reads the partitions backwards, round-robin, each until it finds the key's newest record. As in `ottla get`,
    /// finding a value ends the search once the `sufficient` partitions are done.
    async fn run(
        &mut self,
        visit: &PageContext,
        sieve: &Arc<RecordMatcher>,
        ranges: &OffsetRanges,
        sufficient: Option<&BTreeSet<PartitionIndex>>,
    ) -> Result<(), PageFailure> {
        let env = &visit.state.env;
        let deadline = env.now() + if sufficient.is_some() { SEARCH_TIME } else { TOMBSTONE_SEARCH_TIME };
        // A record that is too large to be read has no content, and may have any key.
        let row =
            |record: ScannedRecord, _: &_, _: &mut _| Some((record.content?.value.is_some(), record.timestamp_ms));
        let mut scans = VecDeque::from_iter(ranges.iter().map(|(partition, range)| {
            let ranges = OffsetRanges::from([(*partition, range.clone())]);
            (*partition, RecordScan::new(sieve, &ranges, ScanOrder::NewestFirst, 1, row))
        }));
        while env.now() < deadline
            && let Some((partition, mut scan)) = scans.pop_front()
        {
            let found = scan.advance(STEP).await?.pop();
            if found == Some(None) || !scan.failures.is_empty() {
                self.unfinished.insert(partition);
            }
            match found.flatten() {
                Some((has_value, timestamp_ms)) => self.holders.extend(has_value.then_some((partition, timestamp_ms))),
                None if !scan.windows.is_spent() => scans.push_back((partition, scan)),
                None => {}
            }
            let are_done =
                |partitions: &BTreeSet<_>| scans.iter().all(|(partition, _)| !partitions.contains(partition));
            if !self.holders.is_empty() && sufficient.is_some_and(are_done) {
                break;
            }
        }
        self.unfinished.extend(scans.iter().map(|(partition, _)| *partition));
        Ok(())
    }
}

/// Detects the partitioner that placed the topic's newest keys, falling back to the Java client's.
async fn partitioner_of(
    sieve: &Arc<RecordMatcher>,
    ranges: &OffsetRanges,
    count: PartitionIndex,
) -> Result<Partitioner, PageFailure> {
    let mut scan = RecordScan::new(sieve, ranges, ScanOrder::NewestFirst, SAMPLE.rows, |record, _, _| {
        let key = record.content?.key.filter(|key| key.len() <= SAMPLED_KEY_BYTES_MAX)?;
        Some((key.to_vec(), record.partition))
    });
    let sample = scan.collect(SAMPLE).await?.into_iter().flatten().collect();
    Ok(Partitioner::detect(&sample, count).unwrap_or_default())
}
