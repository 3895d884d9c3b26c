//! Reports which role memberships are effective.

use crate::acl_views::NO_AUTHORIZER;
use crate::context::Context;
use ottla_admin::roles::{INEFFECTIVE_BYTES_MAX, INEFFECTIVE_MAX, RoleDetails, RolesRequest};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

/// Responds from the metadata image. The client needs the permission to list ACLs.
pub(super) async fn respond(ctx: &Context, request: RolesRequest) -> Result<RoleDetails, ApiError> {
    let security = &ctx.services.logins.settings;
    let settings =
        security.authorizer.as_ref().ok_or_else(|| ApiError::new(ErrorCode::SecurityDisabled, NO_AUTHORIZER))?;
    ctx.require(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME)?;
    let mut details = RoleDetails {
        allows_without_acl: settings.allows_without_acl,
        reads_groups: security.reads_groups(),
        is_super_user: request.principal.as_ref().is_some_and(|principal| settings.super_users.contains(principal)),
        ..RoleDetails::default()
    };
    let image = ctx.services.metadata.image();
    let mut dormant_bytes = 0;
    for membership in image.acls.memberships() {
        if !image.acls.is_marked(&membership) {
            details.dormant_count += 1;
            dormant_bytes += membership.role.len() + membership.member.len();
            if details.dormant_count <= INEFFECTIVE_MAX && dormant_bytes <= INEFFECTIVE_BYTES_MAX {
                details.dormant.push((membership.role, membership.member));
            }
        } else if request.principal.as_ref() == Some(&membership.member) {
            details.roles.push(membership.role);
        }
    }
    Ok(details)
}
