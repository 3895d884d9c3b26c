//! The security settings of each listener, of connections to other nodes, and of the authorizer.
//!
//! The settings and their precedence are Kafka's: first those of a mechanism on a listener, then those of the listener,
//! then the general ones.
//!
//! Invariants: only typed settings are read. If a listener cannot do what its settings require, they are rejected;
//! security is never weakened.

mod outgoing;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::Mutex;

use super::Secret;
use super::kerberos::{KerberosAcceptor, KerberosExchange, ReplayCache, TicketSource};
use super::logins::SaslSettingsReader;
pub use super::logins::{Credentials, EnabledMechanism, Login, OutgoingLogin};
use super::material::{JavaEnvironment, ReadFile, read_tls_material};
use super::tls::{AllowedCertChanges, TlsClient, TlsServer};
use super::token_keys::TokenKeys;
use ottla_config::{Config, SecurityProtocol, trim};
use outgoing::credentials;
pub use outgoing::{OutgoingSecurity, outgoing_login};

/// The encryption and authentication settings of one listener.
#[derive(Clone, Default, Debug)]
pub struct ListenerSecurity {
    /// `None` if connections are not encrypted.
    pub tls: Option<Arc<TlsServer>>,
    /// The enabled mechanisms except GSSAPI, in the order of `sasl.enabled.mechanisms`. Empty without SASL.
    pub mechanisms: Vec<EnabledMechanism>,
}

/// The settings of the authorizer that `authorizer.class.name` enables.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AuthorizerSettings {
    /// `super.users`: `Type:name`.
    pub super_users: BTreeSet<String>,
    /// `allow.everyone.if.no.acl.found`.
    pub allows_without_acl: bool,
    /// `ottla.authorizer.log.rate.max`.
    pub denials_per_second: i32,
}

/// All security settings of a node.
#[derive(Clone, Default, Debug)]
pub struct SecuritySettings {
    /// The listeners, with the mechanisms that they had at startup; see [`SecuritySettings::mechanisms`].
    pub listeners: BTreeMap<String, Arc<ListenerSecurity>>,
    pub to_brokers: OutgoingSecurity,
    pub to_controllers: OutgoingSecurity,
    /// `None`: everything is allowed.
    pub authorizer: Option<AuthorizerSettings>,
    logins: Arc<ArcSwap<SaslSettings>>,
    replays: Arc<Mutex<ReplayCache>>,
}

/// The Kerberos settings of a listener; `None` if it does not offer GSSAPI.
pub fn kerberos_acceptor(settings: &SecuritySettings, listener: &str) -> Option<Arc<KerberosAcceptor>> {
    settings.logins.load().kerberos.get(listener).cloned()
}

/// Begins a GSSAPI exchange. All listeners share one replay cache.
pub fn kerberos_exchange(
    settings: &SecuritySettings,
    acceptor: Arc<KerberosAcceptor>,
    random: u64,
) -> KerberosExchange {
    KerberosExchange::new(acceptor, Arc::clone(&settings.replays), random)
}

/// All SASL settings. `kafka-configs` can change them at runtime.
#[derive(Default, Debug)]
struct SaslSettings {
    offered: BTreeMap<String, Arc<[EnabledMechanism]>>,
    kerberos: BTreeMap<String, Arc<KerberosAcceptor>>,
    to_brokers: Option<OutgoingLogin>,
    to_controllers: Option<OutgoingLogin>,
    /// The dynamic settings that this value was built from.
    dynamic_settings: BTreeMap<String, Secret>,
}

impl SecuritySettings {
    /// Reads the settings and the files that they name. The error is a message for the operator.
    pub fn of(config: &Config, read_file: ReadFile<'_>) -> Result<SecuritySettings, String> {
        let logins = SaslSettings::of(config, read_file)?;
        let mut listeners = BTreeMap::new();
        for listener in config.listeners().iter().filter(|one| one.protocol != SecurityProtocol::Plaintext) {
            let name = &listener.name;
            let tls =
                listener.protocol.has_tls().then(|| TlsServer::new(read_tls_material(config, name, true, read_file)?));
            let tls = tls.transpose().map_err(|why| format!("Listener {name}: {why}"))?.map(Arc::new);
            let mechanisms = logins.offered.get(name).map(|offered| offered.to_vec()).unwrap_or_default();
            listeners.insert(name.clone(), Arc::new(ListenerSecurity { tls, mechanisms }));
        }
        let outgoing = |listener: Option<String>, credentials: &Option<OutgoingLogin>| match listener {
            Some(listener) => OutgoingSecurity::for_node(config, &listener, credentials.clone(), read_file),
            None => Ok(OutgoingSecurity::default()),
        };
        let to_brokers = outgoing(of_brokers(config), &logins.to_brokers)?;
        let to_controllers = outgoing(controller_listener(config), &logins.to_controllers)?;
        let broker = config.broker();
        let authorizer = (!broker.authorizer_class_name.is_empty()).then(|| AuthorizerSettings {
            super_users: super_users(&broker.super_users),
            allows_without_acl: broker.allow_everyone_if_no_acl_found,
            denials_per_second: broker.ottla_authorizer_log_rate_max,
        });
        Ok(SecuritySettings {
            listeners,
            to_brokers,
            to_controllers,
            authorizer,
            logins: Arc::new(ArcSwap::from_pointee(logins)),
            replays: Arc::default(),
        })
    }

    /// The mechanisms that a listener offers now; `None` if it has no SASL.
    pub fn mechanisms(&self, listener: &str) -> Option<Arc<[EnabledMechanism]>> {
        self.logins.load().offered.get(listener).cloned()
    }

    /// The signing keys of identity providers, which must be fetched.
    pub fn token_keys(&self) -> Vec<Arc<TokenKeys>> {
        let offered = self.listeners.values().flat_map(|listener| &listener.mechanisms);
        offered.filter_map(|offered| offered.token_rules.as_ref()?.keys.clone()).collect()
    }

    /// True if any connection is encrypted.
    pub fn has_tls(&self) -> bool {
        let outgoing = [&self.to_brokers, &self.to_controllers];
        self.listeners.values().any(|listener| listener.tls.is_some()) || outgoing.iter().any(|out| out.tls.is_some())
    }

    /// True if any connection is encrypted or requires authentication.
    pub fn is_used(&self) -> bool {
        !self.listeners.is_empty() || self.has_tls() || self.to_controllers.credentials().is_some()
    }

    /// The listener, store and expiry time of each certificate that new connections use. A listener's certificates are
    /// also used for this node's connections to that listener.
    pub fn expiry_times(&self) -> Vec<(&str, &'static str, i64)> {
        let outgoing = [&self.to_brokers, &self.to_controllers].into_iter();
        let outgoing = outgoing.filter_map(|out| Some((out.listener.as_str(), out.tls.as_ref()?.expiry_times())));
        let own =
            self.listeners.iter().filter_map(|(name, one)| Some((name.as_str(), one.tls.as_ref()?.expiry_times())));
        let by_listener: BTreeMap<_, _> = outgoing.chain(own).collect();
        let times =
            by_listener.into_iter().flat_map(|(name, stores)| stores.map(|(store, end)| Some((name, store, end?))));
        times.flatten().collect()
    }

    /// Warnings about settings that do not fail startup, but are insecure or will not work.
    pub fn warnings(&self, now_ms: i64) -> Vec<String> {
        let mut warnings = Vec::new();
        for (name, listener) in &self.listeners {
            warnings.extend(listener.tls.iter().flat_map(|tls| tls.warnings(name, now_ms)));
            if listener.mechanisms.iter().any(|one| one.token_rules.as_ref().is_some_and(|rules| rules.keys.is_none()))
            {
                warnings.push(format!("listener {name} accepts unsigned tokens: any client can impersonate any user"));
            }
        }
        for OutgoingSecurity { listener, tls, credentials, .. } in [&self.to_brokers, &self.to_controllers] {
            if let Some(why) = credentials.load().as_deref().and_then(OutgoingLogin::missing) {
                warnings.push(format!(
                    "{why}. This node cannot authenticate its inter-broker connections, so it cannot form a cluster \
                     with other nodes or write to the dead-letter topics of share groups"
                ));
            }
            let own = self.listeners.get(listener).and_then(|listener| listener.tls.as_ref());
            if let Some(Err(why)) = tls.as_ref().zip(own).map(|(tls, own)| tls.trusts(own, now_ms)) {
                warnings.push(format!(
                    "listener {listener}: the truststore does not trust the keystore's certificate ({why}). Nodes with \
                     these settings cannot connect to each other"
                ));
            }
        }
        let super_users = self.authorizer.iter().flat_map(|authorizer| &authorizer.super_users);
        warnings.extend(super_users.filter(|name| crate::roles::is_shared_principal(name)).map(|name| {
            format!(
                "super.users lists {name}, but groups and roles cannot be super users. Add ACLs for {name}, or list \
                 each member in super.users"
            )
        }));
        warnings
    }

    /// True if any listener reads groups from tokens.
    pub fn reads_groups(&self) -> bool {
        let logins = self.logins.load();
        let offered = logins.offered.values().flat_map(|mechanisms| mechanisms.iter());
        offered.filter_map(|mechanism| mechanism.token_rules.as_ref()).any(|rules| rules.groups_claim.is_some())
    }

    /// Validates a dynamic configuration change, and rejects it if it must not replace the settings in use.
    pub fn check_renewal(&self, config: &Config, read_file: ReadFile<'_>, now_ms: i64) -> Result<(), String> {
        self.changed_sasl(config, read_file)?;
        let config = &config.with_stores_read_again()?;
        let broker = config.broker();
        let allowed =
            AllowedCertChanges { name: broker.ssl_allow_dn_changes, alternatives: broker.ssl_allow_san_changes };
        for (name, listener) in &self.listeners {
            let Some(tls) = &listener.tls else { continue };
            let between_brokers = (*name == self.to_brokers.listener).then_some(now_ms);
            let material =
                read_tls_material(config, name, true, read_file).map_err(|why| format!("Listener {name}: {why}"));
            let checked = material.and_then(|material| tls.check_renewal(&material, allowed, between_brokers));
            checked.map_err(|why| format!("Validation of dynamic config update of SSLFactory failed: {why}"))?;
        }
        Ok(())
    }

    /// Reloads the certificates, and the authentication settings if they have changed. The changes apply to new
    /// connections. Returns a description of each change and each failure.
    pub fn renew(&self, config: &Config, read_file: ReadFile<'_>) -> Vec<Result<String, String>> {
        let mut changes = Vec::new();
        let mut note = |what: String, renewed: Result<bool, String>| match renewed {
            Ok(false) => {}
            Ok(true) => changes.push(Ok(what)),
            Err(why) => changes.push(Err(format!("{what}: {why}"))),
        };
        note("login settings".into(), self.reload_sasl(config, read_file));
        note("Kerberos keys".into(), self.logins.load().reload_keytabs(read_file));
        let config = match config.with_stores_read_again() {
            Ok(config) => config,
            // Do not fall back to what was read at startup: it may be older than what is in use.
            Err(why) => return changes.into_iter().chain([Err(why)]).collect(),
        };
        for (name, listener) in &self.listeners {
            let renew = |tls: &Arc<TlsServer>| tls.renew(read_tls_material(&config, name, true, read_file)?);
            listener.tls.iter().for_each(|tls| note(format!("listener {name}"), renew(tls)));
        }
        for outgoing in [&self.to_brokers, &self.to_controllers] {
            let name = &outgoing.listener;
            let renew = |tls: &Arc<TlsClient>| tls.renew(read_tls_material(&config, name, false, read_file)?);
            outgoing.tls.iter().for_each(|tls| note(format!("connections to listener {name}"), renew(tls)));
        }
        changes
    }

    fn reload_sasl(&self, config: &Config, read_file: ReadFile<'_>) -> Result<bool, String> {
        let Some(logins) = self.changed_sasl(config, read_file)? else { return Ok(false) };
        self.to_brokers.credentials.store(logins.to_brokers.clone().map(Arc::new));
        self.to_controllers.credentials.store(logins.to_controllers.clone().map(Arc::new));
        self.logins.store(Arc::new(logins));
        Ok(true)
    }

    /// The SASL settings in `config`; `None` if they are the same as those in use.
    fn changed_sasl(&self, config: &Config, read_file: ReadFile<'_>) -> Result<Option<SaslSettings>, String> {
        if dynamic_logins(config) == self.logins.load().dynamic_settings {
            return Ok(None);
        }
        let mut logins = SaslSettings::of(config, read_file)?;
        let fetched = self.token_keys();
        for offered in logins.offered.values_mut().flat_map(|offered| Arc::make_mut(offered).iter_mut()) {
            let Some(keys) = offered.token_rules.as_mut().and_then(|rules| Arc::make_mut(rules).keys.as_mut()) else {
                continue;
            };
            let same = fetched.iter().find(|one| one.url == keys.url && one.strimzi == keys.strimzi);
            let what =
                if keys.strimzi.is_some() { "these oauth.* options" } else { "sasl.oauthbearer.jwks.endpoint.url" };
            *keys = same.cloned().ok_or(format!("{what} cannot be changed without a restart"))?;
        }
        Ok(Some(logins))
    }
}

impl SaslSettings {
    fn of(config: &Config, read_file: ReadFile<'_>) -> Result<SaslSettings, String> {
        let reader = SaslSettingsReader::new(JavaEnvironment { java: config.java(), read_file });
        let mut offered = BTreeMap::new();
        let mut kerberos = BTreeMap::new();
        for listener in config.listeners().iter().filter(|listener| listener.protocol.has_sasl()) {
            offered.insert(listener.name.clone(), reader.mechanisms(config, &listener.name)?.into());
            kerberos.extend(reader.kerberos(config, &listener.name)?.map(|it| (listener.name.clone(), Arc::new(it))));
        }
        let of = |listener: Option<String>, mechanism: &str| match listener {
            Some(listener) => credentials(config, &listener, mechanism, &reader),
            None => Ok(None),
        };
        Ok(SaslSettings {
            offered,
            kerberos,
            to_brokers: of(of_brokers(config), &config.broker().sasl_mechanism_inter_broker_protocol)?,
            to_controllers: of(controller_listener(config), &config.broker().sasl_mechanism_controller_protocol)?,
            dynamic_settings: dynamic_logins(config),
        })
    }

    /// Reloads all keytabs, and returns true if a key has changed. An unreadable file does not prevent the others from
    /// being reloaded.
    fn reload_keytabs(&self, read_file: ReadFile<'_>) -> Result<bool, String> {
        let of_clients = self.to_brokers.iter().chain(&self.to_controllers).filter_map(|login| {
            let OutgoingLogin::Kerberos(client) = login else { return None };
            if let TicketSource::Keytab(keytab) = &client.source { Some(keytab) } else { None }
        });
        let keytabs = self.kerberos.values().map(|acceptor| &acceptor.keytab).chain(of_clients);
        let outcomes = Vec::from_iter(keytabs.map(|keytab| keytab.reload(read_file)));
        outcomes.into_iter().try_fold(false, |has_changed, outcome| Ok(outcome? || has_changed))
    }
}

fn dynamic_logins(config: &Config) -> BTreeMap<String, Secret> {
    config.dynamic_logins().into_iter().map(|(name, text)| (name, Secret(text.into_bytes()))).collect()
}

/// The listener through which this node connects to other brokers.
fn of_brokers(config: &Config) -> Option<String> {
    config.has_role("broker").then(|| config.inter_broker_listener())
}

/// The listener through which this node connects to controllers.
fn controller_listener(config: &Config) -> Option<String> {
    config.broker().controller_listener_names.first().map(|name| name.to_uppercase())
}

fn super_users(text: &str) -> BTreeSet<String> {
    text.split(';').map(trim).filter(|user| !user.is_empty()).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests;
