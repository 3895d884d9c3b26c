//! Connection options for a schema registry: its address and how to authenticate.
//!
//! Invariants: a flag takes precedence over the client properties. Credentials in the client properties are sent only
//! to the registry that those properties name, or that belongs to their cluster. A TLS option is rejected if the URL
//! does not use TLS. No error message shows a secret.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;

use super::client::{ClientArgs, ClientProperties, sasl_credentials};
use super::streaming::warn;
use super::{environment, read_text};
use ottla_base::env::Env;
use ottla_client::{ConfigResource, KafkaClient};
use ottla_config::{HttpAddress, JavaOptions};
use ottla_security::Secret;
use ottla_security::acl::Operation;
use ottla_security::web_access::{WebAccess, basic_login};
use ottla_tools::records::{KeySample, LoadedSchema, SchemaLoader};
use ottla_tools::remote_registry::{ENABLE_REGISTRY, RemoteRegistry, bearer_auth_header};

pub(super) const LOCAL_REGISTRY: &str = "http://localhost:8081";
const URL_KEY: &str = "schema.registry.url";
const PREFIX: &str = "schema.registry.";
const NO_REGISTRY: &str = "the cluster has no registry, or you lack Describe or DescribeConfigs on the cluster";
/// How long to wait for schemas in a command that can also work without them.
pub(super) const LOOKUP_TIMEOUT: Duration = Duration::from_secs(15);
const IDENTITY_TIMEOUT: Duration = Duration::from_secs(2);
/// The request timeout. It is longer than a registry waits for its topic, so that the registry's error is received.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The TLS settings, each with the corresponding option, which error messages name instead.
const TLS_OPTIONS: [(&str, &str); 5] = [
    ("ssl.truststore.location", "--ca-file"),
    ("ssl.keystore.location", "--cert-file"),
    ("ssl.keystore.certificate.chain", "--cert-file"),
    ("ssl.keystore.key", "--key-file"),
    ("ssl.key.password", "--key-password-file"),
];

/// The arguments that all commands for schemas share.
#[derive(Args)]
#[command(next_help_heading = "Registry options")]
pub(super) struct RegistryAccessArgs {
    /// The schema registry URL [default: the profile's schema.registry.url, or the built-in registry of the specified
    /// cluster, or http://localhost:8081]
    #[arg(long, global = true, visible_alias = "registry-url")]
    url: Option<String>,

    /// The user for basic authentication. The password is read from --password, --password-file or
    /// OTTLA_REGISTRY_PASSWORD.
    #[arg(long, global = true, value_name = "NAME", conflicts_with_all = ["token", "token_file"])]
    user: Option<String>,

    /// The password. It is visible to other users of this machine, so prefer --password-file or
    /// OTTLA_REGISTRY_PASSWORD.
    #[arg(long, global = true, conflicts_with = "password_file")]
    password: Option<String>,

    /// A file that contains the password.
    #[arg(long, global = true, value_name = "FILE")]
    password_file: Option<PathBuf>,

    /// The bearer token. It can also be read from --token-file or OTTLA_REGISTRY_TOKEN.
    #[arg(long, global = true, conflicts_with = "token_file")]
    token: Option<String>,

    /// A file that contains the bearer token.
    #[arg(long, global = true, value_name = "FILE")]
    token_file: Option<PathBuf>,

    /// The CA certificates (PEM) to trust instead of the system's.
    #[arg(long, global = true, value_name = "FILE")]
    ca_file: Option<String>,

    /// The client certificate: PEM (with or without its private key), PKCS12 or JKS.
    #[arg(long, global = true, value_name = "FILE")]
    cert_file: Option<String>,

    /// The client certificate's private key (PEM), if it is in a separate file.
    #[arg(long, global = true, value_name = "FILE")]
    key_file: Option<PathBuf>,

    /// A file that contains the private key's password. Alternatively, set OTTLA_REGISTRY_KEY_PASSWORD.
    #[arg(long, global = true, value_name = "FILE")]
    key_password_file: Option<PathBuf>,

    #[command(flatten)]
    pub client: ClientArgs,
}

// The schema registry option of a command that reads or writes records. Not a doc comment, because clap would use it as
// the command's help text.
#[derive(Args)]
pub(super) struct RecordRegistryArgs {
    /// The schema registry URL [default: the profile's schema.registry.url, or the cluster's built-in registry]
    #[arg(long, value_name = "URL", visible_alias = "schema-registry", help_heading = "Connection options")]
    pub registry_url: Option<String>,
}

impl RecordRegistryArgs {
    /// Returns the schema loader. Fails if the registry is misconfigured. If no registry is found, the loader fails
    /// only when a schema is needed.
    pub(super) async fn schemas(&self, args: &ClientArgs, client: &KafkaClient) -> Result<SchemaLoader, String> {
        let properties = args.properties()?;
        let registry = match self.registry_url.as_deref().or(properties.get(URL_KEY)) {
            Some(url) => Some(registry_at(client.env(), url, properties)?),
            None => discover(client, properties).await?,
        };
        let unknown = || {
            format!(
                "no schema registry was found; use --registry-url, or set {URL_KEY} in the profile. {ENABLE_REGISTRY}"
            )
        };
        Ok(SchemaLoader(registry.map(Arc::new).ok_or_else(unknown)))
    }

    /// Returns the schemas that a topic's keys may have and, if the list may be incomplete, the reason. If the sampled
    /// keys are serialized, every version must load, however long that takes. Otherwise, a failure causes only a
    /// warning, unless a flag specifies the registry.
    pub(super) async fn key_schemas(
        &self,
        loader: Result<SchemaLoader, String>,
        client: &KafkaClient,
        topic: &str,
        sample: &KeySample,
    ) -> Result<(Vec<Arc<LoadedSchema>>, Option<String>), String> {
        let patience = if sample.is_serialized() { Duration::MAX } else { LOOKUP_TIMEOUT };
        let versions = match &loader {
            Ok(SchemaLoader(Err(_))) => Ok(Vec::new()),
            Ok(loader) => match client.env().timeout(patience, loader.of_keys(topic)).await {
                Some(found) => found.map_err(String::from),
                None => Err("the schema registry did not respond in time".into()),
            },
            Err(why) => Err(why.clone()),
        };
        let mut versions = match versions {
            Err(why) if self.registry_url.is_some() => return Err(why),
            Err(why) if sample.is_serialized() => {
                return Err(format!(
                    "the keys in topic {topic} are serialized with a schema, which cannot be loaded: {why}"
                ));
            }
            Err(why) => {
                warn(&format!("cannot read the key schemas, so keys serialized with a schema will be missed: {why}"));
                Vec::new()
            }
            Ok(versions) => versions,
        };
        let loader = loader.unwrap_or_else(|why| SchemaLoader(Err(why)));
        let doubt = sample.add_schemas(&mut versions, &loader, client.env(), topic).await?;
        Ok((versions, doubt))
    }
}

/// Discovers the built-in registry of the client's cluster.
async fn discover(client: &KafkaClient, properties: &ClientProperties) -> Result<Option<RemoteRegistry>, String> {
    let is_encrypted = properties.get("security.protocol").is_some_and(|name| name.to_uppercase().ends_with("SSL"));
    let Some((url, cluster_id)) = built_in_registry(client, is_encrypted).await else { return Ok(None) };
    // Do not send the credentials of a TLS profile in cleartext, because the user did not ask for that.
    let mut registry = match is_encrypted && url.starts_with("http:") {
        true => registry_of(client.env(), &url, &BTreeMap::new())?,
        false => registry_at(client.env(), &url, properties)?,
    };
    if registry.authorization.is_none() && may_reuse_password(properties, &url) {
        let credentials = sasl_credentials(&properties.resolved()?);
        registry.authorization = credentials.map(|(user, password)| basic_login(&user, &password));
    }
    // If a broker's port is forwarded, as from a container, the registry's port may belong to another cluster.
    let serves = client.env().timeout(IDENTITY_TIMEOUT, registry.cluster_id()).await.flatten();
    Ok(serves.is_none_or(|id| id == cluster_id).then_some(registry))
}

/// Returns true if the SASL password may be sent to the built-in registry, which has the same users as the brokers.
/// That is allowed only if it exposes the password no more than the connection to the broker does.
fn may_reuse_password(properties: &ClientProperties, url: &str) -> bool {
    let is = |key: &str, value: &str| properties.get(key).is_some_and(|it| it.eq_ignore_ascii_case(value));
    let is_sent_in_clear = is("security.protocol", "SASL_PLAINTEXT") && is("sasl.mechanism", "PLAIN");
    is_sent_in_clear || is("security.protocol", "SASL_SSL") && url.starts_with("https:")
}

/// Returns the URL of an Ottla broker's registry and the cluster ID, if the client may read the broker's settings.
async fn built_in_registry(client: &KafkaClient, is_encrypted: bool) -> Option<(String, String)> {
    client.may_on_cluster(Operation::DescribeConfigs).await.ok()?.then_some(())?;
    let cluster = client.describe_cluster().await.ok()?;
    for broker in cluster.brokers.into_iter().take(5) {
        let settings = client.describe_configs(&ConfigResource::Broker(broker.id)).await.ok()??;
        let listener = settings.into_iter().find(|setting| setting.effective.name == "ottla.registry.listener")?;
        let Some(address) = listener.effective.value.as_deref().and_then(HttpAddress::parse) else { continue };
        let scheme = if address.is_encrypted.unwrap_or(is_encrypted) { "https" } else { "http" };
        // Prefer the broker's host, because the listener's own host may be a loopback address on another machine. The
        // listener's host is needed only if the broker is reached on loopback, because a registry that is bound to
        // another specific address does not listen there.
        let ip = |host: &str| host.parse::<IpAddr>().ok();
        let is_elsewhere = ip(&broker.host).is_some_and(|ip| ip.is_loopback())
            && ip(&address.host).is_some_and(|ip| !ip.is_unspecified());
        let host = if is_elsewhere { address.host } else { broker.host };
        let host = if host.contains(':') { format!("[{host}]") } else { host };
        return Some((format!("{scheme}://{host}:{}", address.port), cluster.id));
    }
    None
}

fn is_local_host(host: &str) -> bool {
    let is_local_ip = host.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_loopback() || ip.is_unspecified());
    is_local_ip || host.eq_ignore_ascii_case("localhost")
}

/// Returns true for a client property that configures the schema registry.
pub(super) fn is_registry_property(key: &str) -> bool {
    [PREFIX, "basic.auth.", "bearer.auth."].iter().any(|start| key.starts_with(start))
}

/// The registry at `url`, with the credentials of `properties` unless those are meant for another registry.
fn registry_at(env: &Env, url: &str, properties: &ClientProperties) -> Result<RemoteRegistry, String> {
    let same = |one: &str| one.trim().trim_end_matches('/') == url.trim().trim_end_matches('/');
    if properties.get(URL_KEY).is_some_and(|own| !same(own) && !own.split(',').any(same)) {
        return registry_of(env, url, &BTreeMap::new());
    }
    let values = properties.resolved()?;
    let url = values.get(URL_KEY).filter(|_| properties.get(URL_KEY).is_some_and(same)).map_or(url, String::as_str);
    registry_of(env, url, &values).map_err(|why| properties.with_location(&why))
}

/// Returns the first registry in `urls`, configured with Confluent's Java or librdkafka properties.
pub(super) fn registry_of(env: &Env, urls: &str, values: &BTreeMap<String, String>) -> Result<RemoteRegistry, String> {
    let get = |key: &str| {
        values.get(&format!("{PREFIX}{key}")).or(values.get(key)).map(|it| it.trim()).filter(|it| !it.is_empty())
    };
    let first = urls.split(',').next().unwrap_or_default().trim().trim_end_matches('/');
    let (scheme, rest) = first.split_once("://").unwrap_or_default();
    let (in_url, rest) = rest.rsplit_once('@').map_or((None, rest), |(user, rest)| (Some(user), rest));
    if !["http", "https"].contains(&&*scheme.to_lowercase()) || rest.is_empty() {
        return Err(format!("invalid schema registry URL: expected a URL such as {LOCAL_REGISTRY}"));
    }
    let url = format!("{scheme}://{rest}");
    let in_url = in_url.map(|text| percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned());
    let user_info = match get("basic.auth.credentials.source").map(str::to_uppercase).as_deref() {
        Some("SASL_INHERIT") => {
            let why = "basic.auth.credentials.source=SASL_INHERIT requires a SASL user name and password. Either set \
                       both, or remove basic.auth.credentials.source and set basic.auth.user.info";
            let (user, password) = sasl_credentials(values).ok_or(why)?;
            Some(format!("{user}:{password}"))
        }
        _ => get("basic.auth.user.info").map(str::to_owned).or(in_url),
    };
    let basic = |text: String| {
        text.split_once(':')
            .map(|(user, password)| basic_login(user, password))
            .ok_or("basic.auth.user.info: expected USER:PASSWORD")
    };
    let authorization = user_info.map(basic).transpose()?.or(get("bearer.auth.token").map(bearer_auth_header));
    let own = values.iter().filter_map(|(key, value)| Some((key.strip_prefix(PREFIX)?.to_owned(), value.clone())));
    let mut tls: BTreeMap<_, _> = own.filter(|(key, _)| key.starts_with("ssl.")).collect();
    if let Some(path) = tls.remove("ssl.ca.location") {
        tls.insert("ssl.truststore.location".into(), path);
    }
    // As in Confluent's clients, the TLS settings for the brokers apply unless the registry has its own.
    if tls.is_empty() {
        tls.extend(
            values.iter().filter(|(key, _)| key.starts_with("ssl.")).map(|(key, value)| (key.clone(), value.clone())),
        );
    }
    let access = WebAccess::to(&url, &tls, &JavaOptions::of(&environment()), &|path| std::fs::read(path))?;
    Ok(RemoteRegistry { env: env.clone(), url, access: WebAccess { timeout: TIMEOUT, ..access }, authorization })
}

impl RegistryAccessArgs {
    /// Returns the registry that the options select, reading the files and environment variables that they refer to.
    /// Errors name the offending option. It is an error if a profile's registry cannot be found, unless `falls_back` is
    /// set and the profile's cluster is on this machine: then the local registry is used, with a warning.
    pub(super) async fn registry(&self, env: &Env, falls_back: bool) -> Result<RemoteRegistry, String> {
        let profile_registry = Box::pin(self.profile_registry(env, falls_back)).await?;
        let url =
            self.url.as_deref().or(profile_registry.as_ref().map(|registry| &*registry.url)).unwrap_or(LOCAL_REGISTRY);
        let url = url.trim().trim_end_matches('/');
        let (scheme, rest) = url.split_once("://").unwrap_or_default();
        if url.contains('@') {
            return Err("--url must not contain credentials: use --user and --password-file".into());
        }
        if !["http", "https"].contains(&&*scheme.to_lowercase()) || rest.is_empty() || rest.contains([',', '?', '#']) {
            return Err(format!("--url {url}: expected a single URL, such as http://localhost:8081"));
        }
        let tls = self.tls_settings()?;
        if scheme.eq_ignore_ascii_case("http") && !tls.is_empty() {
            return Err(format!("--url {url}: --ca-file and --cert-file require an https:// URL"));
        }
        let access = WebAccess::to(url, &tls, &JavaOptions::of(&environment()), &|path| std::fs::read(path));
        let access = access.map_err(|why| TLS_OPTIONS.iter().fold(why, |why, (key, name)| why.replace(key, name)))?;
        let access = WebAccess { timeout: TIMEOUT, ..access };
        let profile_registry = profile_registry.as_ref().filter(|registry| registry.url == url);
        let access = profile_registry.filter(|_| tls.is_empty()).map_or(access, |registry| registry.access.clone());
        let authorization = self.authorization()?.or_else(|| profile_registry?.authorization.clone());
        Ok(RemoteRegistry { env: env.clone(), url: url.to_owned(), access, authorization })
    }

    /// Returns the registry in the client properties, or else that of the cluster that the properties or flags select.
    async fn profile_registry(&self, env: &Env, falls_back: bool) -> Result<Option<RemoteRegistry>, String> {
        let properties = self.client.properties()?;
        let has_brokers = !self.client.bootstrap_server.is_empty();
        if self.url.is_some() || properties.get(URL_KEY).is_some() {
            if has_brokers && self.url.is_none() {
                return Err(properties.with_location(&format!(
                    "{URL_KEY} and --bootstrap-server may select different registries. Omit --bootstrap-server, or \
                     specify the registry with --url"
                )));
            }
            if has_brokers {
                warn("--bootstrap-server has no effect, because --url selects the registry");
            }
            let registry = properties.get(URL_KEY).map(|url| registry_at(env, url, properties)).transpose();
            // A configuration error that concerns another registry does not affect this command.
            return registry.or_else(|why| if self.url.is_some() { Ok(None) } else { Err(why) });
        }
        if !has_brokers && properties.get("bootstrap.servers").is_none() {
            return Ok(None);
        }
        // Requests that are meant for a remote cluster must not reach a local registry.
        let is_local = properties.bootstrap(&[]).is_ok_and(|all| all.iter().all(|it| is_local_host(&it.host)));
        let falls_back = falls_back && is_local && !has_brokers;
        let why = match self.client.connect(env).await {
            Ok(client) => match discover(&client, properties).await? {
                Some(registry) => return Ok(Some(registry)),
                // If the local registry is missing too, the resulting error includes the remedy.
                None if falls_back => NO_REGISTRY.to_owned(),
                None => format!("{NO_REGISTRY}. {ENABLE_REGISTRY}"),
            },
            Err(why) => why.lines().next().unwrap_or_default().to_owned(),
        };
        let why = format!("cannot find the built-in schema registry of {}: {why}", self.client.cluster_name());
        if !falls_back {
            return Err(format!("{why}. Specify the registry with --url"));
        }
        warn(&format!(
            "{why}. {}",
            properties.with_location(&format!("{URL_KEY} is not set, so this command uses {LOCAL_REGISTRY}"))
        ));
        Ok(None)
    }

    fn authorization(&self) -> Result<Option<Secret>, String> {
        let Some(user) = &self.user else {
            if self.password.is_some() || self.password_file.is_some() {
                return Err("a password requires --user".into());
            }
            let token = secret(self.token.as_deref(), self.token_file.as_ref(), "OTTLA_REGISTRY_TOKEN")?;
            return Ok(token.map(|token| bearer_auth_header(token.trim())));
        };
        let password = secret(self.password.as_deref(), self.password_file.as_ref(), "OTTLA_REGISTRY_PASSWORD")?;
        let password = password.ok_or("--user requires --password, --password-file or OTTLA_REGISTRY_PASSWORD")?;
        Ok(Some(basic_login(user, &password)))
    }

    fn tls_settings(&self) -> Result<BTreeMap<String, String>, String> {
        let mut settings = Vec::from_iter(self.ca_file.clone().map(|path| ("ssl.truststore.location", path)));
        match (&self.cert_file, &self.key_file) {
            (None, None) => {}
            (None, Some(_)) => return Err("--key-file requires --cert-file".into()),
            (Some(store), None) => settings.push(("ssl.keystore.location", store.clone())),
            (Some(chain), Some(key)) => settings.extend([
                ("ssl.keystore.certificate.chain", read_text(chain.as_ref())?),
                ("ssl.keystore.key", read_text(key)?),
            ]),
        }
        if self.cert_file.is_none() && self.key_password_file.is_some() {
            warn("--key-password-file has no effect without --cert-file");
        }
        if self.cert_file.is_some()
            && let Some(password) = secret(None, self.key_password_file.as_ref(), "OTTLA_REGISTRY_KEY_PASSWORD")?
        {
            settings.extend([("ssl.key.password", password.clone()), ("ssl.keystore.password", password)]);
        }
        Ok(settings.into_iter().map(|(key, value)| (key.to_owned(), value)).collect())
    }
}

/// Reads a secret from its option, its file or its environment variable, and removes any trailing newline.
fn secret(given: Option<&str>, file: Option<&PathBuf>, variable: &str) -> Result<Option<String>, String> {
    let of_variable = || environment().into_iter().find(|(name, value)| name == variable && !value.is_empty());
    let of_file = file.map(|path| read_text(path)).transpose()?;
    let text = given.map(str::to_owned).or(of_file).or_else(|| Some(of_variable()?.1));
    Ok(text.map(|text| text.trim_end_matches(['\r', '\n']).to_owned()))
}
