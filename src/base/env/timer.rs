//! One timer for many consecutive timeouts, such as the read timeouts of a connection.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::Poll;
use std::time::Duration;

use tokio::time::{Instant, Sleep};

/// A reusable timeout. Creating a new timer would lock the runtime's timers twice each time, whereas moving this one to
/// a later deadline takes no lock.
#[derive(Default)]
pub struct ReusedTimer(Option<Pin<Box<Sleep>>>);

impl ReusedTimer {
    /// The output of `future`, or `None` once it has waited for `limit`, if there is one.
    pub async fn timeout<F: Future>(&mut self, limit: Option<Duration>, future: F) -> Option<F::Output> {
        let mut future = pin!(future);
        let mut is_set = false;
        let limited = poll_fn(|context| {
            if let Poll::Ready(output) = future.as_mut().poll(context) {
                return Poll::Ready(Some(output));
            }
            let Some(limit) = limit else { return Poll::Pending };
            let sleep = self.0.get_or_insert_with(|| Box::pin(tokio::time::sleep(limit)));
            if !is_set {
                let Some(deadline) = Instant::now().checked_add(limit) else { return Poll::Pending };
                sleep.as_mut().reset(deadline);
                is_set = true;
            }
            sleep.as_mut().poll(context).map(|()| None)
        });
        limited.await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_wait_has_its_own_limit() {
        let mut timer = ReusedTimer::default();
        let waits = [(Some(5), 4), (Some(5), 4), (Some(100), 1), (Some(2), 3), (Some(2), 1), (None, 9), (Some(!0), 9)];
        for (limit, takes) in waits {
            let work = tokio::time::sleep(Duration::from_secs(takes));
            let outcome = timer.timeout(limit.map(Duration::from_secs), work).await;
            assert_eq!(outcome.is_some(), limit.is_none_or(|limit| takes < limit), "{takes} s within {limit:?}");
        }
    }
}
