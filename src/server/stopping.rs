//! Shutdown of a broker with faulty disks: a hung disk must not block the shutdown, and a damaged index requires a
//! restart.

use std::time::Duration;

use ottla_api::Services;
use ottla_config::later_settings;
use ottla_metadata::resigning::pending_write;
use ottla_partitions::DiskMaintenance;

const PAUSE: Duration = Duration::from_millis(250);

/// What the process has to do after [`crate::Server::stop`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AfterStop {
    Exit,
    /// Exit at once: threads are blocked on a disk, and would never be joined.
    Abandon,
    /// Start again, which completes the rebuild of a damaged index.
    Restart,
}

impl AfterStop {
    /// Determines the action for the stopped broker that had these services.
    pub fn of(services: &Services) -> AfterStop {
        match DiskMaintenance(&services.partitions).is_rebuilding_index() {
            _ if is_hung(services) => AfterStop::Abandon,
            true => AfterStop::Restart,
            false => AfterStop::Exit,
        }
    }
}

fn is_hung(services: &Services) -> bool {
    let timeout_ms = later_settings(&services.config.load()).ottla_disk_stall_timeout_ms.unsigned_abs();
    let oldest = DiskMaintenance(&services.partitions).oldest_io_age().max(pending_write(&services.metadata).0);
    timeout_ms > 0 && oldest >= Duration::from_millis(timeout_ms)
}

/// Leaves the quorum and closes the data directories, unless a disk hangs.
pub(super) async fn close_disks(services: &Services) {
    let close = async {
        services.metadata.shutdown().await;
        let partitions = services.partitions.clone();
        services.env.priority_blocking(move || DiskMaintenance(&partitions).close()).await;
    };
    let hung = async {
        services.env.sleep(8 * PAUSE).await;
        while !is_hung(services) {
            services.env.sleep(PAUSE).await;
        }
    };
    tokio::select! {
        biased;
        () = close => {}
        () = hung => tracing::error!("a disk is stalled, shutting down without closing its files"),
    }
}

/// Waits until a data directory failure forces the broker to stop, and returns the reason.
pub(super) async fn wait_for_disk_failure(services: &Services) -> String {
    let rebuild_due = || DiskMaintenance(&services.partitions).index_rebuild_due(&services.env);
    tokio::select! {
        biased;
        why = rebuild_due() => why,
        // A damaged index may be why the directory has failed.
        why = services.partitions.log_dirs().all_failed() => {
            services.env.timeout(PAUSE, rebuild_due()).await.unwrap_or(why)
        }
    }
}
