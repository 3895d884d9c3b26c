//! The schema worker threads. They have the large stack that deeply nested schemas need, and yield to the broker's own
//! threads.
//!
//! Invariants: a thread starts when it is first needed. There are never more threads than concurrently running jobs.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use ottla_base::env::Env;
use ottla_base::memory::FairPool;
use ottla_schemas::STACK_BYTES;

type SchemaJob = Box<dyn FnOnce() + Send>;

pub(crate) struct SchemaThreads {
    env: Env,
    turns: FairPool,
    idle: Arc<Mutex<Vec<SyncSender<SchemaJob>>>>,
}

impl SchemaThreads {
    pub(crate) fn new(env: &Env, jobs_max: usize) -> SchemaThreads {
        SchemaThreads { env: env.clone(), turns: FairPool::new(jobs_max), idle: Arc::default() }
    }

    /// Runs a job once a slot is free, or inline in the simulation. The job keeps its slot even if the caller stops
    /// waiting.
    pub(crate) async fn run<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> T {
        self.run_for(&Arc::default(), job).await
    }

    /// Like [`SchemaThreads::run`], but within one principal's share of the threads.
    pub(crate) async fn run_for<T: Send + 'static>(
        &self,
        owner: &Arc<str>,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        if self.env.is_simulated() {
            return job();
        }
        let turn = self.turns.take(owner, 1).await;
        let thread = self.idle.lock().pop().unwrap_or_else(|| self.start());
        let idle = Arc::clone(&self.idle);
        let same_thread = thread.clone();
        let (done, outcome) = oneshot::channel();
        let sent = thread.send(Box::new(move || {
            let outcome = catch_unwind(AssertUnwindSafe(job));
            idle.lock().push(same_thread);
            drop(turn);
            // The caller may have stopped waiting.
            let _ = done.send(outcome);
        }));
        assert!(sent.is_ok(), "a thread ends only when nothing can send to it");
        outcome.await.expect("every job is answered").unwrap_or_else(|panic| resume_unwind(panic))
    }

    fn start(&self) -> SyncSender<SchemaJob> {
        let (thread, jobs) = sync_channel::<SchemaJob>(1);
        let started = self.env.humble_thread("ottla-schemas", STACK_BYTES, move || jobs.iter().for_each(|job| job()));
        started.expect("the system starts a thread");
        thread
    }
}
