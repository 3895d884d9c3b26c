//! The requests to the share partitions of one shard and their answers, without anything of the wire protocol.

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

/// Sets the state of a share partition anew, for the group coordinator: nothing is delivered.
#[derive(Clone, Debug)]
pub struct InitializeShareState {
    pub key: SharePartitionKey,
    /// Fences what was written with a lower one.
    pub state_epoch: i32,
    /// The first record to deliver; -1 to begin where `share.auto.offset.reset` says.
    pub start: Offset,
}

/// Reads the state for the new leader of the partition, and fences the leaders before it.
#[derive(Clone, Debug)]
pub struct ReadShareState {
    pub key: SharePartitionKey,
    pub leader_epoch: LeaderEpoch,
}

/// Adds to the state what has changed at the leader of the partition.
#[derive(Clone, Debug)]
pub struct WriteShareState {
    pub key: SharePartitionKey,
    pub state_epoch: i32,
    pub leader_epoch: LeaderEpoch,
    /// The first record whose delivery is not complete.
    pub start: Offset,
    /// Records behind the start whose delivery is complete; -1 if unknown.
    pub complete_count: i32,
    pub batches: Vec<DeliveryBatch>,
}

/// Asks how far the delivery has come.
#[derive(Clone, Debug)]
pub struct SummarizeShareState {
    pub key: SharePartitionKey,
}

/// Forgets a share partition; no error if it is not known.
#[derive(Clone, Debug)]
pub struct DeleteShareState {
    pub key: SharePartitionKey,
}

/// Forgets the share partitions of deleted topics, as many as one batch takes. The answer is true if there are more.
#[derive(Clone, Debug)]
pub struct DeleteTopicShareState(pub Vec<TopicId>);

/// Asks for the first offset of the journal that a load needs.
#[derive(Clone, Debug)]
pub struct FirstNeededOffset;

/// The state of a share partition as its leader needs it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredShareState {
    pub state_epoch: i32,
    pub start: Offset,
    pub batches: Vec<DeliveryBatch>,
}

/// How far the delivery to a share group has come. Everything is -1 or 0 for a share partition that is not known.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ShareStateSummary {
    pub state_epoch: i32,
    pub leader_epoch: LeaderEpoch,
    pub start: Offset,
    pub complete_count: i32,
}
