//! What an operator watches, each thing once: metrics, conditions of health, alerts and the panels of the dashboard.
//!
//! The exporter, `/health/ready`, the pages in `docs/` and the files for Prometheus and Grafana all read these tables.

mod alerts;
mod conditions;
mod dashboard;
mod histogram;
mod table;

pub use alerts::{alert_rules, alerts_markdown};
pub use conditions::{Condition, MIRROR_INCOMPLETE, STATE_LIMITED, all_conditions, conditions_markdown};
pub use dashboard::{dashboard_json, panels_markdown};
pub use histogram::{HistogramReading, TimeHistogram};
pub use table::*;
