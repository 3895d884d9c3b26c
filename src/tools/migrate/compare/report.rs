//! The result of a comparison: what is equal, what differs, what could not be read, and what was skipped. Pure.
//!
//! Invariant: a report never shows keys, values or headers, which may be confidential.

use std::fmt;

use serde::Serialize;

use ottla_base::ids::{Offset, PartitionIndex};
use ottla_base::phrases::{byte_size, counted, grouped, printable};

/// The maximum length of each list in the text output. The JSON output is complete.
const LINES_MAX: usize = 100;

/// One of the two clusters.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ComparedSide {
    Source = 0,
    Target = 1,
}

/// The result of a comparison, or of a part of it.
#[derive(Clone, Default, Debug, Serialize)]
pub struct ComparisonReport {
    /// The partitions that were read up to the end of what both sides have.
    pub partitions: u64,
    /// The number of records, including markers, that are equal on both sides.
    pub equal_records: u64,
    /// How many of the equal records are in byte-identical batches.
    pub equal_by_bytes: u64,
    /// The bytes read from the source.
    pub bytes: u64,
    pub equal_group_offsets: u64,
    /// The number of differences, including those omitted from `differences`.
    pub difference_count: u64,
    /// The first differences of each partition and each group.
    pub differences: Vec<Discrepancy>,
    /// Items that should have been compared, but could not be read.
    pub unread: Vec<ComparisonNote>,
    /// Items that only one side has, for an expected reason.
    pub not_compared: Vec<ComparisonNote>,
}

/// One difference.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Discrepancy {
    pub kind: DiscrepancyKind,
    pub group: Option<String>,
    pub topic: String,
    pub partition: Option<PartitionIndex>,
    /// The offset of the record, or the first of a range.
    pub offset: Option<Offset>,
    pub detail: String,
}

/// What differs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiscrepancyKind {
    Topic,
    Partitions,
    LogStart,
    LogEnd,
    /// A record exists only on the source.
    Missing,
    /// A record exists only on the target.
    Extra,
    Marker,
    Transaction,
    Key,
    Value,
    Headers,
    Timestamp,
    GroupOffset,
    GroupMetadata,
    Acl,
    User,
}

/// A sentence about a topic, a partition or a group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ComparisonNote {
    pub subject: String,
    pub why: String,
}

impl ComparedSide {
    pub(super) const BOTH: [ComparedSide; 2] = [ComparedSide::Source, ComparedSide::Target];

    pub(super) fn other(self) -> ComparedSide {
        ComparedSide::BOTH[1 - self as usize]
    }
}

impl fmt::Display for ComparedSide {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(["the source", "the target"][*self as usize])
    }
}

impl ComparisonReport {
    /// True if nothing differs, and everything could be read.
    pub fn is_equal(&self) -> bool {
        self.difference_count == 0 && self.unread.is_empty()
    }

    /// Counts a difference, and keeps it if fewer than `kept_max` are kept.
    pub(super) fn record_difference(&mut self, kept_max: usize, difference: impl FnOnce() -> Discrepancy) {
        self.difference_count += 1;
        if self.differences.len() < kept_max {
            self.differences.push(difference());
        }
    }

    pub(super) fn record_read_failure(
        &mut self,
        subject: impl fmt::Display,
        side: ComparedSide,
        why: impl fmt::Display,
    ) {
        self.unread.push(ComparisonNote { subject: subject.to_string(), why: format!("on {side}: {why}") });
    }

    pub(super) fn leave_out(&mut self, subject: impl fmt::Display, why: impl fmt::Display) {
        self.not_compared.push(ComparisonNote { subject: subject.to_string(), why: why.to_string() });
    }

    pub(super) fn add(&mut self, part: ComparisonReport) {
        self.partitions += part.partitions;
        self.equal_records += part.equal_records;
        self.equal_by_bytes += part.equal_by_bytes;
        self.bytes += part.bytes;
        self.equal_group_offsets += part.equal_group_offsets;
        self.difference_count += part.difference_count;
        self.differences.extend(part.differences);
        self.unread.extend(part.unread);
        self.not_compared.extend(part.not_compared);
    }

    fn verdict(&self) -> String {
        let unread = format!("{} could not be read", counted(self.unread.len(), "item"));
        match (self.difference_count, self.unread.len()) {
            (0, 0) if self.equal_records + self.equal_group_offsets == 0 => {
                "There were no records or group offsets to compare".into()
            }
            (0, 0) if self.not_compared.is_empty() => "The clusters match".into(),
            (0, 0) => "The clusters match in everything that was compared. The skipped items are listed above".into(),
            (0, _) => format!("Inconclusive: {unread}"),
            (count, 0) => format!("The clusters differ: {}", counted(count, "difference")),
            (count, _) => format!("The clusters differ: {}, and {unread}", counted(count, "difference")),
        }
    }
}

impl fmt::Display for ComparisonReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        section(f, "Not compared", &self.not_compared)?;
        section(f, "Could not be read", &self.unread)?;
        section(f, "First differences", &self.differences)?;
        let partitions = counted(self.partitions, "partition");
        let read = byte_size(self.bytes);
        let records = counted(self.equal_records, "record");
        let by_bytes = grouped(self.equal_by_bytes);
        writeln!(f, "Compared: {partitions}, {read}.")?;
        let offsets = counted(self.equal_group_offsets, "group offset");
        writeln!(
            f,
            "Identical in both clusters: {records} and {offsets}. Of the records, {by_bytes} match byte for byte."
        )?;
        write!(f, "{}.", self.verdict())
    }
}

impl DiscrepancyKind {
    /// The name of this kind in the text and JSON output.
    pub fn word(self) -> &'static str {
        match self {
            DiscrepancyKind::Topic => "topic",
            DiscrepancyKind::Partitions => "partitions",
            DiscrepancyKind::LogStart => "log-start",
            DiscrepancyKind::LogEnd => "log-end",
            DiscrepancyKind::Missing => "missing",
            DiscrepancyKind::Extra => "extra",
            DiscrepancyKind::Marker => "marker",
            DiscrepancyKind::Transaction => "transaction",
            DiscrepancyKind::Key => "key",
            DiscrepancyKind::Value => "value",
            DiscrepancyKind::Headers => "headers",
            DiscrepancyKind::Timestamp => "timestamp",
            DiscrepancyKind::GroupOffset => "group-offset",
            DiscrepancyKind::GroupMetadata => "group-metadata",
            DiscrepancyKind::Acl => "acl",
            DiscrepancyKind::User => "user",
        }
    }
}

impl Serialize for DiscrepancyKind {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.word())
    }
}

/// Formats as `orders-0, offset 7: value: …`.
impl fmt::Display for Discrepancy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let group = self.group.as_ref().map(|group| format!("group {group}, ")).unwrap_or_default();
        let partition = self.partition.map(|partition| format!("-{partition}")).unwrap_or_default();
        let offset = self.offset.map(|offset| format!(", offset {offset}")).unwrap_or_default();
        write!(f, "{group}{}{partition}{offset}: {}: {}", self.topic, self.kind.word(), self.detail)
    }
}

impl fmt::Display for ComparisonNote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.subject, self.why)
    }
}

fn section(f: &mut fmt::Formatter<'_>, heading: &str, lines: &[impl ToString]) -> fmt::Result {
    if lines.is_empty() {
        return Ok(());
    }
    writeln!(f, "{heading}:")?;
    lines.iter().take(LINES_MAX).try_for_each(|line| writeln!(f, "  {}", printable(&line.to_string())))?;
    if lines.len() > LINES_MAX {
        writeln!(f, "  and {} more (see --json)", lines.len() - LINES_MAX)?;
    }
    writeln!(f)
}
