//! Gives a broker its tier, and starts the tier's tasks. Neither waits for the bucket.

use std::sync::Arc;

use crate::restored;
use ottla_api::Services;
use ottla_base::error::ApiError;
use ottla_metadata::tier::{TierOwner, TierStanding};
use ottla_metadata::{ManifestChange, TierChange, change_manifest};
use ottla_tier::TierParts;
use ottla_tier_format::{Packs, Tier};
use ottla_tier_store::Bucket;

/// Readers of the tier get a sixteenth of the memory limit, within these bounds.
const CACHE_BYTES: (usize, usize) = (16 << 20, 256 << 20);

/// Call it before the first partition is hosted.
pub(super) async fn start(services: &Arc<Services>, bucket: Option<Bucket>, cluster_id: &str) -> Result<(), String> {
    let Some(bucket) = bucket.filter(|_| services.config.load().has_role("broker")) else { return Ok(()) };
    if restored::is_single_node_copy(&services.partitions, &services.metadata) {
        let given_up = give_up_claim(services).await;
        given_up
            .map_err(|error| format!("failed to initialize tiered storage on this restored node: {}", error.message))?;
    }
    let (env, config, partitions) = (services.env.clone(), services.config.clone(), services.partitions.clone());
    let root = partitions.key_ring().map(|ring| ring.root().clone());
    let cache_bytes = (env.memory().shares().limit_bytes / 16).clamp(CACHE_BYTES.0, CACHE_BYTES.1);
    let tier = Tier::new(&env, Packs::new(&env, bucket.below(cluster_id), root), cache_bytes);
    partitions.replication().use_tier(tier.clone(), services.metadata.clone(), config.clone());
    let (metadata, findings) = (services.metadata.clone(), Default::default());
    ottla_tier::start(&TierParts { env, config, metadata, partitions, tier, findings });
    Ok(())
}

/// Does for a single node that starts from a backup what `ottla recover` does: the bucket may be ahead of it.
async fn give_up_claim(services: &Services) -> Result<(), ApiError> {
    let (metadata, since) = (&services.metadata, services.metadata.image().index.next_offset);
    // Once a request has been answered, the image has all that the backup's log holds.
    metadata.change_tier(TierChange::Abandon(Vec::new())).await?;
    let (image, token) = (metadata.image(), services.env.random_uuid());
    if !image.tier.is_used() || TierStanding::of(&image) != TierStanding::Owner {
        return Ok(());
    }
    let before = image.tier.owner;
    let after = TierOwner { token, previous: token, other: Some(before.generation), ..before };
    change_manifest(metadata, ManifestChange::Standing { before, after, standing: TierStanding::Recovered(since) })
        .await
}
