//! Builds the `object_store` clients for S3, Google Cloud Storage and Azure.
//!
//! Invariant: each builder is given the one credential source that the settings name, and none reads the environment. A
//! builder without credentials would fall back to the instance metadata service, and Google's would first try a file in
//! the home directory.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use http_body_util::BodyExt;
use hyper::Method;
use hyper::header::{AUTHORIZATION, HeaderValue};
use md5::{Digest, Md5};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredential};
use object_store::azure::{AzureAccessKey, AzureAuthorizer, AzureCredential, MicrosoftAzureBuilder, split_sas};
use object_store::client::{HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService};
use object_store::gcp::{GcpCredential, GoogleCloudStorageBuilder};
use object_store::{ClientOptions, ObjectStore, RetryConfig, StaticCredentialProvider};
use parking_lot::Mutex;

use crate::connections::{StoreConnections, http_error};
use crate::credentials::{FileCredentials, FromKeys, GcpInstanceCredentials, SharedCredentials};
use crate::settings::{Cloud, CloudLocation, CredentialSource, StaticCredentials};
use crate::versions::{BucketSigner, VersionProbe};
use ottla_base::env::Env;
use ottla_config::{Config, LaterSettings, later_settings};
use ottla_security::web_access::WebAccess;

/// The inputs that all three builders share.
struct StoreParts<'a> {
    env: &'a Env,
    place: &'a CloudLocation,
    connections: StoreConnections,
}

/// Adds `Content-MD5` to uploads, which `object_store` sends without it. S3 requires it in a bucket with object lock.
#[derive(Clone, Debug)]
struct Md5Uploads {
    connections: StoreConnections,
    /// The Azure credentials and account. A request signed with the account key must be signed again, because the
    /// signature covers that header.
    signer: Option<(SharedCredentials<AzureCredential>, String)>,
}

/// A store, and its probe for old object versions if it has one.
type CloudStore = (Arc<dyn ObjectStore>, Option<VersionProbe>);

/// Builds the store at `place`. Sends no request.
pub(crate) fn store(env: &Env, config: &Config, place: &CloudLocation) -> Result<CloudStore, String> {
    let settings = config.broker();
    let mut options = BTreeMap::new();
    if !settings.ottla_tier_ca_file.is_empty() {
        options.insert("ssl.truststore.type".to_owned(), "PEM".to_owned());
        options.insert("ssl.truststore.location".to_owned(), settings.ottla_tier_ca_file.clone());
    }
    let access = WebAccess::to("https:", &options, config.java(), &|path| std::fs::read(path));
    let access = access.map_err(|why| why.replace("ssl.truststore.location", "ottla.tier.ca.file"))?;
    let parts = StoreParts { env, place, connections: StoreConnections::new(env, access) };
    match place.cloud {
        Cloud::S3 => parts.s3(&settings.ottla_tier_region, later_settings(config)),
        Cloud::Google => Ok((parts.google()?, None)),
        Cloud::Azure => {
            parts.azure(&settings.ottla_tier_azure_account, &later_settings(config).ottla_tier_azure_client_id)
        }
    }
}

/// The AWS credentials from `source`, for a service other than S3. Sends no request.
pub(crate) fn aws_credentials(
    env: &Env,
    source: CredentialSource,
    region: &str,
) -> Result<SharedCredentials<AwsCredential>, String> {
    let access = WebAccess::to("https:", &BTreeMap::new(), &Default::default(), &|path| std::fs::read(path))?;
    let place =
        CloudLocation { cloud: Cloud::S3, bucket: "none".into(), prefix: String::new(), endpoint: None, source };
    let parts = StoreParts { env, place: &place, connections: StoreConnections::new(env, access) };
    let builder = AmazonS3Builder::new().with_bucket_name(&place.bucket).with_region(region).with_retry(no_retries());
    let store = parts.with_aws_source(builder.with_http_connector(parts.connections.clone()))?.build();
    Ok(Arc::clone(store.map_err(|why| why.to_string())?.credentials()))
}

impl StoreParts<'_> {
    fn s3(&self, region: &str, settings: &LaterSettings) -> Result<CloudStore, String> {
        let builder = AmazonS3Builder::new().with_bucket_name(&self.place.bucket).with_region(region);
        let uploads = Md5Uploads { connections: self.connections.clone(), signer: None };
        let builder = with_encryption(builder.with_retry(no_retries()).with_http_connector(uploads), settings)?;
        let builder = match &self.place.endpoint {
            Some(endpoint) => builder.with_endpoint(endpoint),
            // AWS's TLS certificate does not cover a bucket name that contains dots.
            None => builder.with_virtual_hosted_style_request(!self.place.bucket.contains('.')),
        };
        // Not every S3-compatible store supports DeleteObjects.
        let store = self.with_aws_source(builder)?.with_disable_bulk_delete(true).build().map_err(refused)?;
        let bucket = &self.place.bucket;
        let url = match &self.place.endpoint {
            Some(endpoint) => format!("{}/{bucket}", endpoint.trim_end_matches('/')),
            None if bucket.contains('.') => format!("https://s3.{region}.amazonaws.com/{bucket}"),
            None => format!("https://{bucket}.s3.{region}.amazonaws.com"),
        };
        let signer = BucketSigner::S3 { credentials: Arc::clone(store.credentials()), region: region.to_owned() };
        Ok((Arc::new(store), Some(VersionProbe { connections: self.connections.clone(), url, signer })))
    }

    fn with_aws_source(&self, builder: AmazonS3Builder) -> Result<AmazonS3Builder, String> {
        Ok(match &self.place.source {
            CredentialSource::Keys(_) | CredentialSource::File(_) => {
                builder.with_credentials(self.of_keys(Box::new(|keys| Ok(fixed(aws_credential(keys)))))?)
            }
            CredentialSource::WebIdentity { token_file, role, endpoint, .. } => (endpoint.iter())
                .fold(builder, |builder, endpoint| builder.with_config(AmazonS3ConfigKey::StsEndpoint, endpoint))
                .with_config(AmazonS3ConfigKey::WebIdentityTokenFile, token_file)
                .with_config(AmazonS3ConfigKey::RoleArn, role)
                .with_config(AmazonS3ConfigKey::RoleSessionName, "ottla"),
            CredentialSource::Task(path) => {
                builder.with_config(AmazonS3ConfigKey::ContainerCredentialsRelativeUri, path)
            }
            CredentialSource::Pod { url, token_file } => builder
                .with_config(AmazonS3ConfigKey::ContainerCredentialsFullUri, url)
                .with_config(AmazonS3ConfigKey::ContainerAuthorizationTokenFile, token_file),
            CredentialSource::Instance(address) => builder.with_metadata_endpoint(address),
        })
    }

    fn google(&self) -> Result<Arc<dyn ObjectStore>, String> {
        let builder = GoogleCloudStorageBuilder::new().with_bucket_name(&self.place.bucket).with_retry(no_retries());
        let credentials: SharedCredentials<GcpCredential> =
            if let CredentialSource::Instance(address) = &self.place.source {
                let env = self.env.clone();
                let connections = self.connections.clone();
                Arc::new(GcpInstanceCredentials { env, connections, address: address.clone(), token: Mutex::default() })
            } else {
                let builder = builder.clone().with_http_connector(self.connections.clone());
                self.of_keys(Box::new(move |keys| {
                    let store =
                        builder.clone().with_service_account_key(keys.secret.as_deref().unwrap_or_default()).build();
                    // The parser's error may quote the key.
                    Ok(Arc::clone(store.map_err(|_| "the key is not a valid service account JSON key")?.credentials()))
                }))?
            };
        let builder = self.place.endpoint.iter().fold(builder, |builder, endpoint| builder.with_base_url(endpoint));
        let uploads = Md5Uploads { connections: self.connections.clone(), signer: None };
        Ok(Arc::new(builder.with_credentials(credentials).with_http_connector(uploads).build().map_err(refused)?))
    }

    fn azure(&self, account: &str, identity: &str) -> Result<CloudStore, String> {
        let builder = MicrosoftAzureBuilder::new().with_account(account).with_container_name(&self.place.bucket);
        let builder = builder.with_retry(no_retries()).with_http_connector(self.connections.clone());
        let of = |login: MicrosoftAzureBuilder| login.build().map(|store| Arc::clone(store.credentials()));
        let credentials = match &self.place.source {
            CredentialSource::WebIdentity { token_file, role, tenant, endpoint } => of((endpoint.iter())
                .fold(builder.clone(), |builder, host| builder.with_authority_host(host.trim_end_matches('/')))
                .with_credential_type("workload_identity")
                .with_federated_token_file(token_file)
                .with_client_id(role)
                .with_tenant_id(tenant))
            .map_err(refused)?,
            CredentialSource::Instance(address) => of((Some(identity).filter(|id| !id.is_empty()).into_iter())
                .fold(builder.clone(), MicrosoftAzureBuilder::with_client_id)
                .with_credential_type("managed_identity")
                .with_msi_endpoint(format!("{address}/metadata/identity/oauth2/token")))
            .map_err(refused)?,
            _ => self.of_keys(Box::new(|keys| azure_credential(keys).map(fixed)))?,
        };
        let builder = self.place.endpoint.iter().cloned().fold(builder, MicrosoftAzureBuilder::with_endpoint);
        let signer = Some((Arc::clone(&credentials), account.to_owned()));
        let uploads = Md5Uploads { connections: self.connections.clone(), signer };
        let store = builder.with_credentials(Arc::clone(&credentials)).with_http_connector(uploads).build();
        let endpoint =
            self.place.endpoint.clone().unwrap_or_else(|| format!("https://{account}.blob.core.windows.net"));
        let probe = VersionProbe {
            connections: self.connections.clone(),
            url: format!("{}/{}", endpoint.trim_end_matches('/'), self.place.bucket),
            signer: BucketSigner::Azure { credentials, account: account.to_owned() },
        };
        Ok((Arc::new(store.map_err(refused)?), Some(probe)))
    }

    /// The credential provider for a source that provides keys.
    fn of_keys<C: 'static>(&self, from_keys: FromKeys<C>) -> Result<SharedCredentials<C>, String> {
        match &self.place.source {
            CredentialSource::Keys(keys) => from_keys(keys).map_err(|why| format!("ottla.tier.credentials: {why}")),
            CredentialSource::File(path) => {
                let env = self.env.clone();
                let cloud = self.place.cloud;
                let path = path.clone();
                Ok(Arc::new(FileCredentials { env, cloud, path, from_keys, last: Mutex::default() }))
            }
            _ => {
                Err(format!("ottla.tier.credentials specifies a source that is not supported for {}", self.place.cloud))
            }
        }
    }
}

impl HttpConnector for Md5Uploads {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Md5Uploads {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if request.method() == Method::PUT {
            let mut body = request.body().clone();
            let mut digest = Md5::new();
            while let Some(frame) = body.frame().await {
                digest.update(frame?.into_data().unwrap_or_default());
            }
            let digest = HeaderValue::try_from(BASE64.encode(digest.finalize())).map_err(http_error)?;
            request.headers_mut().insert("content-md5", digest);
            if let Some((credentials, account)) = &self.signer {
                let credential = credentials.get_credential().await.map_err(http_error)?;
                if let AzureCredential::AccessKey(_) = *credential {
                    request.headers_mut().remove(AUTHORIZATION);
                    AzureAuthorizer::new(&credential, account).try_authorize(&mut request).map_err(http_error)?;
                }
            }
        }
        self.connections.call(request).await
    }
}

/// Configures uploads to request the server-side encryption that the settings specify.
fn with_encryption(mut builder: AmazonS3Builder, settings: &LaterSettings) -> Result<AmazonS3Builder, String> {
    let key = Some(settings.ottla_tier_sse_kms_key_id.as_str()).filter(|key| !key.is_empty());
    let kind = settings.ottla_tier_sse.as_deref().or(key.map(|_| "aws:kms"));
    if kind == Some("AES256") && key.is_some() {
        return Err("ottla.tier.sse.kms.key.id requires ottla.tier.sse=aws:kms or aws:kms:dsse, not AES256".into());
    }
    for (name, value) in [("aws_server_side_encryption", kind), ("aws_sse_kms_key_id", key)] {
        if let Some(value) = value {
            builder = builder.with_config(name.parse().map_err(refused)?, value);
        }
    }
    Ok(builder)
}

/// Disables the retries of `object_store`, which would sleep on the real clock. [`crate::Bucket`] has its own retries.
fn no_retries() -> RetryConfig {
    RetryConfig { max_retries: 0, ..RetryConfig::default() }
}

fn fixed<C: std::fmt::Debug + Send + Sync + 'static>(credential: C) -> SharedCredentials<C> {
    Arc::new(StaticCredentialProvider::new(credential))
}

fn aws_credential(keys: &StaticCredentials) -> AwsCredential {
    let StaticCredentials { id, secret, token } = keys.clone();
    AwsCredential { key_id: id.unwrap_or_default(), secret_key: secret.unwrap_or_default(), token }
}

fn azure_credential(keys: &StaticCredentials) -> Result<AzureCredential, String> {
    let credential = match &keys.token {
        Some(token) => split_sas(token).ok().map(AzureCredential::SASToken),
        None => {
            AzureAccessKey::try_new(keys.secret.as_deref().unwrap_or_default()).ok().map(AzureCredential::AccessKey)
        }
    };
    credential
        .ok_or_else(|| "the account key is not valid base64, or the SAS token is not a valid query string".to_owned())
}

fn refused(error: object_store::Error) -> String {
    format!("cannot open ottla.tier.url: {error}")
}
