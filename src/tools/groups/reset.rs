//! Resets a group's offsets in two steps: a plan shows what would change, and is then applied unmodified.
//!
//! Invariants: `start ≤ to ≤ end` when the plan is made, unless the target is the group's current position. A plan is
//! applied only to a group that has no members and whose offsets have not changed since it was made.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde::Serialize;

use super::choice::{TopicSelector, find_topic_by_name};
use super::failure::GroupChangeError;
use super::idle::IdleGroup;
use crate::error::ToolError;
use crate::records::LogPosition;
use ottla_base::ids::{Offset, PartitionIndex, WallMillis};
use ottla_base::phrases::counted;
use ottla_client::{IsolationLevel, KafkaClient, ListedGroupType, PartitionName};

/// The special ListOffsets timestamps for the log start offset and for the high watermark.
const LOG_START: WallMillis = -2;
pub(super) const LOG_END: WallMillis = -1;

type OffsetsByName = BTreeMap<PartitionName, Offset>;

/// The position to reset a group to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ResetTarget {
    Earliest,
    Latest,
    /// The current committed offset, or the end of a partition that has none.
    Current,
    Offset(Offset),
    /// The first record at or after this time, or the end of a partition that has none.
    Time(WallMillis),
    /// This many offsets forward, or backward if negative.
    Shift(i64),
    /// The committed offsets of another group, in the partitions where that group has them.
    Group(String),
    /// A separate offset for each of these partitions.
    Each(OffsetsByName),
}

/// What a reset would change.
#[derive(Debug, Serialize)]
pub struct ResetPlan {
    pub group: String,
    /// `None` if the reset creates the group.
    #[serde(rename = "type")]
    pub family: Option<ListedGroupType>,
    /// Sorted by topic and partition.
    pub partitions: Vec<PlannedReset>,
}

/// The change of one offset.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct GroupOffsetChange {
    pub topic: String,
    pub partition: PartitionIndex,
    pub from: Option<Offset>,
    pub to: Offset,
}

/// The change of one offset, with the partition's offset range at planning time.
#[derive(Debug, Serialize)]
pub struct PlannedReset {
    #[serde(flatten)]
    pub change: GroupOffsetChange,
    pub start: Offset,
    pub end: Offset,
    /// True if the requested offset or time is outside the partition, so `to` is its nearest end.
    pub is_clamped: bool,
}

/// Plans a reset of the `chosen` partitions. If none are chosen, uses all partitions in which the group or its target
/// has offsets.
pub async fn plan_reset(
    client: &KafkaClient,
    group: &str,
    chosen: &[TopicSelector],
    target: &ResetTarget,
) -> Result<ResetPlan, GroupChangeError> {
    let idle = IdleGroup::find(client, group).await?;
    let given = match target {
        ResetTarget::Group(other) => Some(other_group_offsets(client, other).await?),
        ResetTarget::Each(offsets) => Some(offsets.clone()),
        _ => None,
    };
    let mut names = partitions_with_leader(client, chosen, given.as_ref().unwrap_or(&idle.offsets)).await?;
    names.retain(|name| given.as_ref().is_none_or(|given| given.contains_key(name)));
    if names.is_empty() {
        return Err(match target {
            ResetTarget::Group(other) => GroupChangeError::NothingToFollow(other.clone()),
            _ => GroupChangeError::NoOffsets,
        });
    }
    let found = match target {
        ResetTarget::Time(at_ms) => listed(client, &names, (*at_ms).max(0)).await?,
        _ => given.unwrap_or_default(),
    };
    // Fetching the end last ensures that neither the start nor the offset for a timestamp is beyond it.
    let starts = listed(client, &names, LOG_START).await?;
    let ends = listed(client, &names, LOG_END).await?;
    let planned = names.iter().map(|name| {
        let from = idle.offsets.get(name).copied();
        let found = found.get(name).copied();
        planned(name, target, from, found, starts[name]..ends[name])
    });
    Ok(ResetPlan { group: group.to_owned(), family: idle.family, partitions: planned.collect::<Result<_, _>>()? })
}

/// Applies exactly these offset changes.
pub async fn apply_reset(
    client: &KafkaClient,
    group: &str,
    changes: &[GroupOffsetChange],
) -> Result<(), GroupChangeError> {
    let idle = IdleGroup::find(client, group).await?;
    if let Some(moved) = changes.iter().find(|change| idle.offsets.get(&change.name()).copied() != change.from) {
        return Err(GroupChangeError::Moved(moved.name()));
    }
    let offsets = changes.iter().map(|change| (change.name(), change.to)).collect();
    GroupChangeError::check(match idle.family {
        Some(ListedGroupType::Share) => client.alter_share_offsets(group, &offsets).await?,
        _ => client.alter_offsets(group, &offsets).await?,
    })
}

impl ResetTarget {
    /// Parses `earliest`, `latest`, an offset, a time, or a duration before `now_ms`, as `ottla consume` does.
    pub fn position(text: &str, now_ms: WallMillis) -> Result<ResetTarget, ToolError> {
        Ok(match LogPosition::parse(text, now_ms)? {
            LogPosition::Start => ResetTarget::Earliest,
            LogPosition::End => ResetTarget::Latest,
            LogPosition::Offset(offset) => ResetTarget::Offset(offset),
            LogPosition::Time(at_ms) => ResetTarget::Time(at_ms),
        })
    }
}

impl ResetPlan {
    /// The changes to pass to [`apply_reset`].
    pub fn changes(&self) -> Vec<GroupOffsetChange> {
        self.partitions.iter().map(|planned| planned.change.clone()).collect()
    }

    /// Describes the effect of the reset on the group, as a sentence without a final period.
    pub fn effect(&self) -> String {
        let sum =
            |sign: i64| self.partitions.iter().filter_map(move |it| Some(i128::from((sign * it.shift()?).max(0))));
        let offsets = |sign| counted(sum(sign).sum::<i128>(), "offset");
        let begun = self.partitions.iter().filter(|planned| planned.change.from.is_none()).count();
        let effects = [
            sum(-1).any(|again| again > 0).then(|| format!("reprocess {}", offsets(-1))),
            sum(1).any(|skipped| skipped > 0).then(|| format!("skip {}", offsets(1))),
            (begun > 0).then(|| format!("get an initial offset in {}", counted(begun, "partition"))),
        ];
        match effects.into_iter().flatten().collect::<Vec<_>>().join(" and ") {
            effects if effects.is_empty() => "The group will not skip or reprocess any records".into(),
            effects => format!("The group will {effects}"),
        }
    }
}

impl GroupOffsetChange {
    pub fn name(&self) -> PartitionName {
        PartitionName::new(&self.topic, self.partition)
    }
}

impl PlannedReset {
    /// The number of offsets skipped, or negative for offsets that are read again. Counts only offsets within the
    /// partition's range.
    pub fn shift(&self) -> Option<i64> {
        let within = |offset: Offset| offset.min(self.end).max(self.start);
        Some(within(self.change.to) - within(self.change.from?))
    }

    /// Why the new offset differs from the requested one; empty if it does not.
    pub fn note(&self) -> &'static str {
        match self.is_clamped {
            true if self.change.to == self.end => "limited to the log end offset",
            true => "raised to the log start offset",
            false => "",
        }
    }

    /// The lag after the reset.
    pub fn lag(&self) -> i64 {
        (self.end - self.change.to).max(0)
    }
}

/// Plans the reset of one partition. `found` is the offset for a timestamp, or the offset that the target specifies for
/// this partition.
fn planned(
    name: &PartitionName,
    target: &ResetTarget,
    from: Option<Offset>,
    found: Option<Offset>,
    Range { start, end }: Range<Offset>,
) -> Result<PlannedReset, GroupChangeError> {
    let wanted = match target {
        ResetTarget::Earliest => start,
        ResetTarget::Latest => end,
        ResetTarget::Current => from.unwrap_or(end),
        ResetTarget::Offset(offset) => *offset,
        ResetTarget::Shift(by) => {
            from.ok_or_else(|| GroupChangeError::NothingToShift(name.clone()))?.saturating_add(*by)
        }
        ResetTarget::Time(_) => found.filter(|offset| *offset >= 0).unwrap_or(Offset::MAX),
        ResetTarget::Group(_) | ResetTarget::Each(_) => found.unwrap_or(end),
    };
    let to = if *target == ResetTarget::Current { wanted } else { wanted.min(end).max(start) };
    let change = GroupOffsetChange { topic: name.topic.clone(), partition: name.partition, from, to };
    Ok(PlannedReset { change, start, end, is_clamped: to != wanted })
}

async fn other_group_offsets(client: &KafkaClient, group: &str) -> Result<OffsetsByName, GroupChangeError> {
    let Some(found) = client.describe_any_group(group).await? else { return Ok(BTreeMap::new()) };
    Ok(client.offsets_of_group(&found.listing).await?.into_iter().map(|(name, kept)| (name, kept.offset)).collect())
}

/// The `chosen` partitions, or else those of `all`. Fails unless each exists and has a leader.
async fn partitions_with_leader(
    client: &KafkaClient,
    chosen: &[TopicSelector],
    all: &OffsetsByName,
) -> Result<BTreeSet<PartitionName>, GroupChangeError> {
    let mut names: BTreeSet<_> = all.keys().filter(|_| chosen.is_empty()).cloned().collect();
    let topics = chosen.iter().map(|choice| &*choice.topic).chain(names.iter().map(|name| &*name.topic));
    let topics = Vec::from_iter(topics.collect::<BTreeSet<_>>());
    let topics = client.describe_topics(Some(&topics), false).await?;
    for choice in chosen {
        let known = find_topic_by_name(&topics, &choice.topic).and_then(|_| choice.among(&topics));
        names.extend(known.ok_or_else(|| GroupChangeError::NoSuchTopic(choice.topic.clone()))?);
    }
    let leader =
        |name: &PartitionName| Some(find_topic_by_name(&topics, &name.topic)?.partition(name.partition)?.leader);
    let led_by = |wanted| Vec::from_iter(names.iter().filter(|name| leader(name) == wanted).cloned());
    match (led_by(None), led_by(Some(None))) {
        (unknown, _) if !unknown.is_empty() => Err(GroupChangeError::NoSuchPartitions(unknown)),
        (_, leaderless) if !leaderless.is_empty() => Err(GroupChangeError::NoLeader(leaderless)),
        _ => Ok(names),
    }
}

async fn listed(
    client: &KafkaClient,
    names: &BTreeSet<PartitionName>,
    at_ms: WallMillis,
) -> Result<OffsetsByName, GroupChangeError> {
    let times = names.iter().map(|name| (name.clone(), at_ms)).collect();
    client
        .offsets_at(&times, IsolationLevel::Everything)
        .await
        .into_iter()
        .map(|(name, found)| Ok((name, found?)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// In a partition from 10 to 20.
    fn plan(target: ResetTarget, from: Option<Offset>, found: Option<Offset>) -> Option<PlannedReset> {
        planned(&PartitionName::new("t", 0), &target, from, found, 10..20).ok()
    }

    #[test]
    fn an_offset_stays_within_the_partition() {
        use ResetTarget::{Current, Earliest, Group, Latest, Shift, Time};
        let cases = [
            (Earliest, Some(15), None, Some((10, false))),
            (Latest, None, None, Some((20, false))),
            (Current, Some(3), None, Some((3, false))),
            (Current, None, None, Some((20, false))),
            (ResetTarget::Offset(12), None, None, Some((12, false))),
            (ResetTarget::Offset(-1), None, None, Some((10, true))),
            (Shift(-2), Some(15), None, Some((13, false))),
            (Shift(i64::MAX), Some(15), None, Some((20, true))),
            (Shift(i64::MIN), Some(15), None, Some((10, true))),
            (Shift(1), None, None, None),
            (Time(5), Some(15), Some(11), Some((11, false))),
            (Time(5), Some(15), Some(-1), Some((20, true))),
            (Group("other".into()), None, Some(4), Some((10, true))),
        ];
        for (target, from, found, expected) in cases {
            let planned = plan(target.clone(), from, found).map(|planned| (planned.change.to, planned.is_clamped));
            assert_eq!(planned, expected, "{target:?} from {from:?}");
        }
    }

    #[test]
    fn the_effect_counts_only_offsets_that_exist() {
        let effect = |froms: &[Option<Offset>]| {
            let partitions = froms.iter().filter_map(|from| plan(ResetTarget::Offset(15), *from, None)).collect();
            ResetPlan { group: "g".into(), family: None, partitions }.effect()
        };
        assert_eq!(effect(&[Some(15)]), "The group will not skip or reprocess any records");
        assert_eq!(effect(&[Some(16), Some(0)]), "The group will reprocess 1 offset and skip 5 offsets");
        assert_eq!(effect(&[None]), "The group will get an initial offset in 1 partition");
    }
}
