//! The printable summary of a plan. Pure.

use std::fmt;

use serde::Serialize;

/// The differences between a seed and a cluster.
#[derive(Default, Serialize)]
pub struct PlanSummary {
    pub changes: Vec<Change>,
    /// The deletions that pruning would add.
    pub unmanaged: Vec<Change>,
    /// Differences that cannot be applied, or that need a flag. With any of them, nothing is changed.
    pub conflicts: Vec<String>,
    pub warnings: Vec<String>,
    /// Invalid files, and changes that the cluster would reject.
    #[serde(skip)]
    pub(super) errors: Vec<String>,
}

/// The change of one resource.
#[derive(Serialize)]
pub struct Change {
    pub action: Action,
    /// Such as `topic` or `acl`.
    pub kind: &'static str,
    pub name: String,
    /// Such as `retention.ms: 1000 -> 2000`.
    pub details: Vec<String>,
    pub deletes_records: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    Create,
    Update,
    Delete,
}

impl PlanSummary {
    /// True if the cluster differs from the files in a way that the run is to correct.
    pub fn has_drift(&self) -> bool {
        !self.changes.is_empty() || !self.conflicts.is_empty()
    }

    pub(super) fn add(&mut self, action: Action, kind: &'static str, name: &str, details: Vec<String>) {
        self.changes.push(Change::new(action, kind, name, details));
    }

    /// Adds a resource that is not in the files. Returns `prunes`, that is, whether it will be deleted.
    pub(super) fn add_extra(&mut self, prunes: bool, kind: &'static str, name: &str, details: Vec<String>) -> bool {
        let list = if prunes { &mut self.changes } else { &mut self.unmanaged };
        list.push(Change::new(Action::Delete, kind, name, details));
        prunes
    }
}

impl Change {
    pub(super) fn new(action: Action, kind: &'static str, name: &str, details: Vec<String>) -> Change {
        Change { action, kind, name: name.to_owned(), details, deletes_records: false }
    }
}

/// Formats as `update topic orders (partitions: 3 -> 6)`.
impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = ["create", "update", "delete"][self.action as usize];
        write!(f, "{verb} {} {}", self.kind, self.name)?;
        if self.details.is_empty() { Ok(()) } else { write!(f, " ({})", self.details.join("; ")) }
    }
}
