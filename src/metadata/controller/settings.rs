//! Configuration changes (AlterConfigs, IncrementalAlterConfigs).
//!
//! Invariant: the meaning of a key and the validity of a value are decided by the rules passed in at startup, because
//! this module does not know the settings table.

use crate::controller::balancing::requests::on_settings;
use crate::controller::delay_checks::{check_delay_settings, end_pause, retain_delay_settings};
use crate::controller::policy_checks;
use crate::controller::round::{ControllerRequest, Round};
use crate::controller::rules::MIN_ISR;
use crate::controller::tier::on_topic_settings;
use crate::controller::tiered_settings;
use crate::controller::topic_encryption;
use crate::gate::capabilities::{Capability, ReplicaRequirements, flag, replicas_of};
use crate::gate::features::ENCRYPT;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::BrokerId;
use ottla_image::ClusterImage;
use ottla_image::record::MetadataRecord;
use ottla_image::settings::{ResourceKind, SettingMap};

/// A change of one key (IncrementalAlterConfigs, KIP-339).
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SettingChange {
    Set(String),
    Delete,
    /// Adds the given items to a comma-separated list, skipping those already in it. `base` is the key's value when the
    /// resource does not set it. The caller supplies it, and knows that the key is a list.
    Append {
        items: String,
        base: String,
    },
    /// Takes items off a comma-separated list; `base` as for `Append`.
    Subtract {
        items: String,
        base: String,
    },
}

/// The requested change to the settings of one resource.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Alteration {
    /// The given keys change, the others stay (IncrementalAlterConfigs).
    Change(Vec<(String, SettingChange)>),
    /// Replaces all settings with these (AlterConfigs).
    Replace(SettingMap),
}

impl Alteration {
    /// Returns the result of applying this alteration to the settings `current`.
    pub fn applied(&self, current: &SettingMap) -> SettingMap {
        match self {
            Alteration::Replace(settings) => settings.clone(),
            Alteration::Change(changes) => changed(current, changes),
        }
    }

    /// True if the alteration touches `key`, even if its value does not change.
    fn names(&self, key: &str, current: &SettingMap) -> bool {
        match self {
            Alteration::Replace(settings) => settings.contains_key(key) || current.contains_key(key),
            Alteration::Change(changes) => changes.iter().any(|(name, _)| name == key),
        }
    }
}

/// An alteration and its resource.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SettingAlteration {
    pub kind: ResourceKind,
    pub name: String,
    pub alteration: Alteration,
}

/// Alters the settings of resources, atomically for each resource.
pub struct AlterConfigs {
    pub alterations: Vec<SettingAlteration>,
    /// Validate the request only, without changing anything.
    pub validate: bool,
}

impl ControllerRequest for AlterConfigs {
    /// The results, in request order.
    type Answer = Vec<Result<(), ApiError>>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        let changes_defaults = !self.validate && self.alterations.iter().any(|it| it.kind == ResourceKind::Broker);
        let alter_all = |round: &mut Round| round.each(self.alterations, self.validate, |round, it| alter(round, &it));
        if changes_defaults { topic_encryption::around(round, alter_all) } else { alter_all(round) }
    }
}

fn alter(round: &mut Round, request: &SettingAlteration) -> Result<(), ApiError> {
    let SettingAlteration { kind, name, alteration } = request;
    let image = round.image();
    let current = image.settings.of(*kind, name);
    let mut next = alteration.applied(&current);
    check_min_isr(image, request, &current, &next)?;
    check_cordons_allowed(image, request, &current)?;
    check_lengths(&current, &next)?;
    if *kind == ResourceKind::Topic {
        if let Alteration::Replace(_) = alteration {
            retain_delay_settings(&current, &mut next);
        }
        end_pause(&current, &mut next);
        // A controller without a root key can still change the other settings of an encrypted topic.
        let mut checked = next.clone();
        checked.retain(|key, value| key != ENCRYPT || current.get(key) != Some(value));
        tiered_settings::check_topic(image, round.rules(), name, &checked)?;
        retain_encryption(round, request, &current, &mut next);
        tiered_settings::check_disabling(image, name, &current, &next)?;
        if let Some(topic) = image.topics.by_name(name) {
            check_delay_settings(image, name, topic.partitions.len(), &current, &next)?;
        }
    } else {
        round.rules().check(*kind, name, &next)?;
    }
    if *kind == ResourceKind::Broker {
        tiered_settings::check_default_policy(image, round.rules(), name, &current, &next)?;
    }
    check_exists(image, *kind, name)?;
    check_capabilities(image, request, &current, &next)?;
    policy_checks::check_settings(round, *kind, name.as_str(), &current, &next)?;
    let removed = current.keys().filter(|key| !next.contains_key(*key)).map(|key| (key, None));
    let set = next.iter().filter(|(key, value)| current.get(*key) != Some(value));
    let differences = removed.chain(set.map(|(key, value)| (key, Some(value))));
    let record = |(key, value): (&String, Option<&String>)| MetadataRecord::Config {
        kind: *kind,
        name: name.clone(),
        key: key.clone(),
        value: value.cloned(),
    };
    let mut records: Vec<MetadataRecord> = differences.map(record).collect();
    records.extend(clear_elr_record(image, request, &records));
    if *kind == ResourceKind::Broker && name.is_empty() {
        records.extend(on_settings(image, &next, |key| alteration.names(key, &current))?);
    }
    if *kind == ResourceKind::Topic {
        records.extend(on_topic_settings(image, name, &next));
    }
    round.accept(records);
    Ok(())
}

/// Deleting `ottla.encrypt` from a topic applies the brokers' default. A client that replaces all settings usually does
/// not know this one, so omitting it does not decrypt the topic.
fn retain_encryption(round: &Round, request: &SettingAlteration, current: &SettingMap, next: &mut SettingMap) {
    match (flag(current, ENCRYPT), &request.alteration) {
        (Some(true), Alteration::Replace(_)) => _ = next.entry(ENCRYPT.to_owned()).or_insert_with(|| "true".to_owned()),
        (Some(_), _) => topic_encryption::inherit(round, &request.name, next),
        (None, _) => {}
    }
}

/// Rejects enabling encryption or tiering where a broker that it applies to could not store the records.
fn check_capabilities(
    image: &ClusterImage,
    request: &SettingAlteration,
    current: &SettingMap,
    next: &SettingMap,
) -> Result<(), ApiError> {
    let before = ReplicaRequirements::of_settings(current);
    let mut added = ReplicaRequirements::of_settings(next);
    added.0.retain(|capability| !before.0.contains(capability));
    let checked = match (request.kind, image.topics.by_name(&request.name)) {
        (ResourceKind::Topic, Some(topic)) if !added.0.is_empty() => added.check(image, replicas_of(topic)),
        (ResourceKind::Broker, _) if added.0.contains(&Capability::RootKey) => {
            let brokers = image.brokers.iter().map(|broker| broker.id);
            added.check(image, brokers.filter(|id| request.name.is_empty() || request.name == id.to_string()))
        }
        _ => Ok(()),
    };
    checked.map_err(|why| ApiError::new(ErrorCode::InvalidConfig, why))
}

/// Returns the record that clears the eligible leader replicas if `min.insync.replicas` changes, because eligibility
/// depends on that value.
fn clear_elr_record(
    image: &ClusterImage,
    request: &SettingAlteration,
    records: &[MetadataRecord],
) -> Option<MetadataRecord> {
    let is_min_isr = |record: &MetadataRecord| matches!(record, MetadataRecord::Config { key, .. } if key == MIN_ISR);
    if !image.features.has_elr() || !records.iter().any(is_min_isr) {
        return None;
    }
    match request.kind {
        ResourceKind::Topic => {
            let topic = image.topics.by_name(&request.name)?;
            Some(MetadataRecord::ClearElr { topic: Some(topic.id) })
        }
        _ => Some(MetadataRecord::ClearElr { topic: None }),
    }
}

/// Returns the settings after applying `changes` in order.
fn changed(current: &SettingMap, changes: &[(String, SettingChange)]) -> SettingMap {
    let mut next = current.clone();
    for (key, change) in changes {
        let list = |base: &String| {
            let value = next.get(key).unwrap_or(base);
            value.split(',').filter(|item| !item.is_empty()).map(str::to_owned).collect::<Vec<_>>()
        };
        let value = match change {
            SettingChange::Delete => None,
            SettingChange::Set(value) => Some(value.clone()),
            SettingChange::Append { items, base } => {
                let mut list = list(base);
                for item in items.split(',') {
                    if !list.iter().any(|there| there == item) {
                        list.push(item.to_owned());
                    }
                }
                Some(list.join(","))
            }
            SettingChange::Subtract { items, base } => {
                let mut list = list(base);
                list.retain(|there| !items.split(',').any(|item| item == there));
                Some(list.join(","))
            }
        };
        match value {
            Some(value) => next.insert(key.clone(), value),
            None => next.remove(key),
        };
    }
    next
}

/// Longest value a setting may have, in characters.
const VALUE_LENGTH_MAX: usize = i16::MAX as usize;

/// With eligible leader replicas, `min.insync.replicas` must be set for the cluster and cannot be set per broker
/// (KIP-966).
fn check_min_isr(
    image: &ClusterImage,
    request: &SettingAlteration,
    current: &SettingMap,
    next: &SettingMap,
) -> Result<(), ApiError> {
    let touched = request.kind == ResourceKind::Broker && request.alteration.names(MIN_ISR, current);
    if !touched || !image.features.has_elr() {
        return Ok(());
    }
    let refused = |what: &str| {
        let message = format!("{what} while ELR is enabled.");
        Err(ApiError::new(ErrorCode::InvalidConfig, message))
    };
    if !request.name.is_empty() {
        return refused("Broker-level min.insync.replicas cannot be altered");
    }
    if next.contains_key(MIN_ISR) { Ok(()) } else { refused("Cluster-level min.insync.replicas cannot be removed") }
}

/// The setting that lists a broker's directories that accept no new partitions (KIP-1066).
pub const CORDONED_DIRS: &str = "cordoned.log.dirs";

/// Rejects cordoning at metadata versions that cannot store cordoned directories.
fn check_cordons_allowed(
    image: &ClusterImage,
    request: &SettingAlteration,
    current: &SettingMap,
) -> Result<(), ApiError> {
    let touched = request.kind == ResourceKind::Broker && request.alteration.names(CORDONED_DIRS, current);
    if !touched || image.features.has_cordoned_dirs() {
        return Ok(());
    }
    let why = format!(
        "The {CORDONED_DIRS} configuration value cannot be set because it requires metadata.version >= 4.3-IV0"
    );
    Err(ApiError::new(ErrorCode::InvalidConfig, why))
}

/// Rejects values that are too long. Appending can grow a list beyond what one request may carry.
fn check_lengths(current: &SettingMap, next: &SettingMap) -> Result<(), ApiError> {
    let changed = next.iter().filter(|(key, value)| current.get(*key) != Some(value));
    if changed.into_iter().any(|(_, value)| value.chars().count() > VALUE_LENGTH_MAX) {
        let message = format!(
            "The configuration value cannot be added because it exceeds the maximum value size of {VALUE_LENGTH_MAX} \
             bytes."
        );
        return Err(ApiError::new(ErrorCode::InvalidConfig, message));
    }
    Ok(())
}

/// True if a broker or the active controller has this id. Other controllers are not in the image.
fn is_node(image: &ClusterImage, id: BrokerId) -> bool {
    image.brokers.by_id(id).is_some() || image.controller.is_some_and(|controller| controller.node == id)
}

/// Kafka's `ConfigResourceExistenceChecker`: client metrics and groups need not exist.
fn check_exists(image: &ClusterImage, kind: ResourceKind, name: &str) -> Result<(), ApiError> {
    match kind {
        ResourceKind::Topic if image.topics.by_name(name).is_none() => {
            let message = format!("The topic '{name}' does not exist.");
            Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, message))
        }
        ResourceKind::Broker if !name.is_empty() => match name.parse() {
            Err(_) => Err(ApiError::new(ErrorCode::InvalidRequest, format!("Invalid broker name {name}"))),
            Ok(id) if !is_node(image, BrokerId(id)) => {
                Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, format!("No node with id {id} found.")))
            }
            Ok(_) => Ok(()),
        },
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::rules::ControllerRules;
    use ottla_base::ids::KafkaUuid;
    use ottla_image::ActiveController;

    #[test]
    fn the_controller_too_is_a_node_that_may_have_settings() {
        let controller = ActiveController { node: BrokerId(9), directory: KafkaUuid(1), incarnation: KafkaUuid(2) };
        let image = ClusterImage { controller: Some(controller), ..ClusterImage::default() };
        let exists = |name: &str| check_exists(&image, ResourceKind::Broker, name).map_err(|why| why.code);
        assert_eq!((exists("9"), exists("")), (Ok(()), Ok(())));
        assert_eq!(exists("8"), Err(ErrorCode::BrokerIdNotRegistered));
    }

    fn altered(elr: bool, name: &str, alteration: Alteration) -> Result<usize, String> {
        let level = i16::from(elr);
        let image = ClusterImage::default().replay(&[
            MetadataRecord::FeatureLevel { name: "eligible.leader.replicas.version".into(), level },
            MetadataRecord::Config {
                kind: ResourceKind::Broker,
                name: String::new(),
                key: MIN_ISR.into(),
                value: Some("1".into()),
            },
        ]);
        let mut round = Round::new(image, ControllerRules::plain());
        let request = SettingAlteration { kind: ResourceKind::Broker, name: name.to_owned(), alteration };
        alter(&mut round, &request).map(|()| round.records().len()).map_err(|why| why.message)
    }

    #[test]
    fn eligible_leader_replicas_need_one_number_of_the_cluster() {
        let change = |change: SettingChange| Alteration::Change(vec![(MIN_ISR.to_owned(), change)]);
        let removed = Err("Cluster-level min.insync.replicas cannot be removed while ELR is enabled.".to_owned());
        assert_eq!(altered(true, "", change(SettingChange::Delete)), removed);
        assert_eq!(altered(true, "", Alteration::Replace(SettingMap::new())), removed);
        let own = Err("Broker-level min.insync.replicas cannot be altered while ELR is enabled.".to_owned());
        assert_eq!(altered(true, "1", change(SettingChange::Set("2".into()))), own);
        assert_eq!(altered(true, "", change(SettingChange::Set("2".into()))), Ok(2), "and ELRs are forgotten");
        assert_eq!(altered(false, "", change(SettingChange::Delete)), Ok(1));
    }

    #[test]
    fn lists_do_not_grow_without_end() {
        let items = "x".repeat(VALUE_LENGTH_MAX);
        let append = SettingChange::Append { items, base: "a".into() };
        let refused = altered(false, "", Alteration::Change(vec![("k".into(), append)]));
        assert!(refused.is_err_and(|why| why.contains("maximum value size of 32767")));
    }

    #[test]
    fn lists_grow_and_shrink_from_the_value_in_force() {
        let append =
            |items: &str| ("k".to_owned(), SettingChange::Append { items: items.into(), base: "delete".into() });
        let subtract =
            |items: &str| ("k".to_owned(), SettingChange::Subtract { items: items.into(), base: "a,b".into() });
        let none = SettingMap::new();
        assert_eq!(changed(&none, &[append("compact,delete")])["k"], "delete,compact");
        assert_eq!(changed(&none, &[subtract("a")])["k"], "b");
        let set = SettingMap::from([("k".into(), "x".into())]);
        assert_eq!(changed(&set, &[append("y"), subtract("x")])["k"], "y");
    }
}
