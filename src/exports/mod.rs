//! Every path below `ottla::`, item by item, so that a new `pub` item of an inner crate stays internal.
//!
//! Invariant: the list neither shrinks nor grows; `compat-tests/public-api` checks it (docs/decisions/0032).

pub mod api;
pub mod client;
pub mod config;
pub mod coordinator;
pub mod encryption;
pub mod env;
pub mod error;
pub mod ids;
pub mod metadata;
pub mod offline;
pub mod partitions;
pub mod records;
pub mod sabotage;
pub mod security;
pub mod server;
pub mod storage;
pub mod wire;
