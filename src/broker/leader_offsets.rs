//! High watermarks of partitions that this broker does not host, requested from their leaders. A group's coordinator
//! needs them for the group's lag metric.
//!
//! Invariants: at most one request to each leader is in flight, and a refresh covers at most `PARTITIONS_MAX`
//! partitions. A caller waits at most `TIMEOUT`; responses that arrive later serve the next caller. Values older than
//! `CACHE_TTL` are dropped.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId as WireBrokerId, ListOffsetsRequest, ListOffsetsResponse};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::image_routes::address_of;
use crate::offset_lookups::special;
use crate::translate::topic_name;
use ottla_base::ids::{Offset, PartitionIndex, TopicIdPartition, TopicName};
use ottla_client::{BrokerAddress, Connector, Destination, KafkaClient};
use ottla_metadata::ClusterImage;

/// The first flexible version; every broker that can be in a cluster serves it.
const VERSION: i16 = 6;
const CONSUMER: i32 = -1;

const PARTITIONS_MAX: usize = 20_000;

/// How long a caller waits.
const TIMEOUT: Duration = Duration::from_millis(250);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Values more recent than this are not requested again.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);
const CACHE_TTL: Duration = Duration::from_secs(60);

/// The latest high watermarks from other leaders.
#[derive(Default)]
pub struct LeaderOffsets {
    state: Arc<Mutex<LeaderOffsetCache>>,
}

#[derive(Default)]
struct LeaderOffsetCache {
    high_watermarks: BTreeMap<TopicIdPartition, (Offset, Instant)>,
    leaders: BTreeMap<BrokerAddress, Leader>,
}

struct Leader {
    client: KafkaClient,
    is_responding: bool,
}

/// The partitions of one request, by their names.
type RequestedPartitions = BTreeMap<(TopicName, PartitionIndex), TopicIdPartition>;

impl LeaderOffsets {
    /// The high watermark of a partition, if it is known and recent.
    pub fn high_watermark(&self, id: TopicIdPartition) -> Option<Offset> {
        self.state.lock().high_watermarks.get(&id).map(|(offset, _)| *offset)
    }

    /// Requests the high watermarks of `wanted` from their leaders. `listener` is the inter-broker listener.
    pub async fn refresh(
        &self,
        connector: &Connector,
        image: &ClusterImage,
        listener: &str,
        wanted: &BTreeSet<TopicIdPartition>,
    ) {
        let env = connector.env();
        let now = env.now();
        let asks = {
            let mut state = self.state.lock();
            state.high_watermarks.retain(|_, (_, at)| now - *at < CACHE_TTL);
            let asks = by_leader(image, listener, wanted.iter().filter(|id| !state.is_fresh(**id, now)));
            state.begin(connector, asks)
        };
        let responses = asks.into_iter().map(|(address, client, requested)| {
            let state = Arc::clone(&self.state);
            env.spawn(async move {
                let response = client.send(Destination::Any, VERSION, &request(&requested)).await;
                let mut state = state.lock();
                match response {
                    Ok(response) => state.learn(&response, &requested, now),
                    Err(why) => tracing::debug!(%why, "high watermark request to a partition leader failed"),
                }
                if let Some(leader) = state.leaders.get_mut(&address) {
                    leader.is_responding = false;
                }
            })
        });
        env.timeout(TIMEOUT, join_all(responses)).await;
    }
}

impl LeaderOffsetCache {
    fn is_fresh(&self, id: TopicIdPartition, now: Instant) -> bool {
        self.high_watermarks.get(&id).is_some_and(|(_, at)| now - *at < REFRESH_INTERVAL)
    }

    /// The leaders without a request in flight, each with its partitions. Connections to brokers that lead none are
    /// closed.
    fn begin(
        &mut self,
        connector: &Connector,
        mut asks: BTreeMap<BrokerAddress, RequestedPartitions>,
    ) -> Vec<(BrokerAddress, KafkaClient, RequestedPartitions)> {
        self.leaders.retain(|address, leader| leader.is_responding || asks.contains_key(address));
        asks.retain(|address, _| self.leaders.get(address).is_none_or(|leader| !leader.is_responding));
        let begun = asks.into_iter().map(|(address, requested)| {
            let new = || {
                let client = KafkaClient::routed_by(address.clone(), connector.clone(), "ottla-lag");
                Leader { client: client.with_request_timeout(RESPONSE_TIMEOUT), is_responding: true }
            };
            let leader = self.leaders.entry(address.clone()).or_insert_with(new);
            leader.is_responding = true;
            (address, leader.client.clone(), requested)
        });
        begun.collect()
    }

    fn learn(&mut self, response: &ListOffsetsResponse, requested: &RequestedPartitions, at: Instant) {
        for topic in &response.topics {
            let name: TopicName = topic.name.as_str().into();
            for partition in topic.partitions.iter().filter(|partition| partition.error_code == 0) {
                if let Some(id) = requested.get(&(Arc::clone(&name), partition.partition_index)) {
                    self.high_watermarks.insert(*id, (partition.offset, at));
                }
            }
        }
    }
}

/// The partitions by the address of their leader; those without one are left out.
fn by_leader<'a>(
    image: &ClusterImage,
    listener: &str,
    wanted: impl Iterator<Item = &'a TopicIdPartition>,
) -> BTreeMap<BrokerAddress, RequestedPartitions> {
    let mut asks: BTreeMap<BrokerAddress, RequestedPartitions> = BTreeMap::new();
    for id in wanted.take(PARTITIONS_MAX) {
        let Some(topic) = image.topics.by_id(id.topic) else { continue };
        let leader = topic.partition(id.partition).and_then(|partition| partition.leader);
        let Some(address) = leader.and_then(|leader| address_of(image, listener, leader)) else { continue };
        asks.entry(address).or_default().insert((Arc::clone(&topic.name), id.partition), *id);
    }
    asks
}

/// A consumer's ListOffsets request for the latest offsets of these partitions.
fn request(requested: &RequestedPartitions) -> ListOffsetsRequest {
    let mut topics: Vec<ListOffsetsTopic> = Vec::new();
    for (name, index) in requested.keys() {
        let partition = ListOffsetsPartition::default()
            .with_partition_index(*index)
            .with_current_leader_epoch(-1)
            .with_timestamp(special::LATEST);
        match topics.last_mut().filter(|topic| topic.name.as_str() == &**name) {
            Some(topic) => topic.partitions.push(partition),
            None => {
                topics.push(ListOffsetsTopic::default().with_name(topic_name(name)).with_partitions(vec![partition]))
            }
        }
    }
    ListOffsetsRequest::default().with_replica_id(WireBrokerId(CONSUMER)).with_topics(topics)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use bytes::BytesMut;
    use kafka_protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
    use kafka_protocol::protocol::{Decodable, Encodable};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use ottla_base::env::memory::MemoryNetwork;
    use ottla_base::env::{Duplex, Env};
    use ottla_base::ids::{BrokerId, KafkaUuid};
    use ottla_metadata::{Broker, Endpoint, MetadataRecord, PartitionRegistration};
    use ottla_wire::frame::FrameBuffer;
    use ottla_wire::header;

    const LISTENER: &str = "BROKERS";
    const TOPIC: KafkaUuid = KafkaUuid(7);

    /// Says that partition `n` ends at 100 + `n`; counts the requests.
    async fn lead(mut stream: Box<dyn Duplex>, requests: Arc<AtomicUsize>) {
        let mut incoming = FrameBuffer::new();
        while stream.read_buf(&mut incoming.room(1000)).await.is_ok_and(|count| count > 0) {
            while let Some(frame) = incoming.take(1 << 20).unwrap() {
                requests.fetch_add(1, Ordering::Relaxed);
                let (head, mut body) = header::parse(&frame).unwrap();
                let requested = ListOffsetsRequest::decode(&mut body, head.version).unwrap();
                let topics = requested.topics.iter().map(|topic| {
                    let partitions = topic.partitions.iter().map(|partition| {
                        assert_eq!(partition.timestamp, special::LATEST);
                        ListOffsetsPartitionResponse::default()
                            .with_partition_index(partition.partition_index)
                            .with_offset(100 + i64::from(partition.partition_index))
                    });
                    ListOffsetsTopicResponse::default()
                        .with_name(topic.name.clone())
                        .with_partitions(partitions.collect())
                });
                let mut out = BytesMut::new();
                header::put_response(&mut out, head.api_key, head.version, head.correlation_id);
                ListOffsetsResponse::default().with_topics(topics.collect()).encode(&mut out, head.version).unwrap();
                stream.write_all(&(out.len() as i32).to_be_bytes()).await.unwrap();
                stream.write_all(&out).await.unwrap();
            }
        }
    }

    /// Broker 1 leads partitions 0 and 2, broker 2 partition 1; partition 3 has no leader.
    fn image() -> ClusterImage {
        let broker = |id: i32| {
            let host = format!("h{id}");
            let protocol = "PLAINTEXT".to_owned();
            let endpoint = Endpoint { listener: LISTENER.to_owned(), host, port: 1, protocol };
            MetadataRecord::RegisterBroker(Broker { endpoints: vec![endpoint], ..Broker::plain(id) })
        };
        let mut records = vec![broker(1), broker(2), MetadataRecord::Topic { id: TOPIC, name: "t".to_owned() }];
        for (index, leader) in [Some(1), Some(2), Some(1), None].into_iter().enumerate() {
            let registration = PartitionRegistration {
                replicas: [1, 2].map(BrokerId).to_vec(),
                isr: [1, 2].map(BrokerId).to_vec(),
                leader: leader.map(BrokerId),
                ..PartitionRegistration::default()
            };
            records.push(MetadataRecord::Partition { topic: TOPIC, index: index as i32, registration });
        }
        ClusterImage::default().replay(&records)
    }

    #[tokio::test(start_paused = true)]
    async fn leaders_are_asked_and_a_silent_one_costs_little() {
        let network = MemoryNetwork::new();
        let env = Env::simulated(1, 0, network.host("asker"));
        let requests: Arc<AtomicUsize> = Arc::default();
        for host in ["h1", "h2"] {
            let host = Env::simulated(2, 0, network.host(host));
            let requests = requests.clone();
            let listener = host.net().bind("", 1).await.unwrap();
            env.spawn(async move {
                while let Ok((stream, _)) = listener.accept().await {
                    host.spawn(lead(stream, requests.clone()));
                }
            });
        }
        let image = image();
        let offsets = LeaderOffsets::default();
        let ids: BTreeSet<_> = (0..5).map(|partition| TopicIdPartition { topic: TOPIC, partition }).collect();
        let known = || ids.iter().map(|id| offsets.high_watermark(*id)).collect::<Vec<_>>();
        let connector = Connector::plaintext(&env);
        let refresh = || offsets.refresh(&connector, &image, LISTENER, &ids);

        network.cut("asker", "h2");
        let began = env.now();
        refresh().await;
        assert_eq!(env.now() - began, TIMEOUT);
        assert_eq!(known(), [Some(100), None, Some(102), None, None]);
        refresh().await;
        assert_eq!(env.now() - began, TIMEOUT, "one is fresh, the other is still being asked");

        network.heal();
        env.sleep(RESPONSE_TIMEOUT).await;
        refresh().await;
        assert_eq!(known(), [Some(100), Some(101), Some(102), None, None]);
        let requested = requests.load(Ordering::Relaxed);
        refresh().await;
        assert_eq!(requests.load(Ordering::Relaxed), requested, "all are fresh");

        network.cut("asker", "h1");
        env.sleep(CACHE_TTL).await;
        refresh().await;
        assert_eq!(known(), [None, Some(101), None, None, None], "what is too old is not told");
    }
}
