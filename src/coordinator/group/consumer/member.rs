//! One member of a consumer group, and how it is reconciled with its target assignment (pure).
//!
//! ```text
//!  Stable ──► Unrevoked ──► Unreleased ──► Stable
//!             revokes       waits for partitions that other members must revoke
//! ```
//!
//! Invariant: a member's epoch increases only after the member has revoked all partitions that the target assignment of
//! the new epoch takes from it.

use super::record::{AssignmentValue, ClassicMemberMetadata, ConsumerMemberValue};
use crate::group::modern::{LEAVING_STATIC, ModernMember};
use crate::group::partitions::{AssignedPartitions, PartitionSet, assigned_partitions, assigned_value};
use ottla_base::ids::TopicIdPartition;
use ottla_base::sabotage;

/// The reconciliation state of a member. The numeric codes match Kafka's `MemberState`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemberState {
    /// The member has its target assignment.
    Stable,
    /// The member has to revoke partitions.
    Unrevoked,
    /// The member is waiting for partitions that other members still own.
    Unreleased,
    /// A newer version wrote an unknown state, so the member has to rejoin.
    Unknown,
}

impl MemberState {
    const fn code(self) -> i8 {
        match self {
            MemberState::Stable => 0,
            MemberState::Unrevoked => 1,
            MemberState::Unreleased => 2,
            MemberState::Unknown => 127,
        }
    }

    const fn from_code(code: i8) -> MemberState {
        match code {
            0 => MemberState::Stable,
            1 => MemberState::Unrevoked,
            2 => MemberState::Unreleased,
            _ => MemberState::Unknown,
        }
    }
}

/// A member's current assignment, epoch and reconciliation state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CurrentAssignment {
    pub epoch: i32,
    /// The previous epoch, kept because the member may not have received the new one.
    pub previous_epoch: i32,
    pub state: MemberState,
    pub assigned: AssignedPartitions,
    /// Partitions that the member has to revoke.
    pub revoking: AssignedPartitions,
}

impl CurrentAssignment {
    /// A member that has just joined.
    pub fn joining() -> CurrentAssignment {
        let assigned = AssignedPartitions::new();
        let revoking = AssignedPartitions::new();
        CurrentAssignment { epoch: 0, previous_epoch: -1, state: MemberState::Stable, assigned, revoking }
    }

    pub fn from_value(value: &AssignmentValue) -> CurrentAssignment {
        CurrentAssignment {
            epoch: value.epoch,
            previous_epoch: value.previous_epoch,
            state: MemberState::from_code(value.state),
            assigned: assigned_partitions(&value.assigned, value.epoch),
            revoking: assigned_partitions(&value.revoking, value.epoch),
        }
    }

    pub fn to_value(&self) -> AssignmentValue {
        AssignmentValue {
            epoch: self.epoch,
            previous_epoch: self.previous_epoch,
            state: self.state.code(),
            assigned: assigned_value(&self.assigned),
            revoking: assigned_value(&self.revoking),
        }
    }

    /// The assigned and revoking partitions, which no other member may own now.
    pub fn held(&self) -> impl Iterator<Item = &TopicIdPartition> {
        self.assigned.keys().chain(self.revoking.keys())
    }

    /// True if the member has reached its target assignment for this epoch.
    pub fn has_reached(&self, epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == epoch
    }

    /// The progress of a static member that takes the place of this one.
    pub fn inherited(&self) -> CurrentAssignment {
        CurrentAssignment { epoch: 0, previous_epoch: 0, ..self.clone() }
    }

    /// Returns the state of a static member that has left temporarily. It keeps its partitions, whatever it is told
    /// about them later.
    pub fn left_temporarily(&self) -> CurrentAssignment {
        CurrentAssignment {
            epoch: LEAVING_STATIC,
            previous_epoch: self.epoch,
            state: MemberState::Stable,
            assigned: self.assigned.keys().map(|partition| (*partition, 0)).collect(),
            revoking: AssignedPartitions::new(),
        }
    }
}

/// A member of a consumer group.
pub(super) type ConsumerMember = ModernMember<ConsumerMemberValue, CurrentAssignment>;

impl ConsumerMember {
    /// The metadata that the member sent when it joined, if it uses the classic protocol.
    pub fn classic(&self) -> Option<&ClassicMemberMetadata> {
        self.metadata.classic.0.as_ref()
    }
}

/// The inputs that determine a member's next reconciliation step.
pub struct ReconciliationStep<'a> {
    /// The epoch of the target assignment.
    pub epoch: i32,
    /// The target assignment, excluding topics that the member no longer subscribes to.
    pub target: &'a PartitionSet,
    /// The partitions that the member reports as owned; `None` if it did not report them.
    pub owned: Option<&'a PartitionSet>,
    /// True if another member holds the partition.
    pub is_taken: &'a dyn Fn(&TopicIdPartition) -> bool,
    /// True if the member subscribes to the topic of the partition. `None` if its subscription has not changed.
    pub is_subscribed: Option<&'a dyn Fn(&TopicIdPartition) -> bool>,
}

impl ReconciliationStep<'_> {
    /// True if the member may still own one of these partitions.
    fn may_own(&self, partitions: &AssignedPartitions) -> bool {
        let owned = |owned: &PartitionSet| partitions.keys().any(|partition| owned.contains(partition));
        !partitions.is_empty() && self.owned.is_none_or(owned)
    }

    /// Returns the member's state after this step, or `None` if nothing changes.
    pub fn of(&self, now: &CurrentAssignment) -> Option<CurrentAssignment> {
        let waits = match now.state {
            MemberState::Stable => now.epoch == self.epoch,
            MemberState::Unrevoked => self.may_own(&now.revoking),
            MemberState::Unreleased | MemberState::Unknown => false,
        };
        let next = if waits { self.without_unsubscribed(now)? } else { self.towards_target(now) };
        (next != *now).then_some(CurrentAssignment { previous_epoch: now.epoch, ..next })
    }

    /// Revokes the partitions of topics that the member no longer subscribes to, without waiting for a new target
    /// assignment.
    fn without_unsubscribed(&self, now: &CurrentAssignment) -> Option<CurrentAssignment> {
        let is_subscribed = self.is_subscribed?;
        let (assigned, dropped): (AssignedPartitions, AssignedPartitions) =
            now.assigned.iter().partition(|(partition, _)| is_subscribed(partition));
        if dropped.is_empty() {
            return None;
        }
        let revoking: AssignedPartitions =
            now.revoking.iter().map(|(at, epoch)| (*at, *epoch)).chain(dropped).collect();
        Some(match self.may_own(&revoking) {
            true => CurrentAssignment { state: MemberState::Unrevoked, assigned, revoking, ..now.clone() },
            false => CurrentAssignment { assigned, revoking: AssignedPartitions::new(), ..now.clone() },
        })
    }

    fn towards_target(&self, now: &CurrentAssignment) -> CurrentAssignment {
        let (mut assigned, revoking): (AssignedPartitions, AssignedPartitions) =
            now.assigned.iter().partition(|(partition, _)| self.target.contains(partition));
        if self.may_own(&revoking) {
            return CurrentAssignment { state: MemberState::Unrevoked, assigned, revoking, ..now.clone() };
        }
        let wanted = self.target.iter().filter(|partition| !now.assigned.contains_key(partition));
        let is_taken = |at: &TopicIdPartition| (self.is_taken)(at) && !sabotage::on(sabotage::PartitionTaken);
        let (taken, free): (Vec<_>, Vec<_>) = wanted.copied().partition(is_taken);
        assigned.extend(free.into_iter().map(|partition| (partition, self.epoch)));
        let state = if taken.is_empty() { MemberState::Stable } else { MemberState::Unreleased };
        let revoking = AssignedPartitions::new();
        CurrentAssignment { epoch: self.epoch, previous_epoch: now.previous_epoch, state, assigned, revoking }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::ids::KafkaUuid;

    fn at(topic: u128, partition: i32) -> TopicIdPartition {
        TopicIdPartition { topic: KafkaUuid(topic), partition }
    }

    fn set(partitions: &[i32]) -> PartitionSet {
        partitions.iter().map(|partition| at(1, *partition)).collect()
    }

    fn assigned(partitions: &[i32], epoch: i32) -> AssignedPartitions {
        partitions.iter().map(|partition| (at(1, *partition), epoch)).collect()
    }

    fn member(epoch: i32, state: MemberState, has: &[i32], revoking: &[i32]) -> CurrentAssignment {
        let revoking = assigned(revoking, 1);
        let assigned = assigned(has, 1);
        CurrentAssignment { epoch, previous_epoch: epoch - 1, state, assigned, revoking }
    }

    fn step(
        now: &CurrentAssignment,
        target: &[i32],
        owned: Option<&[i32]>,
        taken: &[i32],
    ) -> Option<CurrentAssignment> {
        let target = set(target);
        let owned = owned.map(set);
        let taken = set(taken);
        let is_taken = |partition: &TopicIdPartition| taken.contains(partition);
        ReconciliationStep {
            epoch: 5,
            target: &target,
            owned: owned.as_ref(),
            is_taken: &is_taken,
            is_subscribed: None,
        }
        .of(now)
    }

    #[test]
    fn a_member_gives_back_before_it_gets() {
        let stable = member(4, MemberState::Stable, &[0, 1], &[]);
        let unrevoked = step(&stable, &[1, 2], None, &[]).unwrap();
        assert_eq!((unrevoked.state, unrevoked.epoch), (MemberState::Unrevoked, 4));
        assert_eq!((&unrevoked.assigned, &unrevoked.revoking), (&assigned(&[1], 1), &assigned(&[0], 1)));
        assert_eq!(step(&unrevoked, &[1, 2], None, &[]), None, "it has not said that it gave the partition back");
        assert_eq!(step(&unrevoked, &[1, 2], Some(&[0, 1]), &[]), None);

        let waiting = step(&unrevoked, &[1, 2], Some(&[1]), &[2]).unwrap();
        assert_eq!((waiting.state, waiting.epoch, waiting.previous_epoch), (MemberState::Unreleased, 5, 4));
        assert_eq!(step(&waiting, &[1, 2], None, &[2]), None);
        let reached = step(&waiting, &[1, 2], None, &[]).unwrap();
        assert!(reached.has_reached(5));
        assert_eq!(reached.assigned, AssignedPartitions::from([(at(1, 1), 1), (at(1, 2), 5)]));
        assert_eq!(step(&reached, &[1, 2], None, &[]), None);
    }

    #[test]
    fn what_a_member_does_not_have_need_not_be_given_back() {
        let stable = member(4, MemberState::Stable, &[0, 1], &[]);
        let next = step(&stable, &[1], Some(&[1]), &[]).unwrap();
        assert!(next.has_reached(5));
        assert_eq!(next.assigned, assigned(&[1], 1));
    }

    #[test]
    fn topics_are_given_back_with_their_subscription() {
        let stable = member(5, MemberState::Stable, &[0], &[]);
        let target = set(&[0]);
        let none = PartitionSet::new();
        let is_taken = |_: &TopicIdPartition| false;
        let is_subscribed = |_: &TopicIdPartition| false;
        let step = |owned| {
            let is_subscribed = Some(&is_subscribed as &dyn Fn(&TopicIdPartition) -> bool);
            ReconciliationStep { epoch: 5, target: &target, owned, is_taken: &is_taken, is_subscribed }
                .of(&stable)
                .unwrap()
        };
        assert_eq!((step(None).state, step(None).revoking.len()), (MemberState::Unrevoked, 1));
        assert_eq!((step(Some(&none)).state, step(Some(&none)).assigned.len()), (MemberState::Stable, 0));
    }
}
