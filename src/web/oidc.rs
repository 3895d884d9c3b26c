//! The console's OIDC client: the authorization code flow with PKCE (RFC 6749, RFC 7636).
//!
//! Invariants: the identity provider is the one whose tokens a Kafka listener accepts, and it is trusted in the same
//! way. This file trusts nothing in a token; that listener's rules validate it.

use std::sync::Arc;

use parking_lot::Mutex;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use crate::logins::LoginCredentials;
use ottla_base::env::Env;
use ottla_peer::web::{self, WebRequest};
use ottla_security::Secret;
use ottla_security::bearer::{TokenRules, code_challenge};
use ottla_security::identity_provider::form_encoded;
use ottla_security::web_access::{WebAccess, basic_login};

/// The initial delay and the total time for retrying a token refresh.
const REFRESH_RETRY_MS: (i64, i64) = (100, 1000);

/// The console's client registration at the provider.
pub struct OidcClient {
    pub id: String,
    /// `None` for a public client.
    pub secret: Option<Secret>,
    pub scope: String,
    /// True if the ID token identifies the user even when the access token is a JWT.
    pub prefers_id_token: bool,
}

/// A session's tokens from the provider. Locked during a refresh, because a provider may treat a second use of a
/// refresh token as theft.
pub(crate) type ProviderGrant = Arc<tokio::sync::Mutex<GrantedTokens>>;

#[derive(Default)]
pub(crate) struct GrantedTokens {
    pub refresh_token: Option<Secret>,
    /// Identifies the session to the provider at logout.
    pub id_token: Option<Secret>,
    /// When the last refresh ended, with or without success.
    pub refreshed: Option<Instant>,
}

pub(crate) struct OidcProvider {
    env: Env,
    client: OidcClient,
    issuer: String,
    access: WebAccess,
    /// Discovered at the first login.
    endpoints: Mutex<Option<OidcEndpoints>>,
}

#[derive(Clone, Deserialize)]
struct OidcEndpoints {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    end_session_endpoint: Option<String>,
}

/// The tokens that the provider issues for an authorization code or a refresh token.
#[derive(Deserialize)]
pub(crate) struct IssuedTokens {
    access_token: String,
    refresh_token: Option<String>,
    id_token: Option<String>,
    /// Seconds; some providers send a string.
    #[serde(default)]
    expires_in: serde_json::Value,
}

impl IssuedTokens {
    /// The lifetime of the access token, if the provider states it.
    pub(crate) fn lifetime_ms(&self) -> Option<i64> {
        let seconds = self.expires_in.as_i64().or_else(|| self.expires_in.as_str()?.parse().ok())?;
        Some(seconds.saturating_mul(1000))
    }
}

impl GrantedTokens {
    /// Keeps the earlier tokens where the provider has sent no new ones.
    pub(crate) fn update(&mut self, issued: &IssuedTokens) {
        let secret = |token: &Option<String>| token.as_deref().map(|token| Secret(token.into()));
        self.refresh_token = secret(&issued.refresh_token).or(self.refresh_token.take());
        self.id_token = secret(&issued.id_token).or(self.id_token.take());
    }
}

impl OidcProvider {
    /// Creates the client for the provider of `rules`. The error is a message for the operator.
    pub(crate) fn new(env: &Env, client: OidcClient, rules: Option<&TokenRules>) -> Result<OidcProvider, String> {
        const KEY: &str = "ottla.console.oidc.client.id";
        let keys = rules.and_then(|rules| rules.keys.as_ref());
        let keys = keys.ok_or(format!("{KEY} requires a Kafka listener that validates signed tokens (OAUTHBEARER)"))?;
        let issuer = rules.and_then(|rules| rules.issuer.clone()).filter(|issuer| is_url(issuer));
        let issuer = issuer.ok_or(format!(
            "{KEY} requires sasl.oauthbearer.expected.issuer to be set to the identity provider's URL"
        ))?;
        // No retries: a user is waiting, and an authorization code can be used only once.
        let access = keys.access.clone().retrying(0, 0);
        Ok(OidcProvider { env: env.clone(), client, issuer, access, endpoints: Mutex::default() })
    }

    /// The provider's login page, which redirects the browser to `redirect` with `state` and an authorization code.
    pub(crate) async fn login_url(&self, redirect: &str, state: &str, verifier: &str) -> Result<String, String> {
        let page = self.endpoints().await?.authorization_endpoint;
        let query = form(&[
            ("response_type", "code"),
            ("client_id", &self.client.id),
            ("redirect_uri", redirect),
            ("scope", &self.client.scope),
            ("state", state),
            ("code_challenge", &code_challenge(verifier)),
            ("code_challenge_method", "S256"),
        ]);
        Ok(with_query(&page, &query))
    }

    /// The provider's logout page, which ends its own session and redirects the browser to `redirect`; `None` if it has
    /// none.
    pub(crate) fn logout_url(&self, granted: &GrantedTokens, redirect: &str) -> Option<String> {
        let page = self.endpoints.lock().as_ref()?.end_session_endpoint.clone()?;
        let hint = granted.id_token.as_ref().map(|token| String::from_utf8_lossy(&token.0));
        let mut fields = vec![("client_id", self.client.id.as_str()), ("post_logout_redirect_uri", redirect)];
        fields.extend(hint.as_deref().map(|token| ("id_token_hint", token)));
        Some(with_query(&page, &form(&fields)))
    }

    /// The token that identifies the user. `None` if that is the ID token and the provider did not send one.
    pub(crate) fn proof<'a>(&'a self, issued: &'a IssuedTokens) -> Option<LoginCredentials<'a>> {
        let is_opaque = issued.access_token.split('.').count() != 3;
        match is_opaque || self.client.prefers_id_token {
            true => Some(LoginCredentials::IdToken { token: issued.id_token.as_ref()?, client_id: &self.client.id }),
            false => Some(LoginCredentials::Token(&issued.access_token)),
        }
    }

    pub(crate) async fn redeem(&self, code: &str, redirect: &str, verifier: &str) -> Result<IssuedTokens, String> {
        let grant = ("grant_type", "authorization_code");
        let fields = [grant, ("code", code), ("redirect_uri", redirect), ("code_verifier", verifier)];
        self.tokens(&self.access, &fields).await
    }

    pub(crate) async fn refresh(&self, token: &Secret) -> Result<IssuedTokens, String> {
        let access = self.access.clone().retrying(REFRESH_RETRY_MS.0, REFRESH_RETRY_MS.1);
        let token = String::from_utf8_lossy(&token.0);
        self.tokens(&access, &[("grant_type", "refresh_token"), ("refresh_token", &token)]).await
    }

    async fn tokens(&self, access: &WebAccess, grant: &[(&str, &str)]) -> Result<IssuedTokens, String> {
        let url = self.endpoints().await?.token_endpoint;
        let id = &self.client.id;
        let authorization = self
            .client
            .secret
            .as_ref()
            .map(|secret| basic_login(&form_encoded(id), &form_encoded(&String::from_utf8_lossy(&secret.0))));
        let public = [("client_id", id.as_str())];
        let form = form(&[grant, if authorization.is_none() { &public } else { &[] }].concat());
        self.request_json(access, &WebRequest { url: &url, authorization: authorization.as_ref(), form: Some(&form) })
            .await
    }

    async fn endpoints(&self) -> Result<OidcEndpoints, String> {
        if let Some(known) = self.endpoints.lock().clone() {
            return Ok(known);
        }
        let url = format!("{}/.well-known/openid-configuration", self.issuer.trim_end_matches('/'));
        let mut found: OidcEndpoints =
            self.request_json(&self.access, &WebRequest { url: &url, ..WebRequest::default() }).await?;
        let is_as_safe = |url: &str| is_url(url) && (url.starts_with("https:") || self.issuer.starts_with("http:"));
        found.end_session_endpoint.take_if(|url| !is_as_safe(url));
        if found.issuer != self.issuer {
            return Err(format!("{url} returned an unexpected issuer: {:?}", found.issuer));
        } else if !is_as_safe(&found.authorization_endpoint) || !is_as_safe(&found.token_endpoint) {
            return Err(format!("{url} returned an endpoint that is not an https URL"));
        }
        Ok(self.endpoints.lock().insert(found).clone())
    }

    async fn request_json<T: DeserializeOwned>(
        &self,
        access: &WebAccess,
        request: &WebRequest<'_>,
    ) -> Result<T, String> {
        let body = web::send(&self.env, access, request).await.map_err(|why| format!("{}: {why}", request.url))?;
        // The parser's error message may quote a token.
        serde_json::from_slice(&body).map_err(|_| format!("{}: invalid OIDC response", request.url))
    }
}

fn is_url(text: &str) -> bool {
    text.starts_with("https://") || text.starts_with("http://")
}

fn with_query(page: &str, query: &str) -> String {
    format!("{page}{}{query}", if page.contains('?') { '&' } else { '?' })
}

fn form(fields: &[(&str, &str)]) -> String {
    fields.iter().map(|(name, value)| format!("{name}={}", form_encoded(value))).collect::<Vec<_>>().join("&")
}
