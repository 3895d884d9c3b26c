//! Estimates the memory that a cluster-wide list uses while an HTTP service builds it.
//!
//! During that time each entry exists in several copies: in the broker's response, on the wire, decoded, and as a row.

use crate::context::Services;
use ottla_metadata::memory_of_acls;

const TOPIC_BYTES: usize = 1536;
const PARTITION_BYTES: usize = 512;
/// The upper bound for one page of groups, because a coordinator measures its groups in batches.
const GROUP_PAGE_BYTES_MAX: usize = 32 << 20;

/// A list whose cost depends on the size of the cluster, not on the request.
#[derive(Clone, Copy, Debug)]
pub enum ClusterList {
    /// Topics with their partitions.
    Topics,
    Acls,
    Groups,
    /// One page of groups with their lag.
    GroupPage,
}

impl ClusterList {
    /// Estimates the list's memory use from this broker's view of the cluster.
    pub fn bytes(self, services: &Services) -> usize {
        let image = services.metadata.image();
        let groups = services.env.memory().groups.used();
        match self {
            ClusterList::Topics => TOPIC_BYTES * image.topics.len() + PARTITION_BYTES * image.topics.partition_count(),
            ClusterList::Acls => 3 * memory_of_acls(&image.acls),
            ClusterList::Groups => groups * image.brokers.len(),
            ClusterList::GroupPage => GROUP_PAGE_BYTES_MAX.min(2 * groups),
        }
    }
}
