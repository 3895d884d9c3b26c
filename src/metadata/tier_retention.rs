//! The default retention that tiered topics inherit. It is cluster-wide, because every broker deletes from the bucket,
//! and because a cluster can be restored without its configuration files. Pure.
//!
//! Each broker with tiered storage declares its static default when it registers, and the controller records the
//! result.
//!
//! Invariant: the recorded default is shortened only when a broker declares a different value than it did before. A new
//! broker, a removed broker and a recovery never shorten it.

use std::sync::Arc;

use crate::gate::capabilities::{Capability, flag};
use crate::gate::features::TIERED;
use crate::gate::levels::declared_level;
use ottla_base::ids::BrokerId;
use ottla_config::{Config, SettingSource};
use ottla_image::brokers::Broker;
use ottla_image::settings::SettingMap;
use ottla_image::{ClusterImage, MetadataRecord, ResourceKind};

/// The internal resource that holds the recorded defaults, under the keys of the broker settings.
const RESOURCE: &str = "tier";
/// A declaration is a supported feature with this prefix, as a capability is.
const DECLARED: &str = "ottla.default.";
const UNLIMITED: i64 = -1;

/// One of the two limits of retention.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RetentionLimit {
    Time,
    Size,
}

/// The cluster's default for each limit. `None` while it is unknown because some brokers run an earlier version.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct TieredRetention([Option<i64>; 2]);

/// The default in one broker's static configuration.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct StaticDefault {
    value: i64,
    /// False for the built-in default.
    is_set: bool,
}

impl RetentionLimit {
    pub const ALL: [RetentionLimit; 2] = [RetentionLimit::Time, RetentionLimit::Size];

    pub fn topic_key(self) -> &'static str {
        &self.broker_key()["log.".len()..]
    }

    pub(crate) fn broker_key(self) -> &'static str {
        self.static_keys()[0]
    }

    fn static_keys(self) -> &'static [&'static str] {
        match self {
            RetentionLimit::Time => &["log.retention.ms", "log.retention.minutes", "log.retention.hours"],
            RetentionLimit::Size => &["log.retention.bytes"],
        }
    }

    /// The limit of a topic with these settings, on a broker with this configuration.
    pub fn of_topic(self, config: &Config, own: &SettingMap) -> i64 {
        let settings = config.topic(own);
        let value = if self == RetentionLimit::Time { settings.retention_ms } else { settings.retention_bytes };
        value.max(UNLIMITED)
    }

    fn configured(self, config: &Config) -> StaticDefault {
        let is_set = self.static_keys().iter().any(|key| config.source_of(key) != SettingSource::Default);
        StaticDefault { value: self.of_topic(config, &SettingMap::new()), is_set }
    }

    fn declared(self, broker: &Broker) -> Option<StaticDefault> {
        broker.features.keys().find_map(|name| {
            let rest = name.strip_prefix(DECLARED)?.strip_prefix(self.topic_key())?.strip_prefix('.')?;
            let (source, value) = rest.split_once('.')?;
            Some(StaticDefault { value: value.parse().ok()?, is_set: source == "set" })
        })
    }

    fn stored(self, image: &ClusterImage, resource: &str) -> Option<i64> {
        let value: i64 =
            image.settings.of(ResourceKind::Broker, resource).get(self.broker_key())?.trim().parse().ok()?;
        Some(value.max(UNLIMITED))
    }

    fn record(self, resource: &str, value: i64) -> MetadataRecord {
        MetadataRecord::Config {
            kind: ResourceKind::Broker,
            name: resource.to_owned(),
            key: self.broker_key().to_owned(),
            value: Some(value.to_string()),
        }
    }

    /// The longest of the brokers' defaults. A dynamic setting takes precedence, as it does for other topics.
    fn inherited(self, image: &ClusterImage) -> Option<i64> {
        let of_brokers = broker_resources(image).filter_map(|name| self.stored(image, name));
        let all_override = image.brokers.iter().all(|broker| self.stored(image, &broker.id.to_string()).is_some());
        if all_override {
            return longest(of_brokers);
        }
        let shared = self.stored(image, "").or_else(|| self.stored(image, RESOURCE))?;
        longest(of_brokers.chain([shared]))
    }

    /// The value to record after `broker` has replaced its `earlier` registration in `image`.
    fn after_registration(self, image: &ClusterImage, earlier: Option<&Broker>, broker: &Broker) -> Option<i64> {
        let declared = self.declared(broker)?;
        let recorded = self.stored(image, RESOURCE);
        let may_tier = |it: &Broker| Capability::Tier.is_declared(image, it) || declared_level(&it.features).is_none();
        if recorded.is_none() && image.brokers.iter().any(|it| may_tier(it) && self.declared(it).is_none()) {
            return None;
        }
        let is_changed = earlier.and_then(|it| self.declared(it)).is_some_and(|before| before != declared);
        // Before the first record, each broker has applied its own default, whether or not that was set.
        let all = image.brokers.iter().filter_map(|it| self.declared(it));
        let set = all.filter(|it| it.is_set || recorded.is_none()).map(|it| it.value);
        let value = longest(set.chain(recorded.filter(|_| !is_changed))).unwrap_or(declared.value);
        Some(value).filter(|value| recorded != Some(*value))
    }
}

impl TieredRetention {
    pub fn of(image: &ClusterImage) -> TieredRetention {
        TieredRetention(RetentionLimit::ALL.map(|limit| limit.inherited(image)))
    }

    pub fn get(self, limit: RetentionLimit) -> Option<i64> {
        self.0[limit as usize]
    }

    /// The settings of a topic. A tiered topic gets the limits that it does not set itself.
    pub fn apply(self, mut own: Arc<SettingMap>) -> Arc<SettingMap> {
        if flag(&own, TIERED) != Some(true) {
            return own;
        }
        for limit in RetentionLimit::ALL {
            if let Some(value) = self.get(limit).filter(|_| !own.contains_key(limit.topic_key())) {
                Arc::make_mut(&mut own).insert(limit.topic_key().to_owned(), value.to_string());
            }
        }
        own
    }

    /// The records after which `image` inherits at least this retention.
    pub fn extend(self, image: &ClusterImage) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        for limit in RetentionLimit::ALL {
            let Some(value) = self.get(limit) else { continue };
            if limit.inherited(image).is_some_and(|own| !is_shorter(own, value)) {
                continue;
            }
            let is_raised =
                |name: &&str| limit.stored(image, name).map_or(*name == RESOURCE, |it| is_shorter(it, value));
            let raised = broker_resources(image).chain(["", RESOURCE]).filter(is_raised);
            records.extend(raised.map(|name| limit.record(name, value)));
        }
        records
    }
}

/// Compares two limits, of which -1 is the longest.
pub fn is_shorter(limit: i64, other: i64) -> bool {
    limit.cast_unsigned() < other.cast_unsigned()
}

/// The entries that a broker with a tier adds to its registration. `config` has no dynamic settings.
pub fn declarations(config: &Config) -> impl Iterator<Item = (String, (i16, i16))> {
    RetentionLimit::ALL.into_iter().filter(|_| config.has_tier()).map(|limit| {
        let StaticDefault { value, is_set } = limit.configured(config);
        (format!("{DECLARED}{}.{}.{value}", limit.topic_key(), if is_set { "set" } else { "builtin" }), (0, 0))
    })
}

/// Returns the record that retains tiered records indefinitely, if an earlier version wrote the restore point `image`
/// and neither the restore point nor the new `config` specifies their retention.
pub fn retain_if_unknown(image: &ClusterImage, config: &Config) -> Option<MetadataRecord> {
    let limit = RetentionLimit::Time;
    let mut topics = image.settings.with_prefix(ResourceKind::Topic, "");
    let is_inherited = topics.any(|(_, own)| flag(own, TIERED) == Some(true) && !own.contains_key(limit.topic_key()));
    let is_unknown = limit.inherited(image).is_none() && !limit.configured(config).is_set;
    (is_inherited && is_unknown).then(|| limit.record(RESOURCE, UNLIMITED))
}

/// The records that follow the registration of broker `id`, which `image` already has.
pub(crate) fn on_registration(image: &ClusterImage, earlier: Option<&Broker>, id: BrokerId) -> Vec<MetadataRecord> {
    let record = |limit: RetentionLimit| {
        Some(limit.record(RESOURCE, limit.after_registration(image, earlier, image.brokers.by_id(id)?)?))
    };
    RetentionLimit::ALL.into_iter().filter_map(record).collect()
}

/// Makes the broker's next declaration count as its first, so that a recovery with other settings is not a change.
pub(crate) fn clear_declarations(broker: &mut Broker) {
    broker.features.retain(|name, _| !name.starts_with(DECLARED));
}

/// The IDs of the brokers that have dynamic settings, whether or not they are registered.
fn broker_resources(image: &ClusterImage) -> impl Iterator<Item = &str> {
    let names = image.settings.names(ResourceKind::Broker).filter(|name| !name.is_empty());
    names.take_while(|name| name.starts_with(|first: char| first.is_ascii_digit()))
}

fn longest(limits: impl Iterator<Item = i64>) -> Option<i64> {
    limits.max_by_key(|limit| limit.cast_unsigned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIME: RetentionLimit = RetentionLimit::Time;

    /// Registers a broker whose default is `set.N` or `builtin.N`, and returns what tiered topics then inherit.
    fn register(image: &mut ClusterImage, id: i32, default: &str) -> Option<i64> {
        let earlier = image.brokers.by_id(BrokerId(id)).cloned();
        let features = [(format!("{DECLARED}retention.ms.{default}"), (0, 0))].into();
        image.absorb(&[MetadataRecord::RegisterBroker(Broker { features, ..Broker::plain(id) })]);
        image.absorb(&on_registration(image, earlier.as_deref(), BrokerId(id)));
        TieredRetention::of(image).get(TIME)
    }

    #[test]
    fn only_a_change_on_every_broker_that_sets_it_shortens_the_default() {
        let image = &mut ClusterImage::default();
        let steps = [
            (1, "set.365", 365),
            (2, "builtin.7", 365),
            (3, "set.7", 365),
            (1, "set.2", 7),
            (3, "set.2", 2),
            (4, "builtin.7", 2),
            (4, "set.-1", -1),
            (4, "builtin.7", 2),
            (1, "builtin.7", 2),
            (3, "builtin.7", 7),
        ];
        for (id, default, expected) in steps {
            assert_eq!(register(image, id, default), Some(expected), "{id} declares {default}");
        }
    }

    #[test]
    fn a_recovered_broker_starts_with_a_first_declaration() {
        let image = &mut ClusterImage::default();
        register(image, 1, "set.365");
        let mut broker = (**image.brokers.by_id(BrokerId(1)).unwrap()).clone();
        clear_declarations(&mut broker);
        image.absorb(&[MetadataRecord::RegisterBroker(broker)]);
        let inherited = ["set.7", "set.7", "set.30"].map(|default| register(image, 1, default));
        assert_eq!(inherited, [Some(365), Some(365), Some(30)]);
    }

    #[test]
    fn nothing_is_recorded_while_a_broker_of_an_earlier_version_is_registered() {
        let image = &mut ClusterImage::default().replay(&[MetadataRecord::RegisterBroker(Broker::plain(1))]);
        assert_eq!(register(image, 2, "builtin.7"), None);
        assert_eq!(register(&mut image.clone(), 1, "set.1"), Some(7));
        assert_eq!(register(image, 1, "set.365"), Some(365));
    }

    #[test]
    fn dynamic_settings_take_precedence_and_can_be_extended() {
        let image = &mut ClusterImage::default();
        register(image, 1, "set.365");
        register(image, 2, "set.365");
        for (resource, value, expected) in [("", 30, 30), ("1", 3, 30), ("2", 4, 4), ("9", 50, 50)] {
            image.absorb(&[TIME.record(resource, value)]);
            assert_eq!(TieredRetention::of(image).get(TIME), Some(expected), "broker {resource:?}");
        }
        assert_eq!(TieredRetention([Some(40), None]).extend(image), []);
        image.absorb(&TieredRetention([Some(100), None]).extend(image));
        assert_eq!(TieredRetention::of(image).get(TIME), Some(100));
    }
}
