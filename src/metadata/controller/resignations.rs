//! Lets a broker remove its replicas from their ISRs, because their disk is faulty or their log is being repaired.
//!
//! Invariants: a replica leaves only while another active member is in the ISR. The leader epoch is incremented, so
//! that the leader discards the replica's fetch progress and a pending ISR proposal cannot add it again.

use serde::{Deserialize, Serialize};

use crate::controller::partition_change::Election;
use crate::controller::round::{ControllerRequest, Round};
use ottla_base::error::ApiError;
use ottla_base::ids::{BrokerId, TopicIdPartition};
use ottla_base::sabotage::{self, RepairSabotage};
use ottla_image::partitions::PartitionChange;
use ottla_image::record::MetadataRecord;

/// What a replica gives up.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Resignation {
    /// Its leadership and its place in the ISR. It keeps its log, and so may stay eligible to lead.
    FromIsr,
    /// Its leadership, its place in the ISR and its eligibility to lead, because it is about to empty its log.
    FromIsrAndElr,
}

/// One broker's request to remove its replicas from ISRs.
#[derive(Serialize, Deserialize)]
pub struct Resign {
    pub broker: BrokerId,
    pub epoch: i64,
    pub partitions: Vec<TopicIdPartition>,
    pub how: Resignation,
}

impl ControllerRequest for Resign {
    /// For each partition, whether the replica is now out of the ISR.
    type Answer = Result<Vec<bool>, ApiError>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        round.broker(self.broker, self.epoch)?;
        Ok(self.partitions.iter().map(|id| resign(round, self.broker, *id, self.how)).collect())
    }
}

fn resign(round: &mut Round, broker: BrokerId, id: TopicIdPartition, how: Resignation) -> bool {
    let Ok(mut plan) = round.plan(id.topic, id.partition) else { return false };
    let before = plan.before;
    let brokers = &round.image().brokers;
    if how == Resignation::FromIsr && !before.isr.contains(&broker) {
        return true;
    }
    let has_log = |other: BrokerId| brokers.by_id(other).is_some_and(|it| it.has_online(before.directory(other)));
    let has_successor = before.isr.iter().any(|&other| other != broker && brokers.is_active(other) && has_log(other));
    if !has_successor && !sabotage::on_in_repair(RepairSabotage::LastReplicaResigns) {
        return false;
    }
    plan.leave(broker);
    plan.election = Election::Online;
    plan.unclean_shutdown = (how == Resignation::FromIsrAndElr).then_some(broker);
    let mut change = match plan.decide(brokers) {
        Some(MetadataRecord::PartitionChange { change, .. }) => change,
        _ => PartitionChange::default(),
    };
    change.leader.get_or_insert(before.leader);
    round.accept(vec![MetadataRecord::PartitionChange { topic: id.topic, index: id.partition, change }]);
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::rules::ControllerRules;
    use ottla_base::ids::KafkaUuid;
    use ottla_image::ClusterImage;
    use ottla_image::brokers::Broker;
    use ottla_image::partitions::PartitionRegistration;
    use ottla_image::settings::ResourceKind;

    const ID: TopicIdPartition = TopicIdPartition { topic: KafkaUuid(5), partition: 0 };

    /// Of a partition with three replicas and a minimum of two, after broker 1 has resigned: whether that was granted,
    /// and the leader, its epoch, the ISR and the ELR. Broker 3 is fenced.
    fn after(isr: &[i32], how: Resignation) -> String {
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<Vec<_>>();
        let leader = Some(BrokerId(isr[0]));
        let none = PartitionRegistration::default();
        let registration = PartitionRegistration { replicas: ids(&[1, 2, 3]), isr: ids(isr), leader, ..none };
        let key = "min.insync.replicas".into();
        let value = Some("2".into());
        let image = ClusterImage::default().replay(&[
            MetadataRecord::FeatureLevel { name: "eligible.leader.replicas.version".into(), level: 1 },
            MetadataRecord::RegisterBroker(Broker::plain(1)),
            MetadataRecord::RegisterBroker(Broker::plain(2)),
            MetadataRecord::RegisterBroker(Broker { fenced: true, ..Broker::plain(3) }),
            MetadataRecord::Topic { id: ID.topic, name: "t".into() },
            MetadataRecord::Config { kind: ResourceKind::Topic, name: "t".into(), key, value },
            MetadataRecord::Partition { topic: ID.topic, index: 0, registration },
        ]);
        let mut round = Round::new(image, ControllerRules::plain());
        let request = Resign { broker: BrokerId(1), epoch: Broker::plain(1).epoch, partitions: vec![ID], how };
        let granted = request.decide(&mut round).unwrap()[0];
        let now = round.plan(ID.topic, 0).unwrap().before;
        let numbers = |ids: &[BrokerId]| ids.iter().map(|id| id.0).collect::<Vec<_>>();
        format!(
            "{granted} {} {} {:?} {:?}",
            now.leader.unwrap(),
            now.leader_epoch,
            numbers(&now.isr),
            numbers(&now.elr)
        )
    }

    #[test]
    fn a_replica_leaves_only_beside_an_active_member_and_the_epoch_rises() {
        use Resignation::*;
        assert_eq!(after(&[1, 2], FromIsr), "true 2 1 [2] [1]");
        assert_eq!(after(&[2, 1], FromIsr), "true 2 1 [2] [1]");
        assert_eq!(after(&[1, 2], FromIsrAndElr), "true 2 1 [2] []");
        assert_eq!(after(&[2], FromIsr), "true 2 0 [2] []");
        assert_eq!(after(&[2], FromIsrAndElr), "true 2 1 [2] []");
        assert_eq!(after(&[1], FromIsr), "false 1 0 [1] []");
        assert_eq!(after(&[1, 3], FromIsrAndElr), "false 1 0 [1, 3] []");
    }
}
