//! The checks of a tiered topic's settings that need the image, because they depend on dynamic defaults or on the data
//! in tiered storage. Pure.
//!
//! Invariant: no configuration change drops records that exist only in tiered storage, unless
//! `remote.log.delete.on.disable` allows it.

use crate::controller::rules::ControllerRules;
use crate::gate::capabilities::flag;
use crate::gate::features::TIERED;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_image::ClusterImage;
use ottla_image::settings::{ResourceKind, SettingMap};

const POLICY: &str = "cleanup.policy";
const DEFAULT_POLICY: &str = "log.cleanup.policy";
/// The inheritable settings that are checked for a tiered topic. The default of each is the broker setting with the
/// prefix `log.`.
const INHERITED: [&str; 7] = [
    POLICY,
    "retention.ms",
    "retention.bytes",
    "local.retention.ms",
    "local.retention.bytes",
    "remote.copy.lag.ms",
    "remote.copy.lag.bytes",
];

/// Checks the topic-level settings that a topic will have. The rules know only the static defaults, so a tiered topic
/// is checked with the cluster's dynamic defaults, and with those of each broker that has its own.
pub(super) fn check_topic(
    image: &ClusterImage,
    rules: &ControllerRules,
    name: &str,
    own: &SettingMap,
) -> Result<(), ApiError> {
    if !is_on(own, TIERED) {
        return rules.check(ResourceKind::Topic, name, own);
    }
    let of_cluster = image.settings.of(ResourceKind::Broker, "");
    let brokers = image.settings.names(ResourceKind::Broker).filter(|broker| !broker.is_empty());
    [""].into_iter().chain(brokers).try_for_each(|broker| {
        let of_broker = image.settings.of(ResourceKind::Broker, broker);
        rules.check(ResourceKind::Topic, name, &with_defaults(own, [&of_broker, &of_cluster]))
    })
}

/// Rejects disabling tiering if that would lose records that the user has not asked to delete.
pub(super) fn check_disabling(
    image: &ClusterImage,
    name: &str,
    current: &SettingMap,
    next: &SettingMap,
) -> Result<(), ApiError> {
    if !is_on(current, TIERED) || is_on(next, TIERED) || is_on(next, "remote.log.delete.on.disable") {
        return Ok(());
    }
    let has_runs = || image.topics.by_name(name).is_some_and(|topic| image.tier.has_runs(topic.id));
    let why = if ![current, next].iter().any(|settings| is_on(settings, "ottla.tier.fetch.back")) {
        "It is invalid to disable remote storage without deleting remote data. If you want to keep the remote data and \
         turn to read only, please set `remote.storage.enable=true,remote.log.copy.disable=true`. If you want to \
         disable remote storage and delete all remote data, please set \
         `remote.storage.enable=false,remote.log.delete.on.disable=true`. To copy the remote data back to the brokers \
         before you disable remote storage, set `ottla.tier.fetch.back=true`."
    } else if has_runs() {
        "The topic still has records in tiered storage. To copy them back to the brokers, configure the topic with \
         `remote.storage.enable=true,ottla.tier.fetch.back=true`. Try again when `ottla status` shows no tiered data \
         for the topic."
    } else {
        return Ok(());
    };
    Err(ApiError::new(ErrorCode::InvalidConfig, why))
}

/// Rejects a default for `broker`, or for all brokers, under which a tiered topic would be compacted.
pub(super) fn check_default_policy(
    image: &ClusterImage,
    rules: &ControllerRules,
    broker: &str,
    current: &SettingMap,
    next: &SettingMap,
) -> Result<(), ApiError> {
    if current.get(DEFAULT_POLICY) == next.get(DEFAULT_POLICY) {
        return Ok(());
    }
    let inherits = |name: &&str| {
        let own = image.settings.of(ResourceKind::Topic, name);
        is_on(&own, TIERED) && !own.contains_key(POLICY)
    };
    let Some(topic) = image.settings.names(ResourceKind::Topic).find(inherits) else { return Ok(()) };
    let of_cluster = image.settings.of(ResourceKind::Broker, "");
    let policy = next.get(DEFAULT_POLICY).or(of_cluster.get(DEFAULT_POLICY).filter(|_| !broker.is_empty()));
    // Only the cleanup policy is checked, because Kafka lets the other defaults of an existing topic change.
    let mut settings = SettingMap::from([(TIERED.to_owned(), "true".to_owned())]);
    settings.extend(["retention.ms", "retention.bytes"].map(|key| (key.to_owned(), "-1".to_owned())));
    settings.extend(["local.retention.ms", "local.retention.bytes"].map(|key| (key.to_owned(), "-2".to_owned())));
    settings.extend(policy.map(|policy| (POLICY.to_owned(), policy.clone())));
    rules.check(ResourceKind::Topic, topic, &settings).map_err(|why| {
        let advice = format!(
            "Tiered topic {topic} inherits {DEFAULT_POLICY}, so this change would also apply to that topic. Set \
             {POLICY}=delete on the topic first."
        );
        ApiError::new(why.code, format!("{} {advice}", why.message))
    })
}

/// Returns a topic's own settings, with each missing one taken from the first of `defaults` that has it.
fn with_defaults(own: &SettingMap, defaults: [&SettingMap; 2]) -> SettingMap {
    let mut all = own.clone();
    for key in INHERITED.into_iter().filter(|key| !own.contains_key(*key)) {
        let Some(text) = defaults.iter().find_map(|settings| settings.get(&format!("log.{key}"))) else { continue };
        // For a broker, any negative retention means unlimited; a topic accepts only -1.
        let is_unlimited = key == "retention.ms" && text.trim().starts_with('-');
        all.insert(key.to_owned(), if is_unlimited { "-1".to_owned() } else { text.clone() });
    }
    all
}

fn is_on(settings: &SettingMap, key: &str) -> bool {
    flag(settings, key) == Some(true)
}
