//! Share groups at this broker (KIP-932): deliveries from the partitions that it leads, and requests to the share
//! coordinators, wherever they are.
//!
//! ```text
//!  sessions          which partitions a member fetches from this broker
//!  groups            ShareGroups: the sessions and share partitions of all groups; loading, and members that leave
//!  hosted            one share partition: acquiring, acknowledging, writing, locks that end
//!  fetch             reads the log for a member, and waits for records
//!  retries           counts expired locks, redeliveries, discarded records and failed dead-letter writes
//!  dead_letters      DeadLetterWriter: copies the records that a group gives up to its dead-letter topic
//!
//!  offsets           ShareOffsets: the group coordinator's side; shows, sets and deletes the offsets of a group
//!
//!  persister         SharePersister: both sides ask the share coordinators (Kafka's `DefaultStatePersister`)
//!  messages          its requests between brokers
//!  pruning           deletes share state that newer records replace
//! ```

mod dead_letters;
mod fetch;
mod groups;
mod hosted;
mod messages;
mod offsets;
mod persister;
mod pruning;
mod retries;
mod sessions;

pub use fetch::{ShareFetch, ShareTarget, SharedReads, run_streamed};
pub use groups::{ShareConnection, ShareGroups, ShareSettings, await_free_session, retries_of};
pub use hosted::HostedSharePartition;
pub use offsets::{ShareOffsets, SharePartitionProgress};
pub use persister::{ByTopic, SharePersister, ShareStateCall};
pub use retries::PartitionRetries;
pub use sessions::{EPOCH_FINAL, EPOCH_INITIAL, ShareMemberId, ShareSessionRequest};
