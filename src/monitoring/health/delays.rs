//! The health condition for delay topics that cannot deliver their records.

use crate::health::finding::{HealthFinding, counted};
use ottla_api::{Services, delayed_partitions};
use ottla_metrics::DELAY_BLOCKED;

/// Names the first partition with a problem, and counts the others.
pub fn finding(services: &Services) -> Option<HealthFinding> {
    let mut blocked = delayed_partitions(services).into_iter().filter(|delayed| delayed.problem.is_some());
    let first = blocked.next()?;
    let others = blocked.count();
    let others = if others > 0 { format!(" and {}", counted(others, "other partition")) } else { String::new() };
    let details = format!("{}-{}{others}: {}", first.topic, first.partition, first.problem?);
    Some(HealthFinding { condition: &DELAY_BLOCKED, details })
}
