//! Foundations that the other crates share, including types that two crates exchange without importing each other.
//!
//! Main modules:
//! * `ids`, `error`: ID types and Kafka's error codes.
//! * `env`: `Env`, the only access to time, randomness, tasks, threads and sockets, which makes simulation possible.
//! * `memory`: the broker's memory budget.
//! * `version`, `formats`: the version of this build, its feature levels and the stored formats.
//! * `system`: all differences between Linux and macOS.
//! * `sabotage`: bugs that are injected on purpose to test the simulation.
//!
//! A change to this crate rebuilds almost everything, so add a type here only if no higher crate can hold it.
//!
//! Test suites in `compat-tests`: `cluster`, `kill`, `http-limits`, `feature-gate`, `upgrade`.

pub mod deferred_records;
pub mod delivery;
pub mod env;
pub mod error;
pub mod formats;
pub mod ids;
#[path = "../legacy/base.rs"]
pub mod legacy;
pub mod log_queue;
pub mod memory;
mod message_error;
pub mod meta_store;
pub mod pacing;
pub mod phrases;
pub mod sabotage;
pub mod spans;
pub mod system;
pub mod timestamps;
pub mod varint;
pub mod verified;
pub mod version;
