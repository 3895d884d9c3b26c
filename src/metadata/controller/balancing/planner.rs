//! The balancing planner, which decides which partitions get which replicas.
//!
//! Its goals, in priority order: empty the leaving brokers, add missing replicas, spread replicas across racks, relieve
//! full disks, equalize each topic's replica counts, equalize total replica counts, equalize preferred leaders. No goal
//! undoes an earlier one.
//!
//! Invariants: the same arguments produce the same plan. No move breaks the rack rule, fills a disk beyond its limit,
//! or affects a partition that a user is reassigning. A replica returns to a broker that it has left only if it is
//! forced to move. Pure.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::equalize::{EqualizerScope, equalize};
use super::layout::{ClusterLayout, HostRole, ImmovableReason, LoadDimension, PartitionRow};
use super::requests::BalanceGoals;
use super::usage::ClusterUsage;
use crate::gate::capabilities::Capability;
use ottla_base::ids::{BrokerId, PartitionIndex, TopicId, TopicIdPartition};
use ottla_base::sabotage;
use ottla_image::ClusterImage;

/// A partition's current replicas (or the target of its reassignment in progress) and its planned replicas.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PlannedMove {
    pub topic: TopicId,
    pub index: PartitionIndex,
    pub from: Vec<BrokerId>,
    pub to: Vec<BrokerId>,
    /// The size of one replica.
    pub bytes: u64,
}

/// Why a replica cannot leave its broker, or be added.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum MoveBlocker {
    Brokers,
    /// This broker could take the replica if it had the capability.
    Capability(BrokerId, Capability),
    Racks,
    Room,
    Offline,
    Reassigning,
}

/// The planner's result.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct MovePlan {
    /// The moves, in the order in which they start.
    pub moves: Vec<PlannedMove>,
    /// The partitions that cannot be changed, keyed by the reason and by the broker that should give them up.
    pub blocked_moves: BTreeMap<(MoveBlocker, Option<BrokerId>), Vec<TopicIdPartition>>,
    /// The number of replicas and preferred leaders on each broker once the plan is complete.
    pub outcome: BTreeMap<BrokerId, (usize, usize)>,
    /// The brokers that the plan assigns replicas to, or might.
    pub open: Vec<BrokerId>,
}

impl PlannedMove {
    /// Returns the number of replicas that have to be copied.
    pub fn copies(&self) -> usize {
        self.to.iter().filter(|id| !self.from.contains(id)).count()
    }
}

/// Plans the moves that take the cluster from `image` to `goals`.
pub fn plan(image: &ClusterImage, goals: &BalanceGoals, usage: &ClusterUsage) -> MovePlan {
    let layout = ClusterLayout::new(image, goals, usage);
    let mut planner = ReplicaPlanner { open: layout.open(), layout, plan: MovePlan::default() };
    if goals.is_empty() {
        return planner.finish();
    }
    let reach =
        |topic| if goals.balance || planner.was_balanced(topic) { EqualizerScope::All } else { EqualizerScope::Moving };
    let reaches: Vec<EqualizerScope> = (0..image.topics.len()).map(reach).collect();
    for row in 0..planner.layout.rows.len() {
        planner.place_unassigned(row, goals.factor);
    }
    if goals.balance {
        let has_rack =
            |host: &usize| image.brokers.by_id(planner.layout.hosts[*host].id).is_some_and(|it| it.rack.is_some());
        // While racks are being introduced, what looks like one rack may be several.
        if planner.open.iter().all(has_rack) {
            let mut racks = planner.open.clone();
            racks.sort_by_key(|host| planner.layout.hosts[*host].rack);
            racks.dedup_by_key(|host| planner.layout.hosts[*host].rack);
            (0..planner.layout.rows.len()).for_each(|row| planner.spread_over_racks(row, &racks));
        }
        planner.open.clone().into_iter().for_each(|host| planner.relieve_full_disk(host));
    }
    planner.equalize(LoadDimension::Replica, &reaches, goals.balance);
    (0..planner.layout.rows.len()).for_each(|row| planner.choose_leader(row));
    planner.equalize(LoadDimension::Leadership, &reaches, goals.balance);
    planner.sabotage();
    planner.finish()
}

struct ReplicaPlanner {
    layout: ClusterLayout,
    open: Vec<usize>,
    plan: MovePlan,
}

impl ReplicaPlanner {
    fn is_leaving(&self, host: usize) -> bool {
        self.layout.hosts[host].role == HostRole::Leaving
    }

    /// True if the topic loses replicas to a drain and was balanced before its first move.
    fn was_balanced(&self, topic: usize) -> bool {
        let mut counts = vec![0; self.layout.hosts.len()];
        for row in &self.layout.rows[self.layout.topics[topic].1.clone()] {
            row.had.get(..row.before.len()).unwrap_or(&row.before).iter().for_each(|host| counts[*host] += 1);
        }
        let leaving = (0..counts.len()).filter(|host| self.is_leaving(*host) && counts[*host] > 0);
        let counted: Vec<u32> = self.open.iter().copied().chain(leaving).map(|host| counts[host]).collect();
        let least = counted.iter().min();
        let most = counted.iter().max();
        counted.len() > self.open.len() && least.zip(most).is_some_and(|(least, most)| most - least <= 1)
    }

    /// Finds brokers for a partition's replicas that are on leaving brokers, and for its missing replicas.
    fn place_unassigned(&mut self, row: usize, factor: usize) {
        let before = &self.layout.rows[row].before;
        let leaving = before.iter().copied().filter(|host| self.is_leaving(*host)).map(Some);
        // Trying one more replica than can ever be placed is enough to report the problem.
        let missing = (before.len()..factor.min(self.layout.hosts.len() + 1)).map(|_| None);
        for from in leaving.chain(missing).collect::<Vec<_>>() {
            match self.choose_destination(&self.layout.rows[row], from) {
                Ok(to) => self.layout.move_replica(row, from, to),
                Err(why) => self.record_blocker(why, from, row),
            }
        }
    }

    /// The best broker for a replica that has to leave `from`, or that is new.
    fn choose_destination(&self, row: &PartitionRow, from: Option<usize>) -> Result<usize, MoveBlocker> {
        match row.frozen {
            Some(ImmovableReason::Offline) => return Err(MoveBlocker::Offline),
            Some(ImmovableReason::Reassigning) => return Err(MoveBlocker::Reassigning),
            None => {}
        }
        let layout = &self.layout;
        self.best_destination(row, from, &|to| layout.unmet_capability(row, to).is_none()).map_err(|why| {
            let incapable = self.best_destination(row, from, &|_| true).ok();
            let named = incapable
                .and_then(|to| Some(MoveBlocker::Capability(layout.hosts[to].id, layout.unmet_capability(row, to)?)));
            named.unwrap_or(why)
        })
    }

    fn best_destination(
        &self,
        row: &PartitionRow,
        from: Option<usize>,
        is_eligible: &dyn Fn(usize) -> bool,
    ) -> Result<usize, MoveBlocker> {
        let layout = &self.layout;
        let others = || self.open.iter().copied().filter(|to| !row.now.contains(to) && is_eligible(*to));
        let fewest = others().map(|to| layout.count_in_rack(row, to, from)).min().ok_or(MoveBlocker::Brokers)?;
        let satisfies_rack_rule = |to: &usize| match from {
            Some(from) => layout.satisfies_rack_rule(row, from, *to),
            None => layout.count_in_rack(row, *to, None) == fewest,
        };
        others().find(satisfies_rack_rule).ok_or(MoveBlocker::Racks)?;
        let homes = others().filter(satisfies_rack_rule).filter(|to| layout.has_room(row, *to));
        homes.min_by_key(|to| (layout.count_in_rack(row, *to, from), self.load(row, *to))).ok_or(MoveBlocker::Room)
    }

    /// Returns the sort key that ranks the brokers that could take a replica of this partition.
    fn load(&self, row: &PartitionRow, host: usize) -> (bool, u32, u32) {
        let layout = &self.layout;
        (
            row.had.contains(&host),
            layout.count(LoadDimension::Replica, row.topic, host),
            layout.total(LoadDimension::Replica, host),
        )
    }

    /// Moves replicas that share a rack to racks with fewer replicas, as long as such racks exist. `racks` holds one
    /// open broker from each rack.
    fn spread_over_racks(&mut self, place: usize, racks: &[usize]) {
        loop {
            let layout = &self.layout;
            let row = &self.layout.rows[place];
            let gain = |(from, to): (usize, usize)| {
                layout.count_in_rack(row, from, Some(from)).saturating_sub(layout.count_in_rack(row, to, Some(from)))
            };
            let crowded = |from: &&usize| racks.iter().any(|to| gain((**from, *to)) > 0) && self.open.contains(from);
            let moves = row.now.iter().filter(crowded).flat_map(|from| self.open.iter().map(|to| (*from, *to)));
            let best =
                moves.filter(|it| row.is_free() && gain(*it) > 0 && layout.may_move(row, it.0, it.1)).min_by_key(
                    |(from, to)| (Reverse(gain((*from, *to))), Reverse(self.load(row, *from)), self.load(row, *to)),
                );
            let Some((from, to)) = best else { return };
            self.layout.move_replica(place, Some(from), to);
        }
    }

    /// Moves the largest replicas off a broker that is above its disk limit, until it is below the limit by the margin.
    fn relieve_full_disk(&mut self, from: usize) {
        let host = &self.layout.hosts[from];
        if host.room >= 0 {
            return;
        }
        let rows = &self.layout.rows;
        let left = rows.iter().filter(|row| row.before.contains(&from) && !row.now.contains(&from));
        let margin = host.margin;
        let mut room = host.room + host.outgoing;
        room += left.map(|row| i128::from(row.bytes)).sum::<i128>();
        let mut held: Vec<usize> = (0..rows.len()).filter(|row| rows[*row].now.contains(&from)).collect();
        held.retain(|row| rows[*row].bytes > 0);
        held.sort_by_key(|row| Reverse(rows[*row].bytes));
        let mut staying = Vec::new();
        for place in held {
            if room >= margin {
                break;
            }
            let row = &self.layout.rows[place];
            let homes = self.open.iter().copied().filter(|to| row.is_free() && self.layout.may_move(row, from, *to));
            match homes.min_by_key(|to| (self.load(row, *to).1, Reverse(self.layout.hosts[*to].room))) {
                Some(to) => {
                    room += i128::from(row.bytes);
                    self.layout.move_replica(place, Some(from), to);
                }
                None => staying.push(place),
            }
        }
        if room < 0 {
            staying.into_iter().for_each(|row| self.record_blocker(MoveBlocker::Room, Some(from), row));
        }
    }

    /// Evens out each topic and then the totals, starting with the replicas that are moving anyway.
    fn equalize(&mut self, what: LoadDimension, reaches: &[EqualizerScope], balance: bool) {
        for (topic, reach) in reaches.iter().enumerate() {
            equalize(&mut self.layout, what, Some(topic), EqualizerScope::Moving);
            if *reach == EqualizerScope::All {
                equalize(&mut self.layout, what, Some(topic), EqualizerScope::All);
            }
        }
        equalize(&mut self.layout, what, None, EqualizerScope::Moving);
        if balance {
            equalize(&mut self.layout, what, None, EqualizerScope::All);
        }
    }

    /// Chooses the preferred leader. The current one is retained if it keeps its replica and its broker is not leaving.
    fn choose_leader(&mut self, place: usize) {
        let row = &self.layout.rows[place];
        let kept = row.before.first().filter(|host| row.now.contains(host));
        let leader = kept.into_iter().chain(&row.now).find(|host| !self.is_leaving(**host));
        if let Some(leader) = leader.filter(|leader| row.frozen.is_none() && row.now.first() != Some(leader)) {
            self.layout.prefer(place, *leader);
        }
    }

    fn record_blocker(&mut self, why: MoveBlocker, host: Option<usize>, row: usize) {
        let row = &self.layout.rows[row];
        let partition = TopicIdPartition { topic: self.layout.topics[row.topic].0.id, partition: row.index };
        let partitions = self.plan.blocked_moves.entry((why, host.map(|host| self.layout.hosts[host].id))).or_default();
        if partitions.last() != Some(&partition) {
            partitions.push(partition);
        }
    }

    fn sabotage(&mut self) {
        let rows = || self.layout.rows.iter().enumerate().filter(|(_, row)| row.is_free() && row.now == row.before);
        if sabotage::on(sabotage::BalancedForEver) {
            let second = rows().find_map(|(place, row)| Some((place, *row.now.get(1)?)));
            second.into_iter().for_each(|(row, host)| self.layout.prefer(row, host));
        } else if sabotage::on(sabotage::MovedBack) {
            let back = rows().find_map(|(place, row)| {
                let to = *row.had.iter().find(|host| !row.now.contains(host) && self.open.contains(host))?;
                Some((place, *row.now.iter().find(|from| self.layout.satisfies_rack_rule(row, **from, to))?, to))
            });
            back.into_iter().for_each(|(row, from, to)| self.layout.move_replica(row, Some(from), to));
        }
    }

    /// Orders the moves: first the leaderships of leaving brokers that keep a replica, then the replicas of leaving
    /// brokers, then the other replicas, then the other leaderships. The brokers that receive copies take turns.
    fn finish(mut self) -> MovePlan {
        let ClusterLayout { hosts, topics, rows, .. } = &self.layout;
        let mut turns = vec![[0_usize; 2]; hosts.len()];
        let mut moves = Vec::new();
        for row in rows {
            let arrival = row.added_brokers().next();
            // The order of the followers is irrelevant.
            if arrival.is_none() && row.now.first() == row.before.first() {
                continue;
            }
            let can_wait = usize::from(!row.before.iter().any(|host| self.is_leaving(*host)));
            let request = match arrival {
                Some(to) => {
                    turns[to][can_wait] += 1;
                    (1 + can_wait, turns[to][can_wait])
                }
                None => (3 * can_wait, 0),
            };
            let [from, to] = [&row.before, &row.now].map(|list| list.iter().map(|host| hosts[*host].id).collect());
            let topic = topics[row.topic].0.id;
            let index = row.index;
            let bytes = row.bytes;
            moves.push((request, PlannedMove { topic, index, from, to, bytes }));
        }
        moves.sort_by_key(|(request, _)| *request);
        self.plan.moves = moves.into_iter().map(|(_, planned)| planned).collect();
        for (place, host) in hosts.iter().enumerate() {
            let total = |what| self.layout.total(what, place) as usize;
            self.plan.outcome.insert(host.id, (total(LoadDimension::Replica), total(LoadDimension::Leadership)));
        }
        self.plan.open = self.open.iter().map(|host| hosts[*host].id).collect();
        self.plan
    }
}
