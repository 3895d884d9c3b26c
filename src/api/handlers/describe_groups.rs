//! DescribeGroups (15): the members of classic groups and their assignments.
//!
//! v3: authorized operations on request (KIP-430). v4: group instance IDs (KIP-345). v5: flexible. v6: a group that
//! does not exist or is not a classic group gets an error with a message (KIP-1043); earlier versions report it without
//! an error, in the `Dead` state.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse, GroupId as WireGroupId};

use crate::context::Context;
use crate::reply::Reply;
use crate::translate::text;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_coordinator::group::{DescribeGroup, DescribedMember, GroupDescription, GroupId, GroupState};

/// From this version on a missing group is an error.
const NOT_FOUND_ERROR_SINCE: i16 = 6;

/// The maximum number of bytes that repeated groups in a request may add to the response. Kafka has no such limit;
/// without one, a small request can produce a response that does not fit in memory.
const REPEATED_BYTES_MAX: usize = 64 << 20;

/// Describes every group in the order of the request. A group that is named twice is described twice.
pub async fn handle(ctx: &Context, request: DescribeGroupsRequest) -> Reply<DescribeGroupsResponse> {
    // Tools describe a group before they reset its offsets.
    ctx.connection.offset_reset_group.lock().take();
    let version = ctx.request.version;
    let requested = request.include_authorized_operations;
    let permissions = ctx.rights();
    let allowed = |group: &str| permissions.group_operations(requested, group);
    let allowed: Vec<i32> = request.groups.iter().map(|group| allowed(group.as_str())).collect();
    let mut places = BTreeMap::new();
    let mut descriptions = Vec::new();
    let mut describe = |name: &WireGroupId| {
        let group = GroupId::from(name.as_str());
        *places.entry(Arc::clone(&group)).or_insert_with(|| {
            descriptions.push(ctx.services.groups.send(&group, DescribeGroup(Arc::clone(&group))));
            descriptions.len() - 1
        })
    };
    let wanted: Vec<usize> = request.groups.iter().map(&mut describe).collect();
    Reply::Later(Box::pin(async move {
        let flat = |outcome: Result<_, ErrorCode>| outcome.unwrap_or_else(|code| Err(code.into()));
        let mut responses = Descriptions::new(join_all(descriptions).await.into_iter().map(flat).collect());
        let groups = request.groups.into_iter().zip(wanted).zip(allowed);
        let groups = groups.map(|((group, place), allowed)| described(version, group, allowed, responses.take(place)));
        DescribeGroupsResponse::default().with_groups(groups.collect())
    }))
}

type DescribeOutcome = Result<GroupDescription, ApiError>;

/// The coordinator's result for each group, and the number of response bytes used by repeated groups.
struct Descriptions {
    outcomes: Vec<(DescribeOutcome, bool)>,
    repeated_bytes: usize,
}

impl Descriptions {
    fn new(outcomes: Vec<DescribeOutcome>) -> Descriptions {
        Descriptions { outcomes: outcomes.into_iter().map(|outcome| (outcome, false)).collect(), repeated_bytes: 0 }
    }

    /// Returns the result at `place`, or `InvalidRequest` once repeated groups exceed the size limit.
    fn take(&mut self, place: usize) -> DescribeOutcome {
        let (outcome, is_told) = &mut self.outcomes[place];
        if std::mem::replace(is_told, true) {
            self.repeated_bytes += outcome.as_ref().map_or(0, bytes);
            if self.repeated_bytes > REPEATED_BYTES_MAX {
                return Err(ErrorCode::InvalidRequest.into());
            }
        }
        outcome.clone()
    }
}

/// Estimates the size of a description in the response.
fn bytes(group: &GroupDescription) -> usize {
    const FIXED: usize = 32;
    let member = |member: &DescribedMember| {
        let texts = member.member_id.len() + member.client_id.len() + member.client_host.len();
        FIXED + texts + member.metadata.len() + member.assignment.len()
    };
    FIXED + group.members.iter().map(member).sum::<usize>()
}

fn described(version: i16, group: WireGroupId, allowed: i32, outcome: DescribeOutcome) -> DescribedGroup {
    let response = DescribedGroup::default().with_group_id(group);
    let description = match outcome {
        Ok(description) => description,
        Err(refused) if refused.code != ErrorCode::GroupIdNotFound => {
            return response.with_error_code(refused.code.code());
        }
        Err(missing) => {
            let dead = response.with_group_state(text(GroupState::Dead.name()));
            if version < NOT_FOUND_ERROR_SINCE {
                return dead.with_authorized_operations(allowed);
            }
            return dead.with_error_code(missing.code.code()).with_error_message(Some(text(&missing.message)));
        }
    };
    response
        .with_group_state(text(description.state.name()))
        .with_protocol_type(text(&description.protocol_type))
        .with_protocol_data(text(description.protocol.as_deref().unwrap_or_default()))
        .with_members(description.members.iter().map(member).collect())
        .with_authorized_operations(allowed)
}

fn member(member: &DescribedMember) -> DescribedGroupMember {
    DescribedGroupMember::default()
        .with_member_id(text(&member.member_id))
        .with_group_instance_id(member.instance_id.as_deref().map(text))
        .with_client_id(text(&member.client_id))
        .with_client_host(text(&member.client_host))
        .with_member_metadata(member.metadata.clone())
        .with_member_assignment(member.assignment.clone())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn repetitions_are_bounded_by_their_size() {
        let member = |metadata: usize| DescribedMember {
            member_id: "m".into(),
            instance_id: None,
            client_id: "c".into(),
            client_host: "/127.0.0.1".into(),
            metadata: Bytes::from(vec![0; metadata]),
            assignment: Bytes::new(),
        };
        let group = |metadata: usize| GroupDescription {
            state: GroupState::Stable,
            protocol_type: "consumer".into(),
            protocol: None,
            members: vec![member(metadata)],
        };
        let large = REPEATED_BYTES_MAX / 2;
        let mut responses = Descriptions::new(vec![Ok(group(large)), Ok(group(1))]);
        let told: Vec<bool> = [0, 0, 1, 1, 1, 0, 1].map(|place| responses.take(place).is_ok()).to_vec();
        assert_eq!(told, [true, true, true, true, true, false, false]);
    }

    #[test]
    fn a_missing_group_is_dead_and_later_an_error() {
        let outcome = || Err(ApiError::new(ErrorCode::GroupIdNotFound, "Group g is not a classic group."));
        let missing = |version| described(version, WireGroupId(text("g")), 3400, outcome());
        let old = missing(5);
        assert_eq!((old.error_code, &*old.group_state, old.authorized_operations), (0, "Dead", 3400));
        let new = missing(6);
        assert_eq!((new.error_code, &*new.group_state), (69, "Dead"));
        assert_eq!(new.error_message.as_deref(), Some("Group g is not a classic group."));
    }
}
