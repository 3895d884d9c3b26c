//! The console's port: whether it is opened, and who may reach it.
//!
//! Invariants: without authentication, the console listens only on loopback or where a Kafka listener also listens,
//! unless a setting allows otherwise. Its default port never prevents a broker from starting.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use ottla_api::Services;
use ottla_base::env::{Env, spawn_critical};
use ottla_broker::deadlines::millis;
use ottla_config::{Config, HttpAddress, PublicUrl, later_settings};
use ottla_console::{Console, ConsoleDependencies};
use ottla_registry::SchemaRegistry;
use ottla_security::Secret;
use ottla_web::{OidcClient, SiteAuthState, SiteSettings, WebListener};

const KEY: &str = "ottla.console.listener";

pub(super) struct ConsolePort {
    pub listener: Arc<WebListener>,
    gate: Arc<SiteAuthState>,
    console: Arc<Console>,
}

impl ConsolePort {
    /// Binds the console's port, if it is enabled. The error is a sentence for the operator.
    pub(super) async fn bind(
        services: &Arc<Services>,
        cluster_id: &str,
        registry: Box<dyn Fn() -> SchemaRegistry + Send + Sync>,
        takes_default: bool,
    ) -> Result<Option<ConsolePort>, String> {
        let config = services.config.load_full();
        let wanted = &config.broker().ottla_console_listener;
        let is_set = config.is_set(KEY);
        let Some(address) = HttpAddress::parse(wanted).filter(|_| is_set || takes_default) else { return Ok(None) };
        if !config.has_role("broker") {
            is_set.then(|| tracing::info!("{KEY} is ignored: this node is not a broker"));
            return Ok(None);
        }
        let mut listener = match WebListener::bind(services, &address, "ottla-console").await {
            Ok(listener) => listener,
            Err(why) if is_set => return Err(format!("{KEY}={wanted}: {why}")),
            Err(why) => {
                tracing::warn!("{KEY}={wanted}: {why}; starting without the console");
                return Ok(None);
            }
        };
        if !listener.needs_login() {
            check_open(&config, &address.host, listener.address()).map_err(|why| format!("{KEY}={wanted}: {why}"))?;
        }
        let gate = Arc::new(listener.gate(services, settings(&config))?);
        let parts = ConsoleDependencies {
            env: services.env.clone(),
            node: services.node.0,
            cluster_id: cluster_id.into(),
            registry,
        };
        Ok(Some(ConsolePort { listener: Arc::new(listener), gate, console: Console::new(parts) }))
    }

    pub(super) fn open(&self, env: &Env) {
        spawn_critical(
            env,
            "console listener",
            Arc::clone(&self.listener).serve_site(self.console.clone(), Arc::clone(&self.gate)),
        );
    }
}

fn settings(config: &Config) -> SiteSettings {
    let broker = config.broker();
    let secret = broker.ottla_console_oidc_client_secret.as_ref().filter(|secret| !secret.reveal().is_empty());
    let client = OidcClient {
        id: broker.ottla_console_oidc_client_id.clone(),
        secret: secret.map(|secret| Secret(secret.reveal().into())),
        scope: broker.ottla_console_oidc_scope.clone(),
        prefers_id_token: later_settings(config).ottla_console_oidc_id_token_enable,
    };
    SiteSettings {
        url: PublicUrl::parse(&broker.ottla_console_url),
        session_lifetime: millis(broker.ottla_console_session_timeout_ms),
        oidc: Some(client).filter(|client| !client.id.is_empty()),
    }
}

/// Rejects an unauthenticated console that is reachable from more machines than a Kafka listener is.
fn check_open(config: &Config, host: &str, bound: SocketAddr) -> Result<(), String> {
    if bound.ip().is_loopback() {
        return Ok(());
    }
    let covers = |of_kafka: &str| match of_kafka.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(address) => address.is_unspecified() || address == bound.ip(),
        Err(_) => of_kafka.is_empty() || of_kafka.eq_ignore_ascii_case(host),
    };
    // A listener whose authentication settings do not apply to the console may itself require authentication.
    let named = &config.broker().ottla_http_login_listeners;
    let lends = |name: &str| named.is_empty() || named.iter().any(|one| one.to_uppercase() == name);
    let is_as_open = config.listeners().iter().any(|one| !one.controller && lends(&one.name) && covers(&one.host));
    if !is_as_open && !config.broker().ottla_console_anonymous_enable {
        return Err(
            "the console has no authentication, and this address would expose it more widely than the Kafka listeners. \
             Enable authentication on the Kafka listeners, or bind the console to 127.0.0.1. To allow anonymous access \
             anyway, set ottla.console.anonymous.enable=true"
                .into(),
        );
    }
    tracing::warn!("the console has no authentication: anyone who can reach {bound} acts as User:ANONYMOUS");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_config::Sources;

    #[test]
    fn a_listener_with_a_login_does_not_open_its_address_to_a_console_without_one() {
        let overrides = [
            ("listeners", "INNER://10.0.0.1:9092,OUTER://10.0.0.2:9094"),
            ("listener.security.protocol.map", "INNER:PLAINTEXT,OUTER:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"),
            ("inter.broker.listener.name", "INNER"),
            ("ottla.http.login.listeners", "inner"),
        ];
        let overrides = overrides.map(|(key, value)| (key.to_owned(), value.to_owned())).to_vec();
        let config = Config::load(Sources { overrides, ..Sources::default() }).unwrap().config;
        let opens = |host: &str| check_open(&config, host, SocketAddr::new(host.parse().unwrap(), 9480)).is_ok();
        assert_eq!(["127.0.0.1", "10.0.0.1", "10.0.0.2", "0.0.0.0"].map(opens), [true, true, false, false]);
    }
}
