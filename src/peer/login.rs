//! Authenticates a new connection with SASL before it carries requests.

use std::fmt::Display;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use kafka_protocol::protocol::{Request, StrBytes};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{SaslMessageSigner, decode, encode, invalid_response, kerberos, tokens};
use ottla_base::env::{Duplex, Env};
use ottla_security::bearer;
use ottla_security::kerberos::{GSSAPI, KerberosClient, KerberosLogin};
use ottla_security::listeners::{Credentials, Login};
use ottla_security::sasl::SaslMechanism;
use ottla_security::scram::ScramClient;
use ottla_wire::frame::FrameBuffer;
use ottla_wire::header::{self, WireRequestHeader};

const HANDSHAKE_VERSION: i16 = 1;
/// Version 2 adds nothing, and older Kafka-compatible services lack it.
const AUTHENTICATE_VERSION: i16 = 1;

/// The maximum response size during authentication (`sasl.server.max.receive.size`).
const RESPONSE_BYTES_MAX: usize = 512 * 1024;

/// Authenticates on `stream`, and returns the session lifetime if the other side limits it. The error says why
/// authentication failed.
pub async fn log_in(env: &Env, stream: &mut dyn Duplex, credentials: &Credentials) -> io::Result<Option<Duration>> {
    let mut connection = LoginConnection { stream, correlation_id: 0, session_ms: 0 };
    match credentials {
        Credentials::Missing(why) => return Err(refused(why)),
        Credentials::Token(source) => {
            let token = Box::pin(tokens::token(env, source)).await.map_err(refused)?;
            connection.handshake(SaslMechanism::OAuthBearer.name()).await?;
            // A rejection arrives as a message, which must be acknowledged before the error follows.
            let refusal = connection.token(bearer::message(&token, &source.extensions)).await?;
            if !refusal.is_empty() {
                tokens::refused(env, source);
                connection.token(bearer::ERROR_ACK.to_vec()).await?;
                return Err(refused("the token was rejected"));
            }
        }
        Credentials::Password(Login { mechanism: SaslMechanism::Scram(mechanism), user, password }) => {
            connection.handshake(mechanism.name()).await?;
            let mut client = ScramClient::new(*mechanism, user, password.clone(), env.random_text());
            let challenge = connection.token(client.first()).await?;
            let proof = connection.token(client.last(&challenge).map_err(refused)?).await?;
            client.verify(&proof).map_err(refused)?;
        }
        Credentials::Password(Login { mechanism, user, password }) => {
            connection.handshake(mechanism.name()).await?;
            connection.token([b"\0", user.as_bytes(), b"\0", &password.0].concat()).await?;
        }
    }
    Ok(connection.session())
}

/// Authenticates with a single message, which `signer` creates for `host`.
pub async fn authenticate_signed(
    stream: &mut dyn Duplex,
    signer: &dyn SaslMessageSigner,
    host: &str,
) -> io::Result<Option<Duration>> {
    let mut connection = LoginConnection { stream, correlation_id: 0, session_ms: 0 };
    let mechanism = signer.mechanism();
    let message = signer.message(host).await.map_err(refused)?;
    connection.handshake(mechanism).await?;
    let response = connection.token(message).await?;
    if mechanism == SaslMechanism::OAuthBearer.name() && !response.is_empty() {
        connection.token(bearer::ERROR_ACK.to_vec()).await?;
        return Err(refused("the token was rejected"));
    }
    Ok(connection.session())
}

/// Authenticates with a Kerberos ticket for the broker at `host`.
pub async fn authenticate_kerberos(
    env: &Env,
    stream: &mut dyn Duplex,
    client: &Arc<KerberosClient>,
    host: &str,
) -> io::Result<Option<Duration>> {
    let mut connection = LoginConnection { stream, correlation_id: 0, session_ms: 0 };
    connection.handshake(GSSAPI).await?;
    let ticket = Box::pin(kerberos::service_ticket(env, client, host)).await.map_err(refused)?;
    let login = KerberosLogin::new(&ticket, env.wall_ms()).map_err(refused)?;
    let offer = connection.token(login.first_token.clone()).await;
    // The broker's key may have changed. The ticket stays in use until another one has arrived.
    let offer = offer.inspect_err(|_| ticket.renew_ms.store(0, Ordering::Relaxed))?;
    connection.token(login.last_token(&offer).map_err(refused)?).await?;
    Ok(connection.session())
}

fn refused(why: impl Display) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, format!("SASL login failed: {why}"))
}

/// A connection that has not authenticated yet. It carries one request at a time.
struct LoginConnection<'a> {
    stream: &'a mut dyn Duplex,
    correlation_id: i32,
    /// The session lifetime in the last response; 0 means unlimited.
    session_ms: i64,
}

impl LoginConnection<'_> {
    fn session(&self) -> Option<Duration> {
        u64::try_from(self.session_ms).ok().filter(|millis| *millis > 0).map(Duration::from_millis)
    }

    async fn handshake(&mut self, mechanism: &'static str) -> io::Result<()> {
        let request = SaslHandshakeRequest::default().with_mechanism(StrBytes::from_static_str(mechanism));
        let response = self.call(HANDSHAKE_VERSION, &request).await?;
        if response.error_code != 0 {
            let offered: Vec<&str> = response.mechanisms.iter().map(|name| name.as_str()).collect();
            return Err(refused(format!(
                "the server has not enabled {mechanism}; enabled mechanisms: {}",
                offered.join(", ")
            )));
        }
        Ok(())
    }

    /// Sends a token and returns the token in the response.
    async fn token(&mut self, token: Vec<u8>) -> io::Result<Bytes> {
        let request = SaslAuthenticateRequest::default().with_auth_bytes(token.into());
        let response = self.call(AUTHENTICATE_VERSION, &request).await?;
        if response.error_code != 0 {
            return Err(refused(response.error_message.as_deref().unwrap_or("no reason was given")));
        }
        self.session_ms = response.session_lifetime_ms;
        Ok(response.auth_bytes)
    }

    async fn call<Q: Request>(&mut self, version: i16, request: &Q) -> io::Result<Q::Response> {
        let malformed = |why: String| io::Error::new(io::ErrorKind::InvalidData, format!("SASL login failed: {why}"));
        self.correlation_id += 1;
        let head = WireRequestHeader {
            api_key: Q::KEY,
            version,
            correlation_id: self.correlation_id,
            client_id: "ottla-login".into(),
        };
        let mut frame = BytesMut::new();
        header::put_request(&mut frame, &head);
        frame.extend_from_slice(&encode(version, request).map_err(|error| malformed(error.into()))?);
        let mut outgoing = BytesMut::with_capacity(frame.len() + 4);
        outgoing.put_u32(frame.len() as u32);
        outgoing.extend_from_slice(&frame);
        self.stream.write_all(&outgoing).await?;
        self.stream.flush().await?;
        let mut incoming = FrameBuffer::new();
        loop {
            if let Some(frame) =
                incoming.take(RESPONSE_BYTES_MAX).map_err(|refused| malformed(invalid_response(refused)))?
            {
                let parsed = header::parse_response(&frame, Q::KEY, version);
                let (_, body) = parsed.map_err(|why| malformed(why.to_string()))?;
                return decode::<Q>(version, body).map_err(|error| malformed(error.into()));
            }
            let growth = incoming.growth();
            let read = self.stream.read_buf(&mut incoming.room(growth)).await?;
            if read == 0 {
                return Err(refused("connection closed"));
            }
            incoming.arrived(read, growth);
        }
    }
}
