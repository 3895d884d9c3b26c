//! Connection options for the client commands: the cluster's address and how to authenticate.
//!
//! Invariants: a flag takes precedence over a file, and a file over the default. Only one file is read, and only once,
//! because it may be a pipe.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::process::ExitCode;
use std::sync::OnceLock;
use std::time::Duration;

use clap::Args;

use super::denials::{self, WatchedClient};
use super::streaming::warn;
use super::{MACHINE, environment, librdkafka_properties, profiles, read_text, refuse};
use ottla_base::env::Env;
use ottla_base::phrases::printable;
use ottla_client::{Address, ClientError, Connector, KafkaClient, RetryPolicy};
use ottla_config::{ClientSettings, JavaOptions, parse_properties, security_values};
use ottla_peer::HTTP_PORT;
use ottla_security::{aws_iam, jaas};
use ottla_tier_store::with_iam_login;
use ottla_tools::kafka_tools::Entry;

const LOCAL_BROKER: &str = "localhost:9092";
const CLIENT_ID: &str = "ottla-cli";

/// How long Ottla's own commands wait for a broker that is not responding yet.
const SHORT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long Kafka's tools wait for a broker (`default.api.timeout.ms`).
pub(super) const KAFKA_TOOL_TIMEOUT: Duration = Duration::from_secs(60);
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

const HEADING: &str = "Connection options";

// The arguments shared by all client commands. Not a doc comment, because clap would use it as the help text of a
// command that has none.
#[derive(Args, Default)]
pub(super) struct ClientArgs {
    /// The bootstrap servers to connect to [default: the profile's bootstrap.servers, or localhost:9092]
    #[arg(long, short = 'B', global = true, value_name = "HOST:PORT,...", value_delimiter = ',')]
    #[arg(help_heading = HEADING)]
    pub bootstrap_server: Vec<String>,

    /// A Java or librdkafka client properties file, with properties such as bootstrap.servers, security.protocol,
    /// sasl.*, ssl.* and schema.registry.url
    #[arg(long, global = true, value_name = "FILE", help_heading = HEADING)]
    command_config: Option<PathBuf>,

    /// The profile to use: ~/.config/ottla/profiles/NAME.properties, or a file path [default: $OTTLA_PROFILE]
    #[arg(long, global = true, value_name = "NAME", help_heading = HEADING)]
    profile: Option<String>,

    #[arg(skip)]
    properties: OnceLock<Result<ClientProperties, String>>,
}

/// Kafka's client properties, from a file and from the command line.
pub(super) struct ClientProperties {
    file: Option<PathBuf>,
    /// The text of the file, followed by the properties from the command line.
    text: String,
    values: BTreeMap<String, String>,
    /// The line number of each property. Empty for the `kafka-*` commands, whose properties need not come from a file.
    lines: BTreeMap<String, usize>,
}

impl ClientArgs {
    /// Returns the properties from the file that the flags select, or else from the profile that the environment
    /// selects.
    pub(super) fn properties(&self) -> Result<&ClientProperties, String> {
        self.properties.get_or_init(|| self.read_properties()).as_ref().map_err(String::clone)
    }

    /// Uses `file` as the client properties file if it specifies a cluster and no flag selects another file. With
    /// `may_suffice`, specifying a schema registry is enough. Returns true if the file is used.
    pub(super) fn adopt(&self, file: &Path, may_suffice: bool) -> bool {
        let is_free = self.command_config.is_none() && self.profile.is_none();
        let read = is_free.then(|| ClientProperties::read(Some(file), &[]).ok()).flatten();
        read.filter(|it| if may_suffice { it.selects_cluster() } else { it.get("bootstrap.servers").is_some() })
            .is_some_and(|properties| self.properties.set(properties.with_librdkafka_keys()).is_ok())
    }

    /// Connects to the cluster. Fails within seconds if no broker responds.
    pub(super) async fn connect(&self, env: &Env) -> Result<KafkaClient, String> {
        let properties = self.properties()?;
        let client = properties.connect(env, &self.bootstrap_server, SHORT_TIMEOUT).await?;
        Ok(properties.watched(client, properties.client_id()))
    }

    /// Returns a client with a fixed client ID, which connects on its first request. Must be called inside a runtime.
    pub(super) fn client_as(&self, env: &Env, client_id: &str) -> Result<KafkaClient, String> {
        let (connector, bootstrap) = self.read(env)?;
        Ok(self.properties()?.watched(KafkaClient::new(connector, bootstrap, client_id), client_id))
    }

    /// Returns the connector and the bootstrap addresses. Must be called inside a runtime.
    pub(super) fn read(&self, env: &Env) -> Result<(Connector, Vec<Address>), String> {
        let properties = self.properties()?;
        Ok((properties.connector(env)?, properties.bootstrap(&self.bootstrap_server)?))
    }

    /// Describes the cluster for a confirmation prompt, for example `the cluster at localhost:9092`.
    pub(super) fn cluster_name(&self) -> String {
        let bootstrap = self.properties().and_then(|properties| properties.bootstrap(&self.bootstrap_server));
        let addresses: Vec<String> = bootstrap.unwrap_or_default().iter().map(Address::to_string).collect();
        format!("the cluster at {}", addresses.join(","))
    }

    fn read_properties(&self) -> Result<ClientProperties, String> {
        let file = match (&self.command_config, &self.profile) {
            (Some(_), Some(_)) => return Err("--command-config cannot be used with --profile".into()),
            (Some(file), None) => Some(file.clone()),
            (None, profile) => profiles::file_of(profile.as_deref())?,
        };
        let properties = ClientProperties::read(file.as_deref(), &[])?.with_librdkafka_keys()?;
        // A --command-config file often holds only credentials.
        let should_select = file.is_some() && (self.command_config.is_none() || properties.values.is_empty());
        if should_select && self.bootstrap_server.is_empty() && !properties.selects_cluster() {
            warn(
                &properties
                    .with_location("this file does not select a cluster, because it does not set bootstrap.servers"),
            );
        }
        Ok(properties)
    }
}

impl ClientProperties {
    fn read(file: Option<&Path>, overrides: &[(String, String)]) -> Result<ClientProperties, String> {
        // The empty line terminates the file's last line even if that ends in a continuation backslash.
        let mut text = file.map(read_text).transpose()?.unwrap_or_default() + "\n\n";
        text.extend(overrides.iter().map(|(key, value)| format!("{}={}\n", escaped(key), escaped(value))));
        let mut properties =
            ClientProperties { file: file.map(Path::to_owned), text, values: BTreeMap::new(), lines: BTreeMap::new() };
        let entries = parse_properties(&properties.text).map_err(|why| properties.with_location(&why))?;
        properties.values = entries.into_iter().map(|(key, entry)| (key, entry.value)).collect();
        Ok(properties)
    }

    /// Adds the Java equivalents of any librdkafka properties.
    fn with_librdkafka_keys(mut self) -> Result<ClientProperties, String> {
        let read = |path: &str| read_text(Path::new(path));
        let translated = parse_properties(&self.text)
            .and_then(|entries| librdkafka_properties::translate(&self.text, &entries, &read));
        let translated = translated.map_err(|why| self.with_location(&why))?;
        translated.warnings.iter().for_each(|warning| warn(&self.with_location(warning)));
        self.text.extend(translated.added.iter().map(|(key, value)| format!("{}={}\n", escaped(key), escaped(value))));
        self.values.extend(translated.added);
        self.lines = translated.lines;
        Ok(self)
    }

    fn selects_cluster(&self) -> bool {
        ["bootstrap.servers", "metadata.broker.list", "schema.registry.url"].iter().any(|key| self.get(key).is_some())
    }

    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    /// All properties, with their placeholders resolved.
    pub(super) fn resolved(&self) -> Result<BTreeMap<String, String>, String> {
        outside_runtime(|| ClientSettings::resolved(&self.text, &environment(), MACHINE))
            .map_err(|why| self.with_location(&why))
    }

    /// Returns a connector with the security settings of these properties. Must be called inside a runtime.
    pub(super) fn connector(&self, env: &Env) -> Result<Connector, String> {
        if self.values.is_empty() {
            return Ok(Connector::plaintext(env));
        }
        let settings = outside_runtime(|| -> Result<_, String> {
            let values = security_values(&self.text, &environment(), MACHINE)?;
            let settings = ClientSettings::of(&aws_iam::without_iam_sasl(&values))?;
            Ok((ClientSettings { java: JavaOptions::of(&environment()), ..settings }, values))
        });
        let variable =
            |name: &str| environment().into_iter().find(|(key, it)| key == name && !it.is_empty()).map(|(_, it)| it);
        let connector = |(settings, values)| {
            Ok(with_iam_login(ottla_client::connector(env, &settings)?, &values, &variable, false)?)
        };
        settings.and_then(connector).map_err(|why| self.with_location(&why))
    }

    /// Returns the bootstrap addresses from the flag, or else from `bootstrap.servers`, or else the local broker's
    /// address. The result is never empty.
    pub(super) fn bootstrap(&self, of_flag: &[String]) -> Result<Vec<Address>, String> {
        if !of_flag.is_empty() {
            return addresses(&of_flag.join(",")).map_err(|why| format!("--bootstrap-server {why}"));
        }
        let listed = self.values.get("bootstrap.servers").map_or(LOCAL_BROKER, String::as_str);
        addresses(listed).map_err(|why| self.with_location(&format!("bootstrap.servers={why}")))
    }

    async fn connect(&self, env: &Env, of_flag: &[String], timeout: Duration) -> Result<KafkaClient, String> {
        let connector = self.connector(env)?;
        let bootstrap = self.bootstrap(of_flag)?;
        let is_default = of_flag.is_empty() && !self.values.contains_key("bootstrap.servers");
        let credentials = self.lines.get("sasl.jaas.config").or(self.lines.get("sasl.password"));
        Entry::reach(&connector, &bootstrap, timeout).await.map_err(|why| match credentials {
            Some(line) if why.kind() == ErrorKind::PermissionDenied => {
                format!("{why}\n{}", self.with_location(&format!("the credentials are on line {line}")))
            }
            _ if is_default => {
                format!("{why}\nThis is the default address. Specify another with --bootstrap-server or --profile.")
            }
            _ => why.to_string(),
        })?;
        let client = KafkaClient::new(connector, bootstrap, self.client_id());
        // A listener with TLS or SASL accepts any connection, and closes it at the first request.
        let probe = client.with_retries(RetryPolicy { timeout, ..RetryPolicy::DEFAULT });
        probe.with_request_timeout(FIRST_REQUEST_TIMEOUT).metadata(Some(&[])).await.map_err(probe_failure)?;
        Ok(client)
    }

    /// Registers `client`, so that its authorization errors are explained if the command fails.
    fn watched(&self, client: KafkaClient, client_id: &str) -> KafkaClient {
        denials::watch(WatchedClient {
            client: client.clone(),
            client_id: client_id.into(),
            principal: self.principal(),
        });
        client
    }

    fn client_id(&self) -> &str {
        self.values.get("client.id").map_or(CLIENT_ID, |id| id.trim())
    }

    /// The principal, if the properties alone determine it.
    pub(super) fn principal(&self) -> Option<String> {
        if self.get("security.protocol").is_none_or(|name| name.eq_ignore_ascii_case("PLAINTEXT")) {
            return Some("User:ANONYMOUS".into());
        }
        let (name, _) = sasl_credentials(&self.values)?;
        (!name.contains('$')).then(|| format!("User:{name}"))
    }

    /// Prefixes an error message with the file name. If the message begins with a property name, also adds its line
    /// number.
    pub(super) fn with_location(&self, why: &str) -> String {
        let line = why.split([':', '=']).next().and_then(|key| self.lines.get(key));
        let line = line.map(|line| format!(" (line {line})")).unwrap_or_default();
        let is_default = why.starts_with("sasl.mechanism:") && self.get("sasl.mechanism").is_none();
        let hint = if is_default { ". GSSAPI is the default; set sasl.mechanism to use another mechanism" } else { "" };
        self.file.as_ref().map_or_else(|| why.to_owned(), |file| format!("{}: {why}{line}{hint}", file.display()))
    }
}

/// Returns the user name and password for PLAIN or SCRAM, or `None` for a delegation token.
pub(super) fn sasl_credentials(values: &BTreeMap<String, String>) -> Option<(String, String)> {
    let login = jaas::entry(values.get("sasl.jaas.config")?).ok().filter(|it| it.option("tokenauth").is_none())?;
    Some((login.option("username")?.to_owned(), login.option("password")?.to_owned()))
}

/// Connects a client for a command that imitates a Kafka tool, and also returns all of its properties. `properties`
/// take precedence over `file`. Like Kafka's tools, it ignores profiles and waits up to a minute for a broker.
pub(super) async fn connect_with(
    env: &Env,
    bootstrap: Option<&str>,
    file: Option<&Path>,
    properties: &[(String, String)],
) -> Result<(KafkaClient, BTreeMap<String, String>), String> {
    let properties = ClientProperties::read(file, properties)?;
    let client = properties.connect(env, bootstrap.map(str::to_owned).as_slice(), KAFKA_TOOL_TIMEOUT).await?;
    Ok((client, properties.values))
}

/// Like [`connect_with`], but for `--bootstrap-controller`. Returns the result of [`Entry::controller`].
pub(super) async fn connect_to_controller(
    env: &Env,
    bootstrap: &str,
    file: Option<&Path>,
    id: Option<i32>,
) -> Result<(KafkaClient, String), String> {
    let connector = ClientProperties::read(file, &[])?.connector(env)?;
    let bootstrap = addresses(bootstrap).map_err(|why| format!("--bootstrap-controller {why}"))?;
    Ok(Entry::find(&connector, &bootstrap, KAFKA_TOOL_TIMEOUT).await?.controller(&connector, id).await?)
}

/// Like [`connect_with`], but for one of Ottla's own commands that connects to two clusters. Without `bootstrap`, the
/// file must set `bootstrap.servers`.
pub(super) async fn connect_to(
    env: &Env,
    bootstrap: Option<&str>,
    file: Option<&Path>,
) -> Result<(KafkaClient, BTreeMap<String, String>), String> {
    let properties = ClientProperties::read(file, &[])?.with_librdkafka_keys()?;
    if bootstrap.is_none() && properties.get("bootstrap.servers").is_none() {
        return Err(format!("{} does not set bootstrap.servers", file.unwrap_or(Path::new("")).display()));
    }
    let client = properties.connect(env, bootstrap.map(str::to_owned).as_slice(), KAFKA_TOOL_TIMEOUT).await?;
    Ok((client, properties.values))
}

/// Runs a command to completion on one thread. If it fails, prints the error and returns exit code 1.
pub(super) fn run_command(command: impl AsyncFnOnce(Env) -> Result<(), String>) -> ExitCode {
    run_client(async |env| match Box::pin(command(env)).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => refuse(&why.lines().map(printable).collect::<Vec<_>>().join("\n"), 1),
    })
}

/// Runs a command on a stack that is large enough for any schema. Only the used part of the stack consumes memory.
pub(super) fn with_schema_stack(command: impl FnOnce() -> ExitCode + Send) -> ExitCode {
    std::thread::scope(|scope| {
        match std::thread::Builder::new().stack_size(ottla_schemas::STACK_BYTES).spawn_scoped(scope, command) {
            Ok(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
            Err(failure) => refuse(&format!("cannot start a thread: {failure}"), 1),
        }
    })
}

/// Runs a client to completion on one thread.
pub(super) fn run_client(client: impl AsyncFnOnce(Env) -> ExitCode) -> ExitCode {
    block_on(Box::pin(client(Env::real())))
}

/// Not generic, so that the scheduler is compiled once rather than for each command.
fn block_on(client: Pin<Box<dyn Future<Output = ExitCode> + '_>>) -> ExitCode {
    match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime.block_on(async {
            let code = client.await;
            denials::finish(code == ExitCode::from(1)).await;
            code
        }),
        Err(failure) => refuse(&format!("cannot initialize asynchronous I/O: {failure}"), 1),
    }
}

/// Runs `load` on another thread, because a configuration provider may start a runtime of its own.
fn outside_runtime<T: Send>(load: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| scope.spawn(load).join()).unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Explains why an address that accepts connections does not return metadata.
fn probe_failure(error: ClientError) -> String {
    if let ClientError::NoCommonVersion { broker, served: None, .. } = &error {
        return format!("{} is a controller listener. Specify the address of a broker listener", broker.address);
    }
    let why = String::from(error);
    match why.contains(HTTP_PORT) {
        true => format!("{why}\nSpecify the address of a broker listener. Its default port is 9092."),
        false => {
            format!("{why}\nIf the listener requires TLS or SASL, set security.protocol in a client properties file.")
        }
    }
}

/// Parses a comma-separated list of at least one address.
fn addresses(list: &str) -> Result<Vec<Address>, String> {
    let address = |text: &str| {
        let (host, port) = text.rsplit_once(':').unwrap_or_default();
        // Some users write the protocol before the host, as in advertised.listeners.
        let host = host.rsplit_once("://").map_or(host, |(_, host)| host);
        let host = host.trim_matches(['[', ']']).to_owned();
        let port = port.parse().ok().filter(|_| !host.is_empty());
        port.map(|port| Address { host, port }).ok_or(format!("{text}: expected host:port"))
    };
    list.trim().trim_end_matches(',').split(',').map(str::trim).map(address).collect()
}

/// Escapes a key or a value for a properties file.
fn escaped(text: &str) -> String {
    let written = |c: char| match c {
        '\\' | '=' | ':' | '#' | '!' | '\0'..=' ' => format!("\\u{:04x}", u32::from(c)),
        _ => c.to_string(),
    };
    text.chars().map(written).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_property_of_the_command_line_wins_over_the_file_and_stays_as_it_is() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "a=1\nbootstrap.servers=x:1, [::1]:2,\nb=2\\").unwrap();
        let given = [("a".to_owned(), " \\ é\n=#".to_owned()), ("#c d".to_owned(), String::new())];
        let properties = ClientProperties::read(Some(file.path()), &given).unwrap();
        assert_eq!(["a", "b", "#c d"].map(|key| &properties.values[key]), [&given[0].1, "2", ""]);
        let hosts = |flag: &[String]| Vec::from_iter(properties.bootstrap(flag).unwrap().into_iter().map(|it| it.host));
        assert_eq!(hosts(&[]), ["x", "::1"]);
        assert_eq!(hosts(&["SSL://y:3".into()]), ["y"]);
        assert!(properties.bootstrap(&[String::new()]).is_err());
    }
}
