//! Committing, fetching, deleting and expiring the offsets of groups (pure).
//!
//! Invariants: the group decides whether a commit is allowed. A commit without a generation creates the group it names.
//! Each offset is deleted by its own tombstone; a group without members is deleted together with its last offset.

use std::collections::BTreeSet;

use super::GroupShard;
use super::classic::{ClassicGroup, ClassicPhase};
use super::limits::{GroupLimits, after};
use super::offsets::Committed;
use super::record::{GroupRecord, OffsetKey, OffsetValue};
use super::requests::{
    CommitOffsets, CommitPartition, CommitTopic, DeleteOffsets, FetchOffsets, FetchedOffset, FetchedTopic, GroupTimer,
    TopicOffsetsDeleted, TopicOutcome,
};
use super::table::GroupResponse;
use crate::message::STRING_BYTES_MAX;
use crate::shard::{Decision, DecisionContext, RequestId, TimerChange};
use ottla_base::error::ErrorCode;
use ottla_base::ids::{DELAY_GROUP_PREFIX, KafkaUuid, PartitionIndex, TopicId, TopicName, WallMillis};

/// The maximum size of the tombstones in one decision: well below the maximum batch size of `__consumer_offsets` (1
/// MiB).
const TOMBSTONE_BYTES_MAX: usize = 512 * 1024;

/// The size of a tombstone in a batch, excluding the names in its key.
const TOMBSTONE_BYTES: usize = 64;

impl ClassicGroup {
    /// Rejects a commit that does not come from a member of this generation. Returns the session timeout of the member
    /// whose session the commit extends, if there is one.
    pub(super) fn check_commit(&self, request: &CommitOffsets) -> Result<Option<i32>, ErrorCode> {
        if request.generation < 0 && self.phase == ClassicPhase::Empty {
            return Ok(None);
        }
        if request.generation < 0 && request.member_id.is_empty() && request.instance_id.is_none() {
            // Transactional producers do not send a member id before TxnOffsetCommit v3.
            return if request.transaction.is_some() { Ok(None) } else { Err(ErrorCode::UnknownMemberId) };
        }
        let member = self.member(&request.member_id, request.instance_id.as_deref())?;
        if request.generation != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        if request.transaction.is_some() {
            // The commit comes from a producer, so it does not show that the member's consumer is alive.
            return Ok(None);
        }
        if self.phase == ClassicPhase::CompletingRebalance {
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(Some(member.session_timeout_ms))
    }
}

impl GroupShard {
    /// OffsetCommit.
    pub(super) fn commit_offsets(
        &self,
        context: &DecisionContext<'_>,
        request: CommitOffsets,
        id: RequestId,
    ) -> Decision<GroupShard> {
        let now = context.now;
        let metadata_bytes_max = GroupLimits::of(context).offset_metadata_max_bytes;
        let session_timeout_ms = match self.check_commit(&request) {
            Ok(session_timeout_ms) => session_timeout_ms,
            Err(code) => return Decision::refuse(id, code),
        };
        let mut records = Vec::new();
        let mut outcomes = Vec::with_capacity(request.topics.len());
        for topic in &request.topics {
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for partition in &topic.partitions {
                let code = if is_longer(&partition.metadata, metadata_bytes_max) {
                    ErrorCode::OffsetMetadataTooLarge
                } else {
                    records.push(committed(&request, topic, partition, now));
                    ErrorCode::None
                };
                partitions.push((partition.index, code));
            }
            outcomes.push(TopicOutcome { topic: topic.name.clone(), partitions });
        }
        let mut timers = Vec::new();
        if let Some(timeout_ms) = session_timeout_ms {
            let timer = GroupTimer::Session(request.group.clone(), request.member_id.clone());
            timers.push(TimerChange::Set(timer, after(now, timeout_ms)));
        }
        let responses = vec![(id, Ok(GroupResponse::CommitOffsets(outcomes)))];
        Decision { records, transaction: request.transaction, answers: responses, timers, ..Decision::nothing() }
    }

    fn check_commit(&self, request: &CommitOffsets) -> Result<Option<i32>, ErrorCode> {
        // The name would not fit in a record. Kafka does not even parse such a request.
        if request.group.len() > STRING_BYTES_MAX {
            return Err(ErrorCode::InvalidRequest);
        }
        match self.groups.get(&request.group) {
            Some(entry) => entry.group.check_commit(request),
            None if request.generation < 0 => Ok(None),
            None if request.knows_group_id_not_found => Err(ErrorCode::GroupIdNotFound),
            None => Err(ErrorCode::IllegalGeneration),
        }
    }

    /// OffsetFetch. A classic group ignores the member of the request.
    pub(super) fn fetch_offsets(
        &self,
        context: &DecisionContext<'_>,
        request: FetchOffsets,
    ) -> Result<Vec<FetchedTopic>, ErrorCode> {
        if let Some(entry) = self.groups.get(&request.group) {
            entry.group.check_fetch(request.member.as_ref())?;
        }
        let Some(topics) = request.topics else {
            return Ok(self.all_offsets(&request.group, request.require_stable));
        };
        // Otherwise each four-byte partition index in a request could repeat kilobytes of metadata in the response, any
        // number of times.
        let mut with_metadata = BTreeSet::new();
        let fetch = |(topic, indexes): (TopicName, Vec<PartitionIndex>)| {
            let mut partitions = Vec::with_capacity(indexes.len());
            // A cursor left over from a deleted topic would make the records of a new topic count as delivered.
            let delayed = request.group.starts_with(DELAY_GROUP_PREFIX).then(|| context.image.topics.by_name(&topic));
            for index in indexes {
                let stored = delayed
                    .flatten()
                    .and_then(|live| Some((live, self.offsets.of_partition(&request.group, &topic, index)?)));
                let mut fetched = self.offset(&request.group, &topic, index, request.require_stable);
                if stored.is_some_and(|(live, cursor)| !cursor.is_for(live.id)) {
                    fetched = FetchedOffset::none(index, fetched.code);
                }
                if fetched.metadata.is_empty() || with_metadata.insert((topic.clone(), index)) {
                    partitions.push(fetched);
                }
            }
            FetchedTopic { topic, partitions }
        };
        Ok(topics.into_iter().map(fetch).collect())
    }

    fn all_offsets(&self, group: &str, require_stable: bool) -> Vec<FetchedTopic> {
        let mut topics: Vec<FetchedTopic> = Vec::new();
        for (topic, index, _) in self.offsets.of_group(group) {
            let offset = self.offset(group, topic, index, require_stable);
            match topics.last_mut() {
                Some(last) if last.topic == *topic => last.partitions.push(offset),
                _ => topics.push(FetchedTopic { topic: topic.clone(), partitions: vec![offset] }),
            }
        }
        topics
    }

    fn offset(&self, group: &str, topic: &str, index: PartitionIndex, require_stable: bool) -> FetchedOffset {
        if require_stable && self.offsets.is_unstable(group, topic, index) {
            return FetchedOffset::none(index, ErrorCode::UnstableOffsetCommit);
        }
        let Some(at) = self.offsets.of_partition(group, topic, index) else {
            return FetchedOffset::none(index, ErrorCode::None);
        };
        let Committed { offset, leader_epoch, .. } = *at;
        FetchedOffset { index, offset, leader_epoch, metadata: at.metadata.clone(), code: ErrorCode::None }
    }

    /// OffsetDelete.
    pub(super) fn delete_offsets(&self, request: DeleteOffsets, id: RequestId) -> Decision<GroupShard> {
        let entry = self.groups.get(&request.group).ok_or(ErrorCode::GroupIdNotFound);
        let in_use = match entry.and_then(|entry| entry.group.topics_in_use()) {
            Ok(topics) => topics,
            Err(code) => return Decision::refuse(id, code),
        };
        let mut records = Vec::new();
        let mut outcomes = Vec::with_capacity(request.topics.len());
        for (topic, indexes) in request.topics {
            let is_in_use = in_use.as_ref().is_none_or(|topics| topics.contains(&topic));
            let code = if is_in_use { ErrorCode::GroupSubscribedToTopic } else { ErrorCode::None };
            for index in &indexes {
                if !is_in_use && self.offsets.has_partition(&request.group, &topic, *index) {
                    records.push(GroupRecord::offset_tombstone(&request.group, &topic, *index));
                }
            }
            let partitions = indexes.into_iter().map(|index| (index, code)).collect();
            outcomes.push(TopicOutcome { topic, partitions });
        }
        let responses = vec![(id, Ok(GroupResponse::DeleteOffsets(outcomes)))];
        Decision { records, answers: responses, ..Decision::nothing() }
    }

    /// Deletes the offsets of topics that were deleted from the cluster.
    pub(super) fn delete_topics(&self, topics: &[(TopicName, TopicId)], id: RequestId) -> Decision<GroupShard> {
        let mut tombstones = Tombstones::default();
        for (topic, topic_id) in topics {
            self.offsets.tombstones_of_topic(topic, *topic_id).into_iter().for_each(|record| tombstones.push(record));
        }
        let deleted: BTreeSet<TopicId> = topics.iter().map(|(_, topic_id)| *topic_id).collect();
        let shares = self.groups.keys().filter_map(|id| self.share(id)?.without_topics(id, &deleted));
        shares.for_each(|record| tombstones.push(record));
        let responses =
            vec![(id, Ok(GroupResponse::DeleteTopicOffsets(TopicOffsetsDeleted { more: tombstones.is_full })))];
        Decision { records: tombstones.records, answers: responses, ..Decision::nothing() }
    }

    /// Deletes expired offsets, and groups without members and offsets.
    pub(super) fn expire_offsets(&self, context: &DecisionContext<'_>) -> Decision<GroupShard> {
        let now = context.now;
        let limits = GroupLimits::of(context);
        let mut tombstones = Tombstones::default();
        for (group_id, entry) in &self.groups {
            // Without its offsets, a delay topic would deliver its records again.
            if group_id.strip_prefix(DELAY_GROUP_PREFIX).is_some_and(|it| context.image.topics.by_name(it).is_some()) {
                continue;
            }
            let topics = entry.group.subscribed_topics();
            let Some(rule) = entry.group.expiry(topics.as_ref()) else { continue };
            let expired = self.offsets.expired(group_id, rule, now, limits.offsets_retention_ms);
            expired.tombstones.into_iter().for_each(|record| tombstones.push(record));
            if expired.all && entry.group.is_vacant() {
                entry.group.tombstones(group_id).into_iter().for_each(|record| tombstones.push(record));
            }
            if tombstones.is_full {
                break;
            }
        }
        let pause_ms = if tombstones.is_full { 0 } else { limits.expiry_interval_ms };
        let timers = vec![TimerChange::Set(GroupTimer::OffsetExpiry, after(now, pause_ms))];
        Decision { records: tombstones.records, timers, ..Decision::nothing() }
    }
}

/// Collects tombstones for one batch. Those that do not fit are left for the next batch.
#[derive(Default)]
struct Tombstones {
    records: Vec<GroupRecord>,
    bytes: usize,
    is_full: bool,
}

impl Tombstones {
    fn push(&mut self, record: GroupRecord) {
        let topic = if let GroupRecord::Offset(key, _) = &record { key.topic.len() } else { 0 };
        let value = if record.is_tombstone() { 0 } else { record.encode().1.map_or(0, |value| value.len()) };
        let names = record.group().len() + topic + value;
        self.is_full = self.is_full || self.bytes + names + TOMBSTONE_BYTES > TOMBSTONE_BYTES_MAX;
        if !self.is_full {
            self.bytes += names + TOMBSTONE_BYTES;
            self.records.push(record);
        }
    }
}

/// True if `text` is longer than `units_max` UTF-16 code units, the unit in which Kafka measures it.
fn is_longer(text: &str, units_max: usize) -> bool {
    // Fast path: the text is almost always short, and never has more code units than bytes.
    text.len() > units_max && text.encode_utf16().count() > units_max
}

fn committed(
    request: &CommitOffsets,
    topic: &CommitTopic,
    partition: &CommitPartition,
    now: WallMillis,
) -> GroupRecord {
    let key = OffsetKey { group: request.group.clone(), topic: topic.name.clone(), partition: partition.index };
    let expire_ms = request.retention_ms.map(|retention_ms| after(now, retention_ms));
    // The record version with an explicit expiry time has no fields for the leader epoch and topic id, and live state
    // must not hold more than the journal does.
    let (leader_epoch, topic_id) =
        if expire_ms.is_some() { (-1, KafkaUuid::ZERO) } else { (partition.leader_epoch, topic.id) };
    let metadata = partition.metadata.clone();
    let value = OffsetValue { offset: partition.offset, leader_epoch, metadata, commit_ms: now, expire_ms, topic_id };
    GroupRecord::Offset(key, Some(value))
}
