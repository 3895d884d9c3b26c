//! A summary of consecutive batches, for a response that does not hold them in memory. Pure.

use super::batch_header::BatchHeader;
use ottla_base::ids::{LeaderEpoch, Offset};

/// Describes one or more batches. Equal summaries describe the same batches, as far as their checksums can tell.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BatchSummary {
    /// The offsets of the first batch.
    pub base_offset: Offset,
    pub first_last_offset: Offset,
    /// The offset after the last batch, and that batch's leader epoch.
    pub next_offset: Offset,
    pub leader_epoch: LeaderEpoch,
    pub bytes: u32,
    /// The number of records, excluding transaction markers.
    pub records: u64,
    fingerprint: u64,
}

impl BatchSummary {
    /// Extends `summary` with the next batch.
    pub fn with(summary: Option<BatchSummary>, header: &BatchHeader) -> BatchSummary {
        let mix = |hash: u64, field: u64| {
            let product = (hash ^ field).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            product ^ product >> 32
        };
        let fields = [header.base_offset as u64, (header.leader_epoch as u64) << 32 | u64::from(header.crc)];
        let batch = BatchSummary {
            base_offset: header.base_offset,
            first_last_offset: header.last_offset(),
            next_offset: header.next_offset(),
            leader_epoch: header.leader_epoch,
            bytes: header.size_bytes() as u32,
            records: if header.is_control() { 0 } else { header.records_count.max(0) as u64 },
            fingerprint: fields.into_iter().fold(0, mix),
        };
        summary.map_or(batch, |before| before.joined(batch))
    }

    /// The summary of these batches, followed by those of `next`.
    pub fn joined(self, next: BatchSummary) -> BatchSummary {
        BatchSummary {
            next_offset: next.next_offset,
            leader_epoch: next.leader_epoch,
            bytes: self.bytes.saturating_add(next.bytes),
            records: self.records + next.records,
            // A sum can be joined in any grouping. Each term includes its batch's offset, so the order still counts.
            fingerprint: self.fingerprint.wrapping_add(next.fingerprint),
            ..self
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BatchBuilder, Timestamps, stamp};

    fn summary_of(values: &[u32], base_offset: Offset) -> BatchSummary {
        let summary = values.iter().zip(base_offset..).fold(None, |before, (value, offset)| {
            let mut batch = BatchBuilder::new(0);
            batch.push(0, None, Some(&value.to_be_bytes()), &[]);
            let batch = stamp(batch.build(), offset, 0, Timestamps::Keep);
            Some(BatchSummary::with(before, &BatchHeader::parse(&batch).unwrap()))
        });
        summary.unwrap()
    }

    #[test]
    fn the_order_of_batches_counts_and_their_grouping_does_not() {
        for value in 1..1000 {
            assert_ne!(summary_of(&[0, value], 0), summary_of(&[value, 0], 0));
            assert_eq!(summary_of(&[value], 0).joined(summary_of(&[1, 2], 1)), summary_of(&[value, 1, 2], 0));
        }
    }
}
