//! The frozen list of the paths below `ottla::offline`.

pub use ottla_offline::{
    ClusterRestore, DumpRequest, ErasureClaim, FormatRequest, LogCopy, Proof, Quorum, RecoverRequest, Report, Rescue,
    RescueKind, RestoreChoices, RestoreStatement, TopicBackup, Transfer, TransferProgress, TransferReport, dump,
    dump_with_keys, export, export_with_keys, format, format_with_keys, import, info, is_backup, is_encrypted,
    key_settings, own_bytes, prove_directories, prove_tier, restore, stored_bytes, verify, verify_counting,
    verify_with_keys,
};

pub mod features {
    pub use ottla_offline::features::{
        FEATURES, Feature, LATEST_PRODUCTION, Level, METADATA_VERSION, dependencies, parse_release, version_mapping,
        version_name,
    };
}
