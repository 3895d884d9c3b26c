//! One page of the list of groups, which each coordinator filters and sorts itself. Pure.
//!
//! Invariant: a page has every matching group from its cursor to its last row, so the next page continues there.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use crate::AdminRequest;
use crate::groups::{CoordinatedGroups, GroupOverview, LagTrend};

/// The labels of the group problems that need attention. Filters match these labels.
pub const GROUP_PROBLEMS: [&str; 4] = ["losing records", "stalled", "falling behind", "rebalancing"];
/// JSON may need six bytes for each byte of a name, and the result must fit within the response size limit.
const PAGE_BYTES_MAX: usize = 10 << 20;
/// The size charged for a row in addition to its names: one sixth of the JSON size of its fields.
const ROW_BYTES: usize = 100;
/// Each word is searched for in every row. Filter words beyond this limit are ignored.
const FILTER_WORDS_MAX: usize = 16;

/// Requests the first `limit` groups of a coordinator that sort after `after`.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupPageRequest {
    /// Only the groups that read this topic, with lag computed for this topic only.
    pub topic: Option<String>,
    /// Words that must all occur in a group's ID, type, state, topics, trend or problems. Matching is case-insensitive.
    pub filter: String,
    pub sort: GroupSort,
    pub is_descending: bool,
    pub after: Option<GroupOverview>,
    pub limit: usize,
}

impl AdminRequest for GroupPageRequest {
    const NAME: &'static str = "group-page";
    type Answer = GroupPage;
}

/// The column that a list is sorted by. Equal values are sorted by ID.
#[derive(Clone, Copy, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GroupSort {
    #[default]
    Id,
    Type,
    State,
    Members,
    Lag,
    LagTime,
    Rebalances,
}

/// The rows of a page, and the totals of the whole list.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupPage {
    pub groups: Vec<GroupOverview>,
    /// More matching groups follow the last row.
    pub has_more: bool,
    pub counts: GroupCounts,
    /// The broker is still loading some of its groups, so they are missing from the page.
    pub is_loading: bool,
}

/// Totals of all pages. Only `matching` depends on the filter.
#[derive(Clone, Copy, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupCounts {
    pub all: usize,
    pub matching: usize,
    /// Groups that use a topic, and whose trend is unknown.
    pub without_trend: usize,
    /// In the order of [`GROUP_PROBLEMS`].
    pub troubled: [usize; 4],
}

impl GroupPageRequest {
    /// Compares two groups in the sort order of the list.
    pub fn compare(&self, a: &GroupOverview, b: &GroupOverview) -> Ordering {
        let ascending = match self.sort {
            GroupSort::Id => a.group.cmp(&b.group),
            GroupSort::Type => (&a.group_type, &a.protocol_type).cmp(&(&b.group_type, &b.protocol_type)),
            GroupSort::State => a.state.cmp(&b.state),
            GroupSort::Members => a.members.cmp(&b.members),
            GroupSort::Lag => a.lag.offsets.cmp(&b.lag.offsets),
            GroupSort::LagTime => a.lag.time_ms.cmp(&b.lag.time_ms),
            GroupSort::Rebalances => a.recent_rebalances.cmp(&b.recent_rebalances),
        };
        (if self.is_descending { ascending.reverse() } else { ascending }).then_with(|| a.group.cmp(&b.group))
    }
}

impl From<GroupPage> for CoordinatedGroups {
    fn from(GroupPage { groups, counts, is_loading, .. }: GroupPage) -> CoordinatedGroups {
        CoordinatedGroups { left_out: counts.all - groups.len(), groups, is_loading }
    }
}

impl GroupPage {
    /// Adds more groups of one coordinator to the totals, and keeps the rows that belong on the page.
    pub fn add(&mut self, request: &GroupPageRequest, groups: impl IntoIterator<Item = GroupOverview>) {
        let filter = request.filter.to_lowercase();
        let words: Vec<&str> = filter.split_whitespace().take(FILTER_WORDS_MAX).collect();
        let last = self.groups.last().filter(|_| self.has_more).cloned();
        for group in groups {
            let counts = GroupCounts::of(&group, &words);
            self.counts.add(counts);
            let follows = |other: &GroupOverview| request.compare(&group, other).is_gt();
            if counts.matching > 0 && request.after.as_ref().is_none_or(follows) && !last.as_ref().is_some_and(follows)
            {
                self.groups.push(group);
            }
        }
        self.groups.sort_unstable_by(|a, b| request.compare(a, b));
        let rows = self.rows_that_fit(request.limit.max(1));
        self.has_more |= rows < self.groups.len();
        self.groups.truncate(rows);
    }

    /// Merges the pages of several coordinators. The result ends at the earliest point where one of them was truncated.
    pub fn join(request: &GroupPageRequest, pages: Vec<GroupPage>) -> GroupPage {
        let cuts = pages.iter().filter(|page| page.has_more).filter_map(|page| page.groups.last());
        let last = cuts.min_by(|a, b| request.compare(a, b)).cloned();
        let mut joined = GroupPage { has_more: last.is_some(), ..GroupPage::default() };
        for page in pages {
            joined.counts.add(page.counts);
            joined.groups.extend(page.groups);
        }
        joined.groups.retain(|group| last.as_ref().is_none_or(|last| request.compare(group, last).is_le()));
        // While a group moves to another coordinator, two brokers may report it.
        joined.groups.sort_by(|a, b| a.group.cmp(&b.group));
        joined.groups.dedup_by(|a, b| a.group == b.group);
        joined.groups.sort_unstable_by(|a, b| request.compare(a, b));
        joined
    }

    fn rows_that_fit(&self, limit: usize) -> usize {
        let totals = self.groups.iter().take(limit).scan(0, |bytes, group| {
            let names = group.topics.iter().chain([&group.group, &group.protocol_type]);
            *bytes += ROW_BYTES + names.map(String::len).sum::<usize>();
            Some(*bytes)
        });
        totals.take_while(|bytes| *bytes <= PAGE_BYTES_MAX).count()
    }
}

impl GroupCounts {
    fn of(group: &GroupOverview, words: &[&str]) -> GroupCounts {
        let text = if words.is_empty() { String::new() } else { searchable_text(group) };
        GroupCounts {
            all: 1,
            matching: words.iter().all(|word| text.contains(word)).into(),
            without_trend: (group.lag.trend == LagTrend::Unknown && group.topic_count > 0).into(),
            troubled: problem_flags(group).map(usize::from),
        }
    }

    fn add(&mut self, more: GroupCounts) {
        self.all = self.all.saturating_add(more.all);
        self.matching = self.matching.saturating_add(more.matching);
        self.without_trend = self.without_trend.saturating_add(more.without_trend);
        self.troubled = std::array::from_fn(|at| self.troubled[at].saturating_add(more.troubled[at]));
    }
}

/// True for the states between two assignments, by Kafka's names.
pub fn is_rebalancing(state: &str) -> bool {
    matches!(state, "PreparingRebalance" | "CompletingRebalance" | "Assigning" | "Reconciling")
}

/// The type of a group. For a classic group whose members are not consumers, also their protocol: `classic (connect)`.
pub fn type_name(group: &GroupOverview) -> String {
    match (group.group_type.as_str(), group.protocol_type.as_str()) {
        ("classic", protocol) if !["", "consumer"].contains(&protocol) => format!("classic ({protocol})"),
        (name, _) => name.to_owned(),
    }
}

/// Which problems the group has, in the order of [`GROUP_PROBLEMS`].
fn problem_flags(group: &GroupOverview) -> [bool; 4] {
    let trend = group.lag.trend;
    [group.lag.lost > 0, trend == LagTrend::Stalled, trend == LagTrend::Growing, is_rebalancing(&group.state)]
}

fn searchable_text(group: &GroupOverview) -> String {
    let kind = type_name(group);
    let mut words = vec![group.group.as_str(), &kind, &group.state, group.lag.trend.name()];
    words.extend(group.topics.iter().map(String::as_str));
    words.extend(GROUP_PROBLEMS.into_iter().zip(problem_flags(group)).filter_map(|(word, has)| has.then_some(word)));
    words.join(" ").to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::groups::GroupLag;

    fn group(number: usize) -> GroupOverview {
        GroupOverview {
            // Some IDs are so long that the size limit ends a page before the row limit does.
            group: format!("G{number:04}{}", "x".repeat(if number.is_multiple_of(7) { 3 << 20 } else { 0 })),
            group_type: "classic".into(),
            protocol_type: String::new(),
            state: if number.is_multiple_of(2) { "Reconciling" } else { "Empty" }.into(),
            members: number * 31 % 11,
            topics: Vec::new(),
            topic_count: 0,
            lag: GroupLag::default(),
            recent_rebalances: 0,
            last_rebalance_ms: None,
        }
    }

    #[test]
    fn the_pages_of_three_coordinators_add_up_to_the_sorted_list() {
        let all: Vec<_> = (0..72).map(group).collect();
        for (filter, matching) in [("", 72), ("g00 REBALANCING", 36)] {
            let filter = filter.into();
            let sort = GroupSort::Members;
            let mut request = GroupPageRequest { filter, sort, is_descending: true, limit: 20, ..Default::default() };
            let mut listed = Vec::new();
            loop {
                let page_of = |coordinated: &[GroupOverview]| {
                    let mut page = GroupPage::default();
                    coordinated.chunks(5).for_each(|shard| page.add(&request, shard.to_vec()));
                    page
                };
                let page = GroupPage::join(&request, all.chunks(30).map(page_of).collect());
                assert_eq!(
                    (page.counts.all, page.counts.matching, page.counts.troubled),
                    (72, matching, [0, 0, 0, 36])
                );
                listed.extend(page.groups.iter().map(|it| (std::cmp::Reverse(it.members), it.group[..5].to_owned())));
                request.after = page.groups.last().cloned();
                if !page.has_more {
                    break;
                }
            }
            assert!(listed.len() == matching && listed.is_sorted_by(|a, b| a < b), "{listed:?}");
        }
    }
}
