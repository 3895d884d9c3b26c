//! A broker with little memory: fetches get whole responses, and none waits for memory.

use kafka_protocol::messages::{BrokerId, FetchRequest};

use crate::asks::{FETCH, Topic, fetch, only_partition};
use crate::batch::{Batch, batches};
use crate::broker::Broker;
use crate::client::Client;

const MIB: usize = 1 << 20;

/// A broker with the least memory, and a partition with `count` batches of `batch_bytes`.
fn filled(count: usize, batch_bytes: usize) -> (Broker, Topic) {
    let broker = Broker::with(&[("ottla.memory.bytes", "134217728"), ("message.max.bytes", "20000000")]);
    let mut client = broker.client();
    let batch = Batch::sized(batch_bytes).bytes();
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
        let mut client = broker.client();
        let mut offset = 0;
        let mut most = 0;
        while offset < count {
            client.send(FETCH, &from(topic, offset));
            let received = batches_received(&mut client);
            assert!(received > 0, "no progress at offset {offset}");
            offset += received;
            most = most.max(received);
        }
        most
    };
    std::thread::scope(|scope| {
        let running: Vec<_> = (0..consumers).map(|_| scope.spawn(consume)).collect();
        running.into_iter().map(|consumer| consumer.join().expect("it ends")).max().unwrap_or(0)
    })
}

#[test]
fn many_consumers_get_responses_that_together_exceed_the_memory() {
    let (broker, topic) = filled(80, 100_000);
    let most = consume(&broker, &topic, 40, 80);
    assert!(most * 100_000 * 40 > 4 * broker.services().env.memory().shares().consumer_response_bytes, "{most}");
}

#[test]
fn a_response_of_a_session_has_every_partition_that_fits() {
    let (broker, _) = filled(0, 0);
    let mut client = broker.client();
    let batch = Batch::sized(MIB).bytes();
    let topic = client.topic("several", 4, &[]);
    for partition in [0, 0, 1, 1, 2, 2, 3, 3] {
        client.append(&topic, partition, batch.clone());
    }
    let request = fetch(FETCH, &topic, &[(0, 0), (1, 0), (2, 0), (3, 0)]).with_session_epoch(0);
    let response = client.call(FETCH, &request.with_max_bytes(50 << 20).with_min_bytes(1));
    assert_ne!(response.session_id, 0);
    let partitions = response.responses[0].partitions.iter();
    let counts: Vec<_> = partitions.map(|partition| batches(partition.records.as_ref().unwrap()).len()).collect();
    assert!(counts.len() == 4 && !counts.contains(&0), "{counts:?}");
}

#[test]
fn a_batch_above_the_whole_share_reaches_every_consumer() {
    let (broker, topic) = filled(2, 6 * MIB);
    assert!(broker.services().env.memory().shares().consumer_response_bytes < 6 * MIB);
    consume(&broker, &topic, 5, 2);
}

#[test]
fn a_fetch_does_not_wait_for_bytes_that_the_partition_has() {
    let (broker, topic) = filled(80, 100_000);
    let mut client = broker.client();
    client.send(FETCH, &from(&topic, 0).with_min_bytes(7_000_000).with_max_wait_ms(i32::MAX));
    assert!(batches_received(&mut client) > 0);
}

#[test]
fn with_the_memory_used_up_lagging_and_polling_consumers_get_their_records() {
    let (broker, topic) = filled(3, 100_000);
    let pool = &broker.services().env.memory().consumers;
    let mut polling = broker.client();
    let mut lagging = broker.client();
    let mut producer = broker.client();
    polling.send(FETCH, &from(&topic, 3).with_max_wait_ms(i32::MAX));
    let _all = broker.block_on(pool.reserve(64 * MIB, 0, 0));
    lagging.send(FETCH, &from(&topic, 0));
    assert_eq!(batches_received(&mut lagging), 3);
    producer.append(&topic, 0, Batch::of(&["news"]).bytes());
    assert_eq!(batches_received(&mut polling), 1);
}
