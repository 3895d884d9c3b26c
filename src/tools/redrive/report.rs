//! What became of dead letters, by the topics that they come from.

use std::collections::BTreeMap;
use std::fmt;

/// Stands for the topic of records that do not say where they come from.
const UNKNOWN: &str = "(unknown)";

/// What became of the letters of a run.
#[derive(Default, Debug)]
pub struct RedriveReport {
    is_dry_run: bool,
    topics: BTreeMap<String, LetterCounts>,
    /// Why records were refused, with their number.
    reasons: BTreeMap<String, u64>,
}

#[derive(Default, Debug)]
struct LetterCounts {
    sent: u64,
    left_out: u64,
    refused: u64,
}

impl RedriveReport {
    pub(super) fn new(is_dry_run: bool) -> RedriveReport {
        RedriveReport { is_dry_run, ..RedriveReport::default() }
    }

    /// Records that were sent, or would be.
    pub fn sent(&self) -> u64 {
        self.topics.values().map(|counts| counts.sent).sum()
    }

    /// Records that were picked and could not be sent.
    pub fn refused(&self) -> u64 {
        self.topics.values().map(|counts| counts.refused).sum()
    }

    pub(super) fn send(&mut self, topic: &str) {
        self.counts(topic).sent += 1;
    }

    pub(super) fn leave_out(&mut self, topic: &str) {
        self.counts(topic).left_out += 1;
    }

    pub(super) fn refuse(&mut self, topic: &str, why: String) {
        self.counts(topic).refused += 1;
        *self.reasons.entry(why).or_default() += 1;
    }

    fn counts(&mut self, topic: &str) -> &mut LetterCounts {
        let name = if topic.is_empty() { UNKNOWN } else { topic };
        self.topics.entry(name.to_owned()).or_default()
    }
}

impl fmt::Display for RedriveReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.topics.is_empty() {
            return f.write_str("There is nothing to send back.");
        }
        let width = self.topics.keys().map(String::len).max().unwrap_or(0).max("FROM TOPIC".len());
        let sent = if self.is_dry_run { "TO SEND" } else { "SENT" };
        write!(f, "{:width$} {sent:>10} {:>10} {:>10}", "FROM TOPIC", "LEFT OUT", "REFUSED")?;
        for (topic, LetterCounts { sent, left_out, refused }) in &self.topics {
            write!(f, "\n{topic:width$} {sent:>10} {left_out:>10} {refused:>10}")?;
        }
        self.reasons.iter().try_for_each(|(why, count)| write!(f, "\n{count} refused: {why}"))
    }
}
