//! Reads the TLS settings and the files that they name.
//!
//! The settings are Kafka's (`ssl.*`). A store is either a file or inline PEM in the settings.
//!
//! Invariant: the system's certificate authorities are trusted only if no setting or Java system property mentions a
//! trust store.

use std::io;

use rustls::pki_types::CertificateDer;

use super::Secret;
use super::mapping::PrincipalMapping;
use super::stores::{self, StorePasswords, TlsIdentity};
use super::tls::{SslClientAuth, TlsMaterial, fingerprint};
use ottla_config::{BrokerSettings, Config, JavaOptions, Password, SecurityProtocol, file_of_url, parse_properties};

/// Reads a file by its path.
pub type ReadFile<'a> = &'a dyn Fn(&str) -> io::Result<Vec<u8>>;

/// Access to the Java system properties and files that settings refer to.
#[derive(Clone, Copy)]
pub struct JavaEnvironment<'a> {
    pub java: &'a JavaOptions,
    pub read_file: ReadFile<'a>,
}

/// The side of a connection that the settings are read for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum End {
    Listener(SslClientAuth),
    Outgoing,
}

const LOCATION: &str = "ssl.truststore.location";
const INLINE: &str = "ssl.truststore.certificates";

/// Reads a listener's TLS settings, either for the listener itself or for connections to it.
pub fn read_tls_material(
    config: &Config,
    listener: &str,
    is_listening: bool,
    read_file: ReadFile<'_>,
) -> Result<TlsMaterial, String> {
    let settings = config.on_listener(listener, None);
    // On a SASL listener, client certificates are requested only if the listener-specific setting says so.
    let has_sasl = config.protocol_of(listener).is_some_and(SecurityProtocol::has_sasl);
    let end = match is_listening {
        true if has_sasl && !config.is_set_on(listener, None, "ssl.client.auth") => End::Listener(SslClientAuth::None),
        true => End::Listener(settings.ssl_client_auth),
        false => End::Outgoing,
    };
    read(&settings, end, JavaEnvironment { java: config.java(), read_file })
}

/// Reads all TLS settings and files for one side of a connection. The error names the setting.
pub fn read(settings: &BrokerSettings, end: End, around: JavaEnvironment<'_>) -> Result<TlsMaterial, String> {
    let mut reader = MaterialReader { settings, around, seen: Vec::new() };
    let identity = reader.identity()?;
    let trusted = reader.trusted(end != End::Listener(SslClientAuth::None))?;
    let rules = &settings.ssl_principal_mapping_rules;
    let mapping = PrincipalMapping::parse(rules).map_err(|why| format!("ssl.principal.mapping.rules: {why}"))?;
    let algorithm = settings.ssl_endpoint_identification_algorithm.to_lowercase();
    if end == End::Outgoing && !["", "https", "ldaps"].contains(&algorithm.as_str()) {
        return Err(format!("ssl.endpoint.identification.algorithm={algorithm}: expected https, or an empty value"));
    }
    let protocols = protocols(settings);
    let cipher_suites = settings.ssl_cipher_suites.clone();
    reader.seen.push(format!("{end:?} {protocols:?} {cipher_suites:?} {algorithm:?} {rules:?}").into_bytes());
    Ok(TlsMaterial {
        identity,
        trusted,
        protocols,
        cipher_suites,
        client_certificates: if let End::Listener(requested) = end { requested } else { SslClientAuth::None },
        checks_host_names: !algorithm.is_empty(),
        mapping,
        fingerprint: fingerprint(&reader.seen),
    })
}

fn protocols(settings: &BrokerSettings) -> Vec<String> {
    let mut protocols = settings.ssl_enabled_protocols.clone();
    if protocols.is_empty() {
        protocols = vec!["TLSv1.2".into(), "TLSv1.3".into()];
    }
    // `ssl.protocol` is the highest version that is offered.
    if settings.ssl_protocol.eq_ignore_ascii_case("TLSv1.2") && protocols.iter().any(|one| one == "TLSv1.2") {
        protocols.retain(|protocol| protocol != "TLSv1.3");
    }
    protocols
}

/// Rejects Java options that would make Java reject certificates that Ottla accepts.
fn reject_stricter_java(around: JavaEnvironment<'_>) -> Result<(), String> {
    const REVOCATION: &str = "com.sun.net.ssl.checkRevocation";
    const PROPERTIES: &str = "java.security.properties";
    if around.java.value(REVOCATION).is_some_and(|value| !value.eq_ignore_ascii_case("false")) {
        return Err(format!("-D{REVOCATION} is set, but certificate revocation checking is not supported"));
    }
    let path = around.java.value(PROPERTIES).map(|named| named.trim_start_matches('='));
    // Java ignores the file if it cannot read it.
    let bytes = path.and_then(|path| (around.read_file)(file_of_url(path).unwrap_or(path)).ok()).unwrap_or_default();
    let entries = parse_properties(&String::from_utf8_lossy(&bytes)).unwrap_or_default();
    match ["jdk.certpath.disabledAlgorithms", "jdk.tls.disabledAlgorithms"]
        .iter()
        .find(|key| entries.contains_key(**key))
    {
        Some(key) => Err(format!("the file specified by -D{PROPERTIES} sets {key}, which is not supported")),
        None => Ok(()),
    }
}

/// Reads TLS material and records its contents, because certificates are reloaded when the contents change.
struct MaterialReader<'a> {
    settings: &'a BrokerSettings,
    around: JavaEnvironment<'a>,
    seen: Vec<Vec<u8>>,
}

/// Treats an empty value as unset. This lets one listener clear a setting that applies to all listeners.
fn non_empty(text: Option<&str>) -> Option<&str> {
    text.filter(|text| !text.is_empty())
}

fn expose_password(password: &Option<Password>) -> Option<&str> {
    non_empty(password.as_ref().map(Password::reveal))
}

fn secret(text: &str) -> Secret {
    Secret(text.into())
}

impl MaterialReader<'_> {
    fn file(&mut self, key: &str, path: &str) -> Result<Vec<u8>, String> {
        // PEM content that was given instead of a path may contain a private key.
        let shown = if path.contains("-BEGIN ") { "(hidden: the value is PEM content, not a path)" } else { path };
        let bytes = (self.around.read_file)(path).map_err(|why| format!("{key}={shown}: {why}"))?;
        self.seen.push(bytes.clone());
        Ok(bytes)
    }

    fn identity(&mut self) -> Result<Option<TlsIdentity>, String> {
        const CHAIN: &str = "ssl.keystore.certificate.chain";
        let settings = self.settings;
        let passwords = StorePasswords {
            store: expose_password(&settings.ssl_keystore_password).map(secret).unwrap_or_default(),
            key: expose_password(&settings.ssl_key_password).map(secret).unwrap_or_default(),
        };
        let path = non_empty(settings.ssl_keystore_location.as_deref());
        match (
            expose_password(&settings.ssl_keystore_key),
            expose_password(&settings.ssl_keystore_certificate_chain),
            path,
        ) {
            (Some(_), _, Some(_)) => Err("both ssl.keystore.key and ssl.keystore.location are set".into()),
            (Some(key), Some(chain), None) => {
                self.seen.extend([key.into(), chain.into()]);
                let identity = stores::pem_identity(key, chain, &passwords.key);
                identity.map(Some).map_err(|why| format!("ssl.keystore.key and {CHAIN}: {why}"))
            }
            (Some(_), None, None) => Err(format!("ssl.keystore.key is set, but {CHAIN} is not")),
            (None, Some(_), _) => Err(format!("{CHAIN} is set, but ssl.keystore.key is not")),
            (None, None, Some(path)) => {
                let identity = stores::identity(&self.file("ssl.keystore.location", path)?, &passwords);
                identity.map(Some).map_err(|why| format!("ssl.keystore.location={path}: {why}"))
            }
            (None, None, None) => Ok(None),
        }
    }

    /// Reads the trusted certificates. `is_used` is true if this side verifies the peer's certificates.
    fn trusted(&mut self, is_used: bool) -> Result<Vec<CertificateDer<'static>>, String> {
        const TRUST_STORE_PROPERTY: &str = "javax.net.ssl.trustStore";
        let settings = self.settings;
        let java = self.around.java;
        if is_used {
            reject_stricter_java(self.around)?;
        }
        let path = settings.ssl_truststore_location.as_deref();
        let password = expose_password(&settings.ssl_truststore_password);
        match (expose_password(&settings.ssl_truststore_certificates), non_empty(path)) {
            (Some(_), Some(_)) => Err(format!("both {INLINE} and {LOCATION} are set")),
            (Some(text), None) => {
                self.seen.push(text.into());
                stores::pem_certificates(text).map_err(|why| format!("{INLINE}: {why}"))
            }
            // Java can open a store without its password, and then treats it as empty.
            (None, Some(path)) if !is_used && password.is_none() => {
                Ok(stores::certificates(&self.file(LOCATION, path)?, None).unwrap_or_default())
            }
            (None, Some(path)) => self.trust_store(LOCATION, path, password),
            (None, None) if !is_used => Ok(Vec::new()),
            (None, None) if path.is_some() => Err(format!("{LOCATION} is empty")),
            (None, None) if settings.ssl_truststore_certificates.is_some() => Err(format!("{INLINE} is empty")),
            (None, None) if password.is_some() => Err(format!("ssl.truststore.password is set, but {LOCATION} is not")),
            (None, None) => match java.value(TRUST_STORE_PROPERTY) {
                Some(path) => self.trust_store(
                    &format!("-D{TRUST_STORE_PROPERTY}"),
                    path,
                    non_empty(java.value("javax.net.ssl.trustStorePassword")),
                ),
                None => Ok(Vec::new()),
            },
        }
    }

    fn trust_store(
        &mut self,
        key: &str,
        path: &str,
        password: Option<&str>,
    ) -> Result<Vec<CertificateDer<'static>>, String> {
        let trusted = stores::certificates(&self.file(key, path)?, password.map(secret).as_ref());
        trusted.map_err(|why| format!("{key}={path}: {why}"))
    }
}
