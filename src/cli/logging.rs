//! Logging setup for the process, including the log filter.
//!
//! `OTTLA_LOG` and the table of loggers name targets by their public paths, such as `ottla::storage`. A log event's
//! target is the name of its crate, such as `ottla_storage`. Either spelling works.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, reload};

use crate::api::loggers::ApplyFilter;
use ottla_base::env::{Env, record_panic};
use ottla_base::log_queue::LogQueue;
use ottla_base::phrases::printable;

/// Public path prefixes, each with the prefix of the modules that implement it.
const TARGETS: &[(&str, &str)] =
    &[("ottla::", "ottla_"), ("ottla::api", "ottla_broker"), ("ottla::env", "ottla_base::env")];
/// Modules that have been renamed: the former target, and the current one.
const RENAMED_TARGETS: &[(&str, &str)] = &[
    ("ottla_http", "ottla_monitoring"),
    ("ottla_facts", "ottla_admin"),
    ("ottla_api::inquiries", "ottla_api::admin"),
    ("ottla_api::order_archive", "ottla_api::job_archive"),
    ("ottla_packs", "ottla_tier_format"),
    ("ottla_bucket", "ottla_tier_store"),
    ("ottla_storage::engine::lane", "ottla_storage::engine::write_queue"),
    ("ottla_storage::engine::upkeep", "ottla_storage::engine::maintenance"),
    ("ottla_partitions::upkeep", "ottla_partitions::maintenance"),
    ("ottla_broker::facts", "ottla_broker::diagnostics"),
    ("ottla_mirror::copying::answers", "ottla_mirror::copying::responses"),
    ("ottla_mirror::syncing::stop", "ottla_mirror::syncing::cutover"),
];

/// How long the process waits at exit for a blocked log output.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The initial log filter, and the function that replaces it at runtime.
pub(super) struct ReloadableFilter {
    pub initial: String,
    pub apply: ApplyFilter,
}

/// Writes to standard output through a queue, or directly if the queue's thread could not be started.
struct LogOutput(Option<Arc<LogQueue>>);

impl Write for &LogOutput {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let escaped = escaped(line);
        match &self.0 {
            Some(queue) => queue.push(escaped.as_bytes()),
            None => io::stdout().write_all(escaped.as_bytes())?,
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes log lines to standard error.
struct ErrorOutput;

impl Write for ErrorOutput {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        io::stderr().write_all(escaped(line).as_bytes()).map(|()| line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Escapes an event so that it is a single line. Its text may come from a client, which must not be able to inject
/// lines.
fn escaped(event: &[u8]) -> String {
    format!("{}\n", printable(&String::from_utf8_lossy(event.strip_suffix(b"\n").unwrap_or(event))))
}

/// Starts the broker's logging with the filter in `OTTLA_LOG`, and starts counting panics. Returns the filter, and a
/// function that flushes the log and must be called before the process exits.
pub(super) fn start() -> (ReloadableFilter, impl Fn()) {
    // The log queue's thread never exits, so it must not belong to the broker's `Env`. The descriptor is duplicated
    // because a blocked write to `Stdout` would hold a lock that is needed at process exit.
    let output = io::stdout().as_fd().try_clone_to_owned().map(File::from);
    let queue = output.and_then(|output| LogQueue::start(&Env::real(), output)).ok().inspect(LogQueue::install_global);
    let print_panic = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        record_panic(panic.location().map(ToString::to_string).unwrap_or_default());
        print_panic(panic);
    }));
    let filter = filter_or("info,openraft=error");
    let (layer, handle) = reload::Layer::new(for_crates(&filter));
    let lines = tracing_subscriber::fmt::layer().with_target(false).with_ansi(false);
    let lines = lines.with_writer(Arc::new(LogOutput(queue.clone())));
    tracing_subscriber::registry().with(layer).with(lines).init();
    let apply = move |filter: &str| {
        if let Err(failure) = handle.reload(for_crates(filter)) {
            tracing::error!(%failure, filter, "cannot change the log level");
        }
    };
    let filter = ReloadableFilter { initial: filter, apply: Box::new(apply) };
    (filter, move || queue.iter().for_each(|queue| _ = queue.flush(FLUSH_TIMEOUT)))
}

/// Starts logging to standard error: warnings and errors, unless `OTTLA_LOG` sets another filter. Returns a function
/// that stops the logging.
pub(super) fn start_on_stderr() -> impl FnOnce() {
    let (layer, handle) = reload::Layer::new(for_crates(&filter_or("warn,openraft=off")));
    let lines = tracing_subscriber::fmt::layer().with_target(false).with_ansi(false).with_writer(|| ErrorOutput);
    tracing_subscriber::registry().with(layer).with(lines).init();
    move || drop(handle.reload(EnvFilter::new("off")))
}

fn filter_or(default: &str) -> String {
    std::env::var_os("OTTLA_LOG").and_then(|filter| filter.into_string().ok()).unwrap_or_else(|| default.to_owned())
}

/// Builds the filter, repeating each directive for the crates that its target refers to.
fn for_crates(filter: &str) -> EnvFilter {
    let mut directives = Vec::new();
    for directive in filter.split(',') {
        let first = directives.len();
        directives.push(directive.trim().to_owned());
        for aliases in [TARGETS, RENAMED_TARGETS] {
            let spellings = directives[first..].to_vec();
            for (alias, real) in aliases {
                let rests = spellings.iter().filter_map(|spelling| spelling.strip_prefix(alias));
                directives.extend(rests.map(|rest| format!("{real}{rest}")));
            }
        }
    }
    EnvFilter::new(directives.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn former_targets_select_the_renamed_modules() {
        let filter = for_crates("ottla::http=debug, ottla_packs::cache=trace,ottla::api::inquiries=warn").to_string();
        for directive in ["ottla_monitoring=debug", "ottla_tier_format::cache=trace", "ottla_api::admin=warn"] {
            assert!(filter.split(',').any(|it| it == directive), "{filter}");
        }
        let filter = for_crates("ottla::storage::engine::upkeep::sealing=debug").to_string();
        assert!(filter.contains("ottla_storage::engine::maintenance::sealing=debug"), "{filter}");
    }
}
