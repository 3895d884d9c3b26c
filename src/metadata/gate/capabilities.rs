//! Broker capabilities: which topics a broker's configuration lets it host, and what the replicas of a topic require.
//! Pure.
//!
//! A broker registers each capability as a supported feature with the range 0 to 0, which every version stores and none
//! can finalize.

use super::features::{ENCRYPT, TIERED};
use super::levels::{declared_level, finalized_level};
use ottla_base::ids::{BrokerId, internal_topics};
use ottla_base::version::OTTLA_VERSION;
use ottla_image::ClusterImage;
use ottla_image::brokers::Broker;
use ottla_image::settings::{ResourceKind, SettingMap};
use ottla_image::tier::RemoteKind;
use ottla_image::topics::Topic;

/// With the value of `ottla.registry.topic` appended, declares that the broker always encrypts that topic.
const ENCRYPTED_REGISTRY: &str = "ottla.encrypted.registry.";

/// With a fingerprint appended, declares that the broker had that root key at startup.
const HAS_ROOT_KEY: &str = "ottla.has.root.key.";

/// Something that a broker needs in order to host certain topics.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Capability {
    RootKey,
    Tier,
    /// The broker encrypts topics that do not set `ottla.encrypt` themselves.
    EncryptByDefault,
}

impl Capability {
    pub const ALL: [Capability; 3] = [Capability::RootKey, Capability::Tier, Capability::EncryptByDefault];

    /// The capability's name in command output.
    pub fn name(self) -> &'static str {
        self.feature().trim_start_matches("ottla.capability.")
    }

    /// The broker setting that provides this capability.
    pub fn setting(self) -> &'static str {
        match self {
            Capability::RootKey => "ottla.encryption.root.key",
            Capability::Tier => "ottla.tier.url",
            Capability::EncryptByDefault => "ottla.encrypt=true",
        }
    }

    /// True if the broker is known to have this capability.
    pub fn is_declared(self, image: &ClusterImage, broker: &Broker) -> bool {
        let is_registered = broker.features.contains_key(self.feature());
        if self != Capability::EncryptByDefault {
            return is_registered;
        }
        Capability::RootKey.is_declared(image, broker) && dynamic_default(image, broker).unwrap_or(is_registered)
    }

    /// True if any registered broker is known to have this capability.
    pub(crate) fn is_declared_by_any(self, image: &ClusterImage) -> bool {
        image.brokers.iter().any(|broker| self.is_declared(image, broker))
    }

    /// True if a registered broker must not get a replica that requires this capability.
    ///
    /// During an upgrade, a broker that declares nothing is assumed to have the root key and the tier that the cluster
    /// uses, because without them it fails visibly. It is not assumed to encrypt by default, because a wrong guess
    /// would decrypt a topic.
    pub(crate) fn is_missing(self, image: &ClusterImage, id: BrokerId) -> bool {
        let Some(broker) = image.brokers.by_id(id) else { return false };
        match declared_level(&broker.features) {
            Some(_) => !self.is_declared(image, broker),
            None => finalized_level(image) > 0 || self == Capability::EncryptByDefault,
        }
    }

    fn feature(self) -> &'static str {
        match self {
            Capability::RootKey => "ottla.capability.root-key",
            Capability::Tier => "ottla.capability.tier",
            Capability::EncryptByDefault => "ottla.capability.encrypt-by-default",
        }
    }
}

/// The capabilities that a broker must have to get a replica.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(crate) struct ReplicaRequirements(pub Vec<Capability>);

impl ReplicaRequirements {
    /// What a topic's own settings require.
    pub fn of_settings(settings: &SettingMap) -> ReplicaRequirements {
        let all = [(ENCRYPT, Capability::RootKey), (TIERED, Capability::Tier)].into_iter();
        ReplicaRequirements(all.filter(|(key, _)| flag(settings, key) == Some(true)).map(|(_, it)| it).collect())
    }

    /// What a new topic with these settings requires.
    pub fn of_new_topic(image: &ClusterImage, name: &str, settings: &SettingMap) -> ReplicaRequirements {
        let mut required = ReplicaRequirements::of_settings(settings);
        required.0.extend(inherits_encryption(image, name, settings).then_some(Capability::RootKey));
        required
    }

    /// Returns the requirements for partitions that are added to an existing topic.
    pub fn of_new_partitions(image: &ClusterImage, topic: &Topic) -> ReplicaRequirements {
        let mut required = ReplicaRequirements::of_moves(image, topic, &replicas_of(topic).collect::<Vec<_>>());
        // New partitions have no records to decrypt, and a topic must be able to grow during an upgrade.
        required.0.retain(|capability| *capability != Capability::EncryptByDefault);
        required
    }

    /// Returns the requirements for an additional replica of an existing partition, so that a move never decrypts it. A
    /// current replica's broker that declares nothing is assumed to be configured like the others.
    pub fn of_moves(image: &ClusterImage, topic: &Topic, replicas: &[BrokerId]) -> ReplicaRequirements {
        let settings = image.settings.of(ResourceKind::Topic, &topic.name);
        let mut required = ReplicaRequirements::of_settings(&settings);
        let may_have = |capability: Capability| {
            let mut hosts = replicas.iter().filter_map(|id| image.brokers.by_id(*id));
            hosts.any(|host| match declared_level(&host.features) {
                Some(_) => capability.is_declared(image, host),
                None if capability == Capability::EncryptByDefault && dynamic_default(image, host) == Some(true) => {
                    true
                }
                None => capability.is_declared_by_any(image),
            })
        };
        if follows_root_key(image, &topic.name) {
            required.0.extend(may_have(Capability::RootKey).then_some(Capability::RootKey));
        } else if !settings.contains_key(ENCRYPT) && may_have(Capability::EncryptByDefault) {
            required.0.extend([Capability::RootKey, Capability::EncryptByDefault]);
        }
        // The tier also keeps copies of compacted and internal topics, which a restore depends on.
        if image.tier.of_topic(RemoteKind::Copy, topic.id).next().is_some() && may_have(Capability::Tier) {
            required.0.push(Capability::Tier);
        }
        required
    }

    /// The first requirement that a registered broker does not meet.
    pub fn unmet_capability(&self, image: &ClusterImage, id: BrokerId) -> Option<Capability> {
        self.0.iter().copied().find(|capability| capability.is_missing(image, id))
    }

    /// Returns an error that names the first of `brokers` that does not meet the requirements, and the remedy.
    pub fn check(&self, image: &ClusterImage, brokers: impl IntoIterator<Item = BrokerId>) -> Result<(), String> {
        let unmet_capability = brokers.into_iter().find_map(|id| Some((id, self.unmet_capability(image, id)?)));
        unmet_capability.map_or(Ok(()), |(id, capability)| Err(explain_missing(image, id, capability)))
    }
}

/// The entries that a broker adds to the supported features of its registration.
pub fn declarations(capabilities: &[Capability], registry_topic: &str) -> Vec<(String, (i16, i16))> {
    let registry = capabilities.contains(&Capability::RootKey).then(|| format!("{ENCRYPTED_REGISTRY}{registry_topic}"));
    let names = capabilities.iter().map(|capability| capability.feature().to_owned()).chain(registry);
    names.map(|name| (name, (0, 0))).collect()
}

/// The entry of a registration which declares that the broker has the root key with this fingerprint.
pub fn root_key_declaration(fingerprint: &str) -> (String, (i16, i16)) {
    (format!("{HAS_ROOT_KEY}{fingerprint}"), (0, 0))
}

/// True if every registered broker has declared the root key with this fingerprint.
pub fn has_root_key_everywhere(image: &ClusterImage, fingerprint: &str) -> bool {
    image.brokers.iter().all(|broker| broker.features.contains_key(&root_key_declaration(fingerprint).0))
}

/// Returns a message, in complete sentences, that explains why a broker cannot host a topic and how to fix it.
pub(crate) fn explain_missing(image: &ClusterImage, id: BrokerId, capability: Capability) -> String {
    let topics = if capability == Capability::Tier { "A tiered topic" } else { "An encrypted topic" };
    let setting = capability.setting();
    match image.brokers.by_id(id).and_then(|broker| declared_level(&broker.features)) {
        Some(_) => {
            format!("{topics} requires {setting}, which is not set on broker {id}. Set it and restart that broker.")
        }
        None => format!(
            "{topics} requires {setting}, but broker {id} is too old: it does not support the {OTTLA_VERSION} feature. \
             Upgrade broker {id}."
        ),
    }
}

/// True unless a replica of the topic, which this node encrypts, may be plaintext on another broker.
pub fn is_encrypted_everywhere(image: &ClusterImage, topic: &Topic) -> bool {
    let capability =
        if follows_root_key(image, &topic.name) { Capability::RootKey } else { Capability::EncryptByDefault };
    flag(&image.settings.of(ResourceKind::Topic, &topic.name), ENCRYPT) == Some(true)
        || replicas_of(topic).filter_map(|id| image.brokers.by_id(id)).all(|it| capability.is_declared(image, it))
}

/// True if the topic has `remote.storage.enable`.
pub fn is_tiered(image: &ClusterImage, topic: &Topic) -> bool {
    flag(&image.settings.of(ResourceKind::Topic, &topic.name), TIERED) == Some(true)
}

/// True if the topic has no `ottla.encrypt` of its own, and a broker's default encrypts it.
pub(crate) fn inherits_encryption(image: &ClusterImage, name: &str, settings: &SettingMap) -> bool {
    !settings.contains_key(ENCRYPT)
        && !follows_root_key(image, name)
        && Capability::EncryptByDefault.is_declared_by_any(image)
}

/// True for the topics that every broker with a root key encrypts, whatever their settings say.
pub(crate) fn follows_root_key(image: &ClusterImage, topic: &str) -> bool {
    let mut declared = image.brokers.iter().flat_map(|broker| broker.features.keys());
    internal_topics::is_internal(topic)
        || topic == ottla_base::ids::JOB_ARCHIVE_TOPIC
        || declared.any(|name| name.strip_prefix(ENCRYPTED_REGISTRY) == Some(topic))
}

/// Iterates over the broker ids of all replicas of a topic, including duplicates.
pub(crate) fn replicas_of(topic: &Topic) -> impl Iterator<Item = BrokerId> {
    topic.partitions.iter().flat_map(|partition| partition.replicas.iter().copied())
}

/// The value of a boolean setting, if it is set.
pub(crate) fn flag(settings: &SettingMap, key: &str) -> Option<bool> {
    settings.get(key).map(|value| value.trim().eq_ignore_ascii_case("true"))
}

fn dynamic_default(image: &ClusterImage, broker: &Broker) -> Option<bool> {
    let of = |name: &str| flag(&image.settings.of(ResourceKind::Broker, name), ENCRYPT);
    of(&broker.id.to_string()).or_else(|| of(""))
}
