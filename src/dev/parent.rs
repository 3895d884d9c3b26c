//! Detects the exit of another process, usually the test that started this one.
//!
//! It polls, because Linux sends the parent-death signal when the parent's *thread* exits, and the threads of test
//! runners do exit.

use std::time::Duration;

use rustix::io::Errno;
use rustix::process::{Pid, getppid, test_kill_process};

use ottla_base::env::Env;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A process that is watched until it exits.
pub struct WatchedProcess {
    /// `None` for a parent outside this PID namespace, whose exit cannot be detected.
    pid: Option<Pid>,
    is_parent: bool,
}

impl WatchedProcess {
    /// Watches the process with this id, or the parent by default. An id also works if the process has already exited.
    pub fn new(pid: Option<i32>) -> WatchedProcess {
        let parent = getppid();
        let pid = pid.filter(|pid| *pid > 0).and_then(Pid::from_raw);
        WatchedProcess { pid: pid.or(parent), is_parent: pid.is_none() || pid == parent }
    }

    /// Waits for the process to exit.
    pub async fn ended(&self, env: &Env) {
        while !self.has_ended() {
            env.sleep(POLL_INTERVAL).await;
        }
    }

    fn has_ended(&self) -> bool {
        match self.pid {
            Some(pid) if !self.is_parent => test_kill_process(pid) == Err(Errno::SRCH),
            // A child is reparented immediately, even while the exited process still holds its PID.
            parent => getppid() != parent,
        }
    }
}
