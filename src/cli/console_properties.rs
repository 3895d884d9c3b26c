//! The properties that Kafka's console producer and console consumer accept, from files and from the command line.
//!
//! Invariant: a property that would change which records are stored or printed either takes effect or is rejected.

use std::collections::BTreeMap;
use std::path::Path;

use super::read_text;
use ottla_config::parse_properties;

/// The prefixes of the accepted client properties: those that are used, and those that only tune the timeouts and
/// buffers of Java clients.
const ACCEPTED_PREFIXES: [&str; 37] = [
    "acks",
    "allow.auto.create.topics",
    "auto.commit.interval.ms",
    "auto.offset.reset",
    "batch.size",
    "bootstrap.servers",
    "buffer.memory",
    "client.",
    "compression.",
    "config.providers",
    "connections.max.idle.ms",
    "default.api.timeout.ms",
    "delivery.timeout.ms",
    "enable.",
    "exclude.internal.topics",
    "fetch.",
    "group.id",
    "group.protocol",
    "heartbeat.interval.ms",
    "isolation.level",
    "key.",
    "linger.ms",
    "max.",
    "metadata.",
    "partitioner.class",
    "receive.buffer.bytes",
    "reconnect.backoff.",
    "request.timeout.ms",
    "retries",
    "retry.backoff.",
    "sasl.",
    "security.protocol",
    "send.buffer.bytes",
    "session.timeout.ms",
    "socket.connection.",
    "ssl.",
    "value.",
];

/// Parses `KEY=VALUE`. The value is empty if there is no `=`.
pub(super) fn pair(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').unwrap_or((text, ""));
    Ok((key.to_owned(), value.to_owned()))
}

/// Returns the properties from a file, overridden by those from the command line.
pub(super) fn merged(file: Option<&Path>, pairs: &[(String, String)]) -> Result<BTreeMap<String, String>, String> {
    let read = |path: &Path| parse_properties(&read_text(path)?).map_err(|why| format!("{}: {why}", path.display()));
    let of_file = file.map(read).transpose()?.into_iter().flatten().map(|(key, entry)| (key, entry.value));
    Ok(of_file.chain(pairs.iter().cloned()).collect())
}

/// Returns true for a property that is common in ordinary client properties files.
pub(super) fn is_taken(key: &str) -> bool {
    ACCEPTED_PREFIXES.iter().any(|taken| key.starts_with(taken))
}

/// Rejects unknown client properties on the command line. Files are not checked, because other programs may share them.
pub(super) fn check_known(pairs: &[(String, String)]) -> Result<(), String> {
    let unknown = pairs.iter().find(|(key, _)| !is_taken(key));
    unknown.map_or(Ok(()), |(key, _)| Err(format!("the client property {key} is not supported")))
}

/// Rejects properties that would change a tool's behavior, wherever they are set, unless they have the value in
/// `fixed`.
pub(super) fn check_fixed(properties: &BTreeMap<String, String>, fixed: &[(&str, &str)]) -> Result<(), String> {
    for (key, holding) in fixed {
        if let Some(value) = properties.get(*key).filter(|value| !value.trim().eq_ignore_ascii_case(holding)) {
            return Err(format!("the client property {key}={value} is not supported"));
        }
    }
    Ok(())
}
