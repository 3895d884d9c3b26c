//! Waiting for a rare event, such as a shutdown, in a task that is woken for every request.
//!
//! Each poll of such a future takes a lock that all connections share. Here the future gets a waker of its own, and is
//! polled only after that waker has fired.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

struct EventWaker {
    is_woken: AtomicBool,
    task: Waker,
}

impl Wake for EventWaker {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.task.wake_by_ref();
    }
}

/// Awaits `event`, polling it only when it has woken the task.
pub(super) async fn poll_on_wake<T>(event: impl Future<Output = T>) -> T {
    let mut event = pin!(event);
    let mut registered: Option<Arc<EventWaker>> = None;
    let waiting = poll_fn(|context| {
        if let Some(waker) = &registered
            && !waker.is_woken.load(Ordering::Acquire)
            && waker.task.will_wake(context.waker())
        {
            return Poll::Pending;
        }
        let waker = Arc::new(EventWaker { is_woken: AtomicBool::new(false), task: context.waker().clone() });
        registered = Some(waker.clone());
        event.as_mut().poll(&mut Context::from_waker(&waker.into()))
    });
    waiting.await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_event_is_polled_once_before_it_happens_and_once_after() {
        let (sender, mut receiver) = tokio::sync::oneshot::channel();
        let task = ottla_base::env::Env::real().spawn(async move {
            let mut polls = 0;
            let event = poll_fn(|context| {
                polls += 1;
                pin!(&mut receiver).poll(context)
            });
            let busy = async {
                for _ in 0..100 {
                    tokio::task::yield_now().await;
                }
                sender.send(7).unwrap();
            };
            let (output, ()) = tokio::join!(poll_on_wake(event), busy);
            (output, polls)
        });
        assert_eq!(task.await.unwrap(), (Ok(7), 2));
    }
}
