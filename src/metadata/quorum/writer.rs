//! The single writer of the quorum's store. Jobs are written in submission order, and all waiting jobs are batched into
//! one write.
//!
//! Invariants: only one write is in progress at a time, so flushes are reported in order (openraft issue 1960). After
//! the first failure, nothing more is written and every job fails, because a failed sync is unrecoverable. A snapshot
//! is never replaced by an older one.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use ottla_base::env::{Env, spawn_critical};
use ottla_base::meta_store::{MetaStore, StoreWrite};
use ottla_base::sabotage;

/// The capacity of the queue. Further jobs wait for a free slot.
const JOBS_MAX: usize = 1024;

/// Called with the outcome of a job.
pub type WriteCallback = Box<dyn FnOnce(io::Result<()>) + Send>;

struct WriteJob {
    writes: Vec<StoreWrite>,
    sync: bool,
    /// If the job writes a snapshot, the index of the snapshot's last entry.
    snapshot: Option<u64>,
    done: Option<WriteCallback>,
}

/// Submits jobs to the writer. Cheap to clone; the writer stops when its last handle is dropped.
#[derive(Clone)]
pub struct StoreWriter {
    jobs: mpsc::Sender<WriteJob>,
    /// When the write in progress started.
    busy_since: Arc<Mutex<Option<Instant>>>,
}

impl StoreWriter {
    pub fn start(env: &Env, store: Arc<dyn MetaStore>) -> StoreWriter {
        let (jobs, queue) = mpsc::channel(JOBS_MAX);
        let busy_since = Arc::default();
        spawn_critical(env, "metadata writer", run(env.clone(), store, queue, Arc::clone(&busy_since)));
        StoreWriter { jobs, busy_since }
    }

    /// When the write in progress started; `None` if the writer is idle.
    pub fn busy_since(&self) -> Option<Instant> {
        *self.busy_since.lock()
    }

    /// Writes in the background, without a sync: a later synced job makes it durable.
    pub async fn write_unsynced(&self, writes: Vec<StoreWrite>) -> io::Result<()> {
        self.submit(WriteJob { writes, sync: false, snapshot: None, done: None }).await
    }

    /// Writes and syncs in the background; `done` is called with the outcome.
    pub async fn write_synced_then(&self, writes: Vec<StoreWrite>, done: WriteCallback) -> io::Result<()> {
        self.submit(WriteJob { writes, sync: true, snapshot: None, done: Some(done) }).await
    }

    /// Returns when the writes, and all before them, are durable.
    pub async fn write_synced(&self, writes: Vec<StoreWrite>) -> io::Result<()> {
        self.write_and_wait(writes, None).await
    }

    /// Like [`StoreWriter::write_synced`], for the snapshot that ends with entry `index`. Nothing is written if a newer
    /// snapshot was already submitted, which can happen when one is built locally while another node's is installed.
    pub async fn write_snapshot(&self, index: u64, writes: Vec<StoreWrite>) -> io::Result<()> {
        self.write_and_wait(writes, Some(index)).await
    }

    async fn write_and_wait(&self, writes: Vec<StoreWrite>, snapshot: Option<u64>) -> io::Result<()> {
        let (response, outcome) = oneshot::channel();
        let done: WriteCallback = Box::new(move |result| drop(response.send(result)));
        self.submit(WriteJob { writes, sync: true, snapshot, done: Some(done) }).await?;
        outcome.await.map_err(|_| gone())?
    }

    async fn submit(&self, job: WriteJob) -> io::Result<()> {
        self.jobs.send(job).await.map_err(|_| gone())
    }
}

fn gone() -> io::Error {
    io::Error::other("the metadata store writer has stopped")
}

async fn run(
    env: Env,
    store: Arc<dyn MetaStore>,
    mut queue: mpsc::Receiver<WriteJob>,
    busy_since: Arc<Mutex<Option<Instant>>>,
) {
    let mut jobs = Vec::new();
    let mut failure: Option<io::Error> = None;
    let mut newest_snapshot = 0;
    while queue.recv_many(&mut jobs, JOBS_MAX).await > 0 {
        let mut writes = Vec::new();
        let mut sync = false;
        for job in &mut jobs {
            sync |= job.sync && !sabotage::on(sabotage::MetadataUnsynced);
            if job.snapshot.is_some_and(|index| index < newest_snapshot) {
                continue;
            }
            newest_snapshot = job.snapshot.unwrap_or(newest_snapshot);
            writes.append(&mut job.writes);
        }
        if failure.is_none() {
            let store = store.clone();
            *busy_since.lock() = Some(env.now());
            let delay_us = store.delay_max().as_micros() as u64;
            if delay_us > 0 {
                env.sleep(Duration::from_micros(env.random_below(delay_us))).await;
            }
            failure = env.priority_blocking(move || store.put_many(writes, sync)).await.err();
            *busy_since.lock() = None;
            if let Some(failure) = &failure {
                tracing::error!(%failure, "metadata store write failed, rejecting all further writes");
            }
        }
        for done in jobs.drain(..).filter_map(|job| job.done) {
            done(match &failure {
                None => Ok(()),
                Some(failure) => Err(io::Error::new(failure.kind(), failure.to_string())),
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::fixtures::simulated;
    use ottla_base::meta_store::MemoryStore;

    #[tokio::test(start_paused = true)]
    async fn an_older_snapshot_replaces_no_newer_one() {
        let store = MemoryStore::new();
        let writer = StoreWriter::start(&simulated(1), store.clone());
        let writes = |value: &[u8]| vec![(b"s".to_vec(), Some(value.to_vec()))];
        for (index, value, stored) in [(5, b"5", b"5"), (7, b"7", b"7"), (6, b"6", b"7"), (7, b"a", b"a")] {
            writer.write_snapshot(index, writes(value)).await.unwrap();
            assert_eq!(store.get(b"s").unwrap(), Some(stored.to_vec()));
        }
        writer.write_synced(vec![(b"t".to_vec(), Some(b"1".to_vec()))]).await.unwrap();
        assert_eq!(store.get(b"t").unwrap(), Some(b"1".to_vec()));
    }
}
