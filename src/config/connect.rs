//! The settings of the Kafka Connect clusters that the broker shows: `ottla.connect.<key>` for the default cluster, and
//! `ottla.connect.cluster.<name>.<key>` for each other one.
//!
//! Invariants: pure. Only static settings take effect. Clusters share no settings, so one cluster's credentials are
//! never sent to another.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::layers::Config;
use super::table::{CONNECT_CLUSTER_PREFIX, CONNECT_PREFIX, LaterSettings, broker_row, connect_cluster_key};
use super::typed::Password;

/// The name of the cluster whose settings contain no name.
const DEFAULT_CLUSTER: &str = "default";

/// How the workers of one Connect cluster are reached, and what is shown of their connectors.
#[derive(Clone)]
pub struct ConnectSettings {
    pub name: String,
    /// The prefix of this cluster's setting names, for use in messages.
    pub prefix: String,
    /// Without credentials and trailing slashes.
    pub urls: Vec<String>,
    /// `USER:PASSWORD`.
    pub user_info: Option<Password>,
    /// The `ssl.*` settings that are set, without the prefix. They include passwords.
    pub ssl: BTreeMap<String, String>,
    pub timeout: Duration,
    pub visible_keys: Vec<String>,
    pub shows_provider_messages: bool,
}

/// The clusters that have workers, by name, with the default cluster first.
pub fn connect_clusters(config: &Config) -> Vec<ConnectSettings> {
    configured_clusters(config).into_iter().filter(|cluster| !cluster.urls.is_empty()).collect()
}

/// The reasons to fail startup.
pub(super) fn problems(config: &Config) -> Vec<String> {
    let mut problems = Vec::new();
    for ConnectSettings { name, prefix, urls, .. } in configured_clusters(config) {
        // Without workers, the other settings of the default cluster are harmless. A named cluster without workers is
        // more likely a misspelling.
        if prefix == CONNECT_PREFIX {
            continue;
        }
        let is_valid = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        if name.is_empty() || !is_valid {
            problems.push(format!("{prefix}urls: a cluster name may contain only letters, digits, '-' and '_'"));
        } else if name == DEFAULT_CLUSTER {
            problems.push(format!("{prefix}urls: the name {name} is reserved for the cluster of {CONNECT_PREFIX}urls"));
        } else if urls.is_empty() && !config.is_set(&format!("{prefix}urls")) {
            problems.push(format!("{prefix}urls is not set, but other settings of Connect cluster {name} are"));
        }
    }
    problems
}

/// The default cluster, and every cluster that a setting names.
fn configured_clusters(config: &Config) -> Vec<ConnectSettings> {
    let layers = config.layers().iter().filter(|layer| layer.source.is_static());
    let values: BTreeMap<&str, &str> = layers
        .flat_map(|layer| &layer.values)
        .filter(|(key, _)| key.starts_with(CONNECT_PREFIX) && broker_row(key).is_some())
        .map(|(key, text)| (key.as_str(), text.trim()))
        .collect();
    let names: BTreeSet<&str> = values.keys().filter_map(|key| Some(connect_cluster_key(key)?.0)).collect();
    let named = names.into_iter().map(|name| read(name, format!("{CONNECT_CLUSTER_PREFIX}{name}."), &values));
    std::iter::once(read(DEFAULT_CLUSTER, CONNECT_PREFIX.to_owned(), &values)).chain(named).collect()
}

fn read(name: &str, prefix: String, values: &BTreeMap<&str, &str>) -> ConnectSettings {
    let own = values.iter().filter_map(|(key, text)| Some((key.strip_prefix(&prefix)?.to_owned(), (*text).to_owned())));
    let mut own: BTreeMap<String, String> = own.filter(|(_, text)| !text.is_empty()).collect();
    let typed = LaterSettings::read(&|key: &str| own.get(key.strip_prefix(CONNECT_PREFIX)?).cloned());
    own.retain(|key, _| key.starts_with("ssl."));
    ConnectSettings {
        name: name.to_owned(),
        prefix,
        urls: typed.ottla_connect_urls.iter().map(|url| url.trim_end_matches('/').to_owned()).collect(),
        user_info: typed.ottla_connect_basic_auth_user_info,
        ssl: own,
        timeout: Duration::from_millis(typed.ottla_connect_timeout_ms.unsigned_abs().into()),
        visible_keys: typed.ottla_connect_visible_keys,
        shows_provider_messages: typed.ottla_connect_provider_messages_enable,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{DynamicScope, Sources};

    fn load(text: &str) -> Result<Config, String> {
        let file = Some(("server.properties".into(), text.to_owned()));
        let loaded = Config::load(Sources { file, ..Sources::default() }).map_err(|error| error.to_string())?;
        assert_eq!(loaded.warnings, [""; 0]);
        Ok(loaded.config)
    }

    const TWO_CLUSTERS: &str = "ottla.connect.urls=http://a:8083/, https://[::1]/connect\n\
        ottla.connect.basic.auth.user.info=user:hunter2\nottla.connect.ssl.truststore.location=/ca.pem\n\
        ottla.connect.cluster.cdc.urls=http://b\nottla.connect.cluster.cdc.timeout.ms=200";

    #[test]
    fn clusters_share_no_settings() {
        assert!(connect_clusters(&load("").unwrap()).is_empty());
        let [default, cdc] = &connect_clusters(&load(TWO_CLUSTERS).unwrap())[..] else { panic!("two clusters") };
        assert_eq!(default.urls, ["http://a:8083", "https://[::1]/connect"]);
        assert_eq!(default.user_info.as_ref().unwrap().reveal(), "user:hunter2");
        assert_eq!(Vec::from_iter(default.ssl.keys()), ["ssl.truststore.location"]);
        assert_eq!((default.timeout.as_millis(), cdc.timeout.as_millis()), (5000, 200));
        assert_eq!((cdc.name.as_str(), &cdc.user_info, cdc.ssl.len()), ("cdc", &None, 0));
    }

    #[test]
    fn errors_name_the_setting_and_show_no_secret() {
        for (line, expected) in [
            ("ottla.connect.urls=http://u:hunter2@a", "set ottla.connect.basic.auth.user.info instead"),
            ("ottla.connect.cluster.x.urls=http://u:hunter2@a", "set ottla.connect.cluster.x.basic.auth.user.info"),
            ("ottla.connect.urls=http://a,http://b/?token=hunter2", "entry 2 is invalid"),
            ("ottla.connect.urls=a:8083", "entry 1 is invalid"),
            ("ottla.connect.urls=http://a:hunter2", "entry 1 is invalid"),
            ("ottla.connect.basic.auth.user.info=hunter2", "expected USER:PASSWORD"),
            ("ottla.connect.cluster.default.urls=http://a", "is reserved"),
            ("ottla.connect.cluster.a/b.urls=http://a", "only letters"),
            ("ottla.connect.cluster.x.basic.auth.user.info=u:hunter2", "ottla.connect.cluster.x.urls is not set"),
        ] {
            let error = load(line).unwrap_err();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{line}: {error}");
        }
    }

    #[test]
    fn clients_can_neither_set_workers_nor_read_credentials() {
        let config =
            load(&format!("{TWO_CLUSTERS}\nottla.connect.cluster.cdc.basic.auth.user.info=u:hunter2")).unwrap();
        assert!(!format!("{:?}", config.describe_broker()).contains("hunter2"));
        for key in ["ottla.connect.urls", "ottla.connect.cluster.new.urls", "listener.name.a.ottla.connect.urls"] {
            let values = BTreeMap::from([(key.to_owned(), "http://elsewhere".to_owned())]);
            assert!(config.check_broker_dynamic(DynamicScope::Broker, &values).is_err(), "{key}");
            let urls = connect_clusters(&config.with_dynamic(&values, &values)).into_iter().flat_map(|it| it.urls);
            assert_eq!(Vec::from_iter(urls), ["http://a:8083", "https://[::1]/connect", "http://b"]);
        }
    }
}
