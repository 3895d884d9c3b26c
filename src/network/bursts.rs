//! Yielding during bursts of work for new connections, as in a connection flood.
//!
//! A worker that always has such work polls no other socket, and keeps its CPU for whole time slices while the storage
//! writer waits for one. It therefore yields periodically.
//!
//! Invariant: the first work after an idle period does not yield, because a yield takes milliseconds on a busy machine.

use std::time::Duration;

use tokio::time::Instant;

/// The amount of work after which the worker yields.
const WORK_MAX: Duration = Duration::from_micros(120);
/// An idle period longer than this ends a burst.
const IDLE_GAP: Duration = Duration::from_millis(1);

/// The duration of the work in the current burst, and when its last step ended.
#[derive(Default)]
pub(super) struct Burst(Option<(Duration, Instant)>);

impl Burst {
    /// Call it before more work. True if the worker should yield first, which ends the burst.
    pub(super) fn should_yield(&mut self, now: Instant) -> bool {
        self.0.take_if(|(_, ended)| now - *ended > IDLE_GAP);
        self.0.take_if(|(work, _)| *work >= WORK_MAX).is_some()
    }

    /// Records work that has just ended.
    pub(super) fn note(&mut self, work: Duration, now: Instant) {
        self.0 = Some((self.0.map_or(work, |(earlier, _)| earlier + work), now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::env::Env;

    #[test]
    fn only_work_without_a_break_makes_way() {
        for (work, gap, expected) in
            [(WORK_MAX / 10, IDLE_GAP, 9), (5 * IDLE_GAP, IDLE_GAP, 99), (WORK_MAX, 2 * IDLE_GAP, 0)]
        {
            let mut burst = Burst::default();
            let mut now = Env::real().now();
            let mut made_way = 0;
            for _ in 0..100 {
                made_way += u32::from(burst.should_yield(now));
                burst.note(work, now + work);
                now += work + gap;
            }
            assert_eq!(made_way, expected, "{work:?} of work, {gap:?} apart");
        }
    }
}
