//! The lag and the rebalances of the groups that this broker coordinates.
//!
//! Invariants: all work is done for a question; nothing runs in the background. The leaders of the partitions are
//! asked once for each batch of groups. One that does not answer in time leaves the lag in its partitions unknown.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;

use super::lag::PacedLag;
use super::rebalances::explained;
use super::unread::UnreadLookups;
use crate::handles::BrokerHandles;
use crate::share::ShareOffsets;
use ottla_admin::group_pages::{GroupPage, GroupPageInquiry};
use ottla_admin::groups::{
    CoordinatedGroups, FindUnread, GroupFacts, GroupOverview, GroupPartitionLag, RECENT_REBALANCES_MS, UnreadRecords,
};
use ottla_base::env::Env;
use ottla_base::error::ErrorCode;
use ottla_base::ids::internal_topics::CONSUMER_OFFSETS;
use ottla_base::ids::{BrokerId, PartitionIndex, TopicIdPartition, TopicName, WallMillis};
use ottla_client::{Destination, KafkaClient, RetryPolicy};
use ottla_coordinator::GroupCoordinator;
use ottla_coordinator::group::{GroupId, GroupStanding, OffsetPace, PacedOffset, ReadGroupStandings};
use ottla_metadata::Metadata;

/// For each of the three steps of a question: the shards, the share coordinators, the leaders.
const STEP_TIMEOUT: Duration = Duration::from_millis(900);
/// A scrape waits less for the share coordinators and the leaders.
const SCRAPE_TIMEOUT: Duration = Duration::from_millis(250);
/// Of one question to a leader. With the longest names of topics it still fits the limit of questions.
const POSITIONS_MAX: usize = 10_000;
const TOPICS_NAMED_MAX: usize = 20;
const PARTITIONS_SHOWN_MAX: usize = 20_000;
/// The groups and offsets that are measured at a time, in whole shards. Each takes about 500 bytes meanwhile.
const BATCH_ENTRIES: usize = 25_000;
const SHARE_PACES_MAX: usize = 100_000;

/// True for the names of groups or topics that an answer may show.
pub type NameFilter<'a> = &'a (dyn Fn(&str) -> bool + Send + Sync);

/// Answers the questions about groups.
pub struct GroupLags {
    env: Env,
    node: BrokerId,
    metadata: Metadata,
    groups: GroupCoordinator,
    share_offsets: Arc<ShareOffsets>,
    client: KafkaClient,
    pub unread: UnreadLookups,
    /// The start offsets of share groups as questions saw them, by a hash of the group's id.
    share_paces: Mutex<BTreeMap<(u64, TopicIdPartition), OffsetPace>>,
}

/// A group with what is known of each partition that it has an offset of.
struct MeasuredGroup {
    standing: GroupStanding,
    partitions: Vec<MeasuredPartition>,
}

struct MeasuredPartition {
    at: PacedOffset,
    /// Of a share group, the records that it is not done with.
    undone: Option<i64>,
    unread: Option<UnreadRecords>,
}

/// How long one request waits for other brokers. One that was late is not asked about the remaining groups.
struct LagWaits {
    timeout: Duration,
    late_leaders: BTreeSet<BrokerId>,
    are_shares_late: bool,
}

impl LagWaits {
    fn new(timeout: Duration) -> LagWaits {
        LagWaits { timeout, late_leaders: BTreeSet::new(), are_shares_late: false }
    }
}

impl GroupLags {
    pub fn new(handles: &BrokerHandles, share_offsets: &Arc<ShareOffsets>) -> GroupLags {
        GroupLags {
            env: handles.env.clone(),
            node: handles.node,
            metadata: handles.metadata.clone(),
            groups: handles.groups.clone(),
            share_offsets: Arc::clone(share_offsets),
            client: handles.client("ottla-lag").with_retries(RetryPolicy::NEVER),
            unread: UnreadLookups::new(&handles.env, &handles.partitions),
            share_paces: Mutex::default(),
        }
    }

    /// A page of the groups that `groups` lets pass, as if there were only the `topics`. If the inquiry names a topic,
    /// the groups that do not read it cost next to nothing.
    pub async fn page(&self, inquiry: &GroupPageInquiry, groups: NameFilter<'_>, topics: NameFilter<'_>) -> GroupPage {
        let only = inquiry.topic.as_deref();
        let asked = only.map_or(ReadGroupStandings::All, |topic| ReadGroupStandings::Reading(topic.into()));
        let (mut shards, is_loading) = self.ready_shards().await;
        let (mut page, mut waits) = (GroupPage { is_loading, ..GroupPage::default() }, LagWaits::new(STEP_TIMEOUT));
        while !shards.is_empty() {
            let (mut standings, is_incomplete) = self.next_standings(&mut shards, &asked).await;
            standings.retain(|standing| groups(&standing.listed.group));
            let (measured, now) = (self.measure(standings, topics, &mut waits).await, self.env.wall_ms());
            let overviews = measured.into_iter().map(|group| group.overview(now));
            page.add(inquiry, overviews.filter(|overview| only.is_none() || overview.topic_count > 0));
            page.is_loading |= is_incomplete;
        }
        page
    }

    /// As many groups as fit one response, in the same way. With `only`, they are those that read this topic.
    pub async fn overviews(
        &self,
        groups: NameFilter<'_>,
        topics: NameFilter<'_>,
        only: Option<&str>,
    ) -> CoordinatedGroups {
        let inquiry = GroupPageInquiry { topic: only.map(str::to_owned), limit: usize::MAX, ..Default::default() };
        self.page(&inquiry, groups, topics).await.into()
    }

    /// One group, as if there were only the `topics`; `None` if there is no such group.
    pub async fn inspect(&self, group: &str, topics: NameFilter<'_>) -> Result<Option<GroupFacts>, ErrorCode> {
        let standings = self.groups.send(group, ReadGroupStandings::Of(group.into())).await?;
        let measured = self.measure(standings, topics, &mut LagWaits::new(STEP_TIMEOUT)).await.pop();
        let Some(measured) = measured else { return Ok(None) };
        let now = self.env.wall_ms();
        let shown = |partition: &MeasuredPartition| GroupPartitionLag {
            topic: partition.at.topic.to_string(),
            partition: partition.at.id.partition,
            committed: partition.at.offset,
            end: partition.unread.map(|unread| unread.end),
            lag: partition.lag(now).lag,
        };
        Ok(Some(GroupFacts {
            overview: measured.overview(now),
            partitions: measured.partitions.iter().take(PARTITIONS_SHOWN_MAX).map(shown).collect(),
            partitions_left_out: measured.partitions.len().saturating_sub(PARTITIONS_SHOWN_MAX),
            rebalances: measured.standing.rebalances.iter().rev().map(explained).collect(),
            counted_since_ms: measured.standing.counted_since_ms,
        }))
    }

    /// The age of the oldest unread record of each group in each topic, in milliseconds, where it is known.
    pub async fn lag_times(&self) -> Vec<(GroupId, TopicName, i64)> {
        let (mut shards, mut waits, mut times) = (self.ready_shards().await.0, LagWaits::new(SCRAPE_TIMEOUT), vec![]);
        while !shards.is_empty() {
            let standings = self.next_standings(&mut shards, &ReadGroupStandings::All).await.0;
            let (measured, now) = (self.measure(standings, &|_| true, &mut waits).await, self.env.wall_ms());
            for group in &measured {
                for of_topic in group.partitions.chunk_by(|one, next| one.at.topic == next.at.topic) {
                    let oldest = of_topic.iter().try_fold(0, |oldest, it| Some(it.lag(now).lag.time_ms?.max(oldest)));
                    let (group, topic) = (&group.standing.listed.group, &of_topic[0].at.topic);
                    times.extend(oldest.map(|time_ms| (group.clone(), topic.clone(), time_ms)));
                }
            }
        }
        times
    }

    /// The shards of this broker that respond in time, and whether any does not.
    async fn ready_shards(&self) -> (Vec<PartitionIndex>, bool) {
        let count = self.metadata.image().topics.by_name(CONSUMER_OFFSETS).map_or(0, |topic| topic.partitions.len());
        let probe = ReadGroupStandings::Of("".into());
        let responses = join_all((0..).take(count).map(|shard| self.standings(shard, &probe))).await;
        let is_loading = responses.iter().any(|it| it.as_ref().is_err_and(|code| *code != ErrorCode::NotCoordinator));
        ((0..).zip(responses).filter_map(|(shard, response)| response.ok().map(|_| shard)).collect(), is_loading)
    }

    /// Takes shards until their groups fill a batch. Returns the groups, and whether those of a shard are missing.
    async fn next_standings(
        &self,
        shards: &mut Vec<PartitionIndex>,
        asked: &ReadGroupStandings,
    ) -> (Vec<GroupStanding>, bool) {
        let (mut standings, mut entries, mut is_incomplete) = (Vec::new(), 0, false);
        while entries < BATCH_ENTRIES
            && let Some(shard) = shards.pop()
        {
            let found = self.standings(shard, asked).await;
            is_incomplete |= found.is_err();
            entries += found.iter().flatten().map(|it| 1 + it.offsets.len() + it.shared.len()).sum::<usize>();
            standings.extend(found.unwrap_or_default());
        }
        (standings, is_incomplete)
    }

    async fn standings(
        &self,
        shard: PartitionIndex,
        asked: &ReadGroupStandings,
    ) -> Result<Vec<GroupStanding>, ErrorCode> {
        let response = self.env.timeout(STEP_TIMEOUT, self.groups.send_to_partition(shard, asked.clone())).await;
        response.unwrap_or(Err(ErrorCode::CoordinatorLoadInProgress))
    }

    async fn measure(
        &self,
        all: Vec<GroupStanding>,
        topics: NameFilter<'_>,
        waits: &mut LagWaits,
    ) -> Vec<MeasuredGroup> {
        let visible = |mut standing: GroupStanding| {
            standing.subscribed.retain(|topic| topics(topic));
            standing.shared.retain(|shared| topics(&shared.topic));
            let offsets = std::mem::take(&mut standing.offsets);
            let shown = offsets.chunk_by(|one, next| one.id.topic == next.id.topic).filter(|it| topics(&it[0].topic));
            let mut partitions = Vec::with_capacity(offsets.len());
            partitions.extend(shown.flatten().cloned().map(|at| MeasuredPartition { at, undone: None, unread: None }));
            MeasuredGroup { standing, partitions }
        };
        let mut groups: Vec<MeasuredGroup> = all.into_iter().map(visible).collect();
        let now = self.env.wall_ms();
        self.share_paces.lock().retain(|_, pace| (0..OffsetPace::WINDOW_MS).contains(&(now - pace.sampled_ms())));
        let shares = groups.iter_mut().filter(|group| !group.standing.shared.is_empty());
        if !waits.are_shares_late {
            let shares: Vec<_> = shares.map(|group| self.add_share_offsets(group)).collect();
            waits.are_shares_late = self.env.timeout(waits.timeout, join_all(shares)).await.is_none();
        }

        let image = self.metadata.image();
        let mut by_leader: BTreeMap<BrokerId, Vec<&mut MeasuredPartition>> = BTreeMap::new();
        for partition in groups.iter_mut().flat_map(|group| &mut group.partitions) {
            let id = partition.at.id;
            let registration = image.topics.by_id(id.topic).and_then(|topic| topic.partition(id.partition));
            if let Some(leader) = registration.and_then(|registration| registration.leader) {
                by_leader.entry(leader).or_default().push(partition);
            }
        }
        by_leader.retain(|leader, _| !waits.late_leaders.contains(leader));
        let leaders: Vec<BrokerId> = by_leader.keys().copied().collect();
        let mut asked = Vec::new();
        for (leader, led) in by_leader {
            asked.push(self.env.timeout(waits.timeout, self.ask_leader(leader, led)));
        }
        let outcomes = leaders.into_iter().zip(join_all(asked).await);
        waits.late_leaders.extend(outcomes.filter(|(_, outcome)| outcome.is_none()).map(|(leader, _)| leader));
        groups
    }

    /// A share group's offsets are kept by the share coordinators.
    async fn add_share_offsets(&self, group: &mut MeasuredGroup) {
        let GroupStanding { listed, shared, .. } = &group.standing;
        let ids: Vec<TopicIdPartition> = shared.iter().map(|shared| shared.id).collect();
        let progress = self.share_offsets.progress(&listed.group, &ids).await;
        let (mut hasher, mut paces, now) = (DefaultHasher::new(), self.share_paces.lock(), self.env.wall_ms());
        listed.group.hash(&mut hasher);
        for (shared, progress) in shared.iter().zip(progress).filter(|(_, progress)| progress.start >= 0) {
            let key = (hasher.finish(), shared.id);
            let mut pace = paces.get(&key).copied().unwrap_or(OffsetPace::new(now, progress.start));
            pace.note(now, progress.start);
            if paces.len() < SHARE_PACES_MAX {
                paces.insert(key, pace);
            }
            let (topic, offset) = (shared.topic.clone(), progress.start);
            let at = PacedOffset { topic, id: shared.id, offset, pace: Some(pace) };
            let undone = Some(progress.lag).filter(|lag| *lag >= 0);
            group.partitions.push(MeasuredPartition { at, undone, unread: None });
        }
        group.partitions.sort_by(|one, other| one.at.topic.cmp(&other.at.topic));
    }

    async fn ask_leader(&self, leader: BrokerId, mut partitions: Vec<&mut MeasuredPartition>) {
        let asked_max = if leader == self.node { usize::MAX } else { POSITIONS_MAX };
        for asked in partitions.chunks_mut(asked_max) {
            let answer = if leader == self.node {
                let positions: Vec<_> = asked.iter().map(|it| (it.at.id, it.at.offset)).collect();
                Ok(self.unread.find(&positions).await)
            } else {
                let positions = asked.iter().map(|it| (it.at.topic.to_string(), it.at.id.partition, it.at.offset));
                let question = FindUnread { positions: positions.collect() };
                self.client.ask(Destination::Node(leader), &question).await
            };
            match answer {
                Ok(answer) => asked.iter_mut().zip(answer).for_each(|(partition, unread)| partition.unread = unread),
                Err(why) => return tracing::debug!(%why, "cannot get consumer lag details from a partition leader"),
            }
        }
    }
}

impl MeasuredGroup {
    fn overview(&self, now: WallMillis) -> GroupOverview {
        let GroupStanding { listed, members, subscribed, shared, rebalanced_ms, .. } = &self.standing;
        let with_offsets = self.partitions.iter().map(|partition| &partition.at.topic);
        let topics: BTreeSet<&TopicName> =
            subscribed.iter().chain(with_offsets).chain(shared.iter().map(|shared| &shared.topic)).collect();
        let lags: Vec<PacedLag> = self.partitions.iter().map(|partition| partition.lag(now)).collect();
        GroupOverview {
            group: listed.group.to_string(),
            group_type: listed.group_type.name().into(),
            protocol_type: listed.protocol_type.to_string(),
            state: listed.state.name().into(),
            members: *members,
            topics: topics.iter().take(TOPICS_NAMED_MAX).map(ToString::to_string).collect(),
            topic_count: topics.len(),
            lag: PacedLag::sum(&lags),
            recent_rebalances: rebalanced_ms.iter().filter(|at_ms| now - **at_ms < RECENT_REBALANCES_MS).count(),
            last_rebalance_ms: rebalanced_ms.last().copied(),
        }
    }
}

impl MeasuredPartition {
    fn lag(&self, now: WallMillis) -> PacedLag {
        let read = self.at.pace.and_then(|pace| pace.per_second(now));
        self.unread.map_or_else(PacedLag::default, |unread| PacedLag::new(self.at.offset, read, self.undone, &unread))
    }
}
