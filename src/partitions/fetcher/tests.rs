//! Tests of a fetcher against a leader that serves Kafka's Fetch and ListOffsets over an in-memory network.

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::fetch_response::{EpochEndOffset, FetchableTopicResponse, PartitionData};
use kafka_protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use kafka_protocol::messages::{FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse};
use kafka_protocol::protocol::{Decodable, Encodable};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use crate::fetch::PartitionFetch;
use crate::partition::appending::Acks;
use crate::replicas::ActiveBrokers;
use crate::test_cluster::{ID, TestCluster, fetch_as_follower};
use ottla_base::env::Duplex;
use ottla_base::env::memory::MemoryNetwork;
use ottla_wire::frame::FrameBuffer;
use ottla_wire::header;

async fn respond(leader: Arc<Partition>, env: Env, request: FetchRequest) -> FetchResponse {
    let requested = &request.topics[0].partitions[0];
    let wanted = PartitionFetch {
        offset: requested.fetch_offset,
        bytes_max: requested.partition_max_bytes,
        leader_epoch: requested.current_leader_epoch,
        last_fetched_epoch: requested.last_fetched_epoch,
        log_start: requested.log_start_offset,
        high_watermark: requested.high_watermark,
        durable_end: None,
    };
    let follower = (BrokerId(request.replica_state.replica_id.0), request.replica_state.replica_epoch);
    let wait_max = Duration::from_millis(request.max_wait_ms as u64);
    let read = fetch_as_follower(&env, &leader, follower, wanted, wait_max).await;
    let mut data = PartitionData::default();
    match read {
        Err(code) => data.error_code = code.code(),
        Ok(read) => {
            data.high_watermark = read.offsets.high_watermark;
            data.log_start_offset = read.offsets.log_start;
            data.records = Some(Bytes::from(read.batches.concat()));
            if let Some(diverging) = read.diverging {
                let end = EpochEndOffset::default().with_epoch(diverging.epoch).with_end_offset(diverging.end_offset);
                data.diverging_epoch = end;
            }
        }
    }
    let topic = FetchableTopicResponse::default().with_topic_id(request.topics[0].topic_id).with_partitions(vec![data]);
    FetchResponse::default().with_responses(vec![topic])
}

fn offset_of(leader: &Partition, request: &ListOffsetsRequest) -> ListOffsetsResponse {
    let offsets = leader.offsets().unwrap();
    let latest = request.topics[0].partitions[0].timestamp == messages::LATEST;
    let offset = if latest { offsets.log_end } else { offsets.log_start };
    let partition = ListOffsetsPartitionResponse::default().with_offset(offset);
    let topic = ListOffsetsTopicResponse::default().with_partitions(vec![partition]);
    ListOffsetsResponse::default().with_topics(vec![topic])
}

async fn serve(mut stream: Box<dyn Duplex>, env: Env, leader: Arc<Partition>) {
    let mut incoming = FrameBuffer::new();
    while stream.read_buf(&mut incoming.room(1000)).await.is_ok_and(|count| count > 0) {
        while let Some(frame) = incoming.take(1 << 20).unwrap() {
            let (head, mut body) = header::parse(&frame).unwrap();
            let mut out = BytesMut::new();
            header::put_response(&mut out, head.api_key, head.version, head.correlation_id);
            if head.api_key == 1 {
                let request = FetchRequest::decode(&mut body, head.version).unwrap();
                let response = respond(leader.clone(), env.clone(), request).await;
                response.encode(&mut out, head.version).unwrap();
            } else {
                let request = ListOffsetsRequest::decode(&mut body, head.version).unwrap();
                offset_of(&leader, &request).encode(&mut out, head.version).unwrap();
            }
            let frame = [&(out.len() as i32).to_be_bytes()[..], &out].concat();
            if stream.write_all(&frame).await.is_err() {
                return;
            }
        }
    }
}

/// Each of the cluster's brokers listens on a host of its own; broker 2 fetches.
struct FetcherTest {
    cluster: TestCluster,
    network: MemoryNetwork,
    assigned: watch::Sender<Arc<Assignment>>,
}

impl FetcherTest {
    async fn new() -> FetcherTest {
        let network = MemoryNetwork::new();
        let env = Env::simulated(1, 1_000_000, network.host("broker-2"));
        let cluster = TestCluster::in_env(env.clone(), 1);
        for id in [1, 3] {
            let of_leader = Env::simulated(id as u64, 1_000_000, network.host(&format!("broker-{id}")));
            let listener = of_leader.net().bind("", 1).await.unwrap();
            let leader = cluster.partition(id).clone();
            env.spawn(async move {
                while let Ok((stream, _)) = listener.accept().await {
                    of_leader.spawn(serve(stream, of_leader.clone(), leader.clone()));
                }
            });
        }
        let (assigned, _) = watch::channel(Arc::default());
        FetcherTest { cluster, network, assigned }
    }

    /// Starts the fetcher of broker 2 for what `leader` leads.
    fn fetch_from(&mut self, leader: i32) {
        let env = self.cluster.env.clone();
        let replication = self.cluster.replicas[1].replication.clone();
        let config = ottla_config::Config::load(ottla_config::Sources::default()).unwrap().config;
        let (assigned, assignments) = watch::channel(Arc::new(Assignment::default()));
        let partitions = Partitions::new(replication, Vec::new(), Vec::new());
        let config = Arc::new(ArcSwap::from_pointee(config));
        let fetcher = Fetcher::new(&Connector::plaintext(&env), &partitions, config, BrokerId(leader), assignments);
        env.spawn(fetcher.run());
        self.assigned = assigned;
        self.assign(leader);
    }

    fn assign(&self, leader: i32) {
        let epoch = self.cluster.registration.leader_epoch;
        let partitions = BTreeMap::from([(ID, (self.cluster.partition(2).clone(), epoch))]);
        let address = Some(Address { host: format!("broker-{leader}"), port: 1 });
        self.assigned.send_replace(Arc::new(Assignment {
            address,
            broker_epoch: 20,
            memory_bytes: 256 << 20,
            partitions,
        }));
    }

    /// Waits until broker 2 has everything that `leader` has.
    async fn caught_up(&self, leader: i32) {
        let env = &self.cluster.env;
        let all = async {
            while self.cluster.ends(2) != self.cluster.ends(leader) {
                env.sleep(Duration::from_millis(1)).await;
            }
        };
        let caught_up = env.timeout(Duration::from_secs(20), all).await;
        assert!(caught_up.is_some(), "{:?} of {:?}", self.cluster.ends(2), self.cluster.ends(leader));
        assert_eq!(self.cluster.bytes(2).await, self.cluster.bytes(leader).await);
    }
}

#[tokio::test(start_paused = true)]
async fn a_fetcher_keeps_a_follower_in_step_with_its_leader() {
    let mut test = FetcherTest::new().await;
    test.cluster.elect(1, &[1, 2], &[1, 2, 3]);
    for _ in 0..5 {
        test.cluster.produce(1, 2).await.unwrap();
    }
    test.fetch_from(1);
    test.caught_up(1).await;
    let began = test.cluster.env.now();
    test.cluster.produce(1, 2).await.unwrap();
    let committed = test.cluster.partition(1).acknowledged((1, 12), Acks::All, Duration::from_secs(60));
    assert_eq!(committed.await, Ok(()));
    assert!(
        test.cluster.env.now() - began < Duration::from_millis(100),
        "the follower waits for records, not for time"
    );
    while test.cluster.ends(2).0 != 12 {
        test.cluster.env.sleep(Duration::from_millis(1)).await;
    }
    assert!(test.cluster.env.now() - began < Duration::from_millis(200), "and soon learns of the new high watermark");
    // While the leader cannot be reached nothing happens; then the fetcher continues.
    test.network.cut("broker-1", "broker-2");
    test.cluster.produce(1, 2).await.unwrap();
    test.cluster.env.sleep(Duration::from_secs(3)).await;
    assert_eq!(test.cluster.ends(2).1, 12);
    test.network.heal();
    test.caught_up(1).await;
}

#[tokio::test(start_paused = true)]
async fn a_fetcher_truncates_what_the_new_leader_does_not_have() {
    let mut test = FetcherTest::new().await;
    test.cluster.elect(2, &[1, 2, 3], &[1, 2, 3]);
    test.cluster.produce(2, 3).await.unwrap();
    test.cluster.catch_up(&[1, 3]).await;
    test.cluster.produce(2, 4).await.unwrap();
    test.cluster.elect(3, &[1, 3], &[1, 2, 3]);
    test.cluster.produce(3, 1).await.unwrap();
    test.cluster.catch_up(&[1]).await;
    test.fetch_from(3);
    test.caught_up(3).await;
    // In the next epoch it fetches only after its assignment has changed.
    test.cluster.elect(3, &[1, 2, 3], &[1, 2, 3]);
    test.cluster.produce(3, 1).await.unwrap();
    test.cluster.env.sleep(Duration::from_secs(5)).await;
    assert_eq!(test.cluster.ends(2).1, 4);
    test.assign(3);
    test.cluster.env.sleep(Duration::from_secs(1)).await;
    assert_eq!(test.cluster.ends(2).1, 5);
}

#[tokio::test(start_paused = true)]
async fn a_log_restarts_where_the_leaders_log_starts() {
    let mut test = FetcherTest::new().await;
    test.cluster.elect(1, &[1], &[1, 2, 3]);
    for _ in 0..4 {
        test.cluster.produce(1, 2).await.unwrap();
    }
    // Only broker 1 is active, so that the deletion does not wait for the others.
    for replica in &test.cluster.replicas {
        replica.replication.set_active(ActiveBrokers::new([(BrokerId(1), 10)]));
    }
    assert_eq!(test.cluster.partition(1).delete_records(5).await, Ok(5));
    test.fetch_from(1);
    test.caught_up(1).await;
    assert_eq!(test.cluster.partition(2).offsets_if_any().unwrap().log_start, 5);
}
