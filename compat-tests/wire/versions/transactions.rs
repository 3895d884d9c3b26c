//! Cases of the APIs of transactions.

use kafka_protocol::messages::add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, DescribeTransactionsRequest, EndTxnRequest,
    ListTransactionsRequest, ProducerId, TxnOffsetCommitRequest, WriteTxnMarkersRequest,
};
use ottla::wire::bridge;

use super::Lab;
use crate::asks::{Topic, code, group_id, text};
use crate::transactions::{TransactionalProducer, transactional_id};

fn producer(lab: &mut Lab) -> TransactionalProducer {
    let name = lab.name("producer");
    TransactionalProducer::begin(&lab.broker, &name)
}

/// AddPartitionsToTxn 24: all or none, from producers and from brokers.
pub fn add_partitions_to_txn(lab: &mut Lab, version: i16) {
    let topic = lab.topic(2);
    let producer = producer(lab);
    let named = |topic: &Topic, partitions: &[i32]| {
        AddPartitionsToTxnTopic::default().with_name(topic.wire()).with_partitions(partitions.to_vec())
    };
    let mut ask = |epoch: i16, verify_only: bool, topics: Vec<AddPartitionsToTxnTopic>| -> Vec<i16> {
        let id = transactional_id(&producer.name);
        let request = AddPartitionsToTxnRequest::default();
        let request = if version < 4 {
            request
                .with_v3_and_below_transactional_id(id)
                .with_v3_and_below_producer_id(ProducerId(producer.id))
                .with_v3_and_below_producer_epoch(epoch)
                .with_v3_and_below_topics(topics)
        } else {
            let transaction = AddPartitionsToTxnTransaction::default().with_transactional_id(id).with_topics(topics);
            let transaction = transaction.with_producer_id(ProducerId(producer.id)).with_producer_epoch(epoch);
            request.with_transactions(vec![transaction.with_verify_only(verify_only)])
        };
        let response = lab.client.call(version, &request);
        assert_eq!((response.throttle_time_ms, response.error_code), (0, code::NONE));
        let topics = match version {
            ..4 => response.results_by_topic_v3_and_below,
            _ => response.results_by_transaction[0].topic_results.clone(),
        };
        let partitions = topics.into_iter().flat_map(|topic| topic.results_by_partition);
        partitions.map(|partition| partition.partition_error_code).collect()
    };
    let some_missing = vec![named(&topic, &[1, 9]), named(&Topic::unknown(), &[0])];
    let missing = code::UNKNOWN_TOPIC_OR_PARTITION;
    assert_eq!(ask(producer.epoch, false, some_missing), [code::OPERATION_NOT_ATTEMPTED, missing, missing]);
    assert_eq!(ask(producer.epoch, false, vec![named(&topic, &[0])]), [code::NONE]);
    let fenced = if version < 2 { code::INVALID_PRODUCER_EPOCH } else { code::PRODUCER_FENCED };
    assert_eq!(ask(producer.epoch + 1, false, vec![named(&topic, &[0])]), [fenced]);
    if version >= 4 {
        assert_eq!(ask(producer.epoch, true, vec![named(&topic, &[0, 1])]), [code::NONE, code::TRANSACTION_ABORTABLE]);
    }
}

/// AddOffsetsToTxn 25: the group's partition is part of the transaction.
pub fn add_offsets_to_txn(lab: &mut Lab, version: i16) {
    let mut producer = producer(lab);
    let ask = |epoch| {
        AddOffsetsToTxnRequest::default()
            .with_transactional_id(transactional_id(&producer.name))
            .with_producer_id(ProducerId(producer.id))
            .with_producer_epoch(epoch)
            .with_group_id(group_id("g"))
    };
    let added = lab.client.call(version, &ask(producer.epoch));
    assert_eq!((added.error_code, added.throttle_time_ms), (code::NONE, 0));
    let fenced = if version < 2 { code::INVALID_PRODUCER_EPOCH } else { code::PRODUCER_FENCED };
    assert_eq!(lab.client.call(version, &ask(producer.epoch + 1)).error_code, fenced);
    assert_eq!(producer.described(), ("Ongoing".to_owned(), 0, 1));
}

/// EndTxn 26: the outcome, and from version 5 on what comes next.
pub fn end_txn(lab: &mut Lab, version: i16) {
    let topic = lab.topic(2);
    let mut producer = producer(lab);
    let ask = |producer: &TransactionalProducer, epoch, committed| {
        EndTxnRequest::default()
            .with_transactional_id(transactional_id(&producer.name))
            .with_producer_id(ProducerId(producer.id))
            .with_producer_epoch(epoch)
            .with_committed(committed)
    };
    let early = lab.client.call(version, &ask(&producer, 0, true));
    assert_eq!((early.error_code, early.throttle_time_ms), (code::INVALID_TXN_STATE, 0));
    assert_eq!(producer.write(&topic, 0, "x"), code::NONE);
    let fenced = if version < 2 { code::INVALID_PRODUCER_EPOCH } else { code::PRODUCER_FENCED };
    assert_eq!(lab.client.call(version, &ask(&producer, 7, true)).error_code, fenced);
    let ended = lab.client.call(version, &ask(&producer, 0, true));
    let next = if version >= 5 { (producer.id, 1) } else { (-1, -1) };
    assert_eq!((ended.error_code, ended.producer_id.0, ended.producer_epoch), (code::NONE, next.0, next.1));
    assert_eq!(producer.completed(), "CompleteCommit");
    assert_eq!(lab.client.call(version, &ask(&producer, 0, true)).error_code, code::NONE, "the same once more");
    assert_eq!(lab.client.call(version, &ask(&producer, 0, false)).error_code, code::INVALID_TXN_STATE);
}

/// WriteTxnMarkers 27: ends the transaction in a partition, whatever the coordinator thinks.
pub fn write_txn_markers(lab: &mut Lab, version: i16) {
    let topic = lab.topic(2);
    let mut producer = producer(lab);
    assert_eq!(producer.write(&topic, 0, "x"), code::NONE);
    let named = WritableTxnMarkerTopic::default().with_name(topic.wire()).with_partition_indexes(vec![0, 9]);
    let mut marker = WritableTxnMarker::default()
        .with_producer_id(ProducerId(producer.id))
        .with_producer_epoch(1)
        .with_coordinator_epoch(0)
        .with_topics(vec![named]);
    if version >= 2 {
        bridge::carry_i8(&mut marker.unknown_tagged_fields, bridge::TRANSACTION_VERSION, 2);
    }
    let response = lab.client.call(version, &WriteTxnMarkersRequest::default().with_markers(vec![marker.clone()]));
    let written = &response.markers[0];
    let codes: Vec<_> = written.topics[0].partitions.iter().map(|at| (at.partition_index, at.error_code)).collect();
    assert_eq!(written.producer_id.0, producer.id);
    assert_eq!(codes, [(0, code::NONE), (9, code::UNKNOWN_TOPIC_OR_PARTITION)]);
    assert_eq!(lab.client.offset_at(&topic, 0, -1).1, 2);
    let late =
        lab.client.call(version, &WriteTxnMarkersRequest::default().with_markers(vec![marker.with_producer_epoch(0)]));
    assert_eq!(late.markers[0].topics[0].partitions[0].error_code, code::INVALID_PRODUCER_EPOCH);
}

/// TxnOffsetCommit 28: offsets that count with the transaction.
pub fn txn_offset_commit(lab: &mut Lab, version: i16) {
    let topic = lab.topic(1);
    let group = lab.name("group");
    let mut producer = producer(lab);
    lab.client.coordinator(&group);
    let named = |topic: &Topic, partitions: &[i32]| {
        let partition = |index: &i32| {
            let partition = TxnOffsetCommitRequestPartition::default().with_partition_index(*index);
            partition.with_committed_offset(5).with_committed_metadata(Some(text("note")))
        };
        let mut aside = bridge::Aside::new();
        if version >= 6 {
            bridge::carry_id(&mut aside, bridge::TOPIC_ID, topic.id.into());
        }
        TxnOffsetCommitRequestTopic::default()
            .with_name(topic.wire())
            .with_partitions(partitions.iter().map(partition).collect())
            .with_unknown_tagged_fields(aside)
    };
    let mut ask = |epoch: i16, topics: Vec<TxnOffsetCommitRequestTopic>| -> Vec<i16> {
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(transactional_id(&producer.name))
            .with_group_id(group_id(&group))
            .with_producer_id(ProducerId(producer.id))
            .with_producer_epoch(epoch)
            .with_topics(topics);
        let response = lab.client.call(version, &request);
        assert_eq!(response.throttle_time_ms, 0);
        response.topics.iter().flat_map(|topic| topic.partitions.iter().map(|at| at.error_code)).collect()
    };
    if version < 5 {
        let outside = if version < 4 { code::INVALID_TXN_STATE } else { code::TRANSACTION_ABORTABLE };
        assert_eq!(ask(0, vec![named(&topic, &[0])]), [outside], "the group was not added");
        let add = AddOffsetsToTxnRequest::default().with_transactional_id(transactional_id(&producer.name));
        let add = add.with_producer_id(ProducerId(producer.id)).with_group_id(group_id(&group));
        assert_eq!(producer.client.call(3, &add).error_code, code::NONE);
    }
    let unknown = if version >= 6 { code::UNKNOWN_TOPIC_ID } else { code::UNKNOWN_TOPIC_OR_PARTITION };
    let several = vec![named(&topic, &[0, 9]), named(&Topic::unknown(), &[0])];
    assert_eq!(ask(0, several), [code::NONE, code::UNKNOWN_TOPIC_OR_PARTITION, unknown]);
    assert_eq!(ask(7, vec![named(&topic, &[0])]), [code::INVALID_PRODUCER_EPOCH]);
    assert_eq!(producer.end(true), code::NONE);
}

/// DescribeTransactions 65: what the coordinator knows.
pub fn describe_transactions(lab: &mut Lab, version: i16) {
    let topic = lab.topic(2);
    let mut producer = producer(lab);
    assert_eq!(producer.write(&topic, 1, "x"), code::NONE);
    let ids = [&producer.name, "nobody"].map(transactional_id).to_vec();
    let response = lab.client.call(version, &DescribeTransactionsRequest::default().with_transactional_ids(ids));
    let [known, unknown] = &response.transaction_states[..] else { panic!("one answer for each id") };
    assert_eq!((known.error_code, known.transaction_state.as_str()), (code::NONE, "Ongoing"));
    assert_eq!((known.producer_id.0, known.producer_epoch), (producer.id, producer.epoch));
    assert_eq!((known.transaction_timeout_ms, known.transaction_start_time_ms > 0), (60_000, true));
    assert_eq!((&known.topics[0].topic, &known.topics[0].partitions[..]), (&topic.wire(), &[1][..]));
    assert_eq!((unknown.error_code, unknown.transactional_id.as_str()), (code::TRANSACTIONAL_ID_NOT_FOUND, "nobody"));
}

/// ListTransactions 66: filtered by state, producer, duration and name.
pub fn list_transactions(lab: &mut Lab, version: i16) {
    let topic = lab.topic(2);
    let mut producer = producer(lab);
    assert_eq!(producer.write(&topic, 1, "x"), code::NONE);
    let mut ask = |request: ListTransactionsRequest| {
        let response = lab.client.call(version, &request);
        let states = response.transaction_states.iter().filter(|state| state.producer_id.0 == producer.id);
        let states: Vec<_> = states.map(|state| state.transaction_state.to_string()).collect();
        (response.error_code, states, response.unknown_state_filters.len())
    };
    let all = || ListTransactionsRequest::default().with_transactional_id_pattern(None);
    let found = (code::NONE, vec!["Ongoing".to_owned()], 0);
    let nothing = (code::NONE, vec![], 0);
    assert_eq!(ask(all()), found);
    assert_eq!(ask(all().with_state_filters(vec![text("Ongoing"), text("Empty")])), found);
    assert_eq!(ask(all().with_state_filters(vec![text("Dead")])), nothing);
    assert_eq!(ask(all().with_state_filters(vec![text("Tired")])), (code::NONE, vec![], 1));
    assert_eq!(ask(all().with_producer_id_filters(vec![ProducerId(-7)])), nothing);
    if version >= 1 {
        assert_eq!(ask(all().with_duration_filter(3_600_000)), nothing);
    }
    if version >= 2 {
        assert_eq!(ask(all().with_transactional_id_pattern(Some(text("prod.*")))), found);
        assert_eq!(ask(all().with_transactional_id_pattern(Some(text("prod")))), nothing);
        assert_eq!(ask(all().with_transactional_id_pattern(Some(text("(")))).0, 128);
    }
}
