//! The handles from which the engines of a broker are built.

use std::sync::Arc;

use arc_swap::ArcSwap;

use ottla_base::env::Env;
use ottla_base::ids::BrokerId;
use ottla_config::Config;
use ottla_coordinator::GroupCoordinator;
use ottla_metadata::Metadata;
use ottla_partitions::Partitions;
use ottla_peer::Connector;

/// The parts of a broker below its engines. An engine clones the ones that it needs.
pub struct BrokerHandles {
    pub env: Env,
    pub node: BrokerId,
    /// The settings in force; swapped when a dynamic one changes.
    pub config: Arc<ArcSwap<Config>>,
    pub metadata: Metadata,
    pub partitions: Partitions,
    pub groups: GroupCoordinator,
    /// Opens connections to other brokers.
    pub connector: Connector,
}
