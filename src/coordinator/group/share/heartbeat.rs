//! ShareGroupHeartbeat: how members join a share group, stay in it and leave it (pure).
//!
//! Invariants: a partition is assigned only once the share coordinator has initialized its state; heartbeats detect the
//! partitions that still need initialization. The error messages match Kafka's, because clients log them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::assignor::{ShareAssignorMember, simple};
use super::messages::{ShareGroupHeartbeat, ShareHeartbeatReply, ShareInitialization};
use super::record::{ShareGroupValue, ShareMemberValue};
use super::{GroupRecord, ShareMember, ShareProgress, ShareUpdate, SharedPartitions};
use crate::group::causes::RebalanceCause;
use crate::group::modern::is_blank;
use crate::group::partitions::{PartitionSet, by_topic};
use crate::group::requests::MemberId;
use crate::group::subscriptions::hash_topics;
use crate::message::STRING_BYTES_MAX;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{Offset, TopicId, TopicIdPartition, TopicName};

/// The maximum member id length that Kafka accepts.
const MEMBER_ID_LENGTH_MAX: usize = 36;
/// The interval after which an initialization request to the share coordinator is retried
/// (`group.share.initialize.retry.interval.ms`).
const RETRY_INTERVAL_MS: i64 = 30_000;

impl ShareGroupHeartbeat {
    /// Rejects a request that is invalid regardless of the group's state.
    pub(in crate::group) fn check(&self) -> Result<(), ApiError> {
        let refused = if is_blank(&self.member_id) {
            "MemberId can't be empty."
        } else if self.member_id.len() > MEMBER_ID_LENGTH_MAX {
            "MemberId can't be longer than 36 characters."
        } else if is_blank(&self.group) {
            "GroupId can't be empty."
        } else if self.group.len() > STRING_BYTES_MAX {
            "GroupId is longer than 32767 bytes."
        } else if self.rack_id.as_deref().is_some_and(is_blank) {
            "RackId can't be empty."
        } else if self.epoch == 0 && self.topics.as_ref().is_none_or(Vec::is_empty) {
            "SubscribedTopicNames must be set in first request."
        } else if self.epoch < -1 {
            "MemberEpoch is invalid."
        } else {
            return Ok(());
        };
        Err(ApiError::new(ErrorCode::InvalidRequest, refused))
    }

    fn member_metadata(&self, before: Option<&ShareMember>) -> ShareMemberValue {
        let before = before.map(|member| &member.metadata);
        let mut topics =
            self.topics.clone().unwrap_or_else(|| before.map_or_else(Vec::new, |metadata| metadata.topics.clone()));
        topics.sort_unstable();
        topics.dedup();
        ShareMemberValue {
            rack_id: self.rack_id.clone().or_else(|| before.and_then(|metadata| metadata.rack_id.clone())),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            topics,
        }
    }
}

impl ShareUpdate<'_> {
    /// Handles a heartbeat.
    pub(in crate::group) fn heartbeat(
        &mut self,
        request: &ShareGroupHeartbeat,
    ) -> Result<ShareHeartbeatReply, ApiError> {
        let member_id = &request.member_id;
        let before = self.group.members.get(member_id).cloned();
        if request.epoch < 0 {
            self.known_member(member_id)?;
            self.note(RebalanceCause::Left, member_id, None);
            self.fence_member(member_id);
            let member_id = member_id.clone();
            let epoch = request.epoch;
            let assignment = None;
            let initialization = None;
            return Ok(ShareHeartbeatReply { member_id, epoch, heartbeat_interval_ms: 0, assignment, initialization });
        }
        match request.epoch {
            0 => self.check_size(member_id, None, self.context.config.broker().group_share_max_size)?,
            epoch => self.check_epoch(member_id, epoch)?,
        }
        let metadata = request.member_metadata(before.as_ref());
        let had_topics = before.as_ref().map(|member| member.metadata.topics.clone());
        let has_new_topics = had_topics.as_ref() != Some(&metadata.topics);
        if before.as_ref().is_none_or(|member| *member.metadata != metadata) {
            self.write(GroupRecord::ShareMember(self.key(member_id), Some(metadata)));
        }
        let change = has_new_topics.then_some(RebalanceCause::SubscriptionChanged);
        self.note_heartbeat(member_id, request.epoch == 0, before.map(|member| member.progress.epoch), change);
        let initialization = self.initialize_missing();
        self.raise_epoch(has_new_topics);
        self.assign();
        let has_moved = self.apply_target(member_id, has_new_topics);
        self.start_session(member_id);
        let member = self.known_member(member_id)?;
        let is_told = request.epoch == 0 || request.topics.is_some() || has_moved;
        Ok(ShareHeartbeatReply {
            member_id: member_id.clone(),
            epoch: member.progress.epoch,
            heartbeat_interval_ms: self.settings.share_heartbeat_interval_ms,
            assignment: is_told.then(|| by_topic(member.progress.assigned.iter())),
            initialization,
        })
    }

    /// Rejects a member that sends neither its current epoch nor its previous one.
    fn check_epoch(&self, member_id: &MemberId, epoch: i32) -> Result<(), ApiError> {
        let ShareProgress { epoch: known, previous_epoch: previous, .. } = *self.known_member(member_id)?.progress;
        if epoch == known || epoch == previous {
            return Ok(());
        }
        let more = format!(", and it does not match the previous member epoch ({previous})");
        Err(Self::fenced(epoch, known, if epoch < known { &more } else { "" }))
    }

    /// Finds subscribed partitions that have no state in the share coordinator and no recent initialization request.
    fn initialize_missing(&mut self) -> Option<ShareInitialization> {
        let now = self.context.now;
        let image = self.context.image;
        let shared = self.group.own.shared.clone();
        let known_topics: BTreeSet<TopicId> = shared.initialized.iter().map(|partition| partition.topic).collect();
        let mut missing = BTreeMap::new();
        let mut names = BTreeMap::new();
        for topic in self.group.subscribed_topics().iter().filter_map(|name| image.topics.by_name(name)) {
            // The group must also read records that were written to a new partition before it was noticed.
            let start = if known_topics.contains(&topic.id) { 0 } else { -1 };
            for partition in 0..i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX) {
                let partition = TopicIdPartition { topic: topic.id, partition };
                let (requested_ms, start) =
                    self.group.own.soft.requested.get(&partition).copied().unwrap_or((0, start));
                let is_requested =
                    (0..RETRY_INTERVAL_MS).contains(&now.saturating_sub(requested_ms)) && requested_ms != 0;
                let is_coming = is_requested && shared.initializing.contains(&partition);
                if !is_coming && !shared.initialized.contains(&partition) {
                    missing.insert(partition, start);
                    names.insert(topic.id, topic.name.clone());
                }
            }
        }
        if missing.is_empty() {
            return None;
        }
        self.begin_initialization(&missing, names);
        Some(ShareInitialization { group: self.id.clone(), state_epoch: self.group.epoch, partitions: missing })
    }

    /// Records that the share coordinator is being asked to initialize state for these partitions.
    pub(super) fn begin_initialization(
        &mut self,
        partitions: &BTreeMap<TopicIdPartition, Offset>,
        names: BTreeMap<TopicId, TopicName>,
    ) {
        let mut shared = (*self.group.own.shared).clone();
        shared.names.extend(names);
        for (partition, start) in partitions {
            shared.initialized.remove(partition);
            shared.initializing.insert(*partition);
            shared.deleting.remove(&partition.topic);
            self.group.own.soft.requested.insert(*partition, (self.context.now, *start));
        }
        self.share(shared);
    }

    /// Stores which partitions are shared, if that has changed.
    pub(super) fn share(&mut self, mut shared: SharedPartitions) {
        let used: BTreeSet<TopicId> =
            shared.initializing.iter().chain(&shared.initialized).map(|at| at.topic).collect();
        shared.names.retain(|topic, _| used.contains(topic) || shared.deleting.contains(topic));
        if shared != *self.group.own.shared {
            self.write(GroupRecord::SharedPartitions(self.id.clone(), Some(shared.to_value())));
        }
        self.has_changed = true;
    }

    /// Increments the group epoch if a subscription, a topic, or the set of assignable partitions has changed.
    pub(super) fn raise_epoch(&mut self, mut has_changed: bool) {
        let at = self.context.image.index.next_offset;
        let is_settled = self.group.epoch == self.group.assignment_epoch;
        if !has_changed && is_settled && !self.group.members.is_empty() {
            let assigned: PartitionSet =
                self.group.targets.values().flat_map(|target| target.iter().copied()).collect();
            has_changed = assigned != self.assignable();
        }
        if !has_changed && self.records.is_empty() && self.group.own.soft.checked_at == at {
            return;
        }
        let metadata_hash = hash_topics(&self.group.subscribed_topics(), self.context.image);
        has_changed |= metadata_hash != self.group.metadata_hash;
        self.group.own.soft.checked_at = at;
        self.has_changed = true;
        if has_changed {
            let epoch = self.group.epoch.saturating_add(1);
            self.write(GroupRecord::ShareGroup(self.id.clone(), Some(ShareGroupValue { epoch, metadata_hash })));
        }
    }

    /// The partitions of subscribed topics that can be read.
    fn assignable(&self) -> PartitionSet {
        let image = self.context.image;
        let topics = self.group.subscribed_topics();
        let topics: BTreeSet<TopicId> =
            topics.iter().filter_map(|name| image.topics.by_name(name)).map(|t| t.id).collect();
        self.group
            .own
            .shared
            .initialized
            .iter()
            .copied()
            .filter(|partition| topics.contains(&partition.topic))
            .collect()
    }

    /// Computes the target assignments of all members if the group has a new epoch and the assignment interval has
    /// elapsed.
    fn assign(&mut self) {
        if !self.is_assignment_due(self.settings.share_assignment_interval_ms) {
            return;
        }
        let group = &self.group;
        let image = self.context.image;
        let input = |(member_id, member): (&MemberId, &ShareMember)| {
            let topics = member.metadata.topics.iter().filter_map(|name| image.topics.by_name(name));
            ShareAssignorMember {
                topics: Arc::new(topics.map(|topic| topic.id).collect()),
                before: group.target(member_id),
            }
        };
        let targets = simple(&group.members.iter().map(input).collect::<Vec<_>>(), &self.assignable());
        self.set_targets(targets);
    }

    /// Gives a member its whole target assignment at once, because nothing has to be revoked first. Partitions of
    /// deleted topics are removed even while a new target is still pending. Returns true if the member's partitions
    /// have changed.
    fn apply_target(&mut self, member_id: &MemberId, has_new_topics: bool) -> bool {
        let group = &self.group;
        let Some(member) = group.members.get(member_id).cloned() else { return false };
        if member.progress.epoch == group.epoch && !has_new_topics {
            return false;
        }
        let image = self.context.image;
        let topics = member.metadata.topics.iter().filter_map(|name| image.topics.by_name(name));
        let topics: BTreeSet<TopicId> = topics.map(|topic| topic.id).collect();
        let target = group.target(member_id);
        let assigned: PartitionSet = target.iter().copied().filter(|at| topics.contains(&at.topic)).collect();
        let has_moved = assigned != member.progress.assigned;
        if has_moved || member.progress.epoch != group.assignment_epoch {
            let epoch = group.assignment_epoch;
            let previous_epoch = member.progress.epoch;
            self.set_assignment(member_id, &ShareProgress { epoch, previous_epoch, assigned });
        }
        has_moved
    }

    /// Removes a member that has left or whose session has expired.
    pub(in crate::group) fn fence_member(&mut self, member_id: &MemberId) {
        self.remove_member(member_id);
        self.raise_epoch(true);
        self.reset_interval_if_empty();
    }
}
