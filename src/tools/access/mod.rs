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
    ALL_ACLS, AclGrant, AclRecord, add_acls, allowing, check_new_acl, cluster_pattern, exact_filter, grants_of,
    operation_word, parse_host, parse_operation, pattern_filter, remove_acls, resource_phrase, resource_word,
};
pub use self::error::AccessError;
pub use self::presets::{PRESETS, RolePreset, RoleScope};
pub(crate) use self::propagation::becomes_visible;
pub use self::roles::{ClusterAccess, RoleDescription, member_principal};
pub use self::users::{UserOverview, UserPermissions, delete_user, list_users, set_password};
