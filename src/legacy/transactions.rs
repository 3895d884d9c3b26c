//! The formerly public fields of `TransactionManager`; compiled into `ottla-broker`.

#![allow(deprecated)]

use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;

use crate::handles::BrokerHandles;
use crate::transactions::TransactionManager;
use ottla_base::env::Env;
use ottla_base::ids::BrokerId;
use ottla_config::Config;
use ottla_coordinator::GroupCoordinator;
use ottla_metadata::Metadata;
use ottla_partitions::Partitions;
use ottla_peer::Connector;

/// An opaque value that never had public methods.
#[deprecated(note = "`TransactionManager` opens its own connections")]
#[derive(Default)]
pub struct TransactionConnections {}

#[deprecated(note = "use the field of the same name in `Services`")]
pub struct TransactionManagerFields {
    pub env: Env,
    pub node: BrokerId,
    pub config: Arc<ArcSwap<Config>>,
    pub metadata: Metadata,
    pub partitions: Partitions,
    pub groups: GroupCoordinator,
    pub connector: Connector,
    pub connections: TransactionConnections,
}

/// Holds the fields, which are initialized on first use.
pub(super) struct TransactionManagerSlot {
    connector: Connector,
    fields: OnceLock<Box<TransactionManagerFields>>,
}

impl From<&BrokerHandles> for TransactionManagerSlot {
    fn from(handles: &BrokerHandles) -> TransactionManagerSlot {
        TransactionManagerSlot { connector: handles.connector.clone(), fields: OnceLock::new() }
    }
}

impl Deref for TransactionManager {
    type Target = TransactionManagerFields;

    fn deref(&self) -> &TransactionManagerFields {
        self.legacy.fields.get_or_init(|| {
            Box::new(TransactionManagerFields {
                env: self.env.clone(),
                node: self.node,
                config: self.config.clone(),
                metadata: self.metadata.clone(),
                partitions: self.partitions.clone(),
                groups: self.groups.clone(),
                connector: self.legacy.connector.clone(),
                connections: TransactionConnections {},
            })
        })
    }
}
