//! The handles from which the engines of a broker are built.

use std::sync::Arc;

use arc_swap::ArcSwap;

use crate::deadlines::millis;
use crate::image_routes::ImageRoutes;
use ottla_base::env::Env;
use ottla_base::ids::BrokerId;
use ottla_client::KafkaClient;
use ottla_config::Config;
use ottla_coordinator::GroupCoordinator;
use ottla_metadata::Metadata;
use ottla_partitions::Partitions;
use ottla_peer::Connector;

/// The parts of a broker below its engines. An engine clones the ones that it needs.
pub struct BrokerHandles {
    pub env: Env,
    pub node: BrokerId,
    /// The settings in force; swapped when a dynamic one changes.
    pub config: Arc<ArcSwap<Config>>,
    pub metadata: Metadata,
    pub partitions: Partitions,
    pub groups: GroupCoordinator,
    /// Opens connections to other brokers.
    pub connector: Connector,
}

impl BrokerHandles {
    /// A client with connections of its own, for requests that this broker sends to others as itself. `client_id` names
    /// its purpose in their logs.
    pub fn client(&self, client_id: &str) -> KafkaClient {
        let config = self.config.load();
        let listener = config.inter_broker_listener();
        let routes = ImageRoutes { node: self.node, metadata: self.metadata.clone(), listener };
        let client = KafkaClient::routed_by(routes, self.connector.clone(), client_id);
        client.with_request_timeout(millis(config.broker().request_timeout_ms))
    }
}
