//! Offloads futures that compute for a long time between two awaits, such as listing all groups.
//!
//! On a runtime worker, such a future delays producers: while it runs, the sockets may not be polled at all.
//!
//! Invariant: a permit is held for a single poll, by a separate task. Futures that await each other therefore cannot
//! deadlock, and a future that is waiting, or is no longer polled, holds neither a permit nor a thread.

use std::future::Future;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use tokio::sync::Notify;

use super::{BoxFuture, Env};

/// The maximum number of concurrent polls.
pub(super) const CONCURRENT_POLLS_MAX: u32 = 8;

/// Remembers a wake-up that arrives during a poll.
#[derive(Default)]
struct OffloadWaker(Notify);

impl Env {
    /// Awaits `future`, but polls it on blocking threads (inline in simulation). Each poll costs about 30 µs more.
    pub async fn aside<T: Send + 'static>(&self, future: impl Future<Output = T> + Send + 'static) -> T {
        let mut future: BoxFuture<'static, T> = Box::pin(future);
        if self.0.simulated {
            return future.await;
        }
        let woken = Arc::new(OffloadWaker::default());
        loop {
            let env = self.clone();
            let waker = Waker::from(Arc::clone(&woken));
            let step = tokio::spawn(async move {
                let _turn = env.0.offload_permits.acquire().await;
                env.priority_blocking(move || (future.as_mut().poll(&mut Context::from_waker(&waker)), future)).await
            });
            future = match step.await.map_err(tokio::task::JoinError::try_into_panic) {
                Ok((Poll::Ready(value), _)) => return value,
                Ok((Poll::Pending, future)) => future,
                Err(Ok(panic)) => std::panic::resume_unwind(panic),
                // The runtime is shutting down, and will drop the caller too.
                Err(Err(_cancelled)) => std::future::pending().await,
            };
            woken.0.notified().await;
        }
    }

    /// Waits for the running polls of [`Env::aside`] and prevents new ones, because a timer panics if it is polled
    /// after its runtime has shut down.
    pub async fn end_aside(&self) {
        if let Ok(turns) = self.0.offload_permits.acquire_many(CONCURRENT_POLLS_MAX).await {
            turns.forget();
        }
    }
}

impl Wake for OffloadWaker {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::sync::oneshot;

    use super::*;

    /// The runtime has one thread, which must be free for the second half.
    #[tokio::test]
    async fn a_long_poll_leaves_the_runtime_free() {
        let env = Env::real();
        let (began, has_begun) = oneshot::channel();
        let (send, receive) = std::sync::mpsc::channel();
        let long = env.aside(async move { began.send(()).ok().and_then(|()| receive.recv().ok()) });
        let other = async { has_begun.await.map(|()| send.send(7)) };
        assert_eq!(tokio::join!(long, other).0, Some(7));
    }

    #[tokio::test]
    async fn more_futures_than_turns_can_await_each_other_and_timers() {
        let env = Env::real();
        let nested = |number| {
            let outer = env.clone();
            let middle = env.clone();
            let inner = env.clone();
            let innermost = async move {
                inner.sleep(Duration::from_millis(1)).await;
                inner.make_way().await;
                number
            };
            env.spawn(async move { outer.aside(async move { middle.aside(innermost).await }).await })
        };
        let tasks: Vec<_> = (0..4 * CONCURRENT_POLLS_MAX).map(nested).collect();
        for (number, task) in (0..).zip(tasks) {
            assert_eq!(task.await.unwrap(), number);
        }
    }

    #[tokio::test]
    async fn a_future_that_waits_delays_no_end_and_goes_with_its_caller() {
        let env = Env::real();
        let (began, has_begun) = oneshot::channel();
        let (held, is_dropped) = oneshot::channel::<()>();
        let waiting = async move {
            let _held = (held, began.send(()));
            std::future::pending::<()>().await;
        };
        let of_task = env.clone();
        let caller = env.spawn(async move { of_task.aside(waiting).await });
        has_begun.await.unwrap();
        env.end_aside().await;
        caller.abort();
        assert!(is_dropped.await.is_err());
    }
}
