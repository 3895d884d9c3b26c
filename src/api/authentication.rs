//! SASL authentication: which requests a connection may send before it is authenticated, and how it re-authenticates
//! (KIP-43, KIP-152, KIP-368).
//!
//! ```text
//! greeting ──SaslHandshake──► exchange ──last token──► session ──SaslHandshake, if it has an end──► exchange
//!     └─ ApiVersions, once         └─ refused: the answer, then the connection closes
//! ```
//!
//! Invariants: before authentication only these requests are decoded, and anything else closes the connection. A
//! failure is reported after a delay. Re-authentication must use the same user and the same mechanism. Tokens are never
//! logged. A client that authenticates with a delegation token acts as the owner of that token (KIP-48).

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{
    ApiVersionsRequest, MetadataRequest, MetadataResponse, SaslAuthenticateRequest, SaslAuthenticateResponse,
    SaslHandshakeRequest, SaslHandshakeResponse,
};

use crate::context::{Connection, Context, Services};
use crate::dispatch::codec::{DispatchOutcome, decode, decode_in, encode, finish};
use crate::handlers::api_versions;
use crate::refusals::has_user;
use crate::reply::Reply;
pub use crate::sasl_session::{Admission, SaslSession};
use crate::sasl_session::{LoginExchange, MechanismExchange, SASL_HANDSHAKE, SaslLogin, SaslState};
use crate::table::{self, Admitted, admit};
use crate::translate::text;
use ottla_base::env::Env;
use ottla_base::error::ErrorCode;
use ottla_broker::diagnostics::refusals::NO_API;
use ottla_broker::diagnostics::remedies::clipped;
use ottla_broker::logins::failed_login_log_limit;
use ottla_broker::principal::Principal;
use ottla_security::kerberos::{GSSAPI, KerberosExchange, KerberosStep};
use ottla_security::listeners::{EnabledMechanism, kerberos_acceptor, kerberos_exchange};
use ottla_security::sasl::{SaslExchange, SaslInput, SaslMechanism, SaslStep};
use ottla_security::scram::ScramUser;
use ottla_wire::reply::Body;
use ottla_wire::reply::{Response, ResponseContext};
use ottla_wire::{header, refusal};

const METADATA: i16 = 3;
/// The length limit for a rejection reason, which may quote client input.
const REASON_BYTES_MAX: usize = 1000;
const SASL_AUTHENTICATE: i16 = 36;
/// The first bytes of a GSS-API token: its tag and its length form. Like Kafka 4, Ottla requires a handshake before the
/// token.
const GSS_TOKEN_START: &[u8] = b"\x60\x82";

/// Handles a frame that is part of SASL authentication.
pub async fn log_in(services: &Arc<Services>, connection: &Arc<Connection>, frame: Bytes) -> DispatchOutcome {
    let (Some(session), Some(offered)) = (&connection.sasl, services.logins.settings.mechanisms(&connection.listener))
    else {
        return DispatchOutcome::Close;
    };
    let client =
        SaslAuthenticator { services, connection, session, offered, frame: frame.clone(), user: OnceLock::new() };
    match session.take() {
        SaslState::Greeting { knows_versions } => match header::api_key(&frame) {
            Some(table::API_VERSIONS) if !knows_versions => client.report_versions(frame).await,
            Some(SASL_HANDSHAKE) => client.handle_handshake(frame, None),
            _ if frame.starts_with(GSS_TOKEN_START) => {
                client.refuse("the client sent a Kerberos token without a SASL handshake; upgrade its Kafka library")
            }
            _ => client.refuse("expected a SASL handshake; the client may be configured for PLAINTEXT"),
        },
        SaslState::Session(login) => client.handle_handshake(frame, Some(login)),
        SaslState::Exchange(login) => client.exchange(frame, login).await,
        SaslState::Ended => DispatchOutcome::Close,
    }
}

/// A client that is authenticating.
struct SaslAuthenticator<'a> {
    services: &'a Arc<Services>,
    connection: &'a Arc<Connection>,
    session: &'a SaslSession,
    offered: Arc<[EnabledMechanism]>,
    frame: Bytes,
    /// The user name that the client sent, if that user exists.
    user: OnceLock<String>,
}

impl SaslAuthenticator<'_> {
    fn env(&self) -> &Env {
        &self.services.env
    }

    /// Closes the connection without a response.
    fn refuse(&self, why: &str) -> DispatchOutcome {
        let Connection { id, peer, listener, .. } = &**self.connection;
        self.services.logins.failures.note(listener);
        let why = &clipped(why, REASON_BYTES_MAX);
        if let Some(left_out) = failed_login_log_limit(&self.services.logins.failures).admit(self.env().now()) {
            tracing::info!(connection = id, %peer, left_out, "connection closed: authentication failed: {why}");
        }
        // Bytes that do not parse as a request may be a raw SASL token.
        let (client_id, api) = match admit(&self.frame, self.connection.controller) {
            Ok(Admitted::Call { api, request, .. }) => (request.client_id, api.name),
            _ => (Arc::default(), NO_API),
        };
        let key = self.connection.refusal(&client_id, api, ErrorCode::SaslAuthenticationFailed.name());
        self.services.record_failed_login(key, self.user.get().map(String::as_str), why);
        DispatchOutcome::Close
    }

    /// Records the user named in a PLAIN message or in the first SCRAM message, if that user exists.
    fn record_user(&self, login: &mut LoginExchange, token: &[u8]) {
        let MechanismExchange::Base(_, offered) = &login.exchange else { return };
        let text = std::str::from_utf8(token).unwrap_or_default();
        let named = match offered.mechanism {
            SaslMechanism::Plain => text.split('\0').nth(1),
            SaslMechanism::Scram(_) => text.split(',').nth(2).and_then(|field| field.strip_prefix("n=")),
            SaslMechanism::OAuthBearer => None,
        };
        let known = named.filter(|name| has_user(self.services, std::slice::from_ref(offered), name));
        login.user = login.user.take().or(known.map(str::to_owned));
        if let Some(user) = &login.user {
            self.user.get_or_init(|| user.clone());
        }
    }

    /// Responds after a delay and closes the connection, so that a client cannot try passwords quickly.
    fn respond_and_close(&self, why: &str, response: Option<Response>) -> DispatchOutcome {
        self.refuse(why);
        let delay_ms = self.services.config.load().broker().connection_failed_authentication_delay_ms;
        let env = self.env().clone();
        let delay = Duration::from_millis(u64::try_from(delay_ms).unwrap_or(0));
        DispatchOutcome::Last(Box::pin(async move {
            env.sleep(delay).await;
            response
        }))
    }

    fn context(&self, admitted: Result<Admitted, String>, frame: &Bytes) -> Result<(Context, Bytes), DispatchOutcome> {
        match admitted {
            Err(why) => Err(self.refuse(&why)),
            Ok(Admitted::AdminRequest { .. }) => Err(self.refuse("unexpected admin request during SASL handshake")),
            Ok(Admitted::UnknownApiVersions { correlation_id }) => {
                self.session.put(SaslState::Greeting { knows_versions: false });
                Err(api_versions::reject_unknown_version(correlation_id))
            }
            Ok(Admitted::Call { request, body, .. }) => {
                let services = Arc::clone(self.services);
                let connection = Arc::clone(self.connection);
                let received = services.env.now();
                Ok((Context::new(services, connection, request, frame.len(), received), body))
            }
        }
    }

    /// Responds to ApiVersions. After an error, the client may send the request again.
    async fn report_versions(&self, frame: Bytes) -> DispatchOutcome {
        let (ctx, body) = match self.context(admit(&frame, self.connection.controller), &frame) {
            Ok(admitted) => admitted,
            Err(outcome) => return outcome,
        };
        let Some(request) = decode::<ApiVersionsRequest>(&ctx, body) else { return DispatchOutcome::Close };
        let reply = api_versions::handle(&ctx, request).await;
        let knows_versions = matches!(&reply, Reply::Now(response) if response.error_code == 0);
        self.session.put(SaslState::Greeting { knows_versions });
        finish(ctx, reply)
    }

    /// Handles SaslHandshake, which starts authentication with the mechanism that the client chose.
    fn handle_handshake(&self, frame: Bytes, renews: Option<SaslLogin>) -> DispatchOutcome {
        let (ctx, body) = match self.context(admit(&frame, self.connection.controller), &frame) {
            Ok(admitted) => admitted,
            Err(outcome) => return outcome,
        };
        let Some(request) = decode::<SaslHandshakeRequest>(&ctx, body) else { return DispatchOutcome::Close };
        let settings = &self.services.logins.settings;
        let kerberos = kerberos_acceptor(settings, &self.connection.listener);
        let mut names = Vec::from_iter(self.offered.iter().map(|offered| text(offered.mechanism.name())));
        if let Some(acceptor) = &kerberos {
            names.insert(acceptor.position.min(names.len()), text(GSSAPI));
        }
        let response = SaslHandshakeResponse::default().with_mechanisms(names);
        let to = ResponseContext::from(&ctx.request);
        let wanted = request.mechanism.as_str();
        let (mechanism, session_max, exchange) =
            match (self.offered.iter().find(|it| it.mechanism.name() == wanted), kerberos) {
                (Some(chosen), _) => (chosen.mechanism.name(), chosen.session_max, self.base_exchange(chosen)),
                (None, Some(acceptor)) if wanted == GSSAPI => {
                    let exchange = kerberos_exchange(settings, Arc::clone(&acceptor), self.env().random_u64());
                    (GSSAPI, acceptor.session_max, MechanismExchange::Kerberos(exchange))
                }
                (None, _) => {
                    let response = response.with_error_code(ErrorCode::UnsupportedSaslMechanism.code());
                    return self
                        .respond_and_close(&format!("SASL mechanism {wanted:?} is not enabled"), encode(to, response));
                }
            };
        let in_requests = ctx.request.version >= 1;
        let login = LoginExchange { exchange, mechanism, session_max, in_requests, renews, user: None };
        self.session.put(SaslState::Exchange(Box::new(login)));
        encode(to, response).map_or(DispatchOutcome::Close, DispatchOutcome::Now)
    }

    fn base_exchange(&self, chosen: &EnabledMechanism) -> MechanismExchange {
        let input = SaslInput {
            plain_users: Arc::clone(&chosen.plain_users),
            token_rules: chosen.token_rules.clone(),
            nonce: self.env().random_text(),
            disguise: self.services.logins.fake_salt_key.clone(),
        };
        MechanismExchange::Base(SaslExchange::new(chosen.mechanism, input), chosen.clone())
    }

    /// Runs one step of a Kerberos exchange. Returns `None` for a replayed token, which closes the connection without
    /// an error so that a legitimate client retries.
    async fn kerberos_step(&self, exchange: &mut KerberosExchange, token: &[u8]) -> Option<SaslStep> {
        // The KDC starts using a new key immediately. An unreadable keytab is reported by the periodic reload.
        if let Some(acceptor) = exchange.with_stale_keytab(token, self.env().wall_ms()) {
            _ = self.env().blocking(move || acceptor.keytab.reload(&|path| std::fs::read(path))).await;
        }
        match exchange.receive(token, self.env().wall_ms()) {
            KerberosStep::Continue(response) => Some(SaslStep::Continue(response)),
            KerberosStep::Done(user) => {
                Some(SaslStep::Done { user, is_token: false, groups: Vec::new(), answer: Vec::new(), expires_ms: None })
            }
            KerberosStep::Rejected(why) => Some(SaslStep::Refused { why, told: None }),
            KerberosStep::Replayed(why) => {
                self.refuse(&format!("{why} ({GSSAPI})"));
                None
            }
        }
    }

    /// Processes one SASL token from the client.
    async fn exchange(&self, frame: Bytes, mut login: Box<LoginExchange>) -> DispatchOutcome {
        let mechanism = login.mechanism;
        let renews = login.renews.take();
        if renews.as_ref().is_some_and(|earlier| earlier.mechanism != mechanism) {
            return self.refuse("the client changed its SASL mechanism during re-authentication");
        }
        let (to, token) = match login.in_requests {
            false => (None, frame),
            true => match self.token(frame) {
                Ok((to, token)) => (Some(to), token),
                Err(outcome) => return outcome,
            },
        };
        self.record_user(&mut login, &token);
        let image = self.services.metadata.image();
        let now_ms = self.env().wall_ms();
        let delegated = |id: &str| image.delegation_tokens.get(id).filter(|token| !token.has_expired(now_ms));
        let step = match &mut login.exchange {
            MechanismExchange::Kerberos(exchange) => self.kerberos_step(exchange, &token).await,
            MechanismExchange::Base(exchange, offered) => Some(exchange.receive(&token, now_ms, |user: &ScramUser| {
                let SaslMechanism::Scram(scram) = offered.mechanism else { return None };
                match user.is_token {
                    true => delegated(&user.name)
                        .and_then(|_| self.services.logins.token_passwords.credential(&user.name, scram)),
                    false => image.scram_credentials.get(&user.name, scram).cloned(),
                }
            })),
        };
        let Some(step) = step else { return DispatchOutcome::Close };
        match step {
            SaslStep::Continue(response) => {
                login.renews = renews;
                self.session.put(SaslState::Exchange(login));
                self.respond(to, response, Duration::ZERO)
            }
            SaslStep::Done { user, is_token, groups, answer: response, expires_ms } => {
                let (principal, expires_ms) = match delegated(&user).filter(|_| is_token) {
                    Some(token) => (Principal::by_token(&token.owner), Some(token.expires_ms)),
                    None if is_token => {
                        return self.fail(
                            to,
                            "the delegation token no longer exists",
                            generic_error(mechanism, renews.is_some()),
                        );
                    }
                    None => (Principal::user(&user).in_groups(groups), expires_ms),
                };
                if renews.as_ref().is_some_and(|earlier| earlier.principal.to_string() != principal.to_string()) {
                    let told = "Cannot change principals during re-authentication";
                    return self.fail(to, "the client re-authenticated as a different user", told.into());
                }
                let left = expires_ms.map(|end| Duration::from_millis(u64::try_from(end - now_ms).unwrap_or(0)));
                let session_max = login.session_max.into_iter().chain(left).min();
                self.open(principal, mechanism, session_max, renews.is_some());
                // Without SaslAuthenticate, GSSAPI has no final token.
                let is_silent = to.is_none() && mechanism == GSSAPI;
                if is_silent {
                    DispatchOutcome::Silent
                } else {
                    self.respond(to, response, session_max.unwrap_or_default())
                }
            }
            SaslStep::Refused { why, told } => {
                let told = told.unwrap_or_else(|| generic_error(mechanism, renews.is_some()));
                self.fail(to, &format!("{why} ({mechanism})"), told)
            }
        }
    }

    /// Marks the client as authenticated until its session expires.
    fn open(&self, principal: Principal, mechanism: &'static str, session_max: Option<Duration>, renews: bool) {
        let Connection { id, peer, .. } = &**self.connection;
        tracing::debug!(connection = id, %peer, %principal, %mechanism, "authenticated");
        self.connection.authenticated(principal.clone());
        let began = self.env().now();
        let ends = session_max.map(|most| began + most);
        self.session.put(SaslState::Session(SaslLogin {
            principal,
            mechanism,
            renewed: renews.then_some(began),
            ends,
        }));
    }

    /// The token in a SaslAuthenticate request.
    fn token(&self, frame: Bytes) -> Result<(ResponseContext, Bytes), DispatchOutcome> {
        if header::api_key(&frame) != Some(SASL_AUTHENTICATE) {
            return Err(self.misplaced(&frame));
        }
        let (ctx, body) = self.context(admit(&frame, self.connection.controller), &frame)?;
        let request = decode::<SaslAuthenticateRequest>(&ctx, body).ok_or(DispatchOutcome::Close)?;
        Ok((ResponseContext::from(&ctx.request), request.auth_bytes))
    }

    /// Rejects a request that is not allowed during authentication, using the response format of its API.
    fn misplaced(&self, frame: &Bytes) -> DispatchOutcome {
        let (request, body) = match admit(frame, self.connection.controller) {
            Ok(Admitted::Call { request, body, .. }) => (ResponseContext::from(&request), body),
            Ok(Admitted::UnknownApiVersions { .. }) => {
                return self.refuse("unsupported version of the ApiVersions request during SASL handshake");
            }
            Ok(Admitted::AdminRequest { .. }) => return self.refuse("unexpected admin request during SASL handshake"),
            Err(why) => return self.refuse(&why),
        };
        let response = match request.api_key {
            METADATA => decode_in::<MetadataRequest>(METADATA, request.version, body)
                .ok()
                .and_then(|(requested, _)| encode(request, unknown_topics(requested))),
            _ => refusal::refusal(request.api_key, request.version, ErrorCode::IllegalSaslState.code())
                .and_then(|body| encode(request, Body::from_parts(vec![body]))),
        };
        self.respond_and_close("unexpected request during SASL handshake", response)
    }

    fn respond(&self, to: Option<ResponseContext>, token: Vec<u8>, lifetime: Duration) -> DispatchOutcome {
        let Some(to) = to else { return DispatchOutcome::Now(Response::forwarded(token.into())) };
        let lifetime_ms = if to.version > 0 { i64::try_from(lifetime.as_millis()).unwrap_or(i64::MAX) } else { 0 };
        let response = SaslAuthenticateResponse::default().with_auth_bytes(token.into()).with_error_message(None);
        encode(to, response.with_session_lifetime_ms(lifetime_ms)).map_or(DispatchOutcome::Close, DispatchOutcome::Now)
    }

    /// Fails authentication, and sends the error message to the client if the protocol version allows it.
    fn fail(&self, to: Option<ResponseContext>, why: &str, told: String) -> DispatchOutcome {
        let response = SaslAuthenticateResponse::default()
            .with_error_code(ErrorCode::SaslAuthenticationFailed.code())
            .with_error_message(Some(text(&told)));
        self.respond_and_close(why, to.and_then(|to| encode(to, response)))
    }
}

/// Returns `IllegalSaslState` for every topic, because Metadata has no other field to report that the client is not
/// authenticated. Clients that mistake the rejection of their token for success send Metadata first.
fn unknown_topics(request: MetadataRequest) -> MetadataResponse {
    let refused = |topic: MetadataRequestTopic| {
        let name = topic.name.unwrap_or_default();
        let refused = MetadataResponseTopic::default().with_name(Some(name)).with_topic_id(topic.topic_id);
        refused.with_error_code(ErrorCode::IllegalSaslState.code())
    };
    MetadataResponse::default().with_topics(request.topics.into_iter().flatten().map(refused).collect())
}

/// The generic error message, which does not reveal the reason to the client.
fn generic_error(mechanism: &str, renews: bool) -> String {
    let during = if renews { "re-authentication" } else { "authentication" };
    format!("Authentication failed during {during} due to invalid credentials with SASL mechanism {mechanism}")
}
