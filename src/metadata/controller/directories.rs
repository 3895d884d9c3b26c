//! Replica directory assignments: brokers report which log directory holds each replica (AssignReplicasToDirs,
//! KIP-858).
//!
//! Invariants: a replica that is assigned to a directory that is not online leaves the ISR. A replica whose previous
//! directory was lost has started with an empty log, so it is neither in sync nor eligible, regardless of its earlier
//! state.

use crate::controller::partition_change::Election;
use crate::controller::round::{ControllerRequest, Round};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{BrokerId, KafkaUuid, PartitionIndex, TopicId};
use ottla_image::brokers::Broker;

/// The reporting broker has put its replica into `directory`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DirectoryAssignment {
    pub topic: TopicId,
    pub index: PartitionIndex,
    pub directory: KafkaUuid,
}

/// Records the log directories of replicas.
pub struct AssignDirectories {
    /// The broker that has the replicas, and the epoch under which it is registered.
    pub broker: BrokerId,
    pub epoch: i64,
    pub assignments: Vec<DirectoryAssignment>,
}

impl ControllerRequest for AssignDirectories {
    /// The results, in request order.
    type Answer = Result<Vec<Result<(), ErrorCode>>, ApiError>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        let broker = round.broker(self.broker, self.epoch)?;
        Ok(self.assignments.iter().map(|request| assign(round, &broker, request)).collect())
    }
}

fn assign(round: &mut Round, broker: &Broker, request: &DirectoryAssignment) -> Result<(), ErrorCode> {
    let mut plan = round.plan(request.topic, request.index)?;
    let partition = plan.before;
    if !partition.replicas.contains(&broker.id) {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    plan.put(broker.id, request.directory);
    if !broker.has_online(request.directory) {
        plan.leave(broker.id);
    } else {
        plan.election = Election::Online;
        // The last ISR member stays: a log is recreated empty only where another replica leads.
        let is_last = partition.isr == [broker.id] && !plan.rules.elr;
        if !is_last && !broker.has_online(partition.directory(broker.id)) {
            plan.isr.retain(|id| *id != broker.id);
            plan.unclean_shutdown = Some(broker.id);
        }
    }
    let change = plan.decide(&round.image().brokers);
    round.accept(change.into_iter().collect());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::rules::ControllerRules;
    use ottla_image::ClusterImage;
    use ottla_image::partitions::{PartitionChange, PartitionRegistration};
    use ottla_image::record::MetadataRecord;

    const TOPIC: TopicId = KafkaUuid(5);
    const GONE: KafkaUuid = KafkaUuid(110);
    const REPLACED_BY: KafkaUuid = KafkaUuid(111);

    #[test]
    fn a_new_log_is_not_eligible_in_place_of_the_one_that_is_gone() {
        let replicas = vec![BrokerId(1), BrokerId(2)];
        let directories = vec![GONE, KafkaUuid(220)];
        let registration = PartitionRegistration {
            elr: replicas.clone(),
            replicas,
            directories,
            leader: None,
            ..PartitionRegistration::default()
        };
        let broker = Broker { log_dirs: vec![REPLACED_BY], ..Broker::plain(1) };
        let image = ClusterImage::default().replay(&[
            MetadataRecord::FeatureLevel { name: "eligible.leader.replicas.version".into(), level: 1 },
            MetadataRecord::RegisterBroker(broker.clone()),
            MetadataRecord::Topic { id: TOPIC, name: "t".into() },
            MetadataRecord::Partition { topic: TOPIC, index: 0, registration },
        ]);
        let mut round = Round::new(image, ControllerRules::plain());
        let assignments = vec![DirectoryAssignment { topic: TOPIC, index: 0, directory: REPLACED_BY }];
        let request = AssignDirectories { broker: broker.id, epoch: broker.epoch, assignments };
        assert_eq!(request.decide(&mut round), Ok(vec![Ok(())]));
        let change = PartitionChange {
            elr: Some(vec![BrokerId(2)]),
            directories: Some(vec![REPLACED_BY, KafkaUuid(220)]),
            ..PartitionChange::default()
        };
        assert_eq!(round.records(), [MetadataRecord::PartitionChange { topic: TOPIC, index: 0, change }]);
    }
}
