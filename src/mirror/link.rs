//! The context shared by the tasks of one mirror: the broker's components, the client for the source, and the status.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::copying::progress::PartitionCopy;
use crate::settings::MirrorSettings;
use ottla_admin::mirrors::MirrorNotice;
use ottla_base::env::{Env, spawn_critical};
use ottla_base::ids::TopicIdPartition;
use ottla_client::{KafkaClient, RetryPolicy};
use ottla_config::Config;
use ottla_metadata::{Metadata, MirrorChange, MirrorDefinition, MirrorOutcome};
use ottla_partitions::Partitions;

const LOCAL_RETRY_TIMEOUT: Duration = Duration::from_secs(3);

/// The broker components that mirrors depend on.
pub struct MirrorDependencies {
    pub env: Env,
    pub config: Arc<ArcSwap<Config>>,
    pub metadata: Metadata,
    pub partitions: Partitions,
    /// Creates a client for this cluster with full permissions. Returns `None` once the broker has stopped.
    pub client: Box<dyn Fn() -> Option<KafkaClient> + Send + Sync>,
}

/// The context that one task of a mirror works with.
pub struct MirrorLink {
    pub parts: Arc<MirrorDependencies>,
    pub name: String,
    pub cluster_id: String,
    pub settings: MirrorSettings,
    pub source: KafkaClient,
    pub status: Arc<MirrorStatus>,
}

/// The status that a mirror's tasks publish for its report.
#[derive(Default)]
pub struct MirrorStatus {
    /// The partitions that this broker leads.
    pub partitions: Mutex<BTreeMap<TopicIdPartition, Arc<Mutex<PartitionCopy>>>>,
    pub copied_bytes: AtomicU64,
    /// `None` unless this broker runs the sync task.
    pub sync: Mutex<Option<SyncStatus>>,
    /// Why this broker cannot use settings that another broker has accepted.
    pub unusable: Mutex<Option<String>>,
}

/// The outcome of the last round of syncing.
#[derive(Clone, Default)]
pub struct SyncStatus {
    pub last_response: Option<Instant>,
    pub groups: usize,
    /// The notices, grouped by area.
    pub notices: BTreeMap<&'static str, Vec<MirrorNotice>>,
    pub stop_waits_for: Option<MirrorNotice>,
}

/// A task that is aborted when its owner drops it.
pub struct AbortOnDropTask(JoinHandle<()>);

impl MirrorLink {
    pub fn new(
        parts: &Arc<MirrorDependencies>,
        name: &str,
        definition: &MirrorDefinition,
        status: &Arc<MirrorStatus>,
    ) -> Result<Arc<MirrorLink>, String> {
        let settings = MirrorSettings::read(&parts.env, &parts.config.load(), name, &definition.source)?;
        let source = settings.client();
        let cluster_id = definition.cluster_id.clone();
        let parts = parts.clone();
        let name = name.to_owned();
        let status = status.clone();
        Ok(Arc::new(MirrorLink { parts, name, cluster_id, settings, source, status }))
    }

    pub fn env(&self) -> &Env {
        &self.parts.env
    }

    /// A client of this cluster; `None` once the broker has stopped.
    pub fn local_client(&self) -> Option<KafkaClient> {
        Some((self.parts.client)()?.with_retries(RetryPolicy { timeout: LOCAL_RETRY_TIMEOUT, ..RetryPolicy::DEFAULT }))
    }

    pub async fn change(&self, change: MirrorChange) -> Result<MirrorOutcome, String> {
        self.parts.metadata.change_mirror(&self.name, change).await.map_err(|why| format!("controller error: {why}"))
    }

    /// `mirror.metadata.refresh.interval.ms`.
    pub fn refresh_interval(&self) -> Duration {
        Duration::from_millis(self.parts.config.load().broker().mirror_metadata_refresh_interval_ms.unsigned_abs())
    }
}

impl MirrorStatus {
    pub fn record_unusable(&self, mirror: &str, why: &str) {
        if self.unusable.lock().replace(why.to_owned()).is_none() {
            tracing::error!(
                mirror,
                why,
                "cannot start the mirror on this broker because of an error in the mirror's settings"
            );
        }
    }
}

impl AbortOnDropTask {
    pub fn spawn(env: &Env, task: impl Future<Output = ()> + Send + 'static) -> AbortOnDropTask {
        AbortOnDropTask(spawn_critical(env, "mirror link", task))
    }

    pub fn has_ended(&self) -> bool {
        self.0.is_finished()
    }
}

impl Drop for AbortOnDropTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}
