//! The single code path that changes a partition: it takes a plan and produces the change that the rules allow.
//!
//! Fencing, unfencing, AlterPartition, reassignments, elections and directory failures all go through here, so that
//! each rule is implemented once (Kafka's `PartitionChangeBuilder`). The steps are: complete a reassignment, compute
//! the eligible leader replicas (KIP-966), elect a leader, and record the differences.
//!
//! Invariants of the result: the ISR and the ELR are disjoint subsets of the replicas; a leader is in the ISR; the ELR
//! is empty while the ISR has enough members; an ISR becomes empty only if eligible leader replicas are enabled. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_base::ids::{BrokerId, KafkaUuid, PartitionIndex};
use ottla_base::sabotage;
use ottla_image::brokers::{Broker, Brokers};
use ottla_image::partitions::{PartitionChange, PartitionRegistration, directory};
use ottla_image::record::MetadataRecord;
use ottla_image::topics::Topic;

/// Which replicas an election may choose (`ElectionType`, KIP-460).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Election {
    /// Elects the first replica if it is in sync. Otherwise keeps the leader if possible, or else elects any in-sync
    /// replica.
    Preferred,
    /// Keeps the leader if possible, or else elects the first in-sync replica.
    Online,
    /// Like `Online`, but if no replica is in sync, elects the first one on an active broker, regardless of which
    /// records it has.
    Unclean,
}

/// The rules for elections in one topic, which follow from its settings and the features of the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ElectionRules {
    /// `min.insync.replicas`, capped at the topic's replication factor.
    pub min_isr: usize,
    /// `eligible.leader.replicas.version` is 1 or higher.
    pub elr: bool,
    /// `unclean.leader.election.enable`.
    pub unclean: bool,
}

/// The desired state of a partition, before the rules turn it into a change. A newly created plan changes nothing.
pub struct Plan<'a> {
    pub topic: &'a Topic,
    pub index: PartitionIndex,
    /// The current state of the partition.
    pub before: &'a PartitionRegistration,
    pub rules: ElectionRules,
    pub replicas: Vec<BrokerId>,
    pub isr: Vec<BrokerId>,
    pub adding: Vec<BrokerId>,
    pub removing: Vec<BrokerId>,
    pub recovering: bool,
    pub election: Election,
    /// A broker that must not lead, because it is about to be fenced or to shut down.
    pub leaving: Option<BrokerId>,
    /// A broker that restarted after an unclean shutdown: it may have lost records, and is not eligible any more.
    pub unclean_shutdown: Option<BrokerId>,
    directories: BTreeMap<BrokerId, KafkaUuid>,
}

/// The outcome of an election. An unclean winner may lack committed records.
#[derive(Clone, Copy, PartialEq, Eq)]
struct ElectedLeader {
    id: Option<BrokerId>,
    unclean: bool,
}

impl<'a> Plan<'a> {
    pub fn new(
        topic: &'a Topic,
        index: PartitionIndex,
        before: &'a PartitionRegistration,
        rules: ElectionRules,
    ) -> Plan<'a> {
        Plan {
            topic,
            index,
            before,
            rules,
            replicas: before.replicas.clone(),
            isr: before.isr.clone(),
            adding: before.adding.clone(),
            removing: before.removing.clone(),
            recovering: before.recovering,
            election: if rules.unclean { Election::Unclean } else { Election::Online },
            leaving: None,
            unclean_shutdown: None,
            directories: before.replicas.iter().map(|id| (*id, before.directory(*id))).collect(),
        }
    }

    /// Assigns the replica on `broker` to `directory`.
    pub fn put(&mut self, broker: BrokerId, directory: KafkaUuid) {
        self.directories.insert(broker, directory);
    }

    /// Removes `broker` from the ISR and excludes it from leadership.
    pub fn leave(&mut self, broker: BrokerId) {
        self.isr.retain(|id| *id != broker);
        self.leaving = Some(broker);
    }

    /// Returns the record that describes the change, or `None` if nothing changes.
    pub fn decide(mut self, brokers: &Brokers) -> Option<MetadataRecord> {
        self.complete_reassignment();
        let mut elr = self.eligible();
        let winner = self.elect(&elr, brokers);
        let mut change = PartitionChange::default();
        if winner.id != self.before.leader {
            change.leader = Some(winner.id);
        } else if self.before.replicas.iter().any(|id| !self.replicas.contains(id)) {
            // Bump the leader epoch so that a broker that lost its replica notices: its fetches carry the old epoch.
            change.leader = Some(winner.id);
        }
        if let Some(id) = winner.id.filter(|id| winner.unclean || elr.contains(id)) {
            self.isr = vec![id];
            elr.retain(|eligible| *eligible != id);
        }
        if winner.unclean || self.isr.len() >= self.rules.min_isr.max(1) {
            elr.clear();
        }
        self.recovering |= winner.unclean && !sabotage::on(sabotage::UncleanInSilence);
        change.last_known_elr = self.last_known(change.leader);
        let topic = self.topic.id;
        let index = self.index;
        let change = self.describe(change, elr, brokers);
        (change != PartitionChange::default()).then_some(MetadataRecord::PartitionChange { topic, index, change })
    }

    /// Completes a reassignment whose new replicas are in sync. If the replication factor shrinks, all target replicas
    /// must be in sync, so that completing it does not leave a smaller ISR than waiting would.
    fn complete_reassignment(&mut self) {
        if self.adding.is_empty() && self.removing.is_empty() {
            return;
        }
        let isr = without(&self.isr, &self.removing);
        let replicas = without(&self.replicas, &self.removing);
        let in_sync =
            |ids: &[BrokerId]| ids.iter().all(|id| isr.contains(id)) || sabotage::on(sabotage::ReassignedTooEarly);
        let shrinks = self.adding.len() < self.removing.len();
        let none_left = !self.removing.is_empty() && (isr.is_empty() || replicas.is_empty());
        if none_left || !in_sync(&self.adding) || (shrinks && !in_sync(&replicas)) {
            return;
        }
        self.replicas = replicas;
        self.isr = isr;
        self.adding.clear();
        self.removing.clear();
    }

    /// Returns the replicas outside the ISR that have every record below the high watermark. The high watermark does
    /// not advance while the ISR is too small, so replicas that leave such an ISR stay eligible. If the ISR is empty,
    /// they stay eligible even after the ELR feature is disabled.
    fn eligible(&self) -> Vec<BrokerId> {
        if sabotage::on(sabotage::EligibleForgotten) {
            return Vec::new();
        }
        if self.isr.len() >= self.rules.min_isr.max(1) || !(self.rules.elr || self.before.isr.is_empty()) {
            return Vec::new();
        }
        let held = self.before.elr.iter().chain(&self.before.isr);
        let may_lack =
            |id: &BrokerId| self.unclean_shutdown == Some(*id) && !sabotage::on(sabotage::LossyStaysEligible);
        let stays = |id: &&BrokerId| self.replicas.contains(id) && !self.isr.contains(id) && !may_lack(id);
        let mut eligible: Vec<BrokerId> = held.filter(stays).copied().collect();
        eligible.sort_unstable();
        eligible.dedup();
        eligible
    }

    fn elect(&self, elr: &[BrokerId], brokers: &Brokers) -> ElectedLeader {
        let accepted = |id: &BrokerId| {
            let excluded = [self.leaving, self.unclean_shutdown].contains(&Some(*id));
            let has_log = |broker: &Arc<Broker>| broker.has_online(self.directory(*id, brokers));
            !excluded && brokers.is_active(*id) && brokers.by_id(*id).is_some_and(has_log)
        };
        let valid = |id: &BrokerId| {
            if sabotage::on(sabotage::LeaderOutsideIsr) {
                return accepted(id);
            }
            let is_caught_up = self.isr.contains(id) || (self.isr.is_empty() && elr.contains(id));
            is_caught_up && accepted(id)
        };
        let preferred = || self.replicas.first().filter(|id| self.election == Election::Preferred && valid(id));
        let leader = || self.before.leader.as_ref().filter(|id| valid(id));
        let next = || self.replicas.iter().find(|id| valid(id));
        if let Some(id) = preferred().or_else(leader).or_else(next) {
            return ElectedLeader { id: Some(*id), unclean: false };
        }
        let last_known = match &self.before.last_known_elr[..] {
            [last] if self.rules.elr && elr.is_empty() && self.isr.is_empty() => Some(*last),
            _ => None,
        };
        let silent = sabotage::on(sabotage::UncleanInSilence);
        let may = self.election == Election::Unclean || silent;
        let any = || self.replicas.iter().find(|id| may && accepted(id)).copied();
        let id = last_known.filter(|id| self.replicas.contains(id) && accepted(id)).or_else(any);
        ElectedLeader { id, unclean: id.is_some() }
    }

    /// Remembers the leader that a partition has just lost, until it has a leader again.
    fn last_known(&self, leader: Option<Option<BrokerId>>) -> Option<Vec<BrokerId>> {
        let remembered = !self.before.last_known_elr.is_empty();
        match (leader, self.before.leader) {
            (Some(None), Some(lost)) if self.rules.elr && !remembered => Some(vec![lost]),
            (Some(Some(_)), _) if remembered => Some(Vec::new()),
            _ => None,
        }
    }

    /// Returns the directory that holds, or will hold, the replica on `broker`.
    fn directory(&self, broker: BrokerId, brokers: &Brokers) -> KafkaUuid {
        let default = || brokers.by_id(broker).map_or(directory::UNASSIGNED, |broker| broker.default_directory());
        self.directories.get(&broker).copied().unwrap_or_else(default)
    }

    fn describe(self, mut change: PartitionChange, elr: Vec<BrokerId>, brokers: &Brokers) -> PartitionChange {
        let directories: Vec<KafkaUuid> = self.replicas.iter().map(|id| self.directory(*id, brokers)).collect();
        let known: Vec<KafkaUuid> = self.before.replicas.iter().map(|id| self.before.directory(*id)).collect();
        change.directories = if_changed(&known, directories);
        change.replicas = if_changed(&self.before.replicas, self.replicas);
        change.adding = if_changed(&self.before.adding, self.adding);
        change.removing = if_changed(&self.before.removing, self.removing);
        change.elr = if_changed(&self.before.elr, elr);
        // Without eligible leader replicas, the last member of an ISR stays in it, because no other replica is known to
        // have all records.
        if self.rules.elr || !self.isr.is_empty() {
            change.isr = if_changed(&self.before.isr, self.isr);
        }
        change.recovering = (self.recovering != self.before.recovering).then_some(self.recovering);
        change
    }
}

fn if_changed<T: PartialEq>(before: &Vec<T>, after: Vec<T>) -> Option<Vec<T>> {
    (*before != after).then_some(after)
}

/// Returns `ids` without those in `gone`, in the same order.
pub fn without(ids: &[BrokerId], gone: &[BrokerId]) -> Vec<BrokerId> {
    ids.iter().copied().filter(|id| !gone.contains(id)).collect()
}
