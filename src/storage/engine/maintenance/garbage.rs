//! Decides which files are rewritten to reclaim their dead bytes, and how urgently. Pure.
//!
//! A directory's dead bytes are kept within a third of its live bytes plus one file, or within three times the live
//! bytes plus one file while its disk is saturated (`docs/operate/sizing.md`). Below that, files are left to expire on
//! their own, because copying data that retention is about to delete is wasted work.

use std::time::Duration;

use super::placement::SHORT_RETENTION_MS;
use super::rules::MaintenanceRules;
use crate::engine::catalog::FileRow;
use ottla_base::ids::WallMillis;

/// Why a file is rewritten, most urgent first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum RewriteReason {
    /// The directory has too many dead bytes.
    Needed,
    /// The file has held deleted batches for `ottla.reclaim.delay.max.ms`.
    Late,
    /// The rewrite is optional, and happens only if the allowance covers it.
    Wanted,
}

/// A directory's space usage, which determines the files to rewrite.
pub(super) struct ReclaimPolicy<'a> {
    pub rules: &'a MaintenanceRules,
    pub now_ms: WallMillis,
    pub file_bytes: u64,
    pub live_bytes: u64,
    pub dead_bytes: u64,
    pub is_saturated: bool,
    /// A background writer waits for space.
    pub is_space_wanted: bool,
}

/// True if retention is about to empty a file. Retention may be late by its check interval, or may have been
/// reconfigured since the estimate.
pub(super) fn expires_soon(row: &FileRow, now_ms: WallMillis) -> bool {
    row.expires_ms.abs_diff(now_ms) <= SHORT_RETENTION_MS as u64
}

impl ReclaimPolicy<'_> {
    /// The reason to rewrite a file; `None` if there is none.
    pub(super) fn reason(&self, row: &FileRow) -> Option<RewriteReason> {
        self.space_reason(row).into_iter().chain(self.is_late(row).then_some(RewriteReason::Late)).min()
    }

    pub(super) fn is_late(&self, row: &FileRow) -> bool {
        self.has_elapsed(row.dead_since_ms, self.rules.reclaim_delay_max)
    }

    fn has_elapsed(&self, since_ms: WallMillis, time: Duration) -> bool {
        self.now_ms.abs_diff(since_ms) >= time.as_millis() as u64
    }

    fn space_reason(&self, row: &FileRow) -> Option<RewriteReason> {
        if self.rules.is_short_of_space {
            let is_needed = row.dead() * 10 >= row.stored || (self.is_space_wanted && row.dead() > 0);
            return is_needed.then_some(RewriteReason::Needed);
        }
        let is_old = self.has_elapsed(row.dead_since_ms, self.rules.seal_delay);
        let is_expiring = expires_soon(row, self.now_ms);
        // More deletions often follow the first.
        let is_settled = is_old || self.has_elapsed(row.changed_ms, self.rules.seal_delay / 6);
        let is_ripe = row.dead() * 4 >= row.stored * if is_settled { 1 } else { 3 };
        let tolerated = match (row.dead() * 10 >= row.stored * 9, is_expiring) {
            (true, false) => 0,
            (false, _) if self.is_saturated => 3 * self.live_bytes + self.file_bytes,
            (false, true) => self.live_bytes / 4 + self.file_bytes,
            _ => self.live_bytes / 8,
        };
        if is_ripe && self.dead_bytes > tolerated {
            return Some(RewriteReason::Needed);
        }
        ((is_ripe || is_old) && !is_expiring && !self.is_saturated).then_some(RewriteReason::Wanted)
    }
}

#[cfg(test)]
mod tests {
    use super::RewriteReason::*;
    use super::*;

    const NOW_MS: WallMillis = 100_000_000;

    /// The verdict on a file of 100 bytes that last changed 10 s ago, in a directory with 1,000 live bytes.
    fn verdict(dead: u64, expires_ms: WallMillis, dead_bytes: u64, is_saturated: bool) -> Option<RewriteReason> {
        let changed_ms = NOW_MS - 10_000;
        let row = FileRow { stored: 100, live: 100 - dead, dead_since_ms: changed_ms, changed_ms, expires_ms };
        let rules = &MaintenanceRules::default();
        let live_bytes = 1000;
        let is_space_wanted = false;
        ReclaimPolicy { rules, now_ms: NOW_MS, file_bytes: 100, live_bytes, dead_bytes, is_saturated, is_space_wanted }
            .reason(&row)
    }

    #[test]
    fn a_file_is_rewritten_when_the_directory_exceeds_its_bound() {
        let never = WallMillis::MAX;
        assert_eq!([125, 126].map(|dead| verdict(25, never, dead, false)), [Some(Wanted), Some(Needed)]);
        assert_eq!([350, 351].map(|dead| verdict(25, NOW_MS, dead, false)), [None, Some(Needed)], "it expires");
        assert_eq!([3100, 3101].map(|dead| verdict(70, never, dead, true)), [None, Some(Needed)], "saturated");
        assert_eq!(verdict(24, never, 9999, false), None);
    }

    #[test]
    fn a_file_that_is_nearly_dead_is_cheap_enough_for_a_saturated_disk() {
        assert_eq!(verdict(90, WallMillis::MAX, 90, true), Some(Needed));
        assert_eq!([125, 126].map(|dead| verdict(90, NOW_MS, dead, true)), [None, Some(Needed)]);
    }
}
