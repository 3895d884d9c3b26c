//! ConsumerGroupHeartbeat: how members join a consumer group, stay in it and leave it (pure).
//!
//! Invariants: a member that names an epoch which is not its own has lost its partitions, and has to join anew; only
//! the epoch before is forgiven, because an answer may be lost. A static member that comes back takes the place it
//! left. The sentences are Kafka's, because clients log them.

use std::sync::Arc;

use super::member::{LEAVING_STATIC, MemberProgress, MemberState};
use super::record::{ConsumerMemberValue, TargetValue};
use super::update::ConsumerUpdate;
use super::{ConsumerMember, GroupRecord, TopicAccess};
use crate::group::consumer::assignors::assignor;
use crate::group::modern::{is_blank, unknown_instance};
use crate::group::partitions::{PartitionSet, PartitionsByTopic, by_topic, target_value};
use crate::group::requests::{GroupId, InstanceId, MemberId};
use crate::message::{NullableStruct, STRING_BYTES_MAX};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::TopicName;

/// The epoch of a member that leaves for good.
const LEAVING: i32 = -1;

/// ConsumerGroupHeartbeat. What is `None` has not changed since the last one.
#[derive(Clone, Debug)]
pub struct ConsumerGroupHeartbeat {
    pub group: GroupId,
    /// Chosen by the client.
    pub member_id: MemberId,
    /// 0 to join, -1 to leave, -2 for a static member that will come back.
    pub epoch: i32,
    pub instance_id: Option<InstanceId>,
    pub rack_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub rebalance_timeout_ms: Option<i32>,
    pub topics: Option<Vec<TopicName>>,
    /// Empty for none.
    pub regex: Option<Arc<str>>,
    pub assignor: Option<Arc<str>>,
    /// The partitions that the member has.
    pub owned: Option<PartitionSet>,
    /// For the topics that a regular expression may find.
    pub access: TopicAccess,
}

/// The answer to a heartbeat of a member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberAlive {
    pub member_id: MemberId,
    pub epoch: i32,
    /// 0 for a member that leaves.
    pub heartbeat_interval_ms: i32,
    /// The partitions that the member is to have now; `None` if it knows them.
    pub assignment: Option<PartitionsByTopic>,
}

fn invalid(message: &str) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

impl ConsumerGroupHeartbeat {
    fn joins(&self) -> bool {
        self.epoch == 0
    }

    /// A request that says everything wants to hear everything.
    fn is_full(&self) -> bool {
        self.rebalance_timeout_ms.is_some() && self.topics.is_some() && self.owned.is_some()
    }

    /// Refuses what no member may say.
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
            "A name is longer than 32767 bytes."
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

    /// What the member says of itself, on top of what is known.
    fn facts(&self, before: Option<&ConsumerMember>) -> ConsumerMemberValue {
        let before = before.map(|member| &member.facts);
        let kept = |field: fn(&ConsumerMemberValue) -> &Option<Arc<str>>| before.and_then(|facts| field(facts).clone());
        let mut topics = match &self.topics {
            Some(topics) => topics.clone(),
            None => before.map_or_else(Vec::new, |facts| facts.topics.clone()),
        };
        topics.sort_unstable();
        topics.dedup();
        let regex = self.regex.clone().or_else(|| kept(|facts| &facts.regex));
        ConsumerMemberValue {
            instance_id: self.instance_id.clone().or_else(|| kept(|facts| &facts.instance_id)),
            rack_id: self.rack_id.clone().or_else(|| kept(|facts| &facts.rack_id)),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            topics,
            regex: regex.filter(|regex| !regex.is_empty()),
            rebalance_timeout_ms: self
                .rebalance_timeout_ms
                .unwrap_or_else(|| before.map_or(-1, |facts| facts.rebalance_timeout_ms)),
            assignor: self.assignor.clone().or_else(|| kept(|facts| &facts.assignor)),
            classic: NullableStruct(None),
        }
    }
}

impl ConsumerUpdate<'_> {
    /// Decides a heartbeat.
    pub(in crate::group) fn heartbeat(&mut self, request: &ConsumerGroupHeartbeat) -> Result<MemberAlive, ApiError> {
        if request.epoch < 0 {
            return self.leave(request);
        }
        self.check_room(&request.member_id, request.instance_id.as_ref())?;
        match &request.instance_id {
            Some(instance) => self.check_static(request, instance)?,
            None if request.joins() => {}
            None => self.check_epoch(request)?,
        }
        let member_id = &request.member_id;
        let before = self.group.members.get(member_id).cloned();
        let assignor = self.group.preferred_assignor();
        let had_topics = self.group.has_topics(member_id);
        let has_new_subscription = self.describe_member(member_id, request.facts(before.as_ref()));
        self.resolve_regexes(&request.access)?;
        // An expression that finds nothing is no reason to assign anew.
        let has_other_topics = has_new_subscription && (had_topics || self.group.has_topics(member_id));
        // A new preference is a reason to assign anew, once there is something to assign.
        let prefers_other = before.is_some() && assignor != self.group.preferred_assignor();
        self.raise_epoch(has_other_topics || prefers_other);
        self.assign();
        let has_moved = self.reconcile(member_id, request.owned.as_ref(), has_new_subscription);
        self.set_session_timer(member_id);
        let progress = &self.group.member(member_id)?.progress;
        let is_told = request.joins() || request.is_full() || has_moved;
        Ok(MemberAlive {
            member_id: member_id.clone(),
            epoch: progress.epoch,
            heartbeat_interval_ms: self.settings.consumer_heartbeat_interval_ms,
            assignment: is_told.then(|| by_topic(progress.assigned.keys())),
        })
    }

    /// Refuses a new member of a full group.
    pub(super) fn check_room(&self, member_id: &MemberId, instance: Option<&InstanceId>) -> Result<(), ApiError> {
        let most = self.context.config.broker().group_consumer_max_size;
        let is_in = self.group.members.contains_key(member_id)
            || instance.is_some_and(|instance| self.group.instances.contains_key(instance));
        if is_in || self.group.members.len() < usize::try_from(most).unwrap_or(0) {
            return Ok(());
        }
        let message = format!("The consumer group has reached its maximum capacity of {most} members.");
        Err(ApiError::new(ErrorCode::GroupMaxSizeReached, message))
    }

    /// Refuses a member whose epoch is not the one that the coordinator knows.
    fn check_epoch(&self, request: &ConsumerGroupHeartbeat) -> Result<(), ApiError> {
        let member = self.group.members.get(&request.member_id);
        let progress = &member.ok_or_else(|| self.unknown_member(&request.member_id))?.progress;
        let missed_answer = || {
            let owned = request.owned.as_ref();
            let is_had = |owned: &PartitionSet| owned.iter().all(|at| progress.assigned.contains_key(at));
            request.epoch == progress.previous_epoch && owned.is_some_and(is_had)
        };
        let is_current = request.epoch == progress.epoch || missed_answer();
        if is_current && progress.state != MemberState::Unknown {
            return Ok(());
        }
        let differs = if request.epoch > progress.epoch { "greater" } else { "smaller" };
        let message = format!(
            "The consumer group member has a {differs} member epoch ({}) than the one known by the group coordinator \
             ({}). The member must abandon all its partitions and rejoin.",
            request.epoch, progress.epoch
        );
        Err(ApiError::new(ErrorCode::FencedMemberEpoch, message))
    }

    /// Checks a static member; one that joins under a new member id takes over the place of its instance.
    fn check_static(&mut self, request: &ConsumerGroupHeartbeat, instance: &InstanceId) -> Result<(), ApiError> {
        let Some(owner) = self.group.instances.get(instance).cloned() else {
            return if request.joins() { Ok(()) } else { Err(unknown_instance(instance)) };
        };
        if !request.joins() {
            self.check_owner(instance, &owner, &request.member_id)?;
            return self.check_epoch(request);
        }
        let before = self.group.member(&owner)?;
        if before.progress.epoch != LEAVING_STATIC && before.classic().is_none() {
            let message = format!(
                "Static member {} with instance id {instance} cannot join the group because the instance id is owned by \
                 {owner} member.",
                request.member_id
            );
            return Err(ApiError::new(ErrorCode::UnreleasedInstanceId, message));
        }
        self.replace_static(&owner, &request.member_id);
        Ok(())
    }

    /// Gives the place of a static member to `new_id`, with its subscription, target and partitions.
    pub(super) fn replace_static(&mut self, old_id: &MemberId, new_id: &MemberId) {
        let Some(member) = self.group.members.get(old_id).cloned() else { return };
        let target = self.group.target(old_id);
        self.remove_member(old_id);
        self.write(GroupRecord::ConsumerMember(self.key(new_id), Some((*member.facts).clone())));
        let target = TargetValue { partitions: target_value(&target) };
        self.write(GroupRecord::ConsumerTarget(self.key(new_id), Some(target)));
        let progress = MemberProgress { epoch: 0, previous_epoch: 0, ..(*member.progress).clone() };
        self.set_progress(new_id, &progress);
    }

    /// A member leaves.
    fn leave(&mut self, request: &ConsumerGroupHeartbeat) -> Result<MemberAlive, ApiError> {
        let member_id = match &request.instance_id {
            Some(instance) => {
                let owner = self.group.instances.get(instance).ok_or_else(|| unknown_instance(instance))?.clone();
                self.check_owner(instance, &owner, &request.member_id)?;
                owner
            }
            None => request.member_id.clone(),
        };
        let member = self.group.members.get(&member_id).ok_or_else(|| self.unknown_member(&member_id))?.clone();
        if request.epoch == LEAVING {
            self.fence_members(std::slice::from_ref(&member_id));
        } else {
            // Its session runs on, and its partitions wait for it.
            self.set_progress(&member_id, &member.progress.left_for_a_while());
        }
        Ok(MemberAlive { member_id, epoch: request.epoch, heartbeat_interval_ms: 0, assignment: None })
    }
}
