//! The metrics listener, which serves `/metrics` for Prometheus and the `/health` endpoints over plain HTTP/1.1.
//!
//! Main modules:
//! * `pages`: the HTTP routes.
//! * `collect` and `series`: collect the metrics and write them in the Prometheus text format.
//! * `health`: evaluates the health conditions.
//! * `node_report` and `history`: provide this node's health and its last hour of statistics to the admin API.
//!
//! Invariants:
//! * All endpoints are read-only.
//! * A scrape holds no lock while it renders its response.
//!
//! Test suites in `compat-tests`: `sick-disks`, `monitoring`, `public-api`.

mod cluster_series;
mod collect;
mod delay_series;
mod disk_series;
mod group_series;
mod health;
mod history;
mod memory_series;
mod mirror_series;
mod node_report;
mod pages;
mod quorum_series;
mod series;
mod share_groups;
mod tier_series;

use std::sync::Arc;

pub use collect::{Collector, ServiceSeries, broker_state};
pub use health::Health;
pub use node_report::report_hanging_transactions;

use ottla_base::env::{BoxFuture, Env, Listener};

/// Serves the pages of `collector` on `listener`; never returns.
pub fn serve(env: Env, listener: Box<dyn Listener>, collector: Arc<Collector>) -> BoxFuture<'static, ()> {
    ottla_web::serve_plain(env, listener, Arc::new(move |request| Box::pin(pages::respond(collector.clone(), request))))
}
