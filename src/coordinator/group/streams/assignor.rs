//! The `sticky` assignor of streams groups, which keeps tasks where their state is (pure).
//!
//! Invariants: every task is active on exactly one member. A process holds at most one copy of a task. The same input
//! gives the same output: ties are broken by the order of process ids and member ids.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::tasks::{TaskId, TaskSet, Tasks};
use super::topology::ConfiguredTopology;
use ottla_base::ids::Offset;

/// The assignor's input for one member.
#[derive(Clone, Debug)]
pub struct StreamsAssignorMember {
    pub process: Arc<str>,
    /// The member's current tasks.
    pub before: Tasks,
    /// The offset up to which the member has restored each task's state, whether or not the task is assigned to it.
    pub offsets: BTreeMap<TaskId, Offset>,
}

/// Computes each member's fair share of tasks. A member that has reached its share drops out, and the others divide the
/// rest.
struct Share {
    tasks: usize,
    members: usize,
}

impl Share {
    fn per_member(&self) -> usize {
        self.tasks.div_ceil(self.members.max(1))
    }

    /// Called after a member has received another task. Returns true if it has now reached its share.
    fn is_reached(&mut self, count: usize) -> bool {
        let is_reached = count >= self.per_member();
        if is_reached {
            self.tasks = self.tasks.saturating_sub(count);
            self.members = self.members.saturating_sub(1);
        }
        is_reached
    }
}

/// The assignment under construction.
struct StickyAssignment<'a> {
    members: &'a [StreamsAssignorMember],
    targets: Vec<Tasks>,
    processes: BTreeMap<&'a Arc<str>, Vec<usize>>,
    /// Members that have their share of active tasks.
    at_active_quota: BTreeSet<usize>,
    active: Share,
    /// Members that have their share of all tasks.
    at_total_quota: BTreeSet<usize>,
    all: Share,
}

/// Returns the target assignments, in the order of `members`, with `standbys` standby replicas of each stateful task.
pub fn sticky(members: &[StreamsAssignorMember], topology: &ConfiguredTopology, standbys: usize) -> Vec<Tasks> {
    if members.is_empty() {
        return Vec::new();
    }
    let tasks = topology.tasks();
    let stateful: Vec<TaskId> = tasks
        .iter()
        .filter(|task| topology.subtopologies.get(&task.subtopology).is_some_and(|part| part.is_stateful))
        .cloned()
        .collect();
    let mut processes: BTreeMap<&Arc<str>, Vec<usize>> = BTreeMap::new();
    for (index, member) in members.iter().enumerate() {
        processes.entry(&member.process).or_default().push(index);
    }
    let mut assignment = StickyAssignment {
        members,
        targets: vec![Tasks::default(); members.len()],
        processes,
        at_active_quota: BTreeSet::new(),
        active: Share { tasks: tasks.len(), members: members.len() },
        at_total_quota: BTreeSet::new(),
        all: Share { tasks: tasks.len() + stateful.len() * standbys, members: members.len() },
    };
    assignment.assign_active(tasks);
    assignment.assign_standbys(stateful, standbys);
    assignment.targets
}

fn by_partition(task: &TaskId) -> (i32, Arc<str>) {
    (task.partition, task.subtopology.clone())
}

impl StickyAssignment<'_> {
    fn count(&self, member: usize) -> usize {
        self.targets[member].all().count()
    }

    /// Compares the processes of two members by their number of tasks per member, using only integer arithmetic.
    fn is_less_loaded(&self, one: usize, other: usize) -> bool {
        let load = |member: usize| {
            let members = &self.processes[&self.members[member].process];
            (members.iter().map(|member| self.count(*member)).sum::<usize>(), members.len())
        };
        let (tasks, members) = load(one);
        let (other_tasks, other_members) = load(other);
        tasks * other_members < other_tasks * members
    }

    fn has_task(&self, process: &Arc<str>, task: &TaskId) -> bool {
        self.processes[process].iter().any(|member| self.targets[*member].all().any(|held| held == task))
    }

    /// The members that have the task's state: first those with a standby or warm-up replica, then those that report an
    /// offset for the task, highest offset first.
    fn with_state(&self, task: &TaskId) -> Vec<usize> {
        let has_copy = |index: &usize| {
            let before = &self.members[*index].before;
            before.standby.contains(task) || before.warmup.contains(task)
        };
        let (mut found, others): (Vec<usize>, Vec<usize>) = (0..self.members.len()).partition(has_copy);
        let offset = |index: &usize| self.members[*index].offsets.get(task).copied();
        let mut remembering: Vec<usize> = others.into_iter().filter(|index| offset(index).is_some()).collect();
        remembering.sort_by_key(|index| (Reverse(offset(index)), *index));
        found.extend(remembering);
        found
    }

    /// Picks the first of `candidates`, unless a later one has both fewer tasks and a less loaded process.
    fn best(&self, candidates: impl Iterator<Item = usize>) -> Option<usize> {
        candidates.reduce(|best, next| {
            if self.is_less_loaded(next, best) && self.count(next) < self.count(best) { next } else { best }
        })
    }

    /// Picks the member with the fewest tasks in the least loaded process that `takes` accepts.
    fn least_loaded(&self, takes: impl Fn(&Arc<str>) -> bool) -> Option<usize> {
        let fewest = |members: &Vec<usize>| members.iter().copied().min_by_key(|member| (self.count(*member), *member));
        let free =
            self.processes.iter().filter(|(process, _)| takes(process)).filter_map(|(_, members)| fewest(members));
        free.reduce(|best, next| if self.is_less_loaded(next, best) { next } else { best })
    }

    fn add_active(&mut self, member: usize, task: TaskId) {
        self.targets[member].active.insert(task);
        let count = self.targets[member].active.len();
        if !self.at_active_quota.contains(&member) && self.active.is_reached(count) {
            self.at_active_quota.insert(member);
        }
        self.count_task(member);
    }

    fn count_task(&mut self, member: usize) {
        let count = self.count(member);
        if !self.at_total_quota.contains(&member) && self.all.is_reached(count) {
            self.at_total_quota.insert(member);
        }
    }

    fn assign_active(&mut self, tasks: TaskSet) {
        let mut open: Vec<TaskId> = tasks.into_iter().collect();
        open.sort_by_key(by_partition);
        let mut owners: BTreeMap<&TaskId, usize> = BTreeMap::new();
        for (index, member) in self.members.iter().enumerate().rev() {
            owners.extend(member.before.active.iter().map(|task| (task, index)));
        }
        open.retain(|task| match owners.get(task) {
            Some(owner) if !self.at_active_quota.contains(owner) => {
                self.add_active(*owner, task.clone());
                false
            }
            _ => true,
        });
        open.retain(|task| {
            let candidates = self.with_state(task).into_iter().filter(|member| !self.at_active_quota.contains(member));
            let best = self.best(candidates);
            best.inspect(|member| self.add_active(*member, task.clone())).is_none()
        });
        open.sort();
        for task in open {
            if let Some(member) = self.least_loaded(|_| true) {
                self.add_active(member, task);
            }
        }
    }

    fn add_standby(&mut self, member: usize, task: TaskId) {
        self.targets[member].standby.insert(task);
        self.count_task(member);
    }

    fn assign_standbys(&mut self, mut stateful: Vec<TaskId>, standbys: usize) {
        stateful.sort_by_key(by_partition);
        let mut open = Vec::new();
        for task in stateful.into_iter().rev() {
            for placed in 0..standbys {
                let takes = |member: &usize| {
                    !self.at_total_quota.contains(member) && !self.has_task(&self.members[*member].process, &task)
                };
                let mut owners =
                    (0..self.members.len()).filter(|index| self.members[*index].before.active.contains(&task));
                let owner = owners.find(takes);
                let found = owner.or_else(|| self.best(self.with_state(&task).into_iter().filter(takes)));
                match found {
                    Some(member) => self.add_standby(member, task.clone()),
                    None => {
                        open.push((task, standbys - placed));
                        break;
                    }
                }
            }
        }
        open.sort();
        for (task, count) in open.into_iter().rev() {
            for _ in 0..count {
                // If there are too few processes, the task gets fewer standby replicas.
                let Some(member) = self.least_loaded(|process| !self.has_task(process, &task)) else { break };
                self.add_standby(member, task.clone());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::topology::ConfiguredSubtopology;
    use super::*;

    fn topology(parts: &[(i32, bool)]) -> ConfiguredTopology {
        let part = |(index, (tasks, is_stateful)): (usize, &(i32, bool))| {
            let fitted = ConfiguredSubtopology { tasks: *tasks, is_stateful: *is_stateful, sources: Vec::new() };
            (index.to_string().into(), fitted)
        };
        ConfiguredTopology {
            subtopologies: parts.iter().enumerate().map(part).collect(),
            ..ConfiguredTopology::default()
        }
    }

    fn members(processes: &[u8], before: &[Tasks]) -> Vec<StreamsAssignorMember> {
        let member = |(index, process): (usize, &u8)| StreamsAssignorMember {
            process: process.to_string().into(),
            before: before.get(index).cloned().unwrap_or_default(),
            offsets: BTreeMap::new(),
        };
        processes.iter().enumerate().map(member).collect()
    }

    #[test]
    fn a_standby_takes_over() {
        let topology = topology(&[(4, true)]);
        let three = sticky(&members(&[1, 2, 3], &[]), &topology, 1);
        let counts = |targets: &[Tasks]| targets.iter().map(|tasks| tasks.active.len()).collect::<Vec<_>>();
        assert_eq!(counts(&three).iter().sum::<usize>(), 4);
        let two = sticky(&members(&[1, 2], &three[..2]), &topology, 1);
        assert_eq!(counts(&two), [2, 2]);
        let lost = &three[2].active;
        for (before, after) in three.iter().zip(&two) {
            assert!(before.active.is_subset(&after.active), "what is active stays");
            let taken = after.active.difference(&before.active);
            assert!(taken.clone().all(|task| lost.contains(task)));
        }
        let member = StreamsAssignorMember {
            offsets: two[0].active.iter().map(|task| (task.clone(), 5)).collect(),
            ..members(&[3], &[])[0].clone()
        };
        let restarted = sticky(&[members(&[2], &two[1..])[0].clone(), member], &topology, 0);
        assert_eq!(restarted[1].active, two[0].active, "the state on its disk counts");
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]

        #[test]
        fn every_task_is_active_once_and_copied(
            parts in proptest::collection::vec((1i32..6, any::<bool>()), 1..4),
            rounds in proptest::collection::vec(proptest::collection::vec(0u8..4, 1..7), 1..4),
            standbys in 0usize..3,
        ) {
            let topology = topology(&parts);
            let mut before = Vec::new();
            for processes in &rounds {
                let group = members(processes, &before);
                let targets = sticky(&group, &topology, standbys);
                let active: Vec<TaskId> = targets.iter().flat_map(|tasks| tasks.active.iter().cloned()).collect();
                prop_assert_eq!(active.len(), topology.tasks().len());
                prop_assert_eq!(active.into_iter().collect::<TaskSet>(), topology.tasks());
                let distinct: BTreeSet<u8> = processes.iter().copied().collect();
                for task in topology.tasks() {
                    let holders = group.iter().zip(&targets).filter(|(_, tasks)| tasks.all().any(|held| *held == task));
                    let held: Vec<&str> = holders.map(|(member, _)| &*member.process).collect();
                    let copies = if topology.subtopologies[&task.subtopology].is_stateful { standbys } else { 0 };
                    prop_assert_eq!(held.len(), 1 + copies.min(distinct.len() - 1), "{:?}", task);
                    prop_assert_eq!(held.iter().collect::<BTreeSet<_>>().len(), held.len(), "once for each process");
                }
                let again = |targets: &[Tasks]| sticky(&members(processes, targets), &topology, standbys);
                let active = |targets: &[Tasks]| targets.iter().map(|tasks| tasks.active.clone()).collect::<Vec<_>>();
                // A standby that lies well may take its task over, once.
                let settled = again(&targets);
                prop_assert_eq!(active(&again(&settled)), active(&settled), "nothing moves without a reason");
                before = targets;
            }
        }
    }
}
