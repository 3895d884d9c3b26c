//! Work for new connections that follows without a break, as in a flood of them.
//!
//! A worker that always has such work looks at no other socket, and keeps its processor for whole time slices while the
//! lane waits for it. So it makes way every so often.
//!
//! Invariant: work that comes after a break never makes way, because on a busy machine that takes milliseconds.

use std::time::Duration;

use tokio::time::Instant;

/// Work after which others go first.
const WORK_MAX: Duration = Duration::from_micros(120);
/// A longer time without work ends a burst.
const BREAK: Duration = Duration::from_millis(1);

/// The work since the last break, and when it ended.
#[derive(Default)]
pub(super) struct Burst(Option<(Duration, Instant)>);

impl Burst {
    /// To be asked before more work: true if others go first, which counts as a break.
    pub(super) fn must_make_way(&mut self, now: Instant) -> bool {
        self.0.take_if(|(_, ended)| now - *ended > BREAK);
        self.0.take_if(|(work, _)| *work >= WORK_MAX).is_some()
    }

    /// Notes work that has just ended.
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
        for (work, gap, expected) in [(WORK_MAX / 10, BREAK, 9), (5 * BREAK, BREAK, 99), (WORK_MAX, 2 * BREAK, 0)] {
            let (mut burst, mut now, mut made_way) = (Burst::default(), Env::real().now(), 0);
            for _ in 0..100 {
                made_way += u32::from(burst.must_make_way(now));
                burst.note(work, now + work);
                now += work + gap;
            }
            assert_eq!(made_way, expected, "{work:?} of work, {gap:?} apart");
        }
    }
}
