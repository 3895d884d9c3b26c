//! The current leaders of partitions that this broker does not lead. Produce and Fetch responses include them so that
//! clients need no Metadata request (KIP-951).
//!
//! Invariants: pure. A leader is reported only if it is alive and has an address on the caller's listener. Each
//! leader's node is listed once, in ID order.

use std::collections::BTreeSet;

use ottla_base::ids::{BrokerId, LeaderEpoch, PartitionIndex, TopicId};
use ottla_broker::endpoints;
use ottla_metadata::ClusterImage;

/// The leaders that one response refers to.
pub struct Redirects<'a> {
    image: &'a ClusterImage,
    listener: &'a str,
    leaders: BTreeSet<BrokerId>,
}

/// The address of a leader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Node {
    pub id: BrokerId,
    pub host: String,
    pub port: u16,
    pub rack: Option<String>,
}

impl<'a> Redirects<'a> {
    /// Creates an empty set of leaders for a client of `listener`.
    pub fn new(image: &'a ClusterImage, listener: &'a str) -> Redirects<'a> {
        Redirects { image, listener, leaders: BTreeSet::new() }
    }

    /// The leader of a partition and its epoch; its node will be among [`Redirects::nodes`].
    pub fn leader(&mut self, topic: TopicId, index: PartitionIndex) -> Option<(BrokerId, LeaderEpoch)> {
        let partition = self.image.topics.by_id(topic)?.partition(index)?;
        let leader = partition.leader.filter(|id| endpoints::is_reachable(self.image, *id, self.listener))?;
        self.leaders.insert(leader);
        Some((leader, partition.leader_epoch))
    }

    /// Returns the endpoints of all leaders that have been looked up.
    pub fn nodes(&self) -> Vec<Node> {
        let node = |id: &BrokerId| {
            let broker = self.image.brokers.by_id(*id)?;
            let endpoint = endpoints::endpoint(broker, self.listener)?;
            Some(Node { id: *id, host: endpoint.host.clone(), port: endpoint.port, rack: broker.rack.clone() })
        };
        self.leaders.iter().filter_map(node).collect()
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use ottla_base::ids::KafkaUuid;
    use ottla_metadata::{Broker, Endpoint, MetadataRecord, PartitionRegistration};

    fn broker(id: i32, listener: &str, fenced: bool) -> MetadataRecord {
        let host = format!("h{id}");
        let protocol = "PLAINTEXT".to_owned();
        let endpoint = Endpoint { listener: listener.to_owned(), host, port: 9092, protocol };
        MetadataRecord::RegisterBroker(Broker {
            epoch: i64::from(id),
            rack: Some("r".to_owned()),
            fenced,
            endpoints: vec![endpoint],
            ..Broker::plain(id)
        })
    }

    #[test]
    fn leaders_are_named_where_they_can_be_reached() {
        let topic = KafkaUuid(7);
        let mut records = vec![
            broker(1, "CLIENTS", false),
            broker(2, "CLIENTS", true),
            broker(3, "OTHERS", false),
            MetadataRecord::Topic { id: topic, name: "t".to_owned() },
        ];
        for (index, leader) in [Some(1), Some(2), Some(3), None, Some(1)].into_iter().enumerate() {
            let registration = PartitionRegistration {
                replicas: [1, 2, 3].map(BrokerId).to_vec(),
                isr: [1, 2, 3].map(BrokerId).to_vec(),
                leader: leader.map(BrokerId),
                leader_epoch: 5,
                ..PartitionRegistration::default()
            };
            records.push(MetadataRecord::Partition { topic, index: index as i32, registration });
        }
        let image = ClusterImage::default().replay(&records);
        let mut redirects = Redirects::new(&image, "CLIENTS");
        assert!(redirects.nodes().is_empty());
        let leaders: Vec<_> = (0..6).map(|index| redirects.leader(topic, index)).collect();
        let first = Some((BrokerId(1), 5));
        assert_eq!(leaders, [first, None, None, None, first, None]);
        assert_eq!(redirects.leader(KafkaUuid(8), 0), None);
        let node = Node { id: BrokerId(1), host: "h1".into(), port: 9092, rack: Some("r".into()) };
        assert_eq!(redirects.nodes(), [node]);
    }
}
