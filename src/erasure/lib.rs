//! The task that carries out orders on one node, and encrypts the records that a topic already has (decision 31).
//!
//! It works in rounds. Each log that needs a pass gets a turn (`passes`). For the topics whose logs are all through,
//! the data directories are purged, retired keys leave the ring, and the orders are reported (`duties`).
//!
//! Invariants: a key is destroyed only after every log here has stopped needing it, and an order is reported only after
//! all of that is on disk. The task keeps nothing of its own: after a restart, the logs' rows and the reports in the
//! image say what is left, and every step may be repeated. Without orders and encryption it only watches the image.

mod duties;
mod passes;

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;

use crate::duties::Duties;
use crate::passes::Passes;
use ottla_base::env::Env;
use ottla_config::Config;
use ottla_metadata::Metadata;
use ottla_partitions::Partitions;

/// The pause while work waits for something else, and after a failure.
const WAITING_PAUSE: Duration = Duration::from_millis(500);
const FAILED_PAUSE: Duration = Duration::from_secs(10);

/// What the task works with.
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
        let (mut images, mut passes) = (metadata.watch(), Passes::new(&env, &config, &partitions));
        let mut duties = Duties::new(&env, metadata, &config.load(), &partitions);
        loop {
            let image = images.borrow_and_update().clone();
            partitions.reconciled_to(image.index.next_offset).await;
            let has_more = passes.take_turns(&image.orders).await;
            duties.fulfil(&image, &mut passes).await;
            if has_more {
                continue;
            }
            if !passes.is_idle() || !duties.is_idle() {
                env.sleep(WAITING_PAUSE).await;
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
