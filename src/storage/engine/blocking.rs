//! Runs blocking work on a dedicated thread. Storage maintenance is a future so that the simulation can run it too.

use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;

use futures_util::FutureExt;

use ottla_base::env::Env;

/// Work that is done by the first thread that needs its result, so waiting for it never needs a free thread.
pub(super) type LazyJob<T> = Arc<LazyLock<T, Box<dyn FnOnce() -> T + Send>>>;

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Blocks until `future` is ready. It may wait for other threads, but not for timers, sockets or tasks.
pub(super) fn block_on<F: Future>(future: F) -> F::Output {
    let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
    // Inside a task, tokio would otherwise make the future wait until that task has yielded.
    let mut future = Box::pin(tokio::task::unconstrained(future));
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return output;
        }
        std::thread::park();
    }
}

/// Starts `job` without waiting for the threads that directories share, so the caller must limit its jobs.
pub(super) fn start_job<T: Send + Sync + 'static>(env: &Env, job: LazyJob<T>) {
    if !env.has_ended() {
        // A single poll starts the work.
        env.priority_blocking(move || _ = LazyLock::force(&job)).now_or_never();
    }
}
