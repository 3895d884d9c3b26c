//! The frozen list of the paths below `ottla::storage`.

pub mod aborted {
    pub use ottla_storage::aborted::{AbortedSearch, AbortedTransaction, AbortedTransactions};
}

pub mod append_origin {
    pub use ottla_storage::append_origin::AppendOrigin;
}

pub mod backups {
    pub use ottla_storage::backups::{
        MANIFEST, Manifest, link_or_copy, own_copies, prepare, restrict_and_sync as close_and_sync,
    };
    #[allow(deprecated)]
    pub use ottla_storage::legacy::sync_tree;
}

pub mod compaction {
    pub use ottla_storage::compaction::{
        CleanableRange as Dirt, CleanableRules as DirtRules, CleanerPass as Pass, CleanerPassInput as PassStart,
        ProducerLastRecord as LastOfProducer, Rewrite, dirt,
    };
}

pub mod dirs {
    pub use ottla_storage::dirs::{
        DataDir, DirOptions, FORMAT_VERSION, FORMAT_VERSION_ENCRYPTED, FORMAT_VERSION_MIN, Identity, LastRegistration,
        LastRegistration as BrokerLife, LockedDir, NotTaken, RESTORED, Siblings, is_unrecovered_copy,
    };
}

pub mod engine {
    pub use ottla_storage::engine::{
        Arrangement, Batch, Engine, EngineOptions, Lifetime, Lifetimes, MaintenanceRules as UpkeepRules, MemoryDisk,
        Op, ReadOnlyEngine as Frozen, ReadOnlyMetaStore as FrozenStore, Row, SmallStore, StorageFailure,
        StorageStats as StorageFigures, VALUE_FILE_BYTES_MAX, Write, check_value_files as examine_values,
    };
}

pub mod envelope {
    pub use ottla_storage::envelope::{ENVELOPE_BYTES, is_envelope, key_id, open, plain_bytes, store};
}

pub mod epochs {
    pub use ottla_storage::epochs::{EpochStart, Epochs, UNDEFINED};
}

pub mod findings {
    pub use ottla_storage::findings::{Finding, Severity};
}

pub mod idle_memory {
    pub use ottla_storage::idle_memory::{MemoryLimit, limit};
}

pub mod key_offsets {
    pub use ottla_storage::key_offsets::OffsetMap as KeyOffsets;
}

pub mod keys {
    pub use ottla_storage::keys::{
        Family, Key, LogNumber, RowKind, all_batches, base_of_batch, batch, batches_end, broker_epoch, format,
        kind_range, log_of, log_range, number_of, numbered, of_log, position, producer, siblings,
    };
}

pub mod log {
    pub use ottla_storage::log::{
        Appended, Batches, ColdRead, Copied, CopyRead, CopyStep, Extent, FollowerAppendError as FollowerRefused,
        FollowerBatches, FoundRecord, Incoming, LogDirContext as LogHome, PartitionLog, PreparedTruncation,
        ReadFailure, TimestampLookup, TruncationPlan, next_step,
    };

    pub mod chunking {
        pub use ottla_storage::log::chunking::{ChunkRead, ChunkSplit};
    }

    pub mod prepending {
        pub use ottla_storage::log::prepending::{EarlierBatches, FirstChunk};
    }
}

pub mod log_keys {
    pub use ottla_storage::log_keys::{LogCipher, LogKeys};
}

pub mod meta_store {
    pub use ottla_storage::meta_store::RocksMetaStore;
}

pub mod producers {
    pub use ottla_storage::producers::{
        BATCHES_RETAINED as BATCHES_KEPT, Producer, Producers, SequenceCheck as Sequence, SnapshotProducer,
        TransactionMarker,
    };
}

pub mod reserve {
    pub use ottla_storage::reserve::{Reserve, ReserveChange, Space};
}

pub mod retention {
    pub use ottla_storage::retention::{Chunk, RetentionSettings, plan};
}

pub mod rewrite_progress {
    pub use ottla_storage::rewrite_progress::{RewritePass, RewriteProgress, RewriteTarget as RewriteGoal};
}

pub mod state {
    pub use ottla_storage::state::{LogRole, LogState, decode_chunk, decode_cleaned, encode_chunk, encode_cleaned};
}

pub mod survey {
    pub use ottla_storage::survey::{Survey, UNFINISHED_IMPORT};
}

pub mod tail {
    pub use ottla_storage::tail::{TailCache, TailLookup as Tail};
}
