//! When a group commit waits a moment for more writes.
//!
//! Clients keep so many requests under way. Those that one group has answered come back while the next one, of the
//! others, is on its way to the disk: two half groups take turns, each with a sync and its wake-ups. So a group waits
//! for as many writes as there were of late, or for a few, no longer than a group takes anyway; if they do not come, as
//! from clients that send at a rate of their own, it soon stops waiting, and only tries again now and then.
//!
//! Bulk producers keep hundreds of kilobytes under way. If the disk is idle most of the time all the same, their groups
//! wait for the most writes that there were of late, and as long as any group may: that nearly halves the syncs.
//! A producer that flushes loses a wait that runs out, so such waits get at most half of the time that the disk has to
//! spare.

use std::time::Duration;

/// Longest wait: a slow disk makes no use of a longer one.
const PAUSE_MAX: Duration = Duration::from_millis(1);
/// Queued bytes that are worth a sync of their own: to write them takes more than the sync does.
const ENOUGH_BYTES: usize = 128 << 10;
/// Queued writes that are worth one: shared by so many it costs each of them little, and a wait costs all of them.
const ENOUGH_WRITES: usize = 24;
/// The same two for bulk producers, which keep more than half of these bytes under way.
const BULK_BYTES: usize = 512 << 10;
const BULK_WRITES: usize = 32;
/// Groups for which the most writes under way are remembered.
const PEAK_GROUPS: u32 = 16;
/// Most idle time that is remembered. The disk counts as mostly idle while half of it is left.
const SLACK_MAX: Duration = Duration::from_millis(500);
/// Groups that begin at once after waits in vain, at most.
const SKIPPED_MAX: u32 = 64;

/// What the lane knows of its writers.
#[derive(Default)]
pub(super) struct CommitDelay {
    /// Writes that were under way when the last group was done: its own, and those that waited behind it.
    under_way: usize,
    /// The most that were of late, and the groups since.
    peak: usize,
    since_peak: u32,
    /// What a group takes, smoothed.
    commit: Duration,
    /// How much longer the lane has been without writes than it has been committing, of late.
    slack: Duration,
    /// Writes of bulk producers that the group waits for now.
    bulk_wanted: Option<usize>,
    /// Groups that are still to begin at once.
    skipped: u32,
    /// How many the next wait in vain will cost.
    penalty: u32,
}

impl CommitDelay {
    /// How many writes to wait for, and how long, if `queued` writes of `bytes` wait for the next group.
    pub(super) fn choose(&mut self, queued: usize, bytes: usize) -> Option<(usize, Duration)> {
        let write_bytes = (bytes / queued.max(1)).max(1);
        if write_bytes * self.peak > BULK_BYTES / 2 && self.slack > SLACK_MAX / 2 {
            let enough = BULK_BYTES.div_ceil(write_bytes).min(BULK_WRITES).min(self.peak);
            self.bulk_wanted = (queued < enough).then_some(enough);
            return self.bulk_wanted.map(|wanted| (wanted, PAUSE_MAX));
        }
        let enough = self.under_way.min(ENOUGH_WRITES);
        if queued >= enough || bytes >= ENOUGH_BYTES {
            return None;
        }
        if self.skipped > 0 {
            self.skipped -= 1;
            return None;
        }
        Some((enough, self.commit.min(PAUSE_MAX)))
    }

    /// The lane had no writes for so long.
    pub(super) fn idled(&mut self, idle: Duration) {
        self.slack = (self.slack + idle).min(SLACK_MAX);
    }

    /// A wait with `before` writes has ended with `after`.
    pub(super) fn waited(&mut self, before: usize, after: usize) {
        if let Some(wanted) = self.bulk_wanted.take() {
            if after < wanted {
                self.slack = self.slack.saturating_sub(2 * PAUSE_MAX);
            }
        } else if after > before {
            self.penalty = 0;
        } else {
            self.penalty = (self.penalty * 2).clamp(1, SKIPPED_MAX);
            self.skipped = self.penalty;
        }
    }

    /// A group of `written` writes took `commit`; `left` wait behind it.
    pub(super) fn committed(&mut self, written: usize, left: usize, commit: Duration) {
        self.under_way = written + left;
        self.since_peak += 1;
        if self.under_way >= self.peak || self.since_peak > PEAK_GROUPS {
            (self.peak, self.since_peak) = (self.under_way, 0);
        }
        self.slack = self.slack.saturating_sub(commit);
        // One stall of the disk says nothing about the next groups, which would all wait for as long as they may.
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
        assert_eq!(delay.choose(3, ENOUGH_BYTES), None, "a sync is worth it");
        delay.committed(40, 24, COMMIT);
        assert_eq!(delay.choose(ENOUGH_WRITES, 100), None, "so many share it");
        assert_eq!(delay.choose(1, 100).unwrap().0, ENOUGH_WRITES);
        delay.committed(1, 0, COMMIT);
        assert_eq!(delay.choose(1, 100), None, "one at a time");
        (0..1000).for_each(|_| delay.committed(5, 0, Duration::from_secs(1)));
        assert_eq!(delay.choose(1, 100), Some((5, PAUSE_MAX)));
    }

    #[test]
    fn bulk_producers_get_larger_groups_only_while_the_disk_is_mostly_idle() {
        const BATCH: usize = 16 << 10;
        let mut delay = CommitDelay::default();
        let run = |delay: &mut CommitDelay, under_way, idle| {
            for _ in 0..10_000 {
                delay.idled(idle);
                delay.committed(under_way, 0, COMMIT);
            }
        };
        run(&mut delay, 30, 2 * COMMIT);
        delay.committed(6, 0, COMMIT);
        assert_eq!(delay.choose(12, 12 * BATCH), Some((30, PAUSE_MAX)), "one small group changes nothing");
        assert_eq!(delay.choose(1, BULK_BYTES / 2), Some((2, PAUSE_MAX)));
        assert_eq!(delay.choose(1, BULK_BYTES), None);
        assert!(delay.choose(1, 1024).unwrap().1 <= COMMIT, "small batches");
        run(&mut delay, 5, 2 * COMMIT);
        assert!(delay.choose(1, BATCH).unwrap().1 <= COMMIT, "few batches");
        run(&mut delay, 30, COMMIT / 2);
        assert_eq!(delay.choose(12, 12 * BATCH), None, "the producers wait for the disk");
    }

    #[test]
    fn a_bulk_producer_that_flushes_seldom_waits_for_writes_that_do_not_come() {
        const FLUSHES: u32 = 10_000;
        let (mut delay, mut lost) = (CommitDelay::default(), Duration::ZERO);
        for writes in (20..30).cycle().take(FLUSHES as usize) {
            delay.idled(3 * COMMIT);
            if let Some((_, pause)) = delay.choose(writes, writes << 14) {
                delay.waited(writes, writes);
                lost += pause;
            }
            delay.committed(writes, 0, COMMIT);
        }
        assert!(!lost.is_zero() && lost <= FLUSHES * COMMIT, "{lost:?}");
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
                delay.waited(1, 1);
            }
        }
        assert!((10..30).contains(&waits), "{waits}");
        while delay.choose(1, 100).is_none() {}
        delay.waited(1, 2);
        assert!(delay.choose(1, 100).is_some(), "they come");
    }
}
