//! Monitors the data directories for free space and for failures.
//!
//! Invariants: a failed directory takes only its own partitions offline. When the last directory fails, the broker
//! stops. A directory that hangs does not delay the checks of any other.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;

use super::registry::Partitions;
use ottla_base::env::Env;
use ottla_base::ids::KafkaUuid;
use ottla_storage::dirs::{DataDir, DirMaintenance};

/// The longest interval between two free-space checks. The directory itself counts the bytes written in between.
const PAUSE: Duration = Duration::from_secs(1);

/// The monitoring task.
pub struct DiskMonitor {
    pub env: Env,
    pub partitions: Partitions,
}

impl DiskMonitor {
    /// Monitors the directories forever.
    pub async fn run(self) {
        let spaces = join_all(self.partitions.log_dirs().open.iter().map(|directory| self.watch_space(directory)));
        tokio::join!(spaces, self.watch_failures());
    }

    async fn watch_failures(&self) {
        let mut offline = BTreeSet::new();
        let log_dirs = self.partitions.log_dirs();
        loop {
            self.take_offline(&mut offline);
            if !log_dirs.open.is_empty() && offline.len() == log_dirs.open.len() {
                log_dirs.all_failed.send_replace(true);
            }
            self.env.sleep(PAUSE).await;
        }
    }

    /// Checks a directory's free space every second, and whenever its write volume makes a check due.
    async fn watch_space(&self, directory: &Arc<DataDir>) {
        loop {
            let is_metadata_blocked = self.partitions.replication().health.is_metadata_blocked.load(Ordering::Relaxed);
            let of_check = Arc::clone(directory);
            let check = move || {
                DirMaintenance(&of_check).maintain_ballast(is_metadata_blocked);
                of_check.check_free_space();
                of_check.fit_caches();
            };
            self.env.priority_blocking(check).await;
            let until = self.env.now() + PAUSE;
            loop {
                tokio::select! {
                    biased;
                    () = self.env.sleep_until(until) => break,
                    () = directory.free_space_check_due() => {}
                }
                let directory = Arc::clone(directory);
                self.env.priority_blocking(move || directory.check_free_space()).await;
            }
        }
    }

    /// Takes offline the partitions of each failed directory that is not yet in `offline`.
    fn take_offline(&self, offline: &mut BTreeSet<KafkaUuid>) {
        for directory in &self.partitions.log_dirs().open {
            if directory.engine().failure().is_none() || !offline.insert(directory.id) {
                continue;
            }
            let hosted = self.partitions.all();
            let lost = hosted.iter().filter(|partition| partition.directory() == Some(directory.id));
            let count = lost.map(|partition| partition.take_offline()).count();
            tracing::error!(
                path = %directory.path.display(), partitions = count,
                "log directory failed, its partitions are offline"
            );
        }
    }
}
