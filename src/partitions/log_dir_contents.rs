//! The contents of this broker's data directories, for DescribeLogDirs.
//!
//! Invariant: directories are listed in the order of `log.dirs`.

use std::path::PathBuf;
use std::sync::Arc;

use super::log_dirs::absolute;
use super::partition::Partition;
use super::partition::moving::FutureLog;
use super::registry::Partitions;
use ottla_base::env::Env;
use ottla_storage::dirs::DataDir;
use ottla_storage::reserve::Space;

/// One data directory.
#[derive(Clone, Debug)]
pub struct LogDir {
    pub path: PathBuf,
    pub online: bool,
    /// `None` if the file system does not report its space, or hangs.
    pub space: Option<Space>,
    /// The logs in the directory, sorted by topic id and partition index.
    pub logs: Vec<HostedLog>,
}

/// The log of a hosted partition.
#[derive(Clone, Debug)]
pub struct HostedLog {
    pub partition: Arc<Partition>,
    pub bytes: u64,
    /// The number of committed records that the log is missing; `None` if unknown.
    pub lag: Option<i64>,
    /// True if this log will replace the log in another directory. Its lag is then relative to that log.
    pub is_future: bool,
}

impl Partitions {
    /// Every data directory and the logs in it.
    pub async fn describe_log_dirs(&self, env: &Env) -> Vec<LogDir> {
        let partitions = self.clone();
        env.blocking(move || {
            let hosted = partitions.all();
            let is_stalled =
                |it: &DataDir| partitions.replication().health.is_blocked(Some(it.id)) && !it.engine().is_full();
            let open = partitions.log_dirs().open.iter();
            let mut log_dirs: Vec<LogDir> =
                open.map(|directory| log_dir(directory, &hosted, is_stalled(directory))).collect();
            for lost in &partitions.log_dirs().lost {
                let path = absolute(&lost.path);
                let logs = Vec::new();
                log_dirs.insert(lost.index.min(log_dirs.len()), LogDir { path, online: false, space: None, logs });
            }
            log_dirs
        })
        .await
    }
}

fn log_dir(directory: &DataDir, hosted: &[Arc<Partition>], is_stalled: bool) -> LogDir {
    let logs = hosted.iter().flat_map(|partition| {
        let log = (partition.directory() == Some(directory.id)).then(|| {
            let lag = partition.offsets_if_any().map(|offsets| (offsets.high_watermark - offsets.log_end).max(0));
            HostedLog { partition: partition.clone(), bytes: partition.size().0, lag, is_future: false }
        });
        let future = partition.future().filter(|future| future.directory == directory.id).map(|future| {
            let FutureLog { bytes, lag, .. } = future;
            HostedLog { partition: partition.clone(), bytes, lag: Some(lag), is_future: true }
        });
        log.into_iter().chain(future)
    });
    LogDir {
        path: absolute(&directory.path),
        online: directory.engine().failure().is_none(),
        space: if is_stalled { None } else { directory.space() },
        logs: logs.collect(),
    }
}
