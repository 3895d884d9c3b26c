//! The frozen list of the paths below `ottla::storage`.

pub mod aborted {
    pub use ottla_storage::aborted::{AbortedSearch, AbortedTransaction, AbortedTransactions};
}

pub mod append_origin {
    pub use ottla_storage::append_origin::AppendOrigin;
}

pub mod backups {
    pub use ottla_storage::backups::{MANIFEST, Manifest, close_and_sync, link_or_copy, own_copies, prepare};
    #[allow(deprecated)]
    pub use ottla_storage::legacy::sync_tree;
}

pub mod compaction {
    pub use ottla_storage::compaction::{Dirt, DirtRules, LastOfProducer, Pass, PassStart, Rewrite, dirt};
}

pub mod dirs {
    pub use ottla_storage::dirs::{
        DataDir, DirOptions, FORMAT_VERSION, FORMAT_VERSION_ENCRYPTED, FORMAT_VERSION_MIN, Identity, LastRegistration,
        LastRegistration as BrokerLife, LockedDir, NotTaken, RESTORED, Siblings, is_unrecovered_copy,
    };
}

pub mod engine {
    pub use ottla_storage::engine::{
        Arrangement, Batch, Engine, EngineOptions, Frozen, FrozenStore, Lifetime, Lifetimes,
        MaintenanceRules as UpkeepRules, MemoryDisk, Op, Row, SmallStore, StorageFailure, StorageFigures,
        VALUE_FILE_BYTES_MAX, Write, examine_values,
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
    pub use ottla_storage::key_offsets::KeyOffsets;
}

pub mod keys {
    pub use ottla_storage::keys::{
        Family, Key, LogNumber, RowKind, all_batches, base_of_batch, batch, batches_end, broker_epoch, format,
        kind_range, log_of, log_range, number_of, numbered, of_log, position, producer, siblings,
    };
}

pub mod log {
    pub use ottla_storage::log::{
        Appended, Batches, ColdRead, Copied, CopyRead, CopyStep, Extent, FollowerBatches, FollowerRefused, FoundRecord,
        Incoming, LogHome, PartitionLog, PreparedTruncation, ReadFailure, TimestampLookup, TruncationPlan, next_step,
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
        BATCHES_KEPT, Producer, Producers, Sequence, SnapshotProducer, TransactionMarker,
    };
}

pub mod reserve {
    pub use ottla_storage::reserve::{Reserve, ReserveChange, Space};
}

pub mod retention {
    pub use ottla_storage::retention::{Chunk, RetentionSettings, plan};
}

pub mod rewrite_progress {
    pub use ottla_storage::rewrite_progress::{RewriteGoal, RewritePass, RewriteProgress};
}

pub mod state {
    pub use ottla_storage::state::{LogRole, LogState, decode_chunk, decode_cleaned, encode_chunk, encode_cleaned};
}

pub mod survey {
    pub use ottla_storage::survey::{Survey, UNFINISHED_IMPORT};
}

pub mod tail {
    pub use ottla_storage::tail::{Tail, TailCache};
}
