//! The target size of the tail cache, derived from recent consumer lag.
//!
//! Pure. Lag is measured in bytes appended to the directory since the batch that was read. A consumer that polls
//! periodically has the same lag each time, so the largest recent lag sets the cache size, until the cache has turned
//! over once. A lag beyond what memory could hold raises the size only to the configured one, in case that consumer
//! catches up.

/// The size without readers. Consumers that keep up never lag more.
pub(super) const KEPT_BYTES_MIN: usize = 4 << 20;
/// After this many calls of [`Reach::fit`] without a read, the cache shrinks to its minimum. A job that runs every few
/// minutes still finds its data cached.
pub(super) const UNREAD_MAX: u32 = 600;

/// Recent consumer lag, and the cache size that follows from it.
pub(super) struct Reach {
    /// The configured size, which is always allowed.
    own_bytes: usize,
    /// The current limit: `own_bytes`, or more out of idle memory.
    bound: usize,
    /// The current target size.
    kept_bytes: usize,
    /// The largest lag within the bound since `since`.
    furthest: usize,
    /// The largest lag beyond the bound since the last call of [`Reach::fit`].
    beyond: usize,
    /// The directory's appended bytes when the current window began.
    since: u64,
    /// Calls of [`Reach::fit`] since the last read.
    unread: u32,
}

impl Reach {
    /// Keeps at most `own_bytes`, unless there is idle memory.
    pub(super) fn new(own_bytes: usize) -> Reach {
        let kept_bytes = KEPT_BYTES_MIN.min(own_bytes);
        Reach { own_bytes, bound: own_bytes, kept_bytes, furthest: 0, beyond: 0, since: 0, unread: 0 }
    }

    /// The current target size.
    pub(super) fn kept_bytes(&self) -> usize {
        self.kept_bytes
    }

    /// The current limit.
    pub(super) fn bound(&self) -> usize {
        self.bound
    }

    /// Records a read with a lag of `back` bytes.
    pub(super) fn read(&mut self, back: usize) {
        self.unread = 0;
        if back > self.bound {
            self.beyond = self.beyond.max(back);
            return self.may_catch_up();
        }
        self.count(back);
    }

    /// Records a cache miss, whose reader may catch up.
    pub(super) fn may_catch_up(&mut self) {
        self.unread = 0;
        self.count(self.own_bytes);
    }

    fn count(&mut self, back: usize) {
        self.furthest = self.furthest.max(back);
        self.kept_bytes = self.kept_bytes.max(self.wanted(back));
    }

    /// Records that the directory's appends total `appended` bytes. Once the cache has turned over, older lag is
    /// forgotten.
    pub(super) fn appended(&mut self, appended: u64) {
        if appended - self.since >= self.kept_bytes.max(self.own_bytes) as u64 {
            self.kept_bytes = self.wanted(self.furthest);
            (self.furthest, self.since) = (0, appended);
        }
    }

    /// Sets the bound to `allowed`, the memory available now. It is `None` unless readers need more than `own_bytes`.
    pub(super) fn fit(&mut self, allowed: Option<usize>) {
        self.bound = allowed.unwrap_or(0).max(self.own_bytes);
        let beyond = std::mem::take(&mut self.beyond);
        if beyond > 0 && beyond <= self.bound {
            self.count(beyond);
        }
        self.unread = self.unread.saturating_add(1);
        if self.unread >= UNREAD_MAX {
            (self.furthest, self.kept_bytes) = (0, self.wanted(0));
        }
        self.kept_bytes = self.kept_bytes.min(self.bound);
    }

    /// True if readers need more than `own_bytes`.
    pub(super) fn is_short(&self) -> bool {
        self.beyond > 0 || self.kept_bytes >= self.own_bytes
    }

    /// The size for a lag of `back` bytes: twice the lag up to `own_bytes`, and at least a quarter more than the lag.
    fn wanted(&self, back: usize) -> usize {
        let ample = back.saturating_mul(2).min(self.own_bytes);
        ample.max(back.saturating_add(back / 4)).max(KEPT_BYTES_MIN).min(self.bound)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn what_a_reader_comes_back_for_is_kept() {
        let mut reach = Reach::new(8 * MIB);
        let mut appended = 0;
        let mut append = |reach: &mut Reach| {
            for _ in 0..100 {
                appended += MIB as u64;
                reach.appended(appended);
            }
        };
        append(&mut reach);
        assert_eq!(reach.kept_bytes(), KEPT_BYTES_MIN);
        reach.read(100 * MIB);
        assert!(reach.is_short());
        assert_eq!(reach.kept_bytes(), 8 * MIB, "it is not known yet that memory is idle");
        reach.fit(Some(1000 * MIB));
        for _ in 0..5 {
            append(&mut reach);
            assert_eq!(reach.kept_bytes(), 125 * MIB);
            reach.read(100 * MIB);
        }
        (0..3).for_each(|_| append(&mut reach));
        assert_eq!(reach.kept_bytes(), KEPT_BYTES_MIN, "it came no more");
    }

    #[test]
    fn what_memory_cannot_hold_is_not_begun() {
        let mut reach = Reach::new(8 * MIB);
        for _ in 0..3 {
            reach.read(500 * MIB);
            reach.fit(Some(400 * MIB));
            assert!(reach.kept_bytes() <= 10 * MIB, "enough for when it has caught up");
        }
        reach.read(100 * MIB);
        assert_eq!(reach.kept_bytes(), 125 * MIB, "another reader is nearer");
        reach.fit(Some(50 * MIB));
        assert_eq!(reach.kept_bytes(), 50 * MIB, "memory is short");
        reach.fit(None);
        assert_eq!(reach.kept_bytes(), 8 * MIB);
    }

    #[test]
    fn without_readers_little_is_kept() {
        let mut reach = Reach::new(8 * MIB);
        reach.may_catch_up();
        (1..UNREAD_MAX).for_each(|_| reach.fit(None));
        assert_eq!(reach.kept_bytes(), 8 * MIB);
        reach.fit(None);
        assert_eq!(reach.kept_bytes(), KEPT_BYTES_MIN);
    }
}
