//! Watches the data directories: how much space they have, and whether they have failed.
//!
//! Invariant: a failed directory takes its own partitions offline, and no others. The last one stops the broker.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::Instant;

use super::registry::Partitions;
use ottla_base::env::Env;
use ottla_base::ids::KafkaUuid;
use ottla_storage::dirs::DataDir;

/// The longest interval between two free-space checks. The directory itself counts the bytes written in between.
const PAUSE: Duration = Duration::from_secs(1);

/// The watching task.
pub struct DiskWatch {
    pub env: Env,
    pub partitions: Partitions,
}

impl DiskWatch {
    /// Watches for ever.
    pub async fn run(self) {
        let mut offline = BTreeSet::new();
        loop {
            let log_dirs = self.partitions.log_dirs().clone();
            let check_free_space = move || {
                for directory in &log_dirs.open {
                    directory.check_free_space();
                    directory.fit_caches();
                }
            };
            self.env.priority_blocking(check_free_space).await;
            self.take_offline(&mut offline);
            let log_dirs = self.partitions.log_dirs();
            if !log_dirs.open.is_empty() && offline.len() == log_dirs.open.len() {
                log_dirs.all_failed.send_replace(true);
            }
            let until = self.env.now() + PAUSE;
            join_all(log_dirs.open.iter().map(|directory| self.check_when_due(directory, until))).await;
            self.env.sleep_until(until).await;
        }
    }

    /// Checks a directory's free space whenever its write volume makes a check due.
    async fn check_when_due(&self, directory: &Arc<DataDir>, until: Instant) {
        loop {
            tokio::select! {
                biased;
                () = self.env.sleep_until(until) => return,
                () = directory.free_space_check_due() => {}
            }
            let directory = Arc::clone(directory);
            self.env.priority_blocking(move || directory.check_free_space()).await;
        }
    }

    /// Takes the partitions of directories offline that are not yet among `offline`.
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
