//! The delivery state of records in a share group, as it is stored and sent (KIP-932). Pure.

use crate::ids::Offset;

/// The state of a record for one share group, with Kafka's names and numbers (`RecordState`). Of two states with the
/// same delivery count, the later one has the higher number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum DeliveryState {
    /// It may be delivered, again or for the first time.
    Available,
    /// A consumer has acquired the record.
    Acquired,
    /// A consumer has accepted it.
    Acknowledged,
    /// Delivery was abandoned, and the record must still be copied to the dead-letter queue.
    Archiving,
    /// Delivery was abandoned.
    Archived,
}

impl DeliveryState {
    /// All states, indexed by their number.
    pub const ALL: [DeliveryState; 5] = [
        DeliveryState::Available,
        DeliveryState::Acquired,
        DeliveryState::Acknowledged,
        DeliveryState::Archiving,
        DeliveryState::Archived,
    ];

    /// The state with this number.
    pub fn from_code(code: i8) -> Option<DeliveryState> {
        DeliveryState::ALL.get(usize::try_from(code).ok()?).copied()
    }

    /// True if this is a terminal state.
    pub fn is_final(self) -> bool {
        matches!(self, DeliveryState::Acknowledged | DeliveryState::Archived)
    }
}

/// Consecutive records with the same state and delivery count.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DeliveryBatch {
    pub first: Offset,
    pub last: Offset,
    pub state: DeliveryState,
    /// The delivery count.
    pub count: i16,
}

impl DeliveryBatch {
    /// Validates a batch that another process sent or stored. Returns `None` if a value is invalid.
    pub fn checked(first: Offset, last: Offset, state: i8, count: i16) -> Option<DeliveryBatch> {
        let state = DeliveryState::from_code(state)?;
        let is_sound = 0 <= first && first <= last && last < Offset::MAX && count >= 0;
        is_sound.then_some(DeliveryBatch { first, last, state, count })
    }
}
