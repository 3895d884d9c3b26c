//! Changes to finalized feature levels (UpdateFeatures, KIP-584).
//!
//! Ottla's record encoding does not depend on `metadata.version`, but tools get the same responses as from Kafka: it
//! can only be lowered past levels that added no record in Kafka. Error messages match Kafka's
//! (`FeatureControlManager`).

use crate::controller::round::{ControllerRequest, Round};
use crate::controller::rules::{FeatureRanges, MIN_ISR};
use crate::gate::levels::{NodeLevels, check_finalizable};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::version::OTTLA_VERSION;
use ottla_image::ClusterImage;
use ottla_image::features::{ELR_VERSION, KRAFT_VERSION, METADATA_VERSION};
use ottla_image::record::MetadataRecord;
use ottla_image::settings::ResourceKind;

/// The levels of `metadata.version` that introduced new records. A downgrade from one of them may lose metadata
/// (`MetadataVersion.didMetadataChange`).
const LEVELS_WITH_RECORDS: [i16; 11] = [7, 8, 11, 13, 14, 15, 17, 23, 30, 32, 33];

/// The kind of level change that an update allows (`FeatureUpdate.UpgradeType`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UpgradeType {
    Upgrade,
    SafeDowngrade,
    UnsafeDowngrade,
    /// A code that Kafka does not define.
    Unknown,
}

/// A level to finalize; 0 switches the feature off.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FeatureUpdate {
    pub name: String,
    pub level: i16,
    pub upgrade_type: UpgradeType,
}

/// Finalizes feature levels atomically: all of them or none (KIP-1022).
pub struct UpdateFeatures {
    pub updates: Vec<FeatureUpdate>,
    /// Validate the request only, without changing anything.
    pub validate: bool,
}

impl ControllerRequest for UpdateFeatures {
    type Answer = Result<(), ApiError>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        let image = round.image();
        let updates = &self.updates;
        let mut records = Vec::new();
        let own = &round.rules().controller.features;
        if updates.iter().any(|update| update.name == ELR_VERSION && update.level > 0) {
            records = unify_min_isr(image, round.rules().controller.min_insync_replicas);
        }
        for update in updates {
            let checked = round.node_levels().map_or(Ok(()), |nodes| check_ottla_version(&nodes, update));
            let checked = checked.and_then(|()| check(image, own, update));
            if let Err(why) = checked.and_then(|()| check_dependencies(image, updates, update)) {
                let message =
                    format!("The update failed for all features since the following feature had an error: {why}");
                return Err(ApiError::new(ErrorCode::InvalidUpdateVersion, message));
            }
            if image.features.level(&update.name) != update.level {
                records.push(MetadataRecord::FeatureLevel { name: update.name.clone(), level: update.level });
            }
        }
        if !self.validate {
            round.accept(records);
        }
        Ok(())
    }
}

/// Unlike Kafka's features, `ottla.version` also waits for every voter, and is never lowered.
fn check_ottla_version(nodes: &NodeLevels, update: &FeatureUpdate) -> Result<(), String> {
    let FeatureUpdate { name, level, .. } = update;
    let checked = match name.as_str() {
        OTTLA_VERSION if *level < nodes.finalized => Err("A finalized upgrade cannot be rolled back.".into()),
        OTTLA_VERSION => check_finalizable(*level).and_then(|()| nodes.check_nodes(*level)),
        _ => Ok(()),
    };
    checked.map_err(|why| format!("Invalid update version {level} for feature {name}: {why}"))
}

/// Each entry is a feature and level, followed by the feature and level that it requires.
const DEPENDENCIES: &[(&str, i16, &str, i16)] = &[(ELR_VERSION, 1, METADATA_VERSION, 23)];

/// Rejects a level whose dependencies are neither already finalized nor finalized by the same request (KIP-1022).
fn check_dependencies(image: &ClusterImage, updates: &[FeatureUpdate], update: &FeatureUpdate) -> Result<(), String> {
    let FeatureUpdate { name, level, .. } = update;
    let proposed = |feature: &str| {
        let updated = updates.iter().find(|update| update.name == feature);
        updated.map_or_else(|| image.features.level(feature), |update| update.level)
    };
    let unmet = |(feature, from, other, needed): &&(&str, i16, &str, i16)| {
        feature == name && level >= from && proposed(other) < *needed
    };
    let Some((_, _, other, needed)) = DEPENDENCIES.iter().find(unmet) else { return Ok(()) };
    let why = format!("{name} could not be set to {level} because it depends on {other} level {needed}");
    Err(format!("Invalid update version {level} for feature {name}. {why}"))
}

/// Returns the records that leave one cluster-wide min.insync.replicas and no per-broker values, as eligible leader
/// replicas require (KIP-966).
fn unify_min_isr(image: &ClusterImage, default: i32) -> Vec<MetadataRecord> {
    let record = |name: &str, value| {
        let name = name.to_owned();
        let key = MIN_ISR.to_owned();
        MetadataRecord::Config { kind: ResourceKind::Broker, name, key, value }
    };
    let has = |name: &str| image.settings.of(ResourceKind::Broker, name).contains_key(MIN_ISR);
    let own = image.settings.names(ResourceKind::Broker).filter(|name| !name.is_empty() && has(name));
    (!has(""))
        .then(|| record("", Some(default.to_string())))
        .into_iter()
        .chain(own.map(|name| record(name, None)))
        .collect()
}

fn check(image: &ClusterImage, own: &FeatureRanges, update: &FeatureUpdate) -> Result<(), String> {
    let current = image.features.level(&update.name);
    check_level(image, own, update, current)
        .map_err(|why| format!("Invalid update version {} for feature {}. {why}", update.level, update.name))?;
    if update.name == METADATA_VERSION && update.level < current {
        check_metadata_downgrade(update, current)
    } else {
        Ok(())
    }
}

fn check_level(image: &ClusterImage, own: &FeatureRanges, update: &FeatureUpdate, current: i16) -> Result<(), String> {
    if update.upgrade_type == UpgradeType::Unknown {
        return Err("The controller does not support the given upgrade type.".into());
    }
    if update.level < 0 {
        return Err("A feature version cannot be less than 0.".into());
    }
    check_supported(image, own, update)?;
    let upgrade = update.upgrade_type == UpgradeType::Upgrade;
    if update.level < current && upgrade {
        return Err("Can't downgrade the version of this feature without setting the upgrade type to either safe or \
                    unsafe downgrade."
            .into());
    }
    if update.level > current && !upgrade {
        return Err("Can't downgrade to a newer version.".into());
    }
    if update.level < current && update.name == KRAFT_VERSION {
        return Err("Can't downgrade the version of this feature.".into());
    }
    if image.brokers.iter().all(|broker| !broker.features.contains_key(&update.name)) {
        return Err(format!("Feature {} not found.", update.name));
    }
    Ok(())
}

fn check_metadata_downgrade(update: &FeatureUpdate, current: i16) -> Result<(), String> {
    if !LEVELS_WITH_RECORDS.iter().any(|level| (update.level + 1..=current).contains(level)) {
        return Ok(());
    }
    let why = if update.upgrade_type == UpgradeType::UnsafeDowngrade {
        "Unsafe metadata downgrade is not supported in this version."
    } else {
        "Refusing to perform the requested downgrade because it might delete metadata information."
    };
    Err(format!("Unsupported metadata.version downgrade from {current} to {}. {why}", update.level))
}

/// Checks that the active controller, which supports the levels in `own`, and every registered broker support the
/// requested level. The controller is checked first, as in Kafka.
fn check_supported(image: &ClusterImage, own: &FeatureRanges, update: &FeatureUpdate) -> Result<(), String> {
    let controller = image.controller.as_ref().map(|controller| controller.node);
    let known = image.brokers.iter().map(|broker| (broker.id, &broker.features));
    let (mut first, others): (Vec<_>, Vec<_>) = known.partition(|(id, _)| controller == Some(*id));
    if first.is_empty() {
        first.extend(controller.map(|id| (id, own)));
    }
    for (id, features) in first.into_iter().chain(others) {
        let node = if controller == Some(id) { format!("Local controller {id}") } else { format!("Broker {id}") };
        match features.get(&update.name) {
            // Disabling a feature is allowed on a node that does not know it.
            None if update.level == 0 => {}
            None => return Err(format!("{node} does not support this feature.")),
            Some((min, max)) if !(*min..=*max).contains(&update.level) => {
                return Err(format!("{node} only supports versions {min}-{max}"));
            }
            Some(_) => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::ids::{BrokerId, KafkaUuid};
    use ottla_image::ActiveController;

    #[test]
    fn a_controller_that_is_no_broker_speaks_for_itself() {
        let directory = KafkaUuid(1);
        let incarnation = KafkaUuid(2);
        let controller = Some(ActiveController { node: BrokerId(3000), directory, incarnation });
        let image = ClusterImage { controller, ..ClusterImage::default() };
        let own = FeatureRanges::from([(METADATA_VERSION.to_owned(), (7, 33))]);
        let check = |level| {
            let name = METADATA_VERSION.to_owned();
            check_supported(&image, &own, &FeatureUpdate { name, level, upgrade_type: UpgradeType::Upgrade })
        };
        assert_eq!(check(7), Ok(()));
        assert_eq!(check(34), Err("Local controller 3000 only supports versions 7-33".into()));
    }
}
