//! The SASL settings: how clients authenticate to a listener, and how this process authenticates to others.
//!
//! Invariant: if a mechanism cannot do what its settings require, they are rejected; security is never weakened.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::Secret;
use super::bearer::TokenRules;
use super::identity_provider::{self, TokenSource};
use super::jaas::{self, JaasFile, LoginEntry, LoginModule};
use super::kerberos::settings::KerberosModule;
use super::kerberos::{GSSAPI, KerberosAcceptor, KerberosClient};
use super::material::JavaEnvironment;
use super::plain;
use super::sasl::SaslMechanism;
use ottla_config::{BrokerSettings, Config};

const MAPPING_RULES: &str = "sasl.kerberos.principal.to.local.rules";
const ENABLED_MECHANISMS: &str = "sasl.enabled.mechanisms";
const JAAS_CONFIG: &str = "sasl.jaas.config";
const HANDLER: &str = "sasl.server.callback.handler.class";

/// A mechanism that a listener offers.
#[derive(Clone, Debug)]
pub struct EnabledMechanism {
    pub mechanism: SaslMechanism,
    /// `connections.max.reauth.ms`: how long an authentication stays valid. `None` means for the life of the
    /// connection.
    pub session_max: Option<Duration>,
    pub plain_users: Arc<BTreeMap<String, Secret>>,
    /// The validation rules for OAUTHBEARER tokens; `None` for other mechanisms.
    pub token_rules: Option<Arc<TokenRules>>,
}

impl EnabledMechanism {
    /// True if this mechanism is PLAIN and has this user with this password.
    pub fn has_plain_user(&self, user: &str, password: &str) -> bool {
        let message = format!("\0{user}\0{password}");
        self.mechanism == SaslMechanism::Plain && plain::authenticate(&self.plain_users, message.as_bytes()).is_ok()
    }
}

/// A user with a password.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Login {
    pub mechanism: SaslMechanism,
    pub user: String,
    pub password: Secret,
}

/// The credentials with which this process authenticates to others.
#[derive(Clone, Debug)]
pub enum Credentials {
    Password(Login),
    Token(Arc<TokenSource>),
    /// The settings provide no credentials. The text describes what is missing.
    Missing(String),
}

/// Extends [`Credentials`], which is part of the public API, with the mechanisms that were added later.
#[derive(Clone, Debug)]
pub enum OutgoingLogin {
    Base(Arc<Credentials>),
    Kerberos(Arc<KerberosClient>),
}

impl OutgoingLogin {
    /// Describes what is missing, if the settings are incomplete.
    pub(super) fn missing(&self) -> Option<&str> {
        let OutgoingLogin::Base(credentials) = self else { return None };
        if let Credentials::Missing(why) = &**credentials { Some(why) } else { None }
    }
}

impl From<Credentials> for OutgoingLogin {
    fn from(credentials: Credentials) -> OutgoingLogin {
        OutgoingLogin::Base(Arc::new(credentials))
    }
}

/// Reads the SASL settings, and the JAAS file if they need it.
pub struct SaslSettingsReader<'a> {
    around: JavaEnvironment<'a>,
    file: OnceCell<Result<JaasFile, String>>,
}

impl<'a> SaslSettingsReader<'a> {
    pub fn new(around: JavaEnvironment<'a>) -> SaslSettingsReader<'a> {
        SaslSettingsReader { around, file: OnceCell::new() }
    }

    /// The mechanisms that a listener offers besides GSSAPI, in the order of `sasl.enabled.mechanisms`.
    pub fn mechanisms(&self, config: &Config, listener: &str) -> Result<Vec<EnabledMechanism>, String> {
        let mut mechanisms = Vec::new();
        let names = config.on_listener(listener, None).sasl_enabled_mechanisms;
        if names.is_empty() {
            return Err(format!("Listener {listener} uses SASL, but {ENABLED_MECHANISMS} is empty"));
        }
        for name in names.into_iter().filter(|name| name != GSSAPI) {
            let mechanism =
                mechanism(&name).map_err(|why| format!("Listener {listener}: {ENABLED_MECHANISMS}: {why}"))?;
            let settings = config.on_listener(listener, Some(&name));
            let entries = self.of_listener(config, listener, &name)?;
            let handler = settings.sasl_server_callback_handler_class.as_ref().map_or("", |class| &class.0);
            // Kafka only uses a handler that is set for the mechanism itself.
            if !handler.is_empty() && !handles(handler, mechanism) && config.is_set_on(listener, Some(&name), HANDLER) {
                return Err(format!("Listener {listener}: {HANDLER}={handler} does not support {mechanism}"));
            }
            let mut token_rules = None;
            if mechanism == SaslMechanism::OAuthBearer {
                let entry = entries.iter().find(|entry| entry.module == LoginModule::OAuthBearer);
                let rules = identity_provider::token_rules(
                    &settings,
                    entry.ok_or_else(|| not_found(listener, &name))?,
                    self.around,
                );
                token_rules = Some(Arc::new(rules.map_err(|why| format!("Listener {listener}: {why}"))?));
            }
            // If two entries define the same user, the first one wins.
            let plain = entries.iter().rev().filter(|entry| entry.module == LoginModule::Plain);
            mechanisms.push(EnabledMechanism {
                mechanism,
                session_max: session_max(&settings),
                plain_users: Arc::new(plain.flat_map(LoginEntry::plain_users).collect()),
                token_rules,
            });
        }
        Ok(mechanisms)
    }

    /// The Kerberos settings of a listener; `None` if it does not offer GSSAPI.
    pub fn kerberos(&self, config: &Config, listener: &str) -> Result<Option<KerberosAcceptor>, String> {
        let names = config.on_listener(listener, None).sasl_enabled_mechanisms;
        let Some(position) = names.iter().position(|name| name == GSSAPI) else { return Ok(None) };
        if config.is_set_on(listener, Some(GSSAPI), MAPPING_RULES) {
            return Err(format!(
                "Listener {listener}: {MAPPING_RULES} cannot have the prefix gssapi, with which Kafka ignores it. \
                 Remove the setting, or remove gssapi from its name to apply the rules"
            ));
        }
        let read = || {
            let entries = self.of_listener(config, listener, GSSAPI)?;
            let settings = config.on_listener(listener, Some(GSSAPI));
            let module = KerberosModule::find(&entries, self.around);
            let acceptor = module.and_then(|it| it.acceptor(&settings, session_max(&settings), position));
            acceptor.map_err(|why| format!("Listener {listener}: {why}"))
        };
        let is_default = !config.is_set(ENABLED_MECHANISMS) && !config.is_set_on(listener, None, ENABLED_MECHANISMS);
        let hint = format!(". GSSAPI (Kerberos) is the default; to use another mechanism, set {ENABLED_MECHANISMS}");
        read().map(Some).map_err(|why| if is_default { why + &hint } else { why })
    }

    /// How this node authenticates to a listener of other nodes.
    pub fn for_node(&self, config: &Config, listener: &str, mechanism_name: &str) -> Result<OutgoingLogin, String> {
        let told = |why: String| {
            format!(
                "Cannot authenticate to other nodes on listener {listener} with {mechanism_name} (set by \
                 sasl.mechanism.inter.broker.protocol or sasl.mechanism.controller.protocol): {why}"
            )
        };
        let settings = config.on_listener(listener, Some(mechanism_name));
        let login = if mechanism_name == GSSAPI {
            // A standalone node needs no KDC, so an error here is fatal only where `Missing` is fatal.
            let entries = self.of_listener(config, listener, GSSAPI);
            let entries =
                entries.map_err(|_| told("GSSAPI is the default mechanism, but has no JAAS configuration".into()))?;
            match KerberosModule::find(&entries, self.around).map_err(told)?.client(&settings, true) {
                Ok(client) => return Ok(OutgoingLogin::Kerberos(Arc::new(client))),
                Err(why) => Credentials::Missing(why),
            }
        } else {
            let mechanism = mechanism(mechanism_name).map_err(told)?;
            self.credentials(&settings, mechanism, &self.of_listener(config, listener, mechanism_name)?)
                .map_err(told)?
        };
        Ok(match login {
            Credentials::Missing(why) => Credentials::Missing(told(why)).into(),
            found => found.into(),
        })
    }

    /// How a CLI command authenticates.
    pub fn of_client(&self, settings: &BrokerSettings, mechanism_name: &str) -> Result<OutgoingLogin, String> {
        let mechanism = (mechanism_name != GSSAPI).then(|| mechanism(mechanism_name)).transpose();
        let mechanism = mechanism.map_err(|why| format!("sasl.mechanism: {why}"))?;
        let entries = match &settings.sasl_jaas_config {
            Some(text) => vec![jaas::entry(text.reveal()).map_err(|why| format!("{JAAS_CONFIG}: {why}"))?],
            None => self.section(&["KafkaClient"])?.ok_or_else(|| {
                format!(
                    "no JAAS configuration found for {mechanism_name}: set {JAAS_CONFIG}, or add a KafkaClient section \
                     to {JAAS_FILE_LABEL}"
                )
            })?,
        };
        let Some(mechanism) = mechanism else {
            let module = KerberosModule::find(&entries, self.around).map_err(|why| format!("sasl.mechanism: {why}"))?;
            return Ok(OutgoingLogin::Kerberos(Arc::new(module.client(settings, false)?)));
        };
        match self.credentials(settings, mechanism, &entries)? {
            Credentials::Missing(why) => Err(why),
            found => Ok(found.into()),
        }
    }

    fn credentials(
        &self,
        settings: &BrokerSettings,
        mechanism: SaslMechanism,
        entries: &[LoginEntry],
    ) -> Result<Credentials, String> {
        let of = |module: LoginModule| entries.iter().filter(move |entry| entry.module == module);
        // Kafka accepts the user from either module for either mechanism.
        let mut candidates = match mechanism {
            SaslMechanism::Plain => of(LoginModule::Plain).chain(of(LoginModule::Scram)),
            SaslMechanism::Scram(_) => of(LoginModule::Scram).chain(of(LoginModule::Plain)),
            SaslMechanism::OAuthBearer => {
                let entry = of(LoginModule::OAuthBearer)
                    .next()
                    .ok_or("the JAAS configuration has no OAuthBearerLoginModule")?;
                return Ok(match identity_provider::token_source(settings, entry, self.around)? {
                    Some(source) => Credentials::Token(Arc::new(source)),
                    None => Credentials::Missing(
                        "cannot obtain an OAuth token: set sasl.oauthbearer.token.endpoint.url. For testing, you can \
                         set unsecuredLoginStringClaim_sub in the JAAS configuration instead"
                            .into(),
                    ),
                });
            }
        };
        let login = candidates.find_map(|entry| {
            Some(Login {
                mechanism,
                user: entry.option("username")?.to_owned(),
                password: entry.options.get("password")?.clone(),
            })
        });
        Ok(login.map_or_else(
            || Credentials::Missing("the JAAS configuration has no username and password".into()),
            Credentials::Password,
        ))
    }

    /// The login modules for a mechanism on a listener: the one in its `sasl.jaas.config`, or else those in the JAAS
    /// file, which apply to all mechanisms.
    fn of_listener(&self, config: &Config, listener: &str, mechanism: &str) -> Result<Vec<LoginEntry>, String> {
        let is_own = config.is_set_on(listener, Some(mechanism), JAAS_CONFIG);
        match config.on_listener(listener, Some(mechanism)).sasl_jaas_config.filter(|_| is_own) {
            Some(text) => {
                let entry =
                    jaas::entry(text.reveal()).map_err(|why| format!("{}: {why}", jaas_key(listener, mechanism)))?;
                Ok(vec![entry])
            }
            None => self
                .section(&[&format!("{}.KafkaServer", listener.to_lowercase()), "KafkaServer"])?
                .ok_or_else(|| not_found(listener, mechanism)),
        }
    }

    /// The first of these sections that exists in the JAAS file.
    fn section(&self, names: &[&str]) -> Result<Option<Vec<LoginEntry>>, String> {
        let Some(path) = self.around.java.login_file() else { return Ok(None) };
        let refused = |why: &str| format!("JAAS file {path} (java.security.auth.login.config): {why}");
        let file = self.file.get_or_init(|| {
            let bytes = (self.around.read_file)(path).map_err(|why| why.to_string())?;
            JaasFile::parse(&ottla_config::decode(&bytes)?).map_err(|why| why.0)
        });
        let file = file.as_ref().map_err(|why| refused(why))?;
        names.iter().find_map(|name| file.section(name, self.around.java)).transpose().map_err(|why| refused(&why.0))
    }
}

const JAAS_FILE_LABEL: &str = "the JAAS file (-Djava.security.auth.login.config in KAFKA_OPTS)";

fn session_max(settings: &BrokerSettings) -> Option<Duration> {
    u64::try_from(settings.connections_max_reauth_ms).ok().filter(|millis| *millis > 0).map(Duration::from_millis)
}

fn jaas_key(listener: &str, mechanism: &str) -> String {
    format!("listener.name.{listener}.{mechanism}.{JAAS_CONFIG}").to_lowercase()
}

fn not_found(listener: &str, mechanism: &str) -> String {
    format!(
        "Listener {listener} enables {mechanism}, but has no JAAS configuration for that mechanism. Set {}, or add the \
         login module to the KafkaServer section of {JAAS_FILE_LABEL}",
        jaas_key(listener, mechanism)
    )
}

/// True if this Kafka callback handler class supports the mechanism.
fn handles(class: &str, mechanism: SaslMechanism) -> bool {
    class.contains(match mechanism {
        SaslMechanism::Plain => ".plain.",
        SaslMechanism::Scram(_) => ".scram.",
        SaslMechanism::OAuthBearer => ".oauth",
    })
}

/// The mechanism with this name. The error lists the supported mechanisms.
fn mechanism(name: &str) -> Result<SaslMechanism, String> {
    SaslMechanism::named(name).ok_or_else(|| {
        let built_in = SaslMechanism::ALL.map(SaslMechanism::name).join(", ");
        format!("{name} is not supported; use one of {built_in}, {GSSAPI}")
    })
}
