//! The lifecycle of a broker process, from startup to exit, or to the restart that rebuilds a damaged index.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::pin::pin;
use std::process::{Command, ExitCode};
use std::thread::available_parallelism;
use std::time::Duration;

use super::apply_at_startup::apply_at_startup;
use super::logging::ReloadableFilter;
use super::signals::Signals;
use super::{CLOSE_TIMEOUT, logging, refuse};
use ottla_base::env::Env;
use ottla_config::LoadedConfig;
use ottla_server::{AfterStop, Start, start_with_callback, workers_max};

/// Runs the broker, and returns the process's exit code. `seed` is the directory to apply once the broker is running.
pub(super) fn serve(
    loaded: LoadedConfig,
    cluster_id: Option<String>,
    seed: Option<&Path>,
    signals: &Signals,
) -> ExitCode {
    let (filter, flush_log) = logging::start();
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let workers_max = workers_max(&loaded.config);
    if available_parallelism().is_ok_and(|processors| processors.get() > workers_max) {
        builder.worker_threads(workers_max);
    }
    let runtime = match builder.enable_all().thread_name("ottla").build() {
        Ok(runtime) => runtime,
        Err(failure) => return refuse(&format!("cannot start the runtime: {failure}"), 1),
    };
    let env = Env::real();
    let start = Start { loaded, cluster_id, announce: true };
    let (ended, after) = runtime.block_on(run(&env, start, filter, seed, signals));
    if after == AfterStop::Abandon {
        flush_log();
        signal_hook::low_level::exit(1);
    }
    // The last disk handles are dropped with the tasks that hold them. If the process exits before RocksDB is closed,
    // RocksDB's static objects are destroyed while its threads still use them, and those threads abort.
    runtime.shutdown_timeout(CLOSE_TIMEOUT);
    // A failed startup leaves behind threads that are still opening the other disks.
    env.join_threads(CLOSE_TIMEOUT);
    let ended = ended.inspect_err(|reason| {
        if after == AfterStop::Restart {
            tracing::warn!(reason, "the broker is restarting to rebuild a damaged index (RocksDB)");
        }
    });
    flush_log();
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) if after == AfterStop::Restart => refuse(&format!("{reason}. Cannot restart: {}", restart()), 1),
        Err(reason) => refuse(&reason, 1),
    }
}

/// Runs the broker until a signal arrives or it fails, and then stops it.
async fn run(
    env: &Env,
    start: Start,
    filter: ReloadableFilter,
    seed: Option<&Path>,
    signals: &Signals,
) -> (Result<(), String>, AfterStop) {
    // A signal sent as soon as the broker is seen to be ready must already lead to a controlled shutdown.
    let (take_over, signal) = signals.prepare();
    let server = match start_with_callback(env.clone(), start, &take_over).await {
        Ok(server) => server,
        Err(reason) => return (Err(reason.into()), AfterStop::Exit),
    };
    let services = server.services().clone();
    let mut signal = pin!(signal);
    services.loggers.attach(&filter.initial, filter.apply);
    let outcome = tokio::select! {
        biased;
        signal = &mut signal => {
            tracing::info!(signal, "shutting down");
            Ok(())
        }
        reason = server.failed() => Err(reason),
        never = Box::pin(apply_at_startup(&server, seed)) => match never {},
    };
    server.stop().await;
    let after = AfterStop::of(&services);
    if after != AfterStop::Abandon {
        env.timeout(CLOSE_TIMEOUT, env.end_aside()).await;
    }
    if after != AfterStop::Restart || outcome.is_ok() {
        return (outcome, after);
    }
    signals.exit_immediately();
    // A signal that came during the shutdown cancels the restart.
    (if env.timeout(Duration::from_millis(1), signal).await.is_some() { Ok(()) } else { outcome }, after)
}

/// Replaces this process with a new one that has the same binary and arguments. Returns only if that fails.
fn restart() -> std::io::Error {
    // This fails if the binary has been replaced, because a restart must not perform an upgrade prematurely.
    let program = std::env::current_exe().unwrap_or_default();
    let mut arguments = std::env::args_os();
    Command::new(program).arg0(arguments.next().unwrap_or_default()).args(arguments).exec()
}
