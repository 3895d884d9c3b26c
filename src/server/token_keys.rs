//! Fetches the JWKS of identity providers: at startup, periodically, and at once when a token names an unknown key.

use std::sync::Arc;
use std::time::Duration;

use ottla_base::env::Env;
use ottla_config::file_of_url;
use ottla_peer::web::{self, WebRequest};
use ottla_security::token_keys::{TokenKeys, note_fetch, strimzi_rules};

/// The interval at which a JWKS file is read again, and a failed fetch is retried.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// The minimum interval between two fetches, however many unknown keys tokens name.
const FETCH_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Fetches the JWKS and returns the number of keys.
pub(super) async fn renew(env: &Env, keys: &TokenKeys) -> Result<usize, String> {
    let authorization = strimzi_rules(keys).and_then(|rules| rules.authorization.as_ref());
    let read = match file_of_url(&keys.url).map(str::to_owned) {
        Some(path) => env.blocking(move || std::fs::read(path)).await.map(Into::into).map_err(|why| why.to_string()),
        None => {
            let request = WebRequest { url: &keys.url, authorization, form: None };
            web::send(env, &keys.access, &request).await.map_err(String::from)
        }
    };
    let setting = strimzi_rules(keys).map_or("sasl.oauthbearer.jwks.endpoint.url", |_| "oauth.jwks.endpoint.uri");
    let told = |why: String| format!("{setting}={}: {why}", keys.url);
    keys.replace(&read.map_err(told)?).map_err(told).inspect(|_| note_fetch(keys, env.wall_ms()))
}

/// Refreshes the JWKS for as long as the broker runs.
pub(super) async fn follow(env: Env, keys: Arc<TokenKeys>) {
    let regular = if file_of_url(&keys.url).is_some() { RETRY_INTERVAL } else { keys.refresh };
    let mut pause = regular;
    let pause_min = strimzi_rules(&keys).map_or(FETCH_INTERVAL_MIN, |rules| rules.min_refresh_pause);
    loop {
        env.sleep(pause_min).await;
        env.timeout(pause.saturating_sub(pause_min), keys.missed.notified()).await;
        pause = regular;
        if let Err(why) = renew(&env, &keys).await {
            tracing::warn!("JWKS refresh failed, and will be retried: {why}");
            pause = regular.min(RETRY_INTERVAL);
        }
    }
}
