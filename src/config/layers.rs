//! The configuration layers that can set a value, and the resulting configuration.
//!
//! Invariants: pure. The later layer wins: default < file < environment < command line < cluster-wide dynamic <
//! per-broker dynamic. A [`Config`] is immutable and is replaced on every change. Values of static layers are validated
//! when they are loaded, and values of dynamic layers when they are added, so every effective value parses.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use super::bitnami::{self, InitialScramUser};
use super::honoured_values::STANDARD_AUTHORIZER;
use super::java_options::JavaOptions;
use super::listeners::{self, ListenerSetting, SecurityProtocol};
use super::origins::Origins;
use super::providers::{ExternalReaders, Providers, ReadText, is_provider_key};
use super::registry_variables::{RegistrySecurity, RegistryVariables};
use super::rules::{self, Voter};
use super::table::{BrokerSettings, LaterSettings, SettingRow, SettingSupport, broker_row, listener_key};
use super::typed::SslClientAuth;
use super::value::trim;
use super::{connect, env_vars, properties, startup, unknown};

/// The source of a value, in ascending order of precedence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum SettingSource {
    /// Nothing sets it.
    Default,
    /// The `.properties` file.
    File,
    /// A `KAFKA_…` variable.
    Environment,
    /// The command line.
    Override,
    /// A cluster-wide dynamic setting (resource BROKER with an empty name).
    ClusterDynamic,
    /// A per-broker dynamic setting.
    BrokerDynamic,
    /// A setting of a topic.
    Topic,
    /// A setting of a client metrics subscription.
    Subscription,
    /// A setting of a group.
    Group,
}

impl SettingSource {
    /// The protocol code in DescribeConfigs (`DescribeConfigsResponse.ConfigSource`).
    pub const fn code(self) -> i8 {
        match self {
            SettingSource::Topic => 1,
            SettingSource::BrokerDynamic => 2,
            SettingSource::ClusterDynamic => 3,
            SettingSource::File | SettingSource::Environment | SettingSource::Override => 4,
            SettingSource::Default => 5,
            SettingSource::Subscription => 7,
            SettingSource::Group => 8,
        }
    }

    /// True for a source that is read once, at startup.
    pub const fn is_static(self) -> bool {
        matches!(self, SettingSource::File | SettingSource::Environment | SettingSource::Override)
    }
}

impl fmt::Display for SettingSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            SettingSource::Default => "default",
            SettingSource::File => "configuration file",
            SettingSource::Environment => "environment",
            SettingSource::Override => "command line",
            SettingSource::ClusterDynamic => "cluster-wide dynamic setting",
            SettingSource::BrokerDynamic => "per-broker dynamic setting",
            SettingSource::Topic => "topic setting",
            SettingSource::Subscription => "subscription setting",
            SettingSource::Group => "group setting",
        })
    }
}

/// The configuration inputs at broker startup.
#[derive(Clone, Default, Debug)]
pub struct Sources {
    /// The file's path, for messages, and its text.
    pub file: Option<(PathBuf, String)>,
    /// The whole environment. Variables that are not settings are ignored.
    pub env: Vec<(String, String)>,
    /// `--override key=value`, in their order.
    pub overrides: Vec<(String, String)>,
    /// Reads the files that `config.providers` refer to. With `None`, no files are available.
    pub read_text: Option<ReadText>,
}

/// A loaded configuration, with warnings for the operator.
#[derive(Debug)]
pub struct LoadedConfig {
    pub config: Config,
    /// One line for each key that is unknown or has no effect.
    pub warnings: Vec<String>,
}

/// All the configuration problems that prevent a broker from starting.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConfigError {
    pub problems: Vec<String>,
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.problems.join("\n"))
    }
}

impl std::error::Error for ConfigError {}

impl From<String> for ConfigError {
    fn from(problem: String) -> ConfigError {
        ConfigError { problems: vec![problem] }
    }
}

/// The values of one source.
#[derive(Clone)]
pub(super) struct Layer {
    pub(super) source: SettingSource,
    pub(super) values: BTreeMap<String, String>,
}

/// A snapshot of all settings, both as raw values with their sources and as typed values.
#[derive(Clone)]
pub struct Config {
    layers: Vec<Layer>,
    broker: Arc<BrokerSettings>,
    later: LaterSettings,
    listeners: Arc<[ListenerSetting]>,
    found: Arc<StartupContext>,
}

/// What was found at startup in addition to the settings.
struct StartupContext {
    java: JavaOptions,
    cloud_variables: BTreeMap<String, String>,
    first_users: Vec<InitialScramUser>,
    /// The keys derived from Bitnami's variables.
    derived: BTreeSet<String>,
    providers: Providers,
    /// The settings of key stores and trust stores that have placeholders, as they were written.
    store_placeholders: BTreeMap<String, String>,
}

// The raw values contain passwords.
impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config").field("listeners", &self.listeners).finish_non_exhaustive()
    }
}

impl Config {
    /// Reads, validates and layers the startup configuration.
    pub fn load(sources: Sources) -> Result<LoadedConfig, ConfigError> {
        let machine = ExternalReaders::reading(sources.read_text);
        Config::load_on(sources, machine)
    }

    /// Like [`Config::load`], but uses `machine` to read whatever the settings and variables refer to.
    pub fn load_on(sources: Sources, machine: ExternalReaders) -> Result<LoadedConfig, ConfigError> {
        let environment = sources.env.clone();
        let (mut layers, origins, of_registry) = static_layers(sources)?;
        let mut warnings = env_vars::dropped_backslashes(&environment);
        warnings.extend(of_registry.warnings.clone());
        let found = StartupContext::resolve(&mut layers, &environment, machine, &mut warnings)?;
        warnings.extend(drop_duplicates(&mut layers, &origins));
        let (problems, no_effect_reason) = validate_layers(&layers, &origins);
        warnings.extend(no_effect_reason);
        if !problems.is_empty() {
            return Err(ConfigError { problems });
        }
        let is_id_generated = drop_generated_id(&mut layers);
        copy_synonyms(&mut layers);
        let (broker, later) = typed_settings(&layers);
        let mut config = Config { layers, broker, later, listeners: Arc::from([]), found: Arc::new(found) };
        let mut problems = startup::refusals(&config.broker);
        problems.extend(config.check_tier_defaults().err().into_iter().chain(config.check_topic_policies().err()));
        if is_id_generated && !config.is_set("node.id") && !startup::is_alone(&config.broker) {
            problems.insert(0, startup::NO_GENERATED_ID.to_owned());
        }
        problems.extend(startup::misplaced_requests(|key| config.is_set(key)));
        problems.extend(connect::problems(&config));
        let listeners = listeners::resolve(&config.broker, &|key: &str| config.is_set(key));
        match listeners {
            Ok(listeners) => {
                config.listeners = listeners.into();
                problems.extend(of_registry.refusals(|protection| config.registry_inherits(protection)));
            }
            Err(problem) => problems.push(problem),
        }
        if problems.is_empty() {
            warnings.extend(config.unknown_listener_warnings(&origins));
            warnings.extend(config.client_auth_warnings());
            return Ok(LoadedConfig { config, warnings });
        }
        let explain = |problem| origins.explain(problem, &|key: &str| config.source_of(key));
        Err(ConfigError { problems: problems.into_iter().map(explain).collect() })
    }

    pub fn broker(&self) -> &BrokerSettings {
        &self.broker
    }

    /// The listeners, in the order of the `listeners` key.
    pub fn listeners(&self) -> &[ListenerSetting] {
        &self.listeners
    }

    /// True if a listener must be advertised under this machine's host name; see [`Config::with_host_name`].
    pub fn needs_host_name(&self) -> bool {
        self.listeners.iter().any(|listener| listener.by_host_name)
    }

    /// Returns the same settings with this machine's host name filled into the advertised listeners that need it.
    pub fn with_host_name(mut self, name: &str) -> Config {
        let mut listeners = self.listeners.to_vec();
        for listener in listeners.iter_mut().filter(|listener| listener.by_host_name) {
            if let Some((host, _)) = &mut listener.advertised {
                name.clone_into(host);
            }
        }
        self.listeners = listeners.into();
        self
    }

    /// True if `process.roles` names the role.
    pub fn has_role(&self, role: &str) -> bool {
        self.broker.process_roles.iter().any(|one| one == role)
    }

    /// The voters of `controller.quorum.voters`.
    pub fn voters(&self) -> Vec<Voter> {
        // Entries that do not parse were already rejected by validation.
        rules::parse_voters(&self.broker.controller_quorum_voters).unwrap_or_default()
    }

    /// The entries of `ottla.initial.controllers`.
    pub fn initial_controllers(&self) -> Vec<Voter> {
        rules::parse_voters(&self.broker.ottla_initial_controllers).unwrap_or_default()
    }

    /// Host and port of every entry of `controller.quorum.bootstrap.servers`.
    pub fn bootstrap_controllers(&self) -> Vec<(String, u16)> {
        let entries = self.broker.controller_quorum_bootstrap_servers.iter();
        entries.filter_map(|entry| rules::host_port(entry)).map(|(host, port)| (host.to_owned(), port)).collect()
    }

    /// The name of the inter-broker listener.
    pub fn inter_broker_listener(&self) -> String {
        listeners::inter_broker_name(&self.broker)
    }

    /// A number set for one listener as `listener.name.<lowercase name>.<key>`; `None` if it is not set.
    pub fn of_listener(&self, listener: &str, key: &str) -> Option<i32> {
        let text = self.text(&format!("listener.name.{}.{key}", listener.to_lowercase()))?;
        text.trim().parse().ok()
    }

    /// The effective settings for one listener and, optionally, one of its SASL mechanisms. Security code reads only
    /// these typed settings.
    pub fn on_listener(&self, listener: &str, mechanism: Option<&str>) -> BrokerSettings {
        BrokerSettings::read(&|key: &str| self.for_listener(listener, mechanism, key).map(str::to_owned))
    }

    /// The raw value of a key for one listener and, optionally, one of its SASL mechanisms. The most specific value
    /// that is set wins, then the unprefixed key, then its default.
    pub fn for_listener(&self, listener: &str, mechanism: Option<&str>, key: &str) -> Option<&str> {
        let of_mechanism = mechanism.and_then(|mechanism| self.text(&prefixed_key(listener, Some(mechanism), key)));
        let text = of_mechanism.or_else(|| self.text(&prefixed_key(listener, None, key)));
        text.or_else(|| self.text_or_default(key)).map(trim)
    }

    /// True if the key is set specifically for this listener, or for this mechanism on it.
    pub fn is_set_on(&self, listener: &str, mechanism: Option<&str>, key: &str) -> bool {
        self.is_set(&prefixed_key(listener, mechanism, key))
    }

    /// The security protocol of a listener, including one that only other nodes have; `None` if none is configured.
    pub fn protocol_of(&self, listener: &str) -> Option<SecurityProtocol> {
        listeners::protocol_of(&self.broker, &|key: &str| self.is_set(key), listener)
    }

    /// The file that the Java option `java.security.auth.login.config` names.
    pub fn login_file(&self) -> Option<&str> {
        self.java().login_file()
    }

    /// The Java options from `KAFKA_OPTS` and similar variables.
    pub fn java(&self) -> &JavaOptions {
        &self.found.java
    }

    /// An AWS, Azure or Google environment variable, unless it is empty.
    pub fn cloud_variable(&self, name: &str) -> Option<&str> {
        self.found.cloud_variables.get(name).map(String::as_str)
    }

    /// The SCRAM users that are created with a new cluster.
    pub fn first_users(&self) -> &[InitialScramUser] {
        &self.found.first_users
    }

    /// True if the settings name no other node.
    pub fn is_alone(&self) -> bool {
        startup::is_alone(&self.broker)
    }

    /// Returns the same settings with keys, certificates and their passwords reloaded from the config providers. May
    /// block.
    pub fn with_stores_read_again(&self) -> Result<Config, String> {
        let mut values = self.found.store_placeholders.clone();
        if values.is_empty() {
            return Ok(self.clone());
        }
        self.found.providers.resolve(&mut values)?;
        let mut layers = self.layers.clone();
        replace_static(&mut layers, values);
        Ok(self.with_layers(layers))
    }

    /// True if the key is set explicitly, even if to its default value.
    pub fn is_set(&self, name: &str) -> bool {
        self.source_of(name) != SettingSource::Default
    }

    /// The source of the value of a broker's key.
    pub fn source_of(&self, name: &str) -> SettingSource {
        let layer = self.layers.iter().rev().find(|layer| layer.values.contains_key(name));
        layer.map_or(SettingSource::Default, |layer| layer.source)
    }

    /// Returns a configuration with different layers, lowest precedence first, keeping what was found at startup.
    pub(super) fn with_layers(&self, layers: Vec<Layer>) -> Config {
        let listeners = self.listeners.clone();
        let found = self.found.clone();
        let (broker, later) = typed_settings(&layers);
        Config { broker, later, layers, listeners, found }
    }

    /// True if the schema registry inherits this kind of security from the broker.
    fn registry_inherits(&self, protection: RegistrySecurity) -> bool {
        let named = &self.broker.ottla_http_login_listeners;
        let is_named = |name: &str| named.is_empty() || named.iter().any(|one| one.eq_ignore_ascii_case(name));
        let mut lending = self.listeners.iter().filter(|one| !one.controller && is_named(&one.name));
        let wants_certificate = |name| self.on_listener(name, None).ssl_client_auth == SslClientAuth::Required;
        match protection {
            RegistrySecurity::Tls => lending.any(|one| one.protocol.has_tls()),
            RegistrySecurity::Login => {
                lending.any(|one| one.protocol.has_sasl() || (one.protocol.has_tls() && wants_certificate(&one.name)))
            }
            RegistrySecurity::Authorizer => {
                self.text("authorizer.class.name").is_some_and(|name| !trim(name).is_empty())
            }
        }
    }

    /// Returns a warning for each SASL_SSL listener to which `ssl.client.auth` appears to apply but does not.
    fn client_auth_warnings(&self) -> impl Iterator<Item = String> {
        const KEY: &str = "ssl.client.auth";
        // Bitnami's image sets this key automatically.
        let is_asked_for = self.broker.ssl_client_auth != SslClientAuth::None && !self.found.derived.contains(KEY);
        let listeners =
            self.listeners.iter().filter(move |one| is_asked_for && one.protocol == SecurityProtocol::SaslSsl);
        listeners.filter(|one| !self.is_set_on(&one.name, None, KEY)).map(|ListenerSetting { name, .. }| {
            format!("`{KEY}` does not apply to SASL listener {name}; set {} instead", prefixed_key(name, None, KEY))
        })
    }

    /// Returns a warning for each setting of a nonexistent listener, because it may have been meant to protect an
    /// existing one.
    fn unknown_listener_warnings(&self, origins: &Origins) -> Vec<String> {
        let is_lost = |name: &str| {
            let listener = name.strip_prefix("listener.name.").and_then(|rest| rest.split('.').next());
            listener.is_some_and(|listener| listener != listener.to_lowercase() || self.protocol_of(listener).is_none())
        };
        let lost = effective(&self.layers).into_keys().filter(|name| is_lost(name) && broker_row(name).is_some());
        let warning = |name: String| {
            let place = origins.place(&name, self.source_of(&name));
            format!("`{name}` (set {place}) has no effect: the listener name in the key is unknown or not lowercase")
        };
        lost.map(warning).collect()
    }

    pub(super) fn layers(&self) -> &[Layer] {
        &self.layers
    }

    /// The raw value of a broker key, from the highest-precedence layer that sets it.
    pub fn text(&self, name: &str) -> Option<&str> {
        text_in(&self.layers, name)
    }

    /// The raw value of a broker key, or its default. `None` corresponds to Kafka's null.
    pub(super) fn text_or_default(&self, name: &str) -> Option<&str> {
        self.text(name).or_else(|| broker_row(name)?.default)
    }
}

impl StartupContext {
    /// Adds the settings derived from Bitnami's variables to the static `layers`, and resolves their placeholders.
    fn resolve(
        layers: &mut [Layer],
        environment: &[(String, String)],
        machine: ExternalReaders,
        warnings: &mut Vec<String>,
    ) -> Result<StartupContext, String> {
        let mut java = JavaOptions::of(environment);
        let written = effective(layers);
        let mut providers = Providers::new(&written, environment, machine)?;
        let derived = bitnami::derive(environment, &written, java.login_file().is_some(), &machine)?;
        derived.login_file.into_iter().for_each(|path| java.set_jaas_file(path));
        warnings.extend(derived.warnings);
        if !derived.settings.is_empty() {
            providers.add_directories(bitnami::PROVIDER);
        }
        for layer in layers.iter_mut().filter(|layer| layer.source == SettingSource::Environment) {
            layer.values.extend(derived.settings.clone());
        }
        let mut values = effective(layers);
        values.retain(|_, text| text.contains("${"));
        let mut store_placeholders = values.clone();
        store_placeholders.retain(|name, _| broker_row(name).is_some_and(|row| is_key_or_trust_store(row.name)));
        providers.resolve(&mut values)?;
        replace_static(layers, values);
        let cloud_variables = env_vars::cloud_credentials(environment);
        Ok(StartupContext {
            java,
            cloud_variables,
            first_users: derived.first_users,
            derived: derived.settings.into_keys().collect(),
            providers,
            store_placeholders,
        })
    }
}

/// True for the keys that can be changed only per listener (`SslConfigs.RECONFIGURABLE_CONFIGS`).
pub(super) fn is_key_or_trust_store(name: &str) -> bool {
    name.starts_with("ssl.keystore.") || name.starts_with("ssl.truststore.") || name == "ssl.key.password"
}

/// `key` with the prefix for one listener, or for one mechanism on that listener.
fn prefixed_key(listener: &str, mechanism: Option<&str>, key: &str) -> String {
    let mechanism = mechanism.map(|mechanism| format!("{mechanism}.")).unwrap_or_default();
    format!("listener.name.{listener}.{mechanism}").to_lowercase() + key
}

/// The broker settings that [`Config::broker`] does not have.
pub fn later_settings(config: &Config) -> &LaterSettings {
    &config.later
}

fn typed_settings(layers: &[Layer]) -> (Arc<BrokerSettings>, LaterSettings) {
    let text_of = |name: &str| text_in(layers, name).map(str::to_owned);
    (Arc::new(BrokerSettings::read(&text_of)), LaterSettings::read(&text_of))
}

/// The effective raw values.
fn effective(layers: &[Layer]) -> BTreeMap<String, String> {
    layers.iter().flat_map(|layer| layer.values.clone()).collect()
}

/// Puts each value into the highest-precedence static layer that has its key.
fn replace_static(layers: &mut [Layer], values: BTreeMap<String, String>) {
    for (name, text) in values {
        let mut of_start = layers.iter_mut().rev().filter(|layer| layer.source.is_static());
        if let Some(written) = of_start.find_map(|layer| layer.values.get_mut(&name)) {
            *written = text;
        }
    }
}

fn text_in<'a>(layers: &'a [Layer], name: &str) -> Option<&'a str> {
    layers.iter().rev().find_map(|layer| layer.values.get(name)).map(String::as_str)
}

fn static_layers(sources: Sources) -> Result<(Vec<Layer>, Origins, RegistryVariables), ConfigError> {
    let (path, entries) = match sources.file {
        Some((path, text)) => {
            let entries = properties::parse_settings(&text).map_err(|why| format!("{}: {why}", path.display()))?;
            (Some(path), entries)
        }
        None => (None, BTreeMap::new()),
    };
    let mut variables = env_vars::settings(&sources.env)?;
    let overrides: BTreeMap<String, String> = sources.overrides.into_iter().collect();
    let of_registry = RegistryVariables::of(&sources.env, |key| {
        let stronger = overrides.get(key).or(variables.get(key).map(|variable| &variable.value));
        stronger.or(entries.get(key).map(|entry| &entry.value)).map(String::as_str)
    });
    variables.extend(of_registry.settings.clone());
    let origins = Origins::new(path.as_deref(), &entries, &variables);
    let file = entries.into_iter().map(|(key, entry)| (key, entry.value)).collect();
    let environment = variables.into_iter().map(|(key, variable)| (key, variable.value)).collect();
    let layers = vec![
        Layer { source: SettingSource::Default, values: env_vars::defaults(&sources.env) },
        Layer { source: SettingSource::File, values: file },
        Layer { source: SettingSource::Environment, values: environment },
        Layer { source: SettingSource::Override, values: overrides },
    ];
    Ok((layers, origins, of_registry))
}

/// Removes duplicate entries from lists, as Kafka does, and returns one warning for each affected list.
fn drop_duplicates(layers: &mut [Layer], origins: &Origins) -> Vec<String> {
    let mut warnings = Vec::new();
    for layer in layers {
        for (name, text) in &mut layer.values {
            let Some(row) = broker_row(name) else { continue };
            let Ok(value) = row.kind.parse(text) else { continue };
            let kept = row.valid.distinct(value.clone());
            if kept != value {
                let place = origins.place(name, layer.source);
                warnings.push(format!("`{name}` (set {place}) has duplicate entries, which are ignored: {text}"));
                *text = kept.to_string();
            }
        }
    }
    warnings
}

/// Removes `broker.id=-1`, with which a broker asked ZooKeeper for an ID. Returns whether that was the setting.
fn drop_generated_id(layers: &mut [Layer]) -> bool {
    let is_generated = text_in(layers, "broker.id").is_some_and(|text| text.trim().parse::<i32>() == Ok(-1));
    for layer in layers.iter_mut().filter(|_| is_generated) {
        layer.values.remove("broker.id");
    }
    is_generated
}

/// Copies a setting's value to its synonym if only one of them is set: `node.id` and `broker.id` stand for each other
/// (`AbstractKafkaConfig.populateSynonyms`), and `log.dir` for `log.dirs`.
fn copy_synonyms(layers: &mut [Layer]) {
    for (from, to) in [("broker.id", "node.id"), ("node.id", "broker.id"), ("log.dir", "log.dirs")] {
        if text_in(layers, to).is_some() {
            continue;
        }
        for layer in layers.iter_mut() {
            if let Some(value) = layer.values.get(from).cloned() {
                layer.values.insert(to.to_owned(), value);
            }
        }
    }
}

/// Returns errors for invalid effective values, and warnings for settings that have no effect. A value that a
/// higher-precedence layer overrides is not checked, because in Kafka's container image it would no longer be in the
/// file.
fn validate_layers(layers: &[Layer], origins: &Origins) -> (Vec<String>, Vec<String>) {
    let mut effective: BTreeMap<&str, (&str, SettingSource)> = BTreeMap::new();
    for layer in layers {
        effective.extend(layer.values.iter().map(|(name, text)| (name.as_str(), (text.as_str(), layer.source))));
    }
    let mut problems = Vec::new();
    let mut warnings = Vec::new();
    for (name, (text, source)) in effective {
        let Some(row) = broker_row(name) else {
            if is_provider_key(name) {
                continue;
            }
            warnings.push(unknown::warning(name, &origins.place(name, source)));
            continue;
        };
        if let Err(problem) = row.parse(name, text) {
            // Only Kafka's messages need the allowed values appended. The others already state what is built in.
            let is_kafkas = !problem.starts_with(name);
            let allowed = if is_kafkas { format!("allowed: {}; ", allowed(row)) } else { String::new() };
            problems.push(format!("{problem} ({allowed}set {})", origins.place(name, source)));
        }
        if let Some(value_warning) = value_warning(row, text) {
            warnings.push(format!("`{name}` (set {}) {value_warning}", origins.place(name, source)));
        }
        if let Some(reason) = no_effect_reason(row, name) {
            warnings.push(format!("`{name}` (set {}) has no effect: {reason}", origins.place(name, source)));
        }
    }
    (problems, warnings)
}

/// Explains a valid value whose meaning may differ from what its author intended.
fn value_warning(row: &SettingRow, text: &str) -> Option<&'static str> {
    if is_quoted(text) {
        return Some("is quoted; the quotes become part of the value");
    }
    if row.sensitive() && text.split_once("${").is_some_and(|(_, rest)| rest.contains('}')) {
        return Some(
            "has a placeholder that config.providers cannot resolve; the placeholder text itself is used as the secret",
        );
    }
    let is_of_zookeeper = row.name == "authorizer.class.name" && !["", STANDARD_AUTHORIZER].contains(&trim(text));
    is_of_zookeeper.then_some(
        "is treated as StandardAuthorizer. Ottla does not read ACLs from ZooKeeper; add them with `ottla acls`",
    )
}

fn is_quoted(text: &str) -> bool {
    let text = text.trim();
    text.len() > 1 && ['"', '\''].iter().any(|&quote| text.starts_with(quote) && text.ends_with(quote))
}

/// The settings that are supported per listener, in addition to the SASL and TLS settings.
const LISTENER_KEYS: [&str; 3] = ["max.connections", "max.connection.creation.rate", "connections.max.reauth.ms"];

fn is_supported_per_listener(row: &SettingRow) -> bool {
    LISTENER_KEYS.contains(&row.name)
        || ["sasl.", "ssl.", "ottla.proxy."].iter().any(|start| row.name.starts_with(start))
}

fn no_effect_reason(row: &SettingRow, name: &str) -> Option<&'static str> {
    match row.honoured {
        SettingSupport::Ignored(reason) => Some(reason),
        _ if listener_key(name).is_some() && !is_supported_per_listener(row) => Some("it cannot be set per listener"),
        SettingSupport::Yes | SettingSupport::Partly(_) => None,
    }
}

fn allowed(row: &SettingRow) -> String {
    let kind = row.kind.name().to_lowercase();
    let valid = row.valid.allowed();
    if valid.is_empty() { kind } else { format!("{kind} {valid}") }
}

#[cfg(test)]
mod tests;
