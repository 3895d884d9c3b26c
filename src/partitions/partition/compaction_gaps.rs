//! Handles a follower of a compacted partition that finds gaps in the records that it has yet to fetch.
//!
//! Compaction on the leader may have removed tombstones and abort markers there. The follower would then keep the
//! deleted keys, and serve the aborted records as committed. It cannot determine what was removed, so it discards its
//! log. A copy that began with an empty log has no such keys, so gaps are expected as long as it continues from the
//! same leader.
//!
//! Invariant: a log is discarded only if it lacks committed records, so its replica is in neither the ISR nor the ELR.

use super::following::{FetchPosition, FetchedRecords};
use super::{Core, Partition};
use ottla_base::ids::Offset;

impl Partition {
    /// True if the log must be emptied instead of appending what the leader has sent.
    pub(crate) fn has_missed_compacted_records(&self, at: &FetchPosition, sent: &FetchedRecords) -> bool {
        let is_behind = at.from < sent.high_watermark && self.settings.load().cleanup_policy.compact;
        is_behind && !self.is_new_copy(&self.core.lock()) && has_gap(at.from, sent)
    }

    /// True if the log is empty, or has been copied from its leader without a long pause since it was empty.
    pub(super) fn is_new_copy(&self, core: &Core) -> bool {
        let is_empty = core.log.as_ref().is_some_and(|log| log.log_start() == log.log_end());
        is_empty || (core.new_copy_until_ms > 0 && self.now_ms() < core.new_copy_until_ms)
    }

    /// Records that a new copy has appended records. The copy ends when the replica joins the ISR or gets another
    /// leader.
    pub(super) fn continue_new_copy(&self, core: &mut Core) {
        // After a pause of `delete.retention.ms`, even the tombstones of keys in the new copy may have been removed.
        let pause_ms_max = self.settings.load().delete_retention_ms.unsigned_abs().max(self.replication.lag_ms_max);
        core.new_copy_until_ms = self.now_ms().saturating_add(pause_ms_max);
    }
}

/// True if any offset from `from` to the end of the batches has no record. Damaged batches are not evidence of a gap.
fn has_gap(from: Offset, sent: &FetchedRecords) -> bool {
    let mut next = from;
    for (header, batch) in ottla_records::batches(sent.batches.clone()).map_while(Result::ok) {
        if header.base_offset > next || header.records_count <= header.last_offset_delta {
            return ottla_records::crc_matches(&batch);
        }
        next = header.next_offset();
    }
    false
}
