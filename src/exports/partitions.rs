//! The frozen list of the paths below `ottla::partitions`.

pub use ottla_partitions::{
    Acks, ActiveProducer, AppendRefused, ChangeWatch as NewsWatch, ChangedPartitions as NewsList, Cleaner,
    DirRegistration, DirRegistration as DirLife, DirectoryMemory, DirectoryReports, DiskWatch, Divergence, Fetch,
    FetchParams, FetchPosition, FetchTarget, FetchWait, FetchWaits, Fetchers, FollowerError, HostedLog, Isolation,
    IsrChanges, IsrProposal, LogDir, LogDirs, LogOffsets, LostDir, Moves, OffsetReader, Origin, Partition,
    PartitionEvent, PartitionFetch, Partitions, Produced, Read, ReadRequest, Reads, Reconciler, ReplicationContext,
    ReservedReads, RetentionSweep, RewriteTurn, StorageUpkeep, StorageUpkeep as Arranger, TierFigures, TopicKeys,
    TrafficCounts, TrafficPeriod, UploadRange, Verified, brokers_in_rack, is_cordoned, shrink_isrs,
};

pub mod private_fields {
    pub use ottla_partitions::private_fields::{DURABLE_ENDS_TAG, PRODUCERS_TAG, durable_ends, is_sync_report};
}

pub mod share {
    pub use ottla_partitions::share::{
        AcknowledgeType, Acknowledgement, AcquireRequest, Acquired, AcquiredRange, ChangeId, DeadLetters,
        DeliveryBatch, DeliveryChanges, DeliveryFigures, DeliveryLimits, DeliveryState, GiveUpReason, LogBatch,
        NextRead, SharePartition, Spans,
    };
}
