//! The table of migration findings: the severity, description and remedy of each.

use serde::Serialize;

/// The severity of a finding, the most severe first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum FindingLevel {
    /// The migration would lose data, never finish, or lock clients out.
    Blocker,
    /// The item is not migrated automatically, so someone must act or decide before the cutover.
    Task,
    /// No action is needed.
    Note,
}

/// One kind of finding.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
pub struct FindingRule {
    pub level: FindingLevel,
    /// The identifier for use in scripts.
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
    DENIED Blocker "denied" "The user lacks permissions that the mirror needs on the source's topics, groups or \
        cluster",
        "Grant the user the Describe and DescribeConfigs permissions on the topics, groups and cluster, and the Read \
         permission on the topics. To skip a topic instead, use --exclude.";
    UNREADABLE Blocker "unreadable" "Some of the data to migrate is unavailable on the source",
        "Bring the brokers and partitions back online and run the check again, or skip the topics with --exclude.";
    HANGING Blocker "hanging-transaction"
        "Hanging transactions block read_committed consumers, and the cutover would wait for them forever",
        "Abort each transaction on the source: kafka-transactions.sh abort --topic TOPIC --partition N --start-offset \
         OFFSET.";
    SECURITY_PLUGIN Blocker "security-plugin"
        "Authentication or authorization uses Java plugins, which Ottla cannot run",
        "Authenticate with PLAIN, SCRAM, OAUTHBEARER, Kerberos or client certificates instead. Use ACLs for \
         authorization, and ssl.principal.mapping.rules to map certificates to principals.";
    CLASH Blocker "topic-clash" "The target already has topics with these names, and they are not copies of the \
        source's topics",
        "Delete these topics on the target, or skip them with --exclude.";
    NO_AUTHORIZER Blocker "no-authorizer"
        "The source has ACLs, but the target has no authorizer and would allow all requests",
        "Start the target with authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer.";
    EXPIRING Blocker "unread-records-expire"
        "Retention would delete unconsumed records after the migration. Kafka keeps expired records until their whole \
        segment expires, but Ottla deletes them sooner, in steps of 1 MiB",
        "Apply the listed retention setting to each topic on the source, or let the consumer groups catch up. If a \
         group is unused, delete the group.";
    LOST_ENCRYPTION Blocker "lost-encryption"
        "The source encrypts these topics, but the target has no root encryption key",
        "Set ottla.encryption.root.key on the target. To store these topics in plaintext instead, add ottla.encrypt to \
        the mirror's topic.properties.exclude, so that this topic setting is not copied.";

    HOSTED_PERMISSIONS Task "hosted-permissions" "These permissions are not Kafka ACLs and are not migrated",
        "Create users and ACLs for your applications on the target (`ottla users`, `ottla acls`). If you rely on the \
         hosted service's disk encryption, also set ottla.encrypt on the target.";
    UNCHECKED Task "unchecked" "Some items could not be checked",
        "Run the check again as a user that is authorized to read these items, or check them manually.";
    OLD_SOURCE Task "old-source" "The source is older than Kafka 2.8, or is not Kafka",
        "Test the mirror with one topic and verify the result with `ottla migrate compare`.";
    USERS Task "scram-users" "SCRAM users are not migrated, because no API exposes their credentials",
        "Recreate each user on the target with `ottla users`. If you migrate with `ottla import` instead, the \
         credentials are read from Kafka's disks.";
    MISSING_USERS Task "missing-users" "These SCRAM users exist on the source but cannot authenticate on the target",
        "Create each user on the target with the same password and mechanism (`ottla users`).";
    TOKENS Task "delegation-tokens" "Delegation tokens are not migrated",
        "Set delegation.token.secret.key on the target and have the owners create new tokens there.";
    SUPER_USERS Task "super-users" "Super users are defined by a broker setting, not by ACLs, and are not migrated",
        "Copy super.users from the source's server.properties to the target's.";
    KERBEROS Task "kerberos" "Some clients may authenticate with Kerberos, and keytabs are not migrated",
        "Give each new broker a principal for its host name, and a keytab with AES keys. RC4 is not supported.";
    PLUGIN Task "plugin" "The brokers use Java plugins, which Ottla cannot run",
        "Omit the plugin settings on the target. Replace create.topic.policy.class.name and \
         alter.config.policy.class.name with topic policies (`ottla policies`). Check whether ACLs, quotas or the \
         /metrics endpoint can replace the other plugins.";
    TIERED Task "tiered-storage"
        "The source uses Kafka's tiered storage, whose format Ottla cannot read",
        "The mirror copies the source's tiered data to the target's local disks. Allow extra space and time, because \
        the estimates omit this data. After the cutover, you can move the data to Ottla's tiered storage by setting \
        ottla.tier.url and remote.storage.enable.";
    BROKER_SETTINGS Task "broker-settings" "Broker settings are not migrated, and the target's values may differ",
        "Add the settings that you want to keep to the target's server.properties.";
    REFUSED_VALUE Task "refused-value" "Ottla does not accept the values of these settings and would use its defaults \
                                        instead",
        "On the source, change these settings to values that Ottla accepts (see `ottla docs configuration`).";
    SHARE_GROUPS Task "share-groups"
        "Share consumers may receive records that they have already acknowledged. Only each share group's start \
        offsets are migrated, not the acknowledgements of later records",
        "Stop the producers and let the groups acknowledge all records before the cutover. A source older than Kafka \
         4.2 does not report share group lag, so records may still be redelivered.";
    LONG_TRANSACTION Task "open-transaction"
        "Some transactions are still open, and the source cannot report whether they are hanging",
        "Run the check again later. A transaction is hanging if it is still open at the same offset after \
         transaction.max.timeout.ms.";
    OLD_CLIENTS Task "old-clients"
        "Some consumers appear to use sarama, judging by their client ID. Older sarama releases use API versions that \
         Kafka 4 and Ottla have dropped",
        "Set ottla.old.request.versions.enable=true on the target. Old releases of the Go client sarama need this \
        setting. For example, sarama 1.38 cannot commit offsets without it, even if you change Config.Version.";

    OLD_VERSIONS Note "old-request-versions"
        "Old clients may fail after the migration: the source accepts old API versions that Kafka 4 and Ottla reject. \
        This check cannot detect such clients",
        "Old clients are in use if the source's JMX metric DeprecatedRequestsPerSec is above zero. Before Kafka 3.7, \
        check the versions in RequestsPerSec instead. To accept old versions of APIs other than Produce and Fetch, set \
        ottla.old.request.versions.enable on the target.";
    OLD_FORMATS Note "old-formats"
        "Some records use message format v0 or v1 (only the first batch of each partition was checked)",
        "The mirror converts these records to message format v2 and preserves their offsets. Clients older than Kafka \
         0.11 cannot read v2.";
    LEFT_OUT Note "settings-left-out" "The mirror does not copy these topic settings",
        "After the cutover, apply the settings that you need with `ottla configs`. `ottla docs configuration` lists \
         the supported settings.";
    INHERITED Note "inherited-settings"
        "Some topics rely on source broker defaults that differ from Ottla's defaults",
        "Mirrored topics keep the source's values as topic-level overrides. If new topics need the same values, change \
        the target's broker defaults.";
    NO_EFFECT Note "no-effect" "These settings have no effect in Ottla",
        "Run `ottla docs configuration` to see why Ottla ignores each of these settings.";
    FUTURE_TIMESTAMPS Note "future-timestamps"
        "Like Kafka 4, Ottla rejects new records with timestamps more than one hour in the future",
        "If your producers use timestamps that far in the future, increase log.message.timestamp.after.max.ms on the \
         target.";
    EXCLUDED Note "excluded-topics" "These topics are excluded and will not be migrated",
        "To migrate these topics, change the --exclude patterns so that they no longer match. Use the same patterns in \
         the mirror's topics.exclude setting.";
    EXPIRING_READ Note "records-expire"
        "After the migration, retention will delete some old records. No consumer group is waiting to read them. The \
        record counts below are approximate",
        "To keep these records, apply the listed retention setting to each topic on the source.";
    FENCES Note "fences" "These ACLs block all users from writing",
        "The mirror does not copy ACLs that appear to be meant to stop producers for the cutover. An ACL in this list \
        is copied only if it names specific topics and existed before the mirror was created.";
    MIRRORED Note "already-there"
        "These topics were already mirrored or imported: they exist on the target with the same topic IDs",
        "Run `ottla migrate compare` to verify that these topics were copied completely.";
    FEWER_REPLICAS Task "fewer-replicas"
        "Some topics have more replicas than the target has brokers, so their replication factor will be reduced",
        "Add brokers first, or increase the replication factor later with `ottla balance --replication-factor`.";
}
