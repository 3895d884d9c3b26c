//! Browser users: their identity, login and logout, and the cookies involved.
//!
//! Invariants: on every request, a session is checked against the current users, and is valid only on a connection that
//! could have started it. A visitor who follows a link from another site has no caller.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use hyper::http::request::Parts;
use parking_lot::Mutex;

use crate::browsers::is_cross_site;
use crate::caller::{Caller, CallerRegistry};
use crate::logins::{Channel, LoginBasis, LoginCredentials, VerifiedLogin, WebAuthenticator};
use crate::oidc::{GrantedTokens, OidcClient, OidcProvider, ProviderGrant};
use crate::request::{ServedRequest, WebQuery, cookie, scheme};
use crate::response::WebError;
use crate::routes::encode_segment;
use crate::sessions::BrowserSessions;
use ottla_base::env::Env;
use ottla_config::PublicUrl;
use ottla_security::sasl::SaslMechanism;

/// How long a user may take to log in at the identity provider.
const OIDC_LOGIN_MAX_SECONDS: u32 = 600;
/// How long a refresh extends a session if the provider states no lifetime.
const ASSUMED_LIFETIME_MS: i64 = 300_000;

/// A request for a page. Its path does not include the site's prefix.
pub type SiteRequest = ServedRequest<Visitor>;

/// How a site is reached, and how its visitors log in.
pub struct SiteSettings {
    pub url: Option<PublicUrl>,
    pub session_lifetime: Duration,
    pub oidc: Option<OidcClient>,
}

/// State shared by the visitors of one port.
pub struct SiteAuthState {
    env: Env,
    logins: Arc<WebAuthenticator>,
    callers: Arc<CallerRegistry>,
    url: Option<PublicUrl>,
    provider: Option<OidcProvider>,
    sessions: Mutex<BrowserSessions>,
    /// Included in each cookie's name, because browsers share cookies across all ports of a host.
    port: u16,
}

/// The sender of a request for a page.
pub struct Visitor {
    /// `None` until the visitor has logged in, if a login is required.
    pub caller: Option<Caller>,
    /// The prefix for the site's paths in links, ending in a slash. Without a public URL it is relative, so that a
    /// proxy may add any prefix.
    pub root: String,
    /// True if the visitor followed a link from another site, so that the browser withheld the session cookie.
    pub is_cross_site: bool,
    gate: Arc<SiteAuthState>,
    channel: Channel,
    peer: SocketAddr,
    /// Scheme, host and port, as the browser sees them.
    origin: String,
    /// The session id from the cookie, which may not belong to a valid session.
    session: Option<String>,
    has_session: bool,
}

/// The login methods that a visitor can use on this connection. A client certificate needs no login page.
#[derive(Clone, Copy, Debug)]
pub struct WebLoginMethods {
    pub by_password: bool,
    pub by_provider: bool,
    pub by_token: bool,
}

impl SiteAuthState {
    pub(crate) fn new(
        env: &Env,
        logins: &Arc<WebAuthenticator>,
        callers: &Arc<CallerRegistry>,
        settings: SiteSettings,
        port: u16,
    ) -> Result<SiteAuthState, String> {
        let provider = settings.oidc.map(|client| OidcProvider::new(env, client, logins.token_rules().as_deref()));
        Ok(SiteAuthState {
            env: env.clone(),
            logins: Arc::clone(logins),
            callers: Arc::clone(callers),
            url: settings.url,
            provider: provider.transpose()?,
            sessions: Mutex::new(BrowserSessions::new(settings.session_lifetime)),
            port,
        })
    }

    /// Identifies the visitor of a request. Only an invalid `Authorization` header is rejected.
    pub(crate) async fn admit(
        self: &Arc<Self>,
        head: &Parts,
        channel: &Channel,
        peer: SocketAddr,
    ) -> Result<Visitor, WebError> {
        let mut visitor = Visitor {
            caller: None,
            root: self.root(head.uri.path()),
            is_cross_site: is_cross_site(&head.method, &head.headers),
            gate: Arc::clone(self),
            channel: channel.clone(),
            peer,
            origin: self.origin(head, channel),
            session: None,
            has_session: false,
        };
        if visitor.is_cross_site {
            return Ok(visitor);
        }
        let authorization = head.headers.get("authorization").map(|value| value.as_bytes());
        // Check the session first, because a proxy with its own authentication may forward its `Authorization` header.
        visitor.session = cookie(&head.headers, &visitor.cookie_name("session")).map(str::to_owned);
        if let Some(id) = visitor.session.clone() {
            let gate = Arc::clone(self);
            let channel = channel.clone();
            let resume = move || Arc::clone(&gate).resume(id.clone(), channel.clone(), peer);
            if let Some(login) = resume().await {
                let check = move || Box::pin(resume().map(|login| login.is_some())) as _;
                visitor.caller = Some(self.callers.admit(login.principal, peer, Some(Arc::new(check))));
                visitor.has_session = true;
                return Ok(visitor);
            }
        }
        visitor.caller = match self.callers.authenticate(&self.logins, channel, peer, authorization).await {
            Err(refused) if authorization.is_some() => return Err(refused),
            caller => caller.ok(),
        };
        Ok(visitor)
    }

    /// The login of a session that is still valid. A token that is about to expire is refreshed first.
    async fn resume(self: Arc<Self>, id: String, channel: Channel, peer: SocketAddr) -> Option<VerifiedLogin> {
        let began = self.env.now();
        self.sessions.lock().login(&id, began)?;
        let due = self.sessions.lock().due(&id, self.env.wall_ms());
        if let Some(grant) = due {
            let gate = Arc::clone(&self);
            let id = id.clone();
            let channel = channel.clone();
            // Refresh in a separate task, because an abandoned request would otherwise lose the new refresh token.
            let refresh = self.env.spawn(async move {
                let mut granted = grant.lock().await;
                if granted.refreshed.is_none_or(|ended| ended < began) {
                    if let Err(why) = gate.refresh(&id, &mut granted, &channel, peer).await {
                        tracing::info!(%peer, "failed to renew console session: {why}");
                    }
                    granted.refreshed = Some(gate.env.now());
                }
            });
            refresh.await.ok()?;
        }
        let login = self.sessions.lock().login(&id, self.env.now());
        login.filter(|login| self.logins.holds(login, &channel))
    }

    /// Refreshes a session's tokens. After a failure the session keeps its refresh token, and the next request tries
    /// again.
    async fn refresh(
        &self,
        id: &str,
        granted: &mut GrantedTokens,
        channel: &Channel,
        peer: SocketAddr,
    ) -> Result<(), String> {
        let Some((provider, token)) = self.provider.as_ref().zip(granted.refresh_token.as_ref()) else { return Ok(()) };
        let issued = provider.refresh(token).await?;
        granted.update(&issued);
        let login = match provider.proof(&issued) {
            Some(proof) => {
                self.logins.verify_credentials(channel, peer, proof).await.map_err(|refused| refused.message)?
            }
            // A refresh need not return an ID token.
            None => {
                let lifetime_ms = issued.lifetime_ms().unwrap_or(ASSUMED_LIFETIME_MS);
                let basis = LoginBasis::Token { expires_ms: self.env.wall_ms().saturating_add(lifetime_ms) };
                VerifiedLogin {
                    basis,
                    ..self.sessions.lock().login(id, self.env.now()).ok_or("the session has ended")?
                }
            }
        };
        self.sessions.lock().renew(id, login);
        Ok(())
    }

    /// The number of segments in the public prefix, if the proxy has left it in `path`; otherwise 0.
    pub(crate) fn prefix_segments(&self, path: &str) -> usize {
        let prefix = self.prefix();
        let has_prefix = path.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        if has_prefix { prefix.matches('/').count() } else { 0 }
    }

    fn prefix(&self) -> &str {
        self.url.as_ref().map_or("", |url| &url.prefix)
    }

    fn root(&self, path: &str) -> String {
        match (&self.url, path.matches('/').count()) {
            (Some(url), _) if !url.prefix.is_empty() => format!("{}/", url.prefix),
            (_, 0 | 1) => "./".into(),
            (_, slashes) => "../".repeat(slashes - 1),
        }
    }

    fn origin(&self, head: &Parts, channel: &Channel) -> String {
        let host = head.headers.get("host").and_then(|host| host.to_str().ok()).unwrap_or_default();
        let direct = || format!("{}://{host}", scheme(&head.headers, channel.is_encrypted));
        self.url.as_ref().map_or_else(direct, |url| url.origin.clone())
    }
}

impl Visitor {
    pub fn login_methods(&self) -> WebLoginMethods {
        let offered_mechanisms = self.gate.logins.offered_mechanisms(&self.channel);
        let by_token = offered_mechanisms.iter().any(|one| one.token_rules.is_some());
        let by_password = offered_mechanisms
            .iter()
            .any(|one| matches!(one.mechanism, SaslMechanism::Plain | SaslMechanism::Scram(_)));
        WebLoginMethods { by_password, by_token, by_provider: by_token && self.gate.provider.is_some() }
    }

    /// True if there is a session to end.
    pub fn has_session(&self) -> bool {
        self.has_session
    }

    /// Starts a session, and returns its `Set-Cookie` header.
    pub async fn log_in(&self, user: &str, password: &str) -> Result<String, WebError> {
        Ok(self.begin(self.verify_credentials(LoginCredentials::Password { user, password }).await?, None))
    }

    /// Like [`Visitor::log_in`], but with a token. The session lasts until the token expires.
    pub async fn log_in_by_token(&self, token: &str) -> Result<String, WebError> {
        Ok(self.begin(self.verify_credentials(LoginCredentials::Token(token)).await?, None))
    }

    /// The identity provider's login page, and a `Set-Cookie` header that binds the provider's response to this
    /// browser. `next` is returned later by [`Visitor::finish_oidc_login`].
    pub async fn start_oidc_login(&self, next: &str) -> Result<(String, String), WebError> {
        let state = self.random_secret();
        let verifier = self.random_secret();
        let url = self.provider()?.login_url(&self.redirect_uri(), &state, &verifier).await.map_err(unreachable)?;
        // The redirect back starts on the provider's site, so the browser would not send a `SameSite=Strict` cookie.
        let kept = format!("{state}.{verifier}.{}; Max-Age={OIDC_LOGIN_MAX_SECONDS}", encode_segment(next));
        Ok((url, self.cookie_for("login", &kept, "Lax")))
    }

    /// Starts a session from the provider's response. Returns its `Set-Cookie` header, and `next`.
    pub async fn finish_oidc_login(request: &SiteRequest) -> Result<(String, String), WebError> {
        let visitor = &request.caller;
        let query = &request.query;
        let kept: Vec<_> = request.cookie(&visitor.cookie_name("login")).unwrap_or_default().splitn(3, '.').collect();
        let (verifier, next) = match kept[..] {
            [state, verifier, next] if query.get("state") == Some(state) => (verifier, next),
            _ => return Err(WebError::new(400, "This login has expired or was started in another browser")),
        };
        let Some(code) = query.get("code") else {
            let why = query.get("error_description").or(query.get("error")).unwrap_or("no authorization code");
            return Err(WebError::new(401, format!("The identity provider rejected the login: {why}")));
        };
        let issued = visitor.provider()?.redeem(code, &visitor.redirect_uri(), verifier).await.map_err(unreachable)?;
        let refused = "The broker rejected the identity provider's token. See the broker log for details";
        let opaque = "The identity provider returned no ID token: add openid to ottla.console.oidc.scope";
        let proof = visitor.provider()?.proof(&issued).ok_or_else(|| WebError::new(401, opaque))?;
        let login = visitor.verify_credentials(proof).await.map_err(|_| WebError::new(401, refused))?;
        let mut granted = GrantedTokens::default();
        granted.update(&issued);
        let next = WebQuery::parse(&format!("next={next}")).get("next").unwrap_or_default().to_owned();
        Ok((visitor.begin(login, Some(Arc::new(granted.into()))), next))
    }

    /// Ends the session. Returns a `Set-Cookie` header that removes the cookie, and the identity provider's logout
    /// page.
    pub async fn log_out(&self) -> (String, Option<String>) {
        let grant = self.session.as_ref().and_then(|id| self.gate.sessions.lock().end(id));
        let page = match self.gate.provider.as_ref().zip(grant) {
            Some((provider, grant)) => provider.logout_url(&*grant.lock().await, &self.redirect_uri()),
            None => None,
        };
        (self.set_cookie("session", ""), page)
    }

    /// The name under which the browser sends a cookie of this site.
    pub fn cookie_name(&self, name: &str) -> String {
        format!("ottla_{name}_{}", self.gate.port)
    }

    /// A `Set-Cookie` header for a cookie that scripts cannot read and cross-site requests do not carry. `value` must
    /// be percent-encoded; an empty value removes the cookie.
    pub fn set_cookie(&self, name: &str, value: &str) -> String {
        self.cookie_for(name, if value.is_empty() { "; Max-Age=0" } else { value }, "Strict")
    }

    fn cookie_for(&self, name: &str, value: &str, same_site: &str) -> String {
        let name = self.cookie_name(name);
        let prefix = self.gate.prefix();
        let path = if prefix.is_empty() { "/" } else { prefix };
        let secure = if self.origin.starts_with("https:") { "; Secure" } else { "" };
        format!("{name}={value}; Path={path}; HttpOnly; SameSite={same_site}{secure}")
    }

    async fn verify_credentials(&self, proof: LoginCredentials<'_>) -> Result<VerifiedLogin, WebError> {
        self.gate.logins.verify_credentials(&self.channel, self.peer, proof).await
    }

    fn begin(&self, login: VerifiedLogin, grant: Option<ProviderGrant>) -> String {
        tracing::info!(principal = ?login.principal.to_string(), peer = %self.peer, "logged in to the console");
        let id = self.random_secret();
        let mut sessions = self.gate.sessions.lock();
        self.session.iter().for_each(|earlier| drop(sessions.end(earlier)));
        sessions.begin(&id, login, grant, self.gate.env.now());
        self.set_cookie("session", &id)
    }

    fn provider(&self) -> Result<&OidcProvider, WebError> {
        let none = || WebError::new(404, "OIDC login is disabled: ottla.console.oidc.client.id is not set");
        self.gate.provider.as_ref().ok_or_else(none)
    }

    fn redirect_uri(&self) -> String {
        format!("{}{}/oidc", self.origin, self.gate.prefix())
    }

    fn random_secret(&self) -> String {
        self.gate.env.random_text() + &self.gate.env.random_text()
    }
}

/// Logs the reason and returns a generic error, because the visitor has not logged in.
fn unreachable(why: String) -> WebError {
    tracing::warn!("console OIDC login failed: {why}");
    WebError::new(502, "The request to the identity provider failed. See the broker log for details")
}
