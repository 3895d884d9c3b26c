//! The metrics listener: `/metrics` for Prometheus, and the pages below `/health`. Plain HTTP/1.1, read-only.
//! The same health, and the last hour of this node, also answer the inquiry about its state (`node_report`).
//!
//! Invariants: nothing here changes state; a scrape holds no lock while it renders its page.

mod cluster_series;
mod collect;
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

use ottla_base::env::{BoxFuture, Env, Listener};

/// Serves the pages of `collector` on `listener`; never returns.
pub fn serve(env: Env, listener: Box<dyn Listener>, collector: Arc<Collector>) -> BoxFuture<'static, ()> {
    ottla_web::serve_plain(env, listener, Arc::new(move |request| Box::pin(pages::respond(collector.clone(), request))))
}
