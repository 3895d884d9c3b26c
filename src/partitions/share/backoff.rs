//! Back-off: a record that was released, or whose lock has expired, waits before it is delivered again. Pure.
//!
//! A waiting record keeps the start offset from advancing. With back-off, the limit on in-flight records therefore
//! counts neither waiting nor finished records, and all finished records are stored in the same state, so that their
//! ranges merge.
//!
//! Invariant: the end time of a wait is not persisted. A new leader restarts each wait, so a record may be late, but
//! never early.

use ottla_base::ids::Offset;

/// No new records are delivered while this many are waiting. This bounds the stored state, and the impact of a long
/// outage.
pub(super) const WAITING_MAX: i64 = 10_000;
/// The stored delivery count of finished records. When the share coordinator merges two states, it keeps the higher
/// count.
pub(super) const FINISHED_COUNT: i16 = i16::MAX;

/// `ottla.share.backoff.ms`, which is 0 if there is no back-off, and `ottla.share.backoff.max.ms`.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct ShareBackoff {
    pub first_ms: u64,
    pub max_ms: u64,
}

/// The first and last offset of each range of waiting records, and the time when its wait ends.
#[derive(Clone, Default, Debug)]
pub struct BackoffWaits(pub(super) Vec<(Offset, Offset, u64)>);

/// The back-off settings of a share partition, and the state derived from them.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct BackoffState {
    pub rule: ShareBackoff,
    /// The earliest time at which a wait ends.
    pub next_ms: Option<u64>,
    pub waiting: i64,
    /// The number of finished records after the start offset; 0 without back-off.
    pub finished: i64,
}

impl ShareBackoff {
    pub(super) fn is_enabled(self) -> bool {
        self.first_ms > 0
    }

    /// The wait after this many deliveries. It doubles with each delivery.
    pub(super) fn wait_ms(self, deliveries: i16) -> u64 {
        let doublings = u32::try_from(deliveries - 1).unwrap_or(0);
        self.first_ms.saturating_mul(2u64.saturating_pow(doublings)).min(self.max_ms)
    }
}
