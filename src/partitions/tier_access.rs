//! What the partitions of a broker need in order to access its tier.

use std::sync::Arc;

use arc_swap::ArcSwap;

use super::replication_quota::ReplicationQuota;
use ottla_config::Config;
use ottla_metadata::Metadata;
use ottla_tier_format::Tier;

/// The tier, and access to its manifest.
pub(super) struct TierAccess {
    pub tier: Tier,
    pub metadata: Metadata,
    pub config: Arc<ArcSwap<Config>>,
    /// `remote.log.manager.fetch.max.bytes.per.second`.
    pub fetch_quota: ReplicationQuota,
}
