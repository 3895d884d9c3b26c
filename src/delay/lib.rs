//! Delayed delivery: copies each record of a topic with `ottla.delay.target` to that topic when the record is due.
//!
//! ```text
//!  supervisor   starts a delivery for each partition of a delay topic that this broker leads
//!  delivery     the task of one partition: fetches, waits, and commits steps as a Kafka client
//!  schedule     the waiting records, within a memory budget; chooses each step
//!  cursor       which records have been delivered; the only stored state
//! ```
//!
//! Invariants:
//! * One transaction writes the copies of a step and the cursor that covers them, so a `read_committed` consumer sees
//!   each record once.
//! * A record is copied only after this broker's clock has reached its due time.
//! * A record is never skipped. If the target rejects one, the partition is reported as blocked.
//!
//! Test suites in `compat-tests`: `queues`.

mod cursor;
mod delivery;
mod schedule;
mod supervisor;

pub use supervisor::{DelayDependencies, DelaySupervisor};
