//! Deliberate faults, to prove that the simulation would find a real one.
//!
//! Invariant: without the `sabotage` feature [`on`] is the constant `false` and every fault is compiled out.

pub use Sabotage::*;

macro_rules! sabotages {
    ($($(#[$doc:meta])* $list:ident: $($fault:ident)*;)*) => {
        /// A deliberate fault.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Sabotage { $($($fault,)*)* }

        $($(#[$doc])* pub const $list: &[Sabotage] = &[$(Sabotage::$fault),*];)*
    };
}

sabotages! {
    /// The faults of a single broker; each must be found by its simulation within 100 seeds.
    OF_BROKERS:
        AckBeforeSync
        AckBeforeWrite
        LostEpoch
        OffsetReused
        DuplicateAccepted
        GapAccepted
        HighWatermarkAhead
        CommitAnsweredEarly
        ProducerStateLost
        TruncatedFetch
        LastStableIgnored
        AbortedUnlisted
        FencedServed
        OffsetsApart
        MarkerLost
        PartitionTaken
        TaskTaken
        AcknowledgedEarly
        DeliveriesUncounted;
    /// The faults of brokers that replicate, and of their controllers; each must be found by the simulation of a
    /// cluster within 700 seeds, or by a scenario of its own.
    OF_CLUSTERS:
        IsrUnconfirmed
        BelowMinIsr
        FollowerAcksUnsynced
        FetchAheadAcknowledges
        CutTooFar
        DivergenceIgnored
        HighWatermarkAheadOfIsr
        AcksAllOfOne
        EpochNotFenced
        EpochNotBegun
        JoinsTooEarly
        BrokerEpochUnchecked
        PartitionEpochUnchecked
        UncleanInSilence
        LeaderOutsideIsr
        EligibleForgotten
        LossyStaysEligible
        ProducersNotFollowed
        MetadataUnsynced
        VoteNotStored
        StampUnchecked
        ReassignedTooEarly
        TermResumed
        ToldWithDivergence;
    /// The faults of the storage engine; each must be found by its own simulation within 200 seeds.
    OF_ENGINES:
        SealedUnsynced
        SealedOverCut
        CutNotStored
        TrimmedTooFar
        LiveMiscounted
        DeletedUnflushed
        SaltKept;
    /// The faults of voters that start with empty disks; each must be found by the simulation of a lost majority within
    /// 40 seeds.
    OF_LOST_MAJORITIES:
        FoundedUnasked
        HistoryUnchecked;
    /// The faults of the balancer; each must be found by its simulation.
    OF_BALANCERS:
        BalancedForEver
        RacksIgnored
        MovedBack
        RemovedBeforeAdded
        UserMoveOverridden
        MovedDuringRestart;
    /// The faults of mirrors; each must be found by the simulation of two clusters.
    OF_MIRRORS:
        MirrorEpochBehind
        ProducerIdsCollide
        MirrorWritable
        MirrorSkipsSilently
        SourceDivergenceIgnored
        StoppedUndrained
        StoppedOneByOne
        LastOffsetsUncopied;
    /// The faults of the tier, one for each of its invariants; each must be found by its simulation.
    OF_TIERS:
        TierRunOverlaps
        LocalDroppedEarly
        PackDeletedEarly
        AbandonedPackCommitted
        RunsDieWithoutRecord
        TierAwayIsOutOfRange
        TierBatchUnchecked;
    /// The faults of the schema registry; each must be found by its simulation within 10 seeds.
    OF_REGISTRIES:
        SchemasReadBehind
        SchemasWrittenBlindly
        DeposedLeaderBelieved;
}

/// A deliberate fault in the maintenance of disks and their files. [`Sabotage`] is exported, so no variants can be
/// added to it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RepairSabotage {
    /// A stalled directory keeps its leaderships.
    StallIgnored,
    /// The controller lets the last in-sync replica resign.
    LastReplicaResigns,
    /// A damaged range is replaced with whatever a peer returns, even if that is nothing.
    ReplacementUnchecked,
    /// A replica empties its log while it is still eligible to lead.
    RebuiltWhileEligible,
    /// The scrubber reports no damage.
    ScrubberBlind,
    /// Compaction writes without reserving free space.
    SpaceUnclaimed,
    /// Small blocks are merged although something lies between them.
    MergedOverGap,
    /// A file keeps no record of the batches that were copied out of it.
    CopiesForgotten,
}

/// A deliberate fault in delayed delivery.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DelaySabotage {
    /// Records are delivered shortly before they are due.
    DeliveredEarly,
    /// A transaction with an unknown outcome is treated as committed.
    CommitAssumed,
    /// A transaction with an unknown outcome is treated as aborted.
    AbortAssumed,
    /// A record that is due before the last delivery is treated as delivered.
    LateRecordSkipped,
    /// Retention may delete the records that are waiting.
    WaitingRecordsReleased,
}

macro_rules! switches {
    ($($fault:ident: $chosen:ident $choose:ident $on:ident;)*) => {$(
        #[cfg(feature = "sabotage")]
        thread_local!(static $chosen: std::cell::Cell<Option<$fault>> = const { std::cell::Cell::new(None) });

        /// Switches one fault on for this thread, or all off.
        #[cfg(feature = "sabotage")]
        pub fn $choose(fault: Option<$fault>) {
            $chosen.set(fault);
        }

        /// True if `fault` is switched on.
        #[cfg(feature = "sabotage")]
        pub fn $on(fault: $fault) -> bool {
            $chosen.get() == Some(fault)
        }

        /// True if `fault` is switched on.
        #[cfg(not(feature = "sabotage"))]
        #[inline(always)]
        pub const fn $on(_fault: $fault) -> bool {
            false
        }
    )*};
}

switches! {
    Sabotage: CHOSEN choose on;
    RepairSabotage: CHOSEN_IN_REPAIR choose_in_repair on_in_repair;
    DelaySabotage: CHOSEN_IN_DELAY choose_in_delay on_in_delay;
}
