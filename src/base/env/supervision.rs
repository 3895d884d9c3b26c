//! Supervision of the tasks and threads that a broker cannot run without, and the record of panics.
//!
//! Invariant: a panic in a vital task is reported by [`critical_failure`], upon which the process shuts down. Startup
//! takes milliseconds, and is the one recovery path that is always tested.

use std::any::Any;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::Poll;

use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::{BoxFuture, Env};

crate::message_error! {
    /// The description of a panic in a critical thread.
    pub struct TaskPanic;
}

/// The panics of this process.
#[derive(Clone, Debug)]
pub struct PanicRecord {
    pub count: u64,
    /// The time and the source location of the latest one.
    pub at: Instant,
    pub location: String,
}

static PANICS: Mutex<Option<PanicRecord>> = Mutex::new(None);

/// Records a panic in any task or thread. Called by the panic hook.
pub fn record_panic(location: String) {
    let mut panics = PANICS.lock();
    let count = panics.as_ref().map_or(0, |earlier| earlier.count) + 1;
    *panics = Some(PanicRecord { count, at: Instant::now(), location });
}

/// The panics recorded so far; `None` if [`record_panic`] was never called.
pub fn recorded_panics() -> Option<PanicRecord> {
    PANICS.lock().clone()
}

/// Spawns a task whose panic shuts the broker down. The task may return.
pub fn spawn_critical(
    env: &Env,
    name: &'static str,
    task: impl Future<Output = ()> + Send + 'static,
) -> JoinHandle<()> {
    spawn_boxed(env, name, Box::pin(task))
}

fn spawn_boxed(env: &Env, name: &'static str, mut task: BoxFuture<'static, ()>) -> JoinHandle<()> {
    let failure = env.0.critical_failure.clone();
    env.spawn(poll_fn(move |context| {
        catch_unwind(AssertUnwindSafe(|| task.as_mut().poll(context))).unwrap_or_else(|panic| {
            failure.send_modify(|first| _ = first.get_or_insert_with(|| describe(name, &*panic)));
            Poll::Ready(())
        })
    }))
}

/// Runs the body of a thread whose panic shuts the broker down. The error describes the panic.
pub fn run_critical(env: &Env, name: &str, body: impl FnOnce()) -> Result<(), TaskPanic> {
    let outcome = catch_unwind(AssertUnwindSafe(body)).map_err(|panic| describe(name, &*panic));
    Ok(outcome
        .inspect_err(|why| env.0.critical_failure.send_modify(|first| _ = first.get_or_insert_with(|| why.clone())))?)
}

/// Waits until a vital task or thread has panicked, and returns the error message.
pub async fn critical_failure(env: &Env) -> String {
    let mut failure = env.0.critical_failure.subscribe();
    // The sender lives in `env`, so waiting cannot fail.
    failure.wait_for(Option::is_some).await.ok().and_then(|why| why.clone()).unwrap_or_default()
}

fn describe(name: &str, panic: &(dyn Any + Send)) -> String {
    let message = panic.downcast_ref::<&str>().copied().or(panic.downcast_ref::<String>().map(String::as_str));
    format!("background task \"{name}\" failed: {}", message.unwrap_or("unknown panic"))
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn the_first_panic_of_a_vital_task_is_reported() {
        let env = Env::real();
        spawn_critical(&env, "short", async {}).await.unwrap();
        assert_eq!(critical_failure(&env).now_or_never(), None, "a task may return");
        spawn_critical(&env, "retention", async { panic!("offset {}", 7) }).await.unwrap();
        assert!(run_critical(&env, "writer", || panic!("later")).unwrap_err().0.contains("\"writer\" failed: later"));
        assert_eq!(critical_failure(&env).await, "background task \"retention\" failed: offset 7");
    }
}
