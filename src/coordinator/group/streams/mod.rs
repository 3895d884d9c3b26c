//! A streams group (KIP-1071): the coordinator knows the topology of an application, and assigns its tasks.
//!
//! ```text
//!  record     the records                     topology   partition counts, missing topics
//!  tasks      tasks and their roles           assignor   the members' target assignments
//!  member     how a member reaches its target heartbeat  the heartbeat handler
//! ```
//!
//! Invariants: tasks are assigned only while the topology matches the existing topics; otherwise every target
//! assignment is empty. All of this is hard (persisted) state, except for [`StreamsSoftState`].

mod assignor;
mod describe;
mod heartbeat;
mod leaving;
mod member;
pub mod messages;
pub mod record;
mod requests;
#[cfg(test)]
pub mod script;
pub mod tasks;
pub mod topology;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use self::member::{StreamsMemberState, StreamsProgress};
use self::record::{KeyValue, StreamsMemberValue, TopologyValue};
use self::tasks::{TaskId, Tasks};
use self::topology::ConfiguredTopology;
use super::causes::ConsumedPartitions;
use super::consumer::record::{MemberKey, TargetEpochValue};
use super::modern::update::ModernUpdate;
use super::modern::{GroupKind, ModernGroup, ModernMember};
use super::record::GroupRecord;
use super::requests::{CommitOffsets, GroupId, GroupState, GroupTimer, GroupType, InstanceId, MemberId};
use crate::message::NullableStruct;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, TopicName};
use ottla_config::GroupSettings;
use ottla_image::ClusterImage;

pub(super) type StreamsGroup = ModernGroup<StreamsKind>;
type StreamsMember = ModernMember<StreamsMemberValue, StreamsProgress>;

/// Collects the changes of one decision about a streams group.
pub(super) type StreamsUpdate<'a> = ModernUpdate<'a, StreamsKind>;

/// In-memory state of the shard's leader, which the next leader rebuilds.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
struct StreamsSoftState {
    /// The metadata log offset at which the topology was resolved, and the result.
    configured_at: Offset,
    configured: Option<Arc<ConfiguredTopology>>,
    /// The group was empty, and is waiting for more members before it assigns tasks.
    is_delayed: bool,
    /// The member that requested the shutdown of the application.
    shutdown_by: Option<MemberId>,
    /// Incremented whenever the partitions that an endpoint serves change.
    endpoint_epoch: i32,
    /// The offset up to which each member has restored each task.
    offsets: BTreeMap<MemberId, Arc<BTreeMap<TaskId, Offset>>>,
}

/// The state that is specific to streams groups.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct StreamsKind {
    /// The topology epoch, if the topology matched the topics at the last group epoch increment; otherwise -1.
    validated_topology_epoch: i32,
    /// The settings that target assignments depend on, as of the last group epoch increment.
    assignment_configs: Vec<KeyValue>,
    topology: Option<Arc<TopologyValue>>,
    soft: StreamsSoftState,
}

impl Default for StreamsKind {
    fn default() -> StreamsKind {
        let soft = StreamsSoftState::default();
        StreamsKind { validated_topology_epoch: -1, assignment_configs: Vec::new(), topology: None, soft }
    }
}

impl StreamsGroup {
    /// The topics that the application reads, while it has members.
    pub(super) fn subscribed_topics(&self) -> BTreeSet<TopicName> {
        let parts =
            self.own.topology.iter().filter(|_| !self.members.is_empty()).flat_map(|known| &known.subtopologies);
        parts
            .flat_map(|part| part.sources.iter().chain(part.repartition_sources.iter().map(|topic| &topic.name)))
            .cloned()
            .collect()
    }

    /// Rejects a commit unless it comes from a member, or from a non-member while the group is empty.
    pub(super) fn check_commit(&self, request: &CommitOffsets) -> Result<Option<i32>, ErrorCode> {
        let is_named = !request.member_id.is_empty() || request.instance_id.is_some();
        if request.generation < 0 && (self.members.is_empty() || request.transaction.is_some() && !is_named) {
            return Ok(None);
        }
        let progress = &self.member(&request.member_id)?.progress;
        if request.transaction.is_none() && !request.knows_group_id_not_found {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let stale =
            if request.knows_group_id_not_found { ErrorCode::StaleMemberEpoch } else { ErrorCode::IllegalGeneration };
        if request.generation > progress.epoch {
            return Err(stale);
        }
        // The client may not have received the newest epoch. It may still commit for tasks that it has owned since the
        // epoch in its request.
        let had = |topic: &TopicName, partition| {
            let parts = self.own.topology.iter().flat_map(|known| &known.subtopologies);
            let mut readers = parts.filter(|part| {
                part.sources.contains(topic) || part.repartition_sources.iter().any(|source| source.name == *topic)
            });
            readers.any(|part| {
                let task = TaskId { subtopology: part.id.clone(), partition };
                let since = progress.epochs.get(&task).filter(|_| progress.is_active(&task));
                since.is_some_and(|epoch| *epoch <= request.generation)
            })
        };
        let is_current = request.generation == progress.epoch;
        let mut partitions = request
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(move |partition| (&topic.name, partition.index)));
        if is_current || partitions.all(|(topic, partition)| had(topic, partition)) { Ok(None) } else { Err(stale) }
    }

    /// Returns the group without the soft state that only the shard's leader has.
    #[cfg(test)]
    pub(super) fn hard(&self) -> StreamsGroup {
        let mut hard = self.clone();
        hard.own.soft = StreamsSoftState::default();
        hard
    }
}

impl GroupKind for StreamsKind {
    type Metadata = StreamsMemberValue;
    type Progress = StreamsProgress;
    type Target = Tasks;

    const TYPE: GroupType = GroupType::Streams;
    const MEMBER_TIMERS: &'static [fn(GroupId, MemberId) -> GroupTimer] =
        &[GroupTimer::Session, GroupTimer::Revocation];

    fn replay(group: &mut StreamsGroup, record: &GroupRecord) {
        match record {
            GroupRecord::StreamsGroup(_, Some(value)) => {
                group.epoch = value.epoch;
                group.metadata_hash = value.metadata_hash;
                group.own.validated_topology_epoch = value.validated_topology_epoch;
                group.own.assignment_configs.clone_from(&value.assignment_configs);
            }
            GroupRecord::StreamsTargetEpoch(_, value) => group.put_target_epoch(value.as_ref()),
            GroupRecord::StreamsMember(key, value) => group.put_metadata(&key.member_id, value.as_ref()),
            GroupRecord::StreamsTarget(key, value) => {
                group.put_target(&key.member_id, value.as_ref().map(Tasks::from_target))
            }
            GroupRecord::StreamsAssignment(key, value) => {
                group.put_assignment(&key.member_id, value.as_ref().map(StreamsProgress::from_value));
            }
            GroupRecord::StreamsTopology(_, value) => group.own.topology = value.clone().map(Arc::new),
            // The group's tombstone, and the records of other group types.
            _ => {}
        }
    }

    fn state(group: &StreamsGroup) -> GroupState {
        let topology_epoch = group.own.topology.as_ref().map_or(-1, |topology| topology.epoch);
        match group.own.validated_topology_epoch == topology_epoch {
            true => group.reconciliation_state(StreamsProgress::has_reached),
            false => GroupState::NotReady,
        }
    }

    fn member_record(key: MemberKey, metadata: Option<StreamsMemberValue>) -> GroupRecord {
        GroupRecord::StreamsMember(key, metadata)
    }

    fn progress_record(key: MemberKey, progress: Option<&Self::Progress>) -> GroupRecord {
        GroupRecord::StreamsAssignment(key, progress.map(StreamsProgress::to_value))
    }

    fn target_record(key: MemberKey, target: Option<&Self::Target>) -> GroupRecord {
        GroupRecord::StreamsTarget(key, target.map(Tasks::to_target))
    }

    fn target_epoch_record(id: GroupId, value: Option<TargetEpochValue>) -> GroupRecord {
        GroupRecord::StreamsTargetEpoch(id, value)
    }

    fn tombstones(&self, id: &GroupId) -> Vec<GroupRecord> {
        vec![GroupRecord::StreamsTopology(id.clone(), None), GroupRecord::StreamsGroup(id.clone(), None)]
    }

    fn new_member() -> StreamsMember {
        let metadata = StreamsMemberValue {
            instance_id: None,
            rack_id: None,
            client_id: "".into(),
            client_host: "".into(),
            rebalance_timeout_ms: -1,
            topology_epoch: 0,
            process_id: "".into(),
            endpoint: NullableStruct(None),
            client_tags: Vec::new(),
        };
        StreamsMember { metadata: Arc::new(metadata), progress: Arc::new(StreamsProgress::joining()) }
    }

    fn client(metadata: &StreamsMemberValue) -> (&Arc<str>, &Arc<str>) {
        (&metadata.client_id, &metadata.client_host)
    }

    fn gained(before: &Self::Target, next: &Self::Target) -> usize {
        next.active.difference(&before.active).count()
    }

    fn rebalance_timeout_ms(metadata: &StreamsMemberValue) -> i32 {
        metadata.rebalance_timeout_ms
    }

    fn read_partitions(group: &StreamsGroup, member: &StreamsMember, _: &ClusterImage) -> ConsumedPartitions {
        let mut read = ConsumedPartitions::new();
        for part in group.own.topology.iter().flat_map(|known| &known.subtopologies) {
            for task in member.progress.assigned.active.iter().filter(|task| task.subtopology == part.id) {
                let topics = part.sources.iter().chain(part.repartition_sources.iter().map(|topic| &topic.name));
                read.extend(topics.map(|topic| (topic.clone(), task.partition)));
            }
        }
        read
    }

    fn epoch_of(progress: &StreamsProgress) -> i32 {
        progress.epoch
    }

    fn session_timeout_ms(_: &StreamsMember, settings: &GroupSettings) -> i32 {
        settings.streams_session_timeout_ms
    }

    fn instance(metadata: &StreamsMemberValue) -> Option<&InstanceId> {
        metadata.instance_id.as_ref()
    }

    fn revocation_timeout_ms(member: &StreamsMember) -> Option<i32> {
        (member.progress.state == StreamsMemberState::Unrevoked).then_some(member.metadata.rebalance_timeout_ms)
    }

    fn forget(&mut self, member_id: &MemberId) {
        self.soft.offsets.remove(member_id);
    }
}
