//! Decides how to update the *copy* of a compacted or internal partition, which is kept in the tier for restores. Pure.
//!
//! A copy grows as records are appended to its log, but it is not compacted. It is therefore replaced by a fresh copy
//! when it has become much larger than the log, and before the log could lose a tombstone that the copy lacks.

use ottla_base::ids::{LeaderEpoch, Offset, WallMillis};
use ottla_metadata::LogChange;
use ottla_metadata::tier::{RemoteKind, RemoteLog};
use ottla_partitions::UploadRange;

const AGE_MS_MAX: i64 = 24 * 3_600_000;
const RUNS_MAX: usize = 512;
/// A copy may grow to twice the size of its log plus this many bytes.
const SPARE_BYTES: u64 = 1 << 20;

/// A leader's log, together with its copies in the tier.
pub struct CopiedLog<'a> {
    pub stable: UploadRange,
    pub log_end: Offset,
    pub epoch_at: &'a dyn Fn(Offset) -> LeaderEpoch,
    /// `delete.retention.ms`, or less if the copy holds records that compaction has removed.
    pub tombstone_ms: i64,
    pub copy: Option<&'a RemoteLog>,
    pub draft: Option<&'a RemoteLog>,
}

/// The next step for a copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TierCopyStep {
    /// Upload from this offset on. The flag is true if the remote log has to be opened first.
    Upload(RemoteKind, Offset, bool),
    Change(RemoteKind, LogChange),
}

impl CopiedLog<'_> {
    pub fn next_steps(&self, now_ms: WallMillis) -> Vec<TierCopyStep> {
        let UploadRange { from, to, .. } = self.stable;
        let upload = |kind, at: Offset, opens| (at < to).then_some(TierCopyStep::Upload(kind, at, opens));
        let steps = match (self.copy, self.draft) {
            (_, Some(draft)) if self.matches_copy(draft) => [upload(RemoteKind::Draft, draft.end, false), None],
            (_, Some(_)) => [Some(TierCopyStep::Change(RemoteKind::Draft, LogChange::Remove)), None],
            (None, None) => [upload(RemoteKind::Copy, from, true), None],
            (Some(copy), None) if !self.matches_copy(copy) && from == self.log_end => {
                [Some(TierCopyStep::Change(RemoteKind::Copy, LogChange::Remove)), None]
            }
            // A new leader may not know yet that all of the copy is stable.
            (Some(copy), None)
                if !self.matches_copy(copy) || (copy.end <= to && from < to && self.is_stale(copy, now_ms)) =>
            {
                [upload(RemoteKind::Draft, from, true), None]
            }
            (Some(copy), None) => [
                (copy.start < from).then_some(TierCopyStep::Change(RemoteKind::Copy, LogChange::Start(from))),
                upload(RemoteKind::Copy, copy.end.max(from), false),
            ],
        };
        steps.into_iter().flatten().collect()
    }

    /// False if the log's records differ from those that were copied, as after an unclean election.
    fn matches_copy(&self, copy: &RemoteLog) -> bool {
        let own = Some((self.epoch_at)(copy.end - 1)).filter(|epoch| *epoch >= 0);
        copy.end <= self.log_end && own.zip(copy.epoch_of(copy.end - 1)).is_none_or(|(own, copied)| own == copied)
    }

    fn is_stale(&self, copy: &RemoteLog, now_ms: WallMillis) -> bool {
        let is_old = now_ms.abs_diff(copy.opened_ms) >= self.tombstone_ms.clamp(0, AGE_MS_MAX) as u64;
        let differs = copy.end < self.stable.to || copy.bytes > self.stable.bytes;
        let runs_max = RUNS_MAX + (copy.bytes >> 20) as usize;
        (is_old && differs) || copy.bytes > 2 * self.stable.bytes + SPARE_BYTES || copy.runs.len() > runs_max
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::TierCopyStep::{Change, Upload};
    use super::*;
    use ottla_metadata::tier::RemoteKind::{Copy, Draft};
    use ottla_metadata::tier::Run;

    fn remote(end: Offset, epoch: LeaderEpoch, bytes: u64) -> RemoteLog {
        let runs = Arc::new(vec![Run { to: end, epoch, ..Run::default() }]);
        RemoteLog { start: 0, end, bytes, opened_ms: 0, runs }
    }

    /// For a log of 100 bytes and epoch 1, stable in 5..20, that ends at 30 and keeps tombstones for a second.
    fn check(copy: Option<RemoteLog>, draft: Option<RemoteLog>, now_ms: WallMillis, expected: &[TierCopyStep]) {
        let stable = UploadRange { leader_epoch: 1, from: 5, to: 20, bytes: 100 };
        let copy = copy.as_ref();
        let draft = draft.as_ref();
        let log = CopiedLog { stable, log_end: 30, epoch_at: &|_| 1, tombstone_ms: 1000, copy, draft };
        assert_eq!(log.next_steps(now_ms), expected);
    }

    #[test]
    fn a_copy_follows_its_log() {
        let start = Change(Copy, LogChange::Start(5));
        check(None, None, 0, &[Upload(Copy, 5, true)]);
        check(Some(remote(10, 1, 50)), None, 999, &[start, Upload(Copy, 10, false)]);
        check(Some(remote(20, 1, 100)), None, 5000, &[start]);
        check(Some(remote(25, 1, 500)), None, 5000, &[start]);
    }

    #[test]
    fn a_fresh_copy_replaces_one_that_is_old_large_or_of_another_history() {
        let fresh = [Upload(Draft, 5, true)];
        check(Some(remote(10, 1, 50)), None, 1000, &fresh);
        check(Some(remote(20, 1, 2 << 20)), None, 0, &fresh);
        check(Some(remote(10, 0, 50)), None, 0, &fresh);
        check(Some(remote(31, 1, 50)), None, 0, &fresh);
        check(Some(remote(10, 0, 50)), Some(remote(8, 1, 10)), 0, &[Upload(Draft, 8, false)]);
        check(None, Some(remote(8, 0, 10)), 0, &[Change(Draft, LogChange::Remove)]);
    }
}
