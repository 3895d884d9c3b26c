//! TLS for listeners and for connections to other nodes.
//!
//! Both sides hold the configuration for new connections, and can switch certificates at runtime. Open connections keep
//! their certificates.
//!
//! Invariant: the certificate settings are read completely before anything is replaced.

mod record_stream;
mod signatures;
mod verifier;

use std::fmt;
use std::io;
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use aws_lc_rs::digest;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::NoServerSessionStorage;
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ServerConfig, SupportedProtocolVersion, version};
use tokio::io::AsyncReadExt;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::mapping::PrincipalMapping;
use super::names::{alternative_names, distinguished_name, parsed};
use super::stores::TlsIdentity;
use super::trust::{TlsPeerRole, TrustedCertificates, first_warning};
use ottla_base::env::Duplex;
pub use ottla_config::SslClientAuth;
use record_stream::{DecryptedStream, RecordStream};
use verifier::{ClientVerifier, ServerVerifier};

/// The first byte of a TLS handshake.
pub const HANDSHAKE: u8 = 0x16;

/// The TLS settings of one listener, with the contents of the files that they name.
pub struct TlsMaterial {
    pub identity: Option<TlsIdentity>,
    /// Empty only if no setting names a trust store, in which case the system's certificate authorities are trusted.
    pub trusted: Vec<CertificateDer<'static>>,
    /// `ssl.enabled.protocols`.
    pub protocols: Vec<String>,
    /// `ssl.cipher.suites`; empty means all.
    pub cipher_suites: Vec<String>,
    pub client_certificates: SslClientAuth,
    /// False if `ssl.endpoint.identification.algorithm` is empty.
    pub checks_host_names: bool,
    pub mapping: PrincipalMapping,
    /// A hash of everything that was read.
    pub fingerprint: Vec<u8>,
}

/// The built-in cryptographic algorithms.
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
            // Java and rustls spell the names of TLS 1.3 cipher suites differently.
            let name = |suite: &rustls::SupportedCipherSuite| format!("{:?}", suite.suite()).replace("TLS13_", "TLS_");
            provider.cipher_suites.retain(|suite| self.cipher_suites.contains(&name(suite)));
            if provider.cipher_suites.is_empty() {
                let known: Vec<String> = built_in().cipher_suites.iter().map(name).collect();
                return Err(format!(
                    "ssl.cipher.suites has no supported cipher suite; supported: {}",
                    known.join(", ")
                ));
            }
        }
        Ok(Arc::new(provider))
    }

    /// The versions that are enabled and have a cipher suite.
    fn versions(&self, provider: &CryptoProvider) -> Result<Vec<&'static SupportedProtocolVersion>, String> {
        let known = [("TLSv1.3", &version::TLS13), ("TLSv1.2", &version::TLS12)];
        let enabled = known.iter().filter(|(name, _)| self.protocols.iter().any(|protocol| protocol == name));
        let mut versions: Vec<&'static SupportedProtocolVersion> = enabled.map(|(_, version)| *version).collect();
        if versions.is_empty() {
            return Err("ssl.enabled.protocols must include TLSv1.2 or TLSv1.3; no other version is supported".into());
        }
        versions.retain(|version| provider.cipher_suites.iter().any(|suite| suite.version() == *version));
        match versions.is_empty() {
            true => {
                Err("ssl.cipher.suites has no supported cipher suite for the TLS versions in ssl.enabled.protocols"
                    .into())
            }
            false => Ok(versions),
        }
    }

    fn trust(&self) -> Result<TrustedCertificates, String> {
        if self.trusted.is_empty() {
            Ok(TrustedCertificates::of_the_system())
        } else {
            TrustedCertificates::of(&self.trusted)
        }
    }

    /// This side's leaf certificate.
    fn leaf(&self) -> Option<&CertificateDer<'static>> {
        self.identity.as_ref()?.chain.first()
    }

    /// Fails if this trust store does not trust the certificate of `other`.
    fn trusts(&self, other: &TlsMaterial, now_ms: i64) -> Result<(), String> {
        let Some((leaf, chain)) = other.identity.as_ref().and_then(|identity| identity.chain.split_first()) else {
            return Ok(());
        };
        self.trust()?
            .check(leaf, chain, TlsPeerRole::Server, now_ms)
            .map_err(|why| rustls::Error::from(why).to_string())
    }

    fn certified(&self, provider: &CryptoProvider) -> Result<Option<SingleCertAndKey>, String> {
        self.identity.as_ref().map(|identity| signatures::certified(identity, provider).map(Into::into)).transpose()
    }

    fn server(&self) -> Result<ServerConfig, String> {
        self.server_config(self.client_certificates == SslClientAuth::Required)
    }

    fn server_config(&self, demands_certificate: bool) -> Result<ServerConfig, String> {
        let provider = self.provider()?;
        let identity = self.certified(&provider)?.ok_or(
            "no keystore is set. Set either ssl.keystore.location, or both ssl.keystore.key and \
             ssl.keystore.certificate.chain",
        )?;
        let builder = ServerConfig::builder_with_provider(Arc::clone(&provider));
        let builder = builder.with_protocol_versions(&self.versions(&provider)?).map_err(|why| why.to_string())?;
        let builder = match self.client_certificates {
            SslClientAuth::None => builder.with_no_client_auth(),
            _ => builder.with_client_cert_verifier(Arc::new(ClientVerifier::new(self.trust()?, demands_certificate))),
        };
        let mut config = builder.with_cert_resolver(Arc::new(identity));
        if self.client_certificates != SslClientAuth::None {
            // A resumed session presents no certificate, and rustls would resume it long after the certificate has
            // expired.
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
        }
        Ok(config)
    }

    fn client(&self) -> Result<ClientConfig, String> {
        let provider = self.provider()?;
        let identity = self.certified(&provider)?;
        let versions = self.versions(&provider)?;
        let builder = ClientConfig::builder_with_provider(provider);
        let builder = builder.with_protocol_versions(&versions).map_err(|why| why.to_string())?;
        let verifier = ServerVerifier { trust: self.trust()?, checks_host_names: self.checks_host_names };
        let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
        Ok(match identity {
            Some(identity) => builder.with_client_cert_resolver(Arc::new(identity)),
            None => builder.with_no_client_auth(),
        })
    }
}

/// The TLS configuration for new connections, and the material that it was built from.
struct InUse<T> {
    config: Arc<T>,
    /// Like `config`, but the client certificate is optional. Built on first use.
    optional_auth_config: OnceLock<Result<Arc<T>, String>>,
    material: TlsMaterial,
}

/// How a new certificate may differ from the previous one (`ssl.allow.dn.changes`, `ssl.allow.san.changes`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AllowedCertChanges {
    pub name: bool,
    pub alternatives: bool,
}

/// The client or server side of TLS, with certificates that can be replaced at runtime.
pub struct ReloadableTls<T>(ArcSwap<InUse<T>>, fn(&TlsMaterial) -> Result<T, String>);

/// The server side of TLS, for a listener.
pub type TlsServer = ReloadableTls<ServerConfig>;
/// The client side of TLS, for a node that connects to others.
pub type TlsClient = ReloadableTls<ClientConfig>;

impl<T> fmt::Debug for ReloadableTls<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TLS")
    }
}

impl<T> ReloadableTls<T> {
    fn build(material: TlsMaterial, make: fn(&TlsMaterial) -> Result<T, String>) -> Result<ReloadableTls<T>, String> {
        let config = Arc::new(make(&material)?);
        Ok(ReloadableTls(
            ArcSwap::from_pointee(InUse { config, optional_auth_config: OnceLock::new(), material }),
            make,
        ))
    }

    /// Rejects material that must not replace what is in use (`SslFactory`). If `between_brokers` holds a time, the old
    /// and the new material must trust each other's certificate at that time, because brokers are updated one by one.
    pub fn check_renewal(
        &self,
        next: &TlsMaterial,
        allowed: AllowedCertChanges,
        between_brokers: Option<i64>,
    ) -> Result<(), String> {
        let current = self.0.load();
        if next.fingerprint == current.material.fingerprint {
            return Ok(());
        }
        (self.1)(next)?;
        let (Some(old), Some(new)) = (current.material.leaf(), next.leaf()) else { return Ok(()) };
        let old_name = distinguished_name(old)?;
        let new_name = distinguished_name(new)?;
        if !allowed.name && !old_name.eq_ignore_ascii_case(&new_name) {
            return Err(format!(
                "Keystore DistinguishedName does not match:  existing={{DN={old_name}}}, new={{DN={new_name}}}"
            ));
        }
        let old_names = alternative_names(old)?;
        let new_names = alternative_names(new)?;
        if !allowed.alternatives && !old_names.is_subset(&new_names) {
            return Err(format!(
                "Keystore SubjectAltNames do not match:  existing={{SAN={old_names:?}}}, new={{SAN={new_names:?}}}"
            ));
        }
        let Some(now_ms) = between_brokers else { return Ok(()) };
        current.material.trusts(next, now_ms).and_then(|()| next.trusts(&current.material, now_ms)).map_err(|why| {
            format!("the new keystore or truststore is incompatible with the stores currently in use: {why}")
        })
    }

    /// When the stores in use expire, in seconds since 1970: the earliest expiry in the key store's chain, and the
    /// latest in the trust store. Old certificate authorities remain in trust stores, where they are harmless.
    pub(super) fn expiry_times(&self) -> [(&'static str, Option<i64>); 2] {
        let material = &self.0.load().material;
        let end = |certificate: &CertificateDer<'_>| Some(parsed(certificate).ok()?.validity().not_after.timestamp());
        let chain = material.identity.iter().flat_map(|identity| &identity.chain);
        [("key", chain.filter_map(end).min()), ("trust", material.trusted.iter().filter_map(end).max())]
    }

    /// Switches new connections to `material`. Returns false if it is unchanged.
    pub fn renew(&self, material: TlsMaterial) -> Result<bool, String> {
        if material.fingerprint == self.0.load().material.fingerprint {
            return Ok(false);
        }
        let renewed = ReloadableTls::build(material, self.1)?;
        self.0.store(renewed.0.load_full());
        Ok(true)
    }
}

/// An encrypted connection, and the client's name if it presented a certificate.
pub type EncryptedConnection = (Box<dyn Duplex>, Option<String>);

impl TlsServer {
    pub fn new(material: TlsMaterial) -> Result<TlsServer, String> {
        ReloadableTls::build(material, TlsMaterial::server)
    }

    /// Warnings about weak security on the listener called `name`. Each certificate is reported only once.
    pub(super) fn warnings(&self, name: &str, now_ms: i64) -> Vec<String> {
        let material = &self.0.load().material;
        let chain = material.identity.iter().flat_map(|identity| &identity.chain);
        let mut warnings: Vec<String> = chain.filter_map(|certificate| first_warning(certificate, now_ms)).collect();
        if material.trusted.is_empty() && material.client_certificates != SslClientAuth::None {
            warnings.push(format!(
                "listener {name} has no truststore, so it accepts client certificates from any public CA"
            ));
        }
        warnings
    }

    /// Performs the TLS handshake on a new connection. Also returns the client's name if it presents a certificate. The
    /// error is a message for the log.
    pub async fn accept(&self, stream: Box<dyn Duplex>) -> Result<EncryptedConnection, String> {
        self.accept_unless_probe(stream).await?.ok_or_else(|| "connection closed before the TLS handshake".into())
    }

    /// Like [`TlsServer::accept`], but returns `None` for a health check, which closes the connection or sends an empty
    /// line.
    pub async fn accept_unless_probe(
        &self,
        mut stream: Box<dyn Duplex>,
    ) -> Result<Option<EncryptedConnection>, String> {
        // To a client without TLS, a TLS alert would look like a frame of hundreds of megabytes.
        let mut first = [0; 4];
        let count = stream.read(&mut first).await.unwrap_or(0);
        let first = &first[..count];
        match (first.first(), ottla_config::unexpected_proxy_header(first)) {
            (Some(&HANDSHAKE), _) => {}
            (_, Some(why)) => return Err(why),
            (None | Some(b'\r' | b'\n'), _) => return Ok(None),
            _ => return Err("the client is not using TLS: it may be configured for PLAINTEXT".into()),
        }
        let in_use = self.0.load_full();
        in_use.accept(Arc::clone(&in_use.config), RecordStream::new(first, stream)).await.map(Some)
    }

    /// Like [`TlsServer::accept`], but the caller decides what a client without a certificate may do.
    pub async fn accept_any_client(&self, stream: Box<dyn Duplex>) -> Result<EncryptedConnection, String> {
        let in_use = self.0.load_full();
        let config = in_use.optional_auth_config.get_or_init(|| in_use.material.server_config(false).map(Arc::new));
        in_use.accept(config.clone()?, RecordStream::new(&[], stream)).await
    }

    /// `ssl.client.auth`.
    pub fn client_certificates(&self) -> SslClientAuth {
        self.0.load().material.client_certificates
    }
}

impl InUse<ServerConfig> {
    async fn accept(&self, config: Arc<ServerConfig>, stream: RecordStream) -> Result<EncryptedConnection, String> {
        let accepted = TlsAcceptor::from(config).accept(stream).await;
        let stream = accepted.map_err(|why| format!("TLS handshake failed: {why}"))?;
        let shown = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
        let name = match shown {
            None => None,
            Some(certificate) => {
                let full = distinguished_name(certificate)?;
                let name = self.material.mapping.name(&full);
                Some(name.ok_or_else(|| format!("no rule in ssl.principal.mapping.rules matches {full:?}"))?)
            }
        };
        Ok((Box::new(DecryptedStream(stream)), name))
    }
}

impl TlsClient {
    /// A client that trusts the system's certificate authorities and presents no certificate.
    pub fn of_the_system() -> Result<TlsClient, String> {
        TlsClient::new(TlsMaterial {
            identity: None,
            trusted: Vec::new(),
            protocols: vec!["TLSv1.2".into(), "TLSv1.3".into()],
            cipher_suites: Vec::new(),
            client_certificates: SslClientAuth::None,
            checks_host_names: true,
            mapping: PrincipalMapping::parse("")?,
            fingerprint: Vec::new(),
        })
    }

    pub fn new(material: TlsMaterial) -> Result<TlsClient, String> {
        ReloadableTls::build(material, TlsMaterial::client)
    }

    /// Fails if this client does not trust the listener's certificate.
    pub(super) fn trusts(&self, listener: &TlsServer, now_ms: i64) -> Result<(), String> {
        self.0.load().material.trusts(&listener.0.load().material, now_ms)
    }

    /// Performs the TLS handshake on a new connection to `host`.
    pub async fn connect(&self, host: &str, stream: Box<dyn Duplex>) -> io::Result<Box<dyn Duplex>> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let connector = TlsConnector::from(Arc::clone(&self.0.load().config));
        let stream = RecordStream::new(&[], stream);
        Ok(Box::new(DecryptedStream(connector.connect(name, stream).await?)))
    }
}
