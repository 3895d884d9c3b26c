//! The tier maintainer's ownership claim to its cluster's prefix in the bucket.
//!
//! Each tier maintainer claims the next generation, first in the manifest and then by creating its object. If two
//! clusters have the same metadata, for example after a disk was cloned, one of them loses and stops uploading and
//! deleting.
//!
//! Invariants: a cluster that was restored to an earlier state writes nothing until it has adopted the newest manifest.
//! It takes over the prefix automatically only after `ottla recover` or `ottla restore`, and only if the previous owner
//! has been inactive since.

use std::time::Duration;

use tokio::time::Instant;

use crate::adoption::{AdoptionScope, adopt};
use crate::tier_parts::TierContext;
use ottla_base::ids::{KafkaUuid, WallMillis};
use ottla_base::phrases::format_duration;
use ottla_metadata::tier::{TierNote, TierOwner, TierOwnershipState};
use ottla_metadata::{ClusterImage, ManifestChange, TierChange};
use ottla_tier_format::{RestorePointName, TierError, TierOperation};

/// An owner is considered stopped if it has written no restore point for this many of its intervals, and for at least
/// `INACTIVITY_MIN_MS`.
const INACTIVE_INTERVALS: i64 = 3;
const INACTIVITY_MIN_MS: i64 = 5000;

/// What the tier maintainer does next, given the owner recorded in the bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ClaimStep {
    /// This tier maintainer is already the owner.
    Keep,
    /// Create the object for the claim that is recorded in the manifest.
    Create,
    /// Claim the next generation.
    Claim,
    /// Claim the next generation from another cluster, or in another bucket, because the operator requested it.
    TakeOver,
    /// Stop writing: the owner is another cluster, or this is a different bucket.
    Stop,
}

/// The tier maintainer's in-memory state of the ownership claim.
#[derive(Default)]
pub struct Ownership {
    /// The token of this tier maintainer's own claim.
    token: Option<KafkaUuid>,
    /// Since when it has seen no newer restore point than the adopted one.
    inactive_since: Option<Instant>,
    /// When it last followed the manifest of another owner.
    followed: Option<Instant>,
}

/// Checks that a broker's bucket is the cluster's bucket, and that the cluster's metadata is not older than the bucket.
#[derive(Default)]
pub struct BucketIdentityCheck {
    /// The token of the claim for which the check last passed.
    checked: Option<KafkaUuid>,
}

impl Ownership {
    /// Ensures that this tier maintainer currently owns the prefix. Returns its generation.
    pub async fn confirm(&mut self, parts: &TierContext) -> Result<i64, TierError> {
        // Enough steps to adopt a manifest, complete an earlier tier maintainer's claim, and then make, complete and
        // confirm this one's claim.
        for _ in 0..6 {
            let image = parts.metadata.image();
            let found = parts.packs().owner().await?;
            let before = image.tier.owner;
            let take_over = parts.config.load().broker().ottla_tier_take_over;
            let step = next_step(&before, found, self.token, take_over);
            let standing = TierOwnershipState::of(&image);
            match (standing, step) {
                _ if standing.awaits_manifest() && (found.0 > 0 || step == ClaimStep::TakeOver) => {
                    catch_up(parts, &image, found.0).await?;
                }
                (TierOwnershipState::Adopted(point_ms), ClaimStep::Stop) if found.0 > 0 => {
                    self.claim_if_inactive(parts, &image, found, point_ms).await?;
                }
                (_, ClaimStep::Keep) => {
                    if before.previous != found.1 {
                        // Otherwise, a tier maintainer with a wrong URL would consider the claim unfinished, and create
                        // it in that bucket too.
                        let after = TierOwner { previous: found.1, ..before };
                        parts.change(TierChange::Owner { before, after }).await?;
                    }
                    return Ok(found.0);
                }
                (_, ClaimStep::Create) => parts.packs().claim(before.generation, before.token).await?,
                (_, ClaimStep::Claim) if is_metadata_stale(parts, true).await? => {
                    // No object has this token, so from now on the cluster treats the bucket as having another owner.
                    let token = parts.env.random_uuid();
                    let after = TierOwner { token, previous: token, other: Some(found.0), ..before };
                    parts.change(TierChange::Owner { before, after }).await?;
                }
                (_, ClaimStep::Claim) => {
                    let after = self.next_claim(parts, before, found);
                    parts.change(TierChange::Owner { before, after }).await?;
                }
                (_, ClaimStep::TakeOver) => self.take_over(parts, before, found).await?,
                (_, ClaimStep::Stop) => return Err(self.stay_read_only(parts, before, found.0).await?),
            }
        }
        Err(TierError::Unavailable(
            "cannot take ownership of tiered storage because the ownership record in the bucket keeps changing. Check \
             whether another cluster uses the same bucket"
                .to_owned(),
        ))
    }

    fn next_claim(&mut self, parts: &TierContext, before: TierOwner, found: (i64, KafkaUuid)) -> TierOwner {
        let token = *self.token.insert(parts.env.random_uuid());
        TierOwner {
            generation: before.generation.max(found.0).saturating_add(1),
            token,
            previous: found.1,
            other: None,
        }
    }

    async fn take_over(
        &mut self,
        parts: &TierContext,
        before: TierOwner,
        found: (i64, KafkaUuid),
    ) -> Result<(), TierError> {
        if before.other.is_none() {
            let after = TierOwner { other: Some(found.0), ..before };
            return parts.change(TierChange::Owner { before, after }).await.map(drop);
        }
        if found.0 > 0 && !matches!(TierOwnershipState::of(&parts.metadata.image()), TierOwnershipState::Adopted(_)) {
            adopt(parts, AdoptionScope::OwnOffsets).await?;
        }
        self.start_history(parts, before, found).await
    }

    /// Claims the prefix from another owner, whose restore points are then kept.
    async fn start_history(
        &mut self,
        parts: &TierContext,
        before: TierOwner,
        found: (i64, KafkaUuid),
    ) -> Result<(), TierError> {
        let after = self.next_claim(parts, before, found);
        parts.change_manifest(ManifestChange::Standing { before, after, standing: TierOwnershipState::Owner }).await?;
        tracing::info!(generation = after.generation, "this cluster has taken ownership of the tiered storage bucket");
        Ok(())
    }

    /// Called after the restore point of `point_ms` was adopted. Takes over the prefix once the writer of that point
    /// has been inactive for long enough, and gives up permanently if it writes another restore point.
    async fn claim_if_inactive(
        &mut self,
        parts: &TierContext,
        image: &ClusterImage,
        found: (i64, KafkaUuid),
        point_ms: WallMillis,
    ) -> Result<(), TierError> {
        let before = image.tier.owner;
        if newest_point(parts).await?.map_or(0, |(_, written_ms)| written_ms) != point_ms {
            tracing::warn!(
                "tiered storage is now read-only for this cluster because another cluster is writing to the bucket"
            );
            let standing = TierOwnershipState::ReadOnly;
            return parts.change_manifest(ManifestChange::Standing { before, after: before, standing }).await;
        }
        let interval_ms =
            TierNote::PointIntervalMs.get(image).unwrap_or(parts.restore_point_interval().as_millis() as i64);
        let watched = parts.env.now() - *self.inactive_since.get_or_insert(parts.env.now());
        let silent_ms = (parts.env.wall_ms() - point_ms).max(watched.as_millis() as i64);
        let left_ms = interval_ms.saturating_mul(INACTIVE_INTERVALS).max(INACTIVITY_MIN_MS) - silent_ms;
        if left_ms <= 0 {
            return self.start_history(parts, before, found).await;
        }
        Err(TierError::Unavailable(format!(
            "uploads are paused for another {}. After a restore or recovery, Ottla waits to confirm that the original \
             cluster no longer writes to {}. If the original cluster is permanently lost, set ottla.tier.take.over={} \
             to skip the wait",
            format_duration(left_ms),
            parts.tier.bucket(),
            found.0
        )))
    }

    /// Records the other owner, and follows its rewrites so that reads keep working. Returns the error to report to the
    /// operator.
    async fn stay_read_only(
        &mut self,
        parts: &TierContext,
        before: TierOwner,
        found: i64,
    ) -> Result<TierError, TierError> {
        if before.other != Some(found) {
            parts.change(TierChange::Owner { before, after: TierOwner { other: Some(found), ..before } }).await?;
        }
        let reads_fail = parts.tier.meters().failures().iter().any(|(work, _)| *work == TierOperation::Fetch);
        let pause =
            if reads_fail { Duration::ZERO } else { parts.delete_delay() / 2 }.max(parts.restore_point_interval());
        let has_manifest = before.generation > 0 && found >= before.generation;
        if has_manifest && self.followed.is_none_or(|then| parts.env.now() >= then + pause) {
            let began = parts.env.now();
            adopt(parts, AdoptionScope::OwnOffsets).await?;
            // Listing a large bucket is slow, so wait longer before the next time.
            self.followed = Some(parts.env.now() + 10 * (parts.env.now() - began));
        }
        Ok(TierError::Unavailable(lost(parts, before.generation, found)))
    }
}

impl BucketIdentityCheck {
    /// False while the tier maintainer has not claimed the prefix, or is about to find out that the cluster may not
    /// claim it.
    pub async fn allows_writes(&mut self, parts: &TierContext) -> Result<bool, TierError> {
        let claim = parts.metadata.image().tier.owner;
        if let Some(other) = claim.other {
            return Err(TierError::Unavailable(format!(
                "tiered storage is read-only because this cluster does not own the bucket (ownership record {other})"
            )));
        }
        if self.checked != Some(claim.token)
            && has_claim(parts, &claim).await?
            && !is_metadata_stale(parts, false).await?
        {
            self.checked = Some(claim.token);
        }
        Ok(self.checked == Some(claim.token))
    }
}

/// Adopts the newest manifest, or rebuilds it, and allows writes to tiered topics again.
async fn catch_up(parts: &TierContext, image: &ClusterImage, found: i64) -> Result<(), TierError> {
    let before = image.tier.owner;
    let standing = TierOwnershipState::of(image);
    let scope = match standing {
        TierOwnershipState::Recovered(offset) => AdoptionScope::Everything { since: offset },
        _ => AdoptionScope::Rebuild { extends: standing == TierOwnershipState::Rebuilding(true) },
    };
    // The cluster has accepted writes since an earlier adoption, and the same owner's later packs would replace them.
    let point_ms = match TierNote::Adopted.get(image) {
        Some(point_ms) if before.other == Some(found) => point_ms,
        _ if found > 0 => adopt(parts, scope).await?,
        _ => 0,
    };
    // The manifest is now newer than that restore point, so following the owner must not revert to it.
    let noted_ms = TierNote::PointMs.get(image).unwrap_or(0).max(point_ms);
    parts.change_manifest(ManifestChange::Notes(vec![(TierNote::PointMs, noted_ms)])).await?;
    // After any other kind of rebuild, the next step renews the claim if it is still this cluster's.
    let standing = if scope.extends() { TierOwnershipState::Adopted(point_ms) } else { TierOwnershipState::ReadOnly };
    let after = TierOwner { other: Some(found), ..before };
    parts.change_manifest(ManifestChange::Standing { before, after, standing }).await
}

/// The name and the time of the newest restore point in the bucket. The time of a damaged one is 0.
pub async fn newest_point(parts: &TierContext) -> Result<Option<(RestorePointName, WallMillis)>, TierError> {
    let Some(name) = parts.packs().restore_points().await?.pop() else { return Ok(None) };
    match parts.packs().restore_point_header(name).await {
        Err(TierError::Unreadable(_)) => Ok(Some((name, 0))),
        head => Ok(Some((name, head?.written_ms))),
    }
}

/// True if the bucket has a restore point of this claim that is newer than this cluster's metadata. That means this
/// cluster was copied from one that kept running, and may still be running. If `syncs` is false, this broker may simply
/// be lagging.
async fn is_metadata_stale(parts: &TierContext, syncs: bool) -> Result<bool, TierError> {
    let Some((name, written_ms)) = newest_point(parts).await? else { return Ok(false) };
    let is_later = || {
        let image = parts.metadata.image();
        let is_unannounced = TierNote::PointMs.get(&image).is_some_and(|last_ms| written_ms > last_ms);
        name.generation == image.tier.owner.generation && (name.offset > image.index.next_offset || is_unannounced)
    };
    if syncs && is_later() {
        parts.synced_image().await?;
    }
    Ok(is_later())
}

/// Fails unless this broker's bucket contains the manifest's claim, which shows that it is the bucket that the other
/// brokers use. Returns false while the tier maintainer has not claimed it yet.
async fn has_claim(parts: &TierContext, claim: &TierOwner) -> Result<bool, TierError> {
    let (generation, token) = parts.packs().owner().await?;
    if generation > 0 && token == claim.token {
        return Ok(true);
    }
    // A new claim by the tier maintainer has not yet reached the bucket, or this broker.
    if token == claim.previous || generation > claim.generation {
        return Ok(false);
    }
    Err(TierError::Unavailable(format!(
        "this node may be using the wrong bucket: {} does not contain this cluster's ownership record (object \
         owner/{:010}). ottla.tier.url must point to the same location on every node",
        parts.tier.bucket(),
        claim.generation
    )))
}

fn next_step(
    claim: &TierOwner,
    (generation, token): (i64, KafkaUuid),
    own: Option<KafkaUuid>,
    take_over: i64,
) -> ClaimStep {
    if (generation, token) == (claim.generation, claim.token) {
        if own == Some(token) && claim.other.is_none() { ClaimStep::Keep } else { ClaimStep::Claim }
    } else if generation < claim.generation && token == claim.previous {
        ClaimStep::Create
    } else if generation == take_over {
        ClaimStep::TakeOver
    } else {
        ClaimStep::Stop
    }
}

fn lost(parts: &TierContext, claimed: i64, found: i64) -> String {
    let place = parts.tier.bucket();
    let cause = match (found < claimed, claimed) {
        (true, _) => format!(
            "{place} does not contain this cluster's ownership record (object owner/{claimed:010}). The location may \
             be wrong, so check ottla.tier.url. If the location is correct"
        ),
        (false, 0) => format!(
            "{place} contains data from an earlier cluster with the same ID. To recover that data, stop this cluster \
             and run `ottla restore-cluster` on empty directories. To start without that data instead"
        ),
        (false, _) => format!(
            "{place} is owned by another cluster, possibly a newer copy of this one. If the other cluster is \
             permanently lost"
        ),
    };
    format!(
        "uploads and deletions are paused because {cause}, set ottla.tier.take.over={found} to make this cluster the \
         owner of the bucket"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_own_claim_counts() {
        let claim = TierOwner { generation: 5, token: KafkaUuid(50), previous: KafkaUuid(40), other: None };
        for (found, own, take_over, expected) in [
            ((5, 50), Some(50), -1, ClaimStep::Keep),
            ((5, 50), None, -1, ClaimStep::Claim),
            ((4, 40), None, -1, ClaimStep::Create),
            ((5, 51), Some(50), -1, ClaimStep::Stop),
            ((6, 60), Some(50), 5, ClaimStep::Stop),
            ((6, 60), Some(50), 6, ClaimStep::TakeOver),
            ((0, 0), Some(50), -1, ClaimStep::Stop),
        ] {
            let step = next_step(&claim, (found.0, KafkaUuid(found.1)), own.map(KafkaUuid), take_over);
            assert_eq!(step, expected, "{found:?}");
        }
        assert_eq!(next_step(&TierOwner::default(), (0, KafkaUuid(0)), None, -1), ClaimStep::Claim);
        assert_eq!(next_step(&TierOwner::default(), (3, KafkaUuid(30)), None, -1), ClaimStep::Stop);
    }
}
