//! The passwords of delegation tokens (KIP-48), and the SCRAM credentials derived from them.
//!
//! A token's password is the HMAC of its id under `delegation.token.secret.key`. Every node derives it, so the metadata
//! log contains no passwords.
//!
//! Invariant: without the key, delegation tokens are disabled.

use std::collections::BTreeMap;

use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use parking_lot::Mutex;

use super::Secret;
use super::scram::{ScramCredential, ScramMechanism};

/// The bound of the credential cache. Further credentials are derived on each use.
const CREDENTIALS_MAX: usize = 10_000;

/// Derives passwords and credentials.
pub struct TokenPasswords {
    key: Option<hmac::Key>,
    /// See [`ScramCredential::of_token`].
    disguise: Secret,
    /// Cached credentials of the tokens used on this node. Deriving one takes thousands of hashes, and many clients
    /// share a token.
    credentials: Mutex<BTreeMap<(String, ScramMechanism), ScramCredential>>,
}

impl TokenPasswords {
    /// `secret_key` is the value of `delegation.token.secret.key`. An empty key is treated as unset.
    pub fn new(secret_key: Option<&str>, disguise: Secret) -> TokenPasswords {
        let key = secret_key.filter(|key| !key.is_empty());
        let key = key.map(|key| hmac::Key::new(hmac::HMAC_SHA512, key.as_bytes()));
        TokenPasswords { key, disguise, credentials: Mutex::default() }
    }

    /// True if delegation tokens are enabled.
    pub fn are_enabled(&self) -> bool {
        self.key.is_some()
    }

    /// A token's HMAC, which is its password; `None` if delegation tokens are disabled.
    pub fn hmac(&self, id: &str) -> Option<Vec<u8>> {
        self.key.as_ref().map(|key| hmac::sign(key, id.as_bytes()).as_ref().to_vec())
    }

    /// True if `given` is the HMAC of this token.
    pub fn is_hmac(&self, id: &str, given: &[u8]) -> bool {
        self.key.as_ref().is_some_and(|key| hmac::verify(key, id.as_bytes(), given).is_ok())
    }

    /// The SCRAM credential for authenticating a client with this token.
    pub fn credential(&self, id: &str, mechanism: ScramMechanism) -> Option<ScramCredential> {
        let key = (id.to_owned(), mechanism);
        if let Some(known) = self.credentials.lock().get(&key) {
            return Some(known.clone());
        }
        let password = BASE64.encode(self.hmac(id)?);
        let credential = ScramCredential::of_token(mechanism, id, &password, &self.disguise);
        let mut credentials = self.credentials.lock();
        if credentials.len() >= CREDENTIALS_MAX {
            credentials.clear();
        }
        credentials.insert(key, credential.clone());
        Some(credential)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scram::ITERATIONS_MIN;

    #[test]
    fn passwords_are_those_of_kafka() {
        let passwords = TokenPasswords::new(Some("secret"), Secret(b"disguise".to_vec()));
        let hmac = passwords.hmac("id").unwrap();
        // printf id | openssl dgst -sha512 -hmac secret
        assert_eq!((&hmac[..4], hmac.len()), (&[0x2a, 0xab, 0x23, 0xf3][..], 64));
        assert!(passwords.is_hmac("id", &hmac));
        assert!(!passwords.is_hmac("id", &hmac[..63]) && !passwords.is_hmac("other", &hmac));
        let credential = passwords.credential("id", ScramMechanism::Sha256).unwrap();
        assert_eq!(passwords.credential("id", ScramMechanism::Sha256), Some(credential.clone()), "the same again");
        let password = BASE64.encode(&hmac);
        let salt = credential.salt.clone();
        let salted = ScramMechanism::Sha256.salted_password(password.as_bytes(), &salt, ITERATIONS_MIN);
        let expected = ScramCredential::new(ScramMechanism::Sha256, &salted, salt, ITERATIONS_MIN);
        assert_eq!(credential, expected);
    }

    #[test]
    fn without_a_key_there_are_none() {
        for key in [None, Some("")] {
            let none = TokenPasswords::new(key, Secret::default());
            assert!(!none.are_enabled() && none.hmac("id").is_none() && !none.is_hmac("id", &[]));
            assert_eq!(none.credential("id", ScramMechanism::Sha512), None);
        }
    }
}
