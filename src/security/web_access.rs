//! The settings for connecting to a web server, such as an identity provider: trusted certificates, proxy and timeouts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::Secret;
use super::material::{self, End, JavaEnvironment};
use super::tls::TlsClient;
use ottla_config::{JavaOptions, security_settings};

/// The settings shared by all requests to one web server.
#[derive(Clone, Debug)]
pub struct WebAccess {
    /// If `None`, the system's certificate authorities are trusted, and are read for each request.
    pub tls: Option<Arc<TlsClient>>,
    /// The Java system properties, which configure the proxy.
    pub java: JavaOptions,
    /// How long one attempt may take.
    pub timeout: Duration,
    /// The delay after the first failed attempt. It doubles with each retry.
    pub backoff: Duration,
    /// How long to keep retrying.
    pub backoff_max: Duration,
}

impl Default for WebAccess {
    fn default() -> WebAccess {
        let timeout = Duration::from_secs(10);
        let backoff = Duration::from_millis(100);
        WebAccess { tls: None, java: JavaOptions::default(), timeout, backoff, backoff_max: Duration::ZERO }
    }
}

impl WebAccess {
    /// The settings for connecting to `url`, using the `ssl.*` entries of `options`. The error names the option.
    pub fn to(
        url: &str,
        options: &BTreeMap<String, String>,
        java: &JavaOptions,
        read_file: material::ReadFile<'_>,
    ) -> Result<WebAccess, String> {
        let mut access = WebAccess { java: java.clone(), ..WebAccess::default() };
        if url.get(..6).is_some_and(|scheme| scheme.eq_ignore_ascii_case("https:")) {
            let mut settings = security_settings(options)?;
            // Java always verifies a web server's host name, regardless of this setting.
            settings.ssl_endpoint_identification_algorithm = "https".into();
            let material = material::read(&settings, End::Outgoing, JavaEnvironment { java, read_file })?;
            access.tls = Some(Arc::new(TlsClient::new(material)?));
        }
        Ok(access)
    }

    /// The same settings, with retries after transient failures.
    pub fn retrying(self, backoff_ms: i64, backoff_max_ms: i64) -> WebAccess {
        let millis = |millis: i64| Duration::from_millis(u64::try_from(millis).unwrap_or(0));
        WebAccess { backoff: millis(backoff_ms.max(10)), backoff_max: millis(backoff_max_ms), ..self }
    }
}

/// The value of the `Authorization` header for HTTP basic authentication.
pub fn basic_login(user: &str, password: &str) -> Secret {
    Secret(format!("Basic {}", BASE64.encode(format!("{user}:{password}"))).into_bytes())
}
