//! The broker's side of GSSAPI authentication. Pure.
//!
//! Invariants: the client's name comes only from the ticket, which the KDC encrypted with this broker's key. Nothing is
//! stored about a client until its ticket and its authenticator have been decrypted.

use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest;
use parking_lot::Mutex;

use super::ciphers::{CipherKey, encryption_type_name};
use super::keytab::Keytab;
use super::messages::{ApRequest, Authenticator, EncTicketPart, USAGE_AUTHENTICATOR, USAGE_TICKET};
use super::names::KerberosName;
use super::replays::ReplayCache;
use super::short_names::ShortNameRules;
use super::tokens::{self, AP_REPLY, AP_REQUEST, GSS_CHECKSUM, NO_SECURITY_LAYER, TokenSender};
use ottla_base::timestamps::timestamp_text;

/// "No security layer", and the buffer size that Kafka sends with it.
const SECURITY_LAYER_OFFER: [u8; 4] = [NO_SECURITY_LAYER, 1, 0, 0];
/// The size of the channel bindings, their length field and the flags.
const GSS_CHECKSUM_BYTES_MIN: usize = 24;
const GSS_FLAGS_OFFSET: usize = 20;
const GSS_MUTUAL: u8 = 2;

/// The Kerberos settings of one listener.
#[derive(Debug)]
pub struct KerberosAcceptor {
    pub keytab: Keytab,
    /// `connections.max.reauth.ms`.
    pub session_max: Option<Duration>,
    /// The position of GSSAPI in `sasl.enabled.mechanisms`.
    pub position: usize,
    pub(super) rules: ShortNameRules,
    pub(super) clock_skew_ms: i64,
    pub(super) encryption_types: Vec<i64>,
}

/// The broker's side of one GSSAPI exchange.
pub struct KerberosExchange {
    acceptor: Arc<KerberosAcceptor>,
    replays: Arc<Mutex<ReplayCache>>,
    /// The sequence number of the broker's token, if the client requests an AP-REP.
    own_sequence: u32,
    state: AcceptorState,
}

/// The result of one token from the client.
#[derive(PartialEq, Eq, Debug)]
pub enum KerberosStep {
    Continue(Vec<u8>),
    /// The client is authenticated as this user.
    Done(String),
    /// Authentication failed for this reason, which is for the log.
    Rejected(String),
    /// The authenticator was used before. Two honest clients can collide, so they must be able to retry.
    Replayed(String),
}

enum AcceptorState {
    AwaitingTicket,
    /// The client has the AP-REP, and responds with an empty token.
    Replied(AcceptedContext),
    Offered(AcceptedContext),
    Ended,
}

struct AcceptedContext {
    client: KerberosName,
    key: CipherKey,
}

impl KerberosExchange {
    pub fn new(acceptor: Arc<KerberosAcceptor>, replays: Arc<Mutex<ReplayCache>>, random: u64) -> KerberosExchange {
        // Some clients mishandle sequence numbers near 2^31.
        let own_sequence = (random as u32 >> 2).max(1);
        KerberosExchange { acceptor, replays, own_sequence, state: AcceptorState::AwaitingTicket }
    }

    /// Returns the acceptor if `token` has a ticket for a key version that its keytab did not have when it was read.
    pub fn with_stale_keytab(&self, token: &[u8], now_ms: i64) -> Option<Arc<KerberosAcceptor>> {
        let is_first = matches!(self.state, AcceptorState::AwaitingTicket);
        let ticket = ApRequest::decode(tokens::context_message(AP_REQUEST, token).filter(|_| is_first)?)?.ticket;
        let has_key = self.acceptor.keytab.key(ticket.encryption_type, ticket.key_version).is_some_and(|(_, is)| is);
        (!has_key && self.acceptor.keytab.claim_early_reload(now_ms)).then(|| Arc::clone(&self.acceptor))
    }

    pub fn receive(&mut self, token: &[u8], now_ms: i64) -> KerberosStep {
        let step = match std::mem::replace(&mut self.state, AcceptorState::Ended) {
            AcceptorState::AwaitingTicket => self.accept(token, now_ms),
            AcceptorState::Replied(context) if token.is_empty() => Ok(self.offer(context, self.own_sequence)),
            // The rest of the payload is an authorization ID, which Kafka ignores too.
            AcceptorState::Offered(context) => match TokenSender::Client.unwrap(&context.key, token).as_deref() {
                Some([NO_SECURITY_LAYER, _, _, _, ..]) => {
                    self.acceptor.rules.short_name(&context.client).map(KerberosStep::Done)
                }
                Some(_) => Err("the client requested a SASL security layer, which is not supported; use TLS".into()),
                None => Err("the client's last token is malformed or has a wrong checksum".into()),
            },
            AcceptorState::Replied(_) | AcceptorState::Ended => Err("the client sent an unexpected token".into()),
        };
        step.unwrap_or_else(KerberosStep::Rejected)
    }

    fn accept(&mut self, token: &[u8], now_ms: i64) -> Result<KerberosStep, String> {
        let acceptor = &*self.acceptor;
        let request = tokens::context_message(AP_REQUEST, token).and_then(ApRequest::decode);
        let request = request.ok_or("the client's first token is not a Kerberos AP-REQ message")?;
        let ticket = acceptor.decrypt_ticket(&request)?;
        let ticket = EncTicketPart::decode(&ticket).ok_or("the ticket is malformed")?;
        let session_key = acceptor.permitted_key(ticket.session_key)?;
        let proof = request.authenticator.decrypt(&session_key, USAGE_AUTHENTICATOR);
        let proof = proof.ok_or("the authenticator was not encrypted with the ticket's session key")?;
        let proof = Authenticator::decode(&proof).ok_or("the authenticator is malformed")?;
        acceptor.check(&ticket, &proof, now_ms).map_err(|why| format!("principal {}: {why}", ticket.client))?;
        let key = proof.subkey.map_or(Ok(session_key.clone()), |subkey| acceptor.permitted_key(subkey))?;
        let hash = digest::digest(&digest::SHA256, request.authenticator.cipher);
        let hash = u128::from_be_bytes(std::array::from_fn(|at| hash.as_ref()[at]));
        if !self.replays.lock().admit(&ticket.client, hash, proof.time_ms + acceptor.clock_skew_ms, now_ms) {
            return Ok(KerberosStep::Replayed(format!(
                "principal {}: the Kerberos authenticator was already used (a possible replay attack), or is older \
                 than the entries of a full replay cache",
                ticket.client
            )));
        }
        let context = AcceptedContext { client: ticket.client, key };
        // Java also reads this from the checksum, and not from the unauthenticated options of the request.
        if proof.checksum.is_some_and(|(_, flags)| flags[GSS_FLAGS_OFFSET] & GSS_MUTUAL == 0) {
            return Ok(self.offer(context, proof.sequence.unwrap_or(0)));
        }
        self.state = AcceptorState::Replied(context);
        Ok(KerberosStep::Continue(tokens::context_token(AP_REPLY, &proof.reply(&session_key, self.own_sequence))))
    }

    fn offer(&mut self, context: AcceptedContext, sequence: u32) -> KerberosStep {
        let token = TokenSender::Broker.wrap(&context.key, sequence, &SECURITY_LAYER_OFFER);
        self.state = AcceptorState::Offered(context);
        KerberosStep::Continue(token)
    }
}

impl KerberosAcceptor {
    /// As in Java, the key determines whether a ticket is for this broker. An alias of the broker's principal has the
    /// same key.
    fn decrypt_ticket(&self, request: &ApRequest<'_>) -> Result<Vec<u8>, String> {
        let ticket = &request.ticket;
        let own = &self.keytab.principal;
        let found = self.keytab.key(ticket.encryption_type, ticket.key_version);
        let found = found.filter(|_| self.encryption_types.contains(&ticket.encryption_type));
        found.as_ref().and_then(|(key, _)| ticket.decrypt(key, USAGE_TICKET)).ok_or_else(|| match found {
            _ if !request.service.eq_ignore_case(own) => {
                format!("the ticket is for {}, but this listener's principal is {own}", request.service)
            }
            None => format!(
                "the ticket uses {}, which is not supported, not permitted or not in the keytab",
                encryption_type_name(ticket.encryption_type)
            ),
            Some((_, true)) => format!("cannot decrypt the ticket: the keytab's key for {own} differs from the KDC's"),
            Some((_, false)) => format!("the keytab has no key of version {} for {own}", ticket.key_version),
        })
    }

    fn permitted_key(&self, (encryption_type, bytes): (i64, &[u8])) -> Result<CipherKey, String> {
        let key = CipherKey::new(encryption_type, bytes).map_err(|why| format!("session key: {why}"))?;
        let is_permitted = self.encryption_types.contains(&encryption_type);
        let why = || {
            format!(
                "the session key's encryption type {} is not in permitted_enctypes",
                encryption_type_name(encryption_type)
            )
        };
        is_permitted.then_some(key).ok_or_else(why)
    }

    /// RFC 4120, section 3.2.3.
    fn check(&self, ticket: &EncTicketPart<'_>, proof: &Authenticator<'_>, now_ms: i64) -> Result<(), String> {
        let skew_ms = self.clock_skew_ms;
        if proof.client != ticket.client {
            Err(format!(
                "the client presented this principal's ticket, but claims to be another principal, {}",
                proof.client
            ))
        } else if !proof.checksum.is_some_and(|(kind, it)| kind == GSS_CHECKSUM && it.len() >= GSS_CHECKSUM_BYTES_MIN) {
            Err("the authenticator has no GSS-API checksum".into())
        } else if (proof.time_ms - now_ms).abs() > skew_ms {
            let seconds = (proof.time_ms - now_ms).abs() / 1000;
            let most = skew_ms / 1000;
            Err(format!("clock skew too great: the clocks differ by {seconds} s, and clockskew is {most} s"))
        } else if ticket.start_ms - skew_ms > now_ms {
            Err(format!("the ticket is not valid until {}", timestamp_text(ticket.start_ms)))
        } else if ticket.is_invalid {
            Err("the ticket is postdated, and has not been validated by the KDC".into())
        } else if ticket.end_ms + skew_ms < now_ms {
            Err(format!("the ticket expired at {}", timestamp_text(ticket.end_ms)))
        } else {
            Ok(())
        }
    }
}
