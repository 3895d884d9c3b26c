//! Decides when to log health conditions and replica catch-up progress. The time is passed as an argument.
//!
//! Invariant: a warning is logged once a condition has lasted longer than a restart takes, and then every five minutes.
//! The end of a condition is logged only if a warning was.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::health::finding::{HealthFinding, counted};
use ottla_metrics::all_conditions;

const REPEAT_AFTER: Duration = Duration::from_secs(300);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// The active conditions by name, each with its start time and the time of its last warning.
#[derive(Default)]
pub struct ConditionLog(BTreeMap<&'static str, (Instant, Option<Instant>)>);

impl ConditionLog {
    /// Updates the log with the currently active conditions. `session` is `broker.session.timeout.ms`.
    pub fn note(&mut self, found: &[HealthFinding], now: Instant, session: Duration) {
        for condition in all_conditions() {
            let mut lines = found.iter().filter(|finding| finding.condition.name == condition.name).peekable();
            if lines.peek().is_none() {
                if let Some((since, Some(_))) = self.0.remove(condition.name) {
                    tracing::info!(
                        condition = condition.name,
                        seconds = (now - since).as_secs(),
                        "health condition cleared"
                    );
                }
                continue;
            }
            let (since, warned) = self.0.entry(condition.name).or_insert((now, None));
            if now >= warned.map_or(*since + session * condition.grace_sessions, |at| at + REPEAT_AFTER) {
                *warned = Some(now);
                lines.for_each(|finding| tracing::warn!(condition = condition.name, "{finding}"));
            }
        }
    }
}

/// The catch-up progress of the replicas outside the ISR.
#[derive(Clone, Copy, Default)]
pub struct CatchUpProgress {
    pub replicas: usize,
    /// The number of committed records that the replicas are missing, as reported by their leaders.
    pub records_left: i64,
    /// Bytes fetched from leaders since startup.
    pub bytes_in: u64,
}

/// Logs the progress of a node that is copying its data from the leaders.
#[derive(Default)]
pub struct CatchUpLogger {
    /// The total bytes fetched at the last time when no replica was behind.
    bytes_before: u64,
    /// When the first line of this copy was written.
    began: Option<Instant>,
    /// When the last line of any copy was written.
    logged: Option<Instant>,
}

impl CatchUpLogger {
    pub fn note(&mut self, progress: CatchUpProgress, now: Instant) {
        let CatchUpProgress { replicas, records_left, bytes_in } = progress;
        let fetched_mb = (bytes_in - self.bytes_before) / 1_000_000;
        if replicas == 0 {
            if let Some(began) = self.began.take() {
                tracing::info!(fetched_mb, seconds = (now - began).as_secs(), "finished copying data from the leaders");
            }
            self.bytes_before = bytes_in;
        } else if records_left > 0 && self.logged.is_none_or(|logged| now >= logged + PROGRESS_INTERVAL) {
            self.began.get_or_insert(now);
            self.logged = Some(now);
            let replicas = counted(replicas, "replica");
            tracing::info!(records_left, fetched_mb, "copying data from the leaders for {replicas}");
        }
    }
}
