//! What DescribeAcls does not tell of roles: which memberships count, and the settings that bear on them.

use serde::{Deserialize, Serialize};

use crate::AdminRequest;

/// So many memberships without effect are named in one answer, and so many bytes of their names.
pub const DORMANT_MAX: usize = 10_000;
pub const DORMANT_BYTES_MAX: usize = 512 << 10;

/// Needs Describe on the cluster, and an authorizer.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct RolesRequest {
    /// A principal such as `User:alice` to tell about.
    pub principal: Option<String>,
}

#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct RoleDetails {
    /// Roles and their members that an older release has stored, and that do not count.
    pub dormant: Vec<(String, String)>,
    /// How many of those there are, whether they are named or not.
    pub dormant_count: usize,
    /// `allow.everyone.if.no.acl.found`.
    pub allows_without_acl: bool,
    /// True if a listener of this node takes groups from tokens.
    pub reads_groups: bool,
    /// The roles of which the principal of the question is a member that counts.
    pub roles: Vec<String>,
    /// True if `super.users` names that principal.
    pub is_super_user: bool,
}

impl AdminRequest for RolesRequest {
    const NAME: &'static str = "roles";
    type Answer = RoleDetails;
}
