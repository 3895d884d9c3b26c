//! Coordinators: replicated state machines whose logs are partitions of internal topics.
//!
//! The leader of a partition of an internal topic owns its *shard*: some of the groups or transactions. A
//! shard is a plain value that decides; the runtime around it is an actor that appends, replays and releases:
//!
//! ```text
//!  request ──► decide(&state, request) ──► Decision { records, next, answers, timers }    pure; may refuse
//!            │ records
//!            ▼
//!          append as one batch to the journal       refused: the whole decision is dropped, and the request refused
//!            │ offsets assigned
//!            ▼
//!          replay(records) · adopt(next) · set timers      the only writers of state; replay is also how it is loaded
//!            │ answers, parked at the offset last appended
//!            ▼
//!          release the answers once the journal's commit point has passed that offset
//! ```
//!
//! * The next request is decided as soon as the records of the last one are replayed. State may therefore run ahead of
//!   the commit point; answers never do.
//! * A read is a decision without records. Its answer, too, waits until everything appended before it is committed, so
//!   that it cannot show what a new leader may not have.
//! * A transaction marker takes the same way: it is appended behind what was decided, replayed, and answered when it is
//!   committed.
//! * Nothing is ever undone. An append refuses before it assigns an offset, or it holds. A shard that loses its journal
//!   is dropped with its soft state, its waiting requests are answered with `NotCoordinator`, and the next leader loads
//!   the journal.
//!
//! [`shard`] holds the interface of a state machine, [`runtime`] the actor, `load` what happens before it serves,
//! `message` the format of records, `requests` the table of requests, [`registry`]
//! the shards on this broker, [`group`] the state machine of `__consumer_offsets`, [`transaction`] that of
//! `__transaction_state`, and [`share`] that of `__share_group_state`. `pattern` reads clients' regular expressions.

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
