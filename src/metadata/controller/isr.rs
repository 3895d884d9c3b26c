//! AlterPartition: validates and applies the ISR changes that leaders propose (KIP-497, KIP-841, KIP-903).
//!
//! Invariants: errors are checked in Kafka's order (`ReplicationControlManager.validateAlterPartitionData`), because a
//! leader's reaction depends on which one it gets. A broker that is fenced, is shutting down, or has restarted since
//! the leader last heard from it does not join the ISR.

use std::collections::BTreeSet;

use crate::controller::round::{ControllerRequest, Round};
use crate::gate::capabilities::{Capability, flag};
use crate::gate::features::ENCRYPT;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{BrokerId, LeaderEpoch, PartitionIndex, TopicId};
use ottla_base::sabotage;
use ottla_image::ClusterImage;
use ottla_image::partitions::PartitionRegistration;
use ottla_image::settings::ResourceKind;

/// The ISR that a leader proposes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AlterPartition {
    pub topic: TopicId,
    pub index: PartitionIndex,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: i32,
    /// Each member with the broker epoch under which it fetched; -1 leaves that unchecked.
    pub isr: Vec<(BrokerId, i64)>,
    /// The leader was elected uncleanly and has not recovered yet.
    pub recovering: bool,
}

/// The partition after an accepted proposal.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AlteredPartition {
    pub leader: Option<BrokerId>,
    pub leader_epoch: LeaderEpoch,
    pub isr: Vec<BrokerId>,
    pub recovering: bool,
    pub partition_epoch: i32,
}

/// The response to the leader.
pub type AlterPartitionResult = Result<AlteredPartition, ErrorCode>;

/// Changes the ISRs of partitions.
pub struct AlterPartitions {
    /// The leader of the partitions, and the epoch under which it is registered.
    pub sender: BrokerId,
    pub epoch: i64,
    pub changes: Vec<AlterPartition>,
}

impl ControllerRequest for AlterPartitions {
    /// The results, in request order.
    type Answer = Result<Vec<AlterPartitionResult>, ApiError>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        round.broker(self.sender, self.epoch)?;
        Ok(self.changes.iter().map(|request| alter(round, self.sender, request)).collect())
    }
}

/// Decides one proposal from `sender`. `NewLeaderElected` still produces a record: the proposal was accepted, and
/// completed a reassignment that removes the sender.
fn alter(round: &mut Round, sender: BrokerId, request: &AlterPartition) -> AlterPartitionResult {
    let mut plan = round.plan(request.topic, request.index)?;
    let topic = plan.topic;
    let before = plan.before;
    check(round.image(), before, sender, request).inspect_err(|refused| {
        tracing::debug!(
            topic = %topic.name, partition = request.index, %sender, ?refused,
            "rejected AlterPartition request"
        );
    })?;
    plan.isr = request.isr.iter().map(|(id, _)| *id).collect();
    plan.recovering = request.recovering;
    let Some(change) = plan.decide(&round.image().brokers) else { return Ok(altered(before)) };
    let leader_epoch = before.leader_epoch;
    round.accept(vec![change]);
    let after = round.plan(request.topic, request.index)?.before;
    let deposed = after.leader_epoch > leader_epoch && after.leader != Some(sender);
    if deposed { Err(ErrorCode::NewLeaderElected) } else { Ok(altered(after)) }
}

fn altered(partition: &PartitionRegistration) -> AlteredPartition {
    let PartitionRegistration { leader, leader_epoch, recovering, partition_epoch, .. } = *partition;
    AlteredPartition { leader, leader_epoch, isr: partition.isr.clone(), recovering, partition_epoch }
}

fn check(
    image: &ClusterImage,
    partition: &PartitionRegistration,
    sender: BrokerId,
    request: &AlterPartition,
) -> Result<(), ErrorCode> {
    let refuse_if = |bad: bool, code: ErrorCode| if bad { Err(code) } else { Ok(()) };
    // The sender has newer partition state than this controller, so another controller must be active.
    let ahead = request.leader_epoch > partition.leader_epoch || request.partition_epoch > partition.partition_epoch;
    refuse_if(ahead, ErrorCode::NotController)?;
    let unchecked = sabotage::on(sabotage::PartitionEpochUnchecked);
    refuse_if(request.leader_epoch < partition.leader_epoch && !unchecked, ErrorCode::FencedLeaderEpoch)?;
    refuse_if(partition.leader != Some(sender), ErrorCode::InvalidRequest)?;
    refuse_if(request.partition_epoch < partition.partition_epoch && !unchecked, ErrorCode::InvalidUpdateVersion)?;
    let mut seen = BTreeSet::new();
    let is_member = |(id, _): &(BrokerId, i64)| partition.replicas.contains(id) && seen.insert(*id);
    let all_members = request.isr.iter().all(is_member);
    refuse_if(!all_members || !seen.contains(&sender), ErrorCode::InvalidRequest)?;
    let recovers_with_others = request.recovering && request.isr.len() > 1;
    let recovers_again = request.recovering && !partition.recovering;
    refuse_if(recovers_with_others || recovers_again, ErrorCode::InvalidRequest)?;
    let is_eligible = |(id, epoch): &(BrokerId, i64)| {
        let known = image.brokers.by_id(*id).is_some_and(|broker| *epoch == -1 || *epoch == broker.epoch);
        sabotage::on(sabotage::BrokerEpochUnchecked) || known && image.brokers.is_active(*id)
    };
    refuse_if(!request.isr.iter().all(is_eligible), ErrorCode::IneligibleReplica)?;
    // Without a root key, a broker can catch up with an empty log, but cannot store the next record.
    let mut joining = request.isr.iter().filter(|(id, _)| !partition.isr.contains(id));
    let lacks_key =
        is_encrypted(image, request.topic) && joining.any(|(id, _)| Capability::RootKey.is_missing(image, *id));
    refuse_if(lacks_key, ErrorCode::IneligibleReplica)
}

fn is_encrypted(image: &ClusterImage, topic: TopicId) -> bool {
    let settings = image.topics.by_id(topic).map(|topic| image.settings.of(ResourceKind::Topic, &topic.name));
    settings.is_some_and(|settings| flag(&settings, ENCRYPT) == Some(true))
}
