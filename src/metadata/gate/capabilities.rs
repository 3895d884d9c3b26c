//! What a broker's configuration lets it host, and what the replicas of a topic require. Pure.
//!
//! A broker registers each capability as a supported feature with the range 0 to 0, which every version stores and
//! none can finalize.

use super::features::{ENCRYPT, TIERED};
use super::levels::{declared_level, finalized_level};
use ottla_base::ids::{BrokerId, internal_topics};
use ottla_base::version::OTTLA_VERSION;
use ottla_image::ClusterImage;
use ottla_image::brokers::Broker;
use ottla_image::settings::{ResourceKind, SettingMap};
use ottla_image::topics::Topic;

/// The default of `ottla.registry.topic`.
const SCHEMAS_TOPIC: &str = "_schemas";

/// Something that a broker needs in order to host certain topics.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Capability {
    RootKey,
    Tier,
    /// It encrypts topics that have no `ottla.encrypt` of their own.
    EncryptByDefault,
}

impl Capability {
    pub const ALL: [Capability; 3] = [Capability::RootKey, Capability::Tier, Capability::EncryptByDefault];

    /// Its name in the output of commands.
    pub fn name(self) -> &'static str {
        self.feature().trim_start_matches("ottla.capability.")
    }

    /// The broker setting that provides it.
    pub fn setting(self) -> &'static str {
        match self {
            Capability::RootKey => "ottla.encryption.root.key",
            Capability::Tier => "ottla.tier.url",
            Capability::EncryptByDefault => "ottla.encrypt=true",
        }
    }

    /// Its entry among the supported features of a registration.
    pub fn declaration(self) -> (String, (i16, i16)) {
        (self.feature().to_owned(), (0, 0))
    }

    /// True if the broker is known to have it.
    pub fn is_declared(self, image: &ClusterImage, broker: &Broker) -> bool {
        let is_registered = broker.features.contains_key(self.feature());
        if self != Capability::EncryptByDefault {
            return is_registered;
        }
        let dynamic = |name: &str| flag(&image.settings.of(ResourceKind::Broker, name), ENCRYPT);
        Capability::RootKey.is_declared(image, broker)
            && dynamic(&broker.id.to_string()).or_else(|| dynamic("")).unwrap_or(is_registered)
    }

    /// True if any registered broker is known to have it.
    pub(crate) fn is_declared_by_any(self, image: &ClusterImage) -> bool {
        image.brokers.iter().any(|broker| self.is_declared(image, broker))
    }

    /// True if a registered broker must not get a replica that requires it.
    ///
    /// During an upgrade, a broker that declares nothing is assumed to have the root key and the tier that the cluster
    /// uses: without them it fails visibly. Its default is not assumed, because a wrong guess would decrypt a topic.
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

    /// What partitions that are added to an existing topic require.
    pub fn of_growth(image: &ClusterImage, topic: &Topic) -> ReplicaRequirements {
        let mut required = ReplicaRequirements::of_moves(image, topic, &replicas_of(topic).collect::<Vec<_>>());
        // They have no records to decrypt, and a topic must be able to grow during an upgrade.
        required.0.retain(|capability| *capability != Capability::EncryptByDefault);
        required
    }

    /// What a further replica of an existing partition requires, so that a move never decrypts it.
    pub fn of_moves(image: &ClusterImage, topic: &Topic, replicas: &[BrokerId]) -> ReplicaRequirements {
        let settings = image.settings.of(ResourceKind::Topic, &topic.name);
        let mut required = ReplicaRequirements::of_settings(&settings);
        let mut hosts = replicas.iter().filter_map(|id| image.brokers.by_id(*id));
        if follows_root_key(&topic.name) {
            let is_encrypted = hosts.any(|host| Capability::RootKey.is_declared(image, host));
            required.0.extend(is_encrypted.then_some(Capability::RootKey));
        } else if inherits_encryption(image, &topic.name, &settings)
            && hosts.any(|it| may_encrypt_by_default(image, it))
        {
            required.0.extend([Capability::RootKey, Capability::EncryptByDefault]);
        }
        required
    }

    /// The first requirement that a registered broker does not meet.
    pub fn unmet(&self, image: &ClusterImage, id: BrokerId) -> Option<Capability> {
        self.0.iter().copied().find(|capability| capability.is_missing(image, id))
    }

    /// Names the first of `brokers` that does not meet them, and the remedy.
    pub fn check(&self, image: &ClusterImage, brokers: impl IntoIterator<Item = BrokerId>) -> Result<(), String> {
        let unmet = brokers.into_iter().find_map(|id| Some((id, self.unmet(image, id)?)));
        unmet.map_or(Ok(()), |(id, capability)| Err(explain_missing(image, id, capability)))
    }
}

/// Says in whole sentences why a broker cannot host a topic, and what to do.
pub(crate) fn explain_missing(image: &ClusterImage, id: BrokerId, capability: Capability) -> String {
    let topics = if capability == Capability::Tier { "A tiered topic" } else { "An encrypted topic" };
    let setting = capability.setting();
    match image.brokers.by_id(id).and_then(|broker| declared_level(&broker.features)) {
        Some(_) => format!("{topics} requires {setting}, which broker {id} lacks. Set it and restart that broker."),
        None => format!("{topics} requires {setting}, and broker {id} declares no {OTTLA_VERSION}. Upgrade node {id}."),
    }
}

/// True unless a replica of the topic, which this node encrypts, may be plaintext on another broker.
pub fn is_encrypted_everywhere(image: &ClusterImage, topic: &Topic, is_own_topic: bool) -> bool {
    let capability = if is_own_topic { Capability::RootKey } else { Capability::EncryptByDefault };
    flag(&image.settings.of(ResourceKind::Topic, &topic.name), ENCRYPT) == Some(true)
        || replicas_of(topic).filter_map(|id| image.brokers.by_id(id)).all(|it| capability.is_declared(image, it))
}

/// True if the topic has no `ottla.encrypt` of its own, and a broker's default encrypts it.
pub(crate) fn inherits_encryption(image: &ClusterImage, name: &str, settings: &SettingMap) -> bool {
    !settings.contains_key(ENCRYPT) && !follows_root_key(name) && Capability::EncryptByDefault.is_declared_by_any(image)
}

/// True for the topics that every broker with a root key encrypts, whatever their settings say.
pub(crate) fn follows_root_key(topic: &str) -> bool {
    internal_topics::is_internal(topic) || topic == SCHEMAS_TOPIC
}

/// The broker of every replica of a topic, with repetitions.
pub(crate) fn replicas_of(topic: &Topic) -> impl Iterator<Item = BrokerId> {
    topic.partitions.iter().flat_map(|partition| partition.replicas.iter().copied())
}

/// The value of a boolean setting, if it is set.
pub(crate) fn flag(settings: &SettingMap, key: &str) -> Option<bool> {
    settings.get(key).map(|value| value.trim().eq_ignore_ascii_case("true"))
}

fn may_encrypt_by_default(image: &ClusterImage, broker: &Broker) -> bool {
    declared_level(&broker.features).is_none() || Capability::EncryptByDefault.is_declared(image, broker)
}
