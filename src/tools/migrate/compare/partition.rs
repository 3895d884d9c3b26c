//! Walks through one partition on both clusters, comparing whole batches where their bytes are identical, and
//! individual records otherwise. Pure.
//!
//! Invariants: every offset below `at` has been compared, or has been reported as not compared. The walk holds at most
//! one response from each side. Leader epochs are not compared, because a converted batch has none of its own.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;

use super::compaction::CompactionDiffTracker;
use super::plan::{ComparisonPlan, MigrationStage};
use super::report::ComparedSide::{Source, Target};
use super::report::{ComparedSide, ComparisonReport, Discrepancy, DiscrepancyKind};
use ottla_base::ids::Offset;
use ottla_base::phrases::counted;
use ottla_client::PartitionName;
use ottla_records::{BatchHeader, Record, batches, crc_matches, layout, old_formats, records};

const AFTER_STOP: &str =
    "if the target has been in use since the cutover, add --after-stop to ignore the changes made since then";

/// The state of the comparison of one partition.
pub(super) struct PartitionComparison {
    pub name: PartitionName,
    moment: MigrationStage,
    listed_max: usize,
    at: Offset,
    /// The high watermarks when the comparison began; it ends at the lower one.
    ends: [Offset; 2],
    fetched: [FetchedLog; 2],
    /// `None` unless the topic is compacted.
    ledger: Option<CompactionDiffTracker>,
    has_failed: bool,
    found: ComparisonReport,
}

/// The fetched batches of one side that extend beyond `at`.
#[derive(Default)]
struct FetchedLog {
    batches: VecDeque<(BatchHeader, Bytes)>,
    /// The records of the first batch that are still to be compared, once it has been decoded.
    decoded: Option<VecDeque<Record>>,
}

/// A record with its batch.
type RecordInBatch<'a> = (&'a BatchHeader, &'a Record);

impl PartitionComparison {
    /// Creates a walk over the offsets that are in both `extents`. Offsets that only one side has are reported
    /// immediately.
    pub(super) fn new(
        name: PartitionName,
        extents: [Range<Offset>; 2],
        is_compacted: bool,
        plan: &ComparisonPlan,
    ) -> PartitionComparison {
        let [source, target] = extents;
        let mut walk = PartitionComparison {
            name,
            moment: plan.moment,
            listed_max: plan.listed_max,
            at: source.start.min(target.start),
            ends: [source.end, target.end],
            fetched: Default::default(),
            ledger: is_compacted.then(CompactionDiffTracker::default),
            has_failed: false,
            found: ComparisonReport::default(),
        };
        walk.skip_to([source.start, target.start]);
        walk
    }

    /// The offsets that are still to be compared.
    pub(super) fn offsets_left(&self) -> u64 {
        if self.has_failed { 0 } else { self.end().saturating_sub(self.at).max(0).unsigned_abs() }
    }

    /// The offset from which a side must be fetched before the walk can continue.
    pub(super) fn wanted(&self, side: ComparedSide) -> Option<Offset> {
        (self.offsets_left() > 0 && self.fetched[side as usize].batches.is_empty()).then_some(self.at)
    }

    /// Adds a side's response to a fetch at [`PartitionComparison::wanted`]. Returns false if it contains no complete
    /// batch.
    pub(super) fn take(&mut self, side: ComparedSide, log: Bytes) -> bool {
        let upgraded = old_formats::upgrade(log, 0);
        let whole = upgraded.and_then(|log| batches(log).collect::<Result<Vec<_>, _>>());
        let whole = whole.unwrap_or_else(|error| {
            self.fail(side, &error.to_string());
            Vec::new()
        });
        let fetched = &mut self.fetched[side as usize].batches;
        fetched.extend(whole.into_iter().filter(|(header, _)| header.next_offset() > self.at));
        !fetched.is_empty()
    }

    /// Compares as far as batches have been fetched from both sides.
    pub(super) fn advance(&mut self) {
        while self.offsets_left() > 0 {
            let [Some(source), Some(target)] = self.fetched.each_ref().map(|log| log.batches.front().cloned()) else {
                return;
            };
            if let Err((side, why)) = self.step([source, target]) {
                return self.fail(side, &why);
            }
            for log in &mut self.fetched {
                while log.batches.front().is_some_and(|(header, _)| header.next_offset() <= self.at) {
                    (_, log.decoded) = (log.batches.pop_front(), None);
                }
            }
        }
    }

    /// Skips to the later of the two log start offsets. Returns false if neither is ahead of the walk.
    pub(super) fn skip_to(&mut self, [source, target]: [Offset; 2]) -> bool {
        if source.max(target) <= self.at {
            return false;
        }
        let gone = self.at..source.min(self.ends[Target as usize]);
        if !gone.is_empty() {
            self.found.leave_out(&self.name, format_args!("{}: deleted on the source", span(&gone)));
        }
        let lacking = self.at.max(source)..target.min(self.ends[Source as usize]);
        // Kafka Streams purges processed records from repartition topics.
        let is_purged = self.name.topic.ends_with("-repartition");
        let is_emptied = lacking.start == source && lacking.end == self.ends[Source as usize] && !is_purged;
        if !lacking.is_empty() && self.moment == MigrationStage::AfterStop && is_emptied {
            self.found.record_read_failure(
                &self.name,
                Target,
                format_args!("all records were deleted ({})", span(&lacking)),
            );
        } else if !lacking.is_empty() && self.moment == MigrationStage::AfterStop {
            self.found.leave_out(&self.name, format_args!("{}: deleted on the target", span(&lacking)));
        } else if !lacking.is_empty() {
            let detail = format!("the target has deleted {}, which the source still has; {AFTER_STOP}", span(&lacking));
            self.record_difference(DiscrepancyKind::LogStart, lacking.start, detail);
        }
        self.at = source.max(target);
        self.fetched = Default::default();
        true
    }

    /// Ends the walk, because a side cannot be read any further.
    pub(super) fn fail(&mut self, side: ComparedSide, why: &str) {
        if !std::mem::replace(&mut self.has_failed, true) {
            self.found.record_read_failure(format_args!("{}, {}", self.name, span(&(self.at..self.end()))), side, why);
        }
    }

    /// Ends the walk and returns its report.
    pub(super) fn finish(mut self) -> ComparisonReport {
        if let Some(ledger) = self.ledger.take().filter(|_| !self.has_failed) {
            self.settle(&ledger);
        }
        let [source, target] = self.ends;
        let beyond = self.end()..source.max(target);
        let ahead = if source > target { Source } else { Target };
        let only = format!("only {ahead} has {}", span(&beyond));
        match (ahead, self.moment) {
            _ if beyond.is_empty() => {}
            (Source, MigrationStage::WhileMirroring) | (Target, MigrationStage::AfterStop) => {
                self.found.leave_out(&self.name, only);
            }
            (Source, MigrationStage::AtRest) => {
                let detail = format!("{only}; if the mirror is still running, add --while-mirroring");
                self.record_difference(DiscrepancyKind::LogEnd, beyond.start, detail);
            }
            (Source, _) => self.record_difference(DiscrepancyKind::LogEnd, beyond.start, only),
            (Target, _) => {
                self.record_difference(DiscrepancyKind::LogEnd, beyond.start, format!("{only}; {AFTER_STOP}"))
            }
        }
        self.found.differences.sort_by_key(|difference| difference.offset);
        ComparisonReport { partitions: u64::from(!self.has_failed), ..self.found }
    }

    fn end(&self) -> Offset {
        self.ends[0].min(self.ends[1])
    }

    /// Compares up to the end of the batch that ends first.
    fn step(&mut self, fronts: [(BatchHeader, Bytes); 2]) -> Result<(), (ComparedSide, String)> {
        let [(source, source_bytes), (target, target_bytes)] = &fronts;
        let offsets = self.at..source.next_offset().min(target.next_offset()).min(self.end());
        let is_whole = offsets.start <= source.base_offset && source.next_offset() == offsets.end;
        let is_same =
            source.base_offset == target.base_offset && source_bytes[layout::MAGIC..] == target_bytes[layout::MAGIC..];
        if is_whole && is_same {
            check_crc(source, source_bytes).map_err(|why| (Source, why))?;
            if let Some(ledger) = self.ledger.as_mut().filter(|ledger| ledger.needs(source)) {
                for record in records(source_bytes).map_err(|error| (Source, error.to_string()))? {
                    ledger.observe_record(source, &record, None);
                }
            }
            let count = u64::from(source.records_count.max(0).unsigned_abs());
            self.found.equal_records += count;
            self.found.equal_by_bytes += count;
        } else {
            let of_source = self.fetched[0].take_records(&offsets).map_err(|why| (Source, why))?;
            let of_target = self.fetched[1].take_records(&offsets).map_err(|why| (Target, why))?;
            self.merge([source, target], [of_source, of_target]);
        }
        if source.next_offset() == offsets.end || offsets.end == self.end() {
            self.found.bytes += source_bytes.len() as u64;
        }
        self.at = offsets.end;
        Ok(())
    }

    /// Compares the records that two batches have in the same range of offsets.
    fn merge(&mut self, headers: [&BatchHeader; 2], mut records: [VecDeque<Record>; 2]) {
        loop {
            let offsets = [0, 1].map(|side| records[side].front().map(|record| record.offset(headers[side])));
            let Some(offset) = offsets.into_iter().flatten().min() else { return };
            match [0, 1].map(|side| if offsets[side] == Some(offset) { records[side].pop_front() } else { None }) {
                [Some(source), Some(target)] => {
                    if let Some(ledger) = &mut self.ledger {
                        ledger.observe_record(headers[0], &source, None);
                    }
                    match difference((headers[0], &source), (headers[1], &target)) {
                        Some((kind, detail)) => self.record_difference(kind, offset, detail),
                        None => self.found.equal_records += 1,
                    }
                }
                [Some(record), None] => self.record_one_sided(Source, (headers[0], &record)),
                [None, Some(record)] => self.record_one_sided(Target, (headers[1], &record)),
                [None, None] => return,
            }
        }
    }

    fn record_one_sided(&mut self, holder: ComparedSide, placed @ (header, record): RecordInBatch<'_>) {
        if !self.ledger.as_mut().is_some_and(|ledger| ledger.observe_record(header, record, Some(holder))) {
            self.record_difference(
                one_sided_kind(holder),
                record.offset(header),
                format!("only {holder} has {}", noun(placed)),
            );
        }
    }

    /// Reports the one-sided records of a compacted partition.
    fn settle(&mut self, ledger: &CompactionDiffTracker) {
        let mut explained = ledger.seen - ledger.unchecked;
        let mut unchecked = ledger.unchecked;
        for lone in ledger.unsuperseded() {
            // A tombstone that is missing on the target resurrects a key, unless the target has run its own compaction.
            if lone.is_tombstone && (lone.holder == Target || self.moment == MigrationStage::AfterStop) {
                continue;
            }
            explained -= 1;
            // The record that superseded it may be among those that only the other side has so far.
            if self.ends[lone.holder.other() as usize] > self.end() {
                unchecked += 1;
                continue;
            }
            let detail = format!(
                "only {} has this record. Compaction cannot have removed it from the other cluster, because no newer \
                 record has the same key",
                lone.holder
            );
            self.record_difference(one_sided_kind(lone.holder), lone.offset, detail);
        }
        for (count, why) in [
            (explained, "removed by compaction on either the source or the target"),
            (unchecked, "compaction may have removed these records from the other cluster, but this was not checked"),
        ] {
            if count > 0 {
                self.found.leave_out(&self.name, format_args!("{} on one side only: {why}", counted(count, "record")));
            }
        }
    }

    fn record_difference(&mut self, kind: DiscrepancyKind, offset: Offset, detail: String) {
        let PartitionName { topic, partition } = &self.name;
        let partition = Some(*partition);
        let offset = Some(offset);
        let difference = || Discrepancy { kind, group: None, topic: topic.clone(), partition, offset, detail };
        self.found.record_difference(self.listed_max, difference);
    }
}

impl FetchedLog {
    /// Removes and returns the records of the first batch that lie within `offsets`.
    fn take_records(&mut self, offsets: &Range<Offset>) -> Result<VecDeque<Record>, String> {
        let Some((header, batch)) = self.batches.front().filter(|(header, _)| header.base_offset < offsets.end) else {
            return Ok(VecDeque::new());
        };
        let decoded = match &mut self.decoded {
            Some(decoded) => decoded,
            empty => {
                check_crc(header, batch)?;
                empty.insert(records(batch).map_err(|error| error.to_string())?.into())
            }
        };
        let count = decoded.iter().take_while(|record| record.offset(header) < offsets.end).count();
        Ok(decoded.drain(..count).filter(|record| record.offset(header) >= offsets.start).collect())
    }
}

fn check_crc(header: &BatchHeader, batch: &[u8]) -> Result<(), String> {
    let wrong = || format!("the batch at offset {} has an invalid checksum", header.base_offset);
    crc_matches(batch).then_some(()).ok_or_else(wrong)
}

/// The first field in which two records of the same offset differ.
fn difference(source: RecordInBatch<'_>, target: RecordInBatch<'_>) -> Option<(DiscrepancyKind, String)> {
    let both = |tell: fn(RecordInBatch<'_>) -> String| {
        format!("{} on the source, {} on the target", tell(source), tell(target))
    };
    let (source_batch, ours) = source;
    let (target_batch, theirs) = target;
    let transaction = |batch: &BatchHeader| batch.is_transactional().then_some(batch.producer_id);
    let has_marker = source_batch.is_control() || target_batch.is_control();
    let is_same_marker = source_batch.is_control() == target_batch.is_control() && ours.key == theirs.key;
    Some(if has_marker && !is_same_marker {
        (DiscrepancyKind::Marker, both(|placed| noun(placed).into()))
    } else if ours.key != theirs.key {
        (DiscrepancyKind::Key, describe_byte_diff(ours.key.as_deref(), theirs.key.as_deref()))
    } else if ours.value != theirs.value {
        (DiscrepancyKind::Value, describe_byte_diff(ours.value.as_deref(), theirs.value.as_deref()))
    } else if ours.headers != theirs.headers {
        let same = ours.headers.iter().zip(&theirs.headers).take_while(|(ours, theirs)| ours == theirs).count();
        let counts = both(|(_, record)| counted(record.headers.len(), "header"));
        (DiscrepancyKind::Headers, format!("{counts}; first difference at header {}", same + 1))
    } else if ours.timestamp(source_batch) != theirs.timestamp(target_batch) {
        (DiscrepancyKind::Timestamp, both(|(batch, record)| record.timestamp(batch).to_string()))
    } else if transaction(source_batch) != transaction(target_batch) {
        let of = |(batch, _): RecordInBatch<'_>| match batch.is_transactional() {
            true => format!("written in a transaction by producer {}", batch.producer_id),
            false => "not in a transaction".into(),
        };
        (DiscrepancyKind::Transaction, both(of))
    } else {
        return None;
    })
}

fn describe_byte_diff(source: Option<&[u8]>, target: Option<&[u8]>) -> String {
    let size = |bytes: Option<&[u8]>| bytes.map_or("null".into(), |bytes| counted(bytes.len(), "byte"));
    let same = source.zip(target).map(|(ours, theirs)| ours.iter().zip(theirs).take_while(|(a, b)| a == b).count());
    let first = same.map(|same| format!("; first difference at byte {}", same + 1)).unwrap_or_default();
    format!("{} on the source, {} on the target{first}", size(source), size(target))
}

fn noun((batch, record): RecordInBatch<'_>) -> &'static str {
    match record.key.as_deref() {
        _ if !batch.is_control() => "a record",
        Some([_, _, 0, 0, ..]) => "an abort marker",
        Some([_, _, 0, 1, ..]) => "a commit marker",
        _ => "a control record",
    }
}

fn one_sided_kind(holder: ComparedSide) -> DiscrepancyKind {
    [DiscrepancyKind::Missing, DiscrepancyKind::Extra][holder as usize]
}

fn span(offsets: &Range<Offset>) -> String {
    match offsets.end.saturating_sub(1) {
        last if last == offsets.start => format!("offset {last}"),
        last => format!("offsets {} to {last}", offsets.start),
    }
}
