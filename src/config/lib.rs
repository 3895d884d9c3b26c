//! Settings: Kafka's names, types and defaults in one table, and the layers that override it.
//!
//! A [`Config`] is an immutable snapshot. [`Config::load`] makes the first from file, environment and command line;
//! [`Config::with_dynamic`] makes the next whenever the dynamic settings in the metadata change. Callers read typed
//! fields, `config.broker().num_partitions` or `config.topic(&overrides).retention_ms`, and never a text by its name.
//!
//! * `table` has one row per key and makes [`BrokerSettings`] and [`TopicSettings`] from it; `rules` are the checks
//!   that need a function, `value` and `typed` the types.
//! * `encoding`, `properties` and `env_vars` read the static sources; `layers` puts them over each other;
//!   `origins` remembers where each was written. `providers`, `bitnami`, `registry_variables` and `java_options` add
//!   what stands elsewhere. `unknown` warns of keys that are not in the table.
//! * `startup`, `group_limits` and `listeners` refuse what does not fit together, `honoured_values` what only Java
//!   could do.
//! * `client` is the file of a command; `java_pattern` reads regular expressions as Java does.
//! * `topics`, `tiering`, `groups`, `subscriptions` and `dynamic` are the settings that change while running;
//!   `describe` is DescribeConfigs, `manual` the documentation.
//!
//! Invariants: everything here is pure: files, environment and command line arrive as texts. Metadata is not known
//! here; it hands over its overrides as plain maps. Sentences that clients see are Kafka's.

mod bitnami;
mod client;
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
mod topics;
mod typed;
mod unknown;
mod value;

pub use bitnami::FirstUser;
pub use client::security_values;
pub use client::{ClientSettings, security_settings};
pub use describe::{Described, Synonym};
pub use dynamic::DynamicScope;
pub use encoding::decode;
pub use env_vars::cluster_id;
pub use groups::OffsetReset;
pub use java_options::{JavaOptions, Proxy, file_of_url};
pub use java_pattern::{JavaPattern, Replacement, java_pattern_within};
pub use layers::{Config, ConfigError, Loaded, SettingSource, Sources, later_settings};
pub use listeners::{ListenerSetting, SecurityProtocol};
pub use manual::configuration_markdown;
pub use properties::parse as parse_properties;
pub use providers::{KubernetesObject, Machine, ReadKubernetes, ReadText};
pub use rules::duration_ms;
pub use schema_settings::{HttpAddress, PublicUrl, SubjectStrategy};
pub use subscriptions::{ClientAttribute, ClientSubscription};
pub use table::{
    BROKER_ROWS, BrokerSettings, GROUP_ROWS, GroupSettings, Honoured, LaterSettings, SUBSCRIPTION_ROWS, SettingRow,
    TOPIC_ROWS, TopicSettings, Update, broker_row, group_row, subscription_row, topic_row,
};
pub use typed::{ClassName, CleanupPolicy, ClientCertificates, CompressionType, Password, TimestampType};
pub use value::{SettingType, SettingValue, Valid, trim};
