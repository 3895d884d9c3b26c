//! Which members may be in a streams group, and how they leave it (pure).

use std::sync::Arc;

use super::member::{StreamsProgress, TaskProgress};
use super::topology::FittedTopology;
use super::{GroupRecord, StreamsGroupHeartbeat, StreamsMemberAlive, StreamsUpdate, Tasks};
use crate::group::consumer::record::TargetEpochValue;
use crate::group::modern::{is_blank, unknown_instance};
use crate::group::requests::{GroupId, GroupTimer, InstanceId, MemberId};
use crate::message::STRING_BYTES_MAX;
use crate::shard::TimerChange;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{check_topic_name, internal_topics};

/// The epoch of a member that leaves for good.
const LEAVING: i32 = -1;
/// The epoch of a static member that left and will come back.
const LEAVING_STATIC: i32 = -2;

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

impl StreamsGroupHeartbeat {
    /// Refuses what no member may say.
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
            "A name is longer than 32767 bytes."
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
    /// Decides a heartbeat.
    pub(super) fn decide(&mut self, request: &StreamsGroupHeartbeat) -> Result<StreamsMemberAlive, ApiError> {
        if request.epoch < 0 {
            return self.leave(request);
        }
        let most = self.context.config.broker().group_streams_max_size;
        let is_in = self.group.members.contains_key(&request.member_id)
            || request.instance_id.as_ref().is_some_and(|instance| self.group.instances.contains_key(instance));
        if !is_in && self.group.members.len() >= usize::try_from(most).unwrap_or(0) {
            let message = format!("The streams group has reached its maximum capacity of {most} members.");
            return Err(ApiError::new(ErrorCode::GroupMaxSizeReached, message));
        }
        match &request.instance_id {
            Some(instance) => self.check_static(request, instance)?,
            None if request.epoch == 0 => {}
            None => self.check_epoch(request)?,
        }
        self.heartbeat(request)
    }

    fn check_epoch(&self, request: &StreamsGroupHeartbeat) -> Result<(), ApiError> {
        let member = self.group.members.get(&request.member_id);
        let progress = &member.ok_or_else(|| self.unknown_member(&request.member_id))?.progress;
        let is_had = |owned: &Tasks| owned.is_within(&progress.assigned);
        let missed_answer = request.epoch == progress.previous_epoch && request.owned.as_ref().is_some_and(is_had);
        // What a newer version wrote is given up by a member that has nothing.
        let is_known = progress.state != TaskProgress::Unknown || request.owned.as_ref().is_some_and(Tasks::is_empty);
        if is_known && (request.epoch == progress.epoch || missed_answer) {
            return Ok(());
        }
        let differs = if request.epoch > progress.epoch { "greater" } else { "smaller" };
        let message = format!(
            "The streams group member has a {differs} member epoch ({}) than the one known by the group coordinator \
             ({}). The member must abandon all its partitions and rejoin.",
            request.epoch, progress.epoch
        );
        Err(ApiError::new(ErrorCode::FencedMemberEpoch, message))
    }

    /// Checks a static member; one that joins under a new member id takes over the place of its instance.
    fn check_static(&mut self, request: &StreamsGroupHeartbeat, instance: &InstanceId) -> Result<(), ApiError> {
        let joins = request.epoch == 0;
        let Some(owner) = self.group.instances.get(instance).cloned() else {
            return if joins { Ok(()) } else { Err(unknown_instance(instance)) };
        };
        if !joins {
            self.check_owner(instance, &owner, &request.member_id)?;
            return self.check_epoch(request);
        }
        let before = self.group.member(&owner)?.clone();
        if before.progress.epoch != LEAVING_STATIC {
            let message = format!(
                "Static member {} with instance id {instance} cannot join the group because the instance id is owned by \
                 {owner} member.",
                request.member_id
            );
            return Err(ApiError::new(ErrorCode::UnreleasedInstanceId, message));
        }
        let (new_id, target) = (&request.member_id, self.group.targets.get(&owner).cloned().unwrap_or_default());
        self.remove_member(&owner);
        self.write(GroupRecord::StreamsMember(self.key(new_id), Some((*before.facts).clone())));
        self.write(GroupRecord::StreamsTarget(self.key(new_id), Some(target.to_target())));
        let progress = StreamsProgress { epoch: 0, previous_epoch: 0, ..(*before.progress).clone() };
        self.write(GroupRecord::StreamsAssignment(self.key(new_id), Some(progress.to_value())));
        Ok(())
    }

    fn leave(&mut self, request: &StreamsGroupHeartbeat) -> Result<StreamsMemberAlive, ApiError> {
        let member_id = match &request.instance_id {
            Some(instance) => {
                let owner = self.group.instances.get(instance).ok_or_else(|| unknown_instance(instance))?.clone();
                self.check_owner(instance, &owner, &request.member_id)?;
                owner
            }
            None => request.member_id.clone(),
        };
        let member = self.group.members.get(&member_id).ok_or_else(|| self.unknown_member(&member_id))?.clone();
        if request.shuts_down {
            (self.group.soft.shutdown_by, self.has_changed) = (Some(member_id.clone()), true);
        }
        if request.epoch == LEAVING {
            self.fence_members(std::slice::from_ref(&member_id));
        } else {
            // Its session runs on, and its tasks wait for it.
            let assigned = member.progress.assigned.clone();
            let epochs = assigned.active.iter().map(|task| (task.clone(), 0)).collect();
            let left = StreamsProgress {
                epoch: LEAVING_STATIC,
                previous_epoch: member.progress.epoch,
                assigned,
                epochs,
                ..StreamsProgress::joining()
            };
            self.write(GroupRecord::StreamsAssignment(self.key(&member_id), Some(left.to_value())));
        }
        Ok(StreamsMemberAlive {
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

    fn remove_member(&mut self, member_id: &MemberId) {
        self.write(GroupRecord::StreamsAssignment(self.key(member_id), None));
        self.write(GroupRecord::StreamsTarget(self.key(member_id), None));
        self.write(GroupRecord::StreamsMember(self.key(member_id), None));
        let timers: [fn(GroupId, MemberId) -> GroupTimer; 2] = [GroupTimer::Session, GroupTimer::Revocation];
        self.timers.extend(timers.map(|timer| TimerChange::Cancel(timer(self.id.clone(), member_id.clone()))));
        self.group.soft.offsets.remove(member_id);
    }

    /// Takes members out for good: the others get their tasks.
    pub(super) fn fence_members(&mut self, member_ids: &[MemberId]) {
        member_ids.iter().for_each(|member_id| self.remove_member(member_id));
        if self.records.is_empty() {
            return;
        }
        self.group.soft.endpoint_epoch += 1;
        // It was fitted when the first member joined; if the topics have changed since, the next heartbeat says how.
        let fitted = self.fit_topology().unwrap_or_else(|_| Arc::new(FittedTopology::default()));
        self.raise_epoch(true, &fitted);
        if self.group.members.is_empty() {
            (self.group.soft.shutdown_by, self.group.soft.is_delayed) = (None, false);
            self.timers.push(TimerChange::Cancel(GroupTimer::InitialDelay(self.id.clone())));
            // The next first member need not wait for the interval.
            let value = TargetEpochValue { epoch: self.group.epoch(), assigned_ms: 0 };
            self.write(GroupRecord::StreamsTargetEpoch(self.id.clone(), Some(value)));
        }
    }

    /// A session, the time to give tasks back, or the initial delay has ended.
    pub(super) fn expire(&mut self, timer: &GroupTimer) {
        match timer {
            GroupTimer::InitialDelay(_) => {
                (self.group.soft.is_delayed, self.has_changed) = (false, true);
                if let Ok(fitted) = self.fit_topology() {
                    self.assign(&fitted);
                }
            }
            GroupTimer::Session(_, member_id) | GroupTimer::Revocation(_, member_id) => {
                let Some(member) = self.group.members.get(member_id) else { return };
                let is_late = member.progress.state == TaskProgress::Unrevoked;
                if is_late || matches!(timer, GroupTimer::Session(..)) {
                    self.fence_members(std::slice::from_ref(member_id));
                }
            }
            _ => {}
        }
    }
}
