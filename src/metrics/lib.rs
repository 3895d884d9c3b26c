//! Definitions of metrics (`table`), health conditions (`conditions`), alerts (`alerts`) and dashboard panels
//! (`dashboard`). `histogram` counts durations in buckets.
//!
//! Invariant: each item is defined once. The exporter, `/health/ready`, the manual, and the Prometheus and Grafana
//! files all derive from these tables.
//!
//! Test suites in `compat-tests`: `monitoring`, `smoke`, `public-api`.

mod alerts;
mod conditions;
mod dashboard;
mod histogram;
mod table;

pub use alerts::{alert_rules, alerts_markdown};
pub use conditions::{
    Condition, DELAY_BLOCKED, MIRROR_INCOMPLETE, STATE_LIMITED, TASK_STALLED, TRANSACTION_HANGING, all_conditions,
    conditions_markdown,
};
pub use dashboard::{dashboard_json, panels_markdown};
pub use histogram::{HistogramSnapshot, TimeHistogram};
pub use table::*;
