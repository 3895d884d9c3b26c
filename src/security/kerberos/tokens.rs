//! The GSS-API tokens that carry Kerberos in SASL (RFC 4121, section 4). Pure.

use super::asn1::Asn1;
use super::ciphers::CipherKey;
use crate::{der, secrets_equal};

/// The encoded object identifier 1.2.840.113554.1.2.2.
const KERBEROS_OID: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x12\x01\x02\x02";
pub const AP_REQUEST: [u8; 2] = [1, 0];
pub const AP_REPLY: [u8; 2] = [2, 0];
/// The type of the authenticator's checksum, which holds the flags of the context.
pub const GSS_CHECKSUM: i64 = 0x8003;
/// The bit for "no security layer" in the first byte of the offer and of the choice (RFC 4752, section 3.3).
pub const NO_SECURITY_LAYER: u8 = 1;

/// The sender of a wrap token. The discriminant is the token's flags byte.
#[derive(Clone, Copy)]
pub enum TokenSender {
    Client = 0,
    Broker = 1,
}

pub fn context_token(kind: [u8; 2], message: &[u8]) -> Vec<u8> {
    der::value(0x60, &[KERBEROS_OID, &kind, message])
}

pub fn context_message(kind: [u8; 2], token: &[u8]) -> Option<&[u8]> {
    Asn1(token).content(0x60)?.strip_prefix(KERBEROS_OID)?.strip_prefix(&kind[..])
}

impl TokenSender {
    /// A wrap token with a checksum and without encryption.
    pub fn wrap(self, key: &CipherKey, sequence: u32, payload: &[u8]) -> Vec<u8> {
        let sequence = u64::from(sequence).to_be_bytes();
        let checksum = self.checksum(key, &sequence, payload);
        [&self.prefix()[..], &[0, checksum.len() as u8, 0, 0], &sequence, payload, &checksum].concat()
    }

    /// The payload of a wrap token whose checksum is valid. Clients disagree about the sequence number, so it is not
    /// checked; each side sends only one such token.
    pub fn unwrap(self, key: &CipherKey, token: &[u8]) -> Option<Vec<u8>> {
        let (counts, rest) = token.strip_prefix(&self.prefix()[..])?.split_first_chunk::<4>()?;
        let (sequence, rotated) = rest.split_first_chunk::<8>()?;
        let [checksum_bytes, rotation] = [0, 2].map(|at| usize::from(u16::from_be_bytes([counts[at], counts[at + 1]])));
        let mut payload = rotated.to_vec();
        payload.rotate_left(rotation.checked_rem(rotated.len())?);
        let checksum = payload.split_off(rotated.len().checked_sub(checksum_bytes)?);
        secrets_equal(&checksum, &self.checksum(key, sequence, &payload)).then_some(payload)
    }

    fn prefix(self) -> [u8; 4] {
        [5, 4, self as u8, 0xff]
    }

    /// The checksum covers the payload, followed by the header with zeros in place of the two counts.
    fn checksum(self, key: &CipherKey, sequence: &[u8; 8], payload: &[u8]) -> Vec<u8> {
        let usage = match self {
            TokenSender::Broker => 22,
            TokenSender::Client => 24,
        };
        key.0.checksum(usage, &[payload, &self.prefix(), &[0; 4], sequence].concat())
    }
}
