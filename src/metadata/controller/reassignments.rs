//! Partition reassignments: moving the replicas of a partition to other brokers, and cancelling such moves.
//!
//! While a reassignment is in progress, `replicas` holds the target replicas followed by those to be removed; `adding`
//! and `removing` distinguish them. It is complete once every replica that it adds is in sync. Invariants: no
//! reassignment empties an ISR; a partition whose target equals its current replicas does not change. Error messages
//! match Kafka's (`ReplicationControlManager`).

use crate::controller::balancing::requests::on_reassignment;
use crate::controller::partition_change::{Election, Plan, without};
use crate::controller::partitions::{check_assignment, check_not_draining, invalid_assignment};
use crate::controller::policy_checks;
use crate::controller::round::{ControllerRequest, Round};
use crate::gate::capabilities::ReplicaRequirements;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{BrokerId, PartitionIndex};
use ottla_image::partitions::{PartitionRegistration, replication_factor};

/// The target replicas of one partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reassignment {
    pub topic: String,
    pub index: PartitionIndex,
    /// `None` cancels the reassignment in progress.
    pub target: Option<Vec<BrokerId>>,
}

/// Starts or cancels partition reassignments.
pub struct ReassignPartitions {
    pub reassignments: Vec<Reassignment>,
    /// The target may have more or fewer replicas than before.
    pub factor_may_change: bool,
}

impl ControllerRequest for ReassignPartitions {
    /// The results, in request order.
    type Answer = Vec<Result<(), ApiError>>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        let requests = self.reassignments.iter().collect();
        let outcomes = round.each(requests, false, |round, request| reassign(round, request, self.factor_may_change));
        // The balancer's notes do not count against the request's record limit.
        for (request, _) in self.reassignments.iter().zip(&outcomes).filter(|(_, outcome)| outcome.is_ok()) {
            if let Some(topic) = round.image().topics.by_name(&request.topic).map(|topic| topic.id) {
                on_reassignment(round, topic, request.index, request.target.is_none());
            }
        }
        outcomes
    }
}

/// True while replicas are being added or removed.
pub fn is_under_way(partition: &PartitionRegistration) -> bool {
    partition.is_reassigning()
}

fn reassign(round: &mut Round, request: &Reassignment, factor_may_change: bool) -> Result<(), ApiError> {
    let Reassignment { topic: name, index, target } = request;
    let image = round.image();
    let unknown = |what: String| ApiError::new(ErrorCode::UnknownTopicOrPartition, format!("Unable to find {what}."));
    let topic = image.topics.by_name(name).ok_or_else(|| unknown(format!("a topic named {name}")))?;
    let partition = topic.partition(*index).ok_or_else(|| unknown(format!("partition {name}:{index}")))?;
    let mut plan = Plan::new(topic, *index, partition, round.rules().elections(image, topic));
    match target {
        None => cancel(&mut plan)?,
        Some(target) => {
            check_assignment(image, target, None)?;
            let arriving = without(target, &partition.replicas);
            check_not_draining(image, &arriving)?;
            let required = ReplicaRequirements::of_moves(image, topic, &partition.replicas);
            required.check(image, arriving).map_err(invalid_assignment)?;
            if !factor_may_change {
                check_factor(partition, target)?;
            }
            policy_checks::check_replicas(round, topic, partition, target.len())?;
            move_to(&mut plan, target);
        }
    }
    let change = plan.decide(&image.brokers);
    round.accept(change.into_iter().collect());
    Ok(())
}

fn check_factor(partition: &PartitionRegistration, target: &[BrokerId]) -> Result<(), ApiError> {
    let kept = replication_factor(partition);
    if kept == target.len() {
        return Ok(());
    }
    let message = format!("The replication factor is changed from {kept} to {}", target.len());
    Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message))
}

/// Plans the reassignment to `target`. It completes immediately if no records have to be copied.
pub fn move_to(plan: &mut Plan<'_>, target: &[BrokerId]) {
    let partition = plan.before;
    let held = without(&partition.replicas, &partition.adding);
    plan.adding = without(target, &held);
    plan.removing = without(&partition.replicas, target);
    plan.adding.sort_unstable();
    plan.removing.sort_unstable();
    plan.replicas = [target, &plan.removing].concat();
    plan.election = Election::Online;
}

/// Plans the rollback of a reassignment: the replicas being added are dropped, and those being removed stay.
pub fn cancel(plan: &mut Plan<'_>) -> Result<(), ApiError> {
    let partition = plan.before;
    if !partition.is_reassigning() {
        return Err(ErrorCode::NoReassignmentInProgress.into());
    }
    plan.replicas = without(&partition.replicas, &partition.adding);
    plan.isr = without(&partition.isr, &partition.adding);
    plan.adding.clear();
    plan.removing.clear();
    if plan.isr.is_empty() && !partition.isr.is_empty() {
        if !plan.rules.unclean {
            let message = format!(
                "Unable to revert partition assignment for {}:{} because it would require an unclean leader election.",
                plan.topic.name, plan.index
            );
            return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
        }
        // The first remaining replica is treated as in sync, although it is not.
        plan.isr.extend(plan.replicas.first());
    }
    Ok(())
}
