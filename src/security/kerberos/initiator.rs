//! The client's side of Kerberos: the requests to the KDC (RFC 4120, sections 3.1 and 3.3), and GSSAPI authentication.
//!
//! Invariants: the caller does the I/O. A ticket is accepted only with the nonce and the service that were requested.
//! The broker proves that it has its key through the checksum of its security layer offer, which uses a new subkey for
//! each authentication.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};

use super::asn1::{self, Asn1};
use super::ciphers::CipherKey;
use super::error::KerberosError;
use super::keytab::Keytab;
use super::messages::{
    ApRequest, Authenticator, EncryptedData, NAME_PRINCIPAL, NAME_SERVICE, PROTOCOL_VERSION, USAGE_AUTHENTICATOR,
    typed_bytes,
};
use super::names::KerberosName;
use super::realms::Krb5Config;
use super::tokens::{self, AP_REQUEST, GSS_CHECKSUM, NO_SECURITY_LAYER, TokenSender};

const AS_REQUEST: u8 = 10;
const TGS_REQUEST: u8 = 12;
const CLIENT_REVOKED: i64 = 18;
const PREAUTHENTICATION_FAILED: i64 = 24;
const PREAUTHENTICATION_REQUIRED: i64 = 25;
/// The requested lifetime. The KDC usually shortens it.
const LIFETIME_MS: i64 = 24 * 3_600_000;
/// No channel bindings, and the flags for integrity and confidentiality (RFC 4121, section 4.1.1).
const CONTEXT_FLAGS: [u8; 24] = *b"\x10\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x30\0\0\0";

/// The Kerberos settings of outgoing connections, and the tickets that were obtained with them.
#[derive(Debug)]
pub struct KerberosClient {
    pub source: TicketSource,
    /// The hosts and ports of the KDCs of the client's realm.
    pub kdcs: Vec<(String, u16)>,
    /// The index of the KDC that responded last.
    pub preferred_kdc: AtomicUsize,
    /// Cached tickets by service. The lock is never held across I/O.
    pub tickets: parking_lot::Mutex<BTreeMap<KerberosName, Arc<KerberosTicket>>>,
    /// Allows only one exchange with the KDC at a time.
    pub turn: tokio::sync::Semaphore,
    pub(super) principal: KerberosName,
    pub(super) service_name: String,
    pub(super) realms: Krb5Config,
    pub(super) encryption_types: Vec<i64>,
    /// `sasl.kerberos.ticket.renew.window.factor`.
    pub(super) renew_factor: f64,
    /// `sasl.kerberos.min.time.before.relogin`.
    pub(super) relogin_backoff_ms: i64,
}

/// Where the ticket-granting ticket comes from.
#[derive(Debug)]
pub enum TicketSource {
    Keytab(Keytab),
    /// The path of a credential cache.
    Cache(String),
}

/// A ticket with its session key. Times are in milliseconds since 1970.
#[derive(Debug)]
pub struct KerberosTicket {
    pub client: KerberosName,
    pub renew_ms: AtomicI64,
    pub end_ms: i64,
    pub(super) key: CipherKey,
    pub(super) encoded: Vec<u8>,
}

/// One request to the KDC.
pub struct KdcExchange<'a> {
    pub request: Vec<u8>,
    client: &'a KerberosClient,
    service: KerberosName,
    nonce: u32,
    now_ms: i64,
}

/// The KDC's response to a request for a ticket-granting ticket.
pub enum AsResponse {
    Ticket(KerberosTicket),
    /// The request must be repeated with pre-authentication, using a key of this encryption type.
    PreauthenticationRequired(i64),
}

/// The client's side of one GSSAPI exchange with a broker.
pub struct KerberosLogin {
    pub first_token: Vec<u8>,
    key: CipherKey,
    sequence: u32,
}

impl KerberosClient {
    pub fn ticket_granting_service(&self) -> KerberosName {
        KerberosName::ticket_granting(&self.principal.realm)
    }

    /// The principal of the broker at `host`. The name is used as it is, without a DNS lookup.
    pub fn service_principal(&self, host: &str) -> Result<KerberosName, KerberosError> {
        let host = host.trim_end_matches('.').to_lowercase();
        let own = &self.principal.realm;
        if let Some(realm) = self.realms.realm_of_host(&host).filter(|realm| realm != own) {
            return Err(format!(
                "[domain_realm] in krb5.conf maps {host} to realm {realm}, but {} is in another realm. Ottla cannot \
                 obtain cross-realm tickets; use a principal in {realm}",
                self.principal
            )
            .into());
        }
        Ok(KerberosName { parts: vec![self.service_name.clone(), host], realm: own.clone() })
    }

    /// Fails if the KDC has rejected the keytab recently. Repeated attempts can lock an Active Directory account.
    pub fn check_relogin(&self, keytab: &Keytab, now_ms: i64) -> Result<(), KerberosError> {
        match now_ms.saturating_sub(keytab.rejected_ms.load(Ordering::Relaxed)) >= self.relogin_backoff_ms.min(now_ms) {
            true => Ok(()),
            false => Err(format!(
                "the KDC recently rejected the key of {}. Ottla will retry when the keytab changes or \
                 sasl.kerberos.min.time.before.relogin has elapsed",
                self.principal
            )
            .into()),
        }
    }

    /// Builds the AS-REQ. `preauthentication` is the encryption type that the KDC requested, if any.
    pub fn as_request(&self, keytab: &Keytab, preauthentication: Option<i64>, now_ms: i64) -> KdcExchange<'_> {
        let types = Vec::from_iter(self.encryption_types.iter().copied().filter(|it| keytab.key(*it, 0).is_some()));
        let mut exchange = self.exchange(self.ticket_granting_service(), now_ms);
        let timestamp = asn1::fields(&[(0, asn1::time(now_ms)), (1, asn1::integer(microseconds(now_ms)))]);
        let key = preauthentication.and_then(|encryption_type| keytab.key(encryption_type, u32::MAX));
        let proof = key.map(|(key, _)| (2, EncryptedData::encode(&key, 1, &timestamp)));
        exchange.request = kdc_request(AS_REQUEST, proof, exchange.body(Some(&self.principal), &types));
        exchange
    }

    /// Builds the TGS-REQ.
    pub fn tgs_request(&self, granting: &KerberosTicket, service: KerberosName, now_ms: i64) -> KdcExchange<'_> {
        let mut exchange = self.exchange(service, now_ms);
        let body = exchange.body(None, &self.encryption_types);
        let checksum_type = match granting.key.encryption_type() {
            17 => 15,
            18 => 16,
            same => same,
        };
        let checksum = granting.key.0.checksum(6, &body);
        let proof = granting.authenticator((checksum_type, &checksum), now_ms).encode();
        let proof = ApRequest::encode(&granting.encoded, EncryptedData::encode(&granting.key, 7, &proof));
        exchange.request = kdc_request(TGS_REQUEST, Some((1, proof)), body);
        exchange
    }

    fn exchange(&self, service: KerberosName, now_ms: i64) -> KdcExchange<'_> {
        KdcExchange { request: Vec::new(), client: self, service, nonce: random_number(), now_ms }
    }
}

impl KdcExchange<'_> {
    pub fn as_response(&self, keytab: &Keytab, response: &[u8]) -> Result<AsResponse, KerberosError> {
        if matches!(kdc_error_code(response), Some(CLIENT_REVOKED | PREAUTHENTICATION_FAILED)) {
            keytab.rejected_ms.store(self.now_ms, Ordering::Relaxed);
        }
        if let Some((PREAUTHENTICATION_REQUIRED, hints)) = kdc_error(response) {
            let is_usable = |it: &i64| self.client.encryption_types.contains(it) && keytab.key(*it, 0).is_some();
            let usable = preauthentication_types(hints).unwrap_or_default().into_iter().find(is_usable);
            let why = "the KDC requires pre-authentication with an encryption type that matches none of the keytab's \
                AES keys";
            return Ok(AsResponse::PreauthenticationRequired(usable.ok_or(why)?));
        }
        let key = |part: &EncryptedData<'_>| Some(keytab.key(part.encryption_type, part.key_version)?.0);
        Ok(self.ticket(AS_REQUEST + 1, response, 3, &key).map(AsResponse::Ticket)?)
    }

    pub fn tgs_response(&self, granting: &KerberosTicket, response: &[u8]) -> Result<KerberosTicket, KerberosError> {
        Ok(self.ticket(TGS_REQUEST + 1, response, 8, &|_| Some(granting.key.clone()))?)
    }

    fn body(&self, client: Option<&KerberosName>, encryption_types: &[i64]) -> Vec<u8> {
        asn1::fields(&[
            (0, asn1::flags(0)),
            (1, client.map(|name| name.encode(NAME_PRINCIPAL)).unwrap_or_default()),
            (2, asn1::string(&self.service.realm)),
            (3, self.service.encode(NAME_SERVICE)),
            (5, asn1::time(self.now_ms + LIFETIME_MS)),
            (7, asn1::integer(self.nonce)),
            (8, asn1::items(encryption_types.iter().map(|it| asn1::integer(*it)))),
        ])
    }

    fn ticket(
        &self,
        kind: u8,
        response: &[u8],
        usage: u32,
        key_for: &dyn Fn(&EncryptedData<'_>) -> Option<CipherKey>,
    ) -> Result<KerberosTicket, String> {
        const MALFORMED: &str = "the KDC's response is malformed";
        if let Some((code, _)) = kdc_error(response) {
            return Err(format!("{} (KDC error {code})", self.error_text(code)));
        }
        let reply = Asn1(response).message(kind).and_then(|it| {
            Some((KerberosName::decode(it.get(3)?, it.get(4)?)?, it.get(5)?.0, EncryptedData::decode(it.get(6)?)?))
        });
        let (client, encoded, part) = reply.ok_or(MALFORMED)?;
        let plain = key_for(&part).and_then(|key| part.decrypt(&key, usage));
        let plain = plain.ok_or("cannot decrypt the KDC's response; the keytab may be outdated")?;
        // KDCs use either type number in both exchanges.
        let content = Asn1(&plain).message(25).or_else(|| Asn1(&plain).message(26)).and_then(|it| {
            let service = KerberosName::decode(it.get(9)?, it.get(10)?)?;
            Some((typed_bytes(it.get(0)?)?, it.get(2)?.unsigned()?, it.get(7)?.time_ms()?, service))
        });
        let ((encryption_type, key), nonce, end_ms, service) = content.ok_or(MALFORMED)?;
        if nonce != self.nonce
            || !service.eq_ignore_case(&self.service)
            || !client.eq_ignore_case(&self.client.principal)
        {
            return Err(format!("the KDC returned a ticket for {service} that does not match the request"));
        }
        let renew_ms = self.now_ms + ((end_ms - self.now_ms) as f64 * self.client.renew_factor) as i64;
        let key = CipherKey::new(encryption_type, key)?;
        Ok(KerberosTicket { client, renew_ms: renew_ms.into(), end_ms, key, encoded: encoded.to_vec() })
    }

    /// Describes a KDC error code (RFC 4120, section 7.5.9).
    fn error_text(&self, code: i64) -> String {
        let client = &self.client.principal;
        let service = &self.service;
        match code {
            1 | 18 | 23 => format!("principal {client} is expired, locked or disabled"),
            6 => format!("principal {client} was not found in the Kerberos database"),
            7 => format!(
                "service {service} was not found in the Kerberos database. Check sasl.kerberos.service.name, and \
                 connect using the host name in the broker's principal"
            ),
            14 => format!("the KDC has no suitable AES key for {client} or {service}"),
            24 | 31 => format!("the KDC did not accept the key or ticket of {client}; the keytab may be outdated"),
            32 => format!("the ticket-granting ticket of {client} has expired"),
            37 => "clock skew too great: synchronize this machine's clock with the KDC's".into(),
            _ => format!("the KDC rejected the request of {client} for {service}"),
        }
    }
}

impl KerberosTicket {
    fn authenticator<'a>(&self, checksum: (i64, &'a [u8]), now_ms: i64) -> Authenticator<'a> {
        let client = self.client.clone();
        let microseconds = microseconds(now_ms);
        Authenticator { client, checksum: Some(checksum), time_ms: now_ms, microseconds, subkey: None, sequence: None }
    }
}

impl KerberosLogin {
    pub fn new(ticket: &KerberosTicket, now_ms: i64) -> Result<KerberosLogin, KerberosError> {
        let mut subkey = vec![0; ticket.key.0.key().len()];
        let encryption_type = ticket.key.encryption_type();
        aws_lc_rs::rand::fill(&mut subkey).map_err(|_| "cannot generate a random key")?;
        let sequence = random_number();
        let proof = Authenticator {
            subkey: Some((encryption_type, &subkey)),
            sequence: Some(sequence),
            ..ticket.authenticator((GSS_CHECKSUM, &CONTEXT_FLAGS), now_ms)
        };
        let proof = EncryptedData::encode(&ticket.key, USAGE_AUTHENTICATOR, &proof.encode());
        let first_token = tokens::context_token(AP_REQUEST, &ApRequest::encode(&ticket.encoded, proof));
        Ok(KerberosLogin { first_token, key: CipherKey::new(encryption_type, &subkey)?, sequence })
    }

    /// The response to the broker's offer of security layers.
    pub fn last_token(&self, offer: &[u8]) -> Result<Vec<u8>, KerberosError> {
        match TokenSender::Broker.unwrap(&self.key, offer).as_deref() {
            Some([layers, _, _, _]) if layers & NO_SECURITY_LAYER != 0 => {
                Ok(TokenSender::Client.wrap(&self.key, self.sequence, &[NO_SECURITY_LAYER, 0, 0, 0]))
            }
            Some(_) => Err("the broker requires a SASL security layer, which is not supported".into()),
            None => {
                Err("mutual authentication failed: the broker did not prove that it has the key of its principal"
                    .into())
            }
        }
    }
}

fn kdc_request(kind: u8, preauthentication: Option<(u8, Vec<u8>)>, body: Vec<u8>) -> Vec<u8> {
    let data = |(kind, value): (u8, Vec<u8>)| asn1::fields(&[(1, asn1::integer(kind)), (2, asn1::bytes(&value))]);
    let list = preauthentication.map(|it| asn1::items([data(it)])).unwrap_or_default();
    asn1::message(kind, &[(1, asn1::integer(PROTOCOL_VERSION)), (2, asn1::integer(kind)), (3, list), (4, body)])
}

/// The error code, if the KDC's response is an error.
pub fn kdc_error_code(response: &[u8]) -> Option<i64> {
    kdc_error(response).map(|(code, _)| code)
}

/// The code and the additional data of a `KRB-ERROR`.
fn kdc_error(response: &[u8]) -> Option<(i64, &[u8])> {
    let fields = Asn1(response).message(30)?;
    Some((fields.get(6)?.integer()?, fields.get(12).and_then(Asn1::bytes).unwrap_or_default()))
}

/// The encryption types in the `PA-ETYPE-INFO2` of an error's additional data.
fn preauthentication_types(hints: &[u8]) -> Option<Vec<i64>> {
    let mut methods = Asn1(hints).items()?.into_iter().filter_map(Asn1::fields);
    let info = methods.find(|method| method.get(1).and_then(Asn1::integer) == Some(19))?.get(2)?.bytes()?;
    Asn1(info).items()?.into_iter().map(|entry| entry.fields()?.get(0)?.integer()).collect()
}

/// The sub-millisecond digits are random, so that simultaneous authentications do not look like replays.
fn microseconds(now_ms: i64) -> i64 {
    now_ms.rem_euclid(1000) * 1000 + i64::from(random_number() % 1000)
}

/// 30 random bits, which every implementation reads as a positive number.
fn random_number() -> u32 {
    let mut bytes = [0; 4];
    aws_lc_rs::rand::fill(&mut bytes).expect("the system provides random numbers");
    u32::from_be_bytes(bytes) >> 2
}
