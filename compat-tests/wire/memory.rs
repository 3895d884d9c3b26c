//! A broker with little memory: fetches get smaller answers, and every consumer makes progress.

use kafka_protocol::messages::{BrokerId, FetchRequest};

use crate::asks::{FETCH, Topic, fetch, only_partition};
use crate::batch::{Batch, batches};
use crate::broker::Broker;
use crate::client::Client;

const MIB: usize = 1 << 20;

/// A broker with the least memory, and a partition with `count` batches of `batch_bytes`.
fn filled(count: usize, batch_bytes: usize) -> (Broker, Topic) {
    let broker = Broker::with(&[("ottla.memory.bytes", "134217728"), ("message.max.bytes", "20000000")]);
    let (mut client, batch) = (broker.client(), Batch::sized(batch_bytes).bytes());
    let topic = client.topic("filled", 1, &[]);
    for _ in 0..count {
        client.append(&topic, 0, batch.clone());
    }
    (broker, topic)
}

fn from(topic: &Topic, offset: usize) -> FetchRequest {
    fetch(FETCH, topic, &[(0, offset as i64)]).with_replica_id(BrokerId(-1)).with_min_bytes(1)
}

fn batches_received(client: &mut Client) -> usize {
    batches(only_partition(&client.receive::<FetchRequest>()).records.as_ref().expect("records")).len()
}

/// Lets all consumers fetch at once until each has `count` batches. Returns the most batches in one answer.
fn consume(broker: &Broker, topic: &Topic, consumers: usize, count: usize) -> usize {
    let consume = || {
        let (mut client, mut offset, mut most) = (broker.client(), 0, 0);
        while offset < count {
            client.send(FETCH, &from(topic, offset));
            let received = batches_received(&mut client);
            assert!(received > 0, "no progress at offset {offset}");
            (offset, most) = (offset + received, most.max(received));
        }
        most
    };
    std::thread::scope(|scope| {
        let running: Vec<_> = (0..consumers).map(|_| scope.spawn(consume)).collect();
        running.into_iter().map(|consumer| consumer.join().expect("it ends")).max().unwrap_or(0)
    })
}

#[test]
fn answers_are_smaller_than_asked_for_and_every_consumer_ends() {
    let (broker, topic) = filled(80, 100_000);
    let most = consume(&broker, &topic, 40, 80);
    assert!((2..=2 * MIB / 100_000).contains(&most), "{most} batches in one answer");
}

#[test]
fn a_session_serves_in_turn_the_partitions_that_got_no_room() {
    let (broker, _) = filled(0, 0);
    let (mut client, batch) = (broker.client(), Batch::sized(MIB).bytes());
    let topic = client.topic("several", 4, &[]);
    for partition in [0, 0, 1, 1, 2, 2, 3, 3] {
        client.append(&topic, partition, batch.clone());
    }
    let (mut moved, mut session_id, mut served) = (vec![(0, 0), (1, 0), (2, 0), (3, 0)], 0, Vec::new());
    for epoch in 0..8 {
        let request = fetch(FETCH, &topic, &moved).with_session_id(session_id).with_session_epoch(epoch);
        let response = client.call(FETCH, &request.with_max_bytes(50 << 20).with_min_bytes(1));
        let answered = response.responses[0].partitions.iter();
        let with_records = answered.filter(|partition| partition.records.as_ref().is_some_and(|all| !all.is_empty()));
        let partitions: Vec<i32> = with_records.map(|partition| partition.partition_index).collect();
        assert_eq!(partitions.len(), 1, "the memory holds one batch");
        served.push(partitions[0]);
        let offset = served.iter().filter(|partition| **partition == partitions[0]).count() as i64;
        (moved, session_id) = (vec![(partitions[0], offset)], response.session_id);
    }
    assert!(served[..5].contains(&3), "{served:?}");
    served.sort_unstable();
    assert_eq!(served, [0, 0, 1, 1, 2, 2, 3, 3]);
}

#[test]
fn a_batch_above_the_whole_share_reaches_every_consumer() {
    let (broker, topic) = filled(2, 6 * MIB);
    assert!(broker.services().env.memory().shares().consumer_response_bytes < 6 * MIB);
    assert_eq!(consume(&broker, &topic, 5, 2), 1);
}

#[test]
fn a_fetch_does_not_wait_for_more_bytes_than_it_may_hold() {
    let (broker, topic) = filled(80, 100_000);
    let mut client = broker.client();
    client.send(FETCH, &from(&topic, 0).with_min_bytes(7_000_000).with_max_wait_ms(i32::MAX));
    assert!((1..70).contains(&batches_received(&mut client)));
}

#[test]
fn with_the_memory_used_up_a_long_poll_holds_none_and_only_small_answers_leave() {
    let (broker, topic) = filled(3, 100_000);
    let pool = &broker.services().env.memory().consumers;
    let (mut polling, mut lagging, mut producer) = (broker.client(), broker.client(), broker.client());
    polling.send(FETCH, &from(&topic, 3).with_max_wait_ms(i32::MAX));
    let all = broker.block_on(pool.reserve(64 * MIB, 0, 0));
    lagging.send(FETCH, &from(&topic, 0));
    while pool.waiting() == 0 {
        std::thread::yield_now();
    }
    producer.append(&topic, 0, Batch::of(&["news"]).bytes());
    assert_eq!(batches_received(&mut polling), 1);
    assert_eq!(pool.waiting(), 1);
    drop(all);
    assert_eq!(batches_received(&mut lagging), 4);
}
