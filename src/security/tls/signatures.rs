//! The handshake signatures with which each side proves that it has its certificate's private key.
//!
//! OpenSSL verifies the peer's signatures, because rustls cannot read version 1 certificates and rejects RSA keys below
//! 2048 bits. OpenSSL creates signatures only with such short keys.

use std::sync::Arc;

use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::pkey::{Id, PKey, Private};
use openssl::rsa::Padding;
use openssl::sign::{RsaPssSaltlen, Verifier};
use openssl::x509::X509;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::CryptoProvider;
use rustls::sign::{CertifiedKey, Signer, SigningKey};
use rustls::{CertificateError, DigitallySignedStruct, Error, ProtocolVersion, SignatureAlgorithm, SignatureScheme};

use crate::stores::TlsIdentity;

/// A signature scheme.
struct Scheme {
    id: SignatureScheme,
    key: Id,
    digest: Option<fn() -> MessageDigest>,
    is_pss: bool,
}

const fn scheme(id: SignatureScheme, key: Id, digest: fn() -> MessageDigest, is_pss: bool) -> Scheme {
    Scheme { id, key, digest: Some(digest), is_pss }
}

/// The supported schemes, in order of preference.
const SCHEMES: [Scheme; 14] = [
    scheme(SignatureScheme::ECDSA_NISTP384_SHA384, Id::EC, MessageDigest::sha384, false),
    scheme(SignatureScheme::ECDSA_NISTP256_SHA256, Id::EC, MessageDigest::sha256, false),
    scheme(SignatureScheme::ECDSA_NISTP521_SHA512, Id::EC, MessageDigest::sha512, false),
    Scheme { id: SignatureScheme::ED25519, key: Id::ED25519, digest: None, is_pss: false },
    Scheme { id: SignatureScheme::ED448, key: Id::ED448, digest: None, is_pss: false },
    scheme(SignatureScheme::RSA_PSS_SHA256, Id::RSA, MessageDigest::sha256, true),
    scheme(SignatureScheme::RSA_PSS_SHA384, Id::RSA, MessageDigest::sha384, true),
    scheme(SignatureScheme::RSA_PSS_SHA512, Id::RSA, MessageDigest::sha512, true),
    // rsa_pss_pss_sha256 and its variants.
    scheme(SignatureScheme::Unknown(0x0809), Id::RSA_PSS, MessageDigest::sha256, true),
    scheme(SignatureScheme::Unknown(0x080a), Id::RSA_PSS, MessageDigest::sha384, true),
    scheme(SignatureScheme::Unknown(0x080b), Id::RSA_PSS, MessageDigest::sha512, true),
    scheme(SignatureScheme::RSA_PKCS1_SHA256, Id::RSA, MessageDigest::sha256, false),
    scheme(SignatureScheme::RSA_PKCS1_SHA384, Id::RSA, MessageDigest::sha384, false),
    scheme(SignatureScheme::RSA_PKCS1_SHA512, Id::RSA, MessageDigest::sha512, false),
];

/// The schemes that the peer may use.
pub fn schemes() -> Vec<SignatureScheme> {
    SCHEMES.iter().map(|scheme| scheme.id).collect()
}

/// Checks that the key of `certificate` has signed `message`.
pub fn verify(
    version: ProtocolVersion,
    message: &[u8],
    certificate: &[u8],
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let holds = || -> Result<bool, ErrorStack> {
        let key = X509::from_der(certificate)?.public_key()?;
        // TLS 1.3 allows RSA only with PSS.
        let is_allowed =
            |scheme: &Scheme| version == ProtocolVersion::TLSv1_2 || scheme.key != Id::RSA || scheme.is_pss;
        let scheme =
            SCHEMES.iter().find(|scheme| scheme.id == signed.scheme && scheme.key == key.id() && is_allowed(scheme));
        let Some(scheme) = scheme else { return Ok(false) };
        let mut verifier = match scheme.digest {
            Some(digest) => Verifier::new(digest(), &key)?,
            None => Verifier::new_without_digest(&key)?,
        };
        if scheme.is_pss {
            verifier.set_rsa_padding(Padding::PKCS1_PSS)?;
            verifier.set_rsa_pss_saltlen(RsaPssSaltlen::DIGEST_LENGTH)?;
        }
        verifier.verify_oneshot(signed.signature(), message)
    };
    match holds() {
        Ok(true) => Ok(HandshakeSignatureValid::assertion()),
        Ok(false) | Err(_) => Err(CertificateError::BadSignature.into()),
    }
}

/// This side's key with its certificate chain. Only checks that they belong together; the peer validates the rest.
pub fn certified(identity: &TlsIdentity, provider: &CryptoProvider) -> Result<CertifiedKey, String> {
    let key = PKey::private_key_from_der(identity.key.secret_der()).map_err(|_| "the keystore has a malformed key")?;
    let own = identity.chain.first().and_then(|own| X509::from_der(own).and_then(|own| own.public_key()).ok());
    if !own.ok_or("the keystore has a malformed certificate")?.public_eq(&key) {
        return Err(
            "the keystore's private key does not match its first certificate: put the leaf certificate first, then \
             its issuers"
                .into(),
        );
    }
    let signing: Arc<dyn SigningKey> = match (key.id(), key.bits()) {
        (Id::RSA, 1024..2048) => Arc::new(ShortRsaKey(key)),
        (Id::DSA, _) => {
            return Err("DSA keys are not supported: recreate the keystore with keytool -keyalg RSA".into());
        }
        _ => provider.key_provider.load_private_key(identity.key.clone_key()).map_err(|_| {
            "the keystore's key type is not supported: use RSA (1024 to 8192 bits), EC (P-256, P-384 or P-521) \
             or Ed25519"
        })?,
    };
    Ok(CertifiedKey::new(identity.chain.clone(), signing))
}

#[derive(Debug)]
struct ShortRsaKey(PKey<Private>);

impl SigningKey for ShortRsaKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        // Every client supports one of these, and a longer digest may be too large for the key.
        let mut usable = [SignatureScheme::RSA_PSS_SHA256, SignatureScheme::RSA_PKCS1_SHA256].into_iter();
        Some(Box::new(ShortRsaSigner(self.0.clone(), usable.find(|scheme| offered.contains(scheme))?)))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::RSA
    }
}

#[derive(Debug)]
struct ShortRsaSigner(PKey<Private>, SignatureScheme);

impl Signer for ShortRsaSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signed = openssl::sign::Signer::new(MessageDigest::sha256(), &self.0).and_then(|mut signer| {
            if self.1 == SignatureScheme::RSA_PSS_SHA256 {
                signer.set_rsa_padding(Padding::PKCS1_PSS)?;
                signer.set_rsa_pss_saltlen(RsaPssSaltlen::DIGEST_LENGTH)?;
            }
            signer.sign_oneshot_to_vec(message)
        });
        signed.map_err(|why| Error::General(why.to_string()))
    }

    fn scheme(&self) -> SignatureScheme {
        self.1
    }
}
