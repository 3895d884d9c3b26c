//! The requests and responses for the share partitions of one shard, independent of the wire protocol.

use super::record::SharePartitionKey;
use crate::requests::typed_requests;
use ottla_base::delivery::DeliveryBatch;
use ottla_base::ids::{LeaderEpoch, Offset, TopicId};

typed_requests! {
    ShareStateRequest, ShareStateResponse;
    InitializeShareState -> ();
    ReadShareState -> StoredShareState;
    WriteShareState -> ();
    SummarizeShareState -> ShareStateSummary;
    DeleteShareState -> ();
    DeleteTopicShareState -> bool;
    FirstNeededOffset -> Offset;
}

/// Initializes or resets the state of a share partition, with no records delivered. Sent by the group coordinator.
#[derive(Clone, Debug)]
pub struct InitializeShareState {
    pub key: SharePartitionKey,
    /// Fences writes with a lower state epoch.
    pub state_epoch: i32,
    /// The first record to deliver; -1 defers to `share.auto.offset.reset`.
    pub start: Offset,
}

/// Reads the state for the new leader of the partition, and fences earlier leaders.
#[derive(Clone, Debug)]
pub struct ReadShareState {
    pub key: SharePartitionKey,
    pub leader_epoch: LeaderEpoch,
}

/// Merges the partition leader's changes into the state.
#[derive(Clone, Debug)]
pub struct WriteShareState {
    pub key: SharePartitionKey,
    pub state_epoch: i32,
    pub leader_epoch: LeaderEpoch,
    /// The first record whose delivery is not complete.
    pub start: Offset,
    /// The number of records from the start offset on whose delivery is complete; -1 if unknown.
    pub complete_count: i32,
    pub batches: Vec<DeliveryBatch>,
}

/// Requests a summary of the delivery progress.
#[derive(Clone, Debug)]
pub struct SummarizeShareState {
    pub key: SharePartitionKey,
}

/// Deletes the state of a share partition. An unknown share partition is not an error.
#[derive(Clone, Debug)]
pub struct DeleteShareState {
    pub key: SharePartitionKey,
}

/// Deletes the share partitions of deleted topics, as many as fit in one batch. The response is true if more remain.
#[derive(Clone, Debug)]
pub struct DeleteTopicShareState(pub Vec<TopicId>);

/// Requests the first journal offset that is needed to load the shard.
#[derive(Clone, Debug)]
pub struct FirstNeededOffset;

/// The state of a share partition as its leader needs it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredShareState {
    pub state_epoch: i32,
    pub start: Offset,
    pub batches: Vec<DeliveryBatch>,
}

/// The delivery progress of a share partition. All fields are -1 or 0 for an unknown share partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ShareStateSummary {
    pub state_epoch: i32,
    pub leader_epoch: LeaderEpoch,
    pub start: Offset,
    pub complete_count: i32,
}
