//! What health checks and start scripts ask of Kafka's tools, without Java: topics, offsets, log directories, the
//! quorum, features, versions and the cluster ID.
//!
//! Invariants: output and errors are those of Kafka 4.4's tools; works with any cluster since 3.7. An [`Entry`] sends
//! every request to one broker, the first that responds: a container may not reach the address that it advertises.

mod entry;
mod features;
mod log_dirs;
mod offsets;
mod quorum;
mod topics;
mod versions;

pub use self::entry::Entry;
pub use self::features::describe_features;
pub use self::log_dirs::describe_log_dirs;
pub use self::offsets::{OffsetListing, PartitionRule, list_offsets};
pub use self::quorum::QuorumReport;
pub use self::topics::DescribeFilter;
pub use self::versions::api_versions;
