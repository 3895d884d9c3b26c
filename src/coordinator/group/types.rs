//! The types of groups, and what all of them have in common (pure).

use std::collections::BTreeSet;
use std::sync::Arc;

use super::classic::ClassicGroup;
use super::consumer::ConsumerGroup;
use super::embedded::CONSUMER_PROTOCOL;
use super::limits::GroupLimits;
use super::offsets::Expiry;
use super::record::GroupRecord;
use super::requests::{CommitOffsets, GroupId, GroupState, GroupTimer, GroupType, MemberId};
use super::share::ShareGroup;
use super::streams::StreamsGroup;
use crate::shard::{DecisionContext, TimerChange};
use ottla_base::error::ErrorCode;
use ottla_base::ids::TopicName;

/// A group of any type.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Group {
    Classic(ClassicGroup),
    Consumer(ConsumerGroup),
    Share(ShareGroup),
    Streams(StreamsGroup),
}

impl Group {
    pub(super) fn group_type(&self) -> GroupType {
        match self {
            Group::Classic(_) => GroupType::Classic,
            Group::Consumer(_) => GroupType::Consumer,
            Group::Share(_) => GroupType::Share,
            Group::Streams(_) => GroupType::Streams,
        }
    }

    pub(super) fn state(&self) -> GroupState {
        match self {
            Group::Classic(group) => group.state(),
            Group::Consumer(group) => group.state(),
            Group::Share(group) => group.state(),
            Group::Streams(group) => group.state(),
        }
    }

    /// `consumer`, `connect`, …; empty for a group that only stores offsets.
    pub(super) fn protocol_type(&self) -> Arc<str> {
        match self {
            Group::Classic(group) => group.protocol_type.clone().unwrap_or_default(),
            Group::Consumer(_) => CONSUMER_PROTOCOL.into(),
            Group::Share(_) => GroupType::Share.name().into(),
            Group::Streams(_) => GroupType::Streams.name().into(),
        }
    }

    /// The generation of a classic group, or the epoch of any other group.
    pub(super) fn generation(&self) -> i32 {
        match self {
            Group::Classic(group) => group.generation,
            Group::Consumer(group) => group.epoch,
            Group::Share(group) => group.epoch,
            Group::Streams(group) => group.epoch,
        }
    }

    /// The number of members.
    pub(super) fn size(&self) -> usize {
        match self {
            Group::Classic(group) => group.members.len(),
            Group::Consumer(group) => group.members.len(),
            Group::Share(group) => group.members.len(),
            Group::Streams(group) => group.members.len(),
        }
    }

    /// True if no rebalance is in progress.
    pub(super) fn is_stable(&self) -> bool {
        match self {
            // The state of a share group does not reflect rebalances.
            Group::Share(group) => group.is_epoch_converged(),
            _ => matches!(self.state(), GroupState::Stable | GroupState::Empty | GroupState::NotReady),
        }
    }

    /// True if the group has no members, and none that is about to join.
    pub(super) fn is_vacant(&self) -> bool {
        match self {
            Group::Classic(group) => group.is_vacant(),
            Group::Consumer(group) => group.members.is_empty(),
            Group::Share(group) => group.members.is_empty(),
            Group::Streams(group) => group.members.is_empty(),
        }
    }

    /// Checks that the sender of a commit may commit offsets now. Returns the session timeout of the member whose
    /// session the commit extends, if there is one.
    pub(super) fn check_commit(&self, request: &CommitOffsets) -> Result<Option<i32>, ErrorCode> {
        match self {
            Group::Classic(group) => group.check_commit(request),
            Group::Consumer(group) => group.check_commit(request),
            Group::Streams(group) => group.check_commit(request),
            Group::Share(_) => Err(ErrorCode::GroupIdNotFound),
        }
    }

    /// The topics whose offsets may not be deleted, because members consume them; `None` if that cannot be known, and
    /// every topic may be consumed.
    pub(super) fn topics_in_use(&self) -> Result<Option<BTreeSet<TopicName>>, ErrorCode> {
        match self {
            Group::Classic(group) => group.topics_in_use(),
            Group::Consumer(group) => Ok(Some(group.subscribed_topics())),
            Group::Streams(group) => Ok(Some(group.subscribed_topics())),
            Group::Share(_) => Err(ErrorCode::GroupIdNotFound),
        }
    }

    /// The topics the members consume; `None` if the coordinator cannot know.
    pub(super) fn subscribed_topics(&self) -> Option<BTreeSet<TopicName>> {
        match self {
            Group::Classic(group) => group.subscribed_topics(),
            Group::Consumer(group) => Some(group.subscribed_topics()),
            Group::Share(group) => Some(group.subscribed_topics()),
            Group::Streams(group) => Some(group.subscribed_topics()),
        }
    }

    /// Returns the expiry rule for the group's offsets, or `None` if they cannot expire in the current state. `topics`
    /// are the topics that the members consume.
    pub(super) fn expiry<'a>(&self, topics: Option<&'a BTreeSet<TopicName>>) -> Option<Expiry<'a>> {
        match self {
            Group::Classic(group) => group.expiry(topics),
            // Counted from each commit, for topics that no member reads.
            Group::Consumer(_) | Group::Streams(_) => topics.map(|topics| Expiry::Subscribed { topics }),
            // A share group has no offsets, and exists until it is deleted.
            Group::Share(_) => None,
        }
    }

    /// The records that delete the group, without its offsets.
    pub(super) fn tombstones(&self, id: &GroupId) -> Vec<GroupRecord> {
        match self {
            Group::Classic(_) => vec![GroupRecord::ClassicGroup(id.clone(), None)],
            Group::Consumer(group) => group.tombstones(id),
            Group::Share(group) => group.tombstones(id),
            Group::Streams(group) => group.tombstones(id),
        }
    }

    /// Checks that the sender of an OffsetFetch may see the offsets.
    pub(super) fn check_fetch(&self, member: Option<&(MemberId, i32)>) -> Result<(), ErrorCode> {
        match (self, member) {
            (Group::Consumer(group), Some((member_id, epoch))) => group.check_fetch(member_id, *epoch),
            (Group::Streams(group), Some((member_id, epoch))) => group.check_fetch(member_id, *epoch),
            _ => Ok(()),
        }
    }

    /// Creates a group without members or records, to which the first record of this type is applied.
    pub(super) fn new(group_type: GroupType) -> Group {
        match group_type {
            GroupType::Classic => Group::Classic(ClassicGroup::new()),
            GroupType::Consumer => Group::Consumer(ConsumerGroup::new()),
            GroupType::Share => Group::Share(ShareGroup::new()),
            GroupType::Streams => Group::Streams(StreamsGroup::new()),
        }
    }

    /// Applies one record of a consumer, share or streams group.
    pub(super) fn replay(&mut self, record: &GroupRecord) {
        match self {
            Group::Classic(_) => {}
            Group::Consumer(group) => group.replay(record),
            Group::Share(group) => group.replay(record),
            Group::Streams(group) => group.replay(record),
        }
    }

    /// The timers of the group after a load.
    pub(super) fn timers(&self, id: &GroupId, context: &DecisionContext<'_>) -> Vec<TimerChange<GroupTimer>> {
        match self {
            Group::Classic(group) => group.timers(id, context.now, &GroupLimits::of(context)),
            Group::Consumer(group) => group.timers(id, context),
            Group::Share(group) => group.timers(id, context),
            Group::Streams(group) => group.timers(id, context),
        }
    }
}

impl From<ConsumerGroup> for Group {
    fn from(group: ConsumerGroup) -> Group {
        Group::Consumer(group)
    }
}

impl From<ShareGroup> for Group {
    fn from(group: ShareGroup) -> Group {
        Group::Share(group)
    }
}

impl From<StreamsGroup> for Group {
    fn from(group: StreamsGroup) -> Group {
        Group::Streams(group)
    }
}
