//! The result of a migration check: what is migrated, how long that takes, and the findings with their remedies. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Serialize;

use super::rules::{DENIED, FindingLevel, FindingRule, UNCHECKED, UNREADABLE};
use ottla_base::error::ErrorCode;
use ottla_base::phrases::{byte_size, counted, format_duration, printable};
use ottla_client::ClientError;

/// Limits for the text output. The JSON output is complete.
const ITEMS_MAX: usize = 40;
const LOCATIONS_MAX: usize = 5;
const LINE_WIDTH: usize = 116;

/// The result of a check.
#[derive(Clone, Default, Debug, Serialize)]
pub struct MigrationCheckReport {
    pub cluster_id: String,
    pub brokers: usize,
    pub topics: usize,
    pub partitions: usize,
    /// The total number of offsets from the log starts to the high watermarks. Compacted topics have fewer records than
    /// offsets.
    pub offsets: u64,
    /// These counts are `None` if the source did not report them.
    pub groups: Option<usize>,
    pub acls: Option<usize>,
    pub quotas: Option<usize>,
    /// The size on the brokers' disks, counting one replica of each partition.
    pub bytes: Option<u64>,
    pub bytes_with_replicas: Option<u64>,
    pub rate: Option<CopyRate>,
    pub copy_ms: Option<i64>,
    /// The most severe first.
    pub findings: Vec<MigrationFinding>,
}

/// The throughput that the estimated copy time is based on.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct CopyRate {
    pub bytes_per_second: u64,
    /// The bytes that were read to measure it; `None` if the user specified the rate.
    pub sample_bytes: Option<u64>,
}

/// One kind of finding, with all the items that it applies to.
#[derive(Clone, Debug, Serialize)]
pub struct MigrationFinding {
    #[serde(flatten)]
    pub rule: FindingRule,
    /// Maps each item, such as a setting with its value, to the topics, partitions or brokers that have it.
    pub items: BTreeMap<String, BTreeSet<String>>,
}

impl MigrationCheckReport {
    /// True if a finding blocks the migration.
    pub fn is_blocked(&self) -> bool {
        self.count(FindingLevel::Blocker) > 0
    }

    /// Adds an item to a rule's finding, and returns the item's set of locations.
    pub(super) fn find(&mut self, rule: FindingRule, item: impl Into<String>) -> &mut BTreeSet<String> {
        let at = self.findings.binary_search_by_key(&rule, |finding| finding.rule).unwrap_or_else(|at| {
            self.findings.insert(at, MigrationFinding { rule, items: BTreeMap::new() });
            at
        });
        self.findings[at].items.entry(item.into()).or_default()
    }

    pub(super) fn find_at(&mut self, rule: FindingRule, item: impl Into<String>, place: impl ToString) {
        self.find(rule, item).insert(place.to_string());
    }

    /// Records that the source did not return something that the mirror needs. Returns the item's set of locations.
    pub(super) fn lacks(&mut self, what: &str, code: ErrorCode) -> &mut BTreeSet<String> {
        use ErrorCode::{ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed};
        match code {
            TopicAuthorizationFailed | GroupAuthorizationFailed | ClusterAuthorizationFailed => self.find(DENIED, what),
            ErrorCode::UnsupportedVersion => {
                self.find(UNCHECKED, format!("{what}: the source does not support this API"))
            }
            _ => self.find(UNREADABLE, format!("{what} ({code})")),
        }
    }

    /// Unwraps the response to a request that only the check needs. An error becomes a finding.
    pub(super) fn ok_or_report<T>(&mut self, what: &str, response: Result<T, ClientError>) -> Option<T> {
        response.map_err(|error| self.find_at(UNCHECKED, what, error.code())).ok()
    }

    fn count(&self, level: FindingLevel) -> usize {
        self.findings.iter().filter(|finding| finding.rule.level == level).count()
    }

    fn time(&self) -> String {
        let (Some(copy_ms), Some(rate)) = (self.copy_ms, self.rate) else {
            let why = if self.bytes.is_some() {
                "no records could be read to measure the copy speed; specify the speed with --rate"
            } else {
                "the size is unknown"
            };
            return if self.bytes == Some(0) {
                "none (the topics are empty, so there is nothing to copy)".into()
            } else {
                format!("unknown: {why}")
            };
        };
        let origin = rate.sample_bytes.map_or("as specified by --rate".into(), |bytes| {
            format!("measured by reading {} on this machine; copying to the target may be slower", byte_size(bytes))
        });
        format!("about {} at {}/s, {origin}", format_duration(copy_ms), byte_size(rate.bytes_per_second))
    }
}

impl fmt::Display for MigrationCheckReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let known = |count: Option<usize>, noun| {
            count.map_or(format!("an unknown number of {noun}s"), |count| counted(count, noun))
        };
        writeln!(f, "Source  cluster {}, {}", printable(&self.cluster_id), counted(self.brokers, "broker"))?;
        let topics = counted(self.topics, "topic");
        let partitions = counted(self.partitions, "partition");
        let others = [known(self.groups, "group"), known(self.acls, "ACL"), known(self.quotas, "quota")].join(", ");
        writeln!(f, "Scope   {topics} with {partitions} and {}, {others}", counted(self.offsets, "offset"))?;
        match self.bytes.zip(self.bytes_with_replicas) {
            Some((once, all)) => {
                writeln!(f, "Size    {} ({} including all replicas)", byte_size(once), byte_size(all))?
            }
            None => writeln!(f, "Size    unknown")?,
        }
        writeln!(f, "Time    {}\n", self.time())?;
        self.findings.iter().try_for_each(|finding| writeln!(f, "{finding}"))?;
        let tasks = counted(self.count(FindingLevel::Task), "task");
        match self.count(FindingLevel::Blocker) {
            0 => write!(f, "The checks found no blockers. You have {tasks} to complete before cutover."),
            blockers => write!(
                f,
                "The migration is blocked. Resolve the {} and {tasks} listed above.",
                counted(blockers, "blocker")
            ),
        }
    }
}

impl fmt::Display for MigrationFinding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let FindingRule { level, what, cure, .. } = self.rule;
        write_wrapped(f, ["BLOCKER", "TASK", "NOTE"][level as usize], &format!("{what}."))?;
        for (item, places) in self.items.iter().take(ITEMS_MAX) {
            let named = Vec::from_iter(places.iter().take(LOCATIONS_MAX).map(String::as_str)).join(", ");
            let line = match places.len() {
                0 => item.clone(),
                1..=LOCATIONS_MAX => format!("{item}: {named}"),
                count => format!("{item}: {named} and {} more", count - LOCATIONS_MAX),
            };
            writeln!(f, "          {}", printable(&line))?;
        }
        if self.items.len() > ITEMS_MAX {
            writeln!(f, "          and {} more (see --json)", self.items.len() - ITEMS_MAX)?;
        }
        write_wrapped(f, "  fix", cure)
    }
}

/// Writes text next to its label, wrapped to fit a terminal.
fn write_wrapped(f: &mut fmt::Formatter<'_>, label: &str, text: &str) -> fmt::Result {
    let mut line = format!("{label:7}");
    for word in text.split(' ') {
        if line.len() + word.len() >= LINE_WIDTH {
            writeln!(f, "{}", std::mem::replace(&mut line, " ".repeat(7)))?;
        }
        line.extend([" ", word]);
    }
    writeln!(f, "{line}")
}
