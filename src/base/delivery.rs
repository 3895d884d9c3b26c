//! How far the delivery of records to a share group has come, as it is stored and sent (KIP-932). Pure.

use crate::ids::Offset;

/// The state of a record for one share group, by Kafka's names and numbers (`RecordState`). The later of two states
/// after equally many deliveries has the higher number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum DeliveryState {
    /// It may be delivered, again or for the first time.
    Available,
    /// A consumer has it.
    Acquired,
    /// A consumer has accepted it.
    Acknowledged,
    /// It is given up, and is still to be copied to the dead-letter queue.
    Archiving,
    /// It is given up.
    Archived,
}

impl DeliveryState {
    /// Every state, at the place of its number.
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

    /// True if nothing happens to the record any more.
    pub fn is_final(self) -> bool {
        matches!(self, DeliveryState::Acknowledged | DeliveryState::Archived)
    }
}

/// Records in a row with the same state, delivered equally often.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DeliveryBatch {
    pub first: Offset,
    pub last: Offset,
    pub state: DeliveryState,
    /// How often they were delivered.
    pub count: i16,
}

impl DeliveryBatch {
    /// A batch as another process sent or stored it; `None` if it has an impossible value.
    pub fn checked(first: Offset, last: Offset, state: i8, count: i16) -> Option<DeliveryBatch> {
        let state = DeliveryState::from_code(state)?;
        let is_sound = 0 <= first && first <= last && last < Offset::MAX && count >= 0;
        is_sound.then_some(DeliveryBatch { first, last, state, count })
    }
}
