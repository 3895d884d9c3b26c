//! The writers that drain the write queue: threads on a real disk, one task on a simulated disk.
//!
//! On a fast disk, one thread takes a commit, writes it, syncs it and acknowledges it. On a slow disk, it lets another
//! thread take the next commit as soon as its own has been assigned a position, so that a write waits for one sync
//! instead of two.
//!
//! Invariants: commits are placed, published and acknowledged in queue order. Once one has failed, so do all later
//! ones. A new value file is started only while no commit is in flight.

use std::collections::VecDeque;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use futures_util::FutureExt;
use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::time::Instant;

use super::commit_delay::CommitDelay;
use super::direct::Appender;
use super::full::{FULL_DISK_BACKOFF, Failure, retry_while_full};
use super::io_budget::{SLOW_DISK, latency_of};
use super::memory::MemoryDisk;
use super::store::{PlacedCommit, Store};
use super::write::{StorageFailure, Write};
use super::write_queue::WriteQueue;
use ottla_base::env::{Env, run_critical};

/// The maximum number of commits in flight.
const IN_FLIGHT_MAX: u32 = 5;
/// Commits overlap only while this many consecutive commits have had the latency of a slow disk. A busy machine makes
/// some commits slow, but only a slow disk makes all of them slow.
const TIMED_COMMITS: usize = 16;
/// Overlapping commits are spread evenly over the duration of one commit. They start at least this far apart, since a
/// network volume limits the operations per second.
const SPACING_MIN: Duration = Duration::from_micros(400);
/// Under heavy load, overlapping commits have equal sizes, and may start up to this far apart. Otherwise each sync
/// would wait behind the writes of the others, all would end together, and the disk would be idle until the producers
/// have sent more.
const HEAVY_SPACING_MAX: Duration = Duration::from_millis(20);

/// The state owned by the thread that takes the next commit.
#[derive(Default)]
struct CommitDequeueState {
    delay: CommitDelay,
    /// The number of commits taken so far, and when the last one was.
    taken: u64,
    last_taken: Option<Instant>,
    /// A channel that closes when the additional writer threads have exited. `None` until they are started.
    others: Option<mpsc::Receiver<()>>,
}

#[derive(Default)]
struct Finished {
    commits: u64,
    /// The durations of the most recent consecutive commits that had the latency of a slow disk.
    times: VecDeque<Duration>,
}

/// The state that the writer threads of a write queue share.
struct WriterThreads {
    env: Env,
    write_queue: Arc<WriteQueue>,
    store: Arc<Store>,
    taking: Mutex<CommitDequeueState>,
    finished: Mutex<Finished>,
    turn_passed: Condvar,
}

/// Starts the writer thread for a real disk.
pub(super) fn start_thread(env: &Env, write_queue: Arc<WriteQueue>, store: Arc<Store>) -> std::io::Result<()> {
    let (taking, finished, turn_passed) = Default::default();
    let threads = Arc::new(WriterThreads { env: env.clone(), write_queue, store, taking, finished, turn_passed });
    env.thread("ottla-lane", move || {
        threads.run_supervised();
        let others = threads.taking.lock().others.take();
        // Nothing is ever sent, so this only waits for the channel to close.
        let _ = others.map(|others| others.recv());
        let write_queue = threads.write_queue.clone();
        finish(&write_queue, &threads.store);
        // The store is dropped first: once the end is signalled, the directory may be opened again.
        drop(threads);
        write_queue.end();
    })
}

fn prepare_next(write_queue: &WriteQueue, store: &Store) {
    if write_queue.failure().is_none() {
        store.prepare_next(write_queue.queued_bytes() == 0).unwrap_or_else(|failure| write_queue.fail_with(failure));
    }
}

fn finish(write_queue: &WriteQueue, store: &Store) {
    if write_queue.failure().is_none()
        && let Err(failure) = store.finish()
    {
        tracing::warn!(%failure, "RocksDB flush failed at shutdown, so the next startup will replay recent writes from \
            the data files (value log)");
    }
}

impl WriterThreads {
    fn run_supervised(self: &Arc<Self>) {
        if let Err(why) = run_critical(&self.env, "disk writer", || self.run()) {
            self.write_queue.fail_with(StorageFailure(why.into()));
        }
    }

    fn run(self: &Arc<Self>) {
        let mut appender = Appender::default();
        let mut kept = None;
        loop {
            let mut taking = kept.take().unwrap_or_else(|| self.taking.lock());
            let usual = self.slow_commit_time();
            let last_taken = taking.last_taken;
            let is_staggered = usual.is_some() && self.store.files.scheduler().load().is_heavy();
            let spacing = usual.map(|usual| match is_staggered {
                true => (self.median_commit_time() / IN_FLIGHT_MAX).clamp(SPACING_MIN, HEAVY_SPACING_MAX),
                false => (usual / IN_FLIGHT_MAX).clamp(SPACING_MIN, 2 * SPACING_MIN),
            });
            let parts = if is_staggered { IN_FLIGHT_MAX as usize } else { 1 };
            let since_last = || last_taken.map_or(Duration::MAX, |last| self.env.now() - last);
            let spacing = || spacing.map(|spacing| spacing.saturating_sub(since_last()));
            let Some(mut writes) = self.write_queue.next_commit_blocking(&mut taking.delay, spacing, parts) else {
                return;
            };
            let _pending = self.store.writing.begin();
            let turn = taking.taken;
            let count = writes.len();
            let begun = self.env.now();
            taking.taken = turn + 1;
            taking.last_taken = Some(begun);
            let placed = self.place(turn, &mut writes, usual.is_some());
            match usual {
                Some(_) => self.hand_over(taking),
                None => kept = Some(taking),
            }
            let written = placed.and_then(|mut commit| {
                self.retry(|| self.store.write(&mut commit, &mut appender))?;
                self.store.sync(&commit).map(|()| commit)
            });
            let taken = self.env.now() - begun;
            self.finish_in_turn(turn, writes, written, taken);
            if let Some(taking) = &mut kept {
                taking.delay.committed(count, self.write_queue.queued_writes(), taken);
            }
            prepare_next(&self.write_queue, &self.store);
        }
    }

    /// The shortest of the recent commit times, if the disk is slow. The page cache reports a failed write to only one
    /// of several syncs, so commits overlap only with direct I/O.
    fn slow_commit_time(&self) -> Option<Duration> {
        let finished = self.finished.lock();
        let may_overlap = self.store.options.sync && self.store.options.direct && finished.times.len() == TIMED_COMMITS;
        finished.times.iter().copied().min().filter(|_| may_overlap)
    }

    fn median_commit_time(&self) -> Duration {
        let mut times = Vec::from(self.finished.lock().times.clone());
        times.sort_unstable();
        times.get(times.len() / 2).copied().unwrap_or_default()
    }

    fn retry<T>(&self, attempt: impl FnMut() -> Result<T, Failure>) -> Result<T, StorageFailure> {
        retry_while_full(&|why| self.write_queue.wait_for_disk_space(why), attempt)
    }

    fn place(&self, turn: u64, writes: &mut [Write], may_overlap: bool) -> Result<PlacedCommit, StorageFailure> {
        let must_roll = self.store.values.must_roll();
        if must_roll {
            self.wait_for(turn);
        }
        self.write_queue.failure().map_or(Ok(()), Err)?;
        if must_roll {
            self.retry(|| self.store.roll())?;
        }
        self.store.place(writes, may_overlap)
    }

    /// Lets another thread take the next commit.
    fn hand_over(self: &Arc<Self>, mut taking: MutexGuard<'_, CommitDequeueState>) {
        taking.others.get_or_insert_with(|| {
            let (running, ended) = mpsc::channel();
            for _ in 1..IN_FLIGHT_MAX {
                let threads = self.clone();
                let running = running.clone();
                let run = move || {
                    threads.run_supervised();
                    drop((threads, running));
                };
                if let Err(error) = self.env.thread("ottla-lane", run) {
                    tracing::warn!(%error, "cannot start a writer thread, continuing with fewer concurrent writes");
                }
            }
            ended
        });
    }

    /// Waits until all commits before this one are finished.
    fn wait_for(&self, turn: u64) {
        self.turn_passed.wait_while(&mut self.finished.lock(), |finished| finished.commits < turn);
    }

    fn finish_in_turn(
        &self,
        turn: u64,
        mut writes: Vec<Write>,
        written: Result<PlacedCommit, StorageFailure>,
        taken: Duration,
    ) {
        self.wait_for(turn);
        let written = self.write_queue.failure().map_or(written, Err);
        let published =
            written.and_then(|mut commit| self.retry(|| self.store.publish(&mut commit, &mut writes)).map(|()| commit));
        self.write_queue.commit_times.note(taken);
        let is_slow = latency_of(writes.iter().map(|write| write.bytes as u64).sum(), taken) >= SLOW_DISK;
        self.write_queue.finish(writes, published.as_ref().map(drop).map_err(Clone::clone));
        published.into_iter().for_each(|commit| self.store.complete(commit, taken));
        let mut finished = self.finished.lock();
        finished.commits += 1;
        finished.times.push_front(taken);
        finished.times.truncate(if is_slow { TIMED_COMMITS } else { 0 });
        self.turn_passed.notify_all();
    }
}

/// The writer task of a simulated disk. It takes the same steps as the writer threads, in an order chosen by the seed.
pub(super) struct WriterTask {
    pub env: Env,
    pub disk: MemoryDisk,
    pub write_queue: Arc<WriteQueue>,
    pub store: Arc<Store>,
}

impl WriterTask {
    pub(super) async fn run(self) {
        let mut appender = Appender::default();
        while let Some(writes) = self.write_queue.next_commit().await {
            let _pending = self.store.writing.begin();
            let mut taken = vec![writes];
            let mut placed = Vec::new();
            let mut outcome = self.write(&mut taken, &mut placed, &mut appender).await;
            let mut placed = placed.into_iter();
            for mut writes in taken {
                if let (Ok(()), Some(commit)) = (&outcome, placed.next()) {
                    outcome = self.complete(commit, &mut writes).await;
                }
                self.write_queue.finish(writes, outcome.clone());
            }
            prepare_next(&self.write_queue, &self.store);
        }
        finish(&self.write_queue, &self.store);
        self.write_queue.end();
    }

    /// Places the commit in `taken` and, on a slow disk, some commits that arrive in the meantime. Then writes them in
    /// a random order.
    async fn write(
        &self,
        taken: &mut Vec<Vec<Write>>,
        placed: &mut Vec<PlacedCommit>,
        appender: &mut Appender,
    ) -> Result<(), StorageFailure> {
        self.write_queue.failure().map_or(Ok(()), Err)?;
        if self.store.values.must_roll() {
            self.retry(|| self.store.roll()).await?;
        }
        while let Some(writes) = taken.get_mut(placed.len()) {
            let may_overlap = self.disk.is_slow() && self.store.options.sync && self.env.random_below(2) == 0;
            placed.push(self.store.place(writes, may_overlap)?);
            self.disk.pause(&self.env).await;
            if may_overlap && placed.len() < IN_FLIGHT_MAX as usize && !self.store.values.must_roll() {
                taken.extend(self.write_queue.next_commit().now_or_never().flatten());
            }
        }
        let first = if placed.len() > 1 { self.env.random_below(placed.len() as u64) as usize } else { 0 };
        for index in (first..placed.len()).chain(0..first) {
            self.retry(|| self.store.write(&mut placed[index], appender)).await?;
        }
        Ok(())
    }

    async fn complete(&self, mut commit: PlacedCommit, writes: &mut [Write]) -> Result<(), StorageFailure> {
        if self.store.options.sync {
            self.disk.pause(&self.env).await;
        }
        self.store.sync(&commit)?;
        self.retry(|| self.store.publish(&mut commit, writes)).await?;
        self.store.complete(commit, Duration::ZERO);
        Ok(())
    }

    async fn retry(&self, mut attempt: impl FnMut() -> Result<(), Failure>) -> Result<(), StorageFailure> {
        loop {
            match attempt() {
                Err(Failure::DiskFull(why, _)) if self.write_queue.record_disk_full(&why) => {
                    self.env.sleep(FULL_DISK_BACKOFF).await
                }
                outcome => return Ok(outcome?),
            }
        }
    }
}
