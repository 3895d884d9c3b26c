//! The broker's engines: components that keep state or run background tasks between requests.
//!
//! Main modules:
//! * `authorizer`, `acl_authorizer`, `logins`: authorization, and the state shared by authentications.
//! * `quotas`, `fetch_session`, `telemetry`: client quotas, incremental fetch sessions and client metrics.
//! * `transactions`, `share`: the parts of transactions and share groups that span partitions and brokers.
//! * `journal`, `internal_topics`: the coordinators' access to their logs, and automatic topic creation.
//! * `facts`: diagnostics for the admin API.
//!
//! Invariants:
//! * An engine owns its state and holds only the [`BrokerHandles`] that it needs.
//! * No engine sees a request context or a client connection. `ottla-api` decodes and authorizes a request, and then
//!   calls an engine.
//!
//! Main test suites: `java`, `python-confluent`, `franz-go`, `mirror`, `kafka-tests`, `transactions`, `gaps`.
//! `compat-tests/run.py --list --for src/broker` lists all of them.

pub mod acl_authorizer;
pub mod admin_log;
pub mod audit_limit;
pub mod authorizer;
pub mod config_operation;
pub mod deadlines;
pub mod diagnostics;
pub mod endpoints;
pub mod fetch_session;
mod forwarding;
mod handles;
pub mod image_routes;
pub mod internal_topics;
pub mod journal;
pub mod leader_offsets;
#[path = "../legacy/broker.rs"]
pub mod legacy;
pub mod loggers;
pub mod logins;
pub mod offset_lookups;
pub mod principal;
pub mod producer_ids;
pub mod quotas;
pub mod share;
pub mod telemetry;
pub mod topics_in_creation;
pub mod transactions;
pub mod translate;

pub use forwarding::Forwarding;
pub use handles::BrokerHandles;
