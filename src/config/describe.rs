//! The DescribeConfigs output for this broker's settings (KIP-133, KIP-226, KIP-569).
//!
//! Invariants: pure. The values of passwords and unknown keys never appear. Synonyms are ordered per-broker dynamic,
//! cluster-wide, static, default, and begin with the key itself, as in `ConfigHelper`. The first synonym is the source.

use std::collections::BTreeSet;

use super::layers::{Config, SettingSource};
use super::table::{BROKER_ROWS, SettingRow, TOPIC_ROWS, broker_row, listener_key};

/// One setting in a DescribeConfigs response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DescribedSetting {
    pub name: String,
    /// The value as Kafka prints it; `None` if it is null or sensitive.
    pub value: Option<String>,
    pub read_only: bool,
    /// The protocol code of a [`SettingSource`].
    pub source: i8,
    pub sensitive: bool,
    /// The protocol code of a `SettingType`; 0 for an unknown key.
    pub kind: i8,
    pub documentation: &'static str,
    /// All possible sources of the value, in order of precedence.
    pub synonyms: Vec<Synonym>,
}

/// A value that was set, or is the default, under this or another name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Synonym {
    pub name: String,
    /// As it was written; `None` if it is sensitive.
    pub value: Option<String>,
    /// The protocol code of a [`SettingSource`].
    pub source: i8,
}

/// Quotas that exist only while they are set. Kafka defines no default for them either (`QuotaConfig`).
const QUOTAS: [&str; 3] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

/// Settings that have no default in Kafka, where a file must set them. Ottla's defaults let a broker run without a
/// file.
const NO_DEFAULT: [&str; 4] = ["node.id", "process.roles", "controller.listener.names", "log.dirs"];

impl Config {
    /// This broker's settings as clients see them: Ottla-specific settings are listed only if they are set. Clients
    /// expect a Kafka broker's list, which also shows non-Kafka keys only while they are set.
    pub fn describe_to_clients(&self) -> Vec<DescribedSetting> {
        let mut all = self.describe_broker();
        all.retain(|one| !one.name.starts_with("ottla.") || self.is_set(&one.name));
        all
    }

    /// Every setting of this broker, and every unknown key that is set.
    pub fn describe_broker(&self) -> Vec<DescribedSetting> {
        let known = |name: &str| BROKER_ROWS.iter().any(|row| row.name == name);
        let set = self.layers().iter().flat_map(|layer| layer.values.keys()).map(String::as_str);
        let others: BTreeSet<&str> = set.filter(|name| !known(name)).collect();
        let listed = BROKER_ROWS.iter().filter(|row| !row.is_hidden || self.is_set(row.name));
        listed.map(|row| row.name).chain(others).map(|name| self.describe_key(name)).collect()
    }

    /// The cluster-wide dynamic settings, as described for resource BROKER with an empty name.
    pub fn describe_cluster(&self) -> Vec<DescribedSetting> {
        let layer = self.layers().iter().find(|layer| layer.source == SettingSource::ClusterDynamic);
        let values = layer.into_iter().flat_map(|layer| &layer.values);
        let code = SettingSource::ClusterDynamic.code();
        values
            .map(|(name, text)| {
                let mut described = self.describe_key(name);
                described.value = broker_row(name).filter(|row| !row.sensitive()).map(|row| row.printed(text));
                described.synonyms.retain(|synonym| synonym.source == code);
                described.source = code;
                described
            })
            .collect()
    }

    fn describe_key(&self, name: &str) -> DescribedSetting {
        let row = broker_row(name);
        let sensitive = row.is_none_or(SettingRow::sensitive);
        let shown = row.filter(|_| !sensitive);
        let mut synonyms = self.synonyms(name, sensitive);
        let text = match name {
            // Tools read this key to find out whether topics can be tiered.
            "remote.log.storage.system.enable" if self.has_tier() => {
                let value = Some("true".to_owned());
                let source = SettingSource::File.code();
                synonyms.retain(|synonym| synonym.source != source);
                synonyms.insert(0, Synonym { name: name.to_owned(), value: value.clone(), source });
                value
            }
            "log.dir" if !self.is_set(name) => default_of(name),
            _ => self.text_or_default(name).map(str::to_owned),
        };
        DescribedSetting {
            name: name.to_owned(),
            value: shown.and_then(|row| Some(row.printed(&text?))),
            read_only: row.is_none_or(|row| !row.dynamic()),
            source: synonyms.first().map_or(SettingSource::Default.code(), |synonym| synonym.source),
            sensitive,
            kind: row.map_or(0, |row| row.kind.code()),
            documentation: row.map_or("", |row| row.help),
            synonyms,
        }
    }

    /// Every value given to a broker's key or its synonyms. Values that precede the first of the key itself are left
    /// out, as in Kafka: `log.retention.hours` does not explain `log.retention.ms`.
    pub(super) fn synonyms(&self, name: &str, sensitive: bool) -> Vec<Synonym> {
        let mut found = Vec::new();
        for source in
            [SettingSource::BrokerDynamic, SettingSource::ClusterDynamic, SettingSource::File, SettingSource::Default]
        {
            for &key in &chain(name) {
                let text = match source {
                    SettingSource::Default => default_of(key),
                    _ => self.value_from_source(key, source.code()),
                };
                if let Some(text) = text {
                    let value = (!sensitive).then_some(text);
                    found.push(Synonym { name: key.to_owned(), value, source: source.code() });
                }
            }
        }
        let own = found.iter().position(|synonym| synonym.name == name).unwrap_or(found.len());
        found.split_off(own)
    }

    /// Returns a key's value from the highest-precedence layer that has this source code.
    fn value_from_source(&self, name: &str, code: i8) -> Option<String> {
        let mut layers = self.layers().iter().rev().filter(|layer| layer.source.code() == code);
        layers.find_map(|layer| layer.values.get(name)).cloned()
    }
}

/// The default of a broker's key as clients see it.
fn default_of(name: &str) -> Option<String> {
    let name = match name {
        "broker.id" => return Some("-1".to_owned()),
        // `log.dir` is the fallback for the data directory.
        "log.dir" => "log.dirs",
        _ if NO_DEFAULT.contains(&name) || QUOTAS.contains(&name) => return None,
        _ => name,
    };
    let row = BROKER_ROWS.iter().find(|row| row.name == name)?;
    Some(row.printed(row.default?))
}

/// The keys that can supply a broker key's value, in order: its variants in other time units, or the key without its
/// listener prefix (`DynamicBrokerConfig.brokerConfigSynonyms`).
fn chain(name: &str) -> Vec<&str> {
    let mut chains = TOPIC_ROWS.iter().map(|row| row.synonyms).filter(|keys| keys.len() > 1);
    if let Some(keys) = chains.find(|keys| keys.iter().any(|key| key.0 == name)) {
        return keys.iter().map(|&(key, _)| key).collect();
    }
    match broker_row(name) {
        Some(row) if listener_key(name).is_some() => vec![name, row.name],
        _ => vec![name],
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::path::PathBuf;

    use super::super::layers::Sources;
    use super::*;

    fn config(file: &str) -> Config {
        let file = Some((PathBuf::from("server.properties"), file.to_owned()));
        Config::load(Sources { file, ..Sources::default() }).unwrap().config
    }

    fn one(all: &[DescribedSetting], name: &str) -> DescribedSetting {
        all.iter().find(|described| described.name == name).unwrap().clone()
    }

    fn synonyms(described: &DescribedSetting) -> Vec<(&str, Option<&str>, i8)> {
        let all = described.synonyms.iter();
        all.map(|synonym| (synonym.name.as_str(), synonym.value.as_deref(), synonym.source)).collect()
    }

    #[test]
    fn defaults_static_values_and_nulls() {
        let all = config("num.partitions= 3 \nlog.cleaner.min.cleanable.ratio=1").describe_broker();
        let partitions = one(&all, "num.partitions");
        assert_eq!((partitions.value.as_deref(), partitions.source, partitions.kind), (Some("3"), 4, 3));
        assert!(partitions.read_only && !partitions.sensitive);
        assert_eq!(synonyms(&partitions), [("num.partitions", Some("3 "), 4), ("num.partitions", Some("1"), 5)]);
        assert_eq!(one(&all, "log.cleaner.min.cleanable.ratio").value.as_deref(), Some("1.0"));
        let rack = one(&all, "broker.rack");
        assert_eq!((rack.value, rack.source, rack.synonyms.len()), (None, 5, 0));
    }

    #[test]
    fn what_every_kafka_file_sets_has_no_default() {
        let all = config("node.id=7\nlog.dirs=/a,/b").describe_broker();
        assert_eq!(synonyms(&one(&all, "node.id")), [("node.id", Some("7"), 4)]);
        assert_eq!(synonyms(&one(&all, "broker.id")), [("broker.id", Some("7"), 4), ("broker.id", Some("-1"), 5)]);
        assert_eq!(synonyms(&one(&all, "log.dirs")), [("log.dirs", Some("/a,/b"), 4)]);
        assert_eq!(synonyms(&one(&all, "log.dir")), [("log.dir", Some("./ottla-data"), 5)]);
        for name in ["process.roles", "controller.listener.names"] {
            assert_eq!((one(&all, name).value.is_some(), one(&all, name).synonyms), (true, vec![]), "{name}");
        }
        let fallback = config("").describe_broker();
        assert_eq!(one(&fallback, "log.dir").value.as_deref(), Some("./ottla-data"));
        assert_eq!(one(&fallback, "log.dirs").value.as_deref(), Some("./ottla-data"), "what is in force");
    }

    #[test]
    fn clients_are_told_of_our_own_settings_while_they_are_set() {
        let own = |text: &str| {
            let all = config(text).describe_to_clients().into_iter();
            all.map(|one| one.name).filter(|name| name.starts_with("ottla.")).collect::<Vec<_>>()
        };
        assert_eq!(own(""), [""; 0]);
        assert_eq!(own("ottla.metrics.listener="), ["ottla.metrics.listener"]);
    }

    #[test]
    fn a_quota_that_exists_only_while_it_is_set_has_no_default() {
        let rate = "leader.replication.throttled.rate";
        let all = config(&format!("{rate}=1000")).describe_broker();
        assert_eq!(synonyms(&one(&all, rate)), [(rate, Some("1000"), 4)]);
        assert!(!config("").describe_broker().iter().any(|described| described.name == rate));
    }

    #[test]
    fn secrets_and_unknown_keys_have_no_value() {
        let all = config("ssl.key.password=x\nmy.plugin.token=y").describe_broker();
        for (name, kind) in [("ssl.key.password", 9), ("my.plugin.token", 0)] {
            let described = one(&all, name);
            assert_eq!((described.value.as_deref(), described.sensitive, described.kind), (None, true, kind));
            assert_eq!(synonyms(&described), [(name, None, 4)]);
        }
    }

    #[test]
    fn units_of_a_time_are_synonyms() {
        let all = config("log.retention.hours=1\nlog.retention.ms=5").describe_broker();
        let expected = [
            ("log.retention.ms", Some("5"), 4),
            ("log.retention.hours", Some("1"), 4),
            ("log.retention.hours", Some("168"), 5),
        ];
        assert_eq!(synonyms(&one(&all, "log.retention.ms")), expected);
        assert_eq!(synonyms(&one(&all, "log.retention.hours")), expected[1..]);
        let hours_only = config("log.retention.hours=1").describe_broker();
        let described = one(&hours_only, "log.retention.ms");
        assert_eq!((described.value, described.source, described.synonyms.len()), (None, 5, 0));
    }

    #[test]
    fn keys_of_a_listener_have_their_base_as_synonym() {
        let all = config("listener.name.plaintext.ssl.protocol=TLSv1.2").describe_broker();
        let described = one(&all, "listener.name.plaintext.ssl.protocol");
        assert_eq!((described.value.as_deref(), described.kind), (Some("TLSv1.2"), 2));
        let expected =
            [("listener.name.plaintext.ssl.protocol", Some("TLSv1.2"), 4), ("ssl.protocol", Some("TLSv1.3"), 5)];
        assert_eq!(synonyms(&described), expected);
    }

    #[test]
    fn dynamic_values_come_first() {
        let cluster = BTreeMap::from([("message.max.bytes".to_owned(), "2000".to_owned())]);
        let broker = BTreeMap::from([("message.max.bytes".to_owned(), "1000".to_owned())]);
        let config = config("message.max.bytes=3000").with_dynamic(&cluster, &broker);
        let described = one(&config.describe_broker(), "message.max.bytes");
        assert_eq!((described.value.as_deref(), described.source, described.read_only), (Some("1000"), 2, false));
        let codes: Vec<i8> = described.synonyms.iter().map(|synonym| synonym.source).collect();
        assert_eq!(codes, [2, 3, 4, 5]);
        let cluster = config.describe_cluster();
        assert_eq!(cluster.len(), 1);
        assert_eq!((cluster[0].value.as_deref(), cluster[0].source), (Some("2000"), 3));
        assert_eq!(synonyms(&cluster[0]), [("message.max.bytes", Some("2000"), 3)]);
    }
}
