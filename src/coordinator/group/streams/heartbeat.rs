//! StreamsGroupHeartbeat: how members join a streams group and receive their tasks (pure).
//!
//! Invariants: a heartbeat increments the group epoch at most once. The response always lists whatever prevents the
//! application from running, so that the client discards its earlier statuses. The messages match Kafka's, because
//! clients log them.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::assignor::{StreamsAssignorMember, sticky};
use super::member::{StreamsProgress, TaskReconciliation};
use super::messages::{EndpointPartitions, StreamsGroupHeartbeat, StreamsHeartbeatReply};
use super::record::{KeyValue, StreamsGroupValue, StreamsMemberValue, TopologyValue};
use super::tasks::{TaskId, Tasks};
use super::topology::{ConfiguredTopology, StatusDetail, StreamsStatus, fit, topics};
use super::{GroupRecord, StreamsMember, StreamsUpdate};
use crate::group::causes::RebalanceCause;
use crate::group::limits::after;
use crate::group::requests::{GroupTimer, MemberId};
use crate::group::subscriptions::hash_topics;
use crate::message::NullableStruct;
use crate::shard::TimerChange;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{PartitionIndex, TopicName};

impl StreamsGroupHeartbeat {
    /// Merges the member metadata in this request with the previously stored metadata.
    fn member_metadata(&self, before: Option<&StreamsMemberValue>) -> StreamsMemberValue {
        let endpoint = match (&self.endpoint, before) {
            (None, Some(before)) if self.epoch != 0 => before.endpoint.clone(),
            (endpoint, _) => NullableStruct(endpoint.clone()),
        };
        let mut client_tags =
            self.client_tags.clone().unwrap_or_else(|| before.map_or_else(Vec::new, |known| known.client_tags.clone()));
        client_tags.sort_unstable();
        StreamsMemberValue {
            instance_id: self.instance_id.clone().or_else(|| before.and_then(|known| known.instance_id.clone())),
            rack_id: self.rack_id.clone().or_else(|| before.and_then(|known| known.rack_id.clone())),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            rebalance_timeout_ms: self
                .rebalance_timeout_ms
                .unwrap_or_else(|| before.map_or(-1, |known| known.rebalance_timeout_ms)),
            topology_epoch: self
                .topology
                .as_ref()
                .map_or_else(|| before.map_or(0, |known| known.topology_epoch), |topology| topology.epoch),
            process_id: self
                .process_id
                .clone()
                .unwrap_or_else(|| before.map_or_else(|| "".into(), |known| known.process_id.clone())),
            endpoint,
            client_tags,
        }
    }
}

impl StreamsUpdate<'_> {
    /// Handles a heartbeat from a member that joins or stays in the group.
    pub(super) fn heartbeat(&mut self, request: &StreamsGroupHeartbeat) -> Result<StreamsHeartbeatReply, ApiError> {
        let member_id = &request.member_id;
        let was_empty = self.group.members.is_empty();
        let before = self.group.members.get(member_id).cloned();
        let has_new_metadata = self.update_member(request, before.as_ref());
        let change = has_new_metadata.then_some(RebalanceCause::SettingsChanged);
        self.note_heartbeat(member_id, request.epoch == 0, before.map(|member| member.progress.epoch), change);
        self.store_topology(request.topology.as_ref())?;
        let configured = self.resolve_topology()?;
        self.check_owned(request.owned.as_ref(), &configured)?;
        self.raise_epoch(has_new_metadata, &configured);
        if was_empty && self.settings.streams_initial_rebalance_delay_ms > 0 {
            self.group.own.soft.is_delayed = true;
            let deadline = after(self.context.now, self.settings.streams_initial_rebalance_delay_ms);
            self.timers.push(TimerChange::Set(GroupTimer::InitialDelay(self.id.clone()), deadline));
        }
        self.assign(&configured);
        let has_moved = self.reconcile(member_id, request.owned.as_ref());
        self.start_session(member_id);
        if request.shuts_down {
            self.group.own.soft.shutdown_by = Some(member_id.clone());
            self.has_changed = true;
        }
        if let Some(offsets) = &request.offsets {
            self.group.own.soft.offsets.insert(member_id.clone(), Arc::new(offsets.clone()));
            self.has_changed = true;
        }
        let member = self.group.member(member_id)?;
        let epoch = member.progress.epoch;
        let is_told = request.epoch == 0 || has_moved;
        let endpoint_epoch = self.group.own.soft.endpoint_epoch;
        Ok(StreamsHeartbeatReply {
            member_id: member_id.clone(),
            epoch,
            heartbeat_interval_ms: self.settings.streams_heartbeat_interval_ms,
            task_offset_interval_ms: self.settings.streams_task_offset_interval_ms,
            acceptable_recovery_lag: self.settings.streams_acceptable_recovery_lag,
            statuses: self.statuses(member, &configured),
            tasks: is_told.then(|| member.progress.assigned.clone()),
            endpoint_epoch,
            endpoints: (request.endpoint_epoch != endpoint_epoch).then(|| self.endpoints(&configured)),
            missing_topics: configured.missing.clone(),
        })
    }

    /// Stores the member's metadata if it has changed. Returns true if the change requires a new assignment.
    fn update_member(&mut self, request: &StreamsGroupHeartbeat, before: Option<&StreamsMember>) -> bool {
        let metadata = request.member_metadata(before.map(|member| &*member.metadata));
        let Some(before) = before.map(|member| member.metadata.clone()) else {
            self.record_endpoint(metadata.endpoint.0.is_some());
            self.write(GroupRecord::StreamsMember(self.key(&request.member_id), Some(metadata)));
            return true;
        };
        if *before == metadata {
            return false;
        }
        self.record_endpoint(before.endpoint != metadata.endpoint);
        let matters = before.topology_epoch != metadata.topology_epoch
            || before.rack_id != metadata.rack_id
            || before.client_tags != metadata.client_tags
            || before.process_id != metadata.process_id;
        let is_static = metadata.instance_id.is_some();
        self.write(GroupRecord::StreamsMember(self.key(&request.member_id), Some(metadata)));
        matters || !is_static
    }

    fn record_endpoint(&mut self, has_changed: bool) {
        if has_changed {
            self.group.own.soft.endpoint_epoch += 1;
            self.has_changed = true;
        }
    }

    /// Stores the topology of the first member. A member with an older topology may keep using it for a while.
    fn store_topology(&mut self, topology: Option<&TopologyValue>) -> Result<(), ApiError> {
        let Some(topology) = topology else { return Ok(()) };
        match &self.group.own.topology {
            None => {
                self.write(GroupRecord::StreamsTopology(self.id.clone(), Some(topology.clone())));
                self.group.own.soft.configured = None;
                Ok(())
            }
            Some(known) if known.epoch > topology.epoch || **known == *topology => Ok(()),
            Some(_) => Err(ApiError::new(ErrorCode::InvalidRequest, "Topology updates are not supported yet.")),
        }
    }

    /// Resolves the topology against the current topics, if either has changed.
    pub(super) fn resolve_topology(&mut self) -> Result<Arc<ConfiguredTopology>, ApiError> {
        let at = self.context.image.index.next_offset;
        if let Some(configured) =
            self.group.own.soft.configured.as_ref().filter(|_| self.group.own.soft.configured_at == at)
        {
            return Ok(configured.clone());
        }
        let Some(topology) = self.group.own.topology.clone() else {
            let message = "The topology is null and the group topology is also null.";
            return Err(ApiError::new(ErrorCode::InvalidRequest, message));
        };
        let configured = Arc::new(fit(&topology, self.context.image)?);
        self.group.own.soft.configured_at = at;
        self.group.own.soft.configured = Some(configured.clone());
        self.has_changed = true;
        Ok(configured)
    }

    /// Rejects tasks that are not in the topology.
    fn check_owned(&self, owned: Option<&Tasks>, configured: &ConfiguredTopology) -> Result<(), ApiError> {
        let Some(owned) = owned.filter(|_| configured.is_ready()) else { return Ok(()) };
        for TaskId { subtopology, partition } in owned.all() {
            let message = match configured.subtopologies.get(subtopology) {
                Some(part) if (0..part.tasks).contains(partition) => continue,
                Some(part) => format!(
                    "Task {partition} for subtopology {subtopology} is invalid. Number of tasks for this \
                     subtopology: {}",
                    part.tasks
                ),
                None => format!("Subtopology {subtopology} does not exist in the topology."),
            };
            return Err(ApiError::new(ErrorCode::InvalidRequest, message));
        }
        Ok(())
    }

    /// The settings that target assignments depend on.
    fn assignment_configs(&self) -> Vec<KeyValue> {
        let standbys = self.settings.streams_num_standby_replicas.to_string();
        let tags = self.settings.streams_rack_aware_assignment_tags.join(",");
        let config = |key: &str, value: String| KeyValue { key: key.into(), value: value.into() };
        let tags = (!tags.is_empty()).then(|| config("rack.aware.assignment.tags", tags));
        std::iter::once(config("num.standby.replicas", standbys)).chain(tags).collect()
    }

    /// Increments the group epoch if a member, a topic or a setting has changed.
    pub(super) fn raise_epoch(&mut self, has_changed: bool, configured: &ConfiguredTopology) {
        let Some(topology) = self.group.own.topology.clone() else { return };
        let known = &self.group;
        let next = StreamsGroupValue {
            epoch: known.epoch.saturating_add(1),
            metadata_hash: hash_topics(&topics(&topology), self.context.image),
            validated_topology_epoch: if configured.is_ready() { topology.epoch } else { -1 },
            assignment_configs: self.assignment_configs(),
        };
        let differs = next.metadata_hash != known.metadata_hash
            || next.validated_topology_epoch != known.own.validated_topology_epoch
            || next.assignment_configs != known.own.assignment_configs;
        if has_changed || differs {
            self.write(GroupRecord::StreamsGroup(self.id.clone(), Some(next)));
        }
    }

    /// True if the group has a new epoch but the computation of its target assignment is delayed.
    fn is_waiting(&self) -> bool {
        let group = &self.group;
        let interval_ms = self.settings.streams_assignment_interval_ms;
        group.epoch > group.assignment_epoch && (group.own.soft.is_delayed || !self.is_assignment_due(interval_ms))
    }

    /// Computes the targets of all members if the group has a new epoch.
    pub(super) fn assign(&mut self, configured: &ConfiguredTopology) {
        if self.group.epoch <= self.group.assignment_epoch || self.is_waiting() {
            return;
        }
        let group = &self.group;
        let input = |(member_id, member): (&MemberId, &StreamsMember)| StreamsAssignorMember {
            process: member.metadata.process_id.clone(),
            before: member.progress.assigned.clone(),
            offsets: group.own.soft.offsets.get(member_id).map_or_else(BTreeMap::new, |offsets| (**offsets).clone()),
        };
        let members: Vec<StreamsAssignorMember> = group.members.iter().map(input).collect();
        let standbys = usize::try_from(self.settings.streams_num_standby_replicas).unwrap_or(0);
        let targets = match configured.is_ready() {
            true => sticky(&members, configured, standbys),
            false => vec![Tasks::default(); members.len()],
        };
        self.set_targets(targets);
    }

    /// Moves a member one step towards its target assignment. Returns true if its tasks have changed.
    fn reconcile(&mut self, member_id: &MemberId, owned: Option<&Tasks>) -> bool {
        let Some(member) = self.group.members.get(member_id).cloned() else { return false };
        let target = self.group.target(member_id);
        let others = || self.group.members.iter().filter(|(id, _)| *id != member_id).map(|(_, other)| other);
        let is_active_elsewhere = |task: &TaskId| others().any(|other| other.progress.is_active(task));
        let is_in_process = |task: &TaskId| {
            let mut process = others().filter(|other| other.metadata.process_id == member.metadata.process_id);
            process.any(|other| other.progress.assigned.all().chain(other.progress.revoking.all()).any(|at| at == task))
        };
        let epoch = self.group.assignment_epoch;
        let is_active_elsewhere = &is_active_elsewhere;
        let is_in_process = &is_in_process;
        let step = TaskReconciliation { epoch, target: &target, owned, is_active_elsewhere, is_in_process };
        let Some(progress) = step.of(&member.progress) else { return false };
        self.advance(member_id, &progress);
        let has_moved = progress.assigned != member.progress.assigned;
        self.record_endpoint(has_moved && member.metadata.endpoint.0.is_some());
        has_moved
    }

    fn statuses(&self, member: &StreamsMember, configured: &ConfiguredTopology) -> Vec<StatusDetail> {
        let mut statuses = Vec::new();
        let own = member.metadata.topology_epoch;
        let known = self.group.own.topology.as_ref().map_or(0, |known| known.epoch);
        if own < known {
            let detail = format!("The member's topology epoch {own} is behind the group's topology epoch {known}.");
            statuses.push((StreamsStatus::StaleTopology, detail));
        }
        if self.is_waiting() {
            let why = if self.group.own.soft.is_delayed { "initial rebalance delay" } else { "assignment interval" };
            statuses
                .push((StreamsStatus::AssignmentDelayed, format!("Assignment delayed due to the configured {why}.")));
        }
        statuses.extend(configured.problem.clone());
        if let Some(member_id) = &self.group.own.soft.shutdown_by {
            let detail = format!(
                "Streams group member {member_id} encountered a fatal error and requested a shutdown for the entire \
                 application."
            );
            statuses.push((StreamsStatus::ShutdownApplication, detail));
        }
        let tags = self.settings.streams_rack_aware_assignment_tags.iter();
        let has_tag = |tag: &&String| member.metadata.client_tags.iter().any(|own| *own.key == ***tag);
        let missing: Vec<&str> = tags.filter(|tag| !has_tag(tag)).map(String::as_str).collect();
        if !missing.is_empty() {
            let detail = format!(
                "Missing required client tags for rack-aware standby assignment: {}. Configure them via \
                 'client.tag.<tagKey>' in your Streams config.",
                missing.join(", ")
            );
            statuses.push((StreamsStatus::MissingClientTags, detail));
        }
        statuses
    }

    /// The partitions that each endpoint serves.
    fn endpoints(&self, configured: &ConfiguredTopology) -> Vec<EndpointPartitions> {
        let partitions = |tasks: &[&super::tasks::TaskSet]| {
            let mut topics: BTreeMap<TopicName, Vec<PartitionIndex>> = BTreeMap::new();
            for TaskId { subtopology, partition } in tasks.iter().flat_map(|tasks| tasks.iter()) {
                let sources = configured.subtopologies.get(subtopology).into_iter().flat_map(|part| &part.sources);
                // A topic with fewer partitions does not have this one.
                for topic in sources.filter(|topic| configured.sizes.get(*topic).is_some_and(|size| partition < size)) {
                    topics.entry(topic.clone()).or_default().push(*partition);
                }
            }
            topics.into_iter().collect()
        };
        let of_member = |member: &StreamsMember| {
            let StreamsProgress { assigned, .. } = &*member.progress;
            Some(EndpointPartitions {
                endpoint: member.metadata.endpoint.0.clone()?,
                active: partitions(&[&assigned.active]),
                standby: partitions(&[&assigned.standby, &assigned.warmup]),
            })
        };
        self.group.members.values().filter_map(of_member).collect()
    }
}
