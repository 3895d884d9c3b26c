//! The versions and feature levels of the nodes, and whether an upgrade is finalized. Pure.

use serde::{Deserialize, Serialize};

use crate::AdminRequest;
use ottla_base::ids::Offset;

/// Asks a broker for its version and for the feature levels in its metadata. Requires Describe on the cluster.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct UpgradeRequest {}

impl AdminRequest for UpgradeRequest {
    const NAME: &'static str = "upgrade";
    type Answer = UpgradeReport;
}

/// The response of one broker.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct UpgradeReport {
    pub version: String,
    pub commit: String,
    /// Of two reports, the one with the higher offset has the newer `status`.
    pub metadata_offset: Offset,
    /// Without the versions of the nodes.
    pub status: UpgradeStatus,
}

/// The state of a cluster's upgrade.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct UpgradeStatus {
    /// The finalized level of `ottla.version`; 0 until an upgrade from version 0.1 is finalized.
    pub finalized_level: i16,
    /// The highest level that any node supports.
    pub latest_level: i16,
    /// True if the latest level is finalized.
    pub finalized: bool,
    /// True while the cluster writes nothing that the previous release cannot read.
    pub can_roll_back: bool,
    /// True if the upgrade seems unfinalized but no controller is active, so a finalization may still be committed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lacks_controller: bool,
    /// Every registered broker and voter, by ascending ID.
    pub nodes: Vec<NodeVersion>,
}

/// What one node runs and supports.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeVersion {
    pub id: i32,
    /// `None` unless the node is a broker that has responded.
    pub version: Option<String>,
    pub commit: Option<String>,
    /// The highest level of `ottla.version`; `None` if the node declares none.
    pub level: Option<i16>,
    /// `None` if the node declares no level, or is not a broker.
    pub capabilities: Option<Vec<String>>,
}

impl UpgradeStatus {
    /// The version and commit of a node, if it has reported them.
    pub fn build_of(&self, id: i32) -> Option<String> {
        let node = self.nodes.iter().find(|node| node.id == id)?;
        Some(format!("{} ({})", node.version.as_ref()?, node.commit.as_ref()?))
    }

    /// What remains to be done, in whole sentences; `None` if the upgrade is complete.
    pub fn pending(&self) -> Option<String> {
        if self.lacks_controller {
            let unknown = "No controller is active, so it is unknown whether the upgrade is finalized. If `ottla \
                           upgrade finalize` was run, even unsuccessfully, restore the quorum before you roll back.";
            return Some(unknown.to_owned());
        }
        let older = self.nodes.iter().filter(|node| node.level.unwrap_or(0) < self.latest_level);
        let older = older.map(|node| format!("node {}", node.id)).collect::<Vec<_>>().join(", ");
        let next = match older.is_empty() {
            true if self.finalized => return None,
            true => "All nodes are upgraded; `ottla upgrade finalize` makes the upgrade permanent.".to_owned(),
            false => format!("Not upgraded yet: {older}."),
        };
        let release = match self.finalized_level {
            _ if !self.can_roll_back => return Some(next),
            0 => "version 0.1 (commit 928d2afa)".to_owned(),
            level => format!("a version that supports ottla.version {level}"),
        };
        Some(format!("The upgrade is not finalized: every node can roll back to {release}. {next}"))
    }
}
