//! The metrics for disk space, disk health, backups, I/O scheduling, and failures of the process itself.

use crate::series::set;
use ottla_api::Services;
use ottla_base::env::recorded_panics;
use ottla_base::log_queue::log_output_stats;
use ottla_metrics as table;
use ottla_partitions::{DirectorySpace, DiskMaintenance};

pub(crate) fn collect(services: &Services) {
    let care = DiskMaintenance(&services.partitions);
    let report = care.report();
    let counters = care.counters();
    let unrepairable = report.replicas.iter().filter(|replica| replica.failure.is_some()).count();
    for (metric, value) in [
        (&table::STALLED_DIRECTORIES, care.stalled().0 as u64),
        (&table::DISK_STALLS, counters.stalls),
        (&table::DAMAGED_REPLICAS, (report.replicas.len() + report.missing_logs.len()) as u64),
        (&table::UNREPAIRABLE_REPLICAS, unrepairable as u64),
        (&table::DAMAGED_FILES, (report.damaged_files + report.damaged_indexes.len()) as u64),
        (&table::DAMAGED_FILES_FOUND, counters.damaged_files),
        (&table::REPAIRED_RANGES, counters.repaired_ranges),
        (&table::REBUILT_REPLICAS, counters.rebuilt_replicas),
        (&table::SCRUBBED_BYTES, counters.scrubbed_bytes),
        (&table::SCRUB_PASSES, counters.scrub_passes),
        (&table::PANICS, recorded_panics().map_or(0, |panics| panics.count)),
        (&table::DROPPED_LOG_LINES, log_output_stats().dropped_lines),
    ] {
        set(metric, &[], value as f64);
    }
    for DirectorySpace { path, free_bytes, total_bytes, reserve_bytes } in care.disk_usage() {
        let labels: &[&str] = &[&path.to_string_lossy()];
        set(&table::DIRECTORY_FREE, labels, free_bytes as f64);
        set(&table::DIRECTORY_TOTAL, labels, total_bytes as f64);
        set(&table::DIRECTORY_RESERVE, labels, reserve_bytes as f64);
    }
    if let Some(begun_ms) = care.last_backup_ms() {
        set(&table::LAST_BACKUP, &[], begun_ms as f64 / 1000.0);
    }
    let layout = care.layout();
    set(&table::STORAGE_UNSORTED, &[], layout.unsorted_bytes as f64);
    for (class, waited) in ["consumer", "reclaim", "optional"].into_iter().zip(&layout.waited[1..]) {
        set(&table::STORAGE_IO_WAIT, &[class], waited.as_millis() as f64);
    }
    set(&table::OLDEST_IO, &[], care.oldest_io_age().as_secs_f64());
}
