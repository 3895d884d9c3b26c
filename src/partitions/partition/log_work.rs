//! The kinds of work that modify a log other than by appending, and which of them may run concurrently.
//!
//! Each kind reads without the partition's lock and then writes under it. There are two ways to keep that safe:
//!
//! * A kind *waits* while another one runs ([`LogWork::waits_for`]).
//! * A kind *interrupts* the others by incrementing the log version: what they have read is then discarded. All kinds
//!   do this, except compaction and uploads.

/// One kind of work on a log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum LogWork {
    Compaction,
    /// A pass that erases or re-encrypts records.
    Erasure,
    /// The copy to another data directory, until it has replaced the log.
    Move,
    /// Records from the tier are prepended to the log. Uploads only read, and exclude no other work.
    TierFetchBack,
    /// Damaged batches are replaced.
    Repair,
    Truncation,
    /// A write of an erasure or a repair that is queued, and not on disk yet.
    Replacement,
}

impl LogWork {
    /// True if `self` must not begin or continue while `running` is under way.
    pub(super) fn waits_for(self, running: LogWork) -> bool {
        use LogWork::*;
        match (self, running) {
            // The copy of a move would miss the change.
            (Compaction | Erasure | TierFetchBack, Move) => true,
            // Both replace batches, and what one has read would undo the other.
            (Compaction, Erasure) | (Compaction | Erasure | TierFetchBack | Repair, Repair) => true,
            // The disk still has the batches that are being replaced.
            (Compaction | Move | Truncation, Replacement) => true,
            // In particular, a repair waits for no other kind of work, because they may be unable to finish without it.
            _ => false,
        }
    }
}

/// The kinds of running work that cannot be derived from the rest of a partition's state.
#[derive(Clone, Copy, Default)]
pub(super) struct RunningWork(u8);

impl RunningWork {
    pub(super) fn has(self, work: LogWork) -> bool {
        self.0 & 1 << work as u8 != 0
    }

    pub(super) fn set(&mut self, work: LogWork, is_running: bool) {
        self.0 = self.0 & !(1 << work as u8) | u8::from(is_running) << work as u8;
    }
}

#[cfg(test)]
mod tests {
    use super::LogWork::{self, *};

    const ALL: [LogWork; 7] = [Compaction, Erasure, Move, TierFetchBack, Repair, Truncation, Replacement];

    #[test]
    fn no_two_kinds_wait_for_each_other() {
        for (one, other) in ALL.into_iter().flat_map(|one| ALL.map(|other| (one, other))) {
            assert!(one == other || !(one.waits_for(other) && other.waits_for(one)), "{one:?} and {other:?}");
        }
        assert!(ALL.into_iter().all(|running| running == Repair || !Repair.waits_for(running)));
    }
}
