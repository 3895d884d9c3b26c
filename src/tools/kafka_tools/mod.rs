//! The parts of Kafka's tools that health checks and startup scripts use, without Java: topics, offsets, log
//! directories, the quorum, features, API versions and the cluster ID.
//!
//! Invariants: output and errors match Kafka 4.4's tools, and any cluster from 3.7 on is supported. An [`Entry`] sends
//! every request to one broker, the first that responds, because a container may be unable to reach the address that
//! the broker advertises.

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
