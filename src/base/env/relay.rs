//! Wakes tasks on behalf of threads outside the runtime, such as the lane of a data directory after a group commit.
//!
//! For a wake from outside, the runtime rouses one worker, and that one rouses another in case there is more to do. A
//! byte in a pipe rouses only the worker that watches the sockets, once for all tasks of a group.
//!
//! Invariants: while wakers are listed, a byte is on its way through the pipe. The list is bounded by the waits of the
//! relayed tasks. A relayed wake is as prompt as a readable socket, no more.

use std::cell::Cell;
use std::future::poll_fn;
use std::io::{self, PipeWriter, Write};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};

use parking_lot::Mutex;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;

thread_local! {
    /// True on the threads of [`Env::thread`](super::Env::thread).
    pub(super) static IS_OUTSIDE: Cell<bool> = const { Cell::new(false) };
}

/// The way of wakes into the runtime. The default one relays nothing.
#[derive(Default)]
pub struct WakeRelay(Option<Arc<RelayedWakes>>);

struct RelayedWakes {
    wakers: Mutex<Vec<Waker>>,
    pipe: PipeWriter,
}

struct RelayWaker {
    task: Waker,
    wakes: Arc<RelayedWakes>,
}

impl WakeRelay {
    /// A relay and the work of its task, which ends when the relay and all that it ran are gone.
    pub(super) fn new() -> io::Result<(WakeRelay, impl Future<Output = ()>)> {
        let (reader, pipe) = io::pipe()?;
        let mut reader = pipe::Receiver::from_owned_fd(reader.into())?;
        let wakes = Arc::new(RelayedWakes { wakers: Mutex::default(), pipe });
        let listed = Arc::downgrade(&wakes);
        let work = async move {
            let mut taken = Vec::new();
            while let Ok(1..) = reader.read(&mut [0; 8]).await
                && let Some(listed) = listed.upgrade()
            {
                std::mem::swap(&mut taken, &mut listed.wakers.lock());
                taken.drain(..).for_each(Waker::wake);
            }
        };
        Ok((WakeRelay(Some(wakes)), work))
    }

    /// The output of `future`, whose wakes from outside the runtime are relayed.
    pub async fn run<F: Future>(&self, mut future: Pin<&mut F>) -> F::Output {
        let Some(wakes) = &self.0 else { return future.await };
        let mut wakers: Option<(Waker, Waker)> = None;
        let relayed = poll_fn(|context| {
            let task = context.waker();
            wakers.take_if(|(known, _)| !known.will_wake(task));
            let (_, waker) = wakers.get_or_insert_with(|| {
                (task.clone(), Arc::new(RelayWaker { task: task.clone(), wakes: Arc::clone(wakes) }).into())
            });
            future.as_mut().poll(&mut Context::from_waker(waker))
        });
        relayed.await
    }
}

impl Wake for RelayWaker {
    fn wake(self: Arc<Self>) {
        if !IS_OUTSIDE.get() {
            return self.task.wake_by_ref();
        }
        let RelayedWakes { wakers, pipe } = &*self.wakes;
        let is_first = {
            let mut wakers = wakers.lock();
            wakers.push(self.task.clone());
            wakers.len() == 1
        };
        if is_first && (&*pipe).write_all(&[0]).is_err() {
            let taken = std::mem::take(&mut *wakers.lock());
            taken.into_iter().for_each(Waker::wake);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::time::Duration;

    use futures_util::future::try_join_all;
    use tokio::sync::oneshot;

    use super::*;
    use crate::env::Env;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn no_wake_of_another_thread_is_lost() {
        let env = Env::real();
        for relay in [env.wake_relay(), WakeRelay::new().map(|(without_its_task, _)| without_its_task).unwrap()] {
            assert!(relay.0.is_some());
            let relay = Arc::new(relay);
            let tasks = (0..8).map(|_| {
                let (ask, asked) = std::sync::mpsc::sync_channel::<oneshot::Sender<u32>>(1);
                env.thread("answers", move || asked.iter().for_each(|answer| answer.send(1).unwrap())).unwrap();
                let count = async move {
                    let mut count = 0;
                    for (answer, answered) in (0..2000).map(|_| oneshot::channel()) {
                        ask.send(answer).unwrap();
                        count += answered.await.unwrap();
                    }
                    count
                };
                let relay = Arc::clone(&relay);
                env.spawn(async move { relay.run(pin!(count)).await })
            });
            let counts = env.timeout(Duration::from_secs(120), try_join_all(tasks)).await;
            assert_eq!(counts.expect("every task was woken").unwrap(), [2000; 8]);
        }
    }
}
