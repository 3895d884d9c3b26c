//! The connection on which this broker forwards requests to the active controller (KIP-590).

use parking_lot::Mutex;

use ottla_peer::{Address, Connector, Peer};

/// The connection to the active controller, for requests that are forwarded.
#[derive(Default)]
pub struct Forwarding {
    peer: Mutex<Option<Peer>>,
}

impl Forwarding {
    /// The connection to the controller at `address`; it replaces a connection to another address.
    pub fn peer(&self, connector: &Connector, address: Address) -> Peer {
        let mut held = self.peer.lock();
        match &*held {
            Some(peer) if *peer.address() == address => peer.clone(),
            _ => held.insert(connector.peer(address, "ottla-forwarding")).clone(),
        }
    }
}
