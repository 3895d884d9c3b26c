//! A second runtime, with low-priority threads, for work that Kafka requests must not wait for: HTTP connections.
//!
//! Invariants: it starts with its first task and ends with the runtime that started it. [`Env::spawn`] on one of its
//! threads uses that first runtime, so broker tasks, and the threads that they start, never inherit the low priority.

use std::io;
use std::sync::mpsc;
use std::time::Duration;

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use super::{BoxFuture, Env, MAIN_RUNTIME};
use crate::system;

const THREAD_NAME: &str = "ottla-http";
/// How long shutdown waits for blocking work that is still running.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// As [`Env::spawn`], on low-priority threads. The blocking work of the task has the same priority.
pub fn spawn_low_priority<T: Send + 'static>(env: &Env, task: BoxFuture<'static, T>) -> JoinHandle<T> {
    let started = || {
        let failed = |error: &io::Error| tracing::warn!(%error, "cannot lower the priority of HTTP threads");
        start(env).inspect_err(failed).ok()
    };
    match (!env.0.simulated).then(|| env.0.low_priority.get_or_init(started)) {
        Some(Some(runtime)) => env.track(runtime.spawn(task)),
        _ => env.spawn_boxed(task),
    }
}

/// As [`Env::spawn`], at the priority of the caller. The task must start no thread.
pub fn spawn_at_same_priority<T: Send + 'static>(env: &Env, task: BoxFuture<'static, T>) -> JoinHandle<T> {
    if MAIN_RUNTIME.with(|main| main.get().is_some()) { env.track(tokio::spawn(task)) } else { env.spawn_boxed(task) }
}

fn start(env: &Env) -> io::Result<Handle> {
    let main = Handle::current();
    let (report, started) = mpsc::channel();
    let (running, ended) = oneshot::channel::<()>();
    env.thread(THREAD_NAME, move || {
        // The threads of the runtime descend from this one, and inherit its priority.
        system::lower_thread_priority();
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(main.metrics().num_workers()).thread_name(THREAD_NAME).enable_all();
        builder.on_thread_start(move || MAIN_RUNTIME.with(|cell| _ = cell.set(main.clone())));
        match builder.build() {
            Ok(runtime) => {
                let _ = report.send(Ok(runtime.handle().clone()));
                let _ = ended.blocking_recv();
                runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
            }
            Err(error) => _ = report.send(Err(error)),
        }
    })?;
    env.spawn(async move {
        let _running = running;
        std::future::pending::<()>().await;
    });
    started.recv().map_err(io::Error::other)?
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_low_priority() -> bool {
        std::thread::current().name() == Some(THREAD_NAME)
    }

    #[tokio::test]
    async fn blocking_work_keeps_the_low_priority_and_spawned_tasks_do_not() {
        let env = Env::real();
        let inner = env.clone();
        let task = async move {
            let same = spawn_at_same_priority(&inner, Box::pin(async { is_low_priority() })).await.unwrap();
            let spawned = inner.spawn(async { is_low_priority() }).await.unwrap();
            [is_low_priority(), inner.blocking(is_low_priority).await, same, spawned]
        };
        assert_eq!(spawn_low_priority(&env, Box::pin(task)).await.unwrap(), [true, true, true, false]);
        assert!(!spawn_at_same_priority(&env, Box::pin(async { is_low_priority() })).await.unwrap());
    }

    #[test]
    fn tasks_are_dropped_when_the_main_runtime_ends() {
        let env = Env::real();
        let main = Builder::new_current_thread().enable_all().build().unwrap();
        let (held, dropped) = mpsc::channel::<()>();
        let task = async move {
            let _held = held;
            std::future::pending::<()>().await;
        };
        main.block_on(async { drop(spawn_low_priority(&env, Box::pin(task))) });
        assert_eq!(dropped.try_recv(), Err(mpsc::TryRecvError::Empty));
        drop(main);
        env.join_threads(Duration::from_secs(60));
        assert_eq!(dropped.try_recv(), Err(mpsc::TryRecvError::Disconnected));
    }
}
