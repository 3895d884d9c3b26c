//! Authenticates HTTP requests with the mechanisms of the Kafka listeners: Basic for PLAIN and SCRAM, Bearer for
//! OAUTHBEARER, or a client certificate.
//!
//! Invariants: credentials are accepted only on a connection that meets their listener's requirements for TLS and a
//! client certificate. There is no anonymous access if any of the listeners requires authentication. Every request is
//! checked against the current users.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::response::WebError;
use ottla_api::{Services, has_user};
use ottla_base::ids::WallMillis;
use ottla_broker::principal::Principal;
use ottla_config::SslClientAuth;
use ottla_security::Secret;
use ottla_security::bearer::{TokenRules, validate_id_token};
use ottla_security::listeners::EnabledMechanism;
use ottla_security::sasl::{SaslMechanism, WRONG_CREDENTIALS};
use ottla_security::scram::{PasswordClaim, ScramCredential, ScramMechanism};
use ottla_security::tls::TlsServer;

const KEY: &str = "ottla.http.login.listeners";
/// The maximum number of verified passwords that are cached.
const VERIFIED_CACHE_MAX: usize = 4096;
const USER_BYTES_MAX: usize = 1024;

/// The TLS state of a connection.
#[derive(Clone, Default, Debug)]
pub(crate) struct Channel {
    pub is_encrypted: bool,
    /// The user named by the client certificate.
    pub certified: Option<String>,
}

/// A successful authentication, and the credential that keeps it valid.
#[derive(Clone)]
pub(crate) struct VerifiedLogin {
    pub principal: Principal,
    pub basis: LoginBasis,
}

#[derive(Clone)]
pub(crate) enum LoginBasis {
    /// The password in the settings of a listener, which may change while the broker runs.
    Plain(Secret),
    Scram(ScramMechanism, ScramCredential),
    Token {
        expires_ms: WallMillis,
    },
}

/// The credentials that a client presents.
#[derive(Clone, Copy)]
pub(crate) enum LoginCredentials<'a> {
    /// The value of the `Authorization` header.
    Header(&'a [u8]),
    Password {
        user: &'a str,
        password: &'a str,
    },
    Token(&'a str),
    /// An ID token that the provider issued to the console. Its audience is the console's client id.
    IdToken {
        token: &'a str,
        client_id: &'a str,
    },
}

impl VerifiedLogin {
    /// True if this mechanism accepts this kind of authentication.
    fn fits(&self, offered_mechanisms: &EnabledMechanism) -> bool {
        match &self.basis {
            LoginBasis::Plain(password) => offered_mechanisms.plain_users.get(&*self.principal.name) == Some(password),
            LoginBasis::Scram(scram, _) => offered_mechanisms.mechanism == SaslMechanism::Scram(*scram),
            LoginBasis::Token { .. } => offered_mechanisms.token_rules.is_some(),
        }
    }
}

impl LoginCredentials<'_> {
    /// The user name that accompanies a password.
    fn user(self) -> Option<String> {
        match self {
            LoginCredentials::Header(header) => {
                Some(decode_basic_auth(std::str::from_utf8(header).ok()?.split_once(' ')?.1.trim())?.0)
            }
            LoginCredentials::Password { user, .. } => Some(user.to_owned()),
            LoginCredentials::Token(_) | LoginCredentials::IdToken { .. } => None,
        }
    }
}

/// A Kafka listener whose authentication settings the HTTP port uses.
struct AuthSourceListener {
    name: String,
    tls: Option<Arc<TlsServer>>,
    certificates: SslClientAuth,
    has_sasl: bool,
}

/// The authentication state of one port.
pub(crate) struct WebAuthenticator {
    services: Arc<Services>,
    /// The first listener with TLS provides the port's certificate and trust store.
    listeners: Vec<AuthSourceListener>,
    allows_unsigned_jwt: bool,
    /// Fingerprints of verified SCRAM passwords, cached because deriving a key takes milliseconds.
    verified_passwords: Mutex<BTreeSet<Vec<u8>>>,
    /// Only one key is derived at a time, so that wrong passwords use at most one core.
    key_derivation: Arc<Semaphore>,
}

impl AuthSourceListener {
    /// Whether authentication also requires TLS, and whether it also requires a client certificate.
    fn tls_requirements(&self) -> (bool, bool) {
        (self.needs_login() && self.tls.is_some(), self.has_sasl && self.certificates == SslClientAuth::Required)
    }

    fn needs_login(&self) -> bool {
        self.has_sasl || self.certificates == SslClientAuth::Required
    }
}

impl WebAuthenticator {
    /// Selects the listeners whose authentication settings apply. The error is a message for the operator.
    pub(crate) fn new(services: &Arc<Services>) -> Result<WebAuthenticator, String> {
        let config = services.config.load();
        let security = &services.logins.settings;
        let named: Vec<_> = config.broker().ottla_http_login_listeners.iter().map(|name| name.to_uppercase()).collect();
        let of_clients = || config.listeners().iter().filter(|listener| !listener.controller);
        if let Some(name) = named.iter().find(|name| !of_clients().any(|listener| listener.name == **name)) {
            return Err(format!("{KEY}: {name} is not a client listener on this node"));
        }
        let chosen = of_clients().filter(|listener| named.is_empty() || named.contains(&listener.name));
        let lending = chosen.map(|listener| {
            let tls = security.listeners.get(&listener.name).and_then(|of| of.tls.clone());
            let certificates = tls.as_ref().map_or(SslClientAuth::None, |tls| tls.client_certificates());
            AuthSourceListener {
                name: listener.name.clone(),
                tls,
                certificates,
                has_sasl: listener.protocol.has_sasl(),
            }
        });
        let mut listeners: Vec<_> = lending.collect();
        if listeners.iter().any(AuthSourceListener::needs_login) {
            listeners.retain(|one| one.has_sasl || one.certificates != SslClientAuth::None);
        }
        // The inter-broker listener is often hidden from the network, and has weaker requirements than the client
        // listeners.
        let between_brokers = config.inter_broker_listener();
        let of_others =
            listeners.iter().filter(|one| one.name != between_brokers).map(AuthSourceListener::tls_requirements).min();
        listeners.retain(|one| !named.is_empty() || of_others.is_none_or(|least| one.tls_requirements() >= least));
        // The inter-broker listener's certificate is rarely the one that clients trust.
        listeners.sort_by_key(|one| (one.name == between_brokers, one.certificates == SslClientAuth::None));
        let is_unsigned = |one: &EnabledMechanism| one.token_rules.as_ref().is_some_and(|rules| rules.keys.is_none());
        let believes =
            |one: &AuthSourceListener| security.mechanisms(&one.name).is_some_and(|all| all.iter().any(is_unsigned));
        // A listener that accepts unsigned tokens may be hidden from the network, and lets anyone impersonate any user.
        let allows_unsigned_jwt = !named.is_empty() || listeners.iter().all(believes);
        let verified_passwords = Mutex::default();
        let key_derivation = Arc::new(Semaphore::new(1));
        Ok(WebAuthenticator {
            services: Arc::clone(services),
            listeners,
            allows_unsigned_jwt,
            verified_passwords,
            key_derivation,
        })
    }

    pub(crate) fn needs_login(&self) -> bool {
        self.listeners.iter().any(AuthSourceListener::needs_login)
    }

    /// True if any of the listeners does not use TLS.
    pub(crate) fn allows_plaintext(&self) -> bool {
        self.listeners.iter().any(|listener| listener.tls.is_none())
    }

    /// The port's TLS configuration.
    pub(crate) fn tls(&self) -> Option<&Arc<TlsServer>> {
        self.listeners.iter().find_map(|listener| listener.tls.as_ref())
    }

    /// True if a connection may authenticate with a password or a token.
    pub(crate) fn accepts_credentials(&self, channel: &Channel) -> bool {
        self.eligible_listeners(channel).any(|listener| listener.has_sasl)
    }

    /// The principal of a request without credentials.
    pub(crate) fn principal_of(&self, channel: &Channel) -> Result<Principal, WebError> {
        let (with_sasl, without): (Vec<_>, Vec<_>) =
            self.eligible_listeners(channel).partition(|listener| listener.has_sasl);
        match &channel.certified {
            Some(user) if without.iter().any(|listener| self.provides_tls(listener)) => Ok(Principal::user(user)),
            _ if !self.needs_login() => Ok(Principal::anonymous()),
            _ if with_sasl.is_empty() => Err(WebError::new(40101, "Unauthorized: a client certificate is required")),
            _ => Err(WebError::new(40101, "Unauthorized: send Kafka credentials with Basic or Bearer auth")),
        }
    }

    /// Verifies a password or a token. A rejection is returned after a delay.
    pub(crate) async fn verify_credentials(
        &self,
        channel: &Channel,
        peer: SocketAddr,
        proof: LoginCredentials<'_>,
    ) -> Result<VerifiedLogin, WebError> {
        let offered_mechanisms = self.offered_mechanisms(channel);
        let verified_passwords = match proof {
            LoginCredentials::Header(header) => self.verify_header(&offered_mechanisms, header).await,
            LoginCredentials::Password { user, password } => {
                self.by_password(&offered_mechanisms, user, password).await
            }
            LoginCredentials::Token(token) => self.by_token(&offered_mechanisms, token, None),
            LoginCredentials::IdToken { token, client_id } => {
                self.by_token(&offered_mechanisms, token, Some(client_id))
            }
        };
        let listener =
            self.eligible_listeners(channel).find(|listener| listener.has_sasl).map(|listener| &*listener.name);
        match verified_passwords {
            Ok(login) => Ok(login),
            Err(why) => {
                self.services.note_failed_web_login(peer.ip(), &offered_mechanisms, proof.user().as_deref(), &why);
                Err(self.refuse(listener, peer, &why).await)
            }
        }
    }

    /// True unless the user's credential has changed, the token has expired, or this connection does not accept this
    /// kind of authentication.
    pub(crate) fn holds(&self, login: &VerifiedLogin, channel: &Channel) -> bool {
        let is_current = match &login.basis {
            LoginBasis::Plain(_) => true,
            LoginBasis::Scram(mechanism, credential) => {
                let image = self.services.metadata.image();
                image.scram_credentials.get(&login.principal.name, *mechanism) == Some(credential)
            }
            LoginBasis::Token { expires_ms } => self.services.env.wall_ms() < *expires_ms,
        };
        is_current && self.offered_mechanisms(channel).iter().any(|offered_mechanisms| login.fits(offered_mechanisms))
    }

    /// The mechanisms that a connection may use.
    pub(crate) fn offered_mechanisms(&self, channel: &Channel) -> Vec<EnabledMechanism> {
        self.mechanisms_of(self.eligible_listeners(channel))
    }

    /// The validation rules of the first listener that verifies signed tokens.
    pub(crate) fn token_rules(&self) -> Option<Arc<TokenRules>> {
        let rules = self.mechanisms_of(self.listeners.iter()).into_iter().filter_map(|one| one.token_rules);
        rules.into_iter().find(|rules| rules.keys.is_some())
    }

    fn mechanisms_of<'a>(&self, listeners: impl Iterator<Item = &'a AuthSourceListener>) -> Vec<EnabledMechanism> {
        let with_sasl = listeners.filter(|listener| listener.has_sasl);
        let offered_mechanisms =
            with_sasl.filter_map(|listener| self.services.logins.settings.mechanisms(&listener.name));
        offered_mechanisms.flat_map(|mechanisms| mechanisms.to_vec()).collect()
    }

    /// The listeners whose requirements a connection meets.
    fn eligible_listeners(&self, channel: &Channel) -> impl Iterator<Item = &AuthSourceListener> {
        self.listeners.iter().filter(move |listener| {
            let has_certificate = channel.certified.is_some() && self.provides_tls(listener);
            (listener.tls.is_none() || channel.is_encrypted)
                && (listener.certificates != SslClientAuth::Required || has_certificate)
        })
    }

    fn provides_tls(&self, listener: &AuthSourceListener) -> bool {
        listener.tls.as_ref().zip(self.tls()).is_some_and(|(its, used)| Arc::ptr_eq(its, used))
    }

    /// Authenticates with an `Authorization` header. The error is for the log, as are those of the next two methods.
    async fn verify_header(
        &self,
        offered_mechanisms: &[EnabledMechanism],
        header: &[u8],
    ) -> Result<VerifiedLogin, String> {
        let header = std::str::from_utf8(header).unwrap_or_default();
        match header.split_once(' ').map(|(scheme, proof)| (scheme.to_ascii_lowercase(), proof.trim())) {
            Some((scheme, proof)) if scheme == "basic" => {
                let (user, password) =
                    decode_basic_auth(proof).ok_or("Basic credentials must be base64-encoded user:password")?;
                self.by_password(offered_mechanisms, &user, &password).await
            }
            Some((scheme, token)) if scheme == "bearer" => self.by_token(offered_mechanisms, token, None),
            _ => Err("unsupported Authorization scheme: expected Basic or Bearer".into()),
        }
    }

    fn by_token(
        &self,
        offered_mechanisms: &[EnabledMechanism],
        token: &str,
        audience: Option<&str>,
    ) -> Result<VerifiedLogin, String> {
        let rules = offered_mechanisms.iter().filter_map(|mechanism| mechanism.token_rules.as_ref());
        let rules = rules.filter(|rules| rules.keys.is_some() || self.allows_unsigned_jwt);
        let now_ms = self.services.env.wall_ms();
        let holders = rules.map(|rules| match audience {
            Some(id) => validate_id_token(rules, token, id, now_ms).map_err(String::from),
            None => rules.holder(token, now_ms),
        });
        let holder = holders
            .reduce(Result::or)
            .ok_or_else(|| format!("bearer tokens require OAUTHBEARER on a listener in {KEY}"))??;
        let basis = LoginBasis::Token { expires_ms: holder.expires_ms };
        Ok(VerifiedLogin { principal: Principal::of_token(&holder), basis })
    }

    async fn by_password(
        &self,
        offered_mechanisms: &[EnabledMechanism],
        user: &str,
        password: &str,
    ) -> Result<VerifiedLogin, String> {
        if user.len() > USER_BYTES_MAX {
            return Err(format!("the username is too long ({} bytes)", user.len()));
        }
        let basis = match offered_mechanisms.iter().find(|one| one.has_plain_user(user, password)) {
            Some(plain) => plain.plain_users.get(user).cloned().map(LoginBasis::Plain),
            None => self.verify_scram(offered_mechanisms, user, password).await,
        };
        // An unknown name may be a password that was typed into the wrong field.
        let who = || {
            if has_user(&self.services, offered_mechanisms, user) {
                format!("{user:?}")
            } else {
                "an unknown user".into()
            }
        };
        let basis = basis.ok_or_else(|| format!("{WRONG_CREDENTIALS} for {}", who()))?;
        Ok(VerifiedLogin { principal: Principal::user(user), basis })
    }

    async fn verify_scram(
        &self,
        offered_mechanisms: &[EnabledMechanism],
        user: &str,
        password: &str,
    ) -> Option<LoginBasis> {
        let image = self.services.metadata.image();
        let key = &self.services.logins.fake_salt_key;
        let is_offered =
            |scram: &ScramMechanism| offered_mechanisms.iter().any(|one| one.mechanism == SaslMechanism::Scram(*scram));
        let claims = [ScramMechanism::Sha256, ScramMechanism::Sha512].into_iter().filter(is_offered).map(|scram| {
            let credential = image.scram_credentials.get(user, scram).cloned();
            let basis = credential.clone().map(|credential| LoginBasis::Scram(scram, credential));
            (PasswordClaim::new(scram, (user, password), credential, key), basis)
        });
        let claims: Vec<_> = claims.collect();
        let known = || {
            let verified_passwords = self.verified_passwords.lock();
            claims
                .iter()
                .find(|(claim, _)| verified_passwords.contains(&claim.fingerprint))
                .and_then(|(_, basis)| basis.clone())
        };
        if claims.is_empty() || known().is_some() {
            return known();
        }
        let turn = Arc::clone(&self.key_derivation).acquire_owned().await;
        if let Some(basis) = known() {
            return Some(basis);
        }
        // The blocking task holds the permit, even if the client has disconnected.
        let derive = move || (claims.into_iter().find(|(claim, _)| claim.is_right()), turn);
        let (right, _turn) = self.services.env.blocking(derive).await;
        let (right, basis) = right?;
        let mut verified_passwords = self.verified_passwords.lock();
        if verified_passwords.len() >= VERIFIED_CACHE_MAX {
            verified_passwords.pop_first();
        }
        verified_passwords.insert(right.fingerprint);
        basis
    }

    async fn refuse(&self, listener: Option<&str>, peer: SocketAddr, why: &str) -> WebError {
        let Services { env, config, logins, .. } = &*self.services;
        listener.inspect(|listener| logins.failures.note(listener));
        tracing::info!(%peer, "HTTP request rejected: authentication failed: {why}");
        let delay_ms = config.load().broker().connection_failed_authentication_delay_ms;
        env.sleep(Duration::from_millis(u64::try_from(delay_ms).unwrap_or(0))).await;
        WebError::new(40101, "Unauthorized: invalid credentials")
    }
}

/// Decodes the user name and password of Basic authentication. Some clients send them in Latin-1.
fn decode_basic_auth(proof: &str) -> Option<(String, String)> {
    let bytes = BASE64.decode(proof.trim_end_matches('=')).ok()?;
    let text =
        String::from_utf8(bytes).unwrap_or_else(|other| other.as_bytes().iter().map(|b| char::from(*b)).collect());
    text.split_once(':').map(|(user, password)| (user.to_owned(), password.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_ends_with_its_password_of_plain_or_with_its_mechanism() {
        let plain = |user: &str, password: &str| EnabledMechanism {
            mechanism: SaslMechanism::Plain,
            session_max: None,
            plain_users: Arc::new([(user.to_owned(), Secret(password.into()))].into()),
            token_rules: None,
        };
        let mut login =
            VerifiedLogin { principal: Principal::user("a"), basis: LoginBasis::Plain(Secret("old".into())) };
        let offered_mechanisms = [plain("a", "old"), plain("a", "new"), plain("b", "old")];
        assert_eq!(offered_mechanisms.each_ref().map(|one| login.fits(one)), [true, false, false]);
        login.basis = LoginBasis::Token { expires_ms: i64::MAX };
        assert!(!login.fits(&offered_mechanisms[0]));
    }
}
