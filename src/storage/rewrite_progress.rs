//! The row that records which erasure and key rotation jobs a log has completed, and how much of it is encrypted
//! (decision 31). Pure.
//!
//! Invariant: a log has no such row if its topic has no jobs and is not encrypted.

use bytes::{Buf, BufMut, Bytes};

use ottla_base::ids::Offset;
use ottla_records::RemovedRecords;

const VERSION: u8 = 0;

/// The target state of a log's batches.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct RewriteTarget {
    /// A job ID. No batch holds a record that is erased, or uses a key that is retired, by this job or an earlier one.
    pub order: u32,
    /// All batches are encrypted.
    pub is_encrypted: bool,
}

/// A pass in progress. The batches in `next..up_to` remain to be processed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RewritePass {
    pub goal: RewriteTarget,
    pub next: Offset,
    pub up_to: Offset,
}

/// The progress of the rewrite passes over a log.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct RewriteProgress {
    pub reached: RewriteTarget,
    /// True if the log's former plaintext batches have also been removed from the files.
    pub is_wholly_encrypted: bool,
    pub pass: Option<RewritePass>,
    /// The counts of removed records, for the reports of unfinished jobs.
    pub removed: RemovedRecords,
}

impl RewriteProgress {
    /// The progress of a log that has no such row.
    pub const NOTHING: RewriteProgress = RewriteProgress {
        reached: RewriteTarget { order: 0, is_encrypted: false },
        is_wholly_encrypted: false,
        pass: None,
        removed: RemovedRecords::new(),
    };

    /// True if no pass is needed for `goal`.
    pub fn has_reached(&self, goal: RewriteTarget) -> bool {
        self.reached.order >= goal.order && (self.reached.is_encrypted || !goal.is_encrypted)
    }

    /// Records that the log may hold plaintext batches. Returns true if that is a change.
    pub(crate) fn mark_plaintext(&mut self) -> bool {
        self.is_wholly_encrypted = false;
        let of_pass = self.pass.as_mut().is_some_and(|pass| std::mem::take(&mut pass.goal.is_encrypted));
        std::mem::take(&mut self.reached.is_encrypted) || of_pass
    }

    pub fn encode(&self) -> Bytes {
        let pass_encrypts = self.pass.is_some_and(|pass| pass.goal.is_encrypted);
        let flags = [self.reached.is_encrypted, self.is_wholly_encrypted, self.pass.is_some(), pass_encrypts];
        let mut row = vec![VERSION, (0..).zip(flags).map(|(bit, flag)| u8::from(flag) << bit).sum()];
        row.put_u32(self.reached.order);
        if let Some(pass) = self.pass {
            row.put_u32(pass.goal.order);
            row.put_i64(pass.next);
            row.put_i64(pass.up_to);
        }
        for (job, count) in &self.removed {
            row.put_u32(*job);
            row.put_u64(*count);
        }
        row.into()
    }

    /// `None` if the row is malformed.
    pub fn decode(row: &[u8]) -> Option<RewriteProgress> {
        let mut rest = row.strip_prefix(&[VERSION])?;
        let flags = rest.try_get_u8().ok().filter(|flags| *flags < 16)?;
        let [is_encrypted, is_wholly_encrypted, has_pass, pass_encrypts] =
            [0, 1, 2, 3].map(|bit| flags >> bit & 1 == 1);
        let reached = RewriteTarget { order: rest.try_get_u32().ok()?, is_encrypted };
        let mut progress = RewriteProgress { reached, is_wholly_encrypted, ..RewriteProgress::NOTHING };
        if has_pass {
            let goal = RewriteTarget { order: rest.try_get_u32().ok()?, is_encrypted: pass_encrypts };
            progress.pass = Some(RewritePass { goal, next: rest.try_get_i64().ok()?, up_to: rest.try_get_i64().ok()? });
        }
        while !rest.is_empty() {
            progress.removed.insert(rest.try_get_u32().ok()?, rest.try_get_u64().ok()?);
        }
        Some(progress)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_row_keeps_its_bytes_and_a_cut_one_is_refused() {
        let pass = RewritePass { goal: RewriteTarget { order: 3, is_encrypted: true }, next: 4, up_to: 5 };
        let reached = RewriteTarget { order: 2, is_encrypted: false };
        let progress =
            RewriteProgress { reached, is_wholly_encrypted: false, pass: Some(pass), removed: [(3, 6)].into() };
        let row = progress.encode();
        let hex: String = row.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, "000c000000020000000300000000000000040000000000000005000000030000000000000006");
        assert_eq!(RewriteProgress::decode(&row), Some(progress));
        assert_eq!(RewriteProgress::decode(&row[..row.len() - 1]), None);
    }
}
