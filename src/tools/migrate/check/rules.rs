//! The table of findings: how grave each is, what it means, and its cure.

use serde::Serialize;

/// How grave a finding is; the gravest comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum FindingLevel {
    /// The move would lose data, never end, or lock clients out.
    Blocker,
    /// It does not move by itself, and someone must act or decide before the stop.
    Task,
    /// It needs no action.
    Note,
}

/// One kind of finding.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
pub struct FindingRule {
    pub level: FindingLevel,
    /// The name for scripts.
    pub code: &'static str,
    pub what: &'static str,
    pub cure: &'static str,
}

macro_rules! rules {
    ($($name:ident $level:ident $code:literal $what:literal, $cure:literal;)*) => {
        $(pub(super) const $name: FindingRule =
            FindingRule { level: FindingLevel::$level, code: $code, what: $what, cure: $cure };)*
    };
}

rules! {
    DENIED Blocker "denied" "The user is not authorized to read everything that the mirror needs",
        "Grant the user Describe, Read and DescribeConfigs on the topics, and Describe and DescribeConfigs on the \
         groups and the cluster. Or skip the topics with --exclude.";
    UNREADABLE Blocker "unreadable" "Some of the data to migrate is unavailable on the source",
        "Bring the brokers and partitions back online and run the check again. Or skip the topics with --exclude.";
    HANGING Blocker "hanging-transaction"
        "Hanging transactions block read_committed consumers, and the cutover would wait for them forever",
        "Abort each transaction on the source: kafka-transactions.sh abort --topic TOPIC --partition N --start-offset \
         OFFSET.";
    SECURITY_PLUGIN Blocker "security-plugin"
        "Authentication or authorization uses Java plugins, which Ottla cannot run",
        "Use the built-in alternatives: ACLs, ssl.principal.mapping.rules, and PLAIN, SCRAM, OAUTHBEARER or client \
         certificates.";
    ONLY_KERBEROS Blocker "only-kerberos" "Kerberos is the only SASL mechanism, and Ottla does not support it",
        "Enable SCRAM or OAUTHBEARER on the source and switch the clients to it first.";
    CLASH Blocker "topic-clash" "The target already has different topics with the same names",
        "Delete them on the target, or skip them with --exclude.";
    NO_AUTHORIZER Blocker "no-authorizer"
        "The source has ACLs, but the target has no authorizer and would allow all requests",
        "Start the target with authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer.";
    EXPIRING Blocker "unread-records-expire"
        "Retention would delete unconsumed records after the migration: Kafka deletes whole segments, but Ottla \
         deletes 1 MiB at a time",
        "Apply the listed setting to each topic on the source, let the groups catch up, or delete unused groups.";
    LOST_ENCRYPTION Blocker "lost-encryption" "The source encrypts these topics, but the target has no root key",
        "Set ottla.encryption.root.key on the target. To store the copies in plaintext, add ottla.encrypt to the \
         mirror's topic.properties.exclude.";

    HOSTED_RIGHTS Task "hosted-permissions" "These permissions are not Kafka ACLs and are not migrated",
        "Create users and ACLs for your applications on the target (`ottla users`, `ottla acls`). Hosted services also \
         encrypt their disks; for encryption at rest on the target, set ottla.encrypt.";
    UNCHECKED Task "unchecked" "Some items could not be checked",
        "Run the check again as a user that is authorized to read them, or check them manually.";
    OLD_SOURCE Task "old-source" "The source is older than Kafka 2.8, or is not Kafka",
        "Test the mirror with one topic and verify the result with `ottla migrate compare`.";
    USERS Task "scram-users" "SCRAM users are not migrated, because no API exposes their credentials",
        "Create each user with its password on the target (`ottla users`). Alternatively, `ottla import` reads the \
         credentials from Kafka's disks.";
    MISSING_USERS Task "missing-users" "These SCRAM users of the source cannot authenticate on the target",
        "Create each user on the target with the same password and mechanism (`ottla users`).";
    TOKENS Task "delegation-tokens" "Delegation tokens are not migrated",
        "Set delegation.token.secret.key on the target and have the owners create new tokens there.";
    SUPER_USERS Task "super-users" "Super users are defined by a broker setting, not by ACLs, and are not migrated",
        "Copy super.users from the source's server.properties to the target's.";
    KERBEROS Task "kerberos" "Some clients may authenticate with Kerberos, which Ottla does not support",
        "Switch those clients to another SASL mechanism first.";
    PLUGIN Task "plugin" "The brokers use Java plugins, which Ottla cannot run",
        "Omit these settings on the target. ACLs, quotas and /metrics may be able to replace the plugins.";
    TIERED Task "tiered-storage"
        "The source uses tiered storage; Ottla has its own tiered storage and cannot read Kafka's",
        "The mirror copies remote data through the brokers. The size and time estimates cover only local disks, so add \
         the remote data to them. Ottla's disks must be able to hold all the data: a mirrored topic is uploaded only \
         after the cutover, and only with ottla.tier.url and remote.storage.enable set.";
    BROKER_SETTINGS Task "broker-settings" "Broker settings are not migrated, and the target's values may differ",
        "Add the settings that you want to keep to the target's server.properties.";
    REFUSED_VALUE Task "refused-value" "Ottla rejects these values, so its defaults would apply",
        "Change them on the source to values that Ottla accepts (see `ottla docs configuration`).";
    SHARE_GROUPS Task "share-groups"
        "Only the start offsets of share groups are migrated: if a group has lag, records that it completed beyond \
         those offsets are redelivered",
        "Stop the producers and let the groups acknowledge all records before the cutover. This does not help if the \
         source is older than Kafka 4.2, because earlier releases do not report share group lag.";
    LONG_TRANSACTION Task "open-transaction"
        "Some transactions are still open, and the source cannot report whether they are hanging",
        "Run the check again later. A transaction is hanging if it is still open at the same offset after \
         transaction.max.timeout.ms.";
    OLD_CLIENTS Task "old-clients"
        "Some group members have the client ID sarama; older sarama releases use API versions that Kafka 4 and Ottla \
         have dropped",
        "Set ottla.old.request.versions.enable=true on the target. Without it, sarama 1.38 never commits offsets, \
         regardless of its Config.Version.";

    OLD_VERSIONS Note "old-request-versions"
        "The source supports API versions that Kafka 4 and Ottla have dropped; no API reports whether clients use them",
        "Check the JMX metric DeprecatedRequestsPerSec (Kafka 3.7 or later) or RequestsPerSec by version (earlier \
         releases). ottla.old.request.versions.enable turns most of these versions back on.";
    OLD_FORMATS Note "old-formats"
        "Some records use message format v0 or v1; only the first batch of each partition was checked",
        "The mirror converts them to v2 and preserves their offsets. Clients older than Kafka 0.11 cannot read v2.";
    LEFT_OUT Note "settings-left-out" "The mirror does not copy these topic settings",
        "If you need one of these settings and Ottla supports it (`ottla docs configuration`), set it with `ottla \
         configs` after the cutover.";
    INHERITED Note "inherited-settings"
        "Topics inherit values from the source's brokers that differ from Ottla's defaults",
        "The mirror sets these values on each topic if the target's default differs. For topics created after the \
         cutover, change the target's defaults.";
    NO_EFFECT Note "no-effect" "These settings have no effect in Ottla",
        "For the settings that Ottla recognizes, `ottla docs configuration` explains why they have no effect.";
    FUTURE_TIMESTAMPS Note "future-timestamps"
        "Like Kafka 4, Ottla rejects new records with timestamps more than one hour in the future",
        "If producers send such records, increase log.message.timestamp.after.max.ms on the target.";
    EXCLUDED Note "excluded-topics" "These topics are excluded and will not be migrated",
        "To migrate them, change --exclude here and use the same patterns for topics.exclude in the mirror's settings.";
    EXPIRING_READ Note "records-expire"
        "Retention will delete approximately this many records after the migration. No group is still waiting to \
         consume them",
        "To keep them, apply the listed setting to each topic on the source.";
    FENCES Note "fences" "These ACLs deny Write to all users",
        "The mirror copies one of these ACLs only if it predates the mirror and does not cover all topics. Otherwise, \
         the mirror assumes that the ACL blocks producers for the cutover, and skips it.";
    MIRRORED Note "already-there"
        "These topics already exist on the target with the same topic IDs: they were mirrored or imported",
        "Run `ottla migrate compare` to verify that they are complete.";
    FEWER_REPLICAS Task "fewer-replicas"
        "Some topics have more replicas than the target has brokers, so their replication factor will be reduced",
        "Add brokers first, or increase the replication factor later with `ottla balance --replication-factor`.";
}
