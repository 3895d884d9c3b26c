//! The frozen list of the paths below `ottla::partitions`.

pub use ottla_partitions::{
    Acks, ActiveProducer, AppendRejected as AppendRefused, ChangeWatch as NewsWatch, ChangedPartitions as NewsList,
    Cleaner, DirRegistration, DirRegistration as DirLife, DirectoryMemory, DirectoryReports, DiskMonitor as DiskWatch,
    Divergence, Fetch, FetchParams, FetchPosition, FetchTarget, FetchWait, FetchWaits, Fetchers, FollowerError,
    HostedLog, Isolation, IsrChanges, IsrProposal, LogDir, LogDirMover as Moves, LogDirs, LogOffsets,
    OfflineLogDir as LostDir, OffsetReader, Origin, Partition, PartitionEvent, PartitionFetch,
    PartitionTierStats as TierFigures, Partitions, ProducedBatch as Produced, Read, ReadRequest, Reads, Reconciler,
    ReplicationContext, ReservedReads, RetentionSweep, RewriteOutcome as RewriteTurn,
    StorageMaintenanceTask as StorageUpkeep, StorageMaintenanceTask as Arranger, TopicKeys, TrafficCounts,
    TrafficPeriod, TxnVerificationState as Verified, UploadRange, brokers_in_rack, is_cordoned, shrink_isrs,
};

pub mod private_fields {
    pub use ottla_partitions::private_fields::{DURABLE_ENDS_TAG, PRODUCERS_TAG, durable_ends, is_sync_report};
}

pub mod share {
    pub use ottla_partitions::share::{
        AcknowledgeType, Acknowledgement, AcquireRequest, Acquired, AcquiredRange, ChangeId,
        DeadLetterRange as DeadLetters, DeliveryBatch, DeliveryChanges, DeliveryLimits, DeliveryState, LogBatch,
        NextRead, ShareDiscardReason as GiveUpReason, SharePartition, SharePartitionMetrics as DeliveryFigures, Spans,
    };
}
