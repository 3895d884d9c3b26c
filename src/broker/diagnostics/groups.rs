//! The lag and the rebalances of the groups that this broker coordinates.
//!
//! Invariants: only [`run_lag_sampler`] runs in the background; all other work is done for a request. The leaders of
//! the partitions are queried once for each batch of groups. One that does not respond in time leaves the lag in its
//! partitions unknown.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;

use super::lag::LagWithRates;
use super::lag_history::{LagHistory, TopicLags};
use super::rebalances::explained;
use super::unread::UnreadLookups;
use crate::handles::BrokerHandles;
use crate::share::ShareOffsets;
use ottla_admin::group_pages::{GroupPage, GroupPageRequest};
use ottla_admin::groups::{
    CoordinatedGroups, FindUnread, GroupDetails, GroupLag, GroupOverview, GroupPartitionLag, LAG_HISTORY_STEP_MS,
    LagTrend, RECENT_REBALANCES_MS, UnreadRecords,
};
use ottla_base::env::Env;
use ottla_base::error::ErrorCode;
use ottla_base::ids::internal_topics::CONSUMER_OFFSETS;
use ottla_base::ids::{BrokerId, DELAY_GROUP_PREFIX, Offset, PartitionIndex, TopicIdPartition, TopicName, WallMillis};
use ottla_client::{Destination, KafkaClient, RetryPolicy};
use ottla_coordinator::GroupCoordinator;
use ottla_coordinator::group::{GroupId, GroupStatusSnapshot, OffsetRate, OffsetWithRate, ReadGroupStandings};
use ottla_metadata::{ClusterImage, Metadata};

/// The timeout for each of the three steps of a query: the shards, the share coordinators and the leaders.
const STEP_TIMEOUT: Duration = Duration::from_millis(900);
/// The shorter timeout that a metrics scrape uses for the share coordinators and the leaders.
const SCRAPE_TIMEOUT: Duration = Duration::from_millis(250);
/// The maximum number of positions in one request to a leader. Even with the longest topic names, it fits the size
/// limit of admin requests.
const POSITIONS_MAX: usize = 10_000;
const TOPICS_LISTED_MAX: usize = 20;
const PARTITIONS_SHOWN_MAX: usize = 20_000;
/// The number of groups and offsets that are measured at a time, in whole shards. Each takes about 500 bytes during the
/// measurement.
const BATCH_ENTRIES: usize = 25_000;
const SHARE_RATES_MAX: usize = 100_000;
/// Long enough for a scrape every minute. After a longer gap, the rate would be overestimated too much.
const SHARE_RATE_RETENTION_MS: i64 = 90_000;

/// Returns true for the group or topic names that a response may include.
pub type NameFilter<'a> = &'a (dyn Fn(&str) -> bool + Send + Sync);

/// Serves admin requests about groups.
pub struct GroupLags {
    env: Env,
    node: BrokerId,
    metadata: Metadata,
    groups: GroupCoordinator,
    share_offsets: Arc<ShareOffsets>,
    client: KafkaClient,
    pub unread: UnreadLookups,
    /// Samples of the finished record counts of share groups, taken during requests and keyed by a hash of the group
    /// ID.
    share_rates: Mutex<BTreeMap<(u64, TopicIdPartition), OffsetRate>>,
    history: Mutex<LagHistory>,
    is_sampling_history: AtomicBool,
}

/// The lag of a group in one topic, for metrics.
pub struct GroupTopicLag {
    pub group: GroupId,
    pub topic: TopicName,
    pub members: usize,
    /// The age of the oldest unread record, if it is known.
    pub time_ms: Option<i64>,
    /// The partitions whose trend is [`LagTrend::Stalled`].
    pub stalled: Vec<PartitionIndex>,
}

/// A group with the measurements for each partition in which it has an offset.
struct MeasuredGroup {
    standing: GroupStatusSnapshot,
    partitions: Vec<MeasuredPartition>,
    /// The topics with a partition that may have records, but has no committed offset.
    uncommitted: BTreeSet<TopicName>,
}

struct MeasuredPartition {
    at: OffsetWithRate,
    /// For a share group, the number of records that it has not finished.
    unfinished: Option<i64>,
    unread: Option<UnreadRecords>,
}

/// How long one request waits for other brokers. A broker that timed out is not queried for the remaining groups.
struct LagQueryTimeouts {
    timeout: Duration,
    timed_out_leaders: BTreeSet<BrokerId>,
    shares_timed_out: bool,
}

impl LagQueryTimeouts {
    fn new(timeout: Duration) -> LagQueryTimeouts {
        LagQueryTimeouts { timeout, timed_out_leaders: BTreeSet::new(), shares_timed_out: false }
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
            share_rates: Mutex::default(),
            history: Mutex::default(),
            is_sampling_history: AtomicBool::new(false),
        }
    }

    /// A page of the groups that the filter `groups` accepts, considering only the `topics`. If the request names a
    /// topic, the groups that do not read it cost almost nothing.
    pub async fn page(&self, request: &GroupPageRequest, groups: NameFilter<'_>, topics: NameFilter<'_>) -> GroupPage {
        let only = request.topic.as_deref();
        let requested = only.map_or(ReadGroupStandings::All, |topic| ReadGroupStandings::Reading(topic.into()));
        let (mut shards, is_loading) = self.ready_shards().await;
        let mut page = GroupPage { is_loading, ..GroupPage::default() };
        let mut waits = LagQueryTimeouts::new(STEP_TIMEOUT);
        while !shards.is_empty() {
            let (mut group_statuses, is_incomplete) = self.next_group_statuses(&mut shards, &requested).await;
            group_statuses.retain(|standing| groups(&standing.listed.group));
            let measured = self.measure(group_statuses, topics, &mut waits).await;
            let now = self.env.wall_ms();
            let overviews = measured.into_iter().map(|group| group.overview(now));
            page.add(request, overviews.filter(|overview| only.is_none() || overview.topic_count > 0));
            page.is_loading |= is_incomplete;
        }
        page
    }

    /// As many groups as fit into one response, filtered in the same way. With `only`, returns just the groups that
    /// read this topic.
    pub async fn overviews(
        &self,
        groups: NameFilter<'_>,
        topics: NameFilter<'_>,
        only: Option<&str>,
    ) -> CoordinatedGroups {
        let request = GroupPageRequest { topic: only.map(str::to_owned), limit: usize::MAX, ..Default::default() };
        self.page(&request, groups, topics).await.into()
    }

    /// The diagnostics of one group, considering only the `topics`; `None` if there is no such group.
    pub async fn inspect(&self, group: &str, topics: NameFilter<'_>) -> Result<Option<GroupDetails>, ErrorCode> {
        let group_statuses = self.groups.send(group, ReadGroupStandings::Of(group.into())).await?;
        let measured = self.measure(group_statuses, topics, &mut LagQueryTimeouts::new(STEP_TIMEOUT)).await.pop();
        let Some(measured) = measured else { return Ok(None) };
        let now = self.env.wall_ms();
        let shown = |partition: &MeasuredPartition| GroupPartitionLag {
            topic: partition.at.topic.to_string(),
            partition: partition.at.id.partition,
            committed: partition.at.offset,
            end: partition.unread.map(|unread| unread.end),
            lag: partition.lag(now).lag,
        };
        Ok(Some(GroupDetails {
            overview: measured.overview(now),
            partitions: measured.partitions.iter().take(PARTITIONS_SHOWN_MAX).map(shown).collect(),
            partitions_left_out: measured.partitions.len().saturating_sub(PARTITIONS_SHOWN_MAX),
            rebalances: measured.standing.rebalances.iter().rev().map(explained).collect(),
            counted_since_ms: measured.standing.counted_since_ms,
        }))
    }

    /// The age of the oldest unread record of each group in each topic, in milliseconds, where it is known.
    pub async fn lag_times(&self) -> Vec<(GroupId, TopicName, i64)> {
        let lags = topic_lags(self).await.into_iter();
        lags.filter_map(|lag| Some((lag.group, lag.topic, lag.time_ms?))).collect()
    }

    /// Samples the requested groups, and as many others as one batch holds.
    async fn sample_history(&self) {
        let mut shards = self.ready_shards().await.0;
        let now = self.env.wall_ms();
        let requested = self.history.lock().requested(now);
        let mut group_statuses = self.next_group_statuses(&mut shards, &ReadGroupStandings::All).await.0;
        group_statuses.retain(|it| it.members > 0 || self.history.lock().follows(&it.listed.group, now));
        for group in requested {
            if !shards.is_empty() && group_statuses.iter().all(|standing| standing.listed.group != group) {
                let found = self.groups.send(&group, ReadGroupStandings::Of(group.clone()));
                group_statuses
                    .extend(self.env.timeout(STEP_TIMEOUT, found).await.and_then(Result::ok).unwrap_or_default());
            }
        }
        let measured = self.measure(group_statuses, &|_| true, &mut LagQueryTimeouts::new(STEP_TIMEOUT)).await;
        let sample = |group: MeasuredGroup| {
            let lags: TopicLags = group.by_topic(now).map(|(topic, lag)| (topic, lag.offsets)).collect();
            (group.standing.listed.group, group.standing.members, lags)
        };
        self.history.lock().add(now, measured.into_iter().map(sample).collect());
    }

    /// The shards of this broker that respond in time, and whether any does not.
    async fn ready_shards(&self) -> (Vec<PartitionIndex>, bool) {
        let count = self.metadata.image().topics.by_name(CONSUMER_OFFSETS).map_or(0, |topic| topic.partitions.len());
        let probe = ReadGroupStandings::Of("".into());
        let responses = join_all((0..).take(count).map(|shard| self.group_statuses(shard, &probe))).await;
        let is_loading = responses.iter().any(|it| it.as_ref().is_err_and(|code| *code != ErrorCode::NotCoordinator));
        ((0..).zip(responses).filter_map(|(shard, response)| response.ok().map(|_| shard)).collect(), is_loading)
    }

    /// Takes shards until their groups fill a batch. Returns the groups, and whether those of a shard are missing.
    async fn next_group_statuses(
        &self,
        shards: &mut Vec<PartitionIndex>,
        requested: &ReadGroupStandings,
    ) -> (Vec<GroupStatusSnapshot>, bool) {
        let mut group_statuses = Vec::new();
        let mut entries = 0;
        let mut is_incomplete = false;
        while entries < BATCH_ENTRIES
            && let Some(shard) = shards.pop()
        {
            let found = self.group_statuses(shard, requested).await;
            is_incomplete |= found.is_err();
            entries += found.iter().flatten().map(|it| 1 + it.offsets.len() + it.shared.len()).sum::<usize>();
            group_statuses.extend(found.unwrap_or_default());
        }
        (group_statuses, is_incomplete)
    }

    async fn group_statuses(
        &self,
        shard: PartitionIndex,
        requested: &ReadGroupStandings,
    ) -> Result<Vec<GroupStatusSnapshot>, ErrorCode> {
        let response = self.env.timeout(STEP_TIMEOUT, self.groups.send_to_partition(shard, requested.clone())).await;
        response.unwrap_or(Err(ErrorCode::CoordinatorLoadInProgress))
    }

    async fn measure(
        &self,
        all: Vec<GroupStatusSnapshot>,
        topics: NameFilter<'_>,
        waits: &mut LagQueryTimeouts,
    ) -> Vec<MeasuredGroup> {
        let visible = |mut standing: GroupStatusSnapshot| {
            standing.subscribed.retain(|topic| topics(topic));
            standing.shared.retain(|shared| topics(&shared.topic));
            let offsets = std::mem::take(&mut standing.offsets);
            let shown = offsets.chunk_by(|one, next| one.id.topic == next.id.topic).filter(|it| topics(&it[0].topic));
            let mut partitions = Vec::with_capacity(offsets.len());
            // These groups only store the progress of a delay topic or of `ottla redrive`, so they cannot stall.
            let is_stored_progress = |prefix: &&str| standing.listed.group.starts_with(*prefix);
            let has_trend = standing.members > 0 || ![DELAY_GROUP_PREFIX, "redrive-"].iter().any(is_stored_progress);
            let paced = shown.flatten().map(|at| OffsetWithRate { pace: at.pace.filter(|_| has_trend), ..at.clone() });
            partitions.extend(paced.map(|at| MeasuredPartition { at, unfinished: None, unread: None }));
            MeasuredGroup { standing, partitions, uncommitted: BTreeSet::new() }
        };
        let mut groups: Vec<MeasuredGroup> = all.into_iter().map(visible).collect();
        let now = self.env.wall_ms();
        self.share_rates.lock().retain(|_, pace| (0..SHARE_RATE_RETENTION_MS).contains(&(now - pace.sampled_ms())));
        let shares = groups.iter_mut().filter(|group| !group.standing.shared.is_empty());
        if !waits.shares_timed_out {
            let shares: Vec<_> = shares.map(|group| self.add_share_offsets(group)).collect();
            waits.shares_timed_out = self.env.timeout(waits.timeout, join_all(shares)).await.is_none();
        }

        let image = self.metadata.image();
        let mut probes = BTreeMap::new();
        for (topic, id) in groups.iter().flat_map(|group| group.without_offset(&image)) {
            probes.entry(id).or_insert_with(|| MeasuredPartition::probe(topic, id));
        }
        let committed = groups.iter_mut().flat_map(|group| &mut group.partitions);
        self.query_leaders(&image, committed.chain(probes.values_mut()).collect(), waits).await;
        for group in &mut groups {
            let may_have_records = |id| probes[&id].unread.is_none_or(|log| log.end > log.start);
            let topics = group.without_offset(&image).filter(|(_, id)| may_have_records(*id));
            group.uncommitted = topics.map(|(topic, _)| topic.clone()).collect();
        }
        groups
    }

    async fn query_leaders(
        &self,
        image: &ClusterImage,
        partitions: Vec<&mut MeasuredPartition>,
        waits: &mut LagQueryTimeouts,
    ) {
        let mut by_leader: BTreeMap<BrokerId, Vec<&mut MeasuredPartition>> = BTreeMap::new();
        for partition in partitions {
            let id = partition.at.id;
            let registration = image.topics.by_id(id.topic).and_then(|topic| topic.partition(id.partition));
            if let Some(leader) = registration.and_then(|registration| registration.leader) {
                by_leader.entry(leader).or_default().push(partition);
            }
        }
        by_leader.retain(|leader, _| !waits.timed_out_leaders.contains(leader));
        let leaders: Vec<BrokerId> = by_leader.keys().copied().collect();
        let mut requested = Vec::new();
        for (leader, led) in by_leader {
            requested.push(self.env.timeout(waits.timeout, self.query_leader(leader, led)));
        }
        let outcomes = leaders.into_iter().zip(join_all(requested).await);
        waits.timed_out_leaders.extend(outcomes.filter(|(_, outcome)| outcome.is_none()).map(|(leader, _)| leader));
    }

    /// A share group's offsets are kept by the share coordinators.
    async fn add_share_offsets(&self, group: &mut MeasuredGroup) {
        let GroupStatusSnapshot { listed, shared, .. } = &group.standing;
        let ids: Vec<TopicIdPartition> = shared.iter().map(|shared| shared.id).collect();
        let progress = self.share_offsets.progress_with_counts(&listed.group, &ids).await;
        let mut hasher = DefaultHasher::new();
        let mut paces = self.share_rates.lock();
        let now = self.env.wall_ms();
        listed.group.hash(&mut hasher);
        for (shared, (progress, finished)) in shared.iter().zip(progress).filter(|(_, (it, _))| it.start >= 0) {
            // One long job holds back the start offset, while the group keeps finishing others.
            let finished = progress.start.saturating_add(finished);
            let key = (hasher.finish(), shared.id);
            let mut pace = paces.get(&key).copied().unwrap_or(OffsetRate::new(now, finished));
            pace.note(now, finished);
            if paces.len() < SHARE_RATES_MAX {
                paces.insert(key, pace);
            }
            let topic = shared.topic.clone();
            let offset = progress.start;
            let at = OffsetWithRate { topic, id: shared.id, offset, pace: Some(pace) };
            let unfinished = Some(progress.lag).filter(|lag| *lag >= 0);
            group.partitions.push(MeasuredPartition { at, unfinished, unread: None });
        }
        group.partitions.sort_by(|one, other| one.at.topic.cmp(&other.at.topic));
    }

    async fn query_leader(&self, leader: BrokerId, mut partitions: Vec<&mut MeasuredPartition>) {
        let requested_max = if leader == self.node { usize::MAX } else { POSITIONS_MAX };
        for requested in partitions.chunks_mut(requested_max) {
            let response = if leader == self.node {
                let positions: Vec<_> = requested.iter().map(|it| (it.at.id, it.at.offset)).collect();
                Ok(self.unread.find(&positions).await)
            } else {
                let positions = requested.iter().map(|it| (it.at.topic.to_string(), it.at.id.partition, it.at.offset));
                let request = FindUnread { positions: positions.collect() };
                self.client.ask(Destination::Node(leader), &request).await
            };
            match response {
                Ok(response) => {
                    requested.iter_mut().zip(response).for_each(|(partition, unread)| partition.unread = unread)
                }
                Err(why) => return tracing::debug!(%why, "cannot get consumer lag details from a partition leader"),
            }
        }
    }
}

/// The lag of each of this broker's groups in each topic, within the time limits of a metrics scrape.
pub async fn topic_lags(lags: &GroupLags) -> Vec<GroupTopicLag> {
    let mut shards = lags.ready_shards().await.0;
    let mut waits = LagQueryTimeouts::new(SCRAPE_TIMEOUT);
    let mut found = Vec::new();
    while !shards.is_empty() {
        let group_statuses = lags.next_group_statuses(&mut shards, &ReadGroupStandings::All).await.0;
        let measured = lags.measure(group_statuses, &|_| true, &mut waits).await;
        let now = lags.env.wall_ms();
        for group in &measured {
            found.extend(group.by_topic(now).map(|(topic, lag)| GroupTopicLag {
                group: group.standing.listed.group.clone(),
                members: group.standing.members,
                time_ms: lag.time_ms,
                stalled: if lag.trend == LagTrend::Stalled { group.stalled(&topic, now) } else { Vec::new() },
                topic,
            }));
        }
    }
    found
}

/// Samples the lag of this broker's groups forever. Returns immediately if another call is already doing so.
pub async fn run_lag_sampler(lags: &GroupLags) {
    if lags.is_sampling_history.swap(true, Ordering::Relaxed) {
        return;
    }
    loop {
        lags.env.sleep(Duration::from_millis(LAG_HISTORY_STEP_MS.unsigned_abs())).await;
        lags.sample_history().await;
    }
}

/// The lag of a group over the last hour, considering only the `topics`.
pub fn lag_history(lags: &GroupLags, group: &str, topics: NameFilter<'_>) -> Vec<(WallMillis, i64)> {
    let mut history = lags.history.lock();
    history.request(group, lags.env.wall_ms());
    history.of(group, topics)
}

impl MeasuredGroup {
    /// The partitions without a committed offset, if the group commits offsets at all. They belong to the subscribed
    /// topics or, for a group without members, to the topics that it has offsets of.
    fn without_offset<'a>(
        &'a self,
        image: &'a ClusterImage,
    ) -> impl Iterator<Item = (&'a TopicName, TopicIdPartition)> {
        let GroupStatusSnapshot { members, subscribed, shared, .. } = &self.standing;
        let is_committing = shared.is_empty() && !self.partitions.is_empty();
        let committed = self.partitions.chunk_by(|one, next| one.at.topic == next.at.topic).map(|it| &it[0].at.topic);
        let names = subscribed.iter().chain(committed.filter(|_| *members == 0)).filter(move |_| is_committing);
        let topics = names.filter_map(|name| image.topics.by_name(name));
        topics.flat_map(|topic| {
            let lacks = |index: &PartitionIndex| {
                let wanted = (&topic.name, *index);
                self.partitions.binary_search_by(|it| (&it.at.topic, it.at.id.partition).cmp(&wanted)).is_err()
            };
            let indexes = (0..).take(topic.partitions.len()).filter(lacks);
            indexes.map(|partition| (&topic.name, TopicIdPartition { topic: topic.id, partition }))
        })
    }

    /// The lag in each topic that has a committed offset, or is among the `uncommitted`.
    fn by_topic(&self, now: WallMillis) -> impl Iterator<Item = (TopicName, GroupLag)> {
        let mut lags: BTreeMap<_, _> =
            self.uncommitted.iter().map(|topic| (topic.clone(), GroupLag::default())).collect();
        for partitions in self.partitions.chunk_by(|one, next| one.at.topic == next.at.topic) {
            let topic = &partitions[0].at.topic;
            lags.insert(topic.clone(), summed(partitions, self.uncommitted.contains(topic), now));
        }
        lags.into_iter()
    }

    fn stalled(&self, topic: &TopicName, now: WallMillis) -> Vec<PartitionIndex> {
        let first = self.partitions.partition_point(|it| it.at.topic < *topic);
        let of_topic = self.partitions[first..].iter().take_while(|it| it.at.topic == *topic);
        of_topic.filter(|it| it.lag(now).lag.trend == LagTrend::Stalled).map(|it| it.at.id.partition).collect()
    }

    fn overview(&self, now: WallMillis) -> GroupOverview {
        let GroupStatusSnapshot { listed, members, subscribed, shared, rebalanced_ms, .. } = &self.standing;
        let with_offsets = self.partitions.iter().map(|partition| &partition.at.topic);
        let topics: BTreeSet<&TopicName> =
            subscribed.iter().chain(with_offsets).chain(shared.iter().map(|shared| &shared.topic)).collect();
        GroupOverview {
            group: listed.group.to_string(),
            group_type: listed.group_type.name().into(),
            protocol_type: listed.protocol_type.to_string(),
            state: listed.state.name().into(),
            members: *members,
            topics: topics.iter().take(TOPICS_LISTED_MAX).map(ToString::to_string).collect(),
            topic_count: topics.len(),
            lag: summed(&self.partitions, !self.uncommitted.is_empty(), now),
            recent_rebalances: rebalanced_ms.iter().filter(|at_ms| now - **at_ms < RECENT_REBALANCES_MS).count(),
            last_rebalance_ms: rebalanced_ms.last().copied(),
        }
    }
}

fn summed(partitions: &[MeasuredPartition], is_partial: bool, now: WallMillis) -> GroupLag {
    let sum = LagWithRates::sum(&Vec::from_iter(partitions.iter().map(|partition| partition.lag(now))));
    if is_partial { LagWithRates::lower_bound(sum) } else { sum }
}

impl MeasuredPartition {
    /// A position beyond the log, for which the leader reports the log's bounds without reading it.
    fn probe(topic: &TopicName, id: TopicIdPartition) -> MeasuredPartition {
        let at = OffsetWithRate { topic: topic.clone(), id, offset: Offset::MAX, pace: None };
        MeasuredPartition { at, unfinished: None, unread: None }
    }

    fn lag(&self, now: WallMillis) -> LagWithRates {
        let read = self.at.pace.and_then(|pace| pace.per_second(now));
        self.unread.map_or_else(LagWithRates::default, |unread| {
            LagWithRates::new(self.at.offset, read, self.unfinished, &unread)
        })
    }
}
