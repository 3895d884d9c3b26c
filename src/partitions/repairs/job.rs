//! The damage of one replica during a round of repairs.

use std::ops::Range;

use crate::partition::repairing::LogRepair;
use ottla_base::ids::Offset;
use ottla_storage::log::repairing::DamagedExtent;

/// A replica with confirmed damage.
pub(super) struct RepairJob {
    pub repair: LogRepair,
    /// The damaged extents, each with the range of its offsets that are not deleted. Repaired extents are removed.
    pub extents: Vec<(DamagedExtent, Range<Offset>)>,
    pub is_retry: bool,
    /// False if an earlier round has seen this damage.
    pub is_new: bool,
    /// Another replica's log is being checked for a rebuild.
    pub is_unfinished: bool,
}

impl RepairJob {
    /// The offsets that cannot be read, with adjacent ranges joined.
    pub(super) fn unreadable(&self) -> Vec<Range<Offset>> {
        let mut joined: Vec<Range<Offset>> = Vec::new();
        for (_, live) in self.extents.iter().filter(|(_, live)| !live.is_empty()) {
            match joined.last_mut() {
                Some(last) if last.end == live.start => last.end = live.end,
                _ => joined.push(live.clone()),
            }
        }
        joined
    }
}

/// Formats the first and last offset of the first few ranges, such as `4-9, 12`.
pub fn describe_offsets(ranges: &[Range<Offset>]) -> String {
    const NAMED_MAX: usize = 8;
    let describe = |range: &Range<Offset>| match range.end - range.start {
        1 => range.start.to_string(),
        _ => format!("{}-{}", range.start, range.end - 1),
    };
    let more = (ranges.len() > NAMED_MAX).then(|| format!("and {} more ranges", ranges.len() - NAMED_MAX));
    ranges.iter().take(NAMED_MAX).map(describe).chain(more).collect::<Vec<_>>().join(", ")
}
