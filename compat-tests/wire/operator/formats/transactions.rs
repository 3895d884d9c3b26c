//! The transactions of a stored directory: a committed, an aborted and an open one, in a partition whose small and
//! large batches alternate.

use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::{DescribeTransactionsRequest, EndTxnRequest};

use super::{FOR_EVER, LOADING, read, value};
use crate::asks::{self, code, only_partition};
use crate::batch::Batch;
use crate::client::Client;
use crate::operator::broker::Broker;
use crate::transactions::{TransactionalProducer, transactional_id};

/// The offsets of the commit marker and the abort marker. The record at any other offset is [`value`] of it.
const MARKERS: [i64; 2] = [8, 11];
const ABORTED_START: i64 = 9;
const OPEN_START: i64 = 12;
const END: i64 = 16;

pub fn fill(broker: &Broker) {
    let mut client = broker.client();
    let topic = client.topic("mixed", 1, &[FOR_EVER]);
    let mut append = |offset: usize| {
        assert_eq!(client.append(&topic, 0, Batch::of(&[&value(offset)]).bytes()), offset as i64);
    };
    (0..6).for_each(&mut append);
    for (name, start, commits) in [("committed", 6, Some(true)), ("aborted", 9, Some(false)), ("open", 12, None)] {
        let mut producer = TransactionalProducer::on(broker.client(), name);
        for offset in [start, start + 1] {
            assert_eq!(producer.write(&topic, 0, &value(offset)), code::NONE);
        }
        if let Some(commits) = commits {
            assert_eq!(producer.end(commits), code::NONE);
            producer.completed();
        }
    }
    (14..16).for_each(append);
}

/// Everything that [`fill`] stored is there.
pub fn check(client: &mut Client) {
    let topic = client.known("mixed");
    let mut found = read(client, &topic, 0, 0);
    assert!(MARKERS.iter().all(|marker| found.remove(marker).is_some()), "{:?}", found.keys());
    let offsets = (0..END).filter(|offset| !MARKERS.contains(offset));
    assert_eq!(found, offsets.map(|offset| (offset, value(offset as usize))).collect());
    for (name, state) in [("committed", "CompleteCommit"), ("aborted", "CompleteAbort"), ("open", "Ongoing")] {
        assert_eq!(&*describe(client, name).transaction_state, state);
    }
    assert_stable_up_to(client, OPEN_START);
}

/// The producer of the open transaction can still commit it.
pub fn commit_the_open_one(client: &mut Client) {
    let open = describe(client, "open");
    let request = EndTxnRequest::default()
        .with_transactional_id(transactional_id("open"))
        .with_producer_id(open.producer_id)
        .with_producer_epoch(open.producer_epoch)
        .with_committed(true);
    assert_eq!(client.call(5, &request).error_code, code::NONE);
    while &*describe(client, "open").transaction_state == "PrepareCommit" {}
    assert_stable_up_to(client, END + 1);
}

/// A consumer of committed records reads up to `end`, and is told to skip the aborted transaction alone.
fn assert_stable_up_to(client: &mut Client, end: i64) {
    let topic = client.known("mixed");
    let producer = describe(client, "aborted").producer_id;
    let response = client.call(asks::FETCH, &asks::fetch(asks::FETCH, &topic, &[(0, 0)]).with_isolation_level(1));
    let found = only_partition(&response);
    let aborted = found.aborted_transactions.iter().flatten().map(|one| (one.producer_id, one.first_offset));
    assert_eq!((found.last_stable_offset, aborted.collect()), (end, vec![(producer, ABORTED_START)]));
}

fn describe(client: &mut Client, name: &str) -> TransactionState {
    let request = DescribeTransactionsRequest::default().with_transactional_ids(vec![transactional_id(name)]);
    loop {
        let state = client.call(0, &request).transaction_states.remove(0);
        if !LOADING.contains(&state.error_code) {
            assert_eq!(state.error_code, code::NONE, "{name}");
            return state;
        }
    }
}
