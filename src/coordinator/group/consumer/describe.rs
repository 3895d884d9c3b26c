//! A consumer group as ConsumerGroupDescribe shows it (pure).

use std::sync::Arc;

use super::ConsumerGroup;
use super::record::ConsumerMemberValue;
use crate::group::modern::ModernGroup;
use crate::group::partitions::{PartitionSet, PartitionsByTopic, by_topic};
use crate::group::requests::{GroupId, GroupState, MemberId};

/// ConsumerGroupDescribe, for one group.
#[derive(Clone, Debug)]
pub struct DescribeConsumerGroup(pub GroupId);

/// A consumer group as tools show it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConsumerGroupDescription {
    pub state: GroupState,
    pub epoch: i32,
    pub assignment_epoch: i32,
    pub assignor: Arc<str>,
    pub members: Vec<ConsumerMemberDescription>,
}

/// A member of a consumer group as tools show it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConsumerMemberDescription {
    pub member_id: MemberId,
    pub facts: Arc<ConsumerMemberValue>,
    pub epoch: i32,
    /// With what it has yet to give back.
    pub assigned: PartitionsByTopic,
    pub target: PartitionsByTopic,
}

impl ConsumerGroup {
    /// The group as tools see it; `assignor` is the one that its next targets come from.
    pub(in crate::group) fn describe(&self, assignor: Arc<str>) -> ConsumerGroupDescription {
        let member = |(member_id, member): (&MemberId, &super::ConsumerMember)| {
            let held: PartitionSet = member.progress.held().copied().collect();
            ConsumerMemberDescription {
                member_id: member_id.clone(),
                facts: member.facts.clone(),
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
