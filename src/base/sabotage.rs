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
    /// cluster within 700 seeds.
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
    /// The faults of voters that meet empty disks; each must be found by the simulation of a lost majority within 40
    /// seeds.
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

/// A deliberate fault in the care of disks and their files. [`Sabotage`] is exported, and gets no more variants.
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
    /// Compaction writes without a claim on the free space.
    SpaceUnclaimed,
    /// Small blocks are merged although something lies between them.
    MergedOverGap,
    /// A file keeps no record of the batches that were copied out of it.
    CopiesForgotten,
}

#[cfg(feature = "sabotage")]
mod chosen {
    use std::cell::Cell;

    use super::{RepairSabotage, Sabotage};

    thread_local! {
        static CHOSEN: Cell<Option<Sabotage>> = const { Cell::new(None) };
        static CHOSEN_IN_REPAIR: Cell<Option<RepairSabotage>> = const { Cell::new(None) };
    }

    /// As [`choose`].
    pub fn choose_in_repair(fault: Option<RepairSabotage>) {
        CHOSEN_IN_REPAIR.set(fault);
    }

    pub fn on_in_repair(fault: RepairSabotage) -> bool {
        CHOSEN_IN_REPAIR.get() == Some(fault)
    }

    /// Switches one fault on for this thread, or all off.
    pub fn choose(fault: Option<Sabotage>) {
        CHOSEN.set(fault);
    }

    pub fn on(fault: Sabotage) -> bool {
        CHOSEN.get() == Some(fault)
    }
}

#[cfg(feature = "sabotage")]
pub use chosen::{choose, choose_in_repair, on, on_in_repair};

/// True if `fault` is switched on.
#[cfg(not(feature = "sabotage"))]
#[inline(always)]
pub const fn on(_fault: Sabotage) -> bool {
    false
}

/// As [`on`].
#[cfg(not(feature = "sabotage"))]
#[inline(always)]
pub const fn on_in_repair(_fault: RepairSabotage) -> bool {
    false
}
