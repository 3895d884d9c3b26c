//! The group, transaction and share coordinators: replicated state machines whose logs are partitions of internal
//! topics.
//!
//! The leader of such a partition owns its *shard*, which holds a subset of the groups or transactions. The partition's
//! log is the shard's *journal*. A shard is a plain value that makes decisions. The runtime around it is an actor that
//! appends records, replays them and releases responses:
//!
//! ```text
//!  request ──► decide(&state, request) ──► Decision { records, next, answers, timers }    pure; may reject
//!            │ records
//!            ▼
//!          append to the journal as one batch       if rejected, the decision is discarded and the request fails
//!            │ offsets assigned
//!            ▼
//!          replay(records) · adopt(next) · set timers      the only writers of state; replay also loads it
//!            │ responses, deferred until the last appended offset
//!            ▼
//!          release the responses once the journal's commit point has passed that offset
//! ```
//!
//! Main modules:
//! * [`shard`] defines the state machine interface, and [`runtime`] the actor. `load` replays the journal before a
//!   shard serves requests, and [`registry`] tracks the shards on this broker.
//! * [`group`], [`transaction`] and [`share`] are the state machines of `__consumer_offsets`, `__transaction_state` and
//!   `__share_group_state`.
//! * `message` defines the record format, and `requests` the table of requests. `pattern` parses clients' regular
//!   expressions.
//!
//! Invariants:
//! * The next request is decided as soon as the previous request's records are replayed. State may therefore be ahead
//!   of the commit point, but responses never are.
//! * A read is a decision without records. Its response also waits until all earlier appends are committed, so it
//!   cannot expose state that a new leader may lack.
//! * A transaction marker follows the same path: it is appended after earlier decisions, replayed, and acknowledged
//!   once it is committed.
//! * Nothing is rolled back. An append either is rejected before an offset is assigned, or stands. A shard that loses
//!   its journal is dropped along with its in-memory state, its pending requests fail with `NotCoordinator`, and the
//!   next leader loads the journal.
//!
//! Main test suites: `java`, `transactions`, `streams`, `share`, `coordinators`.
//! `compat-tests/run.py --list --for src/coordinator` lists all of them.

pub mod group;
#[cfg(test)]
mod kafka_tests;
mod load;
mod memory;
pub mod message;
pub mod pattern;
pub mod registry;
mod requests;
pub mod runtime;
#[cfg(test)]
mod script_lines;
pub mod shard;
pub mod share;
#[cfg(test)]
mod stage;
mod timers;
#[cfg(test)]
mod toy;
pub mod transaction;

pub use group::record::GroupRecord;
pub use registry::{Coordinators, GroupCoordinator, Shards, ShareCoordinator, TransactionCoordinator};
pub use runtime::CoordinatorOptions;
pub use shard::{Journal, OpenTransaction, TransactionMarker, TypedRequest};
