//! The settings table: one row for every public key of Kafka 4.4, for some of its internal keys, and for Ottla's few
//! own keys.
//!
//! Invariants: a key is listed here and nowhere else; structs, validation, DescribeConfigs and the manual are derived
//! from its row. Every default parses and is valid. A key's field is its name with `_` in place of `.`. The reason in
//! `Ignored` is printed when the key is set, so it must be true.

use std::fmt;

use super::schema_settings::SubjectStrategy;
use super::typed::{
    ClassName, CleanupPolicy, CompressionType, Password, SslClientAuth, TimestampType, TypedSetting, typed,
};
use super::value::{SettingType, SettingValue, Valid, invalid};
use super::{honoured_values, rules};

/// When a setting may change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Update {
    /// Only at startup.
    ReadOnly,
    /// At runtime, for one broker (KIP-226).
    PerBroker,
    /// At runtime, for one broker or for all.
    ClusterWide,
    /// At runtime, for one topic.
    PerTopic,
    /// At runtime, for one group.
    PerGroup,
    /// At runtime, for one client metrics subscription.
    PerSubscription,
}

/// How far Ottla supports a setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SettingSupport {
    /// The setting works as in Kafka.
    Yes,
    /// The setting is partly supported. The text describes how.
    Partly(&'static str),
    /// The setting has no effect. The text says why.
    Ignored(&'static str),
}

/// The definition of one setting.
#[derive(Clone, Copy)]
pub struct SettingRow {
    /// Kafka's name.
    pub name: &'static str,
    /// The section of the manual in which it appears.
    pub section: &'static str,
    pub kind: SettingType,
    /// The setting is not in Kafka's list, because it is internal or belongs to a plugin. It is described only while it
    /// is set.
    pub is_hidden: bool,
    /// The value when nothing sets it, as one would write it; `None` is Kafka's null.
    pub default: Option<&'static str>,
    pub valid: Valid,
    pub update: Update,
    /// For a topic setting, the broker keys that supply its default. The first that has a value wins. Each key is
    /// paired with the number of milliseconds in its unit, where 1 means that the value is used as it is.
    pub synonyms: &'static [(&'static str, i64)],
    pub honoured: SettingSupport,
    /// One sentence for DescribeConfigs and the manual.
    pub help: &'static str,
}

impl SettingRow {
    /// Parses and validates `text`. The error is Kafka's message about the key `name`, which may have a listener
    /// prefix.
    pub fn parse(&self, name: &str, text: &str) -> Result<SettingValue, String> {
        let value = self.kind.parse(text).map_err(|why| invalid(name, &text, &why))?;
        self.valid.check(name, &value)?;
        honoured_values::check(self.name, name, &value)?;
        Ok(value)
    }

    /// True if `text` is a value this setting may have.
    pub fn accepts(&self, text: &str) -> bool {
        self.parse(self.name, text).is_ok()
    }

    /// `text` as Kafka prints it once parsed.
    pub fn printed(&self, text: &str) -> String {
        self.kind.parse(text).map_or_else(|_| text.to_owned(), |value| self.valid.distinct(value).to_string())
    }

    /// True if the value must never leave the broker.
    pub fn sensitive(&self) -> bool {
        self.kind == SettingType::Password
    }

    /// True if the value can be changed at runtime.
    pub fn dynamic(&self) -> bool {
        self.update != Update::ReadOnly
    }
}

impl fmt::Debug for SettingRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SettingRow({})", self.name)
    }
}

/// The row of a broker's key. `listener.name.<listener>.<key>` and `listener.name.<listener>.<mechanism>.<key>` have
/// the row of `<key>` (KIP-103). `ottla.connect.cluster.<name>.<key>` has the row of `ottla.connect.<key>`.
pub fn broker_row(name: &str) -> Option<&'static SettingRow> {
    let find = |name: &str| BROKER_ROWS.iter().find(|row| row.name == name);
    if let Some(row) = find(name) {
        return Some(row);
    }
    if let Some((_cluster, key)) = connect_cluster_key(name) {
        return find(&format!("{CONNECT_PREFIX}{key}"));
    }
    let base = listener_key(name)?;
    find(base).or_else(|| base.split_once('.').and_then(|(_mechanism, key)| find(key)))
}

/// The prefix of the settings of the default Connect cluster.
pub(super) const CONNECT_PREFIX: &str = "ottla.connect.";
/// The prefix of the settings of any other Connect cluster, before its name.
pub(super) const CONNECT_CLUSTER_PREFIX: &str = "ottla.connect.cluster.";

/// The name and the key in `ottla.connect.cluster.<name>.<key>`.
pub(super) fn connect_cluster_key(name: &str) -> Option<(&str, &str)> {
    name.strip_prefix(CONNECT_CLUSTER_PREFIX)?.split_once('.')
}

/// What follows `listener.name.<listener>.`, if the key has that prefix.
pub(super) fn listener_key(name: &str) -> Option<&str> {
    let (_listener, key) = name.strip_prefix("listener.name.")?.split_once('.')?;
    Some(key)
}

/// The row of a group's key.
pub fn group_row(name: &str) -> Option<&'static SettingRow> {
    GROUP_ROWS.iter().find(|row| row.name == name)
}

/// The row of a client metrics subscription key.
pub fn subscription_row(name: &str) -> Option<&'static SettingRow> {
    SUBSCRIPTION_ROWS.iter().find(|row| row.name == name)
}

/// The row of a topic's key.
pub fn topic_row(name: &str) -> Option<&'static SettingRow> {
    TOPIC_ROWS.iter().find(|row| row.name == name)
}

macro_rules! default_of {
    (null) => {
        None
    };
    ($text:literal) => {
        Some($text)
    };
    ($constant:ident) => {
        Some($constant)
    };
}

macro_rules! is_hidden {
    () => {
        false
    };
    (hidden) => {
        true
    };
}

macro_rules! synonyms_of {
    () => {
        &[]
    };
    ($synonyms:expr) => {
        $synonyms
    };
}

/// `"name" field: type = "default" or null, valid, update, honoured, "help" [, from &[(broker key, milliseconds)]];`
///
/// A row starts with `hidden` if the setting is not in Kafka's list.
macro_rules! settings {
    (
        $(#[$about:meta])* struct $settings:ident;
        $(#[$about_rows:meta])* rows $rows:ident;
        $(section $section:literal { $(
            $($hidden:ident)? $name:literal $field:ident: $ty:ty = $default:tt, $valid:expr, $update:ident,
            $honoured:expr, $help:literal $(, from $synonyms:expr)?;
        )* })*
    ) => {
        $(#[$about])*
        #[derive(Clone, PartialEq, Debug)]
        pub struct $settings {
            $($(#[doc = $help] pub $field: $ty,)*)*
        }

        impl $settings {
            /// Reads every field from the value that `text_of` returns for its key. A value that does not parse is
            /// treated as absent.
            #[doc(hidden)]
            pub fn read(text_of: &dyn Fn(&str) -> Option<String>) -> $settings {
                $settings { $($($field: typed($name, text_of($name), default_of!($default)),)*)* }
            }
        }

        $(#[$about_rows])*
        pub static $rows: &[SettingRow] = &[$($(
            SettingRow {
                name: $name,
                is_hidden: is_hidden!($($hidden)?),
                section: $section,
                kind: <$ty as TypedSetting>::KIND,
                default: default_of!($default),
                valid: $valid,
                update: Update::$update,
                synonyms: synonyms_of!($($synonyms)?),
                honoured: $honoured,
                help: $help,
            },
        )*)*];
    };
}

use SettingSupport::{Ignored, Partly, Yes};
use Valid::{
    Any, AtLeast, Between, Custom, Distinct, DistinctNonEmpty, ListOf, NonEmptyListOf, OneOf, OneOfAnyCase, Ratio,
};

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;

const PROTOCOLS: &[&str] = &["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];
const DEFAULT_PROTOCOL_MAP: &str = "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT";
const PRINCIPAL_BUILDER: &str = "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder";
const REMOTE_METADATA: &str = "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager";
const JWT_RETRIEVER: &str = "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever";
const JWT_VALIDATOR: &str = "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator";
const COMPRESSIONS: &[&str] = &["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"];
const TIMESTAMPS: &[&str] = &["CreateTime", "LogAppendTime"];
const GROUP_TYPES: &[&str] = &["classic", "consumer", "share", "streams"];
const MIGRATIONS: &[&str] = &["disabled", "downgrade", "upgrade", "bidirectional"];
const ISOLATIONS: &[&str] = &["read_committed", "read_uncommitted"];
const AUTO_OFFSET_RESET: Valid =
    Custom { check: rules::auto_offset_reset, allowed: "earliest, latest or by_duration:PnDTnHnMn.nS" };
const WEB_ADDRESS: Valid =
    Custom { check: rules::web_address, allowed: "[http:// or https://]{host}:{port}, or empty" };
const COMPATIBILITY_LEVELS: &[&str] =
    &["NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"];
const STRATEGY: Valid = Custom {
    check: rules::subject_strategy,
    allowed: "TopicNameStrategy, RecordNameStrategy or TopicRecordNameStrategy, optionally as Confluent class names",
};
const THROTTLED: &str = "[partitionId]:[brokerId],... or *";

// Why a setting has no effect.
const THREADS: &str = "Ottla has one shared thread pool instead of Kafka's separate pools";
const NO_RELOGIN: &str = "Ottla requests a ticket from the KDC when a new connection needs one";
const ONLY_BUILT_IN: &str =
    "only Kafka's built-in classes and Strimzi's OAuth classes are recognized; startup fails with any other class";
const OF_JAVA: &str = "Java's standard values for this setting are accepted and ignored; startup fails with any other \
    value";
const REFUSED: &str = "Java classes cannot be loaded, so startup fails if a class is specified";
const OWN_POLICIES: &str = "startup fails if a class is specified; use ottla.topic.policies instead";
const BY_FACTOR: &str = "only sasl.login.refresh.window.factor determines when a token is refreshed";
const UNSIGNED: &str = "Ottla does not generate JWT assertions; it reads them from sasl.oauthbearer.assertion.file";
const NO_WARMUP: &str = "like Kafka 4.4, Ottla does not assign warm-up tasks";
const NO_JVM: &str = "Java classes cannot be loaded";
const SMALL_INDEX: &str = "Ottla has no segment index files. The only effect of this setting is to limit the size of \
                           uploads to tiered storage";
const NO_SEGMENTS: &str = "the storage engine does not use segment or index files";
const SYNCED: &str = "records are synced to disk before they are acknowledged; see ottla.sync.before.ack";
const NO_PURGATORY: &str = "Ottla has no request purgatory that needs periodic purging";
const LOADED_IN_STEPS: &str = "transaction state is loaded in fixed-size chunks";
const METRICS: &str = "metrics are served over HTTP; see ottla.metrics.listener";
const CONNECTING: &str = "Ottla has no separate connection timeout; the request timeout also covers connection setup";
const METADATA_LOG: &str = "the controller quorum snapshots and prunes the metadata log automatically";
const TIER_OWN: &str = "tiered storage is built in and does not use plugins; see ottla.tier.url";
const TIER_POOLS: &str = "tiered storage does not use dedicated thread pools";
const TIER_RATES: &str = "Ottla enforces tiered storage quotas without averaging over time windows";
const CHECKED_WHEN_PRODUCED: SettingSupport = Partly(
    "the decompressed size is checked only when records are produced, not during compaction or timestamp \
            lookups",
);
const MOVES_MEASURED: &str = "the rate is always measured over Kafka's default period of 11 seconds";

/// One row per broker key, in the order of the manual.
pub static BROKER_ROWS: &[SettingRow] =
    &joined::<{ EXPORTED_ROWS.len() + LATER_ROWS.len() }>(EXPORTED_ROWS, LATER_ROWS);

/// One row per topic key, by section and name.
pub static TOPIC_ROWS: &[SettingRow] =
    &joined::<{ EXPORTED_TOPIC_ROWS.len() + LATER_TOPIC_ROWS.len() }>(EXPORTED_TOPIC_ROWS, LATER_TOPIC_ROWS);
/// One row per group key. Kafka's come first, in the order of its checks.
pub static GROUP_ROWS: &[SettingRow] =
    &joined::<{ EXPORTED_GROUP_ROWS.len() + LATER_GROUP_ROWS.len() }>(EXPORTED_GROUP_ROWS, LATER_GROUP_ROWS);

const fn joined<const COUNT: usize>(first: &[SettingRow], second: &[SettingRow]) -> [SettingRow; COUNT] {
    let mut rows = [first[0]; COUNT];
    let (head, tail) = rows.split_at_mut(first.len());
    head.copy_from_slice(first);
    tail.copy_from_slice(second);
    rows
}

settings! {
    /// The topic settings that were added after version 0.2. [`TopicSettings`] is exported, and gets no more fields.
    struct LaterTopicSettings;
    rows LATER_TOPIC_ROWS;

    section "Delay topics" {
        hidden "ottla.delay.max.ms" ottla_delay_max_ms: i64 = "2592000000", AtLeast(0), PerTopic, Yes,
            "The longest delay that a delay topic accepts. A record that is due later is rejected when it is produced.",
            from &[("ottla.delay.max.ms", 1)];
        hidden "ottla.delay.ms" ottla_delay_ms: i64 = "0", AtLeast(0), PerTopic, Yes,
            "The time from a record's timestamp until its delivery, for records without the header ottla.deliver.at. A \
             new value does not affect the records that are already waiting.";
        hidden "ottla.delay.paused" ottla_delay_paused: bool = "false", Any, PerTopic, Yes,
            "Pauses the delivery from a delay topic. Its waiting records and its progress are kept. Mirrors do not \
             copy this setting.";
        hidden "ottla.delay.target" ottla_delay_target: String = "", Any, PerTopic, Yes,
            "Makes this topic a delay topic: each record is copied to the specified topic when it is due. Setting it \
             requires the Read permission on this topic and the Write permission on the target.";
    }
}

settings! {
    /// The group settings that were added after version 0.2. [`GroupSettings`] is exported, and gets no more fields.
    struct LaterGroupSettings;
    rows LATER_GROUP_ROWS;

    section "Groups" {
        hidden "ottla.share.backoff.ms" ottla_share_backoff_ms: i64 = "0", AtLeast(0), PerGroup, Yes,
            "How long a record waits before its second delivery, after a consumer has released it or its lock has \
             expired. The wait doubles with each further delivery. 0 redelivers records immediately, as Kafka does.",
            from &[("ottla.share.backoff.ms", 1)];
        hidden "ottla.share.backoff.max.ms" ottla_share_backoff_max_ms: i64 = "300000", AtLeast(1), PerGroup, Yes,
            "The longest wait between two deliveries of a record. If it is less than ottla.share.backoff.ms, the wait \
             is always ottla.share.backoff.ms.",
            from &[("ottla.share.backoff.max.ms", 1)];
        hidden "ottla.share.max.poll.records" ottla_share_max_poll_records: i32 = "0", AtLeast(0), PerGroup, Yes,
            "The maximum number of records that a share consumer acquires in one fetch, even if that splits a record \
             batch. Set it for slow jobs, whose locks would otherwise expire while they wait in the consumer. 0 leaves \
             the limit to the consumer, as Kafka does.";
    }
}

settings! {
    /// The broker settings that were added after version 0.2. [`BrokerSettings`] is exported, and gets no more fields.
    struct LaterSettings;
    rows LATER_ROWS;

    section "Topics and messages" {
        "ottla.topic.policies" ottla_topic_policies: String = "", Any, ClusterWide, Yes,
            "The topic policies, as a JSON array. Each policy applies to the topics whose names match its patterns. A \
             policy limits the partition count, replication factor and settings of those topics, and can protect them \
             against deletion. Use `ottla policies` to manage this setting. A dynamic value must be cluster-wide, not \
             per broker.";
    }
    section "Log" {
        hidden "log.initial.task.delay.ms" log_initial_task_delay_ms: i64 = "30000", AtLeast(0), ReadOnly, Yes,
            "The delay after startup before the first retention check. If the value is 30 seconds (the default) or \
             less, the broker waits for this delay or for log.retention.check.interval.ms, whichever is shorter.";
    }
    section "Queues" {
        "ottla.delay.max.ms" ottla_delay_max_ms: i64 = "2592000000", AtLeast(0), ClusterWide, Yes,
            "The longest delay that a delay topic accepts, unless the topic overrides it. The default is 30 days.";
        "ottla.share.backoff.ms" ottla_share_backoff_ms: i64 = "0", AtLeast(0), ClusterWide, Yes,
            "How long a share group's record waits before its second delivery, unless the group overrides it. The wait \
             doubles with each further delivery. 0 redelivers records immediately, as Kafka does.";
        "ottla.share.backoff.max.ms" ottla_share_backoff_max_ms: i64 = "300000", AtLeast(1), ClusterWide, Yes,
            "The longest wait between two deliveries of a share group's record, unless the group overrides it.";
    }
    section "PROXY protocol" {
        "ottla.proxy.protocol.networks" ottla_proxy_protocol_networks: Vec<String> = "",
            Custom { check: rules::proxy_networks, allowed: "IP addresses and CIDR networks" }, ReadOnly, Yes,
            "The addresses of trusted load balancers. Connections from these addresses must begin with a PROXY \
             protocol header (version 1 or 2). ACLs, limits and logs use the client address in the header. Configure \
             each listener separately, as in `listener.name.<listener>.ottla.proxy.protocol.networks`.";
    }
    section "Disk health" {
        "ottla.disk.stall.timeout.ms" ottla_disk_stall_timeout_ms: i64 = "8000", AtLeast(0), ClusterWide, Yes,
            "How long a read or write may take before its data directory is considered stalled. Replicas in a stalled \
             directory give up leadership and leave the ISR. 0 disables the check.";
        "ottla.read.verification.ms" ottla_read_verification_ms: i64 = "60000", Between(0, 60000), ClusterWide, Yes,
            "How long batches that passed their checksums may be sent again without a second check, while they stay in \
             the page cache. With 0, every fetch verifies and copies the bytes that it sends, which takes more CPU \
             time.";
        "ottla.scrub.bytes.per.second" ottla_scrub_bytes_per_second: i64 = "4194304", AtLeast(0), ClusterWide, Yes,
            "The rate, in bytes per second, at which the broker scans each data directory for corruption (scrubbing). \
             The scan slows to a quarter of this rate while the disk is serving client requests. 0 disables scrubbing.";
        "ottla.scrub.interval.ms" ottla_scrub_interval_ms: i64 = "30000", AtLeast(0), ClusterWide, Yes,
            "How long the broker waits between background corruption scans (scrubs) of a data directory.";
    }
    section "Tiered storage" {
        "ottla.tier.restore.point.retention.ms" ottla_tier_restore_point_retention_ms: i64 = "-1", AtLeast(-1),
            ClusterWide, Yes,
            "How long restore points (metadata snapshots in the bucket) and the data they refer to are kept. The \
             maximum is one third of ottla.reclaim.delay.max.ms (a maximum of 8 hours by default). A value of -1 \
             normally selects the maximum. If you have lowered ottla.tier.delete.delay.ms below its default, -1 \
             selects six times that delay instead.";
        "ottla.tier.metadata.runs" ottla_tier_metadata_runs: i32 = "8192", AtLeast(1), ClusterWide, Yes,
            "The maximum number of uploaded offset ranges that the cluster metadata tracks. Beyond this limit, older \
             ranges are tracked in an index in the tiered storage bucket instead. The effective limit is always at \
             least two ranges per tiered partition.";
        "ottla.tier.sse" ottla_tier_sse: Option<String> = null, OneOf(&["AES256", "aws:kms", "aws:kms:dsse"]), ReadOnly,
            Yes,
            "The server-side encryption to request for S3 uploads. Set it if the bucket policy requires it.";
        "ottla.tier.sse.kms.key.id" ottla_tier_sse_kms_key_id: String = "", Any, ReadOnly, Yes,
            "The ID or ARN of the KMS key for server-side encryption. If set, ottla.tier.sse defaults to aws:kms. If \
             empty, the AWS managed key is used.";
        "ottla.tier.azure.client.id" ottla_tier_azure_client_id: String = "", Any, ReadOnly, Yes,
            "The client ID of an Azure user-assigned managed identity. Used with ottla.tier.credentials=instance.";
    }
    section "Console" {
        "ottla.console.oidc.id.token.enable" ottla_console_oidc_id_token_enable: bool = "false", Any, ReadOnly, Yes,
            "Whether the console always identifies the user from the OIDC ID token. If false, the console uses the ID \
             token only when the access token is not a JWT.";
    }
    section "Schema registry and REST proxy" {
        "ottla.rest.url" ottla_rest_url: String = "",
            Custom { check: rules::web_url, allowed: "a URL, or empty" }, ReadOnly, Yes,
            "The URL of this node's REST proxy, as returned in links and in `base_uri`. Set it when the proxy is \
             behind a load balancer. If empty, the scheme and host of the request are used.";
        "ottla.rest.consumer.isolation.level" ottla_rest_consumer_isolation_level: String = "read_uncommitted",
            OneOfAnyCase(&["read_uncommitted", "read_committed"]), ReadOnly, Yes,
            "The isolation level for consumer instances that do not set `isolation.level`.";
    }
    section "Kafka Connect" {
        "ottla.connect.urls" ottla_connect_urls: Vec<String> = "",
            Custom { check: rules::worker_urls, allowed: "http:// or https:// URLs" }, ReadOnly, Yes,
            "The REST URLs of the workers of a Kafka Connect cluster, which the console and `ottla connect` show as \
             `default`. For other Connect clusters, replace `ottla.connect.` with `ottla.connect.cluster.<name>.` in \
             the settings of this section. Clusters share no settings.";
        "ottla.connect.basic.auth.user.info" ottla_connect_basic_auth_user_info: Option<Password> = null,
            Custom { check: rules::user_info, allowed: "USER:PASSWORD" }, ReadOnly, Yes,
            "The credentials for HTTP Basic authentication to the Connect workers.";
        "ottla.connect.ssl.truststore.location" ottla_connect_ssl_truststore_location: Option<String> = null, Any,
            ReadOnly, Yes,
            "The PEM, PKCS #12 or JKS file with the CA certificates to trust for the Connect workers. If not set, the \
             system's CA certificates are used.";
        "ottla.connect.ssl.truststore.password" ottla_connect_ssl_truststore_password: Option<Password> = null, Any,
            ReadOnly, Yes,
            "The password of the trust store for the Connect workers.";
        "ottla.connect.ssl.keystore.location" ottla_connect_ssl_keystore_location: Option<String> = null, Any,
            ReadOnly, Yes,
            "The PEM, PKCS #12 or JKS file with the key and certificate for Connect workers that require a client \
             certificate.";
        "ottla.connect.ssl.keystore.password" ottla_connect_ssl_keystore_password: Option<Password> = null, Any,
            ReadOnly, Yes,
            "The password of the key store for the Connect workers.";
        "ottla.connect.ssl.key.password" ottla_connect_ssl_key_password: Option<Password> = null, Any, ReadOnly, Yes,
            "The password of the private key in the key store for the Connect workers.";
        "ottla.connect.timeout.ms" ottla_connect_timeout_ms: i32 = "5000", Between(100, 25000), ReadOnly, Yes,
            "How long the broker waits for the Connect workers to report their connectors.";
        "ottla.connect.visible.keys" ottla_connect_visible_keys: Vec<String> = "", Any, ReadOnly, Yes,
            "Additional keys of connector configurations whose values are not secret, and may be shown. Keys and \
             values that look like credentials stay hidden.";
        "ottla.connect.provider.messages.enable" ottla_connect_provider_messages_enable: bool = "false", Any,
            ReadOnly, Yes,
            "Whether traces include exception messages if the connector gets values from a config provider. The \
             broker does not know those values, so it cannot always remove them from a message.";
    }
}

settings! {
    /// The settings of a broker, typed, with every layer applied.
    struct BrokerSettings;
    rows EXPORTED_ROWS;

    section "Identity and listeners" {
        "process.roles" process_roles: Vec<String> = "broker,controller", NonEmptyListOf(&["broker", "controller"]),
            ReadOnly, Yes,
            "The roles of this node: broker, controller, or both.";
        "node.id" node_id: i32 = "1", AtLeast(0), ReadOnly, Yes,
            "The unique ID of this node in the cluster.";
        "broker.id" broker_id: i32 = "1", Any, ReadOnly, Yes,
            "The legacy name for node.id. If both are set, they must be equal.";
        "broker.rack" broker_rack: Option<String> = null, Any, ReadOnly, Yes,
            "The rack ID that this broker reports to clients.";
        "listeners" listeners: Vec<String> = "PLAINTEXT://:9092", DistinctNonEmpty, PerBroker,
            Partly("changes require a restart; dynamic updates are rejected"),
            "The addresses to listen on, in the form NAME://host:port. An empty host binds to all interfaces.";
        "advertised.listeners" advertised_listeners: Option<Vec<String>> = null, DistinctNonEmpty, ReadOnly, Yes,
            "The addresses that the broker advertises to clients. Defaults to the addresses in `listeners`.";
        "listener.security.protocol.map" listener_security_protocol_map: String = DEFAULT_PROTOCOL_MAP, Any, PerBroker,
            Partly("changes require a restart"),
            "The security protocol of each listener, as NAME:PROTOCOL pairs.";
        "inter.broker.listener.name" inter_broker_listener_name: Option<String> = null, Any, ReadOnly,
            Yes,
            "The listener that carries inter-broker traffic.";
        "security.inter.broker.protocol" security_inter_broker_protocol: String = "PLAINTEXT", OneOf(PROTOCOLS),
            ReadOnly, Yes,
            "The security protocol for inter-broker traffic if inter.broker.listener.name is not set.";
        "controller.listener.names" controller_listener_names: Vec<String> = "CONTROLLER", DistinctNonEmpty, ReadOnly,
            Yes,
            "The listeners reserved for controller traffic. They do not serve regular clients.";
        "early.start.listeners" early_start_listeners: Option<Vec<String>> = null, Distinct, ReadOnly,
            Ignored("Ottla's authorizer is built in and does not delay the start of any listener"),
            "The listeners to open before the authorizer is ready.";
        "controller.quorum.voters" controller_quorum_voters: Vec<String> = "",
            Custom { check: rules::voters, allowed: "{id}@{host}:{port},..." }, ReadOnly,
            Yes,
            "The voters of a static controller quorum.";
        "controller.quorum.bootstrap.servers" controller_quorum_bootstrap_servers: Vec<String> = "",
            Custom { check: rules::bootstrap_servers, allowed: "{host}:{port},..." }, ReadOnly,
            Yes,
            "The addresses used to discover the controller quorum.";
        "controller.quorum.auto.join.enable" controller_quorum_auto_join_enable: bool = "false", Any, ReadOnly,
            Yes,
            "Whether a new controller joins the quorum automatically.";
        "controller.quorum.election.timeout.ms" controller_quorum_election_timeout_ms: i32 = "1000", AtLeast(0),
            ReadOnly, Ignored("Ottla derives the election timeout from controller.quorum.fetch.timeout.ms instead"),
            "How long a candidate waits for votes before it starts another election.";
        "controller.quorum.fetch.timeout.ms" controller_quorum_fetch_timeout_ms: i32 = "2000", AtLeast(0), ReadOnly,
            Yes,
            "How long a voter can go without contact with the leader before it starts an election.";
        "controller.quorum.election.backoff.max.ms" controller_quorum_election_backoff_max_ms: i32 = "1000",
            AtLeast(0), ReadOnly, Ignored("Ottla derives the election timeout from controller.quorum.fetch.timeout.ms \
                instead"),
            "The maximum backoff between elections.";
        "controller.quorum.append.linger.ms" controller_quorum_append_linger_ms: i32 = "25", AtLeast(0), ReadOnly,
            Ignored("the controller writes records without delay; records that arrive during one write are batched \
                     into the next"),
            "How long the quorum leader batches records before writing them.";
        "controller.quorum.request.timeout.ms" controller_quorum_request_timeout_ms: i32 = "2000", AtLeast(0),
            ReadOnly, Ignored("the timeout is fixed at 2 seconds, or 20 seconds for snapshot chunks"),
            "The timeout for requests between controllers.";
        "controller.quorum.retry.backoff.ms" controller_quorum_retry_backoff_ms: i32 = "20", AtLeast(0), ReadOnly,
            Ignored("the controller quorum uses its own retry intervals"),
            "The delay before a failed request between controllers is retried.";
        "initial.broker.registration.timeout.ms" initial_broker_registration_timeout_ms: i32 = "60000", Any, ReadOnly,
            Yes,
            "How long a broker keeps trying to register with the controller at startup.";
        "broker.heartbeat.interval.ms" broker_heartbeat_interval_ms: i32 = "2000", Any, ReadOnly, Yes,
            "The interval at which a broker sends heartbeats to the controller.";
        "broker.session.timeout.ms" broker_session_timeout_ms: i32 = "9000", Any, ReadOnly, Yes,
            "How long the controller waits for a broker's heartbeat before fencing the broker.";
        hidden "unstable.api.versions.enable" unstable_api_versions_enable: bool = "false", Any, ReadOnly, Yes,
            "Whether to advertise API versions that Kafka has not yet declared stable.";
        "controlled.shutdown.enable" controlled_shutdown_enable: bool = "true", Any, ReadOnly, Yes,
            "Whether a broker hands over partition leadership before it shuts down.";
        "config.providers" config_providers: Vec<String> = "", Distinct, ClusterWide,
            Yes,
            "The config providers that resolve placeholders of the form ${provider:path:key}.";
    }
    section "Network and threads" {
        "num.network.threads" num_network_threads: i32 = "3", AtLeast(1), ClusterWide, Ignored(THREADS),
            "The number of threads for network I/O.";
        "num.io.threads" num_io_threads: i32 = "8", AtLeast(1), ClusterWide, Ignored(THREADS),
            "The number of request handler threads.";
        "background.threads" background_threads: i32 = "10", AtLeast(1), ClusterWide, Ignored(THREADS),
            "The number of threads for background tasks.";
        "queued.max.requests" queued_max_requests: i32 = "500", AtLeast(1), ReadOnly,
            Ignored("Ottla has no shared request queue; it limits pending requests per connection"),
            "The number of queued requests at which the broker stops reading from sockets.";
        "queued.max.request.bytes" queued_max_request_bytes: i64 = "-1", Any, ReadOnly,
            Partly("Kafka has no limit by default, but Ottla defaults to 512 MiB, or less on a broker with little \
                    memory"),
            "The limit on the total size of in-flight requests. Above this limit, the broker stops reading large \
             requests.";
        "socket.send.buffer.bytes" socket_send_buffer_bytes: i32 = "102400", Any, ReadOnly,
            Ignored("the kernel sizes socket buffers automatically"),
            "The send buffer size (SO_SNDBUF) for client connections. -1 uses the OS default.";
        "socket.receive.buffer.bytes" socket_receive_buffer_bytes: i32 = "102400", Any, ReadOnly,
            Ignored("the kernel sizes socket buffers automatically"),
            "The receive buffer size (SO_RCVBUF) for client connections. -1 uses the OS default.";
        "socket.request.max.bytes" socket_request_max_bytes: i32 = "104857600", AtLeast(1), ReadOnly, Yes,
            "The maximum size of a request.";
        "socket.listen.backlog.size" socket_listen_backlog_size: i32 = "50", AtLeast(1), ReadOnly,
            Ignored("Ottla chooses the size of the TCP listen queue automatically"),
            "The maximum number of connections waiting to be accepted.";
        "max.connections" max_connections: i32 = "2147483647", AtLeast(0), ClusterWide, Yes,
            "The maximum number of open connections to this broker.";
        "max.connections.per.ip" max_connections_per_ip: i32 = "2147483647", AtLeast(0), ClusterWide,
            Yes,
            "The maximum number of open connections from a single IP address.";
        "max.connections.per.ip.overrides" max_connections_per_ip_overrides: String = "",
            Custom { check: rules::connections_per_ip, allowed: "{address}:{count},..." }, ClusterWide, Yes,
            "Per-address overrides for max.connections.per.ip, as address:count pairs.";
        "max.connection.creation.rate" max_connection_creation_rate: i32 = "2147483647", AtLeast(0), ClusterWide,
            Yes,
            "The maximum number of new connections per second.";
        "connections.max.idle.ms" connections_max_idle_ms: i64 = "600000", Any, ReadOnly, Yes,
            "How long a connection can be idle before it is closed.";
        "connection.failed.authentication.delay.ms" connection_failed_authentication_delay_ms: i32 = "100",
            AtLeast(0), ReadOnly, Yes,
            "The delay before a connection is closed after failed authentication.";
        "request.timeout.ms" request_timeout_ms: i32 = "30000", Any, ReadOnly,
            Partly("this timeout also applies while a request waits for the controller to apply a metadata change"),
            "How long this broker waits for a response to a request that it sends to another node.";
        "socket.connection.setup.timeout.ms" socket_connection_setup_timeout_ms: i64 = "10000", Any, ReadOnly,
            Ignored(CONNECTING),
            "The initial timeout for connecting to another broker.";
        "socket.connection.setup.timeout.max.ms" socket_connection_setup_timeout_max_ms: i64 = "30000", Any, ReadOnly,
            Ignored(CONNECTING),
            "The maximum timeout for connecting to another broker after repeated failures.";
        "connections.max.reauth.ms" connections_max_reauth_ms: i64 = "0", Any, ReadOnly, Yes,
            "The maximum session lifetime before a SASL client must reauthenticate. 0 means no limit.";
        "sasl.server.max.receive.size" sasl_server_max_receive_size: i32 = "524288", Any, ReadOnly,
            Yes,
            "The maximum size of a SASL message, in bytes.";
    }
    section "Topics and messages" {
        "num.partitions" num_partitions: i32 = "1", AtLeast(1), ReadOnly, Yes,
            "The partition count for new topics that do not specify one.";
        "default.replication.factor" default_replication_factor: i32 = "1", Any, ReadOnly, Yes,
            "The replication factor for new topics that do not specify one.";
        "auto.create.topics.enable" auto_create_topics_enable: bool = "true", Any, ReadOnly, Yes,
            "Whether a metadata request for a nonexistent topic creates that topic.";
        "delete.topic.enable" delete_topic_enable: bool = "true", Any, ReadOnly, Yes,
            "Whether topics can be deleted.";
        "create.topic.policy.class.name" create_topic_policy_class_name: Option<ClassName> = null, Any, ReadOnly,
            Partly(OWN_POLICIES),
            "A Java class that validates topic creation requests.";
        "alter.config.policy.class.name" alter_config_policy_class_name: Option<ClassName> = null, Any, ReadOnly,
            Partly(OWN_POLICIES),
            "A Java class that validates configuration changes.";
        "message.max.bytes" message_max_bytes: i32 = "1048588", AtLeast(0), ClusterWide, Yes,
            "The maximum size of a record batch, after compression.";
        "max.decompressed.message.bytes" max_decompressed_message_bytes: i32 = "2147483639", Between(1, 2147483639),
            ClusterWide, CHECKED_WHEN_PRODUCED,
            "The maximum decompressed size of a single record in a compressed batch.";
        "compression.type" compression_type: CompressionType = "producer", OneOf(COMPRESSIONS), ClusterWide, Yes,
            "The compression codec for stored batches. `producer` keeps the codec that the producer used.";
        "compression.gzip.level" compression_gzip_level: i32 = "-1",
            Custom { check: rules::gzip_level, allowed: "[1,...,9] or -1" }, ClusterWide, Yes,
            "The level used when the broker compresses batches with gzip.";
        "compression.lz4.level" compression_lz4_level: i32 = "9", Between(1, 17), ClusterWide, Yes,
            "The level used when the broker compresses batches with lz4.";
        "compression.zstd.level" compression_zstd_level: i32 = "3", Between(-131072, 22), ClusterWide, Yes,
            "The level used when the broker compresses batches with zstd.";
        "min.insync.replicas" min_insync_replicas: i32 = "1", AtLeast(1), ClusterWide, Yes,
            "The number of in-sync replicas required to accept a write with acks=all. The effective value is capped at \
             the replication factor.";
        "unclean.leader.election.enable" unclean_leader_election_enable: bool = "false", Any, ClusterWide,
            Yes,
            "Whether an out-of-sync replica can become leader when no in-sync replica is available. This can lose \
             data.";
        "log.message.timestamp.type" log_message_timestamp_type: TimestampType = "CreateTime", OneOf(TIMESTAMPS),
            ClusterWide, Yes,
            "Whether record timestamps are set by the producer (CreateTime) or by the broker (LogAppendTime).";
        "log.message.timestamp.before.max.ms" log_message_timestamp_before_max_ms: i64 = "9223372036854775807",
            AtLeast(0), ClusterWide, Yes,
            "How far a record's timestamp may be behind the broker's clock.";
        "log.message.timestamp.after.max.ms" log_message_timestamp_after_max_ms: i64 = "3600000", AtLeast(0),
            ClusterWide, Yes,
            "How far a record's timestamp may be ahead of the broker's clock.";
        "max.request.partition.size.limit" max_request_partition_size_limit: i32 = "2000", AtLeast(1), ReadOnly, Yes,
            "The maximum number of partitions described in one response.";
        "fetch.max.bytes" fetch_max_bytes: i32 = "57671680", AtLeast(1024), ReadOnly, Yes,
            "The maximum amount of data returned in one fetch response.";
        "max.incremental.fetch.session.cache.slots" max_incremental_fetch_session_cache_slots: i32 = "1000",
            AtLeast(0), ReadOnly, Yes,
            "The maximum number of cached incremental fetch sessions.";
    }
    section "Log" {
        "log.dir" log_dir: Option<Vec<String>> = null, DistinctNonEmpty, ReadOnly, Yes,
            "The data directory, used if log.dirs is not set.";
        "log.dirs" log_dirs: Vec<String> = "./ottla-data", DistinctNonEmpty, ReadOnly, Yes,
            "The data directories, separated by commas.";
        "cordoned.log.dirs" cordoned_log_dirs: Vec<String> = "", Distinct, PerBroker, Yes,
            "The data directories in which no new replicas are placed.";
        "log.segment.bytes" log_segment_bytes: i32 = "1073741824", AtLeast(1048576), ClusterWide,
            Partly("there are no segment files. This setting limits the size of a record batch, and how much new data \
                    can accumulate before it is eligible for compaction or for upload to tiered storage"),
            "The maximum size of a log segment.";
        "log.roll.ms" log_roll_ms: Option<i64> = null, Any, ClusterWide,
            Partly("there are no segment files. Instead, retention deletes records one offset range at a time. This \
                    setting limits the time span that each range covers"),
            "The age at which a log segment is rolled. Defaults to log.roll.hours.";
        "log.roll.hours" log_roll_hours: i32 = "168", AtLeast(1), ReadOnly,
            Partly("there are no segment files. Instead, retention deletes records one offset range at a time. This \
                    setting limits the time span that each range covers"),
            "The age at which a log segment is rolled, in hours.";
        "log.roll.jitter.ms" log_roll_jitter_ms: Option<i64> = null, Any, ClusterWide, Ignored(NO_SEGMENTS),
            "The maximum random jitter applied to the segment roll time. Defaults to log.roll.jitter.hours.";
        "log.roll.jitter.hours" log_roll_jitter_hours: i32 = "0", AtLeast(0), ReadOnly, Ignored(NO_SEGMENTS),
            "The maximum random jitter applied to the segment roll time, in hours.";
        "log.retention.ms" log_retention_ms: Option<i64> = null, Any, ClusterWide, Yes,
            "How long records are retained before they are deleted. -1 means no time limit. Defaults to \
             log.retention.minutes.";
        "log.retention.minutes" log_retention_minutes: Option<i32> = null, Any, ReadOnly, Yes,
            "How long records are retained, in minutes. Defaults to log.retention.hours.";
        "log.retention.hours" log_retention_hours: i32 = "168", Any, ReadOnly, Yes,
            "How long records are retained, in hours.";
        "log.retention.bytes" log_retention_bytes: i64 = "-1", Any, ClusterWide, Yes,
            "The maximum size of a partition. Above this size, the oldest records are deleted. -1 means no size limit.";
        "log.retention.check.interval.ms" log_retention_check_interval_ms: i64 = "300000", AtLeast(1), ReadOnly, Yes,
            "The interval between retention checks.";
        "log.cleanup.policy" log_cleanup_policy: CleanupPolicy = "delete", ListOf(&["compact", "delete"]),
            ClusterWide, Yes,
            "How old records are cleaned up: `delete`, `compact`, or both. An empty list disables cleanup.";
        "log.index.size.max.bytes" log_index_size_max_bytes: i32 = "10485760", AtLeast(4), ClusterWide,
            Partly(SMALL_INDEX),
            "The maximum size of a segment's offset index.";
        "log.index.interval.bytes" log_index_interval_bytes: i32 = "4096", AtLeast(0), ClusterWide,
            Partly(SMALL_INDEX),
            "The amount of log data between offset index entries.";
        "log.flush.interval.messages" log_flush_interval_messages: i64 = "9223372036854775807", AtLeast(1),
            ClusterWide, Ignored(SYNCED),
            "The number of records after which a log is flushed to disk.";
        "log.flush.interval.ms" log_flush_interval_ms: Option<i64> = null, Any, ClusterWide, Ignored(SYNCED),
            "The time after which a log is flushed to disk. Defaults to log.flush.scheduler.interval.ms.";
        "log.flush.scheduler.interval.ms" log_flush_scheduler_interval_ms: i64 = "9223372036854775807", Any, ReadOnly,
            Ignored(SYNCED),
            "The interval between checks for logs to flush.";
        "log.flush.offset.checkpoint.interval.ms" log_flush_offset_checkpoint_interval_ms: i32 = "60000", AtLeast(0),
            ReadOnly, Ignored("Ottla stores each log's start and end offsets with its data, so it needs no checkpoint \
                files"),
            "The interval between checkpoints of log recovery points.";
        "log.flush.start.offset.checkpoint.interval.ms" log_flush_start_offset_checkpoint_interval_ms: i32 = "60000",
            AtLeast(0), ReadOnly, Ignored("Ottla stores each log's start and end offsets with its data, so it needs no \
                checkpoint files"),
            "The interval between checkpoints of log start offsets.";
        "log.segment.delete.delay.ms" log_segment_delete_delay_ms: i64 = "60000", AtLeast(0), ClusterWide,
            Ignored(NO_SEGMENTS),
            "The delay before the files of a deleted segment are removed from disk.";
        "log.preallocate" log_preallocate: bool = "false", Any, ClusterWide, Ignored(NO_SEGMENTS),
            "Whether segment files are preallocated to their full size.";
        "num.recovery.threads.per.data.dir" num_recovery_threads_per_data_dir: i32 = "2", AtLeast(1), ClusterWide,
            Ignored("logs do not need recovery at startup"),
            "The number of threads that recover each data directory at startup.";
        "log.dir.failure.timeout.ms" log_dir_failure_timeout_ms: i64 = "30000", AtLeast(1), ReadOnly,
            Ignored("Ottla reports a failed data directory in every heartbeat, with no time limit"),
            "How long a broker keeps trying to report a failed data directory to the controller.";
        "num.replica.alter.log.dirs.threads" num_replica_alter_log_dirs_threads: Option<i32> = null, Any, ReadOnly,
            Yes,
            "The number of threads that move replicas between data directories.";
    }
    section "Log compaction" {
        "log.cleaner.enable" log_cleaner_enable: bool = "true", Any, ReadOnly, Yes,
            "Whether log compaction is enabled.";
        "log.cleaner.threads" log_cleaner_threads: i32 = "1", AtLeast(0), ClusterWide, Yes,
            "The number of log compaction threads.";
        "log.cleaner.io.max.bytes.per.second" log_cleaner_io_max_bytes_per_second: f64 = "1.7976931348623157E308",
            Any, ClusterWide, Yes,
            "The rate limit for disk I/O by log compaction.";
        "log.cleaner.dedupe.buffer.size" log_cleaner_dedupe_buffer_size: i64 = "134217728", Any, ClusterWide,
            Yes,
            "The memory that log compaction uses to deduplicate keys, in bytes, shared by all its threads.";
        "log.cleaner.io.buffer.size" log_cleaner_io_buffer_size: i32 = "524288", AtLeast(0), ClusterWide,
            Ignored("logs are compacted in 1 MiB chunks"),
            "The memory for log compaction's I/O buffers, in bytes.";
        "log.cleaner.io.buffer.load.factor" log_cleaner_io_buffer_load_factor: f64 = "0.9", Any, ClusterWide,
            Yes,
            "The maximum load factor of the hash table that log compaction uses to deduplicate keys.";
        "log.cleaner.backoff.ms" log_cleaner_backoff_ms: i64 = "15000", AtLeast(0), ClusterWide, Yes,
            "How long the log cleaner waits when there is nothing to compact.";
        "log.cleaner.min.cleanable.ratio" log_cleaner_min_cleanable_ratio: f64 = "0.5", Ratio, ClusterWide,
            Yes,
            "The fraction of a log that must be dirty (not yet compacted) before the log is compacted.";
        "log.cleaner.delete.retention.ms" log_cleaner_delete_retention_ms: i64 = "86400000", AtLeast(0), ClusterWide,
            Yes,
            "How long tombstones are retained in a compacted log.";
        "log.cleaner.min.compaction.lag.ms" log_cleaner_min_compaction_lag_ms: i64 = "0", AtLeast(0), ClusterWide,
            Yes,
            "The minimum age of a record before it can be compacted.";
        "log.cleaner.max.compaction.lag.ms" log_cleaner_max_compaction_lag_ms: i64 = "9223372036854775807",
            AtLeast(1), ClusterWide, Yes,
            "The maximum time a record can remain uncompacted.";
    }
    section "Replication" {
        "num.replica.fetchers" num_replica_fetchers: i32 = "1", AtLeast(1), ClusterWide, Yes,
            "The number of replica fetchers per source broker.";
        "replica.lag.time.max.ms" replica_lag_time_max_ms: i64 = "30000", Any, ReadOnly, Yes,
            "How long a follower can lag behind the leader before it is removed from the ISR.";
        "replica.fetch.max.bytes" replica_fetch_max_bytes: i32 = "1048576", AtLeast(0), ReadOnly, Yes,
            "The maximum amount of data a follower requests per partition.";
        "replica.fetch.response.max.bytes" replica_fetch_response_max_bytes: i32 = "10485760", AtLeast(0), ReadOnly,
            Yes,
            "The maximum amount of data a follower requests in one fetch.";
        "replica.fetch.min.bytes" replica_fetch_min_bytes: i32 = "1", Any, ReadOnly, Yes,
            "The minimum amount of data a follower's fetch request waits for.";
        "replica.fetch.wait.max.ms" replica_fetch_wait_max_ms: i32 = "500", Any, ReadOnly, Yes,
            "How long a follower's fetch request waits for replica.fetch.min.bytes of data.";
        "replica.fetch.backoff.ms" replica_fetch_backoff_ms: i32 = "1000", AtLeast(0), ReadOnly, Yes,
            "The delay before a follower retries a failed fetch.";
        "replica.socket.timeout.ms" replica_socket_timeout_ms: i32 = "30000", Any, ReadOnly, Yes,
            "How long a follower waits for a response from the leader.";
        "replica.socket.receive.buffer.bytes" replica_socket_receive_buffer_bytes: i32 = "65536", Any, ReadOnly,
            Ignored("the kernel sizes socket buffers automatically"),
            "The receive buffer size (SO_RCVBUF) for replication connections.";
        "replica.high.watermark.checkpoint.interval.ms" replica_high_watermark_checkpoint_interval_ms: i64 = "5000",
            Any, ReadOnly, Ignored("the high watermark is stored with the records, so no checkpoint is needed"),
            "The interval between high watermark checkpoints.";
        "replica.selector.class" replica_selector_class: Option<String> = null, Any, ReadOnly,
            Partly("only org.apache.kafka.common.replica.RackAwareReplicaSelector is recognized; other classes are \
                    ignored"),
            "The class that selects which replica a consumer fetches from.";
        "auto.leader.rebalance.enable" auto_leader_rebalance_enable: bool = "true", Any, ReadOnly, Yes,
            "Whether leadership moves back to the preferred replica automatically.";
        "leader.imbalance.check.interval.seconds" leader_imbalance_check_interval_seconds: i64 = "300", AtLeast(1),
            ReadOnly, Yes,
            "The interval between checks for partitions that are not led by their preferred replica.";
        "controller.socket.timeout.ms" controller_socket_timeout_ms: i32 = "30000", Any, ReadOnly,
            Ignored("requests between brokers and the active controller time out after 5 seconds"),
            "The timeout for requests between a broker and the controller.";
        "fetch.purgatory.purge.interval.requests" fetch_purgatory_purge_interval_requests: i32 = "1000", Any,
            ReadOnly, Ignored(NO_PURGATORY),
            "The purge interval of the fetch request purgatory, in number of requests.";
        "producer.purgatory.purge.interval.requests" producer_purgatory_purge_interval_requests: i32 = "1000", Any,
            ReadOnly, Ignored(NO_PURGATORY),
            "The purge interval of the produce request purgatory, in number of requests.";
        "delete.records.purgatory.purge.interval.requests"
            delete_records_purgatory_purge_interval_requests: i32 = "1", Any, ReadOnly, Ignored(NO_PURGATORY),
            "The purge interval of the DeleteRecords request purgatory, in number of requests.";
        "follower.fetch.last.tiered.offset.enable" follower_fetch_last_tiered_offset_enable: bool = "false", Any,
            ClusterWide, Yes,
            "Whether a new follower skips the records that are already in tiered storage.";
        hidden "leader.replication.throttled.rate" leader_replication_throttled_rate: i64 = "9223372036854775807",
            AtLeast(0), ClusterWide, Yes,
            "The rate limit for throttled replication from this broker, in bytes per second.";
        hidden "follower.replication.throttled.rate" follower_replication_throttled_rate: i64 = "9223372036854775807",
            AtLeast(0), ClusterWide, Yes,
            "The rate limit for throttled replication to this broker, in bytes per second.";
        hidden "replica.alter.log.dirs.io.max.bytes.per.second"
            replica_alter_log_dirs_io_max_bytes_per_second: i64 = "9223372036854775807", AtLeast(0), ClusterWide,
            Yes,
            "The rate limit for moving replicas between data directories.";
    }
    section "Groups and offsets" {
        "offsets.topic.replication.factor" offsets_topic_replication_factor: i16 = "3", AtLeast(1), ReadOnly, Yes,
            "The replication factor of __consumer_offsets. Unless set explicitly, it is capped at the number of \
             brokers.";
        "offsets.topic.num.partitions" offsets_topic_num_partitions: i32 = "50", AtLeast(1), ReadOnly, Yes,
            "The partition count of __consumer_offsets.";
        "offsets.topic.segment.bytes" offsets_topic_segment_bytes: i32 = "104857600", AtLeast(1), ReadOnly,
            Partly("there are no segment files. This setting limits the size of a record batch, and how much new data \
                    can accumulate before it is eligible for compaction"),
            "The segment size of __consumer_offsets.";
        "offsets.topic.compression.codec" offsets_topic_compression_codec: i32 = "0", Between(0, 4), ReadOnly, Yes,
            "The compression codec of __consumer_offsets: 0 (none), 1 (gzip), 2 (snappy), 3 (lz4) or 4 (zstd). A \
             group's state is written as one batch, so a large group may need compression to stay within the batch \
             size limit.";
        "offsets.load.buffer.size" offsets_load_buffer_size: i32 = "5242880", AtLeast(1), ReadOnly,
            Ignored("groups are loaded in fixed-size chunks"),
            "The read buffer size for loading groups and offsets, in bytes.";
        "offsets.commit.timeout.ms" offsets_commit_timeout_ms: i32 = "5000", AtLeast(1), ReadOnly, Yes,
            "How long an offset commit waits for replication.";
        "offsets.retention.minutes" offsets_retention_minutes: i32 = "10080", AtLeast(1), ReadOnly, Yes,
            "How long committed offsets are retained after a group becomes empty.";
        "offsets.retention.check.interval.ms" offsets_retention_check_interval_ms: i64 = "600000", AtLeast(1),
            ReadOnly, Yes,
            "The interval between checks for expired offsets.";
        "offset.metadata.max.bytes" offset_metadata_max_bytes: i32 = "4096", Any, ReadOnly, Yes,
            "The maximum size of the metadata string in an offset commit.";
        "group.initial.rebalance.delay.ms" group_initial_rebalance_delay_ms: i32 = "3000", Any, ReadOnly, Yes,
            "How long an empty classic group waits for more members to join before its first rebalance.";
        "group.min.session.timeout.ms" group_min_session_timeout_ms: i32 = "6000", Any, ReadOnly, Yes,
            "The minimum session timeout that a member of a classic group can request.";
        "group.max.session.timeout.ms" group_max_session_timeout_ms: i32 = "1800000", Any, ReadOnly, Yes,
            "The maximum session timeout that a member of a classic group can request.";
        "group.max.size" group_max_size: i32 = "2147483647", AtLeast(1), ReadOnly, Yes,
            "The maximum number of members in a classic group.";
        "group.coordinator.rebalance.protocols"
            group_coordinator_rebalance_protocols: Vec<String> = "classic,consumer,streams",
            NonEmptyListOf(GROUP_TYPES), ReadOnly, Yes,
            "The enabled group types. `classic` and `share` are always enabled. `consumer` also requires the \
             group.version feature, and `streams` requires streams.version.";
        "group.coordinator.threads" group_coordinator_threads: i32 = "4", AtLeast(1), ReadOnly, Ignored(THREADS),
            "The number of group coordinator threads.";
        "group.coordinator.background.threads" group_coordinator_background_threads: i32 = "2", AtLeast(1), ReadOnly,
            Ignored(THREADS),
            "The number of threads that compute group assignments.";
        "group.coordinator.append.linger.ms" group_coordinator_append_linger_ms: i32 = "-1", AtLeast(-1), ReadOnly,
            Ignored("the group coordinator writes to __consumer_offsets without a batching delay"),
            "How long the group coordinator batches records before writing them. -1 adapts to the load.";
        "group.coordinator.cached.buffer.max.bytes" group_coordinator_cached_buffer_max_bytes: i32 = "1048588",
            AtLeast(524288), ClusterWide, Ignored("Ottla's coordinators do not keep write buffers for reuse"),
            "The maximum size of an append buffer that the group coordinator reuses.";
        "group.consumer.session.timeout.ms" group_consumer_session_timeout_ms: i32 = "45000", AtLeast(1), ReadOnly,
            Yes,
            "How long a consumer group member can go without a heartbeat before it is removed.";
        "group.consumer.min.session.timeout.ms" group_consumer_min_session_timeout_ms: i32 = "45000", AtLeast(1),
            ReadOnly, Yes,
            "The minimum session timeout that can be configured for a consumer group.";
        "group.consumer.max.session.timeout.ms" group_consumer_max_session_timeout_ms: i32 = "60000", AtLeast(1),
            ReadOnly, Yes,
            "The maximum session timeout that can be configured for a consumer group.";
        "group.consumer.heartbeat.interval.ms" group_consumer_heartbeat_interval_ms: i32 = "5000", AtLeast(1),
            ReadOnly, Yes,
            "The interval at which consumer group members are told to send heartbeats.";
        "group.consumer.min.heartbeat.interval.ms" group_consumer_min_heartbeat_interval_ms: i32 = "5000", AtLeast(1),
            ReadOnly, Yes,
            "The minimum heartbeat interval that can be configured for a consumer group.";
        "group.consumer.max.heartbeat.interval.ms" group_consumer_max_heartbeat_interval_ms: i32 = "15000",
            AtLeast(1), ReadOnly, Yes,
            "The maximum heartbeat interval that can be configured for a consumer group.";
        "group.consumer.max.size" group_consumer_max_size: i32 = "2147483647", AtLeast(1), ReadOnly,
            Yes,
            "The maximum number of members in a consumer group.";
        "group.consumer.assignors" group_consumer_assignors: Vec<String> = "uniform,range", DistinctNonEmpty,
            ReadOnly, Yes,
            "The server-side assignors available to consumer groups. The first is the default.";
        "group.consumer.migration.policy" group_consumer_migration_policy: String = "bidirectional",
            OneOfAnyCase(MIGRATIONS), ReadOnly, Yes,
            "Whether groups can be upgraded from the classic protocol to the consumer protocol, downgraded, or both.";
        "group.consumer.assignment.interval.ms" group_consumer_assignment_interval_ms: i32 = "1000", AtLeast(0),
            ClusterWide, Yes,
            "The minimum time between assignment computations for a consumer group.";
        "group.share.session.timeout.ms" group_share_session_timeout_ms: i32 = "45000", AtLeast(1), ReadOnly,
            Yes,
            "How long a share group member can go without a heartbeat before it is removed.";
        "group.share.heartbeat.interval.ms" group_share_heartbeat_interval_ms: i32 = "5000", AtLeast(1), ReadOnly,
            Yes,
            "The interval at which share group members are told to send heartbeats.";
        "group.share.max.size" group_share_max_size: i32 = "200", Between(1, 1000), ReadOnly, Yes,
            "The maximum number of members in a share group.";
        "group.share.max.share.sessions" group_share_max_share_sessions: i32 = "2000", AtLeast(1), ReadOnly,
            Yes,
            "The maximum number of share sessions on a broker.";
        "group.share.assignors" group_share_assignors: Vec<String> = "simple", DistinctNonEmpty, ReadOnly,
            Ignored("the `simple` assignor is always used"),
            "The assignor for share groups.";
        "group.share.assignment.interval.ms" group_share_assignment_interval_ms: i32 = "1000", AtLeast(0),
            ClusterWide, Yes,
            "The minimum time between assignment computations for a share group.";
        "group.share.delivery.count.limit" group_share_delivery_count_limit: i32 = "5", Between(2, 10), ReadOnly,
            Yes,
            "The maximum number of times a record is delivered to a share group.";
        "group.share.record.lock.duration.ms" group_share_record_lock_duration_ms: i32 = "30000",
            Between(1000, 3600000), ReadOnly, Yes,
            "How long a share consumer holds the lock on a record it has acquired.";
        "group.share.min.record.lock.duration.ms" group_share_min_record_lock_duration_ms: i32 = "15000",
            Between(1000, 30000), ReadOnly, Yes,
            "The minimum record lock duration that can be configured for a share group.";
        "group.share.max.record.lock.duration.ms" group_share_max_record_lock_duration_ms: i32 = "60000",
            Between(30000, 3600000), ReadOnly, Yes,
            "The maximum record lock duration that can be configured for a share group.";
        "group.share.partition.max.record.locks" group_share_partition_max_record_locks: i32 = "2000",
            Between(100, 10000), ReadOnly, Yes,
            "The maximum number of records that a share group can have locked in one partition.";
        "share.coordinator.state.topic.num.partitions" share_coordinator_state_topic_num_partitions: i32 = "50",
            AtLeast(1), ReadOnly, Yes,
            "The partition count of __share_group_state.";
        "share.coordinator.state.topic.replication.factor"
            share_coordinator_state_topic_replication_factor: i16 = "3", AtLeast(1), ReadOnly, Yes,
            "The replication factor of __share_group_state.";
        "share.coordinator.state.topic.min.isr" share_coordinator_state_topic_min_isr: i16 = "2", AtLeast(1),
            ReadOnly, Yes,
            "The min.insync.replicas value of __share_group_state.";
        "share.coordinator.snapshot.update.records.per.snapshot"
            share_coordinator_snapshot_update_records_per_snapshot: i32 = "500", Between(0, 500), ReadOnly,
            Yes,
            "The number of share state updates written between snapshots.";
        "group.streams.session.timeout.ms" group_streams_session_timeout_ms: i32 = "45000", AtLeast(1), ReadOnly,
            Yes,
            "How long a streams group member can go without a heartbeat before it is removed.";
        "group.streams.heartbeat.interval.ms" group_streams_heartbeat_interval_ms: i32 = "5000", AtLeast(1), ReadOnly,
            Yes,
            "The interval at which streams group members are told to send heartbeats.";
        "group.streams.max.size" group_streams_max_size: i32 = "2147483647", AtLeast(1), ReadOnly,
            Yes,
            "The maximum number of members in a streams group.";
        "group.streams.num.standby.replicas" group_streams_num_standby_replicas: i32 = "0", AtLeast(0), ReadOnly,
            Yes,
            "The number of standby replicas for each stateful task.";
        "group.streams.max.standby.replicas" group_streams_max_standby_replicas: i32 = "2", AtLeast(0), ReadOnly,
            Yes,
            "The maximum number of standby replicas that can be configured for a streams group.";
        "group.streams.initial.rebalance.delay.ms" group_streams_initial_rebalance_delay_ms: i32 = "3000", AtLeast(0),
            ReadOnly, Yes,
            "How long an empty streams group waits for more members to join before its first rebalance.";
        "group.streams.assignment.interval.ms" group_streams_assignment_interval_ms: i32 = "1000", AtLeast(0),
            ClusterWide, Yes,
            "The minimum time between assignment computations for a streams group.";
        "group.consumer.min.assignment.interval.ms"
            group_consumer_min_assignment_interval_ms: i32 = "0", AtLeast(0), ReadOnly, Yes,
            "The minimum assignment interval that can be configured for a consumer group.";
        "group.consumer.max.assignment.interval.ms"
            group_consumer_max_assignment_interval_ms: i32 = "15000", AtLeast(0), ReadOnly, Yes,
            "The maximum assignment interval that can be configured for a consumer group.";
        "group.share.min.session.timeout.ms" group_share_min_session_timeout_ms: i32 = "45000", AtLeast(1), ReadOnly,
            Yes,
            "The minimum session timeout that can be configured for a share group.";
        "group.share.max.session.timeout.ms" group_share_max_session_timeout_ms: i32 = "60000", AtLeast(1), ReadOnly,
            Yes,
            "The maximum session timeout that can be configured for a share group.";
        "group.share.min.heartbeat.interval.ms"
            group_share_min_heartbeat_interval_ms: i32 = "5000", AtLeast(1), ReadOnly, Yes,
            "The minimum heartbeat interval that can be configured for a share group.";
        "group.share.max.heartbeat.interval.ms"
            group_share_max_heartbeat_interval_ms: i32 = "15000", AtLeast(1), ReadOnly, Yes,
            "The maximum heartbeat interval that can be configured for a share group.";
        "group.share.min.assignment.interval.ms"
            group_share_min_assignment_interval_ms: i32 = "0", AtLeast(0), ReadOnly, Yes,
            "The minimum assignment interval that can be configured for a share group.";
        "group.share.max.assignment.interval.ms"
            group_share_max_assignment_interval_ms: i32 = "15000", AtLeast(0), ReadOnly, Yes,
            "The maximum assignment interval that can be configured for a share group.";
        "group.share.min.delivery.count.limit"
            group_share_min_delivery_count_limit: i32 = "2", Between(2, 5), ReadOnly, Yes,
            "The lowest delivery count limit that can be configured for a share group.";
        "group.share.max.delivery.count.limit"
            group_share_max_delivery_count_limit: i32 = "10", Between(5, 25), ReadOnly, Yes,
            "The highest delivery count limit that can be configured for a share group.";
        "group.share.min.partition.max.record.locks"
            group_share_min_partition_max_record_locks: i32 = "100", Between(100, 2000), ReadOnly, Yes,
            "The lowest value that a share group can set for share.partition.max.record.locks.";
        "group.share.max.partition.max.record.locks"
            group_share_max_partition_max_record_locks: i32 = "4000", Between(2000, 10000),
            ReadOnly, Yes,
            "The highest value that a share group can set for share.partition.max.record.locks.";
        "group.streams.min.session.timeout.ms"
            group_streams_min_session_timeout_ms: i32 = "45000", AtLeast(1), ReadOnly, Yes,
            "The minimum session timeout that can be configured for a streams group.";
        "group.streams.max.session.timeout.ms"
            group_streams_max_session_timeout_ms: i32 = "60000", AtLeast(1), ReadOnly, Yes,
            "The maximum session timeout that can be configured for a streams group.";
        "group.streams.min.heartbeat.interval.ms"
            group_streams_min_heartbeat_interval_ms: i32 = "5000", AtLeast(1), ReadOnly, Yes,
            "The minimum heartbeat interval that can be configured for a streams group.";
        "group.streams.max.heartbeat.interval.ms"
            group_streams_max_heartbeat_interval_ms: i32 = "15000", AtLeast(1), ReadOnly, Yes,
            "The maximum heartbeat interval that can be configured for a streams group.";
        "group.streams.min.assignment.interval.ms"
            group_streams_min_assignment_interval_ms: i32 = "0", AtLeast(0), ReadOnly, Yes,
            "The minimum assignment interval that can be configured for a streams group.";
        "group.streams.max.assignment.interval.ms"
            group_streams_max_assignment_interval_ms: i32 = "15000", AtLeast(0), ReadOnly, Yes,
            "The maximum assignment interval that can be configured for a streams group.";
        "errors.deadletterqueue.auto.create.topics.enable"
            errors_deadletterqueue_auto_create_topics_enable: bool = "false", Any, ClusterWide, Yes,
            "Whether a share group's dead-letter topic is created automatically if it does not exist.";
        "errors.deadletterqueue.topic.name.prefix"
            errors_deadletterqueue_topic_name_prefix: String = "dlq.", Any, ClusterWide, Yes,
            "The required prefix for dead-letter topic names.";
        "group.streams.assignors" group_streams_assignors: Vec<String> = "sticky", DistinctNonEmpty, ReadOnly,
            Yes,
            "The task assignors available to streams groups. The first is the default.";
        "group.streams.rack.aware.assignment.tags"
            group_streams_rack_aware_assignment_tags: Vec<String> = "", Distinct, ReadOnly, Yes,
            "The client tags used to spread standby tasks across racks.";
        "group.streams.topology.description.plugin.class"
            group_streams_topology_description_plugin_class: Option<ClassName> = null, Any, ReadOnly, Ignored(NO_JVM),
            "A Java class that stores the topology descriptions of streams groups.";
        hidden "group.streams.task.offset.interval.ms"
            group_streams_task_offset_interval_ms: i32 = "60000", AtLeast(1), ReadOnly, Yes,
            "The interval at which members of a streams group report the restore progress of their tasks.";
        hidden "group.streams.min.task.offset.interval.ms"
            group_streams_min_task_offset_interval_ms: i32 = "15000", AtLeast(1), ReadOnly, Yes,
            "The lowest value that a streams group can set for streams.task.offset.interval.ms.";
        hidden "group.streams.num.warmup.replicas"
            group_streams_num_warmup_replicas: i32 = "2", AtLeast(0), ReadOnly, Ignored(NO_WARMUP),
            "The maximum number of warm-up tasks in a streams group.";
        hidden "group.streams.max.warmup.replicas"
            group_streams_max_warmup_replicas: i32 = "20", AtLeast(0), ReadOnly, Yes,
            "The maximum number of warm-up tasks that can be configured for a streams group.";
        hidden "group.streams.acceptable.recovery.lag"
            group_streams_acceptable_recovery_lag: i64 = "10000", AtLeast(0), ReadOnly, Yes,
            "The maximum lag, in offsets, at which a task is considered caught up.";
        hidden "share.coordinator.cold.partition.snapshot.interval.ms"
            share_coordinator_cold_partition_snapshot_interval_ms: i32 = "300000", AtLeast(1), ReadOnly, Yes,
            "The interval between state snapshots of an idle share partition.";
        hidden "share.coordinator.state.topic.prune.interval.ms"
            share_coordinator_state_topic_prune_interval_ms: i32 = "300000", AtLeast(1), ReadOnly, Yes,
            "The interval at which superseded records are deleted from __share_group_state.";
        "share.coordinator.append.linger.ms" share_coordinator_append_linger_ms: i32 = "-1", AtLeast(-1), ReadOnly,
            Ignored("share state is written immediately"),
            "How long the share coordinator batches records before writing them.";
        "share.coordinator.cached.buffer.max.bytes"
            share_coordinator_cached_buffer_max_bytes: i32 = "1048588", AtLeast(524288),
            ClusterWide, Ignored("Ottla's coordinators do not keep write buffers for reuse"),
            "The maximum size of an append buffer that the share coordinator reuses.";
        "share.coordinator.load.buffer.size"
            share_coordinator_load_buffer_size: i32 = "5242880", AtLeast(1), ReadOnly,
            Ignored("share state is loaded in fixed-size chunks"),
            "The read buffer size for loading share group state, in bytes.";
        "share.coordinator.state.topic.compression.codec"
            share_coordinator_state_topic_compression_codec: i32 = "0", Between(0, 4), ReadOnly, Yes,
            "The compression codec of __share_group_state: 0 (none), 1 (gzip), 2 (snappy), 3 (lz4) or 4 (zstd).";
        "share.coordinator.state.topic.segment.bytes"
            share_coordinator_state_topic_segment_bytes: i32 = "104857600", AtLeast(1), ReadOnly, Yes,
            "The segment size of __share_group_state.";
        "share.coordinator.threads" share_coordinator_threads: i32 = "1", AtLeast(1), ReadOnly, Ignored(THREADS),
            "The number of share coordinator threads.";
        "share.coordinator.write.timeout.ms" share_coordinator_write_timeout_ms: i32 = "5000", AtLeast(1), ReadOnly,
            Yes,
            "How long the share coordinator waits for a write to complete.";
        "share.fetch.purgatory.purge.interval.requests"
            share_fetch_purgatory_purge_interval_requests: i32 = "1000", Any, ReadOnly, Ignored(NO_PURGATORY),
            "The purge interval of the share fetch request purgatory, in number of requests.";
    }
    section "Transactions" {
        "transaction.state.log.replication.factor" transaction_state_log_replication_factor: i16 = "3", AtLeast(1),
            ReadOnly, Yes,
            "The replication factor of __transaction_state. Unless set explicitly, it is capped at the number of \
             brokers.";
        "transaction.state.log.min.isr" transaction_state_log_min_isr: i32 = "2", AtLeast(1), ReadOnly,
            Yes,
            "The min.insync.replicas value of __transaction_state.";
        "transaction.state.log.num.partitions" transaction_state_log_num_partitions: i32 = "50", AtLeast(1), ReadOnly,
            Yes,
            "The partition count of __transaction_state.";
        "transaction.state.log.segment.bytes" transaction_state_log_segment_bytes: i32 = "104857600", AtLeast(1),
            ReadOnly, Yes,
            "The segment size of __transaction_state.";
        "transaction.state.log.load.buffer.size" transaction_state_log_load_buffer_size: i32 = "5242880", AtLeast(1),
            ReadOnly, Ignored(LOADED_IN_STEPS),
            "The read buffer size for loading transaction state, in bytes.";
        "transaction.max.timeout.ms" transaction_max_timeout_ms: i32 = "900000", AtLeast(1), ReadOnly,
            Yes,
            "The maximum transaction timeout that a producer can request.";
        "transactional.id.expiration.ms" transactional_id_expiration_ms: i32 = "604800000", AtLeast(1), ReadOnly,
            Yes,
            "How long a transactional ID can be inactive before it expires.";
        "transaction.abort.timed.out.transaction.cleanup.interval.ms"
            transaction_abort_timed_out_transaction_cleanup_interval_ms: i32 = "10000", AtLeast(1), ReadOnly,
            Yes,
            "The interval at which timed-out transactions are aborted.";
        "transaction.remove.expired.transaction.cleanup.interval.ms"
            transaction_remove_expired_transaction_cleanup_interval_ms: i32 = "3600000", AtLeast(1), ReadOnly,
            Yes,
            "The interval between checks for expired transactional IDs.";
        "transaction.partition.verification.enable" transaction_partition_verification_enable: bool = "true", Any,
            ClusterWide, Yes,
            "Whether transactional writes are verified with the transaction coordinator before they are appended.";
        "transaction.two.phase.commit.enable" transaction_two_phase_commit_enable: bool = "false", Any, ReadOnly,
            Yes,
            "Whether producers can take part in two-phase commits. A transaction that uses two-phase commit never \
             times out.";
        "producer.id.expiration.ms" producer_id_expiration_ms: i32 = "86400000", AtLeast(1), ClusterWide, Yes,
            "How long a producer ID can be inactive before its sequence numbers are discarded.";
        hidden "producer.id.expiration.check.interval.ms" producer_id_expiration_check_interval_ms: i32 = "600000",
            AtLeast(1), ReadOnly, Yes,
            "The interval between checks for expired producer IDs.";
        "add.partitions.to.txn.retry.backoff.ms" add_partitions_to_txn_retry_backoff_ms: i32 = "20", AtLeast(1),
            ReadOnly, Yes,
            "The maximum backoff between attempts to add a partition to a transaction after a CONCURRENT_TRANSACTIONS \
             error.";
        "add.partitions.to.txn.retry.backoff.max.ms" add_partitions_to_txn_retry_backoff_max_ms: i32 = "100",
            AtLeast(0), ReadOnly, Yes,
            "How long the broker keeps trying to add a partition to a transaction after a CONCURRENT_TRANSACTIONS \
             error.";
    }
    section "Security" {
        "authorizer.class.name" authorizer_class_name: String = "", Any, ReadOnly, Partly(ONLY_BUILT_IN),
            "The authorizer that enforces ACLs. If empty, authorization is disabled.";
        hidden "super.users" super_users: String = "", Any, ReadOnly, Yes,
            "The principals that are authorized for all operations, separated by semicolons.";
        hidden "allow.everyone.if.no.acl.found" allow_everyone_if_no_acl_found: bool = "false", Any, ReadOnly,
            Yes,
            "Whether all principals can access a resource that has no ACLs.";
        "principal.builder.class" principal_builder_class: ClassName = PRINCIPAL_BUILDER, Any, PerBroker,
            Partly(ONLY_BUILT_IN),
            "The class that determines the principal of a connection.";
        "sasl.enabled.mechanisms" sasl_enabled_mechanisms: Vec<String> = "GSSAPI", Distinct, PerBroker, Yes,
            "The SASL mechanisms offered to clients.";
        "sasl.mechanism.inter.broker.protocol" sasl_mechanism_inter_broker_protocol: String = "GSSAPI", Any,
            PerBroker, Yes,
            "The SASL mechanism for inter-broker connections.";
        "sasl.mechanism.controller.protocol" sasl_mechanism_controller_protocol: String = "GSSAPI", Any, ReadOnly,
            Yes,
            "The SASL mechanism for connections to controllers.";
        "sasl.jaas.config" sasl_jaas_config: Option<Password> = null, Any, PerBroker,
            Partly("only the PLAIN, SCRAM, OAUTHBEARER and Kerberos login modules are supported"),
            "The JAAS login modules and their options, including credentials.";
        "sasl.server.callback.handler.class" sasl_server_callback_handler_class: Option<ClassName> = null, Any,
            ReadOnly, Partly(ONLY_BUILT_IN),
            "The callback handler class that verifies SASL credentials.";
        "sasl.kerberos.service.name" sasl_kerberos_service_name: Option<String> = null, Any, PerBroker,
            Yes,
            "The Kerberos service name of the brokers, such as `kafka` in `kafka/host@REALM`. Defaults to the service \
             name in this node's principal.";
        "sasl.oauthbearer.jwks.endpoint.url" sasl_oauthbearer_jwks_endpoint_url: Option<String> = null, Any, ReadOnly,
            Yes,
            "The URL of the identity provider's JSON Web Key Set (JWKS), used to verify token signatures.";
        "sasl.oauthbearer.expected.audience" sasl_oauthbearer_expected_audience: Vec<String> = "", Distinct, ReadOnly,
            Yes,
            "The accepted values of a token's audience (`aud`) claim.";
        "sasl.oauthbearer.expected.issuer" sasl_oauthbearer_expected_issuer: Option<String> = null, Any, ReadOnly,
            Yes,
            "The required value of a token's issuer (`iss`) claim.";
        "sasl.oauthbearer.allow.unverified.audience" sasl_oauthbearer_allow_unverified_audience: bool = "false", Any,
            ReadOnly, Yes,
            "Whether tokens can be accepted without verifying their audience.";
        "sasl.oauthbearer.allow.unverified.issuer" sasl_oauthbearer_allow_unverified_issuer: bool = "false", Any,
            ReadOnly, Yes,
            "Whether tokens can be accepted without verifying their issuer.";
        "sasl.oauthbearer.clock.skew.seconds" sasl_oauthbearer_clock_skew_seconds: i32 = "30", Any, ReadOnly,
            Yes,
            "The clock skew tolerated when validating a token.";
        "ssl.client.auth" ssl_client_auth: SslClientAuth = "none", OneOf(&["required", "requested", "none"]),
            PerBroker, Yes,
            "Whether clients must present a certificate (mutual TLS).";
        "ssl.protocol" ssl_protocol: String = "TLSv1.3", Any, PerBroker, Yes,
            "The preferred TLS version.";
        "ssl.enabled.protocols" ssl_enabled_protocols: Vec<String> = "TLSv1.2,TLSv1.3", Distinct, PerBroker,
            Yes,
            "The enabled TLS versions.";
        "ssl.cipher.suites" ssl_cipher_suites: Vec<String> = "", Distinct, PerBroker, Yes,
            "The enabled cipher suites. If empty, all supported suites are enabled.";
        "ssl.keystore.type" ssl_keystore_type: String = "JKS", Any, PerBroker,
            Partly("the keystore or truststore format is detected from the file's contents, not from this setting"),
            "The format of the keystore.";
        "ssl.keystore.location" ssl_keystore_location: Option<String> = null, Any, PerBroker, Yes,
            "The path to the keystore, which contains the private key and certificate.";
        "ssl.keystore.password" ssl_keystore_password: Option<Password> = null, Any, PerBroker, Yes,
            "The keystore password.";
        "ssl.key.password" ssl_key_password: Option<Password> = null, Any, PerBroker, Yes,
            "The password that protects the private key.";
        "ssl.keystore.key" ssl_keystore_key: Option<Password> = null, Any, PerBroker, Yes,
            "The private key, inline in PEM format.";
        "ssl.keystore.certificate.chain" ssl_keystore_certificate_chain: Option<Password> = null, Any, PerBroker,
            Yes,
            "The certificate chain, inline in PEM format.";
        "ssl.truststore.type" ssl_truststore_type: String = "JKS", Any, PerBroker,
            Partly("the keystore or truststore format is detected from the file's contents, not from this setting"),
            "The format of the truststore.";
        "ssl.truststore.location" ssl_truststore_location: Option<String> = null, Any, PerBroker,
            Yes,
            "The path to the truststore, which contains the trusted certificates.";
        "ssl.truststore.password" ssl_truststore_password: Option<Password> = null, Any, PerBroker,
            Yes,
            "The truststore password.";
        "ssl.truststore.certificates" ssl_truststore_certificates: Option<Password> = null, Any, PerBroker,
            Yes,
            "The trusted certificates, inline in PEM format.";
        "ssl.endpoint.identification.algorithm" ssl_endpoint_identification_algorithm: String = "https", Any,
            PerBroker, Yes,
            "How a server's hostname is verified against its certificate. An empty value disables hostname \
             verification.";
        "ssl.principal.mapping.rules" ssl_principal_mapping_rules: String = "DEFAULT", Any, ReadOnly,
            Yes,
            "The rules that map a client certificate's distinguished name to a principal.";
        "ssl.allow.dn.changes" ssl_allow_dn_changes: bool = "false", Any, ReadOnly, Yes,
            "Whether a replacement certificate can have a different distinguished name (DN).";
        "ssl.allow.san.changes" ssl_allow_san_changes: bool = "false", Any, ReadOnly, Yes,
            "Whether a replacement certificate can have different subject alternative names (SANs).";
        "delegation.token.secret.key" delegation_token_secret_key: Option<Password> = null, Any, ReadOnly,
            Yes,
            "The secret used to sign delegation tokens. It must be the same on every node. If not set, delegation \
             tokens are disabled.";
        "delegation.token.max.lifetime.ms" delegation_token_max_lifetime_ms: i64 = "604800000", AtLeast(1), ReadOnly,
            Yes,
            "The maximum lifetime of a delegation token, including renewals.";
        "delegation.token.expiry.time.ms" delegation_token_expiry_time_ms: i64 = "86400000", AtLeast(1), ReadOnly,
            Yes,
            "How long a delegation token is valid unless it is renewed.";
        "delegation.token.expiry.check.interval.ms" delegation_token_expiry_check_interval_ms: i64 = "3600000",
            AtLeast(1), ReadOnly, Yes,
            "The interval between checks for expired delegation tokens.";
    }
    section "Quotas, metrics, metadata log and remote storage" {
        "quota.window.num" quota_window_num: i32 = "11", AtLeast(1), ReadOnly, Yes,
            "The number of sample windows used to measure client quotas.";
        "quota.window.size.seconds" quota_window_size_seconds: i32 = "1", AtLeast(1), ReadOnly, Yes,
            "The length of each sample window for client quotas.";
        "replication.quota.window.num" replication_quota_window_num: i32 = "11", AtLeast(1), ReadOnly,
            Ignored("the rate is always measured with Kafka's default of 11 one-second windows"),
            "The number of sample windows used to measure replication quotas.";
        "replication.quota.window.size.seconds" replication_quota_window_size_seconds: i32 = "1", AtLeast(1),
            ReadOnly, Ignored("the rate is always measured with Kafka's default of 11 one-second windows"),
            "The length of each sample window for replication quotas.";
        "controller.quota.window.num" controller_quota_window_num: i32 = "11", AtLeast(1), ReadOnly, Yes,
            "The number of sample windows used to measure controller mutation quotas.";
        "controller.quota.window.size.seconds" controller_quota_window_size_seconds: i32 = "1", AtLeast(1), ReadOnly,
            Yes,
            "The length of each sample window for controller mutation quotas.";
        "client.quota.callback.class" client_quota_callback_class: Option<ClassName> = null, Any, ReadOnly,
            Ignored(NO_JVM),
            "A Java class that determines client quotas.";
        "metric.reporters" metric_reporters: Vec<String> = "org.apache.kafka.common.metrics.JmxReporter", Distinct,
            ClusterWide, Ignored(METRICS),
            "The Java classes that report metrics.";
        "metrics.num.samples" metrics_num_samples: i32 = "2", AtLeast(1), ReadOnly, Ignored(METRICS),
            "The number of samples from which a metric is computed.";
        "metrics.sample.window.ms" metrics_sample_window_ms: i64 = "30000", AtLeast(1), ReadOnly, Ignored(METRICS),
            "The length of each metrics sample.";
        "metrics.recording.level" metrics_recording_level: String = "INFO", Any, ReadOnly, Ignored(METRICS),
            "The level of detail at which metrics are recorded.";
        "telemetry.max.bytes" telemetry_max_bytes: i32 = "1048576", AtLeast(1), ReadOnly, Yes,
            "The maximum size of the metrics that a client can push in one request.";
        "metadata.log.dir" metadata_log_dir: Option<String> = null, Any, ReadOnly,
            Ignored("metadata is stored in the first directory of log.dirs. Reordering log.dirs later does not move \
                     the metadata"),
            "The directory for the cluster metadata log.";
        "metadata.log.segment.bytes" metadata_log_segment_bytes: i32 = "1073741824", AtLeast(8388608), ReadOnly,
            Ignored(NO_SEGMENTS),
            "The segment size of the metadata log.";
        "metadata.log.segment.ms" metadata_log_segment_ms: i64 = "604800000", Any, ReadOnly, Ignored(NO_SEGMENTS),
            "The age at which a metadata log segment is rolled.";
        "metadata.max.retention.bytes" metadata_max_retention_bytes: i64 = "104857600", Any, ReadOnly,
            Ignored(METADATA_LOG),
            "The maximum total size of the metadata log and its snapshots. Above this size, old files are deleted.";
        "metadata.max.retention.ms" metadata_max_retention_ms: i64 = "604800000", Any, ReadOnly,
            Ignored(METADATA_LOG),
            "How long old metadata log segments and snapshots are retained.";
        "metadata.log.max.record.bytes.between.snapshots"
            metadata_log_max_record_bytes_between_snapshots: i64 = "20971520", AtLeast(1), ReadOnly,
            Ignored(METADATA_LOG),
            "The amount of new metadata that triggers a snapshot.";
        "metadata.log.max.snapshot.interval.ms" metadata_log_max_snapshot_interval_ms: i64 = "3600000", AtLeast(0),
            ReadOnly, Ignored(METADATA_LOG),
            "The maximum time between metadata snapshots.";
        "metadata.max.idle.interval.ms" metadata_max_idle_interval_ms: i32 = "500", AtLeast(0), ReadOnly,
            Ignored("Ottla does not write no-op records to the metadata log while the cluster is idle"),
            "The interval at which an idle controller writes a no-op record.";
        "remote.log.storage.system.enable" remote_log_storage_system_enable: bool = "false", Any, ReadOnly,
            Ignored("Ottla enables tiered storage when ottla.tier.url is set"),
            "Whether tiered storage is enabled on the broker.";
        "log.local.retention.ms" log_local_retention_ms: i64 = "-2", AtLeast(-2), ClusterWide, Yes,
            "How long records stay on local disk in a tiered topic. -2 uses log.retention.ms.";
        "log.local.retention.bytes" log_local_retention_bytes: i64 = "-2", AtLeast(-2), ClusterWide,
            Yes,
            "The maximum amount of data that a tiered partition keeps on local disk. Above this size, records that \
             have been uploaded are removed from disk. -2 uses log.retention.bytes.";
        "log.remote.copy.lag.ms" log_remote_copy_lag_ms: i64 = "0", AtLeast(-1), ClusterWide, Yes,
            "The age at which records are uploaded to tiered storage. -1 uses log.local.retention.ms.";
        "log.remote.copy.lag.bytes" log_remote_copy_lag_bytes: i64 = "-1", AtLeast(-1), ClusterWide,
            Yes,
            "Delays uploads to tiered storage by size: a record is uploaded once this many bytes have been appended to \
             the partition after it. -1 uses log.local.retention.bytes.";
        "remote.log.storage.manager.class.name" remote_log_storage_manager_class_name: Option<String> = null, Any,
            ReadOnly, Ignored(TIER_OWN),
            "The Java class of the remote storage plugin.";
        "remote.log.metadata.manager.listener.name" remote_log_metadata_manager_listener_name: Option<String> = null,
            Any, ReadOnly, Ignored(TIER_OWN),
            "The listener through which the remote log metadata plugin connects to the broker.";
    }
    section "Advanced settings" {
        "controller.quorum.fetch.max.bytes" controller_quorum_fetch_max_bytes: i32 = "1048576", AtLeast(1), ReadOnly,
            Ignored("the controller quorum sizes its requests automatically"),
            "The maximum amount of metadata in one fetch between controllers.";
        "controller.quorum.fetch.snapshot.max.bytes"
            controller_quorum_fetch_snapshot_max_bytes: i32 = "1048576", AtLeast(1), ReadOnly,
            Ignored("snapshots are transferred in 1 MiB chunks"),
            "The maximum amount of snapshot data in one fetch between controllers.";
        "alter.log.dirs.replication.quota.window.num"
            alter_log_dirs_replication_quota_window_num: i32 = "11", AtLeast(1), ReadOnly, Ignored(MOVES_MEASURED),
            "The number of sample windows used to measure replica moves between data directories.";
        "alter.log.dirs.replication.quota.window.size.seconds"
            alter_log_dirs_replication_quota_window_size_seconds: i32 = "1", AtLeast(1), ReadOnly,
            Ignored(MOVES_MEASURED),
            "The length of each sample window for the quota that throttles replica moves between data directories.";
        "kafka.metrics.reporters" kafka_metrics_reporters: Vec<String> = "", Distinct, ReadOnly, Ignored(METRICS),
            "The Java classes that report legacy (Yammer) metrics.";
        "kafka.metrics.polling.interval.secs" kafka_metrics_polling_interval_secs: i32 = "10", AtLeast(1), ReadOnly,
            Ignored(METRICS),
            "The interval at which the kafka.metrics.reporters classes poll metrics.";
        "remote.fetch.max.wait.ms" remote_fetch_max_wait_ms: i32 = "500", AtLeast(1), ClusterWide, Yes,
            "How long a fetch request waits for data from tiered storage.";
        "remote.list.offsets.request.timeout.ms"
            remote_list_offsets_request_timeout_ms: i64 = "30000", AtLeast(1), ClusterWide, Yes,
            "How long a ListOffsets request waits for tiered storage.";
        "remote.log.index.file.cache.total.size.bytes"
            remote_log_index_file_cache_total_size_bytes: i64 = "1073741824", AtLeast(1),
            ClusterWide, Ignored("tiered data is not cached on disk"),
            "The disk space for caching the indexes of remote segments.";
        "remote.log.manager.copier.thread.pool.size"
            remote_log_manager_copier_thread_pool_size: i32 = "10", AtLeast(1), ClusterWide, Ignored(TIER_POOLS),
            "The number of threads that upload segments to tiered storage.";
        "remote.log.manager.copy.max.bytes.per.second"
            remote_log_manager_copy_max_bytes_per_second: i64 = "9223372036854775807", AtLeast(1),
            ClusterWide, Yes,
            "The rate limit for uploads to tiered storage.";
        "remote.log.manager.copy.quota.window.num"
            remote_log_manager_copy_quota_window_num: i32 = "11", AtLeast(1), ReadOnly, Ignored(TIER_RATES),
            "The number of sample windows used to measure uploads to tiered storage.";
        "remote.log.manager.copy.quota.window.size.seconds"
            remote_log_manager_copy_quota_window_size_seconds: i32 = "1", AtLeast(1), ReadOnly, Ignored(TIER_RATES),
            "The length of each sample window for uploads to tiered storage.";
        "remote.log.manager.expiration.thread.pool.size"
            remote_log_manager_expiration_thread_pool_size: i32 = "10", AtLeast(1), ClusterWide, Ignored(TIER_POOLS),
            "The number of threads that delete expired remote segments.";
        "remote.log.manager.fetch.max.bytes.per.second"
            remote_log_manager_fetch_max_bytes_per_second: i64 = "9223372036854775807", AtLeast(1),
            ClusterWide, Yes,
            "The rate limit for reads from tiered storage.";
        "remote.log.manager.fetch.quota.window.num"
            remote_log_manager_fetch_quota_window_num: i32 = "11", AtLeast(1), ReadOnly, Ignored(TIER_RATES),
            "The number of sample windows used to measure reads from tiered storage.";
        "remote.log.manager.fetch.quota.window.size.seconds"
            remote_log_manager_fetch_quota_window_size_seconds: i32 = "1", AtLeast(1), ReadOnly, Ignored(TIER_RATES),
            "The length of each sample window for the tiered storage fetch quota.";
        "remote.log.manager.follower.thread.pool.size"
            remote_log_manager_follower_thread_pool_size: i32 = "2", AtLeast(1), ClusterWide, Ignored(TIER_POOLS),
            "The number of threads that followers use to find the highest offset in tiered storage.";
        "remote.log.manager.task.interval.ms"
            remote_log_manager_task_interval_ms: i64 = "30000", AtLeast(1), ReadOnly, Yes,
            "The interval at which tiered storage tasks, such as uploads, run.";
        "remote.log.manager.thread.pool.size" remote_log_manager_thread_pool_size: i32 = "2", AtLeast(1), ReadOnly,
            Ignored(TIER_POOLS),
            "The number of threads for tiered storage tasks.";
        "remote.log.metadata.custom.metadata.max.bytes"
            remote_log_metadata_custom_metadata_max_bytes: i32 = "128", AtLeast(0), ReadOnly, Ignored(TIER_OWN),
            "The maximum size of the custom metadata that a plugin can attach to a remote segment.";
        "remote.log.metadata.manager.class.name"
            remote_log_metadata_manager_class_name: String = REMOTE_METADATA, Any, ReadOnly, Ignored(TIER_OWN),
            "The Java class of the remote log metadata plugin.";
        "remote.log.metadata.manager.class.path"
            remote_log_metadata_manager_class_path: Option<String> = null, Any, ReadOnly, Ignored(TIER_OWN),
            "The class path of the remote log metadata plugin.";
        "remote.log.metadata.manager.impl.prefix"
            remote_log_metadata_manager_impl_prefix: String = "rlmm.config.", Any, ReadOnly, Ignored(TIER_OWN),
            "The prefix of the settings passed to the remote log metadata plugin.";
        "remote.log.reader.max.pending.tasks" remote_log_reader_max_pending_tasks: i32 = "100", AtLeast(1), ReadOnly,
            Ignored(TIER_POOLS),
            "The maximum number of queued reads from tiered storage.";
        "remote.log.reader.threads" remote_log_reader_threads: i32 = "10", AtLeast(1), ClusterWide, Ignored(TIER_POOLS),
            "The number of threads that read from tiered storage.";
        "remote.log.storage.manager.class.path"
            remote_log_storage_manager_class_path: Option<String> = null, Any, ReadOnly, Ignored(TIER_OWN),
            "The class path of the remote storage plugin.";
        "remote.log.storage.manager.impl.prefix"
            remote_log_storage_manager_impl_prefix: String = "rsm.config.", Any, ReadOnly, Ignored(TIER_OWN),
            "The prefix of the settings passed to the remote storage plugin.";
        "sasl.client.callback.handler.class"
            sasl_client_callback_handler_class: Option<ClassName> = null, Any, ReadOnly, Partly(ONLY_BUILT_IN),
            "The callback handler class for outgoing SASL connections.";
        "sasl.kerberos.kinit.cmd" sasl_kerberos_kinit_cmd: String = "/usr/bin/kinit", Any, PerBroker,
            Ignored(NO_RELOGIN),
            "The path to the kinit command.";
        "sasl.kerberos.min.time.before.relogin" sasl_kerberos_min_time_before_relogin: i64 = "60000", Any, PerBroker,
            Yes,
            "How long to wait before the next Kerberos login after the KDC has rejected the keytab, in milliseconds.";
        "sasl.kerberos.principal.to.local.rules"
            sasl_kerberos_principal_to_local_rules: Vec<String> = "DEFAULT", Distinct,
            PerBroker, Yes,
            "The rules that map Kerberos principals to short names.";
        "sasl.kerberos.ticket.renew.jitter" sasl_kerberos_ticket_renew_jitter: f64 = "0.05", Any, PerBroker,
            Ignored(NO_RELOGIN),
            "The random jitter applied to the Kerberos ticket renewal time.";
        "sasl.kerberos.ticket.renew.window.factor"
            sasl_kerberos_ticket_renew_window_factor: f64 = "0.8", Any, PerBroker, Yes,
            "The fraction of a Kerberos ticket's lifetime after which it is renewed.";
        "sasl.login.callback.handler.class"
            sasl_login_callback_handler_class: Option<ClassName> = null, Any, ReadOnly, Partly(ONLY_BUILT_IN),
            "The callback handler class that supplies credentials for a SASL login.";
        "sasl.login.class" sasl_login_class: Option<ClassName> = null, Any, ReadOnly, Partly(ONLY_BUILT_IN),
            "The class that performs the SASL login.";
        "sasl.login.connect.timeout.ms" sasl_login_connect_timeout_ms: Option<i32> = null, Any, ReadOnly,
            Yes,
            "The timeout for connecting to the identity provider.";
        "sasl.login.read.timeout.ms" sasl_login_read_timeout_ms: Option<i32> = null, Any, ReadOnly,
            Yes,
            "The timeout for reading a response from the identity provider.";
        "sasl.login.refresh.buffer.seconds"
            sasl_login_refresh_buffer_seconds: i16 = "300", Any, PerBroker, Ignored(BY_FACTOR),
            "The minimum time between a credential's refresh and its expiry.";
        "sasl.login.refresh.min.period.seconds"
            sasl_login_refresh_min_period_seconds: i16 = "60", Any, PerBroker, Ignored(BY_FACTOR),
            "The minimum time between credential refreshes.";
        "sasl.login.refresh.window.factor" sasl_login_refresh_window_factor: f64 = "0.8", Any, PerBroker,
            Yes,
            "The fraction of a credential's lifetime after which it is refreshed.";
        "sasl.login.refresh.window.jitter" sasl_login_refresh_window_jitter: f64 = "0.05", Any, PerBroker,
            Ignored(BY_FACTOR),
            "The random jitter applied to the credential refresh time.";
        "sasl.login.retry.backoff.max.ms" sasl_login_retry_backoff_max_ms: i64 = "10000", Any, ReadOnly,
            Yes,
            "The total time spent retrying a failed OAUTHBEARER token request.";
        "sasl.login.retry.backoff.ms" sasl_login_retry_backoff_ms: i64 = "100", Any, ReadOnly, Yes,
            "The initial backoff after a failed OAUTHBEARER token request. It doubles with each retry.";
        "sasl.oauthbearer.assertion.algorithm"
            sasl_oauthbearer_assertion_algorithm: String = "RS256", OneOfAnyCase(&["ES256", "RS256"]),
            ReadOnly, Ignored(UNSIGNED),
            "The algorithm used to sign the JWT assertion.";
        "sasl.oauthbearer.assertion.claim.aud"
            sasl_oauthbearer_assertion_claim_aud: Option<String> = null, Any, ReadOnly, Ignored(UNSIGNED),
            "The audience (`aud`) claim of the JWT assertion.";
        "sasl.oauthbearer.assertion.claim.exp.seconds"
            sasl_oauthbearer_assertion_claim_exp_seconds: i32 = "300", Between(0, 86400),
            ReadOnly, Ignored(UNSIGNED),
            "The lifetime of the JWT assertion.";
        "sasl.oauthbearer.assertion.claim.iss"
            sasl_oauthbearer_assertion_claim_iss: Option<String> = null, Any, ReadOnly, Ignored(UNSIGNED),
            "The issuer (`iss`) claim of the JWT assertion.";
        "sasl.oauthbearer.assertion.claim.jti.include"
            sasl_oauthbearer_assertion_claim_jti_include: bool = "false", Any, ReadOnly, Ignored(UNSIGNED),
            "Whether the JWT assertion includes a unique ID (`jti`) claim.";
        "sasl.oauthbearer.assertion.claim.nbf.seconds"
            sasl_oauthbearer_assertion_claim_nbf_seconds: i32 = "60", Between(0, 3600),
            ReadOnly, Ignored(UNSIGNED),
            "How far the not-before (`nbf`) claim of the JWT assertion is backdated.";
        "sasl.oauthbearer.assertion.claim.sub"
            sasl_oauthbearer_assertion_claim_sub: Option<String> = null, Any, ReadOnly, Ignored(UNSIGNED),
            "The subject (`sub`) claim of the JWT assertion.";
        "sasl.oauthbearer.assertion.file" sasl_oauthbearer_assertion_file: Option<String> = null, Any, ReadOnly,
            Yes,
            "The path to a file that contains a signed JWT assertion.";
        "sasl.oauthbearer.assertion.private.key.file"
            sasl_oauthbearer_assertion_private_key_file: Option<String> = null, Any, ReadOnly, Ignored(UNSIGNED),
            "The path to the private key used to sign JWT assertions.";
        "sasl.oauthbearer.assertion.private.key.passphrase"
            sasl_oauthbearer_assertion_private_key_passphrase: Option<Password> = null, Any,
            ReadOnly, Ignored(UNSIGNED),
            "The passphrase of the private key used to sign JWT assertions.";
        "sasl.oauthbearer.assertion.template.file"
            sasl_oauthbearer_assertion_template_file: Option<String> = null, Any, ReadOnly, Ignored(UNSIGNED),
            "The path to a file with additional claims for the JWT assertion.";
        "sasl.oauthbearer.client.credentials.client.id"
            sasl_oauthbearer_client_credentials_client_id: Option<String> = null, Any, ReadOnly, Yes,
            "The client ID for the OAuth client credentials grant.";
        "sasl.oauthbearer.client.credentials.client.secret"
            sasl_oauthbearer_client_credentials_client_secret: Option<Password> = null, Any,
            ReadOnly, Yes,
            "The client secret for the OAuth client credentials grant.";
        hidden "sasl.oauthbearer.header.urlencode" sasl_oauthbearer_header_urlencode: bool = "false", Any, ReadOnly,
            Yes,
            "Whether the client ID, client secret and scope are URL-encoded in token requests.";
        "sasl.oauthbearer.jwks.endpoint.refresh.ms"
            sasl_oauthbearer_jwks_endpoint_refresh_ms: i64 = "3600000", Any, ReadOnly, Yes,
            "The interval at which the identity provider's signing keys (JWKS) are reloaded.";
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms"
            sasl_oauthbearer_jwks_endpoint_retry_backoff_max_ms: i64 = "10000", Any, ReadOnly, Yes,
            "The total time spent retrying a failed JWKS request.";
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms"
            sasl_oauthbearer_jwks_endpoint_retry_backoff_ms: i64 = "100", Any, ReadOnly, Yes,
            "The initial backoff after a failed JWKS request. It doubles with each retry.";
        "sasl.oauthbearer.jwt.retriever.class"
            sasl_oauthbearer_jwt_retriever_class: ClassName = JWT_RETRIEVER, Any, ReadOnly, Partly(ONLY_BUILT_IN),
            "The class that obtains tokens.";
        "sasl.oauthbearer.jwt.validator.class"
            sasl_oauthbearer_jwt_validator_class: ClassName = JWT_VALIDATOR, Any, ReadOnly, Partly(ONLY_BUILT_IN),
            "The class that validates tokens.";
        "sasl.oauthbearer.scope" sasl_oauthbearer_scope: Option<String> = null, Any, ReadOnly, Yes,
            "The scope to request from the identity provider.";
        "sasl.oauthbearer.scope.claim.name" sasl_oauthbearer_scope_claim_name: String = "scope", Any, ReadOnly,
            Yes,
            "The name of the token claim that contains the scope.";
        "sasl.oauthbearer.sub.claim.name" sasl_oauthbearer_sub_claim_name: String = "sub", Any, ReadOnly,
            Yes,
            "The name of the token claim that contains the subject.";
        "sasl.oauthbearer.token.endpoint.url"
            sasl_oauthbearer_token_endpoint_url: Option<String> = null, Any, ReadOnly, Yes,
            "The URL of the identity provider's token endpoint.";
        "security.providers" security_providers: Option<String> = null, Any, ReadOnly, Partly(REFUSED),
            "The Java classes that create security providers.";
        "ssl.engine.factory.class" ssl_engine_factory_class: Option<ClassName> = null, Any, PerBroker,
            Partly(ONLY_BUILT_IN),
            "The class that creates TLS engines.";
        "ssl.keymanager.algorithm" ssl_keymanager_algorithm: String = "SunX509", Any, PerBroker, Partly(OF_JAVA),
            "The Java key manager algorithm for TLS.";
        "ssl.provider" ssl_provider: Option<String> = null, Any, PerBroker, Partly(OF_JAVA),
            "The Java security provider for TLS.";
        "ssl.secure.random.implementation" ssl_secure_random_implementation: Option<String> = null, Any, PerBroker,
            Partly(OF_JAVA),
            "The SecureRandom implementation that Kafka uses for TLS. Ottla does not use it.";
        "ssl.trustmanager.algorithm" ssl_trustmanager_algorithm: String = "PKIX", Any, PerBroker,
            Partly(OF_JAVA),
            "The Java trust manager algorithm for TLS.";
    }
    section "Ottla-specific settings" {
        "ottla.ack.from.memory" ottla_ack_from_memory: bool = "false", Any, ClusterWide, Yes,
            "Whether replicas acknowledge records before fsync, as Kafka does. With this setting enabled, acknowledged \
             records can be lost if all replicas crash. Transactions, compacted topics and internal topics always wait \
             for fsync. Before you enable this setting, upgrade every controller to a version that supports it.";
        "ottla.arrange.batches" ottla_arrange_batches: bool = "true", Any, ReadOnly, Yes,
            "Whether the broker uses spare disk bandwidth to speed up later reads. Ottla writes all partitions to \
             shared files. If true, the broker rewrites these files in the background so that each partition's batches \
             are stored together. If false, the broker rewrites only badly fragmented files (those with an average \
             fragment size below 4 KiB).";
        "ottla.authorizer.log.rate.max" ottla_authorizer_log_rate_max: i32 = "100", AtLeast(1), ReadOnly, Yes,
            "The maximum number of authorization denials logged per second. The next log line reports how many denials \
             were omitted.";
        "ottla.direct.io" ottla_direct_io: bool = "true", Any, ReadOnly, Yes,
            "Whether new batches are written, and uncached old ones are first read, with direct I/O, bypassing the \
             page cache. Disabling direct I/O increases CPU usage.";
        "ottla.disk.reserve.bytes" ottla_disk_reserve_bytes: i64 = "-1", AtLeast(-1), ReadOnly, Yes,
            "The free space to reserve on each data directory's volume. When free space drops below this value, \
             produce requests are rejected with a retriable error. 0 disables the reserve. -1 means 1 GiB or 5% of the \
             volume, whichever is less.";
        "ottla.idle.memory.percent" ottla_idle_memory_percent: i32 = "25", Between(0, 90), ReadOnly,
            Ignored("Ottla leaves idle memory to the kernel's page cache"),
            "The percentage of the machine's unused memory that the broker's caches can borrow.";
        "ottla.log.preallocate" ottla_log_preallocate: bool = "true", Any, ReadOnly, Yes,
            "Whether the broker preallocates file space by writing up to 1 MiB of zeros past the end of the data, so \
             that small writes do not have to extend the file. Preallocation lowers median latency but increases disk \
             traffic. The setting also lets the broker overwrite obsolete data files instead of deleting them. Disable \
             it on copy-on-write file systems such as ZFS and Btrfs. This setting is unrelated to log.preallocate.";
        "ottla.max.decompressed.batch.bytes" ottla_max_decompressed_batch_bytes: i64 = "-1", AtLeast(-1), ClusterWide,
            Yes,
            "The maximum decompressed size of a record batch. With -1, the limit is 100 MiB or 100 times \
             max.message.bytes, whichever is larger.";
        "ottla.memory.bytes" ottla_memory_bytes: i64 = "-1", AtLeast(-1), ReadOnly, Yes,
            "The broker's memory limit, shared by requests, responses, caches and compaction. The minimum is 128 MiB. \
             If the value is -1 or exceeds the memory available to the host or container, the limit is the available \
             memory.";
        "ottla.metrics.listener" ottla_metrics_listener: String = "127.0.0.1:9404",
            Custom { check: rules::metrics_listener, allowed: "{host}:{port}, or empty" }, ReadOnly, Yes,
            "The address on which metrics are served over HTTP. An empty value disables the endpoint.";
        "ottla.old.request.versions.enable" ottla_old_request_versions_enable: bool = "false", Any, ClusterWide, Yes,
            "Whether the broker accepts old API versions that Kafka 4.0 removed. Some old clients, such as sarama 1.38 \
             with its default configuration, need these versions. The removed Produce and Fetch versions remain \
             unsupported.";
        "ottla.read.cache.bytes" ottla_read_cache_bytes: i64 = "67108864", AtLeast(0), ReadOnly,
            Ignored("Ottla reads through the kernel's page cache"),
            "The size of the cache for batches read from disk.";
        "ottla.reclaim.delay.max.ms" ottla_reclaim_delay_max_ms: i64 = "86400000", AtLeast(0), ClusterWide, Yes,
            "The maximum time that deleted or compacted records remain in the broker's data files. Most are removed \
             within minutes. To remove records, the broker must rewrite their file, so a lower value causes more disk \
             writes.";
        "ottla.sasl.oauthbearer.groups.claim" ottla_sasl_oauthbearer_groups_claim: Option<String> = null, Any,
            ReadOnly, Yes,
            "The token claim that lists the user's groups, such as `groups` or `realm_access.roles`. ACLs refer to \
             these groups as `Group:name`. If not set, clients belong to no groups.";
        "ottla.seal.delay.ms" ottla_seal_delay_ms: i64 = "30000", AtLeast(0), ClusterWide, Yes,
            "The broker first writes batches in arrival order, and later rewrites them grouped by partition. This \
             setting is the usual delay before that rewrite, which is postponed on a saturated disk and omitted if it \
             would gain little. With a value of one minute or less, the rewrite normally happens earlier, while the \
             batches are still in memory. A larger value keeps more of each partition's data together, but the broker \
             must read the batches back from disk.";
        "ottla.socket.coalesce.ms" ottla_socket_coalesce_ms: i32 = "3", Between(0, 100), ReadOnly,
            Ignored("Ottla never delays reading from a socket"),
            "How long to delay reading from a producer's socket so that several requests can be read at once.";
        "ottla.sync.before.ack" ottla_sync_before_ack: bool = "true", Any, ReadOnly, Yes,
            "Whether records are synced to disk before they are acknowledged. If false, writes are faster, but \
             acknowledged records can be lost if a machine crashes.";
        "ottla.tail.cache.bytes" ottla_tail_cache_bytes: i64 = "67108864", AtLeast(0), ReadOnly, Yes,
            "The size of the cache for recently appended batches, which serves consumers near the end of the log. The \
             cache uses less memory while consumers keep up.";
        "ottla.confirmed.directory.id" ottla_confirmed_directory_id: Option<String> = null,
            Custom { check: rules::confirmed_directory, allowed: "any, none, or a directory ID" }, ReadOnly, Yes,
            "Allows a controller in a static quorum to rejoin with an empty metadata directory, such as after a disk \
             replacement. Specify the ID of the new directory, `any` to allow every empty directory, or `none` to \
             allow no empty directory. By default, the controller can rejoin only if the directory was formatted with \
             `ottla storage format`. The container image uses `none`, because the image formats every empty volume \
             automatically.";
        "ottla.initial.controllers" ottla_initial_controllers: Vec<String> = "",
            Custom { check: rules::voters, allowed: "{id}@{host}:{port},..." }, ReadOnly, Yes,
            "The initial voters of a dynamic quorum, as an alternative to `storage format --initial-controllers`. The \
             quorum forms when all of these voters have started with empty metadata directories. After that, a node \
             that starts with an empty directory joins as an observer.";
        "ottla.unclean.start.enable" ottla_unclean_start_enable: bool = "false", Any, ReadOnly, Yes,
            "Whether a broker starts even if some of its data is missing, such as a data directory or part of the \
             metadata. If true, the broker serves the remaining data and deletes nothing. If false, startup fails with \
             an error that lists what is missing.";
    }
    section "Draining and balancing" {
        "ottla.drain.brokers" ottla_drain_brokers: Vec<String> = "",
            Custom { check: rules::broker_ids, allowed: "broker IDs" }, ClusterWide, Yes,
            "The IDs of the brokers that are being drained. A draining broker's replicas are moved to other brokers, \
             and it receives no new replicas. `ottla drain` manages this setting, which is not allowed in the \
             configuration file.";
        "ottla.balance.enable" ottla_balance_enable: bool = "false", Any, ClusterWide, Yes,
            "Whether the controller continuously balances replicas and leaders. Balancing moves replicas onto new \
             brokers and off full disks, and replaces the replicas of lost brokers.";
        "ottla.balance.once" ottla_balance_once: bool = "false", Any, ClusterWide, Yes,
            "Requests a one-time balancing of replicas across brokers. `ottla balance` enables this setting, and the \
             controller removes the setting when balancing completes. It is not allowed in the configuration file.";
        "ottla.balance.once.replication.factor" ottla_balance_once_replication_factor: i16 = "1", AtLeast(1),
            ClusterWide, Yes,
            "The minimum replication factor to apply during one-time balancing (see ottla.balance.once). The \
             controller adds replicas to partitions that have fewer than this number, and removes this setting when \
             balancing completes.";
        "ottla.balance.moves.max" ottla_balance_moves_max: i32 = "10", Between(1, 1000), ClusterWide, Yes,
            "The maximum number of reassignments that the controller runs concurrently across the cluster.";
        "ottla.balance.throttle.bytes.per.second" ottla_balance_throttle_bytes_per_second: i64 = "52428800",
            AtLeast(1), ClusterWide, Yes,
            "The maximum rate at which a broker copies existing data during draining or balancing. The limit applies \
             separately to incoming and outgoing traffic. Replication of newly produced records is not throttled.";
        "ottla.balance.disk.percent.max" ottla_balance_disk_percent_max: i32 = "85", Between(10, 100), ClusterWide, Yes,
            "The maximum disk usage of a broker, in percent. Automatic reassignments never fill a broker beyond this \
             limit, and balancing moves replicas off any broker that exceeds it. Usage is calculated as used / (used + \
             free), where used is the total size of the broker's replicas.";
        "ottla.balance.broker.gone.ms" ottla_balance_broker_gone_ms: i64 = "1800000", AtLeast(0), ClusterWide, Yes,
            "How long a broker can be down before balancing treats it as lost and recreates its replicas on other \
             brokers. During this period, reassignments wait for the broker to return.";
    }
    section "Tiered storage" {
        "ottla.tier.url" ottla_tier_url: String = "", Any, ReadOnly, Yes,
            "The location of tiered storage: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or \
             file:///DIRECTORY. It must be the same on every node. An empty value disables tiered storage.";
        "ottla.tier.endpoint" ottla_tier_endpoint: String = "", Any, ReadOnly, Yes,
            "A custom object store endpoint, such as `https://s3.example.com:9000`. If set, path-style bucket \
             addressing is used.";
        "ottla.tier.region" ottla_tier_region: String = "us-east-1", Any, ReadOnly, Yes,
            "The region of the S3 bucket.";
        "ottla.tier.azure.account" ottla_tier_azure_account: String = "", Any, ReadOnly, Yes,
            "The Azure storage account that holds the container.";
        "ottla.tier.ca.file" ottla_tier_ca_file: String = "", Any, ReadOnly, Yes,
            "The path to a PEM file with the CA certificates to trust for the object store. If empty, the system's CA \
             certificates are used.";
        "ottla.tier.credentials" ottla_tier_credentials: Option<String> = null,
            OneOf(&["keys", "environment", "file", "web-identity", "container", "instance"]), ReadOnly, Yes,
            "Where the broker gets its object store credentials, such as `environment` or `web-identity`. Only the \
             specified method is tried. This setting is not needed if ottla.tier.url is a local directory.";
        "ottla.tier.access.key.id" ottla_tier_access_key_id: String = "", Any, ReadOnly, Yes,
            "The S3 access key ID. Used with ottla.tier.credentials=keys.";
        "ottla.tier.secret.access.key" ottla_tier_secret_access_key: Option<Password> = null, Any, ReadOnly, Yes,
            "The S3 secret access key, Azure account key, or Google service account key (JSON). Used with \
             ottla.tier.credentials=keys.";
        "ottla.tier.session.token" ottla_tier_session_token: Option<Password> = null, Any, ReadOnly, Yes,
            "The session token of temporary S3 credentials, or an Azure SAS token. Used with \
             ottla.tier.credentials=keys.";
        "ottla.tier.credentials.file" ottla_tier_credentials_file: String = "", Any, ReadOnly, Yes,
            "The path to the credentials file. It is read for every request, so credentials can be rotated without a \
             restart. Used with ottla.tier.credentials=file.";
        "ottla.tier.credentials.endpoint" ottla_tier_credentials_endpoint: String = "", Any, ReadOnly, Yes,
            "A custom endpoint for obtaining object store credentials. With ottla.tier.credentials=web-identity, this \
             is the token service. With ottla.tier.credentials=instance, it is the instance metadata service.";
        "ottla.tier.copy.compacted" ottla_tier_copy_compacted: bool = "true", Any, ClusterWide, Yes,
            "Whether compacted topics are backed up to the tiered storage bucket, so that a cluster restore can \
             recover them. Consumers never read from this backup. Internal topics are backed up regardless of this \
             setting.";
        "ottla.tier.restore.point.interval.ms" ottla_tier_restore_point_interval_ms: i64 = "300000", AtLeast(1),
            ClusterWide, Yes,
            "The interval at which a restore point (a copy of the cluster metadata) is written to tiered storage, so \
             that the cluster can be restored from the bucket alone.";
        "ottla.tier.delete.delay.ms" ottla_tier_delete_delay_ms: i64 = "600000", AtLeast(0), ClusterWide, Yes,
            "How long an object stays in the bucket after it is no longer needed, so that reads in progress can \
             complete.";
        "ottla.tier.take.over" ottla_tier_take_over: i64 = "-1", AtLeast(-1), ClusterWide, Yes,
            "Lets this cluster take over a tiered storage location that another cluster owns. Use this setting only if \
             the other cluster is permanently shut down. The value is the generation number that identifies the \
             current owner; this cluster's `/health/ready` response shows the number. A value of -1 disables takeover.";
    }
    section "Encryption at rest" {
        "ottla.encryption.root.key" ottla_encryption_root_key: Option<Password> = null, Any, ReadOnly, Yes,
            "The source of the root key for encryption at rest: file:PATH, env:NAME or command:COMMAND. If set, the \
             node encrypts the cluster metadata and all internal topics. From then on, the node cannot start without \
             the key. For key rotation, the source can list several keys, with the current key first.";
        "ottla.encryption.key.ring" ottla_encryption_key_ring: String = "", Any, ReadOnly, Yes,
            "The path to this node's key ring, the file that holds its encryption keys. The key ring is itself \
             encrypted with the root key. The default is `key-ring` in the data directory that holds the metadata. \
             Back up the key ring separately: data backups do not include the key ring, and cannot be read without it.";
        "ottla.encrypt" ottla_encrypt: bool = "false", Any, ClusterWide, Yes,
            "Whether topics are encrypted by default. If true, ottla.encrypt=true is set on every new or existing \
             topic that does not set it explicitly. These topics stay encrypted if you later change the default. \
             Requires ottla.encryption.root.key on every node.";
    }
    section "Mirrors" {
        hidden "mirror.metadata.refresh.interval.ms" mirror_metadata_refresh_interval_ms: i64 = "5000", AtLeast(100),
            ClusterWide, Yes,
            "The interval at which a mirror syncs topics, settings, ACLs, quotas and consumer group offsets. If syncs \
             are slow, the interval is extended so that the mirror spends at most 10% of its time syncing.";
        hidden "mirror.num.replica.fetchers" mirror_num_replica_fetchers: i32 = "1", Between(1, 64), ClusterWide, Yes,
            "The number of fetch connections from this broker to each broker in the source cluster.";
        hidden "mirror.replication.throttled.rate" mirror_replication_throttled_rate: i64 = "9223372036854775807",
            AtLeast(1), ClusterWide, Yes,
            "The maximum rate at which a broker fetches for each mirror, in bytes per second.";
        "ottla.mirror.stop.quiet.ms" ottla_mirror_stop_quiet_ms: i64 = "1000", AtLeast(0), ClusterWide, Yes,
            "How long the source cluster's end offsets must remain unchanged during a mirror's cutover. After this \
             time, the mirror assumes that producers have stopped writing to the source.";
    }
    section "Console" {
        "ottla.console.listener" ottla_console_listener: String = "127.0.0.1:9480", WEB_ADDRESS, ReadOnly, Yes,
            "The address that the web console listens on. An empty value disables the console. If the default port is \
             in use, the broker starts without the console.";
        "ottla.console.url" ottla_console_url: String = "",
            Custom { check: rules::web_url, allowed: "a URL, or empty" }, ReadOnly, Yes,
            "The external URL of the console behind a reverse proxy, including the path, such as \
             `https://ops.example.com/kafka`.";
        "ottla.console.anonymous.enable" ottla_console_anonymous_enable: bool = "false", Any, ReadOnly, Yes,
            "Whether to allow an unauthenticated console on every network interface. If false, an unauthenticated \
             console can bind only to loopback, or to an address where Kafka clients can already connect without \
             authentication.";
        "ottla.console.session.timeout.ms" ottla_console_session_timeout_ms: i32 = "43200000", AtLeast(1000),
            ReadOnly, Yes,
            "The maximum lifetime of a console login session.";
        "ottla.console.oidc.client.id" ottla_console_oidc_client_id: String = "", Any, ReadOnly, Yes,
            "The client ID that the console uses for OIDC login. Register it with the identity provider named in \
             sasl.oauthbearer.expected.issuer. The redirect URI is the console's URL followed by /oidc. An empty value \
             disables OIDC login.";
        "ottla.console.oidc.client.secret" ottla_console_oidc_client_secret: Option<Password> = null, Any,
            ReadOnly, Yes,
            "The console's OIDC client secret. Not needed for a public client.";
        "ottla.console.oidc.scope" ottla_console_oidc_scope: String = "openid", Any, ReadOnly, Yes,
            "The OIDC scopes that the console requests, separated by spaces.";
    }
    section "Schema registry and REST proxy" {
        "ottla.registry.listener" ottla_registry_listener: String = "", WEB_ADDRESS, ReadOnly, Yes,
            "The address that the schema registry listens on, typically with port 8081. An empty value disables the \
             registry.";
        "ottla.registry.topic" ottla_registry_topic: String = "_schemas",
            Custom { check: rules::topic_name, allowed: "a topic name" }, ReadOnly, Yes,
            "The topic that stores the schemas. It is created on the first write.";
        "ottla.registry.topic.replication.factor" ottla_registry_topic_replication_factor: i16 = "3", AtLeast(1),
            ReadOnly, Yes,
            "The replication factor of the schemas topic, capped at the number of brokers.";
        "ottla.registry.compatibility.level" ottla_registry_compatibility_level: String = "BACKWARD",
            OneOfAnyCase(COMPATIBILITY_LEVELS), ReadOnly, Yes,
            "The default schema compatibility level. A level set through the /config endpoint takes precedence.";
        "ottla.registry.mode.mutability" ottla_registry_mode_mutability: bool = "true", Any, ReadOnly, Yes,
            "Whether the mode of the registry or of a subject can be changed through the /mode endpoint.";
        "ottla.registry.group.id" ottla_registry_group_id: String = "schema-registry", Any, ReadOnly, Yes,
            "The group ID that an external schema registry, such as Confluent's, uses for leader election. While that \
             group has members, Ottla's schema registry is read-only, so that the two registries never write schemas \
             at the same time.";
        "ottla.registry.timeout.ms" ottla_registry_timeout_ms: i32 = "10000", AtLeast(1), ReadOnly, Yes,
            "How long a registry request waits for the leader of the schemas topic.";
        "ottla.registry.versions.max" ottla_registry_versions_max: i64 = "1000000", AtLeast(0), ReadOnly, Yes,
            "The maximum number of schema versions across all subjects. Once the limit is reached, new versions are \
             rejected.";
        "ottla.registry.bytes.max" ottla_registry_bytes_max: i64 = "268435456", AtLeast(0), ReadOnly, Yes,
            "The maximum total size of the registry's schemas and settings. Every node keeps all of them in memory.";
        "ottla.registry.work.steps.max" ottla_registry_work_steps_max: i64 = "20000000", AtLeast(1), ReadOnly, Yes,
            "The maximum CPU work, in steps, for one operation: parsing a schema, checking its compatibility, or \
             converting a record to or from JSON. Ten million steps take about one second of CPU time.";
        "ottla.rest.listener" ottla_rest_listener: String = "", WEB_ADDRESS, ReadOnly, Yes,
            "The address that the REST proxy listens on, typically with port 8082. An empty value disables the proxy.";
        "ottla.rest.consumer.instance.timeout.ms" ottla_rest_consumer_instance_timeout_ms: i32 = "300000", AtLeast(1),
            ReadOnly, Yes,
            "How long a REST proxy consumer instance can be idle before it is deleted.";
        "ottla.rest.consumer.instances.max" ottla_rest_consumer_instances_max: i32 = "1250", AtLeast(0), ReadOnly, Yes,
            "The maximum number of REST proxy consumer instances on this node. A single authenticated principal can \
             use at most 80% of this limit.";
        "ottla.rest.consumer.request.bytes.max" ottla_rest_consumer_request_bytes_max: i32 = "67108864", AtLeast(1),
            ReadOnly, Yes,
            "The maximum total size of the keys and values returned by one consume request.";
        "ottla.rest.consumer.request.timeout.ms" ottla_rest_consumer_request_timeout_ms: i32 = "1000", AtLeast(0),
            ReadOnly, Yes,
            "The maximum time that a consume request waits for records.";
        "ottla.http.allowed.hosts" ottla_http_allowed_hosts: Vec<String> = "", Any, ReadOnly, Yes,
            "Additional hostnames that the console, schema registry and REST proxy accept in the HTTP Host header. IP \
             addresses, advertised hostnames and names in private domains such as `*.local` or `*.internal` are always \
             allowed. `*` allows all hostnames.";
        "ottla.http.login.listeners" ottla_http_login_listeners: Vec<String> = "", Any, ReadOnly, Yes,
            "The Kafka listeners whose authentication and TLS settings apply to the console, schema registry and REST \
             proxy. If empty, all client listeners are used.";
        "ottla.http.request.bytes.max" ottla_http_request_bytes_max: i32 = "67108864", AtLeast(1), ReadOnly, Yes,
            "The maximum size of an HTTP request body, or of one record in a streaming request. The schema registry \
             accepts at most 8 MiB.";
    }
}

settings! {
    /// The typed settings of a topic: its overrides on top of the broker's defaults.
    struct TopicSettings;
    rows EXPORTED_TOPIC_ROWS;

    section "Topics" {
        "cleanup.policy" cleanup_policy: CleanupPolicy = "delete", ListOf(&["compact", "delete"]), PerTopic,
            Yes,
            "How old records are cleaned up: `delete`, `compact`, or both. An empty list disables cleanup.",
            from &[("log.cleanup.policy", 1)];
        "compression.gzip.level" compression_gzip_level: i32 = "-1",
            Custom { check: rules::gzip_level, allowed: "[1,...,9] or -1" }, PerTopic, Yes,
            "The level used when the broker compresses batches with gzip.", from &[("compression.gzip.level", 1)];
        "compression.lz4.level" compression_lz4_level: i32 = "9", Between(1, 17), PerTopic, Yes,
            "The level used when the broker compresses batches with lz4.", from &[("compression.lz4.level", 1)];
        "compression.type" compression_type: CompressionType = "producer", OneOf(COMPRESSIONS), PerTopic, Yes,
            "The compression codec for stored batches. `producer` keeps the codec that the producer used.",
            from &[("compression.type", 1)];
        "compression.zstd.level" compression_zstd_level: i32 = "3", Between(-131072, 22), PerTopic, Yes,
            "The level used when the broker compresses batches with zstd.", from &[("compression.zstd.level", 1)];
        "delete.retention.ms" delete_retention_ms: i64 = "86400000", AtLeast(0), PerTopic, Yes,
            "How long tombstones are retained in a compacted log.", from &[("log.cleaner.delete.retention.ms", 1)];
        "errors.deadletterqueue.group.enable" errors_deadletterqueue_group_enable: bool = "false", Any, PerTopic,
            Yes,
            "Whether share groups can use this topic as their dead-letter topic.";
        "file.delete.delay.ms" file_delete_delay_ms: i64 = "60000", AtLeast(0), PerTopic, Ignored(NO_SEGMENTS),
            "The delay before the files of a deleted segment are removed from disk.",
            from &[("log.segment.delete.delay.ms", 1)];
        "flush.messages" flush_messages: i64 = "9223372036854775807", AtLeast(1), PerTopic, Ignored(SYNCED),
            "The number of records after which the log is flushed to disk.", from &[("log.flush.interval.messages", 1)];
        "flush.ms" flush_ms: i64 = "9223372036854775807", AtLeast(0), PerTopic, Ignored(SYNCED),
            "The time after which the log is flushed to disk.",
            from &[("log.flush.interval.ms", 1), ("log.flush.scheduler.interval.ms", 1)];
        "follower.replication.throttled.replicas" follower_replication_throttled_replicas: Vec<String> = "",
            Custom { check: rules::throttled_replicas, allowed: THROTTLED }, PerTopic, Yes,
            "The replicas whose replication is throttled on the follower side.";
        "index.interval.bytes" index_interval_bytes: i32 = "4096", AtLeast(0), PerTopic, Partly(SMALL_INDEX),
            "The amount of log data between offset index entries.", from &[("log.index.interval.bytes", 1)];
        hidden "internal.segment.bytes" internal_segment_bytes: Option<i32> = null, Any, PerTopic,
            Partly("has the same effect as segment.bytes"),
            "For testing only. Overrides segment.bytes and allows values below its minimum.";
        "leader.replication.throttled.replicas" leader_replication_throttled_replicas: Vec<String> = "",
            Custom { check: rules::throttled_replicas, allowed: THROTTLED }, PerTopic, Yes,
            "The replicas whose replication is throttled on the leader side.";
        "local.retention.bytes" local_retention_bytes: i64 = "-2", AtLeast(-2), PerTopic, Yes,
            "The maximum amount of data that a tiered partition keeps on local disk. Above this size, records that \
             have been uploaded are removed from disk. -2 uses retention.bytes.",
            from &[("log.local.retention.bytes", 1)];
        "local.retention.ms" local_retention_ms: i64 = "-2", AtLeast(-2), PerTopic, Yes,
            "How long records stay on local disk in a tiered topic. -2 uses retention.ms.",
            from &[("log.local.retention.ms", 1)];
        "max.compaction.lag.ms" max_compaction_lag_ms: i64 = "9223372036854775807", AtLeast(1), PerTopic,
            Yes,
            "The maximum time a record can remain uncompacted.", from &[("log.cleaner.max.compaction.lag.ms", 1)];
        "max.decompressed.message.bytes" max_decompressed_message_bytes: i32 = "2147483639", Between(1, 2147483639),
            PerTopic, CHECKED_WHEN_PRODUCED,
            "The maximum decompressed size of a single record in a compressed batch.",
            from &[("max.decompressed.message.bytes", 1)];
        "max.message.bytes" max_message_bytes: i32 = "1048588", AtLeast(0), PerTopic, Yes,
            "The maximum size of a record batch, after compression.", from &[("message.max.bytes", 1)];
        "message.timestamp.after.max.ms" message_timestamp_after_max_ms: i64 = "3600000", AtLeast(0), PerTopic, Yes,
            "How far a record's timestamp may be ahead of the broker's clock.",
            from &[("log.message.timestamp.after.max.ms", 1)];
        "message.timestamp.before.max.ms" message_timestamp_before_max_ms: i64 = "9223372036854775807", AtLeast(0),
            PerTopic, Yes,
            "How far a record's timestamp may be behind the broker's clock.",
            from &[("log.message.timestamp.before.max.ms", 1)];
        "message.timestamp.type" message_timestamp_type: TimestampType = "CreateTime", OneOf(TIMESTAMPS), PerTopic,
            Yes,
            "Whether record timestamps are set by the producer (CreateTime) or by the broker (LogAppendTime).",
            from &[("log.message.timestamp.type", 1)];
        "min.cleanable.dirty.ratio" min_cleanable_dirty_ratio: f64 = "0.5", Ratio, PerTopic, Yes,
            "The fraction of the log that must be dirty (not yet compacted) before the log is compacted.",
            from &[("log.cleaner.min.cleanable.ratio", 1)];
        "min.compaction.lag.ms" min_compaction_lag_ms: i64 = "0", AtLeast(0), PerTopic, Yes,
            "The minimum age of a record before it can be compacted.", from &[("log.cleaner.min.compaction.lag.ms", 1)];
        "min.insync.replicas" min_insync_replicas: i32 = "1", AtLeast(1), PerTopic, Yes,
            "The number of in-sync replicas required to accept a write with acks=all. The effective value is capped at \
             the replication factor.",
            from &[("min.insync.replicas", 1)];
        hidden "mirror.replication.throttled.replicas" mirror_replication_throttled_replicas: Vec<String> = "", Any,
            PerTopic, Ignored("replicas cannot be throttled individually; mirror.replication.throttled.rate applies to \
                all partitions"),
            "The list of replicas to throttle when this topic is mirrored.";
        hidden "mirror.unclean.leader.election.enable" mirror_unclean_leader_election_enable: bool = "false", Any,
            PerTopic, Yes,
            "Whether a mirror truncates its copy of a partition when the source cluster has lost records. If false, \
             mirroring of the affected partition fails.";
        hidden "ottla.ack.from.memory" ottla_ack_from_memory: bool = "false", Any, PerTopic, Yes,
            "Whether replicas acknowledge records before fsync, as Kafka does. With this setting enabled, acknowledged \
             records can be lost if all replicas crash. Transactions, compacted topics and internal topics always wait \
             for fsync. Before you enable this setting, upgrade every controller to a version that supports it.",
            from &[("ottla.ack.from.memory", 1)];
        hidden "ottla.max.decompressed.batch.bytes" ottla_max_decompressed_batch_bytes: i64 = "-1", AtLeast(-1),
            PerTopic, Yes,
            "The maximum decompressed size of a record batch. With -1, the limit is 100 MiB or 100 times \
             max.message.bytes, whichever is larger.",
            from &[("ottla.max.decompressed.batch.bytes", 1)];
        "preallocate" preallocate: bool = "false", Any, PerTopic, Ignored(NO_SEGMENTS),
            "Whether segment files are preallocated to their full size.", from &[("log.preallocate", 1)];
        "remote.copy.lag.bytes" remote_copy_lag_bytes: i64 = "-1", AtLeast(-1), PerTopic, Yes,
            "Delays uploads to tiered storage by size: a record is uploaded once this many bytes have been appended to \
             the partition after it. -1 uses local.retention.bytes.",
            from &[("log.remote.copy.lag.bytes", 1)];
        "remote.copy.lag.ms" remote_copy_lag_ms: i64 = "0", AtLeast(-1), PerTopic, Yes,
            "The age at which records are uploaded to tiered storage. -1 uses local.retention.ms.",
            from &[("log.remote.copy.lag.ms", 1)];
        "remote.log.copy.disable" remote_log_copy_disable: bool = "false", Any, PerTopic, Yes,
            "Whether uploads to tiered storage are paused for this topic.";
        "remote.log.delete.on.disable" remote_log_delete_on_disable: bool = "false", Any, PerTopic, Yes,
            "Whether the topic's data in tiered storage is deleted when tiering is disabled.";
        "remote.storage.enable" remote_storage_enable: bool = "false", Any, PerTopic, Yes,
            "Whether this topic uses tiered storage. Requires ottla.tier.url on the brokers.";
        "retention.bytes" retention_bytes: i64 = "-1", Any, PerTopic, Yes,
            "The maximum size of a partition. Above this size, the oldest records are deleted. A negative value means \
             no size limit.",
            from &[("log.retention.bytes", 1)];
        "retention.ms" retention_ms: i64 = "604800000", AtLeast(-1), PerTopic, Yes,
            "How long records are retained before they are deleted. -1 means no time limit.",
            from &[("log.retention.ms", 1), ("log.retention.minutes", MINUTE_MS), ("log.retention.hours", HOUR_MS)];
        "segment.bytes" segment_bytes: i32 = "1073741824", AtLeast(1048576), PerTopic,
            Partly("there are no segment files. This setting limits the size of a record batch, and how much new data \
                    can accumulate before it is eligible for compaction or for upload to tiered storage"),
            "The maximum size of a log segment.", from &[("log.segment.bytes", 1)];
        "segment.index.bytes" segment_index_bytes: i32 = "10485760", AtLeast(4), PerTopic, Partly(SMALL_INDEX),
            "The maximum size of a segment's offset index.", from &[("log.index.size.max.bytes", 1)];
        "segment.jitter.ms" segment_jitter_ms: i64 = "0", AtLeast(0), PerTopic, Ignored(NO_SEGMENTS),
            "The maximum random jitter applied to the segment roll time.",
            from &[("log.roll.jitter.ms", 1), ("log.roll.jitter.hours", HOUR_MS)];
        "segment.ms" segment_ms: i64 = "604800000", AtLeast(1), PerTopic,
            Partly("there are no segment files. Instead, retention deletes records one offset range at a time. This \
                    setting limits the time span that each range covers. It also limits how long new records wait \
                    before they can be compacted or uploaded to tiered storage"),
            "The age at which a log segment is rolled.", from &[("log.roll.ms", 1), ("log.roll.hours", HOUR_MS)];
        "unclean.leader.election.enable" unclean_leader_election_enable: bool = "false", Any, PerTopic,
            Yes,
            "Whether an out-of-sync replica can become leader when no in-sync replica is available. This can lose \
             data.",
            from &[("unclean.leader.election.enable", 1)];
    }
    section "Tiered topics" {
        hidden "ottla.tier.fetch.back" ottla_tier_fetch_back: bool = "false", Any, PerTopic, Yes,
            "Whether the topic's records are copied from tiered storage back to the local disk of every replica. Once \
             the download completes, you can set remote.storage.enable=false without losing data.";
    }
    section "Encrypted topics" {
        hidden "ottla.encrypt" ottla_encrypt: bool = "false", Any, PerTopic, Yes,
            "Whether the topic's records are encrypted on disk, in backups and in tiered storage. Changing this \
             setting rewrites existing records. Requires ottla.encryption.root.key on every node.",
            from &[("ottla.encrypt", 1)];
    }
    section "Schema validation" {
        hidden "confluent.key.schema.validation" confluent_key_schema_validation: bool = "false", Any,
            PerTopic, Yes,
            "Whether the broker validates the schema ID in each record's key. If true, a record is accepted only if \
             that schema is registered under the key's subject.";
        hidden "confluent.key.subject.name.strategy"
            confluent_key_subject_name_strategy: Option<SubjectStrategy> = null, STRATEGY, PerTopic, Yes,
            "The subject naming strategy for record keys. The default is TopicNameStrategy. If \
             redpanda.key.subject.name.strategy is set, it takes precedence.";
        hidden "confluent.value.schema.validation" confluent_value_schema_validation: bool = "false", Any,
            PerTopic, Yes,
            "Whether the broker validates the schema ID in each record's value. If true, a record is accepted only if \
             that schema is registered under the value's subject.";
        hidden "confluent.value.subject.name.strategy"
            confluent_value_subject_name_strategy: Option<SubjectStrategy> = null, STRATEGY, PerTopic, Yes,
            "The subject naming strategy for record values. The default is TopicNameStrategy. If \
             redpanda.value.subject.name.strategy is set, it takes precedence.";
        hidden "redpanda.key.schema.id.validation" redpanda_key_schema_id_validation: bool = "false", Any,
            PerTopic, Yes,
            "Redpanda's name for confluent.key.schema.validation.";
        hidden "redpanda.key.subject.name.strategy"
            redpanda_key_subject_name_strategy: Option<SubjectStrategy> = null, STRATEGY, PerTopic, Yes,
            "Redpanda's name for confluent.key.subject.name.strategy. If both are set, this setting takes precedence.";
        hidden "redpanda.value.schema.id.validation" redpanda_value_schema_id_validation: bool = "false", Any,
            PerTopic, Yes,
            "Redpanda's name for confluent.value.schema.validation.";
        hidden "redpanda.value.subject.name.strategy"
            redpanda_value_subject_name_strategy: Option<SubjectStrategy> = null, STRATEGY, PerTopic, Yes,
            "Redpanda's name for confluent.value.subject.name.strategy. If both are set, this setting takes \
             precedence.";
    }
}

settings! {
    /// The typed settings of a group: its overrides on top of the broker's defaults.
    struct GroupSettings;
    rows EXPORTED_GROUP_ROWS;

    section "Groups" {
        "consumer.session.timeout.ms" consumer_session_timeout_ms: i32 = "45000", AtLeast(1), PerGroup,
            Yes,
            "How long a consumer group member can go without a heartbeat before it is removed.",
            from &[("group.consumer.session.timeout.ms", 1)];
        "consumer.heartbeat.interval.ms" consumer_heartbeat_interval_ms: i32 = "5000", AtLeast(1), PerGroup,
            Yes,
            "The interval at which consumer group members are told to send heartbeats.",
            from &[("group.consumer.heartbeat.interval.ms", 1)];
        "consumer.assignment.interval.ms" consumer_assignment_interval_ms: i32 = "1000", AtLeast(0), PerGroup,
            Yes,
            "The minimum time between assignment computations for a consumer group.",
            from &[("group.consumer.assignment.interval.ms", 1)];
        "share.session.timeout.ms" share_session_timeout_ms: i32 = "45000", AtLeast(1), PerGroup, Yes,
            "How long a share group member can go without a heartbeat before it is removed.",
            from &[("group.share.session.timeout.ms", 1)];
        "share.heartbeat.interval.ms" share_heartbeat_interval_ms: i32 = "5000", AtLeast(1), PerGroup,
            Yes,
            "The interval at which share group members are told to send heartbeats.",
            from &[("group.share.heartbeat.interval.ms", 1)];
        "share.record.lock.duration.ms" share_record_lock_duration_ms: i32 = "30000", AtLeast(1000), PerGroup,
            Yes,
            "How long a share consumer holds the lock on a record it has acquired.",
            from &[("group.share.record.lock.duration.ms", 1)];
        "share.delivery.count.limit" share_delivery_count_limit: i32 = "5", AtLeast(2), PerGroup, Yes,
            "The maximum number of times a record is delivered to a share group.",
            from &[("group.share.delivery.count.limit", 1)];
        "share.partition.max.record.locks" share_partition_max_record_locks: i32 = "2000", AtLeast(100), PerGroup,
            Yes,
            "The maximum number of records that a share group can have locked in one partition.",
            from &[("group.share.partition.max.record.locks", 1)];
        "share.auto.offset.reset" share_auto_offset_reset: String = "latest", AUTO_OFFSET_RESET, PerGroup,
            Yes,
            "Where a share group starts when it first reads a partition: at the earliest offset, at the latest offset, \
             or a given duration before the current time.";
        "share.isolation.level" share_isolation_level: String = "read_uncommitted", OneOf(ISOLATIONS), PerGroup,
            Yes,
            "The isolation level of the share group. read_uncommitted also delivers records from open and aborted \
             transactions; read_committed does not.";
        "share.renew.acknowledge.enable" share_renew_acknowledge_enable: bool = "true", Any, PerGroup,
            Yes,
            "Whether a share consumer can renew its lock on a record.";
        "share.assignment.interval.ms" share_assignment_interval_ms: i32 = "1000", AtLeast(0), PerGroup,
            Yes,
            "The minimum time between assignment computations for a share group.",
            from &[("group.share.assignment.interval.ms", 1)];
        "streams.session.timeout.ms" streams_session_timeout_ms: i32 = "45000", AtLeast(1), PerGroup,
            Yes,
            "How long a streams group member can go without a heartbeat before it is removed.",
            from &[("group.streams.session.timeout.ms", 1)];
        "streams.heartbeat.interval.ms" streams_heartbeat_interval_ms: i32 = "5000", AtLeast(1), PerGroup,
            Yes,
            "The interval at which streams group members are told to send heartbeats.",
            from &[("group.streams.heartbeat.interval.ms", 1)];
        "streams.num.standby.replicas" streams_num_standby_replicas: i32 = "0", AtLeast(0), PerGroup,
            Yes,
            "The number of standby replicas for each stateful task.",
            from &[("group.streams.num.standby.replicas", 1)];
        "streams.initial.rebalance.delay.ms" streams_initial_rebalance_delay_ms: i32 = "3000", AtLeast(0), PerGroup,
            Yes,
            "How long an empty streams group waits for more members to join before its first rebalance.",
            from &[("group.streams.initial.rebalance.delay.ms", 1)];
        "streams.assignment.interval.ms" streams_assignment_interval_ms: i32 = "1000", AtLeast(0), PerGroup,
            Yes,
            "The minimum time between assignment computations for a streams group.",
            from &[("group.streams.assignment.interval.ms", 1)];
        "streams.assignor.name" streams_assignor_name: Option<String> = null, Any, PerGroup, Yes,
            "The task assignor for this streams group.", from &[("group.streams.assignors", 1)];
        "streams.rack.aware.assignment.tags" streams_rack_aware_assignment_tags: Vec<String> = "", Distinct, PerGroup,
            Yes,
            "The client tags used to spread standby tasks across racks.",
            from &[("group.streams.rack.aware.assignment.tags", 1)];
        hidden "streams.task.offset.interval.ms" streams_task_offset_interval_ms: i32 = "60000", AtLeast(1), PerGroup,
            Yes,
            "The interval at which members of a streams group report the restore progress of their tasks.",
            from &[("group.streams.task.offset.interval.ms", 1)];
        hidden "streams.num.warmup.replicas" streams_num_warmup_replicas: i32 = "2", AtLeast(0), PerGroup,
            Ignored(NO_WARMUP),
            "The maximum number of warm-up tasks in a streams group.", from &[("group.streams.num.warmup.replicas", 1)];
        hidden "streams.acceptable.recovery.lag" streams_acceptable_recovery_lag: i64 = "10000", AtLeast(0), PerGroup,
            Yes,
            "The maximum lag, in offsets, at which a task is considered caught up.",
            from &[("group.streams.acceptable.recovery.lag", 1)];
        "errors.deadletterqueue.topic.name" errors_deadletterqueue_topic_name: String = "", Any, PerGroup,
            Yes,
            "The dead-letter topic for records that the share group fails to process. An empty value disables \
             dead-lettering.";
        "errors.deadletterqueue.copy.record.enable" errors_deadletterqueue_copy_record_enable: bool = "false", Any,
            PerGroup, Yes,
            "Whether dead-letter records include a copy of the original record. If false, they contain only its \
             metadata.";
    }
}

settings! {
    /// The typed settings of one client metrics subscription (KIP-714).
    struct SubscriptionSettings;
    /// One row per key.
    rows SUBSCRIPTION_ROWS;

    section "Client metrics" {
        "metrics" metrics: Vec<String> = "", Distinct, PerSubscription, Yes,
            "The name prefixes of the metrics that clients should push. `*` selects all metrics.";
        "interval.ms" interval_ms: i32 = "300000", Any, PerSubscription, Yes,
            "The interval at which clients push metrics, in milliseconds (100 to 3600000).";
        "match" match_: Vec<String> = "", Distinct, PerSubscription, Yes,
            "The clients that this subscription applies to, as attribute=regex patterns. A client must match every \
             pattern.";
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_default_parses_and_is_valid() {
        for row in [BROKER_ROWS, TOPIC_ROWS, GROUP_ROWS, SUBSCRIPTION_ROWS].concat() {
            if let Some(default) = row.default {
                let value = row.parse(row.name, default);
                assert_eq!(value.map(|v| v.to_string()), Ok(default.to_owned()), "{}", row.name);
            }
        }
        // Reading from nothing panics if a default does not fit the type of its field.
        assert_eq!(BrokerSettings::read(&|_| None).offsets_topic_replication_factor, 3);
        assert_eq!(TopicSettings::read(&|_| None).retention_ms, 604_800_000);
        assert_eq!(GroupSettings::read(&|_| None).share_delivery_count_limit, 5);
        assert_eq!(SubscriptionSettings::read(&|_| None).interval_ms, 300_000);
    }

    #[test]
    fn keys_are_unique_and_synonyms_exist() {
        let names: BTreeSet<&str> = BROKER_ROWS.iter().map(|row| row.name).collect();
        assert_eq!(names.len(), BROKER_ROWS.len());
        assert!(names.len() >= 247, "{}", names.len());
        for row in [TOPIC_ROWS, GROUP_ROWS].concat() {
            for (key, _unit) in row.synonyms {
                assert!(names.contains(key), "{} comes from {key}", row.name);
            }
        }
        assert!(TOPIC_ROWS.is_sorted_by(|a, b| a.name < b.name || a.section != b.section));
    }

    #[test]
    fn keys_of_a_listener_have_the_row_of_their_base() {
        let name = |key| broker_row(key).map(|row| row.name);
        assert_eq!(name("listener.name.internal.ssl.client.auth"), Some("ssl.client.auth"));
        assert_eq!(name("listener.name.a.plain.sasl.jaas.config"), Some("sasl.jaas.config"));
        assert_eq!(name("listener.name.a.no.such.key"), None);
    }
}
