//! The settings of the controller's node that decisions depend on, and what they mean for a topic.
//!
//! Invariants: rules stay what they were at the start of the process; what can change while it runs is in the image.
//! Pure.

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

/// Partitions and replication factor of topics that ask for -1: `num.partitions`, `default.replication.factor`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TopicDefaults {
    pub partitions: i32,
    pub replication_factor: i16,
}

/// Says whether a resource may have exactly these settings; the error is Kafka's.
pub type SettingsCheck = Arc<dyn Fn(ResourceKind, &str, &SettingMap) -> Result<(), ApiError> + Send + Sync>;

/// How long delegation tokens live.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TokenLifetimes {
    /// `delegation.token.max.lifetime.ms`.
    pub max_ms: i64,
    /// `delegation.token.expiry.time.ms`: how long one counts without being renewed.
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

/// The least and the greatest level that a program knows, by feature.
pub type FeatureRanges = BTreeMap<String, (i16, i16)>;

/// How a controller works: by the settings and the program of the node that it runs on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ControllerSettings {
    /// `broker.session.timeout.ms`: a broker without a heartbeat for longer is fenced.
    pub session_timeout: Duration,
    /// `broker.heartbeat.interval.ms`: how often a heartbeat of each broker is expected.
    pub heartbeat_interval: Duration,
    /// The name of the listener on which brokers reach each other.
    pub broker_listener: String,
    /// `min.insync.replicas`, where neither the topic nor the cluster says otherwise.
    pub min_insync_replicas: i32,
    /// `unclean.leader.election.enable`, likewise.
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

/// What decisions depend on beside the image.
#[derive(Clone)]
pub struct Rules {
    pub topic_defaults: TopicDefaults,
    pub settings_check: SettingsCheck,
    pub controller: ControllerSettings,
}

impl Rules {
    /// Refuses settings that are not legal for the resource.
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

impl fmt::Debug for Rules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rules").field("controller", &self.controller).finish_non_exhaustive()
    }
}

#[cfg(test)]
impl Rules {
    /// Topics have two partitions without a copy, and `illegal` is no setting.
    pub fn plain() -> Rules {
        let check: SettingsCheck = Arc::new(|_, _, settings| match settings.get("illegal") {
            Some(value) => {
                let why = format!("Unknown topic config name: illegal={value}");
                Err(ApiError::new(ottla_base::error::ErrorCode::InvalidConfig, why))
            }
            None => Ok(()),
        });
        let topic_defaults = TopicDefaults { partitions: 2, replication_factor: 1 };
        Rules { topic_defaults, settings_check: check, controller: ControllerSettings::default() }
    }
}
