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

#[cfg(feature = "sabotage")]
mod chosen {
    use std::cell::Cell;

    use super::Sabotage;

    thread_local! {
        static CHOSEN: Cell<Option<Sabotage>> = const { Cell::new(None) };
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
pub use chosen::{choose, on};

/// True if `fault` is switched on.
#[cfg(not(feature = "sabotage"))]
#[inline(always)]
pub const fn on(_fault: Sabotage) -> bool {
    false
}
