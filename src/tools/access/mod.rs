//! Management of users, roles and ACLs, shared by the CLI and the console.
//!
//! Invariant: every change is a standard Kafka ACL or SCRAM credential request, which the broker authorizes.

mod acls;
mod error;
mod presets;
mod propagation;
mod roles;
mod users;

pub use self::acls::{
    ALL_ACLS, AclGrant, AclRecord, add_acls, allow_acl, check_new_acl, cluster_pattern, describe_resource,
    exact_filter, grants_of, operation_word, parse_host, parse_operation, pattern_filter, remove_acls,
    resource_type_name,
};
pub use self::error::AccessError;
pub use self::presets::{PRESETS, RolePreset, RoleScope};
pub(crate) use self::propagation::await_propagation;
pub use self::roles::{ClusterAccess, RoleDescription, member_principal};
pub use self::users::{UserOverview, UserPermissions, delete_user, list_users, set_password};
