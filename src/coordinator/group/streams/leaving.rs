//! Which members may be in a streams group, and how they leave it (pure).

use std::sync::Arc;

use super::StreamsUpdate;
use super::member::{StreamsMemberState, StreamsProgress};
use super::messages::{StreamsGroupHeartbeat, StreamsHeartbeatReply};
use super::tasks::Tasks;
use super::topology::ConfiguredTopology;
use crate::group::causes::RebalanceCause;
use crate::group::modern::{LEAVING, LEAVING_STATIC, is_blank};
use crate::group::requests::{GroupTimer, MemberId};
use crate::message::STRING_BYTES_MAX;
use crate::shard::TimerChange;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{check_topic_name, internal_topics};

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

impl StreamsGroupHeartbeat {
    /// Rejects a request that is invalid regardless of the group's state.
    pub(super) fn check(&self) -> Result<(), ApiError> {
        let joins = self.epoch == 0;
        let has_tasks = self.owned.as_ref().is_none_or(|owned| !owned.is_empty());
        let is_long = [&self.group, &self.member_id].iter().any(|text| text.len() > STRING_BYTES_MAX);
        let refused = if is_blank(&self.member_id) {
            "MemberId can't be empty."
        } else if is_blank(&self.group) {
            "GroupId can't be empty."
        } else if self.instance_id.as_deref().is_some_and(is_blank) {
            "InstanceId can't be empty."
        } else if self.rack_id.as_deref().is_some_and(is_blank) {
            "RackId can't be empty."
        } else if joins && self.rebalance_timeout_ms.is_none() {
            "RebalanceTimeoutMs must be provided in first request."
        } else if joins && has_tasks {
            "ActiveTasks must be empty when (re-)joining."
        } else if joins && self.topology.is_none() {
            "Topology must be non-null when (re-)joining."
        } else if !joins && self.topology.is_some() {
            "Topology can only be provided when (re-)joining."
        } else if self.epoch == LEAVING_STATIC && self.instance_id.is_none() {
            "InstanceId can't be null."
        } else if self.epoch < LEAVING_STATIC {
            return Err(invalid(format!("MemberEpoch is {}, but must be greater than or equal to -2.", self.epoch)));
        } else if is_long {
            "The group ID or member ID is longer than 32767 bytes."
        } else {
            return self.check_topology();
        };
        Err(invalid(refused))
    }

    fn check_topology(&self) -> Result<(), ApiError> {
        let refuse = |message| Err(ApiError::new(ErrorCode::StreamsInvalidTopology, message));
        for part in self.topology.iter().flat_map(|topology| &topology.subtopologies) {
            if !part.source_regexes.is_empty() {
                return Err(invalid("Regular expressions for source topics are not supported yet."));
            }
            if let Some(topic) = part.changelogs.iter().find(|topic| topic.partitions != 0) {
                return refuse(format!(
                    "Changelog topic {} must have an undefined partition count, but it is set to {}.",
                    topic.name, topic.partitions
                ));
            }
            let internal = part.changelogs.iter().chain(&part.repartition_sources).map(|topic| &topic.name);
            for name in part.sources.iter().chain(&part.repartition_sinks).chain(internal) {
                if internal_topics::is_internal(name) {
                    return refuse(format!(
                        "Use of Kafka internal topics {name} in a Kafka Streams topology is prohibited."
                    ));
                }
                check_topic_name(name).or_else(refuse)?;
            }
        }
        Ok(())
    }
}

impl StreamsUpdate<'_> {
    /// Handles a heartbeat.
    pub(super) fn decide(&mut self, request: &StreamsGroupHeartbeat) -> Result<StreamsHeartbeatReply, ApiError> {
        if request.epoch < 0 {
            return self.leave(request);
        }
        let member_id = &request.member_id;
        let instance = request.instance_id.as_ref();
        self.check_size(member_id, instance, self.context.config.broker().group_streams_max_size)?;
        if request.epoch == 0 {
            self.take_over(member_id, instance, |before| {
                let inherited = || StreamsProgress { epoch: 0, previous_epoch: 0, ..(*before.progress).clone() };
                (before.progress.epoch == LEAVING_STATIC).then(inherited)
            })?;
        } else {
            self.check_instance(member_id, instance)?;
            self.check_epoch(request)?;
        }
        self.heartbeat(request)
    }

    fn check_epoch(&self, request: &StreamsGroupHeartbeat) -> Result<(), ApiError> {
        let progress = &self.known_member(&request.member_id)?.progress;
        let is_had = |owned: &Tasks| owned.is_within(&progress.assigned);
        let missed_response = request.epoch == progress.previous_epoch && request.owned.as_ref().is_some_and(is_had);
        // An unknown state, written by a newer version, is discarded once the member reports that it owns no tasks.
        let is_known =
            progress.state != StreamsMemberState::Unknown || request.owned.as_ref().is_some_and(Tasks::is_empty);
        if is_known && (request.epoch == progress.epoch || missed_response) {
            return Ok(());
        }
        Err(Self::fenced(request.epoch, progress.epoch, ""))
    }

    fn leave(&mut self, request: &StreamsGroupHeartbeat) -> Result<StreamsHeartbeatReply, ApiError> {
        let member_id = request.member_id.clone();
        self.check_instance(&member_id, request.instance_id.as_ref())?;
        let member = self.known_member(&member_id)?.clone();
        if request.shuts_down {
            self.group.own.soft.shutdown_by = Some(member_id.clone());
            self.has_changed = true;
        }
        if request.epoch == LEAVING {
            self.note(RebalanceCause::Left, &member_id, None);
            self.fence_member(&member_id);
        } else {
            self.note(RebalanceCause::StaticLeft, &member_id, None);
            // The member's session keeps running, and its tasks stay reserved for it.
            let assigned = member.progress.assigned.clone();
            let epochs = assigned.active.iter().map(|task| (task.clone(), 0)).collect();
            let left = StreamsProgress {
                epoch: LEAVING_STATIC,
                previous_epoch: member.progress.epoch,
                assigned,
                epochs,
                ..StreamsProgress::joining()
            };
            self.set_assignment(&member_id, &left);
        }
        Ok(StreamsHeartbeatReply {
            member_id,
            epoch: request.epoch,
            heartbeat_interval_ms: 0,
            task_offset_interval_ms: 0,
            acceptable_recovery_lag: 0,
            statuses: Vec::new(),
            tasks: None,
            endpoint_epoch: 0,
            endpoints: None,
            missing_topics: Vec::new(),
        })
    }

    /// Removes a member permanently, so that its tasks are reassigned to the others.
    fn fence_member(&mut self, member_id: &MemberId) {
        self.remove_member(member_id);
        self.group.own.soft.endpoint_epoch += 1;
        // The topology was resolved when the first member joined. If the topics have changed since, the next heartbeat
        // reports the problem.
        let fitted = self.resolve_topology().unwrap_or_else(|_| Arc::new(ConfiguredTopology::default()));
        self.raise_epoch(true, &fitted);
        if self.group.members.is_empty() {
            self.group.own.soft.shutdown_by = None;
            self.group.own.soft.is_delayed = false;
            self.timers.push(TimerChange::Cancel(GroupTimer::InitialDelay(self.id.clone())));
        }
        self.reset_interval_if_empty();
    }

    /// Handles the expiry of a session, a revocation timeout or the initial delay.
    pub(super) fn expire(&mut self, timer: &GroupTimer) {
        if let GroupTimer::InitialDelay(_) = timer {
            self.group.own.soft.is_delayed = false;
            self.has_changed = true;
            if let Ok(fitted) = self.resolve_topology() {
                self.assign(&fitted);
            }
        } else if let Some(member_id) = self.record_expiry(timer) {
            self.fence_member(&member_id);
        }
    }
}
