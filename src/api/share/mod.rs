//! Requests and responses of the members of share groups (KIP-932). The deliveries are in [`ottla_broker::share`].

mod acknowledgements;
mod answer;

pub use acknowledgements::{AcknowledgedPartitions, SaidBatch, check_partition};
pub use answer::ShareFetchAnswer;
