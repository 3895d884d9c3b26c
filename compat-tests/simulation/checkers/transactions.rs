//! Transactions on the topic `ledger`: all of one or nothing, seen by nobody before its commit, and by one producer at
//! a time.
//!
//! Invariants checked: a consumer of committed records reads only what a commit was asked for; in the end it reads
//! every acknowledged record of a committed transaction once and in order, and none of another; the offsets of a group
//! are those of the last committed transaction that had some; once a producer has begun, no request of an earlier one
//! with the same transactional id succeeds. A commit without an answer may have had its effect, as a whole.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{TopicPartition, Verdict, ensure};

/// The topic with transactional records only, and how many partitions it has.
pub const LEDGER: (&str, i32) = ("ledger", 2);

/// Every partition with transactional records.
pub fn ledger_partitions() -> impl Iterator<Item = TopicPartition> {
    (0..LEDGER.1).map(|index| (LEDGER.0, index))
}

/// Id and epoch of a producer. They grow with every producer of a transactional id.
pub type Identity = (i64, i16);

/// Names a transaction: its transactional id, and its number.
pub type TransactionName = (&'static str, u64);

/// What is known of the end of a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Outcome {
    #[default]
    Open,
    /// Its commit was asked for.
    Uncertain,
    Committed,
    Aborted,
}

#[derive(Default, Debug)]
struct Transaction {
    outcome: Outcome,
    sent: BTreeMap<i32, u32>,
    /// The numbers of the acknowledged records of each partition.
    acknowledged: BTreeMap<i32, Vec<u32>>,
    has_offset: bool,
    /// A copy may lack any part of it.
    may_be_torn: bool,
}

/// Checks the transactions of one run.
#[derive(Default)]
pub struct Transactions {
    all: BTreeMap<TransactionName, Transaction>,
    /// What consumers of committed records have read.
    read: BTreeMap<(i32, i64), Bytes>,
    /// The identity that a producer of each transactional id began with last.
    newest: BTreeMap<&'static str, Identity>,
}

impl Transactions {
    /// The identity that no later producer of this id falls below.
    pub fn newest(&self, id: &str) -> Identity {
        self.newest.get(id).copied().unwrap_or((-1, -1))
    }

    /// InitProducerId was answered; `before` is what [`Transactions::newest`] was when it was asked.
    pub fn began(&mut self, id: &'static str, before: Identity, identity: Identity) -> Verdict {
        let newest = self.newest.entry(id).or_insert(identity);
        *newest = identity.max(*newest);
        ensure(identity > before, || format!("{id} got {identity:?} after {before:?}"))
    }

    /// A request of a producer succeeded; `newest` is of the time when it was sent.
    pub fn served(&self, id: &str, identity: Identity, newest: Identity) -> Verdict {
        ensure(identity >= newest, || format!("{id} was served as {identity:?} although {newest:?} had begun"))
    }

    pub fn begin(&mut self, id: &'static str) -> TransactionName {
        let last = self.all.range((id, 0)..=(id, u64::MAX)).next_back().map_or(0, |((_, number), _)| *number);
        self.all.insert((id, last + 1), Transaction::default());
        (id, last + 1)
    }

    fn transaction(&mut self, name: TransactionName) -> &mut Transaction {
        self.all.get_mut(&name).expect("it has begun")
    }

    /// The number and the value of the next record for a partition.
    pub fn attempt(&mut self, name: TransactionName, partition: i32) -> (u32, Bytes) {
        let sent = self.transaction(name).sent.entry(partition).or_default();
        *sent += 1;
        (*sent, Bytes::from(format!("{} {} {sent}", name.0, name.1)))
    }

    pub fn acknowledged(&mut self, name: TransactionName, partition: i32, record: u32) {
        self.transaction(name).acknowledged.entry(partition).or_default().push(record);
    }

    pub fn offset_acknowledged(&mut self, name: TransactionName) {
        self.transaction(name).has_offset = true;
    }

    /// A commit is about to be asked for.
    pub fn commit(&mut self, name: TransactionName) {
        self.transaction(name).outcome = Outcome::Uncertain;
    }

    /// The end of a transaction was acknowledged.
    pub fn ended(&mut self, name: TransactionName, committed: bool) {
        self.transaction(name).outcome = if committed { Outcome::Committed } else { Outcome::Aborted };
    }

    /// The clients move to a copy that may lack the end of each partition.
    pub fn may_be_torn(&mut self) {
        self.all.values_mut().for_each(|transaction| transaction.may_be_torn = true);
    }

    /// A consumer of committed records has read this.
    pub fn read(&mut self, partition: i32, offset: i64, value: &Bytes) -> Verdict {
        let name = name_of(value)?;
        let outcome = self.all.get(&(name.0.as_str(), name.1)).map(|transaction| transaction.outcome);
        ensure(matches!(outcome, Some(Outcome::Uncertain | Outcome::Committed)), || {
            format!(
                "ledger-{partition}: {value:?} at {offset} is read as committed, and its transaction is {outcome:?}"
            )
        })?;
        let before = self.read.entry((partition, offset)).or_insert_with(|| value.clone());
        ensure(before == value, || format!("ledger-{partition}: {before:?} at {offset} became {value:?}"))
    }

    /// Everything that is committed in the end, by partition and offset; and the offset of each transactional id's
    /// group.
    pub fn audit(&mut self, found: &BTreeMap<(i32, i64), Bytes>, offsets: &BTreeMap<&'static str, i64>) -> Verdict {
        for (place, value) in &self.read {
            ensure(found.get(place) == Some(value), || format!("ledger: {value:?} was read at {place:?} and is gone"))?;
        }
        let mut visible: BTreeMap<(String, u64), BTreeMap<i32, Vec<u32>>> = BTreeMap::new();
        for ((partition, _), value) in found {
            let (id, number, record) = name_of(value)?;
            visible.entry((id, number)).or_default().entry(*partition).or_default().push(record);
        }
        let mut last_offsets: BTreeMap<&str, Option<i64>> = BTreeMap::new();
        for ((id, number), transaction) in &self.all {
            let records = visible.remove(&((*id).to_owned(), *number)).unwrap_or_default();
            let is_committed = transaction.outcome == Outcome::Committed || !records.is_empty();
            let expected = if is_committed { transaction.acknowledged.clone() } else { BTreeMap::new() };
            let may_be = !matches!(transaction.outcome, Outcome::Open | Outcome::Aborted) || records.is_empty();
            ensure(may_be && (records == expected || transaction.may_be_torn), || {
                format!("transaction {number} of {id} shows {records:?}, and it is {transaction:?}")
            })?;
            if transaction.may_be_torn {
                last_offsets.insert(*id, None);
            } else if is_committed && transaction.has_offset {
                last_offsets.insert(*id, Some(*number as i64));
            }
        }
        for (id, offset) in offsets {
            let Some(expected) = last_offsets.get(id).copied().unwrap_or(Some(-1)) else { continue };
            ensure(*offset == expected, || {
                format!("the group of {id} has offset {offset}; the last transaction with one was {expected}")
            })?;
        }
        Ok(())
    }
}

/// Transactional id, number of the transaction, and number of the record.
fn name_of(value: &Bytes) -> Result<(String, u64, u32), String> {
    let text = String::from_utf8_lossy(value).into_owned();
    let mut words = text.split(' ');
    let parsed = (|| Some((words.next()?.to_owned(), words.next()?.parse().ok()?, words.next()?.parse().ok()?)))();
    parsed.ok_or_else(|| format!("ledger: nobody wrote {text:?}"))
}
