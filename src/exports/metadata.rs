//! The frozen list of the paths below `ottla::metadata`.

pub use ottla_metadata::{
    Acls, ActiveController, AlterPartition, Alteration, Altered, AlteredPartition, BalancePolicy, Broker, BrokerChange,
    BrokerProfile, BrokerUsage, Brokers, CONNECTION_CREATION_RATE, CONSUMER_BYTE_RATE, CONTROLLER_MUTATION_RATE,
    CORDONED_DIRS, ClientQuotas, ClusterImage, ControllerSettings, CreatedTopic, DelegationToken, DelegationTokens,
    DeletedAcls, DirectoryAssignment, Elected, Election, Endpoint, FeatureRanges, FeatureUpdate, Features, Growth,
    Heartbeat, HeartbeatConnection, HeartbeatReply as HeartbeatAnswer, History, ImageIndex, Job as Order,
    JobChange as OrderChange, JobKind as OrderKind, JobReport as OrderReport, JobState as OrderState,
    JobWork as OrderWork, Jobs as Orders, LogChange, MIRROR_EPOCH_LEAD, Member, MemberEndpoint, MemoryStore, MetaStore,
    Metadata, MetadataOptions, MetadataRecord, MirrorChange, MirrorCure, MirrorDefinition, MirrorFailure,
    MirrorOutcome, MirroredTopic, MutationQuota, NewJob as NewOrder, NewTopic, PRODUCER_BYTE_RATE, PartitionChange,
    PartitionRegistration, PartitionStop, ProducerIdSpace, QuorumFigures, QuorumReplica,
    QuorumRequest as QuorumInquiry, QuorumSettings, QuorumState, QuotaAlteration, QuotaEntity, QuotaFilter, QuotaMap,
    QuotaMatch, QuotaName, QuotaValue, REQUEST_PERCENTAGE, RaftStanding, Reassignment, Recovery, Registration,
    ReplayError, ResourceKind, Rules, RunRewrite, SNAPSHOT_LOG_BYTES, ScramAlterations, ScramCredentials,
    ScramUpsertion, SettingAlteration, SettingChange, SettingMap, Settings, SettingsCheck, SourceTopic, StartError,
    StoreWrite, StoredEntry, StoredMetadata, StoredPayload, SurvivingCopy, TierChange, Timing, TokenChange,
    TokenLifetimes, Topic, TopicChanges, TopicDefaults, Topics, Unreached, UpgradeType, Upload, VoterChange, VoterId,
    WHOLE_TOPIC, awaited_by, duplicate_quota_entity, incarnation_under, is_own_move, is_under_way, lock_of,
    mirrored_copies, own_moves, protocol_name, read_bootstrap, removed_incarnation, write_bootstrap,
    write_first_voters, write_joining, write_only_voter,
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
