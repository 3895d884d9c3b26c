//! Authentication and access control: TLS, SASL, their settings, and ACL types.
//!
//! Main modules:
//! * SASL: `plain`, `scram` and `bearer` implement the mechanisms, and `sasl` wraps them in one type. `jaas` parses
//!   Kafka's JAAS configuration, and `delegation` derives the passwords of delegation tokens.
//!   `kerberos` implements GSSAPI.
//! * TLS: `stores` and `pem` read keys and certificates, `trust` validates them, and `tls` uses them. `names` extracts
//!   the names in a certificate, which `mapping` maps to principals.
//! * Settings: `listeners` resolves the security settings of each listener and outgoing connection. `material` covers
//!   TLS, `logins` covers SASL, and `identity_provider`, `strimzi` and `web_access` cover OAUTHBEARER.
//! * Access control: `acl` defines ACLs, `roles` encodes roles as ACLs, and `groups_claim` locates the groups in a
//!   token.
//!
//! Invariants:
//! * The caller provides file contents, the time and the randomness for authentication. Kerberos keys and nonces
//!   come from the system.
//! * Secrets are compared in constant time and are never printed.
//!
//! Test suites in `compat-tests`: `smoke`, `security`, `secured-tools`, `kerberos`, `strimzi`.

pub mod acl;
pub mod aws_iam;
pub mod bearer;
pub mod delegation;
mod der;
pub mod groups_claim;
pub mod identity_provider;
pub mod jaas;
pub mod kerberos;
pub mod listeners;
mod logins;
mod mapping;
mod material;
mod names;
mod pem;
mod plain;
pub mod roles;
pub mod sasl;
pub mod scram;
mod stores;
mod strimzi;
pub mod tls;
pub mod token_keys;
mod trust;
pub mod web_access;

use std::fmt;

use aws_lc_rs::hmac;

/// A password or key that must never be printed.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Secret(pub Vec<u8>);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// Compares secrets in constant time, revealing neither where they differ nor how long they are.
fn secrets_equal(one: &[u8], other: &[u8]) -> bool {
    let key = hmac::Key::new(hmac::HMAC_SHA256, b"ottla");
    hmac::verify(&key, one, hmac::sign(&key, other).as_ref()).is_ok()
}

/// Reads a sample file created by keytool or openssl. All passwords are `secret`.
#[cfg(test)]
pub(crate) fn sample(name: &str) -> Vec<u8> {
    std::fs::read(format!("{}/samples/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_compared_whole_and_do_not_print() {
        assert!(secrets_equal(b"", b"") && secrets_equal(b"password", b"password"));
        assert!(
            !secrets_equal(b"password", b"passwore")
                && !secrets_equal(b"password", b"pass")
                && !secrets_equal(b"p", b"")
        );
        assert_eq!(format!("{:?}", Secret(b"password".to_vec())), "[hidden]");
    }
}
