//! The sequence of batches that restores one partition.
//!
//! Invariants: the batches cover every offset from 0 to the end of the backup copy without a gap. The same copy always
//! yields the same batches, so a later run can recognize those of an earlier one.

use std::collections::VecDeque;

use bytes::Bytes;

use ottla_base::ids::Offset;
use ottla_offline::LogCopy;
use ottla_records::BatchHeader;
use ottla_records::restored::RestoredBatch;

/// Reads a copy from its start.
pub(super) struct RestoredBatches<'a> {
    copy: &'a LogCopy,
    /// Where the copy is read next.
    from: Offset,
    ahead: VecDeque<(BatchHeader, Bytes)>,
    /// The base offset of the next batch.
    pub position: Offset,
}

impl RestoredBatches<'_> {
    pub(super) fn of(copy: &LogCopy) -> RestoredBatches<'_> {
        RestoredBatches { copy, from: 0, ahead: VecDeque::new(), position: 0 }
    }

    /// The next batch; `None` at the end.
    pub(super) fn next(&mut self) -> Result<Option<RestoredBatch>, String> {
        let position = self.position;
        if position >= self.copy.offsets.end {
            return Ok(None);
        }
        let records_at = self.next_stored()?;
        if records_at < position {
            return Err(format!(
                "the backup is corrupt: two batches contain offset {records_at}. Check it with `ottla verify`"
            ));
        }
        let batch = match self.ahead.pop_front_if(|_| records_at == position) {
            Some((header, bytes)) => RestoredBatch::of(&header, &bytes, self.next_stored()?),
            None => RestoredBatch::empty(position, records_at),
        };
        self.position = batch.header.next_offset();
        Ok(Some(batch))
    }

    /// The base offset of the next batch with records, or the end.
    fn next_stored(&mut self) -> Result<Offset, String> {
        while self.ahead.is_empty() && self.from < self.copy.offsets.end {
            self.ahead = self.copy.read(&mut self.from)?.into();
        }
        Ok(self.ahead.front().map_or(self.copy.offsets.end, |(header, _)| header.base_offset))
    }
}
