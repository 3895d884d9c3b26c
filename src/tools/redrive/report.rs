//! The outcome of a redrive, counted by original topic.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use super::origin::{NAME_BYTES_MAX, cut};
use ottla_base::ids::{Offset, PartitionIndex};
use ottla_base::phrases::printable;

/// The placeholder topic for records whose headers give no origin.
const UNKNOWN: &str = "(unknown)";
/// Topic names come from headers, so their number is unbounded. Topics and reasons beyond this limit are counted as
/// [`OTHERS`].
const ROWS_MAX: usize = 10_000;
const OTHERS: &str = "(others)";
const REASON_BYTES_MAX: usize = 600;

/// The outcome of a redrive run.
#[derive(Default, Debug)]
pub struct RedriveReport {
    is_dry_run: bool,
    topics: BTreeMap<String, LetterCounts>,
    /// The number of rejected records for each reason.
    reasons: BTreeMap<String, u64>,
    reached: BTreeMap<PartitionIndex, Range<Offset>>,
}

/// The outcome for the dead-letter records from one original topic.
#[derive(Default, Debug)]
pub struct LetterCounts {
    pub sent: u64,
    pub left_out: u64,
    pub refused: u64,
}

impl RedriveReport {
    pub(super) fn new(is_dry_run: bool) -> RedriveReport {
        RedriveReport { is_dry_run, ..RedriveReport::default() }
    }

    /// The number of records that were sent, or would be sent in a dry run.
    pub fn sent(&self) -> u64 {
        self.topics.values().map(|counts| counts.sent).sum()
    }

    /// The number of records that were selected but could not be sent.
    pub fn refused(&self) -> u64 {
        self.topics.values().map(|counts| counts.refused).sum()
    }

    /// The counts by original topic.
    pub fn topics(&self) -> &BTreeMap<String, LetterCounts> {
        &self.topics
    }

    /// The number of rejected records for each reason.
    pub fn reasons(&self) -> &BTreeMap<String, u64> {
        &self.reasons
    }

    /// The offsets that were scanned. A run with this scope does what this dry run has shown.
    pub fn reached(&self) -> &BTreeMap<PartitionIndex, Range<Offset>> {
        &self.reached
    }

    pub(super) fn reach(&mut self, partition: PartitionIndex, offsets: Range<Offset>) {
        self.reached.insert(partition, offsets);
    }

    pub(super) fn send(&mut self, topic: &str) {
        self.counts(topic).sent += 1;
    }

    pub(super) fn leave_out(&mut self, topic: &str) {
        self.counts(topic).left_out += 1;
    }

    pub(super) fn refuse(&mut self, topic: &str, why: String) {
        self.counts(topic).refused += 1;
        *row(&mut self.reasons, cut(&why, REASON_BYTES_MAX)) += 1;
    }

    fn counts(&mut self, topic: &str) -> &mut LetterCounts {
        row(&mut self.topics, if topic.is_empty() { UNKNOWN } else { cut(topic, NAME_BYTES_MAX) })
    }
}

fn row<'a, T: Default>(rows: &'a mut BTreeMap<String, T>, name: &str) -> &'a mut T {
    let name = if rows.len() < ROWS_MAX || rows.contains_key(name) { name } else { OTHERS };
    rows.entry(name.to_owned()).or_default()
}

impl fmt::Display for RedriveReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.topics.is_empty() {
            return f.write_str("There are no records to redrive.");
        }
        let width = self.topics.keys().map(String::len).max().unwrap_or(0).max("FROM TOPIC".len());
        let sent = if self.is_dry_run { "TO SEND" } else { "SENT" };
        write!(f, "{:width$} {sent:>10} {:>10} {:>10}", "FROM TOPIC", "SKIPPED", "REJECTED")?;
        for (topic, LetterCounts { sent, left_out, refused }) in &self.topics {
            let topic = printable(topic);
            write!(f, "\n{topic:width$} {sent:>10} {left_out:>10} {refused:>10}")?;
        }
        self.reasons.iter().try_for_each(|(why, count)| write!(f, "\n{count} rejected: {}", printable(why)))
    }
}
