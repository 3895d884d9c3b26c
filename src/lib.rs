//! Ottla: a durable, drop-in Apache Kafka broker.
//!
//! This crate holds the command line, and gives the crates beside it their public names. Read in this order:
//! [`records`] (what a batch is), [`storage`] (where it goes), [`partitions`] (who may read it), [`metadata`] (who
//! decides), [`coordinator`] (groups), [`api`] (how a client asks), [`server`] (how all of it is put together).

pub mod cli;
#[cfg(test)]
mod testing;

pub use ottla_base::{env, error, ids, sabotage};
pub use {
    ottla_config as config, ottla_offline as offline, ottla_partitions as partitions, ottla_records as records,
    ottla_security as security, ottla_server as server, ottla_storage as storage, ottla_wire as wire,
};

/// The APIs of the broker.
pub mod api {
    pub use ottla_api::*;
}

/// The state machines of groups, transactions and share groups.
pub mod coordinator {
    pub use ottla_broker::journal::{self, PartitionJournal};
    pub use ottla_coordinator::*;
}

/// What the cluster has agreed on, and the one way to change it.
pub mod metadata {
    pub use ottla_metadata::*;
    pub use ottla_storage::meta_store::RocksMetaStore;
}
