//! What is to be compared, and which differences the moment of the move explains.

use crate::migrate::inventory::{MovedTopics, WholeNamePattern};
use ottla_client::migration::MigrationScope;

/// What is to be compared.
#[derive(Clone, Debug)]
pub struct ComparisonPlan {
    pub topics: MovedTopics,
    /// Empty: all groups. `None`: no group.
    pub groups: Option<Vec<WholeNamePattern>>,
    /// The mirror's settings limit the groups, ACLs and users further.
    pub scope: MigrationScope,
    pub has_acls: bool,
    pub moment: MoveMoment,
    /// The differences that are named for each partition and each group.
    pub named_max: usize,
}

/// Which side may be ahead of the other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MoveMoment {
    /// Neither: both must end at the same offsets.
    AtRest,
    /// The source: the target may lack its newest records and commits.
    WhileMirroring,
    /// The target: it may have newer records and commits, and may have deleted old records.
    AfterStop,
}
