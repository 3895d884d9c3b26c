//! Loads the resources that the security settings refer to, and applies new certificates and authentication settings at
//! runtime.
//!
//! Certificate managers replace files in place, and `kafka-configs` switches to different files. Both kinds of change
//! are detected. Open connections keep the settings that they started with.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::token_keys;
use ottla_api::Services;
use ottla_base::env::{BoxFuture, Env, spawn_critical};
use ottla_config::Config;
use ottla_encryption::RootKeys;
use ottla_peer::{kerberos, tokens};
use ottla_security::listeners::{Credentials, OutgoingLogin, SecuritySettings, outgoing_login};
use ottla_security::token_keys::strimzi_rules;

/// The interval at which the files are checked for changes.
const PAUSE: Duration = Duration::from_secs(10);

/// Performs all the security steps of startup without binding a listener. Returns the warnings, or the reason why
/// startup would fail.
pub async fn check_security(env: &Env, config: &Config) -> Result<Vec<String>, String> {
    if let Some(source) = config.broker().root_key_source().map(str::to_owned) {
        env.blocking(move || RootKeys::load(&source)).await.map_err(|why| why.to_string())?;
    }
    Ok(open(env, config).await?.warnings(env.wall_ms()))
}

/// Reads key stores, trust stores and JAAS files, and requests the identity providers' keys and this node's first
/// token.
pub(super) fn open<'a>(env: &'a Env, config: &'a Config) -> BoxFuture<'a, Result<SecuritySettings, String>> {
    Box::pin(async move {
        ottla_connect::check_stores(env, config).await.map_err(|error| error.to_string())?;
        let is_alone = config.is_alone();
        let config = config.clone();
        let security = env.blocking(move || SecuritySettings::of(&config, &|path: &str| std::fs::read(path))).await?;
        for keys in security.token_keys() {
            match token_keys::renew(env, &keys).await {
                Ok(count) => tracing::info!(count, url = keys.url, "loaded JWKS from the identity provider"),
                Err(why) if strimzi_rules(&keys).is_none_or(|rules| rules.fails_fast) => return Err(why),
                Err(why) => {
                    tracing::warn!("all tokens are rejected until the JWKS can be fetched: {why}");
                    keys.missed.notify_one();
                }
            }
        }
        for outgoing in [&security.to_brokers, &security.to_controllers] {
            if let Some(Credentials::Token(source)) = outgoing.credentials().as_deref() {
                tokens::token(env, source).await?;
            }
            if let Some(OutgoingLogin::Kerberos(client)) = outgoing_login(outgoing).filter(|_| !is_alone) {
                kerberos::check_credentials(env, &client)
                    .await
                    .map_err(|why| format!("Kerberos login failed: {why}"))?;
            }
        }
        Ok(security)
    })
}

/// Warns about weak settings, and watches the files, the settings and the identity providers for as long as the broker
/// runs.
pub(super) fn follow(services: &Arc<Services>, mut settings: watch::Receiver<Arc<Config>>) {
    if !services.logins.settings.is_used() {
        return;
    }
    let env = &services.env;
    let services = services.clone();
    services.logins.settings.warnings(env.wall_ms()).iter().for_each(|warning| tracing::warn!("{warning}"));
    for keys in services.logins.settings.token_keys() {
        spawn_critical(env, "token keys", token_keys::follow(env.clone(), keys));
    }
    spawn_critical(env, "security settings", async move {
        loop {
            tokio::select! {
                biased;
                changed = settings.changed() => if changed.is_err() { return },
                () = services.env.sleep(PAUSE) => {}
            }
            renew(&services).await;
        }
    });
}

/// Reloads the effective security settings and their files for use by new connections.
pub(super) async fn renew(services: &Services) {
    if !services.logins.settings.is_used() {
        return;
    }
    let security = services.logins.settings.clone();
    let config = services.config.clone();
    let renew = move || security.renew(&config.load(), &|path: &str| std::fs::read(path));
    for change in services.env.blocking(renew).await {
        match change {
            Ok(what) if what == "login settings" => tracing::info!("SASL settings reloaded"),
            Ok(what) if what == "Kerberos keys" => tracing::info!("Kerberos keytab reloaded"),
            Ok(what) => tracing::info!("TLS certificates reloaded: {what}"),
            Err(why) => {
                tracing::error!("cannot reload TLS certificates or SASL settings, keeping the previous ones: {why}")
            }
        }
    }
}
