//! The error type of the offline commands that are not part of the frozen API. Pure.

ottla_base::message_error! {
    /// Why a command on data directories, backups or a bucket failed.
    pub struct OfflineError;
}
