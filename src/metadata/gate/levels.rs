//! The level of `ottla.version` that each node supports. Pure.
//!
//! Version 0.1 refuses to run in a cluster that has finalized a feature that it does not know. Its features therefore
//! need no finalized level, only nodes that support them. Every higher level must be finalized before it is used.

use std::collections::BTreeMap;

use ottla_base::ids::BrokerId;
use ottla_base::version::{LATEST_LEVEL, LEVEL_0_1, LEVEL_0_2, OTTLA_VERSION};
use ottla_image::ClusterImage;
use ottla_image::record::MetadataRecord;
use ottla_image::settings::ResourceKind;

/// The controller's note on voters that are not registered as brokers: their highest level by node ID, or 0 if they
/// declare none. A voter without an entry has the finalized level.
const VOTER_LEVELS: &str = "voter.levels";

ottla_base::message_error! {
    /// Why a feature level cannot be finalized or used.
    pub struct FinalizeError;
}

/// The highest level of every registered broker and voter, running or not. `None` for a node that declares nothing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeLevels {
    /// 0 until an upgrade from version 0.1 is finalized.
    pub finalized: i16,
    pub nodes: BTreeMap<BrokerId, Option<i16>>,
}

impl NodeLevels {
    /// Collects the levels of all nodes. `own` is the local node and its level, passed separately because its
    /// registration may still be that of an older binary.
    pub fn of(image: &ClusterImage, voters: &[BrokerId], own: Option<(BrokerId, i16)>) -> NodeLevels {
        let finalized = finalized_level(image);
        let noted = voter_levels(image);
        let voter_level = |id: &BrokerId| Some(noted.get(id).copied().unwrap_or(finalized)).filter(|level| *level > 0);
        let mut nodes: BTreeMap<_, _> = voters.iter().map(|id| (*id, voter_level(id))).collect();
        nodes.extend(image.brokers.iter().map(|broker| (broker.id, declared_level(&broker.features))));
        nodes.extend(own.map(|(id, level)| (id, Some(level))));
        NodeLevels { finalized, nodes }
    }

    /// Returns an error that explains why a feature that needs `level` cannot be used. A node that declares nothing
    /// supports only the features that `is_used` finds already in use in the cluster.
    pub fn check(&self, level: i16, is_used: impl FnOnce() -> bool) -> Result<(), String> {
        match self.check_nodes(level) {
            Err(_) if level <= LEVEL_0_1 && is_used() => Ok(()),
            Ok(()) if level > self.finalized.max(LEVEL_0_1) => {
                Err("the upgrade is not finalized. Run `ottla upgrade finalize`.".to_owned())
            }
            outcome => Ok(outcome?),
        }
    }

    /// Returns an error that names the nodes that have not declared `level`, if there are any.
    pub fn check_nodes(&self, level: i16) -> Result<(), FinalizeError> {
        let older = self.nodes.iter().filter(|(_, declared)| declared.unwrap_or(0) < level);
        let older: Vec<String> = older.map(|(id, _)| format!("node {id}")).collect();
        let (verb, pronoun) = match older.len() {
            0 => return Ok(()),
            1 => ("has", "it"),
            _ => ("have", "them"),
        };
        Err(format!(
            "{} {verb} not declared support for that feature level. Start {pronoun} with a newer release, or remove \
             {pronoun} from the cluster.",
            older.join(", ")
        )
        .into())
    }
}

/// The finalized level of [`OTTLA_VERSION`].
pub fn finalized_level(image: &ClusterImage) -> i16 {
    image.features.level(OTTLA_VERSION)
}

/// The highest level of [`OTTLA_VERSION`] among the supported features of a node.
pub fn declared_level(features: &BTreeMap<String, (i16, i16)>) -> Option<i16> {
    features.get(OTTLA_VERSION).map(|(_, max)| *max)
}

/// Rejects a level that a cluster cannot be finalized at. Level 0 leaves it unfinalized.
pub fn check_finalizable(level: i16) -> Result<(), FinalizeError> {
    if level == 0 || (LEVEL_0_2..=LATEST_LEVEL).contains(&level) {
        return Ok(());
    }
    Err(format!(
        "The lowest level at which this feature can be finalized is {LEVEL_0_2}, and the highest is {LATEST_LEVEL}."
    )
    .into())
}

/// What the voters that are not brokers declared when the controller last reached them.
pub(crate) fn voter_levels(image: &ClusterImage) -> BTreeMap<BrokerId, i16> {
    let parse = |(id, level): (&String, &String)| Some((BrokerId(id.parse().ok()?), level.parse().ok()?));
    image.settings.of(ResourceKind::Broker, VOTER_LEVELS).iter().filter_map(parse).collect()
}

/// The record that sets or deletes an entry of [`voter_levels`].
pub(crate) fn voter_level_record(voter: BrokerId, level: Option<i16>) -> MetadataRecord {
    MetadataRecord::Config {
        kind: ResourceKind::Broker,
        name: VOTER_LEVELS.to_owned(),
        key: voter.to_string(),
        value: level.map(|level| level.to_string()),
    }
}
