//! Kerberos 5 as the SASL mechanism GSSAPI (RFC 4120, RFC 4121, RFC 4752), without a security layer.
//!
//! ```text
//! client ── AS, TGS ──► KDC         initiator
//! client ── AP-REQ ──► broker       acceptor ─► replays ─► short_names
//!        ◄─ AP-REP, if it was requested
//!        ◄─ offer of security layers ─► choice of none          tokens
//! ```
//!
//! `settings` reads the JAAS options, and through them `keytab`, `ticket_cache` and `realms`. `messages` and `asn1`
//! encode and decode. The connections to the KDC are in the `peer` crate.
//!
//! Invariant: only the AES encryption types are used.

mod acceptor;
mod asn1;
mod initiator;
mod keytab;
mod messages;
mod names;
mod realms;
mod replays;
pub(crate) mod settings;
mod short_names;
#[cfg(test)]
mod tests;
mod ticket_cache;
mod tokens;

pub use acceptor::{KerberosAcceptor, KerberosExchange, KerberosStep};
pub use initiator::{
    InitialResponse, KdcExchange, KerberosClient, KerberosLogin, KerberosTicket, TicketSource, kdc_error_code,
};
pub use keytab::Keytab;
pub use names::KerberosName;
pub use realms::{DEFAULT_KRB5_CONF, KerberosRealms, krb5_conf_path};
pub use replays::ReplayCache;
pub use short_names::ShortNameRules;
pub use ticket_cache::cached_ticket;

/// The name of the mechanism in settings and handshakes.
pub const GSSAPI: &str = "GSSAPI";

/// The supported encryption types, the preferred one first.
const ENCRYPTION_TYPES: [(i64, &str); 4] = [
    (18, "aes256-cts-hmac-sha1-96"),
    (20, "aes256-cts-hmac-sha384-192"),
    (17, "aes128-cts-hmac-sha1-96"),
    (19, "aes128-cts-hmac-sha256-128"),
];

/// A key of a supported encryption type. It never prints its bytes.
#[derive(Clone, PartialEq, Eq, Debug)]
struct CipherKey(kerbcore::keys::KerberosKey);

impl CipherKey {
    fn new(encryption_type: i64, bytes: &[u8]) -> Result<CipherKey, String> {
        if !ENCRYPTION_TYPES.iter().any(|(number, _)| *number == encryption_type) {
            return Err(format!("{} is not supported; use AES", encryption_type_name(encryption_type)));
        }
        let key = kerbcore::keys::KerberosKey::from_i32(encryption_type as i32, bytes.to_vec());
        key.map(CipherKey)
            .map_err(|_| format!("a key of {} has the wrong length", encryption_type_name(encryption_type)))
    }

    fn encryption_type(&self) -> i64 {
        self.0.enctype().to_i32().into()
    }
}

/// `encryption type 23 (RC4)`.
fn encryption_type_name(number: i64) -> String {
    let name = match number {
        1..=3 => "DES",
        16 => "3DES",
        23 | 24 => "RC4",
        25 | 26 => "Camellia",
        _ => ENCRYPTION_TYPES.iter().find(|(known, _)| *known == number).map_or("unknown", |(_, name)| name),
    };
    format!("encryption type {number} ({name})")
}
