//! The tasks of the tier (decision 29).
//!
//! On every broker, the *uploader* sends up what its leaders have, and another task fetches tiers back. On one broker,
//! the *keeper* writes restore points, rewrites packs and deletes objects.
//!
//! Invariants: only the keeper deletes what the manifest names. No task here holds up a producer, an election or a
//! start. A round that panics is logged, and the next one begins from the manifest.

mod copies;
mod fetch_back;
mod keeper;
mod ownership;
mod pack_keys;
mod rewrite_plan;
mod rewriter;
mod shipping;
mod tier_parts;
mod uploader;

use std::time::Duration;

use ottla_base::env::BoxFuture;
pub use tier_parts::TierParts;

/// Starts the tasks of a broker that has a tier.
pub fn start(parts: &TierParts) {
    parts.env.spawn(repeat(parts.clone(), |parts, mut uploader: uploader::Uploader| {
        Box::pin(async move { (uploader.round(&parts).await, uploader) })
    }));
    parts.env.spawn(repeat(parts.clone(), |parts, mut keeper: keeper::Keeper| {
        Box::pin(async move { (keeper.round(&parts).await, keeper) })
    }));
    parts.env.spawn(repeat(parts.clone(), |parts, ()| Box::pin(async move { (fetch_back::round(&parts).await, ()) })));
}

/// Runs rounds for ever. Each gives the pause before the next, which a new order ends early.
async fn repeat<S: Default + Send + 'static>(
    parts: TierParts,
    round: fn(TierParts, S) -> BoxFuture<'static, (Duration, S)>,
) {
    let (mut state, mut images) = (S::default(), parts.metadata.watch());
    loop {
        let (latest, pause) = (parts.metadata.image().orders.latest(), parts.interval());
        let (pause, next) = parts.env.spawn(round(parts.clone(), state)).await.unwrap_or_else(|failure| {
            tracing::error!(%failure, "a task of tiered storage failed, starting it again");
            (pause, S::default())
        });
        state = next;
        let ordered = async {
            if images.wait_for(|image| image.orders.latest() != latest).await.is_err() {
                std::future::pending::<()>().await;
            }
        };
        parts.env.timeout(pause, ordered).await;
    }
}
