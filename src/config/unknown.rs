//! The warning about a key that is not in the table: why it has no effect, or which key may have been meant.
//!
//! Invariants: pure.

use super::table::{BROKER_ROWS, topic_row};

const OLD_ADDRESS: &str = "it was removed in Kafka 3.0; use listeners and advertised.listeners";
const OWN_TIER: &str = "tiered storage is built in; see ottla.tier.url and ottla.tier.credentials";

/// Keys that are not typos, each with the reason why it has no effect. A key that ends with a dot is a prefix.
const FOREIGN: [(&str, &str); 12] = [
    ("zookeeper.", "Ottla does not use ZooKeeper; use controller.quorum.voters to form a cluster"),
    ("jmx.", "Ottla does not support JMX; metrics are served over HTTP on ottla.metrics.listener"),
    ("log4j.", "Ottla does not use Log4j; set log levels with the OTTLA_LOG environment variable"),
    ("rsm.config.", OWN_TIER),
    ("rlmm.config.", "Ottla needs no remote log metadata manager, because the controllers track tiered data"),
    ("confluent.tier.", OWN_TIER),
    ("security.protocol", "it is a client setting; brokers use listener.security.protocol.map"),
    (
        "cluster.id",
        "to choose the ID of a new cluster, use the CLUSTER_ID environment variable or `ottla storage format`",
    ),
    ("advertised.host.name", OLD_ADDRESS),
    ("advertised.port", OLD_ADDRESS),
    ("host.name", OLD_ADDRESS),
    ("port", OLD_ADDRESS),
];

/// The warning about the key `name`; `place` says where it is set.
pub fn warning(name: &str, place: &str) -> String {
    let fits = |key: &str| name == key || (key.ends_with('.') && name.starts_with(key));
    if let Some((_, reason)) = FOREIGN.iter().find(|(key, _)| fits(key)) {
        return format!("`{name}` (set {place}) has no effect: {reason}");
    }
    if let Some(row) = topic_row(name).filter(|_| nearest(name).is_none()) {
        let default = row.synonyms.first().map(|(key, _)| format!("; on a broker, use `{key}`")).unwrap_or_default();
        return format!("`{name}` (set {place}) has no effect: it is a topic setting{default}");
    }
    let guess = nearest(name).map(|known| format!("; did you mean `{known}`?")).unwrap_or_default();
    format!("`{name}` (set {place}) is ignored: it is not a setting in Ottla{guess}")
}

/// The closest known key that differs from `name` in at most a quarter of its characters.
fn nearest(name: &str) -> Option<&'static str> {
    let distances = BROKER_ROWS.iter().map(|row| (strsim::damerau_levenshtein(name, row.name), row.name));
    distances.min().filter(|(distance, _)| distance * 4 <= name.len()).map(|(_, known)| known)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_of_other_programs_are_explained() {
        let is_explained = |name| warning(name, "here").contains("(set here) has no effect: ");
        assert_eq!(["zookeeper.connect", "jmx.port", "port"].map(is_explained), [true; 3]);
        assert_eq!(["rsm.config.s3.region", "remote.storage.enable"].map(is_explained), [true; 2]);
        assert!(warning("retention.ms", "here").ends_with("setting; on a broker, use `log.retention.ms`"));
        assert_eq!(["zookeeper", "ports", "num.partitons"].map(is_explained), [false; 3]);
    }
}
