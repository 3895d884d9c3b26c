//! Progress monitoring for background tasks.
//!
//! A task that has work but makes no progress for [`STALL_TIMEOUT`] is *stalled*, and the health endpoints report it. A
//! failed attempt does not count as progress, however far it gets.

use std::fmt::Display;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::Env;

/// How long a task may have work without making progress.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Reports the progress of one task, which is supervised until the last clone is dropped.
#[derive(Clone)]
pub struct SupervisedProgress(Arc<SupervisedTask>);

/// A task that has made no progress for at least [`STALL_TIMEOUT`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StalledTask {
    pub name: String,
    pub stalled_for: Duration,
    /// The error of the last attempt; `None` if the first attempt has not ended.
    pub error: Option<String>,
}

/// The supervised tasks of one broker.
#[derive(Default)]
pub(super) struct SupervisedTasks(Mutex<Vec<Weak<SupervisedTask>>>);

struct SupervisedTask {
    env: Env,
    name: String,
    /// `None` while the task has no work.
    pending: Mutex<Option<PendingWork>>,
}

struct PendingWork {
    last_progress: Instant,
    /// The time of the first failure, and the latest error.
    failure: Option<(Instant, String)>,
}

impl SupervisedProgress {
    /// Supervises a task that has no work yet. `name` is what an operator reads, such as `retention in /data`.
    pub fn new(env: &Env, name: impl Into<String>) -> SupervisedProgress {
        let task = Arc::new(SupervisedTask { env: env.clone(), name: name.into(), pending: Mutex::new(None) });
        let mut tasks = env.0.supervised.0.lock();
        if tasks.len() == tasks.capacity() {
            tasks.retain(|task| task.strong_count() > 0);
        }
        tasks.push(Arc::downgrade(&task));
        SupervisedProgress(task)
    }

    /// Reports that the task has work. Has no effect if work is already pending.
    pub fn begin(&self) {
        self.update(|_| {});
    }

    /// Reports that the task has completed a step and has more work.
    pub fn advance(&self) {
        self.pause_until(self.0.env.now());
    }

    /// Reports that the task has completed a step and is waiting until `until` because of a configured rate limit.
    pub fn pause_until(&self, until: Instant) {
        self.update(|pending| pending.last_progress = pending.last_progress.max(until));
    }

    /// Reports that an attempt has failed and will be retried.
    pub fn fail(&self, error: impl Display) {
        let now = self.0.env.now();
        self.update(|pending| {
            let first = pending.failure.as_ref().map_or(now, |(first, _)| *first);
            *pending = PendingWork { last_progress: first, failure: Some((first, error.to_string())) };
        });
    }

    /// Reports that the task has completed its work, or no longer has any.
    pub fn finish(&self) {
        *self.0.pending.lock() = None;
    }

    fn update(&self, change: impl FnOnce(&mut PendingWork)) {
        let begun = || PendingWork { last_progress: self.0.env.now(), failure: None };
        change(self.0.pending.lock().get_or_insert_with(begun));
    }
}

/// The tasks that are stalled now, in the order of their creation.
pub fn stalled_tasks(env: &Env) -> Vec<StalledTask> {
    let now = env.now();
    let tasks: Vec<_> = env.0.supervised.0.lock().iter().filter_map(Weak::upgrade).collect();
    let stalled = |task: &Arc<SupervisedTask>| {
        let pending = task.pending.lock();
        let PendingWork { last_progress, failure } = pending.as_ref()?;
        let stalled_for = now.saturating_duration_since(*last_progress);
        let error = failure.as_ref().map(|(_, error)| error.clone());
        (stalled_for >= STALL_TIMEOUT).then(|| StalledTask { name: task.name.clone(), stalled_for, error })
    };
    tasks.iter().filter_map(stalled).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HALF: Duration = Duration::from_secs(STALL_TIMEOUT.as_secs() / 2);

    /// Whether the task is stalled after each of these reports, which are half of the timeout apart.
    async fn check(reports: &[fn(&SupervisedProgress)]) -> Vec<bool> {
        let env = Env::real();
        let progress = SupervisedProgress::new(&env, "task");
        let mut verdicts = Vec::new();
        for report in reports {
            report(&progress);
            env.sleep(HALF).await;
            verdicts.push(!stalled_tasks(&env).is_empty());
        }
        drop(progress);
        assert_eq!(stalled_tasks(&env), [], "a task that has ended is not supervised");
        verdicts
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_task_with_work_and_without_progress_is_stalled() {
        use SupervisedProgress as Task;
        assert_eq!(check(&[|_| {}, |_| {}, |_| {}]).await, [false; 3]);
        assert_eq!(check(&[Task::begin, Task::advance, Task::advance]).await, [false; 3]);
        assert_eq!(check(&[Task::begin, Task::begin, Task::advance, Task::begin]).await, [false, true, false, true]);
        assert_eq!(check(&[Task::begin, Task::begin, Task::finish, |_| {}]).await, [false, true, false, false]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_steps_of_a_failed_attempt_are_not_progress() {
        let attempt: fn(&SupervisedProgress) = |progress| {
            progress.advance();
            progress.fail("input/output error");
        };
        assert_eq!(check(&[attempt, attempt, attempt, SupervisedProgress::finish]).await, [false, true, true, false]);
    }
}
