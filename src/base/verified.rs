//! Whether the transaction coordinator has confirmed that a partition belongs to a transaction (KIP-890).

/// One verification request to the transaction coordinator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VerificationId(pub u64);

/// The verification state of the transaction that a batch belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TxnVerificationState {
    /// The coordinator was not queried, and the append does not need its confirmation.
    Unchecked,
    /// The transaction was already open in this partition.
    Open,
    /// The transaction's coordinator has confirmed the partition.
    By(VerificationId),
}
