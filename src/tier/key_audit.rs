//! Checks the tier's encryption keys by unwrapping them, and repairs what it can.
//!
//! Invariants: a key that a job has destroyed is never written again, and is deleted again if a late PUT has brought it
//! back. A key is wrapped with a new root key only if a job requests it, or every broker has that root key.

use std::collections::BTreeMap;

use crate::tier_parts::TierContext;
use ottla_metadata::ClusterImage;
use ottla_metadata::gate::capabilities::has_root_key_everywhere;
use ottla_tier_format::{RootKeyUsage, TierError};

/// Uploads keys that are missing from the bucket again, from this broker's memory. Returns a failure if a missing key
/// is not in memory.
pub async fn restore_lost_keys(parts: &TierContext) -> Result<Option<TierError>, TierError> {
    let keys = parts.packs().keys();
    let before = parts.metadata.image();
    let destroyed = || before.orders.iter().filter_map(|job| job.tier.as_ref()).flat_map(|it| &it.keys_destroyed);
    if keys.root().is_none() || (before.tier.keys().next().is_none() && destroyed().next().is_none()) {
        return Ok(None);
    }
    let stored = keys.list().await?;
    let mut failure = None;
    for id in destroyed().filter(|id| stored.binary_search(id).is_ok() && before.tier.key(**id).is_none()) {
        keys.delete(*id).await?;
        tracing::warn!(key = format!("{id:016x}"), "deleted a destroyed encryption key that reappeared in the bucket");
    }
    for (id, _) in before.tier.keys().filter(|(id, _)| stored.binary_search(id).is_err()) {
        if !is_still_needed(parts, id).await? {
            continue;
        }
        if !keys.reupload(id).await? {
            failure = Some(TierError::Unreadable(format!(
                "the object `keys/{id:016x}` is missing from the bucket. It holds an encryption key that this broker \
                 has not cached, so records encrypted with that key cannot be read. Restore the object and check the \
                 bucket's lifecycle rules"
            )));
        } else if is_still_needed(parts, id).await? {
            tracing::warn!(
                key = format!("{id:016x}"),
                "an encryption key object was missing from the bucket and has been uploaded again from this broker's \
                 cache"
            );
        } else {
            keys.delete(id).await?;
        }
    }
    Ok(failure)
}

/// Opens every key and the head of every restore point, and rewraps them with the current root key if `is_requested` is
/// set or it is safe to do so. Publishes which root keys are needed, and fails if a key cannot be unwrapped.
pub async fn audit_keys(parts: &TierContext, is_requested: bool) -> Result<(), TierError> {
    let packs = parts.packs();
    let image = parts.metadata.image();
    let current = packs.keys().root().map(|root| root.fingerprint());
    let current = current.filter(|root| is_requested || has_root_key_everywhere(&image, root));
    let current = current.and_then(|root| u64::from_str_radix(&root, 16).ok());
    let mut uses = BTreeMap::<u64, RootKeyUsage>::new();
    let mut failure = None;
    for (id, _) in image.tier.keys() {
        let (mut root, opened) = match packs.keys().open_stored(id).await {
            // `restore_lost_keys` reports it.
            Err(TierError::Missing(_)) => continue,
            outcome => outcome?,
        };
        if opened.is_ok() && current.is_some() && root != current && rewrap_key(parts, id).await? {
            root = current;
        }
        failure = opened.err().filter(|_| packs.keys().root().is_some()).or(failure);
        uses.entry(root.unwrap_or(0)).or_default().keys += 1;
    }
    for name in packs.restore_points().await? {
        let rewrap = async {
            let root = packs.restore_point_header(name).await?.root;
            if current.is_none() || root == current {
                return Ok(root);
            }
            let (point, encoder) = match packs.read_restore_point(name).await {
                Err(TierError::Unreadable(_)) => return Ok(root),
                point => (point?, packs.clone()),
            };
            let bytes = parts.env.blocking(move || encoder.encode_restore_point(&point)).await;
            packs.put_restore_point(name, bytes).await.map(|()| current)
        };
        match rewrap.await {
            Err(failure @ TierError::Unavailable(_)) => return Err(failure),
            root => root.into_iter().flatten().for_each(|root| uses.entry(root).or_default().restore_points += 1),
        }
    }
    parts.tier.meters().set_root_keys(Some(uses));
    failure.map_or(Ok(()), Err)
}

/// Writes a cached key with the current root key. False if the key is no longer needed.
async fn rewrap_key(parts: &TierContext, id: u64) -> Result<bool, TierError> {
    if !is_still_needed(parts, id).await? {
        return Ok(false);
    }
    parts.packs().keys().reupload(id).await?;
    if parts.synced_image().await?.tier.key(id).is_none() {
        parts.packs().keys().delete(id).await?;
    }
    Ok(true)
}

/// False for a key that the tier maintainer may be about to destroy. Also checks with the controller, because this
/// broker's image could predate the destruction.
async fn is_still_needed(parts: &TierContext, id: u64) -> Result<bool, TierError> {
    let is_needed = |image: &ClusterImage| {
        image.tier.key(id).is_some_and(|key| {
            image.topics.by_id(key.topic).is_some() && key.generation >= image.orders.retired_below(key.topic)
        })
    };
    Ok(is_needed(&parts.metadata.image()) && is_needed(&*parts.synced_image().await?))
}
