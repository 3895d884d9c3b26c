//! The task that has old batches put in the order of their partitions, while little is written.
//!
//! Invariant: one data directory is arranged at a time.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;

use super::registry::Partitions;
use ottla_base::env::Env;
use ottla_config::Config;
use ottla_storage::dirs::DataDir;

/// The interval between two checks.
const PAUSE: Duration = Duration::from_secs(10);
/// A directory that gets this many bytes in one interval is busy, and is not arranged.
const BUSY_BYTES: u64 = 80 << 20;
/// Below this many bytes in one interval a directory is idle. They include the rows of arranged batches.
const IDLE_BYTES: u64 = 32 << 20;

/// The arranging task.
pub struct Arranger {
    pub env: Env,
    pub partitions: Partitions,
    pub config: Arc<ArcSwap<Config>>,
}

impl Arranger {
    /// Arranges for ever, as long as `ottla.arrange.batches` is set.
    pub async fn run(self) {
        let mut written = HashMap::new();
        loop {
            self.env.sleep(PAUSE).await;
            for directory in &self.partitions.log_dirs().open {
                let bytes = || directory.engine().written_bytes();
                // The first check only establishes the baseline.
                let before = written.insert(directory.id, bytes()).unwrap_or(0);
                let is_idle = bytes().saturating_sub(before) < IDLE_BYTES;
                while bytes().saturating_sub(before) < BUSY_BYTES
                    && self.config.load().broker().ottla_arrange_batches
                    && self.arrange(directory, is_idle).await
                {}
            }
        }
    }

    /// Arranges some of the oldest batches, off the async workers. Returns whether there may be more.
    async fn arrange(&self, directory: &Arc<DataDir>, is_idle: bool) -> bool {
        let (directory, env) = (directory.clone(), self.env.clone());
        let work = move || match directory.arrange(&env, is_idle) {
            Err(failure) if !directory.engine().is_closed() => {
                let directory = directory.path.display();
                tracing::warn!(
                    %directory, %failure,
                    "cannot arrange old batches by partition, reading them may be slower"
                );
                true
            }
            outcome => outcome.unwrap_or(false),
        };
        self.env.blocking(work).await
    }
}
