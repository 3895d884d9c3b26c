//! The tasks of a streams group. A task is one subtopology on one partition number, and has one of three roles (pure).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::record::{StreamsTargetValue, SubtopologyTasks};
use ottla_base::ids::PartitionIndex;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct TaskId {
    pub subtopology: Arc<str>,
    pub partition: PartitionIndex,
}

pub type TaskSet = BTreeSet<TaskId>;

/// Tasks by their roles.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Tasks {
    /// Tasks that process records.
    pub active: TaskSet,
    /// Tasks that keep a replica of the state.
    pub standby: TaskSet,
    /// Tasks that restore the state in order to become active.
    pub warmup: TaskSet,
}

impl Tasks {
    pub fn is_empty(&self) -> bool {
        self.active.is_empty() && self.standby.is_empty() && self.warmup.is_empty()
    }

    pub fn all(&self) -> impl Iterator<Item = &TaskId> {
        self.active.iter().chain(&self.standby).chain(&self.warmup)
    }

    /// True if both sets contain the same task in the same role.
    pub fn overlap(&self, other: &Tasks) -> bool {
        !self.active.is_disjoint(&other.active)
            || !self.standby.is_disjoint(&other.standby)
            || !self.warmup.is_disjoint(&other.warmup)
    }

    /// True if `other` has every task in the same role.
    pub fn is_within(&self, other: &Tasks) -> bool {
        self.active.is_subset(&other.active)
            && self.standby.is_subset(&other.standby)
            && self.warmup.is_subset(&other.warmup)
    }

    pub fn to_target(&self) -> StreamsTargetValue {
        let [active, standby, warmup] = [&self.active, &self.standby, &self.warmup].map(lists);
        StreamsTargetValue { active, standby, warmup }
    }

    pub fn from_target(value: &StreamsTargetValue) -> Tasks {
        Tasks { active: tasks(&value.active), standby: tasks(&value.standby), warmup: tasks(&value.warmup) }
    }
}

/// Groups tasks by subtopology, as records and responses list them.
pub fn lists(tasks: &TaskSet) -> Vec<SubtopologyTasks> {
    let mut found: Vec<SubtopologyTasks> = Vec::new();
    for TaskId { subtopology, partition } in tasks {
        match found.last_mut() {
            Some(last) if last.subtopology == *subtopology => last.partitions.push(*partition),
            _ => {
                let subtopology = subtopology.clone();
                let partitions = vec![*partition];
                found.push(SubtopologyTasks { subtopology, partitions, assignment_epochs: Vec::new() });
            }
        }
    }
    found
}

pub fn tasks(lists: &[SubtopologyTasks]) -> TaskSet {
    let mut found = TaskSet::new();
    for SubtopologyTasks { subtopology, partitions, .. } in lists {
        found.extend(partitions.iter().map(|at| TaskId { subtopology: subtopology.clone(), partition: *at }));
    }
    found
}

/// Groups tasks by subtopology for a record, with the epoch in which each was assigned to the member.
pub fn lists_with_epochs(tasks: &TaskSet, epochs: &BTreeMap<TaskId, i32>) -> Vec<SubtopologyTasks> {
    let mut found = lists(tasks);
    let mut epochs = tasks.iter().map(|task| epochs.get(task).copied().unwrap_or(0));
    for list in &mut found {
        list.assignment_epochs = epochs.by_ref().take(list.partitions.len()).collect();
    }
    found
}

/// Reads the assignment epochs from task lists, falling back to the member epoch if the record has none.
pub fn epochs(lists: &[SubtopologyTasks], member_epoch: i32) -> BTreeMap<TaskId, i32> {
    let mut found = BTreeMap::new();
    for SubtopologyTasks { subtopology, partitions, assignment_epochs } in lists {
        for (at, partition) in partitions.iter().enumerate() {
            let has_epochs = assignment_epochs.len() == partitions.len();
            let epoch = if has_epochs { assignment_epochs[at] } else { member_epoch.max(0) };
            found.insert(TaskId { subtopology: subtopology.clone(), partition: *partition }, epoch);
        }
    }
    found
}
