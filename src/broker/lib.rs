//! The engines of a broker: the parts that keep state or run tasks between requests.
//!
//! Invariants: an engine owns its state and holds only the [`BrokerHandles`] that it needs. No engine knows a request's
//! context or a client's connection: `ottla-api` decodes and authorises a request, and then calls an engine.

pub mod acl_authorizer;
pub mod admin_log;
pub mod audit_limit;
pub mod authorizer;
pub mod config_operation;
pub mod deadlines;
pub mod endpoints;
pub mod facts;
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
