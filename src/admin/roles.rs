//! Role information that DescribeAcls does not report: which memberships are effective, and the settings that affect
//! them.

use serde::{Deserialize, Serialize};

use crate::AdminRequest;

/// The maximum number of ineffective memberships listed in one response. `INEFFECTIVE_BYTES_MAX` limits the size of
/// their names.
pub const INEFFECTIVE_MAX: usize = 10_000;
pub const INEFFECTIVE_BYTES_MAX: usize = 512 << 10;

/// Requests the status of roles. Requires Describe on the cluster, and an authorizer.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct RolesRequest {
    /// A principal to report on, such as `User:alice`.
    pub principal: Option<String>,
}

#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct RoleDetails {
    /// Memberships, as role and member, that an older release stored and that have no effect.
    pub dormant: Vec<(String, String)>,
    /// The total number of ineffective memberships, whether listed or not.
    pub dormant_count: usize,
    /// `allow.everyone.if.no.acl.found`.
    pub allows_without_acl: bool,
    /// True if a listener of this node takes groups from tokens.
    pub reads_groups: bool,
    /// The roles in which the requested principal has an effective membership.
    pub roles: Vec<String>,
    /// True if `super.users` names that principal.
    pub is_super_user: bool,
}

impl AdminRequest for RolesRequest {
    const NAME: &'static str = "roles";
    type Answer = RoleDetails;
}
