//! Formats a balancing report for the CLI and the console, as sentences without a final period. Pure.

use super::rate::least_time_ms;
use ottla_admin::balancing::{BalancingReport, BrokerBalance, PartitionMove, ReassignmentBlocker};
use ottla_base::phrases::{byte_size, counted, format_duration};

/// Joins IDs: `1, 2, 3` for the separator `", "`.
pub fn id_list(ids: &[i32], separator: &str) -> String {
    Vec::from_iter(ids.iter().map(i32::to_string)).join(separator)
}

/// A noun with its IDs: `broker 4`, `brokers 3, 4 and 5` or `no broker`.
pub fn named(noun: &str, ids: &[i32]) -> String {
    match ids {
        [] => format!("no {noun}"),
        [id] => format!("{noun} {id}"),
        [first @ .., last] => format!("{noun}s {} and {last}", id_list(first, ", ")),
    }
}

/// The start of a sentence about brokers: `Broker 4 is` or `Brokers 4 and 5 are`.
pub fn subject(ids: &[i32]) -> String {
    format!("{} {}", named("Broker", ids), if ids.len() == 1 { "is" } else { "are" })
}

/// The state of a broker, such as `up`, `draining` or `down, drained`.
pub fn broker_state(broker: &BrokerBalance) -> String {
    let absence = match broker {
        BrokerBalance { is_registered: false, .. } => Some("unregistered"),
        BrokerBalance { is_gone: true, .. } => Some("gone"),
        BrokerBalance { is_active, .. } => (!is_active).then_some("down"),
    };
    let drain = broker.is_draining.then_some(if broker.replicas == 0 { "drained" } else { "draining" });
    let words = Vec::from_iter([absence, drain, broker.is_cordoned.then_some("cordoned")].into_iter().flatten());
    if words.is_empty() { "up".into() } else { words.join(", ") }
}

/// The bytes of one new replica; `None` for a move that only changes the preferred leader.
pub fn size(moved: &PartitionMove) -> Option<u64> {
    moved.to.iter().any(|id| !moved.from.contains(id)).then_some(moved.bytes)
}

/// What the plan still moves, and how long that takes.
pub fn remaining_work_text(report: &BalancingReport) -> String {
    let partitions = counted(report.partitions_left, "partition");
    let replicas = counted(report.replicas_left, "replica");
    let bytes = byte_size(report.bytes_left);
    let time = match least_time_ms(report) {
        ..1000 => String::new(),
        ms => format!(
            ", which takes at least {} at {}/s",
            format_duration(ms),
            byte_size(report.throttle_bytes_per_second)
        ),
    };
    match (report.partitions_left, report.replicas_left) {
        (0, _) if report.obstacles.is_empty() => "No partitions need to be reassigned".into(),
        (0, _) => "No partitions can be reassigned".into(),
        (_, 0) => format!("The plan reassigns {partitions} and copies no data"),
        _ => format!("The plan reassigns {partitions} and copies {replicas} (about {bytes}){time}"),
    }
}

/// A shorter form of [`remaining_work_text`] that fits on one terminal line.
pub fn progress(report: &BalancingReport) -> String {
    let left = counted(report.partitions_left, "partition");
    let moving = report.under_way.len();
    let time =
        Some(least_time_ms(report)).filter(|ms| *ms >= 1000).map(|ms| format!(", at least {}", format_duration(ms)));
    format!(
        "{left} remaining, {moving} in progress, {} to copy{}",
        byte_size(report.bytes_left),
        time.unwrap_or_default()
    )
}

/// Why reassignments are paused, if they are.
pub fn rest(report: &BalancingReport) -> Option<String> {
    report.resting.as_ref().map(|why| format!("Reassignments are paused: {why}"))
}

/// Describes which partitions an obstacle blocks.
pub fn held(obstacle: &ReassignmentBlocker) -> String {
    let partitions = match (&obstacle.example, obstacle.partitions.saturating_sub(1)) {
        (Some((topic, index)), 0) => format!("{topic}-{index}"),
        (Some((topic, index)), others) => format!("{topic}-{index} and {}", counted(others, "other partition")),
        (None, _) => counted(obstacle.partitions, "partition"),
    };
    let time = if obstacle.is_passing { " for now" } else { "" };
    match obstacle.broker {
        Some(id) => format!("Cannot move {partitions} off broker {id}{time}"),
        None => format!("Cannot add a replica to {partitions}{time}"),
    }
}

/// Describes which partitions an obstacle blocks, the cause, and the remedy.
pub fn obstacle(obstacle: &ReassignmentBlocker) -> String {
    format!("{}. {}", held(obstacle), obstacle.text.trim_end_matches('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_is_told_in_one_sentence() {
        let plan = |partitions_left, replicas_left, bytes_left| {
            let report = BalancingReport { partitions_left, replicas_left, bytes_left, ..BalancingReport::default() };
            remaining_work_text(&BalancingReport { throttle_bytes_per_second: 1 << 20, ..report })
        };
        assert_eq!(plan(0, 0, 0), "No partitions need to be reassigned");
        assert_eq!(plan(1, 0, 0), "The plan reassigns 1 partition and copies no data");
        assert_eq!(plan(2, 1, 10), "The plan reassigns 2 partitions and copies 1 replica (about 10 B)");
        assert!(plan(2, 2, 90 << 20).ends_with("(about 90.0 MiB), which takes at least 1 min 30 s at 1.0 MiB/s"));
    }

    #[test]
    fn an_obstacle_names_a_topic_only_if_the_report_does() {
        let racks = ReassignmentBlocker {
            broker: Some(4),
            partitions: 3,
            text: "Add a broker.".into(),
            ..ReassignmentBlocker::default()
        };
        assert_eq!(obstacle(&racks), "Cannot move 3 partitions off broker 4. Add a broker");
        let passing = ReassignmentBlocker { broker: None, example: Some(("t".into(), 0)), is_passing: true, ..racks };
        assert_eq!(held(&passing), "Cannot add a replica to t-0 and 2 other partitions for now");
    }

    #[test]
    fn a_broker_has_every_state_that_holds() {
        let up = BrokerBalance { is_registered: true, is_active: true, ..BrokerBalance::default() };
        let dead = BrokerBalance { is_active: false, is_draining: true, replicas: 1, ..up.clone() };
        let drained = BrokerBalance { is_draining: true, ..up.clone() };
        assert_eq!([&up, &dead, &drained].map(broker_state), ["up", "down, draining", "drained"]);
    }
}
