//! Validators for the rows of the settings table that need a function.
//!
//! Invariants: pure. An error is Kafka's complete message. A value of another type passes, because it was already
//! rejected by the type check.

use std::net::IpAddr;

use ipnet::IpNet;

use super::schema_settings::{HttpAddress, PublicUrl, SubjectStrategy};
use super::value::{SettingValue, invalid};
use ottla_base::ids::KafkaUuid;

/// Splits `host:port`. The host may be empty, and the brackets of an IPv6 address are removed. `None` if the text is
/// malformed.
pub fn host_port(text: &str) -> Option<(&str, u16)> {
    let (host, port) = text.rsplit_once(':')?;
    let host = host.strip_prefix('[').unwrap_or(host);
    let host = host.strip_suffix(']').unwrap_or(host);
    let legal = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'%' | b'.' | b'_' | b':');
    // The integer parser would also accept a leading plus sign.
    if !host.bytes().all(legal) || !port.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    Some((host, port.parse().ok()?))
}

/// A voter of `controller.quorum.voters`: its id, its host, its port.
pub type Voter = (i32, String, u16);

/// The ids in `controller.quorum.voters`, in the order they are written.
pub fn voter_ids(entries: &[String]) -> Result<Vec<i32>, String> {
    Ok(parse_voters(entries)?.into_iter().map(|(id, ..)| id).collect())
}

/// The voters in `controller.quorum.voters`, in the order they are written (`QuorumConfig.parseVoterConnections`).
pub fn parse_voters(entries: &[String]) -> Result<Vec<Voter>, String> {
    let key = "controller.quorum.voters";
    let form = "Each entry should be in the form `{id}@{host}:{port}`.";
    let mut voters = Vec::new();
    for entry in entries {
        let Some((id, address)) = entry.split_once('@') else {
            return Err(format!("Invalid configuration value for {key}. {form}"));
        };
        let Ok(id) = id.parse::<i32>() else {
            return Err(format!("Failed to parse voter ID as an integer from {id}"));
        };
        let Some((host, port)) = host_port(address).filter(|(host, _)| !host.is_empty()) else {
            return Err(format!(
                "Failed to parse host and port from entry {entry} for the configuration {key}. {form}"
            ));
        };
        voters.push((id, host.to_owned(), port));
    }
    Ok(voters)
}

pub fn voters(_name: &str, value: &SettingValue) -> Result<(), String> {
    if let SettingValue::List(entries) = value { voter_ids(entries).map(drop) } else { Ok(()) }
}

pub fn broker_ids(name: &str, value: &SettingValue) -> Result<(), String> {
    let SettingValue::List(entries) = value else { return Ok(()) };
    let wrong = entries.iter().find(|entry| !entry.parse::<i32>().is_ok_and(|id| id >= 0));
    wrong.map_or(Ok(()), |entry| Err(format!("invalid entry {entry:?} in {name}: expected a broker ID")))
}

pub fn confirmed_directory(name: &str, value: &SettingValue) -> Result<(), String> {
    match value {
        SettingValue::Text(text) if !["any", "none"].contains(&&**text) && KafkaUuid::parse(text).is_none() => {
            Err(format!("{name} must be `any`, `none`, or the directory.id from meta.properties"))
        }
        _ => Ok(()),
    }
}

pub fn bootstrap_servers(name: &str, value: &SettingValue) -> Result<(), String> {
    let SettingValue::List(entries) = value else { return Ok(()) };
    for entry in entries {
        if host_port(entry).is_none_or(|(host, _)| host.is_empty()) {
            let form = "Each entry should be in the form \"{host}:{port}\"";
            return Err(format!("Failed to parse host and port from {entry} for the configuration {name}. {form}"));
        }
    }
    Ok(())
}

pub const PROXY_NETWORKS: &str = "ottla.proxy.protocol.networks";

/// Requires a listener prefix. Without one, the setting would also require a header from the other nodes in those
/// networks.
pub fn proxy_networks(name: &str, value: &SettingValue) -> Result<(), String> {
    let SettingValue::List(entries) = value else { return Ok(()) };
    if !entries.is_empty() && name.strip_prefix("listener.name.").and_then(|it| it.split_once('.')).is_none() {
        return Err(format!("{name} must be set for one listener: use listener.name.<listener>.{PROXY_NETWORKS}"));
    }
    let invalid = entries.iter().find(|entry| network(entry).is_none());
    invalid.map_or(Ok(()), |entry| {
        Err(format!("invalid entry {entry:?} in {name}: expected an IP address, or a network such as 10.0.0.0/24"))
    })
}

pub fn network(text: &str) -> Option<IpNet> {
    text.parse().ok().or_else(|| text.parse::<IpAddr>().ok().map(|address| address.to_canonical().into()))
}

pub fn gzip_level(name: &str, value: &SettingValue) -> Result<(), String> {
    if let SettingValue::Whole(level) = value
        && !(1..=9).contains(level)
        && *level != -1
    {
        return Err(invalid(name, value, "Value must be between 1 and 9 or equal to -1"));
    }
    Ok(())
}

pub fn throttled_replicas(name: &str, value: &SettingValue) -> Result<(), String> {
    let SettingValue::List(entries) = value else { return Ok(()) };
    let number = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    let pair = |text: &str| text.split_once(':').is_some_and(|(partition, broker)| number(partition) && number(broker));
    if entries.iter().all(|entry| entry.is_empty() || pair(entry)) || entries.concat() == "*" {
        return Ok(());
    }
    let form = "[partitionId]:[brokerId],[partitionId]:[brokerId],...";
    let why = format!("{name} must be the literal '*' or a list of replicas in the following format: {form}");
    // As Java prints a list.
    Err(invalid(name, &format!("[{}]", entries.join(", ")), &why))
}

/// `address:count,...`. The reasons are those of Java's own exceptions.
pub fn connections_per_ip(name: &str, value: &SettingValue) -> Result<(), String> {
    let SettingValue::Text(text) = value else { return Ok(()) };
    for entry in text.split(',').map(str::trim).filter(|_| !text.is_empty()) {
        let why = match entry.rsplit_once(':') {
            None => format!("begin 0, end -1, length {}", entry.encode_utf16().count()),
            Some((_, count)) if count.trim().parse::<i32>().is_err() => {
                format!("For input string: \"{}\"", count.trim())
            }
            Some(_) => continue,
        };
        return Err(format!("Error parsing configuration property '{name}': {why}"));
    }
    Ok(())
}

pub fn auto_offset_reset(name: &str, value: &SettingValue) -> Result<(), String> {
    let SettingValue::Text(text) = value else { return Ok(()) };
    let duration = text.strip_prefix("by_duration:").is_some_and(|text| duration_ms(text).is_some());
    if duration || text == "earliest" || text == "latest" {
        return Ok(());
    }
    let why = format!(
        "Invalid value `{text}` for configuration {name}. The value must be either 'earliest', 'latest' or of the \
         format 'by_duration:<PnDTnHnMn.nS>'."
    );
    Err(invalid(name, value, &why))
}

/// Parses a non-negative duration in the format of `java.time.Duration.parse`, and returns it in milliseconds.
pub fn duration_ms(text: &str) -> Option<i64> {
    let upper = text.strip_prefix('+').unwrap_or(text).to_ascii_uppercase();
    let rest = upper.strip_prefix('P')?;
    let (days, time) = rest.split_once('T').map_or((rest, None), |(days, time)| (days, Some(time)));
    if time.is_some_and(str::is_empty) || (days.is_empty() && time.is_none()) {
        return None;
    }
    Some(parts(days, "D")?.saturating_add(time.map_or(Some(0), |time| parts(time, "HMS"))?))
}

/// Adds up numbers, each with one of `units` in their order, in milliseconds; only seconds may have a fraction.
fn parts(mut text: &str, units: &str) -> Option<i64> {
    let mut least = 0;
    let mut sum_ms = 0_i64;
    while !text.is_empty() {
        let end = text.find(|c: char| !c.is_ascii_digit() && c != '.')?;
        let number = &text[..end];
        let unit = text[end..].chars().next()?;
        let place = units.find(unit).filter(|place| *place >= least)?;
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        let fractional = number.contains('.');
        if fraction.len() > 9 || (fractional && unit != 'S') {
            return None;
        }
        let unit_ms = match unit {
            'D' => 24 * 3_600_000,
            'H' => 3_600_000,
            'M' => 60_000,
            _ => 1000,
        };
        let thousandths: i64 = format!("{fraction:0<3}").get(..3)?.parse().ok()?;
        sum_ms = sum_ms.saturating_add(whole.parse::<i64>().ok()?.saturating_mul(unit_ms)).saturating_add(thousandths);
        least = place + 1;
        text = &text[end + 1..];
    }
    Some(sum_ms)
}

pub fn web_address(name: &str, value: &SettingValue) -> Result<(), String> {
    match value {
        SettingValue::Text(text) if !text.is_empty() && HttpAddress::parse(text).is_none() => {
            Err(invalid(name, value, "Expected {host}:{port}, such as localhost:8081, or empty for no listener"))
        }
        _ => Ok(()),
    }
}

/// `ottla.console.url`.
pub fn web_url(name: &str, value: &SettingValue) -> Result<(), String> {
    match value {
        SettingValue::Text(text) if !text.is_empty() && PublicUrl::parse(text).is_none() => {
            Err(invalid(name, value, "Expected a URL without a query string, such as https://ops.example.com/kafka"))
        }
        _ => Ok(()),
    }
}

/// The error does not repeat the value, because a rejected URL may contain a password.
pub fn worker_urls(name: &str, value: &SettingValue) -> Result<(), String> {
    let SettingValue::List(urls) = value else { return Ok(()) };
    if urls.iter().any(|url| url.contains('@')) {
        let credentials = format!("{}basic.auth.user.info", name.trim_end_matches("urls"));
        return Err(format!("{name} must not contain credentials: set {credentials} instead"));
    }
    match urls.iter().position(|url| !is_worker_url(url)) {
        Some(index) => Err(format!(
            "{name}: entry {} is invalid: expected a URL without a query string, such as http://connect-1:8083",
            index + 1
        )),
        None => Ok(()),
    }
}

fn is_worker_url(url: &str) -> bool {
    let Some(rest) = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://")) else { return false };
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    let has_port = authority.contains(':') && !authority.ends_with(']');
    let address = if has_port { authority.to_owned() } else { format!("{authority}:80") };
    let is_path = path.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/-._~%:".contains(&byte));
    is_path && host_port(&address).is_some_and(|(host, _)| !host.is_empty())
}

/// The error does not repeat the value, which is a secret.
pub fn user_info(name: &str, value: &SettingValue) -> Result<(), String> {
    match value {
        SettingValue::Text(text) if !text.is_empty() && !text.contains(':') => {
            Err(format!("{name} is invalid: expected USER:PASSWORD"))
        }
        _ => Ok(()),
    }
}

pub fn topic_name(name: &str, value: &SettingValue) -> Result<(), String> {
    let SettingValue::Text(text) = value else { return Ok(()) };
    ottla_base::ids::check_topic_name(text).map_err(|why| invalid(name, value, &why))
}

pub fn subject_strategy(name: &str, value: &SettingValue) -> Result<(), String> {
    match value {
        SettingValue::Text(text) if SubjectStrategy::named(text).is_none() => {
            Err(invalid(name, value, "Expected TopicNameStrategy, RecordNameStrategy or TopicRecordNameStrategy"))
        }
        _ => Ok(()),
    }
}

pub fn metrics_listener(name: &str, value: &SettingValue) -> Result<(), String> {
    match value {
        SettingValue::Text(text) if !text.is_empty() && host_port(text).is_none() => {
            Err(invalid(name, value, "Expected {host}:{port}, or empty to disable metrics"))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(items: &[&str]) -> SettingValue {
        SettingValue::List(items.iter().map(|item| (*item).to_owned()).collect())
    }

    #[test]
    fn hosts_and_ports() {
        assert_eq!(host_port("localhost:9092"), Some(("localhost", 9092)));
        assert_eq!(host_port(":9092"), Some(("", 9092)));
        assert_eq!(host_port("[::1]:9092"), Some(("::1", 9092)));
        for bad in ["localhost", "localhost:", "localhost:+1", "localhost:65536", "a b:1"] {
            assert_eq!(host_port(bad), None, "{bad}");
        }
    }

    #[test]
    fn quorum_addresses() {
        let entries = ["1@a:9093".to_owned(), "2@[::1]:9093".to_owned()];
        assert_eq!(voter_ids(&entries), Ok(vec![1, 2]));
        assert!(voters("controller.quorum.voters", &list(&["a:9093"])).is_err());
        assert!(voters("controller.quorum.voters", &list(&["1@:9093"])).is_err());
        assert!(voters("controller.quorum.voters", &list(&["x@a:9093"])).is_err());
        assert!(bootstrap_servers("controller.quorum.bootstrap.servers", &list(&["localhost:9093"])).is_ok());
        assert!(bootstrap_servers("controller.quorum.bootstrap.servers", &list(&["localhost"])).is_err());
    }

    #[test]
    fn levels_and_replicas() {
        for level in [-1, 1, 9] {
            assert!(gzip_level("key", &SettingValue::Whole(level)).is_ok(), "{level}");
        }
        let why = "Invalid value 0 for configuration key: Value must be between 1 and 9 or equal to -1";
        assert_eq!(gzip_level("key", &SettingValue::Whole(0)), Err(why.into()));
        for good in [&["*"][..], &[], &["0:1", "1:2"]] {
            assert!(throttled_replicas("key", &list(good)).is_ok(), "{good:?}");
        }
        for bad in [&["0"][..], &["*", "0:1"], &["0:x"]] {
            assert!(throttled_replicas("key", &list(bad)).is_err(), "{bad:?}");
        }
        let why = "Invalid value [0:1, x] for configuration key: key must be the literal '*' or a list of replicas in \
                   the following format: [partitionId]:[brokerId],[partitionId]:[brokerId],...";
        assert_eq!(throttled_replicas("key", &list(&["0:1", "x"])), Err(why.into()));
    }

    #[test]
    fn overrides_are_addresses_with_counts() {
        let check = |text: &str| connections_per_ip("key", &SettingValue::Text(text.into()));
        for good in ["", "127.0.0.1:5", "10.0.0.1:1, [::1]:2", "host:0"] {
            assert_eq!(check(good), Ok(()), "{good}");
        }
        let refused = |why: &str| Err(format!("Error parsing configuration property 'key': {why}"));
        assert_eq!(check("xx"), refused("begin 0, end -1, length 2"));
        assert_eq!(check("a:1,b:x"), refused("For input string: \"x\""));
    }

    #[test]
    fn a_share_group_starts_somewhere() {
        let check = |text: &str| auto_offset_reset("key", &SettingValue::Text(text.into()));
        for good in ["earliest", "latest", "by_duration:P1D", "by_duration:PT1H30M", "by_duration:P2DT0.5S"] {
            assert_eq!(check(good), Ok(()), "{good}");
        }
        for bad in
            ["", "none", "by_duration:", "by_duration:P", "by_duration:PT", "by_duration:-PT1H", "by_duration:1H"]
        {
            assert!(check(bad).is_err(), "{bad}");
        }
        assert!(check("by_duration:PT1M1H").is_err(), "out of order");
    }

    #[test]
    fn a_metrics_listener_is_an_address_or_nothing() {
        assert!(metrics_listener("key", &SettingValue::Text(String::new())).is_ok());
        assert!(metrics_listener("key", &SettingValue::Text("0.0.0.0:9404".into())).is_ok());
        assert!(metrics_listener("key", &SettingValue::Text("9404".into())).is_err());
    }
}
