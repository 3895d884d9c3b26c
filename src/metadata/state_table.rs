//! Every kind of state that a cluster holds, and what each way of recovering or moving a cluster does with it. Pure.
//!
//! Invariants: a new metadata record does not compile until [`StateKind::of_record`] gives it a row, and a row does not
//! compile without a cell for every [`RecoveryPath`]. Recoveries take their rules from the table, commands report their
//! losses from it, and the manual prints it.

use crate::tier_retention::RetentionLimit;
use ottla_config::topic_policies::TOPIC_POLICIES;
use ottla_image::tier_notes::RECOVERED_ACCESS;
use ottla_image::{ClusterRecord, MetadataRecord, ResourceKind};
use ottla_security::roles::{RoleMembership, role_of};

use StateOutcome::{Absent, Advanced, Carried, Lost, Partial};

/// A way to roll a cluster back to an earlier state, or to migrate it to another cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RecoveryPath {
    Restore,
    Recover,
    RestoreCluster,
    /// After a restore or recovery, a cluster takes from its bucket what has changed since.
    Adoption,
    Cutover,
    Failback,
    Import,
    Export,
}

/// What a [`RecoveryPath`] does with one kind of state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StateOutcome {
    Carried,
    /// Carried over, except for the part that is named.
    Partial(&'static str),
    /// A counter continues above every value that was used.
    Advanced,
    Lost,
    /// The source has no such state, or each cluster has its own.
    Absent,
}

macro_rules! state_kinds {
    ($($kind:ident $name:literal $fates:expr;)*) => {
        /// A row of the table.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum StateKind {
            $($kind,)*
        }

        const ROWS: &[(StateKind, &str, [StateOutcome; RecoveryPath::ALL.len()])] =
            &[$((StateKind::$kind, $name, $fates),)*];
    };
}

const UNTIERED_TOPICS: StateOutcome = Partial("untiered topics");
const UNTIERED_RECORDS: StateOutcome = Partial("records of untiered topics");
const LOCAL_RECORDS: StateOutcome = Partial("records of topics that are neither tiered nor compacted");

// The columns are restore, recover, restore-cluster, adoption, cutover, failback, import and export.
state_kinds! {
    Cluster "cluster ID and feature levels" [Carried, Carried, Carried, Absent, Absent, Absent, Carried, Carried];
    Topics "topics and their settings" [Carried, Carried, Carried, UNTIERED_TOPICS, Carried, Carried, Carried, Carried];
    Records "records" [Carried, Carried, LOCAL_RECORDS, UNTIERED_RECORDS, Carried, Carried, Carried, Carried];
    TieredRetention "default retention of tiered topics"
        [Carried, Carried, Carried, Carried, Carried, Carried, Absent, Absent];
    BrokerSettings "dynamic broker settings" [Carried, Carried, Carried, Lost, Lost, Lost, Carried, Carried];
    TopicPolicies "topic policies" [Carried, Carried, Carried, Lost, Lost, Lost, Absent, Lost];
    GroupSettings "group settings" [Carried, Carried, Carried, Lost, Carried, Carried, Carried, Carried];
    Users "SCRAM users" [Carried, Carried, Carried, Carried, Carried, Carried, Carried, Carried];
    Acls "ACLs" [Carried, Carried, Carried, Carried, Carried, Carried, Carried, Carried];
    Roles "roles" [Carried, Carried, Carried, Carried, Carried, Carried, Absent, Lost];
    DelegationTokens "delegation tokens" [Carried, Carried, Carried, Carried, Lost, Lost, Carried, Carried];
    Quotas "quotas" [Carried, Carried, Carried, Lost, Carried, Carried, Carried, Carried];
    Schemas "schemas" [Carried, Carried, Carried, Carried, Carried, Carried, Carried, Carried];
    SchemaIds "schema IDs" [Advanced, Advanced, Advanced, Advanced, Advanced, Advanced, Advanced, Advanced];
    ProducerIds "producer IDs" [Advanced, Advanced, Advanced, Advanced, Advanced, Advanced, Advanced, Advanced];
    TransactionalIds "transactional IDs" [Carried, Carried, Lost, Lost, Lost, Lost, Carried, Carried];
    Erasures "erasure jobs" [Carried, Carried, Carried, Carried, Carried, Carried, Absent, Lost];
    JobIds "job IDs" [Advanced, Advanced, Advanced, Advanced, Absent, Absent, Absent, Absent];
    EncryptionKeys "encryption keys" [Lost, Carried, Carried, Carried, Absent, Absent, Absent, Lost];
    GroupOffsets "consumer group offsets" [Carried, Carried, Carried, Lost, Carried, Carried, Carried, Carried];
    ShareProgress "share group progress" [Carried, Carried, Carried, Lost, Carried, Carried, Carried, Carried];
    DelayedDeliveries "pending delayed deliveries" [Carried, Carried, Lost, Lost, Carried, Carried, Absent, Lost];
    Mirrors "mirror definitions" [Carried, Carried, Carried, Lost, Absent, Absent, Absent, Lost];
}

impl RecoveryPath {
    pub const ALL: [RecoveryPath; 8] = [
        RecoveryPath::Restore,
        RecoveryPath::Recover,
        RecoveryPath::RestoreCluster,
        RecoveryPath::Adoption,
        RecoveryPath::Cutover,
        RecoveryPath::Failback,
        RecoveryPath::Import,
        RecoveryPath::Export,
    ];

    pub fn name(self) -> &'static str {
        ["restore", "recover", "restore-cluster", "adoption", "cutover", "failback", "import", "export"][self as usize]
    }

    /// The kinds of state that have this fate.
    pub fn kinds(self, fate: StateOutcome) -> impl Iterator<Item = StateKind> {
        ROWS.iter().map(|(kind, ..)| *kind).filter(move |kind| kind.fate(self) == fate)
    }

    /// Returns the message with which a command reports the state that it loses; `None` if it loses nothing.
    pub fn losses(self) -> Option<String> {
        let lost = ROWS.iter().filter_map(|(kind, name, _)| match kind.fate(self) {
            Lost => Some(*name),
            Partial(part) => Some(part),
            Carried | Advanced | Absent => None,
        });
        let lost: Vec<&str> = lost.collect();
        (!lost.is_empty()).then(|| format!("Not carried over: {}.", lost.join(", ")))
    }
}

impl StateKind {
    pub fn fate(self, path: RecoveryPath) -> StateOutcome {
        ROWS[self as usize].2[path as usize]
    }

    /// True if `path` carries over at least a part of this state.
    pub fn is_preserved(self, path: RecoveryPath) -> bool {
        matches!(self.fate(path), Carried | Partial(_))
    }

    /// The state that a record changes.
    pub fn of_record(record: &MetadataRecord) -> StateKind {
        match record {
            MetadataRecord::ControllerClaim { .. }
            | MetadataRecord::NoOp
            | MetadataRecord::ClusterId { .. }
            | MetadataRecord::FeatureLevel { .. }
            | MetadataRecord::RegisterBroker(_)
            | MetadataRecord::UnregisterBroker { .. }
            | MetadataRecord::BrokerChange(_) => StateKind::Cluster,
            MetadataRecord::Topic { .. }
            | MetadataRecord::RemoveTopic { .. }
            | MetadataRecord::Partition { .. }
            | MetadataRecord::PartitionChange { .. }
            | MetadataRecord::ClearElr { .. } => StateKind::Topics,
            MetadataRecord::Config { kind, name, key, .. } => StateKind::of_setting(*kind, name, key),
            MetadataRecord::ProducerIds { .. } => StateKind::ProducerIds,
            MetadataRecord::ClientQuota { .. } => StateKind::Quotas,
            MetadataRecord::AccessControl { acl, .. } => {
                let is_mark = RoleMembership::of_mark(&acl.pattern, &acl.rule).is_some();
                let is_membership = is_mark || RoleMembership::of_acl(&acl.pattern, &acl.rule).is_some();
                if is_membership || role_of(&acl.rule.principal).is_some() { StateKind::Roles } else { StateKind::Acls }
            }
            MetadataRecord::ScramCredential { .. } => StateKind::Users,
            MetadataRecord::DelegationToken { .. } => StateKind::DelegationTokens,
            MetadataRecord::Tier(_) => StateKind::Records,
            MetadataRecord::Order(_) => StateKind::Erasures,
        }
    }

    /// As [`StateKind::of_record`], for all kinds of records.
    pub fn of_cluster_record(record: &ClusterRecord) -> StateKind {
        match record {
            ClusterRecord::Base(record) => StateKind::of_record(record),
            ClusterRecord::TierIndex(_) => StateKind::Records,
            ClusterRecord::JobArchived { .. } => StateKind::Erasures,
            ClusterRecord::EpochJump { .. } => StateKind::Topics,
        }
    }

    /// Classifies a setting. Internal state is stored as settings of broker resources with non-numeric names.
    fn of_setting(kind: ResourceKind, name: &str, key: &str) -> StateKind {
        match kind {
            ResourceKind::Topic => StateKind::Topics,
            ResourceKind::Group => StateKind::GroupSettings,
            ResourceKind::Broker if name.starts_with("mirror.") => StateKind::Mirrors,
            ResourceKind::Broker if key == TOPIC_POLICIES => StateKind::TopicPolicies,
            ResourceKind::Broker if RetentionLimit::ALL.iter().any(|limit| limit.broker_key() == key) => {
                StateKind::TieredRetention
            }
            ResourceKind::Broker if key == RECOVERED_ACCESS => StateKind::Acls,
            ResourceKind::Broker if name == "quorum" || name == "tier" => StateKind::Cluster,
            ResourceKind::Broker | ResourceKind::ClientMetrics => StateKind::BrokerSettings,
        }
    }
}

/// The table as the manual prints it.
pub fn state_table_markdown() -> String {
    let heads = RecoveryPath::ALL.map(RecoveryPath::name).join(" | ");
    let mut table = format!("| State | {heads} |\n{}|\n", "|---".repeat(RecoveryPath::ALL.len() + 1));
    for (_, name, fates) in ROWS {
        let cells = fates.map(|fate| match fate {
            Carried => "yes".to_owned(),
            Partial(part) => format!("except {part}"),
            Advanced => "advanced".to_owned(),
            Lost => "**no**".to_owned(),
            Absent => "–".to_owned(),
        });
        table += &format!("| {name} | {} |\n", cells.join(" | "));
    }
    table
}
