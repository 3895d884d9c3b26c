//! Records that raise a leader epoch without changing the leader. Pure.

use std::iter::repeat_n;

use crate::controller::round::Round;
use crate::gate::features::EPOCH_JUMPS;
use ottla_base::ids::{LeaderEpoch, PartitionIndex};
use ottla_image::ClusterRecord;
use ottla_image::partitions::PartitionChange;
use ottla_image::record::MetadataRecord;
use ottla_image::topics::Topic;

/// How a cluster can raise a leader epoch to a given value. A recovery elsewhere can put that value millions ahead.
#[derive(Clone, Copy)]
pub(super) enum EpochRaise {
    /// With one record.
    Jump,
    /// With one record for each epoch, because a node may not support jumps.
    Steps,
}

impl EpochRaise {
    pub(super) fn of(round: &Round) -> EpochRaise {
        let is_supported = round.node_levels().is_some_and(|nodes| EPOCH_JUMPS.check(&nodes, || false).is_ok());
        if is_supported { EpochRaise::Jump } else { EpochRaise::Steps }
    }

    /// Returns the records that raise a partition's leader epoch to `epoch`, or none if it is already that high. The
    /// caller limits their number.
    pub(super) fn records(
        self,
        topic: &Topic,
        index: PartitionIndex,
        epoch: LeaderEpoch,
    ) -> impl Iterator<Item = ClusterRecord> {
        let behind = topic.partition(index).map_or(0, |partition| (partition.leader_epoch..epoch).len());
        match self {
            EpochRaise::Jump => repeat_n(ClusterRecord::EpochJump { topic: topic.id, index, epoch }, behind.min(1)),
            EpochRaise::Steps => repeat_n(next_epoch(topic, index).into(), behind),
        }
    }
}

/// Increments the leader epoch of one partition.
pub(super) fn next_epoch(topic: &Topic, index: PartitionIndex) -> MetadataRecord {
    let leader = topic.partition(index).map(|partition| partition.leader);
    MetadataRecord::PartitionChange { topic: topic.id, index, change: PartitionChange { leader, ..Default::default() } }
}

/// Increments the leader epochs of all partitions, which fences their uploads to tiered storage.
pub(super) fn next_epochs(topic: &Topic) -> impl Iterator<Item = MetadataRecord> {
    (0..).zip(&topic.partitions).map(|(index, _)| next_epoch(topic, index))
}
