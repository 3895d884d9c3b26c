//! The network transport: one connection per broker, opened by the first request.
//!
//! A broker responds to a connection's requests in order, so a request that waits, such as a Fetch, delays those behind
//! it. Work that must not be delayed needs its own transport.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::error::{BrokerAddress, ClientError};
use crate::transport::{EncodedRequest, Transport};
use ottla_base::env::{BoxFuture, Env};
use ottla_base::ids::BrokerId;
use ottla_peer::{Address, Connector, Peer};

/// Connections to brokers, with the TLS and SASL of a [`Connector`].
pub struct NetworkTransport {
    connector: Connector,
    client_id: String,
    connections: Mutex<BTreeMap<Address, (Option<BrokerId>, Peer)>>,
}

impl NetworkTransport {
    /// Creates a transport without connections. `client_id` identifies their purpose in the brokers' logs and quotas.
    pub fn new(connector: Connector, client_id: &str) -> NetworkTransport {
        NetworkTransport { connector, client_id: client_id.to_owned(), connections: Mutex::default() }
    }

    /// The connection to a broker.
    pub fn connection(&self, broker: &BrokerAddress) -> Peer {
        let mut connections = self.connections.lock();
        if let Some((_, peer)) = connections.get(&broker.address) {
            return peer.clone();
        }
        // The broker may have had another address before.
        connections.retain(|_, (id, _)| id.is_none() || *id != broker.id);
        let peer = self.connector.peer(broker.address.clone(), &self.client_id);
        connections.insert(broker.address.clone(), (broker.id, peer.clone()));
        peer
    }
}

impl Transport for NetworkTransport {
    fn env(&self) -> &Env {
        self.connector.env()
    }

    fn send<'a>(
        &'a self,
        broker: &'a BrokerAddress,
        request: EncodedRequest,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Bytes, ClientError>> {
        Box::pin(async move {
            let EncodedRequest { api_key: api, version, body } = request;
            let response = self.connection(broker).call_raw(api, version, body, timeout).await;
            response.map_err(|failure| ClientError::NoResponse { broker: broker.clone(), api, failure })
        })
    }
}
