//! Dynamic broker settings, which can be changed at runtime (KIP-226).
//!
//! Invariants: pure. A layer built here contains only values that are allowed in its scope and that parse, so a value
//! stored by another version is harmless. Error messages match Kafka's (`DynamicBrokerConfig`).

use std::collections::BTreeMap;

use super::layers::{Config, Layer, SettingSource, is_key_or_trust_store};
use super::startup;
use super::table::{SettingRow, Update, broker_row, listener_key};
use super::topic_policies::TOPIC_POLICIES;

/// Which brokers a dynamic setting is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DynamicScope {
    /// All brokers: resource BROKER with an empty name.
    Cluster,
    /// A single broker.
    Broker,
}

impl DynamicScope {
    /// Returns the stored settings that take effect: those that are allowed in this scope and that parse
    /// (`DynamicBrokerConfig.fromPersistentProps`). A request sent directly to a controller stores values that no
    /// broker has validated.
    pub fn usable(self, values: &BTreeMap<String, String>) -> BTreeMap<String, String> {
        usable(values, self)
    }
}

/// Thread counts, which one change may at most double or halve.
const THREAD_COUNTS: [&str; 6] = [
    "num.io.threads",
    "num.network.threads",
    "num.replica.fetchers",
    "num.recovery.threads.per.data.dir",
    "background.threads",
    "log.cleaner.threads",
];

impl Config {
    /// Returns this configuration with its cluster-wide and per-broker dynamic settings replaced. Values that are not
    /// allowed in their scope, or do not parse, are omitted.
    pub fn with_dynamic(&self, cluster: &BTreeMap<String, String>, broker: &BTreeMap<String, String>) -> Config {
        let of_start = self.layers().iter().filter(|layer| layer.source < SettingSource::ClusterDynamic);
        let mut layers: Vec<Layer> = of_start.cloned().collect();
        layers.push(Layer { source: SettingSource::ClusterDynamic, values: usable(cluster, DynamicScope::Cluster) });
        layers.push(Layer { source: SettingSource::BrokerDynamic, values: usable(broker, DynamicScope::Broker) });
        self.with_layers(layers)
    }

    /// Returns the authentication settings that were set dynamically, with their raw values.
    pub fn dynamic_logins(&self) -> BTreeMap<String, String> {
        let is_about_logins = |name: &str| name.contains("sasl.") || name.ends_with("connections.max.reauth.ms");
        let mut values = self.values_of(SettingSource::BrokerDynamic);
        values.retain(|name, _| is_about_logins(name));
        values
    }

    /// Validates dynamic settings before they are stored. `values` holds all settings that the scope will have, not
    /// only the changed ones. The error is Kafka's message.
    pub fn check_broker_dynamic(&self, scope: DynamicScope, values: &BTreeMap<String, String>) -> Result<(), String> {
        // As in Kafka, Kafka's own settings are accepted with a listener prefix even if that has no effect.
        let is_strict = |name: &str| listener_key(name).is_none_or(|key| key.starts_with("ottla."));
        let fixed = |name: &str| is_strict(name) && broker_row(name).is_some_and(|row| !row.dynamic());
        reject_any(values, &fixed, "Cannot update these configs dynamically")?;
        let secured = "These security configs can be dynamically updated only per-listener using the listener prefix";
        reject_any(values, &is_key_or_trust_store, secured)?;
        for (name, text) in values {
            if let Some(row) = broker_row(name) {
                row.parse(name, text)?;
                static_only_reason(row, text).map_or(Ok(()), |why| Err(format!("{name} {why}")))?;
            }
        }
        if scope == DynamicScope::Cluster {
            let of_one_broker = |name: &str| match broker_row(name) {
                Some(row) => !fits(row, name, scope),
                None => listener_key(name).is_some(),
            };
            let why = "Cannot update these configs at default cluster level, broker id must be specified";
            reject_any(values, &of_one_broker, why)?;
        }
        if scope == DynamicScope::Broker {
            startup::misplaced_requests(|key| values.contains_key(key)).into_iter().next().map_or(Ok(()), Err)?;
        }
        self.check_listeners(values)?;
        let next = match scope {
            DynamicScope::Cluster => self.with_dynamic(values, &self.values_of(SettingSource::BrokerDynamic)),
            DynamicScope::Broker => self.with_dynamic(&self.values_of(SettingSource::ClusterDynamic), values),
        };
        if let Some(why) = startup::refusals(next.broker()).into_iter().next() {
            return Err(format!("requirement failed: {why}"));
        }
        check_cordoned(&next)?;
        next.check_tier_defaults().map_err(|why| wrapped(&why))?;
        for name in THREAD_COUNTS {
            self.check_thread_count(&next, name)?;
        }
        Ok(())
    }

    /// Checks that setting or deleting a value does not make the effective thread count more than twice or less than
    /// half of what it was. Kafka passes the message to an exception that formats it as a value.
    fn check_thread_count(&self, next: &Config, name: &str) -> Result<(), String> {
        let count = |config: &Config| config.text_or_default(name).and_then(|text| text.trim().parse::<i64>().ok());
        let (Some(before), Some(after)) = (count(self), count(next)) else { return Ok(()) };
        if before == after {
            return Ok(());
        }
        let cleaner = name == "log.cleaner.threads";
        let failed = format!("Dynamic thread count update validation failed for {name}={after}, value should");
        let why = if after <= 0 && cleaner {
            "Log cleaner threads should be at least 1".to_owned()
        } else if after <= 0 {
            format!("{failed} be at least 1")
        } else if after < before / 2 && cleaner {
            format!("Log cleaner threads cannot be reduced to less than half the current value {before}")
        } else if after < before / 2 {
            format!("{failed} be at least half the current value {before}")
        } else if after > before * 2 && cleaner {
            format!("Log cleaner threads cannot be increased to more than double the current value {before}")
        } else if after > before * 2 {
            format!("{failed} not be greater than double the current value {before}")
        } else {
            return Ok(());
        };
        Err(wrapped(&why))
    }

    /// Sockets are opened at startup, so a change that would open or close one is rejected rather than stored without
    /// effect.
    fn check_listeners(&self, values: &BTreeMap<String, String>) -> Result<(), String> {
        for name in ["listeners", "listener.security.protocol.map"] {
            if values.get(name).is_some_and(|text| Some(text.as_str()) != self.text_or_default(name)) {
                return Err(format!("{name} cannot be changed dynamically: it is read only at startup"));
            }
        }
        Ok(())
    }

    fn values_of(&self, source: SettingSource) -> BTreeMap<String, String> {
        let layer = self.layers().iter().find(|layer| layer.source == source);
        layer.map(|layer| layer.values.clone()).unwrap_or_default()
    }
}

/// Only data directories can be cordoned.
fn check_cordoned(next: &Config) -> Result<(), String> {
    let cordoned = &next.broker().cordoned_log_dirs;
    let known = &next.broker().log_dirs;
    let Some(unknown) = cordoned.iter().find(|path| *path != "*" && !known.contains(path)) else { return Ok(()) };
    Err(wrapped(&format!(
        "Invalid value [{}] for configuration cordoned.log.dirs: Invalid entry in cordoned.log.dirs: {unknown}. All \
         cordoned log dirs must be entries of log.dirs or log.dir.",
        cordoned.join(", ")
    )))
}

/// Wraps the message as Kafka's exception does.
fn wrapped(why: &str) -> String {
    format!(
        "Invalid value org.apache.kafka.common.config.ConfigException: {why} for configuration Invalid dynamic \
         configuration"
    )
}

/// Unknown keys are kept and described, because a Kafka plugin may use them.
fn usable(values: &BTreeMap<String, String>, scope: DynamicScope) -> BTreeMap<String, String> {
    let keep = |name: &str, text: &str| match broker_row(name) {
        Some(row) => fits(row, name, scope) && row.accepts(text) && static_only_reason(row, text).is_none(),
        None => true,
    };
    let kept = values.iter().filter(|(name, text)| keep(name, text));
    kept.map(|(name, text)| (name.clone(), text.clone())).collect()
}

/// Returns the reason, if any, why a value cannot be set over the network, where the caller could have this node's
/// files sent anywhere.
fn static_only_reason(row: &SettingRow, text: &str) -> Option<&'static str> {
    let is_place =
        row.name.starts_with("sasl.oauthbearer.") && [".url", ".file"].iter().any(|end| row.name.ends_with(end));
    if is_place {
        return Some("cannot be set dynamically: it is read only at startup");
    }
    let is_placeholder = |rest: &str| rest.split_once('}').is_some_and(|(inside, _)| inside.contains(':'));
    (row.sensitive() && text.split("${").skip(1).any(is_placeholder)).then_some(
        "contains a config provider placeholder, which is not supported in dynamic settings. The placeholder text \
         itself would be used as the secret",
    )
}

/// The per-listener settings that may be set cluster-wide (`DynamicBrokerConfig.CLUSTER_LEVEL_LISTENER_CONFIGS`).
const CLUSTER_LISTENER_KEYS: [&str; 3] = ["max.connections", "max.connection.creation.rate", "num.network.threads"];

/// True if the key is allowed in the scope. Per-listener settings are per-broker, except for listener limits.
fn fits(row: &SettingRow, name: &str, scope: DynamicScope) -> bool {
    if let Some(key) = listener_key(name) {
        return scope == DynamicScope::Broker || CLUSTER_LISTENER_KEYS.contains(&key);
    }
    match row.update {
        Update::ClusterWide => scope == DynamicScope::Cluster || name != TOPIC_POLICIES,
        Update::PerBroker => scope == DynamicScope::Broker,
        Update::ReadOnly | Update::PerTopic | Update::PerGroup | Update::PerSubscription => false,
    }
}

fn reject_any(values: &BTreeMap<String, String>, refused: &dyn Fn(&str) -> bool, why: &str) -> Result<(), String> {
    let names: Vec<&str> = values.keys().map(String::as_str).filter(|name| refused(name)).collect();
    if names.is_empty() { Ok(()) } else { Err(format!("{why}: [{}]", names.join(", "))) }
}

#[cfg(test)]
mod tests {
    use super::super::samples::{config, map};
    use super::*;

    #[test]
    fn files_addresses_and_placeholders_are_not_taken_over_the_network() {
        for (key, text) in [
            ("listener.name.a.oauthbearer.sasl.oauthbearer.token.endpoint.url", "http://localhost/"),
            ("listener.name.a.sasl.oauthbearer.assertion.file", "/etc/ottla/server.properties"),
            ("listener.name.a.plain.sasl.jaas.config", "Module required user_admin=\"${file:/secrets:admin}\";"),
        ] {
            let fixed = config(&[]);
            let values = map(&[(key, text)]);
            assert!(fixed.check_broker_dynamic(DynamicScope::Broker, &values).unwrap_err().starts_with(key));
            assert_eq!(fixed.with_dynamic(&map(&[]), &values).text(key), None);
        }
    }

    #[test]
    fn this_broker_beats_the_cluster_beats_what_is_static() {
        let fixed = config(&[("message.max.bytes", "1"), ("log.retention.ms", "7")]);
        let cluster = map(&[("message.max.bytes", "2"), ("log.retention.ms", "8")]);
        let dynamic = fixed.with_dynamic(&cluster, &map(&[("message.max.bytes", "3")]));
        assert_eq!((dynamic.broker().message_max_bytes, dynamic.broker().log_retention_ms), (3, Some(8)));
        assert_eq!(dynamic.source_of("message.max.bytes"), SettingSource::BrokerDynamic);
        assert_eq!(dynamic.source_of("log.retention.ms"), SettingSource::ClusterDynamic);
        // A later image replaces both layers.
        let later = dynamic.with_dynamic(&map(&[]), &map(&[]));
        assert_eq!((later.broker().message_max_bytes, later.broker().log_retention_ms), (1, Some(7)));
        assert_eq!(later.listeners(), fixed.listeners());
    }

    #[test]
    fn what_cannot_hold_is_left_out() {
        let stored = map(&[("num.partitions", "9"), ("message.max.bytes", "-1"), ("cordoned.log.dirs", "*")]);
        let dynamic = config(&[]).with_dynamic(&stored, &stored);
        assert_eq!(dynamic.broker().num_partitions, 1);
        assert_eq!(dynamic.broker().message_max_bytes, 1_048_588);
        assert_eq!(dynamic.source_of("cordoned.log.dirs"), SettingSource::BrokerDynamic);
        assert_eq!(DynamicScope::Broker.usable(&stored), map(&[("cordoned.log.dirs", "*")]));
        assert!(DynamicScope::Cluster.usable(&stored).is_empty());
    }

    #[track_caller]
    fn refused(scope: DynamicScope, values: &[(&str, &str)], why: &str) {
        assert_eq!(config(&[]).check_broker_dynamic(scope, &map(values)), Err(why.to_owned()));
    }

    #[test]
    fn changes_are_refused_in_the_words_of_kafka() {
        use DynamicScope::{Broker, Cluster};
        let fixed = [("num.partitions", "2"), ("log.retention.hours", "2")];
        refused(Cluster, &fixed, "Cannot update these configs dynamically: [log.retention.hours, num.partitions]");
        let store = [("ssl.keystore.location", "/k")];
        let prefix = "These security configs can be dynamically updated only per-listener using the listener prefix: \
                      [ssl.keystore.location]";
        refused(Broker, &store, prefix);
        let one = "Cannot update these configs at default cluster level, broker id must be specified: \
                   [cordoned.log.dirs]";
        refused(Cluster, &[("cordoned.log.dirs", "/d")], one);
        let low = "Invalid value -1 for configuration message.max.bytes: Value must be at least 0";
        refused(Broker, &[("message.max.bytes", "-1")], low);
        let zero = "requirement failed: log.retention.ms must be unlimited (-1) or, greater than or equal to 1";
        refused(Cluster, &[("log.retention.ms", "0")], zero);
    }

    #[test]
    fn threads_double_at_most() {
        let failed = "Invalid value org.apache.kafka.common.config.ConfigException: Dynamic thread count update \
                      validation failed for num.io.threads=17, value should not be greater than double the current \
                      value 8 for configuration Invalid dynamic configuration";
        refused(DynamicScope::Broker, &[("num.io.threads", "17")], failed);
        let good = map(&[("num.io.threads", "16"), ("unknown.key", "x"), ("listener.name.a.ssl.keystore.type", "PEM")]);
        assert_eq!(config(&[]).check_broker_dynamic(DynamicScope::Broker, &good), Ok(()));
        // From what is in force, not from what is in the file; and taking a value away is a change too.
        let wide = config(&[]).with_dynamic(&map(&[]), &map(&[("num.io.threads", "32")]));
        assert_eq!(wide.check_broker_dynamic(DynamicScope::Broker, &map(&[("num.io.threads", "64")])), Ok(()));
        assert!(wide.check_broker_dynamic(DynamicScope::Broker, &map(&[])).is_err());
    }

    #[test]
    fn limits_of_a_listener_can_be_set_for_all_brokers() {
        let limit = map(&[("listener.name.a.max.connections", "5")]);
        assert_eq!(config(&[]).check_broker_dynamic(DynamicScope::Cluster, &limit), Ok(()));
        let why = "Cannot update these configs at default cluster level, broker id must be specified: \
                   [listener.name.a.foo]";
        refused(DynamicScope::Cluster, &[("listener.name.a.foo", "1")], why);
        let moved = "listeners cannot be changed dynamically: it is read only at startup";
        refused(DynamicScope::Broker, &[("listeners", "PLAINTEXT://:1")], moved);
    }
}
