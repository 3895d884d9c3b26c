//! The frozen list of the paths below `ottla::sabotage`.

#[cfg(feature = "sabotage")]
pub use ottla_base::sabotage::choose;
pub use ottla_base::sabotage::{
    AbandonedPackCommitted, AbortedUnlisted, AckBeforeSync, AckBeforeWrite, AcknowledgedEarly, AcksAllOfOne,
    BalancedForEver, BelowMinIsr, BrokerEpochUnchecked, CommitAnsweredEarly, CutNotStored, CutTooFar, DeletedUnflushed,
    DeliveriesUncounted, DeposedLeaderBelieved, DivergenceIgnored, DuplicateAccepted, EligibleForgotten, EpochNotBegun,
    EpochNotFenced, FencedServed, FetchAheadAcknowledges, FollowerAcksUnsynced, FoundedUnasked, GapAccepted,
    HighWatermarkAhead, HighWatermarkAheadOfIsr, HistoryUnchecked, IsrUnconfirmed, JoinsTooEarly, LastOffsetsUncopied,
    LastStableIgnored, LeaderOutsideIsr, LiveMiscounted, LocalDroppedEarly, LossyStaysEligible, LostEpoch, MarkerLost,
    MetadataUnsynced, MirrorEpochBehind, MirrorSkipsSilently, MirrorWritable, MovedBack, MovedDuringRestart,
    OF_BALANCERS, OF_BROKERS, OF_CLUSTERS, OF_ENGINES, OF_LOST_MAJORITIES, OF_MIRRORS, OF_REGISTRIES, OF_TIERS,
    OffsetReused, OffsetsApart, PackDeletedEarly, PartitionEpochUnchecked, PartitionTaken, ProducerIdsCollide,
    ProducerStateLost, ProducersNotFollowed, RacksIgnored, ReassignedTooEarly, RemovedBeforeAdded,
    RunsDieWithoutRecord, Sabotage, SaltKept, SchemasReadBehind, SchemasWrittenBlindly, SealedOverCut, SealedUnsynced,
    SourceDivergenceIgnored, StampUnchecked, StoppedOneByOne, StoppedUndrained, TaskTaken, TermResumed,
    TierAwayIsOutOfRange, TierBatchUnchecked, TierRunOverlaps, ToldWithDivergence, TrimmedTooFar, TruncatedFetch,
    UncleanInSilence, UserMoveOverridden, VoteNotStored, on,
};
