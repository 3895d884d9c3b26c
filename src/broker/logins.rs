//! The state that all authentications on a broker share: security settings, keys, and counts of failures.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::audit_limit::AuditLimit;
use ottla_base::env::Env;
use ottla_config::BrokerSettings;
use ottla_security::Secret;
use ottla_security::delegation::TokenPasswords;
use ottla_security::listeners::{SecuritySettings, kerberos_acceptor};

/// The shortest time between two warnings about nodes that are not authorized.
const REJECTED_NODES_PERIOD: Duration = Duration::from_secs(60);
/// The maximum number of authentication failures logged per second.
const FAILURES_LOGGED_MAX: i32 = 100;

/// The state that all authentications on a broker share.
pub struct LoginState {
    /// The security settings of the listeners, and of connections to other nodes.
    pub settings: SecuritySettings,
    /// The key from which SCRAM derives salts for unknown users, so that a client cannot tell which users exist.
    pub fake_salt_key: Secret,
    pub token_passwords: TokenPasswords,
    pub failures: FailedLogins,
    /// The rate limit of warnings about nodes that are not authorized.
    pub refused_nodes: AuditLimit,
}

impl LoginState {
    /// The state of a broker that has just started.
    pub fn new(env: &Env, settings: SecuritySettings, broker: &BrokerSettings) -> LoginState {
        let fake_salt_key = fake_salt_key(env);
        let token_key = broker.delegation_token_secret_key.as_ref().map(|key| key.reveal());
        LoginState {
            token_passwords: TokenPasswords::new(token_key, fake_salt_key.clone()),
            failures: FailedLogins::new(settings.listeners.keys()),
            refused_nodes: AuditLimit::one_in(REJECTED_NODES_PERIOD),
            fake_salt_key,
            settings,
        }
    }

    pub fn offers_kerberos(&self, listener: &str) -> bool {
        kerberos_acceptor(&self.settings, listener).is_some()
    }
}

/// The number of connections whose SASL authentication failed, by listener.
pub struct FailedLogins(BTreeMap<String, AtomicU64>, AuditLimit);

/// The rate limit for log lines about authentication failures.
pub fn failed_login_log_limit(failures: &FailedLogins) -> &AuditLimit {
    &failures.1
}

impl FailedLogins {
    /// Creates zeroed counters for these listeners.
    pub fn new<'a>(listeners: impl Iterator<Item = &'a String>) -> FailedLogins {
        let counts = listeners.map(|listener| (listener.clone(), AtomicU64::new(0)));
        FailedLogins(counts.collect(), AuditLimit::new(FAILURES_LOGGED_MAX))
    }

    /// Counts one failure.
    pub fn note(&self, listener: &str) {
        if let Some(count) = self.0.get(listener) {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// The failures on a listener.
    pub fn of(&self, listener: &str) -> u64 {
        self.0.get(listener).map_or(0, |count| count.load(Ordering::Relaxed))
    }
}

/// Generates a random key for [`LoginState::fake_salt_key`].
pub fn fake_salt_key(env: &Env) -> Secret {
    Secret((0..4).flat_map(|_| env.random_u64().to_be_bytes()).collect())
}
