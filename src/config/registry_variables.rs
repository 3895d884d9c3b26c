//! The `SCHEMA_REGISTRY_*` variables of Confluent's schema registry image.
//!
//! Invariants: pure. An explicit setting from any source overrides a variable. While the registry is disabled, no
//! variable sets anything or fails startup. While it is enabled, no variable that requests security is silently
//! ignored.

use std::collections::BTreeMap;

use super::env_vars::Variable;

const PREFIX: &str = "SCHEMA_REGISTRY_";
const LISTENER: &str = "ottla.registry.listener";

/// Variables without their prefix, and the settings that they map to. If two map to the same setting, the first wins.
const SETTINGS: [(&str, &str); 9] = [
    ("LISTENERS", LISTENER),
    ("HOST_NAME", "ottla.http.allowed.hosts"),
    ("KAFKASTORE_TOPIC", "ottla.registry.topic"),
    ("KAFKASTORE_TOPIC_REPLICATION_FACTOR", "ottla.registry.topic.replication.factor"),
    ("SCHEMA_COMPATIBILITY_LEVEL", "ottla.registry.compatibility.level"),
    ("AVRO_COMPATIBILITY_LEVEL", "ottla.registry.compatibility.level"),
    ("MODE_MUTABILITY", "ottla.registry.mode.mutability"),
    ("SCHEMA_REGISTRY_GROUP_ID", "ottla.registry.group.id"),
    ("GROUP_ID", "ottla.registry.group.id"),
];

/// A kind of security that a variable requests, and that the registry inherits from the broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RegistrySecurity {
    Tls,
    Login,
    Authorizer,
}

/// The configuration derived from the variables.
#[derive(Default)]
pub(super) struct RegistryVariables {
    pub settings: BTreeMap<String, Variable>,
    pub warnings: Vec<String>,
    demands: Vec<(String, RegistrySecurity)>,
}

impl RegistryVariables {
    /// Reads `environment`. `written` gives the text of a setting from all other sources.
    pub fn of<'a>(environment: &[(String, String)], written: impl Fn(&str) -> Option<&'a str>) -> RegistryVariables {
        let named = environment.iter().filter_map(|(name, value)| Some((name.strip_prefix(PREFIX)?, value.trim())));
        let mut unused: BTreeMap<&str, &str> = named.filter(|(_, value)| !value.is_empty()).collect();
        let mut found = RegistryVariables::default();
        if written(LISTENER).or(unused.get("LISTENERS").copied()).is_none_or(|text| text.trim().is_empty()) {
            // Others may be meant for clients, such as SCHEMA_REGISTRY_URL.
            unused.retain(|name, _| SETTINGS.iter().any(|(known, _)| known == name));
            found
                .warn_unused(&unused, &format!("the schema registry is disabled; set {PREFIX}LISTENERS or {LISTENER}"));
            return found;
        }
        for (name, key) in SETTINGS {
            if written(key).is_none()
                && !found.settings.contains_key(key)
                && let Some(value) = unused.remove(name)
            {
                let value = if key == LISTENER { found.one_listener(value) } else { value.to_owned() };
                found.settings.insert(key.to_owned(), Variable { name: format!("{PREFIX}{name}"), value });
            }
        }
        unused.retain(|name, _| !is_address_variable(name));
        for (name, value) in &unused {
            found
                .demands
                .extend(required_protections(name, value).iter().map(|demand| (format!("{PREFIX}{name}"), *demand)));
        }
        found.warn_unused(
            &unused,
            "the built-in schema registry uses the broker's settings, users and TLS configuration",
        );
        found
    }

    /// Returns the reasons to fail startup, given that the broker has only the kinds of security for which `is_given`
    /// is true.
    pub fn refusals(&self, is_given: impl Fn(RegistrySecurity) -> bool) -> Vec<String> {
        let refusal = |protection: RegistrySecurity| {
            let names = self.demands.iter().filter(|(_, demand)| *demand == protection).map(|(name, _)| name.as_str());
            let names = names.collect::<Vec<_>>().join(", ");
            let (what, remedy) = match protection {
                RegistrySecurity::Tls => ("TLS", "configure an SSL or SASL_SSL Kafka listener"),
                RegistrySecurity::Login => {
                    ("authentication", "enable SASL or ssl.client.auth=required on a Kafka listener")
                }
                RegistrySecurity::Authorizer => ("authorization", "set authorizer.class.name"),
            };
            (!names.is_empty() && !is_given(protection)).then(|| {
                format!(
                    "{names}: the schema registry uses the broker's {what} settings, but {what} is not enabled on the \
                     broker; {remedy}"
                )
            })
        };
        [RegistrySecurity::Tls, RegistrySecurity::Login, RegistrySecurity::Authorizer]
            .into_iter()
            .filter_map(refusal)
            .collect()
    }

    fn one_listener(&mut self, value: &str) -> String {
        let listeners: Vec<&str> = value.split(',').map(str::trim).filter(|one| !one.is_empty()).collect();
        let encrypted = listeners.iter().find(|one| one.to_lowercase().starts_with("https:"));
        let chosen = encrypted.or(listeners.first()).copied().unwrap_or(value);
        if listeners.len() > 1 {
            self.warnings.push(format!("{PREFIX}LISTENERS: only one listener is supported; using {chosen}"));
        }
        chosen.to_owned()
    }

    fn warn_unused(&mut self, unused: &BTreeMap<&str, &str>, why: &str) {
        if !unused.is_empty() {
            let names: Vec<String> = unused.keys().map(|name| format!("{PREFIX}{name}")).collect();
            let verb = if names.len() == 1 { "has" } else { "have" };
            self.warnings.push(format!("{} {verb} no effect: {why}", names.join(", ")));
        }
    }
}

/// True for variables that tell clients where a registry is. Kubernetes sets most of them for a Service of that name.
fn is_address_variable(name: &str) -> bool {
    ["URL", "PORT"].contains(&name) || ["PORT_", "SERVICE_"].iter().any(|start| name.starts_with(start))
}

/// The security that a variable requests. `KAFKASTORE_SSL_*` configures the connection to the brokers and requests
/// none.
fn required_protections(name: &str, value: &str) -> &'static [RegistrySecurity] {
    let value = value.to_lowercase();
    match name {
        _ if ["none", "false"].contains(&value.as_str()) => &[],
        "AUTHENTICATION_METHOD" | "REST_SERVLET_INITIALIZOR_CLASSES" => &[RegistrySecurity::Login],
        "SSL_CLIENT_AUTH" | "SSL_CLIENT_AUTHENTICATION" if value != "requested" => {
            &[RegistrySecurity::Tls, RegistrySecurity::Login]
        }
        _ if name.starts_with("SSL_") => &[RegistrySecurity::Tls],
        _ if name.ends_with("AUTHORIZER_CLASS") => &[RegistrySecurity::Login, RegistrySecurity::Authorizer],
        _ if name.contains("RESOURCE_EXTENSION_CLASS") && value.contains("security") => &[RegistrySecurity::Login],
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use crate::{Config, ConfigError, LoadedConfig, Sources};

    const ON: &str = "LISTENERS=http://0.0.0.0:8081";

    fn load(variables: &str, file: &str) -> Result<LoadedConfig, ConfigError> {
        let pairs = variables.split_whitespace().filter_map(|pair| pair.split_once('='));
        let env = pairs.map(|(name, value)| (format!("SCHEMA_REGISTRY_{name}"), value.to_owned())).collect();
        Config::load(Sources { file: Some(("f".into(), file.into())), env, ..Sources::default() })
    }

    #[test]
    fn variables_for_others_change_nothing() {
        let others = "URL=http://a:8081 PORT=tcp://10.0.0.1:8081 SERVICE_HOST=10.0.0.1 SSL_CA_LOCATION=ca LISTENERS=";
        let LoadedConfig { config, warnings } = load(others, "").unwrap();
        assert_eq!((config.text("ottla.registry.listener"), warnings), (None, Vec::new()));
        let warnings = load("HOST_NAME=a MODE_MUTABILITY=maybe AUTHENTICATION_METHOD=BASIC", "").unwrap().warnings;
        assert!(warnings.len() == 1 && warnings[0].contains("registry is disabled"), "{warnings:?}");
        assert!(load(&format!("{ON} AUTHENTICATION_METHOD=BASIC"), "ottla.registry.listener=").is_ok());
    }

    #[test]
    fn variables_become_settings_unless_these_are_written() {
        let variables = "AVRO_COMPATIBILITY_LEVEL=none SCHEMA_COMPATIBILITY_LEVEL=full KAFKASTORE_TOPIC=a DEBUG=true";
        let LoadedConfig { config, warnings } =
            load(&format!("{ON} {variables} URL=a"), "ottla.registry.topic=b").unwrap();
        let texts =
            ["listener", "compatibility.level", "topic"].map(|key| config.text(&format!("ottla.registry.{key}")));
        assert_eq!(texts, ["http://0.0.0.0:8081", "full", "b"].map(Some));
        let names = "AVRO_COMPATIBILITY_LEVEL, DEBUG, KAFKASTORE_TOPIC have no effect";
        assert!(warnings.len() == 1 && warnings[0].replace(super::PREFIX, "").starts_with(names), "{warnings:?}");
        let wrong = load(&format!("{ON} MODE_MUTABILITY=maybe"), "").unwrap_err().to_string();
        assert!(wrong.contains("by the variable SCHEMA_REGISTRY_MODE_MUTABILITY"), "{wrong}");
    }

    #[test]
    fn security_is_given_or_the_start_ends() {
        let starts = |variable: &str| {
            ["PLAINTEXT", "SASL_PLAINTEXT", "SSL", "SASL_SSL"].map(|protocol| {
                let file = format!("listeners={protocol}://:9092\ninter.broker.listener.name={protocol}");
                load(variable, &format!("{file}\nottla.registry.listener=0.0.0.0:8081")).is_ok()
            })
        };
        assert_eq!(starts("AUTHENTICATION_METHOD=NONE SSL_CLIENT_AUTH=false KAFKASTORE_SSL_PROTOCOL=TLS"), [true; 4]);
        assert_eq!(starts("AUTHENTICATION_METHOD=BASIC"), [false, true, false, true]);
        assert_eq!(starts("SSL_KEYSTORE_LOCATION=a"), [false, false, true, true]);
        assert_eq!(starts("SSL_CLIENT_AUTHENTICATION=REQUIRED"), [false, false, false, true]);
        assert_eq!(starts("CONFLUENT_SCHEMA_REGISTRY_AUTHORIZER_CLASS=a"), [false; 4]);
    }
}
