//! An identity provider's token signing keys (JWK, RFC 7517), and signature verification (RFC 7515).
//!
//! Invariant: only asymmetric algorithms are accepted, and a key is only used with algorithms of its own type. A token
//! that specifies `none` or a shared-secret algorithm is rejected.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED, ECDSA_P384_SHA384_FIXED, ECDSA_P521_SHA512_FIXED, ED25519, RSA_PKCS1_2048_8192_SHA256,
    RSA_PKCS1_2048_8192_SHA384, RSA_PKCS1_2048_8192_SHA512, RSA_PSS_2048_8192_SHA256, RSA_PSS_2048_8192_SHA384,
    RSA_PSS_2048_8192_SHA512, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64_URL;
use serde_json::Value;
use tokio::sync::Notify;

use super::strimzi::StrimziRules;
use super::web_access::WebAccess;

/// One public key.
#[derive(Clone, PartialEq, Eq, Debug)]
struct TokenKey {
    id: Option<String>,
    material: KeyMaterial,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum KeyMaterial {
    Rsa {
        modulus: Vec<u8>,
        exponent: Vec<u8>,
    },
    /// A point on the named elliptic curve.
    Elliptic {
        curve: String,
        point: Vec<u8>,
    },
}

/// An identity provider's signing keys, which can change while the broker runs.
#[derive(Debug)]
pub struct TokenKeys {
    /// `sasl.oauthbearer.jwks.endpoint.url`.
    pub url: String,
    keys: ArcSwap<Vec<TokenKey>>,
    pub access: WebAccess,
    /// `sasl.oauthbearer.jwks.endpoint.refresh.ms`.
    pub refresh: Duration,
    /// Notified when a token is signed with an unknown key.
    pub missed: Notify,
    /// Set if the listener uses Strimzi's validator. [`super::bearer::TokenRules`] cannot hold it, because that type is
    /// part of the public API.
    pub(crate) strimzi: Option<StrimziRules>,
    fetched_ms: AtomicI64,
}

/// The rules of Strimzi's validator, if the keys belong to one.
pub fn strimzi_rules(keys: &TokenKeys) -> Option<&StrimziRules> {
    keys.strimzi.as_ref()
}

/// Records that the keys were fetched.
pub fn note_fetch(keys: &TokenKeys, now_ms: i64) {
    keys.fetched_ms.store(now_ms, Ordering::Relaxed);
}

/// Decodes URL-safe base64.
pub fn decoded(text: &str) -> Option<Vec<u8>> {
    BASE64_URL.decode(text.trim_end_matches('=')).ok()
}

impl TokenKeys {
    pub fn new(url: String) -> Arc<TokenKeys> {
        TokenKeys::at(url, WebAccess::default(), Duration::from_secs(3600))
    }

    /// Creates an empty key set, to be fetched from `url` with `access` at the `refresh` interval.
    pub fn at(url: String, access: WebAccess, refresh: Duration) -> Arc<TokenKeys> {
        TokenKeys::with(url, access, refresh, None)
    }

    pub(crate) fn with(
        url: String,
        access: WebAccess,
        refresh: Duration,
        strimzi: Option<StrimziRules>,
    ) -> Arc<TokenKeys> {
        let keys = ArcSwap::default();
        let missed = Notify::new();
        let fetched_ms = AtomicI64::new(0);
        Arc::new(TokenKeys { url, keys, access, refresh, missed, strimzi, fetched_ms })
    }

    /// True if the last fetch is older than Strimzi's validator allows.
    pub(crate) fn have_expired(&self, now_ms: i64) -> bool {
        self.strimzi.as_ref().is_some_and(|it| now_ms - self.fetched_ms.load(Ordering::Relaxed) > it.keys_expiry_ms)
    }

    /// Replaces the keys with those of a JWKS document, and returns their number.
    pub fn replace(&self, document: &[u8]) -> Result<usize, String> {
        let document: Value = serde_json::from_slice(document).map_err(|why| format!("invalid JSON: {why}"))?;
        let keys = document["keys"].as_array().ok_or("the JWKS has no keys array")?;
        // Ignore keys that are not meant for signing.
        let is_for_signing = |json: &&Value| match &self.strimzi {
            Some(strimzi) => json["kty"] != "OKP" && (strimzi.ignores_key_use || json["use"] == "sig"),
            None => json["use"].as_str().is_none_or(|purpose| purpose == "sig"),
        };
        let keys: Vec<TokenKey> = keys.iter().filter(is_for_signing).filter_map(key).collect();
        let count = keys.len();
        // Replace the keys even if the new set is empty: the provider has then withdrawn the previous keys too.
        self.keys.store(Arc::new(keys));
        if count == 0 && self.strimzi.is_some() {
            Err("the JWKS has no RSA or EC public key with use=sig. To accept keys without use=sig, set \
                oauth.jwks.ignore.key.use=true"
                .into())
        } else if count == 0 {
            Err("the JWKS has no RSA, EC or Ed25519 public key; symmetric keys (oct) are not supported".into())
        } else {
            Ok(count)
        }
    }

    /// Verifies that one of the provider's keys signed `message` with `algorithm`. The error is for the log.
    pub fn verify(&self, algorithm: &str, id: Option<&str>, message: &[u8], signature: &[u8]) -> Result<(), String> {
        let keys = self.keys.load();
        let of_id = |key: &&TokenKey| (id.is_none() && self.strimzi.is_none()) || key.id.as_deref() == id;
        let mut candidates = keys.iter().filter(of_id).peekable();
        if candidates.peek().is_none() {
            self.missed.notify_one();
            return Err(format!("the identity provider has no key with ID {:?}", id.unwrap_or_default()));
        }
        match candidates.any(|key| key.material.has_signed(algorithm, message, signature)) {
            true => Ok(()),
            false => {
                // The provider may have replaced the key.
                self.missed.notify_one();
                Err(format!("the token's {algorithm:?} signature is invalid"))
            }
        }
    }
}

fn key(json: &Value) -> Option<TokenKey> {
    let text = |name: &str| json[name].as_str();
    // Some providers use the standard base64 alphabet, and numbers may or may not have a leading zero.
    let bytes = |name: &str| decoded(&text(name)?.replace('+', "-").replace('/', "_").replace(['\r', '\n'], ""));
    let number = |name: &str| Some(bytes(name)?.into_iter().skip_while(|byte| *byte == 0).collect::<Vec<u8>>());
    let material = match text("kty")? {
        "RSA" => KeyMaterial::Rsa { modulus: number("n")?, exponent: number("e")? },
        "EC" => {
            let width = text("crv")?.strip_prefix("P-")?.parse::<u16>().ok()?.div_ceil(8);
            let padded =
                |number: Vec<u8>| Some([vec![0; usize::from(width).checked_sub(number.len())?], number].concat());
            let point = [vec![4], padded(number("x")?)?, padded(number("y")?)?].concat();
            KeyMaterial::Elliptic { curve: text("crv")?.to_owned(), point }
        }
        "OKP" if text("crv")? == "Ed25519" => KeyMaterial::Elliptic { curve: "Ed25519".into(), point: bytes("x")? },
        _ => return None,
    };
    Some(TokenKey { id: text("kid").map(str::to_owned), material })
}

impl KeyMaterial {
    fn has_signed(&self, algorithm: &str, message: &[u8], signature: &[u8]) -> bool {
        match self {
            KeyMaterial::Rsa { modulus, exponent } => {
                let parameters: &RsaParameters = match algorithm {
                    "RS256" => &RSA_PKCS1_2048_8192_SHA256,
                    "RS384" => &RSA_PKCS1_2048_8192_SHA384,
                    "RS512" => &RSA_PKCS1_2048_8192_SHA512,
                    "PS256" => &RSA_PSS_2048_8192_SHA256,
                    "PS384" => &RSA_PSS_2048_8192_SHA384,
                    "PS512" => &RSA_PSS_2048_8192_SHA512,
                    _ => return false,
                };
                RsaPublicKeyComponents { n: modulus, e: exponent }.verify(parameters, message, signature).is_ok()
            }
            KeyMaterial::Elliptic { curve, point } => {
                let algorithm: &dyn VerificationAlgorithm = match (curve.as_str(), algorithm) {
                    ("P-256", "ES256") => &ECDSA_P256_SHA256_FIXED,
                    ("P-384", "ES384") => &ECDSA_P384_SHA384_FIXED,
                    ("P-521", "ES512") => &ECDSA_P521_SHA512_FIXED,
                    ("Ed25519", "EdDSA" | "Ed25519") => &ED25519,
                    _ => return false,
                };
                UnparsedPublicKey::new(algorithm, point).verify(message, signature).is_ok()
            }
        }
    }
}
