//! Share group requests and responses (KIP-932). Record delivery is implemented in [`ottla_broker::share`].

mod acknowledgements;
mod acquisition;
mod response;
mod state_requests;

pub use acknowledgements::{AcknowledgedPartitions, AcknowledgementBatch, check_partition};
pub(crate) use acquisition::{AcquiredRecords, acquire};
pub use response::ShareFetchReply;
pub(crate) use state_requests::coordinate;
