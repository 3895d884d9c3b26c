//! The frozen list of the paths below `ottla::client`.

pub use ottla_client::{
    AcknowledgedBatch, Address, Backoff, BrokerAddress, BrokerDescription, ClientError,
    ClientQuotaEntity as QuotaOwner, ClusterDescription, CommittedOffset, ConfigChange, ConfigDescription,
    ConfigResource, ConfigSource, ConfigValue, Connector, ConsumedRecord, ConsumerPoll as ConsumerReading,
    CoordinatedTransaction, CoordinatorType, Destination, EARLIEST, EncodedRequest, FetchedBatches, FetchedRun,
    GroupConsumer, GroupConsumerSettings, GroupListing, GroupMembership, GroupPartitionOffset as KeptOffset,
    GroupPosition, IdempotentProducer, IsolationLevel as Visible, KafkaClient, LATEST, ListChange,
    ListedGroupType as GroupFamily, MemberDescription, NetworkTransport, NewPartitions,
    OffsetResetPolicy as ResetPolicy, PartitionCodes, PartitionDescription, PartitionName, PartitionProducer,
    PeerRequestError as PeerFailed, ProducerSequencer as ProducerNumbering, QuorumDescription,
    QuotaEntityType as QuotaKind, QuotaRates, ReadRange, Refusal, ReplicationHealth, RetryPolicy, Routes, SeekTarget,
    StoredCommit, StoredCommits, TopicDescription, TopicPlan, TopicReader, TopicReaderEvent as ReaderNews,
    TopicSetting, TopicSize, TopicSubscription as TopicInterest, Transport, UserChange, UserDescription, Versions,
    connector, is_record_error as is_fault_of_records, is_retriable, partition_of, produce_request, produced_offset,
    text,
};

pub mod facts {
    pub use ottla_client::diagnostics::{
        ClusterHealthLevel as ClusterGrade, ClusterMirrors, ClusterProblem, ClusterRefusals, ClusterStatus,
        ConnectedClients, FrequentKey, GroupOverviews, HotKeys, MirrorProgressStats as MirrorFigures, NodeOverview,
        NodeServingState as NodeStanding, OngoingTransaction as UnendedTransaction, OpenTransactions, PartitionLoad,
        PartitionLoads, PartitionSkew, ProblemSubject, StartedJob as GivenOrder, StatusSource, TierOverview, TopicLoad,
        TopicLoads, TransactionLiveness as TransactionStanding, disk_state, percent,
    };
}
