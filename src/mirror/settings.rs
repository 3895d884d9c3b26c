//! The settings of one mirror, named as in KIP-1279.
//!
//! Invariant: the settings come from a client, so they can never make this broker read a local file or resolve a
//! placeholder.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use ottla_admin::mirrors::MirrorSource;
use ottla_base::env::Env;
use ottla_base::ids::DELAY_GROUP_PREFIX;
use ottla_client::migration::{AclSelector, NameSelector};
use ottla_client::{Address, BrokerAddress, Connector, KafkaClient, RetryPolicy};
use ottla_config::{ClientSettings, Config};
use ottla_security::aws_iam;
use ottla_security::listeners::OutgoingSecurity;
use ottla_tier_store::with_iam_login;

pub const BOOTSTRAP_SERVERS: &str = "bootstrap.servers";
const REPLICATION_FACTOR: &str = "replication.factor";

/// The setting keys other than the security settings, with their defaults.
const KEYS: [(&str, &str); 20] = [
    (BOOTSTRAP_SERVERS, ""),
    ("client.id", ""),
    ("request.timeout.ms", "30000"),
    ("topics.include", ".*"),
    ("topics.exclude", "__.*"),
    ("groups.include", ".*"),
    ("groups.exclude", ""),
    ("acls.include", "*"),
    ("acls.exclude", ""),
    ("users.include", ".*"),
    ("users.exclude", ""),
    ("erasures.include", ".*"),
    ("erasures.exclude", ""),
    ("topic.properties.exclude", ""),
    (REPLICATION_FACTOR, ""),
    ("fetch.max.bytes", "1048576"),
    ("fetch.response.max.bytes", "10485760"),
    ("fetch.wait.max.ms", "500"),
    ("fetch.backoff.ms", "250"),
    ("mirror.unclean.leader.election.enable", "false"),
];

/// How long a request to the source is retried. After that, the calling task tries again later.
const RETRY_TIMEOUT: Duration = Duration::from_secs(3);
const RESPONSE_BYTES_MAX: i32 = 100 << 20;

/// The validated settings of a mirror.
pub struct MirrorSettings {
    bootstrap: Vec<Address>,
    connector: Connector,
    request_timeout: Duration,
    pub client_id: String,
    pub topics: NameSelector,
    groups: NameSelector,
    pub acls: AclSelector,
    /// `None` if all are excluded.
    pub users: Option<NameSelector>,
    /// The topics whose erasure jobs are repeated in this cluster.
    pub erasures: NameSelector,
    /// The patterns of `erasures`, as text. When they change, all erasure jobs are examined again.
    pub erasures_text: String,
    /// The topic configuration keys that are copied.
    pub properties: NameSelector,
    /// The replication factor of the copies. `None` means that of the source, or this cluster's default if that is
    /// higher.
    pub replication_factor: Option<usize>,
    pub partition_bytes_max: i32,
    pub response_bytes_max: i32,
    pub wait_ms: i32,
    pub backoff: Duration,
    pub follows_unclean_elections: bool,
}

impl MirrorSettings {
    /// Parses and validates the settings. An error names the invalid key.
    pub fn read(env: &Env, config: &Config, mirror: &str, source: &MirrorSource) -> Result<MirrorSettings, String> {
        let values = MirrorValues(&source.settings);
        values.check_keys()?;
        let shipped = |path: &str| {
            let missing = || {
                io::Error::new(
                    io::ErrorKind::NotFound,
                    "this file's content was not sent with the mirror settings. Apply the settings with `ottla \
                     cluster-mirrors`, which also uploads the referenced files",
                )
            };
            source.files.get(path).cloned().ok_or_else(missing)
        };
        let security =
            OutgoingSecurity::of_command(&ClientSettings::of(&aws_iam::without_iam_sasl(&source.settings))?, &shipped)?;
        if let Some(key) =
            ["sasl.aws.credentials.file", "sasl.aws.credentials.endpoint"].iter().find(|it| !values.text(it).is_empty())
        {
            return Err(format!(
                "{key}: a mirror cannot read credentials from a custom file or endpoint. Remove this setting and \
                 choose another credential source with sasl.aws.credentials"
            ));
        }
        let variable = |name: &str| config.cloud_variable(name).map(str::to_owned);
        let connector = with_iam_login(Connector::new(env, &security), &source.settings, &variable, true)?;
        if security.reads_files() {
            return Err(
                "a mirror cannot read a token or assertion from a file, or use a Kerberos credential cache. Use \
                        an OAuth client secret or a keytab"
                    .into(),
            );
        }
        let choice = |what: &str| {
            NameSelector::new(what, &values.list(&format!("{what}.include")), &values.list(&format!("{what}.exclude")))
        };
        let client_id = values.text("client.id");
        let wait_ms = values.number("fetch.wait.max.ms", 60_000)?;
        let timeout_ms = values.number("request.timeout.ms", 600_000)?;
        Ok(MirrorSettings {
            bootstrap: values.addresses()?,
            connector,
            request_timeout: Duration::from_millis((timeout_ms + wait_ms).unsigned_abs().into()),
            client_id: if client_id.is_empty() { format!("ottla-mirror-{mirror}") } else { client_id.to_owned() },
            topics: choice("topics")?,
            groups: choice("groups")?,
            acls: AclSelector::new(&values.list("acls.include"), &values.list("acls.exclude"))?,
            users: Some(choice("users")?).filter(|_| values.text("users.exclude") != ".*"),
            erasures: choice("erasures")?,
            erasures_text: format!("{} {}", values.text("erasures.include"), values.text("erasures.exclude")),
            properties: choice("topic.properties")?,
            replication_factor: match values.text(REPLICATION_FACTOR) {
                "" | "-1" => None,
                _ => Some(values.number(REPLICATION_FACTOR, i16::MAX.into())?.unsigned_abs() as usize),
            },
            partition_bytes_max: values.number("fetch.max.bytes", RESPONSE_BYTES_MAX)?,
            response_bytes_max: values.number("fetch.response.max.bytes", RESPONSE_BYTES_MAX)?,
            wait_ms,
            backoff: Duration::from_millis(values.number("fetch.backoff.ms", 600_000)?.unsigned_abs().into()),
            follows_unclean_elections: values.switch("mirror.unclean.leader.election.enable")?,
        })
    }

    /// True if the group's offsets are copied. A delay topic's progress is always copied with the topic, because the
    /// copy would otherwise deliver every record again.
    pub fn copies_group(&self, id: &str) -> bool {
        id.starts_with(DELAY_GROUP_PREFIX) || self.groups.has(id)
    }

    /// Creates a client for the source, with its own connections.
    pub fn client(&self) -> KafkaClient {
        let client = KafkaClient::new(self.connector.clone(), self.bootstrap.clone(), &self.client_id);
        let retries = RetryPolicy { timeout: RETRY_TIMEOUT, ..RetryPolicy::DEFAULT };
        client.with_retries(retries).with_request_timeout(self.request_timeout)
    }

    /// Creates a client for one source broker. The client does not retry.
    pub fn client_of(&self, broker: BrokerAddress) -> KafkaClient {
        let client = KafkaClient::routed_by(broker, self.connector.clone(), &self.client_id);
        client.with_retries(RetryPolicy::NEVER).with_request_timeout(self.request_timeout)
    }
}

struct MirrorValues<'a>(&'a BTreeMap<String, String>);

impl MirrorValues<'_> {
    fn check_keys(&self) -> Result<(), String> {
        let is_known = |key: &&String| ClientSettings::takes(key) || KEYS.iter().any(|(known, _)| known == key);
        let Some(key) = self.0.keys().find(|key| !is_known(key)) else { return Ok(()) };
        let known = KEYS.map(|(key, _)| key).join(", ");
        Err(format!("unknown mirror setting {key:?}. Valid settings: security.protocol, sasl.*, ssl.*, {known}"))
    }

    fn text(&self, key: &str) -> &str {
        let default = || KEYS.iter().find(|(known, _)| *known == key).map_or("", |(_, default)| default);
        self.0.get(key).map_or_else(default, |text| text.trim())
    }

    fn list(&self, key: &str) -> Vec<String> {
        self.text(key).split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
    }

    fn number(&self, key: &str, most: i32) -> Result<i32, String> {
        let number = self.text(key).parse().ok().filter(|number| (1..=most).contains(number));
        number.ok_or_else(|| format!("{key}={:?}: expected a number from 1 to {most}", self.text(key)))
    }

    fn switch(&self, key: &str) -> Result<bool, String> {
        self.text(key).to_lowercase().parse().map_err(|_| format!("{key}={:?}: expected true or false", self.text(key)))
    }

    fn addresses(&self) -> Result<Vec<Address>, String> {
        let address = |entry: &String| {
            let (host, port) = entry.rsplit("://").next()?.rsplit_once(':').filter(|(host, _)| !host.is_empty())?;
            Some(Address { host: host.trim_matches(['[', ']']).to_owned(), port: port.parse().ok()? })
        };
        let addresses: Option<Vec<Address>> = self.list(BOOTSTRAP_SERVERS).iter().map(address).collect();
        let wrong = || format!("{BOOTSTRAP_SERVERS}={:?}: expected host:port,...", self.text(BOOTSTRAP_SERVERS));
        addresses.filter(|addresses| !addresses.is_empty()).ok_or_else(wrong)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(lines: &str) -> String {
        let pairs = ["bootstrap.servers=h:1"].into_iter().chain(lines.lines()).filter_map(|line| line.split_once('='));
        let settings = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let source = MirrorSource { settings, files: BTreeMap::new() };
        MirrorSettings::read(&Env::real(), &Config::load(Default::default()).unwrap().config, "m", &source)
            .err()
            .unwrap_or_default()
    }

    #[tokio::test]
    async fn an_error_names_its_key() {
        assert_eq!(refusal("bootstrap.servers= SSL://a:1, [::1]:2 \ngroups.exclude=a,b"), "");
        for line in ["bootstrap.servers=h", "bootstrap.servers=", "topics.exclud=a", "fetch.max.bytes=0"] {
            assert!(refusal(line).contains(line.split('=').next().unwrap()), "{line}");
        }
    }

    #[tokio::test]
    async fn no_file_of_the_broker_is_read() {
        let iam = "security.protocol=SASL_SSL\nsasl.mechanism=AWS_MSK_IAM\nsasl.aws.credentials=file";
        assert!(
            refusal(&format!("{iam}\nsasl.aws.credentials.file=/keys"))
                .contains("cannot read credentials from a custom file")
        );
        let store = format!("security.protocol=SSL\nssl.truststore.location={}/lib.rs", env!("CARGO_MANIFEST_DIR"));
        assert!(refusal(&store).contains("was not sent with the mirror settings"));
        let token = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n\
                     sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;\n\
                     sasl.login.callback.handler.class=\
                     org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler\n\
                     sasl.oauthbearer.token.endpoint.url=file:///token";
        assert!(refusal(token).contains("cannot read a token or assertion from a file"), "{}", refusal(token));
    }
}
