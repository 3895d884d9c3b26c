//! A planned change, and a warning about it. Pure.

use std::fmt;

use ottla_client::{ConfigChange, ConfigResource, TopicPlan};

/// A change that is about to be made. Values are in the broker's format, without units.
#[derive(Clone, Debug)]
pub enum PlannedChange {
    /// Ignored if the topic already exists.
    CreateTopic(TopicPlan),
    /// Raises the partition count of a topic to `total`.
    AddPartitions {
        topic: String,
        total: i32,
    },
    DeleteTopic(String),
    /// Sets or removes settings of a topic, a group, a broker or all brokers.
    AlterConfigs(ConfigResource, Vec<ConfigChange>),
}

/// An effect of a change that its author may not intend.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChangeWarning {
    pub kind: WarningKind,
    /// The topic that loses records, or that is missing or unusable.
    pub topic: String,
    /// An upper bound on the records that are deleted immediately. `None` if that is unknown, or the warning is not
    /// about records.
    pub records: Option<u64>,
    /// Starts in lower case, names the topic, and has no final period. May contain client-supplied text.
    pub problem: String,
    /// Suggested actions, as sentences without the final period.
    pub remedy: String,
    /// True if an interactive command should ask for confirmation before making the change.
    pub needs_confirmation: bool,
}

/// What a [`ChangeWarning`] is about, the most serious first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum WarningKind {
    /// Stored records are deleted immediately, or might be because they could not be counted.
    DeletesRecords,
    /// A delay target or a dead-letter topic is missing or unusable.
    UnusableTopic,
    /// The retention is so short that it probably is a number of days or seconds without its unit.
    ImplausibleRetention,
    /// The effect is unknown, for example because a permission is missing.
    Unchecked,
    /// Retention becomes stricter, but deletes nothing yet. Commands do not print this.
    ShortensRetention,
}

impl ChangeWarning {
    pub(super) fn new(kind: WarningKind, topic: &str, problem: String, remedy: impl Into<String>) -> ChangeWarning {
        let needs_confirmation = kind != WarningKind::ShortensRetention;
        ChangeWarning {
            kind,
            topic: topic.to_owned(),
            records: None,
            problem,
            remedy: remedy.into(),
            needs_confirmation,
        }
    }
}

impl fmt::Display for ChangeWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}. {}", self.problem, self.remedy)
    }
}
