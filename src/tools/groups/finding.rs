//! A diagnostic finding about a group, with its severity and its remedy. Pure.

use serde::Serialize;

use ottla_admin::groups::GroupLag;
use ottla_base::ids::{Offset, PartitionIndex};
use ottla_base::phrases::{counted, format_duration};

/// The severity of a finding.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum GroupHealth {
    Well,
    /// Neither good nor bad, as far as is known.
    Neutral,
    Troubled,
    /// Records are deleted unread, or soon will be.
    Losing,
}

/// One diagnostic finding about a group.
#[derive(Debug, Serialize)]
pub struct GroupFinding {
    pub health: GroupHealth,
    /// The summary, without a final period.
    pub sentence: String,
    /// Complete sentences, or empty.
    pub advice: String,
    /// Shell commands that fix the problem or show its records, without connection options.
    pub commands: Vec<String>,
    /// The first record that the finding is about.
    pub record: Option<RecordPosition>,
}

/// An offset in a partition. The record there may be a transaction marker, or may have been compacted away.
#[derive(Debug, Serialize)]
pub struct RecordPosition {
    pub topic: String,
    pub partition: PartitionIndex,
    pub offset: Offset,
}

/// Formats a lag, such as `7 offsets (5 s) behind`.
pub(super) fn behind(lag: &GroupLag) -> String {
    let time = lag.time_ms.map(|ms| format!(" ({})", format_duration(ms))).unwrap_or_default();
    format!("{}{time} behind", counted(lag.offsets.unwrap_or(0), "offset"))
}

/// A finding without commands or a record.
pub fn finding(health: GroupHealth, sentence: &str, advice: &str) -> GroupFinding {
    GroupFinding {
        health,
        sentence: sentence.to_owned(),
        advice: advice.to_owned(),
        commands: Vec::new(),
        record: None,
    }
}
