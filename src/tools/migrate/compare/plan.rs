//! What to compare, and which differences are expected at the current stage of the migration.

use crate::migrate::inventory::{MigrationTopicFilter, WholeNamePattern};
use ottla_client::migration::MigrationScope;

/// What is to be compared.
#[derive(Clone, Debug)]
pub struct ComparisonPlan {
    pub topics: MigrationTopicFilter,
    /// The groups to compare. Empty selects all groups, and `None` selects none.
    pub groups: Option<Vec<WholeNamePattern>>,
    /// The mirror's settings limit the groups, ACLs and users further.
    pub scope: MigrationScope,
    pub has_acls: bool,
    pub moment: MigrationStage,
    /// The maximum number of differences listed for each partition and each group.
    pub listed_max: usize,
}

/// The stage of the migration, which determines the side that may be ahead.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MigrationStage {
    /// Neither side may be ahead: both must end at the same offsets.
    AtRest,
    /// The source may be ahead: the target may lack its newest records and commits.
    WhileMirroring,
    /// The target may be ahead: it may have newer records and commits, and may have deleted old records.
    AfterStop,
}
