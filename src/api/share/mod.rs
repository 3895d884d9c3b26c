//! Requests and responses about share groups (KIP-932). The deliveries are in [`ottla_broker::share`].

mod acknowledgements;
mod acquisition;
mod response;
mod state_requests;

pub use acknowledgements::{AcknowledgedPartitions, AcknowledgementBatch, check_partition};
pub(crate) use acquisition::{AcquiredRecords, acquire};
pub use response::ShareFetchReply;
pub(crate) use state_requests::coordinate;
