//! Reports the tiered storage data and encryption status of the partitions that this broker leads, and handles manifest
//! rebuilds.

use std::time::Duration;

use crate::context::Context;
use crate::tier_survey::{summarize_bucket, summarize_tier};
use ottla_admin::tier::{RebuildProgress, RebuildTier, TierReport, TierRequest};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::phrases::{byte_size, grouped};
use ottla_metadata::gate::features::TIER_INDEXES;
use ottla_metadata::local_gate::check_features;
use ottla_metadata::tier::{TierNote, TierOwner, TierOwnershipState, indexes_of};
use ottla_metadata::{ClusterImage, ManifestChange, change_manifest};
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

/// The memory used per run during a manifest rebuild. A rebuild may use half of the memory limit.
const REBUILT_RUN_BYTES: u64 = 400;
/// A rebuild lists all runs in the metadata until they are indexed again. More runs than this would not fit into a
/// restore point.
const REBUILT_RUNS_MAX: u64 = 20_000_000;
/// How many times the start of a rebuild is retried after the claim on the bucket has changed.
const START_RETRIES: u32 = 5;
/// How long to wait for a renewed claim on the bucket to appear in this broker's metadata.
const RENEWAL_WAIT: Duration = Duration::from_secs(1);

pub(super) async fn respond(ctx: &Context, requested: TierRequest) -> Result<TierReport, ApiError> {
    let may_describe = |topic: &str| ctx.may(Operation::Describe, ResourceType::Topic, topic);
    requested.topic.iter().try_for_each(|topic| ctx.require(Operation::Describe, ResourceType::Topic, topic))?;
    let image = ctx.services.metadata.image();
    let mut topics = match requested.topic.as_deref().map(|name| image.topics.by_name(name)) {
        Some(None) => Vec::new(),
        named => summarize_tier(&ctx.services, named.flatten().map(|topic| topic.id)),
    };
    topics.retain(|topic| may_describe(&topic.name));
    let of_one = topics.first_mut().filter(|_| requested.topic.is_some());
    let may_see_bucket = |_: &_| ctx.may(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME);
    Ok(TierReport {
        bucket: summarize_bucket(&ctx.services).filter(may_see_bucket),
        partitions: of_one.map(|topic| std::mem::take(&mut topic.partitions)).unwrap_or_default(),
        topics: topics.into_iter().map(|topic| (topic.name, topic.facts)).collect(),
    })
}

pub(super) async fn rebuild(ctx: &Context, requested: RebuildTier) -> Result<RebuildProgress, ApiError> {
    ctx.require(Operation::Alter, ResourceType::Cluster, CLUSTER_NAME)?;
    ctx.services.partitions.replication().tier().ok_or_else(|| invalid("ottla.tier.url is not set on this broker"))?;
    let mut images = ctx.services.metadata.watch();
    let mut retries_left = START_RETRIES;
    let mut image = ctx.services.metadata.image();
    while requested.starts
        && let Err(why) = start_rebuild(ctx, &image).await
    {
        // The cluster renews its claim on the bucket, for example at startup. That invalidates the request.
        let renewed = images.wait_for(|newer| newer.tier.owner != image.tier.owner);
        let is_renewed = ctx.services.env.timeout(RENEWAL_WAIT, renewed).await.is_some_and(|seen| seen.is_ok());
        if !is_renewed || retries_left == 0 {
            return Err(why);
        }
        retries_left -= 1;
        image = ctx.services.metadata.image();
    }
    let image = ctx.services.metadata.image();
    let missing_ranges = TierNote::MissingRanges.get(&image).unwrap_or(0).unsigned_abs();
    Ok(RebuildProgress {
        is_running: matches!(TierOwnershipState::of(&image), TierOwnershipState::Rebuilding(_)),
        missing_ranges,
    })
}

/// Does nothing if a rebuild is running. Fails if the bucket's ownership has changed since `image`.
async fn start_rebuild(ctx: &Context, image: &ClusterImage) -> Result<(), ApiError> {
    let standing = TierOwnershipState::of(image);
    if matches!(standing, TierOwnershipState::Rebuilding(_)) {
        return Ok(());
    }
    if matches!(standing, TierOwnershipState::Adopted(_)) {
        return Err(invalid(
            "cannot rebuild the manifest: this cluster has not finished taking over the tiered storage bucket. Run \
             `ottla status` to see why",
        ));
    }
    check_features(&ctx.services.metadata, [&TIER_INDEXES])?;
    if !image.tier.is_used() {
        return Err(invalid(
            "there is no manifest to rebuild: this cluster has never used the tiered storage bucket. If the bucket \
             belongs to a lost cluster, restore that cluster with `ottla restore-cluster`",
        ));
    }
    check_rebuild_fits(image, ctx.services.env.memory().shares().limit_bytes)?;
    let before = image.tier.owner;
    let after = TierOwner { other: before.other.or(Some(before.generation)), ..before };
    let start = ctx.administer(move |services, log| async move {
        let standing = TierOwnershipState::Rebuilding(standing.awaits_manifest());
        change_manifest(&services.metadata, ManifestChange::Standing { before, after, standing }).await?;
        log.note(format_args!("started rebuilding the tiered storage manifest"));
        Ok::<_, ApiError>(())
    });
    start.await
}

fn invalid(why: &str) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, why)
}

/// Rejects a rebuild that is too large to finish. A rebuild cannot be cancelled, and tiered topics reject writes until
/// it ends, so such a rebuild must not start.
fn check_rebuild_fits(image: &ClusterImage, memory_bytes: usize) -> Result<(), ApiError> {
    let runs: u64 = indexes_of(&image.tier).summaries().map(|(_, summary)| u64::from(summary.runs)).sum();
    rebuild_blocker(runs, memory_bytes as u64).map_or(Ok(()), |why| Err(ApiError::new(ErrorCode::InvalidRequest, why)))
}

fn rebuild_blocker(runs: u64, memory_bytes: u64) -> Option<String> {
    let needed = 2 * REBUILT_RUN_BYTES * runs;
    let listed = format!("the tiered storage manifest would have to list {} offset ranges", grouped(runs));
    if runs > REBUILT_RUNS_MAX {
        let most = grouped(REBUILT_RUNS_MAX);
        return Some(format!(
            "{listed}, but a rebuild supports at most {most} ranges. Delete old records to reduce the number of \
             ranges, or restore the damaged objects in the bucket"
        ));
    }
    (needed > memory_bytes).then(|| {
        format!(
            "{listed}, which requires more memory than is configured. Raise ottla.memory.bytes to {} on every broker, \
             then retry the rebuild",
            byte_size(needed)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rebuild_that_cannot_end_is_rejected() {
        assert_eq!(rebuild_blocker(1_000_000, 1 << 30), None);
        assert!(rebuild_blocker(2_000_000, 1 << 30).unwrap().contains("ottla.memory.bytes"));
        assert!(rebuild_blocker(REBUILT_RUNS_MAX + 1, u64::MAX).unwrap().contains("20,000,000"));
    }
}
