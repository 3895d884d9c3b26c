//! The security settings of a client, as Kafka's tools take them with `--command-config`.
//!
//! Invariants: pure. `ssl.*` and `sasl.*` use the rows of the broker's settings table, so they mean the same for
//! clients and brokers. `KAFKA_*` variables are broker settings and are ignored here.

use std::collections::BTreeMap;

use super::java_options::JavaOptions;
use super::listeners::SecurityProtocol;
use super::properties;
use super::providers::{ExternalReaders, Providers};
use super::table::{BrokerSettings, broker_row};
use super::value::trim;

ottla_base::message_error! {
    /// Why a client's security settings are invalid or cannot be read.
    pub struct InvalidClientSetting;
}

/// How a client connects and authenticates.
#[derive(Clone, Debug)]
pub struct ClientSettings {
    pub protocol: SecurityProtocol,
    /// `sasl.mechanism`, in upper case.
    pub mechanism: String,
    /// Only the `ssl.*` and `sasl.*` fields are set.
    pub security: BrokerSettings,
    pub java: JavaOptions,
}

impl ClientSettings {
    /// Reads the text of a file. The error names the setting.
    pub fn load(
        text: &str,
        environment: &[(String, String)],
        machine: ExternalReaders,
    ) -> Result<ClientSettings, String> {
        let values = security_values(text, environment, machine)?;
        Ok(ClientSettings { java: JavaOptions::of(environment), ..ClientSettings::of(&values)? })
    }

    /// Returns all settings in a file's text with placeholders resolved, except the config provider settings.
    pub fn resolved(
        text: &str,
        environment: &[(String, String)],
        machine: ExternalReaders,
    ) -> Result<BTreeMap<String, String>, String> {
        resolve(text, environment, machine, |key| !key.starts_with("config.providers"))
    }

    /// True for a key that these settings read.
    pub fn takes(key: &str) -> bool {
        is_security_key(key)
    }

    /// Uses the values as they are: placeholders are not resolved, and Java options are ignored.
    pub fn of(values: &BTreeMap<String, String>) -> Result<ClientSettings, String> {
        let word = |key: &str, default: &str| values.get(key).map_or(default, |text| trim(text)).to_uppercase();
        let protocol = word("security.protocol", "PLAINTEXT");
        let mechanism = word("sasl.mechanism", "GSSAPI");
        let protocol = SecurityProtocol::from_name(&protocol).ok_or_else(|| {
            format!("security.protocol={protocol}: expected PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")
        })?;
        Ok(ClientSettings { protocol, mechanism, security: security_settings(values)?, java: JavaOptions::default() })
    }
}

/// Returns the security settings in a file's text, with placeholders resolved.
pub fn security_values(
    text: &str,
    environment: &[(String, String)],
    machine: ExternalReaders,
) -> Result<BTreeMap<String, String>, InvalidClientSetting> {
    Ok(resolve(text, environment, machine, is_security_key)?)
}

/// The settings of a file that are `wanted`.
fn resolve(
    text: &str,
    environment: &[(String, String)],
    machine: ExternalReaders,
    wanted: fn(&str) -> bool,
) -> Result<BTreeMap<String, String>, String> {
    let mut values: BTreeMap<String, String> =
        properties::parse_settings(text)?.into_iter().map(|(key, entry)| (key, entry.value)).collect();
    let providers = Providers::new(&values, environment, machine)?;
    values.retain(|key, _| wanted(key));
    providers.resolve(&mut values)?;
    Ok(values)
}

fn is_security_key(key: &str) -> bool {
    ["ssl.", "sasl.", "security."].iter().any(|start| key.starts_with(start))
}

/// Validates and parses the security settings in `values`. All other settings keep their defaults.
pub fn security_settings(values: &BTreeMap<String, String>) -> Result<BrokerSettings, String> {
    for (name, text) in values.iter().filter(|(name, _)| is_security_key(name)) {
        broker_row(name).map(|row| row.parse(name, text)).transpose()?;
    }
    Ok(BrokerSettings::read(&|key: &str| values.get(key).filter(|_| is_security_key(key)).cloned()))
}
