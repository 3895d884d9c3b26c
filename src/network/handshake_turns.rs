//! Limits how many TLS handshakes use the CPU concurrently.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::task::Poll;
use std::thread::available_parallelism;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::bursts::Burst;
use ottla_base::env::Env;

/// A handshake step shorter than this did no key computation, and is not counted as work.
const CPU_STEP_MIN: Duration = Duration::from_micros(50);

/// Limits how many handshakes use the CPU concurrently.
pub(super) struct HandshakeLimiter {
    turns: Semaphore,
    burst: Mutex<Burst>,
}

impl HandshakeLimiter {
    pub(super) fn new() -> HandshakeLimiter {
        let turns = Semaphore::new(available_parallelism().map_or(1, |processors| processors.get().div_ceil(2)));
        HandshakeLimiter { turns, burst: Mutex::default() }
    }

    /// Runs `work`, holding a permit only while it computes, not while it waits for the client.
    pub(super) async fn run<T>(&self, env: &Env, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            let turn = self.turns.acquire().await;
            if self.burst.lock().should_yield(env.now()) {
                env.make_way().await;
            }
            let began = env.now();
            let step = poll_fn(|cx| Poll::Ready(work.as_mut().poll(cx))).await;
            let ended = env.now();
            if ended - began >= CPU_STEP_MIN {
                self.burst.lock().note(ended - began, ended);
            }
            drop(turn);
            if let Poll::Ready(done) = step {
                return done;
            }
            // `work` has registered this task's waker.
            let mut was_woken = false;
            poll_fn(|_| if std::mem::replace(&mut was_woken, true) { Poll::Ready(()) } else { Poll::Pending }).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::sync::Notify;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn work_that_waits_holds_no_turn() {
        let env = Env::real();
        let handshakes = HandshakeLimiter { turns: Semaphore::new(1), burst: Mutex::default() };
        let turns = &handshakes.turns;
        let first = Notify::new();
        let second = Notify::new();
        let mut waiting = Box::pin(handshakes.run(&env, first.notified()));
        assert!(waiting.as_mut().now_or_never().is_none());
        assert_eq!(turns.available_permits(), 1);
        let held = turns.try_acquire().unwrap();
        first.notify_one();
        second.notify_one();
        let mut other = Box::pin(handshakes.run(&env, second.notified()));
        assert!(waiting.as_mut().now_or_never().is_none() && other.as_mut().now_or_never().is_none());
        drop(held);
        assert!(waiting.now_or_never().is_some(), "it was first");
        assert!(other.now_or_never().is_some());
    }
}
