//! Reads PKCS12 stores, and interprets their entries as Java does.
//!
//! `p12_keystore` reports which certificates are marked as trusted, but reads only DER and the common ciphers. OpenSSL
//! reads the other files, such as those from Bouncy Castle, but does not report the trust marks.

use openssl::pkcs12::Pkcs12;
use openssl::pkey::PKey;
use openssl::x509::X509;
use p12_keystore::Pkcs12Archive;
use p12_keystore::error::Error;
use rustls::pki_types::CertificateDer;

use super::for_openssl;
use crate::Secret;
use crate::trust::has_signed;

/// The contents of a PKCS12 store.
pub struct Pkcs12Entries {
    /// Each key in PKCS8 format, with its certificate chain.
    pub keys: Vec<(Vec<u8>, Vec<CertificateDer<'static>>)>,
    /// The certificates that are standalone entries.
    pub trusted: Vec<CertificateDer<'static>>,
}

/// Opens a store.
pub fn entries(bytes: &[u8], password: &Secret) -> Result<Pkcs12Entries, String> {
    let password = for_openssl(password)?;
    match Pkcs12Archive::from_pkcs12(bytes, password) {
        Ok(archive) => from_archive(&archive).map_err(|_| "malformed key or certificate".into()),
        Err(Error::MacError(_)) => Err("keystore was tampered with, or password was incorrect".into()),
        Err(_) => {
            let store = Pkcs12::from_der(bytes).map_err(|_| "unknown format: expected PEM, PKCS12, JKS or JCEKS")?;
            parse_with_openssl(&store, password).map_err(|_| "cannot read the PKCS12 file: wrong password?".into())
        }
    }
}

type OpensslResult<T> = Result<T, openssl::error::ErrorStack>;

fn from_archive(archive: &Pkcs12Archive) -> OpensslResult<Pkcs12Entries> {
    let all = archive.certs.iter().map(|bag| X509::from_der(bag.cert.as_der())).collect::<OpensslResult<Vec<_>>>()?;
    let mut keys = Vec::new();
    for bag in &archive.keys {
        let key = PKey::private_key_from_der(bag.key.as_der())?;
        let fitting =
            || archive.certs.iter().zip(&all).filter(|(_, one)| one.public_key().is_ok_and(|of| of.public_eq(&key)));
        // A replaced certificate may remain as a standalone entry with the same key.
        if let Some((_, own)) = fitting().find(|(bag, _)| bag.local_key_id.is_some()).or_else(|| fitting().next()) {
            keys.push((bag.key.as_der().to_vec(), encode_der(chain(own, &all))?));
        }
    }
    // OpenSSL before 3.2 cannot mark a certificate as trusted, and a store without a key can only be a trust store.
    let marked = archive.certs.iter().zip(&all).filter(|(bag, _)| bag.trusted || archive.keys.is_empty());
    Ok(Pkcs12Entries { keys, trusted: encode_der(marked.map(|(_, certificate)| certificate))? })
}

fn parse_with_openssl(store: &Pkcs12, password: &str) -> OpensslResult<Pkcs12Entries> {
    let parsed = store.parse2(password)?;
    let mut others: Vec<X509> = parsed.ca.into_iter().flatten().collect();
    let (Some(key), Some(own)) = (parsed.pkey, parsed.cert) else {
        return Ok(Pkcs12Entries { keys: Vec::new(), trusted: encode_der(&others)? });
    };
    let chain: Vec<X509> = chain(&own, &others).into_iter().cloned().collect();
    // A standalone entry has an alias. It appears a second time if it is also an issuer of the key's certificate.
    for issuer in &chain {
        others.iter().position(|other| other == issuer).map(|at| others.remove(at));
    }
    others.retain(|other| other.alias().is_some());
    Ok(Pkcs12Entries { keys: vec![(key.private_key_to_pkcs8()?, encode_der(&chain)?)], trusted: encode_der(&others)? })
}

/// Builds the chain of a certificate and its issuers from `all`, which may be in any order.
fn chain<'a>(own: &'a X509, all: &'a [X509]) -> Vec<&'a X509> {
    let mut chain = vec![own];
    while let Some(issuer) = all.iter().find(|one| !chain.contains(one) && has_signed(one, chain[chain.len() - 1])) {
        chain.push(issuer);
    }
    chain
}

fn encode_der<'a>(certificates: impl IntoIterator<Item = &'a X509>) -> OpensslResult<Vec<CertificateDer<'static>>> {
    certificates.into_iter().map(|certificate| certificate.to_der().map(CertificateDer::from)).collect()
}
