//! Topic settings from Redpanda, Confluent and Kafka 3. A value that requests no special behaviour is stored and
//! described unchanged, so that topic definitions migrate as they are. Any other value is rejected with the name of
//! Ottla's setting. Pure.

use super::table::TopicSettings;

/// The values of a key that have no effect in Ottla.
enum NoOpValues {
    Any,
    OneOf(&'static [&'static str]),
    /// Any value if the topic is not tiered; otherwise only a value that sets no limit.
    Untiered,
}

use NoOpValues::{Any, OneOf, Untiered};

const OFF: NoOpValues = OneOf(&["false"]);
const TIERING: &str = "set remote.storage.enable=true instead";
const LOCAL_MS: &str = "set local.retention.ms instead";
const LOCAL_BYTES: &str = "set local.retention.bytes instead";

/// Each key, with its harmless values and the advice for any other value.
const VENDOR_KEYS: [(&str, NoOpValues, &str); 17] = [
    ("redpanda.remote.write", OFF, TIERING),
    ("redpanda.remote.read", OFF, TIERING),
    ("redpanda.remote.recovery", OFF, "use `ottla restore-cluster` to restore from tiered storage"),
    ("redpanda.remote.delete", OneOf(&["true"]), "deleting a topic always deletes its tiered data"),
    ("redpanda.iceberg.mode", OneOf(&["disabled"]), "Ottla does not support Iceberg tables"),
    ("redpanda.iceberg.delete", Any, ""),
    (
        "redpanda.leaders.preference",
        OneOf(&["none"]),
        "to choose a partition's preferred leader, list that broker first in the replica assignment",
    ),
    (
        "write.caching",
        OneOf(&["false", "disabled"]),
        "to acknowledge writes before fsync, set ottla.ack.from.memory=true",
    ),
    ("flush.bytes", Any, ""),
    ("retention.local.target.ms", Untiered, LOCAL_MS),
    ("retention.local.target.bytes", Untiered, LOCAL_BYTES),
    ("initial.retention.local.target.ms", Any, ""),
    ("initial.retention.local.target.bytes", Any, ""),
    ("confluent.tier.enable", OFF, TIERING),
    ("confluent.tier.local.hotset.ms", Untiered, LOCAL_MS),
    ("confluent.tier.local.hotset.bytes", Untiered, LOCAL_BYTES),
    ("confluent.placement.constraints", OneOf(&[""]), "replica placement is based on broker.rack"),
];

/// Kafka 4 rejects these, so they need `ottla.old.request.versions.enable`.
const KAFKA_3_KEYS: [(&str, NoOpValues, &str); 3] = [
    ("message.format.version", Any, ""),
    ("message.downconversion.enable", OneOf(&["true", "false"]), "expected true or false"),
    (
        "message.timestamp.difference.max.ms",
        OneOf(&["9223372036854775807"]),
        "set message.timestamp.before.max.ms and message.timestamp.after.max.ms instead",
    ),
];

pub(super) fn is_foreign(name: &str) -> bool {
    VENDOR_KEYS.iter().chain(&KAFKA_3_KEYS).any(|(key, ..)| *key == name)
}

/// Checks a key that is not Ottla's.
pub(super) fn check(name: &str, value: &str, topic: &TopicSettings, has_old_clients: bool) -> Result<(), String> {
    let mut known = VENDOR_KEYS.iter().chain(KAFKA_3_KEYS.iter().filter(|_| has_old_clients));
    let (_, harmless, instead) =
        known.find(|(key, ..)| *key == name).ok_or(format!("Unknown topic config name: {name}"))?;
    let is_harmless = match harmless {
        Any => true,
        OneOf(values) => values.iter().any(|it| it.eq_ignore_ascii_case(value.trim())),
        Untiered => !topic.remote_storage_enable || value.trim() == "-1",
    };
    if is_harmless { Ok(()) } else { Err(format!("Invalid value {value} for configuration {name}: {instead}")) }
}
