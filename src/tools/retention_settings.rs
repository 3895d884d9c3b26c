//! The topic settings that determine when records are deleted. Pure.

pub(crate) const CLEANUP_POLICY: &str = "cleanup.policy";
pub(crate) const RETENTION_MS: &str = "retention.ms";

/// True if a value of `cleanup.policy` lists `policy`.
pub(crate) fn has_policy(cleanup_policy: &str, policy: &str) -> bool {
    cleanup_policy.split(',').any(|it| it.trim() == policy)
}
