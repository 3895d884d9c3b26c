//! The part that ConsumerGroupDescribe, ShareGroupDescribe and StreamsGroupDescribe have in common.

use futures_util::future::join_all;

use crate::context::Context;
use ottla_base::env::BoxFuture;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_coordinator::TypedRequest;
use ottla_coordinator::group::{GroupId, GroupShard};

/// A group ID, the client's authorized operations on the group, and the group's description or an error.
pub type DescriptionOutcome<D> = (GroupId, i32, Result<D, ApiError>);

/// Sends `describe` to the coordinator of each group, and returns the outcomes in the order of `ids`. `is_served` is
/// false while this group type is disabled. `with_operations` is true if the client requested its authorized
/// operations.
pub fn describe_groups<Q, D: Send + 'static>(
    ctx: &Context,
    ids: impl Iterator<Item = GroupId>,
    describe: fn(GroupId) -> Q,
    is_served: bool,
    with_operations: bool,
) -> BoxFuture<'static, Vec<DescriptionOutcome<D>>>
where
    Q: TypedRequest<GroupShard, Answer = Result<D, ApiError>>,
{
    let permissions = ctx.rights();
    let outcomes = ids.map(|id| {
        let operations = permissions.group_operations(with_operations, &id);
        let response = ctx.services.groups.send(&id, describe(id.clone()));
        async move {
            let outcome = match response.await {
                _ if !is_served => Err(ErrorCode::UnsupportedVersion.into()),
                _ if id.is_empty() => Err(ErrorCode::InvalidGroupId.into()),
                Ok(outcome) => outcome,
                Err(code) => Err(code.into()),
            };
            (id, operations, outcome)
        }
    });
    Box::pin(join_all(outcomes.collect::<Vec<_>>()))
}
