//! What the bucket has, beside what the manifest names.
//!
//! Invariant: nothing is deleted because of a listing. A pack that the manifest does not know may be all that is left
//! of records which were uploaded behind the point that the cluster was restored from.

use std::collections::BTreeSet;

use crate::tier_parts::TierParts;
use ottla_metadata::tier::PackId;
use ottla_metadata::{ClusterImage, Order};
use ottla_packs::TierError;

/// An error names so many objects.
const NAMES_MAX: usize = 20;

/// An object in the folder of packs: its name, its id if that is one, and its bytes.
type ListedPack = (String, Option<PackId>, u64);

/// Reports the objects that the manifest does not know, and the live packs that the bucket does not have.
pub async fn compare(parts: &TierParts) -> Result<(), TierError> {
    let before = parts.metadata.image();
    let (listed, after) = (parts.packs().list().await?, parts.metadata.image());
    let mut unknown = listed.iter().filter(|object| !is_known(object, [&before, &after]));
    if let Some((example, ..)) = unknown.next() {
        let objects = 1 + unknown.count();
        tracing::warn!(objects, example, "the bucket has packs that this cluster does not know, leaving them alone");
    }
    let found: BTreeSet<PackId> = listed.iter().filter_map(|(_, id, _)| *id).collect();
    let mut missing =
        before.tier.packs().filter(|(id, _)| names(&before, *id) && names(&after, *id) && !found.contains(id));
    if let Some((id, _)) = missing.next() {
        let (objects, example) = (1 + missing.count(), format!("{:032x}", { id.0 }));
        tracing::error!(
            objects,
            example,
            "packs with live records are missing in the bucket: check its lifecycle rules"
        );
    }
    Ok(())
}

/// Fails while a pack that the manifest does not know may hold what `order` removes: the receipt would not be true.
pub async fn check_reach(parts: &TierParts, order: &Order) -> Result<(), TierError> {
    if !order.kind.erases() && !order.kind.retires() {
        return Ok(());
    }
    let before = parts.metadata.image();
    let (listed, after, mut holding) = (parts.packs().list().await?, parts.metadata.image(), Vec::new());
    for (name, id, bytes) in listed.iter().filter(|object| !is_known(object, [&before, &after])) {
        let Some(id) = id else { continue };
        let may_hold = match parts.packs().table(*id, *bytes).await {
            // This broker's image may lack packs that were begun after the order. They have it applied.
            Ok(runs) => runs.iter().any(|(of, run)| of.topic == order.topic && run.order < order.id),
            Err(TierError::Missing(_)) => false,
            Err(failure @ TierError::Unavailable(_)) => return Err(failure),
            Err(_) => true,
        };
        holding.extend(may_hold.then(|| format!("packs/{name}")));
        if holding.len() == NAMES_MAX {
            break;
        }
    }
    if holding.is_empty() {
        return Ok(());
    }
    Err(TierError::Unavailable(format!(
        "order {} waits for packs of its topic that this cluster does not know, as after a restore. Delete them: {}",
        order.id,
        holding.join(", ")
    )))
}

/// True if a restore from this image needs the pack.
pub fn names(image: &ClusterImage, id: PackId) -> bool {
    image.tier.pack(id).is_some_and(|pack| pack.live_bytes > 0)
}

fn is_known((_, id, _): &ListedPack, images: [&ClusterImage; 2]) -> bool {
    id.is_some_and(|id| images.iter().any(|image| image.tier.pack(id).is_some()))
}
