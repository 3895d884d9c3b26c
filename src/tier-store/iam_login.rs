//! IAM authentication to Amazon MSK. It uses the credential sources of tiered storage, configured by a client's
//! `sasl.aws.*` properties.
//!
//! Invariant: only environment variables and explicitly configured keys are used without naming a credential source.

use std::collections::BTreeMap;
use std::sync::Arc;

use object_store::aws::AwsCredential;

use crate::clouds::aws_credentials;
use crate::credentials::SharedCredentials;
use crate::settings::{Cloud, CredentialSource, SourceSettings, StaticCredentials};
use ottla_base::env::{BoxFuture, Env};
use ottla_peer::{Connector, SaslMessageSigner, with_signer};
use ottla_security::aws_iam::{AwsKeys, IamLoginError, IamMechanism, check_login_options, is_msk_host, region_of};

const PREFIX: &str = "sasl.aws";
const KEYS: [&str; 7] = [
    "region",
    "credentials",
    "credentials.file",
    "credentials.endpoint",
    "access.key.id",
    "secret.access.key",
    "session.token",
];

struct IamSigner {
    env: Env,
    mechanism: IamMechanism,
    credentials: SharedCredentials<AwsCredential>,
    /// The region from the properties, which overrides the region in a broker's host name, and the region from the
    /// environment, which does not.
    regions: [Option<String>; 2],
    /// If true, the token is sent only to MSK brokers, because any host that receives it could impersonate this
    /// process.
    is_only_for_msk: bool,
}

/// Adds IAM authentication to `connector` if the properties request it. `variable` looks up environment variables.
/// `are_foreign` is true if the properties were written by someone other than the owner of that environment.
pub fn with_iam_login(
    connector: Connector,
    values: &BTreeMap<String, String>,
    variable: &dyn Fn(&str) -> Option<String>,
    are_foreign: bool,
) -> Result<Connector, IamLoginError> {
    let Some(mechanism) = IamMechanism::of(values) else { return Ok(connector) };
    check_login_options(values)?;
    if let Some(key) = values.keys().find(|key| key.strip_prefix("sasl.aws.").is_some_and(|it| !KEYS.contains(&it))) {
        return Err(format!("unknown setting {key}; valid settings under {PREFIX}: {}", KEYS.join(", ")).into());
    }
    let text = |key: &str| values.get(&format!("{PREFIX}.{key}")).map(|it| it.trim()).filter(|it| !it.is_empty());
    let [id, secret, token] =
        ["access.key.id", "secret.access.key", "session.token"].map(|key| text(key).map(str::to_owned));
    let name = text("credentials").unwrap_or(if id.is_some() || secret.is_some() { "keys" } else { "environment" });
    let [file, endpoint] = ["credentials.file", "credentials.endpoint"].map(|key| text(key).unwrap_or_default());
    let written =
        SourceSettings { prefix: PREFIX, name, keys: StaticCredentials { id, secret, token }, file, endpoint };
    let source = CredentialSource::named(written, Cloud::S3, variable)?;
    let regions =
        [text("region").map(str::to_owned), variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"))];
    // The region becomes part of the address of the AWS token service.
    if regions.iter().flatten().any(|it| !it.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')) {
        return Err(format!("{PREFIX}.region and AWS_REGION must each be a region name, such as us-east-1").into());
    }
    let env = connector.env().clone();
    let is_only_for_msk = are_foreign && name != "keys" && mechanism == IamMechanism::Bearer;
    let credentials =
        aws_credentials(&env, source, regions.iter().flatten().next().map_or("us-east-1", String::as_str))?;
    Ok(with_signer(connector, Arc::new(IamSigner { env, mechanism, credentials, regions, is_only_for_msk })))
}

impl SaslMessageSigner for IamSigner {
    fn mechanism(&self) -> &'static str {
        self.mechanism.name()
    }

    fn message<'a>(&'a self, host: &'a str) -> BoxFuture<'a, Result<Vec<u8>, IamLoginError>> {
        Box::pin(async move {
            if self.is_only_for_msk
                && !is_msk_host(host)
                && !host.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback())
            {
                return Err(format!(
                    "{host} is not an MSK broker, so a token based on this node's AWS credentials is not sent to it. \
                     Use sasl.mechanism=AWS_MSK_IAM, or configure access keys explicitly"
                )
                .into());
            }
            let region = self.regions[0].as_deref().or(region_of(host)).or(self.regions[1].as_deref());
            let region =
                region.ok_or_else(|| format!("cannot determine the region from {host}: set {PREFIX}.region"))?;
            let found =
                self.credentials.get_credential().await.map_err(|why| format!("{PREFIX}.credentials: {why}"))?;
            let keys = AwsKeys { id: &found.key_id, secret: &found.secret_key, session_token: found.token.as_deref() };
            Ok(self.mechanism.message((host, region), &keys, self.env.wall_ms()))
        })
    }
}
