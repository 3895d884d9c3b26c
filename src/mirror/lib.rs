//! Mirroring: copies topics from another cluster and preserves their offsets. Mirrored topics are read-only until the
//! cutover, which the code calls a *stop* (decision 28).
//!
//! ```text
//!  commands ──> the controller (`MirrorChange`) ──> the metadata image ──> copying, on every broker
//!                                                                        syncing, on one broker
//! ```
//!
//! Main modules:
//! * `commands` validates mirror commands and turns them into changes for the controller.
//! * `copying` fetches records for the partitions that this broker leads.
//! * `syncing` copies everything else, such as topics, settings and group offsets, and performs the cutover. It runs on
//!   the active broker with the lowest ID.
//! * `survey` detects a source broker with outdated metadata.
//! * `report` provides a mirror's status.
//!
//! Invariants:
//! * A mirror never writes to its source.
//! * All state that must survive a broker failure is in the cluster metadata or in the logs.
//! * Without mirrors, the only task is one that waits for metadata changes.
//!
//! Test suites in `compat-tests`: `mirroring`, `moving`.

mod commands;
mod copying;
mod identity;
mod link;
mod report;
mod settings;
mod source;
mod survey;
mod syncing;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

pub use link::MirrorDependencies;

use link::{AbortOnDropTask, MirrorLink, MirrorStatus};
use ottla_admin::mirrors::{MirrorCommand, MirrorSource, MirrorsReport};
use ottla_base::env::spawn_critical;
use ottla_base::error::ApiError;
use ottla_metadata::maintenance_broker;
use ottla_metadata::{ClusterImage, MirrorDefinition};

/// The mirrors running on one broker.
pub struct Mirrors {
    parts: Arc<MirrorDependencies>,
    running: Mutex<BTreeMap<String, RunningMirror>>,
}

struct RunningMirror {
    source: MirrorSource,
    status: Arc<MirrorStatus>,
    copying: Option<AbortOnDropTask>,
    syncing: Option<AbortOnDropTask>,
}

impl Mirrors {
    /// Starts the task that follows the metadata.
    pub fn start(parts: MirrorDependencies) -> Arc<Mirrors> {
        let mirrors = Arc::new(Mirrors { parts: Arc::new(parts), running: Mutex::default() });
        let of_task = mirrors.clone();
        let mut images = mirrors.parts.metadata.watch();
        spawn_critical(&mirrors.parts.env, "mirrors", async move {
            loop {
                let image = images.borrow_and_update().clone();
                of_task.follow(&image);
                if images.changed().await.is_err() {
                    return;
                }
            }
        });
        mirrors
    }

    /// Executes a command from an authorized user. Returns the affected topics.
    pub async fn command(&self, command: MirrorCommand) -> Result<Vec<String>, ApiError> {
        commands::carry_out(&self.parts, command).await
    }

    /// Reports the status of all mirrors as seen by this broker. Iterates over all their partitions.
    pub fn report(&self) -> MirrorsReport {
        let image = self.parts.metadata.image();
        let facts = |(name, definition)| {
            let status = self.running.lock().get(name).map(|running| running.status.clone()).unwrap_or_default();
            report::mirror(&self.parts, &image, name, definition, &status)
        };
        MirrorsReport {
            metadata_offset: image.index.next_offset,
            mirrors: MirrorDefinition::all(&image).map(facts).collect(),
        }
    }

    fn follow(&self, image: &ClusterImage) {
        let defined: BTreeMap<&str, MirrorDefinition> = MirrorDefinition::all(image).collect();
        let first = maintenance_broker(&image.brokers);
        let mut running = self.running.lock();
        running.retain(|name, it| defined.get(name.as_str()).is_some_and(|defined| defined.source == it.source));
        for (name, definition) in &defined {
            let mirror = running.entry((*name).to_owned()).or_insert_with(|| RunningMirror {
                source: definition.source.clone(),
                status: Arc::default(),
                copying: None,
                syncing: None,
            });
            let env = &self.parts.env;
            let status = &mirror.status;
            let link = || {
                let link = MirrorLink::new(&self.parts, name, definition, status);
                link.inspect_err(|why| status.record_unusable(name, why)).ok()
            };
            // A task that has panicked is replaced.
            if mirror.copying.as_ref().is_none_or(AbortOnDropTask::has_ended) {
                mirror.copying = link().map(|link| AbortOnDropTask::spawn(env, copying::run(link)));
            }
            if first != Some(self.parts.partitions.node()) {
                mirror.syncing = None;
                *status.sync.lock() = None;
            } else if mirror.syncing.as_ref().is_none_or(AbortOnDropTask::has_ended) {
                mirror.syncing = link().map(|link| AbortOnDropTask::spawn(env, syncing::run(link)));
            }
        }
    }
}
