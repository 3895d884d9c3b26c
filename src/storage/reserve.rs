//! The reserve of a data directory: the last part of its disk, which producers may not fill.
//!
//! On a completely full disk even deletions fail. Produce requests are therefore rejected once free space falls below
//! the reserve, while everything that frees space continues. Coordinators may use half of the reserve.
//!
//! Compaction and erasure write new batches before the old ones are freed. They claim their bytes first, and wait for
//! storage maintenance when space is low.
//!
//! Invariants: an append is rejected before it gets an offset; bytes written since the last free-space check count as
//! used. Rejection ends a little above the level where it began (hysteresis), so that it does not flap.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tokio::sync::Notify;

use super::append_origin::AppendOrigin;

/// The size and free space of a file system.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Space {
    pub total_bytes: u64,
    /// The free space available to unprivileged users.
    pub usable_bytes: u64,
}

/// The upper limit of the default reserve (`ottla.disk.reserve.bytes=-1`).
const RESERVE_BYTES_MAX: u64 = 1 << 30;
/// The default reserve is at most `1 / VOLUME_DIVISOR` of the volume.
const VOLUME_DIVISOR: u64 = 20;
/// Rejection ends when the free space exceeds the reserve by `1 / MARGIN_DIVISOR` of the reserve.
const MARGIN_DIVISOR: u64 = 16;
/// The next free-space check is due when `1 / UNCHECKED_DIVISOR` of the reserve has been written.
const UNCHECKED_DIVISOR: u64 = 16;
/// The minimum number of written bytes that triggers a check.
const UNCHECKED_BYTES_MIN: u64 = 1 << 20;

/// The change that a free-space check found.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReserveChange {
    /// Free space has dropped to the reserve: records are rejected from now on.
    Reached,
    /// There is enough free space again.
    Left,
}

/// The reserve of one data directory.
pub struct Reserve {
    setting: i64,
    bytes: AtomicU64,
    /// The free space at the last check.
    free: AtomicU64,
    /// The size of the file system at the last check; 0 before the first one.
    total: AtomicU64,
    /// Bytes written since the last check.
    since: AtomicU64,
    low: AtomicBool,
    /// See [`Reserve::pretend_reached`].
    is_simulated: AtomicBool,
    /// The free space that the last rejected claim needed; 0 if there was none since the last credit.
    wanted: AtomicU64,
    /// The bytes that may be claimed even though space is low.
    credit: AtomicU64,
    check_due: Notify,
}

impl Reserve {
    /// A reserve as set by `ottla.disk.reserve.bytes`. It admits everything until the first check.
    pub fn new(setting: i64) -> Reserve {
        let bytes = AtomicU64::new(0);
        let since = AtomicU64::new(0);
        let check_due = Notify::new();
        let free = AtomicU64::new(u64::MAX);
        let (low, is_simulated, wanted, credit) = Default::default();
        Reserve { setting, bytes, free, total: AtomicU64::new(0), since, low, is_simulated, wanted, credit, check_due }
    }

    /// Starts or stops rejecting records as if the disk were full, regardless of free space. Used for fault injection
    /// in `ottla dev`.
    pub fn pretend_reached(&self, is_reached: bool) {
        self.is_simulated.store(is_reached, Ordering::Relaxed);
    }

    /// Records a measurement of free space, taken while `queued_bytes` were still to be written.
    pub fn note_free_space(&self, space: Space, queued_bytes: u64) -> Option<ReserveChange> {
        let bytes = reserve_bytes(self.setting, space.total_bytes);
        self.bytes.store(bytes, Ordering::Relaxed);
        self.free.store(space.usable_bytes, Ordering::Relaxed);
        self.total.store(space.total_bytes, Ordering::Relaxed);
        self.since.store(queued_bytes, Ordering::Relaxed);
        let was_low = self.low.load(Ordering::Relaxed);
        let low = is_low(self.left(), bytes, was_low);
        self.low.store(low, Ordering::Relaxed);
        match (was_low, low) {
            (false, true) => Some(ReserveChange::Reached),
            (true, false) => Some(ReserveChange::Left),
            _ => None,
        }
    }

    /// Counts bytes that are about to be written.
    pub fn note(&self, bytes: u64) {
        let before = self.since.fetch_add(bytes, Ordering::Relaxed);
        let step = (self.bytes() / UNCHECKED_DIVISOR).max(UNCHECKED_BYTES_MIN);
        if self.bytes() > 0 && before % step + bytes >= step {
            self.check_due.notify_one();
        }
    }

    /// Waits until enough has been written that the last check is stale. Another program may have taken the space
    /// since, and fast producers would then use up the reserve within a second.
    pub async fn check_due(&self) {
        self.check_due.notified().await;
    }

    /// Whether there is space for a batch of this origin.
    pub fn admits(&self, origin: AppendOrigin) -> bool {
        let bytes = self.bytes.load(Ordering::Relaxed);
        match origin {
            AppendOrigin::Coordinator => self.left() >= bytes / 2,
            AppendOrigin::Client | AppendOrigin::Replication => !self.is_low() && self.left() >= bytes,
        }
    }

    /// Claims `bytes` for a background writer, if that leaves the reserve plus enough free space to rewrite two files
    /// of `file_bytes`. With less free space, the claim needs credit, and must leave half of the reserve.
    pub(crate) fn claim(&self, bytes: u64, file_bytes: u64) -> bool {
        let left = self.left().saturating_sub(bytes);
        let reserve = self.bytes();
        let spend = |credit: u64| (credit > 0).then(|| credit.saturating_sub(bytes));
        let is_granted = left >= reserve.saturating_add(2 * file_bytes)
            || (left > reserve / 2 && self.credit.try_update(Ordering::Relaxed, Ordering::Relaxed, spend).is_ok());
        if is_granted {
            self.note(bytes)
        } else {
            self.wanted.store(reserve.saturating_add(2 * file_bytes + bytes), Ordering::Relaxed)
        }
        is_granted
    }

    /// True if a background writer waits for space.
    pub(crate) fn is_starved(&self) -> bool {
        self.left() < self.wanted.load(Ordering::Relaxed)
    }

    /// Lets background writers fill up to one file. Call it when nothing is left to reclaim.
    pub(crate) fn grant_credit(&self, file_bytes: u64) {
        self.credit.store(file_bytes.min(self.left().saturating_sub(self.bytes() / 2) / 4), Ordering::Relaxed);
        self.wanted.store(0, Ordering::Relaxed);
    }

    /// Whether records are rejected, as of the last check.
    pub fn is_low(&self) -> bool {
        self.low.load(Ordering::Relaxed) || self.is_simulated.load(Ordering::Relaxed)
    }

    /// The size of the reserve.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// The result of the last check; `None` if the file system reports no size.
    pub(crate) fn last_space(&self) -> Option<Space> {
        let total_bytes = self.total.load(Ordering::Relaxed);
        (total_bytes > 0).then(|| Space { total_bytes, usable_bytes: self.free.load(Ordering::Relaxed) })
    }

    fn left(&self) -> u64 {
        self.free.load(Ordering::Relaxed).saturating_sub(self.since.load(Ordering::Relaxed))
    }
}

fn reserve_bytes(setting: i64, total_bytes: u64) -> u64 {
    u64::try_from(setting).unwrap_or(RESERVE_BYTES_MAX.min(total_bytes / VOLUME_DIVISOR))
}

fn is_low(left: u64, reserve: u64, was_low: bool) -> bool {
    let margin = if was_low { reserve / MARGIN_DIVISOR } else { 0 };
    left < reserve.saturating_add(margin)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn space(usable_bytes: u64) -> Space {
        Space { total_bytes: 1000, usable_bytes }
    }

    fn admitted(reserve: &Reserve) -> (bool, bool) {
        (reserve.admits(AppendOrigin::Client), reserve.admits(AppendOrigin::Coordinator))
    }

    #[test]
    fn records_stop_at_the_reserve_and_bookkeeping_at_half_of_it() {
        let reserve = Reserve::new(160);
        assert_eq!(admitted(&reserve), (true, true), "nothing is known yet");
        for (free, turn, expected) in [
            (500, None, (true, true)),
            (160, None, (true, true)),
            (159, Some(ReserveChange::Reached), (false, true)),
            (80, None, (false, true)),
            (79, None, (false, false)),
            (169, None, (false, true)),
            (170, Some(ReserveChange::Left), (true, true)),
            (160, None, (true, true)),
        ] {
            assert_eq!(reserve.note_free_space(space(free), 0), turn, "{free}");
            assert_eq!(admitted(&reserve), expected, "{free}");
        }
    }

    #[test]
    fn what_is_written_between_two_looks_counts() {
        let reserve = Reserve::new(100);
        assert_eq!(reserve.note_free_space(space(300), 50), None);
        reserve.note(150);
        assert_eq!(admitted(&reserve), (true, true));
        reserve.note(1);
        assert_eq!(admitted(&reserve), (false, true));
        assert!(!reserve.is_low(), "a look decides what is said");
        reserve.note(60);
        assert_eq!(admitted(&reserve), (false, false));
        assert_eq!(reserve.note_free_space(space(300), 0), None, "most of it was given back");
        assert_eq!(admitted(&reserve), (true, true));
    }

    #[test]
    fn a_look_is_due_long_before_producers_could_have_used_the_reserve() {
        for (setting, due_after_mib) in [(64 << 20, Some(4)), (100, Some(1)), (0, None)] {
            let reserve = Reserve::new(setting);
            reserve.note_free_space(space(1 << 40), 0);
            let is_due = |_: &u32| {
                (0..4).for_each(|_| reserve.note(1 << 18));
                reserve.check_due().now_or_never().is_some()
            };
            assert_eq!((1..100).find(is_due), due_after_mib, "{setting}");
        }
    }

    #[test]
    fn a_background_writer_needs_credit_near_the_reserve_and_never_takes_half_of_it() {
        let reserve = Reserve::new(100);
        reserve.note_free_space(space(170), 0);
        assert!(reserve.claim(30, 20) && !reserve.is_starved());
        assert!(!reserve.claim(1, 20) && reserve.is_starved(), "two files must fit");
        let mut claimed = 0;
        for _ in 0..100 {
            reserve.grant_credit(20);
            let before = claimed;
            while reserve.claim(5, 20) {
                claimed += 5;
            }
            assert!(claimed - before <= 20 && reserve.is_starved());
        }
        assert_eq!(claimed, 85);
        reserve.note_free_space(space(170), 0);
        assert!(!reserve.is_starved(), "a topic was deleted");
    }

    #[test]
    fn the_volume_sets_the_reserve_unless_a_setting_does() {
        assert_eq!(reserve_bytes(-1, 1000), 50);
        assert_eq!(reserve_bytes(-1, 1 << 40), 1 << 30);
        assert_eq!(reserve_bytes(7, 1 << 40), 7);
        let off = Reserve::new(0);
        assert_eq!(off.note_free_space(space(0), 0), None);
        assert_eq!(admitted(&off), (true, true));
    }
}
