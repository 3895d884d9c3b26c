//! What every other crate needs: ids, Kafka's error codes, `Env`, and types that two crates exchange without importing
//! each other.
//!
//! An edit here rebuilds everything, so a type comes here only if no higher crate can hold it.

pub mod delivery;
pub mod env;
pub mod error;
pub mod formats;
pub mod ids;
#[path = "../legacy/base.rs"]
pub mod legacy;
pub mod log_queue;
pub mod memory;
pub mod meta_store;
pub mod phrases;
pub mod sabotage;
pub mod spans;
pub mod system;
pub mod timestamps;
pub mod verified;
pub mod version;
