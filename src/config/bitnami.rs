//! The settings that Bitnami's image derives from its own variables: users, passwords and certificates.
//!
//! Invariants: pure. An explicit setting from any source overrides a derived one. The image's default password is
//! public, so no user gets it: a required password must be set explicitly.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::listeners::{self, SecurityProtocol};
use super::providers::ExternalReaders;
use super::startup::is_alone;
use super::table::BrokerSettings;
use super::typed::Password;

/// The config provider through which derived settings read certificate files, so that these are renewed like any
/// others.
pub(super) const PROVIDER: &str = "bitnami";

/// The variables, without the `KAFKA_` prefix, that are not settings. With a `_FILE` suffix, each names a file that
/// contains its value.
const VARIABLES: [&str; 14] = [
    "CLIENT_USERS",
    "CLIENT_PASSWORDS",
    "CLIENT_USER",
    "CLIENT_PASSWORD",
    "BROKER_USER",
    "BROKER_PASSWORD",
    "INTER_BROKER_USER",
    "INTER_BROKER_PASSWORD",
    "CONTROLLER_USER",
    "CONTROLLER_PASSWORD",
    "CERTIFICATE_PASSWORD",
    "CLIENT_LISTENER_NAME",
    "CLIENT_SASL_MECHANISM",
    "MOUNTED_CONF_DIR",
];

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";
const MECHANISMS: &str = "sasl.enabled.mechanisms";

/// True for a variable of the image that is not itself a setting.
pub(super) fn is_image_variable(variable: &str) -> bool {
    let Some(name) = variable.strip_prefix("KAFKA_") else { return false };
    name.starts_with("TLS_") || VARIABLES.contains(&name.strip_suffix("_FILE").unwrap_or(name))
}

/// A SCRAM user that is created with a new cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InitialScramUser {
    pub name: String,
    pub password: Password,
    /// Such as `SCRAM-SHA-512`.
    pub mechanism: String,
}

/// The configuration derived from the variables.
#[derive(Default)]
pub(super) struct DerivedConfig {
    pub settings: BTreeMap<String, String>,
    pub login_file: Option<String>,
    pub first_users: Vec<InitialScramUser>,
    pub warnings: Vec<String>,
}

/// Derives settings from `environment` to supplement the explicit ones in `written`. `has_login_file` is true if the
/// Java options name a JAAS file.
pub(super) fn derive(
    environment: &[(String, String)],
    written: &BTreeMap<String, String>,
    has_login_file: bool,
    machine: &ExternalReaders,
) -> Result<DerivedConfig, String> {
    if !environment.iter().any(|(name, _)| name.starts_with("KAFKA_CFG_") || is_image_variable(name)) {
        return Ok(DerivedConfig::default());
    }
    let broker = BrokerSettings::read(&|key: &str| written.get(key).cloned());
    let is_set = |key: &str| written.contains_key(key);
    // Listener errors are reported later.
    let bound = listeners::resolve(&broker, &is_set).unwrap_or_default().into_iter().map(|listener| listener.name);
    let names = bound.chain(broker.controller_listener_names.iter().map(|name| name.to_uppercase()));
    let protocols = names.filter_map(|name| Some((listeners::protocol_of(&broker, &is_set, &name)?, name)));
    let protocols: BTreeMap<String, SecurityProtocol> = protocols.map(|(protocol, name)| (name, protocol)).collect();
    let mut image = Image { environment, written, machine, broker, derived: DerivedConfig::default() };
    let with = |has: fn(SecurityProtocol) -> bool| -> Vec<&str> {
        protocols.iter().filter(|(_, protocol)| has(**protocol)).map(|(name, _)| name.as_str()).collect()
    };
    image.certificates(&with(SecurityProtocol::has_tls))?;
    image.logins(&with(SecurityProtocol::has_sasl), has_login_file)?;
    Ok(image.derived)
}

type User = (String, String);

struct Image<'a> {
    environment: &'a [(String, String)],
    written: &'a BTreeMap<String, String>,
    machine: &'a ExternalReaders,
    broker: BrokerSettings,
    derived: DerivedConfig,
}

impl Image<'_> {
    /// The first of these variables that is not empty.
    fn variable(&self, names: &[&str]) -> Result<Option<String>, String> {
        let value = |wanted: &str| {
            let found = self.environment.iter().find(|(name, _)| name.strip_prefix("KAFKA_") == Some(wanted));
            found.map(|(_, value)| value.trim().to_owned()).filter(|value| !value.is_empty())
        };
        for name in names {
            if let Some(path) = value(&format!("{name}_FILE")) {
                let text = self.machine.read(Path::new(&path)).map_err(|why| format!("KAFKA_{name}_FILE: {why}"))?;
                return Ok(Some(text.trim().to_owned()));
            }
            if let Some(value) = value(name) {
                return Ok(Some(value));
            }
        }
        Ok(None)
    }

    /// A file that is mounted where the image looks for it.
    fn mounted(&self, name: &str) -> Result<Option<PathBuf>, String> {
        let own = self.variable(&["MOUNTED_CONF_DIR"])?.unwrap_or_else(|| "/bitnami/kafka/config".into());
        let mut paths = [own.as_str(), "/opt/bitnami/kafka/config"].into_iter().map(|dir| Path::new(dir).join(name));
        Ok(paths.find(|path| (self.machine.is_file)(path)))
    }

    fn set(&mut self, key: &str, value: String) {
        if !self.written.contains_key(key) {
            self.derived.settings.insert(key.to_owned(), value);
        }
    }

    fn certificates(&mut self, listeners: &[&str]) -> Result<(), String> {
        let kind = self.variable(&["TLS_TYPE"])?.unwrap_or_else(|| "JKS".into()).to_uppercase();
        let end = kind.to_lowercase();
        let key_store = self.mounted(&format!("certs/kafka.keystore.{end}"))?;
        let password = self.variable(&["CERTIFICATE_PASSWORD"])?;
        let is_asked_for =
            password.is_some() || self.environment.iter().any(|(name, _)| name.starts_with("KAFKA_TLS_"));
        if listeners.is_empty() || (key_store.is_none() && !is_asked_for) {
            return Ok(());
        }
        let trust_store = match self.variable(&["TLS_TRUSTSTORE_FILE"])? {
            Some(path) => Some(PathBuf::from(path)),
            None => self.mounted(&format!("certs/kafka.truststore.{end}"))?,
        };
        let is_written = |keys: [&str; 2]| keys.iter().any(|key| self.written.contains_key(*key));
        let key_store = key_store.filter(|_| !is_written(["ssl.keystore.location", "ssl.keystore.key"]));
        let has_own_trust = is_written(["ssl.truststore.location", "ssl.truststore.certificates"]);
        if key_store.is_some() && trust_store.is_none() && !has_own_trust {
            return Err(format!("kafka.keystore.{end} is mounted, but kafka.truststore.{end} is missing"));
        }
        let trust_store = trust_store.filter(|_| !has_own_trust);
        let (files, passwords): (Vec<_>, &[&str]) = match kind.as_str() {
            "JKS" => (
                vec![("ssl.keystore.location", key_store), ("ssl.truststore.location", trust_store)],
                &["ssl.key.password", "ssl.keystore.password", "ssl.truststore.password"],
            ),
            "PEM" => (
                vec![
                    ("ssl.keystore.key", key_store.as_ref().map(|chain| chain.with_extension("key"))),
                    ("ssl.keystore.certificate.chain", key_store),
                    ("ssl.truststore.location", trust_store),
                ],
                &["ssl.key.password"],
            ),
            _ => return Err(format!("KAFKA_TLS_TYPE={kind}: expected JKS or PEM")),
        };
        for (key, path) in files.into_iter().filter_map(|(key, path)| Some((key, path?.display().to_string()))) {
            let (folder, name) = path.rsplit_once('/').unwrap_or((".", &path));
            let content = format!("${{{PROVIDER}:{folder}:{name}}}");
            self.set(key, if key.ends_with(".location") { path } else { content });
        }
        for key in passwords {
            password.iter().for_each(|password| self.set(key, password.clone()));
        }
        self.set("ssl.client.auth", self.variable(&["TLS_CLIENT_AUTH"])?.unwrap_or_else(|| "required".into()));
        for listener in listeners {
            if let Some(requested) = self.variable(&[&format!("TLS_{listener}_CLIENT_AUTH")])? {
                self.set(&format!("listener.name.{}.ssl.client.auth", listener.to_lowercase()), requested);
            }
        }
        Ok(())
    }

    fn logins(&mut self, listeners: &[&str], has_login_file: bool) -> Result<(), String> {
        if listeners.is_empty() {
            return Ok(());
        }
        let mounted = self.mounted("kafka_jaas.conf")?.filter(|_| !has_login_file);
        self.derived.login_file = mounted.map(|path| path.display().to_string());
        let has_file = has_login_file || self.derived.login_file.is_some();
        let clients = self.clients()?;
        let has_logins = has_file || self.written.keys().any(|key| key.ends_with(".sasl.jaas.config"));
        if clients.is_empty() && !has_logins {
            let why = "No SASL client users are configured: set KAFKA_CLIENT_USERS and KAFKA_CLIENT_PASSWORDS. Ottla \
                       does not use Bitnami's publicly known default password";
            if self.variable(&["INTER_BROKER_PASSWORD", "CONTROLLER_PASSWORD"])?.is_none() {
                return Err(format!("Listener {} uses SASL but has no JAAS configuration. {why}", listeners[0]));
            }
            self.derived.warnings.push(why.to_owned());
        }
        self.set(MECHANISMS, "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512".into());
        for listener in listeners {
            self.listener(listener, &clients, has_file)?;
        }
        Ok(())
    }

    fn clients(&self) -> Result<Vec<User>, String> {
        let list = |text: String| -> Vec<String> {
            text.split([',', ';', ' ', '\n']).filter(|entry| !entry.is_empty()).map(str::to_owned).collect()
        };
        let names = self.variable(&["CLIENT_USERS", "CLIENT_USER", "BROKER_USER"])?;
        let passwords = self.variable(&["CLIENT_PASSWORDS", "CLIENT_PASSWORD", "BROKER_PASSWORD"])?;
        let names = names.or_else(|| passwords.as_ref().map(|_| "user".into())).map(list).unwrap_or_default();
        let passwords = passwords.map(list).unwrap_or_default();
        if names.len() != passwords.len() {
            let names = names.len();
            let passwords = passwords.len();
            return Err(format!(
                "KAFKA_CLIENT_USERS and KAFKA_CLIENT_PASSWORDS must have the same number of entries, but the first has \
                 {names} and the second has {passwords}"
            ));
        }
        Ok(names.into_iter().zip(passwords).collect())
    }

    /// Derives one listener's JAAS settings, unless a file provides them, and its SCRAM users.
    fn listener(&mut self, listener: &str, clients: &[User], has_file: bool) -> Result<(), String> {
        let prefix = format!("listener.name.{}", listener.to_lowercase());
        let is_controller =
            self.broker.controller_listener_names.iter().any(|name| name.eq_ignore_ascii_case(listener));
        let (node, own_mechanism) = if is_controller {
            let mechanism = self.broker.sasl_mechanism_controller_protocol.clone();
            self.set(&format!("{prefix}.{MECHANISMS}"), mechanism.clone());
            (Some(("CONTROLLER", "controller_user")), mechanism)
        } else {
            let is_between_brokers = listeners::inter_broker_name(&self.broker) == listener;
            (
                is_between_brokers.then_some(("INTER_BROKER", "user")),
                self.broker.sasl_mechanism_inter_broker_protocol.clone(),
            )
        };
        let mut own = None;
        if let Some((role, default)) = node {
            let name = self.variable(&[&format!("{role}_USER")])?.unwrap_or_else(|| default.into());
            own = self.variable(&[&format!("{role}_PASSWORD")])?.map(|password| (name, password));
            let key = format!("{prefix}.{}.sasl.jaas.config", own_mechanism.to_lowercase());
            if own.is_none() && !has_file && !self.written.contains_key(&key) && !is_alone(&self.broker) {
                return Err(format!(
                    "KAFKA_{role}_PASSWORD is not set, but nodes need it to authenticate on listener {listener}"
                ));
            }
        }
        let users: Vec<&User> = clients.iter().filter(|_| !is_controller).chain(&own).collect();
        let text = |key: &str| self.written.get(key).or_else(|| self.derived.settings.get(key)).cloned();
        let enabled = text(&format!("{prefix}.{MECHANISMS}")).or_else(|| text(MECHANISMS)).unwrap_or_default();
        let login: String =
            own.iter().map(|(name, password)| option("username", name) + &option("password", password)).collect();
        for mechanism in enabled.split(',').map(str::trim) {
            let entry = match mechanism {
                "PLAIN" => {
                    let users = users.iter().map(|(name, password)| option(&format!("user_{name}"), password));
                    format!("{PLAIN}{login}{};", users.collect::<String>())
                }
                "SCRAM-SHA-256" | "SCRAM-SHA-512" => {
                    let of_node = own.iter().filter(|_| mechanism == own_mechanism);
                    for (name, password) in clients.iter().chain(of_node) {
                        let password = Password::new(password);
                        self.derived.first_users.push(InitialScramUser {
                            name: name.clone(),
                            password,
                            mechanism: mechanism.into(),
                        });
                    }
                    format!("{SCRAM}{login};")
                }
                _ => continue,
            };
            if !has_file {
                self.set(&format!("{prefix}.{}.sasl.jaas.config", mechanism.to_lowercase()), entry);
            }
        }
        Ok(())
    }
}

/// Formats a login module option with a leading space.
fn option(name: &str, value: &str) -> String {
    let quoted = |text: &str| text.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n").replace('\r', r"\r");
    format!(" \"{}\"=\"{}\"", quoted(name), quoted(value))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Config, Sources};

    fn load(variables: &[(&str, &str)]) -> Result<Config, String> {
        let base = [
            ("KAFKA_CFG_LISTENERS", "SASL_SSL://:9092,CONTROLLER://:9093"),
            ("KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP", "SASL_SSL:SASL_SSL,CONTROLLER:SASL_PLAINTEXT"),
            ("KAFKA_CFG_INTER_BROKER_LISTENER_NAME", "SASL_SSL"),
            ("KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL", "SCRAM-SHA-512"),
            ("KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL", "PLAIN"),
        ];
        let env = base.iter().chain(variables).map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let machine = ExternalReaders {
            read_text: Some(|path| Ok(format!("in {}\n", path.display()))),
            is_file: |path| path.starts_with("/opt/bitnami/kafka/config/certs"),
            read_kubernetes: None,
        };
        let loaded = Config::load_on(Sources { env, ..Sources::default() }, machine).map_err(|why| why.to_string())?;
        assert_eq!(loaded.warnings, Vec::<String>::new());
        Ok(loaded.config)
    }

    const USERS: [(&str, &str); 4] = [
        ("KAFKA_CLIENT_USERS", "a,b@c"),
        ("KAFKA_CLIENT_PASSWORDS", "p;q\""),
        ("KAFKA_INTER_BROKER_PASSWORD", "r"),
        ("KAFKA_CONTROLLER_PASSWORD_FILE", "/s"),
    ];

    #[test]
    fn users_and_stores_follow_from_the_variables() {
        let config = load(&[&USERS[..], &[("KAFKA_CERTIFICATE_PASSWORD", "t")]].concat()).unwrap();
        let text = |key: &str| config.text(key).unwrap_or_default();
        let plain = r#" "username"="user" "password"="r" "user_a"="p" "user_b@c"="q\"" "user_user"="r";"#;
        assert_eq!(text("listener.name.sasl_ssl.plain.sasl.jaas.config"), format!("{PLAIN}{plain}"));
        assert!(
            text("listener.name.controller.plain.sasl.jaas.config").ends_with(r#" "user_controller_user"="in /s";"#)
        );
        assert_eq!(text("listener.name.controller.sasl.enabled.mechanisms"), "PLAIN");
        assert_eq!(text("ssl.keystore.location"), "/opt/bitnami/kafka/config/certs/kafka.keystore.jks");
        assert_eq!((text("ssl.truststore.password"), text("ssl.client.auth")), ("t", "required"));
        let first = config.first_users().iter().map(|user| format!("{} {}", user.name, &user.mechanism[10..]));
        assert_eq!(first.collect::<Vec<_>>(), ["a 256", "b@c 256", "a 512", "b@c 512", "user 512"]);
    }

    #[test]
    fn what_is_written_wins() {
        let written = [
            ("KAFKA_TLS_TYPE", "pem"),
            ("KAFKA_CFG_SSL_CLIENT_AUTH", "none"),
            ("KAFKA_CFG_LISTENER_NAME_SASL_SSL_PLAIN_SASL_JAAS_CONFIG", "mine"),
        ];
        let config = load(&[&USERS[..], &written].concat()).unwrap();
        assert_eq!(config.text("listener.name.sasl_ssl.plain.sasl.jaas.config"), Some("mine"));
        assert_eq!(config.text("ssl.client.auth"), Some("none"));
        assert_eq!(config.text("ssl.keystore.key"), Some("in /opt/bitnami/kafka/config/certs/kafka.keystore.key\n"));
    }

    #[test]
    fn no_user_gets_the_default_password() {
        assert!(load(&[]).unwrap_err().contains("set KAFKA_CLIENT_USERS and KAFKA_CLIENT_PASSWORDS"));
        assert!(load(&USERS[..1]).unwrap_err().contains("same number of entries, but the first has 2"));
        let alone = load(&USERS[..2]).unwrap();
        assert_eq!(alone.text("listener.name.controller.plain.sasl.jaas.config"), Some(format!("{PLAIN};").as_str()));
        let several = [("KAFKA_CFG_CONTROLLER_QUORUM_VOTERS", "1@a:9093,2@b:9093")];
        assert!(load(&[&USERS[..3], &several].concat()).unwrap_err().contains("KAFKA_CONTROLLER_PASSWORD is not set"));
    }
}
