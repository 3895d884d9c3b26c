//! The frozen list of the paths below `ottla::client`.

pub use ottla_client::{
    AcknowledgedBatch, Address, Backoff, BrokerAddress, BrokerDescription, ClientError, ClusterDescription,
    CommittedOffset, ConfigChange, ConfigDescription, ConfigResource, ConfigSource, ConfigValue, Connector,
    ConsumedRecord, ConsumerReading, CoordinatedTransaction, CoordinatorType, Destination, EARLIEST, EncodedRequest,
    FetchedBatches, FetchedRun, GroupConsumer, GroupConsumerSettings, GroupFamily, GroupListing, GroupMembership,
    GroupPosition, IdempotentProducer, KafkaClient, KeptOffset, LATEST, ListChange, MemberDescription,
    NetworkTransport, NewPartitions, PartitionCodes, PartitionDescription, PartitionName, PartitionProducer,
    PeerFailed, ProducerNumbering, QuorumDescription, QuotaKind, QuotaOwner, QuotaRates, ReadRange,
    ReaderChanges as ReaderNews, Refusal, ReplicationHealth, ResetPolicy, RetryPolicy, Routes, SeekTarget,
    StoredCommit, StoredCommits, TopicDescription, TopicInterest, TopicPlan, TopicReader, TopicSetting, TopicSize,
    Transport, UserChange, UserDescription, Versions, Visible, connector, is_fault_of_records, is_retriable,
    partition_of, produce_request, produced_offset, text,
};

pub mod facts {
    pub use ottla_client::diagnostics::{
        ClusterGrade, ClusterMirrors, ClusterProblem, ClusterRefusals, ClusterStatus, ConnectedClients, FrequentKey,
        GroupOverviews, HotKeys, MirrorFigures, NodeOverview, NodeStanding, OpenTransactions, PartitionLoad,
        PartitionLoads, PartitionSkew, ProblemSubject, StartedJob as GivenOrder, StatusSource, TierOverview, TopicLoad,
        TopicLoads, TransactionStanding, UnendedTransaction, disk_state, percent,
    };
}
