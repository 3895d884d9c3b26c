//! The rustls verifiers for peer certificates, implemented with [`TrustedCertificates`].

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, ProtocolVersion, SignatureScheme};

use super::signatures;
use crate::names::{alternative_names, is_valid_for_host};
use crate::trust::{TlsPeerRole, TrustedCertificates};

/// Java rejects handshake messages above 32 KiB, and TLS limits the list of issuer names to 64 KiB.
const ISSUERS_BYTES_MAX: usize = 30_000;

/// Accepts a trusted server certificate. If host name verification is enabled, it must also match the host.
#[derive(Debug)]
pub struct ServerVerifier {
    pub trust: TrustedCertificates,
    pub checks_host_names: bool,
}

/// Accepts a trusted client certificate.
#[derive(Debug)]
pub struct ClientVerifier {
    trust: TrustedCertificates,
    is_required: bool,
    /// The issuer names sent to clients. Java clients only present a certificate from one of these issuers.
    issuers: Vec<DistinguishedName>,
}

impl ClientVerifier {
    pub fn new(trust: TrustedCertificates, is_required: bool) -> ClientVerifier {
        let mut subjects: Vec<Vec<u8>> = trust.subjects().collect();
        // With an empty list, clients present whichever certificate they have.
        if subjects.iter().map(|subject| subject.len() + 2).sum::<usize>() > ISSUERS_BYTES_MAX {
            subjects.clear();
        }
        ClientVerifier { issuers: subjects.into_iter().map(DistinguishedName::from).collect(), trust, is_required }
    }
}

fn millis(now: UnixTime) -> i64 {
    i64::try_from(now.as_secs()).unwrap_or(i64::MAX).saturating_mul(1000)
}

/// The methods that both rustls verifier traits share.
macro_rules! check_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            signatures::verify(ProtocolVersion::TLSv1_2, message, certificate, signed)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            signatures::verify(ProtocolVersion::TLSv1_3, message, certificate, signed)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            signatures::schemes()
        }
    };
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.trust.check(own, issuers, TlsPeerRole::Server, millis(now))?;
        match !self.checks_host_names || is_valid_for_host(own, &host.to_str()) {
            true => Ok(ServerCertVerified::assertion()),
            false => Err(CertificateError::NotValidForNameContext {
                expected: host.to_owned(),
                presented: alternative_names(own).into_iter().flatten().collect(),
            }
            .into()),
        }
    }

    check_signatures!();
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.issuers
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.check(own, issuers, TlsPeerRole::Client, millis(now))?;
        Ok(ClientCertVerified::assertion())
    }

    check_signatures!();
}
