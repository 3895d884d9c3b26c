//! A streams group (KIP-1071): the coordinator knows the topology of an application, and assigns its tasks.
//!
//! ```text
//!  record     the records                     topology   partition numbers, missing topics
//!  tasks      tasks and their roles           assignor   the targets of the members
//!  member     how a member reaches its target heartbeat  what a heartbeat leads to
//! ```
//!
//! Invariants: member epoch ≤ assignment epoch ≤ group epoch. Tasks are assigned only while the topology fits the
//! topics that exist; else every target is empty. All of this is hard state, but for [`StreamsSoft`].

mod assignor;
mod describe;
mod heartbeat;
mod leaving;
mod member;
pub mod record;
mod requests;
#[cfg(test)]
pub mod script;
mod tasks;
mod topology;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;

pub use self::describe::{DescribeStreamsGroup, StreamsGroupDescription, StreamsMemberDescription};
pub use self::heartbeat::{EndpointPartitions, StreamsGroupHeartbeat, StreamsMemberAlive};
use self::member::{StreamsProgress, TaskProgress};
use self::record::{StreamsGroupValue, StreamsMemberValue, TopologyValue};
pub use self::tasks::{TaskId, Tasks, lists, tasks};
use self::topology::FittedTopology;
pub use self::topology::StreamsStatus;
use super::consumer::record::{MemberKey, TargetEpochValue};
use super::modern::{ModernGroup, ModernUpdate};
use super::record::GroupRecord;
use super::requests::{CommitOffsets, GroupId, GroupState, GroupTimer, InstanceId, MemberId};
use super::types::Group;
use crate::message::NullableStruct;
use crate::shard::TimerChange;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, TopicName, WallMillis};

/// Collects the changes of one decision about a streams group.
pub(super) type StreamsUpdate<'a> = ModernUpdate<'a, StreamsGroup>;

/// What the leader of the shard knows, and the next one finds out again.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
struct StreamsSoft {
    /// The offset of the metadata log that the topology was fitted at, and what came of it.
    fitted_at: Offset,
    fitted: Option<Arc<FittedTopology>>,
    /// The group was empty, and waits for more members before it assigns.
    is_delayed: bool,
    /// The member that asked for the end of the application.
    shutdown_by: Option<MemberId>,
    /// Rises whenever the partitions behind an endpoint change.
    endpoint_epoch: i32,
    /// How far members have restored tasks.
    offsets: BTreeMap<MemberId, Arc<BTreeMap<TaskId, Offset>>>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct StreamsMember {
    facts: Arc<StreamsMemberValue>,
    progress: Arc<StreamsProgress>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct StreamsGroup {
    facts: StreamsGroupValue,
    /// The group epoch that the targets were computed for.
    assignment_epoch: i32,
    /// When they were; 0 if the next computation need not wait.
    assigned_ms: WallMillis,
    pub(super) members: OrdMap<MemberId, StreamsMember>,
    targets: OrdMap<MemberId, Arc<Tasks>>,
    instances: OrdMap<InstanceId, MemberId>,
    topology: Option<Arc<TopologyValue>>,
    soft: StreamsSoft,
}

impl StreamsGroup {
    /// A group without members, which the journal knows nothing of yet.
    pub(super) fn new() -> StreamsGroup {
        let assignment_configs = Vec::new();
        StreamsGroup {
            facts: StreamsGroupValue { epoch: 1, metadata_hash: 0, validated_topology_epoch: -1, assignment_configs },
            assignment_epoch: 1,
            assigned_ms: 0,
            members: OrdMap::new(),
            targets: OrdMap::new(),
            instances: OrdMap::new(),
            topology: None,
            soft: StreamsSoft::default(),
        }
    }

    pub(super) fn epoch(&self) -> i32 {
        self.facts.epoch
    }

    fn member_mut(&mut self, member_id: &MemberId) -> &mut StreamsMember {
        self.members.entry(member_id.clone()).or_insert_with(|| StreamsMember {
            facts: Arc::new(StreamsMemberValue {
                instance_id: None,
                rack_id: None,
                client_id: "".into(),
                client_host: "".into(),
                rebalance_timeout_ms: -1,
                topology_epoch: 0,
                process_id: "".into(),
                endpoint: NullableStruct(None),
                client_tags: Vec::new(),
            }),
            progress: Arc::new(StreamsProgress::joining()),
        })
    }

    fn put_member(&mut self, member_id: &MemberId, value: Option<&StreamsMemberValue>) {
        let before = self.members.get(member_id).and_then(|member| member.facts.instance_id.clone());
        if let Some(instance) = before
            && self.instances.get(&instance) == Some(member_id)
        {
            self.instances.remove(&instance);
        }
        let Some(value) = value else { return drop(self.members.remove(member_id)) };
        if let Some(instance) = &value.instance_id {
            self.instances.insert(instance.clone(), member_id.clone());
        }
        self.member_mut(member_id).facts = Arc::new(value.clone());
    }

    fn member(&self, member_id: &str) -> Result<&StreamsMember, ErrorCode> {
        self.members.get(member_id).ok_or(ErrorCode::UnknownMemberId)
    }

    /// The topics that the application reads, while it has members.
    pub(super) fn subscribed_topics(&self) -> BTreeSet<TopicName> {
        let parts = self.topology.iter().filter(|_| !self.members.is_empty()).flat_map(|known| &known.subtopologies);
        parts
            .flat_map(|part| part.sources.iter().chain(part.repartition_sources.iter().map(|topic| &topic.name)))
            .cloned()
            .collect()
    }

    /// Refuses a commit that comes neither from a member nor from outside of an empty group.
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
        // The client may not have heard of the newest epoch. For the tasks that it has had since before it may commit.
        let had = |topic: &TopicName, partition| {
            let parts = self.topology.iter().flat_map(|known| &known.subtopologies);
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

    /// Refuses to show offsets to a member that is not, or not any more, what it says.
    pub(super) fn check_fetch(&self, member_id: &str, epoch: i32) -> Result<(), ErrorCode> {
        let is_current = self.member(member_id)?.progress.epoch == epoch;
        if is_current { Ok(()) } else { Err(ErrorCode::StaleMemberEpoch) }
    }

    /// The records that delete the group, without its offsets.
    pub(super) fn tombstones(&self, id: &GroupId) -> Vec<GroupRecord> {
        let key = |member_id: &MemberId| MemberKey { group: id.clone(), member_id: member_id.clone() };
        let mut records: Vec<_> =
            self.members.keys().map(|member| GroupRecord::StreamsAssignment(key(member), None)).collect();
        records.extend(self.targets.keys().map(|member| GroupRecord::StreamsTarget(key(member), None)));
        records.push(GroupRecord::StreamsTargetEpoch(id.clone(), None));
        records.extend(self.members.keys().map(|member| GroupRecord::StreamsMember(key(member), None)));
        records.push(GroupRecord::StreamsTopology(id.clone(), None));
        records.push(GroupRecord::StreamsGroup(id.clone(), None));
        records
    }

    /// The timers of the group after a load: all sessions begin anew, and so does the time to give tasks back.
    pub(super) fn timers(
        &self,
        id: &GroupId,
        now: WallMillis,
        session_timeout_ms: i32,
    ) -> Vec<TimerChange<GroupTimer>> {
        let deadline = |timeout_ms: i32| super::limits::after(now, timeout_ms);
        let mut timers = Vec::new();
        for (member_id, member) in &self.members {
            let session = GroupTimer::Session(id.clone(), member_id.clone());
            timers.push(TimerChange::Set(session, deadline(session_timeout_ms)));
            if member.progress.state == TaskProgress::Unrevoked {
                let timer = GroupTimer::Revocation(id.clone(), member_id.clone());
                timers.push(TimerChange::Set(timer, deadline(member.facts.rebalance_timeout_ms)));
            }
        }
        timers
    }

    /// The group without what its leader alone knows.
    #[cfg(test)]
    pub(super) fn hard(&self) -> StreamsGroup {
        StreamsGroup { soft: StreamsSoft::default(), ..self.clone() }
    }
}

impl ModernGroup for StreamsGroup {
    fn replay(&mut self, record: &GroupRecord) {
        match record {
            GroupRecord::StreamsGroup(_, Some(value)) => self.facts = value.clone(),
            GroupRecord::StreamsTargetEpoch(_, value) => {
                let TargetEpochValue { epoch, assigned_ms } =
                    value.clone().unwrap_or(TargetEpochValue { epoch: 1, assigned_ms: 0 });
                (self.assignment_epoch, self.assigned_ms) = (epoch, assigned_ms);
            }
            GroupRecord::StreamsMember(key, value) => self.put_member(&key.member_id, value.as_ref()),
            GroupRecord::StreamsTarget(key, Some(value)) => {
                self.targets.insert(key.member_id.clone(), Arc::new(Tasks::from_target(value)));
            }
            GroupRecord::StreamsTarget(key, None) => drop(self.targets.remove(&key.member_id)),
            GroupRecord::StreamsAssignment(key, Some(value)) => {
                self.member_mut(&key.member_id).progress = Arc::new(StreamsProgress::from_value(value));
            }
            GroupRecord::StreamsAssignment(key, None) => {
                if let Some(member) = self.members.get_mut(&key.member_id) {
                    member.progress = Arc::new(StreamsProgress::joining());
                }
            }
            GroupRecord::StreamsTopology(_, value) => self.topology = value.clone().map(Arc::new),
            // The end of the group, and the records of other types.
            _ => {}
        }
    }

    fn state(&self) -> GroupState {
        let topology_epoch = self.topology.as_ref().map_or(-1, |topology| topology.epoch);
        if self.members.is_empty() {
            GroupState::Empty
        } else if self.facts.validated_topology_epoch != topology_epoch {
            GroupState::NotReady
        } else if self.facts.epoch > self.assignment_epoch {
            GroupState::Assigning
        } else if self.members.values().all(|member| member.progress.has_reached(self.assignment_epoch)) {
            GroupState::Stable
        } else {
            GroupState::Reconciling
        }
    }

    fn into_group(self) -> Group {
        Group::Streams(self)
    }
}
