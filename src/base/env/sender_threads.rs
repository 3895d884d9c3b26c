//! The threads that send a data directory's files to clients, so that a hung disk blocks no other thread.
//!
//! Each thread polls its own sockets. A multi-threaded runtime would wake a second thread for every socket.

use std::io;
use std::num::NonZero;
use std::thread::available_parallelism;

use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

/// Each thread can send several GB per second.
const THREADS_MAX: usize = 8;

/// The sender threads of one data directory. They start on demand, and exit when this is dropped.
pub struct SenderThreads {
    count_max: usize,
    threads: Mutex<Vec<SenderThread>>,
}

struct SenderThread {
    runtime: Handle,
    _running: oneshot::Sender<()>,
}

impl Default for SenderThreads {
    fn default() -> SenderThreads {
        let count_max = available_parallelism().map_or(1, NonZero::get).min(THREADS_MAX);
        SenderThreads { count_max, threads: Mutex::default() }
    }
}

impl SenderThreads {
    /// Runs `task` on the thread with the fewest tasks; `None` if no thread can be started.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> Option<JoinHandle<()>> {
        let tasks = |thread: &SenderThread| thread.runtime.metrics().num_alive_tasks();
        let mut threads = self.threads.lock();
        if threads.len() < self.count_max && threads.iter().all(|thread| tasks(thread) > 0) {
            let failed = |error: &io::Error| tracing::warn!(%error, "cannot start a thread that sends data files");
            threads.extend(start().inspect_err(failed).ok());
        }
        let runtime = threads.iter().min_by_key(|thread| tasks(thread))?.runtime.clone();
        drop(threads);
        Some(runtime.spawn(task))
    }
}

fn start() -> io::Result<SenderThread> {
    let (running, ended) = oneshot::channel();
    let (report, started) = std::sync::mpsc::sync_channel(1);
    std::thread::Builder::new().name("ottla-send".into()).spawn(move || {
        match Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                let _ = report.send(Ok(runtime.handle().clone()));
                let _ = runtime.block_on(ended);
            }
            Err(error) => _ = report.send(Err(error)),
        }
    })?;
    Ok(SenderThread { runtime: started.recv().map_err(io::Error::other)??, _running: running })
}
