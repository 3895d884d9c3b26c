//! A streams group as StreamsGroupDescribe shows it (pure).

use std::collections::BTreeMap;
use std::sync::Arc;

use super::record::{StreamsMemberValue, TopologyValue};
use super::tasks::Tasks;
use super::{StreamsGroup, StreamsMember};
use crate::group::modern::ModernGroup;
use crate::group::requests::{GroupId, GroupState, MemberId};
use ottla_base::ids::{PartitionIndex, TopicName};

/// StreamsGroupDescribe, for one group.
#[derive(Clone, Debug)]
pub struct DescribeStreamsGroup(pub GroupId);

/// A streams group as tools show it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StreamsGroupDescription {
    pub state: GroupState,
    pub epoch: i32,
    pub assignment_epoch: i32,
    pub topology: Option<Arc<TopologyValue>>,
    /// The numbers of partitions that the coordinator has computed.
    pub sizes: BTreeMap<TopicName, PartitionIndex>,
    pub members: Vec<StreamsMemberDescription>,
}

/// A member of a streams group as tools show it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StreamsMemberDescription {
    pub member_id: MemberId,
    pub facts: Arc<StreamsMemberValue>,
    pub epoch: i32,
    /// Without what it has yet to give back.
    pub assigned: Tasks,
    pub target: Tasks,
}

impl StreamsGroup {
    pub(in crate::group) fn describe(&self) -> StreamsGroupDescription {
        let member = |(member_id, member): (&MemberId, &StreamsMember)| StreamsMemberDescription {
            member_id: member_id.clone(),
            facts: member.facts.clone(),
            epoch: member.progress.epoch,
            assigned: member.progress.assigned.clone(),
            target: self.targets.get(member_id).map_or_else(Tasks::default, |target| (**target).clone()),
        };
        StreamsGroupDescription {
            state: self.state(),
            epoch: self.epoch(),
            assignment_epoch: self.assignment_epoch,
            topology: self.topology.clone(),
            sizes: self.soft.fitted.as_ref().map_or_else(BTreeMap::new, |fitted| fitted.sizes.clone()),
            members: self.members.iter().map(member).collect(),
        }
    }
}
