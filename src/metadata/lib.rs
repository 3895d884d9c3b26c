//! Cluster metadata: the controller, which makes every change to it, and the Raft quorum that replicates it.
//!
//! A *record* is one change in the metadata log. The *image* is the result of replaying all records (`ottla_image`).
//! The controller decides all pending requests together as a *round*, which becomes one Raft log entry.
//!
//! Main modules:
//! * `controller`: the rules for each kind of change, and the controller's background tasks.
//! * `quorum`: Raft, the only module that uses openraft.
//! * `gate`: feature levels and broker capabilities.
//! * `policies`: the topic policies that are in effect.
//! * `remote`: a broker's requests to the active controller.
//! * `node`: combines these parts for one node.
//!
//! Invariants:
//! * A round is applied only if it was decided from the current image.
//! * The controller writes no record that a registered broker or a voter does not support.
//! * A single node is a quorum with one voter, and uses the same code as a cluster.
//!
//! Main test suites: `cluster`, `chaos`, `restarts`, `operations`, `runbooks`, `balancing`, `feature-gate`, `policies`.
//! `compat-tests/run.py --list --for src/metadata` lists all of them.

mod admin_requests;
mod adopted_access;
mod archived_erasures;
#[cfg(test)]
mod cluster_tests;
mod controller;
mod controller_connections;
pub mod delay_topics;
pub mod gate;
#[path = "../legacy/metadata.rs"]
mod legacy;
pub mod local_gate;
mod mirror_notes;
mod node;
mod policies;
mod private_requests;
mod quorum;
mod recovered_names;
mod recovery;
mod remote;
mod requests;
pub mod resigning;
pub mod state_table;
#[cfg(test)]
mod tests;
pub mod tier_retention;
mod voters;

pub use admin_requests::{ControllerUnreachable, QuorumRequest};
pub use adopted_access::adopted_access;
pub use archived_erasures::{erasure_in_record, erasure_of};
pub use controller::acls::DeletedAcls;
pub use controller::balancing::requests::BalancePolicy;
pub use controller::balancing::usage::BrokerUsage;
pub use controller::client_quotas::{QuotaAlteration, duplicate as duplicate_quota_entity};
pub use controller::credentials::{ScramAlterations, ScramUpsertion};
pub use controller::directories::DirectoryAssignment;
pub use controller::elections::PartitionElectionResult;
pub use controller::features::{FeatureUpdate, UpgradeType};
pub use controller::heartbeats::HeartbeatReply;
pub use controller::isr::{AlterPartition, AlterPartitionResult, AlteredPartition};
pub use controller::job_archive::archived_up_to;
pub use controller::jobs::{NewJob, awaited_by, has_bucket};
pub use controller::manifest::{IndexCommit, ManifestChange, SpanChange};
pub use controller::mirror_edits::{MirrorEdit, credentials_of};
pub use controller::mirrors::{MIRROR_EPOCH_LEAD, MirrorChange, MirrorOutcome, SourceTopic, mirror_factor_max};
pub use controller::partition_change::Election;
pub use controller::partitions::{MutationQuota, NewPartitionsSpec};
pub use controller::reassignments::{Reassignment, is_under_way};
pub use controller::registrations::{Registration, incarnation_for_lock, lock_of};
pub use controller::rules::{
    ControllerRules, ControllerSettings, FeatureRanges, SettingsCheck, TokenLifetimes, TopicDefaults,
};
pub use controller::sessions::{Heartbeat, HeartbeatConnection};
pub use controller::settings::{Alteration, CORDONED_DIRS, SettingAlteration, SettingChange};
pub use controller::tier::{LogChange, RunRewrite, TierChange, Upload};
pub use controller::tokens::TokenChange;
pub use controller::topics::{CreatedTopic, NewTopic};
pub use mirror_notes::{
    CutoverPoint, Failback, MirrorDefinition, MirrorFailure, MirrorRemedy, MirroredTopic, ProducerIdSpace, WHOLE_TOPIC,
    mirrored_copies, mirrors_without_secrets,
};
pub use node::{BrokerProfile, Metadata, MetadataOptions, SNAPSHOT_LOG_BYTES};
pub use node::{active_policies, configure_policies};
pub use ottla_admin::jobs::JobWork;
pub use ottla_base::meta_store::{MemoryStore, MetaStore, StoreWrite};
pub use ottla_image::acls::Acls;
pub use ottla_image::acls::{memory_of_acls, memory_of_new_acl};
pub use ottla_image::balancing::{balancer_moves, is_balancer_move, removed_incarnation};
pub use ottla_image::brokers::{Broker, BrokerChange, Brokers, Endpoint, maintenance_broker};
pub use ottla_image::client_quotas::{
    CONNECTION_CREATION_RATE, CONSUMER_BYTE_RATE, CONTROLLER_MUTATION_RATE, ClientQuotas, PRODUCER_BYTE_RATE,
    QuotaEntity, QuotaFilter, QuotaMap, QuotaMatch, QuotaName, QuotaValue, REQUEST_PERCENTAGE, part as quota_part,
};
pub use ottla_image::credentials::ScramCredentials;
pub use ottla_image::features::Features;
pub use ottla_image::history::{History, recovered_ms};
pub use ottla_image::jobs::{Job, JobChange, JobKind, JobReport, JobState, Jobs};
pub use ottla_image::partitions::{PartitionChange, PartitionRegistration, directory, replication_factor};
pub use ottla_image::record::MetadataRecord;
pub use ottla_image::restored_producers::{is_restored_producer, with_restored_producers};
pub use ottla_image::settings::{ResourceKind, SettingMap, Settings, all_settings, memory_of_group, memory_of_groups};
pub use ottla_image::tokens::{DelegationToken, DelegationTokens};
pub use ottla_image::topics::{DELETED_MAX, deleted_names, previous_ids};
pub use ottla_image::topics::{Topic, TopicChanges, Topics};
pub use ottla_image::{ActiveController, ClusterImage, ImageIndex, ReplayError};
pub use ottla_image::{ClusterRecord, extended_records, fields, jobs, replay_records};
pub use policies::ActivePolicies;
pub use private_requests::{archive_jobs, change_manifest, edit_mirror};
pub use quorum::describe::{QuorumReplica, QuorumState};
pub use quorum::figures::QuorumMetrics;
pub use quorum::rewrite::{write_joining, write_only_voter};
pub use quorum::settings::{QuorumSettings, QuorumTimeouts, StartError};
pub use quorum::standing::RaftStatus;
pub use quorum::stored::{
    StoredEntry, StoredMetadata, StoredPayload, read_bootstrap, write_bootstrap, write_initial_voters,
};
pub use quorum::types::{Member, MemberEndpoint, VoterChange, VoterId};
pub use recovered_names::{is_recovered_name, recovered_name};
pub use recovery::{EPOCH_STRIDE, Recovery, SurvivingReplica, mixes_backups, recover_only_voter};
pub use remote::protocol_name;

/// The tiered storage manifest and the controller notes related to it.
pub mod tier {
    pub use ottla_image::tier::*;
    pub use ottla_image::tier_notes::{TierNote, TierOwnershipState};
}
