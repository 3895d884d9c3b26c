//! TLS for listeners and for connections to other nodes.
//!
//! Both hold what new connections use, and take other certificates while they run; connections that are open keep
//! theirs. Invariant: the settings that the certificates come from are read whole before anything is replaced.

mod record_stream;

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use aws_lc_rs::digest;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, ServerConfig, SignatureScheme,
    SupportedProtocolVersion, version,
};
use tokio::io::AsyncReadExt;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::names::{PrincipalMapping, alternative_names, distinguished_name, has_common_name};
use super::stores::TlsIdentity;
use crate::env::Duplex;
use record_stream::RecordStream;

/// The first byte of a TLS handshake.
const HANDSHAKE: u8 = 0x16;

/// Whether clients show a certificate (`ssl.client.auth`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClientCertificates {
    None,
    Requested,
    Required,
}

/// What the settings of one listener say about TLS, with the files that they name.
pub struct TlsMaterial {
    pub identity: Option<TlsIdentity>,
    pub trusted: Vec<CertificateDer<'static>>,
    /// `ssl.enabled.protocols`.
    pub protocols: Vec<String>,
    /// `ssl.cipher.suites`; empty means all.
    pub cipher_suites: Vec<String>,
    pub client_certificates: ClientCertificates,
    /// False if `ssl.endpoint.identification.algorithm` is empty.
    pub checks_host_names: bool,
    pub mapping: PrincipalMapping,
    /// A hash of everything that was read.
    pub fingerprint: Vec<u8>,
}

/// The algorithms that are built in.
pub fn built_in() -> CryptoProvider {
    rustls::crypto::aws_lc_rs::default_provider()
}

/// A hash of these bytes, for [`TlsMaterial::fingerprint`].
pub fn fingerprint(parts: &[Vec<u8>]) -> Vec<u8> {
    let mut context = digest::Context::new(&digest::SHA256);
    for part in parts {
        context.update(&(part.len() as u64).to_be_bytes());
        context.update(part);
    }
    context.finish().as_ref().to_vec()
}

impl TlsMaterial {
    fn provider(&self) -> Result<Arc<CryptoProvider>, String> {
        let mut provider = built_in();
        if !self.cipher_suites.is_empty() {
            // Java and rustls write the names of TLS 1.3 differently.
            let name = |suite: &rustls::SupportedCipherSuite| format!("{:?}", suite.suite()).replace("TLS13_", "TLS_");
            provider.cipher_suites.retain(|suite| self.cipher_suites.contains(&name(suite)));
            if provider.cipher_suites.is_empty() {
                let known: Vec<String> = built_in().cipher_suites.iter().map(name).collect();
                return Err(format!("ssl.cipher.suites names none that is built in; there are {}", known.join(", ")));
            }
        }
        Ok(Arc::new(provider))
    }

    fn versions(&self) -> Result<Vec<&'static SupportedProtocolVersion>, String> {
        let known = [("TLSv1.3", &version::TLS13), ("TLSv1.2", &version::TLS12)];
        let enabled = known.iter().filter(|(name, _)| self.protocols.iter().any(|protocol| protocol == name));
        let versions: Vec<&'static SupportedProtocolVersion> = enabled.map(|(_, version)| *version).collect();
        match versions.is_empty() {
            true => Err("ssl.enabled.protocols names neither TLSv1.2 nor TLSv1.3, and no other is built in".into()),
            false => Ok(versions),
        }
    }

    fn roots(&self) -> Result<Arc<RootCertStore>, String> {
        let mut roots = RootCertStore::empty();
        if self.trusted.is_empty() {
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        }
        for certificate in &self.trusted {
            roots.add(certificate.clone()).map_err(|why| format!("a certificate of the trust store: {why}"))?;
        }
        Ok(Arc::new(roots))
    }

    /// The own certificate.
    fn leaf(&self) -> Option<&CertificateDer<'static>> {
        self.identity.as_ref()?.chain.first()
    }

    /// Refuses the certificate of another side that these roots do not stand for.
    fn trusts(&self, other: &TlsMaterial, now_ms: i64) -> Result<(), String> {
        let Some((leaf, chain)) = other.identity.as_ref().and_then(|identity| identity.chain.split_first()) else {
            return Ok(());
        };
        let verifier = WebPkiServerVerifier::builder_with_provider(self.roots()?, self.provider()?).build();
        let verifier = verifier.map_err(|why| format!("the trust store: {why}"))?;
        let verifier = ServerVerifier { verifier, checks_host_names: false };
        let name = ServerName::try_from("localhost").map_err(|why| why.to_string())?;
        let now = UnixTime::since_unix_epoch(Duration::from_millis(u64::try_from(now_ms).unwrap_or(0)));
        let verified = verifier.verify_server_cert(leaf, chain, &name, &[], now);
        verified.map(drop).map_err(|why| {
            format!("the key store and the trust store, one of them new and one in use, do not fit each other: {why}")
        })
    }

    /// The own certificate and key. It is not checked: clients judge it.
    fn certified(&self, provider: &CryptoProvider) -> Result<Option<SingleCertAndKey>, String> {
        let Some(TlsIdentity { chain, key }) = &self.identity else { return Ok(None) };
        let key = provider.key_provider.load_private_key(key.clone_key());
        let key = key.map_err(|why| format!("the private key: {why}"))?;
        Ok(Some(SingleCertAndKey::from(CertifiedKey::new(chain.clone(), key))))
    }

    fn server(&self) -> Result<ServerConfig, String> {
        let provider = self.provider()?;
        let identity = self.certified(&provider)?;
        let identity = identity.ok_or(
            "it has no key store: set ssl.keystore.location, or ssl.keystore.key and \
                                       ssl.keystore.certificate.chain",
        )?;
        let builder = ServerConfig::builder_with_provider(Arc::clone(&provider));
        let builder = builder.with_protocol_versions(&self.versions()?).map_err(|why| why.to_string())?;
        let builder = match self.client_certificates {
            ClientCertificates::None => builder.with_no_client_auth(),
            wanted => {
                let verifier = WebPkiClientVerifier::builder_with_provider(self.roots()?, provider);
                let verifier =
                    if wanted == ClientCertificates::Requested { verifier.allow_unauthenticated() } else { verifier };
                builder.with_client_cert_verifier(verifier.build().map_err(|why| format!("the trust store: {why}"))?)
            }
        };
        Ok(builder.with_cert_resolver(Arc::new(identity)))
    }

    fn client(&self) -> Result<ClientConfig, String> {
        let provider = self.provider()?;
        let identity = self.certified(&provider)?;
        let verifier = WebPkiServerVerifier::builder_with_provider(self.roots()?, Arc::clone(&provider)).build();
        let verifier = verifier.map_err(|why| format!("the trust store: {why}"))?;
        let builder = ClientConfig::builder_with_provider(provider);
        let builder = builder.with_protocol_versions(&self.versions()?).map_err(|why| why.to_string())?;
        let verifier = ServerVerifier { verifier, checks_host_names: self.checks_host_names };
        let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
        Ok(match identity {
            Some(identity) => builder.with_client_cert_resolver(Arc::new(identity)),
            None => builder.with_no_client_auth(),
        })
    }
}

/// Accepts a trusted certificate with the name of the host, where Java looks for it; or whatever name it has.
#[derive(Debug)]
struct ServerVerifier {
    verifier: Arc<WebPkiServerVerifier>,
    checks_host_names: bool,
}

impl ServerVerifier {
    fn accepts_name(&self, certificate: &CertificateDer<'_>, host: &ServerName<'_>) -> bool {
        !self.checks_host_names
            || matches!(host, ServerName::DnsName(name) if has_common_name(certificate, name.as_ref()))
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        match self.verifier.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now) {
            Err(rustls::Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if self.accepts_name(end_entity, server_name) => Ok(ServerCertVerified::assertion()),
            other => other,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.verifier.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.verifier.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.supported_verify_schemes()
    }
}

/// What new connections use, and where it comes from.
struct InUse<T> {
    config: Arc<T>,
    material: TlsMaterial,
}

/// How a new certificate may differ from the one before (`ssl.allow.dn.changes`, `ssl.allow.san.changes`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AllowedChanges {
    pub name: bool,
    pub alternatives: bool,
}

/// One end of TLS, whose certificates may change.
pub struct TlsEnd<T>(ArcSwap<InUse<T>>, fn(&TlsMaterial) -> Result<T, String>);

/// The end of a listener.
pub type TlsServer = TlsEnd<ServerConfig>;
/// The end of a node that connects to others.
pub type TlsClient = TlsEnd<ClientConfig>;

impl<T> fmt::Debug for TlsEnd<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TLS")
    }
}

impl<T> TlsEnd<T> {
    fn build(material: TlsMaterial, make: fn(&TlsMaterial) -> Result<T, String>) -> Result<TlsEnd<T>, String> {
        let config = Arc::new(make(&material)?);
        Ok(TlsEnd(ArcSwap::from_pointee(InUse { config, material }), make))
    }

    /// Refuses material that must not take the place of what is in use (`SslFactory`). At `between_brokers`, if there
    /// is such a time, either certificate has to be trusted by the other side: brokers get new ones one by one.
    pub fn check_renewal(
        &self,
        next: &TlsMaterial,
        allowed: AllowedChanges,
        between_brokers: Option<i64>,
    ) -> Result<(), String> {
        let current = self.0.load();
        if next.fingerprint == current.material.fingerprint {
            return Ok(());
        }
        (self.1)(next)?;
        let (Some(old), Some(new)) = (current.material.leaf(), next.leaf()) else { return Ok(()) };
        let (old_name, new_name) = (distinguished_name(old)?, distinguished_name(new)?);
        if !allowed.name && !old_name.eq_ignore_ascii_case(&new_name) {
            return Err(format!(
                "Keystore DistinguishedName does not match:  existing={{DN={old_name}}}, new={{DN={new_name}}}"
            ));
        }
        let (old_names, new_names) = (alternative_names(old)?, alternative_names(new)?);
        if !allowed.alternatives && !old_names.is_subset(&new_names) {
            return Err(format!(
                "Keystore SubjectAltNames do not match:  existing={{SAN={old_names:?}}}, new={{SAN={new_names:?}}}"
            ));
        }
        match between_brokers {
            Some(now_ms) => current.material.trusts(next, now_ms).and_then(|()| next.trusts(&current.material, now_ms)),
            None => Ok(()),
        }
    }

    /// Has new connections use other material; false if it is the same.
    pub fn renew(&self, material: TlsMaterial) -> Result<bool, String> {
        if material.fingerprint == self.0.load().material.fingerprint {
            return Ok(false);
        }
        let renewed = TlsEnd::build(material, self.1)?;
        self.0.store(renewed.0.load_full());
        Ok(true)
    }
}

impl TlsServer {
    pub fn new(material: TlsMaterial) -> Result<TlsServer, String> {
        TlsEnd::build(material, TlsMaterial::server)
    }

    /// Encrypts a new connection; and the name of the client, if it shows a certificate. The error is a sentence for
    /// the log.
    pub async fn accept(&self, mut stream: Box<dyn Duplex>) -> Result<(Box<dyn Duplex>, Option<String>), String> {
        // An alert would look like a frame of hundreds of megabytes to a client without TLS.
        let mut first = [0];
        match stream.read(&mut first).await {
            Ok(1) if first[0] == HANDSHAKE => {}
            Ok(0) => return Err("it was closed before a TLS handshake".into()),
            Ok(_) => return Err("the client does not speak TLS: it may be set to PLAINTEXT".into()),
            Err(why) => return Err(why.to_string()),
        }
        let in_use = self.0.load_full();
        let stream = RecordStream::new(&first, stream);
        let accepted = TlsAcceptor::from(Arc::clone(&in_use.config)).accept(stream).await;
        let stream = accepted.map_err(|why| format!("TLS handshake failed: {why}"))?;
        let shown = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
        let name = match shown {
            None => None,
            Some(certificate) => {
                let full = distinguished_name(certificate)?;
                let name = in_use.material.mapping.name(&full);
                Some(name.ok_or_else(|| format!("no rule of ssl.principal.mapping.rules fits {full}"))?)
            }
        };
        Ok((Box::new(stream), name))
    }
}

impl TlsClient {
    /// Trusts what this system trusts, and shows no certificate.
    pub fn of_the_system() -> Result<TlsClient, String> {
        TlsClient::new(TlsMaterial {
            identity: None,
            trusted: Vec::new(),
            protocols: vec!["TLSv1.2".into(), "TLSv1.3".into()],
            cipher_suites: Vec::new(),
            client_certificates: ClientCertificates::None,
            checks_host_names: true,
            mapping: PrincipalMapping::parse("")?,
            fingerprint: Vec::new(),
        })
    }

    pub fn new(material: TlsMaterial) -> Result<TlsClient, String> {
        TlsEnd::build(material, TlsMaterial::client)
    }

    /// Encrypts a new connection to `host`.
    pub async fn connect(&self, host: &str, stream: Box<dyn Duplex>) -> io::Result<Box<dyn Duplex>> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let connector = TlsConnector::from(Arc::clone(&self.0.load().config));
        let stream = RecordStream::new(&[], stream);
        Ok(Box::new(connector.connect(name, stream).await?))
    }
}
