//! The expiry of idle producers. Pure.

use super::{Producer, Producers};
use ottla_base::ids::{ProducerId, WallMillis};

impl Producers {
    /// Forgets the producers without an open transaction that have been idle for `expiration_ms`
    /// (`producer.id.expiration.ms`); returns their ids, so that their rows can be deleted.
    pub fn expire(&mut self, now_ms: WallMillis, expiration_ms: i64) -> Vec<ProducerId> {
        self.expire_some(now_ms, expiration_ms, (ProducerId::MIN, usize::MAX)).0
    }

    /// As [`Producers::expire`], among the first `count` producers from the id `from` on. Also returns the id with
    /// which to continue, if any is left.
    pub(crate) fn expire_some(
        &mut self,
        now_ms: WallMillis,
        expiration_ms: i64,
        (from, count): (ProducerId, usize),
    ) -> (Vec<ProducerId>, Option<ProducerId>) {
        let is_idle =
            |it: &Producer| it.txn_first_offset.is_none() && now_ms.saturating_sub(it.last_seen_ms) >= expiration_ms;
        let mut rest = self.producers.range(from..);
        let expired: Vec<_> = rest.by_ref().take(count).filter(|(_, it)| is_idle(it)).map(|(id, _)| *id).collect();
        let next = rest.next().map(|(id, _)| *id);
        expired.iter().for_each(|id| drop(self.producers.remove(id)));
        (expired, next)
    }
}
