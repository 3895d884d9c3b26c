//! Stores `ottla.encrypt=true` on the topics that are encrypted because of a broker's default. Pure.
//!
//! Invariant: once the setting is stored, only a request that names it can disable the topic's encryption. No broker's
//! configuration file can.

use std::collections::BTreeSet;

use crate::controller::round::Round;
use crate::gate::capabilities::{Capability, inherits_encryption, replicas_of};
use crate::gate::features::{ENCRYPT, ENCRYPTION};
use ottla_base::ids::BrokerId;
use ottla_image::record::MetadataRecord;
use ottla_image::settings::{ResourceKind, SettingMap};

/// Adds `ottla.encrypt=true` to a topic's `settings` if the topic inherits encryption and all nodes support it.
pub fn inherit(round: &Round, topic: &str, settings: &mut SettingMap) {
    if inherits_encryption(round.image(), topic, settings) && round.check_feature(&ENCRYPTION).is_ok() {
        settings.insert(ENCRYPT.to_owned(), "true".to_owned());
    }
}

/// Applies a change to brokers or their defaults, storing inherited encryption before and after it. Before, because the
/// change may remove a default; after, because it may add one or complete an upgrade.
pub fn around<T>(round: &mut Round, change: impl FnOnce(&mut Round) -> T) -> T {
    store_inherited(round);
    let outcome = change(round);
    store_inherited(round);
    outcome
}

/// Stores the setting on every existing topic that a broker encrypts by default, once all its brokers have a root key.
///
/// It runs when nodes or their defaults change. It scans all partitions only if a broker has that default.
pub fn store_inherited(round: &mut Round) {
    let image = round.image();
    let brokers_with = |capability: Capability| -> BTreeSet<BrokerId> {
        image.brokers.iter().filter(|broker| capability.is_declared(image, broker)).map(|broker| broker.id).collect()
    };
    let encrypting = brokers_with(Capability::EncryptByDefault);
    if encrypting.is_empty() || round.check_feature(&ENCRYPTION).is_err() {
        return;
    }
    let with_key = brokers_with(Capability::RootKey);
    let topics = image.topics.iter().filter(|topic| {
        inherits_encryption(image, &topic.name, &image.settings.of(ResourceKind::Topic, &topic.name))
            && replicas_of(topic).any(|id| encrypting.contains(&id))
            && replicas_of(topic).all(|id| with_key.contains(&id) || image.brokers.by_id(id).is_none())
    });
    let records = topics.map(|topic| MetadataRecord::Config {
        kind: ResourceKind::Topic,
        name: topic.name.to_string(),
        key: ENCRYPT.to_owned(),
        value: Some("true".to_owned()),
    });
    let records = records.collect();
    round.accept(records);
}
