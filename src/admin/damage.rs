//! The request to skip damaged records. Pure.

use serde::{Deserialize, Serialize};

use crate::AdminRequest;
use ottla_base::ids::{Offset, PartitionIndex};

/// Tells the leader of a partition to skip the records that no replica can provide. Requires Alter on the cluster and
/// Delete on the topic.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct SkipDamaged {
    pub topic: String,
    pub partition: PartitionIndex,
    /// Skip them even if a replica that may have them is unavailable.
    pub is_forced: bool,
}

impl AdminRequest for SkipDamaged {
    const NAME: &'static str = "skip-damaged";
    /// The first and the last offset of each range that was skipped.
    type Answer = Vec<(Offset, Offset)>;
}
