//! Lists the restore points of a cluster, and chooses one.

use bytes::Bytes;
use serde::Serialize;

use ottla_base::ids::WallMillis;
use ottla_metadata::ClusterImage;
use ottla_metadata::tier::{RemoteKind, TierNote};
use ottla_tier_format::{Packs, RestorePointName, TierError};

/// One restore point.
#[derive(Serialize)]
pub struct ListedPoint {
    pub name: String,
    /// This field and the next two are `None` if the restore point cannot be read.
    pub written_ms: Option<WallMillis>,
    pub topics: Option<usize>,
    pub tier_bytes: Option<u64>,
    /// Why the restore point cannot be read.
    pub error: Option<String>,
}

pub(super) async fn list(packs: &Packs) -> Result<Vec<ListedPoint>, String> {
    let mut listed = Vec::new();
    for name in packs.restore_points().await.map_err(|error| error.to_string())? {
        let read = match packs.read_restore_point(name).await {
            Err(TierError::Missing(_)) => continue,
            Err(TierError::Unavailable(why)) => return Err(why),
            read => read,
        };
        let point = read.as_ref().ok();
        listed.push(ListedPoint {
            name: format!("{}-{}", name.generation, name.offset),
            written_ms: point.map(|point| point.written_ms),
            topics: point.map(|point| point.image.topics.len()),
            tier_bytes: point.map(|point| point.image.tier.logs().map(|(_, log)| log.bytes).sum()),
            error: read.as_ref().err().map(TierError::to_string),
        });
    }
    Ok(listed)
}

/// Returns the bytes of the `named` restore point, or else of the newest. If the newest belongs to a cluster that
/// started empty, claimed the bucket and has tiered nothing, the previous cluster's newest restore point is used
/// instead.
pub(super) async fn chosen(packs: &Packs, named: Option<RestorePointName>) -> Result<Bytes, String> {
    let choose = async {
        if let Some(name) = named {
            return packs.get_restore_point(name).await;
        }
        let names = packs.restore_points().await?;
        let newest = names.last().ok_or_else(|| TierError::Missing("the restore point".into()))?;
        let bytes = packs.get_restore_point(*newest).await?;
        let image = packs.decode_restore_point(&bytes).await?.image;
        let first = TierNote::FirstGeneration.get(&image).filter(|_| !has_tiered_records(&image));
        let Some(earlier) = first.and_then(|first| names.iter().rfind(|name| name.generation < first)) else {
            return Ok(bytes);
        };
        let earlier = packs.get_restore_point(*earlier).await?;
        let Ok(before) = packs.decode_restore_point(&earlier).await.map(|point| point.image) else { return Ok(bytes) };
        let is_related =
            before.topics.iter().any(|it| image.topics.by_id(it.id).is_some() || image.topics.was_deleted(it.id));
        Ok(if !is_related && has_tiered_records(&before) { earlier } else { bytes })
    };
    choose
        .await
        .map_err(|error| format!("{error}. Use --list to show the restore points and --restore-point to select one"))
}

fn has_tiered_records(image: &ClusterImage) -> bool {
    image.tier.logs().any(|((kind, _), log)| kind == RemoteKind::Tiered && log.start < log.end)
}
