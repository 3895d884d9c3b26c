//! What an operator watches, each thing once: metrics, conditions of health, alerts and the panels of the dashboard.
//!
//! The exporter, `/health/ready`, the pages in `docs/` and the files for Prometheus and Grafana all read these tables.

#[cfg(test)]
mod alerts;
mod conditions;
#[cfg(test)]
mod dashboard;
mod histogram;
mod table;

pub use conditions::Condition;
pub use histogram::{HistogramReading, TimeHistogram};
pub use table::*;
#[cfg(test)]
pub use {
    alerts::{alert_rules, alerts_markdown},
    conditions::conditions_markdown,
    dashboard::{dashboard_json, panels_markdown},
};
