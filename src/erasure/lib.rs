//! The background task that runs erasure and key jobs on one node, and encrypts a topic's existing records (decision
//! 31). Exported fields and JSON keys call a job an *order*.
//!
//! In each iteration, `passes` gives a turn to every log that needs rewriting. Once all logs of a topic are rewritten,
//! `duties` purges the data directories, removes retired keys from the key ring and reports the jobs to the controller.
//!
//! Invariants:
//! * A key is destroyed only after no log on this node needs it. A job is reported only after all of its work is on
//!   disk.
//! * The task keeps no state of its own. After a restart, the logs' progress rows and the reports in the metadata image
//!   determine the remaining work, and every step is idempotent.
//! * Without jobs and encryption, the task only watches the metadata image.
//!
//! Test suite in `compat-tests`: `erasure`.

mod duties;
mod passes;

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;

use crate::duties::ErasureTasks;
use crate::passes::ErasurePasses;
use ottla_base::env::Env;
use ottla_config::Config;
use ottla_metadata::Metadata;
use ottla_partitions::Partitions;

/// The pause while work is blocked on something else, and the pause after a failure.
const BLOCKED_BACKOFF: Duration = Duration::from_millis(500);
const FAILURE_BACKOFF: Duration = Duration::from_secs(10);

/// The dependencies of the erasure task.
pub struct Eraser {
    pub env: Env,
    pub config: Arc<ArcSwap<Config>>,
    pub metadata: Metadata,
    pub partitions: Partitions,
}

impl Eraser {
    /// Runs for as long as the node does.
    pub async fn run(self) {
        let Eraser { env, config, metadata, partitions } = self;
        let mut images = metadata.watch();
        let mut passes = ErasurePasses::new(&env, &config, &partitions);
        let mut duties = ErasureTasks::new(&env, metadata, &config.load(), &partitions);
        loop {
            let image = images.borrow_and_update().clone();
            partitions.reconciled_to(image.index.next_offset).await;
            let has_more = passes.run_turns(&image.orders).await;
            duties.run_pending(&image, &mut passes).await;
            if has_more {
                continue;
            }
            if !passes.is_idle() || !duties.is_idle() {
                env.sleep(BLOCKED_BACKOFF).await;
                continue;
            }
            tokio::select! {
                biased;
                changed = images.changed() => if changed.is_err() { return },
                () = passes.more() => {}
            }
        }
    }
}
