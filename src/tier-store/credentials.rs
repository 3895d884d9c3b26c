//! Credential sources that `object_store` lacks: a file that is re-read, and Google's metadata service without first
//! checking the home directory.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use hyper::Request;
use object_store::CredentialProvider;
use object_store::client::{HttpRequestBody, HttpService};
use object_store::gcp::GcpCredential;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::connections::StoreConnections;
use crate::settings::{Cloud, StaticCredentials};
use ottla_base::env::Env;

/// Google hands out a new token five minutes before the old one expires.
const TOKEN_MARGIN_SECONDS: u64 = 240;
const TOKEN_SECONDS_MAX: u64 = 3600;

pub(crate) type SharedCredentials<C> = Arc<dyn CredentialProvider<Credential = C>>;
/// Builds a credential provider from keys. Its error never contains a key.
pub(crate) type FromKeys<C> = Box<dyn Fn(&StaticCredentials) -> Result<SharedCredentials<C>, String> + Send + Sync>;

/// Keys in a file that another program renews before they expire.
pub(crate) struct FileCredentials<C> {
    pub env: Env,
    pub cloud: Cloud,
    pub path: PathBuf,
    pub from_keys: FromKeys<C>,
    /// The provider for the last keys read, including the token that they were exchanged for. It is reused until the
    /// keys change.
    pub last: Mutex<Option<(StaticCredentials, SharedCredentials<C>)>>,
}

/// The service account of a Google Cloud instance or pod.
pub(crate) struct GcpInstanceCredentials {
    pub env: Env,
    pub connections: StoreConnections,
    pub address: String,
    /// The cached token, and the time from which a new one is requested.
    pub token: Mutex<Option<(Arc<GcpCredential>, Instant)>>,
}

impl<C> FileCredentials<C> {
    async fn current(&self) -> Result<SharedCredentials<C>, String> {
        let path = self.path.clone();
        let text = self.env.blocking(move || std::fs::read_to_string(path)).await.map_err(|why| why.to_string())?;
        let keys =
            StaticCredentials::parse_file(self.cloud, &text).map_err(|what| format!("the file must contain {what}"))?;
        let mut last = self.last.lock();
        if let Some((_, credentials)) = last.as_ref().filter(|(known, _)| *known == keys) {
            return Ok(Arc::clone(credentials));
        }
        let credentials = (self.from_keys)(&keys)?;
        *last = Some((keys, Arc::clone(&credentials)));
        Ok(credentials)
    }
}

#[async_trait]
impl<C> CredentialProvider for FileCredentials<C> {
    type Credential = C;

    async fn get_credential(&self) -> object_store::Result<Arc<C>> {
        let named = |why| no_credentials(format!("cannot use the credentials in {}: {why}", self.path.display()));
        self.current().await.map_err(named)?.get_credential().await
    }
}

impl GcpInstanceCredentials {
    async fn request_token(&self) -> Result<(Arc<GcpCredential>, Instant), String> {
        let url = format!("{}/computeMetadata/v1/instance/service-accounts/default/token", self.address);
        let request = Request::get(url).header("Metadata-Flavor", "Google").body(HttpRequestBody::empty());
        let response = self.connections.call(request.map_err(|why| why.to_string())?).await;
        let (head, body) = response.map_err(|why| why.to_string())?.into_parts();
        let body = body.bytes().await.map_err(|why| why.to_string())?;
        let json: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
        let (bearer, seconds) = (json["access_token"].as_str().zip(json["expires_in"].as_u64())).ok_or_else(|| {
            format!("the Google Cloud metadata server returned no access token (HTTP {})", head.status)
        })?;
        let lasts = Duration::from_secs(seconds.min(TOKEN_SECONDS_MAX).saturating_sub(TOKEN_MARGIN_SECONDS));
        Ok((Arc::new(GcpCredential { bearer: bearer.to_owned() }), self.env.now() + lasts))
    }
}

#[async_trait]
impl CredentialProvider for GcpInstanceCredentials {
    type Credential = GcpCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<GcpCredential>> {
        let known = self.token.lock().clone();
        if let Some((token, _)) = known.filter(|(_, until)| self.env.now() < *until) {
            return Ok(token);
        }
        let named = |why| no_credentials(format!("cannot get credentials from the metadata service: {why}"));
        let (token, until) = self.request_token().await.map_err(named)?;
        *self.token.lock() = Some((Arc::clone(&token), until));
        Ok(token)
    }
}

impl<C> fmt::Debug for FileCredentials<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KeysInFile({})", self.path.display())
    }
}

impl fmt::Debug for GcpInstanceCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "GoogleInstance({})", self.address)
    }
}

fn no_credentials(why: String) -> object_store::Error {
    object_store::Error::Generic { store: "credentials", source: why.into() }
}
