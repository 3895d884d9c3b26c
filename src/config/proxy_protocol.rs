//! The setting that enables the PROXY protocol on a listener. Pure.

use std::net::IpAddr;

use ipnet::IpNet;

use super::layers::Config;
use super::rules::{PROXY_NETWORKS, network};

/// The networks whose connections to a listener must begin with a PROXY protocol header.
#[derive(Clone, Default, Debug)]
pub struct ProxyNetworks(Vec<IpNet>);

impl ProxyNetworks {
    pub fn of(config: &Config, listener: &str) -> ProxyNetworks {
        let text = config.for_listener(listener, None, PROXY_NETWORKS).unwrap_or_default();
        ProxyNetworks(text.split(',').filter_map(|entry| network(entry.trim())).collect())
    }

    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.iter().any(|network| network.contains(&address.to_canonical()))
    }
}

/// If a connection begins with an unexpected PROXY protocol header, explains that to the operator.
pub fn unexpected_proxy_header(first_bytes: &[u8]) -> Option<String> {
    let version = [b"PROX", b"\r\n\r\n"].iter().position(|start| first_bytes.starts_with(*start))? + 1;
    Some(format!(
        "the connection begins with a PROXY protocol header (version {version}), but its source address is not a \
         trusted proxy. To accept the header, add the address to listener.name.<listener>.{PROXY_NETWORKS}, but only \
         if it is the load balancer's. Behind an AWS NLB it is the client's, unless preserve_client_ip is disabled"
    ))
}
