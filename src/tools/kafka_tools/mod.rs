//! What health checks and start scripts ask of Kafka's tools, without Java: topics, versions, the cluster's id.
//!
//! Invariants: output and errors are those of Kafka 4.4's tools; works with any cluster since 3.7. All but the versions
//! is asked of one broker, the first that answers: a container that checks itself may not reach what it advertises.

mod entry;
mod topics;
mod versions;

pub use self::entry::Entry;
pub use self::topics::DescribeFilter;
pub use self::versions::api_versions;
