//! A replica that withdraws from its partition, because its disk is faulty or its log is being repaired.
//!
//! It stops fetching and rejects requests immediately, without waiting for the controller: a node whose disk hangs may
//! never learn that it was replaced. Invariant: a leader that is alone in its ISR keeps serving.

use std::pin::pin;
use std::time::Duration;

use super::{Core, Partition, Role};
use ottla_base::env::Env;
use ottla_base::error::ErrorCode;

/// How often a request that waits for the disk checks whether its replica has withdrawn.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A flag stored with the causes: the replica had stepped aside when they were last set.
const SUSPENDED: u8 = 4;

/// Why a replica withdraws.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WithdrawalCause {
    DiskFault = 1,
    Repair = 2,
}

impl Partition {
    pub(crate) fn set_withdrawn(&self, cause: WithdrawalCause, is_withdrawn: bool) {
        let has_resumed = {
            let mut core = self.core.lock();
            let before = core.withdrawals;
            let was_aside = core.withdrawals & SUSPENDED != 0;
            let causes = before & !SUSPENDED;
            core.withdrawals = if is_withdrawn { causes | cause as u8 } else { causes & !(cause as u8) };
            // A leader whose ISR has shrunk to itself serves again, although the cause remains.
            let is_aside = core.is_suspended();
            core.withdrawals |= if is_aside { SUSPENDED } else { 0 };
            if (before == 0) == (core.withdrawals == 0) && was_aside == is_aside {
                return;
            }
            if is_aside {
                core.fail_waiters(ErrorCode::NotLeaderOrFollower);
            }
            before != 0 && !is_aside && core.has_other_replicas()
        };
        self.replication.health.record_withdrawal_change(has_resumed.then_some(self.id));
    }

    /// True if this replica has stepped aside because of a disk fault.
    pub(crate) fn is_suspended_by_disk(&self) -> bool {
        let core = self.core.lock();
        core.withdrawals & WithdrawalCause::DiskFault as u8 != 0 && core.is_suspended()
    }

    /// Runs `read` on a blocking thread. If it hangs, the client is redirected to the next leader.
    pub(super) async fn read_disk<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ErrorCode> {
        unless_abandoned(&self.env, self.env.blocking(read), || self.is_suspended_by_disk()).await
    }
}

/// Waits for a disk read, but gives up once `is_abandoned` returns true.
pub(crate) async fn unless_abandoned<T>(
    env: &Env,
    read: impl Future<Output = T>,
    is_abandoned: impl Fn() -> bool,
) -> Result<T, ErrorCode> {
    let mut read = pin!(read);
    loop {
        match env.timeout(CHECK_INTERVAL, read.as_mut()).await {
            Some(outcome) => return Ok(outcome),
            None if is_abandoned() => return Err(ErrorCode::NotLeaderOrFollower),
            None => {}
        }
    }
}

impl Core {
    /// True if this replica rejects requests and fetches nothing.
    pub(super) fn is_suspended(&self) -> bool {
        self.withdrawals != 0 && self.replicas.as_ref().is_none_or(|replicas| replicas.isr().len() > 1)
    }

    pub(super) fn has_other_replicas(&self) -> bool {
        matches!(self.role, Role::Following(_)) || self.replicas.as_ref().is_some_and(|it| !it.is_only_replica())
    }
}
