//! Sets up a broker's tiered storage and starts its tasks. Neither step waits for the bucket.

use std::sync::Arc;

use crate::web_services::LazyRegistry;
use ottla_api::Services;
use ottla_tier::{SchemaImport, TierContext};
use ottla_tier_format::{Packs, Tier};
use ottla_tier_store::Bucket;

/// Readers of the tier get a sixteenth of the memory limit, within these bounds.
const CACHE_BYTES: (usize, usize) = (16 << 20, 256 << 20);

/// Call it before the first partition is hosted.
pub(super) fn start(services: &Arc<Services>, bucket: Option<Bucket>, cluster_id: &str, registry: &Arc<LazyRegistry>) {
    let Some(bucket) = bucket.filter(|_| services.config.load().has_role("broker")) else { return };
    let env = services.env.clone();
    let config = services.config.clone();
    let partitions = services.partitions.clone();
    let root = partitions.key_ring().map(|ring| ring.root().clone());
    let cache_bytes = (env.memory().shares().limit_bytes / 16).clamp(CACHE_BYTES.0, CACHE_BYTES.1);
    let tier = Tier::new(&env, Packs::new(&env, bucket.below(cluster_id), root), cache_bytes);
    partitions.replication().use_tier(tier.clone(), services.metadata.clone(), config.clone());
    let metadata = services.metadata.clone();
    let findings = Default::default();
    let registry = Arc::clone(registry);
    let import_schemas: SchemaImport = Arc::new(move |batches| registry.adopt(batches));
    ottla_tier::start(&TierContext { env, config, metadata, partitions, tier, import_schemas, findings });
}
