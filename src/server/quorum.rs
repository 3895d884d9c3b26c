//! The settings of the metadata quorum: whether this node votes, the other voters, and their addresses.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use crate::config::Config;
use crate::ids::BrokerId;
use crate::metadata::{MemberEndpoint, QuorumSettings, Timing};
use crate::peer::Address;

/// The settings about the quorum; `addresses` are the listeners as they were bound.
pub(super) fn settings(config: &Config, addresses: &[(String, SocketAddr)]) -> QuorumSettings {
    let voters: BTreeMap<BrokerId, Address> =
        config.voters().into_iter().map(|(id, host, port)| (BrokerId(id), Address { host, port })).collect();
    let bootstrap = config.bootstrap_controllers().into_iter().map(|(host, port)| Address { host, port });
    let timeout_ms = u64::try_from(config.broker().controller_quorum_fetch_timeout_ms).unwrap_or(0);
    QuorumSettings {
        controller: config.has_role("controller"),
        voters,
        bootstrap: bootstrap.collect(),
        endpoints: endpoints(config, addresses),
        auto_join: config.broker().controller_quorum_auto_join_enable,
        formatted: false,
        timing: Timing::noticing_within(timeout_ms),
    }
}

/// Where the controller of this node is reached, in the order of `controller.listener.names`.
fn endpoints(config: &Config, addresses: &[(String, SocketAddr)]) -> Vec<MemberEndpoint> {
    let ports: BTreeMap<&str, u16> = addresses.iter().map(|(name, address)| (name.as_str(), address.port())).collect();
    let names = config.broker().controller_listener_names.iter().map(|name| name.to_uppercase());
    let endpoint = |name: String| {
        let listener = config.listeners().iter().find(|listener| listener.controller && listener.name == name)?;
        let (host, told) = listener.advertised.clone()?;
        let port = if told == 0 { *ports.get(name.as_str())? } else { told };
        Some(MemberEndpoint { listener: name, address: Address { host, port } })
    };
    names.filter_map(endpoint).collect()
}

/// True if the cluster has other nodes, so that this one must not choose the id of a new cluster.
pub(super) fn is_one_of_several(config: &Config) -> bool {
    !config.is_alone()
}
