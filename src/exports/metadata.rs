//! The frozen list of the paths below `ottla::metadata`.

pub use ottla_metadata::{
    Acls, ActiveController, AlterPartition, AlterPartitionResult as Altered, Alteration, AlteredPartition,
    BalancePolicy, Broker, BrokerChange, BrokerProfile, BrokerUsage, Brokers, CONNECTION_CREATION_RATE,
    CONSUMER_BYTE_RATE, CONTROLLER_MUTATION_RATE, CORDONED_DIRS, ClientQuotas, ClusterImage, ControllerRules as Rules,
    ControllerSettings, ControllerUnreachable as Unreached, CreatedTopic, CutoverPoint as PartitionStop,
    DelegationToken, DelegationTokens, DeletedAcls, DirectoryAssignment, Election, Endpoint, FeatureRanges,
    FeatureUpdate, Features, Heartbeat, HeartbeatConnection, HeartbeatReply as HeartbeatAnswer, History, ImageIndex,
    Job as Order, JobChange as OrderChange, JobKind as OrderKind, JobReport as OrderReport, JobState as OrderState,
    JobWork as OrderWork, Jobs as Orders, LogChange, MIRROR_EPOCH_LEAD, Member, MemberEndpoint, MemoryStore, MetaStore,
    Metadata, MetadataOptions, MetadataRecord, MirrorChange, MirrorDefinition, MirrorFailure, MirrorOutcome,
    MirrorRemedy as MirrorCure, MirroredTopic, MutationQuota, NewJob as NewOrder, NewPartitionsSpec as Growth,
    NewTopic, PRODUCER_BYTE_RATE, PartitionChange, PartitionElectionResult as Elected, PartitionRegistration,
    ProducerIdSpace, QuorumMetrics as QuorumFigures, QuorumReplica, QuorumRequest as QuorumInquiry, QuorumSettings,
    QuorumState, QuorumTimeouts as Timing, QuotaAlteration, QuotaEntity, QuotaFilter, QuotaMap, QuotaMatch, QuotaName,
    QuotaValue, REQUEST_PERCENTAGE, RaftStatus as RaftStanding, Reassignment, Recovery, Registration, ReplayError,
    ResourceKind, RunRewrite, SNAPSHOT_LOG_BYTES, ScramAlterations, ScramCredentials, ScramUpsertion,
    SettingAlteration, SettingChange, SettingMap, Settings, SettingsCheck, SourceTopic, StartError, StoreWrite,
    StoredEntry, StoredMetadata, StoredPayload, SurvivingReplica as SurvivingCopy, TierChange, TokenChange,
    TokenLifetimes, Topic, TopicChanges, TopicDefaults, Topics, UpgradeType, Upload, VoterChange, VoterId, WHOLE_TOPIC,
    awaited_by, balancer_moves as own_moves, duplicate_quota_entity, incarnation_for_lock as incarnation_under,
    is_balancer_move as is_own_move, is_under_way, lock_of, mirrored_copies, protocol_name, read_bootstrap,
    removed_incarnation, write_bootstrap, write_initial_voters as write_first_voters, write_joining, write_only_voter,
};
pub use ottla_storage::meta_store::RocksMetaStore;

pub mod directory {
    pub use ottla_metadata::directory::{LOST, MIGRATING, UNASSIGNED, is_reserved};
}

pub mod quota_part {
    pub use ottla_metadata::quota_part::{CLIENT_ID, IP, USER};
}

pub mod tier {
    pub use ottla_metadata::tier::{
        Pack, PackId, PackState, RUN_BYTES, RemoteId, RemoteKind, RemoteLog, Run, TierKey, TierManifest, TierOwner,
        TierRecord, topic_bit,
    };
}
