//! The health conditions for work that does not complete: stalled background tasks and hanging transactions.

use crate::health::finding::{HealthFinding, counted};
use ottla_base::env::{Env, StalledTask, stalled_tasks};
use ottla_metrics::{Condition, TASK_STALLED, TRANSACTION_HANGING};

/// The maximum number of items of each kind that are listed. The rest are only counted.
const NAMED_MAX: usize = 5;

/// `hanging` has a description of each hanging transaction.
pub(super) fn findings(env: &Env, hanging: &[String]) -> impl Iterator<Item = HealthFinding> + use<> {
    let stalled: Vec<_> = stalled_tasks(env).iter().map(describe).collect();
    let findings = [finding(&TASK_STALLED, &stalled, "task"), finding(&TRANSACTION_HANGING, hanging, "transaction")];
    findings.into_iter().flatten()
}

fn describe(StalledTask { name, stalled_for, error }: &StalledTask) -> String {
    let error = error.as_ref().map(|error| format!(" ({error})")).unwrap_or_default();
    format!("{name} has made no progress for {} s{error}", stalled_for.as_secs())
}

/// Combines all items into one finding, because `ottla status` shows one line of details per condition.
fn finding(condition: &'static Condition, all: &[String], noun: &str) -> Option<HealthFinding> {
    let (named, others) = all.split_at(all.len().min(NAMED_MAX));
    let mut details = named.join("; ");
    if !others.is_empty() {
        details += &format!("; and {}", counted(others.len(), &format!("other {noun}")));
    }
    (!all.is_empty()).then_some(HealthFinding { condition, details })
}
