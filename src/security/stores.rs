//! Keys and certificates in the forms that Kafka takes: PEM, PKCS12 and JKS.
//!
//! The bytes say which form a store has, as in Java, where `ssl.keystore.type` matters for PEM only. Invariant: errors
//! never show a password or a key.

use std::fmt::Display;

use aws_lc_rs::digest;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use p12_keystore::{KeyStore, Pkcs12Archive, Pkcs12ImportPolicy};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::{Secret, der};

/// A key with its certificate, and those of its issuers.
pub struct TlsIdentity {
    /// The own one first.
    pub chain: Vec<CertificateDer<'static>>,
    pub key: PrivateKeyDer<'static>,
}

/// The passwords of a key store.
#[derive(Clone, Default, Debug)]
pub struct StorePasswords {
    pub store: Secret,
    /// Of the key; that of the store if it is empty.
    pub key: Secret,
}

impl StorePasswords {
    fn of_key(&self) -> &Secret {
        if self.key.0.is_empty() { &self.store } else { &self.key }
    }
}

const JKS_MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];

/// True for text with PEM blocks.
fn is_pem(bytes: &[u8]) -> bool {
    bytes.windows(11).any(|window| window == b"-----BEGIN ")
}

/// The key and certificates of a key store.
pub fn identity(bytes: &[u8], passwords: &StorePasswords) -> Result<TlsIdentity, String> {
    if bytes.starts_with(&JKS_MAGIC) {
        let entries = jks_entries(bytes, Some(&passwords.store))?;
        let key = entries.into_iter().find_map(|entry| match entry {
            JksEntry::Key { protected, chain } => Some((protected, chain)),
            JksEntry::Trusted(_) => None,
        });
        let (protected, chain) = key.ok_or("it has no key")?;
        let key = unprotect(&protected, passwords.of_key())?;
        return Ok(TlsIdentity { chain, key: PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key)) });
    }
    if is_pem(bytes) {
        return pem_identity(bytes, bytes, &passwords.key);
    }
    let password = text(&passwords.store)?;
    let store = KeyStore::from_pkcs12(bytes, password, Pkcs12ImportPolicy::Relaxed).map_err(unreadable)?;
    let (_, keys) = store.private_key_chain().ok_or("it has no key")?;
    let chain = keys.certs().iter().map(|certificate| CertificateDer::from(certificate.as_der().to_vec())).collect();
    let key = PrivatePkcs8KeyDer::from(keys.key().as_der().to_vec());
    Ok(TlsIdentity { chain, key: PrivateKeyDer::Pkcs8(key) })
}

/// A key and its certificates in PEM, which may be one text.
pub fn pem_identity(key: &[u8], chain: &[u8], password: &Secret) -> Result<TlsIdentity, String> {
    let chain = pem_certificates(chain)?;
    if chain.is_empty() {
        return Err("it has no certificate".into());
    }
    let key = match encrypted_block(key)? {
        Some(_) if password.0.is_empty() => return Err("its key is encrypted, and there is no ssl.key.password".into()),
        Some(encrypted) => {
            let store = Pkcs12Archive::from_pkcs12(&store_of(&encrypted), text(password)?);
            let store = store.map_err(|why| format!("its key cannot be decrypted: wrong password? ({why})"))?;
            let key = store.keys.first().ok_or("it has no private key")?.key.as_der().to_vec();
            PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key))
        }
        None => PrivateKeyDer::from_pem_slice(key).map_err(|_| "it has no private key")?,
    };
    Ok(TlsIdentity { chain, key })
}

/// The certificates of a trust store. Without a password its bytes are taken as they are.
pub fn certificates(bytes: &[u8], password: Option<&Secret>) -> Result<Vec<CertificateDer<'static>>, String> {
    if bytes.starts_with(&JKS_MAGIC) {
        let trusted = |entry| match entry {
            JksEntry::Trusted(certificate) => vec![certificate],
            JksEntry::Key { chain, .. } => chain,
        };
        return Ok(jks_entries(bytes, password)?.into_iter().flat_map(trusted).collect());
    }
    if is_pem(bytes) {
        return pem_certificates(bytes);
    }
    let none = Secret::default();
    let archive = Pkcs12Archive::from_pkcs12(bytes, text(password.unwrap_or(&none))?).map_err(unreadable)?;
    Ok(archive.certs.iter().map(|bag| CertificateDer::from(bag.cert.as_der().to_vec())).collect())
}

/// The certificates in a text of PEM blocks.
pub fn pem_certificates(text: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    CertificateDer::pem_slice_iter(text).collect::<Result<_, _>>().map_err(|why| format!("malformed PEM: {why}"))
}

fn unreadable(why: impl Display) -> String {
    format!("it cannot be read, its password may be wrong: {why}")
}

fn text(password: &Secret) -> Result<&str, String> {
    std::str::from_utf8(&password.0).map_err(|_| "its password is not UTF-8".into())
}

/// A PKCS12 store with nothing but an encrypted key. Java and openssl encrypt keys in as many ways as stores.
fn store_of(encrypted_key: &[u8]) -> Vec<u8> {
    const DATA: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
    const ENCRYPTED_KEY: &[u8] = b"\x06\x0b\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x02";
    let sequence = |parts: &[&[u8]]| der::value(0x30, parts);
    let data = |content: Vec<u8>| sequence(&[DATA, &der::value(0xa0, &[&der::value(4, &[&content])])]);
    let bag = sequence(&[ENCRYPTED_KEY, &der::value(0xa0, &[encrypted_key])]);
    sequence(&[b"\x02\x01\x03", &data(sequence(&[&data(sequence(&[&bag]))]))])
}

/// The bytes of an encrypted key, if there is one.
fn encrypted_block(pem: &[u8]) -> Result<Option<Vec<u8>>, String> {
    const KIND: &str = "ENCRYPTED PRIVATE KEY-----";
    let pem = String::from_utf8_lossy(pem);
    let Some((_, block)) = pem.split_once(&format!("-----BEGIN {KIND}")) else { return Ok(None) };
    let block = block.split("-----END").next().unwrap_or_default();
    let block: String = block.split_whitespace().collect();
    BASE64.decode(block).map(Some).map_err(|why| format!("malformed PEM: {why}"))
}

/// An entry of a JKS file.
enum JksEntry {
    Key { protected: Vec<u8>, chain: Vec<CertificateDer<'static>> },
    Trusted(CertificateDer<'static>),
}

/// Takes fields off the front of a JKS file.
struct JksReader<'a>(&'a [u8]);

impl<'a> JksReader<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8], String> {
        let (taken, rest) = self.0.split_at_checked(count).ok_or("the file ends too early")?;
        self.0 = rest;
        Ok(taken)
    }

    fn number(&mut self, bytes: usize) -> Result<usize, String> {
        Ok(self.take(bytes)?.iter().fold(0, |number, byte| number << 8 | usize::from(*byte)))
    }

    fn certificate(&mut self, version: usize) -> Result<CertificateDer<'static>, String> {
        if version > 1 {
            // Its type, which is always X.509.
            let length = self.number(2)?;
            self.take(length)?;
        }
        let length = self.number(4)?;
        Ok(CertificateDer::from(self.take(length)?.to_vec()))
    }
}

fn sha1(parts: &[&[u8]]) -> Vec<u8> {
    let mut context = digest::Context::new(&digest::SHA1_FOR_LEGACY_USE_ONLY);
    parts.iter().for_each(|part| context.update(part));
    context.finish().as_ref().to_vec()
}

const SHA1_BYTES: usize = 20;

/// A password as JKS hashes it.
fn utf16(password: &Secret) -> Vec<u8> {
    String::from_utf8_lossy(&password.0).encode_utf16().flat_map(u16::to_be_bytes).collect()
}

fn jks_entries(bytes: &[u8], password: Option<&Secret>) -> Result<Vec<JksEntry>, String> {
    let (content, checksum) = bytes.split_last_chunk::<SHA1_BYTES>().ok_or("the file ends too early")?;
    if let Some(password) = password
        && sha1(&[&utf16(password), b"Mighty Aphrodite", content]) != checksum
    {
        return Err("keystore was tampered with, or password was incorrect".into());
    }
    let mut fields = JksReader(content);
    fields.take(JKS_MAGIC.len())?;
    let (version, count) = (fields.number(4)?, fields.number(4)?);
    let mut entries = Vec::new();
    for _ in 0..count {
        let kind = fields.number(4)?;
        // Its name and its date.
        let name = fields.number(2)?;
        fields.take(name + 8)?;
        entries.push(match kind {
            1 => {
                let length = fields.number(4)?;
                let protected = fields.take(length)?.to_vec();
                let count = fields.number(4)?;
                let mut chain = Vec::new();
                for _ in 0..count {
                    chain.push(fields.certificate(version)?);
                }
                JksEntry::Key { protected, chain }
            }
            2 => JksEntry::Trusted(fields.certificate(version)?),
            _ => return Err("it has an entry of an unknown kind".into()),
        });
    }
    Ok(entries)
}

/// Undoes Sun's protection of a key: a salt, the key under a stream of hashes, and a checksum.
fn unprotect(protected: &[u8], password: &Secret) -> Result<Vec<u8>, String> {
    let content = der::first(protected).and_then(|info| der::first(der::first(info.content)?.rest));
    let content = content.map(|value| value.content);
    let parts = content.and_then(|content| {
        let (salt, rest) = content.split_first_chunk::<SHA1_BYTES>()?;
        Some((salt, rest.split_last_chunk::<SHA1_BYTES>()?))
    });
    let (salt, (hidden, checksum)) = parts.ok_or("its key is malformed")?;
    let password = utf16(password);
    let (mut key, mut mask) = (Vec::with_capacity(hidden.len()), salt.to_vec());
    for part in hidden.chunks(SHA1_BYTES) {
        mask = sha1(&[&password, &mask]);
        key.extend(part.iter().zip(&mask).map(|(byte, mask)| byte ^ mask));
    }
    match sha1(&[&password, &key]) == checksum {
        true => Ok(key),
        false => Err("its key cannot be decrypted: wrong password?".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::sample;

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
        let provider = crate::security::tls::built_in();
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
        assert!(why.contains("cannot be decrypted"), "{why}");
        assert!(identity(&sample("encrypted.pem"), &passwords("", "")).err().unwrap().contains("ssl.key.password"));
        assert!(identity(&sample("encrypted.pem"), &passwords("", "wrong")).err().unwrap().contains("wrong password"));
    }

    #[test]
    fn trust_stores_hold_certificates_whoever_wrote_them() {
        let expected = pem_certificates(&sample("ca.pem")).unwrap();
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
