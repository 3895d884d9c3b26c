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
    ottla_client as client, ottla_config as config, ottla_encryption as encryption, ottla_offline as offline,
    ottla_partitions as partitions, ottla_records as records, ottla_security as security, ottla_server as server,
    ottla_storage as storage, ottla_wire as wire,
};

/// The APIs of the broker, and the engines behind them.
pub mod api {
    pub use ottla_api::*;
    pub use ottla_broker::{
        acl_authorizer, audit_limit, broker_peers, endpoints, fetch_session, internal_topics, leader_offsets, loggers,
        offset_lookups, principal, producer_ids, quotas, telemetry, topics_in_creation,
    };

    /// Authentication by SASL.
    pub mod authentication {
        pub use ottla_api::authentication::*;
        #[doc(hidden)]
        pub use ottla_broker::logins::fake_salt_key as disguise;
    }

    /// The operations that each API requires, and the authorizer that allows or denies them.
    pub mod authorizer {
        pub use ottla_api::authorizer::*;
        pub use ottla_broker::authorizer::*;
    }

    /// The timeouts of requests.
    pub mod deadlines {
        #[doc(hidden)]
        pub use ottla_broker::deadlines::write_timeout as write_patience;
        pub use ottla_broker::deadlines::*;
    }

    /// Forwards requests to the active controller.
    pub mod forward {
        pub use ottla_api::forward::*;
        pub use ottla_broker::Forwarding;
    }

    #[doc(hidden)]
    pub mod hosting {}

    /// Share groups.
    pub mod share {
        use std::sync::Arc;

        use ottla_api::Services;
        #[doc(hidden)]
        pub use ottla_api::share::AcknowledgementBatch as SaidBatch;
        pub use ottla_api::share::*;
        pub use ottla_broker::share::*;

        #[doc(hidden)]
        pub async fn follow_share_connections(services: Arc<Services>) {
            services.share_groups.clone().follow_connections().await;
        }

        #[doc(hidden)]
        pub async fn prune_share_state(services: Arc<Services>) {
            services.share_state.clone().prune().await;
        }
    }

    /// Counters of requests and of failed authentications.
    pub mod stats {
        pub use ottla_api::stats::*;
        pub use ottla_broker::logins::FailedLogins;
    }

    /// Transactions across brokers.
    pub mod transactions {
        pub use ottla_api::verify_produced;
        pub use ottla_broker::transactions::*;

        #[doc(hidden)]
        #[derive(Default)]
        pub struct TransactionConnections {}
    }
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
