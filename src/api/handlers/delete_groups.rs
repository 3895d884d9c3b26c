//! DeleteGroups (42): deletes groups and their offsets.
//!
//! v2: flexible. v3: an error message next to the error code, which in Kafka only streams group plugins set. A group
//! that is named twice gets one result. A group with members gets NON_EMPTY_GROUP, and one that does not exist gets
//! GROUP_ID_NOT_FOUND.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::join_all;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse, GroupId as WireGroupId};

use crate::context::{Context, Services};
use crate::delay_topics::check_group;
use crate::reply::Reply;
use ottla_base::error::ErrorCode;
use ottla_broker::admin_log::AdminLog;
use ottla_coordinator::group::{DeleteGroup, GroupId};

/// Deletes each group independently.
pub async fn handle(ctx: &Context, request: DeleteGroupsRequest) -> Reply<DeleteGroupsResponse> {
    let groups = distinct(request.groups_names);
    let responses: Vec<_> = groups
        .iter()
        .map(|group| {
            let allowed = check_group(ctx, group);
            let group = group.as_str().into();
            ctx.administer(|services, log| async move {
                allowed.map_err(|rejected| rejected.code)?;
                delete(services, group, log).await
            })
        })
        .collect();
    Reply::Later(Box::pin(async move {
        let responses = join_all(responses).await;
        let mut results = Vec::with_capacity(responses.len());
        for (group, response) in groups.into_iter().zip(responses) {
            let code = response.err().unwrap_or(ErrorCode::None);
            results.push(DeletableGroupResult::default().with_group_id(group).with_error_code(code.code()));
        }
        DeleteGroupsResponse::default().with_results(results)
    }))
}

/// Deletes a group. The state of a share group is first deleted at the share coordinators.
async fn delete(services: Arc<Services>, group: GroupId, log: AdminLog) -> Result<(), ErrorCode> {
    if services.metadata.image().features.share_version() > 0 {
        match services.share_offsets.delete(&group, None).await {
            Ok(outcomes) => outcomes.into_values().find(|code| code.is_error()).map_or(Ok(()), Err)?,
            // The group is of another type, or does not exist.
            Err(refused) if refused.code == ErrorCode::GroupIdNotFound => {}
            Err(refused) => return Err(refused.code),
        }
    }
    services.groups.send(&group, DeleteGroup(Arc::clone(&group))).await?;
    log.note(format_args!("group {group:?} deleted"));
    Ok(())
}

fn distinct(groups: Vec<WireGroupId>) -> Vec<WireGroupId> {
    let mut seen = BTreeSet::new();
    groups.into_iter().filter(|group| seen.insert(group.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::translate::text;

    #[test]
    fn groups_named_twice_count_once() {
        let groups = ["b", "a", "b"].map(|name| WireGroupId(text(name))).to_vec();
        let names: Vec<String> = distinct(groups).iter().map(|group| group.to_string()).collect();
        assert_eq!(names, ["b", "a"]);
    }
}
