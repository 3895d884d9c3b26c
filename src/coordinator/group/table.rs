//! Every request to a group shard, with its response type.

use super::consumer::messages::*;
use super::requests::*;
use super::share::messages::*;
use super::standing::{GroupStanding, ReadGroupStandings};
use super::streams::messages::*;
use crate::requests::typed_requests;
use ottla_base::error::ApiError;

typed_requests! {
    GroupRequest, GroupResponse;
    JoinGroup -> Result<Joined, JoinRefused>;
    SyncGroup -> Synced;
    GroupHeartbeat -> ();
    LeaveGroup -> Vec<Left>;
    CommitOffsets -> Vec<TopicOutcome>;
    FetchOffsets -> Vec<FetchedTopic>;
    DescribeGroup -> Result<GroupDescription, ApiError>;
    ListGroups -> Vec<ListedGroup>;
    DeleteGroup -> ();
    DeleteOffsets -> Vec<TopicOutcome>;
    SummarizeGroups -> Vec<GroupSummary>;
    ReadGroupStandings -> Vec<GroupStanding>;
    MemberStillConnected -> ();
    DeleteTopicOffsets -> TopicOffsetsDeleted;
    ConsumerGroupHeartbeat -> Result<MemberAlive, ApiError>;
    DescribeConsumerGroup -> Result<ConsumerGroupDescription, ApiError>;
    ShareGroupHeartbeat -> Result<ShareMemberAlive, ApiError>;
    DescribeShareGroup -> Result<ShareGroupDescription, ApiError>;
    ListSharedPartitions -> Vec<SharedPartition>;
    SharedPartitionsChanged -> ();
    SetShareOffsets -> Result<ShareInitialization, ApiError>;
    BeginShareDeletion -> Result<ShareDeletion, ApiError>;
    StreamsGroupHeartbeat -> Result<StreamsMemberAlive, ApiError>;
    DescribeStreamsGroup -> Result<StreamsGroupDescription, ApiError>;
}
