//! Java's own keystore formats: JKS, and JCEKS, which differs in its magic number and in how it protects keys.

use aws_lc_rs::digest;
use openssl::hash::{MessageDigest, hash};
use openssl::symm::{Cipher, decrypt};
use rustls::pki_types::CertificateDer;

use crate::{Secret, der};

const MAGIC_BYTES: usize = 4;
const WRONG_PASSWORD: &str = "cannot decrypt the private key: wrong password?";

/// True for a JKS or JCEKS file.
pub fn is_one(bytes: &[u8]) -> bool {
    bytes.starts_with(&[0xfe, 0xed, 0xfe, 0xed]) || bytes.starts_with(&[0xce; MAGIC_BYTES])
}

/// An entry of a JKS file.
pub enum JksEntry {
    Key { protected: Vec<u8>, chain: Vec<CertificateDer<'static>> },
    Trusted(CertificateDer<'static>),
}

/// Reads the fields of a JKS file in order.
struct JksReader<'a>(&'a [u8]);

impl<'a> JksReader<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8], String> {
        let (taken, rest) = self.0.split_at_checked(count).ok_or("unexpected end of file")?;
        self.0 = rest;
        Ok(taken)
    }

    fn number(&mut self, bytes: usize) -> Result<usize, String> {
        Ok(self.take(bytes)?.iter().fold(0, |number, byte| number << 8 | usize::from(*byte)))
    }

    fn certificate(&mut self, version: usize) -> Result<CertificateDer<'static>, String> {
        if version > 1 {
            // Skip the certificate type, which is always X.509.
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

/// Encodes a password as JKS does before hashing it.
fn utf16(password: &Secret) -> Vec<u8> {
    String::from_utf8_lossy(&password.0).encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// Parses the entries of a file. Without a password, the checksum is not verified.
pub fn entries(bytes: &[u8], password: Option<&Secret>) -> Result<Vec<JksEntry>, String> {
    let (content, checksum) = bytes.split_last_chunk::<SHA1_BYTES>().ok_or("unexpected end of file")?;
    if let Some(password) = password
        && sha1(&[&utf16(password), b"Mighty Aphrodite", content]) != checksum
    {
        return Err("keystore was tampered with, or password was incorrect".into());
    }
    let mut fields = JksReader(content);
    fields.take(MAGIC_BYTES)?;
    let version = fields.number(4)?;
    let count = fields.number(4)?;
    let mut entries = Vec::new();
    for _ in 0..count {
        let kind = fields.number(4)?;
        // Skip the entry's alias and date.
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
            3 => {
                return Err("the keystore has secret key entries, which Ottla cannot read. Remove those entries".into());
            }
            _ => return Err("unknown keystore entry type".into()),
        });
    }
    Ok(entries)
}

/// Decrypts the key of an entry, and returns it in PKCS8 format.
pub fn unprotect(protected: &[u8], password: &Secret) -> Result<Vec<u8>, String> {
    /// PBEWithMD5AndTripleDES.
    const JCEKS_PBE_OID: &[u8] = b"\x2b\x06\x01\x04\x01\x2a\x02\x13\x01";
    let parts = der::first(protected).and_then(|info| {
        let algorithm = der::first(info.content)?;
        Some((der::first(algorithm.content)?, der::first(algorithm.rest)?.content))
    });
    match parts.ok_or("malformed private key")? {
        (id, content) if id.content == JCEKS_PBE_OID => {
            decrypted(id.rest, content, password).ok_or(WRONG_PASSWORD.into())
        }
        (_, content) => decrypt_jks_key(content, password),
    }
}

/// Decrypts a JCEKS key. Each half of the salt is hashed with the password, and the two results form the key and the
/// IV.
fn decrypted(parameters: &[u8], content: &[u8], password: &Secret) -> Option<Vec<u8>> {
    /// As in Java.
    const ITERATIONS_MAX: u32 = 5_000_000;
    let salt = der::first(der::first(parameters)?.content)?;
    let rounds = der::first(salt.rest)?
        .content
        .iter()
        .try_fold(0u32, |number, byte| number.checked_mul(256)?.checked_add((*byte).into()));
    let rounds = rounds.filter(|rounds| (1..=ITERATIONS_MAX).contains(rounds) && salt.content.len() == 8)?;
    let mut derived = Vec::new();
    for half in salt.content.chunks(4) {
        let round =
            |last: Vec<u8>, _| hash(MessageDigest::md5(), &[&last[..], &password.0].concat()).map(|next| next.to_vec());
        derived.extend((0..rounds).try_fold(half.to_vec(), round).ok()?);
    }
    let (key, vector) = derived.split_at(24);
    let plain = decrypt(Cipher::des_ede3_cbc(), key, Some(vector), content).ok()?;
    der::first(&plain).is_some_and(|whole| whole.rest.is_empty()).then_some(plain)
}

/// Decrypts a JKS key, which is stored as a salt, the key masked with a stream of hashes, and a checksum.
fn decrypt_jks_key(content: &[u8], password: &Secret) -> Result<Vec<u8>, String> {
    let parts = content.split_first_chunk::<SHA1_BYTES>();
    let parts = parts.and_then(|(salt, rest)| Some((salt, rest.split_last_chunk::<SHA1_BYTES>()?)));
    let (salt, (hidden, checksum)) = parts.ok_or("malformed private key")?;
    let password = utf16(password);
    let mut key = Vec::with_capacity(hidden.len());
    let mut mask = salt.to_vec();
    for part in hidden.chunks(SHA1_BYTES) {
        mask = sha1(&[&password, &mask]);
        key.extend(part.iter().zip(&mask).map(|(byte, mask)| byte ^ mask));
    }
    match sha1(&[&password, &key]) == checksum {
        true => Ok(key),
        false => Err(WRONG_PASSWORD.into()),
    }
}
