//! The static settings of the controller's node that decisions depend on, and how they apply to a topic.
//!
//! Invariants: the rules are fixed at process startup; anything that can change at runtime is in the image. Pure.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::controller::partition_change::ElectionRules;
use ottla_base::error::ApiError;
use ottla_image::ClusterImage;
use ottla_image::settings::{ResourceKind, SettingMap};
use ottla_image::topics::Topic;

pub const MIN_ISR: &str = "min.insync.replicas";
const UNCLEAN_ELECTION: &str = "unclean.leader.election.enable";

/// The partition count and replication factor for topics that specify -1: `num.partitions`,
/// `default.replication.factor`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TopicDefaults {
    pub partitions: i32,
    pub replication_factor: i16,
}

/// Checks whether a resource may have exactly these settings. The error matches Kafka's.
pub type SettingsCheck = Arc<dyn Fn(ResourceKind, &str, &SettingMap) -> Result<(), ApiError> + Send + Sync>;

/// How long delegation tokens live.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TokenLifetimes {
    /// `delegation.token.max.lifetime.ms`.
    pub max_ms: i64,
    /// `delegation.token.expiry.time.ms`: how long a token stays valid without being renewed.
    pub expiry_ms: i64,
    /// `delegation.token.expiry.check.interval.ms`.
    pub sweep_interval: Duration,
}

impl Default for TokenLifetimes {
    /// Kafka's defaults.
    fn default() -> TokenLifetimes {
        const HOUR_MS: i64 = 3_600_000;
        TokenLifetimes { max_ms: 7 * 24 * HOUR_MS, expiry_ms: 24 * HOUR_MS, sweep_interval: Duration::from_secs(3600) }
    }
}

/// The minimum and maximum level that a binary supports, by feature name.
pub type FeatureRanges = BTreeMap<String, (i16, i16)>;

/// The controller's configuration, taken from the settings and the binary of the node that it runs on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ControllerSettings {
    /// `broker.session.timeout.ms`: a broker without a heartbeat for longer is fenced.
    pub session_timeout: Duration,
    /// `broker.heartbeat.interval.ms`: how often a heartbeat of each broker is expected.
    pub heartbeat_interval: Duration,
    /// The name of the listener on which brokers reach each other.
    pub broker_listener: String,
    /// `min.insync.replicas`, unless the topic or the cluster overrides it.
    pub min_insync_replicas: i32,
    /// `unclean.leader.election.enable`, unless the topic or the cluster overrides it.
    pub unclean_leader_election: bool,
    /// `leader.imbalance.check.interval.seconds`; `None` if `auto.leader.rebalance.enable` is false.
    pub rebalance_interval: Option<Duration>,
    /// The settings `delegation.token.*`.
    pub tokens: TokenLifetimes,
    pub features: FeatureRanges,
}

impl Default for ControllerSettings {
    /// Kafka's defaults.
    fn default() -> ControllerSettings {
        ControllerSettings {
            session_timeout: Duration::from_secs(9),
            heartbeat_interval: Duration::from_secs(2),
            broker_listener: "PLAINTEXT".into(),
            min_insync_replicas: 1,
            unclean_leader_election: false,
            rebalance_interval: Some(Duration::from_secs(300)),
            tokens: TokenLifetimes::default(),
            features: FeatureRanges::new(),
        }
    }
}

/// The inputs to decisions other than the image.
#[derive(Clone)]
pub struct ControllerRules {
    pub topic_defaults: TopicDefaults,
    pub settings_check: SettingsCheck,
    pub controller: ControllerSettings,
}

impl ControllerRules {
    /// Rejects settings that are not valid for the resource.
    pub fn check(&self, kind: ResourceKind, name: &str, settings: &SettingMap) -> Result<(), ApiError> {
        (self.settings_check)(kind, name, settings)
    }

    pub fn elections(&self, image: &ClusterImage, topic: &Topic) -> ElectionRules {
        let of = |key: &str| self.topic_setting(image, topic, key);
        let wanted = of(MIN_ISR).and_then(|text| text.parse().ok()).unwrap_or(self.controller.min_insync_replicas);
        let factor = topic.partitions.first().map_or(1, |partition| partition.replicas.len());
        let unclean = of(UNCLEAN_ELECTION).map(|text| text.eq_ignore_ascii_case("true"));
        ElectionRules {
            min_isr: usize::try_from(wanted).unwrap_or(0).min(factor),
            elr: image.features.has_elr(),
            unclean: unclean.unwrap_or(self.controller.unclean_leader_election),
        }
    }

    /// The value of a topic's setting: its own, that of the active controller's node, or that of the cluster
    /// (`ConfigurationControlManager.getTopicConfig`).
    fn topic_setting(&self, image: &ClusterImage, topic: &Topic, key: &str) -> Option<String> {
        let of = |kind, name: &str| image.settings.of(kind, name).get(key).cloned();
        let node = || image.controller.and_then(|active| of(ResourceKind::Broker, &active.node.to_string()));
        of(ResourceKind::Topic, &topic.name).or_else(node).or_else(|| of(ResourceKind::Broker, ""))
    }
}

impl fmt::Debug for ControllerRules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rules").field("controller", &self.controller).finish_non_exhaustive()
    }
}

#[cfg(test)]
impl ControllerRules {
    /// Test rules: topics have two partitions with one replica each, and the key `illegal` is rejected as unknown.
    pub fn plain() -> ControllerRules {
        let check: SettingsCheck = Arc::new(|_, _, settings| match settings.get("illegal") {
            Some(value) => {
                let why = format!("Unknown topic config name: illegal={value}");
                Err(ApiError::new(ottla_base::error::ErrorCode::InvalidConfig, why))
            }
            None => Ok(()),
        });
        let topic_defaults = TopicDefaults { partitions: 2, replication_factor: 1 };
        ControllerRules { topic_defaults, settings_check: check, controller: ControllerSettings::default() }
    }
}
