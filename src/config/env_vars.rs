//! Settings from environment variables, following the rules of Kafka's official container image (`KafkaDockerWrapper`).
//!
//! `KAFKA_CFG_*` is equivalent to `KAFKA_*`, because Compose files written for Bitnami's images use it.
//!
//! Invariants: pure; the environment is passed in as a list. The image writes values into a properties file, so a
//! backslash in a value is an escape character. If both forms set a key, `KAFKA_*` wins.

use std::collections::BTreeMap;

use super::table::broker_row;
use super::{bitnami, properties};

/// Variables that have the prefix of a setting but are read by the image's scripts instead.
const EXCLUDED: [&str; 20] = [
    "KAFKA_VERSION",
    "KAFKA_HEAP_OPTS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_LOG4J_ROOT_LOGLEVEL",
    "KAFKA_LOG4J_LOGGERS",
    "KAFKA_TOOLS_LOG4J_LOGLEVEL",
    "KAFKA_JMX_HOSTNAME",
    "KAFKA_SSL_KEYSTORE_FILENAME",
    "KAFKA_SSL_KEYSTORE_CREDENTIALS",
    "KAFKA_SSL_KEY_CREDENTIALS",
    "KAFKA_SSL_TRUSTSTORE_FILENAME",
    "KAFKA_SSL_TRUSTSTORE_CREDENTIALS",
    // From Bitnami's images: the cluster ID, and the switch that disables ZooKeeper.
    "KAFKA_KRAFT_CLUSTER_ID",
    "KAFKA_ENABLE_KRAFT",
    "KAFKA_CREATE_TOPICS",
    "KAFKA_CREATE_TOPICS_SEPARATOR",
];

/// The variables that hold the id of a new cluster: that of Kafka's image, then that of Bitnami's.
const CLUSTER_IDS: [&str; 2] = ["CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"];

/// A variable that sets a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Variable {
    pub name: String,
    pub value: String,
}

/// Returns the ID for a new cluster. Empty variables are ignored.
pub fn cluster_id(environment: &[(String, String)]) -> Option<String> {
    let value = |wanted: &str| environment.iter().find(|(name, value)| name == wanted && !value.is_empty());
    CLUSTER_IDS.into_iter().find_map(value).map(|(_, value)| value.clone())
}

/// The cloud provider variables from which the tier can be configured to read its credentials.
pub(super) fn cloud_credentials(environment: &[(String, String)]) -> BTreeMap<String, String> {
    let is_of_a_cloud = |name: &str| ["AWS_", "AZURE_", "GOOGLE_"].iter().any(|prefix| name.starts_with(prefix));
    environment.iter().filter(|(name, value)| is_of_a_cloud(name) && !value.is_empty()).cloned().collect()
}

/// The defaults that differ in a container, which the image signals with `OTTLA_IN_CONTAINER=true`. Probes and
/// Prometheus cannot reach a container's 127.0.0.1. The values remain defaults, so a port that is in use does not fail
/// startup.
pub fn defaults(environment: &[(String, String)]) -> BTreeMap<String, String> {
    let in_container = environment.iter().any(|(name, value)| name == "OTTLA_IN_CONTAINER" && value == "true");
    in_container.then(|| ("ottla.metrics.listener".to_owned(), "0.0.0.0:9404".to_owned())).into_iter().collect()
}

/// Returns the settings in `environment`. If it sets advertised listeners but no listeners, the broker listens on the
/// advertised ports on every interface.
pub fn settings(environment: &[(String, String)]) -> Result<BTreeMap<String, Variable>, String> {
    let mut settings: BTreeMap<String, Variable> = BTreeMap::new();
    let (synonyms, own): (Vec<_>, Vec<_>) = environment.iter().partition(|(name, _)| name.starts_with(SYNONYM));
    for (name, value) in synonyms.into_iter().chain(own) {
        if let Some(key) = setting_name(name).filter(|_| !is_service_variable(name, value)) {
            let value =
                properties::value_of(value).map_err(|why| format!("{name}: {why} (backslashes must be doubled)"))?;
            settings.insert(key, Variable { name: name.clone(), value });
        }
    }
    let said = |key: &str| settings.get(key).filter(|variable| !variable.value.is_empty());
    if let (None, Some(advertised)) = (said("listeners"), said("advertised.listeners")) {
        let listeners = Variable { name: advertised.name.clone(), value: with_wildcard_host(&advertised.value) };
        settings.insert("listeners".to_owned(), listeners);
    }
    Ok(settings)
}

/// Returns a warning for each setting whose variable loses a backslash that escapes nothing, as in `\w`.
pub fn dropped_backslashes(environment: &[(String, String)]) -> Vec<String> {
    let drops = |value: &str| {
        let value = value.replace(r"\\", "");
        value
            .split('\\')
            .skip(1)
            .any(|rest| rest.starts_with(|next: char| next.is_ascii_graphic() && !"tnrfu\"=:".contains(next)))
    };
    let names = environment.iter().filter(|(name, value)| setting_name(name).is_some() && drops(value));
    names
        .map(|(name, _)| {
            format!(
                "{name} contains an unescaped backslash. As in Kafka's Docker image, the backslash is dropped; to keep \
                 it, write two backslashes"
            )
        })
        .collect()
}

const SYNONYM: &str = "KAFKA_CFG_";

/// The key that a variable sets: the prefix `KAFKA_` or `KAFKA_CFG_` is removed, `_` stands for `.`, `__` for `_`, and
/// `___` for `-`.
fn setting_name(variable: &str) -> Option<String> {
    let name = variable.strip_prefix(SYNONYM).or_else(|| variable.strip_prefix("KAFKA_"))?;
    if EXCLUDED.contains(&variable) || bitnami::is_image_variable(variable) {
        return None;
    }
    // The order of these replacements is the image's; it decides what a run of four or more underscores means.
    let key = name.to_lowercase().replace('_', ".").replace("...", "-").replace("..", "_");
    // Bitnami's image special-cases the two listeners that have an underscore in their names.
    let joined = key.replace(".sasl.ssl.", ".sasl_ssl.").replace(".sasl.plaintext.", ".sasl_plaintext.");
    Some(if variable.starts_with(SYNONYM) && broker_row(&joined).is_some() { joined } else { key })
}

/// True for the variables that Kubernetes injects into every pod for a Service whose name begins with `kafka`.
fn is_service_variable(variable: &str, value: &str) -> bool {
    let is_numbered = |(_, rest): (&str, &str)| rest.starts_with(|next: char| next.is_ascii_digit());
    variable.ends_with("_SERVICE_HOST")
        || variable.contains("_SERVICE_PORT")
        || (variable.contains("_TCP") && variable.rsplit_once("_PORT_").is_some_and(is_numbered))
        || (variable.ends_with("_PORT") && value.starts_with("tcp://"))
}

/// The same listeners with `0.0.0.0` for every host.
fn with_wildcard_host(listeners: &str) -> String {
    let replaced = |listener: &str| match (listener.split_once("://"), listener.rsplit_once(':')) {
        (Some((name, _)), Some((_, port))) => format!("{name}://0.0.0.0:{port}"),
        _ => listener.to_owned(),
    };
    listeners.split(',').map(replaced).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Config, Sources};

    fn environment(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn underscores() {
        let name = setting_name;
        assert_eq!(name("KAFKA_NUM_PARTITIONS").as_deref(), Some("num.partitions"));
        assert_eq!(
            name("KAFKA_LISTENER_NAME_SASL__PLAINTEXT_SSL_CLIENT_AUTH").as_deref(),
            Some("listener.name.sasl_plaintext.ssl.client.auth")
        );
        assert_eq!(name("KAFKA_LISTENER_NAME_TC___0_PORT").as_deref(), Some("listener.name.tc-0.port"));
        assert_eq!(name("KAFKA_A____B").as_deref(), Some("a-.b"));
        assert_eq!(name("KAFKA_A_____B").as_deref(), Some("a-_b"));
        assert_eq!(name("CLUSTER_ID"), None);
        assert_eq!(name("MY_KAFKA_OPTS"), None);
    }

    #[test]
    fn variables_of_the_scripts_are_no_settings() {
        assert_eq!(setting_name("KAFKA_HEAP_OPTS"), None);
        assert_eq!(setting_name("KAFKA_LOG4J_LOGGERS"), None);
        assert_eq!(setting_name("KAFKA_JMX_PORT").as_deref(), Some("jmx.port"));
    }

    #[test]
    fn variables_of_a_kubernetes_service_are_no_settings() {
        let of_service = [
            ("KAFKA_SERVICE_HOST", "10.0.0.1"),
            ("KAFKA_UI_SERVICE_PORT_HTTP", "80"),
            ("KAFKA_PORT", "tcp://10.0.0.1:9092"),
            ("KAFKA_PORT_9092_TCP_PORT", "9092"),
            ("KAFKA_JMX_PORT", "9101"),
        ];
        assert_eq!(settings(&environment(&of_service)).unwrap().into_keys().collect::<Vec<_>>(), ["jmx.port"]);
    }

    #[test]
    fn in_a_container_metrics_are_on_every_interface_by_default() {
        let listener = |pairs: &[(&str, &str)]| {
            let loaded = Config::load(Sources { env: environment(pairs), ..Sources::default() }).unwrap();
            let config = loaded.config.with_dynamic(&BTreeMap::new(), &BTreeMap::new());
            (config.broker().ottla_metrics_listener.clone(), config.is_set("ottla.metrics.listener"))
        };
        let container = ("OTTLA_IN_CONTAINER", "true");
        assert_eq!(listener(&[]), ("127.0.0.1:9404".into(), false));
        assert_eq!(listener(&[container]), ("0.0.0.0:9404".into(), false));
        assert_eq!(listener(&[container, ("KAFKA_OTTLA_METRICS_LISTENER", "")]), (String::new(), true));
    }

    #[test]
    fn both_prefixes_set_a_key_and_the_shorter_one_wins() {
        let both = [("KAFKA_NODE_ID", "3"), ("KAFKA_CFG_NODE_ID", "4"), ("KAFKA_CFG_LOG_DIRS", "/data")];
        let read = settings(&environment(&both)).unwrap();
        let variable = |name: &str, value: &str| Variable { name: name.to_owned(), value: value.to_owned() };
        let expected =
            [("log.dirs", variable("KAFKA_CFG_LOG_DIRS", "/data")), ("node.id", variable("KAFKA_NODE_ID", "3"))];
        assert_eq!(read, expected.map(|(key, variable)| (key.to_owned(), variable)).into());
    }

    #[test]
    fn a_backslash_is_an_escape() {
        let value = |text: &str| settings(&environment(&[("KAFKA_A", text)])).map(|read| read["a"].value.clone());
        assert_eq!(value(r"RULE:^CN=(\\w+)$/$1/\nb").unwrap(), "RULE:^CN=(\\w+)$/$1/\nb");
        assert_eq!(value("a \\\r\n  b\n c\\ d\\").unwrap(), "a b\n c d");
        assert!(value(r"C:\users").unwrap_err().starts_with("KAFKA_A: Malformed"));
        let warned = |text: &str| dropped_backslashes(&environment(&[("KAFKA_A", text), ("OTHER", r"\w")])).len();
        assert_eq!([r"\w", r"\\w", r"a\nb \ c"].map(warned), [1, 0, 0]);
    }

    #[test]
    fn the_id_of_the_cluster_has_two_names() {
        let id = |pairs: &[(&str, &str)]| cluster_id(&environment(pairs));
        assert_eq!(id(&[("KAFKA_KRAFT_CLUSTER_ID", "b"), ("CLUSTER_ID", "a")]).as_deref(), Some("a"));
        assert_eq!(id(&[("KAFKA_KRAFT_CLUSTER_ID", "b"), ("CLUSTER_ID", "")]).as_deref(), Some("b"));
        assert_eq!(id(&[("CLUSTER_ID", "")]), None);
        assert!(settings(&environment(&[("KAFKA_KRAFT_CLUSTER_ID", "b")])).unwrap().is_empty());
    }

    #[test]
    fn listeners_follow_what_is_advertised() {
        let advertised = "PLAINTEXT://localhost:9092,TC-0://kafka.example:19092";
        let listeners = |pairs: &[(&str, &str)]| {
            settings(&environment(pairs)).unwrap().remove("listeners").map(|variable| variable.value)
        };
        let derived = listeners(&[("KAFKA_ADVERTISED_LISTENERS", advertised)]);
        assert_eq!(derived.as_deref(), Some("PLAINTEXT://0.0.0.0:9092,TC-0://0.0.0.0:19092"));
        let both = [("KAFKA_ADVERTISED_LISTENERS", advertised), ("KAFKA_LISTENERS", "PLAINTEXT://:1")];
        assert_eq!(listeners(&both).as_deref(), Some("PLAINTEXT://:1"));
        assert_eq!(listeners(&[("KAFKA_NODE_ID", "3")]), None);
    }
}
