//! The way of a pack into the bucket: begun in the manifest, then its PUT, then committed.
//!
//! Invariant: no object is written that the manifest has not heard of first.

use tokio::task::JoinHandle;

use crate::pack_keys::PackKeys;
use crate::tier_parts::TierParts;
use ottla_base::error::ErrorCode;
use ottla_metadata::tier::PackId;
use ottla_metadata::{ClusterImage, RunRewrite, TierChange, Upload};
use ottla_packs::{PackWriter, TierError};

/// A pack whose PUT is under way.
pub struct Shipment {
    pack: PackId,
    bytes: u32,
    put: JoinHandle<Result<(), TierError>>,
}

impl Shipment {
    /// Begins a pack that was made from `image`, and starts its PUT.
    pub async fn begin(
        parts: &TierParts,
        image: &ClusterImage,
        writer: PackWriter,
        keys: &PackKeys,
    ) -> Result<Shipment, TierError> {
        let (pack, bytes, packs) = (writer.id(), writer.bytes(), parts.packs().clone());
        parts.change(TierChange::Begin { pack, order: image.orders.latest(), keys: keys.made() }).await?;
        Ok(Shipment { pack, bytes, put: parts.env.spawn(async move { packs.put(writer).await }) })
    }

    /// Waits for the PUT and commits the pack; for each upload and rewrite, whether it was taken.
    pub async fn commit(
        self,
        parts: &TierParts,
        uploads: Vec<Upload>,
        rewrites: Vec<RunRewrite>,
    ) -> Result<Vec<bool>, TierError> {
        let Shipment { pack, bytes, put } = self;
        let put = put.await.unwrap_or_else(|failure| Err(TierError::Unavailable(failure.to_string())));
        let may_be_committed = put.is_ok();
        let failure = match put {
            Ok(()) => match parts.metadata.change_tier(TierChange::Commit { pack, bytes, uploads, rewrites }).await {
                Ok(taken) => return Ok(taken),
                Err(why) => {
                    if why.code == ErrorCode::InvalidRequest {
                        // It was abandoned, perhaps so long ago that the keeper has forgotten it.
                        parts.packs().delete(pack).await?;
                    }
                    TierError::Unavailable(format!("the controller did not commit a pack: {why}"))
                }
            },
            Err(failure) => failure,
        };
        // If this fails too, the keeper abandons the pack later.
        let abandoned = parts.change(TierChange::Abandon(vec![pack])).await;
        let is_watched = abandoned.is_ok() && parts.metadata.image().tier.pack(pack).is_some();
        if !may_be_committed && !is_watched {
            // This process may have been paused for so long that its PUT arrived after the keeper's deletion.
            let _ = parts.packs().delete(pack).await;
        }
        Err(failure)
    }
}
