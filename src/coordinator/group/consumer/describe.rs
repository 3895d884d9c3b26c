//! A consumer group as ConsumerGroupDescribe shows it (pure).

use std::sync::Arc;

use super::ConsumerGroup;
use super::messages::{ConsumerGroupDescription, ConsumerMemberDescription};
use crate::group::partitions::{PartitionSet, by_topic};
use crate::group::requests::MemberId;

impl ConsumerGroup {
    /// Describes the group for admin tools. `assignor` is the assignor that will compute its next target assignment.
    pub(in crate::group) fn describe(&self, assignor: Arc<str>) -> ConsumerGroupDescription {
        let member = |(member_id, member): (&MemberId, &super::ConsumerMember)| {
            let held: PartitionSet = member.progress.held().copied().collect();
            ConsumerMemberDescription {
                member_id: member_id.clone(),
                facts: member.metadata.clone(),
                epoch: member.progress.epoch,
                assigned: by_topic(&held),
                target: by_topic(self.target(member_id).iter()),
            }
        };
        ConsumerGroupDescription {
            state: self.state(),
            epoch: self.epoch,
            assignment_epoch: self.assignment_epoch,
            assignor,
            members: self.members.iter().map(member).collect(),
        }
    }
}
