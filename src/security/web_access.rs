//! How a web server is reached, such as an identity provider: what is trusted, through which proxy, for how long.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::Secret;
use super::material::{self, End, Surroundings};
use super::tls::TlsClient;
use ottla_config::{JavaOptions, security_settings};

/// What the requests to one web server have in common.
#[derive(Clone, Debug)]
pub struct WebAccess {
    /// `None`: the authorities of the system are trusted, and read for each request.
    pub tls: Option<Arc<TlsClient>>,
    /// Names the proxy.
    pub java: JavaOptions,
    /// How long one attempt may take.
    pub timeout: Duration,
    /// The pause after the first attempt that failed. It doubles.
    pub backoff: Duration,
    /// How long further attempts are made.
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
    /// Access to `url` with the `ssl.*` among `options`. The error names the option.
    pub fn to(
        url: &str,
        options: &BTreeMap<String, String>,
        java: &JavaOptions,
        read_file: material::ReadFile<'_>,
    ) -> Result<WebAccess, String> {
        let mut access = WebAccess { java: java.clone(), ..WebAccess::default() };
        if url.get(..6).is_some_and(|scheme| scheme.eq_ignore_ascii_case("https:")) {
            let mut settings = security_settings(options)?;
            // Java checks the name of a web server whatever this says.
            settings.ssl_endpoint_identification_algorithm = "https".into();
            let material = material::read(&settings, End::Outgoing, Surroundings { java, read_file })?;
            access.tls = Some(Arc::new(TlsClient::new(material)?));
        }
        Ok(access)
    }

    /// The same access, with further attempts after a failure that may pass.
    pub fn retrying(self, backoff_ms: i64, backoff_max_ms: i64) -> WebAccess {
        let millis = |millis: i64| Duration::from_millis(u64::try_from(millis).unwrap_or(0));
        WebAccess { backoff: millis(backoff_ms.max(10)), backoff_max: millis(backoff_max_ms), ..self }
    }
}

/// The value of the `Authorization` header for HTTP basic authentication.
pub fn basic_login(user: &str, password: &str) -> Secret {
    Secret(format!("Basic {}", BASE64.encode(format!("{user}:{password}"))).into_bytes())
}
