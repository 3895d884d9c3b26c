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
    DENIED Blocker "denied" "The login may not read all that the mirror needs",
        "Allow it Describe, Read and DescribeConfigs on the topics, and Describe and DescribeConfigs on the groups \
         and on the cluster. Or leave the topics out with --exclude.";
    UNREADABLE Blocker "unreadable" "The source cannot serve all that is to move",
        "Bring its brokers and partitions back, and check again. Or leave the topics out with --exclude.";
    HANGING Blocker "hanging-transaction"
        "Transactions hang: they hold read_committed consumers back, and the stop would wait for them for ever",
        "Abort each at the source: kafka-transactions.sh abort --topic TOPIC --partition N --start-offset OFFSET.";
    SECURITY_PLUGIN Blocker "security-plugin"
        "Java classes decide who may log in or do what, and Ottla cannot run them",
        "Use what is built in: ACLs, ssl.principal.mapping.rules, and PLAIN, SCRAM, OAUTHBEARER or certificates.";
    ONLY_KERBEROS Blocker "only-kerberos" "Kerberos is the only SASL mechanism, and Ottla has no Kerberos",
        "Enable SCRAM or OAUTHBEARER at the source, and change the clients to it first.";
    CLASH Blocker "topic-clash" "The target has other topics of the same names",
        "Delete them at the target, or leave them out with --exclude.";
    NO_AUTHORIZER Blocker "no-authorizer" "The source has ACLs, and the target would allow everything",
        "Start the target with authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer.";
    EXPIRING Blocker "unread-records-expire"
        "Retention would delete unread records after the move: Kafka deletes whole segments, Ottla 1 MiB at a time",
        "Give each topic the named setting at the source, or let its groups catch up, or delete unused groups.";
    LOST_ENCRYPTION Blocker "lost-encryption" "The source encrypts these topics, and the target has no root key",
        "Set ottla.encryption.root.key at the target. For plaintext copies, add ottla.encrypt to the mirror's \
         topic.properties.exclude.";

    HOSTED_RIGHTS Task "hosted-permissions" "These permissions are not Kafka ACLs, so they do not move",
        "Create users and ACLs for the applications at the target (`ottla users`, `ottla acls`). A hosted service also \
         encrypts its disks; at the target that needs ottla.encrypt.";
    UNCHECKED Task "unchecked" "Not everything could be checked",
        "Check again with a login that may read it, or look it up by hand.";
    OLD_SOURCE Task "old-source" "The source is older than Kafka 2.8, or is not Kafka",
        "Try the mirror with one topic, and prove it with `ottla migrate compare`.";
    USERS Task "scram-users" "SCRAM users do not move, because no API tells their keys",
        "Create each at the target with its password (`ottla users`). `ottla import` takes them from Kafka's disks.";
    MISSING_USERS Task "missing-users" "SCRAM users of the source cannot log in at the target",
        "Create each there with its password and mechanism (`ottla users`).";
    TOKENS Task "delegation-tokens" "Delegation tokens do not move",
        "Set delegation.token.secret.key at the target, and let their owners create new tokens there.";
    SUPER_USERS Task "super-users" "Super users are a setting of the brokers, and no ACLs",
        "Copy super.users from the source's server.properties to the target's.";
    KERBEROS Task "kerberos" "Clients may log in with Kerberos, which Ottla does not have",
        "Change those clients to one of the other mechanisms first.";
    PLUGIN Task "plugin" "The brokers run Java classes, which Ottla cannot run",
        "Leave these settings out at the target. ACLs, quotas and /metrics may replace what the classes do.";
    TIERED Task "tiered-storage" "Tiered storage is on, and Ottla has a tier of its own: it does not read Kafka's",
        "The mirror copies the remote tier through the brokers: add it to the size and the time, which count only \
         their disks. Ottla's disks must hold all of it: a copy is uploaded only after its mirror has stopped, with \
         ottla.tier.url and remote.storage.enable.";
    BROKER_SETTINGS Task "broker-settings" "Settings of brokers do not move, and the target may have other values",
        "Put those that you want to keep into the target's server.properties.";
    REFUSED_VALUE Task "refused-value" "Ottla refuses these values, so its own defaults would hold",
        "Change them at the source to values that `ottla docs configuration` allows.";
    SHARE_GROUPS Task "share-groups"
        "Of a share group with lag only the start offsets move: records completed after them are delivered again",
        "Stop the producers, and let the groups acknowledge all records before the stop. Before Kafka 4.2, a source \
         reports no lag, and that does not help.";
    LONG_TRANSACTION Task "open-transaction" "Transactions stay open, and the source does not tell whether they hang",
        "Check again later. One that is still open at the same offset after transaction.max.timeout.ms hangs.";
    OLD_CLIENTS Task "old-clients"
        "Members of groups have the client id of sarama, whose older releases ask for request versions that Kafka 4 \
         and Ottla have dropped",
        "Set ottla.old.request.versions.enable=true at the target. Without it, sarama 1.38 never commits an offset, \
         whatever its Config.Version.";

    OLD_VERSIONS Note "old-request-versions"
        "The source serves request versions that Kafka 4 and Ottla have dropped; no API tells whether clients use them",
        "From Kafka 3.7 on, see the JMX metric DeprecatedRequestsPerSec; before, RequestsPerSec by version. \
         ottla.old.request.versions.enable serves most of them.";
    OLD_FORMATS Note "old-formats" "Records have the formats v0 or v1; only the first of each partition was looked at",
        "The mirror converts them to v2 at the same offsets. Clients older than Kafka 0.11 cannot read that.";
    LEFT_OUT Note "settings-left-out" "The mirror leaves these settings of topics out",
        "If Ottla has one that you need (`ottla docs configuration`), set it after the stop with `ottla configs`.";
    INHERITED Note "inherited-settings" "Topics have values from the source's brokers that are not Ottla's defaults",
        "The mirror sets them on each topic where the target's default differs. For topics that are created after the \
         stop, set the target's defaults.";
    NO_EFFECT Note "no-effect" "These settings have no effect in Ottla",
        "`ottla docs configuration` says why, for each that Ottla knows.";
    FUTURE_TIMESTAMPS Note "future-timestamps"
        "Like Kafka 4, Ottla refuses a new record whose timestamp is more than an hour ahead of its clock",
        "If producers send such records, raise log.message.timestamp.after.max.ms at the target.";
    EXCLUDED Note "excluded-topics" "These topics are excluded, and stay behind",
        "To move them, give another --exclude here, and the same patterns as topics.exclude in the mirror's settings.";
    EXPIRING_READ Note "records-expire"
        "Retention will delete about so many records after the move. No group has yet to read them",
        "To keep them, give each topic the named setting at the source.";
    FENCES Note "fences" "These ACLs deny Write to all users",
        "The mirror copies one that is older than itself, unless it is for all topics. Any other is a fence.";
    MIRRORED Note "already-there" "The target has these topics with the source's ids: they were mirrored or imported",
        "`ottla migrate compare` tells whether they are complete.";
    FEWER_REPLICAS Task "fewer-replicas" "Topics have more replicas than the target has brokers, and get fewer",
        "Add brokers first, or raise the factor later with `ottla balance --replication-factor`.";
}
