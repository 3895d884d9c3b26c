//! Every request to a group shard, with its response type.

use super::consumer::messages::*;
use super::requests::*;
use super::share::messages::*;
use super::standing::{GroupStatusSnapshot, ReadGroupStandings};
use super::streams::messages::*;
use crate::requests::typed_requests;
use ottla_base::error::ApiError;

typed_requests! {
    GroupRequest, GroupResponse;
    JoinGroup -> Result<Joined, JoinRejected>;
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
    ReadGroupStandings -> Vec<GroupStatusSnapshot>;
    MemberStillConnected -> ();
    DeleteTopicOffsets -> TopicOffsetsDeleted;
    ConsumerGroupHeartbeat -> Result<ConsumerHeartbeatReply, ApiError>;
    DescribeConsumerGroup -> Result<ConsumerGroupDescription, ApiError>;
    ShareGroupHeartbeat -> Result<ShareHeartbeatReply, ApiError>;
    DescribeShareGroup -> Result<ShareGroupDescription, ApiError>;
    ListSharedPartitions -> Vec<SharedPartition>;
    SharedPartitionsChanged -> ();
    SetShareOffsets -> Result<ShareInitialization, ApiError>;
    BeginShareDeletion -> Result<ShareDeletion, ApiError>;
    StreamsGroupHeartbeat -> Result<StreamsHeartbeatReply, ApiError>;
    DescribeStreamsGroup -> Result<StreamsGroupDescription, ApiError>;
}
