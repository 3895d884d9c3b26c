//! The requests to the transactions of one shard and their answers, without anything of the wire protocol.
//!
//! Invariant: a producer id that a decision may have to hand out comes with the request, because a decision draws none.
//! The answer is `None` if it was needed and missing; nothing has happened then.

use super::record::{TransactionState, TransactionTopic, TransactionalId};
use crate::requests::typed_requests;
use ottla_base::ids::{ProducerId, ProducerIdentity, WallMillis};

typed_requests! {
    TransactionRequest, TransactionResponse;
    InitTransactionalId -> Option<ProducerIdentity>;
    AddPartitions -> ();
    VerifyPartitions -> Vec<bool>;
    EndTransaction -> Option<ProducerIdentity>;
    NextPrepared -> Vec<PreparedTransaction>;
    CompleteTransaction -> ();
    DescribeTransaction -> Option<TransactionDescription>;
    ListTransactions -> Vec<ListedTransaction>;
    CountTransactions -> TransactionCounts;
}

/// InitProducerId with a transactional id: a producer begins, and every earlier one with this id is fenced.
#[derive(Clone, Debug)]
pub struct InitTransactionalId {
    pub id: TransactionalId,
    /// `None` for a producer that takes part in two-phase commits: its transactions stay open.
    pub timeout_ms: Option<i32>,
    /// What the producer had before, if it only wants the next epoch (KIP-360).
    pub held: Option<ProducerIdentity>,
    pub new_producer_id: Option<ProducerId>,
}

/// Adds partitions to the transaction, and begins it with the first ones.
#[derive(Clone, Debug)]
pub struct AddPartitions {
    pub id: TransactionalId,
    pub producer: ProducerIdentity,
    pub topics: Vec<TransactionTopic>,
    /// `transaction.version` by which the client works.
    pub client_version: i16,
}

/// Asks for each partition, in order, whether it is part of the transaction.
#[derive(Clone, Debug)]
pub struct VerifyPartitions {
    pub id: TransactionalId,
    pub producer: ProducerIdentity,
    pub topics: Vec<TransactionTopic>,
}

/// EndTxn. The answer is what the producer goes on with.
#[derive(Clone, Debug)]
pub struct EndTransaction {
    pub id: TransactionalId,
    pub producer: ProducerIdentity,
    pub committed: bool,
    /// `transaction.version` by which the client works.
    pub client_version: i16,
    pub new_producer_id: Option<ProducerId>,
}

/// Asks for transactions whose markers are to be written. It is answered when there are some, and a later request of
/// this kind replaces it.
#[derive(Clone, Debug)]
pub struct NextPrepared {
    /// Also those that were in an earlier answer, which may not have arrived.
    pub again: bool,
}

/// Every marker of a prepared transaction is written.
#[derive(Clone, Debug)]
pub struct CompleteTransaction {
    pub id: TransactionalId,
    /// As in the markers.
    pub producer: ProducerIdentity,
}

/// DescribeTransactions, for one id; the answer is `None` if it is not known.
#[derive(Clone, Debug)]
pub struct DescribeTransaction(pub TransactionalId);

/// ListTransactions. An empty filter lets everything pass.
#[derive(Clone, Debug)]
pub struct ListTransactions {
    pub states: Vec<TransactionState>,
    pub producer_ids: Vec<ProducerId>,
    /// Only those that began longer ago.
    pub duration_ms: Option<i64>,
}

/// Counts the ids, for metrics.
#[derive(Clone, Debug)]
pub struct CountTransactions;

/// The number of ids in each state, at the place of the state's number.
pub type TransactionCounts = [usize; TransactionState::ALL.len()];

/// A transaction that has ended, and whose partitions are to be told.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PreparedTransaction {
    pub id: TransactionalId,
    pub producer: ProducerIdentity,
    pub committed: bool,
    /// `transaction.version` for the markers.
    pub version: i16,
    pub topics: Vec<TransactionTopic>,
}

/// A transactional id as DescribeTransactions shows it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransactionDescription {
    pub state: TransactionState,
    pub producer: ProducerIdentity,
    pub timeout_ms: i32,
    pub start_ms: WallMillis,
    pub topics: Vec<TransactionTopic>,
}

/// A transactional id as ListTransactions shows it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListedTransaction {
    pub id: TransactionalId,
    pub producer_id: ProducerId,
    pub state: TransactionState,
}

/// A timer of a transaction shard.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TransactionTimer {
    /// Time to look for transactions that take too long.
    Timeouts,
    /// Time to look for transactional ids in disuse.
    Expiry,
    /// Requests have waited long enough for a transaction to be complete.
    Waiting(TransactionalId),
}
