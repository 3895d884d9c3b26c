//! The settings of topics that a mirror does not copy, for the mirror and for the check that foretells it. Pure.

/// The beginnings of keys that are about the source's brokers, its storage, its plugins or its own deliveries.
const OF_THE_SOURCE: [&str; 10] = [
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
pub fn is_of_the_source(key: &str) -> bool {
    let is_validation = [".schema.validation", ".schema.id.validation", ".subject.name.strategy"];
    OF_THE_SOURCE.iter().any(|start| key.starts_with(start)) && !is_validation.iter().any(|end| key.ends_with(end))
}

/// True for a key whose default follows from the size of a cluster. It is copied only where a topic sets it.
pub fn is_of_the_cluster(key: &str) -> bool {
    ["min.insync.replicas", "unclean.leader.election.enable"].contains(&key)
}

/// True for a key of tiering that Ottla shares with Kafka. It is copied if this cluster has a tier.
pub fn is_of_the_tier(key: &str) -> bool {
    ["remote.storage.enable", "local.retention.ms", "local.retention.bytes"].contains(&key)
}
