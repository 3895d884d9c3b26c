//! Wire tests: a whole broker in this process, spoken to over real sockets.
//!
//! * ground: `broker` starts one, `client` speaks frames and checks every answer to its last byte, `batch` builds
//!   record batches without the broker's own code, `asks` has the requests that many tests send;
//! * `versions`: every version of every API that is advertised, with what each version changes;
//! * `quirks`, `order`: what a connection does; `topics`: how they come and go; `produce_rules`, `producers`: what may
//!   be written; `fetch_rules`, `sessions`, `offsets`: what is read; `members`: groups that grow and shrink;
//! * `transactions`: producers of both protocols, and consumers of committed records;
//! * `compaction`: what is left of a compacted topic; `controllers`: nodes that are no brokers;
//! * `disks`: disks that fill up, fail and are damaged; `moves`: replicas that go from one to another (`replicas` says
//!   where they are);
//! * `large_batches`: those that decode to more than the broker ever holds;
//! * `memory`: fetches from a broker with little of it;
//! * `settings`: what changes while the broker runs;
//! * `old_versions`: those that Kafka 4 has dropped, with their setting and without;
//! * `quotas`: clients that are told to wait;
//! * `in_process`: the client inside a broker, and envelopes between brokers;
//! * `lag`: what coordinators tell of their groups beyond Kafka's APIs;
//! * `metrics`: the port that operators and their probes ask;
//! * `limits`, `absurd`, `hostile`, `hostile_batches`: clients that take too much, ask for too much, and lie;
//! * `operator`: the built binary and its commands.
//!
//! `OTTLA_FRAMES` is the number of hostile frames: 5,000 unless it says otherwise.
//!
//! Invariants: no test sleeps, none asserts how long something took. What a test waits for is an answer, the end of a
//! connection, or a state that it asks for until it is there. A read that gets nothing for [`client::PATIENCE`] fails.

mod absurd;
mod asks;
mod batch;
mod broker;
mod client;
mod compaction;
mod controllers;
mod disks;
mod fetch_rules;
mod hostile;
mod hostile_batches;
mod in_process;
mod lag;
mod large_batches;
mod limits;
mod members;
mod memory;
mod metrics;
mod moves;
mod offsets;
mod old_versions;
mod operator;
mod order;
mod produce_rules;
mod producers;
#[path = "../public-api/library.rs"]
mod public_api;
mod quirks;
mod quotas;
mod replicas;
mod rights;
mod security;
mod sessions;
mod settings;
mod topics;
mod transactions;
mod versions;
