//! The log of the process, and its filter.
//!
//! `OTTLA_LOG` and the table of loggers name targets by their public paths, such as `ottla::storage`. A log line
//! carries the name of its crate, `ottla_storage`. Either spelling works.

use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, reload};

use crate::api::loggers::ApplyFilter;

/// The beginning of a public path, and that of the modules behind it.
const TARGETS: &[(&str, &str)] =
    &[("ottla::", "ottla_"), ("ottla::api", "ottla_broker"), ("ottla::env", "ottla_base::env")];

/// Starts the log with the filter in `OTTLA_LOG`; returns that filter, and how to put another one in its place.
pub(super) fn start() -> (String, ApplyFilter) {
    let filter = filter_or("info,openraft=error");
    let (layer, handle) = reload::Layer::new(for_crates(&filter));
    let lines = tracing_subscriber::fmt::layer().with_target(false).with_ansi(false);
    tracing_subscriber::registry().with(layer).with(lines).init();
    let apply = move |filter: &str| {
        if let Err(failure) = handle.reload(for_crates(filter)) {
            tracing::error!(%failure, filter, "cannot change the log level");
        }
    };
    (filter, Box::new(apply))
}

/// Starts a log of warnings and errors on standard error, unless `OTTLA_LOG` has another filter. Returns what ends it.
pub(super) fn start_on_stderr() -> impl FnOnce() {
    let (layer, handle) = reload::Layer::new(for_crates(&filter_or("warn,openraft=off")));
    let lines = tracing_subscriber::fmt::layer().with_target(false).with_ansi(false).with_writer(std::io::stderr);
    tracing_subscriber::registry().with(layer).with(lines).init();
    move || drop(handle.reload(EnvFilter::new("off")))
}

fn filter_or(default: &str) -> String {
    std::env::var_os("OTTLA_LOG").and_then(|filter| filter.into_string().ok()).unwrap_or_else(|| default.to_owned())
}

/// The filter with each directive repeated for the crates that its target stands for.
fn for_crates(filter: &str) -> EnvFilter {
    let mut directives = Vec::new();
    for directive in filter.split(',') {
        directives.push(directive.to_owned());
        for (public, real) in TARGETS {
            directives.extend(directive.trim().strip_prefix(public).map(|rest| format!("{real}{rest}")));
        }
    }
    EnvFilter::new(directives.join(","))
}
