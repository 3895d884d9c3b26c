//! Membership for consumer, share and streams groups, in which the coordinator computes the assignment (pure).
//!
//! All three have members with epochs, a target assignment for each member, and the same records and timers for these.
//! A [`GroupKind`] supplies the rest: what is assigned, and how a member reaches its target.
//!
//! Invariants: member epoch ≤ assignment epoch ≤ group epoch. `instances` changes only through member records. Cloning
//! is cheap: an update changes its own copy of the group record by record, as replay does.

mod notes;
pub(super) mod update;

use std::fmt::Debug;
use std::sync::Arc;

use imbl::OrdMap;

use super::causes::{ConsumedPartitions, MemberLabel};
use super::consumer::record::{MemberKey, TargetEpochValue};
use super::limits::{after, group_settings};
use super::record::GroupRecord;
use super::requests::{GroupId, GroupState, GroupTimer, GroupType, InstanceId, MemberId};
use crate::shard::{DecisionContext, TimerChange};
use ottla_base::error::ErrorCode;
use ottla_base::ids::WallMillis;
use ottla_config::GroupSettings;
use ottla_image::ClusterImage;

/// The epoch of a member that leaves permanently.
pub(super) const LEAVING: i32 = -1;
/// The epoch of a static member that left and will come back.
pub(super) const LEAVING_STATIC: i32 = -2;

/// True if a name contains only whitespace, as defined by Java's `trim`. Such a name counts as absent.
pub(super) fn is_blank(name: &str) -> bool {
    name.bytes().all(|byte| byte <= b' ')
}

/// The part of a group that depends on its type.
pub(super) trait GroupKind: Clone + Default + Eq + Debug {
    /// The metadata that a member reports about itself.
    type Metadata: Clone + Eq + Debug;
    /// What a member has been assigned so far.
    type Progress: Clone + Eq + Debug;
    /// A member's target assignment.
    type Target: Clone + Default + Eq + Debug;

    const TYPE: GroupType;
    /// The timers that are cancelled when a member is removed.
    const MEMBER_TIMERS: &'static [fn(GroupId, MemberId) -> GroupTimer];

    /// Applies one record of the group. Compaction leaves only the last one for each key, so any may be the first.
    fn replay(group: &mut ModernGroup<Self>, record: &GroupRecord);
    /// The state of a group that has members.
    fn state(group: &ModernGroup<Self>) -> GroupState;

    fn member_record(key: MemberKey, metadata: Option<Self::Metadata>) -> GroupRecord;
    fn progress_record(key: MemberKey, progress: Option<&Self::Progress>) -> GroupRecord;
    fn target_record(key: MemberKey, target: Option<&Self::Target>) -> GroupRecord;
    fn target_epoch_record(id: GroupId, value: Option<TargetEpochValue>) -> GroupRecord;
    /// The tombstones for the type-specific state, followed by the tombstone of the group.
    fn tombstones(&self, id: &GroupId) -> Vec<GroupRecord>;

    /// A member with no metadata and no assignment.
    fn new_member() -> MemberOf<Self>;
    fn epoch_of(progress: &Self::Progress) -> i32;
    fn session_timeout_ms(member: &MemberOf<Self>, settings: &GroupSettings) -> i32;

    /// The client id and the host of a member.
    fn client(metadata: &Self::Metadata) -> (&Arc<str>, &Arc<str>);
    /// How many partitions or active tasks the next target of a member adds.
    fn gained(before: &Self::Target, next: &Self::Target) -> usize;

    /// The maximum time between two polls of a member; -1 if it does not specify one.
    fn rebalance_timeout_ms(_metadata: &Self::Metadata) -> i32 {
        -1
    }

    /// True for a member whose client may stop sending heartbeats when its application does not poll.
    fn may_fall_silent(_metadata: &Self::Metadata) -> bool {
        false
    }

    /// The partitions whose offsets a member commits.
    fn read_partitions(
        _group: &ModernGroup<Self>,
        _member: &MemberOf<Self>,
        _image: &ClusterImage,
    ) -> ConsumedPartitions {
        Vec::new()
    }

    /// The instance id of a static member.
    fn instance(_metadata: &Self::Metadata) -> Option<&InstanceId> {
        None
    }

    /// The time that a member has to revoke part of its assignment, if it must.
    fn revocation_timeout_ms(_member: &MemberOf<Self>) -> Option<i32> {
        None
    }

    /// Drops the soft state of a member that was removed.
    fn forget(&mut self, _member_id: &MemberId) {}
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ModernMember<Metadata, Progress> {
    pub(super) metadata: Arc<Metadata>,
    pub(super) progress: Arc<Progress>,
}

pub(super) type MemberOf<K> = ModernMember<<K as GroupKind>::Metadata, <K as GroupKind>::Progress>;

/// A group in which the coordinator computes the assignment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ModernGroup<K: GroupKind> {
    pub(super) epoch: i32,
    /// A hash of the group's topics at the last epoch increment.
    pub(super) metadata_hash: i64,
    /// The group epoch that the targets were computed for.
    pub(super) assignment_epoch: i32,
    /// When the targets were computed; 0 if the next computation does not have to wait.
    assigned_ms: WallMillis,
    pub(super) members: OrdMap<MemberId, ModernMember<K::Metadata, K::Progress>>,
    pub(super) targets: OrdMap<MemberId, Arc<K::Target>>,
    pub(super) instances: OrdMap<InstanceId, MemberId>,
    pub(super) own: K,
}

impl<K: GroupKind> ModernGroup<K> {
    /// Creates a group without members that has no records in the journal yet.
    pub(super) fn new() -> ModernGroup<K> {
        ModernGroup {
            epoch: 1,
            metadata_hash: 0,
            assignment_epoch: 1,
            assigned_ms: 0,
            members: OrdMap::new(),
            targets: OrdMap::new(),
            instances: OrdMap::new(),
            own: K::default(),
        }
    }

    pub(super) fn replay(&mut self, record: &GroupRecord) {
        K::replay(self, record);
    }

    pub(super) fn state(&self) -> GroupState {
        if self.members.is_empty() { GroupState::Empty } else { K::state(self) }
    }

    /// The state of a group whose members reach their targets step by step.
    pub(super) fn reconciliation_state(&self, has_reached: fn(&K::Progress, i32) -> bool) -> GroupState {
        if self.epoch > self.assignment_epoch {
            GroupState::Assigning
        } else if self.members.values().all(|member| has_reached(&member.progress, self.assignment_epoch)) {
            GroupState::Stable
        } else {
            GroupState::Reconciling
        }
    }

    pub(super) fn member(&self, member_id: &str) -> Result<&MemberOf<K>, ErrorCode> {
        self.members.get(member_id).ok_or(ErrorCode::UnknownMemberId)
    }

    pub(super) fn label(&self, member_id: &MemberId) -> Option<MemberLabel> {
        let metadata = &self.members.get(member_id)?.metadata;
        Some(MemberLabel::new(member_id, K::instance(metadata), K::client(metadata)))
    }

    /// True if every member has the epoch of the group.
    pub(super) fn is_epoch_converged(&self) -> bool {
        self.members.values().all(|member| K::epoch_of(&member.progress) == self.epoch)
    }

    /// The target of a member; empty if it has none yet.
    pub(super) fn target(&self, member_id: &str) -> Arc<K::Target> {
        self.targets.get(member_id).cloned().unwrap_or_default()
    }

    /// Rejects an offset fetch from a member whose epoch is not current.
    pub(super) fn check_fetch(&self, member_id: &str, epoch: i32) -> Result<(), ErrorCode> {
        let is_current = K::epoch_of(&self.member(member_id)?.progress) == epoch;
        if is_current { Ok(()) } else { Err(ErrorCode::StaleMemberEpoch) }
    }

    /// The records that delete the group, without its offsets.
    pub(super) fn tombstones(&self, id: &GroupId) -> Vec<GroupRecord> {
        let key = |member_id: &MemberId| MemberKey { group: id.clone(), member_id: member_id.clone() };
        let mut records: Vec<_> = self.members.keys().map(|member| K::progress_record(key(member), None)).collect();
        records.extend(self.targets.keys().map(|member| K::target_record(key(member), None)));
        records.push(K::target_epoch_record(id.clone(), None));
        records.extend(self.members.keys().map(|member| K::member_record(key(member), None)));
        records.extend(self.own.tombstones(id));
        records
    }

    /// The timers to set after the group is loaded: all session and revocation timeouts restart.
    pub(super) fn timers(&self, id: &GroupId, context: &DecisionContext<'_>) -> Vec<TimerChange<GroupTimer>> {
        let settings = group_settings(context, id);
        let mut timers = Vec::new();
        for (member_id, member) in &self.members {
            let session = GroupTimer::Session(id.clone(), member_id.clone());
            timers.push(TimerChange::Set(session, after(context.now, K::session_timeout_ms(member, &settings))));
            if let Some(timeout_ms) = K::revocation_timeout_ms(member) {
                let revocation = GroupTimer::Revocation(id.clone(), member_id.clone());
                timers.push(TimerChange::Set(revocation, after(context.now, timeout_ms)));
            }
        }
        timers
    }

    /// Replays the record of a member.
    pub(super) fn put_metadata(&mut self, member_id: &MemberId, metadata: Option<&K::Metadata>) {
        if let Some(instance) = self.members.get(member_id).and_then(|member| K::instance(&member.metadata))
            && self.instances.get(instance) == Some(member_id)
        {
            self.instances.remove(instance);
        }
        let Some(metadata) = metadata else { return drop(self.members.remove(member_id)) };
        if let Some(instance) = K::instance(metadata) {
            self.instances.insert(instance.clone(), member_id.clone());
        }
        self.members.entry(member_id.clone()).or_insert_with(K::new_member).metadata = Arc::new(metadata.clone());
    }

    /// Replays the assignment of a member, whose own record may come later in the journal.
    pub(super) fn put_assignment(&mut self, member_id: &MemberId, progress: Option<K::Progress>) {
        if progress.is_some() || self.members.contains_key(member_id) {
            let member = self.members.entry(member_id.clone()).or_insert_with(K::new_member);
            member.progress = progress.map_or_else(|| K::new_member().progress, Arc::new);
        }
    }

    pub(super) fn put_target(&mut self, member_id: &MemberId, target: Option<K::Target>) {
        match target {
            Some(target) => self.targets.insert(member_id.clone(), Arc::new(target)),
            None => self.targets.remove(member_id),
        };
    }

    pub(super) fn put_target_epoch(&mut self, value: Option<&TargetEpochValue>) {
        (self.assignment_epoch, self.assigned_ms) = value.map_or((1, 0), |value| (value.epoch, value.assigned_ms));
    }
}
