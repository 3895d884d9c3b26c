//! The upload protocol for a pack: it is recorded as begun in the manifest, then uploaded with a PUT, then committed.
//!
//! Invariant: no object is written before it is recorded in the manifest.

use tokio::task::JoinHandle;

use crate::pack_keys::PackKeys;
use crate::tier_parts::TierContext;
use ottla_base::error::ErrorCode;
use ottla_metadata::tier::PackId;
use ottla_metadata::{ClusterImage, RunRewrite, TierChange, Upload};
use ottla_tier_format::{PackWriter, TierError};

/// A pack whose PUT is under way.
pub struct InFlightPack {
    pack: PackId,
    bytes: u32,
    put: JoinHandle<Result<(), TierError>>,
}

impl InFlightPack {
    /// Records a pack that was built from `image` as begun, and starts its PUT.
    pub async fn begin(
        parts: &TierContext,
        image: &ClusterImage,
        writer: PackWriter,
        keys: &PackKeys,
    ) -> Result<InFlightPack, TierError> {
        let pack = writer.id();
        let bytes = writer.bytes();
        let packs = parts.packs().clone();
        parts.change(TierChange::Begin { pack, order: image.orders.latest(), keys: keys.made() }).await?;
        Ok(InFlightPack { pack, bytes, put: parts.env.spawn(async move { packs.put(writer).await }) })
    }

    /// Waits for the PUT. The pack remains in the begun state, unless the PUT fails.
    pub async fn await_upload(self, parts: &TierContext) -> Result<(), TierError> {
        let Err(failure) = self.put.await.unwrap_or_else(|failure| Err(TierError::Unavailable(failure.to_string())))
        else {
            return Ok(());
        };
        // If this fails too, the tier maintainer abandons the pack later.
        let abandoned = parts.change(TierChange::Abandon(vec![self.pack])).await;
        if abandoned.is_err() || parts.metadata.image().tier.pack(self.pack).is_none() {
            // This process may have been paused for so long that its PUT arrived after the tier maintainer deleted the
            // pack.
            let _ = parts.packs().delete(self.pack).await;
        }
        Err(failure)
    }

    /// Waits for the PUT and commits the pack. Returns whether each upload and rewrite was accepted.
    pub async fn commit(
        self,
        parts: &TierContext,
        uploads: Vec<Upload>,
        rewrites: Vec<RunRewrite>,
    ) -> Result<Vec<bool>, TierError> {
        let pack = self.pack;
        let bytes = self.bytes;
        self.await_upload(parts).await?;
        let why = match parts.metadata.change_tier(TierChange::Commit { pack, bytes, uploads, rewrites }).await {
            Ok(taken) => return Ok(taken),
            Err(why) => why,
        };
        if why.code == ErrorCode::InvalidRequest && parts.metadata.image().tier.owner.other.is_none() {
            // The pack was abandoned, perhaps so long ago that the tier maintainer no longer tracks it.
            parts.packs().delete(pack).await?;
        }
        let _ = parts.change(TierChange::Abandon(vec![pack])).await;
        Err(TierError::Unavailable(format!("the controller did not register an uploaded object: {why}")))
    }
}
