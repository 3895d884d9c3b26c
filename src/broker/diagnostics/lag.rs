//! Computes a group's lag from its offsets and from what the leaders report about the records after them. Pure.
//!
//! Invariant: a sum is known only if all of its parts are.

use ottla_admin::groups::{GroupLag, LagTrend, UnreadRecords};
use ottla_base::ids::Offset;
use ottla_coordinator::group::OffsetRate;

/// Rates that differ by less than this fraction of the faster one are considered equal.
const STEADY_TOLERANCE: f64 = 0.1;
/// A lag below this is normal fluctuation between two commits.
const NORMAL_LAG_MS: i64 = 15_000;

/// The lag in one or more partitions, with the rates from which its trend is derived.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct LagWithRates {
    pub(super) lag: GroupLag,
    /// The offsets read and written per second, where there is a lag.
    rates: Option<(f64, f64)>,
}

impl LagWithRates {
    /// The lag in a partition. `unfinished` is the number of unfinished records of a share group, which finishes
    /// records out of order.
    pub(super) fn new(
        offset: Offset,
        read: Option<f64>,
        unfinished: Option<i64>,
        unread: &UnreadRecords,
    ) -> LagWithRates {
        let lost = unread.start.saturating_sub(offset).max(0);
        let behind = unread.end.saturating_sub(offset.max(unread.start)).max(0);
        let behind = unfinished.map_or(behind, |unfinished| unfinished.min(behind));
        if behind == 0 || unread.is_empty {
            let lag = GroupLag { offsets: Some(0), time_ms: Some(0), lost, ..GroupLag::default() };
            return LagWithRates { lag, rates: Some((0.0, 0.0)) }.with_trend();
        }
        let deletion_ms = unread.too_old_in_ms.into_iter().chain(unread.too_much_in_ms).min();
        let lag = GroupLag {
            // A single offset that has not been read yet may well be a transaction marker.
            offsets: Some(behind).filter(|behind| unread.has_record || *behind > 1),
            time_ms: unread.age_ms,
            deletion_ms,
            deletion_by_size: deletion_ms != unread.too_old_in_ms,
            lost,
            ..GroupLag::default()
        };
        LagWithRates { lag, rates: read.zip(unread.written_per_second) }.with_trend()
    }

    /// The total lag in these partitions; unknown if there are none.
    pub(super) fn sum(parts: &[LagWithRates]) -> GroupLag {
        let Some(sum) = parts.iter().copied().reduce(LagWithRates::plus) else { return GroupLag::default() };
        let has = |trend| parts.iter().any(|part| part.lag.trend == trend);
        if has(LagTrend::Stalled) {
            return GroupLag { trend: LagTrend::Stalled, catch_up_ms: None, ..sum.lag };
        }
        // The sum may shrink while one partition never catches up.
        let mut lag = sum.with_trend().lag;
        // Many partitions that keep up would hide one that is far behind and growing.
        let is_far_behind = |part: &LagWithRates| part.lag.time_ms >= Some(OffsetRate::WINDOW_MS);
        let has_runaway = parts.iter().any(|part| part.lag.trend == LagTrend::Growing && is_far_behind(part));
        if lag.trend == LagTrend::Steady && has_runaway {
            lag.trend = LagTrend::Growing;
        }
        GroupLag { catch_up_ms: lag.catch_up_ms.filter(|_| !has(LagTrend::Growing)), ..lag }
    }

    /// What remains true of a sum that omits partitions whose lag is unknown.
    pub(super) fn lower_bound(lag: GroupLag) -> GroupLag {
        let is_unfavourable = matches!(lag.trend, LagTrend::Growing | LagTrend::Stalled);
        let offsets = lag.offsets.filter(|offsets| *offsets > 0);
        GroupLag {
            offsets,
            time_ms: lag.time_ms.filter(|_| offsets.is_some()),
            trend: if is_unfavourable { lag.trend } else { LagTrend::Unknown },
            catch_up_ms: None,
            ..lag
        }
    }

    fn plus(self, other: LagWithRates) -> LagWithRates {
        let a = self.lag;
        let b = other.lag;
        let sooner = if b.deletion_ms.is_some_and(|ms| a.deletion_ms.is_none_or(|other| ms < other)) { b } else { a };
        let lag = GroupLag {
            offsets: a.offsets.zip(b.offsets).map(|(a, b)| a.saturating_add(b)),
            time_ms: a.time_ms.zip(b.time_ms).map(|(a, b)| a.max(b)),
            lost: a.lost.saturating_add(b.lost),
            ..sooner
        };
        LagWithRates { lag, rates: self.rates.zip(other.rates).map(|(a, b)| (a.0 + b.0, a.1 + b.1)) }
    }

    fn with_trend(mut self) -> LagWithRates {
        let has_waited = self.lag.time_ms.is_some_and(|age_ms| age_ms >= OffsetRate::WINDOW_MS);
        let is_usual = self.lag.time_ms.is_some_and(|age_ms| (1..NORMAL_LAG_MS).contains(&age_ms));
        (self.lag.trend, self.lag.catch_up_ms) = match (self.lag.offsets, self.rates) {
            (Some(0), _) => (LagTrend::CaughtUp, None),
            (None, _) | (_, None) => (LagTrend::Unknown, None),
            (_, Some((read, _))) if read <= 0.0 && has_waited => (LagTrend::Stalled, None),
            (_, Some((read, written))) if read + written <= 0.0 => (LagTrend::Unknown, None),
            (Some(offsets), Some((read, written))) if read - written > STEADY_TOLERANCE * read => {
                (LagTrend::Shrinking, Some((offsets as f64 * 1000.0 / (read - written)) as i64))
            }
            (_, Some((read, written))) if written - read > STEADY_TOLERANCE * written && !is_usual => {
                (LagTrend::Growing, None)
            }
            _ => (LagTrend::Steady, None),
        };
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The log holds the offsets from 100 to 1,000, and its first unread record is of this age.
    fn unread(age_ms: i64, written: f64) -> UnreadRecords {
        let age_ms = Some(age_ms);
        let written_per_second = Some(written);
        UnreadRecords { start: 100, end: 1000, has_record: true, age_ms, written_per_second, ..Default::default() }
    }

    #[test]
    fn the_trend_compares_reading_with_writing() {
        let trend = |read, age_ms, written| {
            let lag = LagWithRates::new(400, read, None, &unread(age_ms, written)).lag;
            (lag.trend, lag.catch_up_ms)
        };
        assert_eq!(trend(Some(30.0), 5000, 10.0), (LagTrend::Shrinking, Some(30_000)));
        assert_eq!(trend(Some(10.5), 5000, 10.0), (LagTrend::Steady, None));
        assert_eq!(trend(Some(5.0), 90_000, 10.0), (LagTrend::Growing, None));
        assert_eq!(trend(Some(0.0), 20_000, 10.0), (LagTrend::Growing, None));
        assert_eq!(trend(Some(0.0), 5000, 10.0), (LagTrend::Steady, None), "its commit is still to come");
        assert_eq!(trend(Some(0.0), 20_000, 0.0), (LagTrend::Unknown, None));
        assert_eq!(trend(Some(0.0), 90_000, 0.0), (LagTrend::Stalled, None));
        assert_eq!(trend(None, 5000, 10.0), (LagTrend::Unknown, None));
    }

    #[test]
    fn only_offsets_that_can_be_read_are_lag() {
        let lag = |offset, unfinished, unread: UnreadRecords| {
            let lag = LagWithRates::new(offset, None, unfinished, &unread).lag;
            (lag.offsets, lag.time_ms, lag.lost)
        };
        let unseen = UnreadRecords { has_record: false, age_ms: None, ..unread(0, 0.0) };
        assert_eq!(lag(40, None, unread(7, 0.0)), (Some(900), Some(7), 60));
        assert_eq!(lag(i64::MAX, None, unseen), (Some(0), Some(0), 0));
        assert_eq!(lag(998, None, UnreadRecords { is_empty: true, ..unseen }), (Some(0), Some(0), 0));
        assert_eq!([lag(999, None, unseen), lag(500, None, unseen)], [(None, None, 0), (Some(500), None, 0)]);
        assert_eq!(lag(400, Some(3), unread(7, 0.0)), (Some(3), Some(7), 0));
    }

    #[test]
    fn a_partial_sum_promises_nothing() {
        let part = |offset, read| LagWithRates::new(offset, Some(read), None, &unread(90_000, 10.0));
        let bound = |part| LagWithRates::lower_bound(LagWithRates::sum(&[part]));
        assert_eq!(bound(part(1000, 0.0)), GroupLag::default());
        let shrinking = bound(part(400, 30.0));
        let growing = bound(part(400, 5.0));
        assert_eq!((shrinking.offsets, shrinking.trend, shrinking.catch_up_ms), (Some(600), LagTrend::Unknown, None));
        assert_eq!(growing.trend, LagTrend::Growing);
        let mixed = LagWithRates::sum(&[part(400, 90.0), part(400, 5.0)]);
        assert_eq!((mixed.trend, mixed.catch_up_ms), (LagTrend::Shrinking, None));
    }

    #[test]
    fn partitions_that_keep_up_do_not_hide_one_that_falls_behind() {
        let trend = |age_ms| {
            let mut parts = vec![LagWithRates::new(900, Some(1000.0), None, &unread(100, 1000.0)); 30];
            parts.push(LagWithRates::new(400, Some(1000.0), None, &unread(age_ms, 1500.0)));
            LagWithRates::sum(&parts).trend
        };
        assert_eq!([trend(20_000), trend(90_000)], [LagTrend::Steady, LagTrend::Growing]);
    }

    #[test]
    fn a_sum_has_the_oldest_record_and_the_first_deletion() {
        let by_time = UnreadRecords { too_old_in_ms: Some(9000), too_much_in_ms: Some(9500), ..unread(90_000, 0.0) };
        let by_size = UnreadRecords { too_old_in_ms: Some(9999), too_much_in_ms: Some(800), ..unread(5000, 10.0) };
        let stalled = LagWithRates::new(90, Some(0.0), None, &by_time);
        let fast = LagWithRates::new(900, Some(50.0), None, &by_size);
        let expected = GroupLag {
            offsets: Some(1000),
            time_ms: Some(90_000),
            trend: LagTrend::Stalled,
            catch_up_ms: None,
            deletion_ms: Some(800),
            deletion_by_size: true,
            lost: 10,
        };
        assert_eq!(LagWithRates::sum(&[stalled, fast]), expected);
        assert_eq!(LagWithRates::sum(&[fast, fast]).catch_up_ms, Some(2500));
        assert!(!stalled.lag.deletion_by_size);
        assert_eq!(LagWithRates::sum(&[fast, LagWithRates::default()]).offsets, None, "a leader did not answer");
        assert_eq!(LagWithRates::sum(&[]), GroupLag::default());
    }
}
