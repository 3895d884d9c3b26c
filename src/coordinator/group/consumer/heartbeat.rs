//! ConsumerGroupHeartbeat: how members join a consumer group, stay in it and leave it (pure).
//!
//! Invariants: a member that sends an epoch other than its own has lost its partitions and has to rejoin; only the
//! previous epoch is tolerated, because a response may have been lost. A static member that returns takes over its
//! previous membership. The error messages match Kafka's, because clients log them.

use std::sync::Arc;

use super::assignors::assignor;
use super::member::MemberState;
use super::messages::{ConsumerGroupHeartbeat, ConsumerHeartbeatReply};
use super::record::ConsumerMemberValue;
use super::{ConsumerMember, ConsumerUpdate};
use crate::group::causes::RebalanceCause;
use crate::group::modern::{LEAVING, LEAVING_STATIC, is_blank};
use crate::group::partitions::{PartitionSet, by_topic};
use crate::message::{NullableStruct, STRING_BYTES_MAX};
use ottla_base::error::{ApiError, ErrorCode};

fn invalid(message: &str) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

impl ConsumerGroupHeartbeat {
    fn joins(&self) -> bool {
        self.epoch == 0
    }

    /// True for a full request, which must receive a full response.
    fn is_full(&self) -> bool {
        self.rebalance_timeout_ms.is_some() && self.topics.is_some() && self.owned.is_some()
    }

    /// Rejects a request that is invalid regardless of the group's state.
    pub(in crate::group) fn check(&self, assignors: &[String]) -> Result<(), ApiError> {
        let is_empty = |text: &Option<Arc<str>>| text.as_deref().is_some_and(is_blank);
        let refused = if is_blank(&self.member_id) {
            "MemberId can't be empty."
        } else if is_blank(&self.group) {
            "GroupId can't be empty."
        } else if is_empty(&self.instance_id) {
            "InstanceId can't be empty."
        } else if is_empty(&self.rack_id) {
            "RackId can't be empty."
        } else if self.joins() && self.rebalance_timeout_ms.is_none() {
            "RebalanceTimeoutMs must be provided in first request."
        } else if self.joins() && self.owned.as_ref().is_none_or(|owned| !owned.is_empty()) {
            "TopicPartitions must be empty when (re-)joining."
        } else if self.joins() && self.topics.is_none() && self.regex.is_none() {
            "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining."
        } else if self.epoch == LEAVING_STATIC && self.instance_id.is_none() {
            "InstanceId can't be null."
        } else if self.epoch < LEAVING_STATIC {
            return Err(invalid(&format!("MemberEpoch is {}, but must be greater than or equal to -2.", self.epoch)));
        } else if [Some(&self.group), Some(&self.member_id), self.regex.as_ref()]
            .into_iter()
            .flatten()
            .any(|text| text.len() > STRING_BYTES_MAX)
        {
            "The group ID, member ID or subscription regex is longer than 32767 bytes."
        } else {
            return self.check_assignor(assignors);
        };
        Err(invalid(refused))
    }

    fn check_assignor(&self, assignors: &[String]) -> Result<(), ApiError> {
        let short = |name: &str| name.rsplit('.').next().unwrap_or(name).trim_end_matches("Assignor").to_lowercase();
        let names: Vec<String> = assignors.iter().map(|name| short(name)).collect();
        match &self.assignor {
            Some(name) if !names.iter().any(|known| **known == **name) || assignor(name).is_none() => {
                let message =
                    format!("ServerAssignor {name} is not supported. Supported assignors: {}.", names.join(", "));
                Err(ApiError::new(ErrorCode::UnsupportedAssignor, message))
            }
            _ => Ok(()),
        }
    }

    /// Merges the member metadata in this request with the previously stored metadata.
    fn member_metadata(&self, before: Option<&ConsumerMember>) -> ConsumerMemberValue {
        let before = before.map(|member| &member.metadata);
        let kept =
            |field: fn(&ConsumerMemberValue) -> &Option<Arc<str>>| before.and_then(|metadata| field(metadata).clone());
        let mut topics = match &self.topics {
            Some(topics) => topics.clone(),
            None => before.map_or_else(Vec::new, |metadata| metadata.topics.clone()),
        };
        topics.sort_unstable();
        topics.dedup();
        let regex = self.regex.clone().or_else(|| kept(|metadata| &metadata.regex));
        ConsumerMemberValue {
            instance_id: self.instance_id.clone().or_else(|| kept(|metadata| &metadata.instance_id)),
            rack_id: self.rack_id.clone().or_else(|| kept(|metadata| &metadata.rack_id)),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            topics,
            regex: regex.filter(|regex| !regex.is_empty()),
            rebalance_timeout_ms: self
                .rebalance_timeout_ms
                .unwrap_or_else(|| before.map_or(-1, |metadata| metadata.rebalance_timeout_ms)),
            assignor: self.assignor.clone().or_else(|| kept(|metadata| &metadata.assignor)),
            classic: NullableStruct(None),
        }
    }
}

impl ConsumerUpdate<'_> {
    /// Handles a heartbeat.
    pub(in crate::group) fn heartbeat(
        &mut self,
        request: &ConsumerGroupHeartbeat,
    ) -> Result<ConsumerHeartbeatReply, ApiError> {
        if request.epoch < 0 {
            return self.leave(request);
        }
        let member_id = &request.member_id;
        let instance = request.instance_id.as_ref();
        self.check_size(member_id, instance, self.context.config.broker().group_consumer_max_size)?;
        if request.joins() {
            self.take_over(member_id, instance, |before| {
                let has_left = before.progress.epoch == LEAVING_STATIC || before.classic().is_some();
                has_left.then(|| before.progress.inherited())
            })?;
        } else {
            self.check_instance(member_id, instance)?;
            self.check_epoch(request)?;
        }
        let before = self.group.members.get(member_id).cloned();
        let assignor = self.group.preferred_assignor();
        let had_topics = self.group.has_topics(member_id);
        let has_new_subscription = self.update_member(member_id, request.member_metadata(before.as_ref()));
        self.resolve_regexes(&request.access)?;
        // A regular expression that matches no topic does not require a new assignment.
        let has_other_topics = has_new_subscription && (had_topics || self.group.has_topics(member_id));
        // A change of the preferred assignor requires a new assignment, once there is something to assign.
        let prefers_other = before.is_some() && assignor != self.group.preferred_assignor();
        let change = has_other_topics.then_some(RebalanceCause::SubscriptionChanged);
        let change = change.or(prefers_other.then_some(RebalanceCause::SettingsChanged));
        self.note_heartbeat(member_id, request.joins(), before.map(|member| member.progress.epoch), change);
        self.raise_epoch(has_other_topics || prefers_other);
        self.assign();
        let has_moved = self.reconcile(member_id, request.owned.as_ref(), has_new_subscription);
        self.start_session(member_id);
        let progress = &self.group.member(member_id)?.progress;
        let is_told = request.joins() || request.is_full() || has_moved;
        Ok(ConsumerHeartbeatReply {
            member_id: member_id.clone(),
            epoch: progress.epoch,
            heartbeat_interval_ms: self.settings.consumer_heartbeat_interval_ms,
            assignment: is_told.then(|| by_topic(progress.assigned.keys())),
        })
    }

    /// Rejects a member whose epoch does not match the one that the coordinator has stored.
    fn check_epoch(&self, request: &ConsumerGroupHeartbeat) -> Result<(), ApiError> {
        let progress = &self.known_member(&request.member_id)?.progress;
        let missed_response = || {
            let owned = request.owned.as_ref();
            let is_had = |owned: &PartitionSet| owned.iter().all(|at| progress.assigned.contains_key(at));
            request.epoch == progress.previous_epoch && owned.is_some_and(is_had)
        };
        let is_current = request.epoch == progress.epoch || missed_response();
        if is_current && progress.state != MemberState::Unknown {
            return Ok(());
        }
        Err(Self::fenced(request.epoch, progress.epoch, ""))
    }

    /// Handles a heartbeat with which a member leaves the group.
    fn leave(&mut self, request: &ConsumerGroupHeartbeat) -> Result<ConsumerHeartbeatReply, ApiError> {
        let member_id = request.member_id.clone();
        self.check_instance(&member_id, request.instance_id.as_ref())?;
        let member = self.known_member(&member_id)?.clone();
        if request.epoch == LEAVING {
            self.note(RebalanceCause::Left, &member_id, None);
            self.fence_members(std::slice::from_ref(&member_id));
        } else {
            self.note(RebalanceCause::StaticLeft, &member_id, None);
            // The member's session keeps running, and its partitions stay reserved for it.
            self.set_assignment(&member_id, &member.progress.left_temporarily());
        }
        Ok(ConsumerHeartbeatReply { member_id, epoch: request.epoch, heartbeat_interval_ms: 0, assignment: None })
    }
}
