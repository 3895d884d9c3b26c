//! The Kerberos messages that a client and a service exchange (RFC 4120, sections 5.3 and 5.5). Pure.

use super::asn1::{self, Asn1};
use super::ciphers::CipherKey;
use super::names::KerberosName;

pub const PROTOCOL_VERSION: i64 = 5;
/// The name type of users, and of services that are named by their host.
pub const NAME_PRINCIPAL: u8 = 1;
pub const NAME_SERVICE: u8 = 2;

/// The key usage numbers of RFC 4120, section 7.5.1.
pub const USAGE_TICKET: u32 = 2;
pub const USAGE_AUTHENTICATOR: u32 = 11;
const USAGE_AP_REPLY: u32 = 12;

const TICKET_INVALID: u32 = 1 << 24;

/// `EncryptedData`.
pub struct EncryptedData<'a> {
    pub encryption_type: i64,
    /// The version of a long-term key; 0 if the message names none.
    pub key_version: u32,
    pub cipher: &'a [u8],
}

/// `AP-REQ`: a ticket, and the proof that its sender has the ticket's session key.
pub struct ApRequest<'a> {
    /// The service that the ticket claims to be for. It is not authenticated.
    pub service: KerberosName,
    pub ticket: EncryptedData<'a>,
    pub authenticator: EncryptedData<'a>,
}

/// `EncTicketPart`: what the KDC tells the service.
pub struct EncTicketPart<'a> {
    pub is_invalid: bool,
    pub session_key: (i64, &'a [u8]),
    pub client: KerberosName,
    pub start_ms: i64,
    pub end_ms: i64,
}

/// `Authenticator`: what the client tells the service.
pub struct Authenticator<'a> {
    pub client: KerberosName,
    pub checksum: Option<(i64, &'a [u8])>,
    /// The client's time in whole seconds; `microseconds` holds the fraction.
    pub time_ms: i64,
    pub microseconds: i64,
    pub subkey: Option<(i64, &'a [u8])>,
    pub sequence: Option<u32>,
}

impl<'a> EncryptedData<'a> {
    pub fn decode(value: Asn1<'a>) -> Option<EncryptedData<'a>> {
        let fields = value.fields()?;
        Some(EncryptedData {
            encryption_type: fields.get(0)?.integer()?,
            key_version: fields.optional(1, Asn1::unsigned)?.unwrap_or(0),
            cipher: fields.get(2)?.bytes()?,
        })
    }

    pub fn encode(key: &CipherKey, usage: u32, plain: &[u8]) -> Vec<u8> {
        asn1::fields(&[(0, asn1::integer(key.encryption_type())), (2, asn1::bytes(&key.0.encrypt(usage, plain)))])
    }

    /// Returns `None` unless the data was encrypted with this key, for this usage, and is unmodified.
    pub fn decrypt(&self, key: &CipherKey, usage: u32) -> Option<Vec<u8>> {
        key.0.decrypt(usage, self.cipher).ok().filter(|_| self.encryption_type == key.encryption_type())
    }
}

impl<'a> ApRequest<'a> {
    pub fn decode(bytes: &'a [u8]) -> Option<ApRequest<'a>> {
        let request = Asn1(bytes).message(14)?;
        let ticket = request.get(3)?.message(1)?;
        let numbers = [request.get(0)?.integer()?, request.get(1)?.integer()?, ticket.get(0)?.integer()?];
        (numbers == [PROTOCOL_VERSION, 14, PROTOCOL_VERSION]).then_some(())?;
        Some(ApRequest {
            service: KerberosName::decode(ticket.get(1)?, ticket.get(2)?)?,
            ticket: EncryptedData::decode(ticket.get(3)?)?,
            authenticator: EncryptedData::decode(request.get(4)?)?,
        })
    }

    /// A request without options. `ticket` and `authenticator` are encoded already.
    pub fn encode(ticket: &[u8], authenticator: Vec<u8>) -> Vec<u8> {
        let version = asn1::integer(PROTOCOL_VERSION);
        let kind = asn1::integer(14);
        asn1::message(14, &[(0, version), (1, kind), (2, asn1::flags(0)), (3, ticket.to_vec()), (4, authenticator)])
    }
}

impl<'a> EncTicketPart<'a> {
    pub fn decode(plain: &'a [u8]) -> Option<EncTicketPart<'a>> {
        let fields = Asn1(plain).message(3)?;
        Some(EncTicketPart {
            is_invalid: fields.get(0)?.flags()? & TICKET_INVALID != 0,
            session_key: typed_bytes(fields.get(1)?)?,
            client: KerberosName::decode(fields.get(2)?, fields.get(3)?)?,
            start_ms: fields.get(6).or(fields.get(5))?.time_ms()?,
            end_ms: fields.get(7)?.time_ms()?,
        })
    }
}

impl<'a> Authenticator<'a> {
    pub fn decode(plain: &'a [u8]) -> Option<Authenticator<'a>> {
        let fields = Asn1(plain).message(2).filter(|it| it.get(0).and_then(Asn1::integer) == Some(PROTOCOL_VERSION))?;
        Some(Authenticator {
            client: KerberosName::decode(fields.get(1)?, fields.get(2)?)?,
            checksum: fields.optional(3, typed_bytes)?,
            microseconds: fields.get(4)?.integer()?,
            time_ms: fields.get(5)?.time_ms()?,
            subkey: fields.optional(6, typed_bytes)?,
            sequence: fields.optional(7, Asn1::unsigned)?,
        })
    }

    pub fn encode(&self) -> Vec<u8> {
        asn1::message(
            2,
            &[
                (0, asn1::integer(PROTOCOL_VERSION)),
                (1, asn1::string(&self.client.realm)),
                (2, self.client.encode(NAME_PRINCIPAL)),
                (3, self.checksum.map(encode_typed_bytes).unwrap_or_default()),
                (4, asn1::integer(self.microseconds)),
                (5, asn1::time(self.time_ms)),
                (6, self.subkey.map(encode_typed_bytes).unwrap_or_default()),
                (7, self.sequence.map(asn1::integer).unwrap_or_default()),
            ],
        )
    }

    /// The `AP-REP` that proves to the client that the service could decrypt this authenticator.
    pub fn reply(&self, session_key: &CipherKey, sequence: u32) -> Vec<u8> {
        let times =
            [(0, asn1::time(self.time_ms)), (1, asn1::integer(self.microseconds)), (3, asn1::integer(sequence))];
        let encrypted = EncryptedData::encode(session_key, USAGE_AP_REPLY, &asn1::message(27, &times));
        asn1::message(15, &[(0, asn1::integer(PROTOCOL_VERSION)), (1, asn1::integer(15)), (2, encrypted)])
    }
}

/// An `EncryptionKey` or a `Checksum`: a type number and bytes.
pub fn typed_bytes(value: Asn1<'_>) -> Option<(i64, &[u8])> {
    let fields = value.fields()?;
    Some((fields.get(0)?.integer()?, fields.get(1)?.bytes()?))
}

pub fn encode_typed_bytes((kind, bytes): (i64, &[u8])) -> Vec<u8> {
    asn1::fields(&[(0, asn1::integer(kind)), (1, asn1::bytes(bytes))])
}
