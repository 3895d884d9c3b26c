//! Certificate validation against a trust store. It accepts the certificates that Java 17 accepts by default.
//!
//! OpenSSL builds and validates the certification path. This file adds the rules where Java differs from OpenSSL:
//!
//! * A certificate that is itself in the trust store is accepted as is.
//! * A trusted certificate may issue others only if it has `CA:TRUE`, or is a self-signed version 1 certificate. Its
//!   own validity period is ignored.
//! * MD5 and keys below RSA 1024 are rejected. SHA-1 and RSA below 2048 bits are accepted, with one warning each.
//! * Only the peer's leaf certificate has to allow the purpose for which it is presented.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use openssl::asn1::{Asn1Time, Asn1TimeRef};
use openssl::error::ErrorStack;
use openssl::nid::Nid;
use openssl::pkey::Id;
use openssl::stack::Stack;
use openssl::x509::store::X509StoreBuilder;
use openssl::x509::verify::X509VerifyFlags;
use openssl::x509::{X509, X509NameRef, X509StoreContext};
use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use rustls::{CertificateError, OtherError};
use x509_parser::extensions::ParsedExtension;

use super::names::{distinguished_name, parsed};

/// The maximum number of certificates that a peer may present (`jdk.tls.maxCertificateChainLength`).
const CHAIN_MAX: usize = 10;

/// The maximum number of certificates that a process warns about.
const WARNED_MAX: usize = 1000;

/// The peer's role in the connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TlsPeerRole {
    Client,
    Server,
}

/// The certificates of a trust store.
pub struct TrustedCertificates {
    anchors: Vec<Anchor>,
    is_system_store: bool,
}

struct Anchor {
    der: CertificateDer<'static>,
    certificate: X509,
    may_issue: bool,
}

impl fmt::Debug for TrustedCertificates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} trusted certificates", self.anchors.len())
    }
}

impl TrustedCertificates {
    /// Trusts the given certificates.
    pub fn of(trusted: &[CertificateDer<'static>]) -> Result<TrustedCertificates, String> {
        let anchors = trusted.iter().cloned().map(Anchor::new).collect::<Option<_>>();
        Ok(TrustedCertificates {
            anchors: anchors.ok_or("the truststore has a malformed certificate")?,
            is_system_store: false,
        })
    }

    /// Trusts the operating system's certificate authorities, or those in `SSL_CERT_FILE` and `SSL_CERT_DIR`.
    pub fn of_the_system() -> TrustedCertificates {
        let anchors = rustls_native_certs::load_native_certs().certs.into_iter().filter_map(Anchor::new).collect();
        TrustedCertificates { anchors, is_system_store: true }
    }

    /// The subject names of the trusted certificates, in DER.
    pub fn subjects(&self) -> impl Iterator<Item = Vec<u8>> {
        self.anchors.iter().filter_map(|anchor| anchor.certificate.subject_name().to_der().ok())
    }

    /// Validates the peer's certificate, which was presented together with `issuers`.
    pub fn check(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        role: TlsPeerRole,
        now_ms: i64,
    ) -> Result<(), CertificateError> {
        if self.anchors.is_empty() {
            return Err(refused("no truststore is set and the system has no CA certificates: install ca-certificates"));
        }
        if issuers.len() >= CHAIN_MAX {
            return Err(refused("the certificate chain is too long"));
        }
        let shown = [own].into_iter().chain(issuers).map(|der| X509::from_der(der)).collect::<Result<Vec<_>, _>>();
        let shown = shown.map_err(|_| CertificateError::BadEncoding)?;
        let path = match self.anchors.iter().any(|anchor| anchor.der == *own) {
            true => vec![shown[0].clone()],
            false if !serves(own, role)? => return Err(CertificateError::InvalidPurpose),
            false => self.path(&shown, role, now_ms)?,
        };
        if path.iter().any(|certificate| key_strength(certificate) == CryptoStrength::Broken) {
            return Err(refused("a key in the certificate chain is too short"));
        }
        let warnings = path.iter().filter_map(|certificate| first_warning(&certificate.to_der().ok()?, now_ms));
        warnings.for_each(|warning| tracing::warn!("{warning}"));
        Ok(())
    }

    /// Builds the path from the peer's leaf certificate to a trusted one. Several certificate authorities may share a
    /// name, and OpenSSL would try only one of them.
    fn path(&self, shown: &[X509], role: TlsPeerRole, now_ms: i64) -> Result<Vec<X509>, CertificateError> {
        let mut refusal = CertificateError::UnknownIssuer;
        let is_named =
            |anchor: &&Anchor| shown.iter().any(|one| is_same(one.issuer_name(), anchor.certificate.subject_name()));
        for anchor in self.anchors.iter().filter(is_named) {
            let found = match anchor.may_issue {
                true => validated(shown, &anchor.certificate).unwrap_or(Err(CertificateError::BadEncoding)),
                false => Err(refused(
                    "the issuer's certificate in the truststore is not a CA certificate: it needs CA:TRUE and the \
                     keyCertSign key usage",
                )),
            };
            match found.and_then(|path| self.check_issued(&path[..path.len() - 1], role, now_ms).map(|()| path)) {
                Ok(path) => return Ok(path),
                Err(why) => refusal = why,
            }
        }
        Err(refusal)
    }

    /// Checks the validity periods and signature digests of the certificates below the trust anchor.
    fn check_issued(&self, issued: &[X509], role: TlsPeerRole, now_ms: i64) -> Result<(), CertificateError> {
        let now = Asn1Time::from_unix(now_ms / 1000).map_err(|_| CertificateError::Expired)?;
        for certificate in issued {
            let before = |earlier: &_, later: &_| Asn1TimeRef::compare(earlier, later).is_ok_and(|order| order.is_le());
            if !before(certificate.not_before(), &now) {
                return Err(CertificateError::NotValidYet);
            }
            if !before(&now, certificate.not_after()) {
                return Err(CertificateError::Expired);
            }
            match digest_strength(certificate) {
                CryptoStrength::Broken => {
                    return Err(refused("a certificate in the chain is signed with MD5 or another insecure algorithm"));
                }
                CryptoStrength::Weak if self.is_system_store && role == TlsPeerRole::Server => {
                    return Err(refused(
                        "a certificate is signed with SHA-1, which is not accepted with the system truststore",
                    ));
                }
                CryptoStrength::Weak | CryptoStrength::Good => {}
            }
        }
        Ok(())
    }
}

impl Anchor {
    fn new(der: CertificateDer<'static>) -> Option<Anchor> {
        let certificate = X509::from_der(&der).ok()?;
        let fields = parsed(&der).ok()?;
        let is_authority = fields.basic_constraints().is_ok_and(|found| found.is_some_and(|found| found.value.ca));
        let signs = fields.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()));
        let is_old_root = certificate.version() == 0 && has_signed(&certificate, &certificate);
        Some(Anchor { may_issue: (is_authority && signs) || is_old_root, certificate, der })
    }
}

/// The path that OpenSSL finds from `shown[0]` to `anchor`, including both. Validity periods are not checked.
fn validated(shown: &[X509], anchor: &X509) -> Result<Result<Vec<X509>, CertificateError>, ErrorStack> {
    let own = &shown[0];
    // Scripts often give a CA and the certificates that it issues the same name. OpenSSL then treats those certificates
    // as self-signed.
    let is_namesake = is_same(own.subject_name(), anchor.subject_name()) && has_signed(anchor, own);
    let mut store = X509StoreBuilder::new()?;
    store.add_cert(if is_namesake { own.clone() } else { anchor.clone() })?;
    store.set_flags(X509VerifyFlags::PARTIAL_CHAIN | X509VerifyFlags::NO_CHECK_TIME | X509VerifyFlags::POLICY_CHECK)?;
    let mut issuers = Stack::new()?;
    shown[1..].iter().try_for_each(|issuer| issuers.push(issuer.clone()))?;
    X509StoreContext::new()?.init(&store.build(), own, &issuers, |context| {
        Ok(match (context.verify_cert()?, context.chain()) {
            (true, _) if is_namesake => Ok(vec![own.clone(), anchor.clone()]),
            (true, Some(path)) if path.len() > 1 => Ok(path.iter().map(ToOwned::to_owned).collect()),
            _ => Err(refused(context.error().error_string())),
        })
    })
}

/// True if `certificate` names `issuer` as its issuer and is signed with its key.
pub fn has_signed(issuer: &X509, certificate: &X509) -> bool {
    is_same(issuer.subject_name(), certificate.issuer_name())
        && issuer.public_key().and_then(|key| certificate.verify(&key)).unwrap_or(false)
}

fn is_same(one: &X509NameRef, other: &X509NameRef) -> bool {
    one.try_cmp(other).is_ok_and(|order| order.is_eq())
}

/// True if no extension forbids using the certificate in this role.
fn serves(certificate: &[u8], role: TlsPeerRole) -> Result<bool, CertificateError> {
    let fields = parsed(certificate).map_err(|_| CertificateError::BadEncoding)?;
    let is_client = role == TlsPeerRole::Client;
    // OpenSSL rejects malformed extensions.
    Ok(fields.extensions().iter().all(|extension| match extension.parsed_extension() {
        // Java has cipher suites in which the server's key only decrypts.
        ParsedExtension::KeyUsage(usage) => usage.digital_signature() || (!is_client && usage.key_encipherment()),
        ParsedExtension::ExtendedKeyUsage(usage) => {
            usage.any || if is_client { usage.client_auth } else { usage.server_auth }
        }
        ParsedExtension::NSCertType(kind) => {
            if is_client {
                kind.ssl_client()
            } else {
                kind.ssl_server()
            }
        }
        ParsedExtension::ParseError { .. } => {
            !["2.5.29.15", "2.5.29.37"].contains(&extension.oid.to_id_string().as_str())
        }
        _ => true,
    }))
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum CryptoStrength {
    Broken,
    Weak,
    Good,
}

fn key_strength(certificate: &X509) -> CryptoStrength {
    match certificate.public_key().map(|key| (key.id(), key.bits())) {
        Ok((Id::RSA | Id::RSA_PSS | Id::DSA, ..1024) | (Id::EC, ..224)) | Err(_) => CryptoStrength::Broken,
        Ok((Id::RSA | Id::RSA_PSS | Id::DSA, ..2048)) => CryptoStrength::Weak,
        Ok(_) => CryptoStrength::Good,
    }
}

fn digest_strength(certificate: &X509) -> CryptoStrength {
    match certificate.signature_algorithm().object().nid().signature_algorithms().map(|parts| parts.digest) {
        None | Some(Nid::MD2 | Nid::MD4 | Nid::MD5 | Nid::MDC2 | Nid::SHA | Nid::RIPEMD160) => CryptoStrength::Broken,
        Some(Nid::SHA1) => CryptoStrength::Weak,
        Some(_) => CryptoStrength::Good,
    }
}

/// A warning if the certificate is weak or has expired, and this process has not warned about it before.
pub fn first_warning(der: &[u8], now_ms: i64) -> Option<String> {
    static WARNED: Mutex<BTreeSet<[u8; 32]>> = Mutex::new(BTreeSet::new());
    let certificate = X509::from_der(der).ok()?;
    // The signature on a self-signed certificate protects nothing, unless it is all that the certificate is for.
    let is_root = is_same(certificate.subject_name(), certificate.issuer_name())
        && parsed(der).ok()?.basic_constraints().is_ok_and(|found| found.is_some_and(|found| found.value.ca));
    let faults = [
        (
            !is_root && digest_strength(&certificate) != CryptoStrength::Good,
            "is signed with SHA-1 or a weaker algorithm",
        ),
        (key_strength(&certificate) != CryptoStrength::Good, "has a weak key, such as RSA 1024"),
        (certificate.not_after() < Asn1Time::from_unix(now_ms / 1000).ok()?, "has expired"),
    ];
    let faults: Vec<&str> = faults.iter().filter(|(has, _)| *has).map(|(_, fault)| *fault).collect();
    if faults.is_empty() {
        return None;
    }
    let name = distinguished_name(der).ok()?;
    let mut warned = WARNED.lock();
    let is_new = warned.len() < WARNED_MAX && warned.insert(openssl::sha::sha256(der));
    is_new.then(|| format!("certificate {name:?} {}: replace it", faults.join(" and ")))
}

/// A rejection reason for which rustls has no variant. rustls prints it with `Debug`.
struct CertificateRefusal(&'static str);

impl fmt::Debug for CertificateRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

impl fmt::Display for CertificateRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

impl std::error::Error for CertificateRefusal {}

fn refused(why: &'static str) -> CertificateError {
    CertificateError::Other(OtherError(Arc::new(CertificateRefusal(why))))
}
