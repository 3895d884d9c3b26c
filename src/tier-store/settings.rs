//! Parses the `ottla.tier.*` settings into the bucket's location and its credential source.
//!
//! Invariants: pure. There is no default credential source. An incomplete source is an error, and never falls back to
//! another source.

use std::fmt;
use std::path::PathBuf;

use hyper::Uri;
use object_store::signer::Url;

use crate::shelf::is_path;
use ottla_config::Config;

/// The address of the instance metadata service in all three clouds.
const METADATA_ADDRESS: &str = "http://169.254.169.254";
const URL_FORMS: &str = "s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///DIRECTORY";

pub(crate) enum BucketLocation {
    Folder(PathBuf),
    Cloud(Box<CloudLocation>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cloud {
    S3,
    Google,
    Azure,
}

pub(crate) struct CloudLocation {
    pub cloud: Cloud,
    pub bucket: String,
    pub prefix: String,
    pub endpoint: Option<String>,
    pub source: CredentialSource,
}

/// Keys as configured. The settings table describes what each store expects for `secret` and `token`.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct StaticCredentials {
    pub id: Option<String>,
    pub secret: Option<String>,
    pub token: Option<String>,
}

/// The settings about credentials, whose keys begin with `prefix`.
pub(crate) struct SourceSettings<'a> {
    pub prefix: &'static str,
    pub name: &'a str,
    pub keys: StaticCredentials,
    pub file: &'a str,
    pub endpoint: &'a str,
}

#[derive(PartialEq, Eq)]
pub(crate) enum CredentialSource {
    Keys(StaticCredentials),
    /// Read for every request.
    File(PathBuf),
    /// A token in a file, which is exchanged for the credentials of an AWS role, or of an Azure client in its tenant.
    WebIdentity {
        token_file: String,
        role: String,
        tenant: String,
        endpoint: Option<String>,
    },
    /// The ECS credentials agent, identified by the path of its URL.
    Task(String),
    /// The EKS Pod Identity agent.
    Pod {
        url: String,
        token_file: String,
    },
    /// The metadata service at this address.
    Instance(String),
}

impl BucketLocation {
    pub fn of(config: &Config) -> Result<Option<BucketLocation>, String> {
        let settings = config.broker();
        if settings.ottla_tier_url.is_empty() {
            return Ok(None);
        }
        // The error does not include the value, because an invalid URL may contain a password.
        let wrong = || format!("ottla.tier.url must be {URL_FORMS}, without credentials or a query string");
        let (scheme, rest) = settings.ottla_tier_url.trim_end_matches('/').split_once("://").ok_or_else(wrong)?;
        let later = ottla_config::later_settings(config);
        if scheme != "s3" && (later.ottla_tier_sse.is_some() || !later.ottla_tier_sse_kms_key_id.is_empty()) {
            return Err("ottla.tier.sse and ottla.tier.sse.kms.key.id require an s3:// URL in ottla.tier.url".into());
        }
        let cloud = match scheme {
            "file" if rest.starts_with('/') => return Ok(Some(BucketLocation::Folder(rest.into()))),
            "s3" => Cloud::S3,
            "gs" => Cloud::Google,
            "az" => Cloud::Azure,
            _ => return Err(wrong()),
        };
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        if !is_label(bucket) || !is_path(rest) || prefix.contains(['?', '#']) {
            return Err(wrong());
        }
        if cloud == Cloud::S3 && !is_label(&settings.ottla_tier_region) {
            return Err("ottla.tier.region must be a region name, such as eu-west-1".into());
        }
        if cloud == Cloud::Azure && !is_label(&settings.ottla_tier_azure_account) {
            return Err("ottla.tier.azure.account must be the name of the container's storage account".into());
        }
        let endpoint = address("ottla.tier.endpoint", &settings.ottla_tier_endpoint)?;
        let bucket = bucket.into();
        let prefix = prefix.into();
        let source = CredentialSource::of(config, cloud)?;
        Ok(Some(BucketLocation::Cloud(Box::new(CloudLocation { cloud, bucket, prefix, endpoint, source }))))
    }
}

impl CredentialSource {
    fn of(config: &Config, cloud: Cloud) -> Result<CredentialSource, String> {
        let settings = config.broker();
        let secrets = [&settings.ottla_tier_secret_access_key, &settings.ottla_tier_session_token];
        let [secret, token] = secrets.map(|secret| filled(secret.as_ref()?.reveal()));
        let written = SourceSettings {
            prefix: "ottla.tier",
            name: settings.ottla_tier_credentials.as_deref().unwrap_or_default(),
            keys: StaticCredentials { id: filled(&settings.ottla_tier_access_key_id), secret, token },
            file: &settings.ottla_tier_credentials_file,
            endpoint: &settings.ottla_tier_credentials_endpoint,
        };
        CredentialSource::named(written, cloud, &|variable| config.cloud_variable(variable).map(str::to_owned))
    }

    /// Parses the credential source that the settings name. `optional` looks up the process's environment variables.
    pub fn named(
        SourceSettings { prefix, name, keys, file, endpoint }: SourceSettings<'_>,
        cloud: Cloud,
        optional: &dyn Fn(&str) -> Option<String>,
    ) -> Result<CredentialSource, String> {
        let lacks = |what: &str| format!("{prefix}.credentials={name} requires {what}");
        let needed =
            |variable: &str| optional(variable).ok_or_else(|| lacks(&format!("the environment variable {variable}")));
        let endpoint = address(&format!("{prefix}.credentials.endpoint"), endpoint)?;
        Ok(match (name, cloud) {
            ("keys", _) => {
                let names =
                    ["access.key.id", "secret.access.key", "session.token"].map(|key| format!("{prefix}.{key}"));
                let keys = keys.complete(cloud, names.each_ref().map(String::as_str));
                CredentialSource::Keys(keys.map_err(|what| lacks(&what))?)
            }
            ("environment", Cloud::Google) => CredentialSource::File(needed("GOOGLE_APPLICATION_CREDENTIALS")?.into()),
            ("environment", _) => {
                CredentialSource::Keys(StaticCredentials::named(cloud, optional).map_err(|what| lacks(&what))?)
            }
            ("file", _) => {
                CredentialSource::File(filled(file).ok_or_else(|| lacks(&format!("{prefix}.credentials.file")))?.into())
            }
            ("web-identity", Cloud::S3) => CredentialSource::WebIdentity {
                token_file: needed("AWS_WEB_IDENTITY_TOKEN_FILE")?,
                role: needed("AWS_ROLE_ARN")?,
                tenant: String::new(),
                endpoint,
            },
            ("web-identity", Cloud::Azure) => CredentialSource::WebIdentity {
                token_file: needed("AZURE_FEDERATED_TOKEN_FILE")?,
                role: needed("AZURE_CLIENT_ID")?,
                tenant: needed("AZURE_TENANT_ID")?,
                endpoint: endpoint.or_else(|| optional("AZURE_AUTHORITY_HOST")),
            },
            ("container", Cloud::S3) => match optional("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") {
                Some(path) if path.starts_with('/') => CredentialSource::Task(path),
                Some(_) => return Err(lacks("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI to start with a slash")),
                None => CredentialSource::Pod {
                    url: needed("AWS_CONTAINER_CREDENTIALS_FULL_URI")?,
                    token_file: needed("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")?,
                },
            },
            ("instance", _) => CredentialSource::Instance(endpoint.unwrap_or_else(|| METADATA_ADDRESS.to_owned())),
            _ => {
                let sources = match cloud {
                    Cloud::S3 => "keys, environment, file, web-identity, container or instance",
                    Cloud::Google => "keys, environment, file or instance",
                    Cloud::Azure => "keys, environment, file, web-identity or instance",
                };
                return Err(format!("{prefix}.credentials must specify a credential source for {cloud}: {sources}"));
            }
        })
    }
}

impl StaticCredentials {
    /// Parses the keys in a file: either a Google service account key, or `NAME=value` lines that use the environment
    /// variable names. Only lines outside a section or in `[default]` are used. The error names what is missing.
    pub fn parse_file(cloud: Cloud, text: &str) -> Result<StaticCredentials, String> {
        if cloud == Cloud::Google {
            return Ok(StaticCredentials { secret: Some(text.to_owned()), ..StaticCredentials::default() });
        }
        let mut counts = true;
        let mut pairs = Vec::new();
        for line in text.split(['\n', '\r']) {
            // No key contains whitespace, so these sequences start a comment.
            let end = [" #", "\t#", " ;", "\t;"].into_iter().filter_map(|mark| line.find(mark)).min();
            let line = line[..end.unwrap_or(line.len())].trim();
            if line.starts_with('[') {
                counts = line == "[default]";
            }
            pairs.extend(line.trim_start_matches("export ").split_once('=').filter(|_| counts));
        }
        let value = |wanted: &str| pairs.iter().rfind(|(name, _)| name.trim().eq_ignore_ascii_case(wanted));
        StaticCredentials::named(cloud, |wanted| filled(value(wanted)?.1.trim().trim_matches(['"', '\''])))
    }

    /// Looks up the keys under the variable names that the AWS or Azure tools use.
    fn named(cloud: Cloud, value: impl Fn(&str) -> Option<String>) -> Result<StaticCredentials, String> {
        let names = match cloud {
            Cloud::Azure => ["", "AZURE_STORAGE_KEY", "AZURE_STORAGE_SAS_TOKEN"],
            _ => ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"],
        };
        let [id, secret, token] = names.map(value);
        StaticCredentials { id, secret, token }.complete(cloud, names)
    }

    /// Checks that the keys are complete. The error names what is missing, using the given names for the id, secret and
    /// token.
    fn complete(self, cloud: Cloud, [id, secret, token]: [&str; 3]) -> Result<StaticCredentials, String> {
        // These values go into HTTP headers, and object_store panics on an invalid header value.
        let is_visible = |text: &String| text.bytes().all(|byte| byte.is_ascii_graphic());
        match cloud {
            Cloud::S3 if self.id.is_none() || self.secret.is_none() => Err(format!("{id} and {secret}")),
            Cloud::S3 if !self.id.iter().chain(&self.token).all(is_visible) => {
                Err(format!("{id} and {token} without spaces or special characters"))
            }
            Cloud::Google if self.secret.is_none() => Err(secret.to_owned()),
            Cloud::Azure if self.secret.is_some() == self.token.is_some() => Err(format!("either {secret} or {token}")),
            _ => Ok(self),
        }
    }
}

impl fmt::Display for Cloud {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Cloud::S3 => "s3://",
            Cloud::Google => "gs://",
            Cloud::Azure => "az://",
        })
    }
}

/// The bucket, without the prefix.
impl fmt::Display for CloudLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.cloud, self.bucket)
    }
}

fn filled(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

/// True for a text that can be part of a host name.
fn is_label(text: &str) -> bool {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte));
    !text.is_empty() && is_plain && Url::parse(&format!("https://{text}.example")).is_ok()
}

fn address(setting: &str, text: &str) -> Result<Option<String>, String> {
    let Some(text) = filled(text.trim_end_matches('/')) else { return Ok(None) };
    // object_store parses the address as both a `Uri` and a `Url` for each request, and panics if either fails.
    let is_sound = text.parse::<Uri>().is_ok() && Url::parse(&text).is_ok() && !text.contains(['@', '?', '#']);
    if is_sound && (text.starts_with("https://") || text.starts_with("http://")) {
        return Ok(Some(text));
    }
    Err(format!("{setting} must be https://HOST[:PORT] or http://HOST[:PORT], without credentials or a query string"))
}
