//! Back-off: a record that was released, or whose lock has expired, waits before it is delivered again. Pure.
//!
//! A waiting record keeps the start offset where it is. With back-off, the limit of records in flight therefore counts
//! neither waiting nor finished records, and finished records are all stored alike, so that their ranges merge.
//!
//! Invariant: the end of a wait is not stored. A new leader begins each wait again, so a record is late, not early.

use ottla_base::ids::Offset;

/// No new records are delivered while so many wait. It bounds the stored state, and the damage of a long outage.
pub(super) const WAITING_MAX: i64 = 10_000;
/// The stored delivery count of finished records. Of two states, the share coordinator keeps the higher count.
pub(super) const FINISHED_COUNT: i16 = i16::MAX;

/// `ottla.share.backoff.ms`, which is 0 if there is no back-off, and `ottla.share.backoff.max.ms`.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct ShareBackoff {
    pub first_ms: u64,
    pub max_ms: u64,
}

/// The first and last offset of each range of records that waits, and the end of its wait.
#[derive(Clone, Default, Debug)]
pub struct BackoffWaits(pub(super) Vec<(Offset, Offset, u64)>);

/// The back-off of a share partition, and what follows from it.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct BackoffState {
    pub rule: ShareBackoff,
    /// The earliest end of a wait.
    pub next_ms: Option<u64>,
    pub waiting: i64,
    /// Records behind the start offset that are finished; 0 without back-off.
    pub finished: i64,
}

impl ShareBackoff {
    pub(super) fn is_on(self) -> bool {
        self.first_ms > 0
    }

    /// The wait after so many deliveries. It doubles with each.
    pub(super) fn wait_ms(self, deliveries: i16) -> u64 {
        let doublings = u32::try_from(deliveries - 1).unwrap_or(0);
        self.first_ms.saturating_mul(2u64.saturating_pow(doublings)).min(self.max_ms)
    }
}
