//! Memory budget accounting for a partition's producer state, and the expiry of that state.
//!
//! Invariant: the budget is updated after every append and expiry. Rarer changes, such as a truncation, are accounted
//! for with the next append or expiry.

use super::{Core, Partition};
use ottla_base::env::Env;
use ottla_base::ids::ProducerId;
use ottla_storage::log::expire_some_producers;
use ottla_storage::producers::PRODUCER_BYTES;

impl Core {
    pub(super) fn count_producers(&mut self, env: &Env) {
        let count = self.log.as_ref().map_or(0, |log| u32::try_from(log.producers().len()).unwrap_or(u32::MAX));
        let before = std::mem::replace(&mut self.counted_producers, count);
        env.memory().producers.change(before as usize * PRODUCER_BYTES, count as usize * PRODUCER_BYTES);
    }
}

impl Drop for Partition {
    fn drop(&mut self) {
        self.env.memory().producers.change(self.core.get_mut().counted_producers as usize * PRODUCER_BYTES, 0);
    }
}

/// The memory that a batch from the producer would add; `None` if the producer is known, or if this broker is not the
/// leader.
pub fn new_producer_bytes(partition: &Partition, id: ProducerId) -> Option<usize> {
    let core = partition.core.lock();
    let log = core.log.as_ref().filter(|_| core.leading().is_ok())?;
    log.producers().by_id(id).is_none().then_some(PRODUCER_BYTES)
}

/// True if this broker leads the partition, and has the state against which to check the producer's sequence numbers.
pub fn leader_knows_producer(partition: &Partition, id: ProducerId) -> bool {
    let core = partition.core.lock();
    core.leading().is_ok() && core.log.as_ref().is_some_and(|log| log.producers().by_id(id).is_some())
}

/// True if this broker is the partition's first leader and has appended nothing. In a later epoch, an empty log may be
/// the result of a restore or an unclean election.
pub fn is_untouched(partition: &Partition) -> bool {
    let core = partition.core.lock();
    core.log.as_ref().is_some_and(|log| log.log_end() == 0) && core.leading() == Ok(0)
}

impl Partition {
    /// Expires producers that have been idle for too long.
    pub fn forget_producers(&self, idle_ms_max: i64) {
        self.expire_idle_producers(idle_ms_max, (ProducerId::MIN, usize::MAX));
    }

    /// Expires idle producers among a limited number of producers, starting at a given id. Returns how many were
    /// expired, and the id to continue from, if any is left.
    pub(crate) fn expire_idle_producers(
        &self,
        idle_ms_max: i64,
        part: (ProducerId, usize),
    ) -> (usize, Option<ProducerId>) {
        let now_ms = self.env.wall_ms();
        let core = &mut *self.core.lock();
        core.verifications.iter_mut().for_each(|it| it.expire(now_ms, idle_ms_max));
        let outcome = core.log.as_mut().map_or((0, None), |log| {
            let before = log.producers().len();
            // A rejected write means a failed directory, which the engine has reported.
            let next = expire_some_producers(log, now_ms, idle_ms_max, part).unwrap_or(None);
            (before - log.producers().len(), next)
        });
        core.count_producers(&self.env);
        outcome
    }
}
