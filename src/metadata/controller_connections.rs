//! The connections of a broker to the active controller when that is another node.

use parking_lot::Mutex;

use ottla_peer::{Address, Connector, Peer};

/// The first byte of a private API request or response that is not a quorum message.
pub const MESSAGE_TAG: u8 = b'B';

/// A connection to the active controller, kept as long as the controller is the same.
#[derive(Default)]
pub struct ControllerConnection(Mutex<Option<Peer>>);

impl ControllerConnection {
    /// The connection to the controller at `address`.
    pub fn to(&self, connector: &Connector, address: Address, client_id: &str) -> Peer {
        let mut peer = self.0.lock();
        match &*peer {
            Some(known) if *known.address() == address => known.clone(),
            _ => peer.insert(connector.peer(address, client_id)).clone(),
        }
    }
}

/// The connections to the active controller. Heartbeats and ISR resignations each have their own, because they must not
/// wait behind other requests. Nothing waits behind a request for a balancing plan either.
#[derive(Default)]
pub struct ControllerConnections {
    pub heartbeats: ControllerConnection,
    pub resignations: ControllerConnection,
    pub private: ControllerConnection,
    pub others: ControllerConnection,
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::env::Env;

    #[tokio::test]
    async fn a_connection_is_kept_until_the_controller_is_another() {
        let connector = Connector::plaintext(&Env::real());
        let connection = ControllerConnection::default();
        let address = |port| Address { host: "h".into(), port };
        let port = |peer: &Peer| peer.address().port;
        assert_eq!(port(&connection.to(&connector, address(1), "c")), 1);
        assert_eq!(port(&connection.to(&connector, address(2), "c")), 2);
        assert_eq!(connection.0.lock().as_ref().map(port), Some(2));
    }
}
