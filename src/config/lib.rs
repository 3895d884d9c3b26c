//! Configuration: one table with Kafka's setting names, types and defaults, and the layers that override the defaults.
//!
//! A [`Config`] is an immutable snapshot. [`Config::load`] creates the first one from the configuration file, the
//! environment and the command line. [`Config::with_dynamic`] creates a new one whenever the dynamic settings in the
//! cluster metadata change. Callers read typed fields, such as `config.broker().num_partitions` or
//! `config.topic(&overrides).retention_ms`, and never look up strings by name.
//!
//! Main modules:
//! * `table` has one row per setting, and generates [`BrokerSettings`] and [`TopicSettings`]. `rules` has the
//!   validators that need a function, and `value` and `typed` have the value types.
//! * `encoding`, `properties` and `env_vars` read the static sources. `layers` merges them by precedence, and `origins`
//!   records where each value was set. `providers`, `bitnami`, `registry_variables` and `java_options` add values from
//!   other sources. `unknown` warns about unknown settings.
//! * `startup`, `group_limits` and `listeners` reject inconsistent combinations. `honoured_values` rejects values that
//!   require a JVM.
//! * `client` reads the client configuration file of a command. `java_pattern` parses Java regular expressions.
//! * `topics`, `tiering`, `groups`, `subscriptions` and `dynamic` handle settings that can change at runtime.
//! * [`connect`] groups the settings of Kafka Connect by cluster.
//! * [`topic_policies`] parses the topic policies, and finds the changes to topics that violate them.
//! * `describe` implements DescribeConfigs, and `manual` generates the configuration reference.
//!
//! Invariants:
//! * All code is pure: file contents, the environment and the command line are passed in as strings.
//! * The crate does not depend on cluster metadata. Dynamic overrides are passed in as plain maps.
//! * Error messages that clients see match Kafka's.
//!
//! Test suites in `compat-tests`: `smoke`, `public-api`, `tools`, `policies`.

mod bitnami;
mod client;
pub mod connect;
mod describe;
mod dynamic;
mod encoding;
mod encryption;
mod env_vars;
mod foreign_topics;
mod group_limits;
mod groups;
mod honoured_values;
mod java_options;
mod java_pattern;
mod layers;
mod listeners;
mod manual;
mod origins;
mod properties;
mod providers;
mod proxy_protocol;
pub mod queues;
mod registry_variables;
mod rules;
#[cfg(test)]
mod samples;
mod schema_settings;
#[cfg(test)]
mod spellings;
mod startup;
mod subscriptions;
mod table;
mod tiering;
pub mod topic_policies;
mod topics;
mod typed;
mod unknown;
mod value;

pub use bitnami::InitialScramUser;
pub use client::{ClientSettings, security_settings};
pub use client::{InvalidClientSetting, security_values};
pub use describe::{DescribedSetting, Synonym};
pub use dynamic::DynamicScope;
pub use encoding::decode;
pub use env_vars::cluster_id;
pub use groups::OffsetReset;
pub use java_options::{JavaOptions, Proxy, file_of_url, security_variables};
pub use java_pattern::{InvalidPattern, JavaPattern, Replacement, java_pattern_within, java_replace_first};
pub use layers::{Config, ConfigError, LoadedConfig, SettingSource, Sources, later_settings};
pub use listeners::{ListenerSetting, SecurityProtocol};
pub use manual::configuration_markdown;
pub use properties::{PropertyEntry, parse as parse_properties};
pub use providers::{ExternalReaders, KubernetesObject, ReadKubernetes, ReadText};
pub use proxy_protocol::{ProxyNetworks, unexpected_proxy_header};
pub use rules::duration_ms;
pub use schema_settings::{HttpAddress, PublicUrl, SubjectStrategy};
pub use subscriptions::{ClientAttribute, ClientSubscription};
pub use table::{
    BROKER_ROWS, BrokerSettings, GROUP_ROWS, GroupSettings, LaterSettings, SUBSCRIPTION_ROWS, SettingRow,
    SettingSupport, TOPIC_ROWS, TopicSettings, Update, broker_row, group_row, subscription_row, topic_row,
};
pub use typed::{ClassName, CleanupPolicy, CompressionType, Password, SslClientAuth, TimestampType};
pub use value::{SettingType, SettingValue, Valid, trim};
