//! Connections to other brokers of the cluster for one purpose, one for each broker.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::endpoints::endpoint;
use ottla_base::ids::BrokerId;
use ottla_metadata::ClusterImage;
use ottla_peer::{Address, Connector, Peer};

/// Connections that are opened when they are needed first.
pub struct BrokerPeers {
    client_id: &'static str,
    peers: Mutex<BTreeMap<BrokerId, Peer>>,
}

impl BrokerPeers {
    /// No connections yet. `client_id` names their purpose in the logs of the other brokers.
    pub fn new(client_id: &'static str) -> BrokerPeers {
        BrokerPeers { client_id, peers: Mutex::default() }
    }

    /// The connection to a broker; `None` if it has no address on `listener`.
    pub fn to(&self, connector: &Connector, image: &ClusterImage, listener: &str, broker: BrokerId) -> Option<Peer> {
        let found = endpoint(image.brokers.by_id(broker)?, listener)?;
        let address = Address { host: found.host.clone(), port: found.port };
        let mut peers = self.peers.lock();
        if let Some(peer) = peers.get(&broker).filter(|peer| *peer.address() == address) {
            return Some(peer.clone());
        }
        let peer = connector.peer(address, self.client_id);
        peers.insert(broker, peer.clone());
        Some(peer)
    }
}
