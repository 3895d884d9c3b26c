//! Transactions: what producers of both protocols may do, and what consumers see of it.

use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, DescribeTransactionsRequest, EndTxnRequest, FindCoordinatorRequest,
    InitProducerIdRequest, OffsetFetchRequest, ProducerId, TransactionalId, TxnOffsetCommitRequest,
    add_partitions_to_txn_request::AddPartitionsToTxnTopic,
    offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics},
};

use crate::asks::{self, Topic, code, group_id, only_partition, text};
use crate::batch::{Batch, TRANSACTIONAL};
use crate::broker::Broker;
use crate::client::Client;

/// Requests of producers whose epoch rises with every transaction, and of those whose epoch stays.
const NEW: Protocol = Protocol { produce: 12, commit_offsets: 5, end: 5 };
const OLD: Protocol = Protocol { produce: 10, commit_offsets: 3, end: 3 };

/// The versions in which a producer speaks.
#[derive(Clone, Copy, Debug)]
pub struct Protocol {
    produce: i16,
    commit_offsets: i16,
    end: i16,
}

/// A transactional id on the wire.
pub fn transactional_id(name: &str) -> TransactionalId {
    TransactionalId(text(name))
}

/// A producer with a transactional id.
pub struct TransactionalProducer {
    pub client: Client,
    pub name: String,
    pub id: i64,
    pub epoch: i16,
    protocol: Protocol,
    /// The next sequence of each partition of the only topic.
    sequences: [i32; 2],
}

impl TransactionalProducer {
    /// Waits until the coordinator is there, and begins.
    pub fn begin(broker: &Broker, name: &str) -> TransactionalProducer {
        TransactionalProducer::on(broker.client(), name)
    }

    /// As [`TransactionalProducer::begin`], on a connection to any broker.
    pub fn on(client: Client, name: &str) -> TransactionalProducer {
        TransactionalProducer::with(client, name, NEW, 60_000)
    }

    fn with(mut client: Client, name: &str, protocol: Protocol, timeout_ms: i32) -> TransactionalProducer {
        let find = FindCoordinatorRequest::default().with_key_type(1).with_coordinator_keys(vec![text(name)]);
        while client.call(4, &find).coordinators[0].error_code == code::COORDINATOR_NOT_AVAILABLE {}
        let init = InitProducerIdRequest::default()
            .with_transactional_id(Some(transactional_id(name)))
            .with_transaction_timeout_ms(timeout_ms);
        loop {
            let begun = client.call(4, &init);
            match begun.error_code {
                code::NONE => {
                    let id = begun.producer_id.0;
                    let epoch = begun.producer_epoch;
                    let name = name.to_owned();
                    let sequences = [0; 2];
                    return TransactionalProducer { client, name, id, epoch, protocol, sequences };
                }
                code::COORDINATOR_LOAD_IN_PROGRESS | code::NOT_COORDINATOR | code::CONCURRENT_TRANSACTIONS => {}
                refused => panic!("no producer id: {refused}"),
            }
        }
    }

    /// Adds a partition by itself, as old producers do.
    pub fn add(&mut self, topic: &Topic, partition: i32) -> i16 {
        let topic = AddPartitionsToTxnTopic::default().with_name(topic.wire()).with_partitions(vec![partition]);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(transactional_id(&self.name))
            .with_v3_and_below_producer_id(ProducerId(self.id))
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(vec![topic]);
        let response = self.client.call(3, &request);
        response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
    }

    /// Writes one record.
    pub fn write(&mut self, topic: &Topic, partition: i32, value: &str) -> i16 {
        let sequence = self.sequences[partition as usize];
        let batch = Batch { attributes: TRANSACTIONAL, ..Batch::of(&[value]).from(self.id, self.epoch, sequence) };
        let request = asks::produce(self.protocol.produce, topic, -1, &[(partition, Some(batch.bytes()))]);
        let request = request.with_transactional_id(Some(transactional_id(&self.name)));
        let response = self.client.call(self.protocol.produce, &request);
        let refused = response.responses[0].partition_responses[0].error_code;
        self.sequences[partition as usize] += i32::from(refused == code::NONE);
        refused
    }

    /// Commits partition 0 of a topic for a group.
    pub fn commit_offset(&mut self, group: &str, topic: &Topic, offset: i64) -> i16 {
        let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(offset);
        let topic = TxnOffsetCommitRequestTopic::default().with_name(topic.wire()).with_partitions(vec![partition]);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(transactional_id(&self.name))
            .with_group_id(group_id(group))
            .with_producer_id(ProducerId(self.id))
            .with_producer_epoch(self.epoch)
            .with_topics(vec![topic]);
        self.client.call(self.protocol.commit_offsets, &request).topics[0].partitions[0].error_code
    }

    /// Commits or aborts.
    pub fn end(&mut self, committed: bool) -> i16 {
        let request = EndTxnRequest::default()
            .with_transactional_id(transactional_id(&self.name))
            .with_producer_id(ProducerId(self.id))
            .with_producer_epoch(self.epoch)
            .with_committed(committed);
        let response = self.client.call(self.protocol.end, &request);
        if response.error_code == code::NONE && self.protocol.end >= 5 {
            self.id = response.producer_id.0;
            self.epoch = response.producer_epoch;
            self.sequences = [0; 2];
        }
        response.error_code
    }

    /// State, epoch and number of topics, as DescribeTransactions shows them.
    pub fn described(&mut self) -> (String, i16, usize) {
        let ask = DescribeTransactionsRequest::default().with_transactional_ids(vec![transactional_id(&self.name)]);
        let known = self.client.call(0, &ask).transaction_states[0].clone();
        assert_eq!(known.error_code, code::NONE);
        (known.transaction_state.to_string(), known.producer_epoch, known.topics.len())
    }

    /// Waits until every partition knows that the transaction has ended.
    pub fn completed(&mut self) -> String {
        loop {
            let state = self.described().0;
            if !state.starts_with("Prepare") && state != "Ongoing" {
                return state;
            }
        }
    }
}

/// How many bytes a consumer of committed records gets, the last stable offset, and where aborted transactions begin.
fn committed(client: &mut Client, topic: &Topic) -> (bool, i64, Vec<(i64, i64)>) {
    let response = client.call(asks::FETCH, &asks::fetch(asks::FETCH, topic, &[(0, 0)]).with_isolation_level(1));
    let found = only_partition(&response);
    let aborted =
        found.aborted_transactions.iter().flatten().map(|aborted| (aborted.producer_id.0, aborted.first_offset));
    (!found.records.as_deref().unwrap_or_default().is_empty(), found.last_stable_offset, aborted.collect())
}

fn fetch_offset(client: &mut Client, group: &str, topic: &Topic, stable: bool) -> (i16, i64) {
    let wanted = OffsetFetchRequestTopics::default().with_name(topic.wire()).with_partition_indexes(vec![0]);
    let group = OffsetFetchRequestGroup::default().with_group_id(group_id(group)).with_member_id(None);
    let group = group.with_member_epoch(-1).with_topics(Some(vec![wanted]));
    let response = client.call(9, &OffsetFetchRequest::default().with_groups(vec![group]).with_require_stable(stable));
    let at = &response.groups[0].topics[0].partitions[0];
    (at.error_code, at.committed_offset)
}

#[test]
fn records_count_once_their_transaction_is_committed() {
    let broker = Broker::start();
    let mut consumer = broker.client();
    for (name, protocol) in [("new", NEW), ("old", OLD)] {
        let topic = consumer.topic(name, 2, &[]);
        let mut producer = TransactionalProducer::with(broker.client(), name, protocol, 60_000);
        let write = |producer: &mut TransactionalProducer, value| {
            if protocol.produce < 12 {
                assert_eq!(producer.write(&topic, 0, value), code::INVALID_TXN_STATE, "it was not added");
                assert_eq!(producer.add(&topic, 0), code::NONE);
            }
            assert_eq!(producer.write(&topic, 0, value), code::NONE);
        };
        write(&mut producer, "first");
        assert_eq!(committed(&mut consumer, &topic), (false, 0, vec![]));
        assert_eq!(producer.end(true), code::NONE);
        assert_eq!(producer.completed(), "CompleteCommit");
        assert_eq!(committed(&mut consumer, &topic), (true, 2, vec![]));

        write(&mut producer, "second");
        assert_eq!(committed(&mut consumer, &topic), (true, 2, vec![]));
        assert_eq!(producer.end(false), code::NONE);
        assert_eq!(producer.completed(), "CompleteAbort");
        assert_eq!(committed(&mut consumer, &topic), (true, 4, vec![(producer.id, 2)]));
        assert_eq!(producer.epoch, if protocol.end >= 5 { 2 } else { 0 });
    }
}

#[test]
fn offsets_count_with_the_records_of_their_transaction() {
    let broker = Broker::start();
    let mut consumer = broker.client();
    let topic = consumer.topic("t", 1, &[]);
    consumer.coordinator("g");
    let mut producer = TransactionalProducer::begin(&broker, "producer");
    for (end, offset) in [(true, 5), (false, 5), (true, 7)] {
        assert_eq!(producer.commit_offset("g", &topic, if end { offset } else { 99 }), code::NONE);
        assert_eq!(fetch_offset(&mut consumer, "g", &topic, true), (code::UNSTABLE_OFFSET_COMMIT, -1));
        assert_eq!(fetch_offset(&mut consumer, "g", &topic, false).0, code::NONE);
        assert_eq!(producer.end(end), code::NONE);
        producer.completed();
        assert_eq!(fetch_offset(&mut consumer, "g", &topic, true), (code::NONE, offset));
    }
}

#[test]
fn a_second_producer_ends_the_first() {
    let broker = Broker::start();
    let topic = broker.client().topic("t", 2, &[]);
    let mut first = TransactionalProducer::begin(&broker, "producer");
    assert_eq!(first.write(&topic, 0, "lost"), code::NONE);
    let mut second = TransactionalProducer::begin(&broker, "producer");
    assert_eq!((second.id, second.epoch), (first.id, first.epoch + 2), "one for the abort, one for the producer");
    for partition in [0, 1] {
        assert_eq!(first.write(&topic, partition, "late"), code::INVALID_PRODUCER_EPOCH);
    }
    assert_eq!(first.end(true), code::PRODUCER_FENCED);
    assert_eq!(second.write(&topic, 0, "kept"), code::NONE);
    assert_eq!(second.end(true), code::NONE);
    second.completed();
    assert_eq!(committed(&mut second.client, &topic), (true, 4, vec![(first.id, 0)]));
}

#[test]
fn a_transaction_that_takes_too_long_is_aborted() {
    let broker = Broker::with(&[("transaction.abort.timed.out.transaction.cleanup.interval.ms", "10")]);
    let topic = broker.client().topic("t", 2, &[]);
    let mut producer = TransactionalProducer::with(broker.client(), "slow", NEW, 1);
    assert_eq!(producer.write(&topic, 0, "lost"), code::NONE);
    assert_eq!(producer.completed(), "CompleteAbort");
    assert_eq!(producer.write(&topic, 0, "late"), code::INVALID_PRODUCER_EPOCH);
    assert_eq!(producer.end(true), code::INVALID_TXN_STATE, "it looks like the end of what was aborted");
    assert_eq!(committed(&mut producer.client, &topic), (true, 2, vec![(producer.id, 0)]));
}

#[test]
fn a_transaction_survives_a_restart() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().to_str().expect("a path in UTF-8");
    let broker = Broker::over(path, &[]);
    let topic = broker.client().topic("t", 2, &[]);
    let mut producer = TransactionalProducer::begin(&broker, "producer");
    assert_eq!(producer.write(&topic, 0, "before"), code::NONE);
    drop(broker);
    let broker = Broker::over(path, &[]);
    producer.client = broker.client();
    let mut retried = |act: &mut dyn FnMut(&mut TransactionalProducer) -> i16| loop {
        match act(&mut producer) {
            code::NONE => return,
            // The coordinator loads.
            code::COORDINATOR_LOAD_IN_PROGRESS | code::NOT_COORDINATOR | code::NOT_LEADER_OR_FOLLOWER => {}
            code::NOT_ENOUGH_REPLICAS => {}
            refused => panic!("refused: {refused}"),
        }
    };
    retried(&mut |producer| producer.write(&topic, 0, "after"));
    retried(&mut |producer| producer.write(&topic, 1, "elsewhere"));
    retried(&mut |producer| producer.end(true));
    producer.completed();
    assert_eq!(committed(&mut producer.client, &topic), (true, 3, vec![]));
}

#[test]
fn transactions_and_their_groups_have_names() {
    let broker = Broker::start();
    let topic = broker.client().topic("t", 2, &[]);
    let mut producer = TransactionalProducer::with(broker.client(), "producer", OLD, 60_000);
    assert_eq!(producer.add(&topic, 0), code::NONE);
    assert_eq!(producer.commit_offset("", &topic, 1), code::INVALID_GROUP_ID);
    producer.name.clear();
    // Where the id without letters belongs, the coordinator may still be loading.
    let loading = [code::COORDINATOR_LOAD_IN_PROGRESS, code::NOT_COORDINATOR];
    while loading.contains(&producer.add(&topic, 1)) {}
    assert_eq!(producer.add(&topic, 1), code::INVALID_REQUEST);
    assert_eq!(producer.end(true), code::INVALID_REQUEST);
}
