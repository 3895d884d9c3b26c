//! The health conditions of this node's disks and process.

use std::time::Duration;

use crate::health::finding::{HealthFinding, counted};
use ottla_api::Services;
use ottla_base::env::recorded_panics;
use ottla_base::log_queue::log_output_stats;
use ottla_metrics::Condition;
use ottla_partitions::{DamagedReplica, DirectoryFault, DiskMaintenance, DiskReport, describe_offsets};

/// The maximum number of partitions listed by name. The rest are only counted.
const NAMED_MAX: usize = 10;
/// How long a panic is reported as a health condition.
const PANIC_REPORTED_FOR: Duration = Duration::from_secs(600);

pub(super) fn findings(services: &Services) -> Vec<HealthFinding> {
    let DiskReport { faults, replicas, damaged_files, damaged_indexes, missing_logs } =
        DiskMaintenance(&services.partitions).report();
    let mut found = Vec::new();
    let mut add = |condition, details| found.push(HealthFinding { condition, details });
    for (path, fault) in faults {
        let (condition, what) = match fault {
            DirectoryFault::WritesHang => (&Condition::DISK_STALLED, "a write is hanging"),
            DirectoryFault::ReadsHang => (&Condition::DISK_STALLED, "a read is hanging"),
            DirectoryFault::ReadsFail => (&Condition::DISK_STALLED, "reads are failing with I/O errors"),
            DirectoryFault::MetadataHangs => (&Condition::DISK_STALLED, "a metadata write is stalled"),
            DirectoryFault::Probation => {
                (&Condition::DISK_PROBATION, "its replicas will rejoin the ISR within two minutes")
            }
        };
        add(condition, format!("{}: {what}", path.display()));
    }
    let (stuck, repairing): (Vec<_>, Vec<_>) = replicas.into_iter().partition(|replica| replica.failure.is_some());
    named(&stuck, describe).into_iter().for_each(|line| add(&Condition::RECORDS_UNREADABLE, line));
    named(&repairing, describe).into_iter().for_each(|line| add(&Condition::REPLICA_DAMAGED, line));
    if damaged_files > 0 && stuck.is_empty() && repairing.is_empty() {
        add(
            &Condition::REPLICA_DAMAGED,
            format!(
                "damage was found in {}; the broker will identify the affected records and repair them",
                counted(damaged_files, "data file")
            ),
        );
    }
    for (path, why) in damaged_indexes {
        add(&Condition::INDEX_DAMAGED, format!("{}: {why}", path.display()));
    }
    let lost = named(&missing_logs, |partition| {
        format!("this broker's replica of {partition:?} has lost its log, and there is no leader to copy it from")
    });
    lost.into_iter().for_each(|line| add(&Condition::INDEX_DAMAGED, line));
    if let Some(panic) = recorded_panics().filter(|panic| services.env.now() < panic.at + PANIC_REPORTED_FOR) {
        add(
            &Condition::TASK_PANICKED,
            format!("panics since startup: {}, the latest at {}", panic.count, panic.location),
        );
    }
    if let figures @ ottla_base::log_queue::LogOutputStats { is_dropping: true, .. } = log_output_stats() {
        add(&Condition::LOG_BLOCKED, format!("{} lines dropped since startup", figures.dropped_lines));
    }
    found
}

/// A reason not to stop this node that is not visible in the ISRs: it is the source of a repair.
pub(super) fn objection(services: &Services) -> Option<String> {
    let is_needed = DiskMaintenance(&services.partitions).is_repair_source(&services.env);
    is_needed.then(|| "another broker is repairing damaged records, and this node may have the last good copy".into())
}

fn named<T>(all: &[T], line: impl Fn(&T) -> String) -> Vec<String> {
    let more = (all.len() > NAMED_MAX).then(|| format!("and {}", counted(all.len() - NAMED_MAX, "more partition")));
    all.iter().take(NAMED_MAX).map(line).chain(more).collect()
}

fn describe(DamagedReplica { partition, offsets, failure }: &DamagedReplica) -> String {
    let place = format!("{partition:?}, offsets {}", describe_offsets(offsets));
    let Some(failure) = failure else { return place };
    let topic = partition.topic();
    let index = partition.index();
    if failure.may_have_copy {
        return format!("{place}: {}. An unavailable replica may still have a good copy", failure.reason);
    }
    format!("{place}: {}. To discard them, run: ottla skip-damaged --topic {topic} --partition {index}", failure.reason)
}
