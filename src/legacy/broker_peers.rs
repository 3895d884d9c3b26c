//! Exposes a client's connections as plain peers, for users of the library. The broker itself uses
//! [`crate::BrokerHandles::client`].

use std::sync::OnceLock;

use crate::image_routes::address_of;
use ottla_base::ids::BrokerId;
use ottla_client::NetworkTransport;
use ottla_metadata::ClusterImage;
use ottla_peer::{Connector, Peer};

/// Connections to other brokers, opened on first use.
#[deprecated(note = "use `KafkaClient`")]
pub struct BrokerPeers {
    client_id: &'static str,
    transport: OnceLock<NetworkTransport>,
}

impl BrokerPeers {
    /// Starts without connections. `client_id` identifies their purpose in the logs of the other brokers.
    #[deprecated(note = "use `KafkaClient`")]
    pub fn new(client_id: &'static str) -> BrokerPeers {
        BrokerPeers { client_id, transport: OnceLock::new() }
    }

    /// The connection to a broker; `None` if it has no address on `listener`.
    #[deprecated(note = "use `KafkaClient`")]
    pub fn to(&self, connector: &Connector, image: &ClusterImage, listener: &str, broker: BrokerId) -> Option<Peer> {
        let transport = self.transport.get_or_init(|| NetworkTransport::new(connector.clone(), self.client_id));
        Some(transport.connection(&address_of(image, listener, broker)?))
    }
}
