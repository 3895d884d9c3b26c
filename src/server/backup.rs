//! A consistent copy of a running broker's disks.
//!
//! Invariants: everything acknowledged before the copy began is in it. Records are copied before metadata, so that the
//! copy's metadata is never older than its records: no topic of a record is unknown, no producer id is given twice. The
//! broker serves meanwhile; only sealing and reclaiming wait.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ottla_base::env::Env;
use ottla_base::ids::{Offset, PartitionIndex};
use ottla_config::Config;
use ottla_metadata::MetaStore;
use ottla_partitions::{Partition, Partitions};
use ottla_storage::backups::{self, Manifest};
use ottla_storage::dirs::DataDir;

use super::disks::Disks;

/// How long a backup waits for its records to be committed, and the polling interval.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(3);
const COMMIT_PAUSE: Duration = Duration::from_millis(20);

/// The disks that a backup copies.
pub(super) struct BackupSource {
    pub directories: Vec<Arc<DataDir>>,
    /// How many were lost before the start.
    lost: usize,
    metadata: Arc<dyn MetaStore>,
    cluster_id: String,
    node_id: i32,
}

impl BackupSource {
    pub(super) fn of(disks: &Disks, config: &Config) -> Arc<BackupSource> {
        Arc::new(BackupSource {
            directories: disks.directories.clone(),
            lost: disks.lost.len(),
            metadata: disks.metadata.clone(),
            cluster_id: disks.cluster_id.to_string(),
            node_id: config.broker().node_id,
        })
    }

    /// Makes a backup in `to`, which must be empty or not exist. With `own_copies`, no file in it shares its bytes with
    /// the broker's.
    pub(super) async fn back_up(
        self: Arc<Self>,
        env: &Env,
        partitions: &Partitions,
        to: PathBuf,
        own_copies: bool,
    ) -> Result<Manifest, String> {
        // A topic that answers from memory has acknowledged records that are still queued.
        partitions.log_dirs().synced().await;
        let (of_work, folder) = (env.clone(), to.clone());
        let mut manifest = env.blocking(move || self.copy(&of_work, &folder)).await?;
        manifest.uncommitted = uncommitted(env, partitions).await;
        env.blocking(move || {
            let owned = if own_copies { backups::own_copies(&to) } else { Ok(()) };
            owned.and_then(|()| manifest.seal(&to)).map_err(|e| format!("{}: {e}", to.display()))
        })
        .await
    }

    /// Copies records and metadata; the manifest is still to be sealed. Blocking.
    fn copy(&self, env: &Env, to: &Path) -> Result<Manifest, String> {
        let failed = |what: &dyn std::fmt::Display| format!("{}: {what}", to.display());
        let failed_since = self.directories.iter().filter(|directory| directory.engine().failure().is_some()).count();
        match self.lost + failed_since {
            0 => {}
            offline => {
                return Err(failed(&format!("cannot take a complete backup (offline data directories: {offline})")));
            }
        }
        let begun_ms = env.wall_ms();
        backups::prepare(to).map_err(|e| failed(&e))?;
        let folders: Vec<PathBuf> = (1..=self.directories.len()).map(|number| to.join(number.to_string())).collect();
        for (directory, folder) in self.directories.iter().zip(&folders) {
            backups::prepare(folder).map_err(|e| failed(&e))?;
            directory.back_up(folder)?;
        }
        if let Some(first) = folders.first() {
            self.metadata.back_up(&first.join("metadata")).map_err(|e| failed(&e))?;
        }
        Ok(Manifest {
            format: 0,
            program: format!("ottla {}", ottla_base::version::with_commit()),
            cluster_id: self.cluster_id.clone(),
            node_id: self.node_id,
            begun_ms,
            directories: self.directories.iter().map(|directory| super::absolute(&directory.path).into()).collect(),
            files: Vec::new(),
            uncommitted: Vec::new(),
        })
    }
}

/// Waits until all is committed that the logs hold now, and so all that was copied; names the logs for which that
/// takes too long. The high watermark that is stored with a log does not tell: it is that from before its last write.
async fn uncommitted(env: &Env, partitions: &Partitions) -> Vec<(String, PartitionIndex, Offset)> {
    let end = |partition: Arc<Partition>| Some((partition.offsets_if_any()?.log_end, partition));
    let mut waiting: Vec<_> = partitions.all().into_iter().filter_map(end).collect();
    let high_watermark = |partition: &Partition| partition.offsets_if_any().map_or(0, |it| it.high_watermark);
    let deadline = env.now() + COMMIT_TIMEOUT;
    loop {
        waiting.retain(|(end, partition)| high_watermark(partition) < *end);
        if waiting.is_empty() || env.now() >= deadline {
            return waiting.iter().map(|(_, it)| (it.topic_id().to_string(), it.index(), high_watermark(it))).collect();
        }
        env.sleep(COMMIT_PAUSE).await;
    }
}
