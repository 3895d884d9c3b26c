//! ListGroups (16): the groups that this broker coordinates.
//!
//! v3: flexible. v4: states, and a filter for them (KIP-518). v5: types, and a filter for them (KIP-848).
//!
//! If any shard is loading, the whole response is an error, so that a client cannot mistake a partial list for a
//! complete one. A shard that has moved in the meantime is listed by its new broker.

use kafka_protocol::messages::list_groups_response::ListedGroup as WireListedGroup;
use kafka_protocol::messages::{GroupId as WireGroupId, ListGroupsRequest, ListGroupsResponse};
use kafka_protocol::protocol::StrBytes;

use crate::context::Context;
use crate::reply::Reply;
use crate::translate::{sort_as_kafka, text};
use ottla_base::error::ErrorCode;
use ottla_coordinator::group::{ListGroups, ListedGroup};

/// Lists the groups of every shard on this broker.
pub async fn handle(ctx: &Context, request: ListGroupsRequest) -> Reply<ListGroupsResponse> {
    let names = |filter: &[StrBytes]| filter.iter().map(|name| name.as_str().to_owned()).collect::<Vec<String>>();
    let list = ListGroups { states: names(&request.states_filter), types: names(&request.types_filter) };
    let responses = ctx.services.groups.send_to_all(&list);
    Reply::Later(Box::pin(async move { response(responses.await) }))
}

fn response(responses: Vec<Result<Vec<ListedGroup>, ErrorCode>>) -> ListGroupsResponse {
    let mut groups = Vec::new();
    for reply in responses {
        match reply {
            Ok(mut listed) => {
                sort_as_kafka(&mut listed, |listed| &listed.group);
                groups.extend(listed.iter().map(wire));
            }
            Err(ErrorCode::NotCoordinator) => {}
            Err(code) => return ListGroupsResponse::default().with_error_code(code.code()),
        }
    }
    ListGroupsResponse::default().with_groups(groups)
}

fn wire(listed: &ListedGroup) -> WireListedGroup {
    WireListedGroup::default()
        .with_group_id(WireGroupId(text(&listed.group)))
        .with_protocol_type(text(&listed.protocol_type))
        .with_group_state(text(listed.state.name()))
        .with_group_type(text(listed.group_type.name()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_coordinator::group::{GroupState, GroupType};

    #[test]
    fn a_shard_that_is_loading_makes_the_whole_answer_wait() {
        let group = ListedGroup {
            group: "g".into(),
            group_type: GroupType::Classic,
            protocol_type: "consumer".into(),
            state: GroupState::Stable,
        };
        let listed = || Ok(vec![group.clone()]);
        assert_eq!(response(vec![listed(), Err(ErrorCode::NotCoordinator)]).groups.len(), 1);
        let refused = response(vec![listed(), Err(ErrorCode::CoordinatorLoadInProgress)]);
        assert_eq!((refused.error_code, refused.groups.len()), (14, 0));
    }
}
