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

/// The components of a broker that its engines depend on. Each engine clones the ones that it needs.
pub struct BrokerHandles {
    pub env: Env,
    pub node: BrokerId,
    /// The effective configuration, which is swapped when a dynamic setting changes.
    pub config: Arc<ArcSwap<Config>>,
    pub metadata: Metadata,
    pub partitions: Partitions,
    pub groups: GroupCoordinator,
    /// Opens connections to other brokers.
    pub connector: Connector,
}

impl BrokerHandles {
    /// A client with its own connections, for requests that this broker sends to other brokers on its own behalf.
    /// `client_id` identifies its purpose in their logs.
    pub fn client(&self, client_id: &str) -> KafkaClient {
        let config = self.config.load();
        let listener = config.inter_broker_listener();
        let routes = ImageRoutes { node: self.node, metadata: self.metadata.clone(), listener };
        let client = KafkaClient::routed_by(routes, self.connector.clone(), client_id);
        client.with_request_timeout(millis(config.broker().request_timeout_ms))
    }
}
