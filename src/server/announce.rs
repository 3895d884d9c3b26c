//! The log lines of a completed startup: listeners, data directories, and the durability of acknowledgements.
//!
//! Some of the lines are Kafka's, and are logged once each, because scripts and test containers wait for them.

use std::path::PathBuf;
use std::time::Duration;

use super::{Server, absolute};
use ottla_config::{Config, ListenerSetting};

/// Warns about listeners that are not secure enough to be exposed on a network.
fn warn_of_open_listeners(config: &Config) {
    let is_local = |listener: &&ListenerSetting| {
        ["127.", "localhost", "[::1]", "::1"].iter().any(|local| listener.host.starts_with(local))
    };
    for ListenerSetting { name, protocol, .. } in config.listeners().iter().filter(|listener| !is_local(listener)) {
        match (protocol.has_sasl(), protocol.has_tls()) {
            (false, false) => tracing::warn!(
                "listener {name} has no TLS and no authentication: all clients connect as User:ANONYMOUS"
            ),
            (true, false) => {
                tracing::warn!("listener {name} has no TLS: SASL passwords and tokens are sent unencrypted");
            }
            (_, true) => {}
        }
    }
}

/// Logs the startup messages.
pub(super) fn announce(server: &Server, warnings: &[String], data: &[PathBuf], cluster_id: &str, took: Duration) {
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    let services = &server.services;
    let config = services.config.load();
    for path in data {
        tracing::info!("data in {}", absolute(path));
    }
    for (name, address) in &server.addresses {
        tracing::info!("listener {name} on {address}");
    }
    warn_of_open_listeners(&config);
    match server.metrics_address {
        Some(address) => {
            tracing::info!(
                "metrics on http://{address}/metrics, health checks on /health/{{live,ready,caught-up,may-stop}}"
            )
        }
        None => tracing::info!("metrics are disabled; to enable them, set ottla.metrics.listener"),
    }
    server.web.announce();
    if config.broker().ottla_sync_before_ack {
        tracing::info!("records are synced to disk before they are acknowledged, with both acks=1 and acks=all");
    } else {
        tracing::warn!(
            "ottla.sync.before.ack=false: acknowledged records survive a process crash, but not a machine crash"
        );
    }
    if config.has_role("broker") {
        tracing::info!("The broker has been unfenced. Transitioning from RECOVERY to RUNNING.");
    }
    if config.text("zookeeper.connect").is_some() {
        // Scripts written for ZooKeeper mode wait for the log line of that mode.
        tracing::info!("[KafkaServer id={}] started (zookeeper.connect is ignored)", services.node);
    }
    tracing::info!(
        "[KafkaRaftServer nodeId={}] Kafka Server started (ottla {}, cluster {cluster_id}, {} topics, {} ms)",
        services.node,
        env!("CARGO_PKG_VERSION"),
        services.metadata.image().topics.len(),
        took.as_millis()
    );
}
