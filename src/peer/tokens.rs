//! Obtains the tokens with which this process authenticates by OAUTHBEARER, and caches each until it is due for
//! renewal.
//!
//! Invariants: one task at a time queries a provider. While the provider is unavailable, a token that has not expired
//! stays in use.

use std::sync::Arc;

use serde_json::Value;

use super::web::{self, WebRequest};
use ottla_base::env::Env;
use ottla_security::identity_provider::{
    CachedToken, OAuthClientAuth, TOKEN_URL, TokenEndpoint, TokenOrigin, TokenSource, form_encoded,
};
use ottla_security::{Secret, bearer};

/// The minimum time for which a token is cached, regardless of its expiry and of whether authentication succeeds.
const CACHE_TTL_MIN_MS: i64 = 1000;
/// How long a token without an expiry time is cached.
const DEFAULT_LIFETIME_MS: i64 = 60_000;

ottla_base::message_error! {
    /// Why no token could be read from its file or obtained from its provider.
    pub struct TokenError;
}

/// Returns a token to authenticate with now.
pub async fn token(env: &Env, source: &Arc<TokenSource>) -> Result<String, TokenError> {
    let endpoint = match &source.origin {
        TokenOrigin::Unsigned(claims) => return Ok(bearer::unsigned_token(claims.clone(), env.wall_ms())),
        TokenOrigin::File(path) => return Ok(read(env, path).await.map_err(|why| format!("{TOKEN_URL}: {why}"))?),
        TokenOrigin::Endpoint(endpoint) => endpoint,
    };
    let mut held = source.held.load_full();
    let is_usable = held.as_ref().is_some_and(|held| env.wall_ms() < held.expires_ms);
    let is_due = held.as_ref().is_none_or(|held| env.wall_ms() >= held.renew_ms);
    if !is_usable || (is_due && source.turn.available_permits() > 0) {
        // Renewal runs in a separate task, because a connection may time out before the provider responds.
        let renewal = env.spawn(renew(env.clone(), source.clone()));
        let renewed =
            if is_usable { env.timeout(endpoint.access.backoff * 10, renewal).await } else { Some(renewal.await) };
        match renewed.map(|ended| ended.unwrap_or_else(|why| Err(why.to_string()))) {
            Some(Err(why)) if !is_usable => return Err(why.into()),
            _ => held = source.held.load_full(),
        }
    }
    Ok(held.map(|held| String::from_utf8_lossy(&held.token.0).into_owned()).unwrap_or_default())
}

/// Schedules an early renewal of a token that a broker rejected, because the provider may have withdrawn its key.
pub fn refused(env: &Env, source: &TokenSource) {
    let soon = env.wall_ms() + CACHE_TTL_MIN_MS;
    source.held.rcu(|held| {
        held.as_ref().map(|held| {
            Arc::new(CachedToken {
                token: held.token.clone(),
                renew_ms: held.renew_ms.min(soon),
                expires_ms: held.expires_ms,
            })
        })
    });
}

/// Fetches the next token, unless another task has just done so.
async fn renew(env: Env, source: Arc<TokenSource>) -> Result<(), String> {
    let TokenOrigin::Endpoint(endpoint) = &source.origin else { return Ok(()) };
    let Ok(_turn) = source.turn.try_acquire() else {
        // Wait for the other task and use its result.
        drop(source.turn.acquire().await);
        let is_usable = source.held.load().as_ref().is_some_and(|held| env.wall_ms() < held.expires_ms);
        return is_usable.then_some(()).ok_or_else(|| format!("{TOKEN_URL}={}: cannot obtain a token", endpoint.url));
    };
    let token = match fetch(&env, endpoint).await {
        Ok(token) => token,
        Err(why) => {
            let why = format!("{TOKEN_URL}={}: {why}", endpoint.url);
            tracing::warn!("cannot refresh the OAuth token: {why}");
            env.sleep(std::time::Duration::from_millis(CACHE_TTL_MIN_MS as u64)).await;
            return Err(why);
        }
    };
    let now_ms = env.wall_ms();
    let life_ms =
        bearer::expiry_ms(&token).map_or(DEFAULT_LIFETIME_MS, |end| end.saturating_sub(now_ms)).max(CACHE_TTL_MIN_MS);
    let renew_ms = now_ms.saturating_add((life_ms as f64 * source.window) as i64);
    let expires_ms = now_ms.saturating_add(life_ms);
    source.held.store(Some(Arc::new(CachedToken { token: Secret(token.into_bytes()), renew_ms, expires_ms })));
    Ok(())
}

async fn fetch(env: &Env, endpoint: &TokenEndpoint) -> Result<String, String> {
    const ASSERTION: &str = "&client_assertion_type=urn%3Aietf%3Aparams%3Aoauth%3Aclient-assertion-type%3Ajwt-bearer";
    let (form, authorization) = match &endpoint.proof {
        OAuthClientAuth::Basic(header) => (endpoint.form.clone(), Some(header)),
        OAuthClientAuth::AssertionFile(path) => {
            let assertion = read(env, path).await.map_err(|why| format!("sasl.oauthbearer.assertion.file: {why}"))?;
            (format!("{}{ASSERTION}&client_assertion={}", endpoint.form, form_encoded(&assertion)), None)
        }
    };
    let body =
        web::send(env, &endpoint.access, &WebRequest { url: &endpoint.url, authorization, form: Some(&form) }).await?;
    let json: Value = serde_json::from_slice(&body).map_err(|_| "the response is not valid JSON")?;
    let token = ["access_token", "id_token"].iter().find_map(|field| json[field].as_str().map(str::trim));
    token.filter(|token| !token.is_empty()).map(str::to_owned).ok_or_else(|| "the response has no access_token".into())
}

async fn read(env: &Env, path: &str) -> Result<String, String> {
    let named = path.to_owned();
    let text = env.blocking(move || std::fs::read_to_string(named)).await;
    text.map(|text| text.trim().to_owned()).map_err(|why| format!("{path}: {why}"))
}
