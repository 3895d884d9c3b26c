//! How one member of a streams group is reconciled with its target assignment (pure).
//!
//! Invariants: a task is active on one member at a time, whether it is assigned or pending revocation. Within a
//! process, a task has one role. A member revokes tasks before it acquires new ones. A standby or warm-up replica is
//! promoted to active in place once the task is free.

use std::collections::BTreeMap;

use super::record::StreamsAssignmentValue;
use super::tasks::{TaskId, TaskSet, Tasks, epochs, lists, lists_with_epochs, tasks};
use ottla_base::sabotage;

/// The reconciliation state of a member. The numeric codes match Kafka's `streams.MemberState`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StreamsMemberState {
    Stable,
    /// The member has to revoke tasks.
    Unrevoked,
    /// The member is waiting for tasks that other members still own.
    Unreleased,
    /// A newer version wrote an unknown state.
    Unknown,
}

/// A member's current task assignment, epoch and reconciliation state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StreamsProgress {
    pub epoch: i32,
    pub previous_epoch: i32,
    pub state: StreamsMemberState,
    pub assigned: Tasks,
    pub revoking: Tasks,
    /// The epoch in which each active task was assigned to the member, including tasks pending revocation.
    pub epochs: BTreeMap<TaskId, i32>,
}

impl StreamsProgress {
    /// A member that has just joined.
    pub fn joining() -> StreamsProgress {
        StreamsProgress {
            epoch: 0,
            previous_epoch: -1,
            state: StreamsMemberState::Stable,
            assigned: Tasks::default(),
            revoking: Tasks::default(),
            epochs: BTreeMap::new(),
        }
    }

    pub fn from_value(value: &StreamsAssignmentValue) -> StreamsProgress {
        let mut known = epochs(&value.active, value.epoch);
        known.extend(epochs(&value.revoking_active, value.epoch));
        StreamsProgress {
            epoch: value.epoch,
            previous_epoch: value.previous_epoch,
            state: match value.state {
                1 => StreamsMemberState::Stable,
                2 => StreamsMemberState::Unrevoked,
                3 => StreamsMemberState::Unreleased,
                _ => StreamsMemberState::Unknown,
            },
            assigned: Tasks {
                active: tasks(&value.active),
                standby: tasks(&value.standby),
                warmup: tasks(&value.warmup),
            },
            revoking: Tasks {
                active: tasks(&value.revoking_active),
                standby: tasks(&value.revoking_standby),
                warmup: tasks(&value.revoking_warmup),
            },
            epochs: known,
        }
    }

    pub fn to_value(&self) -> StreamsAssignmentValue {
        StreamsAssignmentValue {
            epoch: self.epoch,
            previous_epoch: self.previous_epoch,
            state: match self.state {
                StreamsMemberState::Stable => 1,
                StreamsMemberState::Unrevoked => 2,
                StreamsMemberState::Unreleased => 3,
                StreamsMemberState::Unknown => 127,
            },
            active: lists_with_epochs(&self.assigned.active, &self.epochs),
            standby: lists(&self.assigned.standby),
            warmup: lists(&self.assigned.warmup),
            revoking_active: lists_with_epochs(&self.revoking.active, &self.epochs),
            revoking_standby: lists(&self.revoking.standby),
            revoking_warmup: lists(&self.revoking.warmup),
        }
    }

    /// True if the member has reached its target assignment for this epoch.
    pub fn has_reached(&self, epoch: i32) -> bool {
        self.state == StreamsMemberState::Stable && self.epoch == epoch
    }

    /// True if the task is active on this member, whether it is assigned or pending revocation.
    pub fn is_active(&self, task: &TaskId) -> bool {
        self.assigned.active.contains(task) || self.revoking.active.contains(task)
    }
}

/// The inputs that determine a member's next reconciliation step.
pub struct TaskReconciliation<'a> {
    /// The epoch of the target assignment.
    pub epoch: i32,
    pub target: &'a Tasks,
    /// The tasks that the member reports as owned; `None` if it did not report them.
    pub owned: Option<&'a Tasks>,
    /// True if the task is active on another member.
    pub is_active_elsewhere: &'a dyn Fn(&TaskId) -> bool,
    /// True if another member of the same process has the task in any role.
    pub is_in_process: &'a dyn Fn(&TaskId) -> bool,
}

impl TaskReconciliation<'_> {
    fn may_own(&self, tasks: &Tasks) -> bool {
        !tasks.is_empty() && self.owned.is_none_or(|owned| owned.overlap(tasks))
    }

    /// Returns the member's state after this step, or `None` if nothing changes.
    pub fn of(&self, now: &StreamsProgress) -> Option<StreamsProgress> {
        let waits = match now.state {
            StreamsMemberState::Stable => now.epoch == self.epoch,
            StreamsMemberState::Unrevoked => self.may_own(&now.revoking),
            StreamsMemberState::Unreleased | StreamsMemberState::Unknown => false,
        };
        let next = if waits { return None } else { self.towards_target(now) };
        (next != *now).then_some(StreamsProgress { previous_epoch: now.epoch, ..next })
    }

    fn towards_target(&self, now: &StreamsProgress) -> StreamsProgress {
        let target = self.target;
        let has = &now.assigned;
        // A standby or warm-up replica is kept for now if the target contains its task in any role.
        let is_wanted = |task: &&TaskId| target.all().any(|wanted| wanted == *task);
        let copies = |copies: &TaskSet| copies.iter().filter(is_wanted).cloned().collect::<TaskSet>();
        let gone = |copies: &TaskSet| copies.iter().filter(|task| !is_wanted(task)).cloned().collect::<TaskSet>();
        let revoking = Tasks {
            active: has.active.difference(&target.active).cloned().collect(),
            standby: gone(&has.standby),
            warmup: gone(&has.warmup),
        };
        let mut assigned = Tasks {
            active: has.active.intersection(&target.active).cloned().collect(),
            standby: copies(&has.standby),
            warmup: copies(&has.warmup),
        };
        // An active task can become a standby at once, because its state is already there.
        assigned.standby.extend(revoking.active.intersection(&target.standby).cloned());
        if self.may_own(&revoking) {
            return self.progress(now, now.epoch, StreamsMemberState::Unrevoked, assigned, revoking);
        }
        let mut is_waiting = false;
        for task in target.active.iter().filter(|task| !has.active.contains(*task)) {
            let is_active_elsewhere = (self.is_active_elsewhere)(task) && !sabotage::on(sabotage::TaskTaken);
            if is_active_elsewhere || (self.is_in_process)(task) {
                is_waiting = true;
                continue;
            }
            assigned.standby.remove(task);
            assigned.warmup.remove(task);
            assigned.active.insert(task.clone());
        }
        for (wanted, is_warmup) in [(&target.standby, false), (&target.warmup, true)] {
            for task in wanted {
                let has_copy = assigned.standby.contains(task) || assigned.warmup.contains(task);
                if !has_copy && (self.is_in_process)(task) {
                    is_waiting = true;
                    continue;
                }
                let (role, other) = match is_warmup {
                    true => (&mut assigned.warmup, &mut assigned.standby),
                    false => (&mut assigned.standby, &mut assigned.warmup),
                };
                other.remove(task);
                role.insert(task.clone());
            }
        }
        let state = if is_waiting { StreamsMemberState::Unreleased } else { StreamsMemberState::Stable };
        self.progress(now, self.epoch, state, assigned, Tasks::default())
    }

    fn progress(
        &self,
        now: &StreamsProgress,
        epoch: i32,
        state: StreamsMemberState,
        assigned: Tasks,
        revoking: Tasks,
    ) -> StreamsProgress {
        let since = |task: &TaskId| (task.clone(), now.epochs.get(task).copied().unwrap_or(self.epoch));
        let epochs = assigned.active.iter().chain(&revoking.active).map(since).collect();
        StreamsProgress { epoch, previous_epoch: now.previous_epoch, state, assigned, revoking, epochs }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(partitions: &[i32]) -> TaskSet {
        partitions.iter().map(|partition| TaskId { subtopology: "0".into(), partition: *partition }).collect()
    }

    fn of(active: &[i32], standby: &[i32], warmup: &[i32]) -> Tasks {
        Tasks { active: set(active), standby: set(standby), warmup: set(warmup) }
    }

    fn stable(tasks: Tasks) -> StreamsProgress {
        let epochs = tasks.active.iter().map(|task| (task.clone(), 1)).collect();
        StreamsProgress { epoch: 4, previous_epoch: 3, assigned: tasks, epochs, ..StreamsProgress::joining() }
    }

    fn step(now: &StreamsProgress, target: &Tasks, owned: Option<&Tasks>, active: &[i32]) -> Option<StreamsProgress> {
        let active = set(active);
        let is_active_elsewhere = |task: &TaskId| active.contains(task);
        let is_in_process = |_: &TaskId| false;
        let is_active_elsewhere = &is_active_elsewhere;
        let is_in_process = &is_in_process;
        TaskReconciliation { epoch: 5, target, owned, is_active_elsewhere, is_in_process }.of(now)
    }

    #[test]
    fn an_active_task_becomes_a_standby_at_once() {
        let now = stable(of(&[0, 1], &[], &[]));
        let target = of(&[0], &[1], &[]);
        let first = step(&now, &target, None, &[]).unwrap();
        assert_eq!((first.state, first.epoch), (StreamsMemberState::Unrevoked, 4));
        assert_eq!((&first.assigned, &first.revoking), (&target, &of(&[1], &[], &[])));
        assert_eq!(step(&first, &target, Some(&of(&[0, 1], &[], &[])), &[]), None);
        let second = step(&first, &target, Some(&of(&[0], &[1], &[])), &[]).unwrap();
        assert!(second.has_reached(5));
        assert_eq!(second.assigned, target);
        assert_eq!(second.epochs, BTreeMap::from([(TaskId { subtopology: "0".into(), partition: 0 }, 1)]));
    }

    #[test]
    fn a_standby_stays_until_it_can_be_active() {
        let now = stable(of(&[], &[0], &[1]));
        let target = of(&[0], &[1], &[]);
        let first = step(&now, &target, None, &[0]).unwrap();
        assert_eq!((first.state, first.epoch), (StreamsMemberState::Unreleased, 5));
        assert_eq!(first.assigned, of(&[], &[0, 1], &[]), "a warm-up changes its role at once");
        assert_eq!(step(&first, &target, None, &[0]), None);
        let second = step(&first, &target, None, &[]).unwrap();
        assert_eq!((second.has_reached(5), &second.assigned), (true, &target));
    }
}
