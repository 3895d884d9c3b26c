//! A client's authorized operations, as the bit sets that Metadata, DescribeTopicPartitions and DescribeCluster report
//! (KIP-430).
//!
//! Invariant: bit = 1 << operation code. Without an authorizer, a set contains every operation that the resource
//! supports.

use crate::authorizer::{Access, Permissions};
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

/// The value of the field if the client did not request authorized operations.
pub const OPERATIONS_OMITTED: i32 = i32::MIN;

/// Every operation on a resource of this type.
const fn every(resource_type: ResourceType) -> i32 {
    bits(resource_type.operations())
}

const fn bits(operations: &[Operation]) -> i32 {
    match operations {
        [] => 0,
        [first, rest @ ..] => (1 << first.code()) | bits(rest),
    }
}

impl Permissions {
    /// Returns the client's authorized operations on a resource.
    pub fn allowed_operations(&self, resource_type: ResourceType, name: &str) -> i32 {
        let Some(access) = &self.0 else { return every(resource_type) };
        let operations = resource_type.operations().iter();
        let allowed = operations.filter(|operation| access.may(**operation, resource_type, name));
        allowed.fold(0, |bits, operation| bits | (1 << operation.code()))
    }

    /// Returns the client's authorized operations on a group, if it requested them.
    pub fn group_operations(&self, requested: bool, group: &str) -> i32 {
        if requested { self.allowed_operations(ResourceType::Group, group) } else { OPERATIONS_OMITTED }
    }

    /// Returns the client's authorized operations on the cluster, if it requested them. The set is empty if the client
    /// may not describe the cluster.
    pub fn cluster_operations(&self, requested: bool) -> i32 {
        let may_ask = || {
            let describe = |access: &Access| access.may(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME);
            self.0.as_ref().is_none_or(describe)
        };
        match requested {
            true if may_ask() => self.allowed_operations(ResourceType::Cluster, CLUSTER_NAME),
            true => 0,
            false => OPERATIONS_OMITTED,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sets_are_kafkas() {
        // What a 4.4 broker without an authorizer answers.
        assert_eq!(every(ResourceType::Topic), 3576);
        assert_eq!(every(ResourceType::Cluster), 8096);
        assert_eq!(every(ResourceType::Group), 3400);
        assert_eq!(OPERATIONS_OMITTED, -2147483648);
    }
}
