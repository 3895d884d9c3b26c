//! Reads keys and certificates in the formats that Kafka accepts: PEM, PKCS12, JKS and JCEKS.
//!
//! A store's format is detected from its contents, as in Java, where `ssl.keystore.type` matters only for PEM.
//!
//! Invariant: errors never include a password or a key.

mod jks;
mod pkcs12;

use std::sync::LazyLock;

use openssl::pkey::PKey;
use openssl::provider::Provider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::{Secret, der, pem};
use jks::JksEntry;

/// A private key with its certificate chain.
pub struct TlsIdentity {
    /// The certificate chain, with the leaf certificate first.
    pub chain: Vec<CertificateDer<'static>>,
    pub key: PrivateKeyDer<'static>,
}

/// The passwords of a key store.
#[derive(Clone, Default, Debug)]
pub struct StorePasswords {
    pub store: Secret,
    /// The key's password. If it is empty, the store's password is used.
    pub key: Secret,
}

impl StorePasswords {
    fn key_password(&self) -> &Secret {
        if self.key.0.is_empty() { &self.store } else { &self.key }
    }
}

/// The key and certificates of a key store.
pub fn identity(bytes: &[u8], passwords: &StorePasswords) -> Result<TlsIdentity, String> {
    let (key, chain) = if jks::is_one(bytes) {
        let key = jks::entries(bytes, Some(&passwords.store))?.into_iter().find_map(|entry| match entry {
            JksEntry::Key { protected, chain } => Some((protected, chain)),
            JksEntry::Trusted(_) => None,
        });
        let (protected, chain) = key.ok_or("no private key found")?;
        (jks::unprotect(&protected, passwords.key_password())?, chain)
    } else if let Some(text) = pem::text(bytes) {
        return pem_identity(&text, &text, &passwords.key);
    } else {
        pkcs12::entries(bytes, &passwords.store)?
            .keys
            .into_iter()
            .next()
            .ok_or("the keystore contains no private key with a certificate")?
    };
    Ok(TlsIdentity { chain, key: PrivateKeyDer::Pkcs8(key.into()) })
}

/// Parses a PEM key and its certificate chain. Both may be in the same text.
pub fn pem_identity(key: &str, chain: &str, password: &Secret) -> Result<TlsIdentity, String> {
    let chain = pem_certificates(chain)?;
    let block = pem::blocks(key, "PRIVATE KEY")?.into_iter().next().ok_or("no private key found")?;
    let key = match block.label.as_str() {
        "ENCRYPTED PRIVATE KEY" if password.0.is_empty() => {
            return Err("the private key is encrypted, but ssl.key.password is not set".into());
        }
        "ENCRYPTED PRIVATE KEY" => {
            PKey::private_key_from_pkcs8_passphrase(&block.bytes, for_openssl(password)?.as_bytes())
                .map_err(|_| "cannot decrypt the private key: wrong password?")?
        }
        _ => PKey::private_key_from_der(&block.bytes).map_err(|_| "malformed private key")?,
    };
    let key = key.private_key_to_pkcs8().map_err(|_| "malformed private key")?;
    Ok(TlsIdentity { chain, key: PrivateKeyDer::Pkcs8(key.into()) })
}

/// The certificates of a trust store, which must have at least one. For a key entry, only the key's own certificate is
/// trusted, and not its issuers. Without a password, a JKS file is read without an integrity check.
pub fn certificates(bytes: &[u8], password: Option<&Secret>) -> Result<Vec<CertificateDer<'static>>, String> {
    let trusted: Vec<CertificateDer<'static>> = if jks::is_one(bytes) {
        let trusted = |entry| match entry {
            JksEntry::Trusted(certificate) => Some(certificate),
            JksEntry::Key { chain, .. } => chain.into_iter().next(),
        };
        jks::entries(bytes, password)?.into_iter().filter_map(trusted).collect()
    } else if let Some(text) = pem::text(bytes) {
        return pem_certificates(&text);
    } else {
        let entries = pkcs12::entries(bytes, password.unwrap_or(&Secret::default()))?;
        entries.keys.into_iter().filter_map(|(_, chain)| chain.into_iter().next()).chain(entries.trusted).collect()
    };
    if trusted.is_empty() { Err("no certificate found".into()) } else { Ok(trusted) }
}

/// The certificates in a PEM text, which must have at least one.
pub fn pem_certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let certificate = |mut block: pem::PemBlock| {
        // A TRUSTED CERTIFICATE block has OpenSSL's auxiliary data after the certificate.
        let notes = der::first(&block.bytes).map_or(0, |value| value.rest.len());
        block.bytes.truncate(block.bytes.len() - notes);
        CertificateDer::from(block.bytes)
    };
    match pem::blocks(text, "CERTIFICATE")? {
        none if none.is_empty() => Err("no PEM certificate found".into()),
        blocks => Ok(blocks.into_iter().map(certificate).collect()),
    }
}

/// Converts a password to a form that OpenSSL accepts. Also enables the legacy ciphers that Java can decrypt (DES, RC2,
/// RC4) in OpenSSL.
fn for_openssl(password: &Secret) -> Result<&str, String> {
    static LEGACY_PROVIDER: LazyLock<Option<Provider>> =
        LazyLock::new(|| Provider::try_load(None, "legacy", true).ok());
    LazyLock::force(&LEGACY_PROVIDER);
    let text = std::str::from_utf8(&password.0).ok().filter(|text| !text.contains('\0'));
    text.ok_or_else(|| "the password is not valid UTF-8 or contains a NUL character".into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    fn passwords(store: &str, key: &str) -> StorePasswords {
        StorePasswords { store: Secret(store.into()), key: Secret(key.into()) }
    }

    #[test]
    fn every_form_holds_the_same_identity() {
        let expected = identity(&sample("server.pem"), &passwords("", "")).unwrap();
        for name in ["server.p12", "server.jks", "encrypted.pem", "encrypted-3des.pem"] {
            let found =
                identity(&sample(name), &passwords("secret", if name.ends_with("pem") { "secret" } else { "" }));
            let found = found.unwrap_or_else(|why| panic!("{name}: {why}"));
            assert_eq!(found.chain, expected.chain, "{name}");
            assert_eq!(found.key.secret_der(), expected.key.secret_der(), "{name}");
        }
    }

    #[test]
    fn a_key_that_keytool_made_is_used_without_its_public_half() {
        let made = identity(&sample("keytool.p12"), &passwords("secret", "")).unwrap();
        let provider = crate::tls::built_in();
        let key = provider.key_provider.load_private_key(made.key).unwrap();
        assert_eq!(rustls::sign::CertifiedKey::new(made.chain, key).keys_match(), Ok(()));
    }

    #[test]
    fn a_wrong_password_is_said_to_be_wrong() {
        for name in ["server.p12", "server.jks"] {
            let why = identity(&sample(name), &passwords("wrong", "")).err().unwrap();
            assert!(why.contains("password"), "{name}: {why}");
        }
        let why = identity(&sample("server.jks"), &passwords("secret", "wrong")).err().unwrap();
        assert!(why.contains("cannot decrypt"), "{why}");
        assert!(identity(&sample("encrypted.pem"), &passwords("", "")).err().unwrap().contains("ssl.key.password"));
        assert!(identity(&sample("encrypted.pem"), &passwords("", "wrong")).err().unwrap().contains("wrong password"));
    }

    #[test]
    fn trust_stores_hold_certificates_whoever_wrote_them() {
        let expected = certificates(&sample("ca.pem"), None).unwrap();
        assert_eq!(expected.len(), 1);
        for name in ["trust.p12", "trust-openssl.p12", "trust.jks"] {
            let found = certificates(&sample(name), Some(&Secret(b"secret".to_vec())));
            assert_eq!(found.unwrap_or_else(|why| panic!("{name}: {why}")), expected, "{name}");
        }
        assert_eq!(certificates(&sample("trust.jks"), None).unwrap(), expected, "unchecked without a password");
        assert!(certificates(&sample("trust.jks"), Some(&Secret(b"x".to_vec()))).is_err());
    }

    #[test]
    fn cut_and_changed_files_are_refused_or_read() {
        for name in ["server.jks", "trust.jks"] {
            let whole = sample(name);
            for end in 0..whole.len() {
                assert!(identity(&whole[..end], &passwords("secret", "")).is_err(), "{name}: {end} bytes");
                let _ = certificates(&whole[..end], None);
            }
        }
    }
}
