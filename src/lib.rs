//! Ottla: a durable, drop-in Apache Kafka broker, which a Rust program can run in its own process.
//!
//! | Call | Purpose |
//! |---|---|
//! | `Config::load(sources)` | Validates settings, which have the names that they have in `server.properties`. |
//! | `Server::start(Env::real(), start)` | Starts a broker and returns when it is ready. Use one `Env` per broker. |
//! | `server.addresses()` | Returns the name and the bound address of each listener. |
//! | `server.stop()` | Completes requests in flight and closes the data directories. |
//!
//! ```no_run
#![doc = include_str!("exports/example.rs")]
//! ```
//!
//! The other paths that earlier releases exported remain, but are hidden here: see `docs/compatibility.md`.

#[doc(hidden)]
pub mod cli;
mod exports;
mod legacy;
#[cfg(test)]
mod testing;

#[doc(hidden)]
pub use exports::{
    api, client, coordinator, encryption, error, ids, metadata, offline, partitions, records, sabotage, security,
    storage, wire,
};
pub use exports::{config, env, server};
