//! The restore points that the tier maintainer writes and retains, and the objects that they protect from deletion.
//!
//! Invariants: a restore point of another history of the cluster is never deleted. A dead pack never becomes live
//! again, so a pack that is dead in the oldest restore point of this history is not needed by any of its restore
//! points. A restore point that cannot be deleted is treated as retained.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::tier_parts::{TierContext, has_indexes};
use ottla_base::ids::WallMillis;
use ottla_config::broker_row;
use ottla_metadata::gate::capabilities::Capability;
use ottla_metadata::tier::{PackId, TierNote};
use ottla_metadata::{
    ClusterImage, ManifestChange, MetadataRecord, ResourceKind, all_settings, mirrors_without_secrets,
};
use ottla_tier_format::{RestorePoint, RestorePointName, TierError};

/// The retention period is divided into this many intervals. The first restore point of each is kept, in addition to
/// the newest few.
const RETENTION_INTERVALS: i64 = 12;
const NEWEST_RETAINED: usize = 3;
/// Pruning stops after this many failed deletions. Restore points are deleted oldest first, so if a bucket retention
/// policy protects these, it also protects the rest.
const FAILED_DELETIONS_MAX: usize = 3;

/// What a restore point does not need.
#[derive(Default)]
struct UnreferencedObjects {
    packs: BTreeSet<PackId>,
    /// The keys of deleted topics.
    keys: BTreeSet<u64>,
}

/// The restore points in the bucket, as of the last one that this tier maintainer wrote.
#[derive(Default)]
pub struct RestorePoints {
    written_ms: BTreeMap<RestorePointName, WallMillis>,
    /// What this history's restore points do not need, as far as it is known. It is always known for the oldest one.
    unreferenced: BTreeMap<RestorePointName, UnreferencedObjects>,
    /// When the newest restore point was written, its name, and its newest job. `None` until the other fields are
    /// valid.
    newest: Option<(Instant, RestorePointName, u32)>,
    /// True if a restore point of another history is within the retention period.
    has_retained_foreign: bool,
    /// The last replacement of all points.
    replacement: Option<PointReplacement>,
    /// Why an expired or replaced restore point could not be deleted.
    failure: Option<TierError>,
}

/// The objects that jobs need deleted, which requires deleting every earlier restore point first.
#[derive(Default)]
pub struct RequiredDeletions {
    pub packs: BTreeSet<PackId>,
    /// The jobs that destroy keys.
    pub jobs: BTreeSet<u32>,
}

/// A restore point that replaces all earlier ones. If one of those reappears through a late PUT, it is deleted again.
struct PointReplacement {
    point: RestorePointName,
    needs: RequiredDeletions,
}

impl RestorePoints {
    /// True if the newest restore point is too old, belongs to another claim, or lacks a job.
    pub fn is_due(&self, parts: &TierContext, image: &ClusterImage) -> bool {
        self.newest.is_none_or(|(then, name, job)| {
            parts.env.now() >= then + parts.restore_point_interval()
                || name.generation != image.tier.owner.generation
                || job < image.orders.latest()
        })
    }

    /// True if the newest point has this job.
    pub fn has_job(&self, id: u32) -> bool {
        self.newest.is_some_and(|(.., job)| job >= id)
    }

    /// True if no point of this history needs the dead pack.
    pub fn has_released(&self, pack: PackId) -> bool {
        self.oldest().is_some_and(|oldest| oldest.packs.contains(&pack))
    }

    /// True if no point that is within the retention needs the dead pack.
    pub fn may_delete(&self, pack: PackId) -> bool {
        self.has_released(pack) && !self.has_retained_foreign
    }

    /// True if it is known that no point of another history is within the retention.
    pub fn has_no_foreign_points(&self) -> bool {
        self.newest.is_some() && !self.has_retained_foreign
    }

    /// True if no restore point within the retention period needs this key of a deleted topic.
    pub fn may_destroy(&self, key: u64) -> bool {
        self.oldest().is_some_and(|oldest| oldest.keys.contains(&key)) && !self.has_retained_foreign
    }

    /// Why the bucket still has a restore point that should have been deleted.
    pub fn failure(&self) -> Option<TierError> {
        self.failure.clone()
    }

    /// Replaces all restore points with one that depends on none of `needs`. Returns false while an earlier restore
    /// point cannot be deleted.
    pub async fn replace(
        &mut self,
        parts: &TierContext,
        generation: i64,
        needs: RequiredDeletions,
    ) -> Result<bool, TierError> {
        let covers =
            |it: &PointReplacement| needs.packs.is_subset(&it.needs.packs) && needs.jobs.is_subset(&it.needs.jobs);
        let image = parts.metadata.image();
        if !self.replacement.as_ref().is_some_and(covers) {
            self.write_point(parts, generation, Some(needs)).await?;
        } else if self.is_due(parts, &image) {
            self.write(parts, generation).await?;
        } else if let Some((_, newest, _)) = self.newest {
            self.prune(parts, &image, newest).await?;
        }
        let oldest = self.unreferenced.keys().next();
        Ok(self.replacement.as_ref().zip(oldest).is_some_and(|(replacement, oldest)| *oldest >= replacement.point))
    }

    /// Writes a point, and deletes those of this history that have expired.
    pub async fn write(&mut self, parts: &TierContext, generation: i64) -> Result<(), TierError> {
        self.write_point(parts, generation, None).await
    }

    async fn write_point(
        &mut self,
        parts: &TierContext,
        generation: i64,
        needs: Option<RequiredDeletions>,
    ) -> Result<(), TierError> {
        self.newest = None;
        let (written_ms, image) = announce(parts).await?;
        if image.tier.owner.generation != generation {
            // Its name would sort this restore point before older ones, whose packs could then be deleted.
            let why = "cannot write a restore point: another broker has taken over tier maintenance";
            return Err(TierError::Unavailable(why.into()));
        }
        let packs = parts.packs().clone();
        let name = RestorePointName { generation, offset: image.index.next_offset };
        let point = RestorePoint { written_ms, image: storable_image(parts, &image)? };
        let bytes = parts.env.blocking(move || packs.encode_restore_point(&point)).await;
        parts.packs().put_restore_point(name, bytes).await?;
        parts.tier.meters().note_restore_point(parts.env.wall_ms());
        self.written_ms.insert(name, written_ms);
        self.unreferenced.insert(name, UnreferencedObjects::of(&image));
        self.replacement = needs.map(|needs| PointReplacement { point: name, needs }).or(self.replacement.take());
        self.read_times(parts).await?;
        self.prune(parts, &image, name).await?;
        self.newest = Some((parts.env.now(), name, image.orders.latest()));
        Ok(())
    }

    /// Deletes this history's restore points that precede `newest` and are not retained, as far as the bucket allows.
    async fn prune(
        &mut self,
        parts: &TierContext,
        image: &ClusterImage,
        newest: RestorePointName,
    ) -> Result<(), TierError> {
        let first = TierNote::FirstGeneration.get(image).unwrap_or(0);
        let now_ms = parts.env.wall_ms();
        let retention = parts.restore_point_retention();
        let is_young = |written_ms: WallMillis| u128::from(now_ms.abs_diff(written_ms)) < retention.as_millis();
        let (own, foreign): (Vec<_>, Vec<_>) =
            self.written_ms.iter().map(|(name, ms)| (*name, *ms)).partition(|(it, _)| it.generation >= first);
        self.has_retained_foreign = foreign.iter().any(|(_, ms)| is_young(*ms));
        let older: Vec<_> = own.into_iter().filter(|(other, _)| *other < newest).collect();
        let replaced = older.partition_point(|(name, _)| self.replacement.as_ref().is_some_and(|it| *name < it.point));
        let kept = retained_points(&older[replaced..], now_ms, retention);
        let mut failures = 0;
        self.failure = None;
        for (index, (name, written_ms)) in older.iter().enumerate().filter(|(_, (name, _))| !kept.contains(name)) {
            let Err(failure) = parts.packs().delete_restore_point(*name).await else {
                self.written_ms.remove(name);
                continue;
            };
            // Failing to delete a restore point that is only being thinned out blocks nothing.
            if index < replaced || !is_young(*written_ms) {
                self.failure.get_or_insert(failure);
            }
            failures += 1;
            if failures == FAILED_DELETIONS_MAX {
                break;
            }
        }
        let oldest = older.iter().map(|(name, _)| *name).find(|name| self.written_ms.contains_key(name));
        if let Some(oldest) = oldest.filter(|oldest| !self.unreferenced.contains_key(oldest)) {
            let unreferenced = match parts.packs().read_restore_point(oldest).await {
                Ok(point) => UnreferencedObjects::of(&point.image),
                Err(failure @ TierError::Unavailable(_)) => return Err(failure),
                Err(_) => UnreferencedObjects::default(),
            };
            self.unreferenced.insert(oldest, unreferenced);
        }
        self.unreferenced.retain(|name, _| kept.contains(name) || *name == newest || Some(*name) == oldest);
        Ok(())
    }

    fn oldest(&self) -> Option<&UnreferencedObjects> {
        self.unreferenced.values().next().filter(|_| self.newest.is_some())
    }

    /// Reads the write times of the restore points in the bucket. One whose head cannot be read is treated as very old.
    async fn read_times(&mut self, parts: &TierContext) -> Result<(), TierError> {
        let listed = parts.packs().restore_points().await?;
        self.written_ms.retain(|name, _| listed.contains(name));
        let new: Vec<_> = listed.into_iter().filter(|name| !self.written_ms.contains_key(name)).collect();
        for name in new {
            match parts.packs().restore_point_header(name).await {
                Err(failure @ TierError::Unavailable(_)) => return Err(failure),
                head => self.written_ms.insert(name, head.map_or(0, |head| head.written_ms)),
            };
        }
        Ok(())
    }
}

impl UnreferencedObjects {
    fn of(image: &ClusterImage) -> UnreferencedObjects {
        let packs = image.tier.packs().filter(|(_, pack)| pack.is_dead()).map(|(id, _)| id).collect();
        let keys = image.tier.keys().filter(|(_, key)| image.topics.by_id(key.topic).is_none()).map(|(id, _)| id);
        UnreferencedObjects { packs, keys: keys.collect() }
    }
}

/// Records in the metadata that a restore point is about to be written, so that a cluster copied from an earlier state
/// can detect that it is outdated. Returns the time and the image for the restore point.
async fn announce(parts: &TierContext) -> Result<(WallMillis, Arc<ClusterImage>), TierError> {
    let image = parts.metadata.image();
    let now_ms = parts.env.wall_ms();
    if !has_indexes(&image) {
        return Ok((now_ms, image));
    }
    let written_ms = TierNote::PointMs.get(&image).map_or(now_ms, |last_ms| now_ms.max(last_ms + 1));
    let notes = [
        (TierNote::PointMs, Some(written_ms)),
        (TierNote::PointIntervalMs, Some(parts.restore_point_interval().as_millis() as i64)),
        (TierNote::GarbageSinceMs, parts.findings.lock().garbage_since_ms),
    ];
    let changed = notes.into_iter().filter_map(|(note, it)| Some((note, it?)).filter(|_| note.get(&image) != it));
    parts.change_manifest(ManifestChange::Notes(changed.collect())).await?;
    Ok((written_ms, parts.metadata.image()))
}

/// Returns `image` in the form in which it may be stored. Without a root key, a restore point is not encrypted, so
/// passwords are left out.
fn storable_image(parts: &TierContext, image: &ClusterImage) -> Result<ClusterImage, TierError> {
    if parts.packs().keys().root().is_some() {
        return Ok(image.clone());
    }
    if image.tier.keys().next().is_some() && image.brokers.iter().any(|it| Capability::RootKey.is_declared(image, it)) {
        let why = "cannot encrypt restore points: the cluster is encrypted, but ottla.encryption.root.key is not set \
             on this broker";
        return Err(TierError::Unreadable(why.into()));
    }
    let secrets = all_settings(&image.settings).filter(|(kind, _, key, _)| {
        *kind == ResourceKind::Broker && broker_row(key).is_some_and(|row| row.sensitive())
    });
    let removed = |(kind, name, key, _): (_, &str, &str, _)| MetadataRecord::Config {
        kind,
        name: name.to_owned(),
        key: key.to_owned(),
        value: None,
    };
    let records: Vec<_> = secrets.map(removed).chain(mirrors_without_secrets(image)).collect();
    Ok(ClusterImage { index: image.index, ..image.replay(&records) })
}

/// The restore points to retain among `older`, which is in ascending order.
fn retained_points(
    older: &[(RestorePointName, WallMillis)],
    now_ms: WallMillis,
    retention: Duration,
) -> Vec<RestorePointName> {
    let retention_ms = i64::try_from(retention.as_millis()).unwrap_or(i64::MAX);
    let young: Vec<_> = older.iter().filter(|(_, ms)| now_ms.abs_diff(*ms) < retention_ms as u64).collect();
    let part = |index: usize| young[index].1 / (retention_ms / RETENTION_INTERVALS).max(1);
    let stays = |index: &usize| *index == 0 || index + NEWEST_RETAINED > young.len() || part(index - 1) != part(*index);
    (0..young.len()).filter(stays).map(|index| young[index].0).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn points_are_thinned_out_and_expire() {
        let mut points = Vec::new();
        let hour_ms = 3_600_000;
        for now_ms in (0..48 * hour_ms).step_by(300_000) {
            let kept = retained_points(&points, now_ms, Duration::from_secs(8 * 3600));
            points.retain(|(name, _)| kept.contains(name));
            points.push((RestorePointName { generation: 1, offset: now_ms }, now_ms));
            let age_ms = now_ms - points[0].1;
            assert!(points.len() <= 16 && age_ms < 8 * hour_ms, "{points:?}");
            assert!(age_ms >= now_ms.min(7 * hour_ms), "{points:?}");
        }
        assert_eq!(retained_points(&points, 48 * hour_ms, Duration::ZERO), []);
    }
}
