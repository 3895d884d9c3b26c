//! Decides which values of a connector's configuration may be shown. Pure.
//!
//! Invariant: a value is hidden unless a rule shows it. Connect's own types cannot decide this, because plugins declare
//! URLs with passwords as strings, and do not declare all their keys.

use crate::redaction::{has_credentials, is_credential_key};

/// Keys of Connect itself and of widely used connectors, whose values name no secret.
const VISIBLE_KEYS: &[&str] = &[
    "name",
    "connector.class",
    "topics",
    "topics.regex",
    "topic",
    "topic.prefix",
    "kafka.topic",
    "key.converter",
    "value.converter",
    "header.converter",
    "transforms",
    "predicates",
    "config.action.reload",
    "errors.tolerance",
    "errors.deadletterqueue.topic.name",
    "exactly.once.support",
    "transaction.boundary",
    "offsets.storage.topic",
    "consumer.override.group.id",
    "consumer.override.group.protocol",
    "consumer.override.auto.offset.reset",
    "consumer.override.isolation.level",
    "producer.override.compression.type",
    "file",
    "mode",
    "insert.mode",
    "pk.mode",
    "pk.fields",
    "snapshot.mode",
    "plugin.name",
    "slot.name",
    "database.hostname",
    "database.dbname",
    "database.include.list",
    "schema.include.list",
    "table.include.list",
    "table.exclude.list",
    "table.whitelist",
    "table.name.format",
    "s3.bucket.name",
    "s3.region",
    "topics.dir",
    "source.cluster.alias",
    "target.cluster.alias",
    "topics.exclude",
    "groups",
    "groups.exclude",
];

/// The ends of such keys of converters and clients.
const VISIBLE_SUFFIXES: &[&str] = &["bootstrap.servers", "schema.registry.url", "security.protocol", "sasl.mechanism"];

/// The last words of keys whose value may be shown if it is a number.
const NUMBER_WORDS: &[&str] =
    &["max", "ms", "seconds", "timeout", "size", "bytes", "port", "partitions", "factor", "records", "rows", "retries"];

/// `extra_keys` are those that the operator has declared visible.
pub(crate) fn is_visible(key: &str, value: &str, extra_keys: &[String]) -> bool {
    let value = value.trim();
    if is_credential_key(key) {
        return false;
    }
    let last_word = key.rsplit('.').next().unwrap_or(key);
    let is_listed = VISIBLE_KEYS.contains(&key)
        || VISIBLE_SUFFIXES.iter().any(|suffix| key.ends_with(suffix))
        || extra_keys.iter().any(|extra| extra == key);
    let is_flag = ["true", "false"].iter().any(|flag| value.eq_ignore_ascii_case(flag));
    let is_number = NUMBER_WORDS.contains(&last_word) && value.parse::<i64>().is_ok();
    let is_class = ["type", "class"].contains(&last_word) && is_class_name(value);
    (is_listed || is_flag || is_number || is_class) && !has_credentials(value)
}

/// True for a qualified name such as `org.example.Outer$Inner`.
pub(crate) fn is_class_name(text: &str) -> bool {
    let Some((package, class)) = text.rsplit_once('.') else { return false };
    let is_of_package = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "._".contains(c);
    let is_of_class = |c: char| c.is_ascii_alphanumeric() || "$_".contains(c);
    package.chars().all(is_of_package)
        && class.starts_with(|c: char| c.is_ascii_uppercase())
        && class.chars().all(is_of_class)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(key: &str, value: &str) -> bool {
        is_visible(key, value, &["connection.url".into(), "db.password".into()])
    }

    #[test]
    fn known_keys_and_harmless_values_are_visible() {
        for (key, value) in [
            ("topics", "orders,tokens"),
            ("tasks.max", " 4"),
            ("value.converter.schema.registry.url", "http://schema-registry:8081"),
            ("value.converter.schemas.enable", "False"),
            ("transforms.mask.type", "org.apache.kafka.connect.transforms.MaskField$Value"),
            ("connection.url", "jdbc:postgresql://db:5432/shop"),
        ] {
            assert!(check(key, value), "{key}");
        }
    }

    #[test]
    fn everything_else_is_hidden() {
        for (key, value) in [
            ("unknown", "x"),
            ("pin", "1234"),
            ("value.converter.schema.registry.url", "https://user:hunter2@registry"),
            ("connection.url", "Endpoint=sb://x;SharedAccessKey=hunter2"),
            ("connection.url", "https://x/c?sv=1&sig=hunter2"),
            ("batch.size", "hunter2"),
            ("login.type", "hunter2"),
            ("webhook.url", "https://example.com/T0/hunter2"),
            ("db.password", "hunter2"),
            ("db.password", "true"),
            ("consumer.override.sasl.jaas.config", "Module required a=\"hunter2\";"),
            ("file", "sftp://user:hunter2@host/file"),
            ("connection.url", "jdbc:postgresql://db/shop?user=a&password=hunter2"),
            ("connection.url", "jdbc:sqlserver://db;PWD={hunter2}"),
            ("connection.url", "jdbc:oracle:thin:scott/hunter2@db:1521/shop"),
        ] {
            assert!(!check(key, value), "{key}={value}");
        }
    }
}
