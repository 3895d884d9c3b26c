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
        /// The multiplier of the 64-bit FNV hash.
        const PRIME: u64 = 0x100_0000_01b3;
        let before = summary.unwrap_or(BatchSummary {
            base_offset: header.base_offset,
            first_last_offset: header.last_offset(),
            next_offset: 0,
            leader_epoch: 0,
            bytes: 0,
            records: 0,
            fingerprint: 0,
        });
        let fields = [header.base_offset as u64, (header.leader_epoch as u64) << 32 | u64::from(header.crc)];
        BatchSummary {
            next_offset: header.next_offset(),
            leader_epoch: header.leader_epoch,
            bytes: before.bytes.saturating_add(header.size_bytes() as u32),
            records: before.records + if header.is_control() { 0 } else { header.records_count.max(0) as u64 },
            fingerprint: fields.into_iter().fold(before.fingerprint, |hash, field| (hash ^ field).wrapping_mul(PRIME)),
            ..before
        }
    }
}
