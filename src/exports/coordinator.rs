//! The frozen list of the paths below `ottla::coordinator`.

pub use ottla_broker::journal::PartitionJournal;
pub use ottla_coordinator::{
    CoordinatorOptions, Coordinators, GroupCoordinator, GroupRecord, Journal, OpenTransaction, Shards,
    ShareCoordinator, TransactionCoordinator, TransactionMarker, TypedRequest, structure,
};

pub mod group {
    pub use ottla_coordinator::group::{
        BeginShareDeletion, CommitOffsets, CommitPartition, CommitTopic, ConsumerGroupDescription,
        ConsumerGroupHeartbeat, ConsumerHeartbeatReply as MemberAlive, ConsumerMemberDescription, DeleteGroup,
        DeleteOffsets, DeleteTopicOffsets, DescribeConsumerGroup, DescribeGroup, DescribeShareGroup,
        DescribeStreamsGroup, DescribedMember, EndpointPartitions, FetchOffsets, FetchedOffset, FetchedTopic,
        GroupDescription, GroupHeartbeat, GroupId, GroupRebalance, GroupRequest, GroupResponse as GroupAnswer,
        GroupShard, GroupSoftState as SoftGroup, GroupState, GroupStatusSnapshot as GroupStanding, GroupSummary,
        GroupTimer, GroupType, InstanceId, JoinGroup, JoinRejected as JoinRefused, Joined, JoinedMember, LeaveGroup,
        Leaving, Left, ListGroups, ListSharedPartitions, ListedGroup, MemberId, MemberLabel, MemberStillConnected,
        OffsetRate as OffsetPace, OffsetWithRate as PacedOffset, PartitionSet, PartitionsByTopic, Protocol,
        ReadGroupStandings, RebalanceTrigger, SetShareOffsets, ShareDeletion, ShareGroupDescription,
        ShareGroupHeartbeat, ShareHeartbeatReply as ShareMemberAlive, ShareInitialization, ShareMemberDescription,
        SharedPartition, SharedPartitionsChanged, StreamsGroupDescription, StreamsGroupHeartbeat,
        StreamsHeartbeatReply as StreamsMemberAlive, StreamsMemberDescription, StreamsStatus, SummarizeGroups,
        SyncGroup, Synced, TaskId, Tasks, TopicAccess, TopicOffsetsDeleted, TopicOutcome, task_lists, tasks_of,
    };

    pub mod record {
        pub use ottla_coordinator::group::record::{
            ClassicGroupValue, ClassicMemberValue, GroupKey, GroupRecord, OffsetKey, OffsetValue,
        };
    }

    pub mod streams_records {
        pub use ottla_coordinator::group::streams_records::{
            CopartitionValue, EndpointValue, InternalTopicValue, KeyValue, StreamsAssignmentValue, StreamsGroupValue,
            StreamsMemberValue, StreamsTargetValue, SubtopologyTasks, SubtopologyValue, TopologyValue,
        };
    }
}

pub mod journal {
    pub use ottla_broker::journal::PartitionJournal;
}

pub mod message {
    pub use ottla_coordinator::message::{
        MessageField, MessageReader, MessageWriter, NullableStruct, RecordValue, STRING_BYTES_MAX, decode_key,
        decode_message, encode_key, encode_message, structure,
    };
}

pub mod pattern {
    pub use ottla_coordinator::pattern::{Alphabet, NamePattern, PatternRefusal};
}

pub mod registry {
    pub use ottla_coordinator::registry::{
        Coordinators, GroupCoordinator, Shards, ShareCoordinator, TransactionCoordinator,
    };
}

pub mod runtime {
    pub use ottla_coordinator::runtime::{
        CoordinatorOptions, HostedShard, ImageSupplier as Images, MAILBOX_REQUESTS_MAX,
    };
}

pub mod shard {
    pub use ottla_coordinator::shard::{
        Decision, DecisionContext, Journal, OpenTransaction, RequestId, Shard, TimerChange, TransactionMarker,
        TypedRequest,
    };
}

pub mod share {
    pub use ottla_coordinator::share::{
        DeleteShareState, DeleteTopicShareState, FirstNeededOffset, InitializeShareState, ReadShareState,
        SharePartitionKey, ShareSnapshot, ShareStateRecord, ShareStateRequest, ShareStateResponse as ShareStateAnswer,
        ShareStateShard, ShareStateSummary, ShareStateTimer, ShareUpdate, StoredShareState, SummarizeShareState,
        WriteShareState,
    };
}

pub mod transaction {
    pub use ottla_coordinator::transaction::{
        AddPartitions, CompleteTransaction, CountTransactions, DescribeTransaction, EPOCH_PER_TRANSACTION,
        EndTransaction, InitTransactionalId, ListTransactions, ListedTransaction, NextPrepared, PreparedTransaction,
        SoftTransactionChange, TransactionCounts, TransactionDescription, TransactionRecord, TransactionRequest,
        TransactionResponse as TransactionAnswer, TransactionShard, TransactionState, TransactionTimer,
        TransactionTopic, TransactionalId, VerifyPartitions,
    };

    pub mod record {
        pub use ottla_coordinator::transaction::record::{
            NO_PRODUCER_ID, TransactionRecord, TransactionState, TransactionTopic, TransactionValue, TransactionalId,
        };
    }
}
