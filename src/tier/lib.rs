//! The background tasks of tiered storage (decision 29).
//!
//! On every broker:
//! * `uploader` uploads the batches of the partitions that the broker leads.
//! * `reclaimer` rewrites the broker's share of the packs, to remove deleted and erased records.
//! * `fetch_back` downloads tiered data to the local disks when a topic's settings request it.
//!
//! On the one broker that is the *tier maintainer*:
//! * `maintainer` writes restore points and deletes objects.
//! * `auditor` compares the bucket with the manifest, and reports completed erasure and key jobs.
//! * `indexer` moves old runs from the manifest into index objects.
//!
//! Invariants:
//! * Only the tier maintainer deletes objects that the manifest refers to.
//! * No task blocks an election or startup. Producers are blocked only if the cluster's metadata has reverted to an
//!   earlier state, as after a restore.
//! * A panic in a task is logged, and its next iteration restarts from the manifest.
//!
//! Test suites in `compat-tests`: `tiering`, `restoring`.

mod adoption;
mod auditor;
mod copies;
mod fetch_back;
mod index_edit;
mod indexer;
mod key_audit;
mod maintainer;
mod ownership;
mod pack_keys;
mod reclaimer;
mod restore_points;
mod rewrite_plan;
mod rewriter;
mod search;
mod shipping;
mod tally;
mod tier_parts;
mod upload_turns;
mod uploader;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use ottla_base::env::{BoxFuture, Env};
use ottla_metadata::ClusterImage;
pub use tier_parts::{SchemaImport, TierContext, TierSharedState};

const PAUSE_AFTER_PANIC: Duration = Duration::from_secs(5);

/// Starts the tasks of a broker that has a tier.
pub fn start(parts: &TierContext) {
    start_task(parts, |parts, mut uploader: uploader::Uploader| {
        Box::pin(async move { (uploader.round(&parts).await, uploader) })
    });
    start_task(parts, |parts, mut maintainer: maintainer::TierMaintainer| {
        Box::pin(async move { (maintainer.round(&parts).await, maintainer) })
    });
    start_task(parts, |parts, mut reclaimer: reclaimer::Reclaimer| {
        Box::pin(async move { (reclaimer.round(&parts).await, reclaimer) })
    });
    start_task(parts, |parts, mut auditor: auditor::Auditor| {
        Box::pin(async move { (auditor.round(&parts).await, auditor) })
    });
    start_task(parts, |parts, ()| Box::pin(async move { (fetch_back::round(&parts).await, ()) }));
}

/// One round of a task. It yields the pause before the next round, and the state to pass to it.
type TaskRound<S> = BoxFuture<'static, (Duration, S)>;

fn start_task<S: Default + Send + 'static>(parts: &TierContext, round: fn(TierContext, S) -> TaskRound<S>) {
    let env = parts.env.clone();
    let images = parts.metadata.watch();
    let parts = parts.clone();
    env.spawn(repeat(env.clone(), images, move |state| round(parts.clone(), state)));
}

/// Runs rounds indefinitely. A new job, or a change of bucket ownership, ends a pause early.
async fn repeat<S: Default + Send + 'static>(
    env: Env,
    mut images: watch::Receiver<Arc<ClusterImage>>,
    round: impl Fn(S) -> TaskRound<S>,
) {
    let mut state = S::default();
    loop {
        let changes_of = |image: &ClusterImage| (image.orders.latest(), image.tier.owner.other);
        let seen = changes_of(&images.borrow());
        let (pause, next) = env.spawn(round(state)).await.unwrap_or_else(|failure| {
            if failure.is_panic() {
                tracing::error!(%failure, "a tiered storage task failed, restarting it");
            }
            (PAUSE_AFTER_PANIC, S::default())
        });
        state = next;
        let has_changes = async {
            if images.wait_for(|image| changes_of(image) != seen).await.is_err() {
                std::future::pending::<()>().await;
            }
        };
        env.timeout(pause, has_changes).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn after_a_panic_the_rounds_go_on_from_nothing() {
        let env = Env::real();
        let (tell, mut told) = tokio::sync::mpsc::channel(16);
        let round = move |rounds: u32| -> TaskRound<u32> {
            let tell = tell.clone();
            Box::pin(async move {
                tell.send(rounds).await.unwrap();
                assert!(rounds < 2, "the uploader has a fault");
                (Duration::from_secs(30), rounds + 1)
            })
        };
        env.spawn(repeat(env.clone(), watch::channel(Arc::default()).1, round));
        for expected in [0, 1, 2, 0, 1] {
            assert_eq!(told.recv().await, Some(expected));
        }
    }
}
