//! The settings of the metadata quorum: whether this node votes, the other voters, and their addresses.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use ottla_base::ids::{BrokerId, KafkaUuid};
use ottla_config::Config;
use ottla_metadata::{MemberEndpoint, QuorumSettings, QuorumTimeouts};
use ottla_peer::Address;

/// Like [`settings`], but includes whether the operator has confirmed the metadata `directory`.
pub(super) fn settings_for_directory(
    config: &Config,
    addresses: &[(String, SocketAddr)],
    directory: KafkaUuid,
) -> QuorumSettings {
    let confirmed = config.broker().ottla_confirmed_directory_id.as_deref();
    let is_confirmed = confirmed.map(|id| id == "any" || KafkaUuid::parse(id) == Some(directory));
    // Startup itself writes the initial users, as a manual format would.
    let format_confirms = is_confirmed.unwrap_or(config.first_users().is_empty());
    let formatted = is_confirmed == Some(true);
    let unconfirmed = (!format_confirms).then_some(directory);
    QuorumSettings { formatted, unconfirmed, ..settings(config, addresses) }
}

/// The settings about the quorum; `addresses` are the listeners as they were bound.
pub(super) fn settings(config: &Config, addresses: &[(String, SocketAddr)]) -> QuorumSettings {
    let voter = |(id, host, port)| (BrokerId(id), Address { host, port });
    let bootstrap = config.bootstrap_controllers().into_iter().map(|(host, port)| Address { host, port });
    let timeout_ms = u64::try_from(config.broker().controller_quorum_fetch_timeout_ms).unwrap_or(0);
    QuorumSettings {
        controller: config.has_role("controller"),
        voters: config.voters().into_iter().map(voter).collect(),
        initial_controllers: config.initial_controllers().into_iter().map(voter).collect(),
        bootstrap: bootstrap.collect(),
        endpoints: endpoints(config, addresses),
        auto_join: config.broker().controller_quorum_auto_join_enable,
        formatted: false,
        unconfirmed: None,
        timing: QuorumTimeouts::noticing_within(timeout_ms),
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
pub(super) fn is_multi_node(config: &Config) -> bool {
    !config.is_alone()
}
