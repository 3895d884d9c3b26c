//! The target size of the tail cache, derived from recent consumer lag.
//!
//! Pure. Lag is measured in bytes appended to the directory since the batch that was read. A consumer that polls
//! periodically has the same lag each time, so the largest recent lag sets the cache size, until the cache has turned
//! over once.

/// The size without readers. Consumers that keep up never lag more.
pub(super) const RETAINED_BYTES_MIN: usize = 4 << 20;
/// After this many calls of [`TailCacheSizer::fit`] without a read, the cache shrinks to its minimum. A job that runs
/// every few minutes still finds its data cached.
const UNREAD_MAX: u32 = 600;

/// Recent consumer lag, and the cache size that follows from it.
pub(super) struct TailCacheSizer {
    /// The configured size.
    pub bound: usize,
    /// The current target size.
    pub retained_bytes: usize,
    /// The largest lag since `since`.
    lag_max: usize,
    /// The directory's appended bytes when the current window began.
    since: u64,
    /// Calls of [`TailCacheSizer::fit`] since the last read.
    unread: u32,
}

impl TailCacheSizer {
    /// Keeps at most `bound` bytes.
    pub(super) fn new(bound: usize) -> TailCacheSizer {
        TailCacheSizer { bound, retained_bytes: RETAINED_BYTES_MIN.min(bound), lag_max: 0, since: 0, unread: 0 }
    }

    /// Records a read with a lag of `back` bytes.
    pub(super) fn read(&mut self, back: usize) {
        self.unread = 0;
        self.lag_max = self.lag_max.max(back);
        self.retained_bytes = self.retained_bytes.max(self.wanted(back));
    }

    /// Records that the directory's appends total `appended` bytes. Once the cache has turned over, older lag is
    /// forgotten.
    pub(super) fn appended(&mut self, appended: u64) {
        if appended - self.since >= self.bound as u64 {
            self.retained_bytes = self.wanted(self.lag_max);
            self.lag_max = 0;
            self.since = appended;
        }
    }

    /// Forgets the lag of readers that have not returned.
    pub(super) fn fit(&mut self) {
        self.unread = self.unread.saturating_add(1);
        if self.unread >= UNREAD_MAX {
            self.lag_max = 0;
            self.retained_bytes = self.wanted(0);
        }
    }

    /// The size for a lag of `back` bytes.
    fn wanted(&self, back: usize) -> usize {
        back.saturating_mul(2).max(RETAINED_BYTES_MIN).min(self.bound)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_readers_little_is_kept() {
        let mut reach = TailCacheSizer::new(8 << 20);
        reach.read(usize::MAX);
        (1..UNREAD_MAX).for_each(|_| reach.fit());
        assert_eq!(reach.retained_bytes, 8 << 20);
        reach.fit();
        assert_eq!(reach.retained_bytes, RETAINED_BYTES_MIN);
    }
}
