//! Whether the transaction coordinator has confirmed that a partition belongs to a transaction (KIP-890).

/// One verification request to the transaction coordinator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VerificationId(pub u64);

/// What is known of the transaction that a batch is part of.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verified {
    /// The coordinator was not asked, and the append does not need its answer.
    Unchecked,
    /// It was open in this partition.
    Open,
    /// Its coordinator has confirmed the partition.
    By(VerificationId),
}
