//! Gives a broker its tier, and starts the tier's tasks. Neither waits for the bucket.

use std::sync::Arc;

use ottla_api::Services;
use ottla_bucket::Bucket;
use ottla_packs::{Packs, Tier};
use ottla_tier::TierParts;

/// Readers of the tier get a sixteenth of the memory limit, within these bounds.
const CACHE_BYTES: (usize, usize) = (16 << 20, 256 << 20);

/// Call it before the first partition is hosted.
pub(super) fn start(services: &Arc<Services>, bucket: Option<Bucket>, cluster_id: &str) {
    let Some(bucket) = bucket.filter(|_| services.config.load().has_role("broker")) else { return };
    let (env, config, partitions) = (services.env.clone(), services.config.clone(), services.partitions.clone());
    let root = partitions.key_ring().map(|ring| ring.root().clone());
    let cache_bytes = (env.memory().shares().limit_bytes / 16).clamp(CACHE_BYTES.0, CACHE_BYTES.1);
    let tier = Tier::new(&env, Packs::new(&env, bucket.below(cluster_id), root), cache_bytes);
    partitions.replication().use_tier(tier.clone(), services.metadata.clone(), config.clone());
    ottla_tier::start(&TierParts { env, config, metadata: services.metadata.clone(), partitions, tier });
}
