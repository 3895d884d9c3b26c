//! The group commit delay: decides when the write queue waits briefly for more writes before it commits.
//!
//! Clients keep a fixed number of requests in flight. The clients that one commit has acknowledged send again while the
//! next commit, with the other clients' writes, is being synced. Two half-size commits then alternate, each with its
//! own fsync and wake-ups. To merge them, the write queue waits until as many writes are queued as were recently in
//! flight, up to a small cap. It waits only as long as the latency saved for the expected writes exceeds the latency
//! added to the queued ones. Clients that send at a fixed rate supply only some of the expected writes in that time,
//! and the delay then backs off exponentially.

use std::time::Duration;

/// The longest delay: even a slow disk gains nothing from a longer one.
const PAUSE_MAX: Duration = Duration::from_millis(1);
/// This many queued bytes are committed immediately, because writing them takes longer than the fsync.
const IMMEDIATE_BYTES: usize = 128 << 10;
/// This many queued writes are committed immediately: the fsync cost per write is small, and a delay would hold up all
/// of them.
const IMMEDIATE_WRITES: usize = 24;
/// Maximum number of commits that skip the delay after delays that gained nothing.
const SKIPPED_MAX: u32 = 64;

/// The write queue's estimate of its load.
#[derive(Default)]
pub(super) struct CommitDelay {
    /// Writes in flight when the last commit completed: its own, and those queued behind it.
    under_way: usize,
    /// The moving average of a commit's duration.
    commit: Duration,
    /// The number of upcoming commits that skip the delay.
    skipped: u32,
    /// The current back-off, in commits. It doubles with each delay that gains nothing, and halves with the others.
    penalty: u32,
}

impl CommitDelay {
    /// How many writes to wait for, and for how long, if `queued` writes of `bytes` bytes are ready to commit.
    pub(super) fn choose(&mut self, queued: usize, bytes: usize) -> Option<(usize, Duration)> {
        let enough = self.under_way.min(IMMEDIATE_WRITES);
        if queued >= enough || bytes >= IMMEDIATE_BYTES {
            return None;
        }
        if self.skipped > 0 {
            self.skipped -= 1;
            return None;
        }
        // Each queued write is delayed by the pause, and each expected write saves the remaining time of a commit.
        Some((enough, (self.commit * (enough - queued) as u32 / enough as u32).min(PAUSE_MAX)))
    }

    /// Records that `arrived` of the `expected` writes arrived during a delay, which is a gain from three quarters on.
    pub(super) fn waited(&mut self, expected: usize, arrived: usize) {
        if 4 * arrived >= 3 * expected {
            self.penalty /= 2;
        } else {
            self.penalty = (self.penalty * 2).clamp(1, SKIPPED_MAX);
            self.skipped = self.penalty;
        }
    }

    /// Records that a commit of `written` writes took `commit`, with `left` writes queued behind it.
    pub(super) fn committed(&mut self, written: usize, left: usize, commit: Duration) {
        self.under_way = written + left;
        // The sample is capped: otherwise one disk stall would give the next commits the maximum delay.
        let usual = if self.commit.is_zero() { commit } else { commit.min(2 * self.commit) };
        self.commit = (self.commit * 7 + usual) / 8;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COMMIT: Duration = Duration::from_micros(100);

    #[test]
    fn a_group_waits_for_as_many_writes_as_there_were() {
        let mut delay = CommitDelay::default();
        assert_eq!(delay.choose(1, 100), None, "nothing is known");
        delay.committed(2, 3, COMMIT);
        let (writes, pause) = delay.choose(3, 100).unwrap();
        assert!(writes == 5 && pause < COMMIT);
        assert_eq!(delay.choose(5, 100), None, "all are there");
        assert_eq!(delay.choose(3, IMMEDIATE_BYTES), None, "a sync is worth it");
        delay.committed(40, 24, COMMIT);
        assert_eq!(delay.choose(IMMEDIATE_WRITES, 100), None, "so many share it");
        assert_eq!(delay.choose(1, 100).unwrap().0, IMMEDIATE_WRITES);
        delay.committed(1, 0, COMMIT);
        assert_eq!(delay.choose(1, 100), None, "one at a time");
        (0..1000).for_each(|_| delay.committed(5, 0, Duration::from_secs(1)));
        assert_eq!(delay.choose(1, 100), Some((5, PAUSE_MAX)));
    }

    #[test]
    fn a_write_does_not_wait_for_a_second_one_that_is_a_whole_commit_away() {
        let mut delay = CommitDelay::default();
        (0..100).for_each(|_| delay.committed(2, 0, COMMIT));
        let (writes, pause) = delay.choose(1, 100).unwrap();
        assert!(writes == 2 && (COMMIT / 3..=COMMIT / 2).contains(&pause), "{pause:?}");
    }

    #[test]
    fn one_stall_of_the_disk_does_not_lengthen_the_next_waits() {
        let mut delay = CommitDelay::default();
        (0..100).for_each(|_| delay.committed(5, 0, COMMIT));
        delay.committed(5, 0, 1000 * COMMIT);
        assert!(delay.choose(1, 100).unwrap().1 < 2 * COMMIT);
    }

    #[test]
    fn who_waits_in_vain_does_so_less_and_less() {
        let mut delay = CommitDelay::default();
        let mut waits = 0;
        for _ in 0..1000 {
            delay.committed(2, 0, COMMIT);
            if delay.choose(1, 100).is_some() {
                waits += 1;
                delay.waited(1, 0);
            }
        }
        assert!((10..30).contains(&waits), "{waits}");
        while delay.choose(1, 100).is_none() {}
        delay.waited(1, 1);
        assert!(delay.choose(1, 100).is_some(), "they come");
    }

    /// The share of the time that the write queue waits, if a write arrives every `interval` and a commit takes
    /// [`COMMIT`].
    fn delayed_share(interval: Duration) -> f64 {
        let arrived_by = |time: Duration| (time.as_nanos() / interval.as_nanos()) as u32;
        let mut delay = CommitDelay::default();
        let mut now = Duration::ZERO;
        let mut delayed = Duration::ZERO;
        let mut taken = 0;
        for _ in 0..10_000 {
            now = now.max(interval * (taken + 1));
            let queued = (arrived_by(now) - taken) as usize;
            if let Some((wanted, pause)) = delay.choose(queued, 100) {
                let end = (now + pause).min(interval * (taken + wanted as u32));
                delay.waited(wanted - queued, (arrived_by(end) - arrived_by(now)) as usize);
                delayed += end - now;
                now = end;
            }
            let written = arrived_by(now) - taken;
            taken += written;
            now += COMMIT;
            delay.committed(written as usize, (arrived_by(now) - taken) as usize, COMMIT);
        }
        delayed.div_duration_f64(now)
    }

    #[test]
    fn writes_at_a_fixed_rate_are_rarely_delayed() {
        let shares: Vec<_> = (1..=100).map(|percent| delayed_share(COMMIT * percent / 100)).collect();
        assert!(shares.iter().sum::<f64>() / 100.0 < 0.08, "{shares:.2?}");
    }
}
