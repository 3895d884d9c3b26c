//! Who a client is, and what it may do: login settings, the exchanges of SASL, and ACLs.
//!
//! `acl` says what an ACL is. `jaas` reads the login settings of Kafka. The exchanges of SASL are `plain`, `scram` and
//! `bearer`; `sasl` puts them behind one type. `delegation` has the passwords of delegation tokens. `stores` and `pem`
//! read keys and certificates, `names` the names in them, of which `mapping` makes principals; `trust` judges them and
//! `tls` uses them. `listeners` says what each listener and each outgoing connection uses: `material` is its part about
//! TLS, `logins` that about SASL, `identity_provider` and `web_access` that about OAUTHBEARER. `roles` says how ACLs
//! spell roles, `groups_claim` where a token has its groups.
//!
//! Invariants: the caller brings files, time and the randomness of logins. Secrets are compared in constant time and
//! never print.

pub mod acl;
pub mod aws_iam;
pub mod bearer;
pub mod delegation;
mod der;
pub mod groups_claim;
pub mod identity_provider;
pub mod jaas;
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
pub mod tls;
pub mod token_keys;
mod trust;
pub mod web_access;

use std::fmt;

use aws_lc_rs::hmac;

/// A text or key that must not be shown.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Secret(pub Vec<u8>);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// Compares secrets in a time that says nothing about where they differ, or how long they are.
fn same_secret(one: &[u8], other: &[u8]) -> bool {
    let key = hmac::Key::new(hmac::HMAC_SHA256, b"ottla");
    hmac::verify(&key, one, hmac::sign(&key, other).as_ref()).is_ok()
}

/// A file made by keytool or openssl, with the password `secret` throughout.
#[cfg(test)]
pub(crate) fn sample(name: &str) -> Vec<u8> {
    std::fs::read(format!("{}/samples/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_compared_whole_and_do_not_print() {
        assert!(same_secret(b"", b"") && same_secret(b"password", b"password"));
        assert!(
            !same_secret(b"password", b"passwore") && !same_secret(b"password", b"pass") && !same_secret(b"p", b"")
        );
        assert_eq!(format!("{:?}", Secret(b"password".to_vec())), "[hidden]");
    }
}
