//! Notices the end of another process, usually the test that has started this one.
//!
//! It polls. Linux's signal at a parent's death comes when the parent's thread ends, as those of test runners do.

use std::time::Duration;

use rustix::io::Errno;
use rustix::process::{Pid, getppid, test_kill_process};

use ottla_base::env::Env;

const PAUSE: Duration = Duration::from_millis(50);

/// A process whose end is awaited.
pub struct WatchedProcess {
    /// `None` for a parent outside this PID namespace, whose end cannot be seen.
    pid: Option<Pid>,
    is_parent: bool,
}

impl WatchedProcess {
    /// The process with this id, or else the parent. An id also works if its process has ended before this call.
    pub fn new(pid: Option<i32>) -> WatchedProcess {
        let parent = getppid();
        let pid = pid.filter(|pid| *pid > 0).and_then(Pid::from_raw);
        WatchedProcess { pid: pid.or(parent), is_parent: pid.is_none() || pid == parent }
    }

    /// Waits for its end.
    pub async fn ended(&self, env: &Env) {
        while !self.has_ended() {
            env.sleep(PAUSE).await;
        }
    }

    fn has_ended(&self) -> bool {
        match self.pid {
            Some(pid) if !self.is_parent => test_kill_process(pid) == Err(Errno::SRCH),
            // A child gets another parent at once, also while the process that has ended keeps its id.
            parent => getppid() != parent,
        }
    }
}
