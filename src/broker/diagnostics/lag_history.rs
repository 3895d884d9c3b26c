//! The lag of groups over the last hour, for the console's graph. Pure.
//!
//! Invariants: a sample has the lag in every topic of its group. The table holds at most [`SERIES_MAX`] pairs of a
//! group and a topic, and groups whose history was requested have priority.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use ottla_admin::groups::LAG_HISTORY_STEP_MS;
use ottla_base::ids::{TopicName, WallMillis};
use ottla_coordinator::group::GroupId;

const RETENTION_MS: i64 = 3_600_000;
const SAMPLES_MAX: usize = (RETENTION_MS / LAG_HISTORY_STEP_MS) as usize;
/// A full series takes about 7 KiB.
const SERIES_MAX: usize = 1000;
const REQUESTED_MAX: usize = 50;

/// The lag of a group in each of its topics, in offsets; `None` where it is unknown.
pub(super) type TopicLags = Box<[(TopicName, Option<i64>)]>;

#[derive(Default)]
pub(super) struct LagHistory {
    groups: BTreeMap<GroupId, GroupSamples>,
    /// When the history of a group was last requested.
    requested: BTreeMap<GroupId, WallMillis>,
}

#[derive(Default)]
struct GroupSamples {
    /// When the group last had members.
    active_ms: WallMillis,
    /// Oldest first.
    samples: VecDeque<(WallMillis, TopicLags)>,
}

impl LagHistory {
    /// The known sums of a group's lag over the topics that `is_shown` accepts, oldest first.
    pub(super) fn of(&self, group: &str, is_shown: &dyn Fn(&str) -> bool) -> Vec<(WallMillis, i64)> {
        let mut decided = BTreeMap::new();
        let mut sum = |lags: &TopicLags| {
            let shown =
                lags.iter().filter(|(topic, _)| *decided.entry(topic.clone()).or_insert_with(|| is_shown(topic)));
            shown.map(|(_, lag)| *lag).reduce(|a, b| Some(a?.saturating_add(b?))).flatten()
        };
        let samples = self.groups.get(group).into_iter().flat_map(|group| &group.samples);
        samples.filter_map(|(at_ms, lags)| Some((*at_ms, sum(lags)?))).collect()
    }

    /// Requests that the group be sampled for the next hour, even if it has no members.
    pub(super) fn request(&mut self, group: &str, now: WallMillis) {
        self.requested.insert(group.into(), now);
        if self.requested.len() > REQUESTED_MAX
            && let Some(oldest) = self.requested.iter().min_by_key(|(_, at_ms)| **at_ms).map(|(id, _)| id.clone())
        {
            self.requested.remove(&oldest);
        }
    }

    /// The groups whose history was requested in the last hour.
    pub(super) fn requested(&mut self, now: WallMillis) -> Vec<GroupId> {
        self.requested.retain(|_, at_ms| (0..RETENTION_MS).contains(&(now - *at_ms)));
        self.requested.keys().cloned().collect()
    }

    /// True if the group was requested or had members in the last hour. Abandoned groups cause no reads.
    pub(super) fn follows(&self, group: &str, now: WallMillis) -> bool {
        self.requested.contains_key(group) || self.groups.get(group).is_some_and(|it| now - it.active_ms < RETENTION_MS)
    }

    /// Adds one sample for each of these groups, which are given with their member counts. Other groups keep their
    /// samples while there is space, because their shard may only have been slow.
    pub(super) fn add(&mut self, now: WallMillis, mut sampled: Vec<(GroupId, usize, TopicLags)>) {
        sampled.sort_by_key(|(id, ..)| Reverse((self.requested.get(id).copied(), self.groups.contains_key(id))));
        let mut earlier = std::mem::take(&mut self.groups);
        let mut series = 0;
        for (id, members, lags) in sampled {
            if lags.is_empty() || series + lags.len() > SERIES_MAX {
                continue;
            }
            series += lags.len();
            let mut group = earlier.remove(&id).unwrap_or_default();
            if members > 0 {
                group.active_ms = now;
            }
            // A clock that was set back leaves samples from the future.
            group.samples.retain(|(at_ms, _)| (1..RETENTION_MS).contains(&(now - at_ms)));
            if group.samples.len() >= SAMPLES_MAX {
                group.samples.pop_front();
            }
            group.samples.push_back((now, lags));
            self.groups.insert(id, group);
        }
        for (id, mut group) in earlier {
            group.samples.retain(|(at_ms, _)| (0..RETENTION_MS).contains(&(now - at_ms)));
            let Some((_, lags)) = group.samples.back().filter(|(_, lags)| series + lags.len() <= SERIES_MAX) else {
                continue;
            };
            series += lags.len();
            self.groups.insert(id, group);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(group: &str, members: usize, lags: &[(&str, Option<i64>)]) -> (GroupId, usize, TopicLags) {
        (group.into(), members, lags.iter().map(|(topic, lag)| ((*topic).into(), *lag)).collect())
    }

    #[test]
    fn a_sum_needs_the_lag_in_every_shown_topic() {
        let mut history = LagHistory::default();
        history.add(1, vec![sample("g", 1, &[("a", Some(3)), ("b", Some(4))])]);
        history.add(2, vec![sample("g", 1, &[("a", Some(5)), ("b", None)])]);
        history.add(3, Vec::new());
        assert_eq!(history.of("g", &|_| true), [(1, 7)]);
        assert_eq!(history.of("g", &|topic| topic == "a"), [(1, 3), (2, 5)]);
        assert_eq!(history.of("g", &|_| false), []);
    }

    #[test]
    fn a_group_is_followed_for_an_hour_after_its_last_member_left() {
        let mut history = LagHistory::default();
        let start = 10 * RETENTION_MS;
        for step in 0..500 {
            history
                .add(start + step * LAG_HISTORY_STEP_MS, vec![sample("g", usize::from(step == 0), &[("a", Some(1))])]);
        }
        assert_eq!(history.of("g", &|_| true).len(), SAMPLES_MAX);
        assert_eq!([RETENTION_MS - 1, RETENTION_MS].map(|later| history.follows("g", start + later)), [true, false]);
    }

    #[test]
    fn a_requested_group_displaces_another() {
        let mut history = LagHistory::default();
        let all = || (0..=SERIES_MAX).map(|number| sample(&number.to_string(), 1, &[("a", Some(1))])).collect();
        let last = SERIES_MAX.to_string();
        history.add(1, all());
        assert_eq!(history.of(&last, &|_| true), []);
        history.request(&last, 2);
        history.add(3, all());
        assert_eq!((history.of(&last, &|_| true), history.groups.len()), (vec![(3, 1)], SERIES_MAX));
    }
}
