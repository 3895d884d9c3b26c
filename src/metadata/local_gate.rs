//! Feature gate checks that any node can run against its own copy of the metadata.
//!
//! The active controller enforces the gate, unless it runs version 0.1. So a broker also checks a request before
//! forwarding it.

use std::collections::BTreeMap;

use crate::gate::features::GatedFeature;
use crate::gate::levels::{NodeLevels, declared_level};
use crate::node::Metadata;
use ottla_base::error::ApiError;
use ottla_base::ids::BrokerId;

/// The levels of all nodes that this node knows, and of `voters`. A node that is only a broker knows no voter other
/// than the active controller.
pub fn node_levels(metadata: &Metadata, voters: &[BrokerId]) -> NodeLevels {
    let known = metadata.controllers().into_iter().map(|(id, _)| id);
    let active = metadata.active_controller().map(|(id, _)| id);
    let voters: Vec<BrokerId> = known.chain(active).chain(voters.iter().copied()).collect();
    let own = declared_level(&metadata.registration.features).map(|level| (metadata.registration.id, level));
    NodeLevels::of(&metadata.image(), &voters, own)
}

/// Rejects the first of `features` that a node of the cluster does not support.
pub fn check_features<'a>(
    metadata: &Metadata,
    features: impl IntoIterator<Item = &'a GatedFeature>,
) -> Result<(), ApiError> {
    let distinct: BTreeMap<&str, &GatedFeature> = features.into_iter().map(|it| (it.name, it)).collect();
    if distinct.is_empty() || declared_level(&metadata.registration.features).is_none() {
        return Ok(());
    }
    let nodes = node_levels(metadata, &[]);
    distinct.values().try_for_each(|feature| feature.check(&nodes, || feature.is_used(&metadata.image())))
}

/// True if the active controller is another node that declares no level, and so enforces no gate.
pub fn is_controller_ungated(metadata: &Metadata) -> bool {
    let is_undeclared = |id| node_levels(metadata, &[]).nodes.get(&id) == Some(&None);
    !metadata.is_active() && metadata.active_controller().is_some_and(|(id, _)| is_undeclared(id))
}
