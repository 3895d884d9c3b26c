//! Deferred wake-ups of other threads: they are sent only when the current task has done all that it can without
//! waiting.
//!
//! A connection that has read several batches queues a write for each. If the first write woke the storage writer, the
//! writer would commit only some of them, or go back to sleep to wait for the rest.
//!
//! Invariant: a deferred wake-up is sent at the end of the poll that requested it, even if that poll panics.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;

use parking_lot::Condvar;

thread_local! {
    static IS_DEFERRING: Cell<bool> = const { Cell::new(false) };
    /// The pending wake-ups, without duplicates.
    static DEFERRED: RefCell<Vec<Arc<Condvar>>> = const { RefCell::new(Vec::new()) };
}

struct PollEnd;

/// Runs `future` with [`notify_soon`] deferred to the end of each poll. It must not block on a thread that it notifies.
pub fn deferring<F: Future>(mut future: Pin<&mut F>) -> impl Future<Output = F::Output> {
    poll_fn(move |context| {
        let _end = PollEnd;
        IS_DEFERRING.set(true);
        future.as_mut().poll(context)
    })
}

/// Wakes a thread that waits for `signal`: at the end of the poll within [`deferring`], and immediately elsewhere.
pub fn notify_soon(signal: &Arc<Condvar>) {
    if !IS_DEFERRING.get() {
        signal.notify_one();
        return;
    }
    DEFERRED.with_borrow_mut(|deferred| {
        if !deferred.iter().any(|listed| Arc::ptr_eq(listed, signal)) {
            deferred.push(Arc::clone(signal));
        }
    });
}

impl Drop for PollEnd {
    fn drop(&mut self) {
        IS_DEFERRING.set(false);
        DEFERRED.with_borrow_mut(|deferred| deferred.drain(..).for_each(|signal| _ = signal.notify_one()));
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};
    use std::pin::pin;
    use std::time::Duration;

    use futures_util::FutureExt;
    use parking_lot::Mutex;

    use super::*;

    /// True if `notify` wakes a thread that waits.
    fn wakes(notify: impl FnOnce(&Arc<Condvar>) + Send) -> bool {
        let lock = Mutex::new(());
        let signal = Arc::default();
        std::thread::scope(|scope| {
            let mut waiting = lock.lock();
            scope.spawn(|| {
                drop(lock.lock());
                notify(&signal);
            });
            !signal.wait_for(&mut waiting, Duration::from_secs(60)).timed_out()
        })
    }

    #[test]
    fn a_notification_is_sent_however_the_poll_ends() {
        assert!(wakes(notify_soon));
        for panics in [false, true] {
            assert!(wakes(|signal| {
                let task = pin!(async {
                    (0..3).for_each(|_| notify_soon(signal));
                    assert_eq!(DEFERRED.with_borrow(Vec::len), 1);
                    assert!(!panics, "asked to");
                    std::future::pending::<()>().await;
                });
                assert_eq!(catch_unwind(AssertUnwindSafe(|| deferring(task).now_or_never())).is_err(), panics);
                assert!(!IS_DEFERRING.get());
            }));
        }
    }
}
