//! The planner's mutable model of the cluster: where each replica is, what each broker holds, and which moves are
//! allowed.
//!
//! Brokers, topics and partitions are identified by their indexes in the lists here. A reassignment in progress is
//! treated as complete. Invariant: the tallies and the brokers' free space are always consistent with the rows. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use super::requests::BalanceGoals;
use super::usage::ClusterUsage;
use crate::controller::partition_change::without;
use crate::gate::capabilities::{Capability, ReplicaRequirements};
use ottla_base::ids::{BrokerId, PartitionIndex, TopicId};
use ottla_base::sabotage;
use ottla_image::ClusterImage;
use ottla_image::balancing::{PartitionNote, is_balancer_move, parse_brokers};
use ottla_image::topics::Topic;

/// Balancing fills a disk only up to this many percentage points below its limit, and reduces an overfull disk to the
/// same level. Otherwise the next records written would cause another replica move.
const DISK_MARGIN_PERCENT: i128 = 5;

/// A broker's role in a plan.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HostRole {
    /// The broker can receive and give up replicas.
    Open,
    /// The broker keeps its replicas: it is cordoned, or it is down and is not to be replaced.
    Fixed,
    Leaving,
}

/// A broker, as the planner sees it.
pub struct ReplicaHost {
    pub id: BrokerId,
    pub role: HostRole,
    /// `None` for a broker that is not registered. All brokers without a rack count as one rack.
    pub rack: Option<usize>,
    /// Free bytes up to the disk limit, minus incoming replicas. Outgoing replicas free no space, because they may be
    /// the last to move.
    pub room: i128,
    pub margin: i128,
    /// Bytes that reassignments in progress are moving off this broker.
    pub outgoing: i128,
    /// The capabilities that the broker lacks.
    pub missing: Vec<Capability>,
}

/// Why a partition cannot be moved now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ImmovableReason {
    Offline,
    Reassigning,
}

/// A partition, as the planner sees it.
pub struct PartitionRow {
    pub topic: usize,
    pub index: PartitionIndex,
    pub bytes: u64,
    /// The partition's brokers before the plan (`before`) and in the plan (`now`). The first is the preferred leader.
    pub before: Vec<usize>,
    pub now: Vec<usize>,
    /// The brokers recorded in [`PartitionNote::Had`].
    pub had: Vec<usize>,
    pub required: Vec<Capability>,
    pub is_pinned: bool,
    pub frozen: Option<ImmovableReason>,
}

/// What is counted and evened out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LoadDimension {
    Replica,
    Leadership,
}

struct LoadCounts {
    /// Indexed by `topic * brokers + broker`.
    by_topic: Vec<u32>,
    totals: Vec<u32>,
}

/// All brokers and partitions.
pub struct ClusterLayout {
    /// Sorted by broker id.
    pub hosts: Vec<ReplicaHost>,
    /// Each topic, with the index range of its rows.
    pub topics: Vec<(Arc<Topic>, Range<usize>)>,
    pub rows: Vec<PartitionRow>,
    /// Indexed by [`LoadDimension`].
    tallies: [LoadCounts; 2],
}

impl ClusterLayout {
    pub fn new(image: &ClusterImage, goals: &BalanceGoals, usage: &ClusterUsage) -> ClusterLayout {
        let hosts = hosts(image, goals, usage);
        let tally = || LoadCounts { by_topic: vec![0; image.topics.len() * hosts.len()], totals: vec![0; hosts.len()] };
        let tallies = [tally(), tally()];
        let rows = Vec::with_capacity(image.topics.partition_count());
        let mut layout = ClusterLayout { hosts, topics: Vec::new(), rows, tallies };
        for topic in image.topics.iter() {
            layout.add_topic(image, topic, usage);
        }
        if goals.remembers {
            layout.add_notes(image);
        }
        layout
    }

    /// Returns the brokers that can receive replicas.
    pub fn open(&self) -> Vec<usize> {
        (0..self.hosts.len()).filter(|host| self.hosts[*host].role == HostRole::Open).collect()
    }

    pub fn count(&self, what: LoadDimension, topic: usize, host: usize) -> u32 {
        self.tallies[what as usize].by_topic[topic * self.hosts.len() + host]
    }

    pub fn total(&self, what: LoadDimension, host: usize) -> u32 {
        self.tallies[what as usize].totals[host]
    }

    /// Counts the partition's replicas in the rack of `host`, excluding the one on `apart`.
    pub fn count_in_rack(&self, row: &PartitionRow, host: usize, apart: Option<usize>) -> usize {
        let rack = self.hosts[host].rack;
        row.now.iter().filter(|other| Some(**other) != apart && self.hosts[**other].rack == rack).count()
    }

    /// Checks the rack rule: a replica never moves to a rack that holds more of the partition's other replicas than the
    /// rack it leaves.
    pub fn satisfies_rack_rule(&self, row: &PartitionRow, from: usize, to: usize) -> bool {
        self.hosts[from].rack.is_none()
            || self.count_in_rack(row, to, Some(from)) <= self.count_in_rack(row, from, Some(from))
    }

    /// True if the broker stays within its disk limit after receiving this replica.
    pub fn has_room(&self, row: &PartitionRow, to: usize) -> bool {
        self.hosts[to].room >= i128::from(row.bytes)
    }

    /// The capability that a broker lacks for a new replica of this partition.
    pub fn unmet_capability(&self, row: &PartitionRow, to: usize) -> Option<Capability> {
        row.required.iter().copied().find(|capability| self.hosts[to].missing.contains(capability))
    }

    /// True if a replica that is not required to move may move to the open broker `to`.
    pub fn may_move(&self, row: &PartitionRow, from: usize, to: usize) -> bool {
        if row.now.contains(&to) || !self.satisfies_rack_rule(row, from, to) || self.unmet_capability(row, to).is_some()
        {
            return false;
        }
        let spare = self.hosts[to].room - self.hosts[to].margin;
        if row.before.contains(&to) { spare >= 0 } else { spare >= i128::from(row.bytes) && !row.had.contains(&to) }
    }

    /// Moves the replica on `from` to `to`. If `from` is `None`, adds a new replica on `to`.
    pub fn move_replica(&mut self, row: usize, from: Option<usize>, to: usize) {
        self.change(row, |replicas| match replicas.iter_mut().find(|host| Some(**host) == from) {
            Some(place) => *place = to,
            None => replicas.push(to),
        });
        let PartitionRow { before, bytes, .. } = &self.rows[row];
        if let Some(from) = from.filter(|from| !before.contains(from)) {
            self.hosts[from].room += i128::from(*bytes);
        }
        if !before.contains(&to) {
            self.hosts[to].room -= i128::from(*bytes);
        }
    }

    /// Makes one of its replicas the preferred leader of a partition.
    pub fn prefer(&mut self, row: usize, leader: usize) {
        self.change(row, |replicas| replicas.sort_by_key(|host| *host != leader));
    }

    fn change(&mut self, row: usize, change: impl FnOnce(&mut Vec<usize>)) {
        self.tally(row, -1);
        change(&mut self.rows[row].now);
        self.tally(row, 1);
    }

    fn tally(&mut self, row: usize, by: i32) {
        let PartitionRow { topic, now, .. } = &self.rows[row];
        for (tally, hosts) in self.tallies.iter_mut().zip([now.len(), 1]) {
            for host in now.iter().take(hosts) {
                for count in [&mut tally.by_topic[topic * self.hosts.len() + host], &mut tally.totals[*host]] {
                    *count = count.wrapping_add_signed(by);
                }
            }
        }
    }

    fn broker_index(&self, id: BrokerId) -> Option<usize> {
        self.hosts.binary_search_by_key(&id, |host| host.id).ok()
    }

    fn add_topic(&mut self, image: &ClusterImage, topic: &Arc<Topic>, usage: &ClusterUsage) {
        let place = self.topics.len();
        let first = self.rows.len();
        self.topics.push((topic.clone(), first..first + topic.partitions.len()));
        for (index, partition) in (0..).zip(&topic.partitions) {
            let bytes = usage.partition_bytes(topic.id, index, partition);
            for id in partition.adding.iter().chain(&partition.removing) {
                let Some(host) = self.broker_index(*id).map(|host| &mut self.hosts[host]) else { continue };
                match partition.adding.contains(id) {
                    true => host.room -= i128::from(bytes.saturating_sub(usage.copied_bytes(topic.id, index, *id))),
                    false => host.outgoing += i128::from(bytes),
                }
            }
            let is_users = partition.is_reassigning()
                && !is_balancer_move(image, topic.id, index)
                && !sabotage::on(sabotage::UserMoveOverridden);
            let frozen = is_users.then_some(ImmovableReason::Reassigning);
            let frozen = partition.leader.map_or(Some(ImmovableReason::Offline), |_| frozen);
            let target = without(&partition.replicas, &partition.removing);
            let before: Vec<usize> = target.into_iter().filter_map(|id| self.broker_index(id)).collect();
            let now = before.clone();
            let had = Vec::new();
            let required = ReplicaRequirements::of_moves(image, topic, &partition.replicas).0;
            self.rows.push(PartitionRow {
                topic: place,
                index,
                bytes,
                before,
                now,
                had,
                required,
                is_pinned: false,
                frozen,
            });
            self.tally(self.rows.len() - 1, 1);
        }
    }

    fn add_notes(&mut self, image: &ClusterImage) {
        let rows: BTreeMap<TopicId, _> = self.topics.iter().map(|(topic, rows)| (topic.id, rows.clone())).collect();
        let row_of = |topic, index| rows.get(&topic)?.clone().nth(usize::try_from(index).ok()?);
        for (topic, index, text) in PartitionNote::Had.all(image) {
            let Some(row) = row_of(topic, index) else { continue };
            self.rows[row].had = parse_brokers(text).filter_map(|id| self.broker_index(id)).collect();
        }
        for row in PartitionNote::Pinned.all(image).filter_map(|(topic, index, _)| row_of(topic, index)) {
            self.rows[row].is_pinned = !sabotage::on(sabotage::UserMoveOverridden);
        }
    }
}

impl PartitionRow {
    /// True if balancing may change this partition. Draining a broker also changes pinned partitions.
    pub fn is_free(&self) -> bool {
        self.frozen.is_none() && !self.is_pinned
    }

    /// Returns the brokers that receive a new replica.
    pub fn added_brokers(&self) -> impl Iterator<Item = usize> {
        self.now.iter().copied().filter(|host| !self.before.contains(host))
    }
}

/// The brokers that are registered or have replicas.
fn hosts(image: &ClusterImage, goals: &BalanceGoals, usage: &ClusterUsage) -> Vec<ReplicaHost> {
    let mut hosting = BTreeSet::new();
    for partition in image.topics.iter().flat_map(|topic| &topic.partitions) {
        hosting.extend(partition.replicas.iter().copied());
    }
    let ids: BTreeSet<BrokerId> = image.brokers.iter().map(|broker| broker.id).chain(hosting.clone()).collect();
    let racks: Vec<_> = image.brokers.iter().map(|broker| &broker.rack).collect();
    let members = goals.members(image);
    let host = |id: BrokerId| {
        // A restarting broker stays in the plan, which waits for it. A broker without replicas is not waited for.
        let is_open = members.contains(&id) && (image.brokers.is_active(id) || hosting.contains(&id));
        let role = match goals.is_leaving(image, id) {
            true => HostRole::Leaving,
            false if is_open => HostRole::Open,
            false => HostRole::Fixed,
        };
        let rack = image.brokers.by_id(id).and_then(|broker| racks.iter().position(|rack| **rack == broker.rack));
        let rack = if sabotage::on(sabotage::RacksIgnored) { Some(0) } else { rack };
        let disk = usage.of(id).and_then(|usage| Some((usage.capacity()?, usage.log_bytes())));
        let (capacity, used) = disk.map_or((u64::MAX.into(), 0), |(all, used)| (i128::from(all), i128::from(used)));
        let room = capacity * i128::from(goals.disk_percent_max) / 100 - used;
        let missing = Capability::ALL.into_iter().filter(|capability| capability.is_missing(image, id)).collect();
        ReplicaHost { id, role, rack, room, missing, margin: capacity * DISK_MARGIN_PERCENT / 100, outgoing: 0 }
    };
    ids.into_iter().map(host).collect()
}
