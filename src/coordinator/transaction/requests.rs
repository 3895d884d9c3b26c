//! The requests and responses for the transactions of one shard, independent of the wire protocol.
//!
//! Invariant: any producer id that a decision may have to issue is supplied in the request, because decisions do not
//! allocate ids. If an id is needed and was not supplied, the response is `None` and nothing changes.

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

/// InitProducerId with a transactional id: starts a producer, and fences every earlier producer with this id.
#[derive(Clone, Debug)]
pub struct InitTransactionalId {
    pub id: TransactionalId,
    /// `None` for a producer that takes part in two-phase commits, whose transactions never time out.
    pub timeout_ms: Option<i32>,
    /// The producer's current id and epoch, if it only wants an epoch bump (KIP-360).
    pub held: Option<ProducerIdentity>,
    pub new_producer_id: Option<ProducerId>,
}

/// Adds partitions to the transaction. The first partitions start the transaction.
#[derive(Clone, Debug)]
pub struct AddPartitions {
    pub id: TransactionalId,
    pub producer: ProducerIdentity,
    pub topics: Vec<TransactionTopic>,
    /// The `transaction.version` that the client uses.
    pub client_version: i16,
}

/// Checks for each partition, in order, whether it is part of the transaction.
#[derive(Clone, Debug)]
pub struct VerifyPartitions {
    pub id: TransactionalId,
    pub producer: ProducerIdentity,
    pub topics: Vec<TransactionTopic>,
}

/// EndTxn. The response is the producer id and epoch that the producer continues with.
#[derive(Clone, Debug)]
pub struct EndTransaction {
    pub id: TransactionalId,
    pub producer: ProducerIdentity,
    pub committed: bool,
    /// The `transaction.version` that the client uses.
    pub client_version: i16,
    pub new_producer_id: Option<ProducerId>,
}

/// Requests the transactions whose markers must be written. The response is delayed until there are some, and a later
/// request of this kind replaces this one.
#[derive(Clone, Debug)]
pub struct NextPrepared {
    /// Also return the transactions from earlier responses, which may not have arrived.
    pub again: bool,
}

/// Reports that all markers of a prepared transaction have been written.
#[derive(Clone, Debug)]
pub struct CompleteTransaction {
    pub id: TransactionalId,
    /// The producer id and epoch that were used in the markers.
    pub producer: ProducerIdentity,
}

/// DescribeTransactions, for one id. The response is `None` if the id is unknown.
#[derive(Clone, Debug)]
pub struct DescribeTransaction(pub TransactionalId);

/// ListTransactions. An empty filter matches all transactions.
#[derive(Clone, Debug)]
pub struct ListTransactions {
    pub states: Vec<TransactionState>,
    pub producer_ids: Vec<ProducerId>,
    /// List only the transactions that began more than this long ago.
    pub duration_ms: Option<i64>,
}

/// Counts the ids, for metrics.
#[derive(Clone, Debug)]
pub struct CountTransactions;

/// The number of ids in each state, indexed by the state's number.
pub type TransactionCounts = [usize; TransactionState::ALL.len()];

/// A transaction whose outcome is decided, and whose markers must still be written to its partitions.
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
    /// Time to look for transactions that have timed out.
    Timeouts,
    /// Time to look for expired transactional ids.
    Expiry,
    /// The requests that are waiting for a transaction to complete have timed out.
    Waiting(TransactionalId),
}
