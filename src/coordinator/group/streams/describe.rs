//! A streams group as StreamsGroupDescribe shows it (pure).

use std::collections::BTreeMap;

use super::messages::{StreamsGroupDescription, StreamsMemberDescription};
use super::{StreamsGroup, StreamsMember};
use crate::group::requests::MemberId;

impl StreamsGroup {
    pub(in crate::group) fn describe(&self) -> StreamsGroupDescription {
        let member = |(member_id, member): (&MemberId, &StreamsMember)| StreamsMemberDescription {
            member_id: member_id.clone(),
            facts: member.metadata.clone(),
            epoch: member.progress.epoch,
            assigned: member.progress.assigned.clone(),
            target: (*self.target(member_id)).clone(),
        };
        StreamsGroupDescription {
            state: self.state(),
            epoch: self.epoch,
            assignment_epoch: self.assignment_epoch,
            topology: self.own.topology.clone(),
            sizes: self.own.soft.configured.as_ref().map_or_else(BTreeMap::new, |configured| configured.sizes.clone()),
            members: self.members.iter().map(member).collect(),
        }
    }
}
