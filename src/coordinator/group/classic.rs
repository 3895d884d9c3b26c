//! One classic group: its members, its generation, and the validation of requests to it (pure).
//!
//! Invariants: `instances` maps exactly the members that have an instance id. `pending` and `members` are disjoint.
//! `Empty` ⇒ no members; `Stable` ⇒ the journal contains the group's value. JoinGroup requests are parked only in
//! `PreparingRebalance`, and SyncGroup requests only in `CompletingRebalance`. The transitions are in `update.rs`,
//! `join.rs`, `sync.rs` and `leave.rs`.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use super::embedded::CONSUMER_PROTOCOL;
use super::limits::{GroupLimits, after};
use super::members::{ClassicMember, add_subscribed};
use super::membership::ClassicMembers;
use super::offsets::Expiry;
use super::record::ClassicGroupValue;
use super::requests::{
    GroupDescription, GroupId, GroupState, GroupTimer, InstanceId, JoinedMember, MemberId, Protocol,
};
use crate::shard::TimerChange;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{TopicName, WallMillis};

/// The lifecycle phase of a classic group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum ClassicPhase {
    /// The group has no members; it may have offsets.
    Empty,
    /// Members are joining. The initial delay is present if the group was empty before.
    PreparingRebalance(Option<InitialDelay>),
    /// The leader is computing the assignment.
    CompletingRebalance,
    /// Every member can fetch its assignment.
    Stable,
}

/// The time for which a previously empty group waits for more members before its first rebalance (KIP-134).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct InitialDelay {
    /// The length of the current wait.
    pub(super) delay_ms: i64,
    /// How much longer the group may wait after that.
    pub(super) remaining_ms: i64,
    /// A member joined during the current wait.
    pub(super) has_new_member: bool,
}

/// A classic group, including both its hard (persisted) and soft (in-memory) state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ClassicGroup {
    pub(super) phase: ClassicPhase,
    /// When the phase began; `None` if an old record did not store the time, or if the phase has never changed.
    pub(super) since_ms: Option<WallMillis>,
    pub(super) generation: i32,
    /// `None` for a group that only stores offsets.
    pub(super) protocol_type: Option<Arc<str>>,
    /// The protocol chosen for this generation.
    pub(super) protocol: Option<Arc<str>>,
    pub(super) leader: Option<MemberId>,
    pub(super) members: ClassicMembers,
    pub(super) instances: OrdMap<InstanceId, MemberId>,
    /// Member ids that were issued to clients that have not joined with them yet.
    pub(super) pending: OrdSet<MemberId>,
    /// Members that have not sent SyncGroup in this generation.
    pub(super) unsynced: OrdSet<MemberId>,
}

impl ClassicGroup {
    /// A group without members.
    pub(super) fn new() -> ClassicGroup {
        ClassicGroup {
            phase: ClassicPhase::Empty,
            since_ms: None,
            generation: 0,
            protocol_type: None,
            protocol: None,
            leader: None,
            members: ClassicMembers::default(),
            instances: OrdMap::new(),
            pending: OrdSet::new(),
            unsynced: OrdSet::new(),
        }
    }

    /// Restores the group from its journal record. Members that were joining have to join again.
    pub(super) fn from_value(value: &ClassicGroupValue) -> ClassicGroup {
        let mut group = ClassicGroup::new();
        let protocol = value.protocol.clone().unwrap_or_default();
        for member in &value.members {
            if let Some(instance) = &member.instance_id {
                group.instances.insert(instance.clone(), member.member_id.clone());
            }
            group.members.insert(member.member_id.clone(), ClassicMember::from_value(member, &protocol));
        }
        group.phase = if group.members.is_empty() { ClassicPhase::Empty } else { ClassicPhase::Stable };
        group.since_ms = value.state_since_ms;
        group.generation = value.generation;
        group.protocol_type = Some(value.protocol_type.clone()).filter(|kind| !kind.is_empty());
        group.protocol = value.protocol.clone();
        group.leader = value.leader.clone();
        group
    }

    /// Returns the value that is stored in the journal for this group.
    pub(super) fn to_value(&self) -> ClassicGroupValue {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        ClassicGroupValue {
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            state_since_ms: self.since_ms,
            members: self.members.iter().map(|(id, member)| member.to_value(id, protocol)).collect(),
        }
    }

    /// Returns the Kafka group state that corresponds to the phase.
    pub(super) fn state(&self) -> GroupState {
        match self.phase {
            ClassicPhase::Empty => GroupState::Empty,
            ClassicPhase::PreparingRebalance(_) => GroupState::PreparingRebalance,
            ClassicPhase::CompletingRebalance => GroupState::CompletingRebalance,
            ClassicPhase::Stable => GroupState::Stable,
        }
    }

    /// True if the group has no members, and none that is about to join.
    pub(super) fn is_vacant(&self) -> bool {
        self.phase == ClassicPhase::Empty && self.pending.is_empty()
    }

    /// Returns the member with this id, after checking that the instance id (if given) belongs to it.
    pub(super) fn member(&self, member_id: &str, instance_id: Option<&str>) -> Result<&ClassicMember, ErrorCode> {
        if let Some(instance) = instance_id {
            let owner = self.instances.get(instance).ok_or(ErrorCode::UnknownMemberId)?;
            if &**owner != member_id {
                return Err(ErrorCode::FencedInstanceId);
            }
        }
        self.members.get(member_id).ok_or(ErrorCode::UnknownMemberId)
    }

    /// True if a member with these protocols can be in the group.
    pub(super) fn supports(&self, protocol_type: &str, protocols: &[Protocol]) -> bool {
        if self.phase == ClassicPhase::Empty {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        self.protocol_type.as_deref() == Some(protocol_type)
            && protocols.iter().any(|offered| self.members.all_support(&offered.name))
    }

    /// Selects the protocol for the next generation: among the protocols that all members support, the one that most
    /// members prefer. Ties are broken by the leader's order of preference, whereas Kafka breaks them by hash map
    /// order.
    pub(super) fn vote(&self) -> Option<Arc<str>> {
        let leader = self.leader.as_ref().and_then(|leader| self.members.get(leader));
        let leader = leader.or_else(|| self.members.iter().next().map(|(_, member)| member))?;
        let common: Vec<&Arc<str>> = leader
            .protocols
            .iter()
            .map(|offered| &offered.name)
            .filter(|name| self.members.all_support(name))
            .collect();
        let mut votes = vec![0usize; common.len()];
        for (_, member) in self.members.iter() {
            let place = |offered: &Protocol| common.iter().position(|name| **name == offered.name);
            if let Some(index) = member.protocols.iter().find_map(place) {
                votes[index] += 1;
            }
        }
        let most = votes.iter().copied().max()?;
        let winner = votes.iter().position(|count| *count == most)?;
        common.get(winner).map(|name| Arc::clone(name))
    }

    /// True if every member has joined the next generation.
    pub(super) fn all_joined(&self) -> bool {
        self.pending.is_empty() && self.members.joining_count() == self.members.len()
    }

    /// The largest rebalance timeout of any member.
    pub(super) fn rebalance_timeout_ms(&self) -> i64 {
        self.members.iter().map(|(_, member)| i64::from(member.rebalance_timeout_ms)).max().unwrap_or(0)
    }

    /// True if `member_id` may join a group of at most `size_max` members. During the join phase, only the members that
    /// have joined are counted, not all known members, so lowering the limit removes the members that join last.
    pub(super) fn has_capacity_for(&self, member_id: &str, size_max: usize) -> bool {
        let known = self.members.get(member_id);
        match self.phase {
            ClassicPhase::Empty => true,
            ClassicPhase::PreparingRebalance(_) => {
                known.is_some_and(|member| member.joining.is_some()) || self.members.joining_count() < size_max
            }
            ClassicPhase::CompletingRebalance | ClassicPhase::Stable => {
                known.is_some() || self.members.len() < size_max
            }
        }
    }

    /// True if `member_id` is the group leader.
    pub(super) fn is_leader(&self, member_id: &str) -> bool {
        self.leader.as_deref() == Some(member_id)
    }

    /// The member list that is sent to the leader.
    pub(super) fn roster(&self) -> Vec<JoinedMember> {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        self.members.iter().map(|(id, member)| member.as_joined(id, protocol)).collect()
    }

    /// Describes the group for DescribeGroups. The protocol and the members' protocol metadata are included only if the
    /// group is stable.
    pub(super) fn describe(&self) -> GroupDescription {
        let protocol = self.protocol.clone().filter(|_| self.phase == ClassicPhase::Stable);
        GroupDescription {
            state: self.state(),
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            members: self.members.iter().map(|(id, member)| member.describe(id, protocol.as_deref())).collect(),
            protocol,
        }
    }

    /// Returns the topics whose offsets may not be deleted because members consume them; `None` if that could be any
    /// topic. Fails if the group has members that are not consumers, in which case no offsets may be deleted.
    pub(super) fn topics_in_use(&self) -> Result<Option<BTreeSet<TopicName>>, ErrorCode> {
        match self.phase {
            ClassicPhase::Empty => Ok(Some(BTreeSet::new())),
            _ if self.is_of_consumers() => Ok(self.subscribed_topics()),
            _ => Err(ErrorCode::NonEmptyGroup),
        }
    }

    pub(super) fn is_of_consumers(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER_PROTOCOL)
    }

    /// The topics the members consume; `None` if the coordinator cannot know.
    pub(super) fn subscribed_topics(&self) -> Option<BTreeSet<TopicName>> {
        if !self.is_of_consumers() {
            return None;
        }
        let mut topics = BTreeSet::new();
        for (_, member) in self.members.iter() {
            add_subscribed(&member.metadata(self.protocol.as_deref()?), &mut topics)?;
        }
        Some(topics)
    }

    /// The timers to set after the group is loaded: a session timer for each member, and a rebalance if the group
    /// exceeds the size limit.
    pub(super) fn timers(&self, id: &GroupId, now: WallMillis, limits: &GroupLimits) -> Vec<TimerChange<GroupTimer>> {
        let session = |(member_id, member): (&MemberId, &ClassicMember)| {
            let timer = GroupTimer::Session(id.clone(), member_id.clone());
            TimerChange::Set(timer, after(now, member.session_timeout_ms))
        };
        let is_too_large = self.members.len() > limits.max_size;
        let rebalance = is_too_large.then(|| TimerChange::Set(GroupTimer::Join(id.clone()), now));
        self.members.iter().map(session).chain(rebalance).collect()
    }

    /// Returns the expiry rule for the group's offsets, or `None` if they cannot expire in the current state. `topics`
    /// are the topics that the members consume.
    pub(super) fn expiry<'a>(&self, topics: Option<&'a BTreeSet<TopicName>>) -> Option<Expiry<'a>> {
        match (&self.protocol_type, &self.phase, topics) {
            (None, _, _) => Some(Expiry::Simple),
            (Some(_), ClassicPhase::Empty, _) => Some(Expiry::Empty { since_ms: self.since_ms }),
            (Some(_), ClassicPhase::Stable, Some(topics)) => Some(Expiry::Subscribed { topics }),
            _ => None,
        }
    }
}

/// Returns the generation after `generation`. It wraps around to 1, because negative generations mean "none" and 0
/// marks a group before its first generation.
pub(super) fn next_generation(generation: i32) -> i32 {
    generation.checked_add(1).unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn vote(leader: &str, members: &[(&str, &[&str])]) -> Option<String> {
        let mut group = ClassicGroup::new();
        group.leader = Some(leader.into());
        for (id, protocols) in members {
            group.members.insert(MemberId::from(*id), ClassicMember::offering(protocols));
        }
        group.vote().map(|protocol| protocol.to_string())
    }

    #[test]
    fn the_most_preferred_common_protocol_wins() {
        assert_eq!(vote("a", &[]), None);
        assert_eq!(vote("a", &[("a", &["x"]), ("b", &["y"])]), None);
        assert_eq!(vote("a", &[("a", &["x", "y"]), ("b", &["z", "y"])]).as_deref(), Some("y"));
        let three: [(&str, &[&str]); 3] = [("a", &["x", "y"]), ("b", &["y", "x"]), ("c", &["y", "x"])];
        assert_eq!(vote("a", &three).as_deref(), Some("y"));
        let draw: [(&str, &[&str]); 2] = [("a", &["x", "y"]), ("b", &["y", "x"])];
        assert_eq!(vote("a", &draw).as_deref(), Some("x"));
        assert_eq!(vote("b", &draw).as_deref(), Some("y"));
    }

    #[test]
    fn generations_wrap_to_one() {
        assert_eq!(next_generation(0), 1);
        assert_eq!(next_generation(i32::MAX), 1);
    }

    #[test]
    fn a_value_survives_the_way_into_a_group_and_back() {
        let mut group = ClassicGroup::new();
        group
            .members
            .insert("m".into(), ClassicMember { instance_id: Some("i".into()), ..ClassicMember::offering(&["range"]) });
        group.instances.insert("i".into(), "m".into());
        group.phase = ClassicPhase::Stable;
        group.generation = 7;
        group.protocol_type = Some("consumer".into());
        group.protocol = Some("range".into());
        group.leader = Some("m".into());
        group.since_ms = Some(5);
        assert_eq!(ClassicGroup::from_value(&group.to_value()), group);
        let empty = ClassicGroup { since_ms: Some(9), ..ClassicGroup::new() };
        assert_eq!(ClassicGroup::from_value(&empty.to_value()), empty);
    }
}
