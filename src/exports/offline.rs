//! The frozen list of the paths below `ottla::offline`.

pub use ottla_offline::{
    ClusterRestore, ClusterRestoreOptions as RestoreChoices, DumpRequest, ErasureClaim, FormatRequest, LogCopy,
    NodeRecoveryKind as RescueKind, PreparedRecovery as Rescue, Proof, Quorum, RecoverRequest, Report,
    RestoreSummary as RestoreStatement, TopicBackup, Transfer, TransferProgress, TransferReport, dump, dump_with_keys,
    export, export_with_keys, format, format_with_keys, import, info, is_backup, is_encrypted, key_settings, own_bytes,
    prove_tier, restore, stored_bytes, verify, verify_directories as prove_directories, verify_with_keys,
    verify_with_progress as verify_counting,
};

pub mod features {
    pub use ottla_offline::features::{
        FEATURES, Feature, LATEST_PRODUCTION, Level, METADATA_VERSION, dependencies, parse_release, version_mapping,
        version_name,
    };
}
