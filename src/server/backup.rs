//! Online backup: a point-in-time copy of all data directories of a running broker.
//!
//! Invariants: a backup contains everything that was acknowledged before it began. Its metadata is never older than its
//! records, so no record has an unknown topic and no producer ID is allocated twice. Only the transfer thread waits for
//! the destination, so a backup can be cancelled at any time, and then retains nothing on the broker's disks.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use ottla_base::env::{Env, SupervisedProgress};
use ottla_base::ids::{Offset, PartitionIndex, WallMillis};
use ottla_config::Config;
use ottla_metadata::MetaStore;
use ottla_partitions::{DiskMaintenance, Partition, Partitions};
use ottla_storage::backups::Manifest;
use ottla_storage::backups::staging::StagedBackup;
use ottla_storage::backups::transfer::BackupTransfer;
use ottla_storage::dirs::{DataDir, DirMaintenance};

use super::disks::Disks;

/// How long a backup waits for its records to be committed, and the polling interval.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(3);
const COMMIT_PAUSE: Duration = Duration::from_millis(20);
/// How often a running backup checks the free space of the data directories.
const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The maximum number of concurrent transfers. All but one of them are cancelled transfers that are still blocked on
/// their destinations.
const TRANSFERS_MAX: usize = 8;

/// Where a backup goes, and whether all its files are copies.
#[derive(Clone, Copy)]
pub(super) struct BackupRequest<'a> {
    pub to: &'a Path,
    pub own_copies: bool,
}

/// The disks that a backup copies.
pub(super) struct BackupSource {
    pub directories: Vec<Arc<DataDir>>,
    /// The number of directories that were lost before startup.
    lost: usize,
    metadata: Arc<dyn MetaStore>,
    cluster_id: String,
    node_id: i32,
    /// The destinations of the transfers that have not ended.
    destinations: Arc<Mutex<BTreeSet<PathBuf>>>,
    completed: Mutex<Option<CompletedBackup>>,
}

/// The last backup that this process completed.
struct CompletedBackup {
    destination: PathBuf,
    /// When the successful backup before it began.
    previous_ms: Option<WallMillis>,
}

impl BackupSource {
    pub(super) fn of(disks: &Disks, config: &Config) -> Arc<BackupSource> {
        Arc::new(BackupSource {
            directories: disks.directories.clone(),
            lost: disks.lost.len(),
            metadata: disks.metadata.clone(),
            cluster_id: disks.cluster_id.to_string(),
            node_id: config.broker().node_id,
            destinations: Arc::default(),
            completed: Mutex::default(),
        })
    }

    /// Writes a backup to a directory that is empty or does not exist. It is cancelled as soon as `is_abandoned` is
    /// ready.
    pub(super) async fn back_up(
        &self,
        env: &Env,
        partitions: &Partitions,
        request: BackupRequest<'_>,
        is_abandoned: impl Future<Output = ()>,
    ) -> Result<Manifest, String> {
        let mut manifest = self.begin(env, request.to)?;
        let progress = SupervisedProgress::new(env, format!("the backup to {}", request.to.display()));
        progress.begin();
        let staged = Arc::new(self.stage(env, partitions).await?);
        manifest.uncommitted = uncommitted(env, partitions).await;
        let transfer = BackupTransfer::new(&staged, request.to.to_owned(), progress.clone());
        let outcome = tokio::select! {
            biased;
            outcome = self.transfer(env, transfer, manifest, request) => outcome,
            why = wait_for_low_space(env, &staged) => Err(why),
            () = is_abandoned => Err("the backup was cancelled because its client has disconnected".into()),
        };
        progress.finish();
        env.priority_blocking(move || staged.release()).await;
        let manifest = outcome?;
        let previous_ms = DiskMaintenance(partitions).last_backup_ms();
        *self.completed.lock() = Some(CompletedBackup { destination: request.to.to_owned(), previous_ms });
        self.set_last_backup_ms(env, Some(manifest.begun_ms)).await;
        Ok(manifest)
    }

    /// Stops counting the last backup as successful, if it was written to `destination`. Returns whether it was.
    pub(super) async fn retract(&self, env: &Env, destination: &Path) -> bool {
        let completed = self.completed.lock().take_if(|completed| completed.destination == destination);
        let Some(completed) = completed else { return false };
        self.set_last_backup_ms(env, completed.previous_ms).await;
        true
    }

    async fn set_last_backup_ms(&self, env: &Env, begun_ms: Option<WallMillis>) {
        let directories = self.directories.clone();
        let write =
            move || directories.iter().for_each(|directory| DirMaintenance(directory).set_last_backup_ms(begun_ms));
        env.priority_blocking(write).await;
    }

    async fn stage(&self, env: &Env, partitions: &Partitions) -> Result<StagedBackup, String> {
        // A topic that acknowledges from memory has acknowledged records that are still queued.
        partitions.log_dirs().synced().await;
        // The metadata is copied a moment after the records, and must name the directories that they are in.
        let _held = partitions.log_dirs().hold_moves().await;
        let directories = self.directories.clone();
        let metadata = self.metadata.clone();
        Ok(env.priority_blocking(move || StagedBackup::create(&directories, &*metadata)).await?)
    }

    /// Runs the transfer on a thread of its own, which may outlive this future.
    async fn transfer(
        &self,
        env: &Env,
        transfer: BackupTransfer,
        manifest: Manifest,
        BackupRequest { to, own_copies }: BackupRequest<'_>,
    ) -> Result<Manifest, String> {
        let (ended, outcome) = oneshot::channel();
        let destinations = self.destinations.clone();
        let destination = to.to_owned();
        destinations.lock().insert(destination.clone());
        let started = env.thread("ottla-backup", move || {
            let written = transfer.run(manifest, own_copies);
            destinations.lock().remove(&destination);
            // Nobody waits for a transfer that was cancelled.
            let _ = ended.send(written);
        });
        started.inspect_err(|_| _ = self.destinations.lock().remove(to)).map_err(|error| error.to_string())?;
        outcome.await.map_err(|_| "internal error; see the broker's log")?.map_err(|error| error.to_string())
    }

    /// Checks that a backup can be made. Returns its manifest, without the files.
    fn begin(&self, env: &Env, to: &Path) -> Result<Manifest, String> {
        let failed_since = self.directories.iter().filter(|directory| directory.engine().failure().is_some()).count();
        if let offline @ 1.. = self.lost + failed_since {
            return Err(format!("cannot take a complete backup (offline data directories: {offline})"));
        }
        let destinations = self.destinations.lock();
        if let Some(hung) =
            destinations.get(to).or(destinations.first().filter(|_| destinations.len() >= TRANSFERS_MAX))
        {
            return Err(format!("a cancelled backup is still waiting for {}. Check that disk", hung.display()));
        }
        Ok(Manifest {
            format: 0,
            program: format!("ottla {}", ottla_base::version::with_commit()),
            cluster_id: self.cluster_id.clone(),
            node_id: self.node_id,
            begun_ms: env.wall_ms(),
            directories: self.directories.iter().map(|directory| super::absolute(&directory.path).into()).collect(),
            files: Vec::new(),
            uncommitted: Vec::new(),
        })
    }
}

/// Waits until the backup has to release the files that it keeps. Returns the reason.
async fn wait_for_low_space(env: &Env, staged: &Arc<StagedBackup>) -> String {
    loop {
        env.sleep(SPACE_CHECK_INTERVAL).await;
        let staged = staged.clone();
        if let Some(path) = env.priority_blocking(move || staged.low_space_directory().map(Path::to_owned)).await {
            return format!(
                "the backup was cancelled, because data directory {} is running out of space while the backup keeps \
                 deleted files that it has not copied yet. Free some space, or use a faster destination",
                path.display()
            );
        }
    }
}

/// Waits until everything that the logs hold now is committed, which includes everything that was copied. Returns the
/// logs for which that times out. The high watermark stored with a log cannot be used instead, because it dates from
/// before the log's last write.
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
