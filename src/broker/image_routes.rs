//! Routing between brokers: leaders, coordinators and addresses according to the broker's own metadata image.
//!
//! Invariants: nothing is cached and no request is sent. Addresses are those of the inter-broker listener.

use std::time::Duration;

use crate::endpoints::endpoint;
use ottla_base::env::BoxFuture;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, PartitionIndex, coordinator_partition, internal_topics};
use ottla_client::{Address, BrokerAddress, ClientError, CoordinatorType, Destination, Routes};
use ottla_metadata::{ClusterImage, Metadata};

/// The routes of a client that runs inside a broker.
pub struct ImageRoutes {
    pub node: BrokerId,
    pub metadata: Metadata,
    /// The name of the inter-broker listener.
    pub listener: String,
}

impl Routes for ImageRoutes {
    fn find<'a>(&'a self, to: Destination<'a>, _: Duration) -> BoxFuture<'a, Result<BrokerAddress, ClientError>> {
        let image = self.metadata.image();
        let (broker, code) = match to {
            Destination::Any => (Some(self.node), ErrorCode::BrokerNotAvailable),
            Destination::Node(id) => (Some(id), ErrorCode::BrokerNotAvailable),
            Destination::Leader(topic, partition) => {
                (leader_of(&image, topic, partition), ErrorCode::LeaderNotAvailable)
            }
            Destination::Coordinator(key_type, key) => {
                (coordinator_of(&image, key_type, key), ErrorCode::CoordinatorNotAvailable)
            }
        };
        let why = || match (broker, to) {
            (Some(id), _) => format!("broker {id} has no address on listener {}", self.listener),
            (None, Destination::Leader(topic, partition)) => format!("{topic}-{partition} has no leader"),
            (None, _) => "the coordinator is not available".to_owned(),
        };
        let found = broker.and_then(|id| address_of(&image, &self.listener, id));
        Box::pin(std::future::ready(found.ok_or_else(|| ClientError::Unavailable { code, why: why() })))
    }
}

/// The address of a broker on a listener, if it has one.
pub fn address_of(image: &ClusterImage, listener: &str, id: BrokerId) -> Option<BrokerAddress> {
    let found = endpoint(image.brokers.by_id(id)?, listener)?;
    Some(BrokerAddress { id: Some(id), address: Address { host: found.host.clone(), port: found.port } })
}

/// The leader of the partition of an internal topic that owns `key`.
pub fn coordinator_of(image: &ClusterImage, key_type: CoordinatorType, key: &str) -> Option<BrokerId> {
    let topic = image.topics.by_name(match key_type {
        CoordinatorType::Group => internal_topics::CONSUMER_OFFSETS,
        CoordinatorType::Transaction => internal_topics::TRANSACTION_STATE,
        CoordinatorType::Share => internal_topics::SHARE_GROUP_STATE,
    })?;
    topic.partition(coordinator_partition(key, i32::try_from(topic.partitions.len()).ok()?))?.leader
}

fn leader_of(image: &ClusterImage, topic: &str, partition: PartitionIndex) -> Option<BrokerId> {
    image.topics.by_name(topic)?.partition(partition)?.leader
}
