//! The topic settings that a mirror does not copy. Shared by the mirror and by the check that predicts its behaviour.
//! Pure.

/// Prefixes of keys that are specific to the source's brokers, storage, plugins or its own deliveries.
const SOURCE_ONLY_PREFIXES: [&str; 10] = [
    "confluent.",
    "redpanda.",
    "mirror.",
    "remote.",
    "local.retention.",
    "ottla.tier.",
    "ottla.delay.paused",
    "message.format.version",
    "leader.replication.throttled.",
    "follower.replication.throttled.",
];

/// True for a key that is never copied.
pub fn is_source_only(key: &str) -> bool {
    let is_validation = [".schema.validation", ".schema.id.validation", ".subject.name.strategy"];
    SOURCE_ONLY_PREFIXES.iter().any(|start| key.starts_with(start))
        && !is_validation.iter().any(|end| key.ends_with(end))
}

/// True for a key whose default depends on the cluster size. It is copied only if the topic sets it explicitly.
pub fn is_cluster_dependent(key: &str) -> bool {
    ["min.insync.replicas", "unclean.leader.election.enable"].contains(&key)
}

/// True for a tiered storage key that Ottla shares with Kafka. It is copied if this cluster has a tier.
pub fn is_tier_setting(key: &str) -> bool {
    ["remote.storage.enable", "local.retention.ms", "local.retention.bytes"].contains(&key)
}
