//! The version and commit of this build, and the feature levels that it supports.
//!
//! The commit is set at startup rather than compiled in here, so that a new commit does not rebuild every crate.

use std::sync::OnceLock;

/// The version of Ottla, such as `0.3.0`.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The name of Ottla's feature level among Kafka's (KIP-584).
pub const OTTLA_VERSION: &str = "ottla.version";

/// The features and formats of the last 0.1 build. Earlier builds lack some of them, and no 0.1 build declares a level.
pub const LEVEL_0_1: i16 = 1;
/// Version 0.2: nodes declare their level and capabilities.
pub const LEVEL_0_2: i16 = 2;
/// Storage format 4: the index may have packed rows.
pub const LEVEL_PACKED_ROWS: i16 = 3;
/// Tier format 2: old runs are listed in indexes in the bucket, and completed jobs in an archive topic.
pub const LEVEL_TIER_INDEXES: i16 = 4;
/// Topic policies: every node enforces `ottla.topic.policies`. No stored format changes.
pub const LEVEL_TOPIC_POLICIES: i16 = 5;
/// Delay topics, and the back-off of share groups. No stored format changes.
pub const LEVEL_QUEUES: i16 = 6;
/// One metadata record can raise a leader epoch by any amount.
pub const LEVEL_EPOCH_JUMPS: i16 = 7;
/// The delivery of a delay topic can be paused. No stored format changes.
pub const LEVEL_DELAY_PAUSE: i16 = 8;
/// A share group can limit the records that a fetch acquires. No stored format changes.
pub const LEVEL_SHARE_POLL_LIMIT: i16 = 9;
/// The highest level that this binary supports. New clusters start at it.
pub const LATEST_LEVEL: i16 = LEVEL_SHARE_POLL_LIMIT;

static COMMIT: OnceLock<&'static str> = OnceLock::new();

/// Sets what [`commit`] returns. Later calls have no effect.
pub fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

/// The abbreviated Git commit that the binary was built from, or `unknown`.
pub fn commit() -> &'static str {
    COMMIT.get().copied().unwrap_or("unknown")
}

/// The version and the commit, as `ottla --version` prints them: `0.3.0 (1a2b3c4d)`.
pub fn with_commit() -> String {
    format!("{VERSION} ({})", commit())
}
