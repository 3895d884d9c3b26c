//! The history of recent rebalances for the groups of one shard (pure).
//!
//! Invariants: this is soft state, which no decision depends on; it starts empty after every load. Only the last entry
//! of a group can be open, and every event belongs to that entry until the group has settled. When a limit is reached,
//! the oldest entry of the shard is evicted first. Entries outlive their group.

use std::collections::{BTreeMap, VecDeque};

use super::causes::{
    ConsumedPartitions, LivenessEvidence, MemberLabel, RebalanceCause, RebalanceDetails, RebalanceTrigger,
};
use super::requests::{GroupId, MemberStillConnected};
use ottla_base::ids::WallMillis;

const REBALANCES_OF_GROUP_MAX: usize = 20;
const REBALANCES_MAX: usize = 2_000;
const BYTES_MAX: usize = 1 << 20;
/// The maximum number of triggers that are kept for one rebalance.
const TRIGGERS_MAX: usize = 8;

/// One rebalance, or a member event that did not require a rebalance.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupRebalance {
    number: u64,
    pub began_ms: WallMillis,
    pub ended_ms: Option<WallMillis>,
    pub is_rebalance: bool,
    /// In chronological order; never empty.
    pub triggers: Vec<RebalanceTrigger>,
    pub triggers_left_out: usize,
    /// The member that the rebalance waited for longest, and the length of that wait.
    pub slowest: Option<(MemberLabel, i64)>,
    pub moved: Option<usize>,
    can_count_moves: bool,
    pub members: usize,
}

/// The rebalances of all groups of a shard.
#[derive(Default)]
pub(super) struct RebalanceHistory {
    /// No entry since this time has been evicted because of the shard's limits.
    pub(super) since_ms: WallMillis,
    /// Oldest first.
    groups: BTreeMap<GroupId, VecDeque<GroupRebalance>>,
    /// The group of every entry, by the entry's number.
    order: BTreeMap<u64, GroupId>,
    bytes: usize,
}

/// The state of a group after a decision, limited to what the history needs.
pub(super) struct GroupAfterDecision<'a> {
    pub(super) id: &'a GroupId,
    pub(super) now: WallMillis,
    pub(super) members: usize,
    /// True if every member has its assignment.
    pub(super) is_stable: &'a dyn Fn() -> bool,
    /// When the committed offset of one of these partitions last changed.
    pub(super) advanced_ms: &'a dyn Fn(&ConsumedPartitions) -> Option<WallMillis>,
}

impl RebalanceHistory {
    /// The entries of a group, oldest first.
    pub(super) fn of(&self, id: &str) -> impl DoubleEndedIterator<Item = &GroupRebalance> {
        self.groups.get(id).into_iter().flatten()
    }

    /// The time since which the entries of a group are complete.
    pub(super) fn complete_since_ms(&self, id: &str) -> WallMillis {
        let full = self.groups.get(id).filter(|entries| entries.len() == REBALANCES_OF_GROUP_MAX);
        full.and_then(VecDeque::front).map_or(self.since_ms, |oldest| oldest.began_ms)
    }

    /// Records the rebalance notes of a decision. Returns the cause of the rebalance that the decision is part of.
    pub(super) fn note(
        &mut self,
        group: &GroupAfterDecision<'_>,
        mut notes: RebalanceDetails,
    ) -> Option<RebalanceTrigger> {
        let triggers: Vec<RebalanceTrigger> =
            notes.triggers.drain(..).map(|(trigger, read)| self.annotate_departure(group, trigger, &read)).collect();
        let mut is_open = self.of(group.id).next_back().is_some_and(|last| last.ended_ms.is_none());
        if !is_open && triggers.iter().any(|trigger| notes.begins || trigger.cause.is_standalone()) {
            self.open(group, notes.begins);
            is_open = true;
        }
        let entry = self.groups.get_mut(group.id).and_then(VecDeque::back_mut).filter(|_| is_open);
        let cause = entry.map(|entry| {
            self.bytes -= entry.bytes(group.id);
            triggers.into_iter().for_each(|trigger| entry.add(trigger));
            entry.advance(group, &notes);
            self.bytes += entry.bytes(group.id);
            entry.headline().clone()
        });
        if let Some(sign) = &notes.liveness_evidence {
            self.record_liveness(group, sign);
        }
        while self.order.len() > REBALANCES_MAX || self.bytes > BYTES_MAX {
            let Some(oldest) = self.order.values().next().cloned() else { break };
            self.since_ms = self.drop_oldest(&oldest).map_or(self.since_ms, |began_ms| began_ms.max(self.since_ms));
        }
        cause
    }

    /// Annotates a departure with what is known about the member's earlier activity.
    fn annotate_departure(
        &self,
        group: &GroupAfterDecision<'_>,
        mut trigger: RebalanceTrigger,
        read: &ConsumedPartitions,
    ) -> RebalanceTrigger {
        let Some(member) = trigger.member.as_ref().filter(|_| trigger.cause.is_departure()) else { return trigger };
        // A static member's current membership began no earlier than its previous one ended.
        let came = |earlier: &&RebalanceTrigger| {
            let is_same = earlier.member.as_ref().is_some_and(|other| other.is_same(member));
            is_same && (earlier.cause == RebalanceCause::Joined || earlier.cause.is_departure())
        };
        let earlier = self.of(group.id).flat_map(|entry| &entry.triggers).rfind(came);
        if trigger.cause != RebalanceCause::StaticStayedAway {
            trigger.evaluate_idle(earlier.map(|earlier| earlier.at_ms), (group.advanced_ms)(read));
        } else if let Some(left) = earlier.filter(|earlier| earlier.cause == RebalanceCause::StaticLeft) {
            trigger.was_idle = left.was_idle;
            trigger.was_alive_after = left.was_alive_after;
        }
        trigger
    }

    fn open(&mut self, group: &GroupAfterDecision<'_>, is_rebalance: bool) {
        if self.groups.get(group.id).is_some_and(|entries| entries.len() == REBALANCES_OF_GROUP_MAX) {
            self.drop_oldest(group.id);
        }
        let entry = GroupRebalance {
            number: self.order.keys().next_back().map_or(0, |last| last + 1),
            began_ms: group.now,
            ended_ms: None,
            is_rebalance,
            triggers: Vec::with_capacity(1),
            triggers_left_out: 0,
            slowest: None,
            moved: None,
            can_count_moves: true,
            members: group.members,
        };
        self.bytes += entry.bytes(group.id);
        self.order.insert(entry.number, group.id.clone());
        self.groups.entry(group.id.clone()).or_default().push_back(entry);
    }

    /// Drops the oldest entry of a group, and returns its start time.
    fn drop_oldest(&mut self, id: &GroupId) -> Option<WallMillis> {
        let entries = self.groups.get_mut(id)?;
        let oldest = entries.pop_front()?;
        if entries.is_empty() {
            self.groups.remove(id);
        }
        self.order.remove(&oldest.number);
        self.bytes -= oldest.bytes(id);
        Some(oldest.began_ms)
    }

    /// Records that a member's process was alive after its last departure.
    fn record_liveness(&mut self, group: &GroupAfterDecision<'_>, sign: &LivenessEvidence) {
        // The member may have come back and left again while its connection was watched.
        let until_ms = match sign {
            LivenessEvidence::Connected(_) => group.now - MemberStillConnected::AFTER_MS / 2,
            LivenessEvidence::Joins { .. } => group.now,
        };
        let entries = self.groups.get_mut(group.id).into_iter().flatten();
        let is_it = |it: &&mut RebalanceTrigger| it.cause.is_departure() && it.at_ms <= until_ms && sign.is_of(it);
        let Some(departure) = entries.flat_map(|entry| &mut entry.triggers).rfind(is_it) else { return };
        if !std::mem::replace(&mut departure.was_alive_after, true) && departure.is_inferred() {
            let member = departure.member.as_ref().map(|member| &*member.member_id);
            tracing::info!(group = &**group.id, member, "group member probably exceeded max.poll.interval.ms");
        }
    }
}

impl GroupRebalance {
    /// The first fault, or else the event that began the rebalance.
    pub fn headline(&self) -> &RebalanceTrigger {
        self.triggers.iter().find(|trigger| trigger.is_fault()).unwrap_or(&self.triggers[0])
    }

    /// Adds an event. If the list is full, a fault or a departure replaces an event that is neither, but never the
    /// first event.
    fn add(&mut self, trigger: RebalanceTrigger) {
        if self.triggers.len() == TRIGGERS_MAX {
            self.triggers_left_out += 1;
            let weight = |trigger: &RebalanceTrigger| (trigger.is_fault(), trigger.was_idle);
            match self.triggers[1..].iter().rposition(|kept| weight(kept) < weight(&trigger)) {
                Some(place) => drop(self.triggers.remove(place + 1)),
                None => return,
            }
        }
        self.triggers.push(trigger);
    }

    fn advance(&mut self, group: &GroupAfterDecision<'_>, notes: &RebalanceDetails) {
        if let Some(member) = &notes.awaited {
            self.slowest = Some((member.clone(), (group.now - self.began_ms).max(0)));
        }
        self.can_count_moves &= !notes.has_lost_assignment;
        if let Some(moved) = notes.moved.filter(|_| self.can_count_moves) {
            *self.moved.get_or_insert(0) += moved;
            // A leader that sees new partitions rejoins, and only the Java client gives the reason.
            if let [only] = &mut self.triggers[..]
                && notes.partition_count_changed
                && (only.cause, &only.reason) == (RebalanceCause::Rejoined, &None)
            {
                only.cause = RebalanceCause::PartitionsChanged;
            }
        }
        self.members = group.members;
        if !self.is_rebalance || (group.is_stable)() {
            self.ended_ms = Some(group.now.max(self.began_ms));
        }
    }

    fn bytes(&self, id: &GroupId) -> usize {
        let of_trigger = |trigger: &RebalanceTrigger| {
            let member = trigger.member.as_ref().map_or(0, MemberLabel::text_bytes);
            size_of::<RebalanceTrigger>() + member + trigger.reason.as_deref().map_or(0, str::len)
        };
        let slowest = self.slowest.as_ref().map_or(0, |(member, _)| member.text_bytes());
        size_of::<GroupRebalance>() + id.len() + slowest + self.triggers.iter().map(of_trigger).sum::<usize>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rebalance(history: &mut RebalanceHistory, id: &str, now: WallMillis, causes: &[RebalanceCause]) {
        let mut notes = RebalanceDetails { begins: true, ..RebalanceDetails::default() };
        causes.iter().for_each(|cause| notes.push(RebalanceTrigger::new(*cause, now), None, Vec::new()));
        let group = GroupAfterDecision { id: &id.into(), now, members: 1, is_stable: &|| true, advanced_ms: &|_| None };
        history.note(&group, notes);
    }

    #[test]
    fn a_group_keeps_its_last_twenty() {
        let mut history = RebalanceHistory::default();
        rebalance(&mut history, "calm", 1, &[RebalanceCause::Joined]);
        (100..150).for_each(|now| rebalance(&mut history, "g", now, &[RebalanceCause::Joined]));
        assert!(history.of("g").map(|entry| entry.began_ms).eq(130..150));
        assert_eq!((history.complete_since_ms("g"), history.complete_since_ms("calm")), (130, 0));
        assert_eq!(history.order.len(), 21);
    }

    #[test]
    fn a_shard_keeps_the_newest_within_its_limits() {
        let mut history = RebalanceHistory::default();
        (0..3000).for_each(|now| rebalance(&mut history, &now.to_string(), now, &[RebalanceCause::Joined]));
        assert_eq!((history.groups.len(), history.complete_since_ms("7")), (REBALANCES_MAX, 999));
        (3000..3100).for_each(|now| rebalance(&mut history, &format!("{now:30000}"), now, &[RebalanceCause::Joined]));
        let bytes = history.groups.iter().flat_map(|(id, entries)| entries.iter().map(|entry| entry.bytes(id)));
        assert_eq!(bytes.sum::<usize>(), history.bytes);
        assert!(history.bytes <= BYTES_MAX && history.since_ms > 3060 && history.groups.len() > 30);
    }

    #[test]
    fn a_fault_is_not_lost_among_many_events() {
        let mut history = RebalanceHistory::default();
        let causes = [vec![RebalanceCause::Joined; 30], vec![RebalanceCause::SlowToRejoin]].concat();
        rebalance(&mut history, "g", 0, &causes);
        let entry = history.of("g").next().unwrap();
        assert_eq!((entry.headline().cause, entry.triggers_left_out), (RebalanceCause::SlowToRejoin, 23));
    }
}
