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
mod ciphers;
mod error;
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
pub use error::KerberosError;
pub use initiator::{
    AsResponse, KdcExchange, KerberosClient, KerberosLogin, KerberosTicket, TicketSource, kdc_error_code,
};
pub use keytab::Keytab;
pub use names::KerberosName;
pub use realms::{DEFAULT_KRB5_CONF, Krb5Config, krb5_conf_path};
pub use replays::ReplayCache;
pub use short_names::ShortNameRules;
pub use ticket_cache::cached_ticket;

/// The name of the mechanism in settings and handshakes.
pub const GSSAPI: &str = "GSSAPI";
