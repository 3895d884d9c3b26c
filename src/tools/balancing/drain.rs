//! Determines from a balancing report whether brokers can be drained, and how far the drain has progressed. Pure.

use std::collections::BTreeSet;

use super::error::BalancingError;
use super::words::{named, subject};
use ottla_admin::balancing::{BalancingReport, BrokerBalance, ReassignmentBlocker};
use ottla_client::QuorumDescription;

/// The nodes that the user asked to drain or remove, deduplicated and sorted by ID.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct DepartingNodes {
    /// The nodes that are registered as brokers or host replicas.
    pub brokers: Vec<i32>,
    /// The quorum voters, if the nodes are to be removed. A controller-only node appears only here.
    pub voters: Vec<i32>,
    /// The nodes that are neither brokers nor voters.
    pub absent: Vec<i32>,
}

/// The progress of a drain.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DrainStatus {
    /// Replicas are moving, or are waiting on a temporary obstacle.
    Moving,
    /// The brokers have no replicas, and the rest of the plan is complete too.
    Empty,
    /// All possible moves are complete, and these obstacles remain.
    Stuck(Vec<ReassignmentBlocker>),
    /// These brokers are not draining any more.
    Cancelled(Vec<i32>),
}

impl DepartingNodes {
    /// Selects the brokers to drain. Rejects an ID that is not a broker.
    pub fn to_drain(ids: &[i32], report: &BalancingReport) -> Result<DepartingNodes, BalancingError> {
        let leavers = DepartingNodes::sorted(ids, report, &[]);
        if leavers.absent.is_empty() {
            return Ok(leavers);
        }
        let absent = subject(&leavers.absent);
        let known = Vec::from_iter(report.brokers.iter().map(|it| it.id));
        Err(BalancingError::NotFound(format!("{absent} not in this cluster, which has {}", named("broker", &known))))
    }

    /// Selects the nodes to drain and then remove. Rejects a voter that cannot be removed from the quorum.
    pub fn to_remove(
        ids: &[i32],
        report: &BalancingReport,
        quorum: &QuorumDescription,
    ) -> Result<DepartingNodes, BalancingError> {
        let voters = Vec::from_iter(quorum.facts.members.iter().filter(|it| it.is_voter).map(|it| it.node));
        let leavers = DepartingNodes::sorted(ids, report, &voters);
        if leavers.voters.len() == voters.len() {
            let last = named("node", &leavers.voters);
            return Err(BalancingError::Invalid(format!(
                "Removing {last} would leave the quorum without voters, so nothing was changed. Add another controller \
                 first"
            )));
        }
        match leavers.voters.iter().find(|id| !quorum.directories.contains_key(id)) {
            None => Ok(leavers),
            Some(id) => Err(BalancingError::Invalid(format!(
                "Node {id} cannot be removed because it is a voter in a static quorum (controller.quorum.voters). \
                 Nothing was changed. Drain the node without --remove, or convert to a dynamic quorum (see \
                 docs/operate/operations.md)"
            ))),
        }
    }

    /// The obstacles that keep replicas on the brokers until a user acts.
    pub fn permanent_obstacles(&self, report: &BalancingReport) -> Vec<ReassignmentBlocker> {
        let is_own = |obstacle: &ReassignmentBlocker| obstacle.broker.is_some_and(|id| self.brokers.contains(&id));
        report.obstacles.iter().filter(|obstacle| is_own(obstacle) && !obstacle.is_passing).cloned().collect()
    }

    /// The progress of the drain. `report` must be newer than the drain request. A broker that is missing from it is
    /// unregistered and empty.
    pub fn standing(&self, report: &BalancingReport) -> DrainStatus {
        let own = || report.brokers.iter().filter(|broker| self.brokers.contains(&broker.id) && is_present(broker));
        let cancelled = Vec::from_iter(own().filter(|broker| !broker.is_draining).map(|broker| broker.id));
        let obstacles = self.permanent_obstacles(report);
        match report.partitions_left {
            _ if !cancelled.is_empty() => DrainStatus::Cancelled(cancelled),
            0 if own().all(|broker| broker.replicas == 0) => DrainStatus::Empty,
            0 if !obstacles.is_empty() => DrainStatus::Stuck(obstacles),
            _ => DrainStatus::Moving,
        }
    }

    fn sorted(ids: &[i32], report: &BalancingReport, voters: &[i32]) -> DepartingNodes {
        let is_broker = |id: &i32| report.brokers.iter().any(|broker| broker.id == *id && is_present(broker));
        let ids = BTreeSet::from_iter(ids.iter().copied());
        DepartingNodes {
            brokers: ids.iter().copied().filter(is_broker).collect(),
            voters: ids.iter().copied().filter(|id| voters.contains(id)).collect(),
            absent: ids.iter().copied().filter(|id| !is_broker(id) && !voters.contains(id)).collect(),
        }
    }
}

fn is_present(broker: &BrokerBalance) -> bool {
    broker.is_registered || broker.replicas > 0
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_admin::nodes::{QuorumDiagnostics, QuorumMemberStatus};
    use ottla_base::ids::KafkaUuid;

    /// Brokers 1 to 3 with a replica each; 2 and 3 are draining.
    fn report() -> BalancingReport {
        let broker =
            |id| BrokerBalance { id, is_registered: true, is_draining: id > 1, replicas: 1, ..Default::default() };
        BalancingReport { brokers: (1..=3).map(broker).collect(), ..BalancingReport::default() }
    }

    /// The voters are 1 and 9; 2 observes.
    fn removal(ids: &[i32], is_dynamic: bool) -> Result<DepartingNodes, String> {
        let members = [1, 9, 2].map(|node| QuorumMemberStatus { node, is_voter: node != 2, ..Default::default() });
        let directories = [1, 9].into_iter().filter(|_| is_dynamic).map(|id| (id, KafkaUuid(7))).collect();
        let facts = QuorumDiagnostics { members: members.into(), ..QuorumDiagnostics::default() };
        Ok(DepartingNodes::to_remove(ids, &report(), &QuorumDescription { facts, directories })?)
    }

    #[test]
    fn a_drain_takes_each_broker_once_and_no_other_id() {
        assert_eq!(DepartingNodes::to_drain(&[3, 2, 3], &report()).unwrap().brokers, [2, 3]);
        let refusal = String::from(DepartingNodes::to_drain(&[2, 7], &report()).unwrap_err());
        assert_eq!(refusal, "Broker 7 is not in this cluster, which has brokers 1, 2 and 3");
    }

    #[test]
    fn a_removal_takes_what_is_left_of_each_node_and_spares_the_quorum() {
        assert_eq!(
            removal(&[9, 7, 2], true),
            Ok(DepartingNodes { brokers: vec![2], voters: vec![9], absent: vec![7] })
        );
        assert_eq!(removal(&[2], false), Ok(DepartingNodes { brokers: vec![2], ..DepartingNodes::default() }));
        assert!(removal(&[2, 1], false).unwrap_err().starts_with("Node 1 cannot be removed because it is a voter"));
        assert!(removal(&[9, 1], true).unwrap_err().starts_with("Removing nodes 1 and 9 would leave the quorum"));
    }

    #[test]
    fn a_drain_ends_when_nothing_more_can_be_done() {
        use DrainStatus::*;
        let standing = |change: &dyn Fn(&mut BalancingReport)| {
            let mut report = report();
            change(&mut report);
            DepartingNodes { brokers: vec![3], ..DepartingNodes::default() }.standing(&report)
        };
        let obstacle = |broker, is_passing| {
            vec![ReassignmentBlocker { broker: Some(broker), is_passing, ..ReassignmentBlocker::default() }]
        };
        assert_eq!(standing(&|it| it.brokers[2].replicas = 0), Empty);
        assert_eq!(standing(&|it| it.brokers.truncate(2)), Empty);
        assert_eq!(standing(&|it| (it.brokers[2].replicas, it.partitions_left) = (0, 1)), Moving);
        assert_eq!(standing(&|it| it.obstacles = obstacle(3, false)), Stuck(obstacle(3, false)));
        assert_eq!(standing(&|it| (it.obstacles, it.partitions_left) = (obstacle(3, false), 1)), Moving);
        assert_eq!(standing(&|it| it.obstacles = obstacle(3, true)), Moving);
        assert_eq!(standing(&|it| it.obstacles = obstacle(2, false)), Moving);
        assert_eq!(
            standing(&|it| (it.brokers[2].replicas, it.brokers[2].is_draining) = (0, false)),
            Cancelled(vec![3])
        );
    }
}
