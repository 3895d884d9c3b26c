//! Checks whether a store keeps old versions of objects. `object_store` has no such request.
//!
//! Invariant: the result is false only if the store has confirmed it. Suspending or disabling versioning keeps the
//! existing versions, and no header of a current object reveals them.

use hyper::Method;
use object_store::aws::{AwsAuthorizer, AwsCredential};
use object_store::azure::{AzureAuthorizer, AzureCredential};
use object_store::client::{HttpRequest, HttpRequestBody, HttpService};
use object_store::signer::Url;

use crate::connections::StoreConnections;
use crate::credentials::SharedCredentials;
use crate::shelf::{BucketError, failed};

/// What is needed to send a request about a bucket itself.
pub(crate) struct VersionProbe {
    pub connections: StoreConnections,
    /// The URL of the bucket or container.
    pub url: String,
    pub signer: BucketSigner,
}

pub(crate) enum BucketSigner {
    S3 { credentials: SharedCredentials<AwsCredential>, region: String },
    Azure { credentials: SharedCredentials<AzureCredential>, account: String },
}

impl VersionProbe {
    /// True if there may be old versions of the objects below `folder`.
    pub async fn keeps_versions(&self, folder: &str) -> Result<bool, BucketError> {
        match self.signer {
            BucketSigner::S3 { .. } => self.has_s3_versioning(folder).await,
            BucketSigner::Azure { .. } => self.lists_azure_versions(folder).await,
        }
    }

    /// A bucket that has never been versioned has no status. A listing is the fallback for stores without that request,
    /// and for credentials that are limited to a prefix.
    async fn has_s3_versioning(&self, folder: &str) -> Result<bool, BucketError> {
        let denied = match self.get(&[("versioning", "")], "VersioningConfiguration").await {
            Ok(configuration) => return Ok(elements(&configuration, "Status").any(|status| !status.is_empty())),
            Err(error) => error,
        };
        let mut marker = String::new();
        loop {
            let query = [("versions", ""), ("prefix", folder), ("key-marker", marker.as_str())];
            let query = &query[..if marker.is_empty() { 2 } else { 3 }];
            let page = self.get(query, "ListVersionsResult").await.map_err(|_| denied.clone())?;
            if page.contains("<DeleteMarker>") || elements(&page, "VersionId").any(|id| !matches!(id, "" | "null")) {
                return Ok(true);
            }
            if !elements(&page, "IsTruncated").eq(["true"]) {
                return Ok(false);
            }
            marker = next_marker(&page, "NextKeyMarker", &marker)?.ok_or_else(|| failed("the listing is cut short"))?;
        }
    }

    async fn lists_azure_versions(&self, folder: &str) -> Result<bool, BucketError> {
        let mut marker = String::new();
        loop {
            let list = [("restype", "container"), ("comp", "list"), ("include", "versions"), ("prefix", folder)];
            let query: Vec<_> = list.into_iter().chain((!marker.is_empty()).then_some(("marker", &*marker))).collect();
            let page = self.get(&query, "EnumerationResults").await?;
            if elements(&page, "VersionId").any(|id| !id.is_empty()) {
                return Ok(true);
            }
            let Some(next) = next_marker(&page, "NextMarker", &marker)? else { return Ok(false) };
            marker = next;
        }
    }

    /// The document of a successful response, which must have the element `root`.
    async fn get(&self, query: &[(&str, &str)], root: &str) -> Result<String, BucketError> {
        let url = Url::parse_with_params(&self.url, query).map_err(failed)?;
        let mut request = HttpRequest::new(HttpRequestBody::empty());
        *request.method_mut() = Method::GET;
        // Request signing encodes a space as `%20`.
        *request.uri_mut() = url.as_str().replace('+', "%20").parse().map_err(failed)?;
        match &self.signer {
            BucketSigner::S3 { credentials, region } => {
                let credential = credentials.get_credential().await.map_err(failed)?;
                AwsAuthorizer::new(&credential, "s3", region).try_authorize(&mut request, None).map_err(failed)?;
            }
            BucketSigner::Azure { credentials, account } => {
                let credential = credentials.get_credential().await.map_err(failed)?;
                AzureAuthorizer::new(&credential, account).try_authorize(&mut request).map_err(failed)?;
            }
        }
        let transient = |error: object_store::client::HttpError| BucketError::Transient(error.to_string());
        let (head, body) = self.connections.call(request).await.map_err(transient)?.into_parts();
        let document = String::from_utf8_lossy(&body.bytes().await.map_err(transient)?).into_owned();
        match head.status.as_u16() {
            200 if document.contains(&format!("<{root}")) => Ok(document),
            200 => Err(failed(format!("the response is not a {root} document"))),
            status @ (429 | 500 | 502..=504) => Err(BucketError::Transient(format!("HTTP {status}: {document}"))),
            status => Err(failed(format!("HTTP {status}: {document}"))),
        }
    }
}

/// The text of each element with this name.
fn elements<'a>(document: &'a str, name: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let start = format!("<{name}>");
    let texts: Vec<_> = document.split(&start).skip(1).filter_map(|rest| Some(rest.split_once('<')?.0)).collect();
    texts.into_iter()
}

fn next_marker(page: &str, element: &str, previous: &str) -> Result<Option<String>, BucketError> {
    match elements(page, element).find(|marker| !marker.is_empty()) {
        Some(marker) if marker == previous => Err(failed("the listing does not advance")),
        marker => Ok(marker.map(str::to_owned)),
    }
}
