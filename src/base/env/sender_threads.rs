//! The threads on which a data directory's files are sent to clients, so that a disk that hangs blocks no other thread.
//!
//! They only poll: sockets and timers stay with the runtime that created them.

use std::num::NonZero;
use std::sync::OnceLock;
use std::thread::available_parallelism;

use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

use super::BoxFuture;

/// Each sends several GB per second.
const THREADS_MAX: usize = 8;

/// They start with their first task, and end when this is dropped.
#[derive(Default)]
pub struct SenderThreads(OnceLock<Option<Runtime>>);

impl SenderThreads {
    /// Runs `task`; `None` if no thread can be started.
    pub fn spawn(&self, task: BoxFuture<'static, ()>) -> Option<JoinHandle<()>> {
        Some(self.0.get_or_init(start).as_ref()?.spawn(task))
    }
}

fn start() -> Option<Runtime> {
    let threads = available_parallelism().map_or(1, NonZero::get).min(THREADS_MAX);
    let runtime = Builder::new_multi_thread().worker_threads(threads).thread_name("ottla-send").build();
    runtime.inspect_err(|error| tracing::warn!(%error, "cannot start the threads that send data files")).ok()
}

impl Drop for SenderThreads {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take().flatten() {
            runtime.shutdown_background();
        }
    }
}
