//! Handling of SIGTERM and SIGINT: they trigger a controlled shutdown of a running broker, and terminate any other
//! process immediately.
//!
//! PID 1 in a container receives only the signals for which it has handlers. The handlers are therefore installed at
//! the very start, so that a broker that is still waiting for its quorum or its disks can be stopped like any other
//! program.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag;
use tokio::signal::unix::{SignalKind, signal};

/// The process's handling of SIGTERM and SIGINT.
pub(super) struct Signals {
    exits_immediately: Arc<AtomicBool>,
}

impl Signals {
    /// Makes both signals terminate the process until [`Signals::next`] is awaited. A broker then exits with code 0,
    /// because it was asked to stop and startup can safely be interrupted at any point. Other commands keep the
    /// signal's default behavior, which needs a handler only in PID 1.
    pub(super) fn exit_on_signal(is_broker: bool) -> Signals {
        let exits_immediately = Arc::new(AtomicBool::new(true));
        if is_broker || std::process::id() == 1 {
            for number in [SIGTERM, SIGINT] {
                let code = if is_broker { 0 } else { 128 + number };
                // Registration fails only for signals that no program can handle.
                let _ = flag::register_conditional_shutdown(number, code, Arc::clone(&exits_immediately));
            }
        }
        Signals { exits_immediately }
    }

    /// Makes both signals terminate the process immediately again.
    pub(super) fn exit_immediately(&self) {
        self.exits_immediately.store(true, Ordering::SeqCst);
    }

    /// Waits for the next signal; returns its name.
    pub(super) async fn next(&self) -> &'static str {
        let (take_over, signal) = self.prepare();
        take_over();
        signal.await
    }

    /// Splits [`Signals::next`] into two steps. Signals terminate the process until the returned function is called.
    /// After that, they complete the returned future, even if it has not been polled yet.
    pub(super) fn prepare(&self) -> (impl Fn() + Sync, impl Future<Output = &'static str>) {
        let handlers = signal(SignalKind::terminate()).ok().zip(signal(SignalKind::interrupt()).ok());
        let is_unhandled = handlers.is_none();
        let signal = async move {
            let Some((mut term, mut int)) = handlers else {
                tracing::error!("cannot handle signals: SIGTERM will end this process without controlled shutdown");
                return std::future::pending().await;
            };
            tokio::select! {
                biased;
                _ = term.recv() => "SIGTERM",
                _ = int.recv() => "SIGINT",
            }
        };
        (move || self.exits_immediately.store(is_unhandled, Ordering::SeqCst), signal)
    }
}
